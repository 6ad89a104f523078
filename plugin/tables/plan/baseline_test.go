package plan

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
)

func TestBaselineMissed(t *testing.T) {
	b := position.Baseline{CompactedEnd: 10, End: 20}
	for name, c := range map[string]struct {
		from, to, compactedEnd int64
		isMirror               bool
		want                   Gap
	}{
		"compacted before the table began":          {0, 10, 15, false, Gap{}},
		"compacted since":                           {5, 18, 15, false, Gap{Start: 10, End: 15, Compacted: 5}},
		"older, and copied from a compacted log":    {10, 20, 0, false, Gap{}},
		"newer, and copied from a compacted log":    {15, 25, 0, false, Gap{Start: 20, End: 25, Compacted: 5}},
		"on both sides of the baseline":             {10, 30, 12, false, Gap{Start: 10, End: 30, Compacted: 12}},
		"compacted at the source of a mirror":       {20, 30, 20, true, Gap{}},
		"compacted by the cleaner of a mirror, too": {20, 30, 25, true, Gap{Start: 20, End: 25, Compacted: 5}},
	} {
		if got := Missed(b, c.from, c.to, c.compactedEnd, c.isMirror); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestBaselineOfAMirrorThatLags(t *testing.T) {
	b := position.Baseline{End: 20, SourceEnd: 30, HasSourceEnd: true}
	want := Gap{Start: 30, End: 40, Compacted: 10}
	for _, isMirror := range []bool{true, false} { // The table may read the offsets only after a promotion.
		if got := Missed(b, 10, 40, 0, isMirror); got != want {
			t.Errorf("isMirror=%t: got %+v, want %+v", isMirror, got, want)
		}
	}
	for first, want := range map[int64]bool{29: true, 30: false} {
		if got := (position.End{Baseline: b, Compacted: []position.CompactedRange{{First: first}}}).HasUndatedCompaction(); got != want {
			t.Errorf("with compaction from offset %d: got %t, want %t", first, got, want)
		}
	}
}

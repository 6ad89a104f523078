package plan

import "testing"

func TestBaselineMissed(t *testing.T) {
	b := Baseline{CompactedEnd: 10, End: 20}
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
		if got := b.Missed(c.from, c.to, c.compactedEnd, c.isMirror); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

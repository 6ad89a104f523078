package metadata

import (
	"slices"
	"testing"
)

func TestTruncationRemoves(t *testing.T) {
	for name, tc := range map[string]struct {
		lastEpoch, epoch int32
		end              int64
		want             bool
	}{
		"the last batch of the log stays":        {4, 4, 100, false},
		"the next batch is gone":                 {4, 4, 101, true},
		"a batch of an older epoch stays":        {4, 3, 50, false},
		"a batch of a newer epoch is gone":       {4, 5, 95, true},
		"a batch without an epoch below the end": {4, -1, 100, false},
		"an empty log knows only its end":        {-1, 5, 100, false},
	} {
		if got := (Truncation{Epoch: 6, LastEpoch: tc.lastEpoch, End: 100}).Removes(tc.epoch, tc.end); got != tc.want {
			t.Errorf("%s: Removes returns %t", name, got)
		}
	}
}

func TestTruncationsAreBoundedAndForgetNoLoss(t *testing.T) {
	var list Truncations
	for i := range int32(3 * MaxTruncations) {
		before := slices.Clone(list)
		next := list.With(Truncation{Epoch: i + 1, LastEpoch: i, End: int64(10 + i), FirstOpen: int64(5 + i)})
		if !slices.Equal(before, list) {
			t.Fatal("With has changed its receiver")
		}
		list = next
	}
	if want := (Truncation{2*MaxTruncations + 1, 0, 10, 5}); len(list) != MaxTruncations || list[0] != want {
		t.Errorf("the list is %v", list)
	}
	idle := list[len(list)-1]
	idle.Epoch++
	if got := list.With(idle).With(list[3]); got[0] != list[0] || got.NewestEpoch() != idle.Epoch {
		t.Errorf("after a truncation of the same log and an old one, the list is %v", got)
	}
	if got, err := ParseTruncations(list.Bytes()); err != nil || !slices.Equal(got, list) {
		t.Errorf("the list is decoded as %v, %v", got, err)
	}
}

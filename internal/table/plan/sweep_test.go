package plan

import (
	"slices"
	"testing"
)

func TestARestoredClusterWaitsAnewBeforeItEmptiesADroppedTable(t *testing.T) {
	h, p, r := new(Head).Drop(1, 0).TimeDrop(1, 1, 0), Policy{Generation: 2, BackupReach: 90}, Rules{Grace: 10}
	if due := h.Due(1000, p, r); !slices.Equal(due, []Chore{TimeDropChore}) {
		t.Fatalf("after the restore, %v is due", due)
	}
	h = h.TimeDrop(1000, 1000, p.Generation)
	if early, late := h.Due(1099, p, r), h.Due(1100, p, r); len(early) > 0 || !slices.Equal(late, []Chore{EmptyChore}) {
		t.Errorf("%v is due within the reach of the backup, and %v after it", early, late)
	}
}

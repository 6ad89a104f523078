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

func TestFilesWaitForTheOldestRestorePoint(t *testing.T) {
	r := Rules{Grace: 10}
	for name, c := range map[string]struct {
		restorePoint RestorePoint
		isDue        bool
	}{
		"it is new enough":                    {RestorePoint{110, 210}, true},
		"the job has slept since it was seen": {RestorePoint{109, 210}, false},
		"the broker's clock is behind":        {RestorePoint{110, 209}, false},
	} {
		p := Policy{BackupReach: 90, OldestRestorePoint: c.restorePoint}
		_, isRipe := new(Head).Mark(100, 200, p, r).RipeMark(1000, p, r)
		isEmptied := new(Head).Drop(100, 0).TimeDrop(100, 200, 0).Dropped.chore(1000, p, r) == EmptyChore
		if isRipe != c.isDue || isEmptied != c.isDue {
			t.Errorf("%s: a mark is ripe: %t; a dropped table is emptied: %t", name, isRipe, isEmptied)
		}
	}
}

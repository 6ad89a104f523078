package plan

import "time"

// Rules are the thresholds of upkeep. The simulation uses small ones. Times are in milliseconds.
type Rules struct {
	// FileBytes is the size at which a file is closed. A file of half this size is never merged.
	FileBytes int64
	// FanIn has for each level how many small files make a merge. The last number also holds for higher levels.
	FanIn []int
	// Appends is how many appended manifests make a merge due.
	Appends int
	// SealedFiles is how many large files fill a manifest.
	SealedFiles int

	// Upkeep keeps up to RecentSnapshots snapshots that are younger than Recent, and one snapshot per Step of those
	// younger than History.
	RecentSnapshots       int
	Recent, Step, History int64

	// Grace is how long a file stays after the last snapshot that names it. So a query may run for that long.
	Grace int64
}

// DefaultRules returns the production values. They keep at most 141 small files and 130 snapshots, and rewrite a row at
// most three times in 98,000 commits.
func DefaultRules() Rules {
	const minute = int64(time.Minute / time.Millisecond)
	return Rules{
		FileBytes: 128 << 20, FanIn: []int{32, 48, 64}, Appends: 16, SealedFiles: 128,
		RecentSnapshots: 32, Recent: 10 * minute, Step: 15 * minute, History: 24 * 60 * minute, Grace: 60 * minute,
	}
}

// Policy is what the settings say about a table's upkeep. Times are milliseconds.
type Policy struct {
	Generation int32
	// HasBackup is true if a commit would set Head.Backup.
	HasBackup bool
	// Retention is moldau.table.retention.ms. It is negative for none.
	Retention int64
	// BackupReach is how far back a restore can go; 0 without a backup.
	BackupReach int64
	// OldestRestorePoint also delays deletions. BackupReach alone is not enough, because it goes stale during a long job
	// and depends on this broker's clock.
	OldestRestorePoint RestorePoint
	// KeepsFiles means that no file may be deleted for now.
	KeepsFiles bool
}

// A Chore is one step of upkeep.
type Chore int

// Each comment names the functions that do the chore.
const (
	NoChore       Chore = iota
	AdoptChore          // Table.Adopt.
	SweepChore          // Head.RipeMark, Head.IsGarbage and Head.Swept.
	MarkChore           // Head.Mark.
	RetainChore         // Table.Retain.
	MergeChore          // Table.Merge.
	ExpireChore         // Table.Expire.
	TimeDropChore       // Head.TimeDrop.
	EmptyChore          // Head.Emptied.
)

// Due returns the next chores of a table, the most urgent first. The caller does the first that it can.
func (h *Head) Due(now int64, p Policy, r Rules) (chores []Chore) {
	if h.Dropped != nil {
		if c := h.Dropped.chore(now, p, r); c != NoChore && !p.KeepsFiles {
			return []Chore{c}
		}
		return nil
	}
	if h.Generation != p.Generation {
		return []Chore{AdoptChore}
	}
	add := func(c Chore, isDue bool) {
		if isDue {
			chores = append(chores, c)
		}
	}
	// Record the backup store even in an idle table, or a restored cluster would refuse the table.
	add(AdoptChore, p.HasBackup && h.Backup == "")
	_, isRipe := h.RipeMark(now, p, r)
	add(SweepChore, isRipe && !p.KeepsFiles)
	// The interval grows with the backup's reach, so that a head has few marks.
	add(MarkChore, h.MarkedSerial != h.Serial && now >= h.MarkedAt+max(r.Grace, p.BackupReach/8))
	add(RetainChore, p.Retention >= 0 && h.Totals.Files > 0 && h.FirstToGo < now-p.Retention && now >= h.RetainedAt+min(r.Grace, p.window()))
	add(MergeChore, h.MergeIsDue || h.Unmerged >= r.Appends)
	add(ExpireChore, h.HasHistory && now > h.UpdatedAt+r.History)
	return chores
}

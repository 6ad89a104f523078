package plan

import "time"

// Rules are the thresholds for merging and deleting a table's files. Simulation tests use small values. Times are in milliseconds.
type Rules struct {
	// FileBytes is the size at which a Parquet file is closed. A file of at least half this size is never merged.
	FileBytes int64
	// FanIn says how many small files must pile up before they are merged. Files are counted by how often their rows were merged
	// before: FanIn[0] is for new files, FanIn[1] for the results of one merge, and so on. The last entry holds for all the rest.
	FanIn []int
	// Appends is how many manifests the appends may add before a merge of the manifests is due. Each append of rows adds one.
	Appends int
	// SealedFiles is how many large data files fill a manifest. Merges do not rewrite a full manifest.
	SealedFiles int

	// A table keeps up to RecentSnapshots snapshots younger than Recent. Of the snapshots younger than History, it keeps one for each Step of time.
	RecentSnapshots       int
	Recent, Step, History int64

	// Grace is how long a file is kept after the last snapshot that names it has expired. So a query may run for that long.
	Grace int64
}

// DefaultRules returns the values for production. With them a table keeps at most 141 small files and 130 snapshots, and
// merges rewrite a row at most three times in 98,000 commits.
func DefaultRules() Rules {
	const minute = int64(time.Minute / time.Millisecond)
	return Rules{
		FileBytes: 128 << 20, FanIn: []int{32, 48, 64}, Appends: 16, SealedFiles: 128,
		RecentSnapshots: 32, Recent: 10 * minute, Step: 15 * minute, History: 24 * 60 * minute, Grace: 60 * minute,
	}
}

// Policy has the settings and the facts about the cluster that decide when a table's files are merged or deleted. Times are milliseconds.
type Policy struct {
	Generation int32
	// HasBackup means that the cluster has a backup store, whose id the next commit would record in Head.Backup.
	HasBackup bool
	// Retention is moldau.table.retention.ms. If it is negative, rows never expire.
	Retention int64
	// BackupReach is how far into the past a restore from the backup can go. It is 0 without a backup.
	BackupReach int64
	// OldestRestorePoint is the oldest state that the backup can restore, and files that this state needs must stay.
	// BackupReach alone cannot ensure that, because it goes stale during a long job and depends on this broker's clock.
	OldestRestorePoint RestorePoint
	// ClockLead is as in Moment.
	ClockLead int64
	// KeepsFiles means that no file may be deleted for now.
	KeepsFiles bool
}

// A Chore is one step of a table's maintenance, such as merging small files or deleting unused ones.
type Chore int

// These are the maintenance steps.
const (
	NoChore Chore = iota
	// AdoptChore takes the table over after a restore, with Table.Adopt.
	AdoptChore
	// SweepChore deletes unused files, with Head.RipeMark, Head.IsGarbage and Head.Swept.
	SweepChore
	// MarkChore notes which files are in use now, so that a later sweep can delete the others; see Head.Mark.
	MarkChore
	// RetainChore removes the files whose rows have expired, with Table.Retain.
	RetainChore
	// MergeChore merges small files and manifests, with Table.Merge.
	MergeChore
	// ExpireChore removes old snapshots, with Table.Expire.
	ExpireChore
	// TimeDropChore notes the time of a drop by the object store's clock, with Head.TimeDrop.
	TimeDropChore
	// EmptyChore deletes the files of a dropped table, and records that with Head.Emptied.
	EmptyChore
)

// Due returns the maintenance steps that the table needs now, the most urgent first. The caller does the first one that it can.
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
	// Record the id of the backup store even in an idle table. A cluster restored from that backup refuses a table without the id.
	add(AdoptChore, p.HasBackup && h.Backup == "")
	_, isRipe := h.RipeMark(now, p, r)
	add(SweepChore, isRipe && !p.KeepsFiles)
	// A mark stays in the head for as long as a restore can go back. So mark less often if that time is long, to keep the head small.
	add(MarkChore, h.MarkedSerial != h.Serial && now >= h.MarkedAt+max(r.Grace, p.BackupReach/8))
	add(RetainChore, p.Retention >= 0 && h.Totals.Files > 0 && h.FirstToGo < now-p.Retention && now >= h.RetainedAt+min(r.Grace, p.window()))
	add(MergeChore, h.MergeIsDue || h.Unmerged >= r.Appends)
	// Any commit also corrects the times that a fast clock has left in the metadata. An idle table would otherwise keep them.
	age := now - p.ClockLead - h.UpdatedAt
	add(ExpireChore, h.HasHistory && age > r.History || age < -maxFutureMillis)
	return chores
}

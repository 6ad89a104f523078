package plan

import (
	"path"
	"slices"
)

// A Mark is a saved state of a table, from which a later cleanup (sweep) learns which files it may delete.
//
// For example, a mark is made at serial number 20. From then on, commits reject files whose names have a number below 20; see
// Head.Floors. So if the saved state does not use a file with the number 17, no later state can use it either. The sweep may delete
// it at any later time.
type Mark struct {
	At int64 `json:"at"`
	// StoreAt is the same moment as At, by the object store's clock.
	StoreAt int64 `json:"store_at"`
	// Serial becomes the entry in Head.Floors. Commits then reject files whose names have a lower serial number.
	Serial   int64 `json:"serial"`
	Version  int64 `json:"version"`
	Metadata Ref   `json:"metadata"`
}

// Mark saves the table's state for a later deletion of unused files, and makes commits reject all files that were written
// for earlier heads. storeNow is the time by the object store's clock, which the caller must read after it has read h.
func (h *Head) Mark(now, storeNow int64, p Policy, r Rules) *Head {
	n := h.next()
	if n.Floors == nil {
		n.Floors = map[int32]int64{}
	}
	if ripe, ok := h.RipeMark(now, p, r); ok {
		// A mark is old enough for its sweep, but still there, so sweeps are failing.
		// Drop the older marks, because the next sweep does not need them.
		n.Marks = slices.DeleteFunc(n.Marks, func(m Mark) bool { return m.Serial < ripe.Serial })
	}
	n.Floors[n.Generation], n.MarkedAt, n.MarkedSerial = n.Serial, now, n.Serial
	n.Marks = append(n.Marks, Mark{now, storeNow, n.Serial, n.Version, n.Metadata})
	return n
}

// Hold returns how long unused files are kept after a Mark or a drop. After that time, no query and no restore from the backup needs them.
func (p Policy) Hold(r Rules) int64 { return r.Grace + p.BackupReach }

// RestorePoint is the time of a state that the backup can restore, in Unix milliseconds. At is by the brokers' clock, and
// StoreAt by the backup store's clock. 0 means that there is no such time.
type RestorePoint struct{ At, StoreAt int64 }

// follows reports whether the restore point c is at least r.Grace later than an event. at and storeAt are the event's time by the
// brokers' clock and by the store's, and both clocks must agree. A time of 0 in c always counts as later.
func (c RestorePoint) follows(at, storeAt int64, r Rules) bool {
	return (c.At == 0 || at+r.Grace <= c.At) && (c.StoreAt == 0 || storeAt+r.Grace <= c.StoreAt)
}

// RipeMark returns the newest Mark that is so old that no query and no restore needs the files that were unused at its time.
func (h *Head) RipeMark(now int64, p Policy, r Rules) (ripe Mark, ok bool) {
	for _, m := range h.Marks {
		if now < m.At+p.Hold(r) {
			break
		}
		if p.OldestRestorePoint.follows(m.At, m.StoreAt, r) {
			ripe, ok = m, true
		}
	}
	return ripe, ok
}

// Owns reports whether key is in the table's folder and has a name that this package makes. A listing of the store may have any other key.
func (h *Head) Owns(key string) bool {
	_, isCopy := versionOfCopy(key)
	_, hasStamp := StampOf(key)
	folder := path.Dir(key)
	return key == h.HintKey() || key == h.OwnerKey() || (isCopy || hasStamp) && key == path.Clean(key) && (folder == h.Folder()+"/data" || folder == h.Folder()+"/metadata")
}

// IsGarbage reports whether a file may be deleted, because it is older than the saved state m and m does not use it. named
// has the keys that m uses: its metadata.json, and all files of its snapshots.
func (h *Head) IsGarbage(key string, m Mark, named map[string]bool) bool {
	if !h.Owns(key) || named[key] {
		return false
	}
	if version, ok := versionOfCopy(key); ok {
		return version >= h.FirstVersion && version < m.Version
	}
	s, ok := StampOf(key)
	if s.Generation == h.Generation {
		return ok && s.Serial < m.Serial
	}
	return ok && s.Serial < h.Floors[s.Generation]
}

// Swept returns the head without done and all older marks. Call it after the files that were unused at that mark are deleted.
func (h *Head) Swept(done Mark) *Head {
	n := h.next()
	n.Marks = slices.DeleteFunc(n.Marks, func(m Mark) bool { return m.Serial <= done.Serial })
	if h.MarkedSerial == h.Serial {
		n.MarkedSerial = n.Serial
	}
	return n
}

// chore returns the next step in deleting a dropped table. The files stay as long as a restore from the backup could bring the table back.
func (d *Drop) chore(now int64, p Policy, r Rules) Chore {
	switch {
	case d.EmptiedAt != 0 && now < d.EmptiedAt+r.Grace:
		return NoChore
	case d.EmptiedAt != 0 || p.BackupReach == 0:
		return EmptyChore
	case d.StoreAt == 0 || d.Generation != p.Generation:
		return TimeDropChore
	case now < d.At+p.Hold(r) || !p.OldestRestorePoint.follows(d.At, d.StoreAt, r):
		return NoChore
	}
	return EmptyChore
}

// TimeDrop records the object store's time for a dropped table, whose files are deleted after a wait. In a restored cluster
// the wait begins again, because another cluster may have used the table until now, and its backups need the files.
func (h *Head) TimeDrop(now, storeNow int64, generation int32) *Head {
	n := h.next()
	n.Dropped = new(*h.Dropped)
	if generation != h.Dropped.Generation {
		n.Dropped.At = now
	}
	n.Dropped.StoreAt, n.Dropped.Generation = storeNow, generation
	return n
}

// Emptied returns the head that records the deletion of a dropped table's files. They are deleted twice, to catch uploads that
// were still running. After the second time, Emptied returns nil, and the caller removes the table's state.
func (h *Head) Emptied(now int64) *Head {
	if h.Dropped.EmptiedAt != 0 {
		return nil
	}
	n := h.next()
	n.Dropped = new(*h.Dropped)
	n.Dropped.EmptiedAt = now
	return n
}

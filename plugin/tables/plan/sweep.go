package plan

import (
	"path"
	"slices"
)

// A Mark is the state of a table at the moment when its floor was raised. A commit adds no file below the floor. So a
// file below the floor that this state does not name can never be in a later state, and a sweep may delete it however
// late it runs.
type Mark struct {
	At       int64 `json:"at"`
	StoreAt  int64 `json:"store_at"` // The same moment, by the store's clock.
	Serial   int64 `json:"serial"`   // The new floor of the head's generation.
	Version  int64 `json:"version"`
	Metadata Ref   `json:"metadata"`
}

// Mark raises the floor above all files that jobs have begun so far, and records the current state. The caller must read
// storeNow after it has read the head.
func (h *Head) Mark(now, storeNow int64, p Policy, r Rules) *Head {
	n := h.next()
	if n.Floors == nil {
		n.Floors = map[int32]int64{}
	}
	if ripe, ok := h.RipeMark(now, p, r); ok { // Sweeps are failing. The next one needs only the newest ripe mark.
		n.Marks = slices.DeleteFunc(n.Marks, func(m Mark) bool { return m.Serial < ripe.Serial })
	}
	n.Floors[n.Generation], n.MarkedAt, n.MarkedSerial = n.Serial, now, n.Serial
	n.Marks = append(n.Marks, Mark{now, storeNow, n.Serial, n.Version, n.Metadata})
	return n
}

// Hold returns how long a mark waits for its sweep. After that time, no query and no restore needs an earlier state.
func (p Policy) Hold(r Rules) int64 { return r.Grace + p.BackupReach }

// RestorePoint is the time of a backup's restore point, by the brokers' clock and by the backup store's clock. A time of
// 0 means none.
type RestorePoint struct{ At, StoreAt int64 }

// follows reports whether the restore point is later than a moment, by both clocks and with a margin.
func (c RestorePoint) follows(at, storeAt int64, r Rules) bool {
	return (c.At == 0 || at+r.Grace <= c.At) && (c.StoreAt == 0 || storeAt+r.Grace <= c.StoreAt)
}

// RipeMark returns the newest mark that has waited long enough.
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

// Owns reports whether a key is in the table's folder, and has a name that this package makes. The store may list any key.
func (h *Head) Owns(key string) bool {
	_, isCopy := versionOfCopy(key)
	_, hasStamp := StampOf(key)
	folder := path.Dir(key)
	return key == h.HintKey() || key == h.OwnerKey() || (isCopy || hasStamp) && key == path.Clean(key) && (folder == h.Folder()+"/data" || folder == h.Folder()+"/metadata")
}

// IsGarbage reports whether a sweep by one of the head's marks deletes an object of the table's folder. named has the
// keys of the mark's metadata.json, and of all files that any of its snapshots name.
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

// Swept forgets a mark, and those before it.
func (h *Head) Swept(done Mark) *Head {
	n := h.next()
	n.Marks = slices.DeleteFunc(n.Marks, func(m Mark) bool { return m.Serial <= done.Serial })
	if h.MarkedSerial == h.Serial {
		n.MarkedSerial = n.Serial
	}
	return n
}

// chore returns what is due for a dropped table. Its files stay for as long as a restore could bring the table back.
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

// TimeDrop records the store's time for a dropped table. The wait restarts in a restored cluster, because another
// generation may have used the table until now, and its restore points need the files.
func (h *Head) TimeDrop(now, storeNow int64, generation int32) *Head {
	n := h.next()
	n.Dropped = new(*h.Dropped)
	if generation != h.Dropped.Generation {
		n.Dropped.At = now
	}
	n.Dropped.StoreAt, n.Dropped.Generation = storeNow, generation
	return n
}

// Emptied notes that the folder of a dropped table was emptied. It returns nil the second time, which removes the head.
func (h *Head) Emptied(now int64) *Head {
	if h.Dropped.EmptiedAt != 0 {
		return nil
	}
	n := h.next()
	n.Dropped = new(*h.Dropped)
	n.Dropped.EmptiedAt = now
	return n
}

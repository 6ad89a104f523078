package plan

import (
	"path"
	"slices"
)

// A Mark is a state of the table at which its floor was raised. A file below that floor which this state does not
// name is in no later state either, because a commit adds only files that are not below the floor. So a sweep by a
// mark is right however late it comes, and needs no new view.
type Mark struct {
	At       int64 `json:"at"`
	StoreAt  int64 `json:"store_at"` // The same by the clock of the store.
	Serial   int64 `json:"serial"`   // The new floor of the head's generation.
	Version  int64 `json:"version"`
	Metadata Ref   `json:"metadata"`
}

// Mark raises the floor above all files that have been begun so far, and remembers the present state. storeNow must
// be read after the head.
func (h *Head) Mark(now, storeNow int64, p Policy, r Rules) *Head {
	n := h.next()
	if n.Floors == nil {
		n.Floors = map[int32]int64{}
	}
	if ripe, ok := h.RipeMark(now, p, r); ok { // Sweeps fail. The next one needs only the newest.
		n.Marks = slices.DeleteFunc(n.Marks, func(m Mark) bool { return m.Serial < ripe.Serial })
	}
	n.Floors[n.Generation], n.MarkedAt, n.MarkedSerial = n.Serial, now, n.Serial
	n.Marks = append(n.Marks, Mark{now, storeNow, n.Serial, n.Version, n.Metadata})
	return n
}

// Hold returns how long a mark waits for its sweep: no query and no restore may need an earlier state then.
func (p Policy) Hold(r Rules) int64 { return r.Grace + p.BackupReach }

// Cut is when a cut of the backup was taken, by the brokers' clocks and by that of its store. A time is 0 if there is none.
type Cut struct{ At, StoreAt int64 }

// follows reports whether the cut has the state of a moment, or a later one, by both clocks.
func (c Cut) follows(at, storeAt int64, r Rules) bool {
	return (c.At == 0 || at+r.Grace <= c.At) && (c.StoreAt == 0 || storeAt+r.Grace <= c.StoreAt)
}

// RipeMark returns the newest mark that has waited long enough.
func (h *Head) RipeMark(now int64, p Policy, r Rules) (ripe Mark, ok bool) {
	for _, m := range h.Marks {
		if now < m.At+p.Hold(r) {
			break
		}
		if p.OldestCut.follows(m.At, m.StoreAt, r) {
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

// chore returns what is due for a dropped table. A restore would bring it back, so its files wait for the backup.
func (d *Drop) chore(now int64, p Policy, r Rules) Chore {
	switch {
	case d.EmptiedAt != 0 && now < d.EmptiedAt+r.Grace:
		return NoChore
	case d.EmptiedAt != 0 || p.BackupReach == 0:
		return EmptyChore
	case d.StoreAt == 0 || d.Generation != p.Generation:
		return TimeDropChore
	case now < d.At+p.Hold(r) || !p.OldestCut.follows(d.At, d.StoreAt, r):
		return NoChore
	}
	return EmptyChore
}

// TimeDrop notes the store's time for a dropped table. The wait begins anew in a restored cluster, because one that
// was restored from before the drop may have used the table until then, and its cuts need the files.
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

package producer

import (
	"iter"
	"maps"
)

// producerTable holds the entries of a partition by producer id. The smallest map takes more memory than an entry, and
// most of many partitions have one producer or none. So one entry needs no map. The zero value is empty.
type producerTable struct {
	firstID int64
	first   *producerEntry // May be nil although there are others.
	others  map[int64]*producerEntry
}

func (t *producerTable) get(id int64) (*producerEntry, bool) {
	if t.first != nil && t.firstID == id {
		return t.first, true
	}
	e, ok := t.others[id]
	return e, ok
}

// add is for an id that the table does not have.
func (t *producerTable) add(id int64, e *producerEntry) {
	switch {
	case t.first == nil:
		t.firstID, t.first = id, e
	case t.others == nil:
		t.others = map[int64]*producerEntry{id: e}
	default:
		t.others[id] = e
	}
}

func (t *producerTable) len() int {
	if t.first == nil {
		return len(t.others)
	}
	return len(t.others) + 1
}

// all returns the entries in no order.
func (t *producerTable) all() iter.Seq2[int64, *producerEntry] {
	return func(yield func(int64, *producerEntry) bool) {
		if t.first == nil || yield(t.firstID, t.first) {
			maps.All(t.others)(yield)
		}
	}
}

// removeIf returns the number of entries that it has removed.
func (t *producerTable) removeIf(isGone func(*producerEntry) bool) (removed int) {
	before := t.len()
	if t.first != nil && isGone(t.first) {
		t.first = nil
	}
	maps.DeleteFunc(t.others, func(_ int64, e *producerEntry) bool { return isGone(e) })
	removed = before - t.len()
	switch { // Go's maps do not shrink, so replace the map after many producers have gone.
	case len(t.others) == 0:
		t.others = nil
	case removed > 3*len(t.others):
		t.others = maps.Collect(maps.All(t.others)) // maps.Clone would keep the size of the table.
	}
	return removed
}

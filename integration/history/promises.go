package history

import "fmt"

// Promises is what a broker has told its clients up to some moment: which records are stored, and
// which are aborted. Every later leader of a partition must keep these promises.
type Promises struct {
	acknowledged map[Partition][]Record
	aborted      map[string]bool // By value.
}

// CollectPromises returns the promises that the histories hold now. Clients may still be running.
// A loss in one history counts for all.
func CollectPromises(histories ...*History) Promises {
	p := Promises{acknowledged: map[Partition][]Record{}, aborted: map[string]bool{}}
	var losses []Loss
	for _, h := range histories {
		h.mu.Lock()
		losses = append(losses, h.Losses...)
		h.mu.Unlock()
	}
	excused := collectExcuses(losses)
	for _, h := range histories {
		h.mu.Lock()
		for _, op := range h.Ops {
			for _, r := range op.Sends {
				switch op.Outcome {
				case Committed:
					if excused.of(r) == notExcused {
						p.acknowledged[r.Partition] = append(p.acknowledged[r.Partition], r)
					}
				case Aborted:
					p.aborted[r.Value] = true
				}
			}
		}
		h.mu.Unlock()
	}
	return p
}

// End returns the offset after the last acknowledged record of a partition.
func (p Promises) End(partition Partition) (end int64) {
	for _, r := range p.acknowledged[partition] {
		end = max(end, r.Offset+1)
	}
	return end
}

// FindBroken checks the records that a read_committed consumer got from a partition, from its beginning
// up to at least End. It finds aborted records (anomaly "G1a"), and acknowledged records that are not
// at their offset (anomaly "lost-write").
func (p Promises) FindBroken(partition Partition, served []Record) (found []Anomaly) {
	values := make(map[int64]string, len(served))
	for _, r := range served {
		values[r.Offset] = r.Value
		if p.aborted[r.Value] {
			found = append(found, Anomaly{"G1a", fmt.Sprintf("%s at offset %d of %s was read, and its transaction was aborted", r.Value, r.Offset, partition)})
		}
	}
	for _, r := range p.acknowledged[partition] {
		if value, ok := values[r.Offset]; !ok || value != r.Value { // A tombstone has no value.
			found = append(found, Anomaly{"lost-write", fmt.Sprintf("%s was acknowledged at offset %d of %s, and is not there", r.Value, r.Offset, partition)})
		}
	}
	return found
}

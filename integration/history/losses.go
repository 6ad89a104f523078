package history

import "slices"

// Loss says what one fault has taken from all disks. The test finds it by reading the disks, and not by asking a broker.
type Loss struct {
	// Destroyed has the records that no disk holds any more.
	Destroyed []Record
	// Undecided has the records whose transaction has no marker on the disks. They must stay in the log, but
	// their transaction may be aborted, because the commit may be among the destroyed batches.
	Undecided []Record
}

// AddLoss records a loss. Call it before a client can notice the loss.
func (h *History) AddLoss(l Loss) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Losses = append(h.Losses, l)
}

// HasLoss reports whether AddLoss was called.
func (h *History) HasLoss() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.Losses) > 0
}

// excuse says why a read_committed consumer may miss an acknowledged record.
type excuse int8

const (
	notExcused excuse = iota
	undecided
	destroyed
)

type excuses map[Record]excuse

func collectExcuses(losses []Loss) excuses {
	all := excuses{}
	for _, l := range losses {
		for _, r := range l.Undecided {
			all[r] = max(all[r], undecided)
		}
		for _, r := range l.Destroyed {
			all[r] = destroyed
		}
	}
	return all
}

func (e excuses) of(r Record) excuse {
	r.Of = "" // Only the sender knows it.
	return e[r]
}

func (c *anomalyChecker) isInLog(r Record) bool {
	return slices.ContainsFunc(c.Logs[r.Partition], func(l Record) bool { return l.Offset == r.Offset && l.Value == r.Value })
}

package state

import "slices"

// offsetWaiterQueue holds waiting requests, sorted by the offset that they wait for. Requests mostly
// arrive in offset order, so put usually just appends.
type offsetWaiterQueue []offsetWaiter

type offsetWaiter struct {
	ticket WaiterID
	offset int64
}

func (q *offsetWaiterQueue) put(t WaiterID, offset int64) {
	i := len(*q)
	for i > 0 && (*q)[i-1].offset > offset {
		i--
	}
	*q = slices.Insert(*q, i, offsetWaiter{t, offset})
}

// takeUpToOffset removes and returns the waiters whose offset is at or below the given offset.
func (q *offsetWaiterQueue) takeUpToOffset(reached int64) []offsetWaiter {
	n := 0
	for n < len(*q) && (*q)[n].offset <= reached {
		n++
	}
	if n == 0 {
		return nil
	}
	done := slices.Clone((*q)[:n])
	*q = slices.Delete(*q, 0, n)
	return done
}

// takeAll removes and returns all waiters.
func (q *offsetWaiterQueue) takeAll() []offsetWaiter {
	done := *q
	*q = nil
	return done
}

func (q *offsetWaiterQueue) remove(t WaiterID) {
	*q = slices.DeleteFunc(*q, func(w offsetWaiter) bool { return w.ticket == t })
}

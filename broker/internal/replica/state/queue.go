package state

import "slices"

// offsetWaiterQueue holds waiting requests, sorted by the offset that they wait for. Requests mostly
// arrive in offset order, so insert usually just appends.
type offsetWaiterQueue []offsetWaiter

type offsetWaiter struct {
	ticket WaiterID
	offset int64
}

func (q *offsetWaiterQueue) insert(t WaiterID, offset int64) {
	i := len(*q)
	for i > 0 && (*q)[i-1].offset > offset {
		i--
	}
	*q = slices.Insert(*q, i, offsetWaiter{t, offset})
}

// popUpToOffset removes and returns the waiters whose offset is at or below the given offset.
func (q *offsetWaiterQueue) popUpToOffset(reached int64) []offsetWaiter {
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

// popAll removes and returns all waiters.
func (q *offsetWaiterQueue) popAll() []offsetWaiter {
	done := *q
	*q = nil
	return done
}

func (q *offsetWaiterQueue) remove(t WaiterID) {
	*q = slices.DeleteFunc(*q, func(w offsetWaiter) bool { return w.ticket == t })
}

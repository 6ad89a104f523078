package replica

import "github.com/moldau-broker/moldau/broker/internal/replica/state"

// waiters has the requests that wait for a result of the state machine. Partition.owner guards it.
type waiters struct {
	results map[state.WaiterID]chan state.OffsetWaitResult
	last    state.WaiterID
}

func (w *waiters) add() (state.WaiterID, <-chan state.OffsetWaitResult) {
	if w.results == nil {
		w.results = map[state.WaiterID]chan state.OffsetWaitResult{}
	}
	ch := make(chan state.OffsetWaitResult, 1)
	w.last++
	w.results[w.last] = ch
	return w.last, ch
}

// complete delivers a result. Its request may have ended already, because all fail when the replica goes offline.
func (w *waiters) complete(a state.OffsetWaitResult) {
	if ch, ok := w.results[a.Ticket]; ok {
		ch <- a // Never blocks: ch is buffered and gets only one result.
		delete(w.results, a.Ticket)
	}
}

func (w *waiters) failAll(err error) {
	for t := range w.results {
		w.complete(state.OffsetWaitResult{Ticket: t, Err: err, LowWatermark: -1})
	}
}

package replica

import (
	"sync"
	"sync/atomic"
)

// checkList has the replicas that wait for the next run of a periodic check. Idle replicas are not in it. Any goroutine
// may use it.
type checkList struct {
	mu struct {
		sync.Mutex

		waiting []*Partition
	}
}

func (l *checkList) add(p *Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.waiting = append(l.mu.waiting, p)
}

func (l *checkList) take() (waiting []*Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting, l.mu.waiting = l.mu.waiting, nil
	return waiting
}

// caretaker has what the periodic tasks of one directory keep between their runs.
type caretaker struct {
	wasSettled   atomic.Bool // See Manager.forgetPowerCutIfSettled.
	needsRefresh atomic.Bool // A replica must not wait for its turn; see Manager.Refresh.

	isrChecks checkList // The leaders whose followers may lag.
	// unrefreshed has the replicas whose turn has not come in this round. Only Manager.Refresh uses it.
	unrefreshed []*Partition
}

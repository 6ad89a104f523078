package replica

import (
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// isrCheckList has the leaders of a directory that wait for the next check of their followers. Idle leaders are not in
// it. Any goroutine may use it.
type isrCheckList struct {
	mu struct {
		sync.Mutex

		waiting []*Partition
	}
}

func (l *isrCheckList) add(p *Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.waiting = append(l.mu.waiting, p)
}

func (l *isrCheckList) take() (waiting []*Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting, l.mu.waiting = l.mu.waiting, nil
	return waiting
}

// requestISRCheckLocked runs after each step of the replication state, and after a move.
func (p *Partition) requestISRCheckLocked() {
	if d := p.Dir(); p.owner.checkedIn != d && p.owner.state.NeedsISRCheck() { // After a move, the old directory may fail.
		p.owner.checkedIn = d
		p.opt.caretakers[d].isrChecks.add(p)
	}
}

// ShrinkISRsIfLagging asks the controller to remove followers from the ISR if they have lagged
// for too long. Manager.Run does this periodically.
func (m *Manager) ShrinkISRsIfLagging(now time.Time) {
	for _, d := range m.dirs.Dirs {
		m.checkISRs(now, d)
	}
}

func (m *Manager) checkISRs(now time.Time, d *logdir.Dir) {
	c := m.opt.caretakers[d]
	if c == nil { // The directory has only the metadata log.
		return
	}
	for _, p := range c.isrChecks.take() {
		p.owner.Lock()
		if p.owner.checkedIn == d && !p.owner.closed {
			p.owner.checkedIn = nil
			p.stepStateMachineLocked(now, state.ISRCheckTick{})
		}
		p.owner.Unlock()
	}
}

package audit

import (
	"slices"
	"sync"
	"time"
)

// copyProgress knows which voters have this node's writes. A change is acknowledged only when one has its entry, so that
// the loss of one disk cannot hide it. Any goroutine may call the methods.
type copyProgress struct {
	mu      sync.Mutex
	writes  int64 // How often this node has written entries of its own.
	voters  []*voterProgress
	changed chan struct{} // Closed at the next change of a voter. Nil if nobody waits.
}

type voterProgress struct {
	writes int64 // The voter has the entries of this many writes.
	// isAway is true after a copy has failed or was late, until one succeeds. Nobody waits for such a voter. It may be down,
	// or a node of Apache Kafka.
	isAway bool
}

func (p *copyProgress) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

func (p *copyProgress) countWrite() { p.update(func() { p.writes++ }) }

func (p *copyProgress) currentWrites() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.writes
}

func (p *copyProgress) addVoter() *voterProgress {
	v := new(voterProgress)
	p.update(func() { p.voters = append(p.voters, v) })
	return v
}

func (p *copyProgress) removeVoter(v *voterProgress) {
	p.update(func() { p.voters = slices.DeleteFunc(p.voters, func(other *voterProgress) bool { return other == v }) })
}

// report notes the result of a copy that began after the given number of writes.
func (p *copyProgress) report(v *voterProgress, writes int64, err error) {
	p.update(func() {
		if v.isAway = err != nil; err == nil {
			v.writes = writes
		}
	})
}

// awaitOneCopy returns when a voter has all writes so far, when all voters are away, or at the timeout.
func (p *copyProgress) awaitOneCopy(timeout <-chan time.Time) {
	for writes := p.currentWrites(); ; {
		changed := p.nextChangeUnlessDone(writes)
		if changed == nil {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			p.update(func() {
				for _, v := range p.voters {
					v.isAway = v.isAway || v.writes < writes
				}
			})
			return
		}
	}
}

func (p *copyProgress) nextChangeUnlessDone(writes int64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	hasCopy := slices.ContainsFunc(p.voters, func(v *voterProgress) bool { return v.writes >= writes })
	if hasCopy || !slices.ContainsFunc(p.voters, func(v *voterProgress) bool { return !v.isAway }) {
		return nil
	}
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.changed
}

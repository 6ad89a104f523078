// Package slots limits how many HTTP requests do expensive work at the same time. One client gets at
// most half of the slots, so that a slow or hostile client cannot keep the others waiting.
package slots

import (
	"context"
	"net"
	"sync"
)

// Pool is a semaphore with a share for each client. Any goroutine may use it.
type Pool struct {
	all chan struct{}

	mu struct {
		sync.Mutex

		shares map[string]*share // Only clients that hold a slot or wait for one.
	}
}

type share struct {
	taken    chan struct{}
	requests int // The pool's mutex guards it.
}

// NewPool returns a pool of n slots. n must be at least 2.
func NewPool(n int) *Pool {
	p := &Pool{all: make(chan struct{}, n)}
	p.mu.shares = map[string]*share{}
	return p
}

// Run waits for a slot and calls work. It returns false without calling work if ctx ends while it waits.
func (p *Pool) Run(ctx context.Context, client string, work func()) bool {
	s := p.countRequests(client, 1)
	defer p.countRequests(client, -1)
	// Take the client's share first, so that its other requests do not fill the common queue.
	for _, semaphore := range []chan struct{}{s.taken, p.all} {
		if !acquire(ctx, semaphore) {
			return false
		}
		defer func() { <-semaphore }()
	}
	work()
	return true
}

func acquire(ctx context.Context, semaphore chan struct{}) bool {
	select {
	case semaphore <- struct{}{}: // A context may allocate for Done, so leave it alone if there is no need to wait.
		return true
	default:
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (p *Pool) countRequests(client string, change int) *share {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.mu.shares[client]
	if s == nil {
		s = &share{taken: make(chan struct{}, cap(p.all)/2)}
		p.mu.shares[client] = s
	}
	if s.requests += change; s.requests == 0 {
		delete(p.mu.shares, client)
	}
	return s
}

// ClientOf returns the host of HOST:PORT. It identifies a client that has not logged in.
func ClientOf(address string) string {
	host, _, _ := net.SplitHostPort(address) // All invalid addresses count as one client.
	return host
}

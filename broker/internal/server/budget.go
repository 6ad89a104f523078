package server

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// errNoBudget is returned if a request has waited too long for memory.
var errNoBudget = errors.New("no memory for the request (queued.max.request.bytes)")

// memoryBudget is a memory limit that requests share. Reservations that do not fit wait in a strict
// FIFO queue, so that small requests cannot starve a large request. A request must never wait for a
// budget of which it holds a part (see reserve.go). It is safe for concurrent use.
type memoryBudget struct {
	total  int64
	wait   time.Duration // Maximum time to wait for memory.
	gauge  prometheus.Gauge
	demand *memoryWaiterCounter

	mu struct {
		sync.Mutex

		used int64
		line []*pendingReservation // Waiting reservations, the oldest first.
	}
}

// pendingReservation is a memory reservation that is waiting to be granted.
type pendingReservation struct {
	n     int64
	grant chan struct{} // Closed when the reservation is granted.
}

func newMemoryBudget(total int64, wait time.Duration, gauge prometheus.Gauge) *memoryBudget {
	return &memoryBudget{total: total, wait: wait, gauge: gauge, demand: newMemoryWaiterCounter()}
}

// memoryWaiterCounter counts the reservations that are waiting for memory, so that long-polling
// handlers can return early and release their memory. It is safe for concurrent use.
type memoryWaiterCounter struct {
	mu struct {
		sync.Mutex

		waiting int
		some    chan struct{} // Closed while waiting > 0.
	}
}

func newMemoryWaiterCounter() *memoryWaiterCounter {
	d := &memoryWaiterCounter{}
	d.mu.some = make(chan struct{})
	return d
}

// add adds n to the number of reservations that are waiting for memory.
func (d *memoryWaiterCounter) add(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.mu.waiting
	d.mu.waiting += n
	switch {
	case before == 0 && n > 0:
		close(d.mu.some)
	case before > 0 && d.mu.waiting == 0:
		d.mu.some = make(chan struct{})
	}
}

// memoryPressureSignal returns a channel that is closed when a request is waiting for memory.
func (d *memoryWaiterCounter) memoryPressureSignal() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.some
}

// acquire reserves n bytes and returns the amount reserved. If n exceeds the budget, it
// reserves the whole budget, so that a very large request is still served, but runs alone.
func (b *memoryBudget) acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, b.total)
	b.mu.Lock()
	if len(b.mu.line) == 0 && b.mu.used+n <= b.total {
		b.mu.used += n
		b.gauge.Set(float64(b.mu.used))
		b.mu.Unlock()
		return n, nil
	}
	c := &pendingReservation{n: n, grant: make(chan struct{})}
	b.mu.line = append(b.mu.line, c)
	b.demand.add(1)
	b.mu.Unlock()

	timer := time.NewTimer(b.wait)
	defer timer.Stop()
	err := errNoBudget
	select {
	case <-c.grant:
		return n, nil
	case <-timer.C:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if b.cancelReservation(c) {
		return 0, err
	}
	return n, nil // The reservation was granted just now.
}

// cancelReservation removes a waiting reservation from the queue. It returns false if the
// reservation was already granted.
func (b *memoryBudget) cancelReservation(c *pendingReservation) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, other := range b.mu.line {
		if other == c {
			b.mu.line = append(b.mu.line[:i], b.mu.line[i+1:]...)
			b.demand.add(-1)
			b.grantToWaitersLocked() // Smaller reservations behind this one may fit.
			return true
		}
	}
	return false
}

// release returns n bytes to the budget.
func (b *memoryBudget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.used -= n
	if b.mu.used < 0 {
		panic(fmt.Sprintf("BUG: server: %d more bytes were given back to the budget than taken", -b.mu.used))
	}
	b.grantToWaitersLocked()
}

// collectBytes is the threshold for a forced garbage collection. When a request releases at least
// this much memory, the collector runs before other requests may reserve that memory.
const collectBytes = 16 << 20

// collectIfLarge runs the garbage collector and waits for it, if the n bytes that have just become garbage are many.
// Without this collection, the garbage and the next request's data could together use twice the budget.
func collectIfLarge(n int64) {
	if n >= collectBytes {
		debug.FreeOSMemory()
	}
}

func (b *memoryBudget) grantToWaitersLocked() {
	for len(b.mu.line) > 0 && b.mu.used+b.mu.line[0].n <= b.total {
		b.mu.used += b.mu.line[0].n
		close(b.mu.line[0].grant)
		b.mu.line = b.mu.line[1:]
		b.demand.add(-1)
	}
	b.gauge.Set(float64(b.mu.used))
}

// hasWaiters reports whether any request is waiting for memory from this budget.
func (b *memoryBudget) hasWaiters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.mu.line) > 0
}

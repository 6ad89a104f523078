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

// budget is an amount of memory that requests share. Claims that do not fit wait in a
// queue. The first in the queue is never overtaken, so that small requests cannot starve
// a large one. Any goroutine may use it.
type budget struct {
	total  int64
	wait   time.Duration // The longest time that a claim waits.
	gauge  prometheus.Gauge
	demand *memoryDemand

	mu struct {
		sync.Mutex

		used int64
		line []*claim // Waiting claims, the oldest first.
	}
}

// claim is a request for memory that waits.
type claim struct {
	n     int64
	grant chan struct{} // Closed when the claim is granted.
}

func newBudget(total int64, wait time.Duration, gauge prometheus.Gauge) *budget {
	return &budget{total: total, wait: wait, gauge: gauge, demand: newDemand()}
}

// memoryDemand counts the claims that wait for memory, so that handlers which hold memory
// and only wait for news can give it back. Any goroutine may use it.
type memoryDemand struct {
	mu struct {
		sync.Mutex

		waiting int
		some    chan struct{} // Closed while waiting > 0.
	}
}

func newDemand() *memoryDemand {
	d := &memoryDemand{}
	d.mu.some = make(chan struct{})
	return d
}

// add changes the number of waiting claims.
func (d *memoryDemand) add(n int) {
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

// contended is closed when a claim waits.
func (d *memoryDemand) contended() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.some
}

// acquire takes n bytes, or the whole budget if n is larger: any request is served, but a
// very large one is served alone. It returns how much it took.
func (b *budget) acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, b.total)
	b.mu.Lock()
	if len(b.mu.line) == 0 && b.mu.used+n <= b.total {
		b.mu.used += n
		b.gauge.Set(float64(b.mu.used))
		b.mu.Unlock()
		return n, nil
	}
	c := &claim{n: n, grant: make(chan struct{})}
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
	if b.leave(c) {
		return 0, err
	}
	return n, nil // The claim was granted just now.
}

// leave removes a claim from the queue. It returns false if the claim was granted
// already.
func (b *budget) leave(c *claim) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, other := range b.mu.line {
		if other == c {
			b.mu.line = append(b.mu.line[:i], b.mu.line[i+1:]...)
			b.demand.add(-1)
			b.grantLocked() // Smaller claims behind this one may fit.
			return true
		}
	}
	return false
}

// release returns n bytes to the budget.
func (b *budget) release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.used -= n
	if b.mu.used < 0 {
		panic(fmt.Sprintf("BUG: server: %d more bytes were given back to the budget than taken", -b.mu.used))
	}
	b.grantLocked()
}

// collectBytes is the size from which memory is garbage collected before other requests
// may claim it.
const collectBytes = 16 << 20

// releaseGarbage returns n bytes to the budget whose memory is garbage now. If n is large, it
// collects the garbage first. Otherwise the garbage would stay in memory beside the data
// of the next request, and the process would use twice the budget. The connection that
// sent the large request waits for the collection.
func (b *budget) releaseGarbage(n int64) {
	if n >= collectBytes {
		debug.FreeOSMemory()
	}
	b.release(n)
}

func (b *budget) grantLocked() {
	for len(b.mu.line) > 0 && b.mu.used+b.mu.line[0].n <= b.total {
		b.mu.used += b.mu.line[0].n
		close(b.mu.line[0].grant)
		b.mu.line = b.mu.line[1:]
		b.demand.add(-1)
	}
	b.gauge.Set(float64(b.mu.used))
}

// contended reports whether claims are waiting.
func (b *budget) contended() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.mu.line) > 0
}

func (b *budget) used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.used
}

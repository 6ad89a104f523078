package server

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// spareMemory is memory that a request takes bit by bit. Nobody ever waits for it, because requests that each hold a
// part and wait for more would block each other for good. A request that gets no more waits for a memoryBudget instead,
// once and for all that it needs.
//
// Each client gets only a share, so the others go on with this memory while one client fills a memoryBudget. It is
// safe for concurrent use.
type spareMemory struct {
	total int64
	gauge prometheus.Gauge

	mu struct {
		sync.Mutex

		used int64
		held map[string]int64 // By rpc.Conn.ClientKey; only clients that hold some.
	}
}

// spareShares is how many clients it takes to use up the spare memory.
const spareShares = 4

func newSpareMemory(total int64, gauge prometheus.Gauge) *spareMemory {
	m := &spareMemory{total: total, gauge: gauge}
	m.mu.held = map[string]int64{}
	return m
}

// tryAdd changes what a client holds by n bytes, if they are free and within its share.
func (m *spareMemory) tryAdd(client string, n int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.used+n > m.total || m.mu.held[client]+n > m.total/spareShares {
		return false
	}
	m.mu.used += n
	if m.mu.held[client] += n; m.mu.held[client] == 0 {
		delete(m.mu.held, client)
	}
	m.gauge.Set(float64(m.mu.used))
	return true
}

// spareReservation is what one connection holds of a spareMemory.
type spareReservation struct {
	of    *spareMemory
	bytes int64
	owner string
}

// tryResize raises the reservation to n bytes, if the client can get them.
func (r *spareReservation) tryResize(client *rpc.Conn, n int64) bool {
	if r.bytes == 0 { // A login changes the key, and the release needs the same one.
		r.owner = client.ClientKey()
	}
	if !r.of.tryAdd(r.owner, n-r.bytes) {
		return false
	}
	r.bytes = n
	return true
}

func (r *spareReservation) release() {
	if r.bytes > 0 {
		r.of.tryAdd(r.owner, -r.bytes)
		r.bytes = 0
	}
}

package server

import (
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/api"
)

// freeAnswerBytes is the size up to which a response does not count, because a connection
// itself takes as much memory.
const freeAnswerBytes = 64 << 10

// unreadGrace is the time after which a client that reads nothing counts as stalled.
const unreadGrace = time.Second

// errUnread ends a connection whose client does not read its response.
var errUnread = errors.New("the client did not read its response for longer than all others, and unread responses took too much memory (a share of queued.max.request.bytes)")

// unreadResponses limits the memory of responses that clients have not read yet. A connection has
// one such response at a time, but there may be many connections, and a client that does
// not read keeps its response until the connection is idle for too long.
//
// Responses never wait for memory. If they take more than total, the connection that has
// stalled longest is closed. Up to twice total, this happens only to clients that have
// read nothing for unreadGrace, because many healthy clients may ask at once. Any
// goroutine may use it.
type unreadResponses struct {
	total int64
	gauge prometheus.Gauge

	mu struct {
		sync.Mutex

		used    int64
		answers map[*conn]*unreadAnswer
	}
}

type unreadAnswer struct {
	bytes int64
	moved time.Time // When the client last read some of it, or when the response began.
}

func newUnread(total int64, gauge prometheus.Gauge) *unreadResponses {
	u := &unreadResponses{total: total, gauge: gauge}
	u.mu.answers = make(map[*conn]*unreadAnswer)
	return u
}

// begin counts the response that c is about to write. It returns false for a small
// response, which does not count.
func (u *unreadResponses) begin(c *conn, parts []api.Part) bool {
	n := int64(0)
	for _, p := range parts {
		n += int64(len(p.Bytes)) // Spans are in the page cache.
	}
	if n <= freeAnswerBytes {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.answers[c] = &unreadAnswer{bytes: n, moved: time.Now()}
	u.mu.used += n
	for u.mu.used > u.total && u.cutLocked(c) {
	}
	u.gauge.Set(float64(u.mu.used))
	return true
}

// cutLocked closes the connection other than c that has stalled longest. It returns false
// if there is none, or if it has not stalled long enough.
func (u *unreadResponses) cutLocked(c *conn) bool {
	var stalled *conn
	for other, a := range u.mu.answers {
		if other != c && (stalled == nil || a.moved.Before(u.mu.answers[stalled].moved)) {
			stalled = other
		}
	}
	if stalled == nil || u.mu.used <= 2*u.total && time.Since(u.mu.answers[stalled].moved) < unreadGrace {
		return false
	}
	u.mu.used -= u.mu.answers[stalled].bytes
	delete(u.mu.answers, stalled)
	stalled.raw.Close() // This makes its write fail.
	return true
}

// noteProgress notes that the client of c has read some of its response.
func (u *unreadResponses) noteProgress(c *conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if a := u.mu.answers[c]; a != nil {
		a.moved = time.Now()
	}
}

// end removes the response of c. It returns false if cutLocked has closed the connection.
func (u *unreadResponses) end(c *conn) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	a := u.mu.answers[c]
	if a == nil {
		return false
	}
	u.mu.used -= a.bytes
	delete(u.mu.answers, c)
	u.gauge.Set(float64(u.mu.used))
	return true
}

func (u *unreadResponses) used() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.used
}

package server

import (
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// freeAnswerBytes is the largest response size that does not count toward the memory limit for
// unread responses. Such a response needs no more memory than the connection itself.
const freeAnswerBytes = 64 << 10

// unreadGrace is the time after which a client that reads nothing counts as stalled.
const unreadGrace = time.Second

// errUnread ends a connection whose client does not read its response.
var errUnread = errors.New("unread responses used too much memory (a share of queued.max.request.bytes), and this client had left its response unread the longest")

// responseMemoryLimiter limits the memory of responses that clients have not read yet. A connection
// has only one such response at a time, but there may be many connections. If a client does not read,
// its response stays in memory until the idle timeout.
//
// Responses never wait for memory. Instead, if their combined size exceeds the limit (the field
// total), the limiter closes the connection that has been stalled longest. While the size is at most
// twice the limit, it closes only connections whose client has read nothing for unreadGrace. This
// protects healthy clients, because many of them may send requests at the same time.
//
// The type is safe for concurrent use.
type responseMemoryLimiter struct {
	total int64
	gauge prometheus.Gauge

	mu struct {
		sync.Mutex

		used    int64
		answers map[*conn]*inFlightResponse
	}
}

type inFlightResponse struct {
	bytes int64
	moved time.Time // When the client last read part of the response, or when writing began.
}

func newResponseMemoryLimiter(total int64, gauge prometheus.Gauge) *responseMemoryLimiter {
	u := &responseMemoryLimiter{total: total, gauge: gauge}
	u.mu.answers = make(map[*conn]*inFlightResponse)
	return u
}

// track adds the size of c's next response to the memory of unread responses. It returns false for a
// small response, which is not counted.
func (u *responseMemoryLimiter) track(c *conn, parts []rpc.Part) bool {
	n := int64(0)
	for _, p := range parts {
		n += int64(len(p.Bytes)) // Log data (p.Span) is not counted: it is in the page cache.
	}
	if n <= freeAnswerBytes {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.answers[c] = &inFlightResponse{bytes: n, moved: time.Now()}
	u.mu.used += n
	for u.mu.used > u.total && u.closeStalledConnLocked(c) {
	}
	u.gauge.Set(float64(u.mu.used))
	return true
}

// closeStalledConnLocked closes the connection that has been stalled longest, excluding c. It returns false
// if there is no such connection, or if that connection has not been stalled long enough.
func (u *responseMemoryLimiter) closeStalledConnLocked(c *conn) bool {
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
	stalled.raw.Close() // Makes the connection's blocked write fail.
	return true
}

// recordReadProgress notes that the client of c has read some of its response.
func (u *responseMemoryLimiter) recordReadProgress(c *conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if a := u.mu.answers[c]; a != nil {
		a.moved = time.Now()
	}
}

// untrack stops tracking the response of c. It returns false if the connection was closed because
// its client had stalled.
func (u *responseMemoryLimiter) untrack(c *conn) bool {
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

package server

import (
	"context"
	"net"
	"sync"
	"time"
)

// connLimiter enforces the limits on connections. Any goroutine may use it.
type connLimiter struct {
	max       int
	perIP     int
	overrides map[string]int
	rate      int // Connections per second.

	mu struct {
		sync.Mutex

		open      int
		listeners map[string]int
		ips       map[string]int
		freed     chan struct{} // Closed and replaced when a connection ends.

		// A token bucket that limits the accept rate. Its capacity is the number of
		// connections allowed per second.
		tokens float64
		filled time.Time
	}
}

func newConnLimiter(c Config) *connLimiter {
	a := &connLimiter{max: c.MaxConnections, perIP: c.MaxConnectionsPerIP, overrides: c.PerIPOverrides, rate: c.AcceptRate}
	a.mu.listeners = make(map[string]int)
	a.mu.ips = make(map[string]int)
	a.mu.freed = make(chan struct{})
	a.mu.tokens = float64(c.AcceptRate)
	return a
}

// waitForCapacity blocks until the listener may accept another connection. Meanwhile clients wait in
// the backlog of the socket, as with Kafka.
func (a *connLimiter) waitForCapacity(ctx context.Context, l Listener) error {
	for {
		freed, pause := a.mayAccept(l, time.Now())
		if freed == nil && pause == 0 {
			return nil
		}
		var timer <-chan time.Time
		if pause > 0 {
			timer = time.After(pause)
		}
		select {
		case <-freed:
		case <-timer:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// mayAccept reports whether a connection may be accepted now. If there are too many connections, it
// returns a channel that is closed when one of them ends. If the accept rate is exceeded, it
// returns the time to wait.
func (a *connLimiter) mayAccept(l Listener, now time.Time) (freed <-chan struct{}, pause time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.open >= a.max && !l.InterBroker || l.MaxConnections != 0 && a.mu.listeners[l.Name] >= l.MaxConnections {
		return a.mu.freed, 0
	}
	a.refillTokensLocked(now)
	if a.mu.tokens < 1 {
		return nil, time.Duration((1 - a.mu.tokens) / float64(a.rate) * float64(time.Second))
	}
	return nil, 0
}

func (a *connLimiter) refillTokensLocked(now time.Time) {
	if !a.mu.filled.IsZero() {
		a.mu.tokens += now.Sub(a.mu.filled).Seconds() * float64(a.rate)
	}
	a.mu.tokens = min(a.mu.tokens, float64(a.rate))
	a.mu.filled = now
}

// tryAddConn counts an accepted connection. It returns false if the client address has too
// many connections; the caller must close the new one.
func (a *connLimiter) tryAddConn(l Listener, ip string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refillTokensLocked(now)
	a.mu.tokens--
	most, ok := a.overrides[ip]
	if !ok {
		most = a.perIP
	}
	if a.mu.ips[ip] >= most {
		return false
	}
	a.mu.open++
	a.mu.listeners[l.Name]++
	a.mu.ips[ip]++
	return true
}

// removeConn decrements the connection counts when an admitted connection closes.
func (a *connLimiter) removeConn(l Listener, ip string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.open--
	a.mu.listeners[l.Name]--
	if a.mu.ips[ip]--; a.mu.ips[ip] == 0 {
		delete(a.mu.ips, ip)
	}
	close(a.mu.freed)
	a.mu.freed = make(chan struct{})
}

// clientIP returns the client's IP address, which is the key for the per-IP connection limit.
func clientIP(nc net.Conn) string {
	if nc.RemoteAddr() == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(nc.RemoteAddr().String())
	if err != nil {
		return nc.RemoteAddr().String()
	}
	return host
}

package server

import (
	"cmp"
	"context"
	"net"
	"sync"
	"time"
)

// connLimiter enforces the limits on connections. Any goroutine may use it.
type connLimiter struct {
	mu struct {
		sync.Mutex

		limits    ConnLimits
		total     connCounter
		listeners map[string]*connCounter
		ips       map[string]int
		changed   chan struct{} // Closed and replaced when a connection ends or the limits change.
	}
}

const unlimited = 1<<31 - 1

// connCounter counts the connections of a server or of one listener. In its methods, a limit of 0
// means no limit.
type connCounter struct {
	open int
	// recent is the level of a leaky bucket that limits the connection rate. Each accepted connection
	// adds 1, and the level falls at the allowed rate. With a rate of N connections per second, the
	// bucket permits a burst of N connections.
	recent    float64
	updatedAt time.Time
}

func (u *connCounter) isAtLimit(limit int) bool { return u.open >= cmp.Or(limit, unlimited) }

// updateRateAndGetDelay counts accepted connections, and returns how long the next connection must wait.
func (u *connCounter) updateRateAndGetDelay(now time.Time, accepted, perSecond int) time.Duration {
	rate := float64(cmp.Or(perSecond, unlimited))
	if now.After(u.updatedAt) {
		u.recent, u.updatedAt = max(0, u.recent-rate*now.Sub(u.updatedAt).Seconds()), now
	}
	u.recent = min(u.recent, rate) + float64(accepted) // Without min, lowering the rate could block a listener for minutes.
	return time.Duration(max(0, u.recent+1-rate) / rate * float64(time.Second))
}

func newConnLimiter(c Config) *connLimiter {
	a := new(connLimiter)
	a.mu.limits = c.ConnLimits
	a.mu.listeners = make(map[string]*connCounter)
	for _, l := range c.Listeners {
		a.mu.listeners[l.Name] = new(connCounter)
	}
	a.mu.ips = make(map[string]int)
	a.mu.changed = make(chan struct{})
	return a
}

// addListener begins to count the connections of a listener. The count of a removed listener stays,
// because its connections end later.
func (a *connLimiter) addListener(name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.listeners[name] = cmp.Or(a.mu.listeners[name], new(connCounter))
}

// SetConnLimits replaces the limits on connections. It does not close existing connections.
func (s *Server) SetConnLimits(limits ConnLimits) {
	a := s.admission
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.limits = limits
	a.wakeListenersLocked()
}

func (a *connLimiter) wakeListenersLocked() {
	close(a.mu.changed)
	a.mu.changed = make(chan struct{})
}

// awaitRoom blocks until the listener may serve another connection, or the server shuts down. Meanwhile further clients
// wait in the backlog of the socket, as with Kafka. If there are too many connections, the new one takes the place of
// one that has not authenticated.
func (s *Server) awaitRoom(l Listener) error {
	for {
		limits := s.admission.checkAcceptLimits(l, time.Now())
		pause := limits.pause
		if pause == 0 {
			if !limits.serverFull && !limits.listenerFull {
				return nil
			}
			var evicted bool
			evicted, pause = s.preAuth.makeRoom(func(e *preAuthEntry) bool {
				other := e.conn.listener
				// Clients must not get the places that are reserved for other brokers.
				return other.Name == l.Name || !limits.listenerFull && !other.InterBroker
			})
			if evicted {
				return nil
			}
		}
		var timer <-chan time.Time
		if pause > 0 {
			timer = time.After(pause)
		}
		select {
		case <-limits.changed:
		case <-timer:
		case <-s.accepting.Done():
			return context.Cause(s.accepting)
		}
	}
}

// acceptLimits says what keeps a listener from serving another connection.
type acceptLimits struct {
	pause                    time.Duration // Until the rate of new connections allows one.
	serverFull, listenerFull bool
	changed                  <-chan struct{} // Closed when a connection ends or the limits change.
}

func (a *connLimiter) checkAcceptLimits(l Listener, now time.Time) acceptLimits {
	a.mu.Lock()
	defer a.mu.Unlock()
	most := a.mu.limits.MaxConnections
	if l.InterBroker {
		most = a.mu.limits.MaxWithInterBroker
	}
	return acceptLimits{
		pause:        a.updateRatesAndGetDelayLocked(l, now, 0),
		serverFull:   a.mu.total.isAtLimit(most),
		listenerFull: a.mu.listeners[l.Name].isAtLimit(a.mu.limits.PerListener[l.Name].MaxConnections),
		changed:      a.mu.changed,
	}
}

// updateRatesAndGetDelayLocked counts newly accepted connections toward the rate limits of the listener and
// of the server. An inter-broker listener is exempt from the server's limit. The result is how long
// the listener's next connection must wait.
func (a *connLimiter) updateRatesAndGetDelayLocked(l Listener, now time.Time, accepted int) time.Duration {
	pause := a.mu.listeners[l.Name].updateRateAndGetDelay(now, accepted, a.mu.limits.PerListener[l.Name].AcceptRate)
	if l.InterBroker {
		return pause
	}
	return max(pause, a.mu.total.updateRateAndGetDelay(now, accepted, a.mu.limits.AcceptRate))
}

// tryAddConn counts an accepted connection. If the client address has too many connections, it calls makeRoom to close
// one of them. If that fails it returns false, and the caller must close the new one.
func (a *connLimiter) tryAddConn(l Listener, ip string, now time.Time, makeRoom func() bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.updateRatesAndGetDelayLocked(l, now, 1)
	most, ok := a.mu.limits.PerIPOverrides[ip]
	if !ok {
		most = cmp.Or(a.mu.limits.MaxConnectionsPerIP, unlimited)
	}
	if a.mu.ips[ip] >= most && !makeRoom() {
		return false
	}
	a.mu.total.open++
	a.mu.listeners[l.Name].open++
	a.mu.ips[ip]++
	return true
}

// removeConn decrements the connection counts when an admitted connection closes.
func (a *connLimiter) removeConn(l Listener, ip string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.total.open--
	a.mu.listeners[l.Name].open--
	if a.mu.ips[ip]--; a.mu.ips[ip] == 0 {
		delete(a.mu.ips, ip)
	}
	a.wakeListenersLocked()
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

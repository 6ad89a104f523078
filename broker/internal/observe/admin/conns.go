package admin

import (
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/moldau-broker/moldau/internal/slots"
)

// maxConns limits the open connections, because each takes memory and one of the file descriptors
// that the logs also need. Monitoring and a few browsers use a few dozen.
const maxConns = 512

// connLimiter keeps an HTTP server at maxConns connections. It never refuses a new connection, because
// idle clients could then make a liveness probe fail. Instead it closes a connection of the address
// that has the most. Any goroutine may use it.
type connLimiter struct {
	mu struct {
		sync.Mutex

		conns []trackedConn // Ordered by the last change of their state, the oldest first.
	}
}

type trackedConn struct {
	conn    net.Conn
	client  string
	serving bool
}

// track is the server's ConnState hook.
func (l *connLimiter) track(conn net.Conn, state http.ConnState) {
	if surplus := l.recordState(conn, state); surplus != nil {
		surplus.Close()
	}
}

// recordState returns the connection that the caller must close, or nil.
func (l *connLimiter) recordState(conn net.Conn, state http.ConnState) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.IndexFunc(l.mu.conns, func(c trackedConn) bool { return c.conn == conn })
	if i >= 0 {
		l.mu.conns = slices.Delete(l.mu.conns, i, i+1)
	}
	if state == http.StateClosed || state == http.StateHijacked || i < 0 && state != http.StateNew {
		return nil
	}
	var surplus net.Conn
	if len(l.mu.conns) == maxConns {
		i := l.chooseConnToCloseLocked()
		surplus = l.mu.conns[i].conn
		l.mu.conns = slices.Delete(l.mu.conns, i, i+1)
	}
	l.mu.conns = append(l.mu.conns, trackedConn{conn, slots.ClientOf(conn.RemoteAddr().String()), state == http.StateActive})
	return surplus
}

// chooseConnToCloseLocked returns the index of the oldest connection of the address that has the most.
// It prefers a connection that serves no request, if that is in the older half. A newer one may be
// about to send its first request.
func (l *connLimiter) chooseConnToCloseLocked() int {
	counts, most := map[string]int{}, 0
	for _, c := range l.mu.conns {
		counts[c.client]++
		most = max(most, counts[c.client])
	}
	if i := slices.IndexFunc(l.mu.conns[:maxConns/2], func(c trackedConn) bool { return counts[c.client] == most && !c.serving }); i >= 0 {
		return i
	}
	return slices.IndexFunc(l.mu.conns, func(c trackedConn) bool { return counts[c.client] == most })
}

package httpserver

import (
	"container/list"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/slots"
)

// connLimiter keeps an HTTP server at a number of connections. It never refuses a new connection, because
// idle clients could then make a liveness probe fail. Instead it closes a connection of the address
// that has the most. Any goroutine may use it.
type connLimiter struct {
	limit int
	log   *slog.Logger

	mu struct {
		sync.Mutex

		conns    map[net.Conn]*list.Element
		byClient map[string]*list.List // Of trackedConn, ordered by the last change of their state. No list is empty.
		changes  int64
		warnedAt time.Time
	}
}

type trackedConn struct {
	conn    net.Conn
	client  string
	serving bool
	change  int64 // Orders the connections of all clients.
}

func trackedAt(e *list.Element) trackedConn {
	c, _ := e.Value.(trackedConn)
	return c
}

func newConnLimiter(limit int, log *slog.Logger) *connLimiter {
	l := &connLimiter{limit: limit, log: log}
	l.mu.conns, l.mu.byClient = map[net.Conn]*list.Element{}, map[string]*list.List{}
	return l
}

// track is the server's ConnState hook.
func (l *connLimiter) track(conn net.Conn, state http.ConnState) {
	surplus, warn := l.recordState(conn, state)
	if surplus == nil {
		return
	}
	if warn {
		l.log.Warn("an HTTP listener is full, and closes connections of the address that has the most",
			slog.Int("limit", l.limit), slog.String("client", surplus.RemoteAddr().String()))
	}
	if secure, ok := surplus.(*tls.Conn); ok { // Its own Close would wait for a client that does not read.
		surplus = secure.NetConn()
	}
	surplus.Close()
}

// recordState returns the connection that the caller must close, or nil. warn is true once a minute at most.
func (l *connLimiter) recordState(conn net.Conn, state http.ConnState) (surplus net.Conn, warn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	wasKnown := l.removeLocked(conn)
	if state == http.StateClosed || state == http.StateHijacked || !wasKnown && state != http.StateNew {
		return nil, false
	}
	if len(l.mu.conns) == l.limit {
		surplus = l.chooseConnToCloseLocked()
		l.removeLocked(surplus)
		if warn = time.Since(l.mu.warnedAt) >= time.Minute; warn {
			l.mu.warnedAt = time.Now()
		}
	}
	client := slots.ClientOf(conn.RemoteAddr().String())
	if l.mu.byClient[client] == nil {
		l.mu.byClient[client] = list.New()
	}
	l.mu.changes++
	l.mu.conns[conn] = l.mu.byClient[client].PushBack(trackedConn{conn, client, state == http.StateActive, l.mu.changes})
	return surplus, warn
}

func (l *connLimiter) removeLocked(conn net.Conn) (found bool) {
	e, found := l.mu.conns[conn]
	if found {
		delete(l.mu.conns, conn)
		client := trackedAt(e).client
		if l.mu.byClient[client].Remove(e); l.mu.byClient[client].Len() == 0 {
			delete(l.mu.byClient, client)
		}
	}
	return found
}

// chooseConnToCloseLocked returns the oldest connection of the address that has the most. It prefers a connection
// that serves no request, if that is in the older half. A newer one may be about to send its first request.
func (l *connLimiter) chooseConnToCloseLocked() net.Conn {
	var most *list.List
	for _, own := range l.mu.byClient {
		if most == nil || own.Len() > most.Len() || own.Len() == most.Len() && trackedAt(own.Front()).change < trackedAt(most.Front()).change {
			most = own
		}
	}
	e := most.Front()
	for range most.Len() / 2 {
		if c := trackedAt(e); !c.serving {
			return c.conn
		}
		e = e.Next()
	}
	return trackedAt(most.Front()).conn
}

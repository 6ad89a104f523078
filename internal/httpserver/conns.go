package httpserver

import (
	"container/list"
	"context"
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
// that has the most, and first one that has not authenticated. Any goroutine may use it.
type connLimiter struct {
	limit int
	log   *slog.Logger

	mu struct {
		sync.Mutex

		conns         map[net.Conn]*trackedConn
		groups        map[connGroup]*list.List // Of *trackedConn, ordered by the last change of their state. No list is empty.
		authenticated int                      // How many of conns.
		changes       int64
		warnedAt      time.Time
	}
}

// connGroup is the connections of one address that have authenticated, or those that have not.
type connGroup struct {
	client        string
	authenticated bool
}

// trackedConn is an open connection. The lock of its limiter guards the fields after cancel.
type trackedConn struct {
	limiter *connLimiter
	conn    net.Conn
	// cancel ends the context of the connection's requests. net/http does not notice a closed connection while a
	// request body is unread, so handlers would otherwise pile up beyond the limit.
	cancel context.CancelFunc

	group   connGroup
	element *list.Element
	serving bool
	change  int64 // Orders the connections of all clients.
}

type trackedConnKey struct{}

func trackedAt(e *list.Element) *trackedConn {
	c, _ := e.Value.(*trackedConn)
	return c
}

func newConnLimiter(limit int, log *slog.Logger) *connLimiter {
	l := &connLimiter{limit: limit, log: log}
	l.mu.conns, l.mu.groups = map[net.Conn]*trackedConn{}, map[connGroup]*list.List{}
	return l
}

// MarkAuthenticated tells the server that a request had valid credentials. A flood of connections without credentials
// then does not close the request's connection.
func MarkAuthenticated(r *http.Request) {
	if c, ok := r.Context().Value(trackedConnKey{}).(*trackedConn); ok {
		c.limiter.update(c.conn, func(c *trackedConn) { c.group.authenticated = true })
	}
}

// open is the server's ConnContext hook.
func (l *connLimiter) open(ctx context.Context, conn net.Conn) context.Context {
	c := &trackedConn{limiter: l, conn: conn, group: connGroup{client: slots.ClientOf(conn.RemoteAddr().String())}}
	ctx, c.cancel = context.WithCancel(ctx)
	if surplus, warn := l.add(c); surplus != nil {
		if warn {
			l.log.Warn("an HTTP listener is full, and closes connections of the address that has the most",
				slog.Int("limit", l.limit), slog.String("client", surplus.conn.RemoteAddr().String()))
		}
		surplus.close()
	}
	return context.WithValue(ctx, trackedConnKey{}, c)
}

func (c *trackedConn) close() {
	socket := c.conn
	if secure, ok := socket.(*tls.Conn); ok { // Its own Close would wait for a client that does not read.
		socket = secure.NetConn()
	}
	socket.Close()
	c.cancel()
}

// add returns the connection that the caller must close, or nil. warn is true once a minute at most.
func (l *connLimiter) add(c *trackedConn) (surplus *trackedConn, warn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.mu.conns) == l.limit {
		surplus = l.chooseConnToCloseLocked()
		l.removeLocked(surplus)
		if warn = time.Since(l.mu.warnedAt) >= time.Minute; warn {
			l.mu.warnedAt = time.Now()
		}
	}
	l.insertLocked(c)
	return surplus, warn
}

// track is the server's ConnState hook.
func (l *connLimiter) track(conn net.Conn, state http.ConnState) {
	if state != http.StateClosed && state != http.StateHijacked {
		l.update(conn, func(c *trackedConn) { c.serving = state == http.StateActive })
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.mu.conns[conn]; c != nil {
		l.removeLocked(c)
	}
}

// update changes a connection and makes it the newest, unless it has been closed.
func (l *connLimiter) update(conn net.Conn, change func(*trackedConn)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.mu.conns[conn]; c != nil {
		l.removeLocked(c)
		change(c)
		l.insertLocked(c)
	}
}

func (l *connLimiter) insertLocked(c *trackedConn) {
	if l.mu.groups[c.group] == nil {
		l.mu.groups[c.group] = list.New()
	}
	l.mu.changes++
	l.mu.conns[c.conn], c.change, c.element = c, l.mu.changes, l.mu.groups[c.group].PushBack(c)
	if c.group.authenticated {
		l.mu.authenticated++
	}
}

func (l *connLimiter) removeLocked(c *trackedConn) {
	delete(l.mu.conns, c.conn)
	if l.mu.groups[c.group].Remove(c.element); l.mu.groups[c.group].Len() == 0 {
		delete(l.mu.groups, c.group)
	}
	if c.group.authenticated {
		l.mu.authenticated--
	}
}

// chooseConnToCloseLocked returns the oldest connection of the largest group. It prefers a connection that serves no
// request, if that is in the older half. A newer one may be about to send its first request.
//
// Authenticated connections are chosen only if they have more than three quarters of the places. New clients need the
// rest, or they would evict each other before they can authenticate.
func (l *connLimiter) chooseConnToCloseLocked() *trackedConn {
	authenticated := l.mu.authenticated > l.limit*3/4
	var most *list.List
	for group, own := range l.mu.groups {
		if group.authenticated != authenticated {
			continue
		}
		if most == nil || own.Len() > most.Len() || own.Len() == most.Len() && trackedAt(own.Front()).change < trackedAt(most.Front()).change {
			most = own
		}
	}
	e := most.Front()
	for range most.Len() / 2 {
		if c := trackedAt(e); !c.serving {
			return c
		}
		e = e.Next()
	}
	return trackedAt(most.Front())
}

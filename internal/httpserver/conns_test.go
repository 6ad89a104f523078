package httpserver_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/internal/httpserver"
)

// pipeListener is a net.Listener in memory, whose clients all have one address.
type pipeListener struct {
	conns  chan net.Conn
	closed context.Context
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// send opens a connection and sends a request with the given further header lines.
func (l pipeListener) send(t *testing.T, path, headers string) net.Conn {
	client, server := net.Pipe()
	t.Cleanup(func() { client.Close() })
	l.conns <- server
	fmt.Fprintf(client, "GET %s HTTP/1.1\r\nHost: localhost\r\n%s\r\n", path, headers)
	synctest.Wait()
	return client
}

type closableListener struct {
	pipeListener
	close context.CancelFunc
}

func (l closableListener) Close() error   { l.close(); return nil }
func (l closableListener) Addr() net.Addr { return &net.TCPAddr{} }

const maxConns = 8

func serve(t *testing.T, h http.HandlerFunc) pipeListener {
	closed, cancel := context.WithCancel(context.Background())
	l, ended := closableListener{pipeListener{make(chan net.Conn), closed}, cancel}, make(chan struct{})
	go func() {
		defer close(ended)
		httpserver.Serve(t.Context(), l, h, httpserver.Options{Name: "test", Logger: slog.New(slog.DiscardHandler), MaxConns: maxConns})
	}()
	t.Cleanup(func() { <-ended })
	return l.pipeListener
}

// TestEvictedRequestsEnd checks that the limit on connections also limits the handlers. net/http does not cancel a
// request whose body is unread.
func TestEvictedRequestsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int32
		l := serve(t, func(_ http.ResponseWriter, r *http.Request) {
			running.Add(1)
			defer running.Add(-1)
			select {
			case <-r.Context().Done():
			case <-t.Context().Done():
			}
		})
		for range 5 * maxConns {
			l.send(t, "/", "Content-Length: 1\r\n")
		}
		if n := running.Load(); n != maxConns {
			t.Errorf("%d handlers run for %d connections", n, maxConns)
		}
	})
}

func TestFloodSparesAuthenticatedConnections(t *testing.T) {
	for name, tc := range map[string]struct{ users, kept int }{
		"one user":                           {1, 1},
		"a quarter stays free for newcomers": {maxConns, maxConns * 3 / 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := serve(t, func(_ http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/login" {
						httpserver.MarkAuthenticated(r)
					}
				})
				var users []net.Conn
				for range tc.users {
					users = append(users, l.send(t, "/login", ""))
				}
				for range 5 * maxConns {
					l.send(t, "/", "")
				}
				kept := 0
				for _, conn := range users {
					if _, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
						kept++
					}
				}
				if kept != tc.kept {
					t.Errorf("%d of %d users have kept their connection, want %d", kept, tc.users, tc.kept)
				}
			})
		})
	}
}

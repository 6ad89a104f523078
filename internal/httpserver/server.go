// Package httpserver serves every HTTP listener of a node: the admin listener, the test API and the schema
// registry. So each of them has the same limits on connections, headers and time (docs/reference/limits.md), the
// check of host names, and the same lines in the log. A test in internal/conventions refuses any other server.
//
// Begin with [Serve]. A handler that checks passwords does that through [Logins], and calls [MarkAuthenticated].
// Each handler limits its own bodies and work, with package slots.
package httpserver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
)

const (
	// defaultMaxConns is far more than monitoring and a few browsers use.
	defaultMaxConns       = 512
	defaultMaxHeaderBytes = 16 << 10
	// stopTimeout is how long running requests may take when the server stops.
	stopTimeout = time.Second
)

// Options configures a server. Only Name and Logger are required.
type Options struct {
	// Name stands for the listener in the log.
	Name   string
	Logger *slog.Logger
	// MaxConns limits the open connections, because each takes memory and one of the file descriptors that the
	// logs also need. The default is 512. A listener never gets more than 1/32 of the descriptors.
	MaxConns int
	// MaxHeaderBytes limits the headers of a request. The default is 16 KiB.
	MaxHeaderBytes int
	// Hosts are the public host names that are served. A request for another one is refused.
	Hosts Hosts
	// Refuse writes a refusal in the format of the handler. The default is plain text.
	Refuse func(w http.ResponseWriter, status int, message string)
}

// Serve serves HTTP on the listener until ctx is done. It then gives running requests one second to finish. If the
// listener fails, it logs the error and returns it.
func Serve(ctx context.Context, l net.Listener, h http.Handler, o Options) error {
	log := o.Logger.With(slog.String("listener", o.Name))
	conns := newConnLimiter(min(cmp.Or(o.MaxConns, defaultMaxConns), shareOfDescriptors()), log)
	s := &http.Server{
		Handler:        o.Hosts.require(h, o.Refuse),
		ReadTimeout:    10 * time.Second,
		WriteTimeout:   time.Minute, // A handler that needs longer moves the deadline, as package pprof does.
		IdleTimeout:    time.Minute,
		MaxHeaderBytes: cmp.Or(o.MaxHeaderBytes, defaultMaxHeaderBytes),
		ConnContext:    conns.open,
		ConnState:      conns.track,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		end, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if s.Shutdown(end) != nil {
			_ = s.Close() // Its error is that of the listener, which is closed.
		}
	})
	defer stop()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		log.Error("an HTTP listener failed; restart the node to open it again", slog.Any("err", err), runbook.NodeCannotWork.Attr())
		return err
	}
	<-stopped // http.Server.Serve does not wait for current requests.
	return nil
}

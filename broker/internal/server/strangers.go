package server

import (
	"context"
	"errors"
	"log/slog"
	"time"
)

// The listeners for other nodes have limits too, because each connection takes a file descriptor. Whoever reaches such a
// listener could fill it, and so keep the quorum or the followers out. A node logs in and sends a request as soon as it has
// connected. So a full listener closes the connections that have not done that.

// strangerPatience is how long a listener for nodes stays full before it closes connections.
const strangerPatience = time.Second

// awaitRoom blocks until the listener may accept another connection.
func (s *Server) awaitRoom(l Listener) error {
	if !l.Controller && !l.InterBroker {
		return s.admission.waitForCapacity(s.accepting, l)
	}
	for {
		ctx, cancel := context.WithTimeout(s.accepting, strangerPatience)
		err := s.admission.waitForCapacity(ctx, l)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || s.accepting.Err() != nil {
			return err
		}
		if full, _ := s.admission.checkAcceptLimits(l, time.Now()); full != nil { // Otherwise only the rate was too high.
			s.closeStrangers(l)
		}
	}
}

// closeStrangers needs no age of a connection, because the listener has accepted none for strangerPatience.
func (s *Server) closeStrangers(l Listener) {
	closed := 0
	s.mu.Lock()
	for c := range s.mu.conns {
		if l.isSame(c.listener) && !c.isKnown.Load() {
			c.raw.Close()
			closed++
		}
	}
	s.mu.Unlock()
	s.warner.Warn(s.ctx, "a listener for other nodes is full, and closes the connections without a login or a request; raise the limit on open files, or max.connections",
		slog.String("listener", l.Name), slog.Int("closed", closed))
}

// noteRequest is called for each request that has arrived.
func (c *conn) noteRequest() {
	if c.info.Authenticated && !c.isKnown.Load() {
		c.isKnown.Store(true)
	}
}

package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
)

// maxPending is how many responses of one connection may wait for replication. An
// idempotent producer has at most five requests in flight.
const maxPending = 5

// errDefect ends a connection after a panic in a pending response.
var errDefect = errors.New("a pending response panicked")

// answerLater starts a goroutine that completes a response, and writes it after the
// earlier pending responses. The connection itself writes nothing while responses are
// pending, so writes need no lock.
func (c *conn) answerLater(complete func(context.Context) api.Answer) error {
	if err := c.flush(); err != nil {
		return err
	}
	var before chan struct{}
	if n := len(c.pending); n > 0 {
		before = c.pending[n-1]
	}
	done := make(chan struct{})
	c.pending = append(c.pending, done)
	key, received := c.call.Key, c.call.Received
	go func() {
		defer close(done)
		defer c.recoveredPending()
		answer := complete(c.life)
		if before != nil {
			<-before
		}
		answer.None = answer.None || c.life.Err() != nil
		if err := c.finish(answer, false); err != nil {
			c.abort(err)
		}
		c.server.cfg.Metrics.observe(key, time.Since(received).Seconds())
	}()
	return nil
}

// awaitTurn waits until the current request may be handled. Only a Produce request may
// begin before earlier responses are written, because any other request could see that the
// earlier records are not committed.
func (c *conn) awaitTurn() error {
	if c.call.Key == int16(kmsg.Produce) {
		return c.awaitPending(maxPending - 1)
	}
	return c.awaitPending(0)
}

// awaitPending waits until at most n responses are pending, or until the connection ends.
func (c *conn) awaitPending(n int) error {
	if len(c.pending) == 0 {
		return nil
	}
	for c.countPending() > n && c.life.Err() == nil {
		select {
		case <-c.pending[0]:
		case <-c.ctx.Done():
		}
	}
	return context.Cause(c.life)
}

// countPending forgets the responses that are written, and returns how many are left.
func (c *conn) countPending() int {
	for len(c.pending) > 0 {
		select {
		case <-c.pending[0]:
			c.pending = slices.Delete(c.pending, 0, 1)
		default:
			return len(c.pending)
		}
	}
	return 0
}

// abort ends the connection. Any goroutine may call it.
func (c *conn) abort(err error) {
	c.cancel(err)
	c.raw.Close()
}

// recoveredPending is recovered for the goroutine of a pending response.
func (c *conn) recoveredPending() {
	if r := recover(); r != nil {
		c.reportPanic(r, c.peerAttrs())
		c.abort(errDefect)
	}
}

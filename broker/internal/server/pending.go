package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// maxPending is how many responses of one connection may wait for replication. An
// idempotent producer has at most five requests in flight.
const maxPending = 5

// errDefect is the error with which a connection is closed if building an asynchronous response
// panics.
var errDefect = errors.New("a pending response panicked")

// respondAsync starts a goroutine that completes a response and writes it after all earlier
// pending responses. The connection's main goroutine writes nothing while responses are
// pending, so writes need no lock.
func (c *conn) respondAsync(complete func(context.Context) rpc.Response, handlerBegan time.Duration) error {
	if err := c.flush(); err != nil {
		return err
	}
	var before chan struct{}
	if n := len(c.pending); n > 0 {
		before = c.pending[n-1]
	}
	done := make(chan struct{})
	c.pending = append(c.pending, done)
	key, received, sender := c.call.Key, c.call.Received, c.record.counts.Sender()
	awaitTurn := func() {
		if before != nil {
			<-before
		}
	}
	go func() {
		defer close(done)
		defer awaitTurn() // Even after a panic, the next response must wait for all earlier responses.
		defer c.recoverAsyncResponsePanic()
		answer := complete(c.life)
		if len(answer.Outcome) > 0 {
			c.server.cfg.Recorder.Record(recorder.Request{Sender: sender, Key: key, Received: received}, answer.Outcome)
		}
		requests := c.server.cfg.Metrics.Requests
		answer.Timing.HandlerBegan, answer.Timing.HandlerEnded = handlerBegan, requests.TimeSinceIfEnabled(received)
		awaitTurn()
		answer.Timing.WriteBegan = requests.TimeSinceIfEnabled(received)
		answer.None = answer.None || c.life.Err() != nil
		if err := c.writeOrBufferResponse(answer, false); err != nil {
			c.abort(err)
		}
		c.server.cfg.Metrics.observeRequestDuration(key, received, answer.Timing)
	}()
	return nil
}

// awaitEarlierResponses waits until the current request may be handled. Only a Produce request may
// start while earlier Produce responses are pending. Any other request waits for those responses,
// because it could otherwise run before the client's earlier records are committed.
func (c *conn) awaitEarlierResponses() error {
	if c.call.Key == int16(kmsg.Produce) {
		return c.awaitPendingResponses(maxPending - 1)
	}
	return c.awaitPendingResponses(0)
}

// awaitPendingResponses waits until at most n responses are pending, or until the connection ends.
func (c *conn) awaitPendingResponses(n int) error {
	if len(c.pending) == 0 {
		return nil
	}
	for c.countPendingResponses() > n && c.life.Err() == nil {
		select {
		case <-c.pending[0]:
		case <-c.ctx.Done():
		}
	}
	return context.Cause(c.life)
}

// countPendingResponses removes the already written responses from c.pending and returns how many are
// still pending.
func (c *conn) countPendingResponses() int {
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

// recoverAsyncResponsePanic recovers from a panic in the goroutine of a pending response, logs the
// panic and closes the connection.
func (c *conn) recoverAsyncResponsePanic() {
	if r := recover(); r != nil {
		c.reportPanic(r, c.peerLogAttrs())
		c.abort(errDefect)
	}
}

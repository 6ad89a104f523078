package testcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moldau-broker/moldau/broker"
)

// Broker is one run of a broker in the background. Each node of a Cluster has one. A test that needs its own roles,
// listeners, disks or network starts its brokers itself, with StartBroker. It is safe for concurrent use.
type Broker struct {
	*broker.Broker

	ctx    context.Context
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error // The result of Run. Valid after done is closed.
}

// StartBroker starts a broker and does not wait until it is ready. It returns the errors of broker.New. The caller must
// stop the broker.
func StartBroker(cfg broker.Config) (*Broker, error) {
	created, err := broker.New(cfg)
	if err != nil {
		return nil, err
	}
	b := &Broker{Broker: created, done: make(chan struct{})}
	b.ctx, b.cancel = context.WithCancelCause(context.Background())
	go func() {
		defer close(b.done)
		b.err = b.Run(b.ctx)
	}()
	return b, nil
}

// AwaitReady waits until the broker serves clients. It returns an error if the broker stops or the limit passes first.
func (b *Broker) AwaitReady(limit time.Duration) error {
	select {
	case <-b.Ready():
		return nil
	case <-b.done:
		if b.err == nil {
			return errors.New("the broker was stopped during startup")
		}
		return fmt.Errorf("the broker did not start: %w", b.err)
	case <-time.After(limit):
		return fmt.Errorf("the broker did not start within %v: it waits for %s", limit, b.Waiting())
	}
}

// IsServing reports whether the broker is ready and has not stopped.
func (b *Broker) IsServing() bool { return isChannelClosed(b.Ready()) && !b.HasStopped() }

// Done returns a channel that is closed when the broker has stopped.
func (b *Broker) Done() <-chan struct{} { return b.done }

// HasStopped reports whether the broker has stopped.
func (b *Broker) HasStopped() bool { return isChannelClosed(b.done) }

// Cancel tells the broker to stop, and does not wait. The cause is nil for a clean stop, or broker.ErrAbort.
func (b *Broker) Cancel(cause error) { b.cancel(cause) }

// Wait waits until the broker has stopped, and returns the result of Run.
func (b *Broker) Wait() error {
	<-b.done
	return b.err
}

// Stop calls Cancel and Wait. It may be called again, and then returns the same result.
func (b *Broker) Stop(cause error) error {
	b.Cancel(cause)
	return b.Wait()
}

func isChannelClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

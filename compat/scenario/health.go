package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

const (
	// healthLimit is how long a broker may fail the health check before it counts as hung.
	healthLimit = 30 * time.Second
	// closingLimit is how long a broker may close every connection. It is shorter, because a broker that is only
	// slow does not do that.
	closingLimit = 2 * time.Second
)

// canary does what nearly every scenario needs. The batch is large enough to reveal a message size limit that a
// scenario could not take back.
func canary(t *T) {
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, NewBatchOfSize(100_000))
	RequireEqual(t, "records", len(t.ReadRecords(topic, 0)), 1)
}

// CalibrateHealthCheck finds out whether the broker can create a topic, write to it and read from it. If it can
// now, CheckHealth expects the same later. It must be called before any scenario runs.
func (t *TargetBroker) CalibrateHealthCheck(ctx context.Context) {
	t.hasCanary = Execute(ctx, t, Scenario{Run: canary}).Err() == nil
}

// CheckHealth returns an error if the broker refuses or closes all connections, or has not responded for 30 seconds. If thorough
// is set, the broker must also still be able to create a topic, write to it and read from it.
func (t *TargetBroker) CheckHealth(ctx context.Context, thorough bool) (err error) {
	if t.restarts == nil {
		return t.awaitHealth(ctx, thorough)
	}
	// The lock keeps the check apart from a restart that another scenario has requested.
	locked := t.restarts.withLock(ctx, func() { err = t.awaitHealth(ctx, thorough) })
	return errors.Join(locked, err)
}

func (t *TargetBroker) awaitHealth(ctx context.Context, thorough bool) error {
	for began := time.Now(); ; {
		limit := healthLimit
		_, err := NewSecuredTargetBroker(ctx, t.addr, t.dialTCP, t.security)
		switch {
		case err != nil && t.refusesConnections(ctx):
			return errors.New("the broker no longer accepts connections")
		case err != nil:
			if errors.Is(err, ErrClosed) {
				limit = closingLimit
			}
			err = fmt.Errorf("the broker no longer responds to ApiVersions and Metadata (%s)", describeError(err))
		case thorough && t.hasCanary:
			if err = Execute(ctx, t, Scenario{Run: canary}).Err(); err != nil {
				err = fmt.Errorf("the broker can no longer create a topic, write to it and read from it (%w)", err)
			}
		}
		if err == nil || time.Since(began) > t.scale(limit) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(250 * time.Millisecond):
		}
	}
}

// StartIfDown calls start if addr refuses connections, and then waits until the broker responds. It leaves a running
// broker alone, even one that rejects the credentials. The parameters are those of NewSecuredTargetBroker and
// SetTimeoutMultiplier.
func StartIfDown(ctx context.Context, addr string, dialer DialFunc, security SecurityConfig, multiplier float64,
	start func(context.Context) error,
) error {
	if dialer == nil {
		dialer = new(net.Dialer).DialContext
	}
	t := &TargetBroker{addr: addr, dialTCP: dialer, security: security, patience: multiplier}
	if !t.refusesConnections(ctx) {
		return nil
	}
	if err := start(ctx); err != nil {
		return err
	}
	return t.WaitUntilResponsive(ctx)
}

func (t *TargetBroker) refusesConnections(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, DefaultLimit)
	defer cancel()
	c, err := t.dialTCP(ctx, "tcp", t.addr)
	if err == nil {
		_ = c.Close()
		return false
	}
	timeout, ok := errors.AsType[net.Error](err)
	return ctx.Err() == nil && !(ok && timeout.Timeout())
}

package broker

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// These are the client ids of the web console and of `moldau health`. A test cannot predict when
// these two clients send requests. Therefore an injected fault affects them only if the test selects
// their client id explicitly.
const (
	ConsoleClientID     = "moldau-console"
	HealthCheckClientID = "moldau-health"
)

// Harness holds the test-only options that the packages brokertest and testapi set on a broker. A
// production broker uses the zero value.
type Harness struct {
	// SkippedSince returns how far a test has moved the clock forward since the given wall-clock
	// time. Groups, transactions and retention add this duration to the time that has really passed.
	// The controller and replication ignore it, so that the cluster stays healthy.
	SkippedSince func(time.Time) time.Duration
	// Seed, if not 0, makes topic ids, member ids and the placement of replicas predictable.
	Seed uint64
	// FirstProducerID is the lowest producer id that the controller assigns.
	FirstProducerID int64
	// MountAdmin, if not nil, is called with the HTTP handler of the admin listener, so that the
	// caller can serve it. The broker then does not open the admin listener itself.
	MountAdmin func(http.Handler)
}

// coordinatorClock returns the clock for groups and transactions, which includes the time that a test
// has skipped. It returns nil if they should use the real clock.
func (h Harness) coordinatorClock() func() time.Time {
	if h.SkippedSince == nil {
		return nil
	}
	return func() time.Time { return time.Now().Add(h.SkippedSince(time.Time{})) }
}

// ApplySkippedTime runs the work that is due after a test has moved the clock forward (see
// Harness.SkippedSince). It expires group members, record locks of share groups, committed offsets
// and transactions. It also runs retention and compaction. Do not cancel the context of Run until
// ApplySkippedTime has returned.
func (b *Broker) ApplySkippedTime(ctx context.Context) error {
	b.mu.Lock()
	r := b.mu.serving
	b.mu.Unlock()
	if r == nil {
		return errors.New("the broker does not serve clients")
	}
	r.sharePartitions.ReleaseExpiredLocks()
	err := errors.Join(r.groups.runtime.FireDueTimers(ctx), r.txns.runtime.FireDueTimers(ctx), r.store.ApplyRetention(time.Now()))
	if r.settings.values.Bool("log.cleaner.enable") {
		r.store.CompactNow(ctx, r.cleanerConfig())
	}
	return err
}

// ClientListener describes a listener for clients.
type ClientListener struct {
	Name     string
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
	Host     string // The host to bind; empty for all interfaces.
	Port     int    // The port to bind; 0 takes a free one.
	// AdvertisedHost is the host that the broker advertises to clients. If it is empty, the broker
	// advertises to each client the address that the client connected to.
	AdvertisedHost string
	AdvertisedPort int // 0 for the bound port.
}

// ClientListeners returns the client listeners that the configuration asks for.
func (b *Broker) ClientListeners() []ClientListener {
	var out []ClientListener
	for _, l := range b.settings.listeners {
		out = append(out, ClientListener{l.Name, string(l.Protocol), l.Host, l.Port, l.AdvertisedHost, l.AdvertisedPort})
	}
	return out
}

// IsSingleNode reports whether the broker is configured as a cluster of one node.
func (b *Broker) IsSingleNode() bool { return b.settings.isSingleNode() }

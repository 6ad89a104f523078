package broker

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// The client ids of the console and of `moldau health`. They send requests at times that a test cannot
// predict, so a test's fault applies to them only if it names their id.
const (
	ConsoleClientID     = "moldau-console"
	HealthCheckClientID = "moldau-health"
)

// Harness holds the inputs that the packages brokertest and testapi give to a broker. A broker that
// stores real data uses the zero value.
type Harness struct {
	// SkippedSince returns how much time a test has skipped since the given real time. Groups,
	// transactions and retention add it to the time that has really passed. The controller and
	// replication do not, so that the cluster stays healthy.
	SkippedSince func(time.Time) time.Duration
	// Seed, if not 0, makes topic ids, member ids and the placement of replicas predictable.
	Seed uint64
	// FirstProducerID is the lowest producer id that the controller assigns.
	FirstProducerID int64
	// MountAdmin receives the handler of the admin listener. The broker then does not open that listener.
	MountAdmin func(http.Handler)
}

// coordinatorClock returns the clock of groups and transactions, or nil for the real clock.
func (h Harness) coordinatorClock() func() time.Time {
	if h.SkippedSince == nil {
		return nil
	}
	return func() time.Time { return time.Now().Add(h.SkippedSince(time.Time{})) }
}

// ApplySkippedTime runs the work that is due after a test has moved the clock forward (see
// Harness.SkippedSince). It expires members, record locks, offsets and transactions, and runs
// retention and compaction. The call must end before the context of Run is canceled.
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
	// AdvertisedHost is empty if each client gets the address that it connected to.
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

// IsSingleNode reports whether the configuration names no other node.
func (b *Broker) IsSingleNode() bool { return b.settings.isSingleNode() }

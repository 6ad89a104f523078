package broker

import (
	"context"
	"net/http"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/internal/objectstore"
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
	// Wrap, if not nil, is middleware around the handler of client requests. It can observe requests or
	// answer them itself. Only packages under broker/ can set it, because server.Handler is an
	// internal type.
	Wrap func(server.Handler) server.Handler
	// Remote, if not nil, replaces the store that moldau.remote.url names. The setting is still needed.
	Remote objectstore.Store
}

// ApplySkippedTime runs the work that is due after a test has moved the clock forward (see
// Harness.SkippedSince). It expires group members, record locks of share groups, committed offsets
// and transactions. It also runs retention and compaction. Do not cancel the context of Run until
// ApplySkippedTime has returned.
func (b *Broker) ApplySkippedTime(ctx context.Context) error { return b.node.ApplySkippedTime(ctx) }

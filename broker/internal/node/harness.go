package node

import (
	"net/http"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/objectstore"
)

// Harness has the hooks with which a test cluster controls a node. A *Harness travels in broker.Config.Plugins, so that
// the public Config needs no field for it; see testcluster.Harness. A production node has the zero value.
type Harness struct {
	host.Plugin // Always zero. It only makes a *Harness a broker.Plugin.

	// SkippedSince returns how far a test has moved the clock forward since the given wall-clock
	// time. Transactions, record locks and retention add this duration to the time that has really passed.
	// The controller and replication ignore it, so that the cluster stays healthy.
	SkippedSince func(time.Time) time.Duration
	// SkippedForGroups returns how much of the skipped time has passed for groups. It is set together with SkippedSince.
	SkippedForGroups func() time.Duration
	// WrapRegistry, if not nil, is middleware around the handler of the schema registry's listener.
	WrapRegistry func(http.Handler) http.Handler
	// KeepsAllWrites says that no write to the node's file system is ever lost, so that records need no sync.
	KeepsAllWrites bool
	// Seed, if not 0, makes topic ids, member ids and the placement of replicas predictable.
	Seed uint64
	// FirstProducerID is the lowest producer id that the controller assigns.
	FirstProducerID int64
	// MountAdmin, if not nil, is called with the HTTP handler of the admin listener, so that the
	// caller can serve it. The broker then does not open the admin listener itself.
	MountAdmin func(http.Handler)
	// Wrap, if not nil, is middleware around the handler of client requests.
	Wrap func(server.Handler) server.Handler
	// Story, if not nil, gets all requests of clients and all rebalances.
	Story *recorder.Story
	// Remote, if not nil, replaces the store that moldau.remote.url names. The setting is still needed.
	Remote objectstore.Store
	// OnCreate, if not nil, gets the node before it runs.
	OnCreate func(*Node)
}

// SplitPlugins takes broker.Config.Plugins apart, into the real plug-ins and the harness.
func SplitPlugins[P host.Sealed](all []P) (plugins []host.Plugin, harness Harness) {
	for _, p := range all {
		if h, ok := any(p).(*Harness); ok {
			harness = *h
		} else {
			plugins = append(plugins, host.Unseal(p))
		}
	}
	return plugins, harness
}

// coordinatorClock returns the clock for transactions and record locks, which includes the time that a test
// has skipped. It returns nil if they should use the real clock.
func (h Harness) coordinatorClock() func() time.Time {
	if h.SkippedSince == nil {
		return nil
	}
	return func() time.Time { return time.Now().Add(h.SkippedSince(time.Time{})) }
}

// groupClock is like coordinatorClock, for groups.
func (h Harness) groupClock() func() time.Time {
	if h.SkippedForGroups == nil {
		return nil
	}
	return func() time.Time { return time.Now().Add(h.SkippedForGroups()) }
}

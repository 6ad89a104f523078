// Package metrics exports the metrics of a node to Prometheus under several naming schemes: Moldau's
// own names, three variants of Kafka's JMX names, and the names of kafka_exporter. docs/reference/metrics.md
// describes them.
//
// Start reading at table.go, which defines all metrics. naming.go has the naming schemes. scrape.go
// reads each part of the node's state when a metric first needs it. page.go writes each series
// directly to the HTTP response. Between scrapes the package does no work.
//
// Exactly one node reports each value, so a sum over all nodes counts nothing twice:
//
//	Metrics about        Reported by
//	a replica's log      the broker that has the replica
//	a partition          its leader; without a leader, the unfenced broker with the lowest id
//	a group and its lag  its coordinator
//	the cluster          the active controller; for kafka_exporter, the unfenced broker with the lowest id
package metrics

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/quota"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/replica/maintenance"
	"github.com/moldau-broker/moldau/broker/internal/replica/replication"
	"github.com/moldau-broker/moldau/broker/internal/server"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
)

// Exporter exports the metrics of a running node. Its exported fields are the components from which
// it reads the values. Each component must be safe for concurrent use.
type Exporter struct {
	ID       int32
	Version  string // Empty if the program does not tell it.
	Image    func() *controller.Image
	IsReady  func() bool
	Troubles func() []nodestate.Trouble
	Registry prometheus.Gatherer // Has the metrics that other packages register.
	Server   *server.Metrics     // Its field Requests must be set.
	Quorum   *quorum.Node
	Metadata *MetadataStats
	Quotas   *quota.Manager
	Broker   *BrokerComponents // Nil if the node is only a controller.

	logReaders sync.WaitGroup
	mu         struct {
		sync.Mutex

		closed         bool
		cancelByReader map[context.Context]context.CancelFunc
	}
}

// Close stops all reads of partition logs for metrics. It cancels the reads of running scrapes and
// waits for them to return. Later scrapes do not read the logs. Call Close before closing the logs,
// because a read may open a segment file.
func (n *Exporter) Close() {
	n.mu.Lock()
	n.mu.closed = true
	for _, cancel := range n.mu.cancelByReader {
		cancel()
	}
	n.mu.Unlock()
	n.logReaders.Wait()
}

// runUnlessClosed calls readLogs with a context that Close cancels. After Close, it does nothing.
func (n *Exporter) runUnlessClosed(ctx context.Context, readLogs func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.mu.Lock()
	if n.mu.closed {
		n.mu.Unlock()
		return
	}
	if n.mu.cancelByReader == nil {
		n.mu.cancelByReader = map[context.Context]context.CancelFunc{}
	}
	n.mu.cancelByReader[ctx] = cancel
	n.logReaders.Add(1)
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.mu.cancelByReader, ctx)
		n.logReaders.Done()
	}()
	readLogs(ctx)
}

// BrokerComponents holds the sources of metrics that exist only on a node with the broker role.
type BrokerComponents struct {
	State                func() int // Returns the value of Kafka's BrokerState metric.
	Replicas             *maintenance.Replicas
	Fetchers             *replication.FetcherManager
	FetchSessions        func() fetchsession.CacheStats
	Groups, Transactions *coordinator.Runtime
	TransactionLoadTime  *instrument.RollingHistogram
	ShareCoordinator     *coordinator.Runtime
	ShareState           *stateclient.Client
	Lag                  lag.Meter
}

// MetadataStats holds the controller's event latencies, the number of unclean leader elections, and
// the delay with which this node applies the metadata log. It is safe for concurrent use.
type MetadataStats struct {
	QueueTime, ProcessingTime instrument.RollingHistogram // Latencies of the controller's events.

	uncleanElections atomic.Int64
	applyDelayMs     atomic.Int64
}

// ObserveAppliedBatch records how old a batch of the metadata log was when the node applied it.
func (a *MetadataStats) ObserveAppliedBatch(now time.Time, timestampMs int64) {
	a.applyDelayMs.Store(max(now.UnixMilli()-timestampMs, 0))
}

// CountUncleanElections counts the elections between two successive metadata images whose winner may lack committed
// records. An election after a crash does not count if the controller or the winner knows that nothing is lost. Both
// images must be from the current term of this controller, because earlier elections are not news.
// It returns the names of their partitions, such as "orders-0".
func (a *MetadataStats) CountUncleanElections(before, after *controller.Image) (partitions []string) {
	for _, t := range after.DeltaFromPreviousImage().Changed {
		for _, p := range t.Partitions {
			if p.LossEpoch() == 0 {
				continue
			}
			if old, ok := before.Partition(t.Name, p.ID); ok && p.LossEpoch() > old.LossEpoch() {
				partitions = append(partitions, fmt.Sprintf("%s-%d", t.Name, p.ID))
			}
		}
	}
	a.uncleanElections.Add(int64(len(partitions)))
	return partitions
}

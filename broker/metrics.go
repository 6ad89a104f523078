package broker

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/observe/metrics"
)

// newMetricsExporter returns a metrics exporter that reads from the components of this node. Call it
// only after the node has started.
func (r *runningNode) newMetricsExporter() *metrics.Exporter {
	node := &metrics.Exporter{
		ID: r.meta.NodeID, Image: r.control.image.Load, Registry: r.cfg.Gatherer,
		IsReady: func() bool { return r.checkHealth().NotReadyReason == "" },
		Server:  r.serverMetrics(), Quorum: r.control.node, Metadata: &r.control.activity, Quotas: r.control.quotas,
	}
	if !r.settings.roles.Broker {
		return node
	}
	r.lagClients = newInterBrokerClients(r.peerConnectionOptions(), r.settings.interBrokerListener(), r.control.image.Load)
	node.Broker = &metrics.BrokerComponents{
		State:    func() int { return int(r.checkHealth().State) },
		Replicas: r.replicas, Fetchers: r.fetchers, FetchSessions: r.clientEnv.Fetches.Stats,
		Groups: r.groups.runtime, Transactions: r.txns.runtime, TransactionLoadTime: &r.txns.loadTime,
		ShareState: r.shareState, ShareCoordinator: r.shareCoordinator.runtime,
		Lag: lag.Meter{NodeID: r.meta.NodeID, Replicas: r.replicas, Send: r.lagClients.Do},
	}
	return node
}

// newPrometheusGatherer returns the Prometheus gatherer that serves one scrape of /metrics.
func (r *runningNode) newPrometheusGatherer(ctx context.Context) prometheus.Gatherer {
	own := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return r.metricsNode.Gather(ctx) })
	if r.telemetry == nil {
		return own
	}
	return r.telemetry.NewCombinedGatherer(own)
}

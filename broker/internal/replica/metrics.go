package replica

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// Metrics of one broker's partitions.
type Metrics struct {
	ISRChanges prometheus.Counter // moldau_replica_isr_proposals_total
	ISRShrinks prometheus.Counter // moldau_replica_isr_shrinks_total
	ISRExpands prometheus.Counter // moldau_replica_isr_expands_total

	ScrubbedBytes prometheus.Counter // moldau_replica_scrubbed_bytes_total
	Repairs       prometheus.Counter // moldau_replica_repaired_segments_total
	Rebuilds      prometheus.Counter // moldau_replica_rebuilds_total

	replicas replicaCollector
}

// replicaCollector looks at all replicas when somebody asks for the metrics, and costs nothing in between.
type replicaCollector struct{ manager atomic.Pointer[Manager] }

var (
	leaderCount  = prometheus.NewDesc("moldau_replica_leaders", "Partitions that this broker leads.", nil, nil)
	offlineCount = prometheus.NewDesc("moldau_replica_offline", "Replicas that cannot be used because their disk failed.", nil, nil)
	corruptCount = prometheus.NewDesc("moldau_replica_corrupt", "Replicas with corrupt records that are not yet repaired or declared lost.", nil, nil)
)

// Describe implements prometheus.Collector.
func (*replicaCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{leaderCount, offlineCount, corruptCount} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c *replicaCollector) Collect(to chan<- prometheus.Metric) {
	var n replicaCounts
	if m := c.manager.Load(); m != nil {
		n = m.countReplicas()
	}
	to <- prometheus.MustNewConstMetric(leaderCount, prometheus.GaugeValue, float64(n.leaders))
	to <- prometheus.MustNewConstMetric(offlineCount, prometheus.GaugeValue, float64(n.offline))
	to <- prometheus.MustNewConstMetric(corruptCount, prometheus.GaugeValue, float64(n.corrupt))
}

type replicaCounts struct {
	leaders, offline, corrupt int
}

// countReplicas takes no lock of a replica, so a disk that hangs does not stop the metrics.
func (m *Manager) countReplicas() (n replicaCounts) {
	for p := range m.Partitions() {
		if p.LeaderAndISR().Role == state.Leader {
			n.leaders++
		}
		if p.Err() != nil {
			n.offline++
		}
		if p.Condition().IsCorrupt {
			n.corrupt++
		}
	}
	m.table.Range(func(_, h any) bool { n.offline += len(h.(*topicReplicas).broken); return true })
	return n
}

// NewMetrics makes the metrics and registers them with reg, if it is not nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		ISRChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_isr_proposals_total", Help: "Changes of in-sync replicas that were proposed to the controller.",
		}),
		ISRShrinks: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_isr_shrinks_total", Help: "Times that a partition led by this broker lost in-sync replicas.",
		}),
		ISRExpands: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_isr_expands_total", Help: "Times that a partition led by this broker gained in-sync replicas.",
		}),
		ScrubbedBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_scrubbed_bytes_total", Help: "Bytes that the scrub has read from the disks.",
		}),
		Repairs: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_repaired_segments_total", Help: "Repairs of segments whose records or indexes were corrupt.",
		}),
		Rebuilds: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_replica_rebuilds_total", Help: "Replicas whose log was replaced by a new copy from the leader.",
		}),
	}
	if reg != nil {
		reg.MustRegister(m.ISRChanges, m.ISRShrinks, m.ISRExpands, m.ScrubbedBytes, m.Repairs, m.Rebuilds, &m.replicas)
	}
	return m
}

func (m *Metrics) countISRChange(before, after *state.LeaderAndISR) {
	switch {
	case before.Role != state.Leader || after.Role != state.Leader:
	case len(after.ISR) < len(before.ISR):
		m.ISRShrinks.Inc()
	case len(after.ISR) > len(before.ISR):
		m.ISRExpands.Inc()
	}
}

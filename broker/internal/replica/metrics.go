package replica

import (
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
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
	damagedCount = prometheus.NewDesc("moldau_replica_corrupt", "Replicas with corrupt records that are not yet repaired or declared lost.", nil, nil)
	// unreadableOffsets has a series for each range that waits for a salvage, and lostOffsets for each that was given up.
	unreadableOffsets = prometheus.NewDesc("moldau_replica_unreadable_offsets", "Offsets from first_offset on that no running replica can repair. Readers stop there.",
		[]string{"topic", "partition", "first_offset"}, nil)
	lostOffsets = prometheus.NewDesc("moldau_replica_lost_offsets", "Offsets from first_offset on that a salvage has given up since the node started. Readers skip them.",
		[]string{"topic", "partition", "first_offset"}, nil)
)

// Describe implements prometheus.Collector.
func (*replicaCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{leaderCount, offlineCount, damagedCount, unreadableOffsets, lostOffsets} {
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
	to <- prometheus.MustNewConstMetric(damagedCount, prometheus.GaugeValue, float64(n.damaged))
	type series struct {
		desc   *prometheus.Desc
		labels [3]string
	}
	seen := map[series]bool{}
	for _, d := range n.ranges {
		s := series{unreadableOffsets, [3]string{d.Topic, strconv.Itoa(int(d.Partition)), strconv.FormatInt(d.First, 10)}}
		if d.Lost {
			s.desc = lostOffsets
		}
		if (d.Lost || d.NeedsOperator()) && !seen[s] {
			seen[s] = true
			to <- prometheus.MustNewConstMetric(s.desc, prometheus.GaugeValue, float64(d.Last-d.First+1), s.labels[:]...)
		}
	}
}

type replicaCounts struct {
	leaders, offline, damaged int
	ranges                    []scrubstate.Damage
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
			n.damaged++
		}
		n.ranges = append(n.ranges, m.opt.salvager.describe(p)...)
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

package replica

import (
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/protocol/tagged/scrubstate"
)

// Metrics of one broker's partitions.
type Metrics struct {
	Leaders    prometheus.Gauge   // moldau_replica_leaders
	Offline    prometheus.Gauge   // moldau_replica_offline
	Damaged    prometheus.Gauge   // moldau_replica_damaged
	ISRChanges prometheus.Counter // moldau_replica_isr_proposals_total
	ISRShrinks prometheus.Counter // moldau_replica_isr_shrinks_total
	ISRExpands prometheus.Counter // moldau_replica_isr_expands_total

	ScrubbedBytes prometheus.Counter // moldau_replica_scrubbed_bytes_total
	Repairs       prometheus.Counter // moldau_replica_repaired_segments_total

	lost lostRecords
}

// lostRecords exports moldau_replica_lost_offsets, with a series for each range that was given up.
type lostRecords struct {
	atomic.Pointer[[]scrubstate.Damage]
}

var lostOffsets = prometheus.NewDesc("moldau_replica_lost_offsets", "Offsets from first_offset on that are damaged in all replicas, and that readers skip.",
	[]string{"topic", "partition", "first_offset"}, nil)

// Describe implements prometheus.Collector.
func (*lostRecords) Describe(to chan<- *prometheus.Desc) { to <- lostOffsets }

// Collect implements prometheus.Collector.
func (l *lostRecords) Collect(to chan<- prometheus.Metric) {
	list, seen := l.Load(), map[[3]string]bool{}
	if list == nil {
		return
	}
	for _, d := range *list {
		if labels := [3]string{d.Topic, strconv.Itoa(int(d.Partition)), strconv.FormatInt(d.First, 10)}; !seen[labels] {
			seen[labels] = true
			to <- prometheus.MustNewConstMetric(lostOffsets, prometheus.GaugeValue, float64(d.Last-d.First+1), labels[:]...)
		}
	}
}

// NewMetrics makes the metrics and registers them with reg, if it is not nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		Leaders: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_replica_leaders", Help: "Partitions that this broker leads.",
		}),
		Offline: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_replica_offline", Help: "Replicas that cannot be used because their disk failed.",
		}),
		Damaged: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_replica_damaged", Help: "Replicas with damaged records that are not yet repaired or given up.",
		}),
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
			Name: "moldau_replica_repaired_segments_total", Help: "Segments that were written again because their records or indexes were damaged.",
		}),
	}
	if reg != nil {
		reg.MustRegister(m.Leaders, m.Offline, m.Damaged, m.ISRChanges, m.ISRShrinks, m.ISRExpands, m.ScrubbedBytes, m.Repairs, &m.lost)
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

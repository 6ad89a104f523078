package replica

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// Metrics of one broker's partitions.
type Metrics struct {
	Leaders    prometheus.Gauge   // moldau_replica_leaders
	Offline    prometheus.Gauge   // moldau_replica_offline
	Damaged    prometheus.Gauge   // moldau_replica_damaged
	ISRChanges prometheus.Counter // moldau_replica_isr_proposals_total
	ISRShrinks prometheus.Counter // moldau_replica_isr_shrinks_total
	ISRExpands prometheus.Counter // moldau_replica_isr_expands_total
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
			Name: "moldau_replica_damaged", Help: "Replicas with damaged records that are not yet copied again or given up.",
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
	}
	if reg != nil {
		reg.MustRegister(m.Leaders, m.Offline, m.Damaged, m.ISRChanges, m.ISRShrinks, m.ISRExpands)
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

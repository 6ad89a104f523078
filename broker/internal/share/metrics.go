package share

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
)

type metrics struct {
	partitions                           prometheus.Gauge
	acquired, lockTimeouts, failedWrites prometheus.Counter
	deadLetters, droppedDeadLetters      prometheus.Counter
	acknowledged                         [inflight.Renew + 1]prometheus.Counter // By type.
}

func (m *Manager) registerMetrics() *metrics {
	newCounter := func(name, help string, labels prometheus.Labels) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels})
		m.cfg.Metrics.MustRegister(c)
		return c
	}
	all := &metrics{
		partitions:         prometheus.NewGauge(prometheus.GaugeOpts{Name: "moldau_share_partitions", Help: "Share partitions that this broker holds in memory."}),
		acquired:           newCounter("moldau_share_acquired_records_total", "Records that members of share groups have acquired.", nil),
		lockTimeouts:       newCounter("moldau_share_lock_timeouts_total", "Times that locks in a share partition have expired.", nil),
		failedWrites:       newCounter("moldau_share_failed_writes_total", "Updates of share partitions that the share coordinator did not confirm.", nil),
		deadLetters:        newCounter("moldau_share_dead_letters_total", "Records written to dead-letter topics.", nil),
		droppedDeadLetters: newCounter("moldau_share_dropped_dead_letters_total", "Records archived without a dead letter, because their group no longer has a dead-letter topic.", nil),
	}
	for i, name := range []string{"gap", "accept", "release", "reject", "renew"} {
		all.acknowledged[i] = newCounter("moldau_share_acknowledged_records_total", "Records that members of share groups have acknowledged.", prometheus.Labels{"type": name})
	}
	m.cfg.Metrics.MustRegister(all.partitions, prometheus.NewGaugeFunc(
		prometheus.GaugeOpts{Name: "moldau_share_sessions", Help: "Open share sessions."},
		func() float64 { return float64(m.sessionSlots.count()) }))
	return all
}

// countAcknowledgements adds the acknowledged offsets to the metrics, by acknowledgement type. It
// skips offsets below startOffset, because their delivery was already complete.
func (m *metrics) countAcknowledgements(acks []inflight.Acknowledgement, startOffset int64) {
	var counts [len(m.acknowledged)]float64
	for _, a := range acks {
		unfinished := max(0, a.Last+1-max(a.First, startOffset))
		if len(a.Types) == 1 {
			counts[a.Types[0]] += float64(unfinished)
			continue
		}
		for _, t := range a.Types[len(a.Types)-int(unfinished):] {
			counts[t]++
		}
	}
	for t, n := range counts {
		if n > 0 {
			m.acknowledged[t].Add(n)
		}
	}
}

package logstore

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/quarantine"
)

// Metrics holds the Prometheus metrics of all logs of a broker. Their names have the form
// moldau_logstore_<what>_<unit>. They have no topic label, because a broker may have thousands of
// topics. Use the DescribeLogDirs API to get the size of each partition. A nil *Metrics records
// nothing.
type Metrics struct {
	AppendBytes  prometheus.Counter   // moldau_logstore_append_bytes_total
	Rolls        prometheus.Counter   // moldau_logstore_segment_rolls_total
	SyncSeconds  prometheus.Histogram // moldau_logstore_sync_duration_seconds
	FailedLogs   prometheus.Gauge     // moldau_logstore_failed_logs
	RemovedBytes prometheus.Counter   // moldau_logstore_removed_bytes_total

	QuarantineTails          prometheus.Gauge // moldau_logstore_quarantine_tails
	QuarantineBytes          prometheus.Gauge // moldau_logstore_quarantine_bytes
	QuarantineMissingOffsets prometheus.Gauge // moldau_logstore_quarantine_missing_offsets

	CompactSeconds    prometheus.Histogram // moldau_logstore_compact_duration_seconds
	CompactReadBytes  prometheus.Counter   // moldau_logstore_compact_read_bytes_total
	CompactedBytes    prometheus.Counter   // moldau_logstore_compacted_bytes_total
	CompactedRecords  prometheus.Counter   // moldau_logstore_compacted_records_total
	DirtyRatio        prometheus.Gauge     // moldau_logstore_max_dirty_ratio
	UncompactableLogs prometheus.Gauge     // moldau_logstore_uncompactable_logs

	cleaners sync.Map // The cleanerFindings of each *Store.
}

// NewMetrics registers the metrics with reg.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		AppendBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_logstore_append_bytes_total",
			Help: "Bytes of record batches appended to logs.",
		}),
		Rolls: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_logstore_segment_rolls_total",
			Help: "Segments closed and followed by a new one.",
		}),
		SyncSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "moldau_logstore_sync_duration_seconds",
			Help:    "Time to make a log durable, waiting for others not included.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2.5, 12),
		}),
		FailedLogs: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_logstore_failed_logs",
			Help: "Logs that refuse writes until restart because the disk failed.",
		}),
		RemovedBytes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "moldau_logstore_removed_bytes_total",
			Help: "Bytes of record batches that left logs: by retention, truncation and deletion.",
		}),
		QuarantineTails: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_logstore_quarantine_tails",
			Help: "Truncations of records that may have been committed, until they are discarded or expire.",
		}),
		QuarantineBytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_logstore_quarantine_bytes",
			Help: "Bytes of record batches that these truncations have put in quarantine.",
		}),
		QuarantineMissingOffsets: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "moldau_logstore_quarantine_missing_offsets",
			Help: "Offsets that these truncations could not put in quarantine.",
		}),
	}
	m.initCompactionMetrics()
	reg.MustRegister(m.AppendBytes, m.Rolls, m.SyncSeconds, m.FailedLogs, m.RemovedBytes, m.QuarantineTails, m.QuarantineBytes, m.QuarantineMissingOffsets,
		m.CompactSeconds, m.CompactReadBytes, m.CompactedBytes, m.CompactedRecords, m.DirtyRatio, m.UncompactableLogs)
	return m
}

// initCompactionMetrics creates the metrics of the cleaner.
func (m *Metrics) initCompactionMetrics() {
	m.CompactSeconds = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "moldau_logstore_compact_duration_seconds",
		Help:    "Time of one round of compaction over one log.",
		Buckets: prometheus.ExponentialBuckets(0.001, 4, 12),
	})
	m.CompactReadBytes = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "moldau_logstore_compact_read_bytes_total",
		Help: "Bytes of record batches that compaction has gone over.",
	})
	m.CompactedBytes = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "moldau_logstore_compacted_bytes_total",
		Help: "Bytes of record batches that compaction has taken away.",
	})
	m.CompactedRecords = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "moldau_logstore_compacted_records_total",
		Help: "Records that compaction has taken away.",
	})
	m.DirtyRatio = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "moldau_logstore_max_dirty_ratio",
		Help: "The largest share of a compacted log that was not compacted yet, when the cleaner last looked.",
	})
	m.UncompactableLogs = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "moldau_logstore_uncompactable_logs",
		Help: "Logs that are not compacted because they were found damaged.",
	})
}

// cleanerFindings is what the cleaner of one store has found.
type cleanerFindings struct {
	ratio   float64
	corrupt int
}

// setCleanerGauges records the highest dirty ratio and the number of corrupt logs that the cleaner of a
// store found. The gauges cover all stores.
func (m *Metrics) setCleanerGauges(s *Store, ratio float64, corrupt int) {
	if m == nil {
		return
	}
	m.cleaners.Store(s, cleanerFindings{ratio, corrupt})
	var all cleanerFindings
	for _, v := range m.cleaners.Range {
		f := v.(cleanerFindings)
		all = cleanerFindings{max(all.ratio, f.ratio), all.corrupt + f.corrupt}
	}
	m.DirtyRatio.Set(all.ratio)
	m.UncompactableLogs.Set(float64(all.corrupt))
}

func (m *Metrics) observeCompaction(s compact.Stats, took time.Duration) {
	if m != nil {
		m.CompactSeconds.Observe(took.Seconds())
		m.CompactReadBytes.Add(float64(s.Bytes))
		m.CompactedBytes.Add(float64(max(s.Bytes-s.BytesKept, 0)))
		m.CompactedRecords.Add(float64(s.Records - s.RecordsKept))
	}
}

func (m *Metrics) observeAppend(bytes int) {
	if m != nil {
		m.AppendBytes.Add(float64(bytes))
	}
}

func (m *Metrics) countSegmentRoll() {
	if m != nil {
		m.Rolls.Inc()
	}
}

func (m *Metrics) observeSync(took time.Duration) {
	if m != nil {
		m.SyncSeconds.Observe(took.Seconds())
	}
}

func (m *Metrics) countFailedLog() {
	if m != nil {
		m.FailedLogs.Inc()
	}
}

func (m *Metrics) countRemovedBytes(bytes int64) {
	if m != nil {
		m.RemovedBytes.Add(float64(bytes))
	}
}

func (m *Metrics) countQuarantine(change quarantine.Totals) {
	if m != nil {
		m.QuarantineTails.Add(float64(change.Tails))
		m.QuarantineBytes.Add(float64(change.Bytes))
		m.QuarantineMissingOffsets.Add(float64(change.MissingOffsets))
	}
}

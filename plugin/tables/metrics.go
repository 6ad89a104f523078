package tables

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/plugin/tables/keeper"
)

// metrics has the broker's counters for all tables together. It computes the gauges of each table when Prometheus scrapes them.
type metrics struct {
	service                                    *service
	rows, errorRows, appended, merged, deleted prometheus.Counter

	lagOffsets, lagSeconds, retentionUsed, trouble, tableRows, tableErrorRows, files, bytes, gaps *prometheus.Desc
}

func newMetrics(s *service) *metrics {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "moldau_tables_" + name, Help: help})
		s.node.Metrics.MustRegister(c)
		return c
	}
	gauge := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("moldau_table_"+name, help, append([]string{"topic"}, labels...), nil)
	}
	m := &metrics{
		service:   s,
		rows:      counter("appended_rows_total", "Rows that this broker has added to tables."),
		errorRows: counter("appended_error_rows_total", "Rows that this broker has added for records which could not be decoded."),
		appended:  counter("appended_bytes_total", "Bytes of the Parquet files that this broker has added to tables."),
		merged:    counter("merged_bytes_total", "Bytes of the Parquet files that this broker's merges have written."),
		deleted:   counter("deleted_files_total", "Files that this broker has deleted from the store of the tables."),

		lagOffsets:    gauge("lag_offsets", "Offsets that the table lacks of the partitions which this broker leads, as of its last job."),
		lagSeconds:    gauge("lag_seconds", "Age of the oldest record that the table lacks of the partitions which this broker leads."),
		retentionUsed: gauge("retention_used_ratio", "The lag in seconds, divided by the topic's retention.ms. At 1 the table gets a gap."),
		trouble:       gauge("problem", "1 if the table has been stalled for 30 s or has stopped, by cause.", "cause"),

		tableRows:      gauge("rows", "Rows of the table. Only the broker that does its upkeep has this series, and the next four."),
		tableErrorRows: gauge("error_rows", "Rows of the table for records that could not be decoded."),
		files:          gauge("files", "Parquet files of the table."),
		bytes:          gauge("size_bytes", "Bytes of the Parquet files of the table."),
		gaps:           gauge("gap_offsets", "Offsets that the topic has deleted or compacted before the table read them."),
	}
	s.node.Metrics.MustRegister(m)
	return m
}

func (m *metrics) countAppend(a keeper.Appended) {
	m.rows.Add(float64(a.Rows))
	m.errorRows.Add(float64(a.ErrorRows))
	m.appended.Add(float64(a.Bytes))
}

func (m *metrics) countUpkeep(t keeper.Tidied) {
	m.merged.Add(float64(t.MergedBytes))
	m.deleted.Add(float64(t.DeletedFiles))
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.lagOffsets, m.lagSeconds, m.retentionUsed, m.trouble, m.tableRows, m.tableErrorRows, m.files, m.bytes, m.gaps} {
		out <- d
	}
}

// Collect implements prometheus.Collector. It uses only cached state, and sends no request to other brokers or to the object store.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	s := m.service
	// troubled merges the entries of one topic. A recreated topic has two: its own, and that of the earlier topic's table.
	metadata, troubled := s.node.Metadata(), map[string]bool{}
	for _, e := range s.entries(s.journal.known(), func(string) bool { return true }) {
		topic := e.topicName()
		put := func(d *prometheus.Desc, value float64, labels ...string) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{topic}, labels...)...)
		}
		if e.err != nil && time.Since(e.failingSince) >= patience && !troubled[topic] {
			troubled[topic] = true
			put(m.trouble, 1, string(keeper.CauseOf(e.err)))
		}
		if e.topic != nil && len(e.topic.Leaders) > 0 {
			put(m.lagOffsets, float64(e.lag.Offsets))
			if put(m.lagSeconds, lagSeconds(e.lag)); e.topic.topicRetention > 0 {
				put(m.retentionUsed, 1000*lagSeconds(e.lag)/float64(e.topic.topicRetention))
			}
		}
		if e.head != nil && s.keepsUp(metadata, e.head) {
			t := e.head.Totals
			for d, n := range map[*prometheus.Desc]int64{m.tableRows: t.Rows, m.tableErrorRows: t.ErrorRows, m.files: t.Files, m.bytes: t.Bytes, m.gaps: t.GapOffsets} {
				put(d, float64(n))
			}
		}
	}
}

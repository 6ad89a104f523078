package mirror

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
)

var (
	lagOffsetsMetric = describeMetric("lag_offsets",
		"Offsets that the source has beyond the mirror partitions led by this broker, as far as it has told.", "source", "topic")
	lagSecondsMetric = describeMetric("lag_seconds",
		"Time since the mirror partitions led by this broker last had all that the source had.", "source", "topic")
	stoppedMetric = describeMetric("stopped_partitions", "Mirror partitions led by this broker that do not copy.", "reason")
	copiedMetric  = describeMetric("copied_bytes_total", "Bytes of batches copied from the sources of mirrors.")
)

func describeMetric(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("moldau_mirror_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (f *Fetchers) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{lagOffsetsMetric, lagSecondsMetric, stoppedMetric, copiedMetric} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (f *Fetchers) Collect(out chan<- prometheus.Metric) {
	type topic struct{ source, name string }
	offsets, seconds, stopped := map[topic]float64{}, map[topic]float64{}, map[mirrorstate.Reason]float64{}
	for _, p := range f.partitionsOf("") {
		report := p.report(mirrorstate.Hint{})
		t := topic{p.log.Link.Source, report.Topic}
		if lag := report.Lag(); lag >= 0 {
			offsets[t] += float64(lag)
		}
		if report.SyncedAgo >= 0 {
			seconds[t] = max(seconds[t], report.SyncedAgo.Seconds())
		}
		stopped[report.Reason]++
	}
	for desc, values := range map[*prometheus.Desc]map[topic]float64{lagOffsetsMetric: offsets, lagSecondsMetric: seconds} {
		for t, v := range values {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, v, t.source, t.name)
		}
	}
	for _, reason := range mirrorstate.Reasons {
		// Skip NoLeader, because this broker reports only the partitions that it leads. Other metrics count partitions without a
		// leader.
		if reason != mirrorstate.NoLeader {
			out <- prometheus.MustNewConstMetric(stoppedMetric, prometheus.GaugeValue, stopped[reason], string(reason))
		}
	}
	out <- prometheus.MustNewConstMetric(copiedMetric, prometheus.CounterValue, float64(f.copied.Load()))
}

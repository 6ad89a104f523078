package mirror

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	roundAgeMetric = describeMetric("sync_age_seconds", "Age of the offsets that groups have got from the source.")
	problemsMetric = describeMetric("problems", "Problems with the topics, groups and promotions of a source.")
)

func describeMetric(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("moldau_mirror_"+name, help+" The coordinator of mirrors reports it.", []string{"source"}, nil)
}

// Describe implements prometheus.Collector.
func (s *service) Describe(out chan<- *prometheus.Desc) {
	out <- roundAgeMetric
	out <- problemsMetric
}

// Collect implements prometheus.Collector. It reports values only on the broker that coordinates the mirrors.
func (s *service) Collect(out chan<- prometheus.Metric) {
	t := s.term.Load()
	if t == nil {
		return
	}
	for _, r := range t.runners {
		source := r.summary.Load()
		copiesGroups := source.Choice.Groups != ""
		if copiesGroups && !source.Ended && !source.LastRound.IsZero() {
			age := max(time.Since(source.LastRound).Seconds(), 0)
			out <- prometheus.MustNewConstMetric(roundAgeMetric, prometheus.GaugeValue, age, r.name)
		}
		problems := len(source.Problems)
		if source.AreGroupsStuck() && !source.Paused {
			problems++
		}
		out <- prometheus.MustNewConstMetric(problemsMetric, prometheus.GaugeValue, float64(problems), r.name)
	}
}

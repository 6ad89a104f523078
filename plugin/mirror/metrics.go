package mirror

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics is the prometheus.Collector for the mirrors' sources. It reports values only on the broker that coordinates the mirrors.
type metrics struct {
	service            *service
	roundAge, problems *prometheus.Desc
}

func newMetrics(s *service) metrics {
	describe := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("moldau_mirror_"+name, help+" The coordinator of mirrors reports it.", []string{"source"}, nil)
	}
	return metrics{
		service:  s,
		roundAge: describe("sync_age_seconds", "Age of the offsets that groups have got from the source."),
		problems: describe("problems", "Problems with the topics, groups and promotions of a source."),
	}
}

func (m metrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.roundAge
	out <- m.problems
}

func (m metrics) Collect(out chan<- prometheus.Metric) {
	t := m.service.term.Load()
	if t == nil {
		return
	}
	for _, r := range t.runners {
		source := r.summary.Load()
		copiesGroups := source.Choice.Groups != ""
		if copiesGroups && !source.Ended && !source.LastRound.IsZero() {
			age := max(time.Since(source.LastRound).Seconds(), 0)
			out <- prometheus.MustNewConstMetric(m.roundAge, prometheus.GaugeValue, age, r.name)
		}
		problems := len(source.Problems)
		if source.AreGroupsStuck() && !source.Paused {
			problems++
		}
		out <- prometheus.MustNewConstMetric(m.problems, prometheus.GaugeValue, float64(problems), r.name)
	}
}

package metrics

import (
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Mirrors is a broker's part of the mirrors.
type Mirrors interface {
	// Report describes the mirror partitions that the broker leads.
	Report(mirrorstate.Ask) []mirrorstate.Partition
	CopiedBytes() int64
	// Coordinated returns the sources without their partitions, or nothing if another broker is the coordinator.
	Coordinated() []mirrorstate.Source
}

// mirrorMetrics are absent on a broker without moldau.mirror.sources.
func mirrorMetrics() []*metricDefinition {
	return []*metricDefinition{
		{
			own: "moldau_mirror_lag_offsets", help: "Offsets that the source has beyond the mirror partitions led by this broker, as far as it has told.",
			from: mirrorTopicMetric(addFloats, func(p mirrorstate.Partition) float64 { return float64(p.Lag()) }),
		},
		{
			own: "moldau_mirror_lag_seconds", help: "Time since the mirror partitions led by this broker last had all that the source had.",
			from: mirrorTopicMetric(maxIgnoringNaN, func(p mirrorstate.Partition) float64 { return p.SyncedAgo.Seconds() }),
		},
		{
			own: "moldau_mirror_stopped_partitions", help: "Mirror partitions led by this broker that do not copy.",
			from: mirrorMetric(emitStoppedMirrors, "reason"),
		},
		{
			own: "moldau_mirror_copied_bytes_total", help: "Bytes of batches copied from the sources of mirrors.",
			from: mirrorMetric(func(s *scrapeState, emit emitFunc) { emit(float64(s.Broker.Mirrors.CopiedBytes()), labelValues{}) }),
		},
		{
			own: "moldau_mirror_round_age_seconds", help: "Age of the offsets that groups have got from the source. The coordinator of mirrors reports it.",
			from: mirrorMetric(emitRoundAges, "source"),
		},
		{
			own: "moldau_mirror_problems", help: "Problems with the topics, groups and promotions of a source. The coordinator of mirrors reports it.",
			from: mirrorMetric(emitMirrorProblems, "source"),
		},
	}
}

func mirrorMetric(read func(*scrapeState, emitFunc), labelNames ...string) metricSource {
	return conditionalMetric(func(s *scrapeState) bool { return s.Broker.Mirrors != nil }, labeledBrokerMetric(read, labelNames...))
}

// mirrorTopicMetric leaves out the partitions whose value is negative, which means unknown.
func mirrorTopicMetric(combine func(a, b float64) float64, value func(mirrorstate.Partition) float64) metricSource {
	return mirrorMetric(func(s *scrapeState, emit emitFunc) {
		byTopic := map[string]float64{}
		for _, p := range s.mirrors() {
			if v := value(p); v >= 0 {
				byTopic[p.Topic] = combine(byTopic[p.Topic], v)
			}
		}
		for topic, v := range byTopic {
			link := config.ParseMirrorLink(s.image.ResourceConfig(controller.KindTopic, topic)[config.Mirror])
			emit(v, labelValues{cmp.Or(link.Source, "?"), topic})
		}
	}, "source", "topic")
}

func emitStoppedMirrors(s *scrapeState, emit emitFunc) {
	stopped := map[mirrorstate.Reason]float64{}
	for _, p := range s.mirrors() {
		stopped[p.Reason]++
	}
	// No broker leads a partition without a leader, and other metrics count those.
	for _, reason := range slices.DeleteFunc(slices.Clone(mirrorstate.Reasons), func(r mirrorstate.Reason) bool { return r == mirrorstate.NoLeader }) {
		emit(stopped[reason], labelValues{string(reason)})
	}
}

func emitRoundAges(s *scrapeState, emit emitFunc) {
	for _, source := range s.Broker.Mirrors.Coordinated() {
		if source.Choice.Groups != "" && !source.Ended && !source.LastRound.IsZero() {
			emit(max(s.now.Sub(source.LastRound).Seconds(), 0), labelValues{source.Name})
		}
	}
}

func emitMirrorProblems(s *scrapeState, emit emitFunc) {
	for _, source := range s.Broker.Mirrors.Coordinated() {
		isHeld := source.HeldBy != "" && source.Choice.Groups != "" && !source.Paused
		emit(float64(len(source.Problems)+boolToInt(isHeld)), labelValues{source.Name})
	}
}

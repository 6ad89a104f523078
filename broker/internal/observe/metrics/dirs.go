package metrics

import "github.com/moldau-broker/moldau/broker/internal/logdir"

// dirMetric returns a metric with one series for each log directory. A negative value is left out.
func dirMetric[N number](value func(*logdir.Dir) N) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for _, d := range s.Broker.Replicas.Dirs() {
			if v := value(d); v >= 0 {
				emit(float64(v), labelValues{d.Path})
			}
		}
	}, "dir")
}

// countOfflineDirs also counts a node's only directory if one of its logs has failed, as Kafka would.
func countOfflineDirs(s *scrapeState) (n float64) {
	for _, d := range s.Broker.Replicas.Dirs() {
		n += float64(boolToInt(d.Err() != nil))
	}
	return max(n, min(s.readValueFromRegistry("moldau_replica_offline", ""), 1))
}

func countMoves(s *scrapeState) int { return len(s.Broker.Replicas.Moves()) }

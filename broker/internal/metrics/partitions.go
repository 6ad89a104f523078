package metrics

import (
	"math"

	"github.com/moldau-broker/moldau/broker/internal/lag"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// These functions select the partitions for which this broker reports a metric.
func isHostedHere(p partition) bool   { return p.replica != nil }
func isReportedHere(p partition) bool { return p.reported }
func isLedHere(p partition) bool      { return p.reported && p.Leader >= 0 && p.replica != nil }

func perPartition[N number](selected func(partition) bool, value func(partition) N) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		for _, p := range s.partitions() {
			if selected(p) {
				emit(float64(value(p)), labels{s.formatPartitionNumber(p.ID), p.topic})
			}
		}
	}, "partition", "topic")
}

func sumOverPartitions[N number](selected func(partition) bool, value func(partition) N) seriesSource {
	return brokerValue(func(s *scrape) (sum N) {
		for _, p := range s.partitions() {
			if selected(p) {
				sum += value(p)
			}
		}
		return sum
	})
}

func countPartitions(selected func(partition) bool) seriesSource {
	return sumOverPartitions(selected, func(partition) int { return 1 })
}

// underReplicated ignores the replicas that a reassignment adds, as Kafka does.
func underReplicated(p partition) int  { return oneIf(len(p.ISR) < len(p.Replicas)-len(p.Adding)) }
func underMinISR(p partition) int      { return oneIf(len(p.ISR) < effectiveMinISR(p)) }
func atMinISR(p partition) int         { return oneIf(len(p.ISR) == effectiveMinISR(p)) }
func effectiveMinISR(p partition) int  { return min(p.replica.Config().MinISR, len(p.Replicas)) }
func logSizeBytes(p partition) int64   { return p.replica.SizeBytes() }
func logStartOffset(p partition) int64 { return p.replica.LogStartOffset() }

func highWatermark(p partition) float64 {
	if offset, ok := lag.ReadHighWatermark(p.replica); ok {
		return float64(offset)
	}
	return math.NaN()
}

func maxFollowerLag(s *scrape) (records int64) {
	for _, p := range s.partitions() {
		if isHostedHere(p) {
			records = max(records, p.replica.FollowerLag())
		}
	}
	return records
}

// replicaFetcherMetric returns a metric with the label clientid="Replica", which Kafka uses for replica
// fetcher metrics.
func replicaFetcherMetric[N number](value func(*scrape) N) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) { emit(float64(value(s)), labels{"Replica"}) }, "clientid")
}

func countClusterPartitions(selected func(*controller.Partition) bool) seriesSource {
	return clusterValue(func(s *scrape) (n int) {
		for t := range s.image.Topics() {
			for _, p := range t.Partitions {
				n += oneIf(selected(p))
			}
		}
		return n
	})
}

func readPartitionCounts(s *scrape, emit emitFunc) {
	for t := range s.image.Topics() {
		emit(float64(len(t.Partitions)), labels{t.Name})
	}
}

// topicTraffic returns a metric with one series per topic. Unlike Kafka, it has no extra series for
// the total, because dashboards that sum all series would count the traffic twice.
func topicTraffic(counter replica.TrafficCounter) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		for topic, traffic := range s.Broker.Replicas.TopicTraffic() {
			emit(float64(traffic[counter].Load()), labels{topic})
		}
	}, "topic")
}

func brokerTraffic(counter replica.TrafficCounter) seriesSource {
	return brokerValue(func(s *scrape) int64 { return s.Broker.Replicas.Traffic()[counter].Load() })
}

func diskBytes(value func(replica.LogDir) int64) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		if bytes := value(s.Broker.Replicas.LogDir()); bytes >= 0 {
			emit(float64(bytes), labels{})
		}
	})
}

package metrics

import (
	"math"

	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/throttle"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// These functions select the partitions for which this broker reports a metric.
func hasLocalReplica(p scrapedPartition) bool                 { return p.replica != nil }
func isPartitionExportedByThisBroker(p scrapedPartition) bool { return p.reported }
func isLedByThisBroker(p scrapedPartition) bool {
	return p.reported && p.Leader >= 0 && p.replica != nil
}

func perPartitionMetric[N number](selected func(scrapedPartition) bool, value func(scrapedPartition) N) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for _, p := range s.partitions() {
			if selected(p) {
				emit(float64(value(p)), labelValues{s.formatPartitionNumber(p.ID), p.topic})
			}
		}
	}, "partition", "topic")
}

func partitionSumMetric[N number](selected func(scrapedPartition) bool, value func(scrapedPartition) N) metricSource {
	return unlabeledBrokerMetric(func(s *scrapeState) (sum N) {
		for _, p := range s.partitions() {
			if selected(p) {
				sum += value(p)
			}
		}
		return sum
	})
}

func partitionCountMetric(selected func(scrapedPartition) bool) metricSource {
	return partitionSumMetric(selected, func(scrapedPartition) int { return 1 })
}

// oneIfUnderReplicated returns 1 if the partition's ISR is smaller than its replica set, and 0
// otherwise. As in Kafka, replicas that a reassignment is adding do not count as part of the replica
// set.
func oneIfUnderReplicated(p scrapedPartition) int {
	return boolToInt(len(p.ISR) < len(p.Replicas)-len(p.Adding))
}

func effectiveMinISR(p scrapedPartition) int {
	return metadata.RequiredISR(p.replica.Config().MinISR, len(p.Replicas), p.Adding, p.ISR, nil)
}

func oneIfUnderMinISR(p scrapedPartition) int { return boolToInt(len(p.ISR) < effectiveMinISR(p)) }
func oneIfAtMinISR(p scrapedPartition) int    { return boolToInt(len(p.ISR) == effectiveMinISR(p)) }
func logSizeBytes(p scrapedPartition) int64   { return p.replica.Log().Size() }
func logStartOffset(p scrapedPartition) int64 { return p.replica.Log().StartOffset() }

func highWatermark(p scrapedPartition) float64 {
	if offset, ok := lag.ReadHighWatermark(p.replica); ok {
		return float64(offset)
	}
	return math.NaN()
}

func maxFollowerLag(s *scrapeState) (records int64) {
	for _, p := range s.partitions() {
		if hasLocalReplica(p) {
			records = max(records, reads.FollowerLag(p.replica))
		}
	}
	return records
}

// replicaFetcherMetric returns a metric with the label clientid="Replica", which Kafka uses for replica
// fetcher metrics.
func replicaFetcherMetric[N number](value func(*scrapeState) N) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) { emit(float64(value(s)), labelValues{"Replica"}) }, "clientid")
}

func clusterPartitionCountMetric(selected func(*controller.Partition) bool) metricSource {
	return activeControllerMetric(func(s *scrapeState) (n int) {
		for t := range s.image.Topics() {
			for _, p := range t.Partitions {
				n += boolToInt(selected(p))
			}
		}
		return n
	})
}

func emitPartitionCounts(s *scrapeState, emit emitFunc) {
	for t := range s.image.Topics() {
		emit(float64(len(t.Partitions)), labelValues{t.Name})
	}
}

// topicTrafficMetric returns a metric with one series per topic. Unlike Kafka, it has no extra series for
// the total, because dashboards that sum all series would count the traffic twice.
func topicTrafficMetric(counter replica.TrafficCounterKind) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for topic, traffic := range s.Broker.Replicas.TrafficByTopic() {
			emit(float64(traffic[counter].Load()), labelValues{topic})
		}
	}, "topic")
}

func brokerTrafficMetric(counter replica.TrafficCounterKind) metricSource {
	return unlabeledBrokerMetric(func(s *scrapeState) int64 { return s.Broker.Replicas.BrokerTraffic()[counter].Load() })
}

func throttlesBySide(s *scrapeState) map[string]*throttle.Limiter {
	t := s.Broker.Replicas.Throttles()
	return map[string]*throttle.Limiter{"leader": t.Leader, "follower": t.Follower}
}

func emitThrottleRates(s *scrapeState, emit emitFunc) {
	for side, l := range throttlesBySide(s) {
		if rate := l.Rate(); rate != throttle.Unlimited {
			emit(float64(rate), labelValues{side})
		}
	}
}

func emitThrottledBytes(s *scrapeState, emit emitFunc) {
	for side, l := range throttlesBySide(s) {
		totals := l.Totals()
		emit(float64(totals.Charged), labelValues{side, "slowed"})
		emit(float64(totals.Counted), labelValues{side, "in_sync"})
	}
}

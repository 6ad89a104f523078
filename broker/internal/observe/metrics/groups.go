package metrics

import (
	"math"

	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

func committedOffset(p *lag.GroupPartitionLag) float64 {
	if p.Offset == lag.UnknownOffset {
		return math.NaN()
	}
	return float64(p.Offset)
}

func lagInRecords(p *lag.GroupPartitionLag) float64 { return p.Records }
func lagInSeconds(p *lag.GroupPartitionLag) float64 { return p.Seconds }

func perGroupPartitionMetric(value func(*lag.GroupPartitionLag) float64) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for _, g := range s.lags().groups {
			for i := range g.positions {
				p := &g.positions[i]
				emit(value(p), labelValues{g.label, s.formatPartitionNumber(p.Partition), p.Topic.Name})
			}
		}
	}, "group", "partition", "topic")
}

// sumByGroupAndTopicMetric returns a metric with one series per group and topic, which sums a value
// over the topic's partitions. The series is omitted if the value of any partition is unknown,
// because a partial sum would wrongly suggest that the lag has decreased.
func sumByGroupAndTopicMetric(value func(*lag.GroupPartitionLag) float64) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for _, g := range s.lags().groups {
			sum := 0.0
			for i, p := range g.positions {
				sum += value(&g.positions[i])
				if i+1 == len(g.positions) || g.positions[i+1].Topic != p.Topic {
					emit(sum, labelValues{g.label, p.Topic.Name})
					sum = 0
				}
			}
		}
	}, "group", "topic")
}

// perGroupAggregateMetric returns a metric with one series per group, which combines the values of the
// group's partitions. Groups without partitions are omitted.
func perGroupAggregateMetric(combine func(a, b float64) float64, value func(*lag.GroupPartitionLag) float64) metricSource {
	return labeledBrokerMetric(func(s *scrapeState, emit emitFunc) {
		for _, g := range s.lags().groups {
			if len(g.positions) == 0 {
				continue
			}
			result := value(&g.positions[0])
			for i := 1; i < len(g.positions); i++ {
				result = combine(result, value(&g.positions[i]))
			}
			emit(result, labelValues{g.label})
		}
	}, "group")
}

func addFloats(a, b float64) float64 { return a + b }

// maxIgnoringNaN returns the larger value. It ignores NaN (unknown), so that one offline partition does
// not hide the values of the other partitions from an alert.
func maxIgnoringNaN(a, b float64) float64 {
	if math.IsNaN(a) || b > a {
		return b
	}
	return a
}

func emitGroupMemberCounts(s *scrapeState, emit emitFunc) {
	for _, g := range s.lags().groups {
		emit(float64(g.members), labelValues{g.label})
	}
}

func countOffsetsWithUnknownLag(s *scrapeState) (n int) {
	for _, g := range s.lags().groups {
		for _, p := range g.positions {
			n += boolToInt(math.IsNaN(p.Records))
		}
	}
	return n
}

func countOffsetsAhead(s *scrapeState) (n int) {
	for _, g := range s.lags().groups {
		for _, p := range g.positions {
			n += boolToInt(p.IsAhead)
		}
	}
	return n
}

// countGroups counts the groups that have the given type and state. If state is "", it counts the
// groups in all states.
func (s *scrapeState) countGroups(groupType, state string) (n int) {
	for _, shard := range s.groups().replies {
		for _, g := range shard {
			n += boolToInt(g.Type == groupType && (state == "" || g.State == state))
		}
	}
	return n
}

func classicGroupCountMetric(state string) metricSource {
	return unlabeledBrokerMetric(func(s *scrapeState) int { return s.countGroups("classic", state) })
}

func emitGroupCountsByType(s *scrapeState, emit emitFunc) {
	for _, groupType := range []string{"classic", "consumer", shareGroupType, "streams"} {
		emit(float64(s.countGroups(groupType, "")), labelValues{groupType})
	}
}

func emitGroupCountsByStateAndType(s *scrapeState, emit emitFunc) {
	counts := map[labelValues]int{}
	for _, shard := range s.groups().replies {
		for _, g := range shard {
			counts[labelValues{g.State, g.Type}]++
		}
	}
	for l, n := range counts {
		emit(float64(n), l)
	}
}

func emitUnavailableCoordinatorShards(s *scrapeState, emit emitFunc) {
	emit(float64(s.groups().unavailable), labelValues{"group"})
	emit(float64(s.transactions().unavailable), labelValues{"transaction"})
	emit(float64(s.shareShards().unavailable), labelValues{"share"})
}

func transactionStatsMetric[N number](combine func(a, b float64) float64, value func(txn.ShardStats) N) metricSource {
	return unlabeledBrokerMetric(func(s *scrapeState) (result float64) {
		for _, summary := range s.transactions().replies {
			result = combine(result, float64(value(summary)))
		}
		return result
	})
}

package metrics

import (
	"math"

	"github.com/moldau-broker/moldau/broker/internal/lag"
	"github.com/moldau-broker/moldau/coordinator/txn"
)

func committedOffset(p *lag.Position) float64 {
	if p.Offset == lag.UnknownOffset {
		return math.NaN()
	}
	return float64(p.Offset)
}

func lagRecords(p *lag.Position) float64 { return p.Records }
func lagSeconds(p *lag.Position) float64 { return p.Seconds }

func perGroupPartition(value func(*lag.Position) float64) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		for _, g := range s.lags().groups {
			for i := range g.positions {
				p := &g.positions[i]
				emit(value(p), labels{g.label, s.formatPartitionNumber(p.Partition), p.Topic.Name})
			}
		}
	}, "group", "partition", "topic")
}

// sumPerGroupAndTopic sums a value over the partitions of each group and topic. If the value of any
// partition is unknown, that sum is not reported, because a partial sum would look like progress.
func sumPerGroupAndTopic(value func(*lag.Position) float64) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		for _, g := range s.lags().groups {
			sum := 0.0
			for i, p := range g.positions {
				sum += value(&g.positions[i])
				if i+1 == len(g.positions) || g.positions[i+1].Topic != p.Topic {
					emit(sum, labels{g.label, p.Topic.Name})
					sum = 0
				}
			}
		}
	}, "group", "topic")
}

// combinePerGroup returns a metric with one series per group, which combines the values of the
// group's partitions. Groups without partitions are omitted.
func combinePerGroup(combine func(a, b float64) float64, value func(*lag.Position) float64) seriesSource {
	return brokerSeries(func(s *scrape, emit emitFunc) {
		for _, g := range s.lags().groups {
			if len(g.positions) == 0 {
				continue
			}
			result := value(&g.positions[0])
			for i := 1; i < len(g.positions); i++ {
				result = combine(result, value(&g.positions[i]))
			}
			emit(result, labels{g.label})
		}
	}, "group")
}

func addValues(a, b float64) float64 { return a + b }

// maxIgnoringNaN returns the larger value. It ignores NaN (unknown), so that one offline partition does
// not hide the values of the other partitions from an alert.
func maxIgnoringNaN(a, b float64) float64 {
	if math.IsNaN(a) || b > a {
		return b
	}
	return a
}

func readGroupMembers(s *scrape, emit emitFunc) {
	for _, g := range s.lags().groups {
		emit(float64(g.members), labels{g.label})
	}
}

func countUnmeasuredPositions(s *scrape) (n int) {
	for _, g := range s.lags().groups {
		for _, p := range g.positions {
			n += oneIf(math.IsNaN(p.Records))
		}
	}
	return n
}

// countGroups counts the groups of a type in a state. An empty state selects all states.
func (s *scrape) countGroups(groupType, state string) (n int) {
	for _, shard := range s.groups().replies {
		for _, g := range shard {
			n += oneIf(g.Type == groupType && (state == "" || g.State == state))
		}
	}
	return n
}

func classicGroupCount(state string) seriesSource {
	return brokerValue(func(s *scrape) int { return s.countGroups("classic", state) })
}

func readGroupsByType(s *scrape, emit emitFunc) {
	for _, groupType := range []string{"classic", "consumer", shareGroupType, "streams"} {
		emit(float64(s.countGroups(groupType, "")), labels{groupType})
	}
}

func readGroupsByStateAndType(s *scrape, emit emitFunc) {
	counts := map[labels]int{}
	for _, shard := range s.groups().replies {
		for _, g := range shard {
			counts[labels{g.State, g.Type}]++
		}
	}
	for l, n := range counts {
		emit(float64(n), l)
	}
}

func readUnavailableShards(s *scrape, emit emitFunc) {
	emit(float64(s.groups().unavailable), labels{"group"})
	emit(float64(s.transactions().unavailable), labels{"transaction"})
	emit(float64(s.shareShards().unavailable), labels{"share"})
}

func combineTransactionSummaries[N number](combine func(a, b float64) float64, value func(txn.Summary) N) seriesSource {
	return brokerValue(func(s *scrape) (result float64) {
		for _, summary := range s.transactions().replies {
			result = combine(result, float64(value(summary)))
		}
		return result
	})
}

package replica

import (
	"iter"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/tagged/traffic"
)

// TrafficCounterKind selects one counter of TrafficCounters.
type TrafficCounterKind int

// These counters match Kafka's BrokerTopicMetrics. A request that covers several partitions is
// counted once for each partition.
const (
	BytesIn   TrafficCounterKind = iota // Appended as the leader, without duplicates.
	RecordsIn                           // Records appended as the leader, without duplicates.
	BytesOut                            // Sent to consumers.
	ReplicationBytesIn
	ReplicationBytesOut
	Produces
	FailedProduces
	Fetches
	FailedFetches
	trafficCounterCount
)

// TrafficCounters holds the counters of one topic on this broker, or of the whole broker. It is safe for
// concurrent use.
type TrafficCounters [trafficCounterCount]atomic.Int64

// addToTrafficCounter adds n to a counter of the topic and to the same counter of the broker. The broker's
// total is kept separately, because a sum over all topics would decrease when a topic is deleted.
func (p *Partition) addToTrafficCounter(counter TrafficCounterKind, n int) {
	if n > 0 {
		p.traffic[counter].Add(int64(n))
		p.opt.traffic[counter].Add(int64(n))
	}
}

// countFailedRequest increments the counter if err is not nil. Like Kafka, it ignores errors that only
// mean that the client's view of the partition is outdated.
func (p *Partition) countFailedRequest(counter TrafficCounterKind, err error) {
	if err != nil && !isErrorOfType[*NotLeaderError](err) && !isErrorOfType[*LeaderEpochMismatchError](err) &&
		!isErrorOfType[*UnknownReplicaError](err) && !isErrorOfType[*OffsetError](err) && !isErrorOfType[*FollowerBehindError](err) {
		p.addToTrafficCounter(counter, 1)
	}
}

// CountFetchTraffic adds one fetch and its bytes to the traffic counters. The caller calls it once
// for each fetch response that includes this partition. Read cannot do the counting, because a
// waiting fetch reads the same records several times.
func (p *Partition) CountFetchTraffic(bytes int, byFollower bool) {
	p.addToTrafficCounter(Fetches, 1)
	if byFollower {
		p.addToTrafficCounter(ReplicationBytesOut, bytes)
	} else {
		p.addToTrafficCounter(BytesOut, bytes)
	}
}

// FollowerLag returns how many committed records this follower lacked after its last fetch. It is 0
// for a leader.
func (p *Partition) FollowerLag() int64 {
	if p.LeaderAndISR().Role != state.Follower {
		return 0
	}
	return max(p.leaderHighWatermark.Load()-p.LogEndOffset(), 0)
}

// BrokerTraffic returns the counters of the whole broker.
func (m *Manager) BrokerTraffic() *TrafficCounters { return m.opt.traffic }

// TrafficByTopic lists the counters of the topics that have a replica here, in any order.
func (m *Manager) TrafficByTopic() iter.Seq2[string, *TrafficCounters] {
	return func(yield func(string, *TrafficCounters) bool) {
		m.table.Range(func(topic, h any) bool { return yield(topic.(string), h.(*topicReplicas).traffic) })
	}
}

// TrafficSample is a snapshot of the broker's total byte and record counters.
type TrafficSample = traffic.Sample

const maxTrafficSamples = int(10 * time.Minute / refreshEvery)

// TrafficHistory returns the samples of the last ten minutes, oldest first. The caller must not
// change them.
func (m *Manager) TrafficHistory() []TrafficSample {
	if samples := m.history.Load(); samples != nil {
		return *samples
	}
	return nil
}

// sampleTraffic appends the current traffic counters to the samples that TrafficHistory returns. It
// never overwrites existing samples, so readers need no lock.
func (m *Manager) sampleTraffic(now time.Time) {
	t := m.opt.traffic
	samples := append(m.TrafficHistory(), TrafficSample{At: now, BytesIn: t[BytesIn].Load(), RecordsIn: t[RecordsIn].Load(), BytesOut: t[BytesOut].Load()})
	samples = samples[max(len(samples)-maxTrafficSamples, 0):]
	m.history.Store(&samples)
}

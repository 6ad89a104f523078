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

// Traffic counts for one topic and for the whole broker. The broker's total is kept separately, because a sum over all
// topics would decrease when a topic is deleted.
type Traffic struct{ topic, broker *TrafficCounters }

// Add adds n to a counter.
func (t Traffic) Add(counter TrafficCounterKind, n int) {
	if n > 0 {
		t.topic[counter].Add(int64(n))
		t.broker[counter].Add(int64(n))
	}
}

func (t Traffic) countAppend(bytes, records int) {
	t.Add(BytesIn, bytes)
	t.Add(RecordsIn, records)
}

// countFailure increments the counter if err is not nil. Like Kafka, it ignores errors that only
// mean that the client's view of the partition is outdated.
func (t Traffic) countFailure(counter TrafficCounterKind, err error) {
	if err != nil && !isErrorOfType[*NotLeaderError](err) && !isErrorOfType[*LeaderEpochMismatchError](err) &&
		!isErrorOfType[*UnknownReplicaError](err) && !isErrorOfType[*OffsetError](err) && !isErrorOfType[*FollowerBehindError](err) {
		t.Add(counter, 1)
	}
}

// CountFetch adds one fetch and its bytes. The caller calls it once for each partition of a fetch response.
// Partition.Read cannot do the counting, because a waiting fetch reads the same records several times.
func (t Traffic) CountFetch(bytes int, byFollower bool) {
	t.Add(Fetches, 1)
	if byFollower {
		t.Add(ReplicationBytesOut, bytes)
	} else {
		t.Add(BytesOut, bytes)
	}
}

// Traffic returns the counters of the replica's topic.
func (p *Partition) Traffic() Traffic { return p.traffic }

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

package replica

import (
	"sync/atomic"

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

// CountFailure increments the counter if err is not nil. Like Kafka, it ignores errors that only
// mean that the client's view of the partition is outdated.
func (t Traffic) CountFailure(counter TrafficCounterKind, err error) {
	if err != nil && !isErrorOfType[*NotLeaderError](err) && !isErrorOfType[*LeaderEpochMismatchError](err) &&
		!isErrorOfType[*UnknownReplicaError](err) && !isErrorOfType[*OffsetError](err) && !isErrorOfType[*FollowerBehindError](err) {
		t.Add(counter, 1)
	}
}

// CountFetch adds one fetch and its bytes. The caller calls it once for each partition of a fetch response.
// reads.Fetch cannot do the counting, because a waiting fetch reads the same records several times.
func (t Traffic) CountFetch(bytes int, byFollower bool) {
	t.Add(Fetches, 1)
	if byFollower {
		t.Add(ReplicationBytesOut, bytes)
	} else {
		t.Add(BytesOut, bytes)
	}
}

// TrafficSample is a snapshot of the broker's total byte and record counters.
type TrafficSample = traffic.Sample

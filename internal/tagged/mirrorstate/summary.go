package mirrorstate

import (
	"fmt"
	"slices"
	"time"
)

// Topic sums up the partitions of a mirror.
type Topic struct {
	Name       string
	Partitions int
	// Lag is the sum over the partitions, and SyncedAgo the maximum. Each is Unknown if any partition's value is.
	Lag       int64
	SyncedAgo time.Duration
	// Reason is the most serious reason of any partition. Detail names that partition.
	Reason Reason
	Detail string
}

// Topics sums up the partitions, which are sorted by topic.
func (s Source) Topics() (topics []Topic) {
	for _, p := range s.Partitions {
		if len(topics) == 0 || topics[len(topics)-1].Name != p.Topic {
			topics = append(topics, Topic{Name: p.Topic})
		}
		t := &topics[len(topics)-1]
		if t.Partitions++; t.Lag == Unknown || p.Lag() == Unknown {
			t.Lag = Unknown
		} else {
			t.Lag += p.Lag()
		}
		if t.SyncedAgo == Unknown || p.SyncedAgo == Unknown {
			t.SyncedAgo = Unknown
		} else {
			t.SyncedAgo = max(t.SyncedAgo, p.SyncedAgo)
		}
		if rank := slices.Index(Reasons, p.Reason) - slices.Index(Reasons, t.Reason); rank > 0 || rank == 0 && t.Detail == "" {
			if t.Reason, t.Detail = p.Reason, p.Describe(); t.Detail != "" {
				t.Detail = fmt.Sprintf("partition %d: %s", p.Index, t.Detail)
			}
		}
	}
	return topics
}

// Describe returns Detail if it is set. Otherwise it describes the offsets that the source deleted before they were copied, if any.
func (p *Partition) Describe() string {
	if p.Detail != "" || p.MissedTo == 0 {
		return p.Detail
	}
	return fmt.Sprintf("the source has deleted the offsets %d to %d before they were copied", p.MissedFrom, p.MissedTo-1)
}

// FailoverTime is how long a mirror may wait for its source before that needs attention. It covers the failover after a
// broker of the source has died: Apache Kafka notices that after 9 s, and with ZooKeeper after 18 s.
const FailoverTime = 30 * time.Second

// AreGroupsStuck reports whether the offsets of groups have waited for longer than a failover takes.
func (s Source) AreGroupsStuck() bool {
	return s.HeldBy != "" && s.Choice.Groups != "" && s.HeldFor >= FailoverTime
}

// IsAtRisk reports whether losing the source now would cost more than the usual lag. A pause by the operator does not count.
func (s Source) IsAtRisk() bool {
	return len(s.Problems) > 0 || s.AreGroupsStuck() && !slices.ContainsFunc(s.Partitions, func(p Partition) bool { return p.Reason == Paused }) ||
		slices.ContainsFunc(s.Partitions, func(p Partition) bool {
			return p.Reason.NeedsOperator() || p.Reason == Unreachable || p.Reason == NoLeader || p.WaitsForBucket
		})
}

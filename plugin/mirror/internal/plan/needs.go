package plan

import (
	"github.com/moldau-broker/moldau/internal/client"
)

// A Need tells which records of a partition the mirrored groups would still read after a failover, so that the mirror keeps them.
type Need struct {
	Offset     int64 // The lowest local offset of any group, if HasOffset is true.
	HasOffset  bool
	IsUnplaced bool // Some group has no local offset yet.

	groups int
	// mayGoBack is true if some group has committed in both clusters. An operator may then reset it to its offset at the source,
	// which may be lower.
	mayGoBack bool
}

// With returns the need after adding a group with the given offset, which may be NoOffset.
func (n Need) With(offset int64) Need {
	if n.groups++; offset == NoOffset {
		n.IsUnplaced = true
	} else if !n.HasOffset || offset < n.Offset {
		n.Offset, n.HasOffset = offset, true
	}
	return n
}

// From returns the lowest offset that any of the groups may still read.
func (n Need) From() int64 {
	if n.IsUnplaced || n.mayGoBack {
		return 0
	}
	return n.Offset
}

// anyPartitionOf returns the key under which Needs counts the groups that read any partition of a topic.
func anyPartitionOf(topic string) client.TopicPartition {
	return client.TopicPartition{Topic: topic, Partition: -1}
}

// Needs returns a Need for each partition that one of the tracked groups reads.
func (g *Groups) Needs() map[client.TopicPartition]Need { return g.FinalNeeds(nil) }

// FinalNeeds returns, for each partition, which records the tracked groups would still read after a promotion without the source.
// For a group whose own consumers have committed here, it uses the present offset in local, this cluster's group offsets. For other
// groups, it uses the offset that the mirror last saw.
func (g *Groups) FinalNeeds(local Offsets) map[client.TopicPartition]Need {
	needs := map[client.TopicPartition]Need{}
	for name, group := range g.ByName {
		for topic, t := range group {
			for index, at := range t.Partitions {
				p := client.TopicPartition{Topic: topic, Partition: index}
				if own, has := local[name][p]; has && at.Moved {
					needs[p] = needs[p].With(own.At)
					continue
				}
				need := needs[p].With(at.Here)
				need.mayGoBack = need.mayGoBack || at.IsDisputed
				needs[p] = need
			}
			if len(t.Partitions) > 0 {
				needs[anyPartitionOf(topic)] = needs[anyPartitionOf(topic)].With(NoOffset)
			}
		}
	}
	return needs
}

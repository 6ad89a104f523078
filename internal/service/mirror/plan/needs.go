package plan

import (
	"github.com/moldau-broker/moldau/internal/client"
)

// A Need says from where on the groups with copied offsets need the records of a partition.
type Need struct {
	Offset     int64 // The lowest that the mirror has given to a group, if HasOffset is true.
	HasOffset  bool
	IsUnplaced bool // A group waits for its first offset.

	groups int
}

// With adds a group that has an offset, or NoOffset.
func (n Need) With(offset int64) Need {
	if n.groups++; offset == NoOffset {
		n.IsUnplaced = true
	} else if !n.HasOffset || offset < n.Offset {
		n.Offset, n.HasOffset = offset, true
	}
	return n
}

// From returns the first offset that a group may read.
func (n Need) From() int64 {
	if n.IsUnplaced {
		return 0
	}
	return n.Offset
}

// anyPartitionOf is the key in Needs that counts the groups of a topic.
func anyPartitionOf(topic string) client.TopicPartition {
	return client.TopicPartition{Topic: topic, Partition: -1}
}

// Needs lacks the partitions that no such group reads.
func (g *Groups) Needs() map[client.TopicPartition]Need {
	needs := map[client.TopicPartition]Need{}
	for _, group := range g.ByName {
		for topic, t := range group {
			isRead := false
			for index, at := range t.Partitions {
				if p := (client.TopicPartition{Topic: topic, Partition: index}); !at.Moved {
					needs[p], isRead = needs[p].With(at.Here), true
				}
			}
			if isRead {
				needs[anyPartitionOf(topic)] = needs[anyPartitionOf(topic)].With(NoOffset)
			}
		}
	}
	return needs
}

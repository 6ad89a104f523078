package plan

import (
	"github.com/moldau-broker/moldau/internal/client"
)

// A Need says from where on the chosen groups need the records of a partition.
type Need struct {
	Offset     int64 // The lowest that a group has here, if HasOffset is true.
	HasOffset  bool
	IsUnplaced bool // A group waits for its first offset.

	groups    int
	mayGoBack bool // A group has an offset of its own, and has gone on at the source.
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
	if n.IsUnplaced || n.mayGoBack {
		return 0
	}
	return n.Offset
}

// anyPartitionOf is the key in Needs that counts the groups of a topic.
func anyPartitionOf(topic string) client.TopicPartition {
	return client.TopicPartition{Topic: topic, Partition: -1}
}

// Needs lacks the partitions that no such group reads.
func (g *Groups) Needs() map[client.TopicPartition]Need { return g.FinalNeeds(nil) }

// FinalNeeds is Needs when no round can come, so that moved groups stay at their offsets in local.
func (g *Groups) FinalNeeds(local Offsets) map[client.TopicPartition]Need {
	needs := map[client.TopicPartition]Need{}
	for name, group := range g.ByName {
		for topic, t := range group {
			for index, at := range t.Partitions {
				// A moved group counts, too. Its work here may be a trial, while the source deletes what it processes there.
				p := client.TopicPartition{Topic: topic, Partition: index}
				if own, has := local[name][p]; has && at.Moved {
					needs[p] = needs[p].With(own.At)
					continue
				}
				need := needs[p].With(at.Here)
				need.mayGoBack = need.mayGoBack || at.Moved && (at.IsDisputed || at.MayBeTrial)
				needs[p] = need
			}
			if len(t.Partitions) > 0 {
				needs[anyPartitionOf(topic)] = needs[anyPartitionOf(topic)].With(NoOffset)
			}
		}
	}
	return needs
}

package group

import (
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// MetricsSnapshotRequest asks one shard of the group coordinator to describe its groups for metrics.
// The reply is a []MetricsSnapshot in no particular order.
type MetricsSnapshotRequest struct{}

// MetricsSnapshot holds the values that metrics report about one group. It shares no mutable memory
// with the shard.
type MetricsSnapshot struct {
	ID          string
	Type, State string // As in ListGroups.
	Members     int
	// Offsets holds the committed offsets in any order, without those of open transactions.
	Offsets []PartitionOffset
}

// PartitionOffset is a group's position in one partition.
type PartitionOffset struct {
	Topic     string
	TopicID   kafkaid.ID // Zero if the commit did not name it.
	Partition int32
	Offset    int64
}

// MemberCountReporter is an optional interface of a PluginGroup. It provides the member count for metrics.
type MemberCountReporter interface{ MemberCount() int }

func (s *Shard) replyWithMetricsSnapshots(t coordinator.RequestID) {
	summaries := make([]MetricsSnapshot, 0, len(s.groups))
	for id := range s.groups {
		if g := s.findGroupForReadOnlyRequest(id); g != nil {
			summaries = append(summaries, g.metricsSnapshot())
		}
	}
	s.queueReply(t, summaries)
}

func (g *group) metricsSnapshot() MetricsSnapshot {
	summary := MetricsSnapshot{ID: g.id, Members: len(g.members)}
	summary.State, summary.Type, _ = g.stateAndTypesForListGroups()
	if g.consumers != nil {
		summary.Members = len(g.consumers.members)
	} else if typed, ok := g.typed.(MemberCountReporter); ok {
		summary.Members = typed.MemberCount()
	}
	count := 0
	for _, t := range g.offsets {
		count += len(t.partitions)
	}
	summary.Offsets = make([]PartitionOffset, 0, count)
	for p, c := range g.offsets.all() {
		summary.Offsets = append(summary.Offsets, PartitionOffset{p.Topic, c.topicID, p.Partition, c.offset})
	}
	return summary
}

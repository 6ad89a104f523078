package group

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// fetchBatchVersion is the first OffsetFetch version in which a request can list several groups.
// The broker splits such a request, because the groups may belong to different partitions of
// __consumer_offsets.
const fetchBatchVersion = 8

// handleOffsetFetch handles OffsetFetch (9), versions 0 to 10, for one group. From version 2 on, a
// null topic list selects all topics. A partition without a committed offset gets the offset -1.
func (s *Shard) handleOffsetFetch(t coordinator.RequestID, req *kmsg.OffsetFetchRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= fetchBatchVersion {
		if len(req.Groups) != 1 {
			panic(fmt.Sprintf("BUG: OffsetFetch for %d groups reached one shard", len(req.Groups)))
		}
		rg := req.Groups[0]
		og := kmsg.NewOffsetFetchResponseGroup()
		og.Group = rg.Group
		if code := s.validateOffsetFetch(rg); code != 0 {
			og.ErrorCode = code
			resp.Groups = []kmsg.OffsetFetchResponseGroup{og}
			s.queueReply(t, resp)
			return
		}
		og.Topics = s.fetchGroupOffsets(rg.Group, rg.Topics, req.RequireStable)
		if asks, _ := offsetcopy.AskOrigins.Get(&rg.UnknownTags); asks {
			s.addOrigins(&og)
		}
		resp.Groups = []kmsg.OffsetFetchResponseGroup{og}
		s.queueReply(t, resp)
		return
	}
	var topics []kmsg.OffsetFetchRequestGroupTopic // nil means all topics.
	if req.Topics != nil {
		topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, rt := range req.Topics {
		topics = append(topics, kmsg.OffsetFetchRequestGroupTopic{Topic: rt.Topic, Partitions: rt.Partitions})
	}
	for _, gt := range s.fetchGroupOffsets(req.Group, topics, req.RequireStable) {
		ot := kmsg.NewOffsetFetchResponseTopic()
		ot.Topic = gt.Topic
		for _, gp := range gt.Partitions {
			ot.Partitions = append(ot.Partitions, kmsg.OffsetFetchResponseTopicPartition{
				Partition: gp.Partition, Offset: gp.Offset, LeaderEpoch: gp.LeaderEpoch,
				Metadata: gp.Metadata, ErrorCode: gp.ErrorCode,
			})
		}
		resp.Topics = append(resp.Topics, ot)
	}
	s.queueReply(t, resp)
}

// addOrigins gives each offset that is not a copy the time of its commit.
func (s *Shard) addOrigins(og *kmsg.OffsetFetchResponseGroup) {
	g := s.groups[og.Group]
	if g == nil {
		return
	}
	for _, t := range og.Topics {
		for i, p := range t.Partitions {
			if c, ok := g.offsets.get(t.Topic, p.Partition); ok && !c.isCopy {
				offsetcopy.CommitMs.Put(&t.Partitions[i].UnknownTags, c.commitMs)
			}
		}
	}
}

// fetchGroupOffsets returns the offsets of a group.
func (s *Shard) fetchGroupOffsets(id string, topics []kmsg.OffsetFetchRequestGroupTopic, stable bool) []kmsg.OffsetFetchResponseGroupTopic {
	g := s.groups[id]
	if g == nil {
		g = newGroup(id, 0) // Treat an unknown group as a group without offsets.
	}
	if topics == nil {
		for _, t := range g.offsets {
			now, exists := s.cluster.Topic(t.name)
			var partitions []int32
			for _, p := range t.partitions {
				if !exists || !p.isOfOtherTopic(now.ID) {
					partitions = append(partitions, p.partition)
				}
			}
			if len(partitions) > 0 {
				topics = append(topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.name, Partitions: partitions})
			}
		}
	}
	found := make([]kmsg.OffsetFetchResponseGroupTopic, 0, len(topics))
	for _, rt := range topics {
		ot := kmsg.NewOffsetFetchResponseGroupTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		for _, p := range rt.Partitions {
			ot.Partitions = append(ot.Partitions, g.fetchPartitionOffset(rt, p, stable))
		}
		found = append(found, ot)
	}
	return found
}

// fetchPartitionOffset returns the committed offset of one partition. An offset stored with a different
// topic id is treated as missing, because the topic was deleted and recreated.
func (g *group) fetchPartitionOffset(rt kmsg.OffsetFetchRequestGroupTopic, partition int32, stable bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	op := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	op.Partition, op.Offset, op.LeaderEpoch, op.Metadata = partition, -1, -1, new("")
	// The old offset would make the consumer process records twice if the transaction commits (KIP-447).
	if stable && g.hasPendingTxnOffset(rt.Topic, partition) {
		op.ErrorCode = kerr.UnstableOffsetCommit.Code
		return op
	}
	c, ok := g.offsets.get(rt.Topic, partition)
	if !ok || c.isOfOtherTopic(rt.TopicID) {
		return op
	}
	op.Offset, op.LeaderEpoch, op.Metadata = c.offset, c.leaderEpoch, new(c.metadata)
	return op
}

// isOfOtherTopic is false if one of the two ids is unknown.
func (c committedOffset) isOfOtherTopic(id kafkaid.ID) bool {
	var none kafkaid.ID
	return c.topicID != none && id != none && c.topicID != id
}

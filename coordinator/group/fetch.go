package group

import (
	"slices"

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

// maxAnswerElements is the number of partitions or members after which the answer to OffsetFetch or DescribeGroups takes no
// further group. A request may name one large group many times, and the broker reserves memory only between two answers.
const maxAnswerElements = 4096

// handleOffsetFetch handles OffsetFetch (9), versions 0 to 10. From version 2 on, a
// null topic list selects all topics. A partition without a committed offset gets the offset -1.
func (s *Shard) handleOffsetFetch(t coordinator.RequestID, req *kmsg.OffsetFetchRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= fetchBatchVersion {
		resp.Groups = make([]kmsg.OffsetFetchResponseGroup, 0, len(req.Groups))
		for i, partitions := 0, 0; i < len(req.Groups) && partitions < maxAnswerElements; i++ {
			resp.Groups = append(resp.Groups, s.fetchGroup(&req.Groups[i], req.RequireStable))
			for _, ot := range resp.Groups[i].Topics {
				partitions += len(ot.Partitions)
			}
		}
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

// fetchGroup answers one group of an OffsetFetch request of version 8 or later.
func (s *Shard) fetchGroup(rg *kmsg.OffsetFetchRequestGroup, stable bool) kmsg.OffsetFetchResponseGroup {
	og := kmsg.NewOffsetFetchResponseGroup()
	if og.Group, og.ErrorCode = rg.Group, s.validateOffsetFetch(*rg); og.ErrorCode != 0 {
		return og
	}
	og.Topics = s.fetchGroupOffsets(rg.Group, rg.Topics, stable)
	if asks, _ := offsetcopy.AskOrigins.Get(&rg.UnknownTags); asks {
		s.addOrigins(&og)
	}
	return og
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
		return s.fetchAllOffsets(g, stable)
	}
	found := make([]kmsg.OffsetFetchResponseGroupTopic, len(topics))
	for i, rt := range topics {
		ot := &found[i]
		ot.Topic, ot.TopicID, ot.Partitions = rt.Topic, rt.TopicID, slices.Grow(ot.Partitions, len(rt.Partitions))
		for _, p := range rt.Partitions {
			c, ok := g.offsets.get(rt.Topic, p)
			if !ok || c.isOfOtherTopic(rt.TopicID) { // The topic was deleted and recreated.
				c = noOffset
			}
			g.addFetchedOffset(ot, p, &c, stable)
		}
	}
	return found
}

// fetchAllOffsets returns the offsets of all topics, except for those of an earlier topic with the same name.
func (s *Shard) fetchAllOffsets(g *group, stable bool) []kmsg.OffsetFetchResponseGroupTopic {
	found := make([]kmsg.OffsetFetchResponseGroupTopic, 0, len(g.offsets))
	for _, t := range g.offsets {
		now, exists := s.cluster.Topic(t.name)
		ot := kmsg.OffsetFetchResponseGroupTopic{Topic: t.name, Partitions: make([]kmsg.OffsetFetchResponseGroupTopicPartition, 0, len(t.partitions))}
		for i := range t.partitions {
			if p := &t.partitions[i]; !exists || !p.isOfOtherTopic(now.ID) {
				g.addFetchedOffset(&ot, p.partition, &p.committedOffset, stable)
			}
		}
		if len(ot.Partitions) > 0 {
			found = append(found, ot)
		}
	}
	return found
}

var (
	// noOffset is the answer for a partition without a committed offset.
	noOffset = committedOffset{offset: -1, leaderEpoch: -1}
	// noMetadata is shared by all answers, because most offsets have no metadata.
	noMetadata = new("")
)

// addFetchedOffset adds the committed offset of a partition to the answer for its topic.
func (g *group) addFetchedOffset(ot *kmsg.OffsetFetchResponseGroupTopic, partition int32, c *committedOffset, stable bool) {
	op := kmsg.OffsetFetchResponseGroupTopicPartition{Partition: partition, Metadata: noMetadata}
	// The old offset would make the consumer process records twice if the transaction commits (KIP-447).
	if stable && g.hasPendingTxnOffset(ot.Topic, partition) {
		op.ErrorCode, c = kerr.UnstableOffsetCommit.Code, &noOffset
	}
	if op.Offset, op.LeaderEpoch = c.offset, c.leaderEpoch; c.metadata != "" {
		op.Metadata = new(c.metadata)
	}
	ot.Partitions = append(ot.Partitions, op)
}

// isOfOtherTopic is false if one of the two ids is unknown.
func (c committedOffset) isOfOtherTopic(id kafkaid.ID) bool {
	var none kafkaid.ID
	return c.topicID != none && id != none && c.topicID != id
}

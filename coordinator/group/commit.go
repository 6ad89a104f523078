package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// OffsetCommit versions that change what the coordinator does.
const (
	commitFirstRetention = 2 // The client can set the retention of its offsets,
	commitLastRetention  = 4 // up to this version.
	commitHasEpoch       = 6
	commitNotFound       = 9  // A missing group has its own error code.
	commitNamesByID      = 10 // Topics have ids, which are stored in the record.
)

// commit handles OffsetCommit (8), versions 0 to 10. The caller has checked the topics,
// and in version 10 has added the names to their ids.
func (s *Shard) commit(t coordinator.Ticket, req *kmsg.OffsetCommitRequest) {
	g := s.groups[req.Group]
	if g == nil && req.Generation >= 0 {
		code := kerr.IllegalGeneration.Code
		if req.Version >= commitNotFound {
			code = kerr.GroupIDNotFound.Code
		}
		s.reply(t, commitError(req, code))
		return
	}
	if g != nil && g.consumers != nil {
		if code := g.consumers.validateCommit(req.MemberID, req.Generation, req.Version); code != 0 {
			s.reply(t, commitError(req, code))
			return
		}
	} else if g != nil {
		if code := g.validateCommit(req.MemberID, req.InstanceID, req.Generation); code != 0 {
			s.reply(t, commitError(req, code))
			return
		}
		// Treat the commit as a heartbeat, because the consumer's next heartbeat may be
		// late.
		if m := g.byID[req.MemberID]; m != nil {
			s.resetSession(g, m)
		}
	}
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, rt := range req.Topics {
		ot := kmsg.NewOffsetCommitResponseTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		for _, rp := range rt.Partitions {
			op := kmsg.NewOffsetCommitResponseTopicPartition()
			op.Partition = rp.Partition
			op.ErrorCode = s.commitOne(req, rt, rp)
			ot.Partitions = append(ot.Partitions, op)
		}
		resp.Topics = append(resp.Topics, ot)
	}
	if g == nil {
		s.keepUnwritten(req.Group)
	}
	s.reply(t, resp)
}

// keepUnwritten keeps a new group in memory after an offset commit that wrote no records,
// as Kafka does. Requests that change groups see it at once. Requests that only read see
// it after the shard's next record. It stays until a cleanup or a failover.
func (s *Shard) keepUnwritten(id string) {
	if len(s.eff.Records) > 0 {
		return // Replaying the records creates the group.
	}
	g := newGroup(id, s.nowMs())
	g.shownFrom = s.replayed + 1
	s.groups[id] = g
}

// visibleGroup returns a group as requests that only read see it; nil if there is none.
func (s *Shard) visibleGroup(id string) *group {
	if g := s.groups[id]; g != nil && g.shownFrom <= s.replayed {
		return g
	}
	return nil
}

// validateCommit returns an error code unless this member may commit offsets in this
// generation.
func (g *classicGroup) validateCommit(id string, instance *string, generation int32) int16 {
	switch {
	case generation < 0 && g.state == empty:
		return 0 // The client is a tool, or a consumer without group management.
	case generation < 0 && id == "" && instance == nil:
		return kerr.UnknownMemberID.Code
	}
	if code := g.validate(id, instance); code != 0 {
		return code
	}
	switch {
	case generation != g.generation:
		return kerr.IllegalGeneration.Code
	case g.state == completing:
		// The member has joined the new generation, in which another member may have its
		// partitions. While members are still joining, the old owner may commit.
		return kerr.RebalanceInProgress.Code
	}
	return 0
}

// commitOne writes one offset. It accepts any value, also lower than the last one or
// beyond the end of the log.
func (s *Shard) commitOne(req *kmsg.OffsetCommitRequest, rt kmsg.OffsetCommitRequestTopic, rp kmsg.OffsetCommitRequestTopicPartition) int16 {
	c := committedOffset{
		offset:      rp.Offset,
		leaderEpoch: -1,
		commitMs:    s.nowMs(),
		expireMs:    -1,
	}
	if req.Version >= commitHasEpoch {
		c.leaderEpoch = rp.LeaderEpoch
	}
	if req.Version >= commitNamesByID {
		c.topicID = rt.TopicID
	}
	if rp.Metadata != nil {
		c.metadata = *rp.Metadata
	}
	if utf16Len(c.metadata) > s.cfg.OffsetMetadataMaxBytes {
		return kerr.OffsetMetadataTooLarge.Code
	}
	if req.Version >= commitFirstRetention && req.Version <= commitLastRetention && req.RetentionTimeMillis != -1 {
		c.expireMs = s.nowMs() + req.RetentionTimeMillis
	}
	s.write(offsetRecord(offsetKey{req.Group, rt.Topic, rp.Partition}, c))
	return 0
}

// commitError returns a response with the same error for all partitions.
func commitError(req *kmsg.OffsetCommitRequest, code int16) *kmsg.OffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, rt := range req.Topics {
		ot := kmsg.NewOffsetCommitResponseTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		for _, rp := range rt.Partitions {
			op := kmsg.NewOffsetCommitResponseTopicPartition()
			op.Partition, op.ErrorCode = rp.Partition, code
			ot.Partitions = append(ot.Partitions, op)
		}
		resp.Topics = append(resp.Topics, ot)
	}
	return resp
}

// utf16Len returns the length of a string in Java, in UTF-16 units.
func utf16Len(s string) (n int) {
	for _, r := range s {
		n++
		if r > 0xffff {
			n++
		}
	}
	return n
}

// deleteOffsets handles OffsetDelete (47), version 0.
func (s *Shard) deleteOffsets(t coordinator.Ticket, req *kmsg.OffsetDeleteRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	g := s.groups[req.Group]
	switch {
	case req.Group == "":
		resp.ErrorCode = kerr.InvalidGroupID.Code
	case g == nil:
		resp.ErrorCode = kerr.GroupIDNotFound.Code
	case g.consumers == nil && g.state != empty && !g.usesConsumerProtocol():
		resp.ErrorCode = kerr.NonEmptyGroup.Code
	default:
		for _, rt := range req.Topics {
			resp.Topics = append(resp.Topics, s.deleteTopicOffsets(g, rt))
		}
	}
	s.reply(t, resp)
}

func (s *Shard) deleteTopicOffsets(g *group, rt kmsg.OffsetDeleteRequestTopic) kmsg.OffsetDeleteResponseTopic {
	ot := kmsg.OffsetDeleteResponseTopic{Topic: rt.Topic}
	subscribed := g.reads(rt.Topic)
	for _, rp := range rt.Partitions {
		op := kmsg.OffsetDeleteResponseTopicPartition{Partition: rp.Partition}
		_, has := g.offsets[rt.Topic][rp.Partition]
		switch {
		case subscribed:
			op.ErrorCode = kerr.GroupSubscribedToTopic.Code
		case has || g.isOpen(rt.Topic, rp.Partition):
			s.write(offsetTombstone(offsetKey{g.id, rt.Topic, rp.Partition}))
		}
		ot.Partitions = append(ot.Partitions, op)
	}
	return ot
}

// everyOffset lists the partitions with a committed offset, or with one in an open
// transaction, sorted.
func (g *group) everyOffset() (keys []offsetKey) {
	topics := slices.AppendSeq(slices.Collect(maps.Keys(g.offsets)), maps.Keys(g.open))
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		for _, p := range g.partitions(topic) {
			keys = append(keys, offsetKey{g.id, topic, p})
		}
	}
	return keys
}

// partitions lists the partitions of everyOffset for one topic.
func (g *group) partitions(topic string) []int32 {
	ps := slices.AppendSeq(slices.Collect(maps.Keys(g.offsets[topic])), maps.Keys(g.open[topic]))
	slices.Sort(ps)
	return slices.Compact(ps)
}

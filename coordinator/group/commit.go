package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
)

// OffsetCommit versions in which the coordinator's behavior changes.
const (
	commitFirstRetention = 2 // The first version in which the client sets the retention time.
	commitLastRetention  = 4 // The last version in which the client sets the retention time.
	commitHasEpoch       = 6
	commitNotFound       = 9 // From this version, a missing group gives GROUP_ID_NOT_FOUND.
)

// handleOffsetCommit handles OffsetCommit (8), versions 0 to 10. The caller has already validated the
// topics, and has set both the name and the id of each topic.
func (s *Shard) handleOffsetCommit(t coordinator.RequestID, req *kmsg.OffsetCommitRequest) {
	g := s.groups[req.Group]
	if g == nil && req.Generation >= 0 {
		code := kerr.IllegalGeneration.Code
		if req.Version >= commitNotFound {
			code = kerr.GroupIDNotFound.Code
		}
		s.queueReply(t, offsetCommitErrorResponse(req, code))
		return
	}
	switch {
	case g == nil:
	case g.typed != nil:
		if code := g.validatePluginGroupOffsetCommit(s.newOffsetCommitInfo(req)); code != 0 {
			s.queueReply(t, offsetCommitErrorResponse(req, code))
			return
		}
	case g.consumers != nil:
		if code := g.consumers.validateOffsetCommit(s.newOffsetCommitInfo(req)); code != 0 {
			s.queueReply(t, offsetCommitErrorResponse(req, code))
			return
		}
	default:
		if code := g.validateOffsetCommit(req.MemberID, req.InstanceID, req.Generation); code != 0 {
			s.queueReply(t, offsetCommitErrorResponse(req, code))
			return
		}
		// Treat the commit as a heartbeat, because the consumer's next heartbeat may be
		// late.
		if m := g.byID[req.MemberID]; m != nil {
			s.resetSessionTimer(g, m)
		}
	}
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, rt := range req.Topics {
		ot := kmsg.NewOffsetCommitResponseTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		ot.Partitions, s.eff.Records = slices.Grow(ot.Partitions, len(rt.Partitions)), slices.Grow(s.eff.Records, len(rt.Partitions))
		for _, rp := range rt.Partitions {
			ot.Partitions = append(ot.Partitions, kmsg.OffsetCommitResponseTopicPartition{
				Partition: rp.Partition, ErrorCode: s.commitPartitionOffset(req, rt, rp),
			})
		}
		resp.Topics = append(resp.Topics, ot)
	}
	if g == nil {
		s.createInMemoryGroupIfNoRecords(req.Group)
	}
	s.queueReply(t, resp)
}

// createInMemoryGroupIfNoRecords creates a group only in memory, if an offset commit for an unknown group wrote
// no records. Kafka does the same.
//
// Requests that modify groups see the group immediately. Read-only requests see it only after the
// next record is written to this __consumer_offsets partition. The group exists until the next
// cleanup of expired offsets, or until a failover.
func (s *Shard) createInMemoryGroupIfNoRecords(id string) {
	if len(s.eff.Records) > 0 {
		return // Replaying the records creates the group.
	}
	if !s.memory.IsFull() {
		s.addGroup(newGroup(id, s.nowMs())).shownFrom = s.replayed + 1
	}
}

// findGroupForReadOnlyRequest looks up a group for a read-only request. It returns nil if the group does not
// exist or is not yet visible to such requests.
func (s *Shard) findGroupForReadOnlyRequest(id string) *group {
	if g := s.groups[id]; g != nil && g.shownFrom <= s.replayed {
		return g
	}
	return nil
}

// validateOffsetCommit checks whether the member may commit offsets in the given generation. It
// returns 0 if so, and an error code otherwise.
func (g *classicGroup) validateOffsetCommit(id string, instance *string, generation int32) int16 {
	switch {
	case generation < 0 && g.state == empty:
		return 0 // The client is a tool, or a consumer without group management.
	case generation < 0 && id == "" && instance == nil:
		return kerr.UnknownMemberID.Code
	}
	if code := g.validateMember(id, instance); code != 0 {
		return code
	}
	switch {
	case generation != g.generation:
		return kerr.IllegalGeneration.Code
	case g.state == completing:
		// Reject the commit while the group waits for its new assignment, because the member's partitions
		// may move to another member. Commits are still allowed in the earlier JoinGroup phase of the
		// rebalance.
		return kerr.RebalanceInProgress.Code
	}
	return 0
}

// commitPartitionOffset writes the committed offset of one partition. It accepts any offset, even one that
// is lower than the previous commit or beyond the end of the log.
func (s *Shard) commitPartitionOffset(req *kmsg.OffsetCommitRequest, rt kmsg.OffsetCommitRequestTopic, rp kmsg.OffsetCommitRequestTopicPartition) int16 {
	c := committedOffset{
		topicID:     rt.TopicID,
		offset:      rp.Offset,
		leaderEpoch: -1,
		commitMs:    s.nowMs(),
		expireMs:    -1,
	}
	if req.Version >= commitHasEpoch {
		c.leaderEpoch = rp.LeaderEpoch
	}
	if rp.Metadata != nil {
		c.metadata = *rp.Metadata
	}
	k := offsetKey{req.Group, rt.Topic, rp.Partition}
	if code := s.checkOffsetSize(k, rp.Metadata); code != 0 {
		return code
	}
	if _, c.isCopy = offsetcopy.IfOffset.Get(&rp.UnknownTags); c.isCopy && !s.meetsCopyConditions(req.Group, rt, rp) {
		return kerr.OffsetOutOfRange.Code
	}
	if req.Version >= commitFirstRetention && req.Version <= commitLastRetention && req.RetentionTimeMillis != -1 {
		c.expireMs = s.nowMs() + req.RetentionTimeMillis
	}
	s.queueRecords(offsetRecord(k, c))
	return 0
}

// meetsCopyConditions reports whether a partition still has the committed offset that a mirror's request wants to replace.
func (s *Shard) meetsCopyConditions(group string, rt kmsg.OffsetCommitRequestTopic, rp kmsg.OffsetCommitRequestTopicPartition) bool {
	offset, _ := offsetcopy.IfOffset.Get(&rp.UnknownTags)
	commitMs, _ := offsetcopy.CommitMs.Get(&rp.UnknownTags)
	g := s.groups[group]
	if g == nil {
		return offset == -1
	}
	if g.hasPendingTxnOffset(rt.Topic, rp.Partition) { // The copy would be the later record, and so would replace the transaction's offset.
		return false
	}
	c, ok := g.offsets.get(rt.Topic, rp.Partition)
	if !ok || c.isOfOtherTopic(rt.TopicID) {
		return offset == -1
	}
	return offset == c.offset && (c.isCopy || commitMs == c.commitMs)
}

// offsetCommitErrorResponse returns a response with the same error for all partitions.
func offsetCommitErrorResponse(req *kmsg.OffsetCommitRequest, code int16) *kmsg.OffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, rt := range req.Topics {
		ot := kmsg.NewOffsetCommitResponseTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		for _, rp := range rt.Partitions {
			ot.Partitions = append(ot.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: rp.Partition, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, ot)
	}
	return resp
}

// utf16Len returns the length of s in UTF-16 code units, like Java's String.length.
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
func (s *Shard) deleteOffsets(t coordinator.RequestID, req *kmsg.OffsetDeleteRequest) {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	g := s.groups[req.Group]
	switch {
	case req.Group == "":
		resp.ErrorCode = kerr.InvalidGroupID.Code
	case g == nil || !g.supportsOffsetCommits():
		resp.ErrorCode = kerr.GroupIDNotFound.Code
	case g.consumers == nil && g.state != empty && !g.usesConsumerProtocol():
		resp.ErrorCode = kerr.NonEmptyGroup.Code
	default:
		for _, rt := range req.Topics {
			resp.Topics = append(resp.Topics, s.deleteTopicOffsets(g, rt))
		}
	}
	s.queueReply(t, resp)
}

func (s *Shard) deleteTopicOffsets(g *group, rt kmsg.OffsetDeleteRequestTopic) kmsg.OffsetDeleteResponseTopic {
	ot := kmsg.OffsetDeleteResponseTopic{Topic: rt.Topic}
	subscribed := g.subscribesToTopic(rt.Topic)
	for _, rp := range rt.Partitions {
		op := kmsg.OffsetDeleteResponseTopicPartition{Partition: rp.Partition}
		_, has := g.offsets.get(rt.Topic, rp.Partition)
		switch {
		case subscribed:
			op.ErrorCode = kerr.GroupSubscribedToTopic.Code
		case has || g.hasPendingTxnOffset(rt.Topic, rp.Partition):
			s.queueRecords(offsetTombstone(offsetKey{g.id, rt.Topic, rp.Partition}))
		}
		ot.Partitions = append(ot.Partitions, op)
	}
	return ot
}

// allOffsetKeys returns the sorted keys of all of the group's offsets, both committed and
// pending in an open transaction.
func (g *group) allOffsetKeys() (keys []offsetKey) {
	topics := slices.Collect(maps.Keys(g.open))
	for _, t := range g.offsets {
		topics = append(topics, t.name)
	}
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		for _, p := range g.partitionsWithOffsets(topic) {
			keys = append(keys, offsetKey{g.id, topic, p})
		}
	}
	return keys
}

// partitionsWithOffsets returns the sorted partitions of a topic for which the group has an offset,
// either committed or pending in an open transaction.
func (g *group) partitionsWithOffsets(topic string) []int32 {
	ps := slices.Collect(maps.Keys(g.open[topic]))
	for _, p := range g.offsets.ofTopic(topic) {
		ps = append(ps, p.partition)
	}
	slices.Sort(ps)
	return slices.Compact(ps)
}

func (s *Shard) newOffsetCommitInfo(req *kmsg.OffsetCommitRequest) OffsetCommitInfo {
	commit := OffsetCommitInfo{
		MemberID: req.MemberID, InstanceID: req.InstanceID, Epoch: req.Generation, Version: req.Version,
		Partitions: map[string][]int32{},
	}
	for _, rt := range req.Topics {
		for _, rp := range rt.Partitions {
			if !s.isOffsetMetadataTooLarge(rp.Metadata) {
				commit.addPartition(rt.Topic, topicPartition{rt.TopicID, rp.Partition})
			}
		}
	}
	return commit
}

func (c *OffsetCommitInfo) addPartition(topicName string, p topicPartition) {
	c.Partitions[topicName] = append(c.Partitions[topicName], p.number)
	c.partitionsByID = append(c.partitionsByID, p)
}

func (s *Shard) isOffsetMetadataTooLarge(metadata *string) bool {
	return metadata != nil && utf16Len(*metadata) > s.cfg.OffsetMetadataMaxBytes
}

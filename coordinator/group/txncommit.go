package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// TxnOffsetCommit versions in which the coordinator's behavior changes.
const (
	txnCommitHasEpoch    = 2
	txnCommitExactErrors = 6 // Older versions get ILLEGAL_GENERATION for a missing group or a stale member epoch.
)

// handleTxnOffsetCommit handles TxnOffsetCommit (28), versions 0 to 6. The offsets take effect when
// the transaction commits. The caller must have validated the topics. The producer's id and epoch
// are validated later, when the records are appended to the log.
func (s *Shard) handleTxnOffsetCommit(t coordinator.RequestID, guard uint64, req *kmsg.TxnOffsetCommitRequest) {
	g := s.groups[req.Group]
	code := kerr.IllegalGeneration.Code
	switch {
	case g != nil && g.typed != nil:
		code = g.validatePluginGroupOffsetCommit(s.newTxnOffsetCommitInfo(req))
	case g != nil && g.consumers != nil:
		code = g.consumers.validateOffsetCommit(s.newTxnOffsetCommitInfo(req))
	case g != nil:
		code = g.validateTxnOffsetCommit(req.MemberID, req.InstanceID, req.Generation)
	case req.Generation < 0:
		code = 0 // A consumer without group management.
	case req.Version >= txnCommitExactErrors:
		code = kerr.GroupIDNotFound.Code
	}
	if code == kerr.StaleMemberEpoch.Code && req.Version < txnCommitExactErrors {
		code = kerr.IllegalGeneration.Code
	}
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	for _, rt := range req.Topics {
		ot := kmsg.NewTxnOffsetCommitResponseTopic()
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		for _, rp := range rt.Partitions {
			op := kmsg.NewTxnOffsetCommitResponseTopicPartition()
			op.Partition, op.ErrorCode = rp.Partition, code
			if code == 0 {
				op.ErrorCode = s.writeTxnOffset(req, rt, rp)
			}
			ot.Partitions = append(ot.Partitions, op)
		}
		resp.Topics = append(resp.Topics, ot)
	}
	if g == nil && code == 0 {
		s.createInMemoryGroupIfNoRecords(req.Group)
	}
	s.eff.Within = &coordinator.TxnIdentity{ProducerID: req.ProducerID, Epoch: req.ProducerEpoch, Guard: guard}
	s.queueReply(t, resp)
}

// validateTxnOffsetCommit returns 0 if the member may commit transactional offsets in the given
// generation, and an error code otherwise.
//
// A request without a member id is accepted, because the producer epoch already fences stale clients.
// Versions 0 to 2 never have a member id. Unlike a regular commit, a transactional commit is also
// accepted while the group waits for its assignment.
func (g *classicGroup) validateTxnOffsetCommit(id string, instance *string, generation int32) int16 {
	switch {
	case generation < 0 && g.state == empty:
		return 0
	case generation < 0 && id == "" && instance == nil:
		return 0
	}
	if code := g.validateMember(id, instance); code != 0 {
		return code
	}
	// The producer epoch does not fence a member whose partitions went to another producer (KIP-447).
	if generation != g.generation {
		return kerr.IllegalGeneration.Code
	}
	return 0
}

// writeTxnOffset writes the offset of one partition of a TxnOffsetCommit request.
func (s *Shard) writeTxnOffset(req *kmsg.TxnOffsetCommitRequest, rt kmsg.TxnOffsetCommitRequestTopic, rp kmsg.TxnOffsetCommitRequestTopicPartition) int16 {
	c := committedOffset{topicID: rt.TopicID, offset: rp.Offset, leaderEpoch: -1, commitMs: s.nowMs(), expireMs: -1}
	if req.Version >= txnCommitHasEpoch {
		c.leaderEpoch = rp.LeaderEpoch
	}
	if rp.Metadata != nil {
		c.metadata = *rp.Metadata
	}
	k := offsetKey{req.Group, rt.Topic, rp.Partition}
	if code := s.checkOffsetSize(k, rp.Metadata); code != 0 {
		return code
	}
	s.queueRecords(offsetRecord(k, c))
	return 0
}

func (s *Shard) newTxnOffsetCommitInfo(req *kmsg.TxnOffsetCommitRequest) OffsetCommitInfo {
	commit := OffsetCommitInfo{
		MemberID: req.MemberID, InstanceID: req.InstanceID, Epoch: req.Generation, Version: req.Version,
		Transactional: true, Partitions: map[string][]int32{},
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

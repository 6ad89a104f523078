package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitKnowsEpochs is the first OffsetCommit version that supports the error STALE_MEMBER_EPOCH.
const commitKnowsEpochs = 9

// validateOffsetCommit returns 0 if the member may commit these offsets, and an error code otherwise.
// A heartbeat can raise the member's epoch while a commit is in flight. Therefore an older epoch is
// accepted if the member has owned all the committed partitions since that epoch (KIP-1251).
func (c *consumerGroup) validateOffsetCommit(commit OffsetCommitInfo) int16 {
	m := c.members[commit.MemberID]
	switch {
	case commit.Epoch < 0 && len(c.members) == 0:
		return 0 // The client is a tool, or a consumer without group management.
	case commit.Transactional && commit.Epoch == -1 && commit.MemberID == "" && commit.InstanceID == nil:
		return 0 // The producer epoch fences stale clients.
	case m == nil:
		return kerr.UnknownMemberID.Code
	case !commit.Transactional && m.classic == nil && commit.Version < commitKnowsEpochs:
		return kerr.UnsupportedVersion.Code
	case commit.Epoch < m.epoch && m.canCommitWithOldEpoch(commit):
		return 0
	}
	return m.checkCurrentEpoch(commit.Epoch)
}

func (m *consumerMember) canCommitWithOldEpoch(commit OffsetCommitInfo) bool {
	return !slices.ContainsFunc(commit.partitionsByID, func(p topicPartition) bool {
		owned := m.assigned.Has(p.topic, p.number) || m.revoking.Has(p.topic, p.number)
		return !owned || m.partitionAssignmentEpoch(p) > commit.Epoch
	})
}

// validateOffsetFetch returns an error code if the member in an OffsetFetch request is unknown, or
// if the request has the wrong member epoch.
func (s *Shard) validateOffsetFetch(rg kmsg.OffsetFetchRequestGroup) int16 {
	g := s.groups[rg.Group]
	if g == nil || rg.MemberID == nil && rg.MemberEpoch < 0 {
		return 0
	}
	if owner, ok := g.typed.(OffsetCommittingGroup); ok {
		return owner.ValidateOffsetFetch(rg.MemberID, rg.MemberEpoch)
	}
	if g.consumers == nil {
		return 0
	}
	var m *consumerMember
	if rg.MemberID != nil {
		m = g.consumers.members[*rg.MemberID]
	}
	if m == nil {
		return kerr.UnknownMemberID.Code
	}
	return m.checkCurrentEpoch(rg.MemberEpoch)
}

func (m *consumerMember) checkCurrentEpoch(epoch int32) int16 {
	switch {
	case epoch == m.epoch:
		return 0
	case m.classic != nil:
		return kerr.IllegalGeneration.Code
	}
	return kerr.StaleMemberEpoch.Code
}

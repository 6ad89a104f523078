package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitKnowsEpochs is the first OffsetCommit version with the error STALE_MEMBER_EPOCH.
const commitKnowsEpochs = 9

// validateOffsetCommit returns an error code unless this member may commit offsets with the given
// epoch. The epoch must be the member's current epoch, because a member with a stale epoch may
// no longer own the partition.
func (c *consumerGroup) validateOffsetCommit(id string, epoch int32, version int16) int16 {
	if epoch < 0 && len(c.members) == 0 {
		return 0 // The client is a tool, or a consumer without group management.
	}
	m := c.members[id]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.classic == nil && version < commitKnowsEpochs:
		return kerr.UnsupportedVersion.Code
	}
	return m.checkCurrentEpoch(epoch)
}

// validateTxnOffsetCommit checks the member id and member epoch of a TxnOffsetCommit request, and returns
// an error code or 0. It accepts a request that has no member information. A wrong epoch gives
// ILLEGAL_GENERATION, not STALE_MEMBER_EPOCH.
func (c *consumerGroup) validateTxnOffsetCommit(id string, instance *string, epoch int32) int16 {
	if epoch == -1 && id == "" && instance == nil || epoch < 0 && len(c.members) == 0 {
		return 0
	}
	m := c.members[id]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.epoch != epoch:
		return kerr.IllegalGeneration.Code
	}
	return 0
}

// validateOffsetFetch returns an error code if the member in an OffsetFetch request is unknown, or
// if the request has the wrong member epoch.
func (s *Shard) validateOffsetFetch(rg kmsg.OffsetFetchRequestGroup) int16 {
	g := s.groups[rg.Group]
	if g == nil || rg.MemberID == nil && rg.MemberEpoch < 0 {
		return 0
	}
	if owner, ok := g.typed.(OffsetOwner); ok {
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

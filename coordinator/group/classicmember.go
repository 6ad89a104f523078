package group

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// A KIP-848 consumer group can have members that use the classic protocol, so that its clients can be
// upgraded one by one. Such a member reaches its target assignment through the classic requests:
//   - In JoinGroup, the member reports its partitions, and the coordinator updates its assignment.
//   - The SyncGroup response gives the member that assignment.
//   - The Heartbeat response tells the member to rejoin when its assignment can change again.
//
// The member sees its member epoch as the generation. It is never the group leader.

// classicSubscription is the metadata of a consumer that joins with the classic protocol.
type classicSubscription struct {
	topics []string
	rack   *string
	owned  []kmsg.ConsumerMemberMetadataOwnedPartition
}

func decodeClassicSubscription(metadata []byte) (s classicSubscription, ok bool) {
	var m kmsg.ConsumerMemberMetadata
	if err := m.ReadFrom(metadata); err != nil || m.Version < 0 {
		return s, false
	}
	s = classicSubscription{topics: slices.Compact(slices.Sorted(slices.Values(m.Topics))), owned: m.OwnedPartitions}
	if m.Rack != nil && *m.Rack != "" {
		s.rack = m.Rack
	}
	return s, true
}

// handleClassicJoinInConsumerGroup handles a classic JoinGroup request for a KIP-848 consumer group.
func (s *Shard) handleClassicJoinInConsumerGroup(t coordinator.RequestID, rq ClientRequest, req *kmsg.JoinGroupRequest, g *group) {
	ch := s.newConsumerGroupUpdate(g)
	resp, code := ch.joinClassicMember(rq, req)
	if code != 0 {
		s.queueReply(t, joinErrorResponse(req, "", code))
		return
	}
	s.queueReply(t, resp)
}

// joinClassicMember adds a classic member to the consumer group, or advances an existing member towards its
// target assignment.
func (ch *consumerGroupUpdate) joinClassicMember(rq ClientRequest, req *kmsg.JoinGroupRequest) (*kmsg.JoinGroupResponse, int16) {
	c, isNew := ch.s.cfg.Consumer, req.MemberID == ""
	id := req.MemberID
	if isNew {
		id = ch.s.newConsumerMemberID()
	}
	switch {
	case !c.Upgrade && !c.Downgrade:
		return nil, kerr.InconsistentGroupProtocol.Code
	case ch.checkGroupCapacity(id, req.InstanceID) != nil:
		return nil, kerr.GroupMaxSizeReached.Code
	case !ch.now.supportsClassicProtocols(req.ProtocolType, req.Protocols):
		return nil, kerr.InconsistentGroupProtocol.Code
	case isNew && req.InstanceID == nil && req.Version >= joinNeedsMemberID:
		return joinErrorResponseForVersion(req.Version, id, kerr.MemberIDRequired.Code), 0
	}
	said, ok := decodeClassicSubscription(req.Protocols[0].Metadata)
	if !ok {
		return nil, kerr.InconsistentGroupProtocol.Code
	}
	replaced := ch.now.staticMember(req.InstanceID)
	was, code := ch.getOrCreateJoiningMember(id, isNew, req.InstanceID)
	if code != 0 {
		return nil, code
	}
	m := *was
	m.updateFromHeartbeat(rq, &kmsg.ConsumerGroupHeartbeatRequest{
		InstanceID: req.InstanceID, RackID: said.rack, RebalanceTimeoutMillis: req.RebalanceTimeoutMillis,
		SubscribedTopicNames: said.topics, SubscribedTopicRegex: new(""),
	})
	m.classic = &classicMemberMetadata{sessionMs: req.SessionTimeoutMillis, protocols: req.Protocols}
	next, downgraded, code := ch.reconcileJoiningClassicMember(was, &m, rq, ch.s.ownedPartitionsFromSubscription(said), replaced)
	if code != 0 {
		return nil, code
	}
	ch.cancelRejoinTimer(timerKey{joinTimer, ch.g.id, m.id})
	if !downgraded {
		ch.setTimer(timerKey{sessionTimer, ch.g.id, m.id}, millisToDuration(req.SessionTimeoutMillis))
		ch.setTimer(timerKey{syncTimer, ch.g.id, m.id}, millisToDuration(req.RebalanceTimeoutMillis))
		ch.queueRecordsRepliesAndTimers()
	}
	resp := joinErrorResponseForVersion(req.Version, m.id, 0)
	resp.Generation = next.epoch
	resp.ProtocolType, resp.Protocol = new(consumerProtocol), &req.Protocols[0].Name
	return resp, 0
}

// reconcileJoiningClassicMember handles a classic member m that joins a consumer group. It computes a new
// target assignment if needed, and advances m towards its target. If m replaces the last member that
// used the KIP-848 protocol, the group may be downgraded to a classic group.
func (ch *consumerGroupUpdate) reconcileJoiningClassicMember(was, m *consumerMember, rq ClientRequest, owned assign.PartitionSet, replaced *consumerMember) (next *consumerMember, downgraded bool, code int16) {
	downgraded = replaced != nil && replaced.classic == nil && ch.shouldDowngradeToClassic(1, m)
	ch.noAssign = downgraded
	if err := ch.updateMember(was, m, rq); err != nil {
		return nil, false, err.Code
	}
	next = m
	if !downgraded || ch.now.assignmentEpoch >= ch.now.epoch {
		var err *APIError
		if next, err = ch.reconcileMember(m, owned); err != nil {
			return nil, false, err.Code
		}
	}
	if downgraded {
		why := ""
		if ch.now.assignmentEpoch < ch.now.epoch {
			why = "the group became a classic one before it was assigned anew"
		}
		ch.downgradeToClassic(why)
	}
	return next, downgraded, 0
}

// getOrCreateJoiningMember looks up the member that sent a JoinGroup request, or creates it if it is new.
func (ch *consumerGroupUpdate) getOrCreateJoiningMember(id string, isNew bool, instance *string) (*consumerMember, int16) {
	old := ch.now.staticMember(instance)
	switch m := ch.now.members[id]; {
	case instance == nil && m != nil:
		return m, 0
	case instance == nil, old == nil && isNew:
		return newConsumerMember(id), 0
	case old == nil:
		return nil, kerr.UnknownMemberID.Code
	case isNew:
		return ch.replaceStaticMember(old, id), 0
	case old.id != id:
		return nil, kerr.FencedInstanceID.Code
	}
	return old, 0
}

// supportsClassicProtocols reports whether a client with these classic protocols can be a member.
func (c *consumerGroup) supportsClassicProtocols(protocolType string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if protocolType != consumerProtocol || len(protocols) == 0 {
		return false
	}
	members, supports := 0, make(map[string]int)
	for _, m := range c.members {
		if m.classic == nil {
			continue
		}
		members++
		for name := range protocolNames(m.classic.protocols) {
			supports[name]++
		}
	}
	return slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return supports[p.Name] == members })
}

func protocolNames(protocols []kmsg.JoinGroupRequestProtocol) map[string]bool {
	names := make(map[string]bool, len(protocols))
	for _, p := range protocols {
		names[p.Name] = true
	}
	return names
}

// ownedPartitionsFromSubscription returns the partitions that a classic member reports as owned in its
// subscription metadata.
func (s *Shard) ownedPartitionsFromSubscription(said classicSubscription) assign.PartitionSet {
	p := make(assign.PartitionSet)
	for _, o := range said.owned {
		if t, ok := s.cluster.Topic(o.Topic); ok {
			for _, n := range o.Partitions {
				p.Add(t.ID, n)
			}
		}
	}
	return p
}

// findClassicMember returns the classic member that sent a request.
func (c *consumerGroup) findClassicMember(id string, instance *string, generation int32) (*consumerMember, int16) {
	m := c.members[id]
	if instance != nil {
		m = c.staticMember(instance)
		if m != nil && m.id != id {
			return nil, kerr.FencedInstanceID.Code
		}
	}
	switch {
	case m == nil || m.classic == nil:
		return nil, kerr.UnknownMemberID.Code
	case m.epoch != generation:
		return nil, kerr.IllegalGeneration.Code
	}
	return m, 0
}

// handleClassicSyncInConsumerGroup handles a classic SyncGroup request for a KIP-848 consumer group.
func (s *Shard) handleClassicSyncInConsumerGroup(t coordinator.RequestID, req *kmsg.SyncGroupRequest, g *group) {
	w := waitingJoinOrSync{t, req.Version}
	m, code := g.consumers.findClassicMember(req.MemberID, req.InstanceID, req.Generation)
	switch {
	case code != 0:
	case req.ProtocolType != nil && *req.ProtocolType != consumerProtocol,
		req.Protocol != nil && *req.Protocol != m.classic.protocols[0].Name:
		code = kerr.InconsistentGroupProtocol.Code
	case g.consumers.assignmentEpoch > m.epoch && m.state != unrevoked:
		// A new target assignment was computed after the member joined, so the member must
		// rejoin.
		s.startRejoinTimer(g, m)
		code = kerr.RebalanceInProgress.Code
	}
	resp := syncErrorResponse(w, code)
	if code == 0 {
		s.cancelTimer(timerKey{syncTimer, g.id, m.id})
		s.setTimer(timerKey{sessionTimer, g.id, m.id}, millisToDuration(m.classic.sessionMs))
		resp.ProtocolType, resp.Protocol = req.ProtocolType, req.Protocol
		resp.MemberAssignment = s.newConsumerGroupUpdate(g).encodeClassicAssignment(m.classic.protocols[0].Metadata, m.assigned)
	}
	s.queueReply(t, resp)
}

// handleClassicHeartbeatInConsumerGroup handles a classic Heartbeat request for a KIP-848 consumer
// group.
func (s *Shard) handleClassicHeartbeatInConsumerGroup(g *group, req *kmsg.HeartbeatRequest) int16 {
	c := g.consumers
	m, code := c.findClassicMember(req.MemberID, req.InstanceID, req.Generation)
	if code != 0 {
		return code
	}
	s.setTimer(timerKey{sessionTimer, g.id, m.id}, millisToDuration(m.classic.sessionMs))
	needsAssignment := c.assignmentEpoch < c.epoch && c.hasOnlyClassicMembers()
	if needsAssignment || m.epoch < c.assignmentEpoch || m.state == unrevoked || m.state == unreleased && !c.hasUnreleasedPartitions(m) {
		s.startRejoinTimer(g, m)
		return kerr.RebalanceInProgress.Code
	}
	return 0
}

// hasOnlyClassicMembers reports whether all members of the consumer group use the classic protocol.
// This can happen if a downgrade to a classic group is not allowed. No member then sends
// ConsumerGroupHeartbeat, so only JoinGroup requests trigger a new target assignment.
func (c *consumerGroup) hasOnlyClassicMembers() bool {
	for _, m := range c.members {
		if m.classic == nil {
			return false
		}
	}
	return true
}

// hasUnreleasedPartitions reports whether any partition in m's target assignment is still owned by
// another member.
func (c *consumerGroup) hasUnreleasedPartitions(m *consumerMember) bool {
	for topic, list := range c.target[m.id] {
		for _, n := range list {
			if !m.assigned.Has(topic, n) && c.owners[topic][n] != "" {
				return true
			}
		}
	}
	return false
}

// startRejoinTimer starts the timeout within which a classic member must rejoin, unless the timeout
// is already running.
func (s *Shard) startRejoinTimer(g *group, m *consumerMember) {
	if _, told := g.memory.toldToJoin[m.id]; told {
		return
	}
	if g.memory.toldToJoin == nil {
		g.memory.toldToJoin = make(map[string]struct{})
	}
	g.memory.toldToJoin[m.id] = struct{}{}
	s.setTimer(timerKey{joinTimer, g.id, m.id}, millisToDuration(m.rebalanceMs))
}

// handleClassicLeaveInConsumerGroup handles a classic LeaveGroup request for a KIP-848 consumer group.
func (s *Shard) handleClassicLeaveInConsumerGroup(g *group, leaving []kmsg.LeaveGroupRequestMember, version int16) (codes []int16) {
	var gone []*consumerMember
	for _, l := range leaving {
		m, code := g.consumers.members[l.MemberID], int16(0)
		if l.InstanceID != nil {
			m = g.consumers.staticMember(l.InstanceID)
			if m != nil && l.MemberID != "" && l.MemberID != m.id {
				code = kerr.FencedInstanceID.Code
			}
		}
		if m == nil {
			code = kerr.UnknownMemberID.Code
		}
		if code == 0 && !isMemberInList(m, gone) {
			gone = append(gone, m)
		}
		codes = append(codes, code)
	}
	if len(gone) > 0 {
		s.fenceMembers(g, ReasonLeft+formatJoinOrLeaveReason(version, leaveReasonVersion, leaving[0].Reason), gone...)
	}
	return codes
}

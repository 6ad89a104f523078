package group

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// APIError is the error code and message of a rejected request. The message uses Kafka's
// wording, because clients show it to their users.
type APIError struct {
	Code    int16
	Message string
}

// NewAPIError returns an error with a formatted message.
func NewAPIError(err *kerr.Error, format string, args ...any) *APIError {
	return &APIError{err.Code, fmt.Sprintf(format, args...)}
}

// beatMakesNoID is the first ConsumerGroupHeartbeat version in which the client, not the
// coordinator, generates the member id.
const beatMakesNoID = 1

// handleConsumerGroupHeartbeat handles ConsumerGroupHeartbeat (68), versions 0 and 1. Members use it to
// join, to leave, to report their subscription and partitions, and to receive their
// assignment.
func (s *Shard) handleConsumerGroupHeartbeat(t coordinator.RequestID, rq ClientRequest, req *kmsg.ConsumerGroupHeartbeatRequest) {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	err := s.validateConsumerHeartbeat(req)
	switch {
	case err != nil:
	case req.MemberEpoch == epochLeaves || req.MemberEpoch == epochLeavesFor:
		err = s.handleConsumerLeave(req, resp)
	default:
		if err = s.handleConsumerJoinOrHeartbeat(rq, req, resp); err != nil && req.MemberEpoch == epochJoins {
			s.releaseMembersAfterFailedUpgrade(s.groups[req.Group])
		}
	}
	if err != nil {
		*resp = kmsg.ConsumerGroupHeartbeatResponse{Version: req.Version, ErrorCode: err.Code, ErrorMessage: &err.Message}
	}
	s.queueReply(t, resp)
}

// validateConsumerHeartbeat runs the checks of a ConsumerGroupHeartbeat request that do not depend on the
// group's state.
func (s *Shard) validateConsumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) *APIError {
	blank := func(v *string) bool { return v != nil && strings.TrimSpace(*v) == "" }
	needsID := req.Version >= beatMakesNoID || req.MemberEpoch > 0 || req.MemberEpoch == epochLeaves
	switch {
	case needsID && blank(&req.MemberID):
		return NewAPIError(kerr.InvalidRequest, "MemberId can't be empty.")
	case blank(&req.Group):
		return NewAPIError(kerr.InvalidRequest, "GroupId can't be empty.")
	case blank(req.InstanceID):
		return NewAPIError(kerr.InvalidRequest, "InstanceId can't be empty.")
	case blank(req.RackID):
		return NewAPIError(kerr.InvalidRequest, "RackId can't be empty.")
	case req.MemberEpoch < epochLeavesFor:
		return NewAPIError(kerr.InvalidRequest, "MemberEpoch is invalid.")
	case req.MemberEpoch == epochLeavesFor && req.InstanceID == nil:
		return NewAPIError(kerr.InvalidRequest, "InstanceId can't be null.")
	}
	if req.MemberEpoch == epochJoins {
		switch {
		case req.RebalanceTimeoutMillis == noRebalanceLimit:
			return NewAPIError(kerr.InvalidRequest, "RebalanceTimeoutMs must be provided in first request.")
		case req.Topics == nil || len(req.Topics) > 0:
			return NewAPIError(kerr.InvalidRequest, "TopicPartitions must be empty when (re-)joining.")
		case req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
			return NewAPIError(kerr.InvalidRequest, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
		}
	}
	if req.ServerAssignor != nil && !slices.Contains(s.cfg.Consumer.Assignors, *req.ServerAssignor) {
		return NewAPIError(kerr.UnsupportedAssignor, "ServerAssignor %s is not supported. Supported assignors: %s.",
			*req.ServerAssignor, strings.Join(s.cfg.Consumer.Assignors, ", "))
	}
	return nil
}

// handleConsumerJoinOrHeartbeat handles a ConsumerGroupHeartbeat that is not a request to leave: either a join
// or a regular heartbeat.
func (s *Shard) handleConsumerJoinOrHeartbeat(rq ClientRequest, req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) *APIError {
	if req.MemberID == "" {
		req.MemberID = s.newConsumerMemberID()
	}
	joins := req.MemberEpoch == epochJoins
	ch, err := s.startConsumerGroupUpdate(req.Group, joins)
	if err != nil {
		return err
	}
	if err := ch.checkGroupCapacity(req.MemberID, req.InstanceID); err != nil {
		return err
	}
	owned := ownedPartitionsFromHeartbeat(req.Topics)
	was, err := ch.getOrCreateMember(req, joins, owned)
	if err != nil {
		return err
	}
	m := *was
	m.updateFromHeartbeat(rq, req)
	if err := ch.updateMember(was, &m, rq); err != nil {
		return err
	}
	next, err := ch.reconcileMember(&m, owned)
	if err != nil {
		return err
	}
	if was.classic != nil { // The member has switched to the consumer protocol, in which it need not join or sync.
		ch.cancelRejoinTimer(timerKey{joinTimer, req.Group, m.id})
		ch.cancelTimer(timerKey{syncTimer, req.Group, m.id})
	}
	ch.queueRecordsRepliesAndTimers()
	s.setTimer(timerKey{sessionTimer, req.Group, m.id}, s.consumerSessionTimeout(req.Group))

	resp.MemberID, resp.MemberEpoch = &next.id, next.epoch
	resp.HeartbeatIntervalMillis = int32(s.consumerHeartbeatInterval(req.Group).Milliseconds())
	full := req.RebalanceTimeoutMillis != noRebalanceLimit && owned != nil &&
		(req.SubscribedTopicNames != nil || req.SubscribedTopicRegex != nil)
	if joins || full || !next.assigned.Equal(was.assigned) {
		resp.Assignment = toHeartbeatResponseAssignment(next.assigned)
	}
	return nil
}

// updateFromHeartbeat copies the member's metadata from a heartbeat request into m. Fields that the request
// omits keep their values.
func (m *consumerMember) updateFromHeartbeat(rq ClientRequest, req *kmsg.ConsumerGroupHeartbeatRequest) {
	if req.InstanceID != nil {
		m.instance = req.InstanceID
	}
	if req.RackID != nil {
		m.rack = req.RackID
	}
	if req.RebalanceTimeoutMillis != noRebalanceLimit {
		m.rebalanceMs = req.RebalanceTimeoutMillis
	}
	if req.ServerAssignor != nil {
		m.assignor = req.ServerAssignor
	}
	if req.SubscribedTopicNames != nil {
		m.topics = slices.Compact(slices.Sorted(slices.Values(req.SubscribedTopicNames)))
	}
	if req.SubscribedTopicRegex != nil {
		m.regex = *req.SubscribedTopicRegex
	}
	m.clientID, m.clientHost, m.classic = rq.ClientID, rq.ClientHost, nil
}

// getOrCreateMember looks up the member that sent a heartbeat, or creates it if it is joining for the
// first time.
func (ch *consumerGroupUpdate) getOrCreateMember(req *kmsg.ConsumerGroupHeartbeatRequest, joins bool, owned assign.PartitionSet) (*consumerMember, *APIError) {
	if req.InstanceID != nil {
		return ch.getOrCreateStaticMember(req, joins, owned)
	}
	m := ch.now.members[req.MemberID]
	switch {
	case m == nil && joins:
		return newConsumerMember(req.MemberID), nil
	case m == nil:
		return nil, NewAPIError(kerr.UnknownMemberID, "Member %s is not a member of group %s.", req.MemberID, req.Group)
	}
	return m, m.validateEpoch(req.MemberEpoch, owned)
}

// getOrCreateStaticMember looks up or creates the static member that sent a heartbeat. A rejoining member
// replaces the previous member with the same instance id, provided that the previous member
// has left.
func (ch *consumerGroupUpdate) getOrCreateStaticMember(req *kmsg.ConsumerGroupHeartbeatRequest, joins bool, owned assign.PartitionSet) (*consumerMember, *APIError) {
	instance := *req.InstanceID
	old := ch.now.staticMember(req.InstanceID)
	switch {
	case old == nil && joins:
		if m := ch.now.members[req.MemberID]; m != nil {
			return m, nil
		}
		return newConsumerMember(req.MemberID), nil
	case old == nil:
		return nil, NewAPIError(kerr.UnknownMemberID, "Instance id %s is unknown.", instance)
	case joins && old.classic == nil && old.epoch != epochLeavesFor:
		return nil, NewAPIError(kerr.UnreleasedInstanceID,
			"Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.",
			req.MemberID, instance, old.id)
	case joins:
		return ch.replaceStaticMember(old, req.MemberID), nil
	case old.id != req.MemberID:
		return nil, NewAPIError(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.",
			req.MemberID, instance, old.id)
	}
	return old, old.validateEpoch(req.MemberEpoch, owned)
}

// validateEpoch returns an error if the member epoch in a heartbeat is invalid. The member's previous
// epoch is also accepted, because the member may have missed the response with its new epoch. In that
// case, every partition that the member reports as owned must still be assigned to it.
func (m *consumerMember) validateEpoch(epoch int32, owned assign.PartitionSet) *APIError {
	const told = "The consumer group member has a %s member epoch (%d) than the one known by the group coordinator (%d). " +
		"The member must abandon all its partitions and rejoin."
	switch {
	case epoch == epochJoins || epoch == m.epoch:
		return nil
	case epoch > m.epoch:
		return NewAPIError(kerr.FencedMemberEpoch, told, "greater", epoch, m.epoch)
	case epoch != m.previousEpoch || owned == nil || !owned.IsSubsetOf(m.assigned):
		return NewAPIError(kerr.FencedMemberEpoch, told, "smaller", epoch, m.epoch)
	}
	return nil
}

// handleConsumerLeave handles the heartbeat of a member that leaves the group, either permanently
// or, for a static member, temporarily.
func (s *Shard) handleConsumerLeave(req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) *APIError {
	g := s.groups[req.Group]
	switch {
	case g == nil:
		return NewAPIError(kerr.GroupIDNotFound, "Group %s not found.", req.Group)
	case g.consumers == nil:
		return NewAPIError(kerr.GroupIDNotFound, "Group %s is not a consumer group.", req.Group)
	}
	m := g.consumers.members[req.MemberID]
	if req.InstanceID != nil {
		m = g.consumers.staticMember(req.InstanceID)
		switch {
		case m == nil:
			return NewAPIError(kerr.UnknownMemberID, "Instance id %s is unknown.", *req.InstanceID)
		case m.id != req.MemberID:
			return NewAPIError(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.",
				req.MemberID, *req.InstanceID, m.id)
		}
	}
	if m == nil {
		return NewAPIError(kerr.UnknownMemberID, "Member %s is not a member of group %s.", req.MemberID, req.Group)
	}
	resp.MemberID, resp.MemberEpoch = &m.id, req.MemberEpoch
	if req.MemberEpoch == epochLeavesFor {
		// A static member is leaving temporarily. It keeps its partitions until it rejoins or its session
		// expires.
		away := *m
		away.epoch, away.revoking = epochLeavesFor, nil
		away.updateAssignmentEpochs(nil)
		s.queueRecords(currentAssignmentRecord(g.id, &away))
		return nil
	}
	s.cfg.Logger.Info("member left", slog.String("group", g.id), slog.String("member", m.id))
	s.fenceMembers(g, ReasonLeft, m)
	return nil
}

// fenceMembers removes members from a consumer group and releases their partitions.
func (s *Shard) fenceMembers(g *group, reason string, members ...*consumerMember) {
	for _, m := range members {
		s.reportRebalance(m.asCause(g.id, activity.MemberRemoved, reason))
	}
	ch := s.newConsumerGroupUpdate(g)
	if ch.shouldDowngradeToClassic(0, members...) {
		ch.downgradeToClassic("the last member of the consumer protocol is gone", members...)
		return
	}
	ch.removeMembers(members...)
	ch.queueRecordsRepliesAndTimers()
}

// handleConsumerTimer handles an expired timeout in a consumer group, such as a member's session
// timeout or revocation timeout.
func (s *Shard) handleConsumerTimer(g *group, k timerKey) {
	switch k.kind {
	case sessionTimer:
		s.onConsumerSessionTimeout(g, k.member)
	case revokeTimer:
		s.onRevocationTimeout(g, k.member)
	case joinTimer, syncTimer:
		s.onJoinOrSyncTimeout(g, k.member)
	}
	if undo := s.undo; undo != nil {
		s.undo = func(code int16, err error) {
			undo(code, err)
			s.setTimer(k, fenceRetry)
		}
	}
}

// fenceRetry is how long the coordinator waits before it tries again to remove (fence) a member that
// timed out. It retries if the records of the removal could not be appended to the log.
const fenceRetry = 500 * time.Millisecond

// onConsumerSessionTimeout runs when a member has sent nothing for its session timeout.
func (s *Shard) onConsumerSessionTimeout(g *group, id string) {
	if m := g.consumers.members[id]; m != nil {
		s.cfg.Logger.Info("member's session expired", slog.String("group", g.id), slog.String("member", id))
		s.fenceMembers(g, ReasonExpired, m)
	}
}

// onRevocationTimeout fences a member that has not revoked its partitions within the rebalance
// timeout.
func (s *Shard) onRevocationTimeout(g *group, id string) {
	if m := g.consumers.members[id]; m != nil && m.state == unrevoked {
		s.cfg.Logger.Info("member did not revoke its partitions in time", slog.String("group", g.id),
			slog.String("member", id), slog.Int("epoch", int(m.epoch)))
		s.fenceMembers(g, ReasonNotRevoked, m)
	}
}

// onJoinOrSyncTimeout fences a classic member of a consumer group that did not send JoinGroup or
// SyncGroup in time.
func (s *Shard) onJoinOrSyncTimeout(g *group, id string) {
	delete(g.memory.toldToJoin, id)
	if m := g.consumers.members[id]; m != nil {
		s.cfg.Logger.Info("member did not join or sync in time", slog.String("group", g.id), slog.String("member", id))
		s.fenceMembers(g, reasonLate, m)
	}
}

// restartConsumerTimers restarts the timers of all members of a consumer group after the shard was
// loaded from the log.
func (s *Shard) restartConsumerTimers(g *group) {
	for _, id := range sortedKeys(g.consumers.members) {
		m := g.consumers.members[id]
		s.setTimer(timerKey{sessionTimer, g.id, id}, s.memberSessionTimeout(g, m))
		if m.state == unrevoked && m.classic == nil {
			s.setTimer(timerKey{revokeTimer, g.id, id}, millisToDuration(m.rebalanceMs))
		}
	}
}

// memberSessionTimeout returns a member's session timeout.
func (s *Shard) memberSessionTimeout(g *group, m *consumerMember) time.Duration {
	if m.classic != nil {
		return millisToDuration(m.classic.sessionMs)
	}
	return s.consumerSessionTimeout(g.id)
}

// Names of the configs that can be overridden per group.
const (
	settingSession  = "consumer.session.timeout.ms"
	settingInterval = "consumer.heartbeat.interval.ms"

	settingAssignmentInterval = "consumer.assignment.interval.ms"
)

func (s *Shard) consumerSessionTimeout(group string) time.Duration {
	return s.groupConfigDuration(group, settingSession, s.cfg.Consumer.Session)
}

func (s *Shard) consumerHeartbeatInterval(group string) time.Duration {
	return s.groupConfigDuration(group, settingInterval, s.cfg.Consumer.HeartbeatInterval)
}

// groupConfigDuration reads a per-group config in milliseconds and returns it as a duration. It
// returns the given default if the group does not override the config.
func (s *Shard) groupConfigDuration(group, name string, unset time.Duration) time.Duration {
	if ms, err := strconv.ParseInt(s.cluster.GroupConfig(group)[name], 10, 32); err == nil {
		return millisToDuration(int32(ms))
	}
	return unset
}

// ownedPartitionsFromHeartbeat converts the list of owned partitions in a heartbeat. It returns nil if the
// list is null.
func ownedPartitionsFromHeartbeat(list []kmsg.ConsumerGroupHeartbeatRequestTopic) assign.PartitionSet {
	if list == nil {
		return nil
	}
	p := make(assign.PartitionSet)
	for _, t := range list {
		for _, n := range t.Partitions {
			p.Add(t.TopicID, n)
		}
	}
	return p
}

func toHeartbeatResponseAssignment(p assign.PartitionSet) *kmsg.ConsumerGroupHeartbeatResponseAssignment {
	a := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
	for _, topic := range p.Topics() {
		a.Topics = append(a.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: topic, Partitions: p[topic]})
	}
	return &a
}

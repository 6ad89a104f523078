package sharegroup

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// Special member epochs in a heartbeat.
const (
	epochJoins  = 0
	epochLeaves = -1
)

// handleHeartbeat handles ShareGroupHeartbeat (76), version 1.
func (gs *Manager) handleHeartbeat(c group.PluginContext, rq group.ClientRequest, req *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	if rejection := validateHeartbeatFields(req); rejection != nil {
		return rejection
	}
	g := gs.groups[req.GroupID]
	switch {
	case g != nil:
	case c.HasGroup(req.GroupID) || req.MemberEpoch == epochLeaves:
		return rejectHeartbeat(kerr.GroupIDNotFound, "%s", groupNotFoundMessage(c, req.GroupID))
	case req.MemberEpoch != epochJoins:
		return rejectHeartbeat(kerr.GroupIDNotFound, "Share group %s not found.", req.GroupID)
	default:
		if err := c.AdmitGroup(req.GroupID); err != nil {
			return &kmsg.ShareGroupHeartbeatResponse{ErrorCode: err.Code, ErrorMessage: &err.Message}
		}
		g = gs.createGroup(c, req.GroupID)
	}
	if rejection := gs.validateMember(g, req); rejection != nil {
		return rejection
	}
	resp := &kmsg.ShareGroupHeartbeatResponse{MemberID: &req.MemberID, MemberEpoch: epochLeaves}
	if req.MemberEpoch == epochLeaves {
		c.Logger().Info("member left", slog.String("group", g.id), slog.String("member", req.MemberID))
		g.removeMember(c, req.MemberID, group.ReasonLeft)
		return resp
	}
	m := gs.updateMember(c, g, rq, req)
	gs.resetSessionTimer(c, g.id, req.MemberID)
	resp.MemberEpoch = m.epoch
	resp.HeartbeatIntervalMillis = int32(gs.cfg.GroupSetting(g.id, settingHeartbeatInterval).Milliseconds())
	if req.SubscribedTopicNames != nil || !m.assigned.Equal(g.members[req.MemberID].assigned) {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for _, topic := range m.assigned.Topics() {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: topic, Partitions: m.assigned[topic]})
		}
	}
	return resp
}

// rejectHeartbeat returns an error response. Callers use the same message texts as Apache Kafka,
// because clients show these texts to users.
func rejectHeartbeat(err *kerr.Error, format string, args ...any) *kmsg.ShareGroupHeartbeatResponse {
	return &kmsg.ShareGroupHeartbeatResponse{ErrorCode: err.Code, ErrorMessage: new(fmt.Sprintf(format, args...))}
}

// validateHeartbeatFields runs the checks that do not depend on the group's state. It returns an
// error response, or nil if the request is valid.
func validateHeartbeatFields(req *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	switch {
	case strings.TrimSpace(req.MemberID) == "":
		return rejectHeartbeat(kerr.InvalidRequest, "MemberId can't be empty.")
	case strings.TrimSpace(req.GroupID) == "":
		return rejectHeartbeat(kerr.InvalidRequest, "GroupId can't be empty.")
	case req.RackID != nil && strings.TrimSpace(*req.RackID) == "":
		return rejectHeartbeat(kerr.InvalidRequest, "RackId can't be empty.")
	case req.MemberEpoch == epochJoins && len(req.SubscribedTopicNames) == 0:
		return rejectHeartbeat(kerr.InvalidRequest, "SubscribedTopicNames must be set in first request.")
	case req.MemberEpoch < epochLeaves:
		return rejectHeartbeat(kerr.InvalidRequest, "MemberEpoch is invalid.")
	}
	return nil
}

// validateMember returns an error response if the group does not accept the member id or epoch. It
// accepts the previous epoch, because the member may have missed a response.
func (gs *Manager) validateMember(g *shareGroup, req *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	const fenced = "The share group member has a %s member epoch (%d) than the one known by the group coordinator (%d)%s. " +
		"The member must abandon all its partitions and rejoin."
	m, known := g.members[req.MemberID]
	switch epoch := req.MemberEpoch; {
	case !known && epoch != epochLeaves && len(g.members) >= gs.cfg.MaxSize:
		return rejectHeartbeat(kerr.GroupMaxSizeReached, "The share group has reached its maximum capacity of %d members.", gs.cfg.MaxSize)
	case !known && epoch != epochJoins:
		return rejectHeartbeat(kerr.UnknownMemberID, "Member %s is not a member of group %s.", req.MemberID, g.id)
	case epoch == epochJoins || epoch == epochLeaves || epoch == m.epoch || epoch == m.previousEpoch:
		return nil
	case epoch > m.epoch:
		return rejectHeartbeat(kerr.FencedMemberEpoch, fenced, "greater", epoch, m.epoch, "")
	default:
		return rejectHeartbeat(kerr.FencedMemberEpoch, fenced, "smaller", epoch, m.epoch,
			fmt.Sprintf(", and it does not match the previous member epoch (%d)", m.previousEpoch))
	}
}

// updateMember applies a heartbeat to its member. It writes the changes to the coordinator's log,
// and returns the updated member.
func (gs *Manager) updateMember(c group.PluginContext, g *shareGroup, rq group.ClientRequest, req *kmsg.ShareGroupHeartbeatRequest) member {
	id, old := req.MemberID, g.members[req.MemberID]
	m := old
	m.clientID, m.clientHost = rq.ClientID, rq.ClientHost
	if req.RackID != nil {
		m.rack = req.RackID
	}
	if req.SubscribedTopicNames != nil {
		m.topics = slices.Compact(slices.Sorted(slices.Values(req.SubscribedTopicNames)))
	}
	if record := encodeMemberRecord(g.id, id, m); !bytes.Equal(record.Value, encodeMemberRecord(g.id, id, old).Value) {
		c.QueueRecords(record)
	}
	next, newSubscription := g, !slices.Equal(m.topics, old.topics)
	if version := c.ClusterMetadata().Version(); newSubscription || g.settledMetadataVersion != version {
		next = g.cloneForUpdate()
		next.members[id] = m
		if gs.updateEpochAndAssignment(c, next, newSubscription) {
			g.settledMetadataVersion = version
		}
		switch _, isKnown := g.members[id]; {
		case !isKnown:
			c.ReportRebalance(m.asCause(g.id, id, activity.MemberJoined, group.ReasonJoined))
		case newSubscription:
			c.ReportRebalance(m.asCause(g.id, id, activity.GroupChanged, group.ReasonSubscription))
		case next.epoch != g.epoch:
			c.ReportRebalance(group.Cause{Group: g.id, Kind: activity.GroupChanged, Reason: group.ReasonTopics})
		}
	}
	if m.epoch != next.assignmentEpoch {
		m.epoch, m.previousEpoch = next.assignmentEpoch, m.epoch
	} else if next.epoch == g.epoch {
		return m
	}
	// Assign only topics that the member still subscribes to. The target assignment may be outdated,
	// because it is computed at most once per assignment interval.
	m.assigned = assign.PartitionSet{}
	for _, topic := range findExistingTopics(c, m.topics) {
		if partitions := next.target[id][topic.ID]; partitions != nil {
			m.assigned[topic.ID] = partitions
		}
	}
	if m.epoch != old.epoch || !m.assigned.Equal(old.assigned) {
		c.QueueRecords(encodeCurrentAssignmentRecord(g.id, id, m))
	}
	return m
}

// findExistingTopics returns those of the named topics that exist.
func findExistingTopics(c group.PluginContext, names []string) (topics []group.Topic) {
	for _, name := range names {
		if topic, ok := c.ClusterMetadata().Topic(name); ok {
			topics = append(topics, topic)
		}
	}
	return topics
}

// updateEpochAndAssignment updates the epoch and the target assignment in a working copy of the group, and
// starts to initialize the share state of new partitions. It returns true if the assignment was
// already current and all partitions are initialized.
func (gs *Manager) updateEpochAndAssignment(c group.PluginContext, draft *shareGroup, newSubscription bool) (settled bool) {
	names := draft.subscribedTopicNames()
	topics, hash := findExistingTopics(c, names), c.TopicMetadataHash(names)
	startOffsets, isRetry := draft.findPartitionsToInitialize(topics, c.Now())
	if newSubscription || isRetry || hash != draft.topicsHash || draft.hasUnassignedPartitions(topics) {
		draft.epoch++
		c.QueueRecords(encodeGroupEpochRecord(draft.id, draft.epoch, hash))
	}
	needsAssignment := draft.assignmentEpoch < draft.epoch
	sinceAssignment := c.Now().Sub(time.UnixMilli(draft.assignedAtMs)).Abs() // The clock may have gone back.
	if needsAssignment && sinceAssignment >= gs.cfg.GroupSetting(draft.id, settingAssignmentInterval) {
		draft.computeTargetAssignment(c)
	}
	if len(startOffsets) > 0 && c.AdmitOffsets(draft.id) == nil { // Else a later heartbeat tries again.
		c.QueueMessage(gs.beginInitializeShareState(c, draft, startOffsets))
	}
	return !needsAssignment && !slices.ContainsFunc(topics, func(t group.Topic) bool {
		return len(draft.partitions[t.ID].initialized) < int(t.Partitions)
	})
}

// hasUnassignedPartitions reports whether the target assignment lacks partitions that were
// initialized after it was computed. It returns false if a new assignment is already due because the
// group epoch has increased.
func (g *shareGroup) hasUnassignedPartitions(subscribed []group.Topic) bool {
	return g.assignmentEpoch >= g.epoch && slices.ContainsFunc(subscribed, func(topic group.Topic) bool {
		var assigned []int32
		for _, target := range g.target {
			assigned = append(assigned, target[topic.ID]...)
		}
		return !slices.Equal(sortedUnion(assigned, nil), g.partitions[topic.ID].initialized)
	})
}

// computeTargetAssignment computes the target assignment for the current group epoch and writes its
// records. It modifies g, so g must be a working copy of the group.
func (g *shareGroup) computeTargetAssignment(c group.PluginContext) {
	var input assign.Group
	for _, id := range g.sortedMemberIDs() {
		m := assign.Member{ID: id, Assigned: g.target[id]}
		for _, topic := range findExistingTopics(c, g.members[id].topics) {
			m.Topics = append(m.Topics, topic.ID)
		}
		input.Members = append(input.Members, m)
	}
	g.target, g.assignmentEpoch = assign.SimpleAssignor(input, g.partitions.initializedPartitions()), g.epoch
	for _, m := range input.Members {
		if m.Assigned == nil || !m.Assigned.Equal(g.target[m.ID]) {
			c.QueueRecords(encodeTargetAssignmentRecord(g.id, m.ID, g.target[m.ID]))
		}
	}
	c.QueueRecords(encodeAssignmentEpochRecord(g.id, g.epoch, c.Now().UnixMilli()))
	c.Logger().Info("group has a new target assignment", slog.String("group", g.id), slog.Int("epoch", int(g.epoch)),
		slog.String("assignor", assign.SimpleName), slog.Int("members", len(g.members)))
}

// removeMember removes a member. The next heartbeat of another member computes a new assignment.
func (g *shareGroup) removeMember(c group.PluginContext, id, reason string) {
	c.ReportRebalance(g.members[id].asCause(g.id, id, activity.MemberRemoved, reason))
	draft := g.cloneForUpdate()
	delete(draft.members, id)
	c.QueueRecords(memberTombstones(g.id, id)...)
	c.QueueRecords(encodeGroupEpochRecord(g.id, g.epoch+1, c.TopicMetadataHash(draft.subscribedTopicNames())))
	if draft.IsEmpty() {
		c.QueueRecords(encodeAssignmentEpochRecord(g.id, g.epoch+1, 0))
	}
	c.CancelTimer(sessionTimerKey{g.id, id})
}

// asCause describes the member with the given id as the cause of a rebalance.
func (m member) asCause(groupID, id string, kind activity.Kind, reason string) group.Cause {
	return group.Cause{Group: groupID, Kind: kind, Reason: reason, Member: id, ClientID: m.clientID, ClientHost: m.clientHost}
}

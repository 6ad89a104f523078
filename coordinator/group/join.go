package group

import (
	"bytes"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// JoinGroup versions in which the coordinator's behavior changes. The other versions only change
// the encoding or add fields with defaults.
const (
	joinNeedsMemberID     = 4 // KIP-394: a new member gets an id and must rejoin with it.
	joinSkipsAssignment   = 9 // KIP-814: a static leader can be told not to assign partitions.
	joinRebalanceTimeout  = 1 // Adds the rebalance timeout; version 0 uses the session timeout.
	joinLeaveCauseVersion = 8 // KIP-800: the client gives a reason.
)

// handleJoinGroup handles JoinGroup (11), versions 0 to 9.
func (s *Shard) handleJoinGroup(t coordinator.RequestID, rq ClientRequest, req *kmsg.JoinGroupRequest) {
	session := millisToDuration(req.SessionTimeoutMillis)
	switch {
	case req.Group == "":
		s.queueReply(t, joinErrorResponse(req, req.MemberID, kerr.InvalidGroupID.Code))
		return
	case session < s.cfg.MinSession || session > s.cfg.MaxSession:
		s.queueReply(t, joinErrorResponse(req, req.MemberID, kerr.InvalidSessionTimeout.Code))
		return
	}
	if req.Version < joinRebalanceTimeout {
		req.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	}
	for i := range req.Protocols {
		req.Protocols[i].Metadata = bytes.Clone(req.Protocols[i].Metadata) // Copy, because the bytes may point into the request buffer.
	}
	g := s.groups[req.Group]
	if g != nil && g.consumers != nil && !g.isEmpty() {
		s.handleClassicJoinInConsumerGroup(t, rq, req, g)
		return
	}
	if g != nil && g.typed != nil && (!g.isEmpty() || !g.supportsOffsetCommits()) {
		s.queueReply(t, joinErrorResponse(req, "", kerr.InconsistentGroupProtocol.Code))
		return
	}
	isNew := g == nil || !g.isClassic()
	if isNew && req.MemberID != "" {
		s.queueReply(t, joinErrorResponse(req, req.MemberID, kerr.UnknownMemberID.Code))
		return
	}
	if err := s.admitGroup(req.Group); err != nil {
		s.queueReply(t, joinErrorResponse(req, "", err.Code))
		return
	}
	s.markChanged(req.Group)
	undo := func() { s.removeGroup(g) }
	if g == nil {
		g = s.addGroup(newGroup(req.Group, s.nowMs()))
	} else if isNew { // An empty group of another type becomes a classic group.
		s.queueRecords(g.tombstones()...)
		undo = func() {
			g.classicGroup = classicGroup{sinceMs: s.nowMs()}
			s.markChanged(g.id)
		}
	}
	switch {
	case !s.hasCapacityForMember(g, req.MemberID), !g.hasMemoryFor(rq.ClientID, req):
		s.queueReply(t, joinErrorResponse(req, "", kerr.GroupMaxSizeReached.Code))
		s.removeMemberRejectedAtMaxSize(g, req.MemberID)
	case !g.supportsProtocols(req.ProtocolType, req.Protocols):
		s.queueReply(t, joinErrorResponse(req, req.MemberID, kerr.InconsistentGroupProtocol.Code))
	case req.MemberID == "":
		s.joinNewMember(t, rq, req, g)
	default:
		s.joinExistingMember(t, rq, req, g)
	}
	if isNew {
		// The group must be in the log before a client gets a response.
		s.queueRecords(g.emptyGroupRecord())
		s.undo = func(int16, error) { undo() }
	}
}

// hasCapacityForMember reports whether the group's size limit allows the given member to join or
// rejoin.
func (s *Shard) hasCapacityForMember(g *group, id string) bool {
	m := g.byID[id]
	switch g.state {
	case empty:
		return true
	case preparing:
		// During a rebalance, members are admitted in the order in which they join. If MaxSize
		// was lowered, the members that rejoin last are removed.
		return m != nil && m.join.isWaiting() || g.joining < s.cfg.MaxSize
	}
	return m != nil || len(g.members) < s.cfg.MaxSize
}

// removeMemberRejectedAtMaxSize removes a member that was rejected because the group is full. As in Kafka, that does
// not complete a rebalance: the other members wait for the next request or for the rebalance timeout.
func (s *Shard) removeMemberRejectedAtMaxSize(g *group, id string) {
	if g.hasMember(id) || g.isPendingMember(id) {
		g.removeMember(id)
		s.cancelTimer(timerKey{sessionTimer, g.id, id})
	}
}

// joinNewMember handles a JoinGroup request that has no member id.
func (s *Shard) joinNewMember(t coordinator.RequestID, rq ClientRequest, req *kmsg.JoinGroupRequest, g *group) {
	if req.InstanceID != nil {
		id := s.newMemberID(*req.InstanceID)
		if old, ok := g.statics[*req.InstanceID]; ok {
			s.replaceStaticMember(t, req, g, g.byID[old], id)
		} else {
			s.addMemberAndRebalance(t, rq, req, g, id)
		}
		return
	}
	id := s.newMemberID(rq.ClientID)
	if req.Version < joinNeedsMemberID {
		s.addMemberAndRebalance(t, rq, req, g, id)
		return
	}
	if g.pendingJoin == nil {
		g.pendingJoin = make(map[string]struct{})
	}
	g.pendingJoin[id] = struct{}{}
	s.setTimer(timerKey{sessionTimer, g.id, id}, millisToDuration(req.SessionTimeoutMillis))
	s.queueReply(t, joinErrorResponse(req, id, kerr.MemberIDRequired.Code))
}

// joinExistingMember handles a JoinGroup request that has a member id.
func (s *Shard) joinExistingMember(t coordinator.RequestID, rq ClientRequest, req *kmsg.JoinGroupRequest, g *group) {
	if g.isPendingMember(req.MemberID) {
		if req.InstanceID != nil { // Only dynamic members get a pending member id. Kafka has no error code for this case.
			s.queueReply(t, joinErrorResponse(req, "", kerr.UnknownServerError.Code))
			return
		}
		s.addMemberAndRebalance(t, rq, req, g, req.MemberID)
		return
	}
	if code := g.validateMember(req.MemberID, req.InstanceID); code != 0 {
		s.queueReply(t, joinErrorResponse(req, req.MemberID, code))
		return
	}
	m := g.byID[req.MemberID]
	same := equalProtocols(m.protocols, req.Protocols)
	switch {
	case g.state == preparing:
		s.updateMemberAndRebalance(t, req, g, m, "a member joins")
	case g.state == completing && same, g.state == stable && same && g.leader != m.id:
		// The client may not have received the last response, so send it again.
		s.queueReply(t, s.newJoinGroupResponse(g, m, req.Version))
	case g.state == stable && g.leader == m.id:
		// Start a rebalance, because the group leader may have noticed a change that the members'
		// metadata does not show, such as new partitions.
		s.updateMemberAndRebalance(t, req, g, m, "the leader joined again")
	default:
		s.updateMemberAndRebalance(t, req, g, m, "a member's metadata changed")
	}
}

// validateMember returns an error code if the member is unknown, or if its instance id now belongs
// to a different member id.
func (g *classicGroup) validateMember(id string, instance *string) (code int16) {
	if instance != nil {
		holder, ok := g.statics[*instance]
		switch {
		case !ok:
			return kerr.UnknownMemberID.Code
		case holder != id:
			return kerr.FencedInstanceID.Code
		}
	}
	if !g.hasMember(id) {
		return kerr.UnknownMemberID.Code
	}
	return 0
}

// addMemberAndRebalance adds a new member and starts a rebalance.
func (s *Shard) addMemberAndRebalance(t coordinator.RequestID, rq ClientRequest, req *kmsg.JoinGroupRequest, g *group, id string) {
	m := &classicGroupMember{
		id:          id,
		instance:    req.InstanceID,
		clientID:    rq.ClientID,
		clientHost:  rq.ClientHost,
		rebalanceMs: req.RebalanceTimeoutMillis,
		sessionMs:   req.SessionTimeoutMillis,
		protocols:   req.Protocols,
		assignment:  []byte{},
		join:        waitingJoinOrSync{t, req.Version},
		isNew:       true,
	}
	if g.state == preparing && g.previous == empty {
		g.initial.grew = true
	}
	g.addMember(m, req.ProtocolType)
	s.setTimer(timerKey{sessionTimer, g.id, id}, s.cfg.NewMemberJoinTimeout)
	reason := ReasonJoined + formatJoinOrLeaveReason(req.Version, joinLeaveCauseVersion, req.Reason)
	s.reportRebalance(m.asCause(g.id, activity.MemberJoined, reason))
	s.startRebalanceOrCompleteJoin(g, reason)
}

// updateMemberAndRebalance updates a member that joins again and starts a rebalance.
func (s *Shard) updateMemberAndRebalance(t coordinator.RequestID, req *kmsg.JoinGroupRequest, g *group, m *classicGroupMember, reason string) {
	g.updateMember(m, req.Protocols, req.RebalanceTimeoutMillis, req.SessionTimeoutMillis)
	s.storeWaitingJoin(g, m, waitingJoinOrSync{t, req.Version})
	s.rebalanceAfterChange(g, m, reason+formatJoinOrLeaveReason(req.Version, joinLeaveCauseVersion, req.Reason))
}

// storeWaitingJoin stores w as the member's waiting JoinGroup request. If an earlier JoinGroup
// request of the member is still waiting, the client has abandoned that request. storeWaitingJoin
// answers it with REBALANCE_IN_PROGRESS, whereas Kafka never answers it.
func (s *Shard) storeWaitingJoin(g *group, m *classicGroupMember, w waitingJoinOrSync) {
	if before := g.storeWaitingJoin(m, w); before.isWaiting() {
		s.queueReply(before.ticket, joinErrorResponseForVersion(before.version, m.id, kerr.RebalanceInProgress.Code))
	}
}

// replaceStaticMember gives a new member id to a static member that rejoins without its old id, for
// example after a restart. Requests with the old id then fail with FENCED_INSTANCE_ID.
func (s *Shard) replaceStaticMember(t coordinator.RequestID, req *kmsg.JoinGroupRequest, g *group, m *classicGroupMember, id string) {
	oldID, oldLeader := m.id, g.leader
	old := *m
	s.failWaitingJoin(g, m, oldID, kerr.FencedInstanceID.Code)
	s.failWaitingSync(m, kerr.FencedInstanceID.Code)
	g.changeMemberID(m, id)
	m.isNew = false
	s.cancelTimer(timerKey{sessionTimer, g.id, oldID})
	g.updateMember(m, req.Protocols, req.RebalanceTimeoutMillis, req.SessionTimeoutMillis)
	s.resetSessionTimer(g, m)
	s.cfg.Logger.Info("static member was replaced", slog.String("group", g.id),
		slog.String("instance", *req.InstanceID), slog.String("member", id), slog.String("fenced", oldID))

	switch {
	case g.state == stable && *g.protocol == g.electProtocol():
		s.persistNewStaticMemberID(t, req, g, m, old, oldLeader)
		return
	case g.state == stable:
		s.storeWaitingJoin(g, m, waitingJoinOrSync{t, req.Version})
		s.rebalanceAfterChange(g, m, "a static member changed the group's protocol")
	case g.state == completing:
		// Start a new rebalance, because the leader may be computing an assignment for the old
		// member id.
		s.storeWaitingJoin(g, m, waitingJoinOrSync{t, req.Version})
		s.rebalanceAfterChange(g, m, "a static member was replaced while the assignment was awaited")
	default:
		s.storeWaitingJoin(g, m, waitingJoinOrSync{t, req.Version})
		s.completeJoinIfAllJoined(g)
	}
}

// persistNewStaticMemberID finishes replacing a static member when no rebalance is needed. It writes
// the new member id to the log, because otherwise a failover would restore the old id.
func (s *Shard) persistNewStaticMemberID(t coordinator.RequestID, req *kmsg.JoinGroupRequest, g *group, m *classicGroupMember, old classicGroupMember, oldLeader string) {
	resp := s.newJoinGroupResponse(g, m, req.Version)
	if leads := g.leader == m.id; req.Version >= joinSkipsAssignment {
		resp.SkipAssignment = leads
	} else {
		// This JoinGroup version has no SkipAssignment field, so report the leader id from before the
		// replacement. If the member saw its own new id as the leader id, it would compute and send a
		// new assignment.
		resp.LeaderID, resp.Members = oldLeader, nil
	}
	s.queueRecords(g.metadataRecord())
	s.queueReply(t, resp)
	s.undo = func(code int16, _ error) {
		s.cancelTimer(timerKey{sessionTimer, g.id, m.id})
		g.changeMemberID(m, old.id)
		g.updateMember(m, old.protocols, old.rebalanceMs, old.sessionMs)
		s.resetSessionTimer(g, m)
		failed := s.newJoinGroupResponse(g, m, req.Version)
		failed.ErrorCode, failed.MemberID, failed.LeaderID, failed.Members = code, "", oldLeader, nil
		s.queueReply(t, failed)
	}
}

// newJoinGroupResponse returns a member's JoinGroup response for the current generation. Only the
// leader gets the list of members.
func (s *Shard) newJoinGroupResponse(g *group, m *classicGroupMember, version int16) *kmsg.JoinGroupResponse {
	resp := joinErrorResponseForVersion(version, m.id, 0)
	resp.Generation = g.generation
	resp.ProtocolType = new(g.protocolType)
	resp.Protocol = g.protocol
	resp.LeaderID = g.leader
	if g.leader == m.id {
		for _, x := range g.members {
			resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{
				MemberID:         x.id,
				InstanceID:       x.instance,
				ProtocolMetadata: g.memberProtocolMetadata(x),
			})
		}
	}
	return resp
}

// failWaitingJoin answers the member's waiting JoinGroup request, if there is one, with an error.
func (s *Shard) failWaitingJoin(g *group, m *classicGroupMember, id string, code int16) {
	if w := g.takeWaitingJoin(m); w.isWaiting() {
		s.queueReply(w.ticket, joinErrorResponseForVersion(w.version, id, code))
	}
}

func joinErrorResponse(req *kmsg.JoinGroupRequest, id string, code int16) *kmsg.JoinGroupResponse {
	return joinErrorResponseForVersion(req.Version, id, code)
}

func joinErrorResponseForVersion(version int16, id string, code int16) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.Version, resp.MemberID, resp.ErrorCode = version, id, code
	return resp
}

// formatJoinOrLeaveReason formats the reason that a client gave for joining or leaving (KIP-800) for use
// in a log message.
func formatJoinOrLeaveReason(version, since int16, reason *string) string {
	if version < since || reason == nil || *reason == "" {
		return ""
	}
	const most = 255 // Kafka's clients have the same limit.
	r := []rune(*reason)
	return "; client: " + string(r[:min(len(r), most)])
}

// memberIDs returns the members' ids for a log line.
func memberIDs(members []*classicGroupMember) []string {
	ids := make([]string, 0, len(members))
	for _, m := range members {
		ids = append(ids, m.id)
	}
	return slices.Clip(ids)
}

package group

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// syncNamesProtocol is the first SyncGroup version in which the request must include the
// protocol type and name (KIP-559).
const syncNamesProtocol = 5

// handleSyncGroup handles SyncGroup (14), versions 0 to 5. The leader sends the assignment, and
// every member gets its part.
func (s *Shard) handleSyncGroup(t coordinator.RequestID, req *kmsg.SyncGroupRequest) {
	w := waitingJoinOrSync{t, req.Version}
	g := s.groups[req.Group]
	switch {
	case req.Version >= syncNamesProtocol && (req.ProtocolType == nil || req.Protocol == nil):
		s.queueReply(t, syncErrorResponse(w, kerr.InconsistentGroupProtocol.Code))
		return
	case req.Group == "":
		s.queueReply(t, syncErrorResponse(w, kerr.InvalidGroupID.Code))
		return
	case g == nil || g.consumers == nil && g.state == empty:
		s.queueReply(t, syncErrorResponse(w, kerr.UnknownMemberID.Code))
		return
	}
	if g.consumers != nil {
		s.handleClassicSyncInConsumerGroup(t, req, g)
		return
	}
	if code := g.validateSync(req); code != 0 {
		s.queueReply(t, syncErrorResponse(w, code))
		return
	}
	m := g.byID[req.MemberID]
	switch g.state {
	case preparing:
		s.queueReply(t, syncErrorResponse(w, kerr.RebalanceInProgress.Code))
	case completing:
		// If an earlier SyncGroup request of this member is still waiting, fail it, because
		// the client has abandoned it.
		s.failWaitingSync(m, kerr.RebalanceInProgress.Code)
		m.sync = w
		delete(g.pendingSync, m.id)
		if g.leader == m.id {
			s.storeSyncGroupAssignment(g, req)
		}
	case stable:
		delete(g.pendingSync, m.id)
		s.queueReply(t, syncResponse(g, m, w))
	}
}

func (g *classicGroup) validateSync(req *kmsg.SyncGroupRequest) int16 {
	if code := g.validateMember(req.MemberID, req.InstanceID); code != 0 {
		return code
	}
	differs := func(asked, is *string) bool { return asked != nil && is != nil && *asked != *is }
	switch {
	case req.Generation != g.generation:
		return kerr.IllegalGeneration.Code
	case differs(req.ProtocolType, &g.protocolType), differs(req.Protocol, g.protocol):
		return kerr.InconsistentGroupProtocol.Code
	}
	return 0
}

// storeSyncGroupAssignment stores the assignment that the group leader sent. The SyncGroup responses are sent
// only after the assignment's record is committed. If the log refuses the record, all members
// have to rejoin.
func (s *Shard) storeSyncGroupAssignment(g *group, req *kmsg.SyncGroupRequest) {
	parts := make(map[string][]byte, len(req.GroupAssignment))
	for _, a := range req.GroupAssignment {
		parts[a.MemberID] = a.MemberAssignment
	}
	for _, m := range g.members {
		// A member that the leader omitted gets an empty assignment. Copy the bytes, because they may
		// point into the request's network buffer.
		m.assignment = append([]byte{}, parts[m.id]...)
	}
	waiting := make(map[*classicGroupMember]waitingJoinOrSync, len(g.members))
	for _, m := range g.members {
		if m.sync.isWaiting() {
			waiting[m] = m.sync
			s.queueReply(m.sync.ticket, syncResponse(g, m, m.sync))
			m.sync = waitingJoinOrSync{}
			s.resetSessionTimer(g, m)
		}
	}
	record, since := g.metadataRecord(), g.sinceMs
	g.transitionTo(stable, s.nowMs())
	s.queueRecords(record)
	s.cfg.Logger.Info("group is stable", slog.String("group", g.id), slog.Int("generation", int(g.generation)),
		slog.Int("members", len(g.members)))
	s.undo = func(code int16, _ error) {
		g.state, g.previous, g.sinceMs = completing, preparing, since
		for m, w := range waiting {
			m.sync = w
		}
		s.clearAssignmentAndFailSyncs(g, code)
		s.rebalanceAfterChange(g, nil, "the assignment could not be written")
	}
}

// clearAssignmentAndFailSyncs clears the assignment and fails the waiting SyncGroup requests with the
// error code.
func (s *Shard) clearAssignmentAndFailSyncs(g *group, code int16) {
	for _, m := range g.members {
		m.assignment = []byte{}
		if m.sync.isWaiting() {
			s.failWaitingSync(m, code)
			s.resetSessionTimer(g, m)
		}
	}
}

// onSyncTimeout removes the members that did not send SyncGroup in time.
func (s *Shard) onSyncTimeout(g *group) {
	if g.state != completing && g.state != stable || len(g.pendingSync) == 0 {
		return
	}
	late := sortedKeys(g.pendingSync)
	for _, id := range late {
		s.reportRebalance(g.byID[id].asCause(g.id, activity.MemberRemoved, reasonLate))
		g.removeMember(id)
		s.cancelTimer(timerKey{sessionTimer, g.id, id})
	}
	s.prepareRebalance(g, "members did not sync in time")
}

// failWaitingSync fails the member's waiting SyncGroup request, if any, with the error code.
func (s *Shard) failWaitingSync(m *classicGroupMember, code int16) {
	if m.sync.isWaiting() {
		s.queueReply(m.sync.ticket, syncErrorResponse(m.sync, code))
		m.sync = waitingJoinOrSync{}
	}
}

// syncResponse returns the response with a member's assignment.
func syncResponse(g *group, m *classicGroupMember, w waitingJoinOrSync) *kmsg.SyncGroupResponse {
	resp := syncErrorResponse(w, 0)
	resp.ProtocolType, resp.Protocol = new(g.protocolType), g.protocol
	resp.MemberAssignment = m.assignment
	return resp
}

func syncErrorResponse(w waitingJoinOrSync, code int16) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.Version, resp.ErrorCode = w.version, code
	resp.MemberAssignment = []byte{} // The field cannot be null.
	return resp
}

package group

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

const (
	leaveBatchVersion  = 3 // From this version on, several members can leave at once.
	leaveReasonVersion = 5
)

// handleHeartbeat handles Heartbeat (12), versions 0 to 4.
func (s *Shard) handleHeartbeat(t coordinator.RequestID, req *kmsg.HeartbeatRequest) {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	g := s.groups[req.Group]
	switch {
	case req.Group == "":
		resp.ErrorCode = kerr.InvalidGroupID.Code
	case g == nil:
		resp.ErrorCode = kerr.UnknownMemberID.Code
	case g.consumers != nil:
		resp.ErrorCode = s.handleClassicHeartbeatInConsumerGroup(g, req)
	default:
		resp.ErrorCode = s.handleHeartbeatInClassicGroup(g, req)
	}
	s.queueReply(t, resp)
}

func (s *Shard) handleHeartbeatInClassicGroup(g *group, req *kmsg.HeartbeatRequest) int16 {
	if code := g.validateMember(req.MemberID, req.InstanceID); code != 0 {
		return code
	}
	if req.Generation != g.generation {
		return kerr.IllegalGeneration.Code
	}
	s.resetSessionTimer(g, g.byID[req.MemberID])
	if g.state == preparing {
		return kerr.RebalanceInProgress.Code
	}
	return 0
}

// handleLeaveGroup handles LeaveGroup (13), versions 0 to 5. Admin tools can remove a static member by
// its instance id, without giving the member id.
func (s *Shard) handleLeaveGroup(t coordinator.RequestID, req *kmsg.LeaveGroupRequest) {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	if req.Group == "" {
		resp.ErrorCode = kerr.InvalidGroupID.Code
		s.queueReply(t, resp)
		return
	}
	leaving := req.Members
	if req.Version < leaveBatchVersion {
		leaving = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	g := s.groups[req.Group]
	var codes []int16
	if g != nil && g.consumers != nil {
		codes = s.handleClassicLeaveInConsumerGroup(g, leaving, req.Version)
	}
	left := false
	for i, l := range leaving {
		code := kerr.UnknownMemberID.Code
		if codes != nil {
			code = codes[i]
		} else if g != nil {
			code = s.removeLeavingMember(g, l, req.Version)
		}
		left = left || code == 0
		if req.Version < leaveBatchVersion {
			resp.ErrorCode = code
			break
		}
		resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{
			MemberID: l.MemberID, InstanceID: l.InstanceID, ErrorCode: code,
		})
	}
	s.queueReply(t, resp)
	if !left || codes != nil {
		return
	}
	switch g.state {
	case stable, completing:
		s.startRebalanceOrCompleteJoin(g, ReasonLeft+formatJoinOrLeaveReason(req.Version, leaveReasonVersion, leaving[0].Reason))
	case preparing:
		s.completeJoinIfAllJoined(g)
	}
}

// removeLeavingMember removes one member that a LeaveGroup request lists. It returns the error code
// for that member.
func (s *Shard) removeLeavingMember(g *group, l kmsg.LeaveGroupRequestMember, version int16) int16 {
	id := l.MemberID
	switch {
	case id == "" && l.InstanceID == nil:
		return kerr.UnknownMemberID.Code
	case id == "":
		var ok bool
		if id, ok = g.statics[*l.InstanceID]; !ok {
			return kerr.UnknownMemberID.Code
		}
	case g.isPendingMember(id):
	default:
		if code := g.validateMember(id, l.InstanceID); code != 0 {
			return code
		}
	}
	if m := g.byID[id]; m != nil {
		s.reportRebalance(m.asCause(g.id, activity.MemberRemoved, ReasonLeft+formatJoinOrLeaveReason(version, leaveReasonVersion, l.Reason)))
		s.failWaitingJoin(g, m, "", kerr.UnknownMemberID.Code)
		s.failWaitingSync(m, kerr.UnknownMemberID.Code)
	}
	g.removeMember(id)
	s.cancelTimer(timerKey{sessionTimer, g.id, id})
	s.cfg.Logger.Info("member left", slog.String("group", g.id), slog.String("member", id))
	return 0
}

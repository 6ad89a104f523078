package group

import (
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/tagged/activity"
)

// startRebalanceOrCompleteJoin starts a rebalance after a member joined, left or changed. If a
// rebalance is already in its join phase and all members have joined, it completes that phase
// instead.
func (s *Shard) startRebalanceOrCompleteJoin(g *group, reason string) {
	if g.canStartRebalance() {
		s.prepareRebalance(g, reason)
	} else {
		s.completeJoinIfAllJoined(g)
	}
}

// prepareRebalance starts a rebalance, in which all members have to join again.
func (s *Shard) prepareRebalance(g *group, reason string) {
	if g.state == completing {
		s.clearAssignmentAndFailSyncs(g, kerr.RebalanceInProgress.Code)
	}
	g.pendingSync = nil
	s.cancelTimer(timerKey{kind: syncTimer, group: g.id})
	first := g.state == empty
	s.cfg.Logger.Info("group is rebalancing", slog.String("group", g.id), slog.String("from", g.state.String()),
		slog.Int("generation", int(g.generation)), slog.Int("members", len(g.members)), slog.String("reason", reason))
	g.transitionTo(preparing, s.nowMs())
	if !first {
		s.completeJoinPhaseOrWait(g)
		return
	}
	g.initial = initialRebalanceDelay{
		delay:     s.cfg.InitialRebalanceDelay,
		remaining: max(0, g.rebalanceTimeout()-s.cfg.InitialRebalanceDelay),
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.initial.delay)
}

// completeJoinPhaseOrWait completes the join phase of the rebalance if all members have joined.
// Otherwise it sets the join timer to the longest rebalance timeout of the members.
func (s *Shard) completeJoinPhaseOrWait(g *group) {
	if g.haveAllMembersJoined() {
		s.completeJoinPhase(g)
		return
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.rebalanceTimeout())
}

// completeJoinIfAllJoined completes the join phase of the rebalance if all members have joined. It
// does nothing in the first rebalance of an empty group, which always waits for more members.
func (s *Shard) completeJoinIfAllJoined(g *group) {
	if g.state == preparing && g.previous != empty && g.haveAllMembersJoined() {
		s.completeJoinPhase(g)
	}
}

// onJoinTimeout runs when the join phase of a rebalance times out.
func (s *Shard) onJoinTimeout(g *group) {
	if in := &g.initial; in.grew && in.remaining > 0 {
		// Members are still joining, so wait for more.
		delay := min(s.cfg.InitialRebalanceDelay, in.remaining)
		in.remaining = max(0, in.remaining-in.delay)
		in.delay, in.grew = delay, false
		s.setTimer(timerKey{kind: joinTimer, group: g.id}, delay)
		return
	}
	s.completeJoinPhase(g)
}

// completeJoinPhase completes the join phase of the rebalance. It removes dynamic members that have
// not rejoined. Static members stay until their session expires.
func (s *Shard) completeJoinPhase(g *group) {
	g.initial = initialRebalanceDelay{}
	s.cancelTimer(timerKey{kind: joinTimer, group: g.id})
	for _, m := range slices.Clone(g.members) {
		if !m.join.isWaiting() && m.instance == nil {
			s.reportRebalance(m.asCause(g.id, activity.MemberRemoved, reasonLate))
			g.removeMember(m.id)
			s.cancelTimer(timerKey{sessionTimer, g.id, m.id})
			s.cfg.Logger.Info("member did not join in time", slog.String("group", g.id), slog.String("member", m.id))
		}
	}
	if len(g.members) > 0 && !g.electLeader() {
		// Only static members are left, and none has joined. Wait until one joins or
		// their sessions expire.
		s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.rebalanceTimeout())
		return
	}
	g.startNextGeneration(s.nowMs())
	if g.state == empty {
		// It is harmless if the group metadata record below cannot be appended. After a failover, the new
		// coordinator would load the previous generation, and its members would time out again.
		s.cfg.Logger.Info("group is empty", slog.String("group", g.id), slog.Int("generation", int(g.generation)))
		s.queueRecords(g.metadataRecord())
		return
	}
	s.cfg.Logger.Info("all members joined the group", slog.String("group", g.id), slog.Int("generation", int(g.generation)),
		slog.String("protocol", *g.protocol), slog.String("leader", g.leader), slog.Any("members", memberIDs(g.members)))
	g.pendingSync = make(map[string]struct{})
	for _, m := range g.members {
		if w := g.takeWaitingJoin(m); w.isWaiting() {
			s.queueReply(w.ticket, s.newJoinGroupResponse(g, m, w.version))
		}
		m.isNew = false
		s.resetSessionTimer(g, m)
		g.pendingSync[m.id] = struct{}{}
	}
	s.setTimer(timerKey{kind: syncTimer, group: g.id}, g.rebalanceTimeout())
}

// resetSessionTimer restarts a member's session timeout.
func (s *Shard) resetSessionTimer(g *group, m *classicGroupMember) {
	s.setTimer(timerKey{sessionTimer, g.id, m.id}, millisToDuration(m.sessionMs))
}

// onSessionTimeout runs when a member has sent nothing for its session timeout.
func (s *Shard) onSessionTimeout(g *group, id string) {
	if g.isPendingMember(id) {
		g.removeMember(id)
		if g.state == preparing && g.haveAllMembersJoined() {
			s.completeJoinPhase(g)
		}
		return
	}
	m := g.byID[id]
	if m == nil || m.isExemptFromSessionTimeout() {
		return
	}
	s.cfg.Logger.Info("member's session expired", slog.String("group", g.id), slog.String("member", id))
	s.reportRebalance(m.asCause(g.id, activity.MemberRemoved, ReasonExpired))
	s.failWaitingJoin(g, m, "", kerr.UnknownMemberID.Code)
	s.failWaitingSync(m, kerr.UnknownMemberID.Code)
	g.removeMember(id)
	switch {
	case g.state == stable || g.state == completing:
		s.startRebalanceOrCompleteJoin(g, ReasonExpired)
	case g.state == preparing && g.haveAllMembersJoined():
		s.completeJoinPhase(g)
	}
}

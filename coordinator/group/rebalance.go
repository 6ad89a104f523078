package group

import (
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// rebalanceOrComplete runs after a member joined, left or changed. It starts a rebalance,
// or ends the current one if all members have joined.
func (s *Shard) rebalanceOrComplete(g *group, reason string) {
	if g.canRebalance() {
		s.prepareRebalance(g, reason)
	} else {
		s.completeIfJoined(g)
	}
}

// prepareRebalance starts a rebalance, in which all members have to join again.
func (s *Shard) prepareRebalance(g *group, reason string) {
	if g.state == completing {
		s.resetAssignment(g, kerr.RebalanceInProgress.Code)
	}
	g.pendingSync = nil
	s.cancelTimer(timerKey{kind: syncTimer, group: g.id})
	first := g.state == empty
	s.cfg.Logger.Info("group rebalances", slog.String("group", g.id), slog.String("from", g.state.String()),
		slog.Int("generation", int(g.generation)), slog.Int("members", len(g.members)), slog.String("reason", reason))
	g.transitionTo(preparing, s.nowMs())
	if !first {
		s.completeJoinOrWait(g)
		return
	}
	g.initial = initialDelay{
		delay:     s.cfg.InitialRebalanceDelay,
		remaining: max(0, g.rebalanceTimeout()-s.cfg.InitialRebalanceDelay),
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.initial.delay)
}

// completeJoinOrWait completes the join phase of the rebalance if all members have joined.
// Otherwise it sets the join timer to the longest rebalance timeout of the members.
func (s *Shard) completeJoinOrWait(g *group) {
	if g.allJoined() {
		s.completeJoin(g)
		return
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.rebalanceTimeout())
}

// completeIfJoined completes the join phase of the rebalance if all members have joined. It
// does nothing in the first rebalance of an empty group, which always waits for more members.
func (s *Shard) completeIfJoined(g *group) {
	if g.state == preparing && g.previous != empty && g.allJoined() {
		s.completeJoin(g)
	}
}

// joinExpired runs when the join phase of a rebalance times out.
func (s *Shard) joinExpired(g *group) {
	if in := &g.initial; in.grew && in.remaining > 0 {
		// Members are still joining, so wait for more.
		delay := min(s.cfg.InitialRebalanceDelay, in.remaining)
		in.remaining = max(0, in.remaining-in.delay)
		in.delay, in.grew = delay, false
		s.setTimer(timerKey{kind: joinTimer, group: g.id}, delay)
		return
	}
	s.completeJoin(g)
}

// completeJoin completes the join phase of the rebalance. It removes dynamic members that have
// not rejoined. Static members stay until their session expires.
func (s *Shard) completeJoin(g *group) {
	g.initial = initialDelay{}
	s.cancelTimer(timerKey{kind: joinTimer, group: g.id})
	for _, m := range slices.Clone(g.members) {
		if !m.join.isWaiting() && m.instance == nil {
			g.remove(m.id)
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
	g.nextGeneration(s.nowMs())
	if g.state == empty {
		// It is harmless if appending this record fails: a failover then restores the previous
		// generation, and the sessions of its members expire again.
		s.cfg.Logger.Info("group is empty", slog.String("group", g.id), slog.Int("generation", int(g.generation)))
		s.write(g.record())
		return
	}
	s.cfg.Logger.Info("all members joined the group", slog.String("group", g.id), slog.Int("generation", int(g.generation)),
		slog.String("protocol", *g.protocol), slog.String("leader", g.leader), slog.Any("members", memberIDs(g.members)))
	g.pendingSync = make(map[string]struct{})
	for _, m := range g.members {
		if w := g.takeJoin(m); w.isWaiting() {
			s.reply(w.ticket, s.joinResponse(g, m, w.version))
		}
		m.isNew = false
		s.resetSession(g, m)
		g.pendingSync[m.id] = struct{}{}
	}
	s.setTimer(timerKey{kind: syncTimer, group: g.id}, g.rebalanceTimeout())
}

// resetSession restarts a member's session timeout.
func (s *Shard) resetSession(g *group, m *member) {
	s.setTimer(timerKey{sessionTimer, g.id, m.id}, millis(m.sessionMs))
}

// sessionExpired runs when a member has sent nothing for its session timeout.
func (s *Shard) sessionExpired(g *group, id string) {
	if g.isPending(id) {
		g.remove(id)
		if g.state == preparing && g.allJoined() {
			s.completeJoin(g)
		}
		return
	}
	m := g.byID[id]
	if m == nil || m.isWaiting() {
		return
	}
	s.cfg.Logger.Info("member's session expired", slog.String("group", g.id), slog.String("member", id))
	s.failWaitingJoin(g, m, "", kerr.UnknownMemberID.Code)
	s.failPendingSync(m, kerr.UnknownMemberID.Code)
	g.remove(id)
	switch {
	case g.state == stable || g.state == completing:
		s.rebalanceOrComplete(g, "a member's session expired")
	case g.state == preparing && g.allJoined():
		s.completeJoin(g)
	}
}

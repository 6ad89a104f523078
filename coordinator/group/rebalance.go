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
		s.completeOrWait(g)
		return
	}
	g.initial = initialDelay{
		delay:     s.cfg.InitialRebalanceDelay,
		remaining: max(0, g.rebalanceTimeout()-s.cfg.InitialRebalanceDelay),
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.initial.delay)
}

// completeOrWait ends the rebalance's first part if all members have joined. If not, it
// waits for the longest rebalance timeout of the members.
func (s *Shard) completeOrWait(g *group) {
	if g.allJoined() {
		s.completeJoin(g)
		return
	}
	s.setTimer(timerKey{kind: joinTimer, group: g.id}, g.rebalanceTimeout())
}

// completeIfJoined ends the rebalance's first part if all members have joined. The first
// rebalance of a group always waits for more members.
func (s *Shard) completeIfJoined(g *group) {
	if g.state == preparing && g.previous != empty && g.allJoined() {
		s.completeJoin(g)
	}
}

// joinExpired runs when the time to join is over.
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

// completeJoin ends the rebalance's first part. It removes dynamic members that have not
// joined. Static ones stay until their session expires.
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
		// If the log refuses this record, a failover restores the last generation, whose
		// members then expire again. That does no harm.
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
	s.answerJoin(g, m, "", kerr.UnknownMemberID.Code)
	s.answerSync(m, kerr.UnknownMemberID.Code)
	g.remove(id)
	switch {
	case g.state == stable || g.state == completing:
		s.rebalanceOrComplete(g, "a member's session expired")
	case g.state == preparing && g.allJoined():
		s.completeJoin(g)
	}
}

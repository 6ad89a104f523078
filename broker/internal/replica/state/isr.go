package state

import (
	"slices"
	"time"
)

// pendingISR is a proposed change of the ISR whose outcome is unknown.
type pendingISR struct {
	Proposal
	adds int32 // The replica that joins the ISR; -1 if replicas leave it.
}

// maybeInSync reports whether a replica is in the ISR or may be. A replica that a pending
// proposal removes still counts, because the controller may refuse the proposal. One that
// it adds counts already, because the controller may have accepted it and may elect that
// replica.
func (s *State) maybeInSync(id int32) bool {
	return slices.Contains(s.isr, id) || s.pending != nil && s.pending.adds == id
}

// maximalISR returns the number of replicas for which maybeInSync holds.
func (s *State) maximalISR() int {
	n := len(s.isr)
	if s.pending != nil && s.pending.adds >= 0 && !slices.Contains(s.isr, s.pending.adds) {
		n++
	}
	return n
}

// mayJoinISR reports whether a follower may join the ISR: it is alive, not shutting down, and
// has fetched since its last registration (KIP-903).
func (s *State) mayJoinISR(p *Progress) bool {
	b, ok := s.brokers.find(p.ID)
	return ok && !b.Fenced && !b.ShuttingDown && p.HasEpoch && (p.BrokerEpoch == -1 || p.BrokerEpoch == b.Epoch)
}

// expandISR proposes to add a follower to the ISR if it has all committed records. It must
// also have reached the start of this leader epoch: below it there may be records that the
// last leader committed without this broker knowing.
func (s *State) expandISR(p *Progress, eff *Effects) {
	if s.pending != nil || slices.Contains(s.isr, p.ID) || !s.mayJoinISR(p) || p.End < s.hw || p.End < s.epochStart {
		return
	}
	s.propose(append(slices.Clone(s.isr), p.ID), p.ID, eff)
}

// expandIdle proposes to add a follower that could not join the ISR when it fetched last:
// because the controller had not unfenced it yet, or because another change was pending. While
// a partition is idle, its followers' fetches do not reach it. Followers that lack records fetch
// again.
func (s *State) expandIdle(eff *Effects) {
	if s.role != Leader {
		return
	}
	for i := range s.followers {
		if p := &s.followers[i]; p.End == s.end {
			s.expandISR(p, eff)
		}
	}
}

// tick proposes to remove followers that lag too long from the ISR. If there are none, it
// proposes again to add an idle follower, because the controller may have refused that before.
func (s *State) tick(now time.Time) Effects {
	if s.role != Leader {
		return noEffects()
	}
	// A follower outside of the ISR may have held back the high watermark and lag by now.
	eff := s.updateWatermarks(now)
	if s.pending != nil {
		return eff
	}
	stay := slices.Clone(s.isr)
	stay = slices.DeleteFunc(stay, func(id int32) bool {
		if id == s.node {
			return false
		}
		i := indexOf(s.followers, id)
		return i < 0 || !s.followers[i].caughtUp(now, s.end, s.cfg.LagTime)
	})
	if len(stay) < len(s.isr) {
		s.propose(stay, -1, &eff)
	} else {
		s.expandIdle(&eff)
	}
	return eff
}

func (s *State) propose(isr []int32, adds int32, eff *Effects) {
	s.proposals++
	p := &pendingISR{adds: adds, Proposal: Proposal{
		ID:             s.proposals,
		LeaderEpoch:    s.known.LeaderEpoch,
		PartitionEpoch: s.known.PartitionEpoch,
	}}
	for _, id := range isr {
		m := Member{ID: id, BrokerEpoch: -1}
		if id == s.node {
			if b, ok := s.brokers.find(id); ok {
				m.BrokerEpoch = b.Epoch
			}
		} else if i := indexOf(s.followers, id); i >= 0 && s.followers[i].HasEpoch {
			m.BrokerEpoch = s.followers[i].BrokerEpoch
		}
		p.ISR = append(p.ISR, m)
	}
	s.pending = p
	eff.Propose = &p.Proposal
}

// onISRResponse handles the controller's answer. An answer to another proposal than the pending
// one is outdated.
func (s *State) onISRResponse(now time.Time, ev Answered) Effects {
	if s.pending == nil || s.pending.ID != ev.Proposal {
		return noEffects()
	}
	switch ev.Verdict {
	case Accepted:
		if ev.LeaderEpoch != s.known.LeaderEpoch || ev.PartitionEpoch < s.known.PartitionEpoch {
			return noEffects()
		}
		s.pending = nil
		s.isr = slices.Clone(ev.ISR)
		s.known.ISR = s.isr
		s.known.PartitionEpoch = ev.PartitionEpoch
		eff := s.updateWatermarks(now)
		eff.View = true
		s.expandIdle(&eff)
		return eff
	case Reverted:
		s.pending = nil
	case Unsettled:
		return noEffects()
	case Unanswered:
		eff := noEffects()
		eff.Propose = &s.pending.Proposal
		return eff
	}
	eff := s.updateWatermarks(now)
	eff.View = true
	return eff
}

package state

import (
	"slices"
	"time"
)

// This file decides when the leader expands or shrinks the ISR. The leader cannot change the ISR itself,
// because the controller elects the next leader from it. So the leader sends a proposal (AlterPartition), one
// at a time. Until the outcome is known, the high watermark waits for the members of both the old and the
// proposed ISR. Kafka calls this union the maximal ISR.

// pendingISR is a proposed change of the ISR whose outcome is unknown.
type pendingISR struct {
	ISRProposal
	adds int32 // The replica that joins the ISR; -1 if none does.
}

// isInMaximalISR reports whether a replica is in the ISR or is being added by the pending ISR
// change.
func (s *ReplicaStateMachine) isInMaximalISR(id int32) bool {
	// A replica that is being removed still counts, because the controller may reject the change. One that is
	// being added counts already, because the controller may have accepted it and may elect it (KIP-497).
	return slices.Contains(s.isr, id) || s.pending != nil && s.pending.adds == id
}

// maximalISRSize returns the size of the ISR, including a replica that the pending ISR change
// adds.
func (s *ReplicaStateMachine) maximalISRSize() int {
	n := len(s.isr)
	if s.pending != nil && s.pending.adds >= 0 && !slices.Contains(s.isr, s.pending.adds) {
		n++
	}
	return n
}

// isISREligible reports whether a follower may join the ISR. Its broker must be registered, unfenced
// and not shutting down. The follower must also have fetched since that broker last registered
// (KIP-903).
func (s *ReplicaStateMachine) isISREligible(p *FollowerProgress) bool {
	b, ok := s.brokers.find(p.ID)
	return ok && !b.Fenced && !b.ShuttingDown && p.HasEpoch && p.BrokerEpoch == b.Epoch
}

// expandISR proposes adding a follower to the ISR if the follower has all committed records and deletions.
func (s *ReplicaStateMachine) expandISR(p *FollowerProgress, eff *Effects) {
	// Reaching the high watermark is not enough, because a new leader's high watermark can lag behind what the
	// previous leader committed. Those records all lie below the start of this epoch.
	if s.pending != nil || slices.Contains(s.isr, p.ID) || !s.isISREligible(p) || p.End < s.hw || p.End < s.epochStart {
		return
	}
	if max(p.LogStart, 0) < s.start { // It adopts the start from the response, and reports it with its next fetch.
		return
	}
	s.proposeISR(append(slices.Clone(s.isr), p.ID), p.ID, eff)
}

// retryISRExpansion proposes adding fully caught-up followers to the ISR. An earlier attempt may have
// failed because the follower was fenced or another ISR change was pending. Normally the follower's
// next fetch triggers the retry. For an idle partition that does not happen, because fetch sessions
// skip idle partitions.
func (s *ReplicaStateMachine) retryISRExpansion(eff *Effects) {
	if s.role != Leader {
		return
	}
	for i := range s.followers {
		if p := &s.followers[i]; p.End == s.end {
			s.expandISR(p, eff)
		}
	}
}

// NeedsISRCheck reports whether an ISRCheckTick could change anything, now or later. The passage of time alone
// never turns the result from false to true, so an idle partition needs no ticks.
func (s *ReplicaStateMachine) NeedsISRCheck() bool {
	if s.role == Leader && s.cond.isLossUntold {
		return true
	}
	if s.role != Leader || len(s.followers) == 0 {
		return false
	}
	mayLeave := func(id int32) bool {
		i := followerIndex(s.followers, id)
		return id != s.node && (i < 0 || s.followers[i].End != s.end)
	}
	mayJoin := func(p FollowerProgress) bool {
		return p.End == s.end && !slices.Contains(s.isr, p.ID) && s.isISREligible(&p)
	}
	return s.hw < s.end || slices.ContainsFunc(s.isr, mayLeave) || slices.ContainsFunc(s.followers, mayJoin)
}

// onISRCheckTick proposes removing from the ISR the followers that have lagged for too long. If there
// are none, it proposes adding a fully caught-up follower to the ISR, because the controller may have
// rejected an earlier attempt to add it.
func (s *ReplicaStateMachine) onISRCheckTick(now time.Time) Effects {
	if s.role != Leader {
		return newEmptyEffects()
	}
	// Recompute the high watermark, because it may be able to advance now. A follower that is about
	// to join the ISR holds the high watermark back, but only until that follower has lagged for too
	// long.
	eff := s.updateWatermarks(now)
	if s.pending != nil {
		return eff
	}
	stay := slices.Clone(s.isr)
	stay = slices.DeleteFunc(stay, func(id int32) bool {
		if id == s.node {
			return false
		}
		i := followerIndex(s.followers, id)
		return i < 0 || !s.followers[i].isCaughtUp(now, s.end, s.cfg.LagTime)
	})
	if len(stay) < len(s.isr) {
		s.proposeISR(stay, -1, &eff)
	} else {
		s.retryISRExpansion(&eff)
	}
	s.tellLoss(&eff)
	return eff
}

// tellLoss reports a loss of records to the controller by proposing the unchanged ISR. It cannot wait for the
// next real ISR change, because a leader without followers never has one.
func (s *ReplicaStateMachine) tellLoss(eff *Effects) {
	if s.cond.isLossUntold && s.pending == nil {
		s.proposeISR(s.isr, -1, eff)
	}
}

// proposeISR asks the controller to replace the ISR. adds is the replica that joins, or -1.
func (s *ReplicaStateMachine) proposeISR(isr []int32, adds int32, eff *Effects) {
	s.proposals++
	p := &pendingISR{adds: adds, ISRProposal: ISRProposal{
		ID:             s.proposals,
		LeaderEpoch:    s.known.LeaderEpoch,
		PartitionEpoch: s.known.PartitionEpoch,
		// Always repeat the loss epoch, because an Apache Kafka controller accepts the field but does not
		// store it.
		LossEpoch: s.lossEpoch, Truncation: s.cond.Truncation,
	}}
	for _, id := range isr {
		m := ISRMember{ID: id, BrokerEpoch: -1}
		if id == s.node {
			if b, ok := s.brokers.find(id); ok {
				m.BrokerEpoch = b.Epoch
			}
		} else if i := followerIndex(s.followers, id); i >= 0 && s.followers[i].HasEpoch {
			// Use the broker epoch from the follower's fetch rather than from the metadata. The controller
			// then rejects the change if the follower has restarted since, perhaps with an empty disk
			// (KIP-903).
			m.BrokerEpoch = s.followers[i].BrokerEpoch
		}
		p.ISR = append(p.ISR, m)
	}
	s.pending = p
	eff.Propose = &p.ISRProposal
}

// onAlterPartitionResponse handles the controller's response to a proposed ISR change. It ignores a
// response that does not belong to the pending proposal.
func (s *ReplicaStateMachine) onAlterPartitionResponse(now time.Time, ev AlterPartitionResponseReceived) Effects {
	if s.pending == nil || s.pending.ID != ev.Proposal {
		return newEmptyEffects()
	}
	switch ev.Verdict {
	case Accepted:
		if ev.LeaderEpoch != s.known.LeaderEpoch || ev.PartitionEpoch < s.known.PartitionEpoch {
			return newEmptyEffects()
		}
		if s.pending.LossEpoch == s.lossEpoch && s.pending.Truncation == s.cond.Truncation {
			s.cond.isLossUntold = false
		}
		s.pending = nil
		s.noteEligibleReplicas(ev.ISR)
		s.setISR(ev.ISR)
		s.known.ISR = s.isr
		s.known.PartitionEpoch = ev.PartitionEpoch
		eff := s.updateWatermarks(now)
		eff.View = true
		s.retryISRExpansion(&eff)
		s.tellLoss(&eff)
		return eff
	case Reverted:
		s.pending = nil
	// The controller may have applied the change, so it stays pending until the next metadata update.
	case Unsettled:
		return newEmptyEffects()
	case Unanswered:
		eff := newEmptyEffects()
		eff.Propose = &s.pending.ISRProposal
		return eff
	}
	eff := s.updateWatermarks(now)
	eff.View = true
	return eff
}

package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// FollowerProgress is the replication progress of one follower, as tracked by the leader.
type FollowerProgress struct {
	ID int32
	// HasEpoch is false until the follower's first fetch in this leader epoch, and again after it has left the ISR.
	HasEpoch bool
	// End is the end of the follower's log: the offset of its last fetch. It is -1 if the
	// follower has not fetched in this leader epoch.
	End int64
	// LogStart is the start of the follower's log; -1 if unknown.
	LogStart int64
	// LastFetch is the time of the follower's last fetch. LeaderEnd is the leader's log end
	// offset at that time.
	LastFetch time.Time
	LeaderEnd int64
	// LastCaughtUp is the last time at which the follower had all of the leader's records.
	LastCaughtUp time.Time
	// BrokerEpoch is the broker epoch in the follower's last fetch request, if HasEpoch is true.
	BrokerEpoch int64
}

// isCaughtUp reports whether the follower has all of the leader's records, or was last caught up
// within the allowed lag time.
func (p *FollowerProgress) isCaughtUp(now time.Time, leaderEnd int64, lag time.Duration) bool {
	return p.End == leaderEnd || now.Sub(p.LastCaughtUp) <= lag
}

// recordFetch updates the follower's progress after a fetch.
func (p *FollowerProgress) recordFetch(now time.Time, ev FollowerFetchServed) {
	switch {
	case ev.Offset >= ev.LeaderEnd:
		p.LastCaughtUp = laterTime(p.LastCaughtUp, now)
	// Under constant load, a follower never reaches the current log end. If it has reached the end that the
	// log had at its previous fetch, it was caught up at that time.
	case ev.Offset >= p.LeaderEnd:
		p.LastCaughtUp = laterTime(p.LastCaughtUp, p.LastFetch)
	}
	p.End, p.LogStart = ev.Offset, ev.LogStart
	p.LeaderEnd = max(p.LeaderEnd, ev.LeaderEnd)
	p.LastFetch = now
	p.BrokerEpoch, p.HasEpoch = ev.BrokerEpoch, true
}

func laterTime(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// becomeLeader makes this broker the leader. If it is already the leader, becomeLeader updates the
// partition's epochs, replicas and ISR.
func (s *ReplicaStateMachine) becomeLeader(now time.Time, a PartitionMetadataReceived) Effects {
	eff := newEmptyEffects()
	eff.View = true
	newEpoch := s.role != Leader || a.LeaderEpoch > s.known.LeaderEpoch
	if newEpoch || a.PartitionEpoch != s.known.PartitionEpoch {
		// The partition epoch has changed, so forget the pending ISR change. The controller has either
		// applied it already or will reject it as stale.
		s.pending = nil
	}
	s.role = Leader
	s.known, s.confirmedEpoch = a, a.LeaderEpoch
	s.fetch, s.stale, s.unrepairable, s.cond.IsUnverified = followerFetchState{}, NoRebuild, nil, false
	s.rebuildFollowerList(a.Replicas)
	s.setISR(a.ISR)
	if newEpoch {
		// Record the start of the new leader epoch now, before any record is written. The leader needs it
		// to tell a follower with a diverging log where to truncate.
		s.epochStart = s.end
		eff.AssignEpoch = a.LeaderEpoch
		// Reset the progress even if this broker also led the last epoch that it knew of, because one metadata
		// image can cover many changes. In between, a follower may have been removed and added again, or have
		// truncated its log for another leader.
		s.resetFollowerProgress(now)
	}
	s.advanceHighWatermark(now, &eff)
	s.completeLowWatermarkWaiters(&eff)
	s.retryISRExpansion(&eff) // The metadata update may arrive before the AlterPartition response.
	return eff
}

// setISR adopts the ISR that the controller has committed.
func (s *ReplicaStateMachine) setISR(isr []int32) {
	for i := range s.followers {
		if p := &s.followers[i]; slices.Contains(s.isr, p.ID) && !slices.Contains(isr, p.ID) {
			// Require a new fetch before the follower rejoins, because the controller may have removed it for
			// losing records.
			p.HasEpoch = false
			// Reset its times too, so that it does not hold back the high watermark while it catches up.
			p.LastFetch, p.LastCaughtUp = time.Time{}, time.Time{}
		}
	}
	s.isr = isr
}

// rebuildFollowerList rebuilds the follower list from the partition's replicas. Existing followers keep
// their replication progress.
func (s *ReplicaStateMachine) rebuildFollowerList(replicas []int32) {
	var room [4]FollowerProgress // On the stack, so that a metadata change does not allocate.
	old := append(room[:0], s.followers...)
	s.followers = slices.Grow(s.followers[:0], max(len(replicas)-1, 0))
	for _, id := range replicas {
		if id == s.node {
			continue
		}
		p := FollowerProgress{ID: id, End: -1, LogStart: -1, LeaderEnd: -1}
		if i := followerIndex(old, id); i >= 0 {
			p = old[i]
		}
		s.followers = append(s.followers, p)
	}
}

// resetFollowerProgress forgets the followers' progress at the start of a leader epoch. In-sync
// followers then have Config.LagTime to send a fetch.
func (s *ReplicaStateMachine) resetFollowerProgress(now time.Time) {
	for i := range s.followers {
		p := &s.followers[i]
		*p = FollowerProgress{ID: p.ID, End: -1, LogStart: -1, LeaderEnd: -1}
		if slices.Contains(s.isr, p.ID) {
			p.LastCaughtUp = now
		}
	}
}

func followerIndex(ps []FollowerProgress, id int32) int {
	return slices.IndexFunc(ps, func(p FollowerProgress) bool { return p.ID == id })
}

// CheckAppendAllowed returns an error if this broker is not the leader. If acksAll is true, it also
// returns an error if too few replicas are in sync.
func (s *ReplicaStateMachine) CheckAppendAllowed(acksAll bool) error {
	if s.role != Leader {
		return s.notLeaderError()
	}
	// Only the committed ISR counts, because the controller may reject a pending change.
	if acksAll && len(s.isr) < s.minISR() {
		return &NotEnoughReplicasError{InSync: len(s.isr), Min: s.minISR()}
	}
	return nil
}

// minISR returns how many replicas must be in sync for a commit.
func (s *ReplicaStateMachine) minISR() int {
	return metadata.RequiredISR(int(s.cfg.MinISR), len(s.followers)+1, s.known.Adding, s.isr, s.known.ELR)
}

func (s *ReplicaStateMachine) onLeaderLogAppended(now time.Time, ev LeaderLogAppended) Effects {
	if s.role != Leader || ev.End < s.end {
		panic(fmt.Sprintf("BUG: %s appended to %d, log ended at %d", s.role, ev.End, s.end))
	}
	if ev.End > s.end {
		// A follower that had all records before this append was caught up until now, so set its
		// LastCaughtUp to now. The value may be old, because fetch sessions skip idle partitions and
		// so did not update it.
		for i := range s.followers {
			if p := &s.followers[i]; p.End == s.end && p.HasEpoch {
				p.LastCaughtUp = laterTime(p.LastCaughtUp, now)
			}
		}
	}
	s.end = ev.End
	return s.updateWatermarks(now)
}

func (s *ReplicaStateMachine) onLeaderLogRestarted(now time.Time, ev LeaderLogRestarted) Effects {
	eff := s.onLeaderLogAppended(now, LeaderLogAppended{End: ev.End})
	s.start, s.hw, s.flushed = ev.Start, ev.End, ev.End
	eff.HighWatermark = -1 // The log has already moved its high watermark.
	return eff
}

// updateWatermarks updates the high and the low watermark and answers the callers that wait for
// them.
func (s *ReplicaStateMachine) updateWatermarks(now time.Time) Effects {
	eff := newEmptyEffects()
	if s.role == Leader {
		s.advanceHighWatermark(now, &eff)
		s.completeLowWatermarkWaiters(&eff)
	}
	return eff
}

// advanceHighWatermark raises the high watermark to the smallest log end offset in the ISR. A replica
// that the pending ISR change adds counts as a member. The method then answers the requests that were
// waiting for the high watermark.
func (s *ReplicaStateMachine) advanceHighWatermark(now time.Time, eff *Effects) {
	// The high watermark does not advance while the ISR is smaller than min.insync.replicas. A replica that
	// leaves such an ISR therefore keeps all committed records, and the controller may elect it later
	// (KIP-966).
	if len(s.isr) >= s.minISR() {
		hw := s.highWatermarkUpperBound()
		for i := range s.followers {
			p := &s.followers[i]
			// A follower that is about to join counts, too. Otherwise the high watermark would stay ahead of
			// it, and it could never join.
			if p.End < hw && (s.isInMaximalISR(p.ID) || s.isAboutToJoin(now, p)) {
				hw = p.End
			}
		}
		// The high watermark never moves back. The minimum is -1 while an ISR member has not fetched in this
		// epoch.
		if hw > s.hw {
			s.hw = hw
			eff.HighWatermark = hw
		}
	}
	for _, w := range s.waits.popUpToOffset(s.hw) {
		eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket, Err: s.checkMinISRAfterCommit()})
	}
}

// isAboutToJoin reports whether a follower outside the ISR has caught up and may join. It excludes offline
// replicas. A follower with a failed or full disk appears caught up for Config.LagTime after the next append,
// although it cannot store that append.
func (s *ReplicaStateMachine) isAboutToJoin(now time.Time, p *FollowerProgress) bool {
	return p.isCaughtUp(now, s.end, s.cfg.LagTime) && s.isISREligible(p) && !slices.Contains(s.known.Offline, p.ID)
}

// checkMinISRAfterCommit returns the result for a produce request whose records are committed: an error
// if the ISR has shrunk below min.insync.replicas since the append, otherwise nil.
func (s *ReplicaStateMachine) checkMinISRAfterCommit() error {
	if n := s.maximalISRSize(); n < s.minISR() {
		return &NotEnoughReplicasError{InSync: n, Min: s.minISR(), Appended: true}
	}
	return nil
}

func (s *ReplicaStateMachine) onCommitWaitRequested(ev CommitWaitRequested) Effects {
	eff := newEmptyEffects()
	switch {
	case s.role != Leader:
		eff.Answers = []OffsetWaitResult{{Ticket: ev.Ticket, Err: s.notLeaderError()}}
	case ev.Offset <= s.hw:
		eff.Answers = []OffsetWaitResult{{Ticket: ev.Ticket, Err: s.checkMinISRAfterCommit()}}
	default:
		s.waits.insert(ev.Ticket, ev.Offset)
	}
	return eff
}

// CheckRecordsCommitted reports whether an acks=all produce request can be answered now. The request waits
// for the high watermark to reach the given offset. If done is true, err is the request's result.
func (s *ReplicaStateMachine) CheckRecordsCommitted(offset int64) (done bool, err error) {
	if s.role != Leader {
		return true, s.notLeaderError()
	}
	if offset > s.hw {
		return false, nil
	}
	return true, s.checkMinISRAfterCommit()
}

// onFollowerFetchServed records a follower's fetch offset, which acknowledges all earlier records. The new
// offset may bring the follower into the ISR and advance the high watermark.
func (s *ReplicaStateMachine) onFollowerFetchServed(now time.Time, ev FollowerFetchServed) Effects {
	eff := newEmptyEffects()
	if s.role != Leader {
		eff.Err = s.notLeaderError()
		return eff
	}
	i := followerIndex(s.followers, ev.Replica)
	if i < 0 {
		eff.Err = &UnknownReplicaError{Replica: ev.Replica, Epoch: s.known.LeaderEpoch, HasEpoch: ev.HasEpoch}
		return eff
	}
	b, ok := s.brokers.find(ev.Replica)
	// Reject a delayed fetch from before the follower's last restart, because the follower may have lost
	// records since (KIP-903).
	if ok && !b.Fenced && ev.BrokerEpoch != -1 && b.Epoch > ev.BrokerEpoch {
		eff.Err = &StaleBrokerEpochError{Replica: ev.Replica, Got: ev.BrokerEpoch, Have: b.Epoch}
		return eff
	}
	if ok && ev.BrokerEpoch == -1 {
		// Before version 15, a fetch has no broker epoch. Attribute it to the broker's current registration,
		// so that it becomes invalid if the follower restarts and loses records.
		ev.BrokerEpoch = b.Epoch
	}
	p := &s.followers[i]
	before := p.End
	p.recordFetch(now, ev)
	s.expandISR(p, &eff)
	if p.End != before {
		s.advanceHighWatermark(now, &eff)
	}
	s.completeLowWatermarkWaiters(&eff)
	return eff
}

// HasRecordedFetch reports whether the leader's record of the follower's progress already has this broker
// epoch and fetch offset.
func (s *ReplicaStateMachine) HasRecordedFetch(id int32, brokerEpoch, offset int64) bool {
	i := followerIndex(s.followers, id)
	return i >= 0 && s.followers[i].HasEpoch && s.followers[i].BrokerEpoch == brokerEpoch && s.followers[i].End == offset
}

// LowWatermark returns the smallest log start offset of the replicas that are live or in the maximal ISR. Each of them
// has deleted the records below this offset.
func (s *ReplicaStateMachine) LowWatermark() int64 {
	low := s.start
	for i := range s.followers {
		p := &s.followers[i]
		if b, ok := s.brokers.find(p.ID); ok && !b.Fenced || s.isInMaximalISR(p.ID) {
			low = min(low, p.LogStart)
		}
	}
	return low
}

func (s *ReplicaStateMachine) onLowWatermarkWaitRequested(ev LowWatermarkWaitRequested) Effects {
	eff := newEmptyEffects()
	if s.role != Leader {
		eff.Answers = []OffsetWaitResult{{Ticket: ev.Ticket, Err: s.notLeaderError(), LowWatermark: -1}}
		return eff
	}
	s.lowWaits.insert(ev.Ticket, ev.Offset)
	s.completeLowWatermarkWaiters(&eff)
	return eff
}

// completeLowWatermarkWaiters answers the deletions that are committed. A deletion is committed like a write: all
// in-sync replicas have it, and they are at least min.insync.replicas. With fewer, the controller may still elect a replica
// outside the ISR, which would serve the records again.
func (s *ReplicaStateMachine) completeLowWatermarkWaiters(eff *Effects) {
	if len(s.lowWaits) == 0 || s.role != Leader {
		return
	}
	if len(s.isr) < s.minISR() {
		err := &NotEnoughReplicasError{InSync: len(s.isr), Min: s.minISR(), Appended: true}
		for _, w := range s.lowWaits.popAll() {
			eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket, Err: err, LowWatermark: -1})
		}
		return
	}
	low := s.LowWatermark()
	for _, w := range s.lowWaits.popUpToOffset(low) {
		eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket, LowWatermark: low})
	}
}

// FollowerProgress returns the progress of the followers; none if this broker does not lead.
func (s *ReplicaStateMachine) FollowerProgress() []FollowerProgress { return slices.Clone(s.followers) }

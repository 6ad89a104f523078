package state

import (
	"fmt"
	"slices"
	"time"
)

// Progress is the leader's knowledge of one follower.
type Progress struct {
	ID int32
	// End is the end of the follower's log: the offset of its last fetch. It is -1 if the
	// follower has not fetched since this broker became leader.
	End int64
	// LogStart is the start of the follower's log; -1 if unknown.
	LogStart int64
	// LastFetch is the time of its last fetch, LeaderEnd the end of the leader's log at
	// that time.
	LastFetch time.Time
	LeaderEnd int64
	// LastCaughtUp is when it last had all of the leader's records.
	LastCaughtUp time.Time
	// BrokerEpoch is from its last fetch. HasEpoch is false before the first.
	BrokerEpoch int64
	HasEpoch    bool
}

// caughtUp reports whether the follower has all of the leader's records, or had them no
// longer than lag ago.
func (p *Progress) caughtUp(now time.Time, leaderEnd int64, lag time.Duration) bool {
	return p.End == leaderEnd || now.Sub(p.LastCaughtUp) <= lag
}

// recordFetch records a fetch. Under constant load a follower never reaches the leader's
// current end. If it reaches the leader's end of its previous fetch, it was caught up at
// the time of that fetch.
func (p *Progress) recordFetch(now time.Time, ev FollowerFetched) {
	switch {
	case ev.Offset >= ev.LeaderEnd:
		p.LastCaughtUp = laterOf(p.LastCaughtUp, now)
	case ev.Offset >= p.LeaderEnd:
		p.LastCaughtUp = laterOf(p.LastCaughtUp, p.LastFetch)
	}
	p.End, p.LogStart = ev.Offset, ev.LogStart
	p.LeaderEnd = max(p.LeaderEnd, ev.LeaderEnd)
	p.LastFetch = now
	p.BrokerEpoch, p.HasEpoch = ev.BrokerEpoch, true
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// becomeLeader makes this broker the leader, or handles a new assignment of the leader.
func (s *State) becomeLeader(now time.Time, a Assigned) Effects {
	eff := noEffects()
	eff.View = true
	// One image may hold several elections. In an epoch that this broker did not see, another
	// broker may have led, and the followers may have truncated their logs.
	anew := s.role != Leader || a.LeaderEpoch > s.known.LeaderEpoch+1
	same := a.PartitionEpoch == s.known.PartitionEpoch && a.LeaderEpoch == s.known.LeaderEpoch && !anew
	newEpoch := a.LeaderEpoch > s.known.LeaderEpoch

	s.role = Leader
	s.known = a
	s.fetch = fetchState{}
	s.isr = slices.Clone(a.ISR)
	if !same {
		// The controller accepted the pending proposal, or it will refuse it because the
		// partition epoch has changed.
		s.pending = nil
	}
	s.setFollowers(a.Replicas)
	if newEpoch || anew {
		// The epoch is recorded even if it gets no records: a follower with records of
		// later epochs must be told where to truncate.
		s.epochStart = s.end
		eff.AssignEpoch = a.LeaderEpoch
		s.resetFollowers(now, anew)
	}
	s.advanceHighWatermark(now, &eff)
	s.answerLowWaits(&eff)
	if !newEpoch && !anew {
		s.expandIdle(&eff) // This assignment may come before the answer to the pending proposal.
	}
	return eff
}

// setFollowers sets the followers and keeps the progress of those that remain.
func (s *State) setFollowers(replicas []int32) {
	old := s.followers
	s.followers = make([]Progress, 0, len(replicas))
	for _, id := range replicas {
		if id == s.node {
			continue
		}
		p := Progress{ID: id, End: -1, LogStart: -1, LeaderEnd: -1}
		if i := indexOf(old, id); i >= 0 {
			p = old[i]
		}
		s.followers = append(s.followers, p)
	}
}

// resetFollowers begins a leader epoch. In-sync followers get LagTime to fetch. A new
// leader forgets what it knew of followers from an earlier leadership. A leader that is
// elected again keeps it, because the logs are the same.
func (s *State) resetFollowers(now time.Time, anew bool) {
	for i := range s.followers {
		p := &s.followers[i]
		if anew {
			*p = Progress{ID: p.ID, End: -1, LogStart: -1, LeaderEnd: -1}
		} else {
			p.LeaderEnd = s.end
			p.LastFetch, p.LastCaughtUp = time.Time{}, time.Time{}
		}
		if slices.Contains(s.isr, p.ID) {
			p.LastCaughtUp = now
			if !anew {
				p.LastFetch = now
			}
		}
	}
}

func indexOf(ps []Progress, id int32) int {
	return slices.IndexFunc(ps, func(p Progress) bool { return p.ID == id })
}

// CheckAppend returns an error if records may not be appended: this broker does not lead,
// or acks is all and too few replicas are in sync. It counts the committed ISR, because the
// controller may refuse a pending one.
func (s *State) CheckAppend(acksAll bool) error {
	if s.role != Leader {
		return s.notLeader()
	}
	if acksAll && len(s.isr) < s.minISR() {
		return &NotEnoughReplicasError{InSync: len(s.isr), Min: s.minISR()}
	}
	return nil
}

// minISR returns min.insync.replicas, or the number of replicas if that is smaller. As in
// Kafka, replicas that are being added count.
func (s *State) minISR() int {
	return min(max(s.cfg.MinISR, 1), len(s.followers)+1)
}

func (s *State) onAppended(now time.Time, ev Appended) Effects {
	if s.role != Leader || ev.End < s.end {
		panic(fmt.Sprintf("BUG: %s appended to %d, log ended at %d", s.role, ev.End, s.end))
	}
	if ev.End > s.end {
		// Fetches of a quiet partition do not reach the state, because fetch sessions skip
		// it.
		for i := range s.followers {
			if p := &s.followers[i]; p.End == s.end {
				p.LastCaughtUp = laterOf(p.LastCaughtUp, now)
			}
		}
	}
	s.end = ev.End
	return s.updateWatermarks(now)
}

// updateWatermarks updates the high and the low watermark and answers the callers that wait for
// them.
func (s *State) updateWatermarks(now time.Time) Effects {
	eff := noEffects()
	if s.role == Leader {
		s.advanceHighWatermark(now, &eff)
		s.answerLowWaits(&eff)
	}
	return eff
}

// advanceHighWatermark raises the high watermark to the smallest end of the replicas that are in sync,
// or may be without this leader knowing it yet, and answers the callers that wait for it.
//
// A follower that has caught up and may join the ISR counts, too. Otherwise the high
// watermark would stay ahead of the follower, which could then never join. While fewer
// replicas than min.insync.replicas are in sync, nothing is committed (KIP-966).
func (s *State) advanceHighWatermark(now time.Time, eff *Effects) {
	if len(s.isr) >= s.minISR() {
		hw := s.countedEnd()
		for i := range s.followers {
			p := &s.followers[i]
			if p.End < hw && (s.maybeInSync(p.ID) || p.caughtUp(now, s.end, s.cfg.LagTime) && s.mayJoinISR(p)) {
				hw = p.End
			}
		}
		if hw > s.hw {
			s.hw = hw
			eff.HighWatermark = hw
		}
	}
	for _, w := range s.waits.takeReached(s.hw) {
		eff.Answers = append(eff.Answers, Answer{Ticket: w.ticket, Err: s.commitError()})
	}
}

// commitError returns the error for a produce whose records are committed: after the append,
// the ISR may have shrunk below the minimum.
func (s *State) commitError() error {
	if n := s.maximalISR(); n < s.minISR() {
		return &NotEnoughReplicasError{InSync: n, Min: s.minISR(), Appended: true}
	}
	return nil
}

func (s *State) wait(ev Wait) Effects {
	eff := noEffects()
	switch {
	case s.role != Leader:
		eff.Answers = []Answer{{Ticket: ev.Ticket, Err: s.notLeader()}}
	case ev.Offset <= s.hw:
		eff.Answers = []Answer{{Ticket: ev.Ticket, Err: s.commitError()}}
	default:
		s.waits.put(ev.Ticket, ev.Offset)
	}
	return eff
}

// Committed reports whether a produce up to offset can be answered at once, and with which
// error.
func (s *State) Committed(offset int64) (done bool, err error) {
	if s.role != Leader {
		return true, s.notLeader()
	}
	if offset > s.hw {
		return false, nil
	}
	return true, s.commitError()
}

func (s *State) followerFetched(now time.Time, ev FollowerFetched) Effects {
	eff := noEffects()
	if s.role != Leader {
		eff.Err = s.notLeader()
		return eff
	}
	i := indexOf(s.followers, ev.Replica)
	if i < 0 {
		eff.Err = &UnknownReplicaError{Replica: ev.Replica, Epoch: s.known.LeaderEpoch, HasEpoch: ev.HasEpoch}
		return eff
	}
	b, ok := s.brokers.find(ev.Replica)
	if ok && !b.Fenced && ev.BrokerEpoch != -1 && b.Epoch > ev.BrokerEpoch {
		eff.Err = &StaleBrokerError{Replica: ev.Replica, Got: ev.BrokerEpoch, Have: b.Epoch}
		return eff
	}
	p := &s.followers[i]
	before := p.End
	p.recordFetch(now, ev)
	s.expandISR(p, &eff)
	if p.End != before {
		s.advanceHighWatermark(now, &eff)
	}
	s.answerLowWaits(&eff)
	return eff
}

// LowWatermark returns the smallest log start of the live replicas. All of them have
// deleted the records below.
func (s *State) LowWatermark() int64 {
	low := s.start
	for i := range s.followers {
		p := &s.followers[i]
		if b, ok := s.brokers.find(p.ID); ok && !b.Fenced {
			low = min(low, p.LogStart)
		}
	}
	return low
}

func (s *State) waitLow(ev WaitLow) Effects {
	eff := noEffects()
	if s.role != Leader {
		eff.Answers = []Answer{{Ticket: ev.Ticket, Err: s.notLeader(), LowWatermark: -1}}
		return eff
	}
	s.lowWaits.put(ev.Ticket, ev.Offset)
	s.answerLowWaits(&eff)
	return eff
}

func (s *State) answerLowWaits(eff *Effects) {
	if len(s.lowWaits) == 0 || s.role != Leader {
		return
	}
	low := s.LowWatermark()
	for _, w := range s.lowWaits.takeReached(low) {
		eff.Answers = append(eff.Answers, Answer{Ticket: w.ticket, LowWatermark: low})
	}
}

// Followers returns the progress of the followers; none if this broker does not lead.
func (s *State) Followers() []Progress { return slices.Clone(s.followers) }

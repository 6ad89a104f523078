package state

import (
	"math"
	"slices"
	"time"
)

// This file decides what a replica does about a hole in its log, a range of damaged records.
//
// A damaged replica serves nothing at the hole. It reports its directory as lost, which takes it out of
// the ISR and hands its leadership over. Only when the metadata shows that, and another replica leads,
// does it truncate its log and copy the records again. Until then it has all other records, so it stays
// or becomes the leader if no other replica can lead. The records of a hole are given up only when every
// other replica has shown that it lacks them, too.

// OffsetRange is the range of offsets [From, To).
type OffsetRange struct{ From, To int64 }

// blockedFetches describes the fetches of a follower that the leader has refused because of a hole.
type blockedFetches struct {
	offset      int64
	first, last time.Time // Zero if the follower's last fetch was served.
}

// Damaged reports whether the log has a hole that is neither being repaired nor given up.
func (s *ReplicaStateMachine) Damaged() bool { return s.damaged }

// Complete reports whether the log is known to have all committed records, so that older copies are not
// needed. To have reached the leader's high watermark is not enough, because a new leader's can be too low.
func (s *ReplicaStateMachine) Complete() bool {
	return s.loss == intact && !s.forced && slices.Contains(s.known.ISR, s.node)
}

// stepsAside reports whether the replica must be no candidate for leadership because of a hole.
func (s *ReplicaStateMachine) stepsAside() bool {
	if s.role == Leader {
		return s.damaged && s.known.Substitute
	}
	return s.damaged && s.known.Leader >= 0
}

func (s *ReplicaStateMachine) onFollowerBlocked(now time.Time, ev FollowerBlocked) Effects {
	if i := followerIndex(s.followers, ev.Replica); i >= 0 {
		b := &s.followers[i].blocked
		if b.first.IsZero() || b.offset != ev.Offset {
			*b = blockedFetches{offset: ev.Offset, first: now}
		}
		b.last = now
	}
	return newEmptyEffects()
}

// handleDamage runs after each event, and adds the next step of a repair to eff.
func (s *ReplicaStateMachine) handleDamage(eff *Effects) {
	switch a := &s.known; {
	case !s.damaged || s.role == Idle:
	case len(a.Replicas) == 1:
		s.damaged, eff.Skip = false, OffsetRange{0, math.MaxInt64}
	case s.role == Leader:
		if offset, ok := s.offsetThatNoReplicaHas(); ok {
			s.damaged, eff.Skip = false, OffsetRange{offset, offset + 1}
		}
	case a.Leader < 0 || s.fetch.status == cutting || s.fetch.status == writing:
	// Without directories, the replica must wait until its silence has cost it its place in the ISR.
	case a.Directory == DirLost, a.Directory == DirUnsupported && !slices.Contains(a.ISR, s.node):
		s.damaged, s.loss, s.fetch.lossBefore = false, lacking, new(s.loss)
		s.requestTruncation(BeforeDamage, s.end, eff)
	}
}

// offsetThatNoReplicaHas returns the offset of a hole if every follower has been waiting at one.
//
// One refused fetch proves nothing, because the follower may still find the records in the files that it
// has set aside. If followers wait at different holes, the last one is given up. The follower that waits
// there has the records of the earlier holes, and can then catch up and lead.
func (s *ReplicaStateMachine) offsetThatNoReplicaHas() (offset int64, ok bool) {
	for _, p := range s.followers {
		if p.blocked.first.IsZero() || p.blocked.last.Sub(p.blocked.first) < s.cfg.LagTime {
			return 0, false
		}
		offset = max(offset, p.blocked.offset)
	}
	for i := range s.followers {
		s.followers[i].blocked = blockedFetches{} // The next hole needs its own proof.
	}
	return offset, true
}

func (s *ReplicaStateMachine) onLogRefilled(ev LogRefilled) Effects {
	eff := newEmptyEffects()
	if ev.End > s.end {
		s.end, s.fetch.after = ev.End, time.Time{}
		eff.Flush, eff.Fetch = s.needsFlush(), true
	}
	return eff
}

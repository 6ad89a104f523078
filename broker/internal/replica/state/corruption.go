package state

import (
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
)

// This file decides what a replica does about a corrupt range in its log. The reasons are in
// docs/internals/adr/0041-rebuild-and-salvage.md.
//
// A corrupt replica serves nothing at the range. It reports its directory as lost, which takes it out of the ISR and
// hands its leadership over. It keeps all other records, so it stays or becomes the leader if no other replica can
// lead, and the others can refill their ranges from it. If a refill fails, a follower rebuilds its log from the leader.
//
// If the leader cannot read the range either, stepping aside gains nothing. The replicas then replicate as usual, and
// only a salvage ends that state.
//
// A leader without a substitute may have a range that reaches beyond all other logs. Nobody can refill or copy it, although
// the others may have all of it that was committed. Only the controller can tell, so the leader asks once for an election.

// OffsetRange is the range of offsets [From, To).
type OffsetRange struct{ From, To int64 }

// RepairAttempted reports the result of repair.Refill, after the CorruptionChanged event that follows from it.
type RepairAttempted struct {
	repair.Result

	// LeaderEpoch and Replicas are those of the partition when the attempt began.
	LeaderEpoch int32
	Replicas    []int32
	FirstRange  OffsetRange // The first one.
}

// awaitsRepair reports whether another replica may be able to repair the log.
func (s *ReplicaStateMachine) awaitsRepair() bool { return s.cond.IsCorrupt && !s.sharesCorruption }

// stepsAside reports whether the replica must be no candidate for leadership because of a corrupt range.
func (s *ReplicaStateMachine) stepsAside() bool {
	if s.role == Leader {
		return s.awaitsRepair() && (s.known.Substitute || s.hasAskedForElection && s.askedInEpoch == s.known.LeaderEpoch)
	}
	return s.awaitsRepair() && s.known.Leader >= 0
}

// MayRepair reports whether a repair may begin. A leader hands over first, so that its clients do not wait for the repair.
func (s *ReplicaStateMachine) MayRepair() bool {
	return s.role == Follower || s.role == Leader && (!s.stepsAside() || s.known.Directory == DirUnsupported)
}

// mayAskForElection is false after the first time, because the controller elects this replica again if it knows no better one.
func (s *ReplicaStateMachine) mayAskForElection() bool {
	return !s.hasAskedForElection && len(s.known.ISR) == 1 && s.known.Directory != DirUnsupported
}

func (s *ReplicaStateMachine) onCorruptionChanged(ev CorruptionChanged) Effects {
	eff := newEmptyEffects()
	s.cond.IsCorrupt, eff.Fetch = ev.IsCorrupt, s.cond.IsCorrupt && !ev.IsCorrupt
	if !s.cond.IsCorrupt {
		s.sharesCorruption, s.unrepairable, s.fetch.compare, s.hasAskedForElection = false, nil, false, false
	}
	return eff
}

func (s *ReplicaStateMachine) onRepairAttempted(ev RepairAttempted) Effects {
	eff := newEmptyEffects()
	if !s.cond.IsCorrupt || ev.Filled > 0 || ev.LeaderEpoch != s.known.LeaderEpoch || !slices.Equal(ev.Replicas, s.known.Replicas) {
		return eff
	}
	if s.role == Leader {
		// A replica outside the ISR cannot be elected. Stepping aside for it would pass the leadership between corrupt replicas forever.
		s.sharesCorruption = !slices.ContainsFunc(ev.Different, func(id int32) bool { return slices.Contains(s.known.ISR, id) })
		if len(ev.OutOfRange) > 0 && len(ev.Silent) == 0 && s.mayAskForElection() {
			s.sharesCorruption, s.hasAskedForElection, s.askedInEpoch = false, true, s.known.LeaderEpoch
		}
		eff.OfferSalvage = s.MayRepair()
		return eff
	}
	hasLeader := func(ids []int32) bool { return slices.Contains(ids, s.known.Leader) }
	switch {
	case s.known.Leader < 0 || hasLeader(ev.Silent):
	case hasLeader(ev.OutOfRange):
		// The range may be in records that have diverged or expired. An ordinary fetch finds that out.
		s.sharesCorruption, s.fetch.compare, eff.Fetch = false, true, true
	case hasLeader(ev.Corrupt): // A rebuild would stop at the same offsets.
		s.sharesCorruption, s.unrepairable, eff.Fetch = !hasLeader(ev.Different), nil, true
	case s.MayHaveOverruledRecords(s.known.LastUncleanEpoch):
		// An ordinary fetch must first quarantine what an unclean election has discarded. A rebuild would drop it.
		s.sharesCorruption, s.fetch.compare, eff.Fetch = false, true, true
	default:
		s.sharesCorruption, s.unrepairable = false, new(ev.FirstRange)
	}
	return eff
}

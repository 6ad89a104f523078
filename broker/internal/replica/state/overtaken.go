package state

import (
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
)

// This file keeps deleted keys and aborted records from coming back; see docs/internals/adr/0021-overtaken-replicas.md.
//
// A follower is overtaken when it copies a part of the log from which compaction has removed records. These may have been
// tombstones or markers for records that it has. It stays out of the ISR until it has compared its log with the leader's.

// overtakenState describes an overtaken replica.
type overtakenState struct {
	// end is the offset below which deletions may be missing.
	end int64
	// source is a replica that has removed each deletion that is missing here. It is zero if none is known.
	source overtakenSource
	// aloneSince is the time since which a leader has found no replica to compare with.
	aloneSince time.Time
}

type overtakenSource struct {
	known       bool
	replica     int32
	leaderEpoch int32
}

// Overtaken reports that the follower is about to append batches up to End, from which records are missing.
type Overtaken struct{ End int64 }

// LogCompared reports the result of repair.Compare, after its changes were installed.
type LogCompared struct {
	repair.Compared

	LeaderEpoch int32 // When the pass began.
}

func (Overtaken) isEvent()   {}
func (LogCompared) isEvent() {}

// IsOvertaken reports whether the log may have records whose deletion it has missed.
func (s *ReplicaStateMachine) IsOvertaken() bool { return s.overtaken != nil }

// waitsForComparison reports whether the next fetch could bring an overtaken follower into the ISR. That is also so
// while it does not know the high watermark of its leader.
func (s *ReplicaStateMachine) waitsForComparison() bool {
	return s.IsOvertaken() && s.end >= s.fetch.leaderHW && !s.fetch.compare
}

// NextComparison returns the pass that is due, without its functions and its log. The caller limits the range to what it
// can replace.
func (s *ReplicaStateMachine) NextComparison() (c repair.Comparison, due bool) {
	if !s.IsOvertaken() || s.damaged {
		return c, false
	}
	c = repair.Comparison{Range: repair.Range{From: s.start, To: s.overtaken.end}, End: s.end, Leads: s.role == Leader}
	if c.Leads {
		c.Sources = slices.DeleteFunc(slices.Clone(s.known.Replicas), func(id int32) bool { return id == s.node })
		return c, true
	}
	c.Sources, c.CatchUp = []int32{s.known.Leader}, s.fetch.leaderHW == 0
	return c, s.role == Follower && s.fetch.status == fetching && s.waitsForComparison()
}

func (s *ReplicaStateMachine) onOvertaken(ev Overtaken) Effects {
	leader := overtakenSource{true, s.known.Leader, s.known.LeaderEpoch}
	if s.overtaken == nil {
		s.overtaken = &overtakenState{source: leader}
	}
	o := s.overtaken
	if o.source != leader {
		o.source = overtakenSource{}
	}
	o.end = max(o.end, ev.End)
	return newEmptyEffects()
}

func (s *ReplicaStateMachine) onLogCompared(now time.Time, ev LogCompared) Effects {
	eff, o := newEmptyEffects(), s.overtaken
	if o == nil {
		return eff
	}
	if ev.LeaderEpoch != s.known.LeaderEpoch {
		o.source, o.aloneSince = overtakenSource{}, time.Time{}
		return eff
	}
	eff.Fetch = true
	if ev.Outcome != repair.NoSource || s.role != Leader {
		o.aloneSince = time.Time{}
	} else if o.aloneSince.IsZero() {
		o.aloneSince = now
	}
	switch source := (overtakenSource{true, ev.Source, ev.LeaderEpoch}); ev.Outcome {
	case repair.NoSource:
		if s.role == Leader && (len(s.known.Replicas) == 1 || now.Sub(o.aloneSince) >= s.cfg.LagTime) {
			s.overtaken = nil
		}
	case repair.Diverged:
		s.fetch.compare = true
	case repair.InBucket: // The leader then sends it to the bucket, as a new replica.
		if s.role == Follower && s.fetch.status == fetching {
			s.requestTruncation(Fully, s.start, &eff)
			eff.Truncate.BelowHW = false // The leader has all of these records.
		}
	case repair.Behind:
		s.fetch.leaderHW = ev.HighWatermark
	case repair.Changed:
		o.source = source
	case repair.Same:
		if o.source == source {
			s.overtaken = nil
		} else {
			o.source = source
		}
	}
	return eff
}

// maxComparisonWait is how long the leader's cleaner waits for a follower that has stopped fetching.
const maxComparisonWait = time.Hour

// CleanerHold returns what the other replicas need of this replica's cleaner. If keepDeletions is true, one of them may
// lack deletions. The cleaner must not pass the offset end, or a follower that is comparing would have to do so again.
func (s *ReplicaStateMachine) CleanerHold(now time.Time) (keepDeletions bool, end int64) {
	end = math.MaxInt64
	for i := range s.followers {
		if p := &s.followers[i]; !slices.Contains(s.isr, p.ID) && s.isISREligible(p) && now.Sub(p.LastFetch) < maxComparisonWait {
			end = min(end, p.LeaderEnd)
		}
	}
	return s.role == Idle || len(s.known.ISR) < len(s.known.Replicas), end
}

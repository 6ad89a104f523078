package state

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
)

// This file decides when a follower copies its whole log again, and when that copy is complete. The reasons are in
// docs/internals/adr/0041-rebuild-and-salvage.md.
//
// A rebuilding follower appends nothing to its old log, so that log stays a prefix of the leader's. It sends no ordinary
// fetch either, unless the leader has said that the log must be truncated, because such a fetch could bring it into the
// ISR. Only the mark of an unverified log is stored: after a restart, the same facts lead to the same decision.

// RebuildReason says why a follower rebuilds its log.
type RebuildReason int8

const (
	// NoRebuild means that the follower continues its log.
	NoRebuild RebuildReason = iota
	// MissedDeletions means that the leader has removed tombstones or markers that the follower never got.
	MissedDeletions
	// LacksValues means that compaction has removed values in favor of records that an election may have discarded.
	LacksValues
	// Unrepairable means that the log has a corrupt range that no other replica can refill.
	Unrepairable
	// Unverified means that the disk has lost its journal, or a tiered log its producer snapshots. It also means that the
	// disk may be from before a salvage.
	Unverified
)

func (r RebuildReason) String() string {
	return [...]string{
		"none",
		"the leader has removed tombstones or transaction markers that this replica never got",
		"compaction has removed values in favor of records that an unclean election may have discarded",
		"no other replica can refill a corrupt range",
		"the journal or the producer snapshots are lost, or the disk may be from before a salvage, so nothing shows whether this log is right",
	}[r]
}

// Copy describes the new copy of a rebuild. The caller sets the exported fields from the copy's log.
type Copy struct {
	Start, End int64
	LastEpoch  int32 // -1 if the copy has none.

	origin      origin
	leaderEpoch int32 // In which the copy last got records.
	horizon     int64 // The highest compact.Horizon.Values of its sources.
}

// origin identifies the state of the leader's log when an empty log began to copy it. Such a log lacks the values of all
// deletions that were removed before, so it misses only the deletions that the leader removes later.
type origin struct {
	isKnown     bool
	leaderEpoch int32
	removals    int64
}

// continuation says whether a log may append a leader's records.
type continuation int8

const (
	mayAppend continuation = iota
	mustWait               // The leader's cleaner is replacing segments right now.
	hasMissedDeletions
)

// check judges a fetch response with records for a log that ends at the request's offset.
func (o *origin) check(ev *FetchResponseReceived, isEmpty bool) continuation {
	current := origin{true, ev.Request.CurrentEpoch, ev.Horizon.Removals}
	switch {
	case ev.Horizon.Deletions <= ev.Request.Offset:
	case ev.Horizon.Removals == compact.RemovalInProgress:
		return mustWait
	case isEmpty:
		*o = current
	case *o != current:
		return hasMissedDeletions
	}
	return mayAppend
}

// CopyResponseReceived is the leader's response to a request that NextCopyRequest returned for the same Copy.
type CopyResponseReceived struct {
	FetchResponseReceived

	Copy *Copy // Nil if there is none yet.
}

// CopyImpossible reports that there can be no second copy beside the old log. The caller sends it in place of doing
// BeginCopy.
type CopyImpossible struct {
	// IsTiered is true if the reason is that the log continues a bucket. Otherwise the disk lacks room.
	IsTiered bool
}

// LogUnverified reports that the log has the mark of logstore.Store.MarkUnverified. The replica then lacks records until it is
// rebuilt. If it is elected before, no better log is known.
type LogUnverified struct{}

func (LogUnverified) isEvent()        {}
func (CopyResponseReceived) isEvent() {}
func (CopyImpossible) isEvent()       {}

// CopyAction is what the caller does with the new copy after a CopyResponseReceived.
type CopyAction int8

const (
	// PauseCopy means that the next request must wait for a backoff.
	PauseCopy CopyAction = iota
	// BeginCopy creates an empty copy at CopyStart.
	BeginCopy
	// ContinueCopy means that the next request may follow at once.
	ContinueCopy
	// AppendToCopy appends the records of the response.
	AppendToCopy
	// DiscardCopy deletes the copy, so that the rebuild begins again.
	DiscardCopy
)

// RebuildReason returns NoRebuild unless the replica is a follower that must copy its log again.
func (s *ReplicaStateMachine) RebuildReason() RebuildReason {
	switch {
	case s.cond.IsUnverified:
		return Unverified
	case s.stale == NoRebuild && s.unrepairable != nil:
		return Unrepairable
	}
	return s.stale
}

func (s *ReplicaStateMachine) onLogUnverified() Effects {
	eff := newEmptyEffects()
	s.cond.IsUnverified, s.cond.loss, eff.View = true, lacking, true
	return eff
}

// IsIncomplete reports whether compaction has removed values from the log in favor of records that the log does not have.
func (s *ReplicaStateMachine) IsIncomplete() bool { return s.lacksValuesAt(s.end) }

// lacksValuesAt is IsIncomplete for a log that is truncated to an offset.
func (s *ReplicaStateMachine) lacksValuesAt(end int64) bool {
	return s.log.LocalStartOffset() < end && end < s.log.Horizon().Values
}

// NextCopyRequest returns the next request of a rebuild, which must not count as a follower's fetch. c is nil if there
// is no copy yet. The first request to each leader asks about the end of the old log, because records that this leader
// lacks must be truncated, and possibly quarantined, before the old log is replaced.
func (s *ReplicaStateMachine) NextCopyRequest(c *Copy) (FetchRequest, bool) {
	if s.RebuildReason() == NoRebuild || s.role != Follower || s.fetch.status != fetching || s.fetch.compare {
		return FetchRequest{}, false
	}
	f := FetchRequest{Leader: s.known.Leader, CurrentEpoch: s.known.LeaderEpoch, Offset: s.end, LastEpoch: s.log.LastEpoch()}
	if s.fetch.isPrefix && c != nil {
		f.Offset, f.LastEpoch = c.End, c.LastEpoch
	}
	return f, true
}

func (s *ReplicaStateMachine) onCopyResponse(ev CopyResponseReceived) Effects {
	eff, c := newEmptyEffects(), ev.Copy
	if want, ok := s.NextCopyRequest(c); !ok || want != ev.Request {
		return eff
	}
	isAboutOldLog := !s.fetch.isPrefix || c == nil
	differs := ev.Diverging != nil || ev.Failure == OutOfRange || ev.Failure == MovedToBucket
	switch {
	case differs && isAboutOldLog:
		s.fetch.compare, eff.Fetch = true, true
	case differs:
		eff.Copy = DiscardCopy
	case ev.Failure != OK:
	case c == nil:
		s.fetch.isPrefix, s.fetch.leaderStart, eff.Copy = true, ev.LogStart, BeginCopy
	case s.mayBeOverruled(c):
		eff.Copy = DiscardCopy
	case isAboutOldLog:
		s.fetch.isPrefix, eff.Copy = true, ContinueCopy
	case ev.Records:
		switch c.origin.check(&ev.FetchResponseReceived, c.Start == c.End) {
		case mayAppend:
			c.leaderEpoch, c.horizon, eff.Copy = s.known.LeaderEpoch, max(c.horizon, ev.Horizon.Values), AppendToCopy
		case hasMissedDeletions:
			eff.Copy = DiscardCopy
		case mustWait:
		}
	}
	return eff
}

// mayBeOverruled reports whether an unclean election may have discarded records that the copy's source had.
func (s *ReplicaStateMachine) mayBeOverruled(c *Copy) bool {
	return c.Start < c.End && c.leaderEpoch < s.known.LastUncleanEpoch
}

// CopyStart returns the offset at which BeginCopy creates the copy.
func (s *ReplicaStateMachine) CopyStart() int64 {
	if s.cond.IsUnverified { // It may have lost its first segments.
		return s.fetch.leaderStart
	}
	return max(s.start, s.fetch.leaderStart)
}

// IsCopyComplete reports whether the copy may replace the old log now. It must reach as far as the old log, because the
// controller may count on those records. Ordinary fetches bring the rest.
func (s *ReplicaStateMachine) IsCopyComplete(c *Copy) bool {
	_, ok := s.NextCopyRequest(c)
	return ok && s.fetch.isPrefix && c.End >= max(s.end, c.horizon) && !s.mayBeOverruled(c)
}

// CopyPlan says how a rebuild goes on.
type CopyPlan struct {
	Request    FetchRequest // See NextCopyRequest.
	HasRequest bool
	IsComplete bool // See IsCopyComplete.
	MayDropLog bool // See MayRebuildInPlace.
}

// PlanCopy returns the plan for a copy, which may be nil.
func (s *ReplicaStateMachine) PlanCopy(c *Copy) CopyPlan {
	request, ok := s.NextCopyRequest(c)
	return CopyPlan{Request: request, HasRequest: ok, IsComplete: c != nil && s.IsCopyComplete(c), MayDropLog: s.MayRebuildInPlace()}
}

// MayRebuildInPlace reports whether enough other replicas are in sync that this one can do without its old log.
func (s *ReplicaStateMachine) MayRebuildInPlace() bool {
	return !slices.Contains(s.known.ISR, s.node) && len(s.known.ISR) >= max(int(s.cfg.MinISR), 1)
}

// onCopyImpossible drops the part of the log that cannot stay. Ordinary fetches then copy it again.
func (s *ReplicaStateMachine) onCopyImpossible(ev CopyImpossible) Effects {
	eff := newEmptyEffects()
	if _, ok := s.NextCopyRequest(nil); !ok || !s.fetch.isPrefix || !ev.IsTiered && !s.MayRebuildInPlace() {
		return eff
	}
	if s.cond.loss = lacking; s.RebuildReason() == Unrepairable {
		s.requestTruncation(To, max(s.unrepairable.From, s.start), &eff)
	} else {
		s.requestTruncation(Fully, min(s.start, s.CopyStart()), &eff)
	}
	eff.Truncate.BelowHW, eff.Truncate.IsRedundant = false, true
	return eff
}

// maxCopyPause is how long a leader keeps all deletions for a rebuild that has stopped reading.
const maxCopyPause = time.Hour

// DeletionHold says how long a cleaner keeps tombstones and markers beyond delete.retention.ms.
type DeletionHold int8

const (
	// NoHold means that all replicas are in sync.
	NoHold DeletionHold = iota
	// BoundedHold is for a replica outside the ISR, which may never return.
	BoundedHold
	// FullHold is for a follower that is rebuilding, because each removal would make it begin again.
	FullHold
)

// DeletionHold returns what the other replicas need of this replica's cleaner. lastCopyRead is when a rebuild last read
// from this replica.
func (s *ReplicaStateMachine) DeletionHold(now, lastCopyRead time.Time) DeletionHold {
	switch {
	case s.role != Idle && len(s.known.ISR) >= len(s.known.Replicas):
		return NoHold
	case s.role == Leader && now.Sub(lastCopyRead) < maxCopyPause:
		return FullHold
	}
	return BoundedHold
}

package state

import (
	"fmt"
	"slices"
	"time"
)

// This file is the follower's side of replication. A follower always fetches from its log end offset, and
// includes the leader epoch of its last record. If that epoch shows that the logs have diverged, the leader
// responds with an offset instead of records, and the follower truncates. Otherwise the follower appends the
// records and adopts the leader's high watermark.

// followerFetchState tracks how a follower is fetching from its leader. It holds no fetch offset,
// because the next fetch always begins at the end of the follower's log.
type followerFetchState struct {
	after time.Time     // No fetch before this time, after a failure.
	early time.Duration // Last backoff after a failure of kind Early in this leader epoch.

	// The leader's high watermark and log start offset, from the fetch response that is being
	// appended.
	leaderHW, leaderStart int64
	// caughtUp is the last time at which the log had all records below leaderHW. It is zero after the
	// replica has left the ISR.
	caughtUp time.Time
	// The log's end offset and last epoch before the current truncation. They are used to
	// detect a truncation that changed nothing.
	truncatedEnd   int64
	truncatedEpoch int32
	// sameTruncations counts consecutive truncations to the same offset, lastTruncation. It stops at maxSameTruncations.
	sameTruncations int32
	lastTruncation  int64
	// compare lets a corrupt or rebuilding follower fetch once, to learn where it must truncate. It appends nothing.
	compare bool
	// isPrefix is true once the leader has told a rebuilding follower that its old log has not diverged.
	isPrefix bool
	origin   origin
	status   followerFetchPhase
}

// firstEarlyPause is the initial backoff after a fetch from a broker that does not know yet that it
// is the leader. The backoff doubles up to Config.Backoff.
//
// It starts short for two reasons. Brokers learn of an election within milliseconds of each other.
// Also, producers with acks=all are blocked during the backoff.
const firstEarlyPause = 10 * time.Millisecond

type followerFetchPhase int8

const (
	notFetching followerFetchPhase = iota // There is no leader.
	fetching
	writing    // A response is being appended.
	truncating // The log is being truncated.
	asking     // The leader was asked for its earliest and latest offset.
	failed     // No fetch until the next leader epoch.
)

// becomeFollower makes this broker a follower. If it is already a follower, becomeFollower updates
// the partition's leader, epochs and replicas.
func (s *ReplicaStateMachine) becomeFollower(a PartitionMetadataReceived) Effects {
	eff := newEmptyEffects()
	eff.View = true
	newEpoch := a.LeaderEpoch > s.known.LeaderEpoch || s.role != Follower
	if s.IsInSyncByMetadata() && !slices.Contains(a.ISR, s.node) {
		s.fetch.caughtUp = time.Time{}
	}
	s.role = Follower
	s.known = a
	if slices.Contains(a.ISR, s.node) {
		s.confirmedEpoch = a.LeaderEpoch
	}
	s.isr, s.pending, s.followers, s.epochStart = nil, nil, nil, -1
	// The new leader may lack these records, so their producers must send them again.
	for _, w := range s.waits.popAll() {
		eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket, Err: s.notLeaderError()})
	}
	for _, w := range s.lowWaits.popAll() {
		eff.Answers = append(eff.Answers, OffsetWaitResult{Ticket: w.ticket, Err: s.notLeaderError(), LowWatermark: -1})
	}
	if !newEpoch {
		return eff
	}
	eff.Fetch = true
	s.fetch = followerFetchState{status: fetching}
	if a.Leader < 0 {
		s.fetch.status = notFetching
		return eff
	}
	if s.IsIncomplete() && s.MayHaveOverruledRecords(a.LastUncleanEpoch) {
		s.stale = LacksValues
	}
	if s.log.LastEpoch() < 0 && s.end > s.hw {
		// Without leader epochs, the follower cannot find where its log diverges from the leader's. So it
		// truncates to the high watermark.
		s.requestTruncation(To, s.hw, &eff)
	}
	return eff
}

// NextFetchRequest returns the next request to the leader, if there is one.
func (s *ReplicaStateMachine) NextFetchRequest(now time.Time) (FetchRequest, bool) {
	if s.role != Follower || s.fetch.status != fetching || s.awaitsRepair() && !s.fetch.compare || now.Before(s.fetch.after) || s.NeedsFlush() {
		return FetchRequest{}, false
	}
	if s.RebuildReason() != NoRebuild && !s.fetch.compare {
		return FetchRequest{}, false
	}
	return FetchRequest{
		Leader:        s.known.Leader,
		CurrentEpoch:  s.known.LeaderEpoch,
		Offset:        s.end,
		LastEpoch:     s.log.LastEpoch(),
		LogStart:      s.start,
		HighWatermark: s.hw,
	}, true
}

// FetchBackoffDeadline returns the time at which the follower may fetch again. It returns the zero
// time if this replica is not a follower or has stopped fetching.
func (s *ReplicaStateMachine) FetchBackoffDeadline() time.Time {
	if s.role != Follower || s.fetch.status != fetching {
		return time.Time{}
	}
	return s.fetch.after
}

// onFetchResponse handles the leader's fetch response.
func (s *ReplicaStateMachine) onFetchResponse(now time.Time, ev FetchResponseReceived) Effects {
	eff := newEmptyEffects()
	// Ignore the response if the leader has changed or the log was truncated since the request, because its
	// records may no longer continue the log.
	if ask, ok := s.NextFetchRequest(now); !ok || ask.CurrentEpoch != ev.Request.CurrentEpoch ||
		ask.Offset != ev.Request.Offset || ask.LastEpoch != ev.Request.LastEpoch {
		return eff
	}
	s.fetch.compare = false // A second fetch could wait forever, because a fetch session omits an idle partition from its responses.
	switch ev.Failure {
	case OK:
	case OutOfRange:
		s.fetch.status = asking
		eff.AskBounds = true
		return eff
	case Fenced:
		s.fetch.status = failed
		return eff
	case Early:
		s.fetch.early = min(max(2*s.fetch.early, firstEarlyPause), s.cfg.Backoff)
		s.fetch.after = now.Add(s.fetch.early)
		return eff
	case MovedToBucket:
		s.startFetchBackoff(now)
		return eff
	default:
		s.startFetchBackoff(now)
		return eff
	}
	if ev.Diverging != nil {
		// The follower's log diverges from the leader's and must be truncated first. So ignore the high
		// watermark and the log start offset in this response.
		s.requestTruncation(To, s.truncationOffset(*ev.Diverging), &eff)
		return eff
	}
	s.confirmedEpoch = s.known.LeaderEpoch
	s.fetch.leaderHW, s.fetch.leaderStart = ev.HighWatermark, ev.LogStart
	switch {
	case s.awaitsRepair(), s.stale != NoRebuild, s.cond.IsUnverified: // It has only compared its log.
	case ev.NoRoom:
		s.startFetchBackoff(now)
	case ev.Records && s.hasOnlyDeletedRecords(ev.LogStart):
		s.requestTruncation(Fully, ev.LogStart, &eff)
		return eff
	case ev.Records:
		switch s.fetch.origin.check(&ev, s.log.LocalStartOffset() == s.end) {
		case mayAppend:
			s.fetch.status = writing
			eff.Append = true
			return eff
		case mustWait:
			s.startFetchBackoff(now)
		case hasMissedDeletions:
			s.stale = MissedDeletions
		}
	}
	s.adoptLeaderWatermarkAndLogStart(now, &eff)
	eff.Flush = s.waitsForFirstSync()
	return eff
}

// hasOnlyDeletedRecords reports whether the follower's log ends exactly at the leader's log start offset, and
// must be emptied before it continues. There are two reasons. The leader has no epochs below its start offset,
// so it cannot tell whether the follower's records have diverged. Also, the leader's first batch may begin
// below its start offset, and only an empty log accepts such a batch.
func (s *ReplicaStateMachine) hasOnlyDeletedRecords(leaderStart int64) bool {
	return s.start < s.end && s.end == leaderStart && !s.IsInSyncByMetadata()
}

// truncationOffset returns the offset to which a diverged follower must truncate its log. d comes
// from the leader. d.Epoch is the leader's largest epoch that is less than or equal to the follower's
// last epoch. d.End is the end offset of d.Epoch in the leader's log.
//
// There are two cases:
//   - The follower's log contains d.Epoch. The two logs then match up to the smaller of their end
//     offsets for that epoch (KIP-101).
//   - The follower's log does not contain d.Epoch. The follower then truncates to the end of its
//     largest epoch below d.Epoch, and fetches again to compare that epoch (KIP-279).
//
// Simpler rules are unsafe. Truncating to the high watermark could lose committed records. Always
// truncating to d.End could keep diverged records.
func (s *ReplicaStateMachine) truncationOffset(d EpochEndOffset) int64 {
	if d.End < 0 {
		return s.end
	}
	if d.Epoch < 0 {
		return min(d.End, s.end)
	}
	epoch, end := s.log.EndOffsetForEpoch(d.Epoch)
	switch {
	case end < 0:
		return min(d.End, s.end)
	case epoch != d.Epoch:
		return min(end, s.end)
	}
	return min(end, d.End, s.end)
}

// requestTruncation sets eff.Truncate, which tells the caller to truncate the log. It does so even if
// there are no records to remove, because truncation also removes the leader epochs that start at the
// log end offset.
func (s *ReplicaStateMachine) requestTruncation(kind TruncationKind, offset int64, eff *Effects) {
	if kind == To && offset < s.end && s.lacksValuesAt(offset) {
		s.stale = LacksValues
	}
	s.fetch.status = truncating
	s.fetch.truncatedEnd, s.fetch.truncatedEpoch = s.end, s.log.LastEpoch()
	eff.Truncate = LogTruncationRequest{Kind: kind, Offset: offset, BelowHW: max(offset, s.start) < s.hw}
}

// maxSameTruncations is the number of identical truncations after which a follower backs off. Finding the point of
// divergence normally takes fewer.
const maxSameTruncations = 4

func (s *ReplicaStateMachine) onLogTruncated(now time.Time, ev LogTruncated) Effects {
	if s.fetch.status != truncating {
		panic("BUG: log truncated, which was not asked for")
	}
	eff := newEmptyEffects()
	if s.cond.IsCorrupt && ev.End < s.end {
		s.cond.loss = lacking // A start cannot tell the epochs in a corrupt range, so it may only have looked diverged.
	}
	if ev.End == ev.LocalStart {
		s.stale, s.cond.IsUnverified, eff.View = NoRebuild, false, s.cond.IsUnverified
	} else if ev.End < s.end && s.lacksValuesAt(ev.End) { // The cleaner may have advanced since the request.
		s.stale = LacksValues
	}
	s.start, s.end = ev.Start, ev.End
	// Lower the synced offset too, because new, unsynced records will reuse the truncated offsets.
	s.flushed = max(min(s.flushed, s.end), ev.LocalStart)
	s.hw = max(min(s.hw, s.end), s.start, ev.LocalStart)
	s.fetch.status = fetching
	if s.fetch.lastTruncation != s.end {
		s.fetch.lastTruncation, s.fetch.sameTruncations = s.end, 0
	}
	s.fetch.sameTruncations = min(s.fetch.sameTruncations+1, maxSameTruncations)
	if s.fetch.truncatedEnd == s.end && s.fetch.truncatedEpoch == s.log.LastEpoch() || s.fetch.sameTruncations == maxSameTruncations {
		// Back off if the truncation changed nothing, or keeps removing the same records. The leader would
		// only send the same response again.
		s.startFetchBackoff(now)
	}
	eff.Fetch = true
	return eff
}

// onBucketStartFound empties the local log and restarts it at an offset below which tiered storage has all
// records. It does so for a corrupt log too, because no other replica may still have those records on disk.
func (s *ReplicaStateMachine) onBucketStartFound(ev BucketStartFound) Effects {
	eff := newEmptyEffects()
	if s.role == Follower && s.fetch.status == fetching && ev.CurrentEpoch == s.known.LeaderEpoch && ev.From == s.end {
		s.fetch.after = time.Time{}
		s.requestTruncation(ToBucket, ev.Offset, &eff)
	}
	return eff
}

func (s *ReplicaStateMachine) startFetchBackoff(now time.Time) {
	s.fetch.after = now.Add(s.cfg.Backoff)
}

// onLeaderOffsetsReceived handles the leader's earliest and latest offsets. The follower asked for
// them because its fetch failed with OFFSET_OUT_OF_RANGE.
func (s *ReplicaStateMachine) onLeaderOffsetsReceived(now time.Time, ev LeaderOffsetsReceived) Effects {
	eff := newEmptyEffects()
	if s.fetch.status != asking || ev.CurrentEpoch != s.known.LeaderEpoch {
		return eff
	}
	switch {
	case ev.Failure == Fenced:
		s.fetch.status = failed
	case ev.Failure != OK:
		s.fetch.status = fetching
		s.startFetchBackoff(now)
		eff.Fetch = true
	case ev.End < s.start:
		// The leader's log ends before this log starts. Restart at the leader's start offset. Kafka restarts
		// at the leader's end offset, which would put the follower in sync without the leader's records.
		s.requestTruncation(Fully, ev.Start, &eff)
	case ev.End < s.end:
		// The follower's records beyond the leader's log end were never committed, or an
		// unclean election discarded them.
		s.requestTruncation(To, ev.End, &eff)
	case ev.Start > s.end:
		// The leader has already deleted the records that this follower needs next, so restart
		// the log at the leader's start offset.
		s.requestTruncation(Fully, ev.Start, &eff)
	case s.cond.IsUnverified && s.log.LastEpoch() > s.known.LeaderEpoch:
		// Without seals, no checksum covers the epoch of a batch. The leader cannot compare one that it has not reached.
		_, end := s.log.EndOffsetForEpoch(s.known.LeaderEpoch)
		s.requestTruncation(To, max(end, s.start), &eff)
	default:
		s.fetch.status = fetching
		s.startFetchBackoff(now)
		eff.Fetch = true
	}
	return eff
}

func (s *ReplicaStateMachine) onFollowerLogAppended(now time.Time, ev FollowerLogAppended) Effects {
	if s.fetch.status != writing || ev.End < s.end {
		panic(fmt.Sprintf("BUG: follower wrote up to %d, log ended at %d", ev.End, s.end))
	}
	eff := newEmptyEffects()
	s.end = ev.End
	s.fetch.status = fetching
	eff.Flush = s.NeedsFlush()
	s.adoptLeaderWatermarkAndLogStart(now, &eff)
	return eff
}

func (s *ReplicaStateMachine) onFollowerAppendFailed(now time.Time, ev FollowerAppendFailed) Effects {
	if s.fetch.status != writing || ev.End < s.end {
		panic(fmt.Sprintf("BUG: follower failed to write, log ends at %d and ended at %d", ev.End, s.end))
	}
	s.end = ev.End
	s.fetch.status = fetching
	s.startFetchBackoff(now)
	eff := newEmptyEffects()
	eff.Flush, eff.Fetch = s.NeedsFlush(), true
	return eff
}

// adoptLeaderWatermarkAndLogStart adopts the leader's high watermark and log start offset, but never moves
// them beyond the end of the follower's log.
func (s *ReplicaStateMachine) adoptLeaderWatermarkAndLogStart(now time.Time, eff *Effects) {
	s.adoptLeaderHighWatermark(eff)
	if s.end >= s.fetch.leaderHW {
		s.fetch.caughtUp = now
	}
	if s.cond.loss == lacking && s.end >= s.fetch.leaderHW && !s.cond.IsUnverified {
		s.cond.loss = copied
	}
	eff.Fetch = true
}

// adoptLeaderHighWatermark raises the follower's high watermark to the leader's, and then its log start offset.
func (s *ReplicaStateMachine) adoptLeaderHighWatermark(eff *Effects) {
	// Never lower the high watermark. A new leader may report a lower one, but still has all committed
	// records.
	if hw := min(s.fetch.leaderHW, s.highWatermarkUpperBound()); hw > s.hw {
		s.hw = hw
		eff.HighWatermark = hw
	}
	// The log start offset must not pass the high watermark, because records above the high
	// watermark may still be truncated.
	if s.fetch.leaderStart > s.start && s.fetch.leaderStart <= s.hw {
		s.start = s.fetch.leaderStart
		eff.AdvanceStart = s.start
	}
}

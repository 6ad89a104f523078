package state

import (
	"fmt"
	"time"
)

// fetchState is a follower's progress with its leader. The next fetch always begins at the
// end of the follower's log.
type fetchState struct {
	status fetchStatus
	after  time.Time     // No fetch before this time, after a failure.
	early  time.Duration // The last pause after an Early failure in this leader epoch.

	// From the response that is being appended.
	leaderHW, leaderStart int64
	// The log's end and last epoch before the running truncation, to notice one that
	// changes nothing.
	cutEnd   int64
	cutEpoch int32
}

// firstEarlyPause is the pause after the first Early failure. It doubles up to
// Config.Backoff. Brokers apply an election within milliseconds of each other, and producers
// with acks=all wait during the pause.
const firstEarlyPause = 10 * time.Millisecond

type fetchStatus int8

const (
	notFetching fetchStatus = iota // There is no leader.
	fetching
	writing // A response is being appended.
	cutting // The log is being truncated.
	asking  // The leader was asked for its earliest and latest offset.
	failed  // No fetch until the next leader epoch.
)

// becomeFollower makes this broker a follower, or handles a new assignment of a follower.
func (s *State) becomeFollower(a Assigned) Effects {
	eff := noEffects()
	eff.View = true
	newEpoch := a.LeaderEpoch > s.known.LeaderEpoch || s.role != Follower
	s.role = Follower
	s.known = a
	s.isr, s.pending, s.followers, s.epochStart = nil, nil, nil, -1
	for _, w := range s.waits.takeAll() {
		eff.Answers = append(eff.Answers, Answer{Ticket: w.ticket, Err: s.notLeader()})
	}
	for _, w := range s.lowWaits.takeAll() {
		eff.Answers = append(eff.Answers, Answer{Ticket: w.ticket, Err: s.notLeader(), LowWatermark: -1})
	}
	if !newEpoch {
		return eff
	}
	eff.Fetch = true
	s.fetch = fetchState{status: fetching}
	if a.Leader < 0 {
		s.fetch.status = notFetching
		return eff
	}
	if s.epochs.LastEpoch() < 0 && s.end > s.hw {
		// A log without epochs cannot be compared with the leader's, so only committed
		// records are kept.
		s.requestTruncation(To, s.hw, &eff)
	}
	return eff
}

// NextFetch returns the next request to the leader, if there is one.
func (s *State) NextFetch(now time.Time) (Fetch, bool) {
	if s.role != Follower || s.fetch.status != fetching || now.Before(s.fetch.after) || s.countedEnd() < s.end {
		return Fetch{}, false
	}
	return Fetch{
		Leader:        s.known.Leader,
		CurrentEpoch:  s.known.LeaderEpoch,
		Offset:        s.end,
		LastEpoch:     s.epochs.LastEpoch(),
		LogStart:      s.start,
		HighWatermark: s.hw,
	}, true
}

// NotBefore returns when NextFetch may return a request without another event; the zero
// time if never.
func (s *State) NotBefore() time.Time {
	if s.role != Follower || s.fetch.status != fetching {
		return time.Time{}
	}
	return s.fetch.after
}

// onFetched handles the leader's response. It is discarded if NextFetch would return another
// request now: the leader has changed or the log was truncated since.
func (s *State) onFetched(now time.Time, ev Fetched) Effects {
	eff := noEffects()
	if ask, ok := s.NextFetch(now); !ok || ask.CurrentEpoch != ev.Request.CurrentEpoch ||
		ask.Offset != ev.Request.Offset || ask.LastEpoch != ev.Request.LastEpoch {
		return eff
	}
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
	default:
		s.pause(now)
		return eff
	}
	if ev.Diverging != nil {
		// The high watermark and log start of this response are not used, because the logs
		// still differ.
		s.requestTruncation(To, s.commonEnd(*ev.Diverging), &eff)
		return eff
	}
	s.fetch.leaderHW, s.fetch.leaderStart = ev.HighWatermark, ev.LogStart
	if ev.Records {
		s.fetch.status = writing
		eff.Append = true
		return eff
	}
	s.takeLeaderOffsets(&eff)
	return eff
}

// commonEnd returns the offset up to which this log certainly equals the leader's. d is the
// leader's largest epoch that is not above this log's last one, and its end in the leader's
// log.
//
// If this log has that epoch too, the logs are equal up to the smaller of its two ends
// (KIP-101). If it has not, they are equal at most up to the end of this log's largest
// epoch below it: the follower truncates there and asks again with that epoch (KIP-279).
// Truncating at the high watermark, or at the leader's offset alone, would lose committed
// records or keep wrong ones.
func (s *State) commonEnd(d EpochEnd) int64 {
	if d.End < 0 {
		return s.end
	}
	if d.Epoch < 0 {
		return min(d.End, s.end)
	}
	epoch, end := s.epochs.EpochEnd(d.Epoch)
	switch {
	case end < 0:
		return min(d.End, s.end)
	case epoch != d.Epoch:
		return min(end, s.end)
	}
	return min(end, d.End, s.end)
}

// requestTruncation asks for a truncation. It is needed even if it removes no records, because it removes
// epochs that begin at the log's end.
func (s *State) requestTruncation(kind TruncationKind, offset int64, eff *Effects) {
	s.fetch.status = cutting
	s.fetch.cutEnd, s.fetch.cutEpoch = s.end, s.epochs.LastEpoch()
	eff.Truncate = Truncation{Kind: kind, Offset: offset, BelowHW: offset < s.hw}
}

func (s *State) onTruncated(now time.Time, ev Truncated) Effects {
	if s.fetch.status != cutting {
		panic("BUG: log truncated, which was not asked for")
	}
	s.start, s.end = ev.Start, ev.End
	s.flushed = min(s.flushed, s.end)
	s.hw = max(min(s.hw, s.end), s.start)
	s.fetch.status = fetching
	if s.fetch.cutEnd == s.end && s.fetch.cutEpoch == s.epochs.LastEpoch() {
		// The truncation changed nothing, so the leader would give the same answer again.
		s.pause(now)
	}
	eff := noEffects()
	eff.Fetch = true
	return eff
}

func (s *State) pause(now time.Time) { s.fetch.after = now.Add(s.cfg.Backoff) }

// onLeaderBounds handles the leader's earliest and latest offset, after an OFFSET_OUT_OF_RANGE.
func (s *State) onLeaderBounds(now time.Time, ev Bounds) Effects {
	eff := noEffects()
	if s.fetch.status != asking || ev.CurrentEpoch != s.known.LeaderEpoch {
		return eff
	}
	switch {
	case ev.Failure == Fenced:
		s.fetch.status = failed
	case ev.Failure != OK:
		s.fetch.status = fetching
		s.pause(now)
		eff.Fetch = true
	case ev.End < s.start:
		s.requestTruncation(Fully, ev.End, &eff)
	case ev.End < s.end:
		// The records above were never committed, or an unclean election discarded them.
		s.requestTruncation(To, ev.End, &eff)
	case ev.Start > s.end:
		// The leader has deleted all records that this log lacks.
		s.requestTruncation(Fully, ev.Start, &eff)
	default:
		s.fetch.status = fetching
		s.pause(now)
		eff.Fetch = true
	}
	return eff
}

func (s *State) onWritten(ev Written) Effects {
	if s.fetch.status != writing || ev.End < s.end {
		panic(fmt.Sprintf("BUG: follower wrote up to %d, log ended at %d", ev.End, s.end))
	}
	eff := noEffects()
	s.end = ev.End
	s.fetch.status = fetching
	eff.Flush = s.wantsFlush()
	s.takeLeaderOffsets(&eff)
	return eff
}

func (s *State) writeFailed(now time.Time, ev WriteFailed) Effects {
	if s.fetch.status != writing || ev.End < s.end {
		panic(fmt.Sprintf("BUG: follower failed to write, log ends at %d and ended at %d", ev.End, s.end))
	}
	s.end = ev.End
	s.fetch.status = fetching
	s.pause(now)
	eff := noEffects()
	eff.Flush, eff.Fetch = s.wantsFlush(), true
	return eff
}

// takeLeaderOffsets takes over the leader's high watermark and log start, as far as this log reaches.
func (s *State) takeLeaderOffsets(eff *Effects) {
	s.followHighWatermark(eff)
	// The start never passes the high watermark, because records above it may still be
	// truncated.
	if s.fetch.leaderStart > s.start && s.fetch.leaderStart <= s.hw {
		s.start = s.fetch.leaderStart
		eff.AdvanceStart = s.start
	}
	eff.Fetch = true
}

// followHighWatermark raises the high watermark to the leader's. It never lowers it: a new
// leader may know less of what is committed, but it has these records.
func (s *State) followHighWatermark(eff *Effects) {
	if hw := min(s.fetch.leaderHW, s.countedEnd()); hw > s.hw {
		s.hw = hw
		eff.HighWatermark = hw
	}
}

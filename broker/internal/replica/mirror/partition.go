package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/mirror/follow"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// maxUncommittedBytes is roughly how far a leader may get ahead of its followers, so that a fast source cannot push them out of the ISR.
	maxUncommittedBytes = 32 << 20
	commitPause         = 5 * time.Millisecond
	restartPause        = 100 * time.Millisecond
)

// partition is a mirror partition that this broker leads. It is replaced when the leader epoch or the topic's config.MirrorLink changes.
type partition struct {
	f      *Fetchers
	router *router // Nil if the mirror is paused, or its source is not configured.
	log    replica.MirrorLog
	since  time.Time // When this broker became the leader.
	// isRetired and lane are atomic because retire must not take mu: its caller holds the replica's lock.
	isRetired atomic.Bool
	lane      atomic.Pointer[lane] // Nil while the router has the partition. It changes only while mu is held.

	// mu guards the fields in it. It is held from the processing of a fetch response until the log is written, to keep the writes in order.
	mu struct {
		sync.Mutex

		state *follow.Partition
		route route
		// ticket increases whenever the partition leaves its connection to the source. A response to a fetch with an older ticket is dropped.
		ticket     uint64
		answeredIn int32 // The source's leader epoch at the last response.
		// isListening is true while the partition is caught up and in a fetch session, so that a response which omits it means "no change".
		isListening bool
		pausedUntil time.Time
		isBlocked   bool // The last write has failed.
		lacksBucket bool // The last response could not be compared with the log, because tiered storage is unavailable.
		// wantedStart is the offset up to which the mirror coordinator allows deleting records while the log accepts no writes, or 0. If it is
		// set, the leader fetches once despite the blocked log, because it must compare its log with the source's before it frees disk space.
		wantedStart  int64
		failures     int       // How many attempts in a row to fetch from the source have failed.
		failingSince time.Time // When the current series of failures began.
		lastFailure  pastFailure
		logged       mirrorstate.Reason
		ownTxn       ownTxnCheck
		// listedEnd is the source's high watermark as ListOffsets has reported it since the last fetch, or mirrorstate.Unknown. It is
		// used only to report the lag, because it does not show that the source's log still matches the local log.
		listedEnd int64

		// mustCommit and laterBytes keep the leader from getting too far ahead of its followers. laterBytes counts the bytes
		// appended after the offset mustCommit. If they are too many, the leader pauses until that offset is committed.
		mustCommit int64
		laterBytes int
	}
}

type route struct {
	laneKind
	leaderEpoch int32      // -1 if the source does not report that.
	topicID     kafkaid.ID // The topic's id at the source, or zero if the fetches name the topic.
}

// fetchPosition says from which source broker, and at which offset, a partition is fetched next.
type fetchPosition struct {
	route
	ticket   uint64
	offset   int64
	isAnchor bool
}

func newPartition(f *Fetchers, log replica.MirrorLog) *partition {
	p := &partition{f: f, log: log, since: time.Now()}
	p.mu.state, p.mu.answeredIn = follow.New(log.Link.Adopted), mirrorstate.Unknown
	p.mu.listedEnd = mirrorstate.Unknown
	switch r := f.routers[log.Link.Source]; {
	case log.Link.Paused:
		p.mu.state.Interrupt(mirrorstate.Paused, "")
	case r == nil:
		p.mu.state.Interrupt(mirrorstate.Denied, fmt.Sprintf("broker %d does not have the source %s in %s", f.opt.NodeID, log.Link.Source, config.MirrorSources))
	default:
		p.router = r
		r.request(p, 0)
	}
	return p
}

func (p *partition) key() mirrorstate.Key {
	return mirrorstate.Key{Topic: p.log.Partition.Topic(), Index: p.log.Partition.Index(), SinceMs: p.log.Link.SinceMs}
}

func (p *partition) retire() {
	p.isRetired.Store(true)
	p.lane.Load().notify(p)
}

// localLog returns the offsets of the local log. It reads the high watermark before the log end, so that the first cannot exceed the second.
func (p *partition) localLog() follow.Log {
	r := p.log.Partition
	for {
		// Read the log end before and after the other offsets, and retry if it has changed. Another goroutine may empty the log and
		// restart it at a higher offset.
		end := r.Log().EndOffset()
		if log := (follow.Log{HighWatermark: r.Log().HighWatermark(), Start: r.Log().StartOffset(), End: r.Log().EndOffset()}); log.End == end {
			return log
		}
	}
}

func (p *partition) openTxns() map[int64]producer.SnapshotEntry {
	open := map[int64]producer.SnapshotEntry{}
	for _, e := range p.log.Partition.Log().OpenTransactions() {
		open[e.ProducerID] = e
	}
	return open
}

// assign hands the partition to a lane (a connection to the source), which it gets from choose. It does nothing if the route is unchanged.
func (p *partition) assign(to route, choose func() *lane) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lane.Load() != nil && p.mu.route == to {
		return
	}
	p.leaveLaneLocked()
	p.mu.route, p.mu.pausedUntil = to, time.Time{}
	p.mu.state.Connect(to.byID, to.leaderEpoch)
	l := choose()
	p.lane.Store(l)
	l.requestBytes.Add(p.requestBytes())
	l.notify(p)
}

func (p *partition) leaveLaneLocked() {
	p.catchUpLocked()
	p.mu.ticket++
	p.mu.isListening, p.mu.wantedStart = false, 0
	if l := p.lane.Swap(nil); l != nil {
		l.requestBytes.Add(-p.requestBytes())
		l.notify(p)
	}
}

// requestBytes returns the most bytes that the partition adds to a request.
func (p *partition) requestBytes() int64 { return int64(len(p.key().Topic)) + 56 }

// interrupt records a failure, and makes the router look up the partition's source leader again. by is the calling lane, or nil for the router.
func (p *partition) interrupt(by *lane, why failure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if by != nil && p.lane.Load() != by {
		return
	}
	p.leaveLaneLocked()
	p.mu.state.Interrupt(why.reason, why.detail)
	p.logReasonLocked()
	now, end := time.Now(), p.localLog().End
	p.mu.failures++
	hasRecurred := p.mu.failures == 1 && p.mu.lastFailure.holdsAt(now, end)
	if p.mu.failures == 1 && !hasRecurred {
		p.mu.failingSince = now
	}
	p.mu.lastFailure = pastFailure{why, now, end, hasRecurred}
	p.router.request(p, why.retryPause(p.mu.failures))
}

// catchUpLocked records that an idle partition was still caught up when its connection last fetched from the source. Callers do this
// on demand, so that a fetch costs no work for each idle partition.
func (p *partition) catchUpLocked() {
	if p.mu.isListening {
		if sent := p.lane.Load().quietAt.Load(); sent != nil {
			p.mu.state.OnQuiet(p.localLog(), *sent)
		}
	}
}

func (p *partition) recheck(by *lane, unobserved time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.catchUpLocked()
	isDue := p.lane.Load() == by && p.mu.state.Recheck(p.localLog(), unobserved)
	p.mu.isListening = p.mu.isListening && !isDue
	return isDue
}

func (p *partition) recheckAtRest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.catchUpLocked(); p.mu.state.RecheckAtRest(p.localLog()) {
		p.mu.isListening = false
		p.lane.Load().notify(p)
	}
}

// nextFetch tells the calling lane (a connection to the source) at which offset to fetch the partition next. If ok is false, the lane
// must call again at the time retry, or drop the partition if retry is zero. isIdle is true if the partition is caught up.
func (p *partition) nextFetch(by *lane, now time.Time) (at fetchPosition, isIdle bool, retry time.Time, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isRetired.Load() {
		p.leaveLaneLocked()
	}
	if p.lane.Load() != by {
		return at, false, retry, false
	}
	if p.mu.isBlocked && !now.Before(p.mu.pausedUntil) {
		p.noteWriteLocked(now, p.log.CheckWritable(now))
	}
	if err := p.log.TakeRestart(now); err != nil {
		p.noteWriteLocked(now, err)
	}
	log := p.localLog()
	if p.mu.laterBytes > maxUncommittedBytes/2 {
		if log.HighWatermark >= p.mu.mustCommit {
			p.mu.mustCommit, p.mu.laterBytes = log.End, 0
		} else if p.noteWriteLocked(now, p.log.CheckWritable(now)); !p.mu.isBlocked {
			p.mu.pausedUntil = now.Add(commitPause)
		}
	}
	if p.mu.state.AwaitsRestart(log) {
		p.mu.pausedUntil = now.Add(restartPause)
	}
	if now.Before(p.mu.pausedUntil) && p.mu.wantedStart == 0 {
		p.catchUpLocked()
		p.mu.isListening = false
		return at, false, p.mu.pausedUntil, false
	}
	s := p.mu.state
	return fetchPosition{p.mu.route, p.mu.ticket, s.NextOffset(log), s.NeedsLastBatch(log)}, p.mu.isListening && s.IsIdle(log), retry, true
}

// blockedRoute returns the partition's route to the source. isBlocked is true if the given lane has the partition, and the log accepts no writes.
func (p *partition) blockedRoute(by *lane) (_ route, isBlocked bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.route, p.mu.isBlocked && p.lane.Load() == by
}

func (p *partition) setListedEnd(by *lane, end int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.lane.Load() == by {
		p.mu.listedEnd = end
	}
}

// step calls decide to process a fetch response, and writes the result to the log. The parameter at holds the offset and the
// connection of that fetch. If the partition has since moved on from either, step drops the response.
func (p *partition) step(ctx context.Context, at fetchPosition, decide func(now time.Time, log follow.Log) follow.Effects) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Wait until local producers' transactions have ended, because their markers still change the log. Check that before reading the log end.
	err := p.log.CheckNoOwnTxn()
	now, log, s := time.Now(), p.localLog(), p.mu.state
	if at.ticket != p.mu.ticket || at.offset != s.NextOffset(log) || at.isAnchor != s.NeedsLastBatch(log) || p.isRetired.Load() {
		return
	}
	p.catchUpLocked()
	p.mu.isListening, p.mu.failures, p.mu.answeredIn = false, 0, at.leaderEpoch
	wantedStart := p.mu.wantedStart
	log.IsBlocked, p.mu.wantedStart = p.mu.isBlocked, 0
	if at.isAnchor && err == nil {
		log.Last, err = reads.LastBatch(p.log.Partition)
	}
	if _, p.mu.lacksBucket = errors.AsType[*remote.UnavailableError](err); err == nil {
		if p.awaitsOwnTxnCheckLocked(ctx) {
			p.mu.pausedUntil = now.Add(restartPause)
			return
		}
		eff := decide(now, log)
		p.mu.pausedUntil, p.mu.listedEnd = now.Add(eff.Pause), mirrorstate.Unknown
		err = p.writeLocked(now, log.End, eff)
	}
	if err == nil {
		p.advanceStartLocked(now, wantedStart)
	}
	p.noteWriteLocked(now, err)
	p.mu.isListening = s.IsIdle(p.localLog())
	p.logReasonLocked()
}

func (p *partition) writeLocked(now time.Time, end int64, eff follow.Effects) error {
	if eff.RestartAt > 0 {
		return p.log.RequestRestart(now, end, eff.RestartAt)
	}
	// If a local producer has left a transaction open, return that error even if there is nothing to append, so that the partition
	// shows as stopped. But do not hide another reason for which it has already stopped.
	if reason, _ := p.mu.state.Reason(); p.mu.ownTxn.err != nil && (reason == "" || len(eff.Append) > 0) {
		return p.mu.ownTxn.err
	}
	if len(eff.Append) == 0 {
		return nil
	}
	p.f.limiter.Charge(now, len(eff.Append))
	p.f.copied.Add(int64(len(eff.Append)))
	p.mu.laterBytes += len(eff.Append)
	return p.log.Append(now, end, eff.Append)
}

// advanceStartLocked advances the log start toward allowed, the limit from the mirror coordinator. It does nothing if allowed is 0.
func (p *partition) advanceStartLocked(now time.Time, allowed int64) {
	if allowed == 0 {
		return
	}
	log := p.localLog()
	if start := p.mu.state.LimitStart(now, log, reads.LastStableOffset(p.log.Partition), allowed); start > log.Start {
		// Ignore the error: the coordinator sends its limit again, and a failed log reports its own error.
		_ = p.log.AdvanceStart(now, start)
	}
}

func (p *partition) noteWriteLocked(now time.Time, err error) {
	if p.mu.isBlocked = err != nil; err != nil {
		failed := p.mu.state.OnWriteFailed
		if errors.Is(err, replica.ErrTxnAtCorruption) {
			failed = p.mu.state.OnLogCorrupt
		} else if _, isCorrupt := errors.AsType[*logstore.CorruptRangeError](err); isCorrupt { // The local log's last batch is corrupt.
			failed = p.mu.state.OnLogCorrupt
			err = fmt.Errorf("%w; unless a repair or a salvage follows, run: moldau mirror recopy %s %s", err, p.log.Link.Source, p.log.Partition.Topic())
		}
		p.mu.isListening, p.mu.pausedUntil = false, now.Add(failed(err.Error()).Pause)
	}
}

func (p *partition) logReasonLocked() {
	switch reason, detail := p.mu.state.Reason(); {
	case reason == "":
		p.mu.logged = ""
	case reason.NeedsOperator() && reason != p.mu.logged:
		p.mu.logged = reason
		p.f.warn.Warn(context.Background(), "a mirror partition has stopped; moldau mirror status lists all of them",
			p.logAttrs(slog.String("reason", string(reason)), slog.String("detail", detail), runbook.MirrorStopped.Attr())...)
	}
}

func (p *partition) logAttrs(more ...slog.Attr) []slog.Attr {
	key := p.key()
	return append([]slog.Attr{slog.String("source", p.log.Link.Source), slog.String("topic", key.Topic), slog.Int("partition", int(key.Index))}, more...)
}

// report applies the mirror coordinator's instructions in hint, which may be the zero value, and returns the status of the partition.
func (p *partition) report(hint mirrorstate.Hint) mirrorstate.Partition {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.catchUpLocked()
	now, log, s := time.Now(), p.localLog(), p.mu.state
	if hint.History != nil {
		s.SetHistory(now, log, *hint.History)
		p.mu.pausedUntil = time.Time{}
		p.lane.Load().notify(p)
	}
	if p.mu.isBlocked && hint.Start > log.Start {
		p.mu.wantedStart = hint.Start
	} else if reason, _ := s.Reason(); reason == "" {
		p.advanceStartLocked(now, hint.Start)
	}
	log = p.localLog()
	r := mirrorstate.Partition{
		Key: p.key(), Broker: p.f.opt.NodeID, LeaderEpoch: p.log.Epoch, SourceEpoch: p.mu.answeredIn, Start: log.Start, End: log.End,
		Committed: log.HighWatermark, Stable: min(reads.LastStableOffset(p.log.Partition), log.HighWatermark), HasCorruptRange: p.log.HasCorruptRange(), LostEnd: p.log.LostEnd(),
		CompactedEnd: p.log.Partition.Log().CompactedOffset(),
	}
	r.ReplicasStart, r.FollowerStart = p.log.ReplicaStarts()
	r.MissedFrom, r.MissedTo = p.log.Missed()
	s.Describe(now, log, &r)
	r.SourceEnd = max(r.SourceEnd, p.mu.listedEnd)
	r.WaitsForBucket = p.mu.lacksBucket && r.Reason == mirrorstate.Waiting
	if last := p.mu.lastFailure; r.Reason == "" && last.hasRecurred && last.holdsAt(now, log.End) && now.Sub(p.mu.failingSince) >= mirrorstate.FailoverTime {
		r.Reason, r.Detail = last.reason, last.detail
	}
	if r.Reason == mirrorstate.Unreachable && now.Sub(p.mu.failingSince) < mirrorstate.FailoverTime && !p.router.isSilent.Load() {
		r.Reason, r.Detail = mirrorstate.Waiting, "retrying, as after a change of leaders at the source: "+r.Detail
	}
	if p.log.Partition.Condition().LastLoss != nil {
		r.MayBeShort = r.SyncedAgo < 0 || r.SyncedAgo > now.Sub(p.since)
	}
	if loss := reads.KnownLoss(p.log.Partition); loss != nil {
		r.LossEpoch = loss.Epoch + 1
	}
	if err := p.log.CheckNoOwnTxn(); err != nil {
		// While a local producer's transaction is open, do not report that the log differs from the source's. The operator would then save the
		// local records with a consumer, which would stop at that transaction.
		if r.HasOwnTxn = true; r.Reason == mirrorstate.Diverged {
			r.Reason, r.Detail = mirrorstate.Waiting, err.Error()
		}
	}
	return r
}

func (p *partition) suspectsGap() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.state.SuspectsGap()
}

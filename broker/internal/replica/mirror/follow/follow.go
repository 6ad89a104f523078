// Package follow decides what the leader of one mirror partition does with the source's responses. It does no I/O.
//
// A partition either anchors or copies. To anchor, it fetches its own last batch from the source, and compares the two (anchor.go).
// It does so whenever the source may have changed unnoticed. Then it copies, and fills each gap that compaction has left in the
// offsets with an empty batch (copy.go). For example, the local log ends at 100, with the batch 95-99:
//
//  1. The partition connects to the source's leader in epoch 7, and fetches offset 99. The batch 95-99 is equal, so it copies
//     100-119.
//  2. That leader fails. A replica that ends at 110 wins an unclean election, and writes other records to 110-129 in epoch 8.
//  3. The partition reconnects and fetches offset 119. The batch differs, so it stops as diverged, and keeps its own 110-119.
//
// Suppose instead that the source compacts the topic, and answers a fetch of 120 with the batch 150-159:
//
//  1. The gap 120-149 may have held a tombstone, so the partition asks the coordinator for its history (mirrorstate.History).
//  2. If the log was last caught up more than delete.retention.ms ago, the tombstone may be gone. The partition stops as stale.
//  3. Otherwise the coordinator stores that the partition needs a comparison (`moldau mirror verify`), because that setting may have
//     been lower meanwhile. The partition then appends an empty batch 120-149, and the batch 150-159.
//
// The invariants (docs/internals/adr/0037-mirrors.md):
//   - Each batch that the partition returns continues the source's log. It never removes records from the end (M1, M2).
//   - It passes a gap only if no tombstone or marker that it needs can have been there (M8).
//   - A stopped partition keeps retrying, and each anchor decides again. But once stale, it passes no gap.
package follow

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// A stopped partition retries with growing pauses, because each retry fetches records that it cannot use.
	firstStopPause, maxStopPause = time.Second, 30 * time.Second
	waitPause                    = 250 * time.Millisecond
	// historyPause is the pause while the partition waits for a mirrorstate.History. It can be long, because the caller ends it when that arrives.
	historyPause = 5 * time.Second
	// historyLifetime is how long a mirrorstate.History from the coordinator stays valid. It expires because the source's settings in it can change.
	historyLifetime = time.Minute
	// maxStartHold is how long an open transaction may hold back the log start: four times the default transaction.max.timeout.ms.
	maxStartHold = time.Hour
)

// Log describes the local log.
type Log struct {
	Start, End    int64
	HighWatermark int64
	// Last is the last batch. It is nil if the log has none, and needed only if Partition.NeedsLastBatch is true.
	Last batch.Batch
	// IsBlocked is true if the log accepts no writes now, as on a full disk. OnResponse then appends nothing, but still compares the
	// response with the log. Old records may be deleted only after such a comparison.
	IsBlocked bool
	// OpenTxns has the open transactions by producer id. The caller must set it if the source's log starts later than the local one.
	// OnResponse modifies the map.
	OpenTxns map[int64]producer.SnapshotEntry
}

func (l Log) isEmpty() bool { return l.Start == l.End }

// Response is the source's successful answer to a fetch at the offset that Partition.NextOffset has returned.
type Response struct {
	Sent                    time.Time // When the fetch was sent. The source has read its log after that.
	HighWatermark, LogStart int64     // LogStart is -1 if the source did not report it.
	Records                 []byte    // OnResponse modifies these bytes in place.
	// Alone is true if the fetch had no other partition, so that no size limit explains an empty response.
	Alone bool
	// IsHeldBack is true if the response is empty although the source has a batch at its last offset. See Partition.SuspectsGap.
	IsHeldBack bool
	// Unobserved is the longest time since the last response in which the source could have replaced its log unnoticed, as by recreating
	// the topic. It is 0 if the fetch has a topic id and a leader epoch, because the source would reject such a fetch after a replacement.
	Unobserved time.Duration
	// IsOffsetLost is true if the source has lost the requested offset to corruption. Only Moldau reports that.
	IsOffsetLost bool
	// IsEndUnconfirmed is true unless the source's leader has answered ListOffsets before this fetch. A new leader rejects that request
	// while its high watermark may be too low, even lower than records that it has already compacted.
	IsEndUnconfirmed bool
	// Report is nil unless the source is Moldau.
	Report *SourceReport
}

// Effects says what the caller must do, in the order of the fields. The caller must report a failed write to OnWriteFailed.
type Effects struct {
	// RestartAt, if not 0, is the offset at which the local log must start again, empty, because the source has deleted the next
	// records to copy. The restart may take a while; see AwaitsRestart.
	RestartAt int64
	// Append has whole, contiguous batches to append to the local log. The first batch contains the present log end offset.
	Append []byte
	// Pause is the time before the next fetch.
	Pause time.Duration
}

// Partition is the state machine of a mirror partition's leader. It is not safe for concurrent use.
type Partition struct {
	isAdopted bool
	// isIdentified is true if the source reports topic ids and leader epochs.
	isIdentified bool
	// leader is a counter that increases whenever the source's leader may have changed. leaderEpoch is the source's leader epoch, or -1.
	leader      int
	leaderEpoch int32

	isCopying bool
	end       int64 // The expected log end offset while isCopying is true.
	restart   mark  // The pending Effects.RestartAt: its offset, and the send time of the fetch that caused it.
	// probesEnd is true after the source has reported a high watermark below the local log end. The next fetch then asks for the
	// local log end, to tell whether the source has lost records or its high watermark only lags.
	probesEnd bool
	isAtRest  bool // The running comparison of the last batch is the final check before a planned promotion.
	// emptyFetches counts the empty responses in a row, while the source's high watermark stays the same.
	emptyFetches int
	isProven     bool // The last batch has matched the source's, and no later check has failed.
	conflict     stop // A difference from the source that this leader has seen. It lasts until the last batches match again.
	// mustCompare is true if the source may have lost records, so that an equal last batch does not prove that the earlier ones are
	// equal. A producer that resends its last batch after such a loss can put the same bytes at the same offset.
	mustCompare bool
	last        sourceBatch   // The last batch that this leader has copied or compared.
	unobserved  time.Duration // The longest Response.Unobserved since the partition last compared or copied a batch.
	next        batchHead     // The first bytes of the batch that is expected next; see acceptRecords.

	sourceStart, sourceEnd int64
	isEndUnconfirmed       bool // The value of Response.IsEndUnconfirmed in the last response.
	// replacementsEnd is the offset that the log must reach to have the newer records for all values that the source had compacted
	// away. It starts at math.MaxInt64, because a new leader does not know what earlier leaders have skipped.
	replacementsEnd int64
	// resumedEnd is the source's high watermark when copying last resumed. unanchoredEnd is the log end at which copying last
	// resumed with no batch to compare. Both are reported to the coordinator in mirrorstate.Partition.
	resumedEnd, unanchoredEnd int64
	hasResumed                bool // A response over the present connection has matched the log.
	confirmed                 mark // The last response that matched the log.
	pending                   mark // Like confirmed, but kept until the local high watermark reaches the source's in that response.
	synced                    mark // The last matching response whose high watermark is committed here: when the log was last caught up.
	verified                  mark // Like synced, but still valid after a leader change at the source.
	heldStart                 mark // The offset at which an open transaction holds the log start, and since when.

	report *SourceReport // What a Moldau source has said about its losses in its last response, or nil.
	// checkedBelow is a leader epoch of the source. The elections of all lower epochs are known to have removed no record that this
	// log has copied. wantsCheckedBelow is a new value for it, which the coordinator must store before copying resumes.
	checkedBelow, wantsCheckedBelow int32
	firstAnchorEpoch                int32 // The source's leader epoch of the first batch that this leader has compared.
	confirmedEpoch                  int32 // The source's leader epoch in the last response that matched the log.

	compactedRange compactedRange
	// lacksReplacements is true if this log can never become complete. It has skipped old values that the source had compacted away,
	// and the source has since lost the newer records that replaced them.
	lacksReplacements bool

	history      *mirrorstate.History
	historyAt    time.Time
	needsHistory bool
	isChained    bool // The last history has said that the source's topic is itself a mirror.
	isAtGap      bool // The partition waits until the coordinator has stored that it needs `moldau mirror verify` (History.GapsBelow).

	stop      stop
	stopPause time.Duration
}

// A mark says that the source's high watermark was at least end at the time at. The zero value means that nothing is known.
type mark struct {
	at     time.Time
	end    int64
	leader int // The value of Partition.leader when the source reported it.
	// isVacuous is true if the local log counts as caught up only because it was empty. It could miss no tombstone, but may have been far behind.
	isVacuous bool
}

// sourceBatch has the offset after a batch, and the batch's leader epoch at the source, which the local log does not keep.
type sourceBatch struct {
	end         int64
	leaderEpoch int32
}

type stop struct {
	reason mirrorstate.Reason
	detail string
}

// New returns the state of a new leader. isAdopted is true if the topic existed before it became a mirror.
func New(isAdopted bool) *Partition {
	return &Partition{isAdopted: isAdopted, sourceStart: -1, sourceEnd: mirrorstate.Unknown, replacementsEnd: math.MaxInt64, stop: stop{reason: mirrorstate.Starting}}
}

// Connect reports a new connection or leader at the source, so the partition compares its last batch again. leaderEpoch is -1 if unknown.
func (p *Partition) Connect(hasTopicID bool, leaderEpoch int32) {
	if leaderEpoch < 0 || leaderEpoch != p.leaderEpoch {
		p.leader, p.leaderEpoch = p.leader+1, leaderEpoch
	}
	p.isIdentified, p.history = hasTopicID && leaderEpoch >= 0, nil // The source's settings may have changed since the last contact.
	p.hasResumed = false
	p.beginAnchor()
}

// Interrupt tells the partition that the caller cannot fetch from the source, and why.
func (p *Partition) Interrupt(reason mirrorstate.Reason, detail string) {
	p.beginAnchor()
	p.stop = stop{reason, detail}
	// Remember a divergence, because a later outage overwrites p.stop. Without topic ids, a recreated topic would look the same, so
	// a deletion counts too.
	if reason == mirrorstate.Diverged || reason == mirrorstate.Deleted && !p.isIdentified {
		p.conflict, p.isProven = p.stop, false
	}
	if reason == mirrorstate.OtherCluster || p.conflict == p.stop {
		p.askForComparison()
	}
}

// askForComparison notes that the log needs `moldau mirror verify`. It also drops p.history, the cached state from the coordinator.
// That copy may still say that a verify is already required, although one has passed since.
func (p *Partition) askForComparison() { p.mustCompare, p.history = true, nil }

func (p *Partition) beginAnchor() {
	p.isCopying, p.probesEnd, p.isAtRest, p.emptyFetches, p.restart = false, false, false, 0, mark{}
}

// NextOffset returns the offset of the next fetch.
func (p *Partition) NextOffset(log Log) int64 {
	if p.NeedsLastBatch(log) {
		return log.End - 1
	}
	return log.End
}

// NeedsLastBatch reports whether OnResponse needs Log.Last.
func (p *Partition) NeedsLastBatch(log Log) bool {
	return !p.continues(log) && !p.probesEnd && !log.isEmpty()
}

// continues reports whether the partition is copying, and no other write, such as a local transaction marker, has moved the log end.
func (p *Partition) continues(log Log) bool { return p.isCopying && p.end == log.End }

// AwaitsRestart reports whether the local log has yet to be restarted at Effects.RestartAt. The caller must not fetch meanwhile.
func (p *Partition) AwaitsRestart(log Log) bool { return p.restart.end > log.End }

// IsIdle reports whether the partition is copying, and has reached the source's last reported high watermark.
func (p *Partition) IsIdle(log Log) bool {
	return p.continues(log) && p.sourceEnd == log.End && p.stop.reason == ""
}

// OnQuiet tells the partition that a fetch, sent at the time sent, has brought no change for it.
func (p *Partition) OnQuiet(log Log, sent time.Time) {
	if p.IsIdle(log) && sent.After(p.confirmed.at) {
		p.confirm(log, sent)
	}
}

// OnResponse processes the source's response to a fetch, and returns what the caller must do.
func (p *Partition) OnResponse(now time.Time, log Log, r Response) (eff Effects) {
	p.noteRestart(log)
	if now.Sub(p.historyAt) > historyLifetime {
		p.history = nil
	}
	if len(r.Records) > 0 || r.IsHeldBack || r.HighWatermark != p.sourceEnd {
		p.emptyFetches = 0
	} else if r.Alone {
		if p.emptyFetches++; p.emptyFetches == emptyFetchesForGap { // Get fresh settings, because the topic may have become tiered instead of compacted.
			p.history = nil
		}
	}
	wasProbe := p.probesEnd
	p.report = r.Report
	if p.unobserved = max(p.unobserved, r.Unobserved); p.hasStartFallen(log, r.LogStart) {
		return p.diverge(fmt.Sprintf("the source's log begins at offset %d, and began at %d, so the topic was made again", r.LogStart, p.sourceStart))
	}
	p.sourceStart, p.sourceEnd, p.isEndUnconfirmed, p.probesEnd = r.LogStart, r.HighWatermark, r.IsEndUnconfirmed, false
	switch {
	case r.HighWatermark < log.End:
		// The source seems to have fewer records than this log. It may have lost some, or a new leader's high watermark may just
		// lag. To find out, fetch at the local log end next, which is out of range only if records were lost.
		p.beginAnchor()
		p.probesEnd = !wasProbe
		return p.wait(fmt.Sprintf("the source's high watermark is %d, and the mirror has copied up to %d", r.HighWatermark, log.End))
	case wasProbe:
		p.beginAnchor()
		return eff
	case !p.continues(log):
		if r.Records, eff = p.anchor(log, r); !p.continues(log) {
			return eff
		}
		p.unobserved = 0
	case !p.acceptRecords(log, r.Records):
		return eff
	}
	if p.confirm(log, r.Sent); log.IsBlocked {
		return Effects{}
	}
	return p.copyBatches(now, log, r)
}

// OnOutOfRange processes the source's log start and high watermark after a fetch was out of range. The other parameters are as in Response.
func (p *Partition) OnOutOfRange(log Log, sent time.Time, unobserved time.Duration, start, end int64, report *SourceReport) (eff Effects) {
	p.noteRestart(log)
	wasCopying := p.continues(log) && max(p.unobserved, unobserved) <= timeToReplace(log)
	p.beginAnchor()
	if p.sourceStart, p.sourceEnd, p.report = start, end, report; end < log.End {
		return p.diverge(fmt.Sprintf("the source's log ends at offset %d, and the mirror's at %d", end, log.End))
	}
	if ok, eff := p.checkTruncations(log, nil); !ok {
		return eff
	}
	switch {
	case start < log.End || start > end || end > maxOffset:
		return p.wait("the source's leader is changing")
	case p.lacksReplacements:
		return p.stopWith(replacementsLost)
	case !wasCopying && log.End > 0:
		if ok, eff := p.checkNoConflict(log); !ok {
			return eff
		}
	}
	p.unobserved, p.compactedRange = 0, compactedRange{} // The source has deleted all earlier records, so the gaps no longer matter.
	if p.isCopying, p.end, p.stop, p.conflict = true, start, (stop{}), (stop{}); start > log.End {
		p.restart = mark{at: sent, end: start}
		return Effects{RestartAt: start}
	}
	p.unanchoredEnd = log.End
	p.confirm(log, sent)
	return eff
}

// noteRestart completes an Effects.RestartAt once the log has reached that offset. Only then does the log count as matching the source's.
func (p *Partition) noteRestart(log Log) {
	if r := p.restart; r.end > 0 && r.end == log.End {
		p.restart, p.isProven = mark{}, true
		p.confirm(log, r.at)
	}
}

// OnWriteFailed reports that the caller could not perform the Effects. The partition pauses, and then anchors again.
func (p *Partition) OnWriteFailed(why string) Effects {
	p.beginAnchor()
	return p.wait(why)
}

// OnLogCorrupt is like OnWriteFailed, for a write that has failed because the local log is corrupt.
func (p *Partition) OnLogCorrupt(why string) Effects {
	return p.stopWith(stop{mirrorstate.Corrupt, why})
}

// SetHistory gives the partition what the mirror coordinator has stored about the findings of the partition's earlier leaders.
func (p *Partition) SetHistory(now time.Time, log Log, h mirrorstate.History) {
	p.history, p.historyAt, p.needsHistory, p.isAtGap = &h, now, false, false
	p.isChained = h.IsChained
	if p.checkedBelow = max(p.checkedBelow, h.CheckedBelow); h.LacksReplacements {
		p.loseReplacements()
	}
	// Use the stored catch-up time only if the log still reaches h.SyncedEnd: an unclean election or a power cut here may have shortened it.
	if at := now.Add(-h.SyncedAgo); h.SyncedAgo >= 0 && h.SyncedEnd <= log.End && at.After(p.verified.at) {
		if p.verified = (mark{at: at, end: h.SyncedEnd, isVacuous: h.SyncedEnd == 0}); at.After(p.synced.at) {
			p.synced = p.verified
		}
	}
}

// LimitStart returns the offset up to which the leader may delete old records. The result never exceeds allowed, which is the mirror
// coordinator's limit.
//
// It also keeps the records of an open transaction, which begin at stable, the last stable offset. A replica without them could not
// abort the transaction when the mirror is promoted. After maxStartHold, LimitStart gives up waiting for that transaction.
func (p *Partition) LimitStart(now time.Time, log Log, stable, allowed int64) int64 {
	if !p.continues(log) {
		return log.Start
	}
	if p.sourceStart >= 0 {
		allowed = min(allowed, p.sourceStart)
	}
	if stable >= allowed {
		return allowed
	}
	if p.heldStart.at.IsZero() || p.heldStart.end != stable {
		p.heldStart = mark{at: now, end: stable}
	}
	if now.Sub(p.heldStart.at) > maxStartHold {
		return allowed
	}
	return stable
}

// Describe writes the partition's progress, and why it has stopped, to a status report for the mirror coordinator.
func (p *Partition) Describe(now time.Time, log Log, into *mirrorstate.Partition) {
	p.noteRestart(log)
	p.settle(log)
	age := func(m mark) time.Duration {
		if m.at.IsZero() {
			return mirrorstate.Unknown
		}
		return max(now.Sub(m.at), 0)
	}
	into.SourceEnd, into.ConfirmedAgo, into.SyncedAgo, into.SyncedEnd = p.sourceEnd, age(p.confirmed), age(p.synced), p.synced.end
	into.Reason, into.Detail, into.Proven, into.NeedsHistory = p.stop.reason, p.stop.detail, p.isProven, p.needsHistory
	into.LacksReplacements, into.CheckedBelow, into.FirstAnchorEpoch = p.lacksReplacements, max(p.checkedBelow, p.wantsCheckedBelow), p.firstAnchorEpoch
	into.ResumedEnd, into.UnanchoredEnd, into.SourceStart = p.resumedEnd, p.unanchoredEnd, p.sourceStart
	// Ask the coordinator for its stored state again before our copy expires. Otherwise a lagging partition could have to wait before each fetch.
	if h := p.history; h != nil && log.End < min(h.GapsBelow, p.sourceEnd) && !p.stop.reason.NeedsOperator() && now.Sub(p.historyAt) > historyLifetime/2 {
		into.NeedsHistory = true
	}
	// Report a known difference from the source even while the source is unreachable, so that the coordinator stores it for the next leader.
	isAnchoring := p.needsHistory && p.stop.reason == mirrorstate.Waiting
	isLasting := slices.Contains([]mirrorstate.Reason{mirrorstate.OtherCluster, mirrorstate.Diverged, mirrorstate.Deleted}, p.stop.reason)
	if p.conflict.reason != "" && !isAnchoring && !isLasting {
		into.Reason, into.Detail = p.conflict.reason, p.conflict.detail
	}
	if p.AwaitsRestart(log) {
		into.Reason, into.Detail = mirrorstate.Waiting, fmt.Sprintf("the controller must store that the partition begins at offset %d", p.restart.end)
	}
	if !p.confirmed.at.IsZero() {
		into.ReplacementsEnd = p.replacementsEnd
	}
	if p.isAtGap {
		into.WantsGapsBelow = p.sourceEnd
	}
	if p.synced.isVacuous {
		into.SyncedAgo = mirrorstate.Unknown
	}
}

// Reason returns why the partition is not copying records, or "" if it is.
func (p *Partition) Reason() (reason mirrorstate.Reason, detail string) {
	return p.stop.reason, p.stop.detail
}

func (p *Partition) confirm(log Log, sent time.Time) {
	p.conflict = stop{} // Clear it here too, because an empty log resumes copying without comparing a batch.
	p.settle(log)
	p.replacementsEnd = min(max(p.replacementsEnd, p.compactedRange.end), p.sourceEnd)
	// The coordinator copies group offsets only once the log has reached resumedEnd. So do not raise it after an ordinary election
	// at the source. With frequent elections, a mirror that always lags might otherwise never get group offsets.
	isElection := !p.confirmed.at.IsZero() && p.leaderEpoch > p.confirmedEpoch
	if !p.hasResumed && !isElection || p.sourceEnd < p.resumedEnd {
		p.resumedEnd = p.sourceEnd
	}
	p.hasResumed, p.confirmedEpoch, p.checkedBelow = true, p.leaderEpoch, max(p.checkedBelow, p.leaderEpoch+1)
	if p.confirmed = (mark{at: sent, end: p.sourceEnd, leader: p.leader}); p.pending.at.IsZero() {
		p.pending = p.confirmed
	}
	if log.isEmpty() { // An empty log cannot miss a tombstone, so it counts as caught up.
		p.synced = mark{sent, log.End, p.leader, p.sourceEnd > log.End}
		p.verified = p.synced
	}
}

// settle updates p.synced, which says when the log was last caught up. The log was caught up at the time of a fetch once the local
// high watermark reaches the source's high watermark in that fetch.
//
// Under constant load, the log never reaches that of the newest fetch. So settle also checks an older one, p.pending.
func (p *Partition) settle(log Log) {
	for _, m := range []mark{p.pending, p.confirmed} {
		if m.end <= log.HighWatermark && (m.at.After(p.synced.at) || p.synced.isVacuous && m.at.Equal(p.synced.at)) {
			p.synced = m
		}
	}
	if p.pending.end <= log.HighWatermark {
		p.pending = mark{}
	}
}

func (p *Partition) wait(why string) Effects {
	p.stop = stop{mirrorstate.Waiting, why}
	return Effects{Pause: waitPause}
}

func (p *Partition) waitForHistory() Effects {
	p.needsHistory = true
	p.stop = stop{mirrorstate.Waiting, "the coordinator of mirrors must say what earlier leaders have seen"}
	return Effects{Pause: historyPause}
}

func (p *Partition) stopWith(s stop) Effects {
	p.beginAnchor()
	p.stop, p.stopPause = s, min(max(2*p.stopPause, firstStopPause), maxStopPause)
	return Effects{Pause: p.stopPause}
}

package replica

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file does what state/overtaken.go decides.

// ErrOvertaken means that a replica serves no records, because it may have deleted keys or aborted records. It maps to
// OFFSET_NOT_AVAILABLE.
var ErrOvertaken = errors.New("the replica has missed records that compaction has removed, and is comparing its log with another replica")

// checkNotOvertaken returns ErrOvertaken or nil.
func (p *Partition) checkNotOvertaken() error {
	if p.log.IsOvertaken() {
		return ErrOvertaken
	}
	return nil
}

// noteCompactedRecordsLocked must succeed before a follower appends fetched records.
func (p *Partition) noteCompactedRecordsLocked(now time.Time, records []byte) error {
	end := repair.CompactedEnd(records, p.LogEndOffset())
	// An empty log has missed no deletion. But it must also get the records for which values were removed, or no truncation
	// shows their loss. If it gets them at once, it needs no mark, which costs several syncs for each small partition.
	isEmpty := p.LogEndOffset() == p.log.LocalStartOffset()
	if end == 0 || isEmpty && reachesOffset(records, p.leaderHighWatermark.Load()) {
		return nil
	}
	// The leader's cleaner has not seen what is not committed. In a mirror, the source's cleaner has thinned it.
	if p.config.Load().Mirror.IsSet() && p.owner.state.IsInSyncByMetadata() && p.LogEndOffset() >= p.leaderHighWatermark.Load() {
		return nil
	}
	// A topic may have been compacted only while this replica was away. Its old values then do no harm, but a lost marker does.
	if !p.log.MayBeCompacted() && !slices.ContainsFunc(p.log.ProducerStates(), func(e producer.SnapshotEntry) bool { return e.TxnFirst >= 0 }) {
		return nil
	}
	if !p.log.IsOvertaken() {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelInfo, "compaction has overtaken a replica; it compares its log with the leader's before it joins the ISR",
			p.logAttrs(slog.Int64("log_end", p.LogEndOffset()))...)
	}
	if isEmpty {
		if err := p.log.CreateFiles(); err != nil {
			return err
		}
	}
	if err := p.log.SetOvertaken(true); err != nil {
		return err
	}
	p.stepStateMachineLocked(now, state.Overtaken{End: end})
	return nil
}

// reachesOffset reports whether some fetched batches end at an offset, or after it.
func reachesOffset(records []byte, offset int64) bool {
	for b, rest, err := batch.ParseStoredHeader(records); err == nil; b, rest, err = batch.ParseStoredHeader(rest) {
		if b.NextOffset() >= offset {
			return true
		}
	}
	return false
}

// noteTruncationOfCompactedLocked must succeed before a follower truncates its log. After an unclean election, it may cut off
// records for which a cleaner has removed older values. The leader still has those.
func (p *Partition) noteTruncationOfCompactedLocked(now time.Time, t state.LogTruncationRequest) error {
	_, cleanedBelow, isCompacted := p.log.Cleaning()
	// The active segment, too, can have been copied from a replica whose cleaner had seen the committed records.
	cleanerHasSeen := t.Offset < cleanedBelow || p.owner.state.MayCutCommitted(t)
	if !isCompacted || !cleanerHasSeen || t.Offset <= p.log.LocalStartOffset() || p.owner.state.IsInSyncByMetadata() {
		return nil
	}
	if err := p.log.SetOvertaken(true); err != nil {
		return err
	}
	p.stepStateMachineLocked(now, state.Overtaken{End: t.Offset})
	return nil
}

// NeedsComparison reports whether Compare has work to do now.
func (p *Partition) NeedsComparison() bool {
	if !p.log.IsOvertaken() {
		return false
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	_, due := p.nextComparisonLocked()
	return due
}

func (p *Partition) nextComparisonLocked() (repair.Comparison, bool) {
	c, due := p.owner.state.NextComparison()
	return c, due && !p.owner.closed && p.Err() == nil
}

// Compare makes one pass over an overtaken log, and reports whether that has brought the replica further. It holds no
// lock while it waits for ask. It must not run concurrently with itself or with Repair. Manager.Run calls it while
// NeedsComparison is true.
func (p *Partition) Compare(ctx context.Context, ask AskReplica) (progress bool, err error) {
	c, patch, epoch, err := p.beginComparison()
	if patch == nil {
		return false, err
	}
	defer patch.Close()
	c.Log, c.Replace, c.Ask = p.log, patch.Replace, func(r repair.Request) repair.Answer { return ask(ctx, p, r) }
	from, to := patch.Range()
	c.Range = repair.Range{From: from, To: min(to, c.Range.To)}
	result, err := repair.Compare(c)
	complete := result.Outcome == repair.Changed || result.Outcome == repair.Same
	if err == nil && complete && ctx.Err() == nil {
		err = patch.Prepare()
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || ctx.Err() != nil || p.view.Load().LeaderEpoch != epoch {
		return false, nil
	}
	if err == nil && complete {
		_, err = patch.Install()
	}
	now := time.Now()
	p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	switch {
	case errors.Is(err, logstore.ErrStale), isErrorOfType[*logstore.DamagedError](err), isErrorOfType[*OffsetError](err):
		return false, nil // The next pass knows more.
	case err != nil:
		return false, p.handleLogErrorLocked(err)
	}
	if p.stepStateMachineLocked(now, state.LogCompared{Compared: result, LeaderEpoch: epoch}); p.owner.state.IsOvertaken() {
		return complete || result.Outcome == repair.Behind || result.Outcome == repair.InBucket, nil
	}
	if complete {
		p.opt.Logger.LogAttrs(ctx, slog.LevelInfo, "log compared", p.logAttrs(slog.Int("with_broker", int(result.Source)), slog.Int64("to_offset", c.Range.To))...)
	} else {
		p.opt.Logger.LogAttrs(ctx, slog.LevelError, "a leader may serve deleted keys and aborted records: compaction had overtaken it, and no other replica "+
			"could serve a comparison; when the others are back, run: moldau cluster verify", p.logAttrs(runbook.RecordsDamaged.Attr())...)
	}
	if err := p.log.SetOvertaken(false); err != nil {
		p.stepStateMachineLocked(now, state.Overtaken{End: c.Range.To}) // It must not join the ISR with a log that refuses reads.
		return false, p.handleLogErrorLocked(err)
	}
	return true, nil
}

// beginComparison returns no patch if no pass is due.
func (p *Partition) beginComparison() (c repair.Comparison, patch *logstore.Patch, leaderEpoch int32, err error) {
	p.owner.Lock()
	defer p.owner.Unlock()
	c, due := p.nextComparisonLocked()
	if !due {
		return c, nil, 0, nil
	}
	if patch, err = p.log.BeginPatch(); err != nil {
		return c, nil, 0, p.handleLogErrorLocked(err)
	}
	return c, patch, p.view.Load().LeaderEpoch, nil
}

// KeepDeletionsUntil makes the cleaner keep tombstones and markers as for an absent replica, and returns the previous
// time. The backup calls it while it catches up.
func (p *Partition) KeepDeletionsUntil(t time.Time) (previous time.Time) {
	return time.UnixMilli(p.keepDeletionsMs.Swap(t.UnixMilli()))
}

// cleanerHold tells the cleaner what others still need.
func (p *Partition) cleanerHold(now time.Time) (h compact.Hold) {
	h.Unread, h.ReaderWait = p.readerHold()
	for _, l := range p.knownLosses() {
		if l.IsGuessedAbort {
			h.GuessedAborts = append(h.GuessedAborts, compact.OffsetRange{From: l.From, To: l.To})
		}
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	keep := false
	if keep, h.End = p.owner.state.CleanerHold(now); keep || now.UnixMilli() < p.keepDeletionsMs.Load() || p.mirrorKeepsDeletions(now) {
		h.Deletions = p.opt.Timing.CompactionHold
	}
	h.End = min(h.End, p.mirrorCleanEnd())
	return h
}

// parallelComparisons is how many throttled passes run at a time, and how many others. Each holds some megabytes.
const parallelComparisons = 4

// comparer runs the comparisons of a broker. They do not wait for the next upkeep, because the ISR waits for them.
type comparer struct {
	wake chan struct{}
	mu   struct {
		sync.Mutex

		due map[*Partition]bool // False while a goroutine works on the replica.
	}
}

func newComparer() *comparer {
	c := &comparer{wake: make(chan struct{}, 1)}
	c.mu.due = map[*Partition]bool{}
	return c
}

// requestLocked makes run look at a replica, if it needs that. The caller holds p.owner.
func (c *comparer) requestLocked(p *Partition) {
	if _, due := p.nextComparisonLocked(); !due {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.mu.due[p]; !known {
		c.mu.due[p] = true
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}

func (c *comparer) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	slots := map[bool]chan struct{}{false: make(chan struct{}, parallelComparisons), true: make(chan struct{}, parallelComparisons)}
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		}
		c.mu.Lock()
		for p, waits := range c.mu.due {
			if c.mu.due[p] = false; waits {
				running.Go(func() {
					for ctx.Err() == nil && !c.release(p) {
						_ = retry.Sleep(ctx, p.compareInSlot(ctx, slots[p.isFollowerThrottled()]))
					}
				})
			}
		}
		c.mu.Unlock()
	}
}

// release forgets a replica and returns true, unless a pass is due.
func (c *comparer) release(p *Partition) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	_, due := p.nextComparisonLocked()
	if !due {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.mu.due, p)
	}
	return !due
}

// compareInSlot makes a pass, and returns the pause before the next one.
func (p *Partition) compareInSlot(ctx context.Context, slots chan struct{}) time.Duration {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return 0
	}
	if p.repairing.Swap(true) {
		return p.opt.Timing.Backoff
	}
	defer p.repairing.Store(false)
	switch progress, err := p.Compare(ctx, askWithinThrottle); {
	case err != nil:
		p.opt.Logger.LogAttrs(ctx, slog.LevelWarn, "comparison of a log failed, it is tried again; the replica stays out of the ISR", p.logAttrs(slog.Any("err", err))...)
		return retryFailedRepair
	case progress:
		return 0
	}
	return p.opt.Timing.Backoff
}

func (p *Partition) isFollowerThrottled() bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.followerThrottled && p.owner.state.Role() == state.Follower
}

// askWithinThrottle is Options.AskReplica at the rate of a move.
func askWithinThrottle(ctx context.Context, p *Partition, r repair.Request) repair.Answer {
	limiter := p.opt.Throttles.Follower
	for p.isFollowerThrottled() && ctx.Err() == nil {
		bytes, wait := limiter.Allowance(time.Now())
		if bytes > 0 {
			a := p.opt.AskReplica(ctx, p, r)
			limiter.Charge(time.Now(), len(a.Records))
			return a
		}
		_ = retry.Sleep(ctx, wait)
	}
	return p.opt.AskReplica(ctx, p, r)
}

package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
)

// This file connects a leader's log with the ledger.Writer that decides its uploads and deletions.

// bucketLeadership is the state of one leader epoch. partitionBucket.mu guards it.
type bucketLeadership struct {
	epoch  int32
	writer *ledger.Writer
	began  time.Time
	known  *ledger.Ledger // The confirmed ledger that the log and the reader have got.
	ended  chan struct{}  // Closed when the epoch ends, so that a long upload stops.
}

// BucketStatus says how far the uploads of a partition are. It is zero unless this broker leads a tiered partition.
type BucketStatus struct {
	// SizeBytes and Segments count what is in the bucket.
	SizeBytes, Segments int64
	// LagBytes and LagSegments count the closed segments that are not. Lag is the age of the oldest of them.
	LagBytes, LagSegments int64
	Lag                   time.Duration
	// Stall is the reason why they are not uploaded, or why deletions fail; "" if there is none. Err has the details.
	Stall StallReason
	Err   error
}

// StallReason says why a partition does not advance in the bucket.
type StallReason string

// The reasons of a stall.
const (
	StallStore       StallReason = "store"       // A call fails, or an object is missing or damaged.
	StallMissing     StallReason = "missing"     // The bucket's ledger lacks records that have left this disk.
	StallFenced      StallReason = "fenced"      // A newer leader or a restored cluster has the partition.
	StallDamage      StallReason = "damage"      // The segment on this disk is damaged.
	StallTransaction StallReason = "transaction" // An open transaction keeps the last stable offset in a closed segment.
)

// StallReasons lists all reasons.
var StallReasons = []StallReason{StallStore, StallMissing, StallFenced, StallDamage, StallTransaction}

// BucketStatus returns the status as of the last NextBucketTask.
func (p *Partition) BucketStatus() BucketStatus {
	b := p.tiered.Load()
	if b == nil {
		return BucketStatus{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.status
}

// usesBucket reports whether the partition has or may get records in the bucket, or must delete them there.
func (p *Partition) usesBucket() bool {
	c := &p.config.Load().Log
	start, local := p.log.StartOffsets()
	return c.Tiered || c.DeleteTiered || start < local
}

// requireConfirmedLedger returns ErrLoading until a leader knows what is uploaded.
func (p *Partition) requireConfirmedLedger() error {
	t, v := p.opt.Tiering, p.view.Load()
	if v.Role != state.Leader || t.opt.ReadOnly() || p.LogEndOffset() == 0 {
		return nil
	}
	b := p.bucket()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch l := b.mu.lead; {
	case l == nil || l.epoch != v.LeaderEpoch:
		b.mu.wanted = v.LeaderEpoch
		t.wake()
	case l.known != nil:
		return nil
	case l.writer.Err() != nil && t.opt.Now().Sub(l.began) >= remote.Patience:
		return &remote.UnavailableError{Err: l.writer.Err()}
	}
	return ErrLoading
}

// BucketTask is one step of a leader in the bucket. The caller must call Run and then Finish, once each.
type BucketTask struct {
	ledger.Task

	p      *Partition
	lead   *bucketLeadership
	result ledger.Result
}

// NextBucketTask applies retention to the records in the bucket, and returns what the leader must do there next. It
// returns nil if there is nothing to do now, or if a task runs. It makes no request.
func (p *Partition) NextBucketTask(now time.Time) *BucketTask {
	if p.tiered.Load() == nil && !p.usesBucket() || p.Dir().IsStalled() {
		return nil
	}
	b := p.bucket()
	b.mu.Lock()
	lead := p.updateLeadershipLocked(now, b)
	var from int64
	if lead != nil {
		from = lead.writer.End()
	}
	b.mu.Unlock()
	if lead == nil {
		return nil
	}
	backlog, err := p.log.BacklogFrom(now, from) // Without the lock, because it may read the disk.
	if err != nil {
		backlog.Due = 0
	}
	facts := p.bucketFacts(backlog)

	b.mu.Lock()
	if b.mu.lead != lead || lead.writer.End() != from || !p.leadsIn(lead.epoch) { // A follower's log may have other facts.
		b.mu.Unlock()
		return nil
	}
	// The writer may only delete what this replica no longer serves, so it gets the new start in the next round.
	start := lead.writer.Start(now.UnixMilli(), facts)
	task := lead.writer.Next(now.UnixMilli(), facts)
	b.mu.status = p.describeBucket(now, lead, backlog, err)
	p.publishLedgerLocked(b)
	b.mu.Unlock()
	if start > facts.Start {
		p.expireRecords(now, lead.epoch, start)
	}
	if task.Kind == ledger.None {
		return nil
	}
	return &BucketTask{Task: task, p: p, lead: lead}
}

func (p *Partition) leadsIn(epoch int32) bool {
	v := p.view.Load()
	return v.Role == state.Leader && v.LeaderEpoch == epoch && p.Err() == nil
}

// updateLeadershipLocked ends the writer of an earlier epoch, and begins one if there is something to do.
func (p *Partition) updateLeadershipLocked(now time.Time, b *partitionBucket) *bucketLeadership {
	if l := b.mu.lead; l != nil && !p.leadsIn(l.epoch) {
		b.endLeadershipLocked()
	}
	t, epoch := p.opt.Tiering, p.view.Load().LeaderEpoch
	// A log that has its first segment and no other has had no reason to use the bucket.
	if b.mu.lead != nil || !p.leadsIn(epoch) || t.opt.ReadOnly() || !p.usesBucket() ||
		p.LocalStartOffset() == 0 && p.log.SegmentCount() == 1 && b.mu.wanted != epoch {
		return b.mu.lead
	}
	term := ledger.Term{Generation: t.opt.Generation(), Epoch: epoch}
	b.mu.lead = &bucketLeadership{epoch: epoch, writer: ledger.NewWriter(term, t.newRand()), began: now, ended: make(chan struct{})}
	return b.mu.lead
}

func (b *partitionBucket) endLeadershipLocked() {
	if l := b.mu.lead; l != nil {
		close(l.ended)
	}
	b.mu.lead, b.mu.status = nil, BucketStatus{}
}

// leaveBucket stops the task of a replica that is closed.
func (p *Partition) leaveBucket() {
	if b := p.tiered.Load(); b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.endLeadershipLocked()
	}
}

func (p *Partition) bucketFacts(backlog logstore.Backlog) ledger.Facts {
	c := &p.config.Load().Log
	f := ledger.Facts{
		// During an import, an empty bucket is no reason to raise the log start. Apache Kafka would delete its remote records.
		StartIsGuess: p.log.IsTieredStartGuess() && !p.opt.Tiering.opt.Importing(),
		End:          p.LogEndOffset(), Epochs: remote.EpochsForLedger(p.log.Epochs()), BytesAbove: backlog.Bytes, RetentionBytes: -1, RetentionMs: -1,
		DeleteDelayMs: max(c.FileDeleteDelay, p.opt.Tiering.opt.MinDeleteDelay()).Milliseconds(),
		Purge:         !c.Tiered && c.DeleteTiered,
	}
	f.Start, f.LocalStart = p.log.StartOffsets()
	if c.Tiered && !c.Compact && !c.CopyDisabled {
		f.Ready = backlog.Due
	}
	if effective := p.log.Config(); c.Delete {
		if f.RetentionBytes = effective.RetentionBytes; effective.RetentionAge >= 0 {
			f.RetentionMs = effective.RetentionAge.Milliseconds()
		}
	}
	return f
}

func (p *Partition) describeBucket(now time.Time, lead *bucketLeadership, backlog logstore.Backlog, diskErr error) (s BucketStatus) {
	if l := lead.writer.Confirmed(); l != nil {
		s.SizeBytes, s.Segments = l.SizeBytes(), int64(l.SegmentCount())
	}
	if cfg := p.config.Load(); cfg.Log.Tiered && !cfg.Log.CopyDisabled && backlog.Segments > 0 {
		s.LagBytes, s.LagSegments, s.Lag = backlog.ClosedBytes, int64(backlog.Segments), max(now.Sub(backlog.Oldest), 0)
	}
	switch s.Err = errors.Join(diskErr, lead.writer.Err()); {
	case isErrorOfType[*ledger.MissingError](s.Err):
		s.Stall = StallMissing
	case isErrorOfType[*ledger.FencedError](s.Err):
		s.Stall = StallFenced
	case isErrorOfType[*logstore.DamagedError](s.Err), isErrorOfType[*logstore.StorageError](s.Err):
		s.Stall = StallDamage
	case s.Err != nil:
		s.Stall = StallStore
	case s.LagSegments > 0 && p.LastStableOffset() < min(backlog.Closed, p.HighWatermark()):
		s.Stall = StallTransaction
	}
	return s
}

// publishLedgerLocked tells the log and the reader what the writer has confirmed, and logs its notices.
func (p *Partition) publishLedgerLocked(b *partitionBucket) {
	lead := b.mu.lead
	for _, notice := range lead.writer.TakeNotices() {
		p.logger.LogAttrs(context.Background(), slog.LevelError, "records in the bucket are lost", p.logAttrs(slog.Any("err", notice))...)
	}
	l, end := lead.writer.Confirmed(), lead.writer.End()
	if l == nil || l == lead.known && end == p.log.UploadedEnd() {
		return
	}
	p.log.AdoptLedger(l.Start, remote.EpochsForLog(l.Epochs))
	p.setUploadedEnd(lead.epoch, end)
	b.reader.SetLedger(l)
	if lead.known == nil {
		p.watches.notifyPartitionChanged(changedBucket)
	}
	lead.known = l
}

// setUploadedEnd lets segments leave the disk, unless the leader has changed. After an unclean election, the new
// leader may cut the ledger.
func (p *Partition) setUploadedEnd(epoch int32, end int64) {
	p.log.SetUploadedEnd(end)
	if p.view.Load().LeaderEpoch != epoch { // Afterwards, so that either this line or the change of the view comes last.
		p.log.SetUploadedEnd(0)
	}
}

// expireRecords raises the log start offset, as far as the high watermark allows.
func (p *Partition) expireRecords(now time.Time, epoch int32, start int64) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || !p.leadsIn(epoch) {
		return
	}
	if err := p.log.AdvanceStartOffset(min(start, p.HighWatermark())); err != nil {
		_ = p.handleLogErrorLocked(err)
		return
	}
	p.started.Store(p.LogStartOffset())
	p.stepStateMachineLocked(now, state.LogStartAdvanced{Start: p.LogStartOffset()})
}

// Run performs the task. It waits for the store.
func (t *BucketTask) Run(ctx context.Context, now time.Time) {
	t.result = t.p.bucket().folder.Do(ctx, t.Task, t.p.log, now)
}

// Finish tells the partition the result of Run.
func (t *BucketTask) Finish(now time.Time) {
	p, b := t.p, t.p.bucket()
	p.handleDamage(now, t.result.Err)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.mu.lead == t.lead && p.leadsIn(t.lead.epoch) {
		t.lead.writer.Done(now.UnixMilli(), t.result)
		p.publishLedgerLocked(b)
	}
}

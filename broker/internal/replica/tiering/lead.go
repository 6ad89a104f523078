package tiering

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// This file connects a leader's log with the manifest.Writer that decides its uploads and deletions.

// leadership is the state of one leader epoch. partitionBucket.mu guards it.
type leadership struct {
	epoch  int32
	writer *manifest.Writer
	began  time.Time
	known  *manifest.Manifest // The confirmed manifest that the log and the reader have got.
	ended  chan struct{}      // Closed when the epoch ends, so that a long upload stops.
	hold   backupHold

	reopenings int64 // Counts the calls of onTxnsReopened, which make earlier facts void.

	isRestoring  bool      // A task restores the log's end or its producers.
	restoreErr   error     // Of the last such task.
	restoreAfter time.Time // When the next one may begin.
}

// Status says how far the uploads of a partition are. A follower has at most a stall.
type Status struct {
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
	StallStore       StallReason = "store"       // A call fails, or an object is missing or corrupt.
	StallMissing     StallReason = "missing"     // The bucket's manifest lacks records that have left this disk, or the leader has another bucket.
	StallFenced      StallReason = "fenced"      // A newer leader or a restored cluster has the partition.
	StallCorruption  StallReason = "damage"      // The segment on this disk is corrupt.
	StallTransaction StallReason = "transaction" // An open transaction keeps the last stable offset in a closed segment.
)

// StallReasons lists all reasons.
var StallReasons = []StallReason{StallStore, StallMissing, StallFenced, StallCorruption, StallTransaction}

// Status returns the status as of the last NextTask.
func (p *Partition) Status() Status {
	b := p.used.Load()
	if b == nil {
		return Status{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch s := b.mu.sighting; {
	case s.err == nil || s.epoch != p.replica.LeaderAndISR().LeaderEpoch || !p.replica.LogConfig().Tiered:
		return b.mu.status
	case errors.Is(s.err, errOtherStore):
		return Status{Stall: StallMissing, Err: s.err}
	default:
		return Status{Stall: StallStore, Err: s.err}
	}
}

// usesBucket reports whether the partition has or may get records in the bucket, or must delete them there.
func (p *Partition) usesBucket() bool {
	c := p.replica.LogConfig()
	start, local := p.log.StartOffsets()
	return c.Tiered || c.DeleteTiered || start < local
}

// RequireEpoch returns remote.ErrLoading while only the manifest can tell where a leader epoch ends, because the replica
// has lost the epochs of the bucket. Each older epoch would seem to reach up to the disk, and a client would miss a fork.
func (p *Partition) RequireEpoch(epoch int32) error {
	start, local := p.log.StartOffsets()
	if start == local || p.log.EpochForOffset(start) >= 0 || p.bucket() == nil {
		return nil
	}
	if known := p.log.Epochs(); len(known) > 0 && known[0].Epoch <= epoch {
		return nil
	}
	return p.requireConfirmedManifest()
}

// requireConfirmedManifest returns remote.ErrLoading until a leader knows what is uploaded.
func (p *Partition) requireConfirmedManifest() error {
	s, v := p.service, p.replica.LeaderAndISR()
	if v.Role != state.Leader || s.opt.ReadOnly() || p.log.EndOffset() == 0 {
		return nil
	}
	b := p.bucket()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch l := b.mu.lead; {
	case l == nil || l.epoch != v.LeaderEpoch:
		b.mu.wanted = v.LeaderEpoch
		s.wake()
	case l.known != nil:
		return nil
	case l.writer.Err() != nil && s.opt.Now().Sub(l.began) >= remote.Patience:
		return &remote.UnavailableError{Err: l.writer.Err()}
	}
	return remote.ErrLoading
}

// Task is one step of a leader in the bucket. The caller must call Run and then Finish, once each.
type Task struct {
	manifest.Task

	p      *Partition
	lead   *leadership
	result manifest.Result

	restore func(context.Context) error // Nil for a task of the writer.
}

// NextTask applies retention to the records in the bucket, and returns what the leader must do there next. It
// returns nil if there is nothing to do now, or if a task runs. It makes no request.
func (p *Partition) NextTask(now time.Time) *Task {
	if p.used.Load() == nil && !p.usesBucket() || p.replica.IsStalled() {
		return nil
	}
	b := p.bucket()
	b.mu.Lock()
	lead := p.updateLeadershipLocked(now, b)
	var from, reopenings int64
	var awaitsTxns bool
	if lead != nil {
		from, awaitsTxns, reopenings = lead.writer.End(), lead.writer.AwaitsTxns(), lead.reopenings
	}
	b.mu.Unlock()
	if lead == nil {
		return nil
	}
	backlog, err := p.log.BacklogFrom(now, from) // Without the lock, because it may read the disk.
	if err != nil {
		backlog.Due = 0
	}
	facts := p.bucketFacts(now, backlog)
	if awaitsTxns {
		var txnErr error
		if facts.IsTxnOpen = p.log.MayHaveUnreplicatedMarkers() || p.log.FirstUnstableOffset() < from; !facts.IsTxnOpen { // First, so that an abort in between is not missed.
			facts.Aborted, txnErr = p.abortsAcross(from)
		}
		facts.IsTxnOpen, err = facts.IsTxnOpen || txnErr != nil, errors.Join(err, txnErr)
	}

	b.mu.Lock()
	// A follower's log may have other facts.
	if b.mu.lead != lead || lead.writer.End() != from || lead.writer.AwaitsTxns() != awaitsTxns || !p.LeadsIn(lead.epoch) {
		b.mu.Unlock()
		return nil
	}
	facts.IsTxnOpen = facts.IsTxnOpen || lead.reopenings != reopenings
	var restore func(context.Context) error
	if p.log.HasLostProducers() {
		facts.Ready, facts.IsTxnOpen, restore = 0, true, p.RestoreProducers
	}
	facts.Hold = p.updateHold(lead, facts)
	// The writer may only delete what this replica no longer serves, so it gets the new start in the next round.
	start := lead.writer.Start(now.UnixMilli(), facts)
	task := lead.writer.Next(now.UnixMilli(), facts)
	if end := lead.writer.ResumeAt(); end > 0 {
		restore = func(ctx context.Context) error { return p.restoreEnd(ctx, lead.epoch, facts.End, end) }
	}
	if restore != nil {
		err = errors.Join(err, lead.restoreErr)
	}
	b.mu.status = p.describeBucket(now, lead, backlog, err)
	p.publishManifestLocked(b)
	if task.Kind != manifest.None || lead.isRestoring || now.Before(lead.restoreAfter) {
		restore = nil
	}
	lead.isRestoring = lead.isRestoring || restore != nil
	b.mu.Unlock()
	if start > facts.Start {
		p.replica.ExpireRecords(now, lead.epoch, start)
	}
	if task.Kind == manifest.None && restore == nil {
		return nil
	}
	return &Task{Task: task, p: p, lead: lead, restore: restore}
}

// LeadsIn reports whether the replica is online, and leads in the epoch.
func (p *Partition) LeadsIn(epoch int32) bool {
	v := p.replica.LeaderAndISR()
	return v.Role == state.Leader && v.LeaderEpoch == epoch && p.replica.Err() == nil
}

// updateLeadershipLocked ends the writer of an earlier epoch, and begins one if there is something to do.
func (p *Partition) updateLeadershipLocked(now time.Time, b *partitionBucket) *leadership {
	if l := b.mu.lead; l != nil && !p.LeadsIn(l.epoch) {
		b.endLeadershipLocked()
	}
	s, epoch := p.service, p.replica.LeaderAndISR().LeaderEpoch
	if b.mu.lead != nil {
		return b.mu.lead
	}
	mayWrite := p.LeadsIn(epoch) && !s.opt.ReadOnly() && p.usesBucket()
	// A log that has its first segment and no other has had no reason to use the bucket.
	hasReason := p.log.LocalStartOffset() != 0 || p.log.SegmentCount() != 1 || b.mu.wanted == epoch || p.mayEndBelowBucket()
	if !mayWrite || !hasReason {
		return nil
	}
	term := manifest.Term{Generation: s.opt.Generation(), Epoch: epoch}
	b.mu.lead = &leadership{epoch: epoch, writer: manifest.NewWriter(term, s.newRand()), began: now, ended: make(chan struct{})}
	return b.mu.lead
}

func (b *partitionBucket) endLeadershipLocked() {
	if l := b.mu.lead; l != nil {
		close(l.ended)
	}
	b.mu.lead, b.mu.status = nil, Status{}
}

func (p *Partition) bucketFacts(now time.Time, backlog logstore.Backlog) manifest.Facts {
	c := p.replica.LogConfig()
	f := manifest.Facts{
		// During an import, the log start must not rise. Apache Kafka would delete its remote records.
		StartIsGuess: p.log.IsStartGuess() && !p.service.opt.Importing(),
		MayBeNew:     p.log.MayBeNewlyTiered() && !p.service.opt.Importing(),
		End:          p.log.EndOffset(), Epochs: remote.EpochsForManifest(p.log.Epochs()), BytesAbove: backlog.Bytes, RetentionBytes: -1,
		DeleteDelayMs: max(c.FileDeleteDelay, p.service.opt.MinDeleteDelay()).Milliseconds(),
		Purge:         !c.Tiered && c.DeleteTiered,
	}
	f.Start, f.LocalStart = p.log.StartOffsets()
	f.IsOnlyCopy, f.Released = p.isOnlyCopy(), p.log.ReleasedEnd()
	if c.Tiered && !c.Compact && !c.CopyDisabled {
		f.Ready = backlog.Due
	}
	if c.Delete && !p.replica.HoldsRetention() {
		f.RetentionBytes, f.Retention, f.RestoredMs = p.log.Config().RetentionBytes, new(p.log.RetentionRule(now)), p.service.opt.Restored.UnixMilli()
	}
	return f
}

func (p *Partition) describeBucket(now time.Time, lead *leadership, backlog logstore.Backlog, diskErr error) (s Status) {
	if l := lead.writer.Confirmed(); l != nil {
		s.SizeBytes, s.Segments = l.SizeBytes(), int64(l.SegmentCount())
	}
	if c := p.replica.LogConfig(); c.Tiered && !c.CopyDisabled && backlog.Segments > 0 {
		s.LagBytes, s.LagSegments, s.Lag = backlog.ClosedBytes, int64(backlog.Segments), max(now.Sub(backlog.Oldest), 0)
	}
	switch s.Err = errors.Join(diskErr, lead.writer.Err()); {
	case isErrorOfType[*manifest.MissingError](s.Err):
		s.Stall = StallMissing
	case isErrorOfType[*manifest.FencedError](s.Err):
		s.Stall = StallFenced
	case isErrorOfType[*logstore.CorruptRangeError](s.Err), isErrorOfType[*logstore.StorageError](s.Err):
		s.Stall = StallCorruption
	case s.Err != nil:
		s.Stall = StallStore
	case s.LagSegments > 0 && p.log.LastStableOffset() < min(backlog.Closed, p.log.HighWatermark()):
		s.Stall = StallTransaction
	}
	return s
}

// publishManifestLocked tells the log and the reader what the writer has confirmed, and logs its notices.
func (p *Partition) publishManifestLocked(b *partitionBucket) {
	lead := b.mu.lead
	for _, notice := range lead.writer.TakeNotices() {
		p.replica.Logger().LogAttrs(context.Background(), slog.LevelError, "records in the bucket are lost", p.logAttrs(slog.Any("err", notice), runbook.OldRecordsUnreadable.Attr())...)
	}
	l, end := lead.writer.Confirmed(), lead.writer.End()
	if l == nil || l == lead.known && end == p.log.UploadedEnd() {
		return
	}
	p.log.AdoptManifest(l.Start, remote.EpochsForLog(l.Epochs))
	p.setUploadedEnd(lead.epoch, end)
	b.reader.SetManifest(l)
	if lead.known == nil {
		b.knownIn.Store(new(lead.epoch))
		p.replica.WakeReaders()
	}
	lead.known = l
}

// setUploadedEnd lets segments leave the disk, unless the leader has changed. After an unclean election, the new
// leader may truncate the manifest.
func (p *Partition) setUploadedEnd(epoch int32, end int64) {
	p.log.SetUploadedEnd(end)
	if p.replica.LeaderAndISR().LeaderEpoch != epoch { // Afterwards, so that either this line or the change of the view comes last.
		p.log.SetUploadedEnd(0)
	}
}

// Run performs the task. It waits for the store.
func (t *Task) Run(ctx context.Context, now time.Time) {
	if t.restore != nil {
		t.result.Err = t.restore(ctx)
		return
	}
	folder := t.p.bucket().folder
	t.result = folder.Do(ctx, t.Task, t.p.log, now)
}

// Finish tells the partition the result of Run.
func (t *Task) Finish(now time.Time) {
	p, b := t.p, t.p.bucket()
	p.replica.OnTaskEnded(now, t.result.Err)
	b.mu.Lock()
	defer b.mu.Unlock()
	if t.restore != nil {
		t.lead.isRestoring, t.lead.restoreErr, t.lead.restoreAfter = false, t.result.Err, now.Add(restoreRetry)
	} else if b.mu.lead == t.lead && p.LeadsIn(t.lead.epoch) {
		t.lead.writer.Done(now.UnixMilli(), t.result)
		p.publishManifestLocked(b)
	}
}

func isErrorOfType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

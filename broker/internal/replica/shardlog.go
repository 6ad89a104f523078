package replica

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// coordinatorLog adapts a partition to the coordinator.Log interface for the duration of one leader
// epoch.
type coordinatorLog struct {
	p        *Partition
	epoch    int32
	onCommit func() // Set by the coordinator runtime, never concurrently.
	// committed is the high watermark that CommittedOffset last read during this leader epoch.
	// CommittedOffset keeps returning this value after the epoch has ended.
	committed atomic.Int64
}

// AsCoordinatorLog returns the partition as a log in which a coordinator stores its state. The log
// accepts appends only while this broker is the leader in the given leader epoch.
func (p *Partition) AsCoordinatorLog(epoch int32) coordinator.Log {
	return &coordinatorLog{p: p, epoch: epoch}
}

var _ coordinator.TxnLog = (*coordinatorLog)(nil)

// Append writes the records as one batch. Like a produce with acks=all, it fails if too few
// replicas are in sync.
func (l *coordinatorLog) Append(now time.Time, recs []coordinator.Record) (base int64, err error) {
	return l.buildAndAppendBatch(now, recs, batch.DefaultHeaderFields(0, l.epoch), producer.NoGuard)
}

// AppendTransactional implements coordinator.TxnLog.
func (l *coordinatorLog) AppendTransactional(now time.Time, w coordinator.TxnIdentity, recs []coordinator.Record) (base int64, err error) {
	meta := batch.DefaultHeaderFields(0, l.epoch)
	meta.ProducerID, meta.ProducerEpoch, meta.Transactional = w.ProducerID, w.Epoch, true
	return l.buildAndAppendBatch(now, recs, meta, producer.VerificationGuard(w.Guard))
}

// AppendTxnMarker implements coordinator.TxnLog.
func (l *coordinatorLog) AppendTxnMarker(now time.Time, m coordinator.TxnMarker) error {
	meta := batch.DefaultHeaderFields(0, l.epoch)
	meta.ProducerID, meta.ProducerEpoch = m.ProducerID, m.Epoch
	b := batch.NewEndTxnMarker(meta, m.Commit, m.CoordinatorEpoch, now.UnixMilli())
	_, err := l.append(now, b, AppendOptions{TxnVersion: m.Version, Attempt: m.Attempt, endsTxnAt: m.EndsTxnAt})
	return err
}

// buildAndAppendBatch builds a batch from the records and appends it.
func (l *coordinatorLog) buildAndAppendBatch(now time.Time, recs []coordinator.Record, meta batch.HeaderFields, g producer.VerificationGuard) (base int64, err error) {
	cfg := l.p.config.Load()
	b := batch.NewBuilder(meta)
	for _, r := range recs {
		b.Append(now.UnixMilli(), r.Key, r.Value)
	}
	if limit := cfg.Rules.MaxBytes; limit > 0 && b.UncompressedSize() > limit {
		return 0, &coordinator.AppendRejectedError{Err: &batch.TooLargeError{Size: int64(b.UncompressedSize()), Max: int64(limit)}}
	}
	return l.append(now, b.Build(), AppendOptions{Guard: g})
}

// append appends a coordinator's batch. Like a produce with acks=all, it fails if too few replicas
// are in sync.
func (l *coordinatorLog) append(now time.Time, b batch.Batch, o AppendOptions) (base int64, err error) {
	o.Acks, o.Origin = AcksAll, producer.Coordinator
	if l.p.Condition().EndsAtLoss(l.p.log.EndOffset()) {
		// The metadata may lack the loss. The first record after it must be in the log before another replica can lead.
		o.Acks = AcksLeader
	}
	a, err := l.p.append(now, b, o, l.epoch)
	if err != nil {
		return 0, toCoordinatorError(err)
	}
	return a.Base, nil
}

// MayLackCommits implements coordinator.LossReporter.
func (l *coordinatorLog) MayLackCommits() bool {
	c, end := l.p.Condition(), l.p.log.EndOffset()
	return c.EndsAtLoss(end) || c.IsBeforeLoss(end-1, l.p.log.EpochForOffset)
}

// toCoordinatorError converts a replica's error for package coordinator. The result wraps
// ErrNotCoordinator if this broker can no longer write to the partition. Otherwise it is a
// *coordinator.AppendRejectedError.
func toCoordinatorError(err error) error {
	switch {
	case isErrorOfType[*NotLeaderError](err), isErrorOfType[*OfflineError](err), isErrorOfType[*logstore.LogFailedError](err):
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
	return &coordinator.AppendRejectedError{Err: err}
}

// Err implements coordinator.Log.
func (l *coordinatorLog) Err() error {
	if err := l.p.Err(); err != nil {
		return toCoordinatorError(err)
	}
	return nil
}

// LogEndOffset implements coordinator.Log.
func (l *coordinatorLog) LogEndOffset() int64 { return l.p.log.EndOffset() }

// CommittedOffset implements coordinator.Log. The offset stops advancing when the leader epoch ends,
// because another leader may then overwrite the uncommitted records that this coordinator wrote.
func (l *coordinatorLog) CommittedOffset() int64 {
	hw := l.p.log.HighWatermark() // Read before the epoch check, as the epoch may change in between.
	if l.p.LeaderAndISR().LeaderEpoch == l.epoch {
		l.committed.Store(hw)
	}
	return l.committed.Load()
}

// OnCommit implements coordinator.Log. It sets f as the partition's only commit callback.
//
// A nil f removes the callback, but only if this coordinatorLog set it. Otherwise the coordinator of
// an old leader epoch could remove the callback of the current coordinator.
func (l *coordinatorLog) OnCommit(f func()) {
	if f == nil {
		l.p.onCommit.CompareAndSwap(&l.onCommit, nil)
		return
	}
	l.onCommit = f
	l.p.onCommit.Store(&l.onCommit)
}

// corruptionRetry is how often a coordinator tries to load a log whose corrupt range another replica may fill.
const corruptionRetry = time.Second

// Replay implements coordinator.Log. At a corrupt range it waits for a repair or a salvage, or until the coordinator
// resigns because another replica leads.
func (l *coordinatorLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	next, end := l.p.log.StartOffset(), l.p.log.EndOffset()
	for {
		var err error
		if next, err = l.replayFrom(ctx, next, end, f); !isErrorOfType[*logstore.CorruptRangeError](err) {
			return err
		}
		l.p.HandleReadError(time.Now(), err)
		if err := retry.Sleep(ctx, corruptionRetry); err != nil {
			return err
		}
	}
}

// replayFrom passes the batches in [from, end) to f, and returns the offset after the last one that it passed.
func (l *coordinatorLog) replayFrom(ctx context.Context, from, end int64, f func(batch.Batch) error) (int64, error) {
	for b, err := range l.p.log.Batches(from, end) {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = f(b)
		}
		if err != nil {
			return from, err
		}
		from = b.NextOffset()
	}
	return from, nil
}

package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// shardLog adapts a partition to the coordinator.Log interface for the duration of one leader
// epoch.
type shardLog struct {
	p        *Partition
	epoch    int32
	onCommit func() // Set by the coordinator runtime, never concurrently.
	// committed is the last high watermark that Committed saw during the epoch.
	committed atomic.Int64
}

// ShardLog returns the partition as the log of a coordinator's shard. It accepts appends
// only while this broker leads in the given epoch.
func (p *Partition) ShardLog(epoch int32) coordinator.Log { return &shardLog{p: p, epoch: epoch} }

var _ coordinator.TxnLog = (*shardLog)(nil)

// Append writes the records as one batch, with the checks of AcksAll.
func (l *shardLog) Append(now time.Time, recs []coordinator.Record) (base int64, err error) {
	return l.write(now, recs, batch.Plain(0, l.epoch), producer.NoGuard)
}

// AppendWithin implements coordinator.TxnLog.
func (l *shardLog) AppendWithin(now time.Time, w coordinator.Within, recs []coordinator.Record) (base int64, err error) {
	meta := batch.Plain(0, l.epoch)
	meta.ProducerID, meta.ProducerEpoch, meta.Transactional = w.ProducerID, w.Epoch, true
	return l.write(now, recs, meta, producer.Guard(w.Guard))
}

// AppendEnd implements coordinator.TxnLog.
func (l *shardLog) AppendEnd(now time.Time, m coordinator.Marker) error {
	meta := batch.Plain(0, l.epoch)
	meta.ProducerID, meta.ProducerEpoch = m.ProducerID, m.Epoch
	_, err := l.append(now, batch.EndTxn(meta, m.Commit, m.CoordinatorEpoch, now.UnixMilli()), AppendOptions{TxnVersion: m.Version})
	return err
}

// write builds a batch from the records and appends it.
func (l *shardLog) write(now time.Time, recs []coordinator.Record, meta batch.Meta, g producer.Guard) (base int64, err error) {
	cfg := l.p.config.Load()
	b := batch.NewBuilder(meta)
	for _, r := range recs {
		b.Append(now.UnixMilli(), r.Key, r.Value)
	}
	if limit := cfg.Rules.MaxBytes; limit > 0 && b.Len() > limit {
		return 0, &coordinator.RefusedError{Err: &batch.TooLargeError{Size: int64(b.Len()), Max: int64(limit)}}
	}
	return l.append(now, b.Build(), AppendOptions{Guard: g})
}

// append appends a coordinator's batch, with the checks of AcksAll.
func (l *shardLog) append(now time.Time, b batch.Batch, o AppendOptions) (base int64, err error) {
	o.Acks, o.Origin = AcksAll, producer.Coordinator
	a, err := l.p.append(now, b, o, l.epoch)
	if err != nil {
		return 0, shardError(err)
	}
	if a.FlushDue {
		// The coordinator shard need not wait for the sync. Its replies are sent only when the
		// records are committed, which happens after the sync.
		l.p.flushInBackground()
	}
	return a.Base, nil
}

// shardError translates an error for the coordinator's runtime: ErrNotCoordinator if this
// broker can no longer write here, else *coordinator.RefusedError.
func shardError(err error) error {
	switch {
	case isError[*NotLeaderError](err), isError[*OfflineError](err), isError[*logstore.FailedError](err):
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
	return &coordinator.RefusedError{Err: err}
}

func isError[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// Err implements coordinator.Log.
func (l *shardLog) Err() error {
	if err := l.p.Err(); err != nil {
		return shardError(err)
	}
	return nil
}

// End implements coordinator.Log.
func (l *shardLog) End() int64 { return l.p.End() }

// Committed implements coordinator.Log. The offset stops advancing when the leader epoch ends,
// because another leader may then overwrite the records that this shard wrote.
func (l *shardLog) Committed() int64 {
	hw := l.p.HighWatermark() // Read before the epoch check, as the epoch may change in between.
	if l.p.View().LeaderEpoch == l.epoch {
		l.committed.Store(hw)
	}
	return l.committed.Load()
}

// OnCommit implements coordinator.Log. A partition has only one commit callback. A nil f
// removes the callback only if this shardLog set it, so that a shardLog of an earlier leader
// epoch cannot remove its successor's callback.
func (l *shardLog) OnCommit(f func()) {
	if f == nil {
		l.p.onCommit.CompareAndSwap(&l.onCommit, nil)
		return
	}
	l.onCommit = f
	l.p.onCommit.Store(&l.onCommit)
}

// Replay implements coordinator.Log.
func (l *shardLog) Replay(ctx context.Context, f func(batch.Batch) error) error {
	for b, err := range l.p.log.Batches(l.p.LogStart(), l.p.End()) {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = f(b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package coordtest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Log is an in-memory coordinator.Log. It commits records immediately, unless PauseCommits was called.
// It is safe for concurrent use.
type Log struct {
	mu struct {
		sync.Mutex
		batches   []batch.Batch
		end       int64
		committed int64
		held      bool
		onCommit  func()
		failing   []injectedAppendError
		replayErr error
		err       error
	}
}

// injectedAppendError is an injected error that a future append will return.
type injectedAppendError struct {
	err   error
	wrote bool // The records are appended despite the error.
}

var _ coordinator.TxnLog = (*Log)(nil)

// NewLog returns an empty log.
func NewLog() *Log { return new(Log) }

// Append implements coordinator.Log.
func (l *Log) Append(now time.Time, recs []coordinator.Record) (int64, error) {
	return l.AppendWithProducerID(now, -1, -1, recs)
}

// AppendWithProducerID appends the records as part of a producer's transaction, as Kafka does for
// TxnOffsetCommit. Producer id -1 means no transaction.
func (l *Log) AppendWithProducerID(now time.Time, producerID int64, epoch int16, recs []coordinator.Record) (int64, error) {
	l.mu.Lock()
	defer l.runCommitCallback()
	defer l.mu.Unlock()
	var fail injectedAppendError
	if len(l.mu.failing) > 0 {
		fail, l.mu.failing = l.mu.failing[0], l.mu.failing[1:]
	}
	if fail.err != nil && !fail.wrote {
		return -1, fail.err
	}
	b := batch.NewBuilder(batch.HeaderFields{
		BaseOffset:    l.mu.end,
		ProducerID:    producerID,
		ProducerEpoch: epoch,
		BaseSequence:  -1,
		Transactional: producerID >= 0,
	})
	for _, r := range recs {
		b.Append(now.UnixMilli(), r.Key, r.Value)
	}
	return l.addBatchLocked(b.Build(), int64(len(recs))), fail.err
}

// AppendTransactional implements coordinator.TxnLog.
func (l *Log) AppendTransactional(now time.Time, w coordinator.TxnIdentity, recs []coordinator.Record) (int64, error) {
	return l.AppendWithProducerID(now, w.ProducerID, w.Epoch, recs)
}

// AppendTxnMarker implements coordinator.TxnLog.
func (l *Log) AppendTxnMarker(now time.Time, m coordinator.TxnMarker) error {
	l.mu.Lock()
	var fail injectedAppendError
	if len(l.mu.failing) > 0 {
		fail, l.mu.failing = l.mu.failing[0], l.mu.failing[1:]
	}
	l.mu.Unlock()
	if fail.err == nil || fail.wrote {
		l.AppendTxnMarkerForProducer(now, m.ProducerID, m.Epoch, m.Commit)
	}
	return fail.err
}

// AppendTxnMarkerForProducer appends the marker that ends a producer's transaction.
func (l *Log) AppendTxnMarkerForProducer(now time.Time, producerID int64, epoch int16, commit bool) {
	l.mu.Lock()
	defer l.runCommitCallback()
	defer l.mu.Unlock()
	meta := batch.HeaderFields{BaseOffset: l.mu.end, ProducerID: producerID, ProducerEpoch: epoch, BaseSequence: -1}
	l.addBatchLocked(batch.NewEndTxnMarker(meta, commit, 0, now.UnixMilli()), 1)
}

func (l *Log) addBatchLocked(b batch.Batch, n int64) (base int64) {
	base = l.mu.end
	l.mu.batches = append(l.mu.batches, b)
	l.mu.end += n
	if !l.mu.held {
		l.mu.committed = l.mu.end
	}
	return base
}

// runCommitCallback calls the callback that was registered with OnCommit. The caller must not hold l.mu.
func (l *Log) runCommitCallback() {
	l.mu.Lock()
	f := l.mu.onCommit
	l.mu.Unlock()
	if f != nil {
		f()
	}
}

// LogEndOffset implements coordinator.Log.
func (l *Log) LogEndOffset() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.end
}

// CommittedOffset implements coordinator.Log.
func (l *Log) CommittedOffset() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.committed
}

// Err implements coordinator.Log.
func (l *Log) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.err
}

// OnCommit implements coordinator.Log.
func (l *Log) OnCommit(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.onCommit = f
}

// Replay implements coordinator.Log.
func (l *Log) Replay(ctx context.Context, f func(batch.Batch) error) error {
	l.mu.Lock()
	batches, err := slices.Clone(l.mu.batches), l.mu.replayErr
	l.mu.Unlock()
	if err != nil {
		return err
	}
	for _, b := range batches {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := f(b); err != nil {
			return err
		}
	}
	return nil
}

// PauseCommits pauses automatic commits. Records that are appended afterwards stay uncommitted until
// CommitAll, CommitUpTo or ResumeCommits is called.
func (l *Log) PauseCommits() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.held = true
}

// ResumeCommits commits all records and undoes PauseCommits.
func (l *Log) ResumeCommits() {
	l.mu.Lock()
	l.mu.held = false
	l.mu.Unlock()
	l.CommitAll()
}

// CommitAll commits everything appended so far.
func (l *Log) CommitAll() { l.CommitUpTo(l.LogEndOffset()) }

// CommitUpTo commits all records before the given offset.
func (l *Log) CommitUpTo(offset int64) {
	l.mu.Lock()
	l.mu.committed = max(l.mu.committed, min(offset, l.mu.end))
	l.mu.Unlock()
	l.runCommitCallback()
}

// FailNextAppend makes the next append return err and write nothing. Calling FailNextAppend n times
// makes the next n appends fail. A nil err clears all pending failures.
func (l *Log) FailNextAppend(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.mu.failing = nil
		return
	}
	l.mu.failing = append(l.mu.failing, injectedAppendError{err: err})
}

// InjectFsyncError simulates a failed background fsync: Err returns err from now on, and no more
// records are committed.
func (l *Log) InjectFsyncError(err error) {
	l.mu.Lock()
	l.mu.err, l.mu.held = err, true
	l.mu.Unlock()
	l.runCommitCallback()
}

// FailNextAppendAfterWrite makes the next append write its records and then fail with err.
func (l *Log) FailNextAppendAfterWrite(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.failing = append(l.mu.failing, injectedAppendError{err, true})
}

// InjectReplayError makes Replay fail with err, or work again if err is nil.
func (l *Log) InjectReplayError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.replayErr = err
}

package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// AppendResult is the result of an append.
type AppendResult struct {
	Base, Last int64 // Offsets of the first and the last record.
	// TimestampMs is the newest timestamp of the batch. With LogAppendTime it is the time of
	// the append.
	TimestampMs int64
	// Duplicate is true if the same batch was appended before. The offsets and the timestamp then
	// describe that earlier append. The caller must still wait until the batch is replicated.
	Duplicate bool
	// FlushDue is true if at least Config.FlushMessages records are not synced. The caller must then
	// call Flush before it acknowledges the batch. The caller must not hold its own lock during Flush,
	// so that several callers can share one sync.
	FlushDue bool
}

// Append appends one batch as the leader. It sets the offsets and the leader epoch in b and writes
// it. The caller has checked the batch with batch.ValidateForAppend.
//
// If the batch is rejected, the error comes from producer.StateManager.CheckDataBatch or is a
// *BatchTooLargeError. After a *StorageError the log is unchanged. After a *LogFailedError the log
// rejects all writes.
//
// Append does not check whether the transaction coordinator knows of the batch's transaction; see
// AppendWithVerificationGuard.
func (l *Log) Append(now time.Time, b batch.Batch, epoch int32, o producer.AppendOrigin) (AppendResult, error) {
	return l.appendAsLeader(now, b, epoch, o, producer.Trusted, 0)
}

// AppendWithVerificationGuard is like Append, but for a batch that may begin a transaction. g is the
// token that TxnVerificationGuard returned before the caller verified the transaction with the
// coordinator (KIP-890). The errors are the same as for Append.
func (l *Log) AppendWithVerificationGuard(now time.Time, b batch.Batch, epoch int32, o producer.AppendOrigin, g producer.VerificationGuard) (AppendResult, error) {
	return l.appendAsLeader(now, b, epoch, o, g, 0)
}

// TxnVerificationGuard starts the verification of a producer's transaction with the coordinator
// (KIP-890). It returns a token that the caller passes later, when it appends the batch. Any
// goroutine may call it.
func (l *Log) TxnVerificationGuard(now time.Time, v producer.TxnVerificationRequest) (producer.VerificationGuard, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.producers.StartTxnVerification(v, now.UnixMilli())
}

// AppendMarker appends the control batch that ends a transaction. txnVersion is the transaction
// version of the WriteTxnMarkers request. With version 2 or later, the marker must have a higher
// producer epoch than the transaction's records (KIP-890).
func (l *Log) AppendMarker(now time.Time, b batch.Batch, epoch int32, txnVersion int16) (AppendResult, error) {
	return l.appendAsLeader(now, b, epoch, producer.Coordinator, producer.Trusted, txnVersion)
}

func (l *Log) appendAsLeader(now time.Time, b batch.Batch, epoch int32, o producer.AppendOrigin, g producer.VerificationGuard, txnVersion int16) (AppendResult, error) {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return AppendResult{}, err
	}
	if limit := l.config.Load().SegmentBytes; int64(len(b)) > limit {
		return AppendResult{}, &BatchTooLargeError{int64(len(b)), limit}
	}
	marker, err := producer.ParseTxnMarker(b)
	if err != nil {
		return AppendResult{}, err
	}
	v, err := l.checkBatchAgainstProducerState(b, marker, o, g, txnVersion)
	if err != nil && o == producer.Client {
		if err := l.recallEarlierBatches(b, recallBytes); err != nil {
			return AppendResult{}, err
		}
		v, err = l.checkBatchAgainstProducerState(b, marker, o, g, txnVersion)
	}
	if o == producer.Client && !v.Duplicate {
		err = cmp.Or(l.checkNoCopyIsHidden(b, err), err)
	}
	switch {
	case err != nil:
		return AppendResult{}, err
	case v.Duplicate:
		// The caller must flush even for a duplicate, because the original append may not be
		// durable yet.
		return AppendResult{Base: v.Base, Last: v.Last, TimestampMs: v.TimestampMs, Duplicate: true, FlushDue: l.NeedsFlushByMessageCount()}, nil
	}
	b.SetBaseOffset(l.EndOffset())
	b.SetLeaderEpoch(epoch)
	if err := l.writeBatches(now, b, summarizeBatch(b)); err != nil {
		return AppendResult{}, err
	}
	return AppendResult{Base: b.BaseOffset(), Last: b.LastOffset(), TimestampMs: b.MaxTimestamp(), FlushDue: l.NeedsFlushByMessageCount()}, l.Err()
}

// FindDuplicate returns the result of Append if the log has a client's batch already. It never appends.
func (l *Log) FindDuplicate(b batch.Batch) (_ AppendResult, found bool) {
	l.writer.Lock()
	defer l.writer.Unlock()
	v, err := l.checkBatchAgainstProducerState(b, nil, producer.Client, producer.Trusted, 0)
	if err != nil && l.checkWritableLocked() == nil && l.recallEarlierBatches(b, recallBytes) == nil {
		v, _ = l.checkBatchAgainstProducerState(b, nil, producer.Client, producer.Trusted, 0) // An error is no duplicate.
	}
	return AppendResult{Base: v.Base, Last: v.Last, TimestampMs: v.TimestampMs, Duplicate: true}, v.Duplicate
}

func (l *Log) checkBatchAgainstProducerState(b batch.Batch, m *producer.TxnMarker, o producer.AppendOrigin, g producer.VerificationGuard, txnVersion int16) (producer.BatchCheckResult, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m != nil {
		return producer.BatchCheckResult{}, l.mu.producers.CheckTxnMarker(b, *m, o, txnVersion)
	}
	return l.mu.producers.CheckDataBatch(b, o, g)
}

// AppendAsFollower appends whole batches from the leader and keeps their offsets and epochs.
// Offsets may have gaps. It checks checksums and order before it writes anything. If the batches
// begin below the log end offset, the error is an *UnexpectedAppendOffsetError.
//
// The leader's log start offset may be in the middle of a batch. A follower that starts fetching at
// that offset receives the whole batch. The follower's data then begins at the batch's base offset,
// but its log start offset does not change.
//
// epochs is the leader's result of EpochsAfter, if it has sent one. The log takes those that begin in the gaps.
//
// After a *StorageError, the log may have the first of the batches.
func (l *Log) AppendAsFollower(now time.Time, batches []byte, epochs ...EpochEntry) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	x, err := l.validateReplicaBatches(batches)
	if err != nil || x.sizeBytes == 0 {
		return err
	}
	batches = batches[:x.sizeBytes] // The next fetch returns the incomplete batch again.
	start, end := l.LocalStartOffset(), l.EndOffset()
	if x.first < end {
		if end != start || x.last < end {
			return &UnexpectedAppendOffsetError{x.first, end}
		}
		err = l.resetToEmptyAt(now, x.first)
	}
	if err == nil {
		x.gapEpochs = l.findGapEpochs(batches, epochs)
		err = l.writeBatches(now, batches, x)
	}
	if err != nil && x.first < end && l.EndOffset() < start { // A failed append must not lower the start or the end of the log.
		err = errors.Join(err, l.resetToEmptyAt(now, start))
	}
	if l.LocalStartOffset() < start && start <= l.EndOffset() {
		l.publishLocked(func(s *logState) {
			s.start = start
			s.hw = logPosition{start, s.end.Segment, 0}
		})
		l.recordStartLocked()
	}
	return cmp.Or(err, l.Err())
}

// batchSummary describes batches that are written together.
type batchSummary struct {
	first, last int64 // Offsets of the first and the last record.
	newest      int64 // Newest timestamp.
	sizeBytes   int64
	epoch       int32        // Leader epoch of the last batch.
	hasGap      bool         // Offsets are missing between two of the batches.
	gapEpochs   []EpochEntry // See findGapEpochs.
}

func summarizeBatch(b batch.Batch) batchSummary {
	return batchSummary{first: b.BaseOffset(), last: b.LastOffset(), newest: b.MaxTimestamp(), sizeBytes: int64(len(b)), epoch: b.LeaderEpoch()}
}

// validateReplicaBatches checks the batches that a follower received. It ignores an incomplete batch at the
// end.
func (l *Log) validateReplicaBatches(batches []byte) (batchSummary, error) {
	x := batchSummary{newest: segment.NoTimestamp}
	for rest := batches; len(rest) > 0; {
		b, after, err := batch.ParseStoredHeader(rest)
		if err != nil {
			if errors.Is(err, io.ErrUnexpectedEOF) {
				break
			}
			return batchSummary{}, err
		}
		// The leader sends its file without looking at it. Do not make its corrupt a second copy.
		if err := b.CheckCRC(); err != nil {
			return batchSummary{}, err
		}
		if b.LastOffsetDelta() < 0 || x.sizeBytes > 0 && b.BaseOffset() <= x.last {
			return batchSummary{}, &batch.CorruptError{Offset: b.BaseOffset(), Reason: fmt.Sprintf("offset follows %d in one append", x.last)}
		}
		if x.sizeBytes == 0 {
			x.first = b.BaseOffset()
		} else if b.BaseOffset() > x.last+1 {
			x.hasGap = true
		}
		if b.LastOffset()-x.first > segment.MaxRelativeOffset { // The offset range is too wide for one segment.
			return batchSummary{}, &batch.CorruptError{Offset: b.BaseOffset(), Reason: fmt.Sprintf("offset is too far above %d for one append", x.first)}
		}
		x.last, x.newest, x.epoch = b.LastOffset(), max(x.newest, b.MaxTimestamp()), b.LeaderEpoch()
		x.sizeBytes += int64(b.Size())
		rest = after
	}
	return x, nil
}

// writeBatches appends batches to the active segment, and rolls a new segment first if necessary. It
// logs one message when writes start to fail, and another when they succeed again.
func (l *Log) writeBatches(now time.Time, batches []byte, x batchSummary) error {
	err := l.tryWriteBatches(now, batches, x)
	if err != nil {
		l.writer.announcedEpoch = noEpoch // Other batches may come instead.
	}
	switch refused := err != nil; {
	case refused == l.writer.refused:
	case refused:
		l.store.logger.Error("appends to a log fail; check the disk and its free space", slog.String("dir", l.Dir()),
			slog.Int64("end_offset", l.EndOffset()), slog.Any("err", err), runbook.ForDiskError(vfs.IsNoSpace(err)).Attr())
	default:
		l.store.logger.Info("appends to a log succeed again", slog.String("dir", l.Dir()))
	}
	l.writer.refused = err != nil
	return err
}

func (l *Log) tryWriteBatches(now time.Time, batches []byte, x batchSummary) error {
	l.writer.touched = true
	if err := l.resumeLocked(); err != nil { // A follower's append may have begun with a reset.
		return err
	}
	if err := l.createFiles(); err != nil {
		return l.wrapIOError("append", err)
	}
	if err := l.lowerCheckpointsLocked(); err != nil {
		return l.wrapIOError("append", err)
	}
	before := l.state.Load()
	due, err := l.shouldRollSegment(now, x)
	if err == nil && due {
		base := l.writer.tail.Load()
		if x.last-base > segment.MaxRelativeOffset {
			base = x.first // Compaction on the leader left a very large offset gap.
		}
		err = l.roll(now, base)
	}
	if err != nil {
		return l.wrapIOError("roll", err)
	}
	active := l.state.Load().activeSegment()
	hasGap := x.hasGap || x.first > l.writer.tail.Load()
	if err = (sealer{l}).announce(batches, x, hasGap); err == nil {
		err = active.WriteBatches(batches)
	}
	if err == nil {
		err = l.publishBatches(now, batches, x.gapEpochs, hasGap)
	}
	if l.EndOffset() != before.end.Offset || err == nil {
		l.forgetLostEnd() // Other batches take the place of the lost ones.
	}
	if err != nil {
		if torn, ok := errors.AsType[*segment.TornWriteError](err); ok {
			// A part of a batch is in the file. Recovery would take later batches for corruption, or cut them off.
			return l.markFailed(torn)
		}
		if active.BaseOffset() > l.writer.tail.Load() {
			if undo := l.undoRoll(before); undo != nil {
				return l.markFailed(errors.Join(err, undo))
			}
		}
		return cmp.Or(l.Err(), l.wrapIOError("append", err))
	}
	l.store.metrics.observeAppend(len(batches))
	return nil
}

// publishBatches makes valid batches visible that were just written to the active segment. If the transaction index
// cannot take an abort, it removes that marker and the later batches again, because readers would otherwise take the
// aborted records for committed.
//
// It seals the segment at once after an abort, which no corrupt range may make unknown, and if needsSeal is true.
func (l *Log) publishBatches(now time.Time, batches []byte, gapEpochs []EpochEntry, needsSeal bool) error {
	active := l.state.Load().activeSegment()
	for len(batches) > 0 {
		b, rest, _ := batch.ParseStoredHeader(batches)
		marker, err := producer.ParseTxnMarker(b)
		if err != nil {
			marker = nil // Keep the batch anyway, because the leader accepted it.
		}
		if marker != nil && marker.Abort {
			if err := l.indexAbort(active, b); err != nil {
				return errors.Join(err, l.failIf("removal of a marker", removeUnpublished(active, l.writer.tail.Load(), now)))
			}
			needsSeal = true
		}
		gapEpochs = l.assignGapEpochs(gapEpochs, b.BaseOffset())
		l.updateStateAfterAppend(now, b, marker)
		batches = rest
	}
	if needsSeal || l.isSealDue.Load() {
		sealer{l}.record()
	}
	return nil
}

func removeUnpublished(active *segment.Segment, from int64, now time.Time) error {
	truncation, err := active.PlanTruncation(from)
	if err != nil {
		return err
	}
	return active.Truncate(from, truncation, now)
}

// indexAbort adds the transaction that an abort marker ends, if there is one, to the transaction index.
func (l *Log) indexAbort(active *segment.Segment, marker batch.Batch) error {
	l.mu.Lock()
	txn := l.mu.producers.TxnEndedBy(marker, producer.TxnMarker{Abort: true})
	l.mu.Unlock()
	if txn == nil {
		return nil
	}
	defer l.sync.names.recordChange() // The index file may be new, so the directory needs a sync.
	return active.AddAbortedTxn(txn.ToAbortedTxn())
}

// updateStateAfterAppend updates the leader epochs, the producer state and the end of the log after a batch was written.
func (l *Log) updateStateAfterAppend(now time.Time, b batch.Batch, m *producer.TxnMarker) {
	st := l.state.Load()
	active := st.activeSegment()
	at := logPosition{b.BaseOffset(), active.BaseOffset(), st.end.Position}
	if st.end.Segment != active.BaseOffset() {
		at.Position = 0
	}
	end := logPosition{b.NextOffset(), active.BaseOffset(), at.Position + int64(b.Size())}
	l.writer.tail.Store(end.Offset)

	l.mu.Lock()
	if b.LeaderEpoch() >= 0 && l.mu.epochs.Assign(b.LeaderEpoch(), b.BaseOffset()) || l.mu.epochWaits {
		l.mu.epochsDirty, l.mu.epochWaits = true, false
	}
	if l.mu.producers.ApplyBatch(b, m); m != nil {
		l.mu.markerEnd = end.Offset
	}
	l.mu.recent.push(batchPosition{at, end.Offset, int64(b.Size())})
	l.mu.unflushed += end.Offset - at.Offset
	if l.mu.dirtySince.IsZero() {
		l.mu.dirtySince = now
	}
	l.mu.Unlock()

	l.publishLocked(func(s *logState) { s.end = end })
	l.enqueueIfAlways()
	l.requestFlushCheck()
}

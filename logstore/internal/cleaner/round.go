package cleaner

import (
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// Round is one compaction of one log. Only the goroutine of its Pass may use it.
type Round struct {
	Plan compact.Plan

	pass     *Pass
	log      Log
	now      time.Time
	settings Settings
	snapshot Snapshot
	list     segment.List // Of the snapshot.
	hold     compact.Hold
	infos    []compact.SegmentInfo // Of each segment except the active one.
}

// Execute runs the round as a job of its log, and logs the outcome.
func (r *Round) Execute() error {
	if !r.log.BeginJob() { // After a move, the cleaners of two stores may meet.
		return logerr.ErrStale
	}
	defer r.log.EndJob()
	if err := r.errIfStopped(); err != nil { // A job that began before this one has not waited for it.
		return err
	}
	c, progress, began := r.pass.cleaner, r.log.Progress(), time.Now()
	progress.isRunning.Store(true)
	stats, end, err := r.run()
	progress.isRunning.Store(false)
	c.store.ObserveRound(stats, time.Since(began))
	_, corrupt := errors.AsType[*segment.CorruptBatchError](err)
	if _, inside := errors.AsType[*batch.CorruptError](err); inside {
		corrupt = true
	}
	switch dir := slog.String("dir", r.log.SegmentDir().Path()); {
	case err == nil:
		r.snapshot.MarkCompacted(end)
		c.logger.Info("log compacted", dir, slog.Int64("from", r.Plan.From), slog.Int64("to", end),
			slog.Int64("records", stats.Records), slog.Int64("records_kept", stats.RecordsKept),
			slog.Int64("bytes", stats.Bytes), slog.Int64("bytes_kept", stats.BytesKept),
			slog.Int64("took_ms", time.Since(began).Milliseconds()))
	case errors.Is(r.snapshot.StaleOr(err), logerr.ErrStale), r.errIfStopped() != nil:
		c.logger.Info("compaction interrupted", dir)
	case corrupt && r.log.Verifier().FindCorruption(): // The replica refills or salvages the log.
	case corrupt:
		progress.gaveUp.Store(true)
		c.logger.Error("log is damaged and is not compacted until the broker starts again; find the damage with `moldau dump-log`",
			dir, slog.Any("err", err), runbook.RecordsCorrupt.Attr())
	default:
		c.logger.Warn("compaction failed, trying again later", dir, slog.Any("err", err))
	}
	return err
}

// clockMargin returns how far the round's time may be ahead, when the round asks whether something is older than age.
func (r *Round) clockMargin(age time.Duration) time.Duration {
	return r.now.Sub(r.log.Trusted(r.now, age))
}

// errIfStopped returns an error if the round must end early.
func (r *Round) errIfStopped() error {
	now := r.log.Settings()
	keepsMore := now.MinLag > r.settings.MinLag || now.DeleteRetention > r.settings.DeleteRetention
	if keepsMore || r.snapshot.IsOvertaken() {
		return logerr.ErrStale
	}
	return r.pass.ctx.Err()
}

// run compacts the log. It returns statistics and the offset up to which the log is now
// compacted.
func (r *Round) run() (compact.Stats, int64, error) {
	// The old segments must be synced before compaction replaces them. A commit marker in the active segment lets its records
	// replace older ones. If a power cut took the marker, the transaction would be aborted, and the key would have lost both values.
	if err := r.snapshot.Flush(); err != nil {
		return compact.Stats{}, 0, err
	}
	if err := r.snapshot.CheckTxnIndexes(); err != nil { // A corrupt index would make aborted records committed for good.
		return compact.Stats{}, 0, err
	}
	if err := r.verifySources(); err != nil {
		return compact.Stats{}, 0, err
	}
	keys, err := r.buildOffsetMap(r.Plan, true)
	if errors.Is(err, compact.ErrAmbiguousOffsets) {
		keys, err = r.buildOffsetMap(r.Plan, false)
	}
	if err != nil {
		return compact.Stats{}, 0, err
	}
	defer keys.Close()
	below := 0
	for below < len(r.infos) && r.infos[below].Base < keys.NextOffsetToScan() {
		below++
	}
	if err := r.snapshot.AllowGaps(); err != nil {
		return compact.Stats{}, 0, err
	}
	filter := compact.NewRecordFilter(keys, r.now, r.settings.DeleteRetention, r.snapshot.ProducerStates(), r.snapshot.LastStableOffset())
	filter.KeepDeletionsLonger(retention.Sum(r.hold.Deletions, r.clockMargin(retention.Sum(r.settings.DeleteRetention, r.hold.Deletions))))
	from := 0
	for _, to := range compact.GroupSegmentsBySize(r.infos[:below], r.settings.SizeLimits) {
		if err := r.compactSegments(filter, r.list.Segments[from:to], r.list.Segments[to].BaseOffset()); err != nil {
			return filter.Stats(), 0, err
		}
		from = to
	}
	return filter.Stats(), keys.NextOffsetToScan(), nil
}

// verifySources compares the segments of the round with their sums. The result gets new sums, which would hide corruption for good.
// With a wrong offset, an old value would also replace a newer one.
func (r *Round) verifySources() error {
	for i, seg := range r.list.Segments {
		if seg.BaseOffset() >= r.Plan.UpTo {
			break
		}
		err := r.log.Verifier().At(r.list).Segment(i, seg.BaseOffset(), seg.Size())
		if ranges := verify.RangesOf(r.list.Segments[i:i+1], r.list.Start); len(ranges) > 0 {
			return &segment.CorruptBatchError{Path: seg.DataFilePath(), Position: ranges[0].Position, Reason: ranges[0].Reason}
		} else if err != nil && !errors.Is(err, verify.ErrNewRange) {
			return err
		}
		if err := r.errIfStopped(); err != nil {
			return err
		}
	}
	return nil
}

// buildOffsetMap returns a map from each key to its last offset, for the part of the log that is not
// compacted yet. The caller closes it.
func (r *Round) buildOffsetMap(p compact.Plan, tracksOffsets bool) (*compact.OffsetMap, error) {
	var txns compact.TxnTracker
	aborted, err := r.snapshot.AbortedTxns(p.From, p.UpTo)
	if err != nil {
		return nil, err
	}
	txns.AddAbortedTxns(aborted)
	keys := compact.NewOffsetMap(p.From, r.pass.config.MapBytes, r.pass.config.MapLoad, r.pass.cleaner.secret, mmap.AllocateOffHeap)
	if tracksOffsets {
		keys.TrackOffsets(r.list.Segments[0].BaseOffset(), p.UpTo)
	}
	err = r.forEachDirtyBatch(p.From, func(b batch.Batch) (bool, error) { return addBatchToOffsetMap(keys, &txns, b) })
	for err == nil {
		from, ok, failed := keys.BeginNextPass()
		if err = failed; !ok {
			break
		}
		err = r.forEachDirtyBatch(from, func(b batch.Batch) (bool, error) { return true, keys.AddDeferredKeys(b) })
	}
	if err != nil {
		keys.Close()
		return nil, err
	}
	if !keys.IsFull() {
		keys.AdvanceNextOffsetToScan(p.UpTo)
	}
	return keys, nil
}

// forEachDirtyBatch calls visit for the batches from an offset to the end of the plan, at the pace of the cleaner.
func (r *Round) forEachDirtyBatch(from int64, visit func(batch.Batch) (goOn bool, err error)) error {
	var failed error
	err := r.list.ForEachBatch(from, r.Plan.UpTo, false, func(b batch.Batch) (goOn bool) {
		if failed = r.errIfStopped(); failed == nil {
			failed = r.pass.pace.throttle(r.pass.ctx, len(b))
		}
		if failed == nil {
			goOn, failed = visit(b)
		}
		return goOn && failed == nil
	})
	return errors.Join(err, failed)
}

// addBatchToOffsetMap adds the keys of a batch to the map. It returns false if the map is full.
func addBatchToOffsetMap(keys *compact.OffsetMap, txns *compact.TxnTracker, b batch.Batch) (room bool, err error) {
	switch {
	case b.NextOffset() <= keys.NextOffsetToScan():
		return true, nil
	case b.IsControl():
		if _, _, err := txns.TrackControlBatch(b); err != nil {
			return false, err
		}
	// An aborted record must not enter the map, or it would replace the committed value of its key.
	case !txns.TrackDataBatch(b):
		return keys.AddKeysFromBatch(b)
	}
	keys.AdvanceNextOffsetToScan(b.NextOffset())
	return true, nil
}

// compactSegments compacts consecutive source segments into one new segment, or into several if the
// result is too large. end is the offset after the last source segment.
func (r *Round) compactSegments(f *compact.RecordFilter, sources []*segment.Segment, end int64) (err error) {
	w := &segmentWriter{dir: r.log.SegmentDir(), indexIntervalBytes: r.settings.IndexIntervalBytes, now: r.now, next: sources[0].BaseOffset()}
	defer func() {
		// After a failure of the log, the sources may be gone. The next start completes or undoes the replacement.
		if _, failed := errors.AsType[*logerr.LogFailedError](err); err != nil && !failed {
			err = errors.Join(err, w.deleteFiles())
		}
	}()
	changed, removed := len(sources) > 1, f.RemovedDeletionsEnd()
	filled := sources[0].BaseOffset() // Base offset of the last non-empty source segment.
	for i, seg := range sources {
		upTo := end
		if i+1 < len(sources) {
			upTo = sources[i+1].BaseOffset()
		}
		aborted, err := r.snapshot.AbortedTxns(seg.BaseOffset(), upTo)
		if err != nil {
			return err
		}
		f.AddAbortedTxns(aborted)
		if seg.Size() > 0 {
			filled = seg.BaseOffset()
		}
		err = seg.ForEachBatch(0, seg.Size(), func(b batch.Batch, pos int64) (bool, error) {
			kept, err := r.filterBatch(f, seg, b, pos)
			if err != nil {
				return false, err
			}
			changed = changed || kept.Changed
			return true, w.writeBatch(kept)
		})
		if err != nil {
			return err
		}
		changed = changed || seg.HasSeenOldMessages() // As in Kafka 4, compaction converts them (KIP-724).
	}
	if !changed {
		return w.deleteFiles() // Nothing changed, so keep the original segments.
	}
	if err := w.finish(filled); err != nil {
		return err
	}
	// Retention counts from the last write. If each round renewed that time, a segment would never expire.
	if written, err := sources[len(sources)-1].ModTime(); err == nil {
		for _, seg := range w.made {
			seg.SetModTime(written)
		}
	}
	if p := r.log.Progress(); f.RemovedDeletionsEnd() > removed {
		p.removals.Add(1)
		defer p.removals.Add(1)
	}
	return r.install(sources, w.made, end, f.Horizon())
}

// filterBatch applies the compaction filter to one batch and returns the part to keep.
func (r *Round) filterBatch(f *compact.RecordFilter, seg *segment.Segment, b batch.Batch, pos int64) (compact.CompactedBatch, error) {
	if err := r.errIfStopped(); err != nil {
		return compact.CompactedBatch{}, err
	}
	// The filter gives the batch a new checksum, which would hide corruption for good.
	if err := b.CheckCRC(); err != nil {
		return compact.CompactedBatch{}, &segment.CorruptBatchError{Path: seg.DataFilePath(), Position: pos, Reason: err.Error()}
	}
	kept, err := f.CompactBatch(b)
	if err != nil {
		return compact.CompactedBatch{}, &segment.CorruptBatchError{Path: seg.DataFilePath(), Position: pos, Reason: err.Error()}
	}
	return kept, r.pass.pace.throttle(r.pass.ctx, len(b)+len(kept.Batch))
}

// install puts compacted segments in place of their sources. Reads can continue, but appends wait.
func (r *Round) install(sources, fresh []*segment.Segment, end int64, horizon compact.Horizon) error {
	r.snapshot.Lock()
	defer r.snapshot.Unlock()
	if err := r.errIfStopped(); err != nil {
		return err
	}
	return r.snapshot.ReplaceLocked(sources, fresh, end, horizon)
}

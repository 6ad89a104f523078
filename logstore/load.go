package logstore

import (
	"errors"
	"log/slog"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// checkpointOffsets holds one log's offsets from the checkpoint files of the data directory.
type checkpointOffsets struct {
	start, flushed, hw, cleaned int64 // 0 if the checkpoint has no entry for the log.
}

// logLoader opens a log whose directory exists. Its recovery.Loader decides about the segments. The logLoader then derives the
// leader epochs, the indexes and the producer state, and records the result in the journal.
type logLoader struct {
	recovery.Loader

	log    *Log
	points checkpointOffsets
	// idle is nil unless the log has not changed since a clean shutdown.
	idle *idleLog
	// isAdopted says that the journal has no record of the log.
	isAdopted bool
	// epochFault says why the leader epoch file cannot be used, or is nil.
	epochFault error
}

// loadLog fills a log from newLog. dir is the listing of its directory, and clean says that it was closed by a clean shutdown.
func loadLog(l *Log, dir recovery.Listing, clean bool, p checkpointOffsets) error {
	s, id, evidence := l.Store(), l.key().journalID(), l.evidence()
	ld := &logLoader{log: l, points: p, Loader: recovery.Loader{
		FS: s.fs, Dir: l.dir, Logger: s.logger, Now: s.now(), IndexIntervalBytes: l.config.Load().IndexIntervalBytes,
		Listing: dir, Seals: readSeals(s.journal, id, journal.Seal), Replacement: readReplacement(s.journal, id),
		Start: p.start, RecoveryPoint: p.flushed, HighWatermark: p.hw, Compacted: p.cleaned, FirstEpochStart: math.MaxInt64, HasLostSeals: s.hasLostJournal,
		IsClean: clean, MayHaveLostWrites: !clean && !s.sameBoot, MayBeCompacted: l.MayBeCompacted(), AllowsNoCorruption: l.topic == metadataTopic,
		Keep: evidence.Keep, OnKept: func(name string) { evidence.Expire(name, s.now()) }, Drop: l.removeTrailingSegments, OnLostEnd: l.setLostEnd,
	}}
	if s.hasLostJournal { // The disk may have changed the transaction indexes, too.
		ld.NeedsReindex = (*segment.Segment).HasAbortedTxns
	}
	if err := ld.importSideFiles(); err != nil {
		return err
	}
	if idle := s.idleLog(id); idle.describes(dir) {
		ld.idle = idle
		if clean {
			ld.points.hw = idle.hw // The checkpoint may be lost.
		}
	} else if idle != nil {
		ld.WasChanged = func(base int64) bool { return idle.wasChanged(ld.Listing, base) }
	}
	l.onDisk.Store(true)
	l.cleaning.Confirm(sealer{l}.offset(journal.Compacted))
	_, l.writer.lostEnd = sealer{l}.get(journal.LostEnd)
	if clean { // A broker stops cleanly only after it has reported its losses.
		l.forgetLostEnd()
	}
	return ld.load()
}

func (ld *logLoader) load() error {
	l := ld.log
	if err := ld.readEpochs(); err != nil {
		return err
	}
	segs, scanned, err := ld.recoverSegments()
	if err != nil {
		return err
	}
	if len(scanned) > 0 || len(segs) == 0 || ld.isAdopted {
		ld.idle = nil
	}
	state, err := ld.replay(segs, scanned)
	if err != nil {
		return err
	}
	st, err := ld.buildState(segs)
	if err != nil {
		return err
	}
	if err := ld.loadProducers(st, state); err != nil {
		return err
	}
	ld.checkEnd(st.end.Offset)
	ld.publish(st)
	if ld.idle == nil || len(ld.Seals) != len(st.segments) {
		sealer{l}.recordLoaded(ld.isAdopted)
	}
	for _, end := range ld.Listing.Expired {
		l.forgetExpiredLater(end)
	}
	if slices.ContainsFunc(st.segments, (*segment.Segment).NeedsAdoption) && l.topic != metadataTopic {
		l.Store().unsealed.add(l)
	}
	if ld.IsClean && ld.idle == nil && !l.config.Load().keepsKafkaFiles() { // Apache Kafka believes the file up to the recovery point. See also Tiered.load.
		return l.writeEpochs()
	}
	return nil
}

// readEpochs takes the leader epochs from the journal, or else from their file.
func (ld *logLoader) readEpochs() error {
	l := ld.log
	value, _ := sealer{l}.get(journal.Epochs)
	recorded, err := checkpoint.DecodeLeaderEpochs(value)
	ld.isAdopted = value == nil || err != nil
	l.mu.epochs = recorded
	epochs := recorded.Clone() // Those that the batches behind the seals may have.
	if ld.isAdopted || ld.idle == nil {
		stored, err := checkpoint.ReadLeaderEpochs(ld.FS, l.filePath(checkpoint.LeaderEpochs))
		if ld.epochFault = errIfCheckpointCorrupt(err); ld.epochFault == nil && err != nil {
			return err
		}
		if ld.isAdopted {
			l.mu.epochs = stored
		} else {
			l.mu.epochsDirty = err != nil || !slices.Equal(stored, recorded)
		}
		if len(stored) >= len(recorded) && slices.Equal(stored[:len(recorded)], recorded) { // The journal may be out of date.
			epochs = stored.Clone()
		}
	}
	ld.Rules = segment.Rules{IsAnnounced: !ld.isAdopted, GapEnd: sealer{l}.offset(journal.GapEnd)}
	announced := recorded.Clone()
	ld.Rules.HasEpoch = func(offset int64, epoch int32) bool { // The longer file may instead be from before a truncation.
		return announced.EpochForOffset(offset) == epoch || epochs.EpochForOffset(offset) == epoch
	}
	if ld.Rules.EpochsFrom = ld.Start; len(epochs) > 0 {
		ld.Rules.EpochsFrom = max(ld.Start, epochs[0].Start)
	}
	if ld.isAdopted && len(epochs) > 0 && l.topic != metadataTopic && !l.epochsReachIntoBucket(epochs[0].Start) {
		ld.FirstEpochStart = epochs[0].Start
	}
	return nil
}

func (ld *logLoader) recoverSegments() (segs []*segment.Segment, scanned []recovery.Scanned, err error) {
	l := ld.log
	if segs, err = ld.Open(); err != nil {
		return nil, nil, err
	}
	l.snapshots.Load(ld.Listing.Snapshots)
	l.evidence().ExpireAll(ld.Listing)
	if l.topic == metadataTopic {
		intact, err := l.checkMetadataBatches(segs, ld.IsClean)
		if err != nil {
			return nil, nil, err
		}
		ld.IsClean = ld.IsClean && intact
	}
	segs, scanned, err = ld.Recover(segs)
	for _, seg := range scanned {
		l.verifier.Report(seg.Segment, seg.CorruptRanges())
	}
	return segs, scanned, explainFailedRead(err)
}

// replay builds the indexes of the scanned segments, and completes the leader epochs. It returns the producer state at the end of the
// log if it has got there without any uncertainty, or nil.
func (ld *logLoader) replay(segs []*segment.Segment, scanned []recovery.Scanned) (*producer.StateManager, error) {
	l := ld.log
	tail := len(segs) // All segments from this index on were scanned.
	for n := len(scanned); n > 0 && scanned[n-1].Segment == segs[tail-1]; n-- {
		tail--
	}
	if err := ld.completeEpochs(segs, tail); err != nil {
		return nil, err
	}
	if len(scanned) == 0 {
		if !ld.IsClean && ld.idle == nil {
			l.sync.names.recordChange()
			ld.queueNewestSnapshot()
		}
		return nil, nil
	}
	r := l.snapshots.NewReplay(segs, max(ld.Start, segs[0].BaseOffset()))
	l.sync.names.recordChange() // The crashed process may have left unsynced changes, too.
	for _, seg := range scanned {
		i := (&logState{segments: segs}).segmentIndexOf(seg.BaseOffset())
		if i >= tail {
			r.Visit = ld.updateEpochsFromBatch
		} else {
			l.verifier.NoteFault() // For sealer.addNewest.
		}
		if err := r.Reindex(i, seg.Txns); err != nil {
			return nil, err
		}
		if err := ld.storeIndexes(seg.Segment, i+1 == len(segs)); err != nil {
			return nil, err
		}
	}
	if tail == len(segs) || r.State() == nil {
		ld.queueNewestSnapshot()
		return nil, nil
	}
	// The crash may have torn them, and takeProducerSnapshot would not replace them.
	return r.State(), l.snapshots.Delete(func(offset int64) bool { return offset > segs[len(segs)-1].BaseOffset() })
}

// storeIndexes creates no files for a small active segment after a crash. The next crash would have it scanned again anyway.
func (ld *logLoader) storeIndexes(seg *segment.Segment, isActive bool) error {
	if isActive && !ld.IsClean {
		return seg.ResumeIndexes()
	}
	if err := seg.StoreIndexes(); err != nil {
		return err
	}
	ld.log.sealSegment(seg)
	return nil
}

// queueNewestSnapshot is for a snapshot that stays, and that the last process may not have synced.
func (ld *logLoader) queueNewestSnapshot() {
	if newest := ld.log.snapshots.Newest(); newest >= 0 {
		ld.log.snapshots.QueueSync(newest)
	}
}

// completeEpochs rebuilds the epochs of an adopted log from the batches if their file is corrupt or contradicts them. The replay
// does that for the segments from the index scannedFrom on.
func (ld *logLoader) completeEpochs(all []*segment.Segment, scannedFrom int) (err error) {
	l, segs, start, reason := ld.log, all[:scannedFrom], ld.Start, ld.epochFault
	if ld.isAdopted && ld.Listing.Files[checkpoint.LeaderEpochs].SizeBytes == 0 {
		start = 0 // The file is lost, so any batch with an epoch contradicts it.
	}
	list, changed, err := extendEpochsTo(start, l.mu.epochs, all)
	if ld.isAdopted && reason == nil && err == nil {
		reason, err = checkEpochsMatchSegment(list, segs, start)
	}
	// A truncation to the log start empties the list, and a crash can bring an earlier start back.
	if err == nil && (ld.isAdopted && reason != nil || len(list) == 0 && ld.idle == nil) {
		list, err = epochsFromBatches(segs)
		changed = len(list) > 0
	}
	l.mu.epochs, l.mu.epochsDirty = list, l.mu.epochsDirty || changed || reason != nil
	if reason != nil && err == nil {
		l.store.logger.Warn("leader epochs rebuilt", slog.String("path", l.filePath(checkpoint.LeaderEpochs)), slog.Any("reason", reason))
	}
	return err
}

// updateEpochsFromBatch records the leader epoch of a batch found during recovery. If the batch and the
// leader epoch file disagree, the batch takes precedence.
func (ld *logLoader) updateEpochsFromBatch(b batch.Batch) {
	l, start := ld.log, ld.Start
	epoch, from := b.LeaderEpoch(), max(b.BaseOffset(), start)
	listed := l.mu.epochs.EpochForOffset(b.LastOffset())
	if b.NextOffset() <= start {
		// The list may begin after this batch. But if it contradicts the batch, the start offset would get a wrong epoch.
		if e := l.mu.epochs; listed == epoch || len(e) == 0 || listed < 0 && e[0].Epoch >= epoch {
			return
		}
		from = b.BaseOffset()
	}
	if epoch < 0 || listed == epoch && l.mu.epochs.EpochForOffset(from) == epoch {
		return
	}
	if l.mu.epochs.Assign(epoch, from) {
		l.mu.epochsDirty = true
	}
}

// buildState returns the state of the log from its segments.
func (ld *logLoader) buildState(segs []*segment.Segment) (*logState, error) {
	l, now, p := ld.log, ld.Now, ld.points
	end := p.start
	if n := len(segs); n > 0 {
		last, err := segs[n-1].ScanForEndOffset()
		if err != nil {
			return nil, err
		}
		if end = last; end < p.start {
			l.store.logger.Warn("log ends below its start offset, so it starts empty at that offset", slog.String("dir", l.Dir()),
				slog.Int64("end", end), slog.Int64("start", p.start))
			if err := l.removeTrailingSegments(segs); err != nil {
				return nil, err
			}
			if err := l.snapshots.Delete(func(int64) bool { return true }); err != nil {
				return nil, err
			}
			segs, end, l.mu.epochs, l.mu.epochsDirty = nil, p.start, nil, true
			l.forgetLostEnd() // What is missing below the start is no loss. checkEnd checks the rest.
		}
	}
	if len(segs) == 0 {
		if l.mu.epochs, l.mu.epochsDirty = nil, l.mu.epochsDirty || len(l.mu.epochs) > 0; !l.config.Load().keepsKafkaFiles() {
			if err := l.writeEpochs(); err != nil { // First, or the old epochs would pass for those of the new segment.
				return nil, err
			}
		}
		fresh := segment.New(l.dir, end, "", l.config.Load().IndexIntervalBytes, now)
		if err := fresh.CreateDataFile(l.preallocationBytes()); err != nil {
			return nil, err
		}
		segs = append(segs, fresh)
		l.sync.names.recordChange()
	}
	l.writer.tail.Store(end)
	last := segs[len(segs)-1]
	st := &logState{segments: segs, start: max(p.start, segs[0].BaseOffset()), end: logPosition{end, last.BaseOffset(), last.Size()}}
	st.edits = l.state.Load().edits
	truncatedEnd, truncatedStart := l.mu.epochs.TruncateFromEnd(end), l.mu.epochs.TruncateFromStart(st.start)
	l.mu.epochsDirty = l.mu.epochsDirty || truncatedEnd || truncatedStart
	var err error
	hw := min(max(p.hw, st.start), end)
	st.hw, err = l.positionOfOffset(st, hw)
	// A corrupt length may have led the search astray. It can pass a corrupt range that is known.
	if isCorruptionError(err) && errors.Is(l.check(st).Segment(len(segs)-1, last.BaseOffset(), last.Size()), verify.ErrNewRange) {
		st.hw, err = l.positionOfOffset(st, hw)
	}
	return st, err
}

// loadProducers initializes the producer state. replayed is the result of replay.
func (ld *logLoader) loadProducers(st *logState, replayed *producer.StateManager) error {
	l, end := ld.log, st.end.Offset
	if ld.idle != nil && !ld.idle.hasProducers {
		l.mu.producers.Reset(end)
		return nil
	}
	if ld.idle != nil && len(ld.idle.snapshot) > 0 && l.snapshots.Newest() == end {
		entries, err := producer.DecodeSnapshot(ld.idle.snapshot)
		l.mu.producers.LoadSnapshot(entries, end)
		l.loadedEnd.Store(end)
		return err
	}
	// Kafka then assumes that there are no producers. The records of an open transaction would pass for committed.
	if ld.IsClean && l.snapshots.Newest() < 0 && end > st.start {
		l.store.logger.Warn("a log has no producer snapshot, so all its batches are read", slog.String("dir", l.Dir()))
	}
	if err := l.snapshots.Delete(func(o int64) bool { return o > end || o < st.firstOffset() }); err != nil {
		return err
	}
	if ld.idle == nil {
		if err := l.snapshots.Prune(st.list()); err != nil {
			return err
		}
	}
	if replayed != nil && replayed.AppliedEndOffset() <= end && end > st.start {
		replayed.AdvanceLogStartOffset(st.start)
		replayed.SetAppliedEndOffset(end)
		l.mu.producers = replayed
		l.loadedEnd.Store(end)
	} else if err := l.loadProducerState(st, end); err != nil {
		return err
	}
	if st.activeSegment().TxnUncertainty() != nil {
		return nil
	}
	if end > 0 && !l.snapshots.Has(end) {
		ld.idle = nil
	}
	if base := st.activeSegment().BaseOffset(); replayed != nil && !ld.IsClean && (base == 0 || l.snapshots.Has(base)) {
		return nil // As after appends, the snapshot at the active segment is enough. The next crash would void a later one.
	}
	return l.takeProducerSnapshot(end)
}

// checkEnd notices that the log ends below its checkpoints. Without seals, nothing else shows that its newest files are missing.
func (ld *logLoader) checkEnd(end int64) {
	l, expected := ld.log, ld.points.flushed
	if !ld.MayHaveLostWrites { // A power failure may lose records below the high watermark.
		expected = max(expected, ld.points.hw)
	}
	if len(ld.Listing.Bases) == 0 && l.Store().hasLostJournal { // Nothing tells how far its segments have reached.
		expected = max(expected, end+1)
	}
	if end >= expected || l.topic == metadataTopic {
		return
	}
	// A truncation lowers the checkpoints last, because the old high watermark makes its second attempt quarantine the records, too.
	if end < ld.DroppedEnd || l.Store().shelf.HasUnfinishedTailAt(l.TopicID(), l.partition, end) {
		l.store.logger.Warn("a crash has interrupted the truncation of a log", slog.String("dir", l.Dir()), slog.Int64("end_offset", end))
	} else {
		l.store.logger.Error("the end of a log is missing; check the disk", slog.String("dir", l.Dir()), slog.Int64("from_offset", end),
			slog.Int64("to_offset", expected), runbook.RecordsCorrupt.Attr())
	}
	l.setLostEnd()
}

// publish makes the log usable.
func (ld *logLoader) publish(st *logState) {
	l, p, end := ld.log, ld.points, st.end.Offset
	l.writer.behind = max(p.flushed, p.hw) > end
	l.sync.flushed.Store(end)
	if i := slices.IndexFunc(st.segments, func(seg *segment.Segment) bool { return !seg.IsFinal() }); i >= 0 && !ld.IsClean {
		l.sync.flushed.Store(min(max(p.flushed, st.segments[i].BaseOffset()), end)) // The checkpoint may be a minute behind the seals.
		l.sync.isNew.Store(p.mayBeUnsynced())
	}
	if ld.idle == nil {
		l.writer.touched = true
		l.requestFlushCheck()
	}
	l.sync.activeNamed.Store(l.sync.names.changed.Load())
	l.mu.producers.RemoveTxnsBelowHighWatermark(st.hw.Offset)
	l.publishLocked(func(s *logState) { *s = *st })
}

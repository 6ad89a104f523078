package logstore

import (
	"cmp"
	"iter"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/repair"
	"github.com/moldau-broker/moldau/logstore/internal/salvage"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/snapshots"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file finds and removes the faults of a log. Package repair does the work.

// ScrubOptions configure Log.Scrub.
type ScrubOptions struct {
	// Pace is told of the bytes that have been read, at most 1 MiB at a time. It may wait, and its error ends
	// the scrub. It may be nil.
	Pace func(bytes int) error
}

// Scrub reads the segment with the given offset from the disk, past the page cache, and checks its batches
// and indexes. It returns the base offset of the next segment, or -1 after the newest one. Log.CorruptRanges
// and NeedsRewrite then report what it has found, and Refill and RebuildIndexes repair it.
func (l *Log) Scrub(offset int64, o ScrubOptions) (next int64, err error) {
	return repair.NewScrubber(scrubbedLog{logAccess{l}}, o.Pace).Scrub(offset)
}

// NeedsRewrite reports whether RebuildIndexes has work: a fault that costs no records, such as a wrong index.
func (l *Log) NeedsRewrite() bool { return l.verifier.NeedsRewrite() }

// RebuildIndexes builds the indexes and the sums again that are known to be wrong. Appends wait meanwhile.
func (l *Log) RebuildIndexes() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	return l.reindexLocked()
}

// ErrMismatch means that the batches of another replica are not those that a corrupt range has lost.
// It is also the result if nothing has recorded those batches.
var ErrMismatch = segment.ErrMismatch

// Refill repairs a corrupt range from Log.CorruptRanges or Chunks with the batches of another replica, if they match the recorded sums. Each element of
// batches has stored batches in ascending order, as a fetch returns them. Refill skips those before the corrupt range, and takes no more than it needs.
// It may have gaps where the range itself still has the batches.
//
// The log is unchanged after ErrMismatch, after an error of batches, and after ErrStale, which says that the corrupt range has changed.
func (l *Log) Refill(h CorruptRange, batches iter.Seq2[[]byte, error]) error {
	return l.refiller().Refill(h, batches)
}

// Chunks returns the parts of a corrupt range that Refill can repair one by one.
func (l *Log) Chunks(h CorruptRange) []CorruptRange { return l.refiller().Chunks(h) }

func (l *Log) refiller() repair.Refiller {
	return repair.NewRefiller(refilledLog{logAccess{l}}, l.evidence())
}

func (l *Log) evidence() repair.Evidence { return repair.NewEvidence(logAccess{l}) }

// A Salvage gives up the corrupt ranges of a log, one segment at a time: call Prepare, then Install, and always Close.
type Salvage = repair.Salvage

// UnknownOutcomeError means that a log cannot be salvaged, because nothing tells how a transaction has ended.
type UnknownOutcomeError = salvage.UnknownOutcomeError

// Copy is a part of a corrupt range that another replica can read.
type Copy = repair.Copy

// Uncopied returns the parts of some corrupt ranges that a salvage with these copies gives up.
func Uncopied(ranges []CorruptRange, copies []Copy) []CorruptRange {
	return repair.Uncopied(ranges, copies)
}

// HasTransactionalBatches reads all batch headers to tell whether one belongs to a transaction. After an error, it returns true.
func (l *Log) HasTransactionalBatches() (has bool) {
	return slices.ContainsFunc(l.state.Load().segments, func(seg *segment.Segment) bool {
		return seg.ForEachBatchHeader(func(h batch.Batch) bool {
			has = h.IsTransactional()
			return !has
		}) != nil || has
	})
}

// PlanSalvage finds out how the log can be salvaged, and changes no file. It first tries the bytes again that the disk has refused.
// It returns nil if the log has no corrupt range. The error may be an *UnknownOutcomeError, or ErrStale if it has found another
// range or the log has changed. The salvage keeps the batches of the copies, which must ascend.
func (l *Log) PlanSalvage(copies ...Copy) (*Salvage, error) {
	if err := l.refiller().Reread(); err != nil {
		return nil, err
	}
	return repair.PlanSalvage(salvagedLog{logAccess{l}}, copies)
}

// scrubbedLog implements repair.ScrubLog.
type scrubbedLog struct{ logAccess }

func (l scrubbedLog) Snapshot() repair.ScrubSnapshot { return l.snapshot() }
func (l scrubbedLog) Snapshots() *snapshots.Files    { return &l.snapshots }
func (l scrubbedLog) IsClosed() bool                 { return l.closed.Load() }
func (l scrubbedLog) NoteWriteLocked()               { l.writer.touched = true }

func (l scrubbedLog) NoteNewFilesLocked() {
	l.writer.touched = true
	l.sync.names.recordChange()
}

func (l scrubbedLog) CorrectEpochFile() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if l.checkWritableLocked() != nil {
		return nil
	}
	l.sync.epochs.Lock()
	stored, err := checkpoint.ReadLeaderEpochs(l.store.fs, l.filePath(checkpoint.LeaderEpochs))
	l.sync.epochs.Unlock()
	st := l.state.Load()
	l.mu.Lock()
	want := l.mu.epochs.Clone()
	for _, list := range []*checkpoint.LeaderEpochList{&stored, &want} {
		list.TruncateFromStart(st.start)
		list.TruncateFromEnd(st.end.Offset) // An epoch without a batch need not be stored.
	}
	wrong := !l.mu.epochsDirty && (err != nil || !slices.Equal(stored, want))
	l.mu.epochsDirty = l.mu.epochsDirty || wrong
	l.mu.Unlock()
	if !wrong {
		return nil
	}
	l.writer.touched = true
	l.store.logger.Warn("leader epochs rebuilt", slog.String("path", l.filePath(checkpoint.LeaderEpochs)), slog.String("reason", "the file has changed"))
	return l.writeEpochs()
}

// refilledLog implements repair.RefillLog.
type refilledLog struct{ logAccess }

func (l refilledLog) BeginJob() bool { return l.jobs.begin(repairJob) }
func (l refilledLog) EndJob()        { l.jobs.end(repairJob) }

// While the range was corrupt, the high watermark and the last stable offset may have got positions behind it, up to which
// readers would get its batches. So ReopenLocked stops both before the range meanwhile.
func (l refilledLog) ReopenLocked(seg *segment.Segment, h CorruptRange, reopen func() error) error {
	before := func(p logPosition) logPosition {
		if p.Offset < h.To && (p.Segment > seg.BaseOffset() || p.Segment == seg.BaseOffset() && p.Position > h.Position) {
			return logPosition{p.Offset, seg.BaseOffset(), h.Position}
		}
		return p
	}
	l.publishLocked(func(s *logState) {
		s.edits, s.hw = s.edits.afterOverwrite(), before(s.hw)
		if l.mu.unstable != nil {
			l.mu.unstable = new(before(*l.mu.unstable))
		}
	})
	err := reopen()
	st := l.state.Load()
	hw, lookUpErr := l.positionOfOffset(st, st.hw.Offset)
	l.publishLocked(func(s *logState) {
		if s.edits, l.mu.unstable = s.edits.afterOverwrite(), nil; lookUpErr == nil {
			s.hw = hw
		}
	})
	return cmp.Or(err, lookUpErr)
}

func (l refilledLog) OverwriteLocked(seg *segment.Segment, h CorruptRange, write func() error) error {
	l.writer.touched = true
	err := l.ReopenLocked(seg, h, write)
	l.sync.names.recordChange()
	if err != nil {
		return l.wrapIOError("refill", err)
	}
	defer sealer{l.Log}.record(seg)
	return l.afterRangeIsRepairedLocked()
}

// salvagedLog implements repair.SalvageLog.
type salvagedLog struct{ logAccess }

func (l salvagedLog) Snapshot() repair.SalvageSnapshot { return salvagedSnapshot{l.snapshot()} }
func (l salvagedLog) IndexIntervalBytes() int64        { return l.config.Load().IndexIntervalBytes }
func (l salvagedLog) BeginJob() bool                   { return l.jobs.begin(compactionJob) }
func (l salvagedLog) EndJob()                          { l.jobs.end(compactionJob) }
func (l salvagedLog) RollLocked() error                { return l.rollPastCorruptRangesLocked() }
func (l salvagedLog) FlushClosedSegments() error       { return l.flushSealedSegments() }

func (l salvagedLog) RecordedOpenTxnsLocked(above int64) (recorded []salvage.OpenTxns) {
	if open := (sealer{l.Log}).openTxns(); open.Offset > above {
		recorded = append(recorded, open)
	}
	for _, offset := range l.snapshots.Offsets() {
		if offset <= above {
			continue
		}
		producers, err := l.snapshots.Read(offset)
		if err != nil { // No replay can begin there either.
			continue
		}
		open := salvage.OpenTxns{Offset: offset, FirstOffsets: map[int64]int64{}}
		for _, e := range producers {
			if e.TxnFirst >= 0 {
				open.FirstOffsets[e.ProducerID] = e.TxnFirst
			}
		}
		recorded = append(recorded, open)
	}
	return recorded
}

func (l salvagedLog) SealedAborts(seg *segment.Segment) (aborts []producer.AbortedTxn, upTo int64, err error) {
	st := l.state.Load()
	known := seg.KnownTxns(st.endOfSegment(st.segmentIndexOf(seg.BaseOffset())))
	aborts, ok, err := seg.ReadSealedTxns(known)
	if !ok {
		return nil, seg.BaseOffset(), logerr.IfUnreadable(err)
	}
	return aborts, known.End, nil
}

func (l salvagedLog) QuarantineLocked(seg *segment.Segment, h CorruptRange) (*quarantine.Keeper, error) {
	source := quarantine.Source{
		Base: h.From, End: h.To, LastEpoch: l.EpochForOffset(h.To - 1),
		Segment: seg, Position: h.Position, Stop: h.Position + h.SizeBytes, StoredEnd: h.To,
	}
	return l.Store().shelf.Keep(quarantine.Tail{
		NodeID: l.Store().meta.NodeID, Topic: l.topic, TopicID: l.TopicID(), Partition: l.partition,
		From: h.From, HighWatermark: l.HighWatermark(), Time: l.store.now(),
	}, []quarantine.Source{source}, l.probeDisk)
}

func (l salvagedLog) MixLocked(copies []Copy, replace func() error) error {
	if len(copies) == 0 {
		return replace()
	}
	for _, c := range copies {
		if err := l.raiseHorizonLocked(c.Horizon); err != nil {
			return err
		}
	}
	return l.cleaning.Revisit(copies[0].From, func() error {
		sealer{l.Log}.record() // The replacement syncs the journal before it changes a file.
		return replace()
	})
}

func (l salvagedLog) FinishLocked() error {
	l.cleaning.Retry()
	// A startup would delete a .swap file if it found a .cleaned one of the next, earlier segment.
	err := l.dir.Sync()
	if err == nil {
		err = l.afterRangeIsRepairedLocked()
	}
	return l.failIf("salvage", err)
}

// salvagedSnapshot implements repair.SalvageSnapshot.
type salvagedSnapshot struct{ snapshotAccess }

func (s salvagedSnapshot) ProducerStatesLocked(offset int64) ([]producer.SnapshotEntry, error) {
	state, _, err := s.log.snapshots.Rebuild(s.st.list(), offset)
	if err != nil {
		return nil, err
	}
	return state.ListProducers(), nil
}

func (s salvagedSnapshot) IsOvertaken(old *segment.Segment) bool {
	return s.log.isStale(edit{kind: compactionEdit, drop: []*segment.Segment{old}, from: s.st})
}

// Unlike a compaction, a salvage may move the batches at the high watermark and at the last stable offset.
func (s salvagedSnapshot) ReplaceLocked(old, fresh *segment.Segment) error {
	e := edit{kind: compactionEdit, drop: []*segment.Segment{old}, add: []*segment.Segment{fresh}, from: s.st}
	l, next := s.log, *s.log.state.Load()
	next.segments = e.applyTo(next.segments)
	l.mu.Lock()
	l.mu.recent.clear()
	l.mu.Unlock()
	hw, err := l.positionOfOffset(&next, next.hw.Offset)
	if err != nil {
		hw = logPosition{Offset: next.hw.Offset, Segment: -1} // Consumers wait until it moves.
	}
	e.adjust = func(st *logState) { st.hw, l.mu.unstable = hw, nil }
	return l.applyLocked(e)
}

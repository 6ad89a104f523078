package repair

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/salvage"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// SalvageLog is what a Salvage needs of a log.
type SalvageLog interface {
	Log

	Snapshot() SalvageSnapshot
	FS() vfs.FS
	IndexIntervalBytes() int64
	MayBeCompacted() bool
	StartOffset() int64
	EpochForOffset(offset int64) int32
	OpenTransactions() []producer.SnapshotEntry
	// SealedAborts returns the entries of a segment's transaction index that are known to be right. They are all those
	// whose markers are below the offset upTo.
	SealedAborts(*segment.Segment) (aborts []producer.AbortedTxn, upTo int64, err error)

	// BeginJob returns false while a compaction or another salvage runs. Otherwise the caller must call EndJob.
	BeginJob() bool
	EndJob()
	// RollLocked begins a new segment, unless the active one is empty.
	RollLocked() error
	FlushClosedSegments() error
	// QuarantineLocked durably copies the bytes of a corrupt range. Most of its batches are usually valid.
	QuarantineLocked(*segment.Segment, segment.CorruptRange) (*quarantine.Keeper, error)
	// FinishLocked makes a replacement durable, and derives again what its corrupt ranges have kept from being derived.
	// An error fails the log.
	FinishLocked() error
}

// SalvageSnapshot is a log at one moment.
type SalvageSnapshot interface {
	List() segment.List
	// StaleOr returns logerr.ErrStale if the result of a read, err or nil, may come from other bytes than those of
	// the snapshot. Otherwise it returns err.
	StaleOr(err error) error
	// ProducerStatesLocked returns the producers as they were at an offset.
	ProducerStatesLocked(offset int64) ([]producer.SnapshotEntry, error)
	// IsOvertaken reports whether the log would refuse to replace the segment.
	IsOvertaken(old *segment.Segment) bool
	// ReplaceLocked puts a synced .cleaned segment in the place of another. Only a *logerr.LogFailedError may leave the log changed.
	ReplaceLocked(old, fresh *segment.Segment) error
}

// A Salvage gives up the corrupt ranges of a log. It writes a segment again without them, with the transaction markers
// that they are known to have held, and moves the corrupt bytes to the quarantine. The offsets become a gap.
//
// One Salvage replaces the last corrupt segment: call Prepare, then Install, and always Close. Repeat that while the log
// has a corrupt range. In this order each plan begins from the same producer state, before the first range, so a crash
// between two segments needs no record of the progress.
//
// Only one goroutine may use a Salvage. The log serves readers and its writer meanwhile.
type Salvage struct {
	// Ranges has all corrupt ranges of the log, ascending.
	Ranges []segment.CorruptRange

	log       SalvageLog
	snapshot  SalvageSnapshot
	list      segment.List // Of the snapshot.
	plan      salvage.Plan
	old       *segment.Segment
	oldRanges []segment.CorruptRange
	fresh     *segment.Segment // Nil unless Prepare has begun, and Install has not taken it.
	hasJob    bool
}

// PlanSalvage finds out how a log can be salvaged, and changes no file. It returns nil if the log has no corrupt range.
// The error may be a *salvage.UnknownOutcomeError, or ErrStale if it has found another range or the log has changed.
func PlanSalvage(l SalvageLog) (*Salvage, error) {
	s := &Salvage{log: l}
	facts, first, err := s.collectFacts()
	if err != nil || len(s.Ranges) == 0 {
		return nil, s.snapshot.StaleOr(err)
	}
	planner := salvage.NewPlanner(facts)
	for i, needsMore := first, true; i < len(s.list.Segments) && needsMore && err == nil; i++ {
		err = s.forEachIntactBatch(i, func(b batch.Batch) error {
			marker, err := producer.ParseTxnMarker(b)
			needsMore = planner.Next(b, marker)
			return err
		})
		needsMore = needsMore || s.list.Segments[i].BaseOffset() < s.old.BaseOffset()
	}
	if err == nil && !slices.Equal(s.Ranges, l.Verifier().Ranges()) {
		err = logerr.ErrStale
	}
	if err = s.snapshot.StaleOr(err); err == nil {
		s.plan, err = planner.Finish(s.list.End.Offset)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// collectFacts also returns the index of the segment with which the planner must begin.
func (s *Salvage) collectFacts() (f salvage.Facts, first int, err error) {
	l := s.log
	if first, err = s.captureState(&f); err != nil || len(s.Ranges) == 0 {
		return f, 0, err
	}
	for _, h := range s.Ranges {
		f.Lost = append(f.Lost, salvage.Range{From: h.From, To: h.To})
	}
	for i := first; i < len(s.list.Segments); i++ {
		aborted, knownTo, err := l.SealedAborts(s.list.Segments[i])
		if err != nil {
			return f, 0, storageError(l, "salvage", err)
		}
		f.Aborted = append(f.Aborted, aborted...)
		f.Unindexed = append(f.Unindexed, salvage.Range{From: knownTo, To: s.list.EndOffsetOf(i)})
	}
	return f, first, nil
}

// captureState takes the facts that must be of one moment.
func (s *Salvage) captureState(f *salvage.Facts) (first int, _ error) {
	l := s.log
	l.Lock()
	defer l.Unlock()
	s.snapshot = l.Snapshot()
	if s.list, s.Ranges = s.snapshot.List(), l.Verifier().Ranges(); len(s.Ranges) == 0 {
		return 0, nil
	}
	s.old = s.list.Segments[s.list.IndexOf(s.Ranges[len(s.Ranges)-1].From)]
	s.oldRanges = s.old.CorruptRanges()
	if !l.MayBeCompacted() { // Otherwise a later snapshot may have a transaction whose records and marker are removed.
		first = s.list.IndexOf(s.Ranges[0].From)
	}
	before, err := s.snapshot.ProducerStatesLocked(s.list.Segments[first].BaseOffset())
	if err != nil {
		return 0, storageError(l, "salvage", err)
	}
	f.Start, f.Before, f.OpenAtEnd = l.StartOffset(), before, l.OpenTransactions()
	return first, nil
}

// forEachIntactBatch verifies the i-th segment, and visits its batches outside of the corrupt ranges.
func (s *Salvage) forEachIntactBatch(i int, visit func(batch.Batch) error) error {
	l, seg, size := s.log, s.list.Segments[i], s.list.SizeOf(i)
	if err := l.Verifier().At(s.list).Segment(i, seg.BaseOffset(), size); errors.Is(err, verify.ErrNewRange) {
		return logerr.ErrStale
	} else if err != nil {
		return err
	}
	return seg.ForEachBatch(0, size, func(b batch.Batch, _ int64) (bool, error) { return true, visit(b) })
}

// salvageBufferBytes is the size of the write buffer for the new segment.
const salvageBufferBytes = 1 << 20

// spareBytes is what a salvage leaves free, or 2.5 % of the disk if that is less. The metadata log must still find room.
const spareBytes = 128 << 20

// Prepare writes the new segment beside the old one. The error is ErrStale if the plan must be made again, as it must
// after Prepare has closed a corrupt active segment.
func (s *Salvage) Prepare() error {
	l := s.log
	if s.old == s.list.Active() {
		l.Lock()
		defer l.Unlock()
		if err := l.CheckWritableLocked(); err != nil {
			return err
		}
		if err := l.RollLocked(); err != nil {
			return storageError(l, "roll", err)
		}
		return logerr.ErrStale
	}
	if s.hasJob = l.BeginJob(); !s.hasJob {
		return logerr.ErrStale // The cleaner stops at the corrupt range.
	}
	if s.snapshot.IsOvertaken(s.old) { // A move that began before this job has not waited for it.
		return logerr.ErrStale
	}
	if total, usable, err := vfs.DiskUsage(l.FS(), l.SegmentDir().Path()); err == nil && usable < s.old.Size()+min(total/40, spareBytes) {
		return storageError(l, "salvage", fmt.Errorf("%d bytes are needed for a copy of a segment: %w", s.old.Size(), syscall.ENOSPC))
	}
	s.fresh = segment.New(l.SegmentDir(), s.old.BaseOffset(), logfiles.CleanedSuffix, l.IndexIntervalBytes(), time.Now())
	if err := s.snapshot.StaleOr(s.writeSegment()); err != nil {
		return err
	}
	return l.FlushClosedSegments() // The sync of a closed segment uses its old files.
}

func (s *Salvage) writeSegment() error {
	i := s.list.IndexOf(s.old.BaseOffset())
	base, end := s.old.BaseOffset(), s.list.EndOffsetOf(i)
	if err := s.fresh.CreateDataFile(0); err != nil {
		return err
	}
	var buf []byte
	substitutes := s.substitutes(base, end)
	addSubstitutesBelow := func(offset int64) {
		for ; len(substitutes) > 0 && substitutes[0].BaseOffset() < offset; substitutes = substitutes[1:] {
			buf = append(buf, substitutes[0]...)
		}
	}
	err := s.forEachIntactBatch(i, func(b batch.Batch) (err error) {
		if len(buf) >= salvageBufferBytes {
			err, buf = s.fresh.WriteBatches(buf), buf[:0]
		}
		addSubstitutesBelow(b.BaseOffset())
		buf = append(buf, b...)
		return err
	})
	if addSubstitutesBelow(math.MaxInt64); err == nil && len(buf) > 0 {
		err = s.fresh.WriteBatches(buf)
	}
	for _, a := range s.plan.Aborted {
		if err == nil && base <= a.Last && a.Last < end {
			err = s.fresh.AddAbortedTxn(a)
		}
	}
	if err != nil {
		return err
	}
	if err := errors.Join(s.fresh.FinalizeIndexes(), s.fresh.Sync(true)); err != nil {
		return err
	}
	return s.fresh.CheckOutput(time.Now())
}

// substitutes returns the batches that stand in the corrupt ranges of the segment with the offsets [base, end).
func (s *Salvage) substitutes(base, end int64) (batches []batch.Batch) {
	// With another epoch than the log knows, a follower that ends at such a batch would diverge for ever.
	fieldsAt := func(offset int64) batch.HeaderFields {
		return batch.DefaultHeaderFields(offset, s.log.EpochForOffset(offset))
	}
	next := base
	for _, m := range s.plan.Markers {
		if base <= m.Offset && m.Offset < end {
			fields := fieldsAt(m.Offset)
			fields.ProducerID, fields.ProducerEpoch = m.ProducerID, m.ProducerEpoch
			batches, next = append(batches, batch.NewEndTxnMarker(fields, m.IsCommit, 0, batch.NoTimestamp)), m.Offset+1
		}
	}
	// Readers fetch from the end of their last batch. If a gap ended the log, they would stay behind until the next append.
	if next < end && s.Ranges[len(s.Ranges)-1].To == end {
		batches = append(batches, batch.NewEmptyBatch(fieldsAt(end-1), 0, batch.NoTimestamp))
	}
	return batches
}

// Install replaces the segment, and returns the ranges that are now lost. It does so in the way of a compaction, so that
// after a crash both Moldau and Apache Kafka find the old segment or the new one. After an error other than a
// *LogFailedError the log is unchanged.
func (s *Salvage) Install() (lost []segment.CorruptRange, err error) {
	l := s.log
	l.Lock()
	defer l.Unlock()
	if err := l.CheckWritableLocked(); err != nil {
		return nil, err
	}
	if s.snapshot.IsOvertaken(s.old) || !slices.Equal(s.oldRanges, s.old.CorruptRanges()) || s.fresh.CheckFileSizes() != nil {
		return nil, logerr.ErrStale
	}
	lost = slices.DeleteFunc(slices.Clone(s.Ranges), func(h segment.CorruptRange) bool { return h.From < s.old.BaseOffset() })
	for _, h := range lost {
		if h.SizeBytes == 0 {
			continue
		}
		keeper, keepErr := l.QuarantineLocked(s.old, h)
		if keepErr != nil {
			return nil, storageError(l, "read", keepErr)
		}
		if keeper != nil {
			defer func() { keeper.Finish(s.fresh == nil) }()
		}
	}
	err = s.snapshot.ReplaceLocked(s.old, s.fresh)
	if _, failed := errors.AsType[*logerr.LogFailedError](err); err == nil || failed {
		s.fresh = nil // Close must not delete it.
	}
	if err != nil {
		return nil, err
	}
	return lost, l.FinishLocked()
}

// Close deletes a segment that was not installed.
func (s *Salvage) Close() {
	if s.fresh != nil {
		_ = s.fresh.Files().Delete() // The next startup removes what is left.
	}
	if s.hasJob {
		s.log.EndJob()
	}
	s.fresh, s.hasJob = nil, false
}

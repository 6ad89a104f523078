package repair

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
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
	// RecordedOpenTxnsLocked returns the open transactions of the journal, and of the producer snapshots above an offset.
	RecordedOpenTxnsLocked(above int64) []salvage.OpenTxns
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
	// MixLocked runs a function that puts the batches of other replicas into the log. It makes the log's horizon cover
	// those of the copies, and lets the cleaner visit these offsets again.
	MixLocked(copies []Copy, replace func() error) error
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

// A Salvage gives up the corrupt ranges of a log. It writes a segment again without them. In their place it puts the batches that
// other replicas can still read, and the transaction markers that the rest is known to have held. The other offsets become
// a gap, and their corrupt bytes go to the quarantine.
//
// One Salvage replaces the last corrupt segment: call Prepare, then Install, and always Close. Repeat that while the log
// has a corrupt range. In this order each plan begins from the same producer state, before the first range, so a crash
// between two segments needs no record of the progress.
//
// Only one goroutine may use a Salvage. The log serves readers and its writer meanwhile.
type Salvage struct {
	// Ranges has all corrupt ranges of the log, ascending.
	Ranges []segment.CorruptRange

	copies      []Copy
	lost        []segment.CorruptRange // The parts of Ranges without a copy.
	isInstalled bool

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
func PlanSalvage(l SalvageLog, copies []Copy) (*Salvage, error) {
	s := &Salvage{log: l}
	facts, first, err := s.collectFacts(copies)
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
func (s *Salvage) collectFacts(copies []Copy) (f salvage.Facts, first int, err error) {
	l := s.log
	if first, err = s.captureState(&f); err != nil || len(s.Ranges) == 0 {
		return f, 0, err
	}
	for _, h := range s.Ranges { // The ranges of other copies are repaired by now.
		s.copies = append(s.copies, copiesIn(copies, h.From, h.To)...)
	}
	s.lost = Uncopied(s.Ranges, s.copies)
	for _, h := range s.lost {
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
	f.Start, f.Before, f.OpenAtEnd, f.Recorded = l.StartOffset(), before, l.OpenTransactions(), l.RecordedOpenTxnsLocked(s.Ranges[0].From)
	return first, nil
}

// forEachIntactBatch verifies the i-th segment, and visits its batches outside of the corrupt ranges and those of its copies, in order.
func (s *Salvage) forEachIntactBatch(i int, visit func(batch.Batch) error) error {
	l, seg, size := s.log, s.list.Segments[i], s.list.SizeOf(i)
	if err := l.Verifier().At(s.list).Segment(i, seg.BaseOffset(), size); errors.Is(err, verify.ErrNewRange) {
		return logerr.ErrStale
	} else if err != nil {
		return err
	}
	copies := copiesIn(s.copies, seg.BaseOffset(), s.list.EndOffsetOf(i))
	visitCopiesBelow := func(offset int64) error {
		for ; len(copies) > 0 && copies[0].From < offset; copies = copies[1:] {
			for b, err := range copies[0].Batches {
				if err == nil {
					err = visit(b)
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	}
	err := seg.ForEachBatch(0, size, func(b batch.Batch, _ int64) (bool, error) {
		if err := visitCopiesBelow(b.BaseOffset()); err != nil {
			return false, err
		}
		return true, visit(b)
	})
	if err != nil {
		return err
	}
	return visitCopiesBelow(math.MaxInt64)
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
	next, markers := base, s.markers(base, end)
	add := func(b batch.Batch) { buf, next = append(buf, b...), b.NextOffset() }
	addMarkersBelow := func(offset int64) {
		for ; len(markers) > 0 && markers[0].BaseOffset() < offset; markers = markers[1:] {
			add(markers[0])
		}
	}
	err := s.forEachIntactBatch(i, func(b batch.Batch) (err error) {
		if len(buf) >= salvageBufferBytes {
			err, buf = s.fresh.WriteBatches(buf), buf[:0]
		}
		if addMarkersBelow(b.BaseOffset()); b.BaseOffset() < next {
			return fmt.Errorf("the batch at offset %d overlaps the one before it", b.BaseOffset())
		}
		add(b)
		return err
	})
	// Readers fetch from the end of their last batch. If a gap ended the log, they would stay behind until the next append.
	if addMarkersBelow(math.MaxInt64); next < end && s.Ranges[len(s.Ranges)-1].To == end {
		add(batch.NewEmptyBatch(s.fieldsAt(end-1), 0, batch.NoTimestamp))
	}
	if err == nil && len(buf) > 0 {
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

// fieldsAt returns the header of a batch that stands at a lost offset. With another epoch than the log knows, a follower that ends
// at such a batch would diverge for ever.
func (s *Salvage) fieldsAt(offset int64) batch.HeaderFields {
	return batch.DefaultHeaderFields(offset, s.log.EpochForOffset(offset))
}

// markers returns the transaction markers that stand at the lost offsets within [base, end).
func (s *Salvage) markers(base, end int64) (batches []batch.Batch) {
	for _, m := range s.plan.Markers {
		if base <= m.Offset && m.Offset < end {
			fields := s.fieldsAt(m.Offset)
			fields.ProducerID, fields.ProducerEpoch = m.ProducerID, m.ProducerEpoch
			batches = append(batches, batch.NewEndTxnMarker(fields, m.IsCommit, 0, batch.NoTimestamp))
		}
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
	for _, h := range s.Ranges[s.countBefore(s.Ranges):] {
		if h.SizeBytes == 0 || len(Uncopied([]segment.CorruptRange{h}, s.copies)) == 0 {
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
	err = l.MixLocked(copiesIn(s.copies, s.old.BaseOffset(), math.MaxInt64), func() error { return s.snapshot.ReplaceLocked(s.old, s.fresh) })
	if _, failed := errors.AsType[*logerr.LogFailedError](err); err == nil || failed {
		s.fresh = nil // Close must not delete it.
	}
	if err != nil {
		return nil, err
	}
	s.isInstalled = true
	return s.lost[s.countBefore(s.lost):], l.FinishLocked()
}

// Left returns the corrupt ranges of the earlier segments, and their parts without a copy. isInstalled says that Install has
// removed all others.
func (s *Salvage) Left() (ranges, lost []segment.CorruptRange, isInstalled bool) {
	return s.Ranges[:s.countBefore(s.Ranges)], s.lost[:s.countBefore(s.lost)], s.isInstalled
}

// countBefore returns how many of some ascending ranges lie before the segment that the salvage replaces.
func (s *Salvage) countBefore(ranges []segment.CorruptRange) int {
	return sort.Search(len(ranges), func(i int) bool { return ranges[i].From >= s.old.BaseOffset() })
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

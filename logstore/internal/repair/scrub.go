package repair

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/snapshots"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ScrubLog is what a Scrubber needs of a log.
type ScrubLog interface {
	Log

	Snapshot() ScrubSnapshot
	HasFiles() bool
	IsClosed() bool
	MayBeCompacted() bool
	LocalEpochs() []checkpoint.EpochEntry
	Snapshots() *snapshots.Files
	// CorrectEpochsAt rebuilds the leader epochs if the batches around an offset contradict them.
	CorrectEpochsAt(offset int64) (bool, error)
	// CorrectEpochFile writes the leader epoch file again if it differs from the list in memory.
	CorrectEpochFile() error
	// NoteWriteLocked tells the log that a file changes. NoteNewFilesLocked also says that the directory needs a sync.
	NoteWriteLocked()
	NoteNewFilesLocked()
}

// ScrubSnapshot is a log at one moment.
type ScrubSnapshot interface {
	List() segment.List
	// IsCurrent reports whether what was read from a segment is still part of the log.
	IsCurrent(*segment.Segment) bool
}

// Scrubber checks the segments of a log as they are on the disk. Any goroutine may use it.
type Scrubber struct {
	log  ScrubLog
	pace func(bytes int) error
}

// NewScrubber returns a scrubber. pace is as in segment.Inspector.
func NewScrubber(log ScrubLog, pace func(bytes int) error) Scrubber { return Scrubber{log, pace} }

// maxScrubTries bounds how often Scrub begins again because its segment has changed.
const maxScrubTries = 5

// Scrub checks the segment with the given offset. It returns the base offset of the next segment, or -1 after the newest one.
func (s Scrubber) Scrub(offset int64) (next int64, err error) {
	if !s.log.HasFiles() {
		return -1, nil
	}
	for try := 1; ; try++ {
		snapshot := s.log.Snapshot()
		list := snapshot.List()
		i := list.IndexOf(offset)
		err := s.scrubSegment(snapshot, i)
		switch {
		case s.log.IsClosed():
			return -1, nil
		case !snapshot.IsCurrent(list.Segments[i]) && try < maxScrubTries:
		case i+1 < len(list.Segments):
			return list.Segments[i+1].BaseOffset(), err
		default:
			return -1, errors.Join(err, s.log.CorrectEpochFile(), s.scrubSnapshots())
		}
	}
}

func (s Scrubber) scrubSegment(snapshot ScrubSnapshot, i int) error {
	list := snapshot.List()
	seg := list.Segments[i]
	if err := s.restoreFiles(snapshot, seg); err != nil {
		return storageError(s.log, "scrub", err)
	}
	epochs, wrongEpochAt := checkpoint.LeaderEpochList(s.log.LocalEpochs()), int64(-1)
	version := seg.Version()
	in := segment.Inspector{Size: list.SizeOf(i), Rules: s.log.Verifier().At(list).Rules(i), Sealed: i+1 < len(list.Segments), Pace: s.pace}
	found, err := verify.Inspect(seg, in, s.log.MayBeCompacted(), func(b batch.Batch, _ int64) error {
		if listed := epochs.EpochForOffset(b.BaseOffset()); wrongEpochAt < 0 && min(listed, b.LeaderEpoch()) >= 0 && listed != b.LeaderEpoch() {
			wrongEpochAt = b.BaseOffset()
		}
		return nil
	})
	switch {
	case !snapshot.IsCurrent(seg):
		return nil // The files were being changed, which looks like corruption.
	case err != nil:
		return storageError(s.log, "scrub", err)
	case len(found.Faults) > 0:
		s.log.Verifier().MarkForRewrite(seg, errors.Join(found.Faults...))
	}
	if len(found.CorruptRanges) > 0 {
		return s.confirm(snapshot, i, found.CorruptRanges, version)
	}
	if wrongEpochAt >= 0 { // The sums prove the batches, so an adoption has believed a wrong list.
		_, err = s.log.CorrectEpochsAt(wrongEpochAt)
	}
	return err
}

// confirm looks at what the scrub has found on the disk through the page cache. If that still has the batches, they are written
// back, and need not be copied or given up.
func (s Scrubber) confirm(snapshot ScrubSnapshot, i int, ranges []segment.CorruptRange, version uint32) error {
	list := snapshot.List()
	seg := list.Segments[i]
	switch err := s.log.Verifier().At(list).Segment(i, seg.BaseOffset(), list.SizeOf(i)); {
	case errors.Is(err, syscall.EIO):
		s.log.Verifier().Report(seg, seg.RecordCorruptRanges(asUnreadable(ranges), version))
	case err != nil && !errors.Is(err, verify.ErrNewRange):
		return err
	}
	s.log.Lock()
	defer s.log.Unlock()
	for _, h := range ranges {
		if !snapshot.IsCurrent(seg) || h.SizeBytes == 0 || slices.ContainsFunc(seg.CorruptRanges(), h.IsWithin) {
			continue
		}
		s.log.Logger().LogAttrs(context.Background(), slog.LevelWarn, "a segment has a fault that costs no records, and is written again; check the disk", verify.Attrs(seg, h)...)
		s.log.NoteWriteLocked()
		if err := seg.WriteBack(h); err != nil {
			return storageError(s.log, "scrub", err)
		}
	}
	return nil
}

// restoreFiles notices that files of a segment were cut or deleted, and makes them usable again.
func (s Scrubber) restoreFiles(snapshot ScrubSnapshot, seg *segment.Segment) error {
	s.log.Lock()
	defer s.log.Unlock()
	if !snapshot.IsCurrent(seg) {
		return nil
	}
	paths, err := seg.RestoreFiles()
	if len(paths) > 0 {
		s.log.NoteNewFilesLocked()
		s.log.Logger().Error("files of a segment were cut or deleted; check the disk", slog.Any("paths", paths), runbook.RecordsCorrupt.Attr())
		seg.MarkForRewrite()
		s.log.Verifier().NoteFault()
	}
	return err
}

// scrubSnapshots deletes the corrupt producer snapshots. A replay then begins at an older one.
func (s Scrubber) scrubSnapshots() error {
	files := s.log.Snapshots()
	s.log.Lock()
	offsets := slices.Clone(files.Offsets())
	s.log.Unlock()
	isCorrupt := func(offset int64) bool {
		_, err := files.Read(offset)
		return snapshots.IsLost(err)
	}
	if offsets = slices.DeleteFunc(offsets, func(o int64) bool { return !isCorrupt(o) }); len(offsets) == 0 {
		return nil
	}
	s.log.Lock()
	defer s.log.Unlock()
	if s.log.CheckWritableLocked() != nil {
		return nil
	}
	return files.Delete(func(offset int64) bool {
		if !slices.Contains(offsets, offset) || !isCorrupt(offset) { // A truncation may have written it again.
			return false
		}
		s.log.NoteWriteLocked()
		s.log.Logger().Warn("damaged producer snapshot deleted, using an older one",
			slog.String("dir", s.log.SegmentDir().Path()), slog.Int64("offset", offset))
		return true
	})
}

func asUnreadable(ranges []segment.CorruptRange) []segment.CorruptRange {
	ranges = slices.Clone(ranges)
	for i := range ranges {
		ranges[i].Reason, ranges[i].Unreadable = "the disk could not read these bytes", true
	}
	return ranges
}

package logstore

import (
	"errors"
	"log/slog"
	"slices"
	"syscall"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ScrubOptions configure Log.Scrub.
type ScrubOptions struct {
	// Replicated says that other replicas exist. Only then is a batch with a doubtful leader epoch a hole.
	Replicated bool
	// Pace is told of the bytes that have been read, at most 1 MiB at a time. It may wait, and its error ends
	// the scrub. It may be nil.
	Pace func(bytes int) error
}

// maxScrubTries bounds how often Scrub begins again because its segment has changed.
const maxScrubTries = 5

// Scrub reads the segment with the given offset from the disk, past the page cache, and checks its batches and
// indexes. It returns the base offset of the next segment, or -1 after the newest one. Holes and NeedsRewrite then
// report what it has found, and a Patch mends it.
func (l *Log) Scrub(offset int64, o ScrubOptions) (next int64, err error) {
	if !l.onDisk.Load() {
		return -1, nil
	}
	for try := 1; ; try++ {
		st := l.state.Load()
		i := st.segmentIndexOf(offset)
		err := l.scrubSegment(st, i, o)
		switch {
		case l.closed.Load():
			return -1, nil
		case !l.isCurrent(st, st.segments[i]) && try < maxScrubTries:
		case i+1 < len(st.segments):
			return st.segments[i+1].BaseOffset(), err
		default:
			return -1, errors.Join(err, l.scrubEpochFile())
		}
	}
}

func (l *Log) scrubSegment(st *logState, i int, o ScrubOptions) error {
	seg := st.segments[i]
	if err := l.restoreFiles(st, i); err != nil {
		return l.wrapIOError("scrub", err)
	}
	l.mu.Lock()
	epochs := epochCheck{list: l.mu.epochs.Clone()}
	l.mu.Unlock()
	truncations := seg.Truncations()
	in := segment.Inspector{Size: st.maxReadPositionInSegment(i, st.end), Within: l.boundsOf(st, i), Sealed: i+1 < len(st.segments), Pace: o.Pace}
	found, err := inspectSegment(seg, in, l.MayBeCompacted(), epochs.compare)
	if !l.isCurrent(st, seg) {
		return nil // The files were being changed, which looks like damage.
	}
	if err != nil {
		return l.wrapIOError("scrub", err)
	}
	endsEarly := in.Sealed && found.End < in.Within.End && !l.MayBeCompacted()
	if len(found.Holes) > 0 || endsEarly {
		// Look through the page cache, too. If it still has the batches, they need not be copied or given up.
		switch err := l.checkSegment(st, i, seg.BaseOffset(), in.Size); {
		case errors.Is(err, syscall.EIO):
			l.recordHoles(seg, asUnreadable(found.Holes), truncations)
		case err != nil && !errors.Is(err, errNewHole):
			return err
		}
	}
	for _, h := range found.Holes {
		if epoch, isWrong := l.wrongEpochOf(seg, h, epochs.list); isWrong && o.Replicated && seg.Truncations() == truncations {
			l.noteWrongEpoch(h.From, epoch)
		}
		if !slices.ContainsFunc(seg.Holes(), func(known Hole) bool { return h.IsWithin(known) && (known.From < known.To || known.Skipped) }) {
			found.Faults = append(found.Faults, &CorruptSegmentError{Path: seg.DataFilePath(), Position: h.Position, Reason: h.Reason})
		}
	}
	if epochs.wrong == 1 && o.Replicated {
		l.recordHoles(seg, []Hole{epochs.first}, truncations)
		if seg.Truncations() == truncations {
			l.noteWrongEpoch(epochs.first.From, epochs.epoch)
		}
	} else if epochs.wrong > 0 { // One fault of the list is likelier than several of batches.
		found.Faults = append(found.Faults, &CorruptSegmentError{Path: seg.DataFilePath(), Position: epochs.first.Position, Reason: epochs.first.Reason})
	}
	if len(found.Faults) > 0 {
		l.markForRewrite(seg, errors.Join(found.Faults...))
	}
	return nil
}

func (l *Log) recordHoles(seg *segment.Segment, holes []Hole, truncations uint32) {
	for _, h := range seg.RecordHoles(holes, truncations) {
		l.logHole(seg, h)
	}
}

// restoreFiles notices that files of the i-th segment were cut or deleted, and makes them usable again.
func (l *Log) restoreFiles(st *logState, i int) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	seg := st.segments[i]
	if !l.isCurrent(st, seg) {
		return nil
	}
	paths, err := seg.RestoreFiles()
	if len(paths) > 0 {
		l.writer.touched = true
		l.sync.names.recordChange()
		l.store.logger.Error("files of a segment were cut or deleted; check the disk", slog.Any("paths", paths), runbook.RecordsDamaged.Attr())
		seg.MarkForRewrite()
		l.needsRewrite.Store(true)
	}
	return err
}

// markForRewrite records a fault that the log can mend without another replica.
func (l *Log) markForRewrite(seg *segment.Segment, fault error) {
	if seg.MarkForRewrite() {
		l.store.logger.Warn("a segment has a fault that costs no records, and is written again; check the disk", slog.String("path", seg.DataFilePath()), slog.Any("err", fault))
	}
	l.needsRewrite.Store(true)
}

// NeedsRewrite reports whether a segment has a fault that costs no records, such as a wrong index. An empty Patch
// mends it.
func (l *Log) NeedsRewrite() bool {
	return (l.needsRewrite.Load() || l.dir.HasSeenHoles()) && slices.ContainsFunc(l.state.Load().segments, (*segment.Segment).NeedsRewrite)
}

// MayBeCompacted reports whether compaction may have removed records from this log or from its other replicas.
func (l *Log) MayBeCompacted() bool { return l.config.Load().Compact || l.everCompacted.Load() }

// epochCheck compares the leader epochs of batches, which no checksum covers, with the log's list of epochs.
type epochCheck struct {
	list  checkpoint.LeaderEpochList
	wrong int   // How many batches differ.
	epoch int32 // The leader epoch of the first of them.
	first Hole  // The first of them.
}

func (c *epochCheck) compare(b batch.Batch, pos int64) error {
	if want := c.list.EpochForOffset(b.BaseOffset()); want >= 0 && b.LeaderEpoch() >= 0 && want != b.LeaderEpoch() {
		if c.wrong++; c.wrong == 1 {
			c.epoch = b.LeaderEpoch()
			c.first = Hole{Position: pos, SizeBytes: int64(b.Size()), From: b.BaseOffset(), To: b.NextOffset(), Reason: "its leader epoch is not that of " + checkpoint.LeaderEpochs}
		}
	}
	return nil
}

// scrubEpochFile writes the leader epoch file again if it differs from the list in memory.
func (l *Log) scrubEpochFile() error {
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

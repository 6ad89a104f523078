package logstore

import (
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/cleaner"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// editKind says why the list of segments changes, and so what becomes of the files.
type editKind uint8

const (
	rollEdit       editKind = iota // Adds the newest segment, whose file exists.
	retentionEdit                  // Drops the oldest segments. Their files stay until the new start is durable.
	truncationEdit                 // Drops the newest segments, or none. The caller may then truncate the active one.
	resetEdit                      // Drops all segments, and adds one. The caller then creates its file.
	compactionEdit                 // Replaces adjacent closed segments by synced ones with logfiles.CleanedSuffix. A salvage does that, too.
)

// job returns the job that makes such edits, or 0.
func (k editKind) job() job {
	if k == compactionEdit {
		return compactionJob
	}
	return 0
}

// overwrites reports whether other bytes may come under the name of a segment that readers know.
func (k editKind) overwrites() bool { return k == truncationEdit || k == resetEdit }

// edit is a change of the list of segments.
type edit struct {
	kind editKind
	// drop and add are ascending.
	drop, add []*segment.Segment
	// from is the state from which a job has prepared the edit without l.writer. It is nil for other edits.
	from *logState
	// adjust corrects the positions for the new list, and what l.mu guards; see publishLocked. It may be nil.
	adjust func(*logState)
}

// applyLocked is the only function that changes the list of segments of a loaded log. Readers get the new list before
// a file of the old one changes, so that no new read reaches what is being removed. The caller holds l.writer. Before a
// truncation or a reset, it has called sealer.beginTruncation.
//
// An edit of a job can give ErrStale, a *StorageError or a *LogFailedError. Only the last may leave the log changed.
// A roll and retention cannot fail. After an error of another edit, the caller must make the log fail.
func (l *Log) applyLocked(e edit) error {
	if l.isStale(e) {
		return ErrStale
	}
	l.writer.touched = true
	var swap *cleaner.Swap
	if e.kind == compactionEdit {
		if err := l.fenceLocked(); err != nil {
			return err
		}
		if err := (sealer{l}).beginReplacement(e); err != nil {
			return l.wrapIOError("write the journal", err)
		}
		begun, isUndone, err := cleaner.BeginSwap(l.dir, e.add)
		if isUndone {
			return l.wrapIOError("compact", err)
		} else if err != nil {
			return l.failIf("compaction", err)
		}
		swap = begun
		defer swap.Release()
	}
	defer sealer{l}.endEdit(e)

	old := l.state.Load()
	l.publishLocked(func(s *logState) {
		s.segments = e.applyTo(s.segments)
		if len(e.drop) > 0 {
			s.edits = s.edits.afterDrop(e.kind)
		}
		if e.kind.overwrites() {
			s.edits = s.edits.afterOverwrite()
		}
		if e.adjust != nil {
			e.adjust(s)
		}
	})
	if len(e.drop) > 0 {
		l.rememberViews(old)
	}

	switch e.kind {
	case retentionEdit:
		l.writer.retired = append(l.writer.retired, e.drop...)
	case truncationEdit:
		return l.removeTrailingSegments(e.drop)
	case resetEdit:
		return l.removeAllSegments(e.drop)
	case compactionEdit:
		return l.failIf("compaction", l.finishSwap(swap, e.drop, e.add))
	case rollEdit:
	}
	return nil
}

// isStale reports whether the log has changed under a job, or a higher job has begun.
func (l *Log) isStale(e edit) bool {
	if e.from == nil {
		return false
	}
	lost := slices.ContainsFunc(e.drop, func(seg *segment.Segment) bool { return !l.state.Load().has(seg) })
	return lost || l.staleOr(e.from, nil) != nil || l.jobs.isOutranked(e.kind.job())
}

// applyTo returns the list after the edit. It overwrites no element of the old list, which readers may still have.
func (e edit) applyTo(segs []*segment.Segment) []*segment.Segment {
	if e.kind == rollEdit { // A copy for each roll would cost too much in a log with 100,000 segments.
		return append(segs, e.add...)
	}
	dropped := logState{segments: e.drop}
	segs = append(slices.DeleteFunc(slices.Clone(segs), dropped.has), e.add...)
	slices.SortFunc(segs, func(a, b *segment.Segment) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
	return segs
}

package logstore

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// A damaged follower copies its log again from the first damaged segment on. The old files are set aside
// and not deleted, because the leader may turn out to be damaged in another place. They are then the only
// copy of those records.

// asideSuffix ends the name of a data file that is set aside.
const asideSuffix = segment.LogSuffix + segment.AsideSuffix

func (l *Log) asidePath(base int64) string { return l.filePath(segment.FileName(base, asideSuffix)) }

// setAsideFiles records which segments are set aside. The caller holds l.writer or is loading the log.
func (l *Log) setAsideFiles(bases []int64) {
	l.writer.aside = bases
	l.hasAside.Store(len(bases) > 0)
}

// HasFilesAside reports whether files that SetAsideDamage has kept still exist.
func (l *Log) HasFilesAside() bool { return l.hasAside.Load() }

// SetAsideDamage truncates the log to before its first damaged segment, and keeps the data files of the
// removed segments. It empties a compacted log: if the leader has removed a tombstone that was in the
// hole, an older value of its key would live on here.
//
// The log then lacks committed records. The caller must have made sure that it cannot be elected.
func (l *Log) SetAsideDamage() error {
	l.writer.Lock()
	defer l.writer.Unlock()
	d := l.Damage()
	if err := l.checkWritableLocked(); err != nil || d == nil {
		return err
	}
	now, st := l.store.now(), l.state.Load()
	first := st.segmentIndexOf(d.From)
	if l.config.Load().Compact || st.segments[first].BaseOffset() <= st.start {
		first = 0
	}
	err := l.changeClosedSegments(func() error {
		if err := l.renameAside(st.segments[first:]); err != nil {
			return err
		}
		if first == 0 {
			return l.resetToEmptyAt(now, st.start)
		}
		return l.truncateLocked(now, st, first-1, st.segments[first].BaseOffset())
	})
	if err != nil {
		return l.markFailed(err)
	}
	l.logger.Warn("damaged log is copied from the leader again; its old files are kept until then", slog.String("dir", l.Dir()),
		slog.Int64("from_offset", l.EndPosition().Offset), slog.Int64("to_offset", st.end.Offset), slog.String("suffix", asideSuffix))
	return nil
}

// renameAside renames the data files of the log's last segments.
func (l *Log) renameAside(segs []*segment.Segment) error {
	// The newest goes first, and each rename is synced, so that a crash leaves no gap.
	for _, seg := range slices.Backward(segs) {
		at, exists := slices.BinarySearch(l.writer.aside, seg.BaseOffset())
		if exists {
			continue // The older file has what the leader may lack. This one was copied from the leader.
		}
		seg.CloseFiles() // Windows cannot rename an open file.
		if err := l.fs.Rename(seg.DataFilePath(), l.asidePath(seg.BaseOffset())); err != nil {
			return err
		}
		l.setAsideFiles(slices.Insert(l.writer.aside, at, seg.BaseOffset()))
		if err := l.fs.SyncDir(l.Dir()); err != nil {
			return err
		}
	}
	return nil
}

// AppendFromAside continues the log with batches from the files that are set aside, up to their next
// damage. A follower calls it if the leader cannot read the records at the end of the log. The batches may
// have diverged from the leader's log. The next fetch finds that out, as it does for any other batch.
func (l *Log) AppendFromAside(now time.Time, currentEpoch int32) error {
	end, epoch := l.EndPosition().Offset, l.LastEpoch()
	l.writer.Lock()
	at, _ := slices.BinarySearch(l.writer.aside, end+1)
	bases := slices.Clone(l.writer.aside[:at])
	l.writer.Unlock()
	if len(bases) == 0 {
		return nil
	}
	base := bases[len(bases)-1]
	info, err := l.fs.Stat(l.asidePath(base))
	if err != nil {
		return l.wrapIOError("read", err)
	}
	old := segment.Open(l.pool, l.dir, base, 0, segment.FileSizes{Log: info.Size()}, now)
	old.SetFileNameSuffix(segment.AsideSuffix)
	defer old.CloseFiles()
	return old.ForEachBatchFrom(end, epoch, currentEpoch, func(b []byte) error { return l.AppendAsFollower(now, b) })
}

// DeleteFilesAside deletes the files whose records the log has again, so that a copy needs room for only
// one more segment. If all is true, it deletes every file that is set aside.
func (l *Log) DeleteFilesAside(all bool) error {
	hw := l.HighWatermark().Offset
	// A file ends where the next one begins, or earlier.
	oldestIsCopied := func() bool {
		return len(l.writer.aside) > 0 && all || len(l.writer.aside) > 1 && l.writer.aside[1] <= hw
	}
	l.writer.Lock()
	due := oldestIsCopied()
	l.writer.Unlock()
	if !due {
		return nil
	}
	if err := l.Flush(); err != nil { // The new copy must be durable first.
		return err
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	for oldestIsCopied() {
		if err := l.fs.Remove(l.asidePath(l.writer.aside[0])); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return l.wrapIOError("delete", err)
		}
		l.setAsideFiles(l.writer.aside[1:])
	}
	return nil
}

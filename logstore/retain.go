package logstore

import (
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/retention"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// ApplyRetention removes old segments and returns how many it removed. It first removes the segments
// below the log start offset. Then it applies retention.bytes, and then retention.ms. It never
// removes records at or above the high watermark, and the log always keeps one segment. The age of a
// segment is based on record timestamps, so a timestamp in the future delays its removal. RetentionRule may keep it longer.
//
// Removed segments can no longer be read, but Store.RunMaintenance deletes their files only after the
// new log start offset is durable. Otherwise a crash could bring back some of the files and leave a
// gap in the log.
func (l *Log) ApplyRetention(now time.Time) (removed int, err error) {
	keep := l.RetentionRule(now)
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return 0, err
	}
	cfg := l.config.Load()
	keep.Age, keep.FromWrite = cfg.RetentionAge, cfg.RetentionFromWrite // The settings may have changed before the lock.
	isWaiting := false
	deletes := cfg.Delete && (l.topic == metadataTopic || !l.Store().holdsRetention.Load())
	for _, rule := range []struct {
		name string
		on   bool
		run  func([]retention.Segment, *Config, time.Time) int
	}{
		{"log start", true, func(s []retention.Segment, _ *Config, _ time.Time) int {
			return retention.CountBelowStartOffset(s, l.LocalStartOffset())
		}},
		{"retention.bytes", deletes && cfg.RetentionBytes >= 0, func(s []retention.Segment, c *Config, _ time.Time) int {
			return retention.CountOverSizeLimit(s, c.RetentionBytes)
		}},
		{"retention.ms", deletes && cfg.RetentionAge >= 0, func(s []retention.Segment, c *Config, now time.Time) int {
			if l.StartOffset() < l.LocalStartOffset() {
				return 0 // Earlier segments in the bucket may have newer timestamps. The leader expires those first.
			}
			return retention.CountExpired(s, c.RetentionAge, l.Store().trusted(now, c.RetentionAge))
		}},
	} {
		if !rule.on {
			continue
		}
		segs, err := l.segmentRetentionInfos(rule.name == "retention.ms")
		if err != nil {
			return removed, l.wrapIOError("retention", err)
		}
		// Followers may still need the records above the high watermark, whatever their age.
		n := min(rule.run(segs, cfg, now), retention.CountBelowHighWatermark(segs, l.HighWatermark()))
		if rule.name != "log start" {
			due := n
			n = l.spareFreshWrites(now, keep, segs[:n], rule.name == "retention.ms")
			isWaiting = isWaiting || n < due && keep.ReaderWait > 0 && segs[n].End > keep.Unread
		}
		if rule.name == "retention.ms" {
			if n, err = l.verifier.CountSegmentsWithTrueTimes(l.state.Load().segments[:n]); err != nil {
				return removed, l.wrapIOError("retention", err)
			}
			n = l.spareUndatedRecords(now, keep, n)
		}
		if n == 0 {
			continue
		}
		if rule.name != "log start" {
			l.bucket.RaiseStart(segs[n-1].End)
		}
		if err := l.removeOldestSegments(now, n); err != nil {
			return removed, err
		}
		removed += n
		l.store.logger.Info("segments removed", slog.String("dir", l.Dir()), slog.String("rule", rule.name),
			slog.Int("count", n), slog.Int64("log_start", l.LocalStartOffset()))
	}
	if !l.waitsForReader.Swap(isWaiting) && isWaiting {
		l.store.logger.Info("retention waits for a table, for at most moldau.compaction.hold.ms",
			slog.String("dir", l.Dir()), slog.Int64("first_unread", keep.Unread))
	}
	l.checkInvariants()
	return removed, nil
}

// spareFreshWrites returns how many of the oldest segments, which are due, have stayed long enough since their last write.
// A missing file must not stop retention, so it counts as old.
func (l *Log) spareFreshWrites(now time.Time, keep retention.Rule, due []retention.Segment, byAge bool) int {
	segs := l.state.Load().segments
	for i, s := range due {
		if stay := keep.MinStay(s.End, byAge); stay > 0 {
			written, err := writeTime(segs[i:], now)
			if isMissing := errors.Is(err, fs.ErrNotExist); !isMissing && (err != nil || !keep.IsOver(stay, written)) {
				return i
			}
		}
	}
	return len(due)
}

func (l *Log) segmentRetentionInfos(withTimes bool) ([]retention.Segment, error) {
	st := l.state.Load()
	list := make([]retention.Segment, len(st.segments))
	for i, s := range st.segments {
		r := retention.Segment{End: st.end.Offset, IsActive: true, SizeBytes: s.Size()}
		for _, h := range s.CorruptRanges() { // Corruption can make a file larger, and the other replicas delete what this one deletes.
			if h.From == h.To {
				r.SizeBytes -= h.SizeBytes
			}
		}
		if i+1 < len(st.segments) {
			r.End, r.IsActive = st.segments[i+1].BaseOffset(), false
		}
		if withTimes {
			var err error
			if r.Newest, err = l.newestRecordTime(s); err != nil {
				return nil, err
			}
		}
		list[i] = r
	}
	// A closed segment without records may stand for lost ones, which a bucket or a mirror still has. It goes with the next.
	for i := len(list) - 2; i >= 0 && withTimes; i-- {
		if list[i].Newest.IsZero() {
			list[i].Newest = list[i+1].Newest
		}
		if lost, err := newestLostTime(st.segments[i], st.segments[i+1], list[i+1].Newest); err != nil {
			return nil, err
		} else if lost.After(list[i].Newest) {
			list[i].Newest = lost
		}
		if list[i].Newest.IsZero() {
			var err error
			if list[i].Newest, err = st.segments[i].ModTime(); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}

// newestLostTime dates a corrupt range at the end of a segment, or returns the zero time. The corrupt
// range may stand for whole files, which were written after that segment and before the next one.
func newestLostTime(seg, next *segment.Segment, newestOfNext time.Time) (time.Time, error) {
	ranges := seg.CorruptRanges()
	i := slices.IndexFunc(ranges, func(h CorruptRange) bool { return h.From < h.To && h.To >= next.BaseOffset() })
	if i < 0 {
		return time.Time{}, nil
	}
	written, err := next.ModTime() // Timestamps need not be in order.
	if newestOfNext.After(written) {
		written = newestOfNext
	}
	return written, err
}

// spareUndatedRecords returns how many of the first n segments may expire. One stays if it has lately got records without
// timestamps. Its other records can be far older: a mirror keeps writing to a segment that its source has expired and closed.
func (l *Log) spareUndatedRecords(now time.Time, keep retention.Rule, n int) int {
	st := l.state.Load()
	for i, seg := range st.segments[:n] {
		written, err := seg.ModTime()
		isFresh := err == nil && !keep.IsOver(keep.Age, written)
		if isFresh {
			isFresh, err = seg.HasUndatedEnd()
		}
		if isFresh && seg == st.activeSegment() { // Such records do not count for segment.ms, and each would renew it.
			_ = l.roll(now, l.writer.tail.Load()) // The next check tries again.
		}
		if isFresh || logerr.IfUnreadable(err) != nil {
			return i
		}
	}
	return n
}

// newestRecordTime returns the zero time for a segment without records.
func (l *Log) newestRecordTime(s *segment.Segment) (time.Time, error) {
	newest, err := l.newestIntactRecordTime(s)
	if err != nil || len(verify.RangesOf([]*segment.Segment{s}, l.LocalStartOffset())) == 0 {
		return newest, err
	}
	// The records that a repair will bring back may be newer than the intact ones, but were written before this.
	written, err := s.ModTime()
	if written.After(newest) {
		newest = written
	}
	return newest, err
}

func (l *Log) newestIntactRecordTime(s *segment.Segment) (time.Time, error) {
	if s.Size() == 0 {
		return time.Time{}, nil
	}
	ts, _, err := s.MaxTimestampAndOffset()
	if err != nil {
		return time.Time{}, err
	}
	if ts < 0 {
		written, err := s.ModTime()
		return l.store.withSkippedTime(written), err
	}
	return l.store.withSkippedTime(time.UnixMilli(ts)), nil
}

// removeOldestSegments removes the n oldest segments. If they include the active segment, it first
// rolls a new segment.
func (l *Log) removeOldestSegments(now time.Time, n int) error {
	st := l.state.Load()
	start := st.end.Offset
	if n == len(st.segments) {
		// The name of the new, empty segment keeps the log's end offset over a restart.
		if err := l.roll(now, l.writer.tail.Load()); err != nil {
			if vfs.IsNoSpace(err) && n > 1 && l.Err() == nil { // The closed segments make room for the next attempt.
				err = errors.Join(err, l.removeOldestSegments(now, n-1))
			}
			return l.wrapIOError("roll", err)
		}
		st = l.state.Load()
	} else {
		start = st.segments[n].BaseOffset()
	}
	// Raise the start first, so that no new read reaches a removed segment.
	l.advanceStartOffset(start)
	if err := l.applyLocked(edit{kind: retentionEdit, drop: st.segments[:n]}); err != nil {
		return err
	}
	return l.afterRangeIsRepairedLocked()
}

// deleteFilesOfRemovedSegments deletes the files of segments that retention has removed from the log.
//
// Unless the new log start offset is durable in the store s, the segments are deleted one at a time, so that a
// crash cannot leave a gap. The metadata log never stores its start offset; it starts at its oldest segment file.
func (l *Log) deleteFilesOfRemovedSegments(s *Store, now time.Time, isStartDurable bool) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil || l.Store() != s {
		return err
	}
	doomed := l.writer.retired
	if len(doomed) > 0 && isStartDurable { // Their seals must be gone first. That is normally so.
		if err := s.journal.Sync(); err != nil {
			return l.wrapIOError("retention", err)
		}
	}
	l.writer.retired = nil
	if isStartDurable && l.topic != metadataTopic {
		return l.dropSegments(now, doomed)
	}
	if len(doomed) > 0 && l.topic != metadataTopic {
		l.markExpired(doomed)
	}
	for i := range doomed {
		if err := l.dropSegments(now, doomed[i:i+1]); err != nil {
			return err
		}
		if err := l.syncDirectories(); err != nil {
			return l.markFailed(err)
		}
	}
	return nil
}

// markExpired records that retention removes the given segments, for a disk without a free byte. Their seals are still in the
// journal's file, so a startup after a crash would otherwise report them as corrupt. A rename needs no space, so the
// time index of one of the segments becomes the record. If all renames fail, the segments must go anyway, to make room.
func (l *Log) markExpired(doomed []*segment.Segment) {
	end := l.state.Load().segments[0].BaseOffset()
	for _, seg := range doomed {
		if l.dir.RenameDurably(logfiles.FileName(seg.BaseOffset(), logfiles.TimeIndexSuffix), logfiles.FileName(end, logfiles.ExpiredSuffix)) == nil {
			l.forgetExpiredLater(end)
			return
		}
	}
}

// forgetExpiredLater makes RunMaintenance delete a file of markExpired as soon as the journal can be written.
func (l *Log) forgetExpiredLater(end int64) {
	l.Store().scheduleDeletion(time.Time{}, func() error {
		if l.Store().journal.Sync() != nil {
			return errNotYet
		}
		return l.dir.Delete(logfiles.FileName(end, logfiles.ExpiredSuffix))
	})
}

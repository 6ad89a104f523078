package logstore

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// rollDue reports whether a new segment must begin before x is appended.
func (l *Log) rollDue(now time.Time, x extent) (bool, error) {
	cfg := l.config.Load()
	active := l.state.Load().active()
	size := active.Size()
	if size > cfg.SegmentBytes-x.sizeBytes || !active.Room(x.last, cfg.SegmentIndexBytes) {
		return size > 0 || x.last-active.Base() > maxRelative, nil
	}
	if size == 0 {
		return false, nil
	}
	waited, err := active.Waited(x.newest, now)
	return waited > cfg.rollAge()-l.writer.jitter, err
}

// maxRelative is the largest distance between a segment's base offset and an offset in it,
// because indexes store the distance in 32 bits.
const maxRelative = 1<<31 - 1

// roll closes the active segment and begins a new one at offset base. It completes the index
// files and writes a producer snapshot; the next Maintain syncs them.
func (l *Log) roll(now time.Time, base int64) error {
	l.writer.touched = true
	began := l.store.now()
	st := l.state.Load()
	old := st.active()
	if err := old.Seal(); err != nil {
		return err
	}
	if err := l.takeSnapshot(base); err != nil {
		return err
	}
	if err := l.syncBeforeRoll(st); err != nil {
		return l.fail(err)
	}
	fresh := segment.New(l.pool, l.dir, base, l.config.Load().IndexIntervalBytes, now)
	if err := fresh.Make(l.reserveBytes()); err != nil {
		return l.removeUnfinished(fresh, err)
	}
	l.sync.names.change()
	l.seal(old)
	l.writer.jitter = l.store.jitter(l.config.Load().SegmentJitter)
	l.publish(func(s *state) {
		s.segments = append(s.segments, fresh)
		s.end = Mark{s.end.Offset, base, 0}
		if s.hw.Offset == s.end.Offset {
			s.hw = s.end
		}
	})
	l.logger.Debug("segment rolled", slog.String("dir", l.Dir()), slog.Int64("base_offset", base),
		slog.Int64("sealed_bytes", old.Size()), slog.Int64("took_us", l.store.now().Sub(began).Microseconds()))
	l.store.metrics.rolled()
	return nil
}

// syncBeforeRoll prevents the losses that recovery cannot notice after a power cut. A lost first
// segment looks like retention, and a gap in a compacted log looks like compaction. A follower
// would never fetch such records again.
func (l *Log) syncBeforeRoll(st *state) error {
	if l.config.Load().Compact {
		if err := st.active().Sync(false); err != nil {
			return err
		}
	} else if len(st.segments) > 1 {
		return nil
	}
	return l.syncNames()
}

// removeUnfinished durably removes the files of a segment that could not be created. The old
// segment may grow beyond base, so these files must not come back after a crash.
func (l *Log) removeUnfinished(fresh *segment.Segment, why error) error {
	l.sync.names.change()
	if err := errors.Join(fresh.Remove(), l.syncNames()); err != nil {
		return l.fail(errors.Join(why, err))
	}
	return why
}

// undoRoll undoes a roll after the append that needed it has failed. It is only for a new segment
// that begins behind a gap: the next append may belong into the gap. before is the state before
// the roll. The new file is durably removed before anything else is appended, so that a crash
// cannot bring it back.
func (l *Log) undoRoll(before *state) error {
	fresh, old := l.state.Load().active(), before.active()
	l.publish(func(s *state) {
		s.segments = slices.Clip(before.segments) // An append must not overwrite what readers see.
		s.end = Mark{s.end.Offset, old.Base(), old.Size()}
		s.cuts++ // A running sync that saw the new segment must not raise the flushed offset to its base.
		if s.hw.Offset == s.end.Offset {
			s.hw = s.end
		}
	})
	if err := l.cutOff([]*segment.Segment{fresh}); err != nil {
		return err
	}
	if err := l.removeSnapshots(func(offset int64) bool { return offset > l.writer.tail }); err != nil {
		return err
	}
	if err := l.lowerFlushed(l.writer.tail); err != nil {
		return err
	}
	return l.syncNames()
}

// seal marks the files of a segment as complete, to be synced by the next flush.
func (l *Log) seal(seg *segment.Segment) {
	l.sync.mu.Lock()
	defer l.sync.mu.Unlock()
	l.sync.mu.sealed = append(slices.Clip(l.sync.mu.sealed), &sealedSegment{seg})
}

// reserveBytes returns how much disk space to reserve for a new segment.
func (l *Log) reserveBytes() int64 {
	if cfg := l.config.Load(); cfg.Preallocate {
		return cfg.SegmentBytes
	}
	return 0
}

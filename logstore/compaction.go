package logstore

import (
	"context"
	"iter"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/cleaner"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// CleanerConfig limits the resources of compaction. The zero value of a field means its default.
type CleanerConfig = cleaner.Config

// RunCleaner compacts logs, one at a time, until ctx ends. It starts with the log that has the
// highest dirty ratio. It calls the settings function before each pass over the logs, so the
// configuration can change at run time. Call RunCleaner once, after Load, and wait for it to return
// before you call Close.
//
// If a log is corrupt, RunCleaner logs an error and skips that log until the broker restarts. After a
// disk error it retries the log later.
func (s *Store) RunCleaner(ctx context.Context, settings func() CleanerConfig) {
	s.cleaner.Run(ctx, settings)
}

// CompactNow compacts the logs that need it. It first waits for a compaction that is already running.
func (s *Store) CompactNow(ctx context.Context, cfg CleanerConfig) { s.cleaner.CompactNow(ctx, cfg) }

// cleanedStore implements cleaner.Store.
type cleanedStore struct{ *Store }

func (s cleanedStore) Logs() iter.Seq[cleaner.Log] {
	return func(yield func(cleaner.Log) bool) {
		for _, l := range s.sortedLogs() {
			if !yield(cleanedLog{logAccess{l}}) {
				return
			}
		}
	}
}

func (s cleanedStore) WriteCheckpoint() error { return s.writeCleanerCheckpoint() }

func (s cleanedStore) ObserveLogs(ratio float64, corrupt int) {
	s.metrics.setCleanerGauges(s.Store, ratio, corrupt)
}

func (s cleanedStore) ObserveRound(stats compact.Stats, took time.Duration) {
	s.metrics.observeCompaction(stats, took)
}

// cleanedLog implements cleaner.Log.
type cleanedLog struct{ logAccess }

func (l cleanedLog) Name() string                { return l.name() }
func (l cleanedLog) Progress() *cleaner.Progress { return &l.cleaning }
func (l cleanedLog) BeginJob() bool              { return l.jobs.begin(compactionJob) }
func (l cleanedLog) EndJob()                     { l.jobs.end(compactionJob) }
func (l cleanedLog) Snapshot() cleaner.Snapshot  { return cleanedSnapshot{l.snapshot()} }

func (l cleanedLog) Settings() cleaner.Settings {
	c := l.config.Load()
	return cleaner.Settings{
		MinRatio: max(c.MinCleanableRatio, 0), MinLag: c.MinCompactionLag, MaxLag: c.MaxCompactionLag,
		DeleteRetention:    c.DeleteRetention,
		SizeLimits:         compact.SegmentSizeLimits{SizeBytes: c.SegmentBytes, IndexBytes: c.SegmentIndexBytes},
		IndexIntervalBytes: c.IndexIntervalBytes,
	}
}

func (l cleanedLog) Trusted(now time.Time, age time.Duration) time.Time {
	return l.Store().trusted(now, age)
}

func (l cleanedLog) MayCompact() bool {
	return mayCompact(l.Log) && !l.jobs.isOutranked(compactionJob) && l.onDisk.Load()
}

// mayCompact reports whether the settings and the condition of the log allow compaction.
func mayCompact(l *Log) bool {
	writable := !l.closed.Load() && l.Err() == nil
	return writable && l.config.Load().Compact && !l.Store().holdsRetention.Load()
}

// cleanedSnapshot implements cleaner.Snapshot.
type cleanedSnapshot struct{ snapshotAccess }

func (s cleanedSnapshot) LastStableOffset() int64                  { return s.st.stable.Offset }
func (s cleanedSnapshot) ProducerStates() []producer.SnapshotEntry { return s.log.ProducerStates() }
func (s cleanedSnapshot) AllowGaps() error                         { return s.log.allowGaps() }

func (s cleanedSnapshot) CheckTxnIndexes() error {
	for _, seg := range s.st.segments {
		if err := s.log.checkTxnIndex(s.st, seg); err != nil {
			return err
		}
	}
	return nil
}

func (s cleanedSnapshot) AbortedTxns(from, upTo int64) ([]producer.AbortedTxn, error) {
	return View{s.log, s.st}.AbortedTxns(from, upTo)
}

func (s cleanedSnapshot) IsOvertaken() bool {
	return !mayCompact(s.log) || s.log.isStale(edit{kind: compactionEdit, from: s.st})
}

func (s cleanedSnapshot) Flush() error {
	if err := s.log.flushSealedSegments(); err != nil {
		return err
	}
	return s.log.flushTo(s.st.hw.Offset, flushAll)
}

func (s cleanedSnapshot) ReplaceLocked(sources, fresh []*segment.Segment, end int64, horizon compact.Horizon) error {
	l := s.log
	// A corrupt range would look like compacted records afterwards.
	if l.Corruption() != nil || l.state.Load().stable.Offset < end {
		return ErrStale
	}
	if err := l.raiseHorizonLocked(horizon); err != nil {
		return err
	}
	return l.applyLocked(edit{kind: compactionEdit, drop: sources, add: fresh, from: s.st, adjust: func(st *logState) {
		st.hw, st.end = st.hw.moveToNextSegment(sources, end), st.end.moveToNextSegment(sources, end)
		l.mu.recent.evictBelowOffset(end)
	}})
}

func (s cleanedSnapshot) MarkCompacted(offset int64) {
	l := s.log
	l.writer.Lock()
	defer l.writer.Unlock()
	// Also if the round has changed nothing, because a startup distrusts a horizon below the compacted offset.
	if l.staleOr(s.st, nil) == nil && l.raiseHorizonLocked(compact.Horizon{Values: offset}) == nil {
		l.cleaning.Advance(offset)
		sealer{l}.record()
	}
}

// moveToNextSegment returns the position m, corrected for a compaction that has replaced the source
// segments. If m is at the very end of these segments, the result is the start of the next segment,
// whose base offset is end. Otherwise the result is m.
func (m logPosition) moveToNextSegment(sources []*segment.Segment, end int64) logPosition {
	if m.Offset >= end && m.Segment >= sources[0].BaseOffset() && m.Segment < end {
		return logPosition{m.Offset, end, 0}
	}
	return m
}

// allowGaps stores what keeps the next start from taking gaps between the synced segments for lost records.
func (l *Log) allowGaps() error {
	if !l.everCompacted.Load() { // The setting may be newer than the last roll; see syncBeforeRoll.
		if err := l.flushSealedSegments(); err != nil {
			return err
		}
	}
	// If a gap were above the stored recovery point and compaction were later turned off, crash
	// recovery would mistake the gap for lost records.
	if err := l.Store().writeOffsetCheckpoints(); err != nil {
		return err
	}
	// Gaps below the recovery point look like lost files, unless the cleaner's checkpoint names the log.
	if !l.everCompacted.Swap(true) {
		if err := l.Store().writeCleanerCheckpoint(); err != nil {
			l.everCompacted.Store(false)
			return err
		}
	}
	return nil
}

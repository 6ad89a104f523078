package logstore

import (
	"io/fs"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/sidefiles"
)

// This file moves the side files of releases 0.1.0 and 0.2.0 into the journal. A crash at any step does no harm:
//
//   - The files of the data directory count only while there is no journal. Their entries are in its first record.
//   - The files of a log count only while the journal has no record of that log. Their entries come before that record.
//   - The files are deleted after all logs are loaded, and the journal is synced.

// importSideFiles must make the first change of a new journal.
func (s *Store) importSideFiles() error {
	old, err := sidefiles.ReadDataDir(s.fs, s.dir)
	if err != nil {
		return err
	}
	for _, o := range old.Deleted {
		// The file was written after the checkpoint, so another offset may be that of an earlier topic.
		if key := (partitionKey{o.Topic, o.Partition}); o.Offset > 0 && o.Offset == s.points[key].start {
			old.Facts.Set(journal.Key{Log: key.journalID(), Kind: journal.StartOffset}, encodeOffset(o.Offset))
		}
	}
	s.journal.Apply(&old.Facts)
	return nil
}

// importSideFiles comes before all other steps of a load.
func (ld *logLoader) importSideFiles() error {
	l, s := ld.log, ld.log.Store()
	var names []string
	for name := range ld.Listing.Files {
		if sidefiles.IsOfLog(name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 || l.topic == metadataTopic {
		return nil
	}
	slices.Sort(names)
	s.mu.Lock()
	s.mu.sideFiles = append(s.mu.sideFiles, logSideFiles{l, names})
	s.mu.Unlock()
	if _, isRecorded := (sealer{l}).get(journal.Epochs); isRecorded {
		return nil
	}
	old, err := sidefiles.ReadLog(sidefiles.Owner{Topic: l.topic, Partition: l.partition, TopicID: l.TopicID()}, names, ld.Dir.ReadFile)
	if err != nil {
		return err
	}
	ld.finishRestart(old.RestartAt)
	s.journal.Apply(l.withTopicID(ld.entriesOf(old)))
	return ld.distrustDerivedFiles(old)
}

func (ld *logLoader) entriesOf(old sidefiles.Log) *journal.Batch {
	l, b := ld.log, new(journal.Batch)
	if _, exists := l.storedTieredState(); old.Tiered != nil && !exists {
		b.Set(l.journalKey(journal.Tiered, 0), old.Tiered.Encode())
	}
	if old.HasLostEnd {
		b.Set(l.journalKey(journal.LostEnd, 0), nil)
	}
	lacksBatches := false
	if list := old.Segments; list != nil {
		sealer{l}.update(b, journal.Compacted, 0, encodeOffset(list.Compacted))
		lacksBatches = ld.MayBeCompacted && list.ShowsLoss(ld.Start, ld.points.cleaned, ld.Listing.DataBytes)
	}
	if old.AwaitsComparison || lacksBatches {
		ld.Logger.Warn("an earlier release has not finished the repair of a log; it is copied again if it has another replica", slog.String("dir", l.Dir()))
		b.Set(l.journalKey(journal.Unverified, 0), nil)
	}
	return b
}

// finishRestart lets the log begin at an offset, unless it has records there.
func (ld *logLoader) finishRestart(offset int64) {
	if offset <= ld.Start {
		return
	}
	if bases := ld.Listing.Bases; len(bases) > 0 {
		base := bases[len(bases)-1]
		last := segment.Open(ld.Dir, base, "", ld.IndexIntervalBytes, ld.Listing.Segments[base], ld.Now)
		defer last.Files().Close()
		if end, err := last.ScanForEndOffset(); err != nil || end >= offset { // The load reports the error.
			return
		}
	}
	ld.Start, ld.points.start = offset, offset
}

// distrustDerivedFiles makes the load build those indexes and producer snapshots again that the side files do not vouch for.
func (ld *logLoader) distrustDerivedFiles(old sidefiles.Log) (err error) {
	otherwise := ld.NeedsReindex
	ld.NeedsReindex = func(seg *segment.Segment) bool {
		if seg.BaseOffset() >= old.RepairFrom {
			return true
		} else if old.Segments == nil {
			return otherwise != nil && otherwise(seg)
		}
		sums := old.Segments.TxnIndexSums(seg.BaseOffset(), seg.Size())
		sum, hasAborts, err := seg.TxnIndexChecksum()
		return err != nil || (hasAborts || len(sums) > 0) && !slices.Contains(sums, sum)
	}
	stale := slices.IndexFunc(ld.Listing.Snapshots, func(offset int64) bool { return offset > old.RepairFrom })
	if stale < 0 {
		return nil
	}
	for _, offset := range ld.Listing.Snapshots[stale:] {
		if err := ld.Dir.DeleteDurably(logfiles.FileName(offset, logfiles.SnapshotSuffix)); err != nil {
			return err
		}
	}
	ld.Listing, err = recovery.List(ld.FS, ld.Dir.Path())
	return err
}

// logSideFiles are the side files that the load has found in the directory of a log.
type logSideFiles struct {
	log   *Log
	names []string
}

// deleteSideFiles ends a load. entries are those of the data directory. After a failure, the next startup tries again.
func (s *Store) deleteSideFiles(entries []fs.DirEntry) {
	ofDataDir := slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !sidefiles.IsOfDataDir(e.Name()) })
	s.mu.Lock()
	ofLogs := s.mu.sideFiles
	s.mu.sideFiles = nil
	s.mu.Unlock()
	if len(ofDataDir)+len(ofLogs) == 0 || s.journal.Sync() != nil {
		return
	}
	for _, e := range ofDataDir {
		_ = s.dirAt(s.dir).Delete(e.Name())
	}
	for _, f := range ofLogs {
		if _, isRecorded := (sealer{f.log}).get(journal.Epochs); isRecorded { // Otherwise its load has failed.
			for _, name := range f.names {
				_ = f.log.dir.Delete(name)
			}
		}
	}
	s.logger.Info("data directory of an earlier release upgraded", slog.String("dir", s.dir))
}

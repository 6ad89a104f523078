package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/replay"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file has the life of a store's write-ahead log. Open replays the one that a crash has left. With SyncAlways, the store has one
// from the moment at which all its records are durable, and a clean shutdown removes it. So a write-ahead log that is whole proves that
// a power cut has taken no durable record. The journal says whether there must be one.

// WALFolder is the name of the write-ahead log's folder in a data directory.
const WALFolder = wal.FolderName

// recoverWAL replays the write-ahead log, if there is one, and sets Store.mayHaveLostCommits.
func (s *Store) recoverWAL(kafkaHasRun bool) error {
	s.mayHaveLostCommits = s.MayHaveLostWrites() && s.SyncMode() != SyncAssumed
	isExpected := s.journal.HasWAL()
	if !isExpected && !wal.Exists(s.fs, s.dir) {
		return nil
	}
	mark, _ := s.Fact(walSyncMark)
	contents, err := wal.Read(s.fs, s.dir, wal.DecodeSyncMark(mark))
	if v, ok := errors.AsType[*wal.VersionError](err); ok {
		return &FormatTooNewError{s.pathInDataDir(WALFolder), v.Version, v.Max}
	} else if err != nil {
		return err
	}
	defer contents.Close() //nolint:errcheck // It was only read.
	loss := contents.Loss
	if kafkaHasRun { // It may have put other records at the same offsets.
		loss = errors.New("the directory was used by Apache Kafka before the write-ahead log was replayed")
	} else if skipped, err := s.replay(contents); err != nil {
		return err
	} else if skipped != nil {
		loss, s.mayHaveLostCommits = skipped, true
	}
	if loss == nil && isExpected {
		s.mayHaveLostCommits = false
		w, err := contents.Reuse(s.randomSalt())
		if s.syncer.setWriter(w); !vfs.IsNoSpace(err) { // A node must be able to start on a full disk.
			return err
		}
	}
	// Without a power cut, the segments have all records. Without the journal's entry, a crash has interrupted the creation or the removal.
	if loss == nil || len(contents.Logs) == 0 && !(isExpected && s.mayHaveLostCommits) {
		return wal.Delete(s.fs, s.dir)
	}
	if s.mayHaveLostCommits || kafkaHasRun && !s.sameBoot {
		s.logger.Error("the write-ahead log could not be replayed in full, so this replica may have lost acknowledged records",
			slog.String("dir", s.dir), slog.Any("reason", loss), runbook.RecordsCorrupt.Attr())
	}
	return wal.Quarantine(s.fs, s.dir) // The journal still expects it, so a startup after another crash knows of the loss, too.
}

// replay writes the entries of the write-ahead log to their segments, durably. skipped says why it has left entries out, or is nil.
func (s *Store) replay(contents *wal.Contents) (skipped, _ error) {
	if len(contents.Logs) == 0 {
		return nil, nil
	}
	began := s.now()
	r := replay.Replay{
		FS: s.fs, Pool: s.pool, DataDir: s.dir, Contents: contents, Threads: s.syncThreads(), IsSameTopic: IsCorruptedTopicID,
		Log: func(id wal.LogID) replay.Log {
			key := partitionKey{id.Topic, id.Partition}
			local, _ := s.journal.Get(journal.Key{Log: key.journalID(), Kind: journal.LocalStart})
			return replay.Log{
				DirName: partitionDirName(id.Topic, id.Partition), Seals: readSeals(s.journal, key.journalID(), journal.Seal),
				Start: max(s.points[key].start, s.recordedStart(key), decodeOffset(local)),
			}
		},
	}
	if v, ok := s.lock.(vfs.VolumeSyncer); ok && len(contents.Logs) >= manyLogs {
		r.Volume = v
	}
	results, err := r.Run()
	if vfs.IsNoSpace(err) {
		return nil, fmt.Errorf("replay the write-ahead log: %w; free some space on this disk, but keep %s", err, s.pathInDataDir(WALFolder))
	} else if err != nil {
		return nil, fmt.Errorf("replay the write-ahead log: %w", err)
	}
	var b journal.Batch
	for i, result := range results {
		skipped = cmp.Or(skipped, result.Skipped)
		for _, seal := range result.Seals {
			b.Set(journal.Key{Log: journal.LogID(contents.Logs[i].LogID), Kind: journal.Seal, Offset: seal.Base}, seal.Encode())
		}
	}
	if !s.isAdopted { // Otherwise the journal has no seals, and the logs are recovered by Kafka's rules.
		s.journal.Apply(&b)
		if err := s.journal.Sync(); err != nil && !vfs.IsNoSpace(err) { // A node must be able to start on a full disk.
			return nil, err
		}
	}
	s.logger.Info("write-ahead log replayed", slog.String("dir", s.dir), slog.Int("logs", len(contents.Logs)),
		slog.Int64("took_ms", s.now().Sub(began).Milliseconds()))
	return skipped, nil
}

func (s *Store) randomSalt() uint64 {
	s.random.Lock()
	defer s.random.Unlock()
	return s.random.Uint64()
}

func (c *syncer) setWriter(w *wal.Writer) {
	c.takeTurn()
	defer c.releaseTurn()
	c.wal.writer = w
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.hasWAL, c.mu.syncMark = w != nil, wal.SyncMark{}
}

func (c *syncer) hasWAL() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.hasWAL
}

// closeWAL closes the files of the write-ahead log, and writes nothing. A later fence fails.
func (c *syncer) closeWAL() error {
	c.takeTurn()
	defer c.releaseTurn()
	if c.wal.writer == nil {
		return nil
	}
	return c.wal.writer.Close()
}

// applySyncMode is called when the logs are loaded. With SyncAlways, it makes all their records durable, and makes sure that the store has
// a write-ahead log. In the other modes, it removes the one of an earlier run.
func (s *Store) applySyncMode() error {
	if s.SyncMode() != SyncAlways {
		return s.removeWAL()
	}
	unsynced := slices.DeleteFunc(s.Logs(), func(l *Log) bool { return l.DurableOffset() >= l.EndOffset() })
	if s.syncer.syncAllInPlace(unsynced) != nil {
		return nil //nolint:nilerr // A log has failed and has logged that. The others can serve.
	}
	return s.startWAL()
}

// startWAL creates the write-ahead log and its entry in the journal, unless they exist. All acknowledged records must be durable.
// On a full disk the store goes on with direct syncs, and the maintenance tries again.
func (s *Store) startWAL() (err error) {
	if !s.syncer.hasWAL() {
		var w *wal.Writer
		if err = s.restoreChecksums(); err == nil {
			w, err = wal.Create(s.fs, s.dir, s.randomSalt())
		}
		if err == nil {
			if err = s.journal.SetHasWAL(true); err == nil { // Before the first entry, because it keeps older releases out.
				s.syncer.setWriter(w)
			} else {
				err = errors.Join(err, w.Close(), wal.Delete(s.fs, s.dir))
			}
		}
	}
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// restoreChecksums writes the checkpoints again that Apache Kafka has left without a checksum. A startup takes such a file as
// proof that Kafka has run last, and would then not replay the write-ahead log.
func (s *Store) restoreChecksums() error {
	s.pointsFile.Lock()
	defer s.pointsFile.Unlock()
	for _, f := range []*offsetCheckpointFile{&s.pointsFile.starts, &s.highWatermarks} {
		if !f.mayBeStale || len(f.most) == 0 {
			continue
		}
		if err := s.journal.Sync(); err != nil { // It must first have forgotten what Kafka has outdated.
			return err
		}
		if err := f.writeCollected(s, func(empty offsetList) offsetList { return append(empty, f.most...) }); err != nil {
			return err
		}
	}
	return nil
}

// retryWAL is for a store with SyncAlways that was loaded on a full disk, and so has no write-ahead log yet.
func (s *Store) retryWAL() error {
	if s.SyncMode() != SyncAlways || s.syncer.hasWAL() || !s.isLoaded() {
		return nil
	}
	return s.applySyncMode()
}

// recordWALSyncMark lets a startup notice that the write-ahead log has lost its end. It does not sync the journal.
func (s *Store) recordWALSyncMark() {
	s.syncer.mu.Lock()
	mark := s.syncer.mu.syncMark
	s.syncer.mu.Unlock()
	if mark != (wal.SyncMark{}) {
		s.changeFact(walSyncMark, mark.Encode(), true)
	}
}

// removeWAL removes a write-ahead log that has no entries.
func (s *Store) removeWAL() error {
	if err := s.syncer.closeWAL(); err != nil {
		return err
	}
	s.syncer.setWriter(nil)
	s.changeFact(walSyncMark, nil, false)
	if err := s.journal.SetHasWAL(false); err != nil && !vfs.IsNoSpace(err) {
		return err
	}
	return wal.Delete(s.fs, s.dir)
}

// emptyWAL is for a shutdown that has synced all logs.
func (c *syncer) emptyWAL() error {
	c.takeTurn()
	defer c.releaseTurn()
	if c.wal.writer == nil {
		return nil
	}
	return c.wal.writer.Clear()
}

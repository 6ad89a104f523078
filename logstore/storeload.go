package logstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// metadataTopic is the topic of the metadata log, which OpenMetadataLog opens. Load ignores it.
const metadataTopic = "__cluster_metadata"

// PartitionDirAction says what Load does with a partition's directory.
type PartitionDirAction int

const (
	// KeepLog opens the log.
	KeepLog PartitionDirAction = iota
	// KeepStray renames the directory with the suffix -stray. It is for a partition that the
	// metadata does not assign to this broker; an operator decides what to do with the data.
	KeepStray
)

// progressInterval is the time between progress messages while the store loads or closes its logs.
const progressInterval = 10 * time.Second

// Load opens the logs in the data directory, several in parallel. It calls cfg for each
// partition, with the topic id from the partition's directory, or zero if the id is unknown.
// After an unclean shutdown, Load scans the segments that may not have been synced and logs
// its progress.
func (s *Store) Load(ctx context.Context, cfg func(topic string, partition int32, id kafkaid.ID) (Config, PartitionDirAction)) error {
	began := s.now()
	s.loadBegun = true
	entries, err := s.fs.ReadDir(s.dir)
	if err != nil {
		return err
	}
	found, rebuilds, err := s.scanPartitionDirs(entries)
	if err != nil {
		return err
	}
	s.logsToLoad.Store(int64(len(found)))
	var loaded atomic.Int64
	progress := s.newProgressLogger("logs loading", &loaded, len(found))
	err = forEachParallel(ctx, s.opt.LoadThreads, found, func(key partitionKey) error {
		defer progress()
		defer s.logsToLoad.Add(-1)
		return explainFailedRead(s.loadPartition(key, cfg))
	})
	if err != nil {
		return err
	}
	vanished := maps.Clone(s.points)
	for _, id := range s.journal.Logs() {
		key := partitionKey{id.Topic, id.Partition}
		vanished[key] = s.points[key]
	}
	for _, key := range found {
		delete(vanished, key)
	}
	s.forgetAbsentLogs(vanished)
	for _, f := range rebuilds {
		if err := f.recover(ctx, cfg); err != nil {
			return fmt.Errorf("complete the rebuild in %s: %w", f.path, err)
		}
	}
	s.deleteSideFiles(entries)
	if err := s.applySyncMode(); err != nil {
		return err
	}
	s.logger.Info("logs loaded", slog.String("dir", s.dir), slog.Int("logs", len(s.Logs())),
		slog.Bool("clean", s.clean), slog.Int64("took_ms", s.now().Sub(began).Milliseconds()))
	s.saveBootID()
	s.points = nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.loaded = true
	return nil
}

// RemainingLogsToLoad returns how many logs Load still has to open. Any goroutine may call it.
func (s *Store) RemainingLogsToLoad() int64 { return s.logsToLoad.Load() }

// scanPartitionDirs returns the partitions and the rebuilds in the data directory. It also schedules the deletion of
// directories that have the suffix -delete.
func (s *Store) scanPartitionDirs(entries []fs.DirEntry) (found []partitionKey, rebuilds []rebuildFolder, err error) {
	for _, e := range entries {
		if e.Name() == "lost+found" {
			if files, _ := s.fs.ReadDir(s.pathInDataDir(e.Name())); len(files) > 0 {
				s.logger.Warn("directory ignored: a file system check has put files there", slog.String("path", s.pathInDataDir(e.Name())))
			}
		}
		if _, _, kind, reason := parseDirName(e.Name()); e.Type()&fs.ModeSymlink != 0 && reason == "" && kind != deletedDir && kind != strayDir {
			if _, err := s.fs.Stat(s.pathInDataDir(e.Name())); err != nil { // The partition would begin again at offset 0.
				return nil, nil, fmt.Errorf("%w; mount the target of this link, or delete the link if its records are lost", err)
			}
		}
		if !isDirOrLinkToDir(s.fs, s.dir, e) || isIgnoredDir(e.Name()) {
			continue
		}
		topic, partition, kind, reason := parseDirName(e.Name())
		switch path := s.pathInDataDir(e.Name()); {
		case e.Name() == quarantine.FolderName:
			s.shelf.Load(s.now())
		case kind == deletedDir:
			// Its readers have ended with the last process. With a new delay, a node that restarts often would never get the room.
			s.scheduleDeletion(time.Time{}, s.dirAt(path).Purge)
		case reason != "":
			s.logger.Warn("directory ignored: its name is not <topic>-<partition>", slog.String("path", path), slog.String("reason", reason))
		case kind == strayDir && topic == rebuildTopic:
			rebuilds = append(rebuilds, rebuildFolder{s, path})
		case kind == strayDir && topic == metadataTopic:
			s.logger.Info("an old copy of the metadata log is kept; delete it only while all controllers are well", slog.String("path", path))
		case kind == strayDir:
			s.logger.Warn("directory of an unassigned partition found, delete it if you do not need its records", slog.String("path", path))
		case kind == futureDir:
			if err := s.addFuture(partitionKey{topic, partition}, path); err != nil {
				return nil, nil, err
			}
		case topic == metadataTopic && partition != 0:
			s.logger.Warn("directory ignored: the metadata log has only partition 0", slog.String("path", path))
		case topic == metadataTopic:
		default:
			found = append(found, partitionKey{topic, partition})
		}
	}
	return found, rebuilds, nil
}

// isIgnoredDir reports whether a directory belongs to the write-ahead log, to Kafka's tiered storage or to the file
// system.
func isIgnoredDir(name string) bool {
	_, _, _, noPartition := parseDirName(name) // The name of a topic may begin with a dot, too.
	return name == WALFolder || name == "remote-log-index-cache" || name == "lost+found" || strings.HasPrefix(name, ".") && noPartition != ""
}

// logLoadFailure is a log that Load could not open.
type logLoadFailure struct {
	id     kafkaid.ID        // The topic id; zero if unknown.
	points checkpointOffsets // Copied unchanged into later checkpoints.
	err    error
}

// loadPartition opens the log of one partition. If its files are corrupt beyond repair, only that
// partition stays offline. A later CreateLog call for the partition returns the load error.
func (s *Store) loadPartition(key partitionKey, cfg func(string, int32, kafkaid.ID) (Config, PartitionDirAction)) error {
	path := s.pathInDataDir(partitionDirName(key.topic, key.partition))
	// An unreadable directory, such as a copy that belongs to root, stops the start only if it is needed.
	failIfAssigned := func(err error) error {
		if _, keep := cfg(key.topic, key.partition, kafkaid.ID{}); keep != KeepLog && errors.Is(err, fs.ErrPermission) {
			s.logger.Warn("directory ignored: it is not readable, and its partition is not assigned to this broker", slog.String("path", path))
			return nil
		}
		return err
	}
	dir, err := recovery.List(s.fs, path)
	if err != nil {
		return failIfAssigned(err)
	}
	var id kafkaid.ID
	if recorded, _ := s.journal.Get(journal.Key{Log: key.journalID(), Kind: journal.TopicID}); !s.isAdopted {
		copy(id[:], recorded)
	}
	if idle := s.idleLog(key.journalID()); !idle.describes(dir) {
		hasSameBatches := idle != nil && len(dir.Bases) > 0 && idle.hasAll(dir, logfiles.LogSuffix)
		if id, err = s.readTopicID(path, id, hasSameBatches); err != nil {
			return failIfAssigned(err)
		}
	}
	c, keep := cfg(key.topic, key.partition, id)
	unsynced := s.MayHaveLostWrites() && s.points[key].mayBeUnsynced()
	if keep == KeepLog && id == (kafkaid.ID{}) && unsynced {
		// The records may belong to an earlier topic with this name. No sync has promised to keep them.
		s.logger.Warn("a power cut has hit a new partition before its first sync, it starts empty", slog.String("path", path))
		return s.dirAt(path).MoveDurablyTo(s.pathInDataDir(uniqueDirNameWithSuffix(key.topic, key.partition, straySuffix)))
	}
	if keep != KeepLog {
		return s.renameUnassignedPartitionDir(key, path)
	}
	if err := c.Validate(); err != nil {
		return fmt.Errorf("configuration of %s: %w", path, err)
	}
	if err := s.forgetOtherTopic(key, id); err != nil {
		return err
	}
	l := s.newLog(key.topic, key.partition, c)
	l.mu.topicID = id
	l.cleaning.Restore(s.points[key].cleaned)
	l.everCompacted.Store(s.cleaned.mayHave(key))
	l.initEmpty(s.now())
	points := s.points[key]
	points.start = max(points.start, s.recordedStart(key), sealer{l}.offset(journal.LocalStart))
	if err = loadLog(l, dir, s.clean, points); err == nil {
		err = l.loadTieredState()
	}
	if err != nil {
		err = fmt.Errorf("open %s: %w", path, toFormatTooNewError(err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if isCorruptionError(err) {
		s.failLogLocked(l, id, err)
		return nil
	}
	if err == nil {
		s.setLogLocked(key, l)
	}
	return err
}

// failLogLocked leaves a partition offline until the next start.
func (s *Store) failLogLocked(l *Log, id kafkaid.ID, err error) {
	key := partitionKey{l.topic, l.partition}
	l.closeIdleFiles()
	s.mu.failed[key] = &logLoadFailure{id, s.points[key], err}
	s.logger.Error("log cannot be opened, the partition is offline; correct the cause and restart", slog.String("path", l.Dir()), slog.Any("err", err), runbook.DiskFailed.Attr())
}

// isCorruptionError reports whether err means that a log's files are corrupt.
// It returns false for other errors, such as a failed disk operation.
func isCorruptionError(err error) bool {
	_, corrupt := errors.AsType[*CorruptSegmentError](err)
	_, batch := errors.AsType[*batch.CorruptError](err)
	return corrupt || batch
}

// readTopicID reads the topic id from the partition.metadata file in dir. The parameter "recorded" is the id in the
// journal, or zero. It replaces a file that is missing or corrupt. It replaces a file with another id only if the journal
// is known to describe the same batches. Without any id, readTopicID returns zero.
func (s *Store) readTopicID(dir string, recorded kafkaid.ID, hasSameBatches bool) (kafkaid.ID, error) {
	path := filepath.Join(dir, checkpoint.PartitionMetadata)
	id, err := checkpoint.ReadTopicID(s.fs, path)
	reason := errIfCheckpointCorrupt(err)
	none := kafkaid.ID{}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		reason = err
	case reason == nil && err != nil:
		return none, err
	case err == nil && hasSameBatches && recorded != none && id != recorded:
		reason = errors.New("another topic id was recorded for these batches")
	}
	if reason == nil {
		return id, nil
	}
	s.logger.Warn("topic id of a partition is missing or damaged", slog.String("path", path), slog.Any("reason", reason))
	if recorded == none {
		return none, nil // The caller looks for the topic by its name.
	}
	return recorded, s.dirAt(dir).ReplaceFile(checkpoint.PartitionMetadata, checkpoint.EncodeTopicID(recorded))
}

// renameUnassignedPartitionDir renames the directory of a partition that does not belong to this broker.
func (s *Store) renameUnassignedPartitionDir(key partitionKey, path string) error {
	to := s.pathInDataDir(uniqueDirNameWithSuffix(key.topic, key.partition, straySuffix))
	if err := s.dirAt(path).MoveTo(to); err != nil { // It may be a mount point. Nothing needs it, so the start goes on.
		s.logger.Warn("directory ignored: its partition is not assigned to this broker, and it cannot be renamed", slog.String("path", path), slog.Any("err", err))
		return nil
	}
	s.logger.Warn("directory renamed because it is not that of a partition on this broker", slog.String("from", path), slog.String("to", to))
	return s.fs.SyncDir(s.dir)
}

// OpenMetadataLog opens or creates the metadata log. As in Kafka, this log has no checkpoints,
// so it is scanned completely after an unclean shutdown.
func (s *Store) OpenMetadataLog(cfg Config) (*Log, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration of %s: %w", metadataTopic, err)
	}
	l := s.newLog(metadataTopic, 0, cfg)
	l.mu.topicID = kafkaid.ID{15: 1} // Kafka's fixed id of the metadata topic.
	l.initEmpty(s.now())
	switch dir, err := recovery.List(s.fs, l.Dir()); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, err
	default:
		if err := loadLog(l, dir, s.clean, checkpointOffsets{}); err != nil {
			return nil, fmt.Errorf("open %s: %w", l.Dir(), toFormatTooNewError(err))
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.metadata = l
	s.due.add(l)
	return l, nil
}

// forEachParallel runs the callback for every item, with at most n calls in parallel. It stops when
// a call fails.
func forEachParallel[T any](ctx context.Context, n int, items []T, do func(T) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(n, len(items)) {
		wg.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(items) {
					return
				}
				if err := do(items[i]); err != nil {
					stop(err)
				}
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// newProgressLogger returns a function that the caller calls after each completed step. That
// function periodically logs how many steps are done.
func (s *Store) newProgressLogger(what string, done *atomic.Int64, total int) func() {
	var mu sync.Mutex
	told := s.now()
	return func() {
		n := done.Add(1)
		mu.Lock()
		defer mu.Unlock()
		if now := s.now(); now.Sub(told) >= progressInterval {
			told = now
			s.logger.Info(what, slog.String("dir", s.dir), slog.Int64("done", n), slog.Int("total", total)) //nolint:sloglint // The callers' messages are literals.
		}
	}
}

package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/cleaner"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Options configures a Store. Dir is required. In every other field, the zero value selects the
// default.
type Options struct {
	Dir     string       // The data directory, one of Kafka's log.dirs. Created if it does not exist.
	FS      vfs.FS       // Default vfs.OS.
	Logger  *slog.Logger // Default: none.
	Metrics *Metrics     // Default: none.
	Rand    *rand.Rand   // For segment.jitter.ms and the salt of the write-ahead log, so each Open needs another seed. Default: a random one.

	// LoadThreads is the number of logs that are opened in parallel. Shutdown closes max(LoadThreads,
	// closeThreads) logs in parallel. Default 2. It corresponds to Kafka's
	// num.recovery.threads.per.data.dir.
	LoadThreads int
	// MaxFiles is the maximum number of idle files that stay open. Files in use are not limited, but see
	// Log.AreFilesScarce. Default 8192.
	MaxFiles int
	// Sibling is an open store of the same node, or nil. Both then share the limits of the sibling, and
	// logs can move between them. FS must be the same.
	Sibling *Store

	// HighWatermarkInterval is how often the high watermarks are checkpointed. Default 5 s. It
	// corresponds to Kafka's replica.high.watermark.checkpoint.interval.ms.
	//
	// PointsInterval is how often the recovery points and log start offsets are checkpointed. Default
	// 60 s. It corresponds to Kafka's log.flush.offset.checkpoint.interval.ms and
	// log.flush.start.offset.checkpoint.interval.ms.
	//
	// RetentionInterval is how often retention is applied. Default 5 min. It corresponds to Kafka's
	// log.retention.check.interval.ms.
	HighWatermarkInterval, PointsInterval, RetentionInterval time.Duration
	// FirstRetention is the delay between the first call of RunMaintenance and the first retention
	// check. It is limited to RetentionInterval. It corresponds to Kafka's log.initial.task.delay.ms,
	// but its default is 0 instead of 30 s.
	FirstRetention time.Duration
	// IdleAfter is how long a file may be unused before it is closed. Default 30 s.
	IdleAfter time.Duration
	// ProducerExpiryInterval is how often expired producers are removed; see Config.ProducerIDExpiry.
	// Default 10 min. It corresponds to Kafka's producer.id.expiration.check.interval.ms.
	ProducerExpiryInterval time.Duration
	// Quarantine limits the records that truncations quarantine.
	Quarantine quarantine.Limits
	// Sync says how appends become durable.
	Sync SyncOptions
	// Clock limits the time by which records, tombstones and producers expire. Default: the caller's time is right.
	Clock Clock
	// SkippedSince is for tests that move the clock forward. It returns how much time the test has
	// skipped since the given time. The store adds this duration to the age of a record with that
	// timestamp. The default function always returns 0.
	SkippedSince func(time.Time) time.Duration
	// Accept is called with the content of meta.properties before Open changes anything. If
	// Accept rejects the directory with an error, Open returns that error. Default: accept
	// every directory.
	Accept func(m MetaProperties, formatted bool) error
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.OS
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Rand == nil {
		o.Rand = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	if o.SkippedSince == nil {
		o.SkippedSince = func(time.Time) time.Duration { return 0 }
	}
	o.Sync = o.Sync.withDefaults()
	o.LoadThreads = orDefault(o.LoadThreads, 2)
	o.MaxFiles = orDefault(o.MaxFiles, 8192)
	o.HighWatermarkInterval = orDefault(o.HighWatermarkInterval, 5*time.Second)
	o.PointsInterval = orDefault(o.PointsInterval, time.Minute)
	o.RetentionInterval = orDefault(o.RetentionInterval, 5*time.Minute)
	o.IdleAfter = orDefault(o.IdleAfter, 30*time.Second)
	o.ProducerExpiryInterval = orDefault(o.ProducerExpiryInterval, 10*time.Minute)
	return o
}

// Store is one data directory: its logs, its checkpoints, and the lock that keeps other processes
// out.
//
// Call Open first. If MetaProperties reports an unformatted directory, call Format. On a
// controller, call OpenMetadataLog next. Finally call Load. After that, any goroutine may call the
// other methods, but calls of RunMaintenance and Close must not overlap.
type Store struct {
	opt     Options
	fs      vfs.FS
	dir     string
	logger  *slog.Logger
	metrics *Metrics
	pool    *logfiles.Pool
	lock    io.Closer
	shelf   *quarantine.Shelf
	journal *journal.Journal
	syncer  *syncer

	meta           MetaProperties
	formatted      bool
	ignoresCase    bool // See IgnoresCase.
	sameBoot       bool // The machine was not rebooted since the directory was last used.
	hasRunBefore   bool // Moldau, and not only Apache Kafka, has used the directory.
	hasLostJournal bool // The journal is missing or corrupt, although Moldau has used the directory last.
	isAdopted      bool // The journal says nothing about the files of the logs; see openJournal.

	mayHaveLostCommits bool // See MayHaveLostCommits.

	brokerEpoch int64 // Saved by the last clean shutdown; -1 if unknown.
	clean       bool
	loadBegun   bool // Load was called, and may have changed logs.

	logsToLoad atomic.Int64           // See RemainingLogsToLoad.
	failedLogs logList                // Only grows, so it also has logs that were deleted; see FailedLog.
	lastConfig atomic.Pointer[Config] // See shareConfig.

	// points has the per-partition data from the checkpoint files. Open fills it, and Load sets it to nil.
	points  map[partitionKey]checkpointOffsets
	futures []Future // Set by Load.

	vanished []partitionKey // See forgetVanishedLogs.

	mu struct {
		sync.Mutex // Never held during a system call.

		logs     map[partitionKey]*Log // Only setLogLocked changes it.
		sorted   []*Log                // The values of logs, apart from those in changed. Replaced, never modified.
		changed  []partitionKey        // The keys that setLogLocked has got since sorted was made.
		metadata *Log
		toDelete []pendingDeletion
		failed   map[partitionKey]*logLoadFailure
		loaded   bool // Load has succeeded.
		closed   bool

		sideFiles []logSideFiles // See upgrade.go.

		// topicByLowerKey has the topics of logs by their keys in lower case. It is nil unless ignoresCase is set.
		topicByLowerKey map[partitionKey]string
	}
	random struct {
		sync.Mutex
		*rand.Rand
	}
	upkeep   lastMaintenanceTimes
	due      logList        // See due.go.
	unsealed logList        // The logs that have segments without seals; see adoptSegments.
	dirs     dirSyncTracker // Tracks unsynced creations of partition directories; one sync covers many.

	cleaner        *cleaner.Cleaner
	cleaned        offsetCheckpointFile // The log cleaner's checkpoint; guarded by pointsFile.
	highWatermarks offsetCheckpointFile // The high watermark checkpoint; guarded by pointsFile.
	retentionRun   sync.Mutex           // Held by ApplyRetention.
	holdsRetention atomic.Bool          // See HoldRetention.
	// readers is the argument of WaitForReaders, or nil.
	readers atomic.Pointer[func(topic string, partition int32) (int64, time.Duration)]
	// pointsFile holds the checkpoint files for recovery points and log start offsets. Its mutex
	// serializes the writes, so that older offsets cannot overwrite newer ones. An outdated offset
	// may be too high, which could cause the loss of records after a crash.
	pointsFile struct {
		sync.Mutex
		recovery, starts offsetCheckpointFile
		scratch          checkpointScratch
		// watermarksOf has the logs from which the checkpoint of high watermarks was made; nil if that is not known.
		watermarksOf []*Log
	}
}

type partitionKey struct {
	topic     string
	partition int32
}

func (k partitionKey) compare(o partitionKey) int {
	if k.topic == o.topic {
		return cmp.Compare(k.partition, o.partition)
	}
	return strings.Compare(k.topic, o.topic)
}

func (l *Log) key() partitionKey { return partitionKey{l.topic, l.partition} }

// MetaProperties is the content of meta.properties.
type MetaProperties struct {
	ClusterID   string
	NodeID      int32
	DirectoryID kafkaid.ID // Zero if the file has none, as before Kafka 3.7.
	OfZooKeeper bool       // A broker with ZooKeeper wrote the file (version 0). Only a DirReader sets it.
}

// lockName is the file that is locked while the store is open.
const lockName = ".lock"

// Open opens and locks a data directory, and creates it if necessary. It reads meta.properties
// and the checkpoints, removes the clean shutdown file, and replays the write-ahead log. It opens no log.
//
// Errors are *DirLockedError, *DirNotWritableError and *FormatTooNewError.
func Open(o Options) (*Store, error) {
	o = o.withDefaults()
	s := &Store{opt: o, fs: o.FS, dir: o.Dir, logger: o.Logger, metrics: o.Metrics, brokerEpoch: -1}
	s.pool = logfiles.NewPool(o.FS, o.MaxFiles)
	if o.Sibling != nil {
		s.pool = o.Sibling.pool
	}
	s.random.Rand, s.syncer = o.Rand, newSyncer(s)
	s.cleaner = cleaner.New(cleanedStore{s}, o.Logger, o.Rand)
	s.mu.logs = make(map[partitionKey]*Log)
	s.mu.failed = make(map[partitionKey]*logLoadFailure)
	if err := makeDir(s.fs, s.dir); err != nil {
		return nil, &DirNotWritableError{s.dir, err}
	}
	s.syncer.fitToDisk()
	_, noLockFile := s.fs.Stat(s.pathInDataDir(lockName))
	lock, err := s.fs.Lock(filepath.Join(s.dir, lockName))
	switch {
	case errors.Is(err, vfs.ErrLocked):
		return nil, &DirLockedError{s.dir, err}
	case err != nil:
		return nil, &DirNotWritableError{s.dir, err}
	}
	s.lock = lock
	if s.ignoresCase, err = vfs.IgnoresCase(s.fs, s.pathInDataDir(lockName)); err != nil {
		return nil, errors.Join(explainFailedRead(err), lock.Close())
	}
	if s.ignoresCase {
		s.mu.topicByLowerKey = make(map[partitionKey]string)
	}
	if err := s.readDataDirMetadata(errors.Is(noLockFile, fs.ErrNotExist)); err != nil {
		return nil, errors.Join(explainFailedRead(err), lock.Close())
	}
	s.shelf = quarantine.NewShelf(quarantine.Options{
		Limits: o.Quarantine, DataDir: s.dir, FS: s.fs, Pool: s.pool, Logger: s.logger, OnChange: s.metrics.countQuarantine,
	})
	return s, nil
}

// makeDir durably creates a directory and its parents.
func makeDir(fsys vfs.FS, path string) error {
	switch _, err := fsys.Stat(path); {
	case err == nil:
		return nil
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	parent := filepath.Dir(path)
	if parent != path {
		if err := makeDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(path, vfs.DirMode); err != nil {
		return err
	}
	return fsys.SyncDir(parent)
}

// readDataDirMetadata reads the top-level files of the data directory, such as meta.properties and the
// checkpoints. hadNoLockFile says that no broker has run at this place, because even a power cut leaves that file.
func (s *Store) readDataDirMetadata(hadNoLockFile bool) error {
	m, err := checkpoint.ReadMetaProperties(s.fs, s.pathInDataDir(checkpoint.MetaProperties))
	switch {
	case err == nil:
		s.meta, s.formatted = MetaProperties{ClusterID: m.ClusterID, NodeID: m.NodeID, DirectoryID: m.Directory}, true
	case !errors.Is(err, fs.ErrNotExist):
		return toFormatTooNewError(err)
	}
	if s.opt.Accept != nil {
		if err := s.opt.Accept(s.meta, s.formatted); err != nil {
			return err
		}
	}
	if err := vfs.Restrict(s.fs, s.dir); err != nil {
		s.logger.Warn("other accounts can read the data directory; make this user its owner, or remove their access with chmod",
			slog.String("dir", s.dir), slog.Any("err", err))
	}
	if err := s.readBootID(); err != nil {
		return err
	}
	s.brokerEpoch, s.clean, err = checkpoint.ReadAndRemoveCleanShutdownFile(s.fs, s.dir)
	if err != nil {
		return toFormatTooNewError(err)
	}
	if !s.clean {
		// A killed process may have left unsynced entries in the data directory. Sync them now,
		// because the rest of the startup assumes that they are durable.
		if err := s.fs.SyncDir(s.dir); err != nil {
			return &DirNotWritableError{s.dir, err}
		}
	}
	s.points = make(map[partitionKey]checkpointOffsets)
	kafkaHasRun, hasLostStarts := false, false
	for _, c := range []struct {
		file  *offsetCheckpointFile
		name  string
		field func(*checkpointOffsets) *int64
	}{
		{&s.pointsFile.recovery, checkpoint.RecoveryPoints, func(p *checkpointOffsets) *int64 { return &p.flushed }},
		{&s.pointsFile.starts, checkpoint.LogStarts, func(p *checkpointOffsets) *int64 { return &p.start }},
		{&s.highWatermarks, checkpoint.HighWatermarks, func(p *checkpointOffsets) *int64 { return &p.hw }},
		{&s.cleaned, checkpoint.Cleaned, func(p *checkpointOffsets) *int64 { return &p.cleaned }},
	} {
		*c.file = offsetCheckpointFile{name: c.name}
		list, hasChecksum, err := checkpoint.ReadCheckedOffsets(s.fs, s.pathInDataDir(c.name))
		if reason := errIfCheckpointCorrupt(err); reason != nil {
			s.logger.Warn("damaged checkpoint ignored, its offsets are determined again", slog.String("path", s.pathInDataDir(c.name)), slog.Any("reason", reason))
			hasLostStarts = hasLostStarts || c.name == checkpoint.LogStarts
			c.file.mayBeStale = true
			continue
		}
		if err != nil {
			return err
		}
		if len(list) > 0 && !hasChecksum && c.file.needsChecksum() { // Apache Kafka drops the checksum.
			kafkaHasRun, c.file.mayBeStale = true, true
		}
		stored := make(map[partitionKey]int64, len(list))
		for _, o := range list {
			key := partitionKey{o.Topic, o.Partition}
			p := s.points[key]
			*c.field(&p) = max(o.Offset, 0)
			s.points[key], stored[key] = p, max(o.Offset, 0)
		}
		c.file.most = sortedCheckpointEntries(stored)
	}
	if err := s.openJournal(kafkaHasRun); err != nil {
		return err
	}
	s.hasRunBefore = s.hasRunBefore || !s.isAdopted
	s.clean = s.clean || hadNoLockFile && s.isCompleteCopy()
	if _, exists := s.Fact(cleanStop); exists {
		_ = s.DeleteFact(cleanStop) // After a failure, each later write of the journal tries again.
	}
	if hasLostStarts && s.isAdopted {
		s.logger.Error("the log start offsets are lost, so records that DeleteRecords has deleted may be served again; repeat those requests",
			slog.String("dir", s.dir), runbook.RecordsCorrupt.Attr())
	}
	err = s.recoverWAL(kafkaHasRun)
	if err == nil && s.clean && s.SyncMode() == SyncAlways { // Already now, so that a power cut during Load is known to be harmless.
		err = s.startWAL()
	}
	if err != nil {
		return errors.Join(err, s.syncer.closeWAL(), s.journal.Close())
	}
	return nil
}

// readBootID compares the id in the lock file with the current boot id. If they are equal, the machine has run without a reboot
// since the logs were last loaded, so even unsynced writes are intact. A system without a boot id never shows that.
func (s *Store) readBootID() error {
	was, err := vfs.ReadFile(s.fs, s.pathInDataDir(lockName)) // Apache Kafka leaves the file empty.
	if err := logerr.IfUnreadable(err); err != nil {
		return err
	}
	s.hasRunBefore = len(was) > 0
	s.sameBoot = s.hasRunBefore && string(was) == vfs.BootID(s.fs)
	return nil
}

// MayHaveLostWrites reports whether the last run may have ended in a power cut.
func (s *Store) MayHaveLostWrites() bool { return !s.clean && !s.sameBoot }

// saveBootID stores the boot id in the lock file. It must wait until all logs are recovered. Otherwise a
// kill during the start would make the next start take the traces of a power cut for corruption.
func (s *Store) saveBootID() {
	id, path := vfs.BootID(s.fs), s.pathInDataDir(lockName)
	if s.sameBoot || id == "" || s.journal.Sync() != nil { // The old seals may have more than a power cut has left.
		return
	}
	// A power cut may have left high watermarks above the ends of their logs.
	if !s.clean && len(s.highWatermarks.most) > 0 && s.writeHighWatermarks() != nil {
		return
	}
	f, err := s.fs.OpenFile(path, os.O_RDWR, vfs.FileMode)
	if err == nil {
		_, err = f.WriteAt([]byte(id), 0)
		err = errors.Join(err, f.Truncate(int64(len(id))), f.Close())
	}
	if err != nil {
		s.logger.Warn("boot id not written, the next start after a crash cannot rule out a power cut", slog.String("path", path), slog.Any("err", err))
	}
}

// errIfCheckpointCorrupt returns err if a checkpoint file is corrupt or has an unknown version. It
// returns nil for any other error. The caller can continue after these two errors, because the store
// can recompute the offsets.
func errIfCheckpointCorrupt(err error) error {
	_, corrupt := errors.AsType[*checkpoint.CorruptFileError](err)
	_, version := errors.AsType[*checkpoint.UnknownVersionError](err)
	if corrupt || version {
		return err
	}
	return nil
}

// toFormatTooNewError converts a *checkpoint.UnknownVersionError to a *FormatTooNewError.
func toFormatTooNewError(err error) error {
	if v, ok := errors.AsType[*checkpoint.UnknownVersionError](err); ok {
		return &FormatTooNewError{v.Path, v.Version, v.Max}
	}
	return err
}

func (s *Store) pathInDataDir(name string) string { return filepath.Join(s.dir, name) }

// dirAt returns the directory of a partition that has no open log.
func (s *Store) dirAt(path string) *logfiles.Dir { return logfiles.NewDir(s.pool, path) }

// Dir returns the data directory.
func (s *Store) Dir() string { return s.dir }

// MetaProperties returns the content of meta.properties, and false if the directory is not formatted.
func (s *Store) MetaProperties() (MetaProperties, bool) { return s.meta, s.formatted }

// WriteMetaProperties writes meta.properties. It overwrites an existing file.
func (s *Store) WriteMetaProperties(m MetaProperties) error {
	err := checkpoint.WriteMetaProperties(s.fs, s.pathInDataDir(checkpoint.MetaProperties), checkpoint.MetaPropertiesContent{
		Version: 1, ClusterID: m.ClusterID, NodeID: m.NodeID, Directory: m.DirectoryID,
	})
	if err != nil {
		return &DirNotWritableError{s.dir, err}
	}
	s.meta, s.formatted = m, true
	return nil
}

// WasCleanShutdown reports whether the last shutdown was clean. It also returns the broker epoch
// that was passed to Close, or -1 if unknown.
func (s *Store) WasCleanShutdown() (brokerEpoch int64, clean bool) { return s.brokerEpoch, s.clean }

// DiskUsage returns the size of the volume in bytes, and how many bytes may still be written.
func (s *Store) DiskUsage() (total, usable int64, err error) { return vfs.DiskUsage(s.fs, s.dir) }

// Log returns the log of a partition, if it exists.
func (s *Store) Log(topic string, partition int32) (*Log, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, ok := s.mu.logs[partitionKey{topic, partition}]
	return l, ok
}

// Has reports whether the store has a log of the partition, or one that Load could not open.
func (s *Store) Has(topic string, partition int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := partitionKey{topic, partition}
	return s.mu.logs[key] != nil || s.mu.failed[key] != nil
}

// LogCount returns the number of logs, without the metadata log.
func (s *Store) LogCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.logs)
}

// Logs returns all logs except the metadata log, ordered by topic and partition, so that a simulation repeats.
func (s *Store) Logs() []*Log { return slices.Clone(s.sortedLogs()) }

// FailedLog returns the error of a log that refuses writes until a restart, or nil. It waits for no disk.
func (s *Store) FailedLog() *LogFailedError {
	s.failedLogs.Lock()
	failed := s.failedLogs.logs
	s.failedLogs.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range failed {
		if s.mu.logs[l.key()] == l {
			return l.failed.Load()
		}
	}
	return nil
}

// sortedLogs is Logs for a caller that does not modify the result. It sorts only the logs that have changed.
func (s *Store) sortedLogs() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.changed) == 0 {
		return s.mu.sorted
	}
	slices.SortFunc(s.mu.changed, partitionKey.compare)
	old, next := s.mu.sorted, make([]*Log, 0, len(s.mu.logs))
	for _, key := range slices.Compact(s.mu.changed) {
		i, found := slices.BinarySearchFunc(old, key, func(l *Log, key partitionKey) int { return l.key().compare(key) })
		if next, old = append(next, old[:i]...), old[i:]; found {
			old = old[1:]
		}
		if l := s.mu.logs[key]; l != nil {
			next = append(next, l)
		}
	}
	s.mu.sorted, s.mu.changed = slices.Clip(append(next, old...)), nil
	return s.mu.sorted
}

// setLogLocked adds a log, or removes it if l is nil.
func (s *Store) setLogLocked(key partitionKey, l *Log) {
	s.mu.changed = append(s.mu.changed, key)
	if s.mu.logs[key] = l; l == nil {
		delete(s.mu.logs, key)
	} else if l.due.Load() { // A maintenance during the load of l has dropped its request.
		s.due.add(l)
	}
	switch {
	case !s.ignoresCase:
	case l == nil:
		delete(s.mu.topicByLowerKey, key.toLower())
	default:
		s.mu.topicByLowerKey[key.toLower()] = key.topic
	}
}

// CreateLog adds an empty log. The first append creates its directory, so an unused partition needs
// no disk space. If the log exists, the error is a *LogExistsError. If Load failed to open this
// partition's log, CreateLog returns the error of that failure. If its directory would be that of another
// log, the error is a *NameCollisionError.
func (s *Store) CreateLog(topic string, partition int32, id kafkaid.ID, cfg Config) (*Log, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("create %s: %w", partitionDirName(topic, partition), err)
	}
	if strings.ContainsAny(topic, `/\`) { // The controller refuses such a name, but metadata may come from a backup.
		return nil, fmt.Errorf("create %q: the name of a topic must not be a path", partitionDirName(topic, partition))
	}
	key := partitionKey{topic, partition}
	l := s.newLog(topic, partition, cfg)
	l.mu.topicID = id
	l.initEmpty(s.now())
	l.bucket.Configure(cfg.tiering(), 0)
	if _, isOpen := s.Log(topic, partition); !isOpen { // Load may have failed to open the log of an earlier topic.
		if err := s.forgetOtherTopic(key, id); err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return nil, &ClosedError{s.dir}
	}
	if _, taken := s.mu.logs[key]; taken {
		return nil, &LogExistsError{partitionDirName(topic, partition)}
	}
	if f, failed := s.mu.failed[key]; failed && (f.id == id || f.id == (kafkaid.ID{})) {
		return nil, f.err
	}
	if err := s.checkDirNameLocked(key); err != nil {
		return nil, err
	}
	delete(s.mu.failed, key)
	s.setLogLocked(key, l)
	return l, nil
}

// newLog returns a log that is not loaded yet.
func (s *Store) newLog(topic string, partition int32, cfg Config) *Log {
	l := &Log{store: s, topic: topic, partition: partition}
	l.home.Store(s)
	l.verifier.Init(verifiedLog{logAccess{l}})
	l.snapshots.Init(snapshotLog{logAccess{l}})
	l.dir = segment.NewDirAt(s.pool, firstPath{l})
	l.dir.KeepsNoSums, l.dir.History, l.writer.announcedEpoch = topic == metadataTopic, l, noEpoch
	shared := s.shareConfig(cfg)
	l.config.Store(shared)
	l.mu.producers = producer.New(shared.ProducerIDExpiry)
	l.writer.jitter = s.randomJitter(shared.SegmentJitter)
	return l
}

// firstPath is where a log's directory is until it moves. It uses only fields that never change.
type firstPath struct{ l *Log }

func (p firstPath) Path() string { return p.l.store.pathInDataDir(p.l.name()) }

// shareConfig fills in the defaults. Logs that get equal settings one after the other, as those of a topic do, share
// the result. Nobody may modify it.
func (s *Store) shareConfig(cfg Config) *Config {
	cfg = cfg.withDefaults()
	if last := s.lastConfig.Load(); last != nil && *last == cfg {
		return last
	}
	shared := new(cfg)
	s.lastConfig.Store(shared)
	return shared
}

// initEmpty initializes the log as empty, without creating any files.
func (l *Log) initEmpty(now time.Time) {
	first := segment.New(l.dir, 0, "", l.config.Load().IndexIntervalBytes, now)
	l.state.Store(&logState{segments: []*segment.Segment{first}, edits: &editCounts{views: new(atomic.Int32)}})
}

// DeleteLog closes a log and renames its directory immediately. The store deletes the directory after
// Config.FileDeleteDelay, so reads that are in progress can finish.
func (s *Store) DeleteLog(l *Log) error { return l.closeAndRename(deleteSuffix) }

// MarkLogAsStray closes a log and renames its directory to one that ends in -stray. Nothing is
// deleted.
func (s *Store) MarkLogAsStray(l *Log) error { return l.closeAndRename(straySuffix) }

// closeAndRename closes a log and gives its directory a name that ends in suffix.
func (l *Log) closeAndRename(suffix string) error {
	l.writer.Lock()
	defer l.writer.Unlock()
	s := l.Store() // Only now, because the log may have been moving.
	s.drop(l)
	if l.closed.Load() {
		return nil
	}
	if suffix == straySuffix && l.onDisk.Load() && l.syncMode() == SyncAlways {
		_ = l.syncInPlace(nil) // A log that cannot be synced must give its name up all the same.
	}
	l.closed.Store(true)
	if !l.onDisk.Load() {
		return s.forgetLog(l.key())
	}
	if err := l.voidEntries(); err != nil {
		return err
	}
	s.metrics.countRemovedBytes(l.Size())
	l.closeIdleFiles()
	to := s.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, suffix))
	if err := l.dir.MoveTo(to); err != nil {
		return l.wrapIOError("delete", err)
	}
	if suffix == deleteSuffix {
		s.scheduleDeletion(s.now().Add(l.config.Load().FileDeleteDelay), l.dir.Purge)
	}
	if err := errors.Join(s.fs.SyncDir(s.dir), s.forgetLog(l.key())); err != nil {
		return l.wrapIOError("delete", err)
	}
	return nil
}

// closeIdleFiles closes the log's idle files.
func (l *Log) closeIdleFiles() {
	for _, seg := range l.state.Load().segments {
		seg.Files().Close()
	}
}

// now returns the current time. The store reads the clock here and passes the time to its helper
// packages, which never read the clock themselves.
func (s *Store) now() time.Time { return time.Now() }

// randomJitter returns a random duration from 0 up to, but not including, the given limit.
func (s *Store) randomJitter(most time.Duration) time.Duration {
	if most <= 0 {
		return 0
	}
	s.random.Lock()
	defer s.random.Unlock()
	return time.Duration(s.random.Int64N(int64(most)))
}

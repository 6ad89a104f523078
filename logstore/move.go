package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/moldau-broker/moldau/logstore/internal/move"
)

// A Move takes a log to another store while the log is in use (KIP-113). Package move copies the files byte for
// byte into a directory that ends in -future. So all positions stay valid, and the Log stays the same
// value. The log is not compacted meanwhile, and Finish waits for the end of a repair.
//
// The old directory has all records until Finish renames it, and the new one has them from before that
// rename. A start therefore prefers a log to a future directory.
//
// Only one goroutine at a time may call the methods, except Progress.
type Move struct {
	log    *Log
	to     *Store
	copier *move.Copier

	hasJob bool
	begun  bool
	from   *logState // The log when the copy began.
}

// ErrNameTooLong means that the name of a future directory would be too long for a file system.
var ErrNameTooLong = errors.New("the topic's name is too long for a move between directories")

// CheckMovable returns ErrNameTooLong if a partition cannot have a future directory.
func CheckMovable(topic string, partition int32) error {
	if !strings.HasPrefix(uniqueDirNameWithSuffix(topic, partition, futureSuffix), partitionDirName(topic, partition)+".") {
		return ErrNameTooLong
	}
	return nil
}

// NewMove returns a move of l to the store "to", which shares the files of l's store (Options.Sibling). It
// touches no file. earlier is the future directory of an unfinished move to that store, or nil.
func NewMove(l *Log, to *Store, earlier *Future) *Move {
	path := to.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, futureSuffix))
	if earlier != nil {
		path = earlier.Path
	}
	return &Move{log: l, to: to, copier: move.NewCopier(logAccess{l}, to.fs, to.dirAt(path))}
}

// Progress returns the bytes of batches that are copied, and an estimate of the offsets that are not.
func (m *Move) Progress() (sizeBytes, offsetLag int64) {
	size, copied := m.log.Size(), m.copier.CopiedBytes()
	if copied >= size {
		return copied, 0
	}
	offsets := m.log.EndOffset() - m.log.LocalStartOffset()
	return copied, max(1, int64(float64(offsets)*float64(size-copied)/float64(size)))
}

// Copy copies at most maxBytes, and returns how many bytes it has copied. caughtUp is true if so little is
// left that the caller may call Finish. After an error the caller must call Cancel.
func (m *Move) Copy(maxBytes int64) (n int64, caughtUp bool, err error) {
	l := m.log
	m.hasJob = m.hasJob || l.jobs.begin(moveJob)
	l.writer.Lock() // An overwrite counts before it has changed the files.
	st := l.state.Load()
	l.writer.Unlock()
	switch {
	case l.closed.Load():
		return 0, false, &ClosedError{l.Dir()}
	case !m.hasJob, l.jobs.has(compactionJob): // The other job is about to end.
		return 0, false, nil
	case !m.begun || l.staleOr(m.from, nil) != nil:
		if err := m.begin(st); err != nil {
			return 0, false, err
		}
	}
	return m.copier.Copy(maxBytes)
}

// Reserve creates the future directory of a move that must wait for others, so that the next startup finds the move.
// The log is still compacted until the first Copy. After an error the caller must call Cancel.
func (m *Move) Reserve() error {
	if m.log.closed.Load() {
		return &ClosedError{m.log.Dir()}
	} else if m.begun {
		return nil
	}
	return m.begin(m.log.state.Load())
}

// begin makes the future directory an empty log.
func (m *Move) begin(from *logState) error {
	if err := m.log.CreateFiles(); err != nil { // A start takes a future directory without a log for a loss.
		return err
	}
	if err := m.to.makeLogDir(m.copier.Dir().Path()); err != nil {
		return err
	}
	if err := errors.Join(m.to.forgetLog(m.log.key()), m.Empty(), m.to.fs.SyncDir(m.to.dir)); err != nil {
		return err
	}
	m.begun, m.from = true, from
	return nil
}

// Empty deletes what is copied, but keeps the future directory, so that the next start continues the move.
// Call it before a clean shutdown: Apache Kafka would trust a segment whose indexes are not copied yet.
func (m *Move) Empty() error {
	m.begun = false
	return m.copier.Empty()
}

// Finish stops all changes of the log, copies the rest, and makes the copy the log. It returns false if the
// caller must go on with Copy. After an error, Log.Store tells where the log is, and the caller must call
// Cancel.
func (m *Move) Finish() (done bool, err error) {
	l := m.log
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return false, err
	}
	if !m.begun || !l.jobs.isAlone(moveJob) || l.staleOr(m.from, nil) != nil {
		return false, nil
	}
	if err := l.fenceLocked(); err != nil {
		return false, err
	}
	defer l.excludeSyncs()()
	l.writer.touched = true // The copies have other times.
	sealer{l}.record()      // It also writes the buffered sums.
	if err := m.copier.CopyRest(); err != nil {
		return false, err
	}
	if err := errors.Join(m.to.copyEntries(l.Store(), l.key()), m.to.adopt(l), m.copier.Check(m.copier.Dir().Path())); err != nil {
		m.to.drop(l)
		return false, err
	}
	err = m.switchDirs()
	return err == nil, err
}

// adopt adds l to the store and its checkpoints. Without the log start offset, a crash would bring deleted
// records back.
func (s *Store) adopt(l *Log) error {
	s.mu.Lock()
	err := s.checkDirNameLocked(l.key())
	if err == nil {
		s.setLogLocked(l.key(), l)
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if err := s.strayIfExists(l); err != nil {
		s.drop(l)
		return err
	}
	s.mu.Lock()
	delete(s.mu.failed, l.key())
	s.mu.Unlock()
	return errors.Join(s.writeOffsetCheckpoints(), s.writeHighWatermarks(), s.writeCleanerCheckpoint())
}

// drop removes l from the store's logs.
func (s *Store) drop(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key := (partitionKey{l.topic, l.partition}); s.mu.logs[key] == l {
		s.setLogLocked(key, nil)
	}
}

// switchDirs renames both directories. The old one goes first, so that no crash leaves two logs of which one
// could become stale. If a step fails, the log takes no more writes, because a start may find either state.
func (m *Move) switchDirs() error {
	l, from := m.log, m.log.Store()
	old := from.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, deleteSuffix))
	defer l.closeIdleFiles()     // Open files are still those of the old directory.
	future := m.copier.Release() // Cancel must keep the copy, because it may be the only one.
	left, err := l.dir.SwitchTo(future, old, m.to.pathInDataDir(l.name()))
	if !left {
		m.to.drop(l)
		return l.markFailed(fmt.Errorf("move to %s: %w", m.to.dir, err))
	}
	defer m.Stop()
	from.drop(l)
	if err := from.forgetLog(l.key()); err != nil { // The log is whole on the new disk, and a startup drops the entries of absent logs.
		from.logger.Warn("journal not synced; the next write tries again", slog.String("dir", from.dir), slog.Any("err", err))
	}
	l.setStore(m.to)
	m.to.due.add(l)
	l.sync.dirMade.Store(0)
	if err := cmp.Or(err, m.copier.Check(l.Dir())); err != nil {
		kept := from.pathInDataDir(uniqueDirNameWithSuffix(l.topic, l.partition, straySuffix))
		return l.markFailed(errors.Join(fmt.Errorf("%w; the old files are kept in %s", err, kept), from.dirAt(old).MoveDurablyTo(kept)))
	}
	from.scheduleDeletion(from.now().Add(l.config.Load().FileDeleteDelay), from.dirAt(old).Purge)
	l.store.logger.Info("log moved", slog.String("from", from.dir), slog.String("to", l.Dir()), slog.Int64("bytes", l.Size()))
	return nil
}

// Stop lets compaction and other moves of the log go on. It keeps the future directory.
func (m *Move) Stop() {
	if m.hasJob {
		m.log.jobs.end(moveJob)
	}
	m.hasJob, m.begun = false, false
}

// Cancel ends the move. It deletes the future directory, if there still is one.
func (m *Move) Cancel() error {
	m.Stop()
	if m.copier.Dir() == nil {
		return nil
	}
	return m.to.DeleteFuture(Future{PartitionDir: PartitionDir{m.log.topic, m.log.partition}, Path: m.copier.Dir().Path()})
}

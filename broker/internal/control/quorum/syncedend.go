package quorum

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum/kraft"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// syncedEndFile holds the offset up to which the metadata log was synced, and the epoch of the record before
// it. It tells corruption from a crash: a crash can remove only records after this offset. The file is beside the
// log's directory, so that it survives if that directory is deleted or replaced by an older copy.
//
// The file is synced after the log, and before the records count. One sync cannot serve both, because a power
// failure could then leave an offset that the log has never reached.
const syncedEndFile = ".moldau_metadata_end"

func syncedEndPath(logDir string) string { return filepath.Join(filepath.Dir(logDir), syncedEndFile) }

// encodeSyncedEnd returns the content of the file. The length is fixed, so that an overwrite needs no disk space.
func encodeSyncedEnd(at kraft.EpochEndOffset) []byte {
	digits := fmt.Appendf(nil, "%020d %010d", at.End, at.Epoch)
	return fmt.Appendf(digits, " %08x\n", crc32.ChecksumIEEE(digits))
}

// decodeSyncedEnd returns -1 for both numbers if the text is corrupt. Early builds of release 0.1.0 wrote no epoch.
func decodeSyncedEnd(text string) kraft.EpochEndOffset {
	at := kraft.EpochEndOffset{Epoch: -1, End: -1}
	digits, _, _ := strings.CutLast(text, " ")
	if text == fmt.Sprintf("%s %08x\n", digits, crc32.ChecksumIEEE([]byte(digits))) {
		_, _ = fmt.Sscanf(digits, "%d %d", &at.End, &at.Epoch) // What is missing stays -1.
	}
	return at
}

// readSyncedEnd returns the content of syncedEndFile. End is -1 if the file is missing or corrupt. Epoch is -1
// unless End is known to cover all records that the node has acknowledged. That is not so if Apache Kafka
// has run since.
func readSyncedEnd(fsys vfs.FS, logDir string) (kraft.EpochEndOffset, error) {
	text, err := vfs.ReadFile(fsys, syncedEndPath(logDir))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	at := decodeSyncedEnd(string(text))
	if !peekElectionState(fsys, logDir).StoresSyncedEnd {
		at.Epoch = -1
	}
	return at, err
}

// WriteSyncedEnd durably records that the metadata log in logDir is synced up to the offset end.
func WriteSyncedEnd(fsys vfs.FS, logDir string, end int64) error {
	return vfs.WriteFileAtomic(fsys, syncedEndPath(logDir), encodeSyncedEnd(kraft.EpochEndOffset{Epoch: -1, End: end}))
}

// KeepSignOfCorruption must come before a corrupt log is opened. That truncates the log at the corruption, and the node stores
// its loss only afterwards. If syncedEndFile cannot show the loss meanwhile, it gets an offset that the log does not reach.
func KeepSignOfCorruption(fsys vfs.FS, logDir string, log LogScan) error {
	if log.Corruption == "" {
		return nil
	}
	if had, err := readSyncedEnd(fsys, logDir); err != nil || had.Epoch >= 0 || had.End > log.End {
		return err
	}
	return WriteSyncedEnd(fsys, logDir, max(log.Highest, log.End)+1)
}

// syncedEnd keeps syncedEndFile in step with a log. Any goroutine may use it.
type syncedEnd struct {
	fs  vfs.FS
	log *logstore.Log

	mu struct {
		sync.Mutex // Held over the writes of the file, and over truncations of the log, to order them.

		at kraft.EpochEndOffset
	}
}

// syncLog syncs the log, and then stores its end.
func (s *syncedEnd) syncLog() error {
	if err := s.log.Flush(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	end := min(s.log.FlushedOffset(), s.log.EndOffset())
	at := kraft.EpochEndOffset{Epoch: s.log.EpochForOffset(end - 1), End: end}
	if end < s.mu.at.End || end == s.mu.at.End && at.Epoch <= s.mu.at.Epoch {
		return nil
	}
	return s.storeLocked(at)
}

// truncateTo calls truncate, after which the log must end at "to". In the other order, a crash in between would look
// like a loss of synced records.
func (s *syncedEnd) truncateTo(to kraft.EpochEndOffset, truncate func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if to.End < s.mu.at.End {
		if err := s.storeLocked(to); err != nil {
			return err
		}
	}
	return truncate()
}

// emptyLog lets the log begin again after a snapshot that is on disk. A crash in between looks like a loss of
// records, so the caller has stored the loss, or has called truncateTo.
func (s *syncedEnd) emptyLog(after kraft.SnapshotID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.log.TruncateFully(after.End); err != nil {
		return err
	}
	// The offset stays above 0, so that the node remembers after a restart that its cluster is not new.
	return s.storeLocked(kraft.EpochEndOffset{Epoch: after.Epoch, End: max(after.End, 1)})
}

func (s *syncedEnd) store(at kraft.EpochEndOffset) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.storeLocked(at)
}

// rewriteIfCorrupt reports whether the file had another content than was written.
func (s *syncedEnd) rewriteIfCorrupt() (corrupt bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if text, _ := vfs.ReadFile(s.fs, syncedEndPath(s.log.Dir())); decodeSyncedEnd(string(text)) == s.mu.at {
		return false, nil
	}
	return true, vfs.WriteFileAtomic(s.fs, syncedEndPath(s.log.Dir()), encodeSyncedEnd(s.mu.at))
}

// storeLocked overwrites the file in place, which takes one sync. A disk writes so few bytes at once.
func (s *syncedEnd) storeLocked(at kraft.EpochEndOffset) error {
	path, text, unusable := syncedEndPath(s.log.Dir()), encodeSyncedEnd(at), s.mu.at.End < 0
	f, err := s.fs.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		if _, err = f.WriteAt(text, 0); err == nil {
			err = f.Sync()
		}
		err = errors.Join(err, f.Close())
	}
	if unusable || errors.Is(err, fs.ErrNotExist) { // A corrupt file may be too long.
		err = vfs.WriteFileAtomic(s.fs, path, text)
	}
	if err == nil { // Otherwise a retry would take the offset for stored.
		s.mu.at = at
	}
	return err
}

package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FileName is the journal's name in a data directory. The file is not hidden, so that "cp -r old/* new" copies it.
const FileName = "moldau-journal"

const (
	// minReserveBytes is the least space that is reserved behind the records. It holds some hundred batches.
	minReserveBytes = 16 << 10
	// minRewriteBytes keeps a small journal from being rewritten often.
	minRewriteBytes = 256 << 10
)

// Journal is the journal of one data directory. Any goroutine may call its methods. Reads never wait for the disk, and
// Write waits for a sync only if the file is missing or an earlier failure has left it unusable.
type Journal struct {
	fs   vfs.FS
	path string

	// syncTurn orders syncs and rewrites, and is taken before writeTurn.
	syncTurn turn
	synced   int64 // The value of written that is durable.
	marks    int   // The number of sync marks written.
	hasWAL   bool  // See HasWAL.

	// writeTurn orders writes. Its holder may read mu.entries without mu. It is never held during a sync.
	writeTurn turn
	file      vfs.File // Replaced only with both turns. Nil until the first rewrite if Open found no valid file.
	end, size int64    // The end of the records, and that of the reserved space.
	rewriteAt int64    // The value of end from which Sync rewrites the file.
	written   int64    // The number of batches applied.
	isStale   bool     // The file may lack applied batches, so it takes no more records.
	meanwhile *Batch   // The changes since the snapshot of a running rewrite; otherwise nil.
	closed    bool

	mu struct {
		sync.RWMutex

		entries table
	}
}

// turn is a lock that is held during I/O. It is a channel, so that testing/synctest sees who waits for a slow disk.
type turn chan struct{}

func (t turn) take()    { t <- struct{}{} }
func (t turn) release() { <-t }

// Open reads the journal of a data directory. It needs no free space: a missing or corrupt file is replaced by the
// first Write or Sync. mayHaveLostWrites says that the last process may have ended in a power failure.
//
// The error is a *VersionError or an error of the file system.
func Open(fsys vfs.FS, dir string, mayHaveLostWrites bool) (*Journal, Condition, error) {
	j := &Journal{fs: fsys, path: filepath.Join(dir, FileName), syncTurn: make(turn, 1), writeTurn: make(turn, 1)}
	j.mu.entries, j.isStale, j.written = table{}, true, 1 // Unless the file is valid, the first Sync replaces it.
	data, err := vfs.ReadFile(fsys, j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return j, Missing, nil
	}
	if err != nil {
		return nil, Corrupt, err
	}
	entries, end, condition, err := decodeFile(data, mayHaveLostWrites)
	if err != nil {
		return nil, Corrupt, err
	}
	if condition == Corrupt {
		return j, Corrupt, nil
	}
	if j.file, err = fsys.OpenFile(j.path, os.O_RDWR, vfs.FileMode); err != nil {
		return nil, condition, err
	}
	j.mu.entries, j.end, j.size = entries, int64(end), int64(len(data))
	j.rewriteAt, j.hasWAL = rewriteThreshold(entries.estimateBytes()), versionOf(data) == versionWithWAL
	if condition == TornEnd { // Otherwise a record behind the torn one could become valid again.
		_, err = j.file.WriteAt(make([]byte, j.size-j.end), j.end)
	}
	// The caller acts on what it reads, and a killed process may have left records that are not synced.
	if j.isStale = err != nil || j.file.Sync() != nil; !j.isStale {
		j.synced = j.written
	}
	return j, condition, nil
}

func rewriteThreshold(snapshotBytes int) int64 { return max(minRewriteBytes, 2*int64(snapshotBytes)) }

func reserveBytes(end int64) int64 { return max(minReserveBytes, end/4) }

// Get returns the value of an entry. The caller must not modify it.
func (j *Journal) Get(key Key) (value []byte, ok bool) {
	j.mu.RLock()
	defer j.mu.RUnlock()
	rows := j.mu.entries[key.Log]
	if i, found := slices.BinarySearchFunc(rows, key, row.compare); found {
		return rows[i].value, true
	}
	return nil, false
}

// All returns a log's entries of one kind, in the order of their offsets.
func (j *Journal) All(log LogID, kind Kind) []Entry {
	j.mu.RLock()
	defer j.mu.RUnlock()
	rows := j.mu.entries[log]
	from := sort.Search(len(rows), func(i int) bool { return rows[i].kind >= kind })
	to := sort.Search(len(rows), func(i int) bool { return rows[i].kind > kind })
	return entriesOf(log, rows[from:to])
}

// Entries returns all entries of a log, ordered by kind and offset.
func (j *Journal) Entries(log LogID) []Entry {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return entriesOf(log, j.mu.entries[log])
}

// Logs returns the logs that have entries, ordered by topic and partition. The directory itself is left out.
func (j *Journal) Logs() []LogID {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return slices.DeleteFunc(j.mu.entries.logs(), func(id LogID) bool { return id == LogID{} })
}

// Write applies a batch. The batch then survives the end of the process, and after Sync also a power failure.
// After an error the batch is not applied, but the next Open may find it.
func (j *Journal) Write(b *Batch) error {
	if b.IsEmpty() {
		return nil
	}
	j.writeTurn.take()
	defer j.writeTurn.release()
	for j.isStale && !j.closed {
		j.written++ // Makes Sync rewrite the file.
		j.writeTurn.release()
		err := j.Sync()
		j.writeTurn.take()
		if err != nil {
			return err
		}
	}
	if err := j.appendRecord(b); err != nil {
		return fmt.Errorf("write the journal: %w", err)
	}
	j.apply(b)
	return nil
}

// Apply is Write for changes that have already happened, such as the deletion of a log. If the file cannot be written,
// the batch is applied all the same, and the next Write or Sync fails unless it can store the batch.
func (j *Journal) Apply(b *Batch) {
	if b.IsEmpty() {
		return
	}
	j.writeTurn.take()
	defer j.writeTurn.release()
	j.isStale = j.isStale || j.appendRecord(b) != nil
	j.apply(b)
}

// Commit is Write followed by Sync. If only the sync fails, the batch stays applied.
func (j *Journal) Commit(b *Batch) error {
	if err := j.Write(b); err != nil {
		return err
	}
	return j.Sync()
}

// apply changes the entries. The caller has writeTurn.
func (j *Journal) apply(b *Batch) {
	j.written++
	if j.meanwhile != nil {
		j.meanwhile.changes = append(j.meanwhile.changes, b.changes...)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.mu.entries.apply(b)
}

// appendRecord writes a batch to the file. The caller has writeTurn.
func (j *Journal) appendRecord(b *Batch) error {
	if j.closed {
		return fs.ErrClosed
	}
	record := encodeRecord(j.end, b.encode())
	if _, err := j.file.WriteAt(record, j.end); err != nil {
		return err
	}
	j.end += int64(len(record))
	j.size = reserve(j.file, j.end, max(j.size, j.end))
	return nil
}

// reserve renews the reserved space once half of it is used, and returns the size of the file. It writes zeros, because
// not every system can preallocate. A failure is no error: the rest of the reserve is there for that case.
func reserve(f vfs.File, end, size int64) int64 {
	if size-end >= reserveBytes(end)/2 {
		return size
	}
	n, _ := f.WriteAt(make([]byte, end+reserveBytes(end)-size), size)
	return size + int64(n)
}

// Sync makes all applied batches durable. It does nothing if they are. After a failure, the next call writes a new
// file, because the kernel may have dropped the unsynced data.
func (j *Journal) Sync() error { return j.syncWritten(true) }

// SyncQuickly is Sync for a caller that a producer waits for. It leaves the replacement of a file that has grown to the next Sync.
func (j *Journal) SyncQuickly() error { return j.syncWritten(false) }

func (j *Journal) syncWritten(mayShrink bool) error {
	j.writeTurn.take()
	wanted, mustShrink := j.written, mayShrink && j.file != nil && !j.closed && j.end >= j.rewriteAt
	j.writeTurn.release()
	j.syncTurn.take()
	defer j.syncTurn.release()
	if j.synced >= wanted && !mustShrink {
		return nil
	}
	if err := j.sync(mayShrink); err != nil {
		return fmt.Errorf("sync the journal: %w", err)
	}
	return nil
}

// HasWAL reports whether the data directory must have a write-ahead log. The version of the file says so, and not an entry.
func (j *Journal) HasWAL() bool {
	j.syncTurn.take()
	defer j.syncTurn.release()
	return j.hasWAL
}

// SetHasWAL durably sets the result of HasWAL. A change replaces the file.
func (j *Journal) SetHasWAL(has bool) error {
	j.syncTurn.take()
	defer j.syncTurn.release()
	j.writeTurn.take()
	written, closed := j.written, j.closed
	j.writeTurn.release()
	if j.hasWAL == has {
		return nil
	} else if closed {
		return fs.ErrClosed
	}
	j.hasWAL = has
	_, err := j.rewrite()
	if err == nil {
		err = j.finishSync(written, j.fs.SyncDir(filepath.Dir(j.path)))
	}
	if err != nil {
		j.hasWAL = !has
		return fmt.Errorf("change the version of the journal: %w", err)
	}
	return nil
}

// SyncForShutdown is Sync, and also makes the last sync mark durable. The next Open then reports the loss of any record
// as corruption, whatever happens to the machine meanwhile.
func (j *Journal) SyncForShutdown() error {
	if err := j.Sync(); err != nil {
		return err
	}
	j.syncTurn.take()
	defer j.syncTurn.release()
	if j.marks == 0 {
		return nil
	}
	return j.finishSync(j.synced, j.file.Sync())
}

// sync is Sync for a caller that has syncTurn.
func (j *Journal) sync(mayShrink bool) error {
	j.writeTurn.take()
	written, end, isStale, hasGrown, closed := j.written, j.end, j.isStale, mayShrink && j.end >= j.rewriteAt, j.closed
	j.writeTurn.release()
	if closed {
		return fs.ErrClosed
	}
	var err error
	if isStale || hasGrown {
		var replaced bool
		if replaced, err = j.rewrite(); replaced {
			return j.finishSync(written, j.fs.SyncDir(filepath.Dir(j.path)))
		}
	}
	if isStale {
		return err
	}
	if err = j.file.Sync(); err == nil {
		// The mark becomes durable with the next sync. A mark that is missing or too low is harmless.
		if _, err := j.file.WriteAt(encodeMark(end), int64(marksAt+j.marks%2*markBytes)); err == nil {
			j.marks++
		}
	}
	return j.finishSync(written, err)
}

func (j *Journal) finishSync(written int64, err error) error {
	if err == nil {
		j.synced = written
		return nil
	}
	j.writeTurn.take()
	defer j.writeTurn.release()
	j.isStale = true
	return err
}

// rewrite replaces the file with a synced snapshot of the entries. Writes go on meanwhile. The caller has syncTurn, and
// syncs the directory afterwards.
func (j *Journal) rewrite() (replaced bool, err error) {
	j.writeTurn.take()
	snapshot := j.mu.entries.encode()
	j.meanwhile = new(Batch)
	j.writeTurn.release()

	v := uint32(version)
	if j.hasWAL {
		v = versionWithWAL
	}
	data, tmp := encodeFile(snapshot, v), j.path+".tmp"
	end, size := int64(len(data)), int64(0)
	f, err := j.fs.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_RDWR, vfs.FileMode)
	if err == nil {
		if _, err = f.WriteAt(data, 0); err == nil {
			size = reserve(f, end, end)
			err = f.Sync()
		}
	}

	j.writeTurn.take()
	defer j.writeTurn.release()
	if err == nil && !j.meanwhile.IsEmpty() {
		record := encodeRecord(end, j.meanwhile.encode())
		_, err = f.WriteAt(record, end)
		end += int64(len(record))
	}
	j.meanwhile = nil
	if err == nil {
		err = j.fs.Rename(tmp, j.path)
	}
	if err == nil {
		if renamed, err := j.fs.OpenFile(j.path, os.O_RDWR, vfs.FileMode); err == nil { // Errors then have the right name.
			_, f = f.Close(), renamed
		}
		j.file, f = f, j.file
		j.end, j.size, j.rewriteAt, j.isStale = end, max(size, end), rewriteThreshold(len(data)), false
	} else {
		j.rewriteAt = j.end + minRewriteBytes // A full disk must not cost each sync an attempt.
		_ = j.fs.Remove(tmp)                  // If this fails, the next rewrite overwrites the file.
	}
	if f != nil {
		_ = f.Close() // Nothing needs this file any more.
	}
	return err == nil, err
}

// Close closes the file without syncing it. The entries can still be read.
func (j *Journal) Close() error {
	j.syncTurn.take()
	defer j.syncTurn.release()
	j.writeTurn.take()
	defer j.writeTurn.release()
	wasOpen := !j.closed && j.file != nil
	if j.closed = true; !wasOpen {
		return nil
	}
	return j.file.Close()
}

// Read returns the entries of a directory that is not open, for a caller that only reads them. It changes nothing.
func Read(fsys vfs.FS, dir string) (*Journal, Condition, error) {
	j := &Journal{syncTurn: make(turn, 1), writeTurn: make(turn, 1)}
	data, err := vfs.ReadFile(fsys, filepath.Join(dir, FileName))
	if errors.Is(err, fs.ErrNotExist) {
		return j, Missing, nil
	}
	if err != nil {
		return j, Corrupt, err
	}
	entries, _, condition, err := decodeFile(data, true)
	if err == nil && condition != Corrupt {
		j.mu.entries, j.hasWAL = entries, versionOf(data) == versionWithWAL
	}
	return j, condition, err
}

// Peek reports whether the journal of a directory that is not open has an entry. It changes nothing.
func Peek(fsys vfs.FS, dir string, key Key) (exists bool, _ Condition, _ error) {
	j, condition, err := Read(fsys, dir)
	_, exists = j.Get(key)
	return exists, condition, err
}

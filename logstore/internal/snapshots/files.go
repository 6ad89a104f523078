// Package snapshots keeps the producer snapshots of a log, and derives from the batches what a snapshot or an index has lost.
// Package logstore/producer has the state itself and its format.
//
// Files owns the snapshot files, and rebuilds the producer state at any offset. A Replay also builds the indexes again.
package snapshots

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Log is what Files needs of its log.
type Log interface {
	SegmentDir() *segment.Dir
	Verifier() *verify.Verifier
	Logger() *slog.Logger
	ProducerIDExpiry() time.Duration
	// NoteNameChange says that the directory needs a sync.
	NoteNameChange()
}

// Files is the producer snapshots of one log. After Init, any goroutine may call Read, Sync and LostBelow. The caller of any other method
// holds the log's lock, or is loading the log.
type Files struct {
	log     Log
	offsets []int64 // Ascending.

	lostBelow atomic.Int64

	syncing sync.Mutex // Held during Sync, so that concurrent callers wait until the snapshots are synced.
	mu      struct {
		sync.Mutex // No other lock is taken under it.

		unsynced []int64
	}
}

// Init prepares a zero Files.
func (f *Files) Init(log Log) { f.log = log }

// Load takes the ascending offsets of the snapshots that a startup has found.
func (f *Files) Load(offsets []int64) { f.offsets = offsets }

// Has reports whether there is a snapshot at an offset.
func (f *Files) Has(offset int64) bool { return slices.Contains(f.offsets, offset) }

// LostBelow returns the highest offset at which a Rebuild has begun without a snapshot, or 0. The result of that Rebuild, and all
// snapshots that are derived from it, lack the producers of the earlier records.
func (f *Files) LostBelow() int64 { return f.lostBelow.Load() }

// SetLostBelow replaces the result of LostBelow.
func (f *Files) SetLostBelow(offset int64) { f.lostBelow.Store(offset) }

// Offsets returns the offsets of all snapshots, ascending. They are valid until the next change.
func (f *Files) Offsets() []int64 { return f.offsets }

// Newest returns the highest offset of a snapshot, or -1.
func (f *Files) Newest() int64 {
	if len(f.offsets) == 0 {
		return -1
	}
	return f.offsets[len(f.offsets)-1]
}

func fileName(offset int64) string { return logfiles.FileName(offset, logfiles.SnapshotSuffix) }

// Read returns the content of a snapshot. See also IsLost.
func (f *Files) Read(offset int64) ([]producer.SnapshotEntry, error) {
	bytes, err := f.log.SegmentDir().ReadFile(fileName(offset))
	if err != nil {
		return nil, cmp.Or(logerr.IfUnreadable(err), err)
	}
	return producer.DecodeSnapshot(bytes)
}

// IsLost reports whether an error of Read means that the file is missing or corrupt.
func IsLost(err error) bool {
	_, corrupt := errors.AsType[*producer.CorruptSnapshotError](err)
	return corrupt || errors.Is(err, fs.ErrNotExist)
}

// Add writes or overwrites a snapshot, and queues its sync.
func (f *Files) Add(offset int64, bytes []byte) error {
	if err := f.write(offset, bytes); err != nil {
		return err
	}
	f.insert(offset)
	f.log.NoteNameChange()
	f.QueueSync(offset)
	return nil
}

// AddDurably is Add for a snapshot that no batches could rebuild. After a crash, the file is whole or unchanged.
func (f *Files) AddDurably(offset int64, bytes []byte) error {
	if err := f.log.SegmentDir().ReplaceFile(fileName(offset), bytes); err != nil {
		return err
	}
	f.insert(offset)
	return nil
}

func (f *Files) insert(offset int64) {
	if i, exists := slices.BinarySearch(f.offsets, offset); !exists {
		f.offsets = slices.Insert(f.offsets, i, offset)
	}
}

func (f *Files) write(offset int64, bytes []byte) (err error) {
	dir, name := f.log.SegmentDir(), fileName(offset)
	file, err := dir.Open(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, file.Close()); err != nil {
			_ = dir.Delete(name) // Do not leave an incomplete snapshot for the next startup.
		}
	}()
	_, err = file.WriteAt(bytes, 0)
	return err
}

// QueueSync makes the next Sync cover a snapshot.
func (f *Files) QueueSync(offset int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.unsynced = append(f.mu.unsynced, offset)
}

// Sync syncs the snapshots written so far, but not their directory.
func (f *Files) Sync() error {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	for _, offset := range f.takeUnsynced() {
		if err := f.log.SegmentDir().SyncFile(fileName(offset)); err != nil {
			return err
		}
	}
	return nil
}

// MarkSynced is for a shutdown that has made all files of the log durable in another way.
func (f *Files) MarkSynced() { f.takeUnsynced() }

func (f *Files) takeUnsynced() (offsets []int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	offsets, f.mu.unsynced = f.mu.unsynced, nil
	return offsets
}

// Delete removes the snapshots for whose offsets doomed returns true.
func (f *Files) Delete(doomed func(offset int64) bool) error {
	var errs []error
	f.offsets = slices.DeleteFunc(f.offsets, func(offset int64) bool {
		if !doomed(offset) {
			return false
		}
		if err := f.log.SegmentDir().Delete(fileName(offset)); err != nil {
			errs = append(errs, err)
			return false
		}
		f.log.NoteNameChange()
		return true
	})
	return errors.Join(errs...)
}

// Prune deletes unneeded snapshots. It keeps the snapshot at each segment's base offset, and the newest snapshot if it is
// above the last segment's base offset.
func (f *Files) Prune(list segment.List) error {
	newest, top := f.Newest(), list.Active().BaseOffset()
	return f.Delete(func(offset int64) bool {
		return list.Segments[list.IndexOf(offset)].BaseOffset() != offset && (offset != newest || offset <= top)
	})
}

package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// FolderName is the folder of the write-ahead log in a data directory. Apache Kafka refuses to start on a directory that has a
// folder with such a name. That is intended, because Apache Kafka would not find the records that only the write-ahead log has.
const FolderName = "moldau-wal"

// KeptPrefix begins the names of the files that Quarantine keeps in the data directory.
const KeptPrefix = "damaged-wal-"

var fileNames = [2]string{"0", "1"}

// maxGrowthBytes limits the zeros for which one commit waits.
const maxGrowthBytes = 256 << 10

var zeros = sync.OnceValue(func() []byte { return vfs.AlignedBytes(maxGrowthBytes) })

// ErrFull means that the disk had no room for a frame. The Writer stays usable. A replay may still find that frame.
var ErrFull = errors.New("the disk has no room for the write-ahead log")

// Writer appends to a write-ahead log. One goroutine at a time may use it.
//
// After any error other than ErrFull, all methods return that error. A failed sync must not be tried again, because the kernel
// may have dropped the frame and would report success.
type Writer struct {
	files  [2]vfs.File
	ends   [2]int64 // How far each file has been written, with frames or zeros.
	salt   uint64
	failed error

	generation uint32 // The active file is files[generation%2].
	position   int64  // Of the next frame in the active file.
	next       uint64 // The number of the next frame.
	first      uint64 // The number of the first frame in the active file.
	oldest     uint64 // The number of the first frame that a replay needs.
	newest     int    // The index of the file with the newest frame.
	hasOldFile bool   // See HasOldFile.
}

// Create durably makes an empty write-ahead log in a data directory. It replaces any earlier one. salt must be random.
func Create(fsys vfs.FS, dataDir string, salt uint64) (_ *Writer, err error) {
	w, folder := newWriter(salt), filepath.Join(dataDir, FolderName)
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("create the write-ahead log: %w", err), w.Close(), Delete(fsys, dataDir))
		}
	}()
	if err := Delete(fsys, dataDir); err != nil {
		return nil, err
	}
	if err := fsys.MkdirAll(folder, vfs.DirMode); err != nil {
		return nil, err
	}
	for i, name := range fileNames {
		if w.files[i], err = fsys.OpenFile(filepath.Join(folder, name), os.O_RDWR|os.O_CREATE, vfs.FileMode); err != nil {
			return nil, err
		}
		if err := w.writeFileHeader(i); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(fsys.SyncDir(folder), fsys.SyncDir(dataDir)); err != nil {
		return nil, err
	}
	return w, nil
}

func newWriter(salt uint64) *Writer {
	return &Writer{salt: salt, position: blockBytes, next: 1, first: 1, oldest: 1}
}

func (w *Writer) writeFileHeader(i int) error {
	if _, err := w.files[i].WriteAt(encodeFileHeader(w.salt), 0); err != nil {
		return err
	}
	vfs.WriteUncached(w.files[i]) // Only a startup reads the frames, so the page cache would only cost time and memory.
	return w.files[i].Sync()
}

// Append writes a frame, which may be empty, and syncs it.
func (w *Writer) Append(f *Frame) error { return w.write(f, w.oldest) }

// Fence durably voids all entries of the given logs.
func (w *Writer) Fence(logs []LogID) error {
	var f Frame
	for _, log := range logs {
		f.addLogID(kindFence, log)
	}
	return w.writeTwice(&f, w.oldest)
}

// SyncMark returns the mark of the newest frame. It is valid only if no call has failed.
func (w *Writer) SyncMark() SyncMark { return SyncMark{w.salt, w.next - 1} }

// SizeBytes returns how much of the active file is used.
func (w *Writer) SizeBytes() int64 { return w.position }

// HasOldFile reports whether a replay still needs the file that was active before the last Switch.
func (w *Writer) HasOldFile() bool { return w.hasOldFile }

// Switch makes the next frames go to the other file. HasOldFile must be false.
func (w *Writer) Switch() {
	if w.HasOldFile() {
		panic("BUG: the write-ahead log would overwrite a file that is not released")
	}
	w.generation, w.position, w.first = w.generation+1, blockBytes, w.next
	w.hasOldFile = true
}

// Release durably voids the entries of the file that was active before the last Switch.
func (w *Writer) Release() error {
	if !w.HasOldFile() {
		return w.failed
	}
	err := w.writeTwice(new(Frame), w.first)
	if err == nil {
		w.oldest, w.hasOldFile = w.first, false
	}
	return err
}

// writeTwice is for a frame that voids entries. If a corruption took its only copy, a replay would bring removed records back.
func (w *Writer) writeTwice(f *Frame, oldest uint64) error {
	if err := w.write(f, oldest); err != nil {
		return err
	}
	return w.write(f, oldest)
}

func (w *Writer) write(f *Frame, oldest uint64) error {
	if w.failed != nil {
		return w.failed
	}
	file := w.files[w.generation%2]
	blocks := f.encode(frameHeader{salt: w.salt, number: w.next, oldest: oldest, generation: w.generation}, w.position)
	_, err := file.WriteAt(blocks, w.position)
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	w.position, w.next, w.newest = w.position+int64(len(blocks)), w.next+1, int(w.generation%2)
	if err == nil {
		err = w.growAhead(int64(len(blocks)))
	}
	if err == nil {
		err = vfs.SyncData(file)
	}
	return w.failIf(err)
}

// growAhead writes zeros behind a small frame that has made the active file grow. The sync of a file that grows also writes
// the file system's metadata, and takes about three times as long. The next frames are spared that.
func (w *Writer) growAhead(frameBytes int64) error {
	const (
		share     = 8 // A file grows by an eighth, so that a small one stays small.
		minFrames = 4 // The zeros must make room for so many such frames.
	)
	i := w.generation % 2
	if w.position <= w.ends[i] {
		return nil
	}
	w.ends[i] = w.position
	room := min(w.position/share/blockBytes*blockBytes, maxGrowthBytes)
	if room < minFrames*frameBytes {
		return nil
	}
	n, err := w.files[i].WriteAt(zeros()[:room], w.position)
	if w.ends[i] += int64(n); vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// Clear durably voids all entries, and gives their disk space back. It needs no free space.
func (w *Writer) Clear() error {
	// The older file goes first. Without the fences of the newer one, its entries would be replayed.
	for _, file := range []vfs.File{w.files[1-w.newest], w.files[w.newest]} {
		if w.failed != nil || w.failIf(file.Truncate(blockBytes)) != nil || w.failIf(file.Sync()) != nil {
			return w.failed
		}
	}
	w.position, w.first, w.oldest, w.hasOldFile, w.ends = blockBytes, w.next, w.next, false, [2]int64{}
	return nil
}

func (w *Writer) failIf(err error) error {
	if err != nil {
		w.failed = fmt.Errorf("write-ahead log: %w", err)
	}
	return w.failed
}

// Close closes the files, and writes nothing.
func (w *Writer) Close() (err error) {
	for i, file := range w.files {
		if file != nil {
			err, w.files[i] = errors.Join(err, file.Close()), nil
		}
	}
	w.failed = fs.ErrClosed
	return err
}

// Exists reports whether a data directory has a write-ahead log.
func Exists(fsys vfs.FS, dataDir string) bool {
	_, err := fsys.Stat(filepath.Join(dataDir, FolderName))
	return !errors.Is(err, fs.ErrNotExist)
}

// Delete durably deletes the write-ahead log of a data directory, if there is one. No replay may need its entries.
func Delete(fsys vfs.FS, dataDir string) error {
	if !Exists(fsys, dataDir) {
		return nil
	}
	if err := fsys.RemoveAll(filepath.Join(dataDir, FolderName)); err != nil {
		return err
	}
	return fsys.SyncDir(dataDir)
}

// Quarantine is Delete for a write-ahead log with entries that could not be replayed. Its files stay in the data directory, under
// names that begin with KeptPrefix. They replace those of an earlier call.
func Quarantine(fsys vfs.FS, dataDir string) error {
	for _, name := range fileNames {
		err := fsys.Rename(filepath.Join(dataDir, FolderName, name), filepath.Join(dataDir, KeptPrefix+name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return Delete(fsys, dataDir)
}

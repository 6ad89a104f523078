package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// VersionError means that a newer release has written the write-ahead log.
type VersionError struct{ Version, Max int }

func (e *VersionError) Error() string {
	return fmt.Sprintf("the write-ahead log has version %d, and this release reads only up to version %d", e.Version, e.Max)
}

// Entry is a Range that a replay must write to its segment. Contents.ReadBatches returns its bytes.
type Entry struct {
	Range

	file int   // The index of the file that has the bytes.
	at   int64 // Their position in that file.
}

// LogEntries are the entries of one log, in the order in which they were written.
type LogEntries struct {
	LogID

	Entries []Entry
}

// Contents is what a replay needs of a write-ahead log. Any goroutine may call ReadBatches.
type Contents struct {
	// Logs has the entries that no fence and no release has voided, ordered by topic and partition.
	Logs []LogEntries
	// Loss is nil if no synced frame is missing. Otherwise it says what is missing. Logs then has only the entries
	// that no lost fence can have voided.
	Loss error

	fs        vfs.FS
	folder    string
	synced    SyncMark
	files     [2]vfs.File
	hasHeader [2]bool
	salt      uint64
	newest    int // The index of the file with the newest frame.
}

// storedFrame is a valid frame that Read has found.
type storedFrame struct {
	frameHeader

	file     int
	position int64
	entries  []storedEntry
}

// Read reads the write-ahead log of a data directory, and changes nothing. The caller must call Close. The error is a
// *VersionError or an error of the file system.
func Read(fsys vfs.FS, dataDir string, synced SyncMark) (*Contents, error) {
	c := &Contents{fs: fsys, folder: filepath.Join(dataDir, FolderName), synced: synced}
	if err := c.read(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Contents) read() error {
	var sizes [2]int64
	for i := range c.files {
		var err error
		if sizes[i], err = c.open(i); err != nil {
			return err
		}
	}
	switch {
	case min(sizes[0], sizes[1]) < blockBytes: // The missing file may have had a fence for any entry of the other one.
		c.Loss = errors.New("a file of the write-ahead log is missing")
		return nil
	case c.hasHeader == [2]bool{}:
		c.Loss = errors.New("the headers of the write-ahead log are corrupt")
		return nil
	}
	frames := map[uint64]storedFrame{}
	for i := range c.files {
		if err := c.scan(i, sizes[i], frames); err != nil {
			return err
		}
	}
	if len(frames) > 0 {
		c.collect(frames, sizes)
	}
	return nil
}

// open opens a file and reads its header. It returns the size, which is 0 if the file is missing.
func (c *Contents) open(i int) (sizeBytes int64, err error) {
	c.files[i], err = c.fs.OpenFile(filepath.Join(c.folder, fileNames[i]), os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	info, err := c.files[i].Stat()
	if err != nil || info.Size() < blockBytes {
		return 0, err
	}
	header := make([]byte, fileHeaderBytes)
	if ok, err := c.readAt(i, header, 0); !ok {
		return info.Size(), err
	}
	salt, ok, err := decodeFileHeader(header)
	if c.hasHeader[i] = ok; ok {
		c.salt = salt
	}
	return info.Size(), err
}

// readAt returns ok = false and no error for a bad sector. Its frame is then missing, and a startup goes on without it.
func (c *Contents) readAt(i int, b []byte, position int64) (ok bool, _ error) {
	_, err := c.files[i].ReadAt(b, position)
	if errors.Is(err, syscall.EIO) {
		return false, nil
	}
	return err == nil, err
}

// scan adds the valid frames of a file to frames, by their numbers. It tries each block, so that it finds the frames behind a corrupt one.
func (c *Contents) scan(i int, sizeBytes int64, frames map[uint64]storedFrame) error {
	buf := make([]byte, frameHeaderBytes)
	for position := int64(blockBytes); position+frameHeaderBytes <= sizeBytes; position += blockBytes {
		ok, err := c.readAt(i, buf[:frameHeaderBytes], position)
		if err != nil {
			return err
		}
		h, isValid := decodeFrameHeader(buf[:frameHeaderBytes], position)
		first, length := position+frameHeaderBytes, int64(h.length)
		if !ok || !isValid || h.salt != c.salt || first+length > sizeBytes {
			continue
		}
		buf = slices.Grow(buf[:0], int(length))[:length]
		if ok, err = c.readAt(i, buf, first); err != nil {
			return err
		}
		if !ok || checksum(buf) != h.sum {
			continue
		}
		entries, ok := decodeEntries(buf, i, first)
		// A frame whose write has failed may be valid all the same. Its number was then used again, perhaps in the other file.
		if other, exists := frames[h.number]; ok && (!exists || other.generation < h.generation) {
			frames[h.number] = storedFrame{h, i, position, entries}
		}
		position += roundUpToBlock(frameHeaderBytes+length) - blockBytes
	}
	return nil
}

// collect sets Logs and Loss from the valid frames.
func (c *Contents) collect(frames map[uint64]storedFrame, sizes [2]int64) {
	numbers := slices.Sorted(maps.Keys(frames))
	last := frames[numbers[len(numbers)-1]]
	c.newest = last.file
	expected := last.oldest
	if sizes[1-last.file] == blockBytes { // A crash may have interrupted Writer.Clear, which empties the older file first.
		for _, f := range frames {
			if f.position == blockBytes && f.generation == last.generation {
				expected = max(expected, f.number)
			}
		}
	}
	if c.synced.salt == c.salt && c.synced.number > last.number { // A frame behind it would prove the same.
		numbers = append(numbers, c.synced.number+1)
	}
	logs := map[LogID][]Entry{}
	for _, number := range numbers {
		if number < expected {
			continue
		}
		if number > expected {
			c.Loss = fmt.Errorf("frame %d of the write-ahead log is corrupt or missing", expected)
		}
		if number > expected+1 { // Both copies of a fence may be among the missing frames.
			clear(logs)
		}
		for _, e := range frames[number].entries {
			if e.isFence {
				delete(logs, e.log)
			} else {
				logs[e.log] = append(logs[e.log], e.Entry)
			}
		}
		expected = number + 1
	}
	for log, entries := range logs {
		c.Logs = append(c.Logs, LogEntries{log, entries})
	}
	slices.SortFunc(c.Logs, func(a, b LogEntries) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// ReadBatches returns the bytes of an entry. It uses the memory of buf if that is large enough.
func (c *Contents) ReadBatches(e Entry, buf []byte) ([]byte, error) {
	buf = slices.Grow(buf[:0], int(e.SizeBytes()))[:e.SizeBytes()]
	_, err := c.files[e.file].ReadAt(buf, e.at)
	return buf, err
}

// Reuse empties the write-ahead log, and returns a Writer for it. Call it only if Loss is nil, and after the entries are
// durable in their segments. A crash meanwhile leaves a write-ahead log without a Loss.
//
// salt must be random. Some file systems can show the blocks of earlier frames again after a power cut, and those must not be valid.
func (c *Contents) Reuse(salt uint64) (_ *Writer, err error) {
	w := newWriter(salt)
	w.newest = c.newest
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	for i, name := range fileNames {
		if w.files[i], err = c.fs.OpenFile(filepath.Join(c.folder, name), os.O_RDWR, vfs.FileMode); err != nil {
			return nil, err
		}
	}
	if err := w.Clear(); err != nil {
		return nil, err
	}
	indexes := []int{0, 1}
	if !c.hasHeader[1] { // A torn write must not take the only valid header.
		slices.Reverse(indexes)
	}
	for _, i := range indexes {
		if err := w.writeFileHeader(i); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// Close closes the files.
func (c *Contents) Close() (err error) {
	for _, file := range c.files {
		if file != nil {
			err = errors.Join(err, file.Close())
		}
	}
	return err
}

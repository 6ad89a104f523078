// Package move copies the files of a log to another data directory while the log is in use (KIP-113). It copies byte
// for byte, so all positions in the log stay valid. Each pass copies what has changed since the one before.
//
// logstore.Move decides when a copy begins again, stops the log for the last pass, and switches the directories.
package move

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Log is what a Copier needs of the log that it copies.
type Log interface {
	FS() vfs.FS
	SegmentDir() *segment.Dir
	// List returns the present segments.
	List() segment.List
	TopicID() kafkaid.ID
}

// Copier fills the future directory of one move. It takes a data file for unchanged apart from appends, so the caller must call
// Empty after any other change. Only one goroutine at a time may call the methods, except CopiedBytes.
type Copier struct {
	log Log
	fs  vfs.FS        // Of dir.
	dir *logfiles.Dir // The future directory; nil after Release.

	files  map[string]*fileState
	todo   []string // The files that this pass still has to copy, in order.
	behind int64    // The bytes of batches that were missing when this pass began.
	buf    []byte
	copied atomic.Int64 // The bytes of batches in the future directory.
}

const (
	chunkBytes = 1 << 20
	// closeBytes is how far a copy may lag and still count as caught up. Appends wait while CopyRest
	// copies about that much.
	closeBytes = 16 << 20
)

// NewCopier touches no file. The caller must create the directory and call Empty before the first Copy.
func NewCopier(log Log, fsys vfs.FS, future *logfiles.Dir) *Copier {
	return &Copier{log: log, fs: fsys, dir: future}
}

// Dir returns the future directory, or nil after Release.
func (c *Copier) Dir() *logfiles.Dir { return c.dir }

// Release hands the future directory over to the caller. The Copier never changes it again.
func (c *Copier) Release() (future *logfiles.Dir) {
	future, c.dir = c.dir, nil
	return future
}

// CopiedBytes returns the bytes of batches in the future directory.
func (c *Copier) CopiedBytes() int64 { return c.copied.Load() }

// Empty makes the future directory an empty log, if the directory exists.
func (c *Copier) Empty() error {
	c.files, c.todo = map[string]*fileState{}, nil
	c.copied.Store(0)
	if c.dir == nil {
		return nil
	}
	entries, err := c.fs.ReadDir(c.dir.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range slices.Backward(entries) {
		if e.Name() != checkpoint.PartitionMetadata {
			err = errors.Join(err, c.dir.DeleteTree(e.Name()))
		}
	}
	if err != nil {
		return err
	}
	return c.dir.ReplaceFile(checkpoint.PartitionMetadata, checkpoint.EncodeTopicID(c.log.TopicID()))
}

// Copy copies at most maxBytes, and returns how many bytes it has copied. caughtUp is true if little is left for CopyRest.
func (c *Copier) Copy(maxBytes int64) (n int64, caughtUp bool, err error) {
	if len(c.todo) == 0 {
		err = c.planPass()
	}
	if err == nil {
		n, err = c.copyPass(maxBytes)
	}
	if errors.Is(err, errFileChanged) {
		c.todo = nil
		return n, false, nil
	}
	return n, err == nil && len(c.todo) == 0 && c.behind <= closeBytes, err
}

// CopyRest makes the future directory a durable and complete copy. The log must not change meanwhile.
func (c *Copier) CopyRest() error {
	if f := c.files[checkpoint.LeaderEpochs]; f != nil {
		f.source = recovery.FileStat{} // A new content may have the same size and time.
	}
	if err := c.planPass(); err != nil {
		return err
	}
	if _, err := c.copyPass(math.MaxInt64); err != nil {
		return err
	}
	return c.dir.Sync()
}

// fileState is the state of one file of a Copier.
type fileState struct {
	source recovery.FileStat // As the current pass found it.
	copied int64
}

// errFileChanged means that a file of the log, or its copy, went away or got shorter during a pass.
var errFileChanged = errors.New("a file of the log has changed")

// planPass compares the log's files with their copies.
func (c *Copier) planPass() error {
	var dir recovery.Listing
	err := c.log.SegmentDir().WithPath(func(path string) (err error) {
		dir, err = recovery.List(c.log.FS(), path)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return errFileChanged
	}
	if err != nil {
		return err
	}
	files := dir.Files
	segs := c.log.List().Segments
	for _, seg := range segs {
		name := logfiles.FileName(seg.BaseOffset(), logfiles.LogSuffix)
		if f, ok := files[name]; ok {
			size, err := c.dataBytes(name, f.SizeBytes, seg.Size())
			if err != nil {
				return err
			}
			files[name] = recovery.FileStat{SizeBytes: size, ModTimeNs: f.ModTimeNs}
		}
	}
	newest := logfiles.FileName(segs[len(segs)-1].BaseOffset(), logfiles.LogSuffix)
	maps.DeleteFunc(files, func(name string, _ recovery.FileStat) bool {
		unpublished := isDataFile(name) && name > newest
		return unpublished || name == checkpoint.PartitionMetadata || strings.HasSuffix(name, ".tmp")
	})
	for _, name := range slices.Sorted(maps.Keys(c.files)) {
		if _, ok := files[name]; ok {
			continue
		}
		if err := c.dir.DeleteTree(name); err != nil {
			return err
		}
		if isDataFile(name) {
			c.copied.Add(-c.files[name].copied)
		}
		delete(c.files, name)
	}
	copies, err := recovery.List(c.fs, c.dir.Path())
	if err != nil {
		return err
	}
	c.todo, c.behind = nil, 0
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f, known := c.files[name]
		if !known {
			f = new(fileState)
			c.files[name] = f
		}
		if f.copied > copies.Files[name].SizeBytes { // Another program has deleted or emptied the copy.
			c.forget(name, f)
		}
		// Only data files are known to change by appends alone.
		if !isDataFile(name) && f.source != files[name] {
			f.copied, known = 0, false
		}
		f.source = files[name]
		if isDataFile(name) {
			c.behind += f.source.SizeBytes - f.copied
		}
		if !known || f.copied < f.source.SizeBytes || f.copied == 0 {
			c.todo = append(c.todo, name)
		}
	}
	return nil
}

// dataBytes returns how much of a data file to copy. That is the size of its segment, because the file may also have bytes of an
// append that will fail. It is less only if the file itself is shorter: a listing never decides that records are left out.
func (c *Copier) dataBytes(name string, listedBytes, segmentBytes int64) (int64, error) {
	if listedBytes >= segmentBytes {
		return segmentBytes, nil
	}
	f, err := c.log.SegmentDir().Open(name, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, errFileChanged
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return min(info.Size(), segmentBytes), nil
}

// forget makes the next pass copy a file from its start.
func (c *Copier) forget(name string, f *fileState) {
	if isDataFile(name) {
		c.copied.Add(-f.copied)
	}
	f.copied = 0
}

func isDataFile(name string) bool { return strings.HasSuffix(name, logfiles.LogSuffix) }

// copyPass goes on with the pass until it ends, or until maxBytes are copied.
func (c *Copier) copyPass(maxBytes int64) (total int64, err error) {
	for len(c.todo) > 0 && total < maxBytes {
		name := c.todo[0]
		f := c.files[name]
		n := min(f.source.SizeBytes-f.copied, maxBytes-total, chunkBytes)
		if err := c.copyChunk(name, f, n); err != nil {
			return total, err
		}
		f.copied, total = f.copied+n, total+n
		if isDataFile(name) {
			c.copied.Add(n)
		}
		if f.copied == f.source.SizeBytes {
			c.todo = c.todo[1:]
			if isDataFile(name) { // Retention counts from this time. After an error, it only comes later.
				_ = c.dir.SetModTime(name, time.Unix(0, f.source.ModTimeNs))
			}
		}
	}
	return total, nil
}

// copyChunk copies the next n bytes of a file. It syncs the copy at its end, and writes it to the disk in between, because
// one long sync would delay the other writers of the disk.
func (c *Copier) copyChunk(name string, f *fileState, n int64) (err error) {
	c.buf = slices.Grow(c.buf[:0], int(n))[:n]
	from, err := c.log.SegmentDir().Open(name, os.O_RDONLY)
	if err == nil {
		if n > 0 {
			_, err = from.ReadAt(c.buf, f.copied)
		}
		_ = from.Close() // It was only read.
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) {
		return errFileChanged
	}
	if err != nil {
		return err
	}
	flag := os.O_CREATE | os.O_WRONLY
	if f.copied == 0 {
		flag |= os.O_TRUNC
	}
	to, err := c.dir.Open(name, flag)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	info, err := to.Stat()
	if err != nil {
		return err
	}
	if info.Size() < f.copied { // The write would put zeros in place of what is gone.
		c.forget(name, f)
		return errFileChanged
	}
	if _, err := to.WriteAt(c.buf, f.copied); err != nil {
		return err
	}
	if end := f.copied + n; end == f.source.SizeBytes || end/closeBytes != f.copied/closeBytes {
		return to.Sync()
	}
	return vfs.WriteBack(to, f.copied, n)
}

// Check returns an error if another program has deleted or emptied a copy during the last pass. dir is where the copies are now.
func (c *Copier) Check(dir string) error {
	copies, err := recovery.List(c.fs, dir)
	for name, f := range c.files {
		if found, ok := copies.Files[name]; err == nil && (!ok || found.SizeBytes < f.copied) {
			return fmt.Errorf("another program has deleted or changed %s", filepath.Join(dir, name))
		}
	}
	return err
}

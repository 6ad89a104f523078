package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"
)

// NoTimestamp means that a batch or segment has no timestamp.
const NoTimestamp = -1

// Segment is one segment of a log. Only the goroutine that writes the log may call the methods that
// modify the segment. Any goroutine may call the read-only methods.
type Segment struct {
	base     int64
	dir      *SharedDirPath
	pool     *FilePool
	interval int64 // index.interval.bytes.

	data    PooledFile
	offsets indexFile
	times   indexFile
	txns    txnIndex

	suffix atomic.Pointer[string] // Appended to the file names, for example ".deleted".
	size   atomic.Int64           // Size of all batches in the data file.
	dirty  atomic.Bool            // The index files have changes that are not synced.
	sawOld atomic.Bool            // See HasSeenOldMessages.

	holes  atomic.Pointer[[]Hole] // Changed under checks.
	checks checkedBytes

	// Only the goroutine that writes the log uses the following fields.
	reserved   bool          // More disk space is reserved than used.
	sinceEntry int64         // Size of the batches since the last offset index entry.
	created    time.Time     // Gives the segment's age if it has no timestamps.
	firstTime  optionalInt64 // Newest timestamp of the first batch.
	lastTime   optionalInt64 // Timestamp of the last time index entry.

	mu struct {
		sync.Mutex // Never held during a system call.

		known  bool  // If false, maxTS and maxOff must be loaded from the time index.
		maxTS  int64 // Newest timestamp, or NoTimestamp.
		maxOff int64 // Last offset of the batch with timestamp maxTS.
	}
}

type optionalInt64 struct {
	value int64
	known bool
}

// BaseOffset returns the segment's base offset, which is in its file names. No offset in the segment
// is lower.
func (s *Segment) BaseOffset() int64 { return s.base }

// Size returns the size of all batches in bytes.
func (s *Segment) Size() int64 { return s.size.Load() }

// PinDataFile returns a handle to the segment's data file. The file stays open until the caller
// calls Unpin.
func (s *Segment) PinDataFile() (*FileHandle, error) { return s.data.Pin(false) }

// DataFilePath returns the path of the data file.
func (s *Segment) DataFilePath() string { return s.filePath(LogSuffix) }

func (s *Segment) filePath(kind string) string {
	return s.dir.Join(FileName(s.base, kind) + *s.suffix.Load())
}

// SetFileNameSuffix sets the extra suffix that is appended to the segment's file names, such as
// ".swap".
func (s *Segment) SetFileNameSuffix(suffix string) { s.suffix.Store(&suffix) }

// FileSizes are the sizes of a segment's files in bytes, from a listing of the directory. -1 means
// that the file does not exist.
type FileSizes struct {
	Log, Index, TimeIndex, TxnIndex int64
}

var noSuffix = ""

func newSegment(pool *FilePool, dir *SharedDirPath, base, interval int64, now time.Time) *Segment {
	s := &Segment{base: base, dir: dir, pool: pool, interval: interval, created: now}
	s.suffix.Store(&noSuffix)
	file := func(f *PooledFile, kind string) { f.seg, f.kind = s, kind }
	file(&s.data, LogSuffix)
	file(&s.offsets.file, IndexSuffix)
	file(&s.times.file, TimeIndexSuffix)
	file(&s.txns.file, TxnIndexSuffix)
	s.offsets.entrySize, s.times.entrySize = offsetEntryBytes, timeEntryBytes
	return s
}

// New returns an empty segment that has no files yet. Call CreateDataFile to create its data file.
func New(pool *FilePool, dir *SharedDirPath, base, interval int64, now time.Time) *Segment {
	s := newSegment(pool, dir, base, interval, now)
	s.lastTime = optionalInt64{NoTimestamp, true}
	s.mu.known, s.mu.maxTS, s.mu.maxOff = true, NoTimestamp, base
	return s
}

// CreateDataFile creates the data file and reserves reserveBytes of disk space. It first deletes
// any files of this segment that remain from a crash. Index files are created later, on their first
// write.
func (s *Segment) CreateDataFile(reserveBytes int64) error {
	for _, kind := range []string{LogSuffix, IndexSuffix, TimeIndexSuffix, TxnIndexSuffix} {
		if err := s.pool.fs.Remove(s.filePath(kind)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	s.CloseFiles() // A reader may have opened an old file of this name. Appends to that one would be lost.
	f, err := s.data.Pin(true)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if reserveBytes > 0 {
		if err := f.Preallocate(0, reserveBytes); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return errors.Join(err, s.data.remove())
		}
		s.reserved = true
	}
	return nil
}

// Open returns a Segment for files that already exist on disk. It does not read them.
func Open(pool *FilePool, dir *SharedDirPath, base, interval int64, have FileSizes, now time.Time) *Segment {
	s := newSegment(pool, dir, base, interval, now)
	s.size.Store(have.Log)
	s.checks.trustedFrom.Store(have.Log)
	s.offsets.stored, s.offsets.exists = max(have.Index, 0), have.Index >= 0
	s.times.stored, s.times.exists = max(have.TimeIndex, 0), have.TimeIndex >= 0
	s.txns.size.Store(max(have.TxnIndex, 0))
	return s
}

// SanityCheckIndexes returns an error if the index files cannot be used. It checks that the files
// exist and have valid sizes. If thorough is true, it also reads and checks some of their entries.
func (s *Segment) SanityCheckIndexes(thorough bool) error {
	switch {
	case !s.offsets.exists:
		return errors.New("offset index is missing")
	case !s.times.exists:
		return errors.New("time index is missing")
	case s.offsets.stored%offsetEntryBytes != 0:
		return fmt.Errorf("offset index has %d bytes, not a multiple of %d", s.offsets.stored, offsetEntryBytes)
	case s.times.stored%timeEntryBytes != 0:
		return fmt.Errorf("time index has %d bytes, not a multiple of %d", s.times.stored, timeEntryBytes)
	}
	if err := s.txns.validate(s.base, thorough); err != nil {
		return err
	}
	if !thorough {
		return nil
	}
	return errors.Join(s.checkLastOffsetIndexEntry(), s.checkLastTimeIndexEntry())
}

func (s *Segment) checkLastOffsetIndexEntry() error {
	n := s.offsets.entryCount()
	if n == 0 {
		return nil
	}
	var b [offsetEntryBytes]byte
	if err := s.offsets.readEntry(n-1, b[:]); err != nil {
		return err
	}
	if e := parseOffsetIndexEntry(b[:]); e.rel <= 0 || int64(e.pos) >= s.Size() || e.pos <= 0 {
		return fmt.Errorf("last offset index entry (%d, %d) lies outside the segment of %d bytes", e.rel, e.pos, s.Size())
	}
	return nil
}

func (s *Segment) checkLastTimeIndexEntry() error {
	n := s.times.entryCount()
	if n == 0 {
		return nil
	}
	var first, last [timeEntryBytes]byte
	if err := errors.Join(s.times.readEntry(0, first[:]), s.times.readEntry(n-1, last[:])); err != nil {
		return err
	}
	f, l := parseTimeIndexEntry(first[:]), parseTimeIndexEntry(last[:])
	if l.ts < f.ts || l.rel < f.rel || f.rel < 0 {
		return fmt.Errorf("last time index entry (%d, %d) is before the first (%d, %d)", l.ts, l.rel, f.ts, f.rel)
	}
	return nil
}

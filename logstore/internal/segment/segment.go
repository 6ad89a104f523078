package segment

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
)

// NoTimestamp means that a batch or segment has no timestamp.
const NoTimestamp = -1

// Dir is the directory of a log, with what its segments share.
type Dir struct {
	logfiles.Dir

	// KeepsNoSums is for the metadata log, which is read completely at each startup. Set it before the first segment is used.
	KeepsNoSums bool
	// History is the log of the segments. It is nil if only the files are inspected. Set it before the first segment is used.
	History History

	seenCorruption atomic.Bool
}

// NewDir returns the directory at a path. It touches no file.
func NewDir(pool *logfiles.Pool, path string) *Dir { return NewDirAt(pool, logfiles.FixedPath(path)) }

// NewDirAt is NewDir for a path that is built when it is needed.
func NewDirAt(pool *logfiles.Pool, path logfiles.PathSource) *Dir {
	d := new(Dir)
	d.Init(pool, path)
	return d
}

// HasSeenCorruption reports whether any segment ever had a corrupt range. While it is false, readers need not look for corrupt ranges.
func (d *Dir) HasSeenCorruption() bool { return d.seenCorruption.Load() }

// Segment is one segment of a log. Only the goroutine that writes the log may call the methods that
// modify the segment. Any goroutine may call the read-only methods.
type Segment struct {
	dir *Dir

	files   logfiles.Group
	offsets indexFile
	times   indexFile
	txns    txnIndex
	sums    sumsFile

	size   atomic.Int64 // Size of all batches in the data file.
	dirty  atomic.Bool  // The index files have changes that are not synced.
	sawOld atomic.Bool  // See HasSeenOldMessages.

	corruptRanges atomic.Pointer[[]CorruptRange] // Changed under checks.
	uncertainty   atomic.Pointer[TxnUncertainty]
	checks        checkedBytes

	// Only the goroutine that writes the log uses the following fields.
	interval                      int32 // index.interval.bytes.
	reserved                      bool  // More disk space is reserved than used.
	knowsFirstTime, knowsLastTime bool
	sinceEntry                    int64 // Size of the batches since the last offset index entry.
	createdNs                     int64 // Unix time. Gives the segment's age if it has no timestamps.
	firstTime                     int64 // Newest timestamp of the first batch, if knowsFirstTime.
	lastTime                      int64 // Timestamp of the last time index entry, if knowsLastTime.

	mu struct {
		sync.Mutex // Never held during a system call.

		summed, synced Mark   // See Segment.summed and Seal.Synced.
		version        uint32 // See Version.
		state          fileState
		needsAdoption  bool

		known  bool  // If false, maxTS and maxOff must be loaded from the time index.
		maxTS  int64 // Newest timestamp, or NoTimestamp.
		maxOff int64 // Last offset of the batch with timestamp maxTS.
	}
}

// BaseOffset returns the segment's base offset, which is in its file names. No offset in the segment
// is lower.
func (s *Segment) BaseOffset() int64 { return s.files.Base() }

func (s *Segment) data() *logfiles.File { return s.files.File(logfiles.Data) }

// Size returns the size of all batches in bytes.
func (s *Segment) Size() int64 { return s.size.Load() }

// PinDataFile returns a handle to the segment's data file. The file stays open until the caller
// calls Unpin.
func (s *Segment) PinDataFile() (*logfiles.Handle, error) { return s.data().Pin(false) }

// DataFilePath returns the path of the data file.
func (s *Segment) DataFilePath() string { return s.data().Path() }

// Dir returns the directory of the segment's log.
func (s *Segment) Dir() *Dir { return s.dir }

// Files returns the segment's files, to rename, close or remove them.
func (s *Segment) Files() *logfiles.Group { return &s.files }

// FileSizes are the sizes of a segment's files in bytes, from a listing of the directory. -1 means
// that the file does not exist.
type FileSizes struct {
	Log, Index, TimeIndex, TxnIndex, Sums int64
}

func newSegment(dir *Dir, interval int64, now time.Time) *Segment {
	s := &Segment{dir: dir, interval: int32(min(interval, math.MaxInt32)), createdNs: now.UnixNano()}
	s.txns.file = s.files.File(logfiles.TxnIndex)
	s.offsets.file, s.times.file = s.files.File(logfiles.OffsetIndex), s.files.File(logfiles.TimeIndex)
	s.sums.file, s.sums.entryBytes = s.files.File(logfiles.Sums), markBytes
	s.offsets.entryBytes, s.times.entryBytes = offsetEntryBytes, timeEntryBytes
	return s
}

// New returns an empty segment that has no files yet. Call CreateDataFile to create its data file.
// suffix follows the names of its files, such as logfiles.CleanedSuffix.
func New(dir *Dir, base int64, suffix string, interval int64, now time.Time) *Segment {
	s := newSegment(dir, interval, now)
	s.files.Init(&dir.Dir, base, suffix, false)
	s.lastTime, s.knowsLastTime = NoTimestamp, true
	s.mu.summed, s.mu.synced = s.origin(), s.origin()
	s.mu.known, s.mu.maxTS, s.mu.maxOff = true, NoTimestamp, base
	return s
}

// CreateDataFile creates the data file and reserves reserveBytes of disk space. It first deletes
// any files of this segment that remain from a crash. Index files are created later, on their first
// write.
func (s *Segment) CreateDataFile(reserveBytes int64) error {
	if err := s.files.Delete(); err != nil {
		return err
	}
	return s.CreateDataFileInNewDir(reserveBytes)
}

// CreateDataFileInNewDir is CreateDataFile for a directory that can have no old files. It saves eight system calls.
func (s *Segment) CreateDataFileInNewDir(reserveBytes int64) error {
	f, err := s.data().Pin(true)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if reserveBytes > 0 {
		if err := f.Preallocate(0, reserveBytes); err != nil && !errors.Is(err, errors.ErrUnsupported) {
			return errors.Join(err, s.data().Delete())
		}
		s.reserved = true
	}
	return nil
}

// Open returns a Segment for files that already exist on disk. It does not read them, and knows no sums until Trust,
// Recover or Adopt is called.
func Open(dir *Dir, base int64, suffix string, interval int64, have FileSizes, now time.Time) *Segment {
	s := newSegment(dir, interval, now)
	s.files.Init(&dir.Dir, base, suffix, true)
	s.size.Store(have.Log)
	s.checks.trustedFrom.Store(have.Log)
	s.offsets.stored, s.offsets.exists = max(have.Index, 0), have.Index >= 0
	s.times.stored, s.times.exists = max(have.TimeIndex, 0), have.TimeIndex >= 0
	s.sums.stored, s.sums.exists, s.sums.chunkStart = max(have.Sums, 0), have.Sums > 0, -1
	s.txns.size.Store(max(have.TxnIndex, 0))
	s.mu.summed, s.mu.synced, s.mu.needsAdoption = s.origin(), s.origin(), true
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
	if err := s.txns.validate(s.BaseOffset(), thorough); err != nil {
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

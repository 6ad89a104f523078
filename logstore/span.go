package logstore

import (
	"errors"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// BatchSpan is a byte range of a segment file that contains whole batches. The file stays open
// until Release is called, even if the log is truncated or deleted. But if a truncation shortens this
// file, the methods that copy from it return ErrStale.
//
// The zero BatchSpan is empty. Calling Release on one copy of a BatchSpan releases all copies.
type BatchSpan struct{ r *openSegmentByteRange }

type openSegmentByteRange struct {
	log         *Log
	seg         *segment.Segment
	handle      *logfiles.Handle
	bytes       []byte      // The batches, if they are in memory.
	loaded      *[]byte     // Set by BatchSpan.Load.
	lent        mmap.Range  // Set by BatchSpan.Mapped.
	at          logPosition // First offset asked for, and position of the first batch.
	n           int64
	truncations uint32 // The truncations of seg when the span was made.
	released    atomic.Bool
}

// NewMemorySpan returns a span of whole batches that are in memory, and that nobody changes. offset is where the read
// began. Of the methods of View, only ForEachBatchHeaderInSpan takes such a span.
func NewMemorySpan(batches []byte, offset int64) BatchSpan {
	if len(batches) == 0 {
		return BatchSpan{}
	}
	return BatchSpan{&openSegmentByteRange{bytes: batches, at: logPosition{Offset: offset}, n: int64(len(batches))}}
}

// isInMemory reports whether r.bytes has the batches, and may be read by Go code.
func (r *openSegmentByteRange) isInMemory() bool { return r.loaded != nil || r.seg == nil }

// Len returns the length in bytes.
func (s BatchSpan) Len() int {
	if s.r == nil {
		return 0
	}
	return int(s.r.n)
}

// ShrinkToByteRange reduces s and all copies of s to the bytes in [from, to). Both positions are
// relative to the start of s, and must be batch boundaries.
func (s BatchSpan) ShrinkToByteRange(from, to int) {
	if s.r.seg == nil {
		s.r.bytes = s.r.bytes[from:to]
	}
	s.r.at.Position += int64(from)
	s.r.n = int64(to - from)
}

// loadedSpans holds the buffers of BatchSpan.Load.
var loadedSpans = sync.Pool{New: func() any { return new([]byte) }}

// Load reads the span into memory, so that sending it cannot wait for the disk. Call it before the span is
// used, and after ShrinkToByteRange.
func (s BatchSpan) Load() error {
	if s.r == nil || s.r.isInMemory() {
		return nil
	}
	buf := loadedSpans.Get().(*[]byte)
	*buf = slices.Grow((*buf)[:0], s.Len())[:s.Len()]
	if err := s.CopyTo(*buf); err != nil {
		return &StorageError{Op: "read", Dir: filepath.Dir(s.r.seg.DataFilePath()), Err: err}
	}
	s.r.loaded, s.r.bytes = buf, *buf
	return nil
}

// AreFilesScarce reports whether the BatchSpans of this node hold as many files open as they should. A reader that has
// one span should then keep no others. If it does, the process can run out of file descriptors.
func (l *Log) AreFilesScarce() bool { return l.store.pool.IsCrowded() }

// CopyAndRelease returns the batches in memory of their own, and releases the span. The error is a *StorageError.
// It returns no batches if they are stale.
func (s BatchSpan) CopyAndRelease() ([]byte, error) {
	defer s.Release()
	batches := make([]byte, s.Len())
	if err := s.CopyTo(batches); errors.Is(err, ErrStale) {
		return nil, nil
	} else if err != nil {
		s.r.log.sendFailed.Store(true)
		return nil, s.r.log.wrapIOError("read", err)
	}
	return batches, nil
}

// File returns the descriptor of the segment file and the byte position at which the batches start,
// for use with sendfile. ok is false if s is empty or loaded, or the file system has no file descriptors. The
// descriptor is valid until Release.
func (s BatchSpan) File() (fd uintptr, offset int64, ok bool) {
	if s.r == nil || s.r.isInMemory() {
		return 0, 0, false
	}
	fd, ok = s.r.handle.Fd()
	return fd, s.r.at.Position, ok
}

// maxUnmappedBytes is the size up to which a segment is not worth a mapping. A few calls of pread cost less than mmap and munmap.
const maxUnmappedBytes = 4 << 10

// Mapped returns the batches in a mapping of the segment file, or nil if the caller must use ReadAt. Only the kernel may read
// the result, as in writev, because a page fault in Go code can stop the process. It is valid until Release. As with File, the
// bytes change if the log is truncated after the call.
func (s BatchSpan) Mapped() []byte {
	r := s.r
	if r == nil || r.isInMemory() || r.seg.Size() <= maxUnmappedBytes {
		return nil
	}
	r.lent.Release()
	if r.lent = r.handle.Lend(r.at.Position, int(r.n)); r.seg.Truncations() != r.truncations {
		return nil
	}
	return r.lent.Bytes
}

// ReadAt implements io.ReaderAt. off is relative to the start of the file range that s covers.
func (s BatchSpan) ReadAt(p []byte, off int64) (int, error) {
	if s.r == nil || off >= s.r.n {
		return 0, io.EOF
	}
	short := int64(len(p)) > s.r.n-off
	if short {
		p = p[:s.r.n-off]
	}
	n, err := s.r.readAt(p, off)
	if err == nil && short {
		err = io.EOF
	}
	return n, err
}

// CheckReadable reads the span after it could not be sent. If that fails, too, Log.TakeUnreadable reports it.
func (s BatchSpan) CheckReadable() {
	if s.r == nil || s.r.isInMemory() {
		return
	}
	if n, err := io.Copy(io.Discard, io.NewSectionReader(s, 0, s.r.n)); n < s.r.n && !errors.Is(err, ErrStale) {
		s.r.log.sendFailed.Store(true)
	}
}

// TakeUnreadable reports whether BatchSpan.CheckReadable has failed since the last call.
func (l *Log) TakeUnreadable() bool { return l.sendFailed.Swap(false) }

// CopyTo copies this range of the segment file into p, which must have at least s.Len() bytes.
func (s BatchSpan) CopyTo(p []byte) error {
	if s.r == nil {
		return nil
	}
	_, err := s.r.readAt(p[:s.r.n], 0)
	return err
}

func (r *openSegmentByteRange) readAt(p []byte, off int64) (int, error) {
	if r.isInMemory() {
		return copy(p, r.bytes[off:]), nil
	}
	n, err := r.handle.ReadAt(p, r.at.Position+off)
	if r.seg.Truncations() != r.truncations { // After the read, which may have met the truncation or newer batches.
		return 0, ErrStale
	}
	return n, err
}

// Release ends this reader's use of the segment file. Further calls do nothing.
func (s BatchSpan) Release() {
	r := s.r
	if r == nil || r.seg == nil || r.released.Swap(true) {
		return
	}
	if r.loaded != nil {
		loadedSpans.Put(r.loaded)
	}
	r.lent.Release()
	r.handle.Unpin()
	r.log.store.pool.Lend(-1)
}

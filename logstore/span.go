package logstore

import (
	"io"
	"net"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore/internal/mmap"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// Span is a range of whole batches in a segment file. The file stays open and mapped until
// Release, even if the log is truncated or deleted.
//
// The zero Span is empty. Calling Release on one copy of a Span releases all copies.
type Span struct{ r *pinnedSegmentRange }

type pinnedSegmentRange struct {
	seg      *segment.Segment
	handle   *segment.FileHandle
	mapping  *mmap.Mapping // Memory mapping of the file; pinned by Span.AppendMappedBuffers.
	bytes    []byte        // The span's bytes within the memory mapping.
	at       LogPosition   // First offset asked for, and position of the first batch.
	n        int64
	held     int64 // Size of the omitted partial batch; see OmittedPartialBatchBytes.
	released atomic.Bool
}

// Len returns the length in bytes.
func (s Span) Len() int {
	if s.r == nil {
		return 0
	}
	return int(s.r.n)
}

// OmittedPartialBatchBytes returns how many bytes of the next, partial batch would still fit within the fetch
// size limit. The span omits these bytes, because clients ignore a partial batch. Kafka sends
// them and counts them towards fetch.min.bytes.
func (s Span) OmittedPartialBatchBytes() int {
	if s.r == nil {
		return 0
	}
	return int(s.r.held)
}

// StartPosition returns the offset at which the read started, with the file position of the span's
// first batch. It returns the zero LogPosition if the span is empty.
func (s Span) StartPosition() LogPosition {
	if s.r == nil {
		return LogPosition{}
	}
	return s.r.at
}

// AppendMappedBuffers appends the span to dst as slices of a read-only mapping. Pass them only to system
// calls such as writev: if the file is truncated, Go code that reads them crashes, but a system
// call returns an error. If there is no mapping, AppendMappedBuffers returns false and dst unchanged. Only
// one goroutine may call it.
func (s Span) AppendMappedBuffers(dst net.Buffers) (net.Buffers, bool) {
	if s.r == nil {
		return dst, true
	}
	r := s.r
	if r.mapping == nil {
		m, bytes, ok := r.handle.PinMapping(r.at.Position + r.n)
		if !ok {
			return dst, false
		}
		r.mapping, r.bytes = m, bytes[r.at.Position:r.at.Position+r.n:r.at.Position+r.n]
	}
	return append(dst, r.bytes), true
}

// File returns the file descriptor and the position of the span, for sendfile; false if the
// file system has no descriptors. The descriptor is valid until Release.
func (s Span) File() (fd uintptr, offset int64, ok bool) {
	if s.r == nil {
		return 0, 0, false
	}
	fd, ok = s.r.handle.Fd()
	return fd, s.r.at.Position, ok
}

// ReadAt implements io.ReaderAt. Offset 0 is the beginning of the span.
func (s Span) ReadAt(p []byte, off int64) (int, error) {
	if s.r == nil || off >= s.r.n {
		return 0, io.EOF
	}
	short := int64(len(p)) > s.r.n-off
	if short {
		p = p[:s.r.n-off]
	}
	n, err := s.r.handle.ReadAt(p, s.r.at.Position+off)
	if err == nil && short {
		err = io.EOF
	}
	return n, err
}

// CopyTo reads the whole span into p, which must have at least Len bytes.
func (s Span) CopyTo(p []byte) error {
	if s.r == nil {
		return nil
	}
	_, err := s.r.handle.ReadAt(p[:s.r.n], s.r.at.Position)
	return err
}

// Release unpins the file and the mapping. It removes the pages that were sent from the
// process's page tables, so that they do not count as resident memory; the page cache keeps
// them. Further calls do nothing.
func (s Span) Release() {
	r := s.r
	if r == nil || r.released.Swap(true) {
		return
	}
	if r.mapping != nil {
		_ = r.mapping.ReleasePages(r.at.Position, r.n) // If this fails, it only costs memory.
		r.mapping.Unpin()
	}
	r.handle.Unpin()
}

package segment

import (
	"cmp"
	"errors"
	"io"
	"math"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// BatchPosition is the position of a batch in the data file.
type BatchPosition struct {
	Base, Next int64 // First offset of the batch, and the offset after its last one.
	Position   int64
	SizeBytes  int64
	// IsConfirmed says that the previous batch, the index or the segment's name agrees with the offsets, which the batch's
	// checksum does not cover. Otherwise the batch follows a gap, or is an earlier batch with a corrupt offset.
	IsConfirmed bool
}

// FindBatchByOffset finds the first batch whose last offset is >= offset, or returns false. The parameter
// limit is the file position where the search stops. FindBatchByOffset skips corrupt bytes. If no valid
// batch follows them, it returns a *CorruptBatchError.
func (s *Segment) FindBatchByOffset(offset, limit int64) (BatchPosition, bool, error) {
	w := s.newBatchHeaderReader(limit)
	defer w.close()
	return s.findBatchByOffset(w, offset)
}

func (s *Segment) findBatchByOffset(w *batchHeaderReader, offset int64) (BatchPosition, bool, error) {
	start, indexed, err := s.findScanStartPosition(w, offset)
	if err != nil {
		return BatchPosition{}, false, err
	}
	pos, from := start, s.BaseOffset()
	for pos < w.limit {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			if pos, err = w.skipCorruptBytes(pos, from, err); err != nil {
				return BatchPosition{}, false, err
			}
			continue
		}
		if h.LastOffset() >= offset {
			isConfirmed := h.BaseOffset() == from
			if pos == start && start > 0 {
				isConfirmed = h.LastOffset() == indexed
			}
			return BatchPosition{h.BaseOffset(), h.NextOffset(), pos, int64(h.Size()), isConfirmed}, true, nil
		}
		from = h.NextOffset()
		pos += int64(h.Size())
	}
	return BatchPosition{}, false, nil
}

// findBatchWithTimestamp returns the batch with an offset, and reports whether ts is its largest timestamp. If the batch
// cannot be read, its position is the zero value.
func (s *Segment) findBatchWithTimestamp(w *batchHeaderReader, offset, ts int64) (BatchPosition, bool) {
	p, ok, err := s.findBatchByOffset(w, offset)
	if err != nil || !ok {
		return BatchPosition{}, false
	}
	h, err := w.readHeaderAt(p.Position)
	return p, err == nil && h.MaxTimestamp() == ts
}

// maxBadEntries is how many corrupt index entries findScanStartPosition skips before it ignores
// the index.
const maxBadEntries = 4

// findScanStartPosition returns the file position where a scan for the given offset should start. The
// position comes from the offset index, or is 0 if the index has no usable entry. indexed is the offset of that entry.
//
// The function checks each entry before using it: the entry must point to a batch that starts at or
// below the entry's offset. So a corrupt index can slow a search down, but cannot make it miss a
// batch.
func (s *Segment) findScanStartPosition(w *batchHeaderReader, offset int64) (pos, indexed int64, _ error) {
	rel := min(offset-s.BaseOffset(), math.MaxInt32)
	if rel <= 0 {
		return 0, 0, nil
	}
	i, _, err := s.offsets.search(func(e []byte) bool { return int64(parseOffsetIndexEntry(e).rel) > rel })
	for tried := 0; err == nil && i > 0 && tried < maxBadEntries; tried++ {
		i--
		var b [offsetEntryBytes]byte
		if err := s.offsets.readEntry(i, b[:]); err != nil {
			return 0, 0, ignoreEOF(err)
		}
		e := parseOffsetIndexEntry(b[:])
		if e.pos < 0 || int64(e.pos) >= w.limit {
			continue // The entry is past the reader's limit, or corrupt.
		}
		if h, err := w.readHeaderAt(int64(e.pos)); err == nil && int64(e.rel) <= rel && h.BaseOffset() <= s.BaseOffset()+int64(e.rel) {
			return int64(e.pos), s.BaseOffset() + int64(e.rel), nil
		}
	}
	return 0, 0, err
}

// lookupPositionByOffset finds the last offset index entry at or below offset, and returns the data
// file position that the entry points to. It returns 0 if there is no such entry.
func (s *Segment) lookupPositionByOffset(offset int64) (int64, error) {
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	pos, _, err := s.findScanStartPosition(w, offset)
	return pos, err
}

// ignoreEOF replaces an end-of-file error with nil. Such an error means that the index was
// truncated during a lookup. The caller then searches from the beginning of the segment.
func ignoreEOF(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF { //nolint:errorlint // ReadAt and bytesAt return them unwrapped.
		return nil
	}
	return err
}

// OffsetUpperBoundForPosition returns an offset that is higher than every offset in the batches that
// begin before the given file position. It returns false if the offset index has no entry at or after
// that position, or if that entry does not fit its batch. With too low a bound, a reader would get aborted records.
func (s *Segment) OffsetUpperBoundForPosition(position int64) (int64, bool, error) {
	i, n, err := s.offsets.search(func(e []byte) bool { return int64(parseOffsetIndexEntry(e).pos) >= position })
	if err != nil || i == n {
		return 0, false, err
	}
	var b [offsetEntryBytes]byte
	if err := s.offsets.readEntry(i, b[:]); err != nil {
		return 0, false, ignoreEOF(err)
	}
	if i == 0 && int64(parseOffsetIndexEntry(b[:]).pos) == position {
		// Kafka's index search passes over an exact match in the first entry. The higher bound is safe, and makes a
		// fetch list the same aborted transactions as on Kafka.
		return s.OffsetUpperBoundForPosition(position + 1)
	}
	e, w := parseOffsetIndexEntry(b[:]), s.newBatchHeaderReader(s.Size())
	defer w.close()
	w.lastBatchBytes = math.MaxInt64 // So it reads only the header.
	bound := s.BaseOffset() + int64(e.rel)
	h, err := w.readHeaderAt(int64(e.pos))
	return bound, err == nil && h.BaseOffset() <= bound, nil
}

// FindEndOfLastWholeBatch returns the last batch boundary in the file range [from, limit]. A boundary is
// a position where a batch starts or ends. The range must start at a boundary and must not be
// empty.
func (s *Segment) FindEndOfLastWholeBatch(from, limit int64) (int64, error) {
	i, _, err := s.offsets.search(func(e []byte) bool { return int64(parseOffsetIndexEntry(e).pos) > limit })
	if err != nil {
		return 0, err
	}
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	pos := from
	if i > 0 {
		var b [offsetEntryBytes]byte
		if err := s.offsets.readEntry(i-1, b[:]); err != nil {
			return from, ignoreEOF(err)
		}
		if at := int64(parseOffsetIndexEntry(b[:]).pos); at > from && at <= limit {
			if _, err := w.readHeaderAt(at); err == nil {
				pos = at
			}
		}
	}
	for pos < limit {
		h, err := w.readHeaderAt(pos)
		if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt {
			return limit, nil // The check of the read finds the corrupt batch.
		}
		if err != nil {
			return 0, err
		}
		if pos+int64(h.Size()) > limit {
			break
		}
		pos += int64(h.Size())
	}
	return pos, nil
}

// ScanForEndOffset returns the offset after the last batch, or the base offset if there is none. In a segment
// without sums, it scans the data file, starting at the last indexed batch.
func (s *Segment) ScanForEndOffset() (int64, error) {
	if !s.NeedsAdoption() {
		return s.summed().Offset, nil
	}
	end, size := s.BaseOffset(), s.Size()
	w := s.newBatchHeaderReader(size)
	defer w.close()
	start, _, err := s.findScanStartPosition(w, math.MaxInt64)
	if err != nil {
		return 0, err
	}
	for pos := start; pos < size; {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			if pos, err = w.skipCorruptBytes(pos, end, err); err != nil {
				return 0, err
			}
			continue
		}
		end = h.NextOffset()
		pos += int64(h.Size())
	}
	return end, nil
}

// ForEachBatchHeader calls visit for the header of each batch until visit returns false. It skips
// corrupt bytes. visit must not keep the header after it returns.
func (s *Segment) ForEachBatchHeader(visit func(h batch.Batch) (goOn bool)) error {
	size, from := s.Size(), s.BaseOffset()
	w := s.newBatchHeaderReader(size)
	defer w.close()
	for pos := int64(0); pos < size; {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			pos, err = w.skipCorruptBytes(pos, from, err)
			if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt {
				return nil // No valid batch follows.
			}
			if err != nil {
				return err
			}
			continue
		}
		if !visit(h) {
			return nil
		}
		from = h.NextOffset()
		pos += int64(h.Size())
	}
	return nil
}

// ForEachBatchHeaderInRange calls visit for the header of each batch between the file positions pos
// and limit. It stops if visit returns false or a header is corrupt. visit must not keep the header
// after it returns.
func (s *Segment) ForEachBatchHeaderInRange(pos, limit int64, visit func(batch.Batch) bool) error {
	w := s.newBatchHeaderReader(limit)
	defer w.close()
	for pos < limit {
		h, err := w.readHeaderAt(pos)
		if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt {
			return nil // FindBatchByOffset reports and skips the corruption when a read begins there.
		}
		if err != nil || !visit(h) {
			return err
		}
		pos += int64(h.Size())
	}
	return nil
}

// batchHeaderReader reads the batch headers of a segment in file order. If batches are small, one disk
// read covers several of them. If a batch is large, only its header is read.
type batchHeaderReader struct {
	s     *Segment
	f     *logfiles.Handle
	limit int64
	err   error // Error from opening the file.

	buf            *[bufferBytes]byte
	have           []byte // The filled part of buf.
	at             int64  // File position of the buffered bytes.
	lastBatchBytes int64  // Size of the last batch.
	lastAt         int64  // Its position.
}

func (s *Segment) newBatchHeaderReader(limit int64) *batchHeaderReader {
	w := &batchHeaderReader{s: s, limit: limit, buf: getBuffer()}
	w.f, w.err = s.data().Pin(false)
	return w
}

func (w *batchHeaderReader) close() {
	putBuffer(w.buf)
	if w.err == nil {
		w.f.Unpin()
	}
}

// readHeaderAt returns the header of the batch at pos. The next call may overwrite the returned
// bytes.
func (w *batchHeaderReader) readHeaderAt(pos int64) (batch.Batch, error) {
	if w.err != nil {
		return nil, w.err
	}
	if w.s.endOfCorruptRangeAt(pos) != pos {
		return nil, &CorruptBatchError{w.s.DataFilePath(), pos, "found damaged by a scan"}
	}
	h, err := w.s.headerAt(w, pos, w.limit)
	if err != nil {
		return nil, err
	}
	w.lastBatchBytes, w.lastAt = int64(h.Size()), pos
	return h, nil
}

// skipCorruptBytes returns the position of the next valid batch after the corrupt bytes at pos; see
// Segment.skipCorruptBytes.
func (w *batchHeaderReader) skipCorruptBytes(pos, from int64, why error) (next int64, err error) {
	if w.err != nil {
		return 0, w.err
	}
	// A wrong length of the last batch may have led here, past the start of an intact one.
	if w.lastAt < pos && w.lastAt+w.lastBatchBytes == pos && w.s.endOfCorruptRangeAt(pos) == pos {
		if next, err := w.s.skipCorruptBytes(w.f, w.lastAt, w.limit, from, why); err == nil && next < pos {
			return next, nil
		}
	}
	return w.s.skipCorruptBytes(w.f, pos, w.limit, from, why)
}

// bytesAt implements bytesReader.
func (w *batchHeaderReader) bytesAt(pos, n int64) ([]byte, error) {
	if pos < w.at || pos+n > w.at+int64(len(w.have)) {
		buf := w.buf[:]
		if n > bufferBytes {
			buf = make([]byte, n)
		} else if w.lastBatchBytes > bufferBytes {
			buf = buf[:n]
		}
		read, err := w.f.ReadAt(buf[:max(min(int64(len(buf)), w.limit-pos), 0)], pos)
		w.have, w.at = buf[:read], pos
		if int64(read) < n {
			return nil, cmp.Or(err, io.EOF)
		}
	}
	return w.have[pos-w.at : pos-w.at+n : pos-w.at+n], nil
}

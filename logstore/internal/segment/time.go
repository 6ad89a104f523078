package segment

import (
	"errors"
	"fmt"
	"io"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// TimestampAndOffset describes the record that a search by timestamp has found.
type TimestampAndOffset struct {
	Offset      int64
	TimestampMs int64
	Epoch       int32 // Leader epoch of its batch; -1 if unknown.
}

// FoundRecord is the result of a search in one segment. The search believes the headers that it passes, so the caller must
// verify the batches from ScannedFrom to ScannedTo. That also holds if the search has found nothing, or has failed.
type FoundRecord struct {
	TimestampAndOffset

	ScannedFrom int64 // An offset of the first batch that the search has read.
	ScannedTo   int64 // A file position above that of the last batch that the search has read.
}

// FindRecordByTimestamp returns the first record with timestamp >= ts and offset >= from. The
// parameter limit is the file position where the search stops.
func (s *Segment) FindRecordByTimestamp(ts, from, limit int64) (FoundRecord, bool, error) {
	start, err := s.lookupOffsetByTime(ts, from)
	if err != nil {
		return FoundRecord{}, false, err
	}
	return s.searchFromOffset(start, limit, func(h batch.Batch) bool {
		return h.MaxTimestamp() >= ts && h.LastOffset() >= from
	}, func(offset, recordTS int64) bool {
		return recordTS >= ts && offset >= from
	})
}

// IsOlderThan reports whether all records of the segment are before ts. It compares the time index of an earlier process with
// the batches, once.
func (s *Segment) IsOlderThan(ts int64) (bool, error) {
	newest, offset, err := s.MaxTimestampAndOffset()
	if err != nil || newest >= ts {
		return false, err
	}
	if c := &s.checks; c.trustedFrom.Load() > 0 && !c.newestFits.Load() {
		c.newestFits.Store(s.isNewest(newest, offset))
		return c.newestFits.Load(), nil
	}
	return true, nil
}

// FindMaxTimestampRecord returns the first record with the segment's newest timestamp. The caller
// gets ts and offset from MaxTimestampAndOffset. limit is the file position where the search stops.
func (s *Segment) FindMaxTimestampRecord(ts, offset, limit int64) (FoundRecord, bool, error) {
	return s.searchFromOffset(offset, limit, func(h batch.Batch) bool { return h.MaxTimestamp() == ts },
		func(_, recordTS int64) bool { return recordTS == ts })
}

// lookupOffsetByTime uses the time index to find the offset at which a search by timestamp
// should start. No record before this offset has both timestamp >= ts and offset >= from.
func (s *Segment) lookupOffsetByTime(ts, from int64) (int64, error) {
	i, _, err := s.times.search(func(e []byte) bool { return parseTimeIndexEntry(e).ts >= ts }) // An equal entry with a corrupt offset could fit a later batch.
	if err != nil {
		return 0, err
	}
	if i > 0 {
		var b [timeEntryBytes]byte
		if err := s.times.readEntry(i-1, b[:]); err != nil {
			return 0, ignoreEOF(err)
		}
		// A corrupt entry must not make the search skip records.
		if e := parseTimeIndexEntry(b[:]); s.hasTimestampAt(s.BaseOffset()+int64(e.rel), e.ts) {
			from = max(from, s.BaseOffset()+int64(e.rel))
		}
	}
	return from, nil
}

// searchFromOffset is findFirstMatchingRecord from the last entry of the offset index at or below an offset.
func (s *Segment) searchFromOffset(offset, limit int64, may func(batch.Batch) bool, is func(offset, ts int64) bool) (FoundRecord, bool, error) {
	w := s.newBatchHeaderReader(s.Size())
	start, indexed, err := s.findScanStartPosition(w, offset)
	if w.close(); err != nil {
		return FoundRecord{}, false, err
	}
	found, ok, err := s.findFirstMatchingRecord(start, limit, may, is)
	if found.ScannedFrom = max(indexed, s.BaseOffset()); !ok {
		found.ScannedTo = limit
	}
	return found, ok, err
}

// findFirstMatchingRecord returns the first matching record in the byte range [start, limit). The first callback
// selects the batches to search, by their header. The second callback decides whether a record
// matches.
func (s *Segment) findFirstMatchingRecord(start, limit int64, may func(batch.Batch) bool, is func(offset, ts int64) bool) (FoundRecord, bool, error) {
	w := s.newBatchHeaderReader(limit)
	defer w.close()
	for pos := start; pos < limit; {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			if pos, err = w.skipCorruptBytes(pos, s.BaseOffset(), err); err != nil {
				return FoundRecord{}, false, err
			}
			continue
		}
		size := int64(h.Size())
		if may(h) {
			epoch := h.LeaderEpoch()
			// If the batch has only one record, the header already gives its offset and timestamp.
			// Avoid reading the record, because it may be large.
			if h.RecordCount() == 1 && h.LastOffsetDelta() == 0 && is(h.BaseOffset(), h.MaxTimestamp()) {
				return FoundRecord{TimestampAndOffset: TimestampAndOffset{h.BaseOffset(), h.MaxTimestamp(), epoch}, ScannedTo: pos + size}, true, nil
			}
			b, err := s.batchAt(w, pos, size)
			if err != nil {
				return FoundRecord{}, false, err
			}
			offset, ts, ok, err := firstMatchingRecord(b, is)
			if err != nil {
				return FoundRecord{}, false, fmt.Errorf("%s: batch at position %d: %w", s.DataFilePath(), pos, err)
			}
			if ok {
				return FoundRecord{TimestampAndOffset: TimestampAndOffset{offset, ts, epoch}, ScannedTo: pos + size}, true, nil
			}
		}
		pos += size
	}
	return FoundRecord{}, false, nil
}

func firstMatchingRecord(b batch.Batch, is func(offset, ts int64) bool) (offset, ts int64, ok bool, err error) {
	s := b.NewRecordScanner()
	defer s.Close()
	for correct := b.NewOffsetCorrector(); s.Next(io.Discard); { // A reader that began at a claimed offset could skip other batches.
		if offset := min(correct(s.Offset()), b.LastOffset()); is(offset, s.Timestamp()) {
			return offset, s.Timestamp(), true, nil
		}
	}
	return 0, 0, false, s.Err()
}

// ForEachBatch calls visit for each batch between the file positions start and limit. It does not
// verify checksums. visit must not keep the batch after it returns. It gets old messages converted, so a batch's
// length need not be its size in the file.
func (s *Segment) ForEachBatch(start, limit int64, visit func(b batch.Batch, pos int64) (goOn bool, err error)) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	r := newReadAheadReader(f, start, limit)
	defer r.close()
	for pos := start; pos < limit; {
		if pos = s.endOfCorruptRangeAt(pos); pos >= limit {
			break
		}
		h, err := s.headerAt(r, pos, limit)
		if err != nil {
			return err
		}
		size := int64(h.Size())
		b, err := s.batchAt(r, pos, size)
		if err != nil {
			return err
		}
		if goOn, err := visit(b, pos); err != nil || !goOn {
			return err
		}
		pos += size
	}
	return nil
}

// ForEachValidBatch calls visit for each valid batch between the file positions start and limit. If
// the parameter "past" is true, it skips corrupt bytes. Otherwise it returns a *CorruptBatchError at
// the first corruption.
func (s *Segment) ForEachValidBatch(start, limit int64, past bool, visit func(b batch.Batch, pos int64) (goOn bool, err error)) error {
	from := s.BaseOffset()
	for {
		err := s.ForEachBatch(start, limit, func(b batch.Batch, pos int64) (bool, error) {
			if err := b.CheckCRC(); err != nil {
				return false, &CorruptBatchError{s.DataFilePath(), pos, err.Error()}
			}
			from = b.NextOffset()
			return visit(b, pos)
		})
		why, is := errors.AsType[*CorruptBatchError](err)
		if !is || !past {
			return err
		}
		f, err := s.data().Pin(false)
		if err != nil {
			return err
		}
		start, err = s.skipCorruptBytes(f, why.Position, limit, from, why)
		f.Unpin()
		if _, is := errors.AsType[*CorruptBatchError](err); is {
			return nil // No valid batch follows.
		}
		if err != nil {
			return err
		}
	}
}

func (s *Segment) wrapReadError(pos int64, err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF { //nolint:errorlint // The reader returns them unwrapped.
		return &CorruptBatchError{s.DataFilePath(), pos, "the file ends within a batch"}
	}
	return err
}

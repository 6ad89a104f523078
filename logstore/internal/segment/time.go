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

// FoundRecord is the result of a search in one segment. The search believes the headers that it passes. Unless IsIntact is true,
// the caller must verify the batches from ScannedFrom to ScannedTo. That also holds if the search has found nothing, or has failed.
type FoundRecord struct {
	TimestampAndOffset

	ScannedFrom int64 // An offset of the first batch that the search has read.
	ScannedTo   int64 // A file position above that of the last batch that the search has read.
	IsIntact    bool  // The batches that decide the result have passed the check of Segment.IsIntact.
}

// searchStart is the place where a search by time begins to look at records.
type searchStart struct {
	first       BatchPosition // Only Position, Base and IsConfirmed are set.
	scannedFrom int64         // See FoundRecord.
}

// FindRecordByTimestamp returns the first record with timestamp >= ts and offset >= from. The search stops at end.
func (s *Segment) FindRecordByTimestamp(ts, from int64, end LogPosition) (FoundRecord, bool, error) {
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	start, err := s.startByTime(w, ts, from)
	if err != nil {
		return FoundRecord{}, false, err
	}
	return s.findFirstMatchingRecord(w, start, end, func(h batch.Batch) bool {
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
// gets ts and offset from MaxTimestampAndOffset. The search stops at end.
func (s *Segment) FindMaxTimestampRecord(ts, offset int64, end LogPosition) (FoundRecord, bool, error) {
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	start, err := s.startByOffset(w, offset)
	if err != nil {
		return FoundRecord{}, false, err
	}
	return s.findFirstMatchingRecord(w, start, end, func(h batch.Batch) bool { return h.MaxTimestamp() == ts },
		func(_, recordTS int64) bool { return recordTS == ts })
}

// startByTime uses the time index to find a place before which no record has both timestamp >= ts and offset >= from.
func (s *Segment) startByTime(w *batchHeaderReader, ts, from int64) (searchStart, error) {
	i, _, err := s.times.search(func(e []byte) bool { return parseTimeIndexEntry(e).ts >= ts }) // An equal entry with a corrupt offset could fit a later batch.
	if err != nil {
		return searchStart{}, err
	}
	if i == 0 {
		return s.startByOffset(w, from)
	}
	var b [timeEntryBytes]byte
	if err := s.times.readEntry(i-1, b[:]); err != nil {
		return searchStart{scannedFrom: s.BaseOffset()}, ignoreEOF(err)
	}
	e := parseTimeIndexEntry(b[:])
	offset := s.BaseOffset() + int64(e.rel)
	if offset < from {
		return s.startByOffset(w, from)
	}
	switch p, ok := s.findBatchWithTimestamp(w, offset, e.ts); {
	case !ok: // A corrupt entry must not make the search skip records.
		return s.startByOffset(w, from)
	case p.IsConfirmed && p.Next == offset+1 && e.ts < ts:
		// The entry and the header agree that this batch is too old, so the search need not read its records.
		return searchStart{BatchPosition{Position: p.Position + p.SizeBytes, Base: p.Next, IsConfirmed: true}, offset}, nil
	}
	return s.startByOffset(w, offset)
}

// startByOffset returns the place of the last entry of the offset index at or below an offset.
func (s *Segment) startByOffset(w *batchHeaderReader, offset int64) (searchStart, error) {
	pos, indexed, err := s.findScanStartPosition(w, offset)
	first := BatchPosition{Position: pos, Base: s.BaseOffset(), IsConfirmed: pos == 0}
	if pos > 0 {
		if h, err := w.readHeaderAt(pos); err == nil {
			first.Base, first.IsConfirmed = h.BaseOffset(), h.LastOffset() == indexed
		}
	}
	return searchStart{first, max(indexed, s.BaseOffset())}, err
}

// findFirstMatchingRecord returns the first matching record between start and end. The first callback
// selects the batches to search, by their header. The second callback decides whether a record
// matches.
func (s *Segment) findFirstMatchingRecord(w *batchHeaderReader, start searchStart, end LogPosition,
	may func(batch.Batch) bool, is func(offset, ts int64) bool,
) (FoundRecord, bool, error) {
	w.limit = end.Position
	none, unchecked := FoundRecord{ScannedFrom: start.scannedFrom, ScannedTo: end.Position}, start.first
	for pos := unchecked.Position; pos < end.Position; {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			if pos, err = w.skipCorruptBytes(pos, s.BaseOffset(), err); err != nil {
				return none, false, err
			}
			continue
		}
		size := int64(h.Size())
		if may(h) {
			// The check and the search share one read of the batch.
			r := newIntactReader(w.f, unchecked.Position, pos+size, end)
			isIntact := s.isIntact(r, unchecked, pos+size, end)
			found, ok, err := s.searchBatch(r, h, pos, is)
			if r.close(); err != nil {
				return none, false, err
			} else if ok {
				return FoundRecord{found, start.scannedFrom, pos + size, isIntact}, true, nil
			}
			unchecked = BatchPosition{Position: pos + size, Base: h.NextOffset(), IsConfirmed: isIntact}
		}
		pos += size
	}
	return none, false, nil
}

// searchBatch returns the first matching record of the batch at pos, whose header is h.
func (s *Segment) searchBatch(r bytesReader, h batch.Batch, pos int64, is func(offset, ts int64) bool) (TimestampAndOffset, bool, error) {
	// If the batch has only one record, the header already gives its offset and timestamp.
	// Avoid decompressing the record, because it may be large.
	if h.RecordCount() == 1 && h.LastOffsetDelta() == 0 && is(h.BaseOffset(), h.MaxTimestamp()) {
		return TimestampAndOffset{h.BaseOffset(), h.MaxTimestamp(), h.LeaderEpoch()}, true, nil
	}
	b, err := s.batchAt(r, pos, int64(h.Size()))
	if err != nil {
		return TimestampAndOffset{}, false, err
	}
	offset, ts, ok, err := firstMatchingRecord(b, is)
	if err != nil {
		return TimestampAndOffset{}, false, fmt.Errorf("%s: batch at position %d: %w", s.DataFilePath(), pos, err)
	}
	return TimestampAndOffset{offset, ts, h.LeaderEpoch()}, ok, nil
}

func firstMatchingRecord(b batch.Batch, is func(offset, ts int64) bool) (offset, ts int64, ok bool, err error) {
	s := b.NewRecordScanner()
	defer s.Close()
	for correct := b.NewOffsetCorrector(); s.Next(nil); { // A reader that began at a claimed offset could skip other batches.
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

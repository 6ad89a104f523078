package segment

import (
	"errors"
	"math"
	"time"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// WriteBatches appends whole batches to the data file with one write and adds them to the indexes. If
// the write fails, WriteBatches truncates the file to its old size. If the truncation also fails, the
// error is a *TornWriteError.
func (s *Segment) WriteBatches(batches []byte) error {
	if err := s.ensureMaxTimestampsLoaded(); err != nil {
		return err
	}
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	pos := s.size.Load()
	if n, err := f.WriteAt(batches, pos); err != nil {
		truncateErr := f.Truncate(pos)
		// Without a sync, a power cut could bring a whole batch back. A replay of the write-ahead log would not overwrite it.
		if truncateErr == nil && n >= batch.Batch(batches).Size() {
			truncateErr = f.Sync()
		}
		if truncateErr != nil {
			return &TornWriteError{Path: s.DataFilePath(), Position: pos, Write: err, TruncateErr: truncateErr}
		}
		return err
	}
	s.sums.turn.Lock()
	defer s.sums.turn.Unlock()
	summed, hasSums := s.summed(), !s.NeedsAdoption()
	for rest := batches; len(rest) > 0; {
		h := batch.Batch(rest)
		if batch.IsOldMessage(rest) {
			h, _, _ = batch.ParseStoredHeader(rest) // The caller has checked it.
		}
		s.maybeAddIndexEntries(h, pos)
		if hasSums {
			summed = s.sumBatch(summed, rest, h.Size(), h.NextOffset())
		}
		pos += int64(h.Size())
		rest = rest[h.Size():]
	}
	s.mu.Lock()
	s.size.Store(pos)
	s.mu.summed, s.mu.state = summed, filesOpen
	s.mu.Unlock()
	s.maybeFlushIndexes()
	return nil
}

// ensureMaxTimestampsLoaded loads the segment's newest timestamp and the last time index entry. They are
// initially unknown for a segment that was opened from disk.
func (s *Segment) ensureMaxTimestampsLoaded() error {
	if s.knowsLastTime {
		return nil
	}
	if _, _, err := s.MaxTimestampAndOffset(); err != nil {
		return err
	}
	ts, _, err := s.lastTimeIndexEntry()
	if err != nil {
		return err
	}
	s.lastTime, s.knowsLastTime = ts, true
	return nil
}

// maybeAddIndexEntries adds index entries for the batch h at pos, if enough bytes (index.interval.bytes)
// were appended since the last entry.
func (s *Segment) maybeAddIndexEntries(h batch.Batch, pos int64) {
	last, ts := h.LastOffset(), maxRecordTimestamp(h)
	if pos == 0 {
		s.firstTime, s.knowsFirstTime = ts, true
	}
	s.mu.Lock()
	if ts > s.mu.maxTS {
		s.mu.maxTS, s.mu.maxOff = ts, last
	}
	newest, newestOff := s.mu.maxTS, s.mu.maxOff
	s.mu.Unlock()
	if s.sinceEntry > int64(s.interval) {
		var buf [offsetEntryBytes]byte
		s.offsets.add(appendOffsetIndexEntry(buf[:0], offsetIndexEntry{int32(last - s.BaseOffset()), int32(pos)}))
		s.maybeAddTimeIndexEntry(newest, newestOff)
		s.sinceEntry = 0
	}
	s.sinceEntry += int64(h.Size())
}

// maxRecordTimestamp returns the newest timestamp of the records in a batch. If compaction has
// removed all records, it returns NoTimestamp, although the batch header still has a timestamp.
func maxRecordTimestamp(h batch.Batch) int64 {
	if h.RecordCount() == 0 {
		return NoTimestamp
	}
	return h.MaxTimestamp()
}

// maybeAddTimeIndexEntry adds an entry to the time index if ts is newer than the last entry.
func (s *Segment) maybeAddTimeIndexEntry(ts, offset int64) {
	if ts <= s.lastTime {
		return
	}
	var buf [timeEntryBytes]byte
	s.times.add(appendTimeIndexEntry(buf[:0], timeIndexEntry{ts, int32(offset - s.BaseOffset())}))
	s.lastTime = ts
}

// maybeFlushIndexes writes the buffered index entries to their files once enough have accumulated.
// It ignores errors, because the entries stay buffered; FinalizeIndexes retries the write and reports
// errors.
func (s *Segment) maybeFlushIndexes() {
	if s.offsets.needsFlush() && s.offsets.flush() == nil {
		s.dirty.Store(true)
	}
	if s.times.needsFlush() && s.times.flush() == nil {
		s.dirty.Store(true)
	}
	if s.sums.needsFlush() {
		_ = s.sums.flush()
	}
}

// FinalizeIndexes completes the index files: it adds the final time index entry and writes all entries to
// disk. It is called before the segment is closed for writing and at a clean shutdown. It may
// be called more than once.
func (s *Segment) FinalizeIndexes() error {
	if err := s.ensureMaxTimestampsLoaded(); err != nil {
		return err
	}
	newest, off, err := s.MaxTimestampAndOffset()
	if err != nil {
		return err
	}
	s.maybeAddTimeIndexEntry(newest, off)
	if s.reserved {
		if err := s.truncateData(s.Size()); err != nil { // Free the reserved space that was not used.
			return err
		}
		s.reserved = false
	}
	if len(s.offsets.tail)+len(s.times.tail) > 0 || !s.offsets.exists || !s.times.exists {
		s.dirty.Store(true)
	}
	s.sums.turn.Lock()
	defer s.sums.turn.Unlock()
	if err := errors.Join(s.offsets.flush(), s.times.flush(), s.sums.store()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.state = max(s.mu.state, filesComplete)
	return nil
}

func (s *Segment) setState(state fileState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.state = state
}

// Sync syncs the data file. If sealed is true, it also syncs the index files. Pass true if crash
// recovery will skip this segment. Otherwise the indexes need no sync, because recovery rebuilds
// them.
func (s *Segment) Sync(sealed bool) error {
	f, err := s.data().Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	if err := f.Sync(); err != nil {
		return err
	}
	if !sealed {
		return nil
	}
	s.dirty.Store(false)
	return errors.Join(s.offsets.sync(), s.times.sync(), s.txns.sync(), s.sums.sync())
}

// HasIndexCapacity reports whether the indexes have room for another batch. The parameter last is the
// batch's last offset. indexBytes is the size limit of each index.
func (s *Segment) HasIndexCapacity(last, indexBytes int64) bool {
	switch {
	case last-s.BaseOffset() > math.MaxInt32:
		return false
	case s.offsets.entryCount() >= indexBytes/offsetEntryBytes:
		return false
	case s.times.entryCount() >= indexBytes/timeEntryBytes-1: // Reserve one entry for FinalizeIndexes.
		return false
	}
	return true
}

// AgeForRollCheck returns the segment's age, which decides when the log rolls a new segment. The
// parameter newest is the timestamp of the batch that is about to be appended. The age is newest
// minus the timestamp of the segment's first batch. If the first batch has no timestamp, the age is
// the time since the segment was created.
func (s *Segment) AgeForRollCheck(newest int64, now time.Time) (time.Duration, error) {
	first, ok, err := s.FirstBatchTimestamp()
	if err != nil {
		return 0, err
	}
	if !ok {
		return now.Sub(time.Unix(0, s.createdNs)), nil
	}
	// Clients choose the timestamps, so the difference may overflow.
	ms := newest - first
	switch limit := int64(math.MaxInt64 / time.Millisecond); {
	case newest > 0 && first < 0 && ms < 0, ms > limit:
		ms = limit
	case ms < -limit:
		ms = -limit
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// FirstBatchTimestamp returns the maximum timestamp of the segment's first batch. It returns false if
// the segment is empty or that batch has no timestamp. Only the goroutine that writes the log may
// call it.
func (s *Segment) FirstBatchTimestamp() (int64, bool, error) {
	if s.Size() == 0 {
		return 0, false, nil
	}
	if !s.knowsFirstTime {
		w := s.newBatchHeaderReader(s.Size())
		defer w.close()
		h, err := w.readHeaderAt(0)
		_, corrupt := errors.AsType[*CorruptBatchError](err)
		switch {
		case corrupt: // Use the age of the segment, as if the batch had no timestamp.
			s.firstTime, s.knowsFirstTime = NoTimestamp, true
		case err != nil:
			return 0, false, err
		default:
			s.firstTime, s.knowsFirstTime = h.MaxTimestamp(), true
		}
	}
	return s.firstTime, s.firstTime >= 0, nil
}

// MaxTimestampAndOffset returns the segment's largest record timestamp and the last offset of the
// batch that contains it. If no record has a timestamp, it returns NoTimestamp and the base offset.
func (s *Segment) MaxTimestampAndOffset() (ts, offset int64, err error) {
	s.mu.Lock()
	known := s.mu.known
	ts, offset = s.mu.maxTS, s.mu.maxOff
	s.mu.Unlock()
	if known {
		return ts, offset, nil
	}
	ts, offset, err = s.lastTimeIndexEntry()
	if err != nil {
		return 0, 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.known { // If known, the writer has set a newer timestamp in the meantime.
		s.mu.known, s.mu.maxTS, s.mu.maxOff = true, ts, offset
	}
	return s.mu.maxTS, s.mu.maxOff, nil
}

// CorrectMaxTimestamp compares MaxTimestampAndOffset with the batch that it names and with the later ones. If one does not
// fit, it reads all valid batches, and raises the timestamp to theirs. Only the writer may call it.
func (s *Segment) CorrectMaxTimestamp() (wasTooLow bool, err error) {
	ts, offset, err := s.MaxTimestampAndOffset()
	if err != nil || s.Size() == 0 {
		return false, err
	}
	if s.isNewest(ts, offset) {
		return false, nil
	}
	err = s.ForEachValidBatch(0, s.Size(), true, func(b batch.Batch, _ int64) (bool, error) {
		if b.MaxTimestamp() > ts {
			ts, offset, wasTooLow = b.MaxTimestamp(), b.LastOffset(), true
		}
		return true, nil
	})
	if wasTooLow {
		s.setMaxTimestamp(ts, offset)
	}
	return wasTooLow, err
}

// isNewest reports whether the batch with an offset has the timestamp ts, and no later batch has a newer one. The newest batch
// is usually near the end, so it reads little.
func (s *Segment) isNewest(ts, offset int64) bool {
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	at, hasTimestamp := s.findBatchWithTimestamp(w, offset, ts)
	if at.SizeBytes == 0 || ts >= 0 && !hasTimestamp {
		return false
	}
	_, hasNewer, err := s.findFirstMatchingRecord(w, searchStart{first: BatchPosition{Position: at.Position}}, LogPosition{Position: w.limit},
		func(h batch.Batch) bool { return h.MaxTimestamp() > ts },
		func(_, recordTS int64) bool { return recordTS > ts })
	return err == nil && !hasNewer
}

// HasUndatedEnd reports whether a batch of records without timestamps follows the batch with the newest one.
func (s *Segment) HasUndatedEnd() (has bool, _ error) {
	ts, offset, err := s.MaxTimestampAndOffset()
	if err != nil || ts < 0 {
		return false, err
	}
	at, ok, err := s.FindBatchByOffset(offset, s.Size())
	if err == nil && ok {
		err = s.ForEachBatchHeaderInRange(at.Position, s.Size(), func(h batch.Batch) bool {
			has = h.MaxTimestamp() < 0 && h.RecordCount() > 0 && !h.IsControl()
			return !has
		})
	}
	return has, err
}

// lastTimeIndexEntry returns the last entry of the time index. If the index is empty, it returns
// NoTimestamp and the base offset.
func (s *Segment) lastTimeIndexEntry() (ts, offset int64, err error) {
	n := s.times.entryCount()
	if n == 0 {
		return NoTimestamp, s.BaseOffset(), nil
	}
	var b [timeEntryBytes]byte
	if err := s.times.readEntry(n-1, b[:]); err != nil {
		return 0, 0, err
	}
	e := parseTimeIndexEntry(b[:])
	return e.ts, s.BaseOffset() + int64(e.rel), nil
}

func (s *Segment) setMaxTimestamp(ts, offset int64) {
	s.mu.Lock()
	s.mu.known, s.mu.maxTS, s.mu.maxOff = true, ts, offset
	s.mu.Unlock()
}

// HasUnsyncedIndexes reports whether index files were written after their last sync.
func (s *Segment) HasUnsyncedIndexes() bool { return s.dirty.Load() }

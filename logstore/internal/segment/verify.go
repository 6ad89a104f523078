package segment

import (
	"errors"
	"fmt"
	"math"
)

// CheckAllIndexEntries returns an error if the index files cannot be used. It is meant for files that
// may have changed while the broker was stopped. Unlike SanityCheckIndexes, it reads every entry. It
// also compares the last timestamp in the time index with the batch that the entry points to, because
// retention depends on that timestamp.
func (s *Segment) CheckAllIndexEntries() error {
	if err := s.SanityCheckIndexes(true); err != nil {
		return err
	}
	offset := offsetIndexEntry{}
	err := s.offsets.forEachEntry(func(b []byte) error {
		e := parseOffsetIndexEntry(b)
		if e.rel <= offset.rel || e.pos <= offset.pos || int64(e.pos) >= s.Size() {
			return fmt.Errorf("offset index entry (%d, %d) follows (%d, %d)", e.rel, e.pos, offset.rel, offset.pos)
		}
		offset = e
		return nil
	})
	if err != nil {
		return err
	}
	last := timeIndexEntry{math.MinInt64, -1}
	err = s.times.forEachEntry(func(b []byte) error {
		e := parseTimeIndexEntry(b)
		if e.ts < last.ts || e.rel < last.rel {
			return fmt.Errorf("time index entry (%d, %d) follows (%d, %d)", e.ts, e.rel, last.ts, last.rel)
		}
		last = e
		return nil
	})
	if err != nil || last.rel < 0 || s.Size() == 0 {
		return err
	}
	at, ok, err := s.FindBatchByOffset(s.BaseOffset()+int64(last.rel), s.Size())
	if err != nil || !ok {
		return errors.Join(err, errors.New("last time index entry leads to no batch"))
	}
	w := s.newBatchHeaderReader(s.Size())
	defer w.close()
	h, err := w.readHeaderAt(at.Position)
	if err == nil && h.MaxTimestamp() != last.ts {
		err = fmt.Errorf("last time index entry has timestamp %d, its batch %d", last.ts, h.MaxTimestamp())
	}
	return err
}

// forEachEntry calls visit for every entry in the file. It stops if visit returns an error.
func (x *indexFile) forEachEntry(visit func(entry []byte) error) error {
	if x.stored == 0 {
		return nil
	}
	f, err := x.file.Pin(false)
	if err != nil {
		return err
	}
	defer f.Unpin()
	r := newReadAheadReader(f, 0, x.stored)
	defer r.close()
	for at := int64(0); at < x.stored; at += x.entrySize() {
		entry, err := r.bytesAt(at, x.entrySize())
		if err != nil {
			return err
		}
		if err := visit(entry); err != nil {
			return err
		}
	}
	return nil
}

// CheckLastBatch returns an error if the data file does not end with a valid batch. It scans the
// batch headers, starting at the last indexed batch, and then reads the whole last batch.
func (s *Segment) CheckLastBatch() error {
	size := s.Size()
	w := s.newBatchHeaderReader(size)
	defer w.close()
	pos, err := s.findScanStartPosition(w, math.MaxInt64)
	if err != nil || size == 0 {
		return err
	}
	last, lastBytes := pos, int64(0)
	for ; pos < size; pos += lastBytes {
		h, err := w.readHeaderAt(pos)
		if err != nil {
			return err
		}
		last, lastBytes = pos, int64(h.Size())
	}
	b, err := s.batchAt(w, last, lastBytes)
	if err != nil {
		return err
	}
	if err := b.CheckCRC(); err != nil {
		return &CorruptBatchError{s.DataFilePath(), last, err.Error()}
	}
	return nil
}

package batch

import (
	"fmt"
	"io"
)

// RecordScanner iterates over the records of a batch, but never needs a whole record in memory. So it
// uses little memory even for very large records. It validates every record in the same way as
// RecordIterator. Only one goroutine may use it. Use it like this:
//
//	s := b.NewRecordScanner()
//	defer s.Close()
//	for s.Next(nil) {
//		use(s.Offset(), s.Timestamp())
//	}
//	return s.Err()
type RecordScanner struct {
	batch    Batch // Only the batch header.
	win      *decompressingReader
	left     int32 // Records not yet read.
	record   recordDeltasAndKeyLength
	hasValue bool
	err      error
}

// NewRecordScanner returns a RecordScanner over the records of b, which must be a complete batch and not only a
// header.
//
// Before Close, the caller must neither wait for long nor use a second scanner; see codec.NewReader.
func (b Batch) NewRecordScanner() *RecordScanner {
	s := &RecordScanner{batch: b[:HeaderLen], left: b.RecordCount()}
	if s.left < 0 {
		s.setError(errCount)
	}
	if s.left <= 0 {
		return s
	}
	var err error
	if s.win, err = openDecompressingReader(b); err != nil {
		s.setError(err)
	}
	return s
}

// Next advances to the next record and writes the record's key to the given writer, if that is not nil. It
// returns false at the end and after an error; see Err.
func (s *RecordScanner) Next(key io.Writer) bool {
	if s.left <= 0 || s.err != nil {
		return false
	}
	var err error
	s.record, s.hasValue, err = s.win.scanRecordAndCopyKey(key)
	s.left--
	if err == nil && s.left == 0 {
		err = s.win.checkNoTrailingBytes()
	}
	if err != nil {
		s.setError(err)
		return false
	}
	return true
}

func (s *RecordScanner) setError(err error) { s.err = newCorruptRecordError(s.batch, s.left, err) }

// Offset is the current record's offset.
func (s *RecordScanner) Offset() int64 { return s.batch.BaseOffset() + int64(s.record.offsetDelta) }

// Timestamp returns the current record's timestamp in ms: its create time, or the log append
// time if the batch uses LogAppendTime.
func (s *RecordScanner) Timestamp() int64 { return s.batch.recordTimestamp(s.record.timestampDelta) }

// HasKey reports whether the current record's key is not null.
func (s *RecordScanner) HasKey() bool { return s.record.keyLen >= 0 }

// HasValue reports whether the current record's value is not null.
func (s *RecordScanner) HasValue() bool { return s.hasValue }

// Err returns the *CorruptError that ended the scan, or nil.
func (s *RecordScanner) Err() error { return s.err }

// Close returns the decompressor to its pool. It may be called more than once.
func (s *RecordScanner) Close() {
	if s.win != nil {
		s.win.close()
		s.win, s.left = nil, 0
	}
}

// recordTimestamp is the time in ms of a record with the given timestamp delta.
func (b Batch) recordTimestamp(delta int64) int64 {
	if b.UsesLogAppendTime() {
		return b.MaxTimestamp()
	}
	return b.BaseTimestamp() + delta
}

// newCorruptRecordError returns the error for a record that cannot be read. The parameter left is
// the number of records that follow it in the batch.
func newCorruptRecordError(b Batch, left int32, err error) *CorruptError {
	return &CorruptError{
		Offset: b.BaseOffset(),
		Reason: fmt.Sprintf("record %d of %d", b.RecordCount()-left, b.RecordCount()),
		Err:    err,
	}
}

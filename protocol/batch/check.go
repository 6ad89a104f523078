package batch

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// recordValidator validates the records of a batch against the topic's ValidationRules and collects the errors.
type recordValidator struct {
	rules ValidationRules
	batch Batch

	// lo and hi are the lowest and the highest valid timestamp. checkKeyAndTimestamp is called for
	// every record outside this range. If the producer set the LogAppendTime flag, which is not
	// allowed, lo is greater than hi, so that every record is outside the range.
	lo, hi int64

	newest      int64 // The largest timestamp so far.
	wrongDeltas bool  // An offset delta differs from the record's index.

	faults    []RecordError
	faulty    int64 // Number of invalid records, including those beyond MaxRecordErrors.
	timestamp bool  // At least one record has an invalid timestamp.
}

// checkRecords validates the records of b. newest is their largest timestamp, or NoTimestamp if they
// have none. dense is true if their offset deltas are 0, 1, 2, ….
//
// Like Kafka, checkRecords continues after a record with an invalid key or timestamp, and lists all
// such records in one error. If it cannot parse a record, it stops and returns only the parse error.
func checkRecords(b Batch, r *ValidationRules) (newest int64, dense bool, err error) {
	c := recordValidator{rules: *r, batch: b, newest: NoTimestamp}
	c.lo, c.hi = r.timestampBounds()
	if b.UsesLogAppendTime() {
		c.lo, c.hi = math.MaxInt64, math.MinInt64
	}
	switch {
	case r.SchemaIDs != nil:
		err = c.checkRecordsAndSchemaIDs()
	case b.Codec() == codec.None:
		err = c.checkUncompressedRecords(b.RawRecords())
	default:
		err = c.checkCompressedRecords()
	}
	if err == nil {
		err = c.invalidRecordsError()
	}
	return c.newest, !c.wrongDeltas, err
}

// checkUncompressedRecords checks uncompressed records in place.
func (c *recordValidator) checkUncompressedRecords(p []byte) error {
	base, count := c.batch.BaseTimestamp(), c.batch.RecordCount()
	needKey, fixed := c.rules.Compacted, c.batch.UsesLogAppendTime()
	if fixed {
		base = c.batch.MaxTimestamp()
	}
	lo, hi, newest := c.lo, c.hi, c.newest
	for index := range count {
		s, _, n := scanRecordFast(p)
		if n == 0 {
			var err error
			if s, n, err = scanNextRecord(p); err != nil {
				return newInvalidRecordError(index, err)
			}
		}
		p = p[n:]
		ts := base
		if !fixed {
			ts += s.timestampDelta
		}
		if ts < lo || ts > hi || needKey && s.keyLen < 0 {
			c.checkKeyAndTimestamp(index, ts, s.keyLen >= 0)
		}
		if ts > newest {
			newest = ts
		}
		if s.offsetDelta != index {
			c.wrongDeltas = true
		}
	}
	c.newest = newest
	if len(p) > 0 {
		return newInvalidRecordError(count-1, errRecordsRemain)
	}
	return nil
}

// scanNextRecord checks the record at the start of p, and returns its length including the
// length field.
func scanNextRecord(p []byte) (s recordDeltasAndKeyLength, n int, err error) {
	size, at := decodeVarint32(p)
	if at == 0 || size < 0 || int(size) > len(p)-at {
		return s, 0, errRecordIncomplete
	}
	n = at + int(size)
	s, err = scanRecord(p[at:n])
	return s, n, err
}

// checkCompressedRecords checks compressed records while they are decompressed. It holds only a small
// part of them in memory.
func (c *recordValidator) checkCompressedRecords() error {
	w, err := openDecompressingReader(c.batch)
	if err != nil {
		return newInvalidRecordError(0, err)
	}
	defer w.close()
	base, fixed := c.batch.BaseTimestamp(), c.batch.UsesLogAppendTime()
	if fixed {
		base = c.batch.MaxTimestamp()
	}
	count, maxBytes := c.batch.RecordCount(), cmp.Or(c.rules.MaxRecordBytes, math.MaxInt32)
	for index := range count {
		s, err := w.scanRecord(maxBytes)
		if _, ok := errors.AsType[*recordSizeError](err); ok {
			return newInvalidRecordError(index, fmt.Errorf("%w (max.decompressed.message.bytes)", err))
		}
		if err != nil {
			return newInvalidRecordError(index, err)
		}
		ts := base
		if !fixed {
			ts += s.timestampDelta
		}
		if ts < c.lo || ts > c.hi || c.rules.Compacted && s.keyLen < 0 {
			c.checkKeyAndTimestamp(index, ts, s.keyLen >= 0)
		}
		c.newest = max(c.newest, ts)
		if s.offsetDelta != index {
			c.wrongDeltas = true
		}
	}
	if err := w.checkNoTrailingBytes(); err != nil {
		return newInvalidRecordError(count-1, err)
	}
	return nil
}

// checkKeyAndTimestamp validates one record and adds at most one error to c. Like Kafka, it applies
// only the first of these rules whose condition is true:
//  1. If the topic is compacted and the record has no key, the record is invalid.
//  2. If the topic uses CreateTime and ts is not -1, ts must be in the allowed range.
//  3. If the batch has the LogAppendTime flag, the record is invalid.
func (c *recordValidator) checkKeyAndTimestamp(index int32, ts int64, hasKey bool) {
	r := &c.rules
	lo, hi := r.timestampBounds()
	switch {
	case r.Compacted && !hasKey:
		c.addRecordError(index, "a compacted topic takes no record without a key")
	case !r.LogAppendTime && ts != NoTimestamp:
		if ts < lo || ts > hi {
			c.timestamp = true
			c.addRecordError(index, fmt.Sprintf("timestamp %d is out of range, it should be within [%d, %d]", ts, lo, hi))
		}
	case c.batch.UsesLogAppendTime():
		c.timestamp = true
		c.addRecordError(index, "a producer may not set the timestamp type to LogAppendTime")
	}
}

func (c *recordValidator) addRecordError(index int32, message string) {
	if c.faulty++; c.faulty <= MaxRecordErrors {
		c.faults = append(c.faults, RecordError{index, message})
	}
}

// invalidRecordsError returns an *InvalidRecordsError that lists the invalid records, or nil if there are none.
func (c *recordValidator) invalidRecordsError() error {
	if c.faulty == 0 {
		return nil
	}
	message := fmt.Sprintf("batch rejected: %d of its records are invalid", c.faulty)
	if c.timestamp {
		message = "One or more records have been rejected due to invalid timestamp" // Kafka's text, which its tests compare.
	}
	return &InvalidRecordsError{Timestamp: c.timestamp, Message: message, Records: c.faults}
}

// newInvalidRecordError returns the error for a record that cannot be read.
func newInvalidRecordError(index int32, err error) error {
	if errors.Is(err, codec.ErrCorrupt) {
		return &CompressionError{fmt.Sprintf("record %d: %v", index, err)}
	}
	return newInvalidBatchError("record %d: %v", index, err)
}

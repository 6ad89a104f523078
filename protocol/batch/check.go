package batch

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/codec"
)

// check checks the records of a batch against the rules.
type check struct {
	rules Rules
	batch Batch

	// Timestamps from lo to hi are valid. If the batch claims LogAppendTime, which a
	// producer may not do, the range is empty, so that fault sees every record.
	lo, hi int64

	newest      int64 // The largest timestamp so far.
	wrongDeltas bool  // An offset delta differs from the record's index.

	faults    []RecordError
	faulty    int64 // The number of all faults, also those beyond MaxRecordErrors.
	timestamp bool  // A fault is about a timestamp.
}

// checkRecords checks the records of b. It returns their largest timestamp, at least
// NoTimestamp, and whether their offset deltas are 0, 1, 2, ….
//
// A record that cannot be read ends the check with an error, which replaces the faults
// found so far. Faults of readable records are collected. Kafka does the same.
func checkRecords(b Batch, r *Rules) (newest int64, dense bool, err error) {
	c := check{rules: *r, batch: b, newest: NoTimestamp}
	c.lo, c.hi = r.timestampBounds()
	if b.LogAppendTime() {
		c.lo, c.hi = math.MaxInt64, math.MinInt64
	}
	if b.Codec() == codec.None {
		err = c.checkUncompressed(b.Payload())
	} else {
		err = c.checkCompressed()
	}
	if err == nil {
		err = c.result()
	}
	return c.newest, !c.wrongDeltas, err
}

// checkUncompressed checks uncompressed records in place.
func (c *check) checkUncompressed(p []byte) error {
	base, count := c.batch.BaseTimestamp(), c.batch.Count()
	needKey, fixed := c.rules.Compacted, c.batch.LogAppendTime()
	if fixed {
		base = c.batch.MaxTimestamp()
	}
	lo, hi, newest := c.lo, c.hi, c.newest
	for index := range count {
		s, n := scanShort(p)
		if n == 0 {
			var err error
			if s, n, err = scanNext(p); err != nil {
				return unreadable(index, err)
			}
		}
		p = p[n:]
		ts := base
		if !fixed {
			ts += s.timestampDelta
		}
		if ts < lo || ts > hi || needKey && s.keyLen < 0 {
			c.fault(index, ts, s.keyLen >= 0)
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
		return unreadable(count-1, errRecordsRemain)
	}
	return nil
}

// scanNext checks the record at the start of p, and returns its length including the
// length field.
func scanNext(p []byte) (s scannedRecord, n int, err error) {
	size, at := varint32(p)
	if at == 0 || size < 0 || int(size) > len(p)-at {
		return s, 0, errRecordCut
	}
	n = at + int(size)
	s, err = scanRecord(p[at:n])
	return s, n, err
}

// checkCompressed checks compressed records while they are decompressed. It holds only a small
// part of them in memory.
func (c *check) checkCompressed() error {
	w, err := openWindow(c.batch)
	if err != nil {
		return unreadable(0, err)
	}
	defer w.close()
	base, fixed := c.batch.BaseTimestamp(), c.batch.LogAppendTime()
	if fixed {
		base = c.batch.MaxTimestamp()
	}
	count, maxBytes := c.batch.Count(), cmp.Or(c.rules.MaxRecordBytes, math.MaxInt32)
	for index := range count {
		s, err := w.scan(maxBytes)
		if _, ok := errors.AsType[*recordSizeError](err); ok {
			return unreadable(index, fmt.Errorf("%w (max.decompressed.message.bytes)", err))
		}
		if err != nil {
			return unreadable(index, err)
		}
		ts := base
		if !fixed {
			ts += s.timestampDelta
		}
		if ts < c.lo || ts > c.hi || c.rules.Compacted && s.keyLen < 0 {
			c.fault(index, ts, s.keyLen >= 0)
		}
		c.newest = max(c.newest, ts)
		if s.offsetDelta != index {
			c.wrongDeltas = true
		}
	}
	if err := w.atEnd(); err != nil {
		return unreadable(count-1, err)
	}
	return nil
}

// fault records what is wrong with a record, if anything. It reports one fault per
// record, and a missing key first. Timestamp -1 means "none" and is valid, except in a
// batch that claims LogAppendTime. Kafka accepts such a batch if its timestamp is in
// range and the topic uses the producers' timestamps.
func (c *check) fault(index int32, ts int64, hasKey bool) {
	r := &c.rules
	lo, hi := r.timestampBounds()
	switch {
	case r.Compacted && !hasKey:
		c.note(index, "a compacted topic takes no record without a key")
	case !r.LogAppendTime && ts != NoTimestamp:
		if ts < lo || ts > hi {
			c.timestamp = true
			c.note(index, fmt.Sprintf("timestamp %d is out of range, it should be within [%d, %d]", ts, lo, hi))
		}
	case c.batch.LogAppendTime():
		c.timestamp = true
		c.note(index, "a producer may not set the timestamp type to LogAppendTime")
	}
}

func (c *check) note(index int32, message string) {
	if c.faulty++; c.faulty <= MaxRecordErrors {
		c.faults = append(c.faults, RecordError{index, message})
	}
}

// result returns the error for the collected faults, or nil.
func (c *check) result() error {
	if c.faulty == 0 {
		return nil
	}
	message := fmt.Sprintf("batch rejected: %d of its records are invalid", c.faulty)
	if c.timestamp {
		message = fmt.Sprintf("batch rejected: %d of its records are invalid, with timestamps among the reasons", c.faulty)
	}
	return &RecordsError{Timestamp: c.timestamp, Message: message, Records: c.faults}
}

// unreadable returns the error for a record that cannot be read.
func unreadable(index int32, err error) error {
	return invalid("record %d: %v", index, err)
}

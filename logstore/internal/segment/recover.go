package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// RecoveryResult is the result of Recover: the end offset and any invalid data in the segment.
type RecoveryResult struct {
	Damage    []DamageReport // Damaged ranges that Recover skipped, if asked to skip damage.
	TailBytes int64          // Number of bytes after the last valid batch.
	Reason    error          // Why the trailing bytes are invalid; nil if there are none.
	End       int64          // Offset after the last valid batch.
}

// Recover scans the data file and rebuilds the indexes. It passes each valid batch to visit, which
// may call AddAbortedTxn. If the parameter "past" is true, the scan skips damaged bytes. Otherwise it
// stops at the first damage. Recover does not change the data file. Use TruncateInvalidTail to remove
// invalid bytes at its end.
//
// A batch is valid if it is complete, has message format 2 and has a correct checksum. Also, offsets
// and leader epochs must not decrease from one batch to the next. Unlike Kafka, Recover checks the
// epochs, because a power failure can make truncated batches reappear after newer batches.
func (s *Segment) Recover(past bool, visit func(b batch.Batch) error) (found RecoveryResult, err error) {
	if err := s.deleteIndexes(); err != nil {
		return found, err
	}
	f, err := s.data.Pin(true)
	if err != nil {
		return found, err
	}
	defer f.Unpin()
	info, err := f.Stat()
	if err != nil {
		return found, err
	}
	size := info.Size()
	c := recoveryScanner{s: s, r: newReadAheadReader(f, 0, size), size: size, next: s.base, epoch: batch.NoLeaderEpoch}
	defer c.r.close()
	valid, err := c.scanValidBatches(past, visit)
	if err != nil {
		return found, err
	}
	s.size.Store(size)
	var holes []DamagedRange
	for _, d := range c.damage {
		holes = append(holes, DamagedRange{d.Position, d.Position + d.SizeBytes})
	}
	s.SetDamagedRanges(holes)
	return RecoveryResult{c.damage, size - valid, c.reason, c.next}, s.FinalizeIndexes()
}

// TruncateInvalidTail durably removes the invalid bytes at the end of the file.
func (s *Segment) TruncateInvalidTail(bytes int64) error { return s.truncateData(s.Size() - bytes) }

// deleteIndexes deletes the index files.
func (s *Segment) deleteIndexes() error {
	// Delete the index files instead of truncating them, because a damaged index file may have an
	// invalid size.
	for _, x := range []*indexFile{&s.offsets, &s.times} {
		if err := x.file.remove(); err != nil {
			return err
		}
		x.mu.Lock()
		x.stored, x.tail, x.exists = 0, nil, false
		x.mu.Unlock()
	}
	if err := s.txns.file.remove(); err != nil {
		return err
	}
	s.txns.size.Store(0)
	s.size.Store(0)
	s.SetDamagedRanges(nil)
	s.sinceEntry = 0
	s.firstTime = optionalInt64{}
	s.lastTime = optionalInt64{NoTimestamp, true}
	s.setMaxTimestamp(NoTimestamp, s.base)
	return nil
}

// recoveryScanner holds the state of one call to Recover.
type recoveryScanner struct {
	s      *Segment
	r      *readAheadReader
	size   int64
	next   int64 // Lowest possible offset of the next batch.
	epoch  int32 // Highest leader epoch so far.
	damage []DamageReport
	reason error // Why the scan ended before the end of the file.
}

// scanValidBatches scans the data file and returns the position after the last valid batch.
func (c *recoveryScanner) scanValidBatches(past bool, visit func(batch.Batch) error) (valid int64, err error) {
	for pos := int64(0); pos < c.size; {
		b, why, err := c.readBatch(pos, past)
		if err != nil {
			return 0, err
		}
		if why == nil {
			c.next, c.epoch = b.NextOffset(), max(c.epoch, b.LeaderEpoch())
			c.s.maybeAddIndexEntries(b, pos)
			if err := visit(b); err != nil {
				return 0, err
			}
			pos += int64(len(b))
			valid = pos
			continue
		}
		c.reason = why
		if !past {
			return valid, nil
		}
		next, ok, err := c.s.findNextValidBatch(c.r, pos, c.size, c.next)
		if err != nil || !ok {
			return valid, err
		}
		d := DamageReport{SizeBytes: next - pos, From: c.next, To: -1}
		if corrupt, ok := errors.AsType[*CorruptBatchError](why); ok {
			d.CorruptBatchError = *corrupt
		}
		if h, err := c.r.bytesAt(next, batch.HeaderLen); err == nil {
			d.To = batch.Batch(h).BaseOffset()
		}
		c.damage, c.reason, pos = append(c.damage, d), nil, next
	}
	return valid, nil
}

// readBatch reads the batch at pos and checks its checksum, offset and leader epoch. If the batch
// is invalid, the second result gives the reason.
func (c *recoveryScanner) readBatch(pos int64, past bool) (b batch.Batch, why, err error) {
	if past {
		if why := c.checkOffsetAndEpochAgainstNext(pos); why != nil {
			return nil, why, nil
		}
	}
	b, why, err = c.s.readValidBatch(c.r, pos, c.size)
	if why == nil && err == nil {
		why = c.checkOffsetAndEpochOrder(b, pos)
	}
	return b, why, err
}

// checkOffsetAndEpochOrder returns an error if the batch's offset or leader epoch goes backwards compared
// with the earlier batches.
func (c *recoveryScanner) checkOffsetAndEpochOrder(h batch.Batch, pos int64) error {
	switch {
	case h.BaseOffset() < c.next:
		return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("offset %d follows %d", h.BaseOffset(), c.next-1)}
	case h.LeaderEpoch() < c.epoch && h.LeaderEpoch() >= 0:
		return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("leader epoch %d follows %d", h.LeaderEpoch(), c.epoch)}
	}
	return nil
}

// checkOffsetAndEpochAgainstNext returns an error if the batch at pos has a damaged offset or leader epoch.
// The checksum does not cover these fields, so the function compares the batch with its neighbors.
// The batch counts as damaged if the next batch is in order with the earlier batches, but out of
// order with the batch at pos.
func (c *recoveryScanner) checkOffsetAndEpochAgainstNext(pos int64) error {
	h, err := c.r.bytesAt(pos, batch.HeaderLen)
	if err != nil || c.s.checkBatchHeader(h, pos, c.size) != nil {
		return nil // readValidBatch will report the invalid header.
	}
	b := batch.Batch(bytes.Clone(h))
	if b.BaseOffset() == c.next && b.LeaderEpoch() == c.epoch {
		return nil
	}
	after := pos + int64(b.Size())
	h, err = c.r.bytesAt(after, batch.HeaderLen)
	if err != nil || c.s.checkBatchHeader(h, after, c.size) != nil || c.checkOffsetAndEpochOrder(h, after) != nil {
		return nil
	}
	if a := batch.Batch(h); a.BaseOffset() >= b.NextOffset() && (a.LeaderEpoch() >= b.LeaderEpoch() || a.LeaderEpoch() < 0) {
		return nil
	}
	return &CorruptBatchError{c.s.DataFilePath(), pos, fmt.Sprintf("offset %d and leader epoch %d do not fit the next batch", b.BaseOffset(), b.LeaderEpoch())}
}

// readValidBatch reads the batch at pos and checks its header and checksum. If the batch is
// invalid, the second result gives the reason.
func (s *Segment) readValidBatch(r *readAheadReader, pos, size int64) (b batch.Batch, why, err error) {
	h, err := r.bytesAt(pos, batch.HeaderLen)
	if err != nil {
		return nil, s.convertEOFToCorruptError(pos, err), ignoreUnexpectedEOF(err)
	}
	if err := s.checkBatchHeader(h, pos, size); err != nil {
		if old, ok := errors.AsType[*LegacyMessageFormatError](err); ok && s.isLegacyMessageAt(r, h, pos) {
			return nil, nil, old
		}
		return nil, err, nil
	}
	whole, err := r.bytesAt(pos, int64(batch.Batch(h).Size()))
	if err != nil {
		return nil, s.convertEOFToCorruptError(pos, err), ignoreUnexpectedEOF(err)
	}
	b = whole
	if err := b.CheckCRC(); err != nil {
		return nil, &CorruptBatchError{s.DataFilePath(), pos, err.Error()}, nil
	}
	return b, nil, nil
}

func (s *Segment) convertEOFToCorruptError(pos int64, err error) error {
	if ignoreUnexpectedEOF(err) != nil {
		return nil
	}
	return &CorruptBatchError{s.DataFilePath(), pos, "the file ends within a batch"}
}

func ignoreUnexpectedEOF(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// isLegacyMessageAt reports whether the bytes at pos are a valid message of format 0 or 1. It returns
// false for a format 2 batch whose magic byte is damaged.
func (s *Segment) isLegacyMessageAt(r *readAheadReader, h batch.Batch, pos int64) bool {
	const crcAt, coveredFrom = 12, 16
	msg, err := r.bytesAt(pos, int64(h.Size()))
	return err == nil && binary.BigEndian.Uint32(msg[crcAt:]) == crc32.ChecksumIEEE(msg[coveredFrom:])
}

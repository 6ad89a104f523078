package segment

import (
	"errors"
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A data file holds batches, and from before Kafka 0.11 also messages of the formats 0 and 1. Readers of this
// package see such a message as the header that batch.ParseStoredHeader makes for it. That header's Size is the
// size in the file; its length is not.

// bytesReader returns n bytes from a file position. The next call may overwrite them.
type bytesReader interface {
	bytesAt(pos, n int64) ([]byte, error)
}

// headerAt returns the header of the batch at pos, or a *CorruptBatchError if it is not plausible. The valid
// bytes end at limit. It verifies the checksum only of an old message, which it has to read completely.
func (s *Segment) headerAt(r bytesReader, pos, limit int64) (batch.Batch, error) {
	h, err := r.bytesAt(pos, max(min(batch.HeaderLen, limit-pos), batch.MinStoredLen))
	if err == nil && batch.IsOldMessage(h) {
		h, err = s.oldHeaderAt(r, h, pos, limit)
	} else if err == nil {
		err = s.checkBatchHeader(h, pos, limit)
	}
	if err != nil {
		return nil, s.wrapReadError(pos, err)
	}
	return h, nil
}

// oldHeaderAt is headerAt for the old message that begins with the given bytes.
func (s *Segment) oldHeaderAt(r bytesReader, start batch.Batch, pos, limit int64) (batch.Batch, error) {
	// Check these first, so that a corrupt length rarely causes a large read.
	if err := s.checkPlace(start.BaseOffset(), 0, pos, int64(start.Size()), limit); err != nil {
		return nil, err
	}
	whole, err := r.bytesAt(pos, int64(start.Size()))
	if err != nil {
		return nil, err
	}
	h, _, err := batch.ParseStoredHeader(whole)
	if err != nil {
		return nil, &CorruptBatchError{s.DataFilePath(), pos, err.Error()}
	}
	s.sawOld.Store(true)
	return h, s.checkPlace(h.BaseOffset(), h.LastOffsetDelta(), pos, int64(h.Size()), limit)
}

// HasSeenOldMessages reports whether a reader has met a message of format 0 or 1 in this segment.
func (s *Segment) HasSeenOldMessages() bool { return s.sawOld.Load() }

// checkBatchHeader returns an error if h is not a plausible header for a batch of format 2 at pos. h has at least
// batch.MinStoredLen bytes.
func (s *Segment) checkBatchHeader(h batch.Batch, pos, limit int64) error {
	var reason string
	switch {
	case h.Magic() != batch.Magic:
		reason = fmt.Sprintf("magic is %d", h.Magic())
	case len(h) < batch.HeaderLen:
		reason = fmt.Sprintf("%d bytes are left, fewer than a header", len(h))
	case h.Size() < batch.HeaderLen:
		reason = fmt.Sprintf("length field is %d, smaller than the header", h.Size()-lengthOverhead)
	default:
		return s.checkPlace(h.BaseOffset(), h.LastOffsetDelta(), pos, int64(h.Size()), limit)
	}
	return &CorruptBatchError{s.DataFilePath(), pos, reason}
}

// checkPlace returns an error if a batch with these offsets and this size cannot be at pos.
func (s *Segment) checkPlace(base int64, lastDelta int32, pos, size, limit int64) error {
	var reason string
	switch last := base + int64(lastDelta); {
	case pos+size > limit:
		reason = fmt.Sprintf("batch of %d bytes ends after %d, where the valid bytes end", size, limit)
	case lastDelta < 0 || base < s.BaseOffset() || base > math.MaxInt64-math.MaxInt32-1:
		reason = fmt.Sprintf("offsets %d+%d do not belong to segment %d", base, lastDelta, s.BaseOffset())
	case last-s.BaseOffset() > math.MaxInt32:
		reason = fmt.Sprintf("offset %d is too far above segment %d", last, s.BaseOffset())
	default:
		return nil
	}
	return &CorruptBatchError{s.DataFilePath(), pos, reason}
}

// batchAt returns the whole batch whose header is at pos. An old message is converted, so the result may not have
// the given size. It does not verify the checksum of a batch of format 2.
func (s *Segment) batchAt(r bytesReader, pos, size int64) (batch.Batch, error) {
	stored, err := r.bytesAt(pos, size)
	if err != nil {
		return nil, s.wrapReadError(pos, err)
	}
	b, _, err := batch.ParseStored(stored)
	if err != nil {
		return nil, &CorruptBatchError{s.DataFilePath(), pos, err.Error()}
	}
	return b, nil
}

// readValidBatch reads the batch at pos and checks its header and checksum. If the batch is
// invalid, the second result gives the reason. For an old message, b is only a header.
func (s *Segment) readValidBatch(r *readAheadReader, pos, size int64) (b batch.Batch, why, err error) {
	b, err = s.headerAt(r, pos, size)
	if err == nil {
		var whole []byte
		if whole, err = r.bytesAt(pos, int64(b.Size())); !batch.IsOldMessage(whole) {
			b, err = whole, s.wrapReadError(pos, err)
		}
	}
	if _, corrupt := errors.AsType[*CorruptBatchError](err); corrupt {
		return nil, err, nil
	}
	if err != nil {
		return nil, nil, err
	}
	if err := b.CheckCRC(); err != nil {
		return nil, &CorruptBatchError{s.DataFilePath(), pos, err.Error()}, nil
	}
	return b, nil, nil
}

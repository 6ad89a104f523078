package batch

import (
	"encoding/binary"
	"fmt"
)

// ConfirmOffset is for a batch of a Fetch response that follows a gap. No checksum covers its offset, so a flipped bit may
// have made that gap. rest is the response behind the batch.
//
// It returns an error if the next batch contradicts the offset. isConfirmed is false if nothing tells. A reader should
// then ask for the batch again, unless it was the first of the response.
func (b Batch) ConfirmOffset(rest []byte, highWatermark int64) (isConfirmed bool, _ error) {
	const offsetBytes = 8
	if len(rest) < offsetBytes {
		return b.NextOffset() == highWatermark, nil
	}
	if next := int64(binary.BigEndian.Uint64(rest)); next < b.NextOffset() {
		return false, fmt.Errorf("it has the offsets %d to %d, and the next one begins at %d", b.BaseOffset(), b.LastOffset(), next)
	}
	return true, nil
}

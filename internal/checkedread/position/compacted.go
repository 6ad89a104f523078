package position

import "errors"

// CompactedRange records that a reader has passed offsets whose records compaction had removed. The newer records with the same
// keys lie below HighWatermark. If a replica that lacks such a newer record and has not compacted yet becomes the leader, the
// older record is current again, and the reader has never seen it. The zero value means that no such offsets were passed.
type CompactedRange struct {
	// First is at or below the first offset whose record compaction had removed.
	First         int64 `json:"first"`
	HighWatermark int64 `json:"high_watermark"`
	// Epoch is the leader epoch of the offset before HighWatermark, or -1.
	Epoch int32 `json:"leader_epoch"`
}

// EpochEnd asks a leader for its newest leader epoch that is not above the given one, and for the end offset of that epoch (KIP-279).
type EpochEnd func(epoch int32) (found int32, end int64, _ error)

var errLowWatermark = errors.New("compaction has removed records, and the high watermark of the new leader is too low to tell for which; " +
	"the partition needs min.insync.replicas")

// NewCompactedRange returns the range for records that compaction has removed from the offset first on. It calls ask to find the range's
// Epoch: the leader epoch that wrote the last offset below the high watermark. The current epoch, seen.Epoch, will not do if it has no
// records yet, because other replicas never learn of such an epoch. After an error, the reader must not read past the offset first.
func NewCompactedRange(first int64, seen Seen, ask EpochEnd) (CompactedRange, error) {
	t := CompactedRange{first, seen.HighWatermark, seen.Epoch}
	for t.Epoch > 0 {
		epoch, end, err := ask(t.Epoch - 1)
		if err != nil || epoch < 0 || epoch >= t.Epoch || end < t.HighWatermark {
			return t, err
		}
		if end > t.HighWatermark { // The high watermark may have been higher when the cleaner ran (KIP-207).
			return t, errLowWatermark
		}
		t.Epoch = epoch
	}
	return t, nil
}

// FindCompacted returns the first offset in [from, to) whose record compaction may have removed from the batches, or the range's end if there is
// none. Offsets lost to corruption do not count. Given an offset, lostBefore returns the end of the lost range that begins there, or that offset.
func FindCompacted[B Batch](from, to int64, batches []B, lostBefore func(next int64) int64) int64 {
	for _, b := range batches {
		from = lostBefore(from)
		if b.BaseOffset() > from || from < b.NextOffset() && int64(b.RecordCount()) < b.NextOffset()-b.BaseOffset() {
			return min(from, to)
		}
		from = b.NextOffset()
	}
	return to
}

// Join returns a range that covers both t and a later range.
func (t CompactedRange) Join(later CompactedRange) CompactedRange {
	if t == (CompactedRange{}) {
		return later
	}
	if later.HighWatermark > t.HighWatermark { // A new leader's high watermark can be lower for a moment.
		t.HighWatermark, t.Epoch = later.HighWatermark, later.Epoch
	}
	return t
}

// NeedsCheck reports whether a reader at offset must ask the leader if the log still has all offsets below t.HighWatermark. It
// need not ask if it has read past those offsets, because the epoch check of each fetch then covers them. Nor need it ask if
// the leader has not changed since t.Epoch. leaderEpoch is the current leader's epoch, or -1 if that is unknown.
func (t CompactedRange) NeedsCheck(offset int64, leaderEpoch int32) bool {
	return offset < t.HighWatermark && t.Epoch >= 0 && (leaderEpoch < 0 || leaderEpoch > t.Epoch)
}

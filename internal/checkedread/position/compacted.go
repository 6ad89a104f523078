package position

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

package position

import (
	"reflect"
	"slices"
)

// End is a reader's position in a partition: the next offset, and what the reader needs to notice later that the log has lost
// or replaced records that it has read (a fork). A table stores it as JSON. Its methods return changed copies.
type End struct {
	Offset int64 `json:"offset"` // The next offset to read.
	// Epoch is the leader epoch of the last batch that was read, or -1.
	Epoch int32 `json:"epoch"`
	// Runs has the leader epochs of all offsets that were read, oldest first. Like a replica's epoch cache (KIP-279), it helps to
	// find the offset at which the log diverged, even if that lies several epochs back.
	Runs []Run `json:"runs,omitempty"`
	// ReadEpoch is the epoch of the newest leader from which the partition was read. An older leader may lack some of the records read.
	ReadEpoch int32 `json:"read_epoch,omitzero"`
	// AbortedSpan is an upper bound of the length, in offsets, of any aborted transaction that the reader has seen.
	AbortedSpan int64 `json:"aborted_span,omitzero"`
	// TxnSpan is an upper bound of the length, in offsets, of any transaction whose records the reader has seen, committed or aborted.
	TxnSpan int64 `json:"txn_span,omitzero"`
	// Open has the outcomes of the transactions whose markers lie at or after Offset. A check of Epoch cannot show the loss of those markers.
	Open Open `json:"open,omitzero"`
	// Compacted lists the ranges in which compaction had removed records before the reader got there. The newest range is not
	// merged with the older ones, so that a loss at the end of the log seldom makes the reader rewind to the oldest range.
	Compacted []CompactedRange `json:"thinned,omitempty"`
	// Baseline is the partition's state when the topic's table was turned on. Only records that compaction removes later count as missing from the table.
	Baseline Baseline `json:"baseline,omitzero"`
	// FollowsGap means that the log start offset was at or above Offset when it was last seen, and that the reader has read no batch since.
	FollowsGap bool `json:"follows_gap,omitzero"`
	// OldEnd is the offset after the newest batch that was read and had no leader epoch (message formats v0 and v1), or 0.
	OldEnd int64 `json:"old_end,omitzero"`
	// Denied is nil unless the log has diverged and the search for the point of divergence has failed. This End is then only a safe
	// lower bound, and Denied is the position that the leader rejected. The next search starts from Denied.
	Denied *End `json:"denied,omitzero"`
	// Sums has running checksums of the batches read, if the partition is a mirror. They show whether batches that the mirror has
	// lost and copied again are the same. The last sum is at Offset, and older sums are increasingly far apart.
	Sums []Sum `json:"sums,omitempty"`
}

// A Baseline describes a partition at the time when its topic's table was turned on. Records that compaction had removed by
// then do not count as missing from the table. With the zero value, all removed records count as missing.
type Baseline struct {
	CompactedEnd int64 `json:"compacted_end,omitzero"` // The leader had compacted its log up to this offset.
	End          int64 `json:"end,omitzero"`           // The high watermark.
	// SourceEnd is, for a mirror of a compacted topic, the source partition's high watermark as read soon after the table was
	// turned on. So all records from that offset on were written while the table existed. It is valid only if HasSourceEnd is set.
	SourceEnd    int64 `json:"source_end,omitzero"`
	HasSourceEnd bool  `json:"has_source_end,omitzero"`
}

// HasUndatedCompaction reports whether compaction may have removed records that a mirror had not yet copied when its table was turned
// on. The source may have removed them before or after the table was turned on, so they do not count as missing from the table.
func (e End) HasUndatedCompaction() bool {
	b := e.Baseline
	isBelow := func(t CompactedRange) bool { return t.First < b.SourceEnd }
	return b.End < b.SourceEnd && slices.ContainsFunc(e.Compacted, isBelow)
}

// A Run gives the leader epoch of the offsets from Start up to the next Run. Epoch is -1 if they were skipped, or their epoch is not known.
type Run struct {
	Epoch int32 `json:"e"`
	Start int64 `json:"s"`
}

// A Sum is a running checksum of the batches below an offset. Only the difference between two sums has a meaning.
type Sum struct {
	Offset int64  `json:"o"`
	Value  uint64 `json:"v"`
}

// Add returns the checksum s extended by the offsets of the batch that lie in [s.Offset, end). The result is the same whether a
// batch is added at once or in parts.
func (s Sum) Add(b Header, end int64) Sum {
	base, end := b.BaseOffset(), min(b.NextOffset(), end)
	weight := (uint64(base)<<32 | uint64(b.CRC())) * 0x9e3779b97f4a7c15 // Mix the bits, so that two changes do not cancel out.
	return Sum{end, s.Value + (weight^weight>>29|1)*uint64(max(end-max(base, s.Offset), 0))}
}

// WithSums returns the new position e with updated checksums: the Sums of the previous position, from, plus one at e.Offset. batches are the
// batches between the two positions. To keep the list short, old sums are dropped, until about two remain per eightfold distance from e.Offset.
func WithSums[B Header](e, from End, batches []B) End {
	if len(from.Sums) == 0 {
		from.Sums = []Sum{{Offset: from.Offset}}
	}
	sum := from.Sums[len(from.Sums)-1]
	for _, b := range batches {
		sum = sum.Add(b, e.Offset)
	}
	e.Sums = append(slices.Clone(from.Sums), sum)
	for i := len(e.Sums) - 2; i > 0; i-- {
		if e.Offset-e.Sums[i-1].Offset <= 8*(e.Offset-e.Sums[i+1].Offset) {
			e.Sums = slices.Delete(e.Sums, i, i+1)
		}
	}
	return e
}

// Is reports whether two positions are equal in all fields.
func (e End) Is(other End) bool { return reflect.DeepEqual(e, other) }

// Advance returns the position after reading up to offset. epoch is the leader epoch of the batches read, or -1 if they have none.
func (e End) Advance(offset int64, epoch int32) End {
	if epoch < 0 && offset > e.Offset {
		e.OldEnd = offset
	}
	return e.moveTo(offset, epoch)
}

func (e End) moveTo(offset int64, epoch int32) End {
	if epoch != e.Epoch {
		e.Runs = append(slices.Clip(e.Runs), Run{epoch, e.Offset})
	}
	e.Offset, e.Epoch, e.FollowsGap, e.Sums = offset, epoch, false, nil
	return e
}

// Skip returns the position after a jump to the log start offset start, for a log that has deleted the records from e.Offset up to there.
func (e End) Skip(start int64) End {
	e = e.moveTo(start, -1)
	e.Open, e.FollowsGap = e.Open.Skip(start), true // Keep Compacted, because another replica may still have those offsets.
	return e
}

// GapEnd returns the offset after the newest range in e.Runs without a leader epoch, such as deleted offsets that the reader skipped, or 0.
func (e End) GapEnd() int64 {
	end := e.Offset
	for _, r := range slices.Backward(e.Runs) {
		if r.Epoch < 0 {
			return end
		}
		end = r.Start
	}
	return 0
}

// Rewind returns the newest position at or below offset whose leader epoch is known, so that a leader can check it. If none
// exists, the result is at or below the first offset that was read. Rewind drops the transaction outcomes in Open.
func (e End) Rewind(offset int64) End {
	e = e.rewindRuns(offset)
	var compacted []CompactedRange
	for _, t := range e.Compacted {
		if t.First < e.Offset {
			compacted = append(compacted, t)
		}
	}
	e.Compacted = compacted
	return e
}

func (e End) rewindRuns(offset int64) End {
	e.Offset, e.Sums = min(e.Offset, offset), nil
	for i, r := range slices.Backward(e.Runs) {
		if r.Start < e.Offset && r.Epoch >= 0 {
			e.Epoch, e.Runs, e.Open, e.FollowsGap = r.Epoch, e.Runs[:i+1], Open{Since: e.Offset}, false
			return e
		}
		e.Offset = min(e.Offset, r.Start)
	}
	e.Epoch, e.Runs, e.Open, e.FollowsGap, e.OldEnd = -1, nil, Open{}, true, 0
	return e
}

// Before returns the newest position up to which a log that has rejected e.Epoch may still agree with what was read. lastEpoch and lastEnd are
// the leader's diverging epoch (-1 if unknown) and its end offset. The leader may reject the result too, so the caller must check it again.
func (e End) Before(lastEpoch int32, lastEnd int64) End {
	if i := slices.IndexFunc(e.Runs, func(r Run) bool { return r.Epoch > lastEpoch }); i >= 0 && lastEpoch >= 0 {
		lastEnd = min(lastEnd, e.Runs[i].Start)
	}
	return e.Rewind(lastEnd)
}

// WithCompacted returns e with a new compacted range, which must begin after the existing ones.
func (e End) WithCompacted(t CompactedRange) End {
	n := len(e.Compacted)
	if n > 0 && t.First < e.Compacted[n-1].HighWatermark { // Join overlapping ranges, so that only the last one can reach beyond Offset.
		n--
		t = e.Compacted[n].Join(t)
	}
	e.Compacted = append(e.Compacted[:n:n], t)
	return e
}

// BeforeRevived returns the position from which to read again if the log has lost the offsets from e.Offset on. Compaction may
// have removed earlier records in favor of the lost ones, and those earlier records may now be current again. So it rewinds e to
// the start of the first range in e.Compacted whose HighWatermark is above e.Offset. If there is no such range, it returns e.
func (e End) BeforeRevived() End {
	if i := slices.IndexFunc(e.Compacted, func(t CompactedRange) bool { return e.Offset < t.HighWatermark }); i >= 0 {
		return e.Rewind(e.Compacted[i].First)
	}
	return e
}

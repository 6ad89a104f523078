package position

import (
	"reflect"
	"slices"
)

// End is a reader's position in a partition, with the evidence that can later show a fork. A table stores it as JSON.
// Its methods return changed copies.
type End struct {
	Offset int64 `json:"offset"` // The next offset to read.
	// Epoch is the leader epoch of the last batch that was read, or -1.
	Epoch int32 `json:"epoch"`
	// Runs has the epochs of all offsets that were read, oldest first. Like a replica's epoch cache (KIP-279), it
	// locates a fork that lies several epochs back.
	Runs []Run `json:"runs,omitempty"`
	// ReadEpoch is the newest leader epoch in which the partition was read. An older leader may lack some of the rows.
	ReadEpoch int32 `json:"read_epoch,omitzero"`
	// AbortedSpan is an upper bound of the offsets that one aborted transaction has spanned.
	AbortedSpan int64 `json:"aborted_span,omitzero"`
	// TxnSpan is the same bound for any transaction with records.
	TxnSpan int64 `json:"txn_span,omitzero"`
	// Open has the outcomes of the transactions whose markers lie beyond Offset. Epoch cannot show the loss of those markers.
	Open Open `json:"open,omitzero"`
	// Compacted lists the ranges that compaction had emptied before they were read. The newest range is kept separate
	// from the older ones, so that a fork seldom rewinds to the very first.
	Compacted []CompactedRange `json:"thinned,omitempty"`
	// Baseline separates the records that compaction removed before the table was turned on from those that it removed later.
	Baseline Baseline `json:"baseline,omitzero"`
	// FollowsGap means that the log began at Offset or later, and that no batch was read since.
	FollowsGap bool `json:"follows_gap,omitzero"`
	// OldEnd is the end of the newest batch without a leader epoch that was read, or 0. Messages of the formats 0 and 1
	// have no epoch.
	OldEnd int64 `json:"old_end,omitzero"`
	// Denied is set if this position is only a lower bound of a fork, because the log could not be read. It is the
	// position that the leader rejected, from which a later search starts again.
	Denied *End `json:"denied,omitzero"`
	// Sums has running checksums of the batches, if the log is a mirror. The last one is at Offset, and older ones are
	// increasingly far apart.
	Sums []Sum `json:"sums,omitempty"`
}

// A Baseline describes a partition at the time when its table was turned on. With the zero value, each offset that
// compaction has emptied is a gap.
type Baseline struct {
	CompactedEnd int64 `json:"compacted_end,omitzero"` // The leader had compacted its log up to this offset.
	End          int64 `json:"end,omitzero"`           // The high watermark.
	// SourceEnd is the high watermark at the source of a compacted mirror, read as soon as possible after the table was
	// turned on. All later offsets are newer than the table. It is valid only if HasSourceEnd is set.
	SourceEnd    int64 `json:"source_end,omitzero"`
	HasSourceEnd bool  `json:"has_source_end,omitzero"`
}

// HasUndatedCompaction reports whether compaction may have emptied offsets that a mirror had yet to copy when its table was
// turned on. Nothing shows whether the source removed those records before or after that, so they do not count as a gap.
func (e End) HasUndatedCompaction() bool {
	b := e.Baseline
	isBelow := func(t CompactedRange) bool { return t.First < b.SourceEnd }
	return b.End < b.SourceEnd && slices.ContainsFunc(e.Compacted, isBelow)
}

// A Run is the offsets from Start up to the next run. Its epoch is -1 for a gap, and for runs that were forgotten.
type Run struct {
	Epoch int32 `json:"e"`
	Start int64 `json:"s"`
}

// A Sum is a running checksum of the batches below an offset. Only the difference between two sums has a meaning.
type Sum struct {
	Offset int64  `json:"o"`
	Value  uint64 `json:"v"`
}

// Add returns the sum after a batch, or after the part of it below end. The result is the same whether a batch is added
// at once or in parts.
func (s Sum) Add(b Header, end int64) Sum {
	base, end := b.BaseOffset(), min(b.NextOffset(), end)
	weight := (uint64(base)<<32 | uint64(b.CRC())) * 0x9e3779b97f4a7c15 // Mix the bits, so that two changes do not cancel out.
	return Sum{end, s.Value + (weight^weight>>29|1)*uint64(max(end-max(base, s.Offset), 0))}
}

// WithSums returns e with its sums, after the batches were read from an earlier position. It keeps about two sums for
// each factor of eight in the distance from e.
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

// Is reports whether two ends are the same.
func (e End) Is(other End) bool { return reflect.DeepEqual(e, other) }

// Advance returns the end at a higher offset. The batches between have the epoch, which may be -1.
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

// Skip returns the end at the start of a log that has deleted the offsets between.
func (e End) Skip(start int64) End {
	e = e.moveTo(start, -1)
	e.Open, e.FollowsGap = e.Open.Skip(start), true // Keep Compacted, because another replica may still have those offsets.
	return e
}

// GapEnd returns the end of the newest run without an epoch, or 0.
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

// Rewind returns the newest position at or below an offset that has a known epoch, so that a leader can confirm it. If
// none exists, the result is at or below the first offset that was read. The result has no outcomes of transactions.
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

// Before returns the newest position that a forked log may share with e. lastEpoch is the log's newest epoch up to
// e.Epoch, or -1 if that is unknown, and lastEnd is its end. The log may reject the result too, so the caller must ask
// again.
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

// BeforeRevived rewinds the position of a fork to the first compacted range whose replacing records lie beyond it,
// because those may be lost.
func (e End) BeforeRevived() End {
	if i := slices.IndexFunc(e.Compacted, func(t CompactedRange) bool { return e.Offset < t.HighWatermark }); i >= 0 {
		return e.Rewind(e.Compacted[i].First)
	}
	return e
}

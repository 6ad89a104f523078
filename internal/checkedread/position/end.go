package position

import (
	"reflect"
	"slices"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/metadata"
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
	// ReadEpoch is the epoch of the leader from which the reader last got batches. Only later truncations concern the reader.
	ReadEpoch int32 `json:"read_epoch,omitzero"`
	// Open has the outcomes of the transactions whose markers lie at or after Offset. A check of Epoch cannot show the loss of those markers.
	Open Open `json:"open,omitzero"`
	// Compacted lists the ranges in which compaction had removed records before the reader got there. The newest range is not
	// merged with the older ones, so that a loss at the end of the log seldom makes the reader rewind to the oldest range.
	Compacted []CompactedRange `json:"thinned,omitempty"`
	// Baseline is the partition's state when the topic's table was turned on. Only records that compaction removes later count as missing from the table.
	Baseline Baseline `json:"baseline,omitzero"`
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
	// End was the partition's high watermark at that time.
	End int64 `json:"end,omitzero"`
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
	// Newest is set if several old runs were joined to save space. It is the newest of their epochs, and Epoch is then -1.
	Newest int32 `json:"n,omitzero"`
}

// A Sum is a running checksum of the batches below an offset. Only the difference between two sums has a meaning.
type Sum struct {
	Offset int64  `json:"o"`
	Value  uint64 `json:"v"`
}

// Add returns the checksum s extended by the offsets of the batch that lie in [s.Offset, end). The result is the same whether a
// batch is added at once or in parts.
func (s Sum) Add(b client.FetchedBatch, end int64) Sum {
	base, end := b.BaseOffset(), min(b.NextOffset(), end)
	weight := (uint64(base)<<32 | uint64(b.CRC())) * 0x9e3779b97f4a7c15 // Mix the bits, so that two changes do not cancel out.
	return Sum{end, s.Value + (weight^weight>>29|1)*uint64(max(end-max(base, s.Offset), 0))}
}

// WithSums returns the new position e with updated checksums: the Sums of the previous position, from, plus one at e.Offset. batches are the
// batches between the two positions. To keep the list short, old sums are dropped, until about two remain per eightfold distance from e.Offset.
func (e End) WithSums(from End, batches []client.FetchedBatch) End {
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

// NewestEpoch returns the newest leader epoch that the reader has seen. Older releases did not always store ReadEpoch.
func (e End) NewestEpoch() int32 {
	newest := max(e.ReadEpoch, e.Epoch, e.Open.Seen.Epoch)
	for _, c := range e.Compacted {
		newest = max(newest, c.Epoch)
	}
	return newest
}

// Advance returns the position after reading up to offset. epoch is the leader epoch of the batches read, or -1 if they have none.
func (e End) Advance(offset int64, epoch int32) End {
	if epoch != e.Epoch {
		e.Runs = append(slices.Clip(e.Runs), Run{Epoch: epoch, Start: e.Offset})
	}
	e.Offset, e.Epoch, e.Sums = offset, epoch, nil
	return e
}

// Skip returns the position after a jump to the log start offset start, for a log that has deleted the records from e.Offset up to there.
func (e End) Skip(start int64) End {
	e = e.Advance(start, -1)
	e.Open = e.Open.Skip(start) // Keep Compacted, because another replica may still have those offsets.
	return e
}

// Rewind returns the position at an earlier offset. It forgets the outcomes of the transactions that are open there.
// If offset is not below e.Offset, it returns e.
func (e End) Rewind(offset int64) End {
	if offset >= e.Offset {
		return e
	}
	e.Offset, e.Epoch, e.Open, e.Sums = offset, -1, Open{Since: offset}, nil
	e.Runs = keepWhile(e.Runs, func(r Run) bool { return r.Start < offset })
	e.Compacted = keepWhile(e.Compacted, func(c CompactedRange) bool { return c.First < offset })
	if n := len(e.Runs); n > 0 {
		e.Epoch = e.Runs[n-1].Epoch
	}
	return e
}

// keepWhile returns a copy of the leading elements for which keep is true, or nil if there are none.
func keepWhile[T any](list []T, keep func(T) bool) (kept []T) {
	for i := 0; i < len(list) && keep(list[i]); i++ {
		kept = append(kept, list[i])
	}
	return kept
}

// Truncate returns the position before the first batch that the truncation has removed, or e if it has removed none.
func (e End) Truncate(t metadata.Truncation) End {
	if i := slices.IndexFunc(e.Runs, func(r Run) bool { return t.Removes(max(r.Epoch, r.Newest), 0) }); i >= 0 {
		e = e.Rewind(e.Runs[i].Start)
	}
	if e = e.Rewind(t.End); t.Removes(e.Epoch, e.Offset) { // A reader without Runs knows only that its last batch is gone.
		e = e.Rewind(e.Offset - 1)
	}
	return e
}

// Before returns the newest position with a known leader epoch up to which a log that has rejected e.Epoch may still agree with what was read.
// lastEpoch and lastEnd are the leader's diverging epoch (-1 if unknown) and its end offset. The leader may reject the result too.
func (e End) Before(lastEpoch int32, lastEnd int64) End {
	e = e.Truncate(metadata.Truncation{LastEpoch: lastEpoch, End: lastEnd})
	for e.Epoch < 0 && len(e.Runs) > 0 {
		e = e.Rewind(e.Runs[len(e.Runs)-1].Start)
	}
	return e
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

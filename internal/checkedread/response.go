package checkedread

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Response is the result of a fetch from one partition.
type Response struct {
	// Start is the log start offset. If it is above the requested offset, there are no batches.
	Start int64
	// Stable is the last stable offset. It is below HighWatermark while a transaction is open.
	Stable, HighWatermark int64
	// CompactedEnd is the offset up to which the leader has compacted its log. It is 0 after a [Peek].
	CompactedEnd int64
	// Batches have valid checksums and rising offsets. The first one may begin below the requested offset.
	Batches []client.FetchedBatch
	// Lost lists the offset ranges, before and between the batches, whose records the leader has lost to corruption.
	Lost []Range
	// Aborted lists the aborted transactions whose offsets overlap the batches. It may also list some that begin after the batches.
	Aborted []position.Txn
	// Fork is set if the log has lost or replaced records that the caller read before the requested offset.
	Fork *Fork

	// Truncations lists where the partition may have lost committed records. It is also set together with Fork, or a higher Start.
	Truncations metadata.Truncations
	// IsForeign means that the leader does not report truncations, because it runs Apache Kafka or Moldau 0.3.0.
	IsForeign bool
	// IsUnchecked means that the leader is older than Kafka 2.7, and cannot check epochs.
	IsUnchecked bool
	// LacksEpochEnd means that the leader knows no end offset for the epoch of a [position.CompactedRange], so that range could not be checked.
	LacksEpochEnd bool
}

// Range is the offsets from Start up to End, which is not included.
type Range struct{ Start, End int64 }

// HasOtherBatch reports whether the log has replaced the batch that holds the offset end.Offset-1. read identifies the batch
// that the caller saw there earlier, and r is a new response for that offset. The leader's epoch check misses such a change if
// an epoch was used twice, as after a disk was restored from a snapshot. readsOn means that the caller will fetch from end next.
// A batch with a newer epoch is then not reported, because the leader's check of that fetch locates the divergence more exactly.
func (r *Response) HasOtherBatch(end position.End, read position.BatchID, readsOn bool) bool {
	found, epoch := position.BatchBefore(end.Offset, r.Batches), r.EpochBefore(end.Offset)
	switch {
	case read.IsOld || found.IsOld:
		return read.Contradicts(found)
	case epoch < 0:
		return false
	case epoch == end.Epoch:
		return read.Contradicts(found)
	case epoch < end.Epoch: // If compaction had removed the batch, the stored epoch is that of a later batch.
		return read != position.BatchID{}
	}
	return !readsOn && r.Batches[0].BaseOffset() < end.Offset // Otherwise compaction has removed the batch since.
}

// HoldsBack reports whether the response has no batch although offset lies in the committed log, as while the leader loads tiered data.
func (r *Response) HoldsBack(offset int64) bool {
	return len(r.Batches) == 0 && r.Start <= offset && offset < r.Stable
}

// SkipLost returns the end of the range in r.Lost that begins at offset. If there is no such range, it returns offset.
func (r *Response) SkipLost(offset int64) int64 {
	for _, lost := range r.Lost {
		if lost.Start == offset {
			return lost.End
		}
	}
	return offset
}

// FindCompacted returns the first offset in [from, to) whose record compaction may have removed, or to if compaction has removed none.
// Offsets lost to corruption do not count.
func (r *Response) FindCompacted(from, to int64) int64 {
	for _, b := range r.Batches {
		from = r.SkipLost(from)
		if b.BaseOffset() > from || from < b.NextOffset() && int64(b.RecordCount()) < b.NextOffset()-b.BaseOffset() {
			return min(from, to)
		}
		from = b.NextOffset()
	}
	return to
}

// Advance returns the transactions that are open at the end of the offset range [from, to). r must be the response to a fetch at the start
// of that range, and open has the transactions that were open there. leaderEpoch is the epoch that the fetch has named.
func (r *Response) Advance(open position.Open, from, to int64, leaderEpoch int32) position.Open {
	return position.Advance(open, from, to, r.Batches, r.Aborted, position.Seen{Epoch: leaderEpoch, HighWatermark: r.HighWatermark})
}

// EpochBefore returns the leader epoch of the batch that holds offset-1, or of the next batch if that one is gone. Without either it returns -1.
func (r *Response) EpochBefore(offset int64) int32 {
	if i := slices.IndexFunc(r.Batches, func(b client.FetchedBatch) bool { return b.NextOffset() >= offset }); i >= 0 {
		return r.Batches[i].LeaderEpoch()
	}
	return -1
}

// RecordLimits limit the memory for reading one Kafka record. A record that exceeds them becomes a row with an error in _kafka.error.
type RecordLimits struct {
	Bytes   int64 // Of a record in a compressed batch.
	Headers int   // Their memory is 50 times their bytes.
}

// Records returns the committed records of a batch from an offset on. Each record is valid until the next one. If the
// batch is invalid, the last element is an error.
//
// It does not use the decoder of franz-go, which stops at some records that Kafka accepts.
func Records(b client.FetchedBatch, limits RecordLimits, partition int32, from int64) iter.Seq2[*columns.Record, error] {
	return func(yield func(*columns.Record, error) bool) {
		if b.IsControl() || b.IsAborted {
			return
		}
		r, it, tooMany := &columns.Record{Partition: partition}, b.Records(limits.Bytes), b.CheckRoomForRecords()
		defer it.Close()
		it.PassOversizedRecords()
		it.LimitHeaders(limits.Headers + 1)
		for correct := b.NewOffsetCorrector(); tooMany == nil && it.Next(); {
			if r.Offset = correct(it.Offset()); r.Offset < from {
				continue
			}
			from = r.Offset + 1
			in := it.Record()
			r.Timestamp, r.Key, r.Value, r.Headers, r.Err = it.Timestamp(), in.Key, in.Value, in.Headers, nil
			if it.IsOversized() {
				r.Err = fmt.Errorf("the record has more than %d bytes, so its row has none of them", limits.Bytes)
			} else if len(r.Headers) > limits.Headers {
				r.Err = fmt.Errorf("the record has more than %d headers, so its row has only the first ones", limits.Headers)
			}
			if !yield(r, nil) {
				return
			}
		}
		if err := cmp.Or(tooMany, it.Err()); err != nil {
			yield(nil, err)
		}
	}
}

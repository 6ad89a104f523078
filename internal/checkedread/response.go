package checkedread

import (
	"cmp"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/rows/columns"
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
	// Lost lists the offsets before and between the batches that the leader has lost to corruption.
	Lost []Range
	// Aborted lists the aborted transactions that are open anywhere in the batches, and maybe later ones.
	Aborted []position.Txn
	// AbortedSpan is the distance from the start of the oldest transaction in Aborted to the end of the batches, or 0.
	AbortedSpan int64
	// Fork is set if the log does not continue the requested position.
	Fork *Fork

	// IsUnchecked means that the leader is older than Kafka 2.7, and cannot check epochs.
	IsUnchecked bool
	// LacksEpochEnd means that the leader cannot tell whether it has kept the records that replace a compacted range.
	LacksEpochEnd bool
}

// Range is the offsets from Start up to End, which is not included.
type Range struct{ Start, End int64 }

// Fork says that a log has another history than the one that was read.
type Fork struct {
	// Epoch is the log's newest epoch that is not above the requested one, and End is the end of that epoch. If Epoch
	// is -1, the histories differ from End on, or earlier.
	Epoch int32
	End   int64
	// IsRevival means that the rows are correct, but records that compaction had removed from End on may be current again.
	IsRevival bool
}

// HoldsBack reports whether the response has no batch, although the log has committed the requested offset.
func (r *Response) HoldsBack(offset int64) bool {
	return len(r.Batches) == 0 && r.Start <= offset && offset < r.Stable
}

// SkipLost returns the end of the lost range that begins at an offset, or that offset if no such range exists.
func (r *Response) SkipLost(offset int64) int64 {
	for _, lost := range r.Lost {
		if lost.Start == offset {
			return lost.End
		}
	}
	return offset
}

// FindCompacted returns a lower bound of the first offset in [from, to) that compaction has removed, or else to.
func (r *Response) FindCompacted(from, to int64) int64 {
	return position.FindCompacted(from, to, r.Batches, r.SkipLost)
}

// Advance returns the transactions that are open at the offset to. open has those at the requested offset, from.
func (r *Response) Advance(open position.Open, from, to int64, leaderEpoch int32) position.Open {
	return position.Advance(open, from, to, r.Batches, r.Aborted, position.Seen{Epoch: r.newestEpoch(leaderEpoch), HighWatermark: r.HighWatermark})
}

// newestEpoch corrects a leader epoch that comes from outdated metadata.
func (r *Response) newestEpoch(leaderEpoch int32) int32 {
	if n := len(r.Batches); n > 0 {
		return max(leaderEpoch, r.Batches[n-1].LeaderEpoch())
	}
	return leaderEpoch
}

// EpochBefore returns the leader epoch of the first batch that reaches an offset, or -1.
func (r *Response) EpochBefore(offset int64) int32 {
	if i := slices.IndexFunc(r.Batches, func(b client.FetchedBatch) bool { return b.NextOffset() >= offset }); i >= 0 {
		return r.Batches[i].LeaderEpoch()
	}
	return -1
}

// Records returns the committed records of a batch from an offset on. Each record is valid until the next one. If the
// batch is invalid, the last element is an error.
//
// It does not use the decoder of franz-go, which stops at some records that Kafka accepts.
func Records(b client.FetchedBatch, limits columns.RecordLimits, partition int32, from int64) iter.Seq2[*columns.Record, error] {
	return func(yield func(*columns.Record, error) bool) {
		if b.IsControl() || b.IsAborted {
			return
		}
		r, it, tooMany := &columns.Record{Partition: partition}, limits.Records(b.Batch), b.CheckRoomForRecords()
		defer it.Close()
		for correct := b.NewOffsetCorrector(); tooMany == nil && it.Next(); {
			if r.Offset = correct(it.Offset()); r.Offset < from {
				continue
			}
			from = r.Offset + 1
			if limits.Read(it, r); !yield(r, nil) {
				return
			}
		}
		if err := cmp.Or(tooMany, it.Err()); err != nil {
			yield(nil, err)
		}
	}
}

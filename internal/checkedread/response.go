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
	// Lost lists the offset ranges, before and between the batches, whose records the leader has lost to corruption.
	Lost []Range
	// Aborted lists the aborted transactions whose offsets overlap the batches. It may also list some that begin after the batches.
	Aborted []position.Txn
	// AbortedSpan is the number of offsets from the start of the oldest transaction in Aborted to the end of the batches, or 0.
	AbortedSpan int64
	// Fork is set if the log has lost or replaced records that the caller read before the requested offset.
	Fork *Fork

	// IsUnchecked means that the leader is older than Kafka 2.7, and cannot check epochs.
	IsUnchecked bool
	// LacksEpochEnd means that the leader knows no end offset for the epoch of a [position.CompactedRange], so that range could not be checked.
	LacksEpochEnd bool
}

// Range is the offsets from Start up to End, which is not included.
type Range struct{ Start, End int64 }

// Fork means that a log has diverged from what was read from it: it has lost or replaced records, as after an unclean election.
type Fork struct {
	// Epoch is the log's newest leader epoch that is not above the requested one, and End is the end offset of that epoch. If Epoch
	// is -1, the log differs from what was read at the offset End, or already before it.
	Epoch int32
	End   int64
	// IsRevival means that the records that were read are unchanged, but the log may have lost later records. The older records with the
	// same keys, which compaction had removed from the offset End on, may then be current again, and the caller has never read them.
	IsRevival bool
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
func (r *Response) FindCompacted(from, to int64) int64 {
	return position.FindCompacted(from, to, r.Batches, r.SkipLost)
}

// Advance returns the transactions that are open at the end of the offset range [from, to). r must be the response to a fetch at the start
// of that range, and open has the transactions that were open there. leaderEpoch is the leader's epoch, as far as the caller knows it.
func (r *Response) Advance(open position.Open, from, to int64, leaderEpoch int32) position.Open {
	return position.Advance(open, from, to, r.Batches, r.Aborted, position.Seen{Epoch: r.newestEpoch(leaderEpoch), HighWatermark: r.HighWatermark})
}

// newestEpoch returns leaderEpoch, or the epoch of the last batch if that is higher, because leaderEpoch may come from outdated metadata.
func (r *Response) newestEpoch(leaderEpoch int32) int32 {
	if n := len(r.Batches); n > 0 {
		return max(leaderEpoch, r.Batches[n-1].LeaderEpoch())
	}
	return leaderEpoch
}

// EpochBefore returns the leader epoch of the batch that holds offset-1, or of the next batch if that one is gone. Without either it returns -1.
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

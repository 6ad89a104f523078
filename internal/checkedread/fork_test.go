package checkedread

import (
	"context"
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// epochLog has a batch for each offset from 0 on, with that leader epoch.
type epochLog []int32

func (log epochLog) EpochEnd(_ context.Context, _ Partition, asked int32) (found int32, end int64, _ error) {
	found = -1
	for _, epoch := range log {
		if epoch <= asked {
			found, end = epoch, end+1
		}
	}
	return found, end, nil
}

func (log epochLog) Fetch(ctx context.Context, p Partition, from Request) (Response, error) {
	var fork Fork
	fork.Epoch, fork.End, _ = log.EpochEnd(ctx, p, from.LastEpoch)
	if from.LastEpoch >= 0 && (fork.Epoch < from.LastEpoch || fork.End < from.Offset) {
		return Response{Fork: &fork, IsForeign: true}, nil
	}
	f := Response{Stable: int64(len(log)), IsForeign: true}
	for offset := from.Offset; offset < f.Stable; offset++ {
		f.Batches = append(f.Batches, client.FetchedBatch{Batch: batch.NewEmptyBatch(batch.DefaultHeaderFields(offset, log[offset]), 0, 0)})
	}
	return f, nil
}

// moldauLog is an epochLog that begins at start, and reports its truncations.
type moldauLog struct {
	epochLog

	start       int64
	truncations metadata.Truncations
}

func (log moldauLog) Fetch(ctx context.Context, p Partition, from Request) (f Response, err error) {
	if from.Offset >= log.start {
		f, err = log.epochLog.Fetch(ctx, p, from)
	}
	f.Start, f.Truncations, f.IsForeign = log.start, log.truncations, false
	return f, err
}

// readUpTo returns the position of a reader that has read one batch for each epoch. It has skipped the offsets with the epoch -1.
func readUpTo(epochs ...int32) position.End {
	end := position.End{Epoch: -1}
	for offset, epoch := range epochs {
		end = end.Advance(int64(offset+1), epoch)
	}
	return end
}

func TestForkAndCommonPosition(t *testing.T) {
	const none = -1
	lost := func(lastEpoch int32, end, firstOpen int64) metadata.Truncations {
		return metadata.Truncations{{Epoch: 5, LastEpoch: lastEpoch, End: end, FirstOpen: firstOpen}}
	}
	after := func(later metadata.Truncations, end, firstOpen int64) metadata.Truncations {
		return append(metadata.Truncations{{Epoch: 3, LastEpoch: 1, End: end, FirstOpen: firstOpen}}, later...)
	}
	afterTheLoss := readUpTo(1, 1, -1, -1)
	afterTheLoss.ReadEpoch = 5
	underALaterLeader := readUpTo(1, 1, 2)
	underALaterLeader.ReadEpoch = 4
	compacted := readUpTo(1, 1, 1).WithCompacted(position.CompactedRange{First: 1, HighWatermark: 5, Epoch: 2})
	for name, c := range map[string]struct {
		from position.End
		log  Log
		want int64 // The offset at which the reader goes on, or none if it sees no fork.
	}{
		"a truncation has taken nothing that was read": {readUpTo(1, 1), moldauLog{epochLog{1, 1, 5}, 0, lost(1, 2, 2)}, none},
		"the reader has read after the truncation":     {afterTheLoss, moldauLog{epochLog{1, 1, 5, 5}, 4, lost(1, 2, 2)}, none},
		"the log was cut":                            {readUpTo(1, 1, 1), moldauLog{epochLog{1, 1, 5, 5}, 0, lost(1, 2, 2)}, 2},
		"retention has passed the cut":               {readUpTo(1, 1, 1), moldauLog{epochLog{1, 1, 5, 5, 5}, 4, lost(1, 2, 2)}, 2},
		"the cut lies in offsets that were skipped":  {readUpTo(1, -1, -1, 1), moldauLog{epochLog{1, 1, 5, 5}, 0, lost(1, 2, 2)}, 2},
		"the cut lies in messages without an epoch":  {readUpTo(-1, -1, -1), moldauLog{epochLog{-1, -1, 5}, 0, lost(-1, 2, 2)}, 2},
		"a longer log lacks an epoch":                {readUpTo(1, 2, 2), moldauLog{epochLog{1, 1, 1, 1, 5}, 4, lost(1, 4, 4)}, 1},
		"the log has an epoch that the reader lacks": {readUpTo(1, 1, 1, 3), moldauLog{epochLog{1, 2, 2, 2, 5}, 0, lost(2, 4, 4)}, 1},
		"only the epoch check shows the loss":        {underALaterLeader, moldauLog{epochLog{1, 1, 1, 3, 5}, 0, lost(3, 4, 4)}, 2},
		"a transaction has lost its marker":          {readUpTo(1, 1, 1, 1), moldauLog{epochLog{1, 1, 1, 5}, 0, lost(1, 3, 1)}, 1},
		"compaction has emptied an epoch":            {readUpTo(1, 2), moldauLog{epochLog{1, 1, 3}, 0, nil}, none},
		"Apache Kafka lacks an epoch":                {readUpTo(1, 2), epochLog{1, 1, 3}, 1},
		"a disk was rolled back":                     {readUpTo(1, 1, 1), moldauLog{epochLog{1, 1, 2, 2}, 0, nil}, 2},

		"two truncations only look like one cut": {readUpTo(1, 1, 1), moldauLog{epochLog{1, 2, 5}, 0, after(lost(2, 2, 2), 3, 3)}, 1},
		"a marker that was lost is back":         {readUpTo(1, 1, 3, 3), moldauLog{epochLog{1, 1, 1, 1, 5}, 0, after(lost(1, 4, 4), 2, 1)}, 1},
		"that marker was skipped":                {readUpTo(1, 1, -1, 3), moldauLog{epochLog{1, 1, 1, 5}, 0, after(lost(1, 3, 3), 2, 1)}, 1},

		"a record that has replaced another is lost": {compacted, moldauLog{epochLog{1, 1, 1, 2, 5, 5}, 3, lost(2, 4, 4)}, 1},
		"that record is kept":                        {compacted, moldauLog{epochLog{1, 1, 1, 2, 2, 5}, 0, lost(2, 5, 5)}, none},
		"the epoch of that record is emptied":        {compacted, moldauLog{epochLog{1, 1, 1, 1, 1, 1, 3}, 0, nil}, none},
		"Apache Kafka has that record":               {compacted, epochLog{1, 1, 1, 2, 2, 3}, none},
		"Apache Kafka has lost that record":          {compacted, epochLog{1, 1, 1, 2, 3, 3}, 1},
		"Apache Kafka has another history as long":   {compacted, epochLog{1, 1, 1, 1, 1, 3}, 1},
	} {
		r, common := Reader{Log: c.log, Epoch: 5}, position.End{Offset: none}
		f, err := r.Fetch(t.Context(), c.from, OneBatch)
		if err == nil && f.Fork != nil {
			common, err = r.FindCommon(t.Context(), c.from, f.Fork)
		}
		if err != nil || common.Offset != c.want {
			t.Errorf("%s: the reader goes on at %d, want %d: %v", name, common.Offset, c.want, err)
		}
	}
}

func TestCompactedRangeHasTheEpochOfItsLastOffset(t *testing.T) {
	for hw, want := range map[int64]int32{2: 1, 3: 3, 4: 3, 5: 4} {
		r := Reader{Log: epochLog{1, 1, 3, 3, 4}[:hw], Epoch: 7}
		f, _ := r.FetchAt(t.Context(), 0, OneBatch)
		f.HighWatermark = hw - 1
		if got, err := r.NewCompactedRange(t.Context(), 0, &f); err == nil {
			t.Errorf("a high watermark below the leader's epoch gives %+v", got)
		}
		f.HighWatermark = hw
		if got, err := r.NewCompactedRange(t.Context(), 0, &f); err != nil || got.Epoch != want {
			t.Errorf("got %+v, want the epoch %d: %v", got, want, err)
		}
	}
}

// loadingLog is still loading its records from a bucket.
type loadingLog struct{ epochLog }

func (log loadingLog) Fetch(ctx context.Context, p Partition, from Request) (Response, error) {
	f, err := log.epochLog.Fetch(ctx, p, from)
	f.Batches = nil
	return f, err
}

// The topic has copied its last batch again while it was a mirror.
func TestSlowBucketIsNoFork(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(2, 1)
	end.Sums = []position.Sum{{Offset: 0}, {Offset: 2}}
	r := Reader{Log: loadingLog{epochLog{1, 2}}}
	if f, err := r.Fetch(t.Context(), end, OneBatch); !errors.Is(err, ErrNoRecords) {
		t.Errorf("the fork is %v: %v", f.Fork, err)
	}
}

func TestLowStableOffsetIsNotBlamedOnTheBucket(t *testing.T) {
	r := Reader{Log: epochLog{}}
	if _, err := r.Scan(t.Context(), 0, 5, nil); err == nil || errors.Is(err, ErrNoRecords) {
		t.Errorf("the error is %v", err)
	}
}

// txnLog has the given batches, and has lost the marker of a transaction that began at offset 0. It lists no abort.
type txnLog struct {
	epochLog

	batches []batch.Batch
	stable  int64
}

func (log txnLog) Fetch(_ context.Context, _ Partition, from Request) (Response, error) {
	f := Response{Stable: log.stable, HighWatermark: 4, Truncations: metadata.Truncations{{Epoch: 2, LastEpoch: 1, End: 3}}}
	for _, b := range log.batches {
		if b.NextOffset() > from.Offset && b.BaseOffset() < log.stable {
			f.Batches = append(f.Batches, client.FetchedBatch{Batch: b})
		}
	}
	return f, nil
}

// The producer 7 has written the offset 0. The reader is at offset 2.
func TestLostMarker(t *testing.T) {
	record := func(offset, producer int64) batch.Batch {
		fields := batch.DefaultHeaderFields(offset, 1)
		fields.ProducerID, fields.Transactional = producer, producer >= 0
		b := batch.NewBuilder(fields)
		b.Append(1, nil, nil)
		return b.Build()
	}
	txn, all := []position.Txn{{Producer: 7}}, []batch.Batch{record(0, 7), record(1, -1), record(2, -1)}
	for name, c := range map[string]struct {
		open   position.Open
		log    txnLog
		isFork bool
	}{
		"committed again":                     {position.Open{Committed: txn}, txnLog{nil, all, 4}, false},
		"aborted, then committed":             {position.Open{Aborted: txn}, txnLog{nil, all, 4}, true},
		"still open":                          {position.Open{Aborted: txn}, txnLog{nil, all, 0}, false},
		"compaction has removed its record":   {position.Open{Committed: txn}, txnLog{nil, all[1:], 4}, true},
		"the reader has forgotten its result": {position.Open{Since: 2}, txnLog{nil, all, 4}, true},
	} {
		end := position.End{Offset: 2, Epoch: 1, Open: c.open}
		if f, err := (Reader{Log: c.log, Epoch: 2}).Fetch(t.Context(), end, OneBatch); err != nil || f.Fork != nil != c.isFork || c.isFork && f.Fork.End != 0 {
			t.Errorf("%s: the fork is %+v: %v", name, f.Fork, err)
		}
	}
}

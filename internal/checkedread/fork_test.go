package checkedread

import (
	"context"
	"errors"
	"slices"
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
		return Response{Fork: &fork}, nil
	}
	f := Response{Stable: int64(len(log))}
	for offset := from.Offset; offset < f.Stable; offset++ {
		f.Batches = append(f.Batches, client.FetchedBatch{Batch: batch.NewEmptyBatch(batch.DefaultHeaderFields(offset, log[offset]), 0, 0)})
	}
	return f, nil
}

// openLog begins at an offset, where a transaction is open.
type openLog struct {
	epochLog

	start int64
}

func (log openLog) Fetch(ctx context.Context, p Partition, from Request) (Response, error) {
	if f, err := log.epochLog.Fetch(ctx, p, from); f.Fork != nil {
		return f, err
	}
	return Response{Start: log.start, Stable: log.start, HighWatermark: int64(len(log.epochLog))}, nil
}

// The transaction has a row before the gap. Its commit marker at offset 6 is lost.
func TestForkInATransactionAcrossAGap(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(2, 1).Skip(5).Advance(7, 1)
	r := Reader{Log: openLog{epochLog{1, 1, 1, 1, 1, 1, 2}, 5}}
	if common, err := r.findStable(t.Context(), end, &Fork{Epoch: 1, End: 6}); err != nil || common.Offset != 0 {
		t.Errorf("the table goes on at %d: %v", common.Offset, err)
	}
}

// As before, but the table has not reached the marker, and the log shows nothing of the transaction any more.
func TestForkBeforeTheMarkerOfATransactionAcrossAGap(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(2, 1).Skip(5).Advance(7, 1)
	end.Open.Committed = []position.Txn{{Producer: 1, First: 1}}
	r := Reader{Log: epochLog{1, 1, 1, 1, 1, 1, 2}}
	if common, err := r.findStable(t.Context(), end, &Fork{Epoch: 1, End: 6}); err != nil || common.Offset != 1 {
		t.Errorf("the table goes on at %d: %v", common.Offset, err)
	}
}

// The table has the epoch 1 up to offset 3, then a gap, and the epoch 3 from offset 5 to 8. The replica that leads now
// has lost the offset 7, and still has the offsets of the gap.
func TestForkBeforeAGap(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(3, 1).Skip(5).Advance(8, 3)
	for name, c := range map[string]struct {
		log  epochLog
		want int64
	}{
		"the gap has hidden nothing":         {epochLog{1, 1, 1, 2, 2, 3, 3, 4}, 7},
		"the gap has hidden an earlier fork": {epochLog{1, 1, 2, 2, 2, 3, 3, 4}, 2},
	} {
		r := Reader{Log: c.log}
		if common, err := r.findStable(t.Context(), end, &Fork{Epoch: 3, End: 7}); err != nil || common.Offset != c.want {
			t.Errorf("%s: the table goes on at %d, want %d: %v", name, common.Offset, c.want, err)
		}
	}
}

// oldLog has a record for each offset. It confirms each epoch, as a leader does below its first one.
type oldLog []int32

func (log oldLog) EpochEnd(_ context.Context, _ Partition, epoch int32) (int32, int64, error) {
	return epoch, int64(len(log)), nil
}

func (log oldLog) Fetch(_ context.Context, _ Partition, from Request) (Response, error) {
	f := Response{Stable: int64(len(log)), HighWatermark: int64(len(log))}
	for offset := from.Offset; offset < f.Stable; offset++ {
		fields := batch.DefaultHeaderFields(offset, log[offset])
		fields.ProducerID = 1
		f.Batches = append(f.Batches, client.FetchedBatch{Batch: batch.NewEmptyBatch(fields, 0, 0)})
	}
	return f, nil
}

func TestForkAtMessagesWithoutAnEpoch(t *testing.T) {
	old := position.End{Epoch: -1}.Advance(3, -1)
	for name, c := range map[string]struct {
		end       position.End
		log       oldLog
		hasForked bool
	}{
		"the same old messages":       {old, oldLog{-1, -1, -1, 1}, false},
		"the same batch behind them":  {old.Advance(4, 1), oldLog{-1, -1, -1, 1, 2}, false},
		"fewer old messages":          {old, oldLog{-1, -1, 1, 1}, true},
		"fewer, with the same end":    {old, oldLog{-1, -1, 1}, true},
		"more old messages":           {old.Advance(4, 1), oldLog{-1, -1, -1, -1, -1}, true},
		"more, up to the table's end": {old.Advance(4, 1), oldLog{-1, -1, -1, -1, 2}, true},
	} {
		r := Reader{Log: c.log}
		f, err := r.Fetch(t.Context(), c.end, OneBatch)
		if err != nil || f.Fork != nil != c.hasForked {
			t.Errorf("%s: the fork is %v: %v", name, f.Fork, err)
		} else if c.hasForked {
			if common, err := r.findStable(t.Context(), c.end, f.Fork); err != nil || common.Offset != 0 {
				t.Errorf("%s: the table goes on at %d: %v", name, common.Offset, err)
			}
		}
	}
}

// The table ends at 3, and lacks the offset 1. The leader of the epoch 2 had 5 offsets then.
func TestLossBeyondTheEndOfACompactedTable(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(3, 1).WithCompacted(position.CompactedRange{First: 1, HighWatermark: 5, Epoch: 2})
	for name, c := range map[string]struct {
		log               epochLog
		isUnclean, isFork bool
	}{
		"nothing is lost":                  {epochLog{1, 1, 1, 2, 2, 3}, true, false},
		"another history is as long":       {epochLog{1, 1, 1, 1, 1, 3}, true, true},
		"compaction has emptied the epoch": {epochLog{1, 1, 1, 1, 1, 1, 3}, false, false},
		"an overruled replica is back":     {epochLog{1, 1, 1, 1, 1, 1, 3}, true, true},
		"one offset is lost":               {epochLog{1, 1, 1, 2, 3, 3}, false, true},
		"the log ends with the table":      {epochLog{1, 1, 1}, false, true},
	} {
		f, err := (Reader{Log: c.log, IsUnclean: c.isUnclean, Epoch: 3}).Fetch(t.Context(), end, OneBatch)
		if err != nil || f.Fork != nil != c.isFork || c.isFork && f.Fork.End != 1 {
			t.Errorf("%s: the fork is %v: %v", name, f.Fork, err)
		}
		if f, err := (Reader{Log: c.log, IsMirror: true, Epoch: 3}).Fetch(t.Context(), end, OneBatch); err != nil || f.Fork != nil {
			t.Errorf("%s: the fork of a mirror is %v: %v", name, f.Fork, err)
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

func TestLossBehindACompactedRangeIsFoundBeforeAGap(t *testing.T) {
	end := position.End{Epoch: -1}.Advance(2, 1).WithCompacted(position.CompactedRange{First: 1, HighWatermark: 6, Epoch: 1})
	r := Reader{Log: openLog{epochLog{1, 1, 1, 1, 1, 2}, 4}, Epoch: 2}
	if f, err := r.Fetch(t.Context(), end, OneBatch); err != nil || f.Fork == nil || f.Fork.End != 1 {
		t.Errorf("the fork is %+v: %v", f.Fork, err)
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

// compactedLog has no batches below offset 6.
type compactedLog struct{ epochLog }

func (log compactedLog) Fetch(ctx context.Context, p Partition, from Request) (Response, error) {
	f, err := log.epochLog.Fetch(ctx, p, from)
	f.Batches = slices.DeleteFunc(f.Batches, func(b client.FetchedBatch) bool { return b.BaseOffset() < 6 })
	return f, err
}

// The leader lacks the epoch 2, which the table has read or relies on. Only an unclean election since then makes that a fork.
func TestEmptyEpochAfterAnElectionByHand(t *testing.T) {
	r, shared := Reader{Log: compactedLog{epochLog{1, 1, 1, 1, 1, 1, 3}}}, position.End{Epoch: -1}.Advance(3, 1)
	for _, end := range []position.End{shared.Advance(5, 2), shared.WithCompacted(position.CompactedRange{First: 1, HighWatermark: 5, Epoch: 2})} {
		for _, unclean := range []int32{0, 2, 3, 2 + metadata.RestoreEpochGap} {
			r.Leader = Leader{Epoch: 3, UncleanEpoch: unclean}
			if f, err := r.Fetch(t.Context(), end, OneBatch); err != nil || f.Fork != nil != (unclean == 3) {
				t.Errorf("end %d, unclean epoch %d: the fork is %v: %v", end.Offset, unclean, f.Fork, err)
			}
		}
	}
}

// txnLog has the given batches. Another transaction is open from the offset stable on, and the leader lists no abort.
type txnLog struct {
	epochLog

	batches []batch.Batch
	stable  int64
	lost    []Range
}

func (log txnLog) Fetch(_ context.Context, _ Partition, from Request) (Response, error) {
	f := Response{Stable: log.stable, HighWatermark: int64(len(log.epochLog)), Lost: log.lost}
	for _, b := range log.batches {
		if b.NextOffset() > from.Offset && (from.IsUncommitted || b.BaseOffset() < log.stable) {
			f.Batches = append(f.Batches, client.FetchedBatch{Batch: b})
		}
	}
	return f, nil
}

// The producer 7 has a record at offset 0, which the log no longer has. The reader is at offset 2.
func TestOnlyTheMarkerShowsAnotherOutcome(t *testing.T) {
	plain := func(offset int64) batch.Batch {
		b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 1))
		b.Append(1, nil, nil)
		return b.Build()
	}
	marker := func(isCommit bool) batch.Batch {
		return batch.NewEndTxnMarker(batch.HeaderFields{BaseOffset: 3, ProducerID: 7}, isCommit, 0, 1)
	}
	txn, epochs := []position.Txn{{Producer: 7}}, epochLog{1, 1, 1, 2}
	for name, c := range map[string]struct {
		open position.Open
		log  txnLog
	}{
		"an abort beyond the last stable offset": {
			position.Open{Committed: txn, Seen: position.Seen{Epoch: 1, HighWatermark: 4}},
			txnLog{epochs, []batch.Batch{plain(1), plain(2), marker(false)}, 3, nil},
		},
		"a commit of records that corruption has taken": {
			position.Open{Aborted: txn},
			txnLog{epochs, []batch.Batch{plain(1), plain(2), marker(true)}, 4, []Range{{0, 1}}},
		},
	} {
		end := position.End{Offset: 2, Epoch: 1, Open: c.open}
		if f, err := (Reader{Log: c.log, Epoch: 2}).Fetch(t.Context(), end, OneBatch); err != nil || f.Fork == nil || f.Fork.End != 0 {
			t.Errorf("%s: the fork is %+v: %v", name, f.Fork, err)
		}
	}
}

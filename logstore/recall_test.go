package logstore

import (
	"errors"
	"math"
	"testing"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func wantOutOfOrder(t *testing.T, l *Log, b batch.Batch) {
	t.Helper()
	a, err := l.Append(t0, b, 1, producer.Client)
	if _, ok := errors.AsType[*producer.OutOfOrderSequenceError](err); !ok {
		t.Errorf("sequence %d: got %+v and %v, want that it is out of order", b.BaseSequence(), a, err)
	}
}

// A snapshot has one batch of each producer, and a producer repeats up to five.
func TestRepeatedBatchesAreKnownAfterARestart(t *testing.T) {
	for name, tc := range map[string]struct {
		segmentBytes int64
		first        int32
		isTxn        bool
	}{
		"one segment":               {1 << 20, 0, false},
		"across segments":           {400, 0, false},
		"sequences that wrap":       {1 << 20, math.MaxInt32 - 9, false},
		"an unfinished transaction": {1 << 20, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			fs, cfg := vfs.NewMemFS(), corruptLogConfig
			cfg.SegmentBytes = tc.segmentBytes
			s, l := openLog(t, fs, cfg)
			nth := func(i int32) batch.Batch {
				return producerBatch(7, 0, batch.IncrementSequence(tc.first, 3*i), 3, tc.isTxn, t0)
			}
			mustAppend(t, l, plainBatch(1, t0, "other")) // A new log accepts only sequence 0.
			var stored []AppendResult
			for i := range int32(7) {
				stored = append(stored, mustAppend(t, l, nth(i)))
				mustAppend(t, l, producerBatch(8, 0, 3*i, 3, false, t0))
				appendCopies(t, l, 5, plainBatch(2, t0, "other"))
			}
			closeStore(t, s)
			s, l = openLog(t, fs, cfg)
			defer closeStore(t, s)
			for _, i := range []int32{5, 2, 3, 4, 6} {
				if a := mustAppend(t, l, nth(i)); !a.Duplicate || a.Base != stored[i].Base || a.Last != stored[i].Last {
					t.Errorf("batch %d again: got %+v, want a duplicate of %+v", i, a, stored[i])
				}
			}
			wantOutOfOrder(t, l, nth(1))
			wantOutOfOrder(t, l, nth(8))
			if a := mustAppend(t, l, nth(7)); a.Duplicate {
				t.Error("the next batch counts as a duplicate")
			}
		})
	}
}

// A client must not be able to make the broker read a whole log while appends wait.
func TestSearchForARepeatedBatchContinuesWithEachRetry(t *testing.T) {
	fs, cfg := vfs.NewMemFS(), corruptLogConfig
	s, l := openLog(t, fs, cfg)
	mustAppend(t, l, producerBatch(7, 0, 0, 1, false, t0))
	appendCopies(t, l, 100, plainBatch(1, t0, "other"))
	mustAppend(t, l, producerBatch(7, 0, 1, 1, false, t0))
	closeStore(t, s)
	s, l = openLog(t, fs, cfg)
	defer closeStore(t, s)
	first := producerBatch(7, 0, 0, 1, false, t0)
	retries := 0
	for ; errors.Is(l.recallEarlierBatches(first, 1000), ErrSearchUnfinished); retries++ {
		if retries == 100 {
			t.Fatal("the search makes no progress")
		}
	}
	if retries < 100*plainBatch(1, t0, "other").Size()/1100 {
		t.Errorf("the search took only %d retries", retries)
	}
	if a := mustAppend(t, l, first); !a.Duplicate || a.Base != 0 {
		t.Errorf("got %+v, want a duplicate of offset 0", a)
	}
}

func TestSequencesOfAnAbortedBatchAreNoDuplicate(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	send := func(sequence int32) (AppendResult, error) {
		return l.appendAsLeader(t0, producerBatch(1, 0, sequence, 1, true, t0), 1, producer.Client, producer.Trusted, 0)
	}
	_, err := send(0)
	_, abortErr := l.AppendMarker(t0, markerBatch(1, 0, false, t0), 1, 0)
	mustSucceed(t, errors.Join(err, abortErr))
	for run := range 2 { // In the second, the next transaction is open.
		_, err := send(0)
		if _, isRefused := errors.AsType[*producer.OutOfOrderSequenceError](err); !isRefused {
			t.Errorf("run %d: the old sequence gives %v", run, err)
		}
		if got, err := send(1); err != nil || got.Duplicate != (run == 1) {
			t.Errorf("run %d: the next sequence gives %+v, %v", run, got, err)
		}
		closeStore(t, s)
		s, l = openLog(t, disk, Config{})
	}
	closeStore(t, s)
}

// An empty log that once had records may have forgotten a producer, unlike a new one (KAFKA-15591).
func TestOnlyANewLogRequiresSequenceZero(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	wantOutOfOrder(t, l, producerBatch(1, 0, 5, 1, false, t0))
	mustAppend(t, l, plainBatch(1, t0, "value"))
	commitAll(l)
	mustSucceed(t, errors.Join(l.AdvanceStartOffset(1), s.ApplyRetention(t0)))
	closeStore(t, s)
	_, l = openLog(t, disk, Config{})
	mustAppend(t, l, producerBatch(1, 0, 5, 1, false, t0))
}

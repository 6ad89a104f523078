package repair

import (
	"io/fs"
	"iter"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// failingLog fails one read.
type failingLog struct {
	Log

	reads, failing int // The first read has the number 1.
}

func (l *failingLog) Batches(from, to int64) iter.Seq2[batch.Batch, error] {
	if l.reads++; l.reads != l.failing {
		return l.Log.Batches(from, to)
	}
	return func(yield func(batch.Batch, error) bool) { yield(nil, &fs.PathError{Op: "read", Err: syscall.EIO}) }
}

func TestReadErrorChangesNoRepair(t *testing.T) {
	slow.Test(t)
	for seed := range sample[uint64](100) {
		synctest.Test(t, func(t *testing.T) {
			random, all := rand.New(rand.NewPCG(seed, 3)), newReplicas(t, 2, true)
			writeHistory(random, all, 50, func(step int) int32 { return int32(step / 20) }, []int{3, 3})
			harmed, ok := all[1].moveABatch(random)
			if all[0].harm(harmed); !ok || all[0].Damage() == nil {
				return
			}
			if failEachRead(t, all); t.Failed() {
				t.Log("seed", seed)
			}
		})
	}
}

// A gap of compaction follows the hole, so only a read tells that epoch 2 may have begun in it.
func TestReadErrorHidesNoEpoch(t *testing.T) {
	all := newReplicas(t, 2, true)
	own, intact := all[0], all[1]
	for _, r := range all {
		r.add(1, false, "a=1")
		r.SetHighWatermark(1)
	}
	own.add(1, false, "b=damaged")
	own.harm(Range{1, 2})
	own.addAfterGap()
	intact.add(2, false, "b=committed")
	failEachRead(t, all)
	for failing := range 2 {
		if !MayHideEndOfEpoch(&failingLog{Log: own, failing: failing}, []Range{{1, 2}}, own.EndOffset(), 2) {
			t.Errorf("read %d: a follower with epoch 2 would cut off its committed batch", failing)
		}
	}
}

// failEachRead repairs all[0], whose reads fail in turn. Each attempt must fail, or decide as without that error.
func failEachRead(t *testing.T, all []testReplica) {
	p, err := all[0].BeginPatch()
	must(t, err)
	defer p.Close()
	attempt := func(log Log) (replaced []replacement, _ Result, _ error) {
		job := all[0].newJob(p, 0, all[1:])
		job.Log, job.Replace = log, func(from, to int64, b batch.Batch) error {
			replaced = append(replaced, newReplacement(from, to, b))
			return nil
		}
		result, err := Run(job)
		return replaced, result, err
	}
	sound := &failingLog{Log: all[0]}
	want, wantResult, err := attempt(sound)
	must(t, err)
	for n := 1; n <= sound.reads; n++ {
		if got, result, err := attempt(&failingLog{Log: all[0], failing: n}); err == nil && (!slices.Equal(got, want) || result != wantResult) {
			t.Errorf("read %d: %+v with %v, want %+v with %v", n, result, got, wantResult, want)
		}
	}
}

package repair

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// testReplica is a real log on a disk in memory.
type testReplica struct {
	*logstore.Log

	times map[[2]int64]int64 // Shared by the replicas; see nextTimestamp.
	t     *testing.T
	disk  *vfs.MemFS
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newReplicas(t *testing.T, n int, compact bool) (all []testReplica) {
	cfg := logstore.Config{SegmentBytes: 600, Compact: compact, DeleteRetention: time.Minute, MinCleanableRatio: 0.001, RetentionAge: -1}
	times := map[[2]int64]int64{}
	for range n {
		disk := vfs.NewMemFS()
		s, err := logstore.Open(logstore.Options{Dir: "/data", FS: disk})
		must(t, err)
		must(t, s.Load(t.Context(), nil))
		l, err := s.CreateLog("t", 0, kafkaid.ID{1}, cfg)
		must(t, err)
		all = append(all, testReplica{Log: l, t: t, disk: disk, times: times})
	}
	return all
}

// nextTimestamp returns the time at which the first replica has got the next batch. All copies of a batch must be equal,
// although the clock goes on between the appends.
func (r testReplica) nextTimestamp(epoch int32) int64 {
	key := [2]int64{r.EndOffset(), int64(epoch)}
	if r.times[key] == 0 {
		r.times[key] = time.Now().UnixMilli()
	}
	return r.times[key]
}

// add appends a batch with records such as "k=v" and, for a tombstone, "k".
func (r testReplica) add(epoch int32, inTxn bool, records ...string) {
	meta := batch.DefaultHeaderFields(r.EndOffset(), epoch)
	if inTxn {
		meta.ProducerID, meta.ProducerEpoch, meta.BaseSequence, meta.Transactional = 1, 0, int32(meta.BaseOffset), true
	}
	b := batch.NewBuilder(meta)
	for _, text := range records {
		var value []byte
		key, v, ok := strings.Cut(text, "=")
		if ok {
			value = []byte(v)
		}
		b.Append(r.nextTimestamp(epoch), []byte(key), value)
	}
	must(r.t, r.AppendAsFollower(time.Now(), b.Build()))
}

func (r testReplica) endTxn(epoch int32, commit bool) {
	meta := batch.DefaultHeaderFields(r.EndOffset(), epoch)
	meta.ProducerID, meta.ProducerEpoch = 1, 0
	must(r.t, r.AppendAsFollower(time.Now(), batch.NewEndTxnMarker(meta, commit, 0, r.nextTimestamp(epoch))))
}

func (r testReplica) compact() {
	r.SetHighWatermark(math.MaxInt64)
	r.Store().CompactNow(r.t.Context(), logstore.CleanerConfig{MapBytes: 1 << 16})
}

// harm zeroes the batches that overlap some offsets, and lets the scrub find that.
func (r testReplica) harm(h Range) { r.harmWith(h, func(b batch.Batch) { clear(b) }) }

func (r testReplica) harmWith(h Range, change func(batch.Batch)) {
	r.changeBatches(h, change)
	for offset := int64(0); offset >= 0; {
		var err error
		offset, err = r.Log.Scrub(offset, logstore.ScrubOptions{})
		must(r.t, err)
	}
}

func (r testReplica) changeBatches(h Range, change func(batch.Batch)) {
	entries, _ := r.disk.ReadDir(r.Dir())
	for _, e := range entries {
		if file := path.Join(r.Dir(), e.Name()); strings.HasSuffix(file, ".log") {
			content, _ := vfs.ReadFile(r.disk, file)
			for b, rest, err := batch.ParseFirstBatch(content); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
				if b.BaseOffset() < h.To && h.From < b.NextOffset() {
					change(b)
				}
			}
			f, err := r.disk.OpenFile(file, os.O_RDWR, 0)
			must(r.t, err)
			_, err = f.WriteAt(content, 0)
			must(r.t, errors.Join(err, f.Close()))
		}
	}
}

// respond serves a request as a broker does. The zero replica is away.
func (r testReplica) respond(q Request) Response {
	if r.Log == nil {
		return Response{Status: Silent}
	}
	state := &SourceState{Compaction: r.compaction(), Resume: r.LocalStartOffset()}
	if q.Offset > r.EndOffset() || q.Offset < r.LocalStartOffset() {
		return Response{Status: OutOfRange, State: state}
	}
	v := r.View()
	defer v.Release()
	span, err := v.Read(logstore.ReadRequest{From: q.Offset, UpTo: logstore.ToEnd, MaxBytes: 300, MinOne: true})
	if corrupt, ok := errors.AsType[*logstore.CorruptRangeError](err); ok {
		state.Resume = corrupt.To
		return Response{Status: Corrupt, State: state}
	}
	defer span.Release()
	records := make([]byte, span.Len())
	must(r.t, errors.Join(err, span.CopyTo(records)))
	return Response{Served, records, state}
}

func (r testReplica) compaction() Compaction {
	return Compaction{r.Horizon().Values, r.Horizon().Deletions, r.CertainlyCompactedOffset()}
}

func (r testReplica) gapsOf(ranges []logstore.CorruptRange) (gaps []Gap) {
	for _, h := range ranges {
		gaps = append(gaps, Gap{
			Range: Range{h.From, h.To},
			Fill: func(records iter.Seq2[[]byte, error]) (bool, error) {
				err := r.Log.Refill(h, records)
				if errors.Is(err, logstore.ErrMismatch) {
					return false, nil
				}
				return err == nil, err
			},
			Chunks: func() []Gap { return r.gapsOf(r.Log.Chunks(h)) },
		})
	}
	return gaps
}

// jobFor returns a job in which the others have their indexes as ids, and the first one leads.
func (r testReplica) jobFor(others []testReplica) Job {
	job := Job{Gaps: r.gapsOf(r.CorruptRanges()), Ask: func(q Request) Response { return others[q.Replica].respond(q) }}
	for i := range others {
		job.Others = append(job.Others, int32(i))
	}
	return job
}

// repairFrom makes one attempt to refill the log.
func (r testReplica) repairFrom(others ...testReplica) Result {
	result, err := Refill(r.jobFor(others))
	must(r.t, err)
	return result
}

// mergeFrom returns what the others cannot supply. If that is nothing, it salvages the log with their batches.
func (r testReplica) mergeFrom(others ...testReplica) (lost []Range) {
	job := r.jobFor(others)
	var copies []logstore.Copy
	for _, c := range FindCopies(job, Own{r.compaction(), r.EndOffset(), r.EpochForOffset, r.HasTransactionalBatches}) {
		horizon := compact.Horizon{Values: c.Values, Deletions: c.Deletions}
		copies = append(copies, logstore.Copy{From: c.From, To: c.To, Horizon: horizon, Batches: c.Batches(job.Ask)})
	}
	for _, h := range logstore.Uncopied(r.CorruptRanges(), copies) {
		lost = append(lost, Range{h.From, h.To})
	}
	for len(lost) == 0 && r.Corruption() != nil {
		salvage, err := r.PlanSalvage(copies...)
		must(r.t, err)
		if err = salvage.Prepare(); err == nil {
			_, err = salvage.Install()
		}
		if salvage.Close(); !errors.Is(err, logstore.ErrStale) {
			must(r.t, err)
		}
	}
	return lost
}

// table returns the keys and values that a read_committed consumer ends up with.
func (r testReplica) table() map[string]string {
	table := map[string]string{}
	v := r.View()
	defer v.Release()
	aborted, err := v.AbortedTxns(0, math.MaxInt64)
	must(r.t, err)
	for b, err := range r.Batches(0, r.LastStableOffset()) {
		must(r.t, err)
		if b.IsControl() || b.IsTransactional() && slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool { return a.First <= b.BaseOffset() && b.BaseOffset() < a.Last }) {
			continue
		}
		it := b.Records(1 << 20)
		for it.Next() {
			if record := it.Record(); record.Value == nil {
				delete(table, string(record.Key))
			} else {
				table[string(record.Key)] = string(record.Value)
			}
		}
		it.Close()
	}
	return table
}

// TestReplicasRepairEachOther corrupts all three replicas in different places. If they are not compacted, all must become
// whole. Otherwise each has been compacted at other times. A replica must then end with the right keys, also after further
// compactions, or stay corrupt because another one has removed deletions.
func TestReplicasRepairEachOther(t *testing.T) {
	slow.Test(t)
	outcomes := map[string]int{}
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			random, compact := rand.New(rand.NewPCG(seed, 0)), seed%6 > 0
			all := newReplicas(t, 3, compact)
			for step := range 60 {
				var records []string
				for range 1 + random.IntN(3) {
					records = append(records, fmt.Sprint(random.IntN(25), []string{"", fmt.Sprint("=", step)}[min(random.IntN(3), 1)]))
				}
				inTxn, commit := random.IntN(4) == 0 && seed%2 == 0, random.IntN(2) == 0
				for i, r := range all {
					if r.add(int32(step/7), inTxn, records...); inTxn {
						r.add(int32(step/7), false, "filler="+strings.Repeat("x", 200)) // So that a segment often ends within the transaction.
						r.endTxn(int32(step/7), commit)
					}
					if r.SetHighWatermark(math.MaxInt64); random.IntN([]int{3, 25, 60}[(i+int(seed))%3]) == 0 {
						r.Store().CompactNow(t.Context(), logstore.CleanerConfig{MapBytes: 1 << 16})
					}
				}
				time.Sleep([]time.Duration{20 * time.Second, 2 * time.Second, 0}[seed/6%3])
			}
			want, third := all[0].table(), all[0].EndOffset()/3
			var ranges []logstore.CorruptRange
			for i, place := range random.Perm(3) {
				from := int64(place)*third + random.Int64N(third)
				all[i].harm(Range{from, from + 1 + random.Int64N(12)})
				for _, h := range all[i].CorruptRanges() {
					if slices.ContainsFunc(ranges, func(o logstore.CorruptRange) bool { return o.From < h.To && h.From < o.To }) {
						return // Another test has that case.
					}
				}
				ranges = append(ranges, all[i].CorruptRanges()...)
			}
			for i, r := range all {
				outcome, result := "refilled", r.repairFrom(all[(i+1)%3], all[(i+2)%3])
				if r.Corruption() != nil && (!compact || len(result.Different) == 0) {
					t.Fatalf("seed %d, replica %d: %v after %+v", seed, i, r.Corruption(), result)
				} else if r.Corruption() != nil {
					outcome = "merged"
					if lost := r.mergeFrom(all[(i+1)%3], all[(i+2)%3]); len(lost) > 0 {
						if seed%2 == 1 && !slices.ContainsFunc(all, func(o testReplica) bool { return o.Horizon().Deletions > 0 }) {
							t.Fatalf("seed %d, replica %d would lose %v", seed, i, lost)
						}
						outcomes["left"]++
						continue
					}
				}
				outcomes[outcome]++
				if !maps.Equal(r.table(), want) {
					t.Fatalf("seed %d, replica %d has\n%v, want\n%v", seed, i, r.table(), want)
				}
			}
			for i, r := range slices.DeleteFunc(all, func(r testReplica) bool { return r.Corruption() != nil }) {
				for range 3 {
					r.add(9, false, "filler="+strings.Repeat("x", 500))
					r.compact()
					time.Sleep(2 * time.Minute)
				}
				got := r.table()
				if got["filler"], want["filler"] = "", ""; !maps.Equal(got, want) {
					t.Fatalf("seed %d: after a compaction, replica %d has\n%v, want\n%v", seed, i, got, want)
				}
			}
		})
	}
	if t.Log(outcomes); len(outcomes) != 3 {
		t.Errorf("the outcomes are %v", outcomes)
	}
}

func TestSources(t *testing.T) {
	value := func(i int) string { return fmt.Sprint(i, "=", strings.Repeat("v", 100)) }
	fill := func(r testReplica, epoch int32, to int) testReplica {
		for i := int(r.EndOffset()); i < to; i++ {
			r.add(epoch, false, value(i))
		}
		return r
	}
	harmed := func(r testReplica, h Range) testReplica { fill(r, 1, 12).harm(h); return r }
	// A segment has three batches, and the offsets [3, 9) are corrupt.
	for name, c := range map[string]struct {
		others func(a, b testReplica) []testReplica
		want   Result
	}{
		"one lags behind, and does not know that the records are committed": {
			func(a, _ testReplica) []testReplica { return []testReplica{fill(a, 1, 9)} }, Result{Filled: 6},
		},
		"one ends within the range": {
			func(a, _ testReplica) []testReplica { return []testReplica{fill(a, 1, 7)} }, Result{Filled: 3, OutOfRange: []int32{0}},
		},
		"one has the same records in another leader epoch": {
			func(a, _ testReplica) []testReplica { return []testReplica{fill(a, 2, 12)} }, Result{Different: []int32{0}},
		},
		"the follower has diverged, and the leader has not": {
			func(a, b testReplica) []testReplica { return []testReplica{fill(a, 1, 12), fill(fill(b, 1, 4), 2, 12)} }, Result{Filled: 6},
		},
		"one is away, and one is corrupt there too": {
			func(a, _ testReplica) []testReplica { return []testReplica{harmed(a, Range{3, 9}), {}} }, Result{Silent: []int32{1}, Corrupt: []int32{0}},
		},
		"one lacks a part": {
			func(a, _ testReplica) []testReplica { return []testReplica{harmed(a, Range{6, 7})} }, Result{Filled: 3, Corrupt: []int32{0}},
		},
		"each has a part of a chunk, because their segments begin elsewhere": {
			func(a, b testReplica) []testReplica {
				must(a.t, b.TruncateFully(4))
				return []testReplica{fill(a, 1, 4), fill(b, 1, 12)}
			}, Result{Filled: 6},
		},
	} {
		t.Run(name, func(t *testing.T) {
			all := newReplicas(t, 3, false)
			got := harmed(all[0], Range{3, 9}).repairFrom(c.others(all[1], all[2])...)
			if diff := cmp.Diff(c.want, got); diff != "" || (all[0].Corruption() == nil) != (got.Filled == 6) {
				t.Errorf("the corrupt ranges are %v: %s", all[0].CorruptRanges(), diff)
			}
		})
	}
}

// In a compacted log, nothing proves the neighbors of a destroyed header. The other replica has lost just those.
func TestRefillKeepsOwnBatchesThatNoOtherReplicaHas(t *testing.T) {
	all := newReplicas(t, 2, true)
	for _, r := range all {
		for i := range 9 {
			r.add(1, false, fmt.Sprint(i, "=", strings.Repeat("v", 100)))
		}
		r.SetHighWatermark(9)
	}
	all[0].harm(Range{4, 5})
	if h := all[0].CorruptRanges(); len(h) != 1 || h[0].From != 3 || h[0].To != 6 {
		t.Fatalf("the corrupt ranges are %v, want one with both neighbors", h)
	}
	for _, offset := range []int64{3, 5} {
		all[1].harmWith(Range{offset, offset + 1}, func(b batch.Batch) { b[len(b)-1] ^= 1 })
	}
	if result := all[0].repairFrom(all[1]); all[0].Corruption() != nil || len(all[0].table()) != 9 {
		t.Errorf("the corrupt ranges are %v after %+v", all[0].CorruptRanges(), result)
	}
}

// One replica has removed a deleted key and its tombstone. The other has missed that, and still has the key.
func TestStaleReplicaRevivesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newReplicas(t, 2, true)
		own, stale := all[0], all[1]
		for _, r := range all {
			r.add(1, false, "secret=1")
			r.add(1, false, "damaged=1")
			r.add(1, false, "kept=1")
			r.SetHighWatermark(math.MaxInt64)
		}
		own.add(1, false, "secret")
		for range 4 {
			own.add(1, false, "filler="+strings.Repeat("x", 500))
			own.compact()
			time.Sleep(2 * time.Minute)
		}
		own.harm(Range{1, 2})
		if got := own.repairFrom(stale, testReplica{}); own.Corruption() == nil || got.Filled > 0 {
			t.Errorf("the repair has ended with %+v", got)
		}
		if lost := own.mergeFrom(stale); len(lost) == 0 {
			t.Errorf("the replica has merged the stale log, and has the keys %v", own.table())
		}
	})
}

// Only the next intact batch shows that a later leader epoch has begun.
func TestCorruptRangeMayHideTheEndOfAnEpoch(t *testing.T) {
	r := newReplicas(t, 1, false)[0]
	for _, epoch := range []int32{1, 1, 3, 3} {
		r.add(epoch, false, "k=v")
	}
	for _, c := range []struct {
		corruptRange Range
		epoch        int32
		want         bool
	}{{Range{1, 2}, 1, true}, {Range{1, 2}, 2, true}, {Range{1, 2}, 3, false}, {Range{0, 1}, 1, false}} {
		if got := MayHideEndOfEpoch(r, []Range{c.corruptRange}, r.EndOffset(), c.epoch); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestCopiesLeaveOnlyWhatNoReplicaCanRead(t *testing.T) {
	fill := func(r testReplica, epochFrom4 int32, harms ...Range) testReplica {
		for i := range 12 {
			r.add(map[bool]int32{false: 1, true: epochFrom4}[i >= 4], false, fmt.Sprint(i, "=v"))
		}
		for _, h := range harms {
			r.harmWith(h, func(b batch.Batch) { b[len(b)-2] = 'w' })
		}
		return r
	}
	for name, c := range map[string]struct {
		others func(a, b testReplica) []testReplica
		want   []Range
	}{
		"each lacks another part": {
			func(a, b testReplica) []testReplica {
				return []testReplica{fill(a, 1, Range{0, 5}), fill(b, 1, Range{4, 9})}
			}, []Range{{4, 5}},
		},
		"one has batches between its own corrupt ranges": {
			func(a, _ testReplica) []testReplica { return []testReplica{fill(a, 1, Range{2, 4}, Range{5, 7}), {}} }, []Range{{2, 4}, {5, 7}},
		},
		"one has diverged": {
			func(a, _ testReplica) []testReplica { return []testReplica{fill(a, 2)} }, []Range{{4, 7}},
		},
		"one begins within the range": {
			func(a, _ testReplica) []testReplica {
				fill(a, 1).SetHighWatermark(12)
				must(a.t, a.AdvanceStartOffset(4))
				return []testReplica{a}
			}, []Range{{2, 4}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			all := newReplicas(t, 3, false)
			if diff := cmp.Diff(c.want, fill(all[0], 1, Range{2, 7}).mergeFrom(c.others(all[1], all[2])...)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

package repair

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// compact commits what the replica has, and runs its cleaner.
func (r testReplica) compact() {
	r.SetHighWatermark(math.MaxInt64)
	r.Store().CompactNow(r.t.Context(), logstore.CleanerConfig{MapBytes: 1 << 16})
}

// copyFrom fetches once, as a follower does, and reports whether there were records.
func (r testReplica) copyFrom(leader testReplica) bool {
	end := r.EndOffset()
	records := leader.answer(Request{Offset: end, Epoch: -1}).Records
	if CompactedEnd(records, end) > 0 && end > r.LocalStartOffset() {
		must(r.t, r.SetOvertaken(true))
	}
	must(r.t, r.AppendAsFollower(time.Now(), records))
	return len(records) > 0
}

// compareWith makes one pass as a follower. It calls meanwhile before each request.
func (r testReplica) compareWith(leader testReplica, meanwhile func()) Outcome {
	return r.compareAs(false, leader, meanwhile)
}

func (r testReplica) compareAs(leads bool, other testReplica, meanwhile func()) Outcome {
	p, err := r.BeginPatch()
	must(r.t, err)
	defer p.Close()
	c := Comparison{Log: r, End: r.EndOffset(), Sources: []int32{1}, Leads: leads, Replace: p.Replace, Ask: func(q Request) Answer {
		meanwhile()
		return other.answer(q)
	}}
	c.Range.From, c.Range.To = p.Range()
	result, err := Compare(c)
	if _, misfit := errors.AsType[*batch.CorruptError](err); misfit || err == nil && result.Outcome == NoSource {
		return NoSource
	}
	must(r.t, errors.Join(err, p.Prepare()))
	_, err = p.Install()
	must(r.t, err)
	return result.Outcome
}

// TestComparisonRevivesNothing lets a slow follower copy from two leaders in turn, which are compacted at other times,
// also while it compares.
func TestComparisonRevivesNothing(t *testing.T) {
	slow.Test(t)
	wrongBefore := 0
	for seed := range sample[uint64](120) {
		synctest.Test(t, func(t *testing.T) {
			random, all := rand.New(rand.NewPCG(seed, 1)), newReplicas(t, 3, true)
			follower, leaders := all[2], all[:2]
			write := func(inTxn, commit bool, records ...string) {
				for i, r := range leaders {
					if r.add(1, inTxn, records...); inTxn {
						r.add(1, false, "filler="+strings.Repeat("x", 200))
						r.endTxn(1, commit)
					}
					if r.SetHighWatermark(math.MaxInt64); random.IntN([]int{2, 12}[i]) == 0 {
						r.compact()
					}
				}
				time.Sleep(20 * time.Second)
			}
			for step := range 60 {
				var records []string
				for range 1 + random.IntN(3) {
					records = append(records, fmt.Sprint(random.IntN(25), []string{"", fmt.Sprint("=", step)}[random.IntN(2)]))
				}
				if write(random.IntN(4) == 0, random.IntN(2) == 0, records...); random.IntN(8) == 0 {
					follower.copyFrom(leaders[random.IntN(2)])
					follower.compact()
				}
			}
			leader := leaders[random.IntN(2)]
			for follower.copyFrom(leader) {
			}
			follower.SetHighWatermark(math.MaxInt64)
			want := leader.table()
			if !maps.Equal(follower.table(), want) {
				wrongBefore++
			}
			rounds := 6
			meanwhile := func() {
				if rounds > 0 && random.IntN(4) == 0 {
					rounds--
					write(false, false, "filler="+strings.Repeat("x", 500))
					time.Sleep(time.Minute)
					leader.compact()
				}
			}
			for passes, same := 0, false; follower.IsOvertaken() && (passes < 2 || !same); passes++ {
				if same = follower.compareWith(leader, meanwhile) == Same; passes > 10 {
					t.Fatalf("seed %d: the comparison does not end", seed)
				}
			}
			got := follower.table()
			delete(got, "filler")
			if delete(want, "filler"); !maps.Equal(got, want) || follower.LastStableOffset() != follower.HighWatermark() {
				t.Fatalf("seed %d: the follower has\n%v up to %d, want\n%v", seed, got, follower.LastStableOffset(), want)
			}
		})
	}
	if wrongBefore < sample(30) {
		t.Errorf("only %d followers were wrong before their comparison", wrongBefore)
	}
}

func TestComparisonBehindRetention(t *testing.T) { synctest.Test(t, checkComparisonBehindRetention) }

func checkComparisonBehindRetention(t *testing.T) {
	all := newReplicas(t, 2, true)
	for i := range 30 {
		for _, r := range all {
			r.add(1, false, fmt.Sprint(i, "=v"))
			r.SetHighWatermark(math.MaxInt64)
		}
	}
	must(t, errors.Join(all[0].AdvanceStartOffset(17), all[1].SetOvertaken(true)))
	if got := all[1].compareWith(all[0], func() {}); got != Same || len(all[1].table()) != 13 {
		t.Errorf("the outcome is %d, and the follower has %v", got, all[1].table())
	}
}

// TestRepairedValueMeetsItsTombstoneAgain fills a hole with a value that the cleaner had removed there.
func TestRepairedValueMeetsItsTombstoneAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newReplicas(t, 2, true)
		own, filler := all[0], "filler="+strings.Repeat("x", 500)
		for _, r := range all {
			r.add(1, false, "deleted=value", "stays=1")
			r.add(1, false, "deleted")
			r.add(1, false, filler)
			r.SetHighWatermark(math.MaxInt64)
		}
		own.compact()
		own.harm(Range{0, 1})
		if own.repairFrom(all[1]).Filled == 0 {
			t.Fatal("nothing was repaired")
		}
		time.Sleep(time.Hour)
		own.add(1, false, filler)
		if own.compact(); own.table()["deleted"] != "" {
			t.Error("the deleted key is back")
		}
	})
}

// A crash has made the log forget that a scrub had found the flipped bit.
func TestFlippedEpochStopsNoComparison(t *testing.T) {
	for _, leads := range []bool{false, true} {
		all := newReplicas(t, 2, true)
		for _, r := range all {
			r.add(1, false, "a=1")
			r.add(1, false, "b=1")
			r.SetHighWatermark(2)
		}
		all[0].changeBatches(Range{0, 1}, func(b batch.Batch) { b.SetLeaderEpoch(1 | 1<<30) })
		must(t, all[0].SetOvertaken(true))
		if got := all[0].compareAs(leads, all[1], func() {}); got != Same {
			t.Errorf("leads: %t: the outcome is %d", leads, got)
		}
	}
}

// The source's disk begins at 17, and its bucket has the rest.
func TestComparisonRemovesNothingThatIsInTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newReplicas(t, 2, true)
		for i := range 30 {
			for _, r := range all {
				r.add(1, false, fmt.Sprint(i, "=v"))
				r.SetHighWatermark(math.MaxInt64)
			}
		}
		must(t, all[0].AdvanceStartOffset(17))
		for leads, want := range map[bool]Outcome{false: InBucket, true: NoSource} {
			got, err := Compare(Comparison{
				Log: all[1], Range: Range{0, 25}, End: 30, Sources: []int32{1}, Leads: leads,
				Replace: func(from, _ int64, _ batch.Batch) error { return fmt.Errorf("offset %d is removed", from) },
				Ask: func(q Request) Answer {
					a := all[0].answer(q)
					a.LogStart = 0
					return a
				},
			})
			if err != nil || got.Outcome != want {
				t.Errorf("leads %t: the outcome is %d, want %d: %v", leads, got.Outcome, want, err)
			}
		}
	})
}

// The leader has cut off the record for which its cleaner had removed a value, and is elected before its comparison.
func TestElectedReplicaTakesOlderValuesBack(t *testing.T) {
	filler := "=" + strings.Repeat("x", 500)
	records := []string{"key=older", "deleted=value", "a=1", "deleted", "b=1", "c=1", "key=newer", "d" + filler}
	for name, tc := range map[string]struct {
		end, hw int64 // Of the source. The leader ends at 6.
		want    string
	}{
		"the source has the same records":          {6, 6, "older"},
		"it has an old high watermark":             {6, 2, "older"},
		"it is shorter, and ends behind every gap": {5, 5, "older"},
		"it lacks a tombstone that has expired":    {3, 3, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := newReplicas(t, 2, true)
				own, other := all[0], all[1]
				for i, record := range records {
					if own.add(1, false, record); int64(i) < tc.end {
						other.add(1, false, record)
					}
				}
				other.staleHighWatermark = tc.hw
				own.compact()
				time.Sleep(time.Hour)
				own.add(1, false, "e"+filler)
				own.compact()
				must(t, errors.Join(own.SetOvertaken(true), own.Truncate(6)))
				if left := own.offsetsOfBatches(); len(left) != 3 {
					t.Fatalf("the cleaner has left %v", left)
				}
				own.compareAs(true, other, func() {})
				outcome := own.compareAs(true, other, func() {})
				if got := own.table(); outcome != Same || got["key"] != tc.want || got["deleted"] != "" {
					t.Errorf("the outcome is %d, and the leader has %v", outcome, got)
				}
			})
		})
	}
}

// The leader has cut off a drawn part of its compacted log. Its source is as long or shorter, and compacts at other times.
func TestElectedReplicaRevivesNothing(t *testing.T) {
	slow.Test(t)
	for seed := range sample[uint64](150) {
		synctest.Test(t, func(t *testing.T) {
			random, all := rand.New(rand.NewPCG(seed, 2)), newReplicas(t, 3, true)
			own, whole, source := all[0], all[1], all[2]
			cutStep, cut, isOpen := 5+random.IntN(20), int64(0), false
			sourceStep := cutStep - random.IntN(5)
			for step := range 35 {
				var records []string
				for range 1 + random.IntN(2) {
					records = append(records, fmt.Sprint(random.IntN(20), []string{"", fmt.Sprint("=", step)}[random.IntN(2)]))
				}
				inTxn, commit := random.IntN(3) == 0, random.IntN(3) == 0
				for _, r := range all {
					if inTxn && isOpen {
						r.endTxn(1, commit)
					} else {
						r.add(1, inTxn, records...)
					}
					if r.SetHighWatermark(math.MaxInt64); r.Log == own.Log && random.IntN(6) == 0 || r.Log == source.Log && random.IntN(12) == 0 {
						r.compact()
					}
				}
				if isOpen = isOpen != inTxn; step == sourceStep {
					all = all[:2]
				}
				if step == cutStep {
					cut = own.EndOffset()
				}
				time.Sleep(20 * time.Second)
			}
			must(t, errors.Join(own.SetOvertaken(true), own.Truncate(cut), own.TrimEndGap(), whole.Truncate(own.EndOffset())))
			for range 3 {
				own.compareAs(true, source, func() {})
			}
			must(t, own.SetOvertaken(false))
			for _, stage := range []string{"comparison", "abort", "cleaner"} {
				got, want := own.table(), whole.table()
				for key, value := range got {
					if value != want[key] && (stage != "comparison" || whole.LastStableOffset() == whole.EndOffset()) {
						t.Errorf("seed %d, after the %s: the key %s has %q, want %q", seed, stage, key, value, want[key])
						return
					}
				}
				for _, r := range all {
					r.endTxn(1, false)
					r.SetHighWatermark(math.MaxInt64)
				}
				if stage == "abort" {
					own.compact()
				}
			}
		})
	}
}

// The source ends within an aborted transaction, of which the leader's cleaner has removed the records and the marker.
func TestElectedReplicaTakesNoAbortedTombstone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newReplicas(t, 2, true)
		own, source := all[0], all[1]
		for _, r := range all {
			r.add(1, false, "stays=1")
			r.add(1, true, "stays", "aborted=1")
			r.SetHighWatermark(math.MaxInt64)
		}
		own.endTxn(1, false)
		own.add(1, true, "committed=1")
		own.endTxn(1, true)
		for range 4 {
			own.add(1, false, "filler="+strings.Repeat("x", 500))
			own.compact()
			time.Sleep(time.Hour)
		}
		want := own.table()
		must(t, own.SetOvertaken(true))
		own.compareAs(true, source, func() {})
		outcome := own.compareAs(true, source, func() {})
		if got := own.table(); outcome != Same || !maps.Equal(got, want) {
			t.Errorf("the outcome is %d, and the leader has %.9v", outcome, got)
		}
	})
}

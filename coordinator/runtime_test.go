package coordinator_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// withTestRuntime runs f with a new test runtime in a synctest bubble. The bubble fails if a goroutine is left
// at the end. A test that does not close its runtime therefore also proves that idle shards have no
// goroutines.
func withTestRuntime(t *testing.T, f func(*testing.T, *testRuntime)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { f(t, newTestRuntime(t)) })
}

func TestSubmitAndWait(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.expectError(get{"a"}, coordinator.ErrNotCoordinator)
		r.becomeLeader()
		if got := r.mustSubmit(put{"a", "1"}); got != "1" {
			t.Errorf("put answered %v", got)
		}
		if got := r.mustSubmit(get{"a"}); got != "1" {
			t.Errorf("get answered %v", got)
		}
	})
}

// TestReadsWaitToo checks that a read is not answered until all earlier writes are committed.
// Otherwise the reply could show records that are lost later.
func TestReadsWaitToo(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		write, read := r.submitAsync(t.Context(), put{"a", "1"}), (*asyncResult)(nil)
		synctest.Wait()
		read = r.submitAsync(t.Context(), get{"a"})
		synctest.Wait()
		if write.done || read.done {
			t.Fatalf("answered before the commit: write %v, read %v", *write, *read)
		}
		r.log.CommitAll()
		synctest.Wait()
		if !write.done || !read.done || read.body != "1" {
			t.Errorf("after the commit: write %v, read %v", *write, *read)
		}
	})
}

// TestSends checks that a shard's outgoing message is delivered only after its records are committed.
// The message must be dropped if the leader epoch ends before the commit.
func TestSends(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		r.submitAsync(t.Context(), notify{"a", "1"})
		synctest.Wait()
		if len(r.sent) != 0 {
			t.Fatalf("sent %v before the commit", r.sent)
		}
		r.log.CommitAll()
		synctest.Wait()
		r.submitAsync(t.Context(), notify{"a", "2"})
		synctest.Wait()
		r.prep = func(s *kvShard) { s.owed = []any{"again"} }
		r.rt.BecomeLeader(0, 2, r.log)
		r.log.ResumeCommits()
		r.waitUntilLoaded()
		synctest.Wait()
		if want := []string{"0/1 1", "0/2 again"}; !slices.Equal(r.sent, want) {
			t.Errorf("sent %v, want %v", r.sent, want)
		}
	})
}

// TestTransactions checks that transactional records take effect only with their commit marker, both
// immediately and after a reload. A marker that the log rejects must have no effect.
func TestTransactions(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.mustSubmit(within{"a", "1", 7})
		r.mustSubmit(within{"b", "2", 8})
		r.mustSubmit(put{"c", "3"})
		if got := r.mustSubmit(get{"a"}); got != "" {
			t.Errorf("an open transaction put %v", got)
		}
		full := errors.New("disk full")
		r.log.FailNextAppend(&coordinator.AppendRejectedError{Err: full})
		r.expectError(coordinator.TxnMarker{ProducerID: 7, Commit: true}, full)
		if got := r.mustSubmit(get{"a"}); got != "" {
			t.Errorf("a refused marker put %v", got)
		}
		r.mustSubmit(coordinator.TxnMarker{ProducerID: 8})
		r.log.PauseCommits()
		end := r.submitAsync(t.Context(), coordinator.TxnMarker{ProducerID: 7, Commit: true})
		synctest.Wait()
		if end.done {
			t.Error("a marker was acknowledged before it is committed")
		}
		r.log.ResumeCommits()
		synctest.Wait()
		for range 2 {
			for key, want := range map[string]string{"a": "1", "b": "", "c": "3"} {
				if got := r.mustSubmit(get{key}); got != want {
					t.Errorf("%s is %q, want %q", key, got, want)
				}
			}
			r.rt.BecomeLeader(0, 2, r.log)
			r.waitUntilLoaded()
		}
	})
}

// TestPublished checks that the shard's OnCommitted method is called for each new committed offset,
// and that only the callers whose records are committed get a reply.
func TestPublished(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		a := r.submitAsync(t.Context(), put{"a", "1"})
		synctest.Wait()
		b := r.submitAsync(t.Context(), put{"b", "2"})
		synctest.Wait()
		r.log.CommitUpTo(1)
		synctest.Wait()
		if !a.done || b.done {
			t.Errorf("committed 1 of 2, answered %v and %v", a.done, b.done)
		}
		r.log.CommitAll()
		synctest.Wait()
		if want := []int64{0, 1, 2}; !slices.Equal(r.newestShard().told, want) {
			t.Errorf("Published said %v, want %v", r.newestShard().told, want)
		}
		if !b.done {
			t.Error("second put was not answered")
		}
	})
}

// TestPublishedAfterFailure checks that a shard that is reloaded after a failure is notified of the
// committed offset, even though the previous shard already knew that offset.
func TestPublishedAfterFailure(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.mustSubmit(put{"a", "1"})
		r.log.FailNextAppend(errors.New("input/output error"))
		r.expectError(put{"a", "2"}, coordinator.ErrUnavailable)
		r.waitUntilLoaded()
		synctest.Wait()
		if want := []int64{1}; !slices.Equal(r.newestShard().told, want) {
			t.Errorf("Published said %v, want %v", r.newestShard().told, want)
		}
	})
}

// TestRefused checks that a rejected append fails only its own input, does not wait for earlier records,
// and neither changes nor reloads the shard.
func TestRefused(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		short := errors.New("not enough in-sync replicas")
		r.log.PauseCommits()
		before := r.submitAsync(t.Context(), put{"a", "1"})
		synctest.Wait()
		r.log.FailNextAppend(&coordinator.AppendRejectedError{Err: short})
		r.expectError(put{"a", "2"}, short)
		r.log.FailNextAppend(&coordinator.AppendRejectedError{Err: short})
		r.expectError(coordinator.TxnMarker{ProducerID: 7}, short)
		r.log.ResumeCommits()
		synctest.Wait()
		if !before.done || before.err != nil {
			t.Errorf("the input before: %+v", *before)
		}
		if got := r.mustSubmit(get{"a"}); got != "1" {
			t.Errorf("the refused record shows: %v", got)
		}
		if len(r.toys) != 1 {
			t.Errorf("loaded %d times", len(r.toys))
		}
	})
}

// TestBrokenAppend checks an append that fails with an unknown outcome. All waiting callers must get
// ErrUnavailable, and the shard must be reloaded from the log.
func TestBrokenAppend(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		waiting := r.submitAsync(t.Context(), put{"a", "1"})
		synctest.Wait()
		broken := errors.New("input/output error")
		r.log.FailNextAppendAfterWrite(broken)
		failing := r.submitAsync(t.Context(), put{"b", "2"})
		synctest.Wait()
		for name, res := range map[string]*asyncResult{"waiting": waiting, "failing": failing} {
			if !errors.Is(res.err, coordinator.ErrUnavailable) {
				t.Errorf("%s: %+v", name, *res)
			}
		}
		if !errors.Is(failing.err, broken) {
			t.Errorf("the cause is lost: %v", failing.err)
		}
		r.log.ResumeCommits()
		r.waitUntilLoaded()
		if got := r.mustSubmit(get{"b"}); got != "2" {
			t.Errorf("after the load b is %q, the log says 2", got)
		}
	})
}

func TestLostLeadershipIsNotAFailure(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.FailNextAppend(coordinator.ErrNotCoordinator)
		r.expectError(put{"a", "1"}, coordinator.ErrNotCoordinator)
		r.expectError(get{"a"}, coordinator.ErrNotCoordinator)
		if len(r.toys) != 1 {
			t.Errorf("read the log %d times; leading is over", len(r.toys))
		}
		r.rt.BecomeLeader(0, 2, r.log)
		r.waitUntilLoaded()
		r.mustSubmit(put{"a", "1"})
	})
}

// TestFailsAgain checks that a shard is reloaded after its first failure. A second failure within an
// hour takes the shard offline until the next election. A failure after an hour or more counts as a
// first failure again.
func TestFailsAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		in     any // What makes the shard fail.
		broken error
	}{
		"a panic in the shard":       {boom{}, nil},
		"a broken log":               {put{"a", "1"}, errors.New("broken")},
		"an answer given twice":      {reply{1}, nil},
		"a record it does not know":  {put{"unreadable", ""}, nil},
		"an answer to nobody's call": {reply{99}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withTestRuntime(t, func(t *testing.T, r *testRuntime) {
				r.becomeLeader()
				r.mustSubmit(get{"a"}) // This input gets request ID 1.
				fail := func() {
					t.Helper()
					if tc.broken != nil {
						r.log.FailNextAppend(tc.broken)
					}
					r.expectError(tc.in, coordinator.ErrUnavailable)
					synctest.Wait()
				}
				fail()
				if tc.in == (put{"unreadable", ""}) {
					// The unreadable record is now in the log, so every reload fails.
					r.expectError(get{"a"}, coordinator.ErrUnavailable)
					return
				}
				r.mustSubmit(get{"a"})
				time.Sleep(time.Hour)
				fail()
				r.mustSubmit(get{"a"})
				time.Sleep(time.Hour - 1)
				fail()
				r.expectError(get{"a"}, coordinator.ErrUnavailable)
				r.rt.BecomeLeader(0, 2, r.log)
				r.waitUntilLoaded()
				r.mustSubmit(get{"a"})
			})
		})
	}
}

// TestCloseWaitsForTheLastAppend checks that Close waits for a shard that is still in a step, even if
// the shard has already lost its leadership. Otherwise the shard could append after Close has
// returned.
func TestCloseWaitsForTheLastAppend(t *testing.T) {
	for name, before := range map[string]func(*testRuntime){
		"leading":  func(*testRuntime) {},
		"resigned": func(r *testRuntime) { r.rt.ResignLeadership(0, 2) },
		"deleted":  func(r *testRuntime) { r.rt.ResignLeadership(0, -1) },
	} {
		t.Run(name, func(t *testing.T) {
			withTestRuntime(t, func(t *testing.T, r *testRuntime) {
				r.becomeLeader()
				_, _, release := r.blockShard()
				before(r)
				closed := false
				go func() {
					r.rt.Close()
					closed = true
				}()
				synctest.Wait()
				if closed {
					t.Error("Close did not wait for the shard at work")
				}
				release()
				synctest.Wait()
				if !closed {
					t.Error("Close waits for ever")
				}
			})
		})
	}
}

func TestQueueIsBounded(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		hold := block{make(chan struct{}), make(chan struct{})}
		first := r.submitAsync(t.Context(), hold)
		<-hold.entered
		var queued []*asyncResult
		for range 4 {
			queued = append(queued, r.submitAsync(t.Context(), put{"a", "1"}))
		}
		synctest.Wait()
		r.expectError(get{"a"}, coordinator.ErrUnavailable)
		close(hold.until)
		synctest.Wait()
		for _, res := range append(queued, first) {
			if !res.done || res.err != nil {
				t.Errorf("%+v", *res)
			}
		}
	})
}

// TestGivingUp checks that a caller can cancel its wait, and that the shard keeps working when it
// later replies to that caller.
func TestGivingUp(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		ctx, cancel := context.WithCancel(t.Context())
		res := r.submitAsync(ctx, sleep{"s", time.Minute})
		synctest.Wait()
		cancel()
		synctest.Wait()
		if !errors.Is(res.err, context.Canceled) {
			t.Errorf("%+v", *res)
		}
		synctest.Sleep(2 * time.Minute)
		r.mustSubmit(get{"a"})
	})
}

func TestTimers(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		type firing struct {
			key any
			at  time.Duration
		}
		start := time.Now()
		var fired []firing
		r.prep = func(s *kvShard) {
			s.fired = func(key any, now time.Time) { fired = append(fired, firing{key, now.Sub(start)}) }
			s.loaded = []coordinator.TimerUpdate{{Key: "loaded", At: start.Add(5 * time.Second)}}
		}
		r.becomeLeader()
		late := r.submitAsync(t.Context(), sleep{"late", 9 * time.Second})
		soon := r.submitAsync(t.Context(), sleep{"soon", time.Second})
		never := r.submitAsync(t.Context(), sleep{"never", 2 * time.Second})
		twin := r.submitAsync(t.Context(), sleep{"moved", 3 * time.Second})
		synctest.Wait()
		r.mustSubmit(cancel{"never"})
		moved := r.submitAsync(t.Context(), sleep{"moved", 4 * time.Second})
		synctest.Sleep(time.Minute)
		want := []firing{{"soon", time.Second}, {"moved", 4 * time.Second}, {"loaded", 5 * time.Second}, {"late", 9 * time.Second}}
		if !slices.Equal(fired, want) {
			t.Errorf("fired %v, want %v", fired, want)
		}
		for name, res := range map[string]*asyncResult{"late": late, "soon": soon, "moved": moved} {
			if !res.done || res.body != "awake" {
				t.Errorf("%s: %+v", name, *res)
			}
		}
		if never.done || twin.done {
			t.Error("a cancelled or replaced sleeper was answered")
		}
		r.rt.Close()
	})
}

// TestDueInOrder checks that timers with the same deadline fire in the order in which they were set.
func TestDueInOrder(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		var fired []any
		r.prep = func(s *kvShard) {
			for key := range 20 {
				s.loaded = append(s.loaded, coordinator.TimerUpdate{Key: key, At: time.Now().Add(time.Second)})
			}
			s.fired = func(key any, _ time.Time) { fired = append(fired, key) }
		}
		r.becomeLeader()
		synctest.Sleep(time.Minute)
		for i, key := range fired {
			if key != i {
				t.Fatalf("fired %v", fired)
			}
		}
		if len(fired) != 20 {
			t.Errorf("fired %d of 20", len(fired))
		}
	})
}

func TestClose(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		parked := r.submitAsync(t.Context(), put{"a", "1"})
		asleep := r.submitAsync(t.Context(), sleep{"s", time.Hour})
		gated := &gatedLog{coordtest.NewLog(), make(chan struct{})}
		r.rt.BecomeLeader(1, 1, gated)
		synctest.Wait()
		r.rt.Close()
		synctest.Wait()
		for name, res := range map[string]*asyncResult{"parked": parked, "asleep": asleep} {
			if !errors.Is(res.err, coordinator.ErrUnavailable) {
				t.Errorf("%s: %+v", name, *res)
			}
		}
		r.expectError(get{"a"}, coordinator.ErrUnavailable)
		r.rt.BecomeLeader(2, 1, coordtest.NewLog())
		r.rt.Close()
	})
}

func TestBroadcast(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		for partition, value := range []string{"x", "y", "z"} {
			log := coordtest.NewLog()
			if _, err := log.Append(time.Now(), []coordinator.Record{{Key: []byte("a"), Value: []byte(value)}}); err != nil {
				t.Fatal(err)
			}
			r.rt.BecomeLeader(int32(partition), 1, log)
		}
		r.waitUntilLoaded()
		got, err := r.rt.SubmitToAllShards(t.Context(), func() any { return get{"a"} })
		if want := []any{"x", "y", "z"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("Broadcast = %v, %v; want %v", got, err, want)
		}
	})
}

// TestNextOffset checks that CallContext.NextOffset is the offset of the next record. Reads and
// rejected appends must not advance it.
func TestNextOffset(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		var offsets []int64
		r.prep = func(s *kvShard) {
			s.onStep = func(m coordinator.CallContext) { offsets = append(offsets, m.NextOffset) }
		}
		r.becomeLeader()
		r.mustSubmit(put{"a", "1"})
		r.mustSubmit(get{"a"})
		r.log.FailNextAppend(&coordinator.AppendRejectedError{Err: errors.New("full")})
		r.rt.SubmitAndWait(t.Context(), 0, put{"a", "2"})
		r.mustSubmit(put{"a", "3"})
		if want := []int64{0, 1, 1, 1}; !slices.Equal(offsets, want) {
			t.Errorf("NextOffset was %v, want %v", offsets, want)
		}
	})
}

// TestCommitTimeout checks that a caller gets ErrNotCommitted after its reply has waited for
// CommitTimeout. A later commit must still take effect and answer the other waiting callers.
func TestCommitTimeout(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader().log.PauseCommits()
		first := r.submitAsync(t.Context(), put{"a", "1"})
		time.Sleep(2 * time.Second)
		second := r.submitAsync(t.Context(), get{"a"})
		synctest.Sleep(3*time.Second - 1)
		if first.done {
			t.Errorf("answered before the limit: %+v", *first)
		}
		r.waitUntilLoaded() // Orders the read above before the shard's next step, for the race detector.
		synctest.Sleep(time.Nanosecond)
		if !first.done || !errors.Is(first.err, coordinator.ErrNotCommitted) || second.done {
			t.Errorf("after 5 s, the first: %+v; the second, after 3 s: %+v", *first, *second)
		}
		r.log.ResumeCommits()
		synctest.Wait()
		if !second.done || second.err != nil {
			t.Errorf("committed in time: %+v", *second)
		}
		if got := r.mustSubmit(get{"a"}); got != "1" {
			t.Errorf("after the late commit the shard has %v", got)
		}
	})
}

// TestFailedSync checks that waiting callers get an error immediately if the log fails to sync. The
// shard must not be reloaded before the next election.
func TestFailedSync(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader().log.PauseCommits()
		waits := r.submitAsync(t.Context(), put{"a", "1"})
		synctest.Wait()
		r.log.InjectFsyncError(coordinator.ErrNotCoordinator)
		synctest.Wait()
		if !waits.done || !errors.Is(waits.err, coordinator.ErrNotCoordinator) {
			t.Errorf("the waiting caller: %+v", *waits)
		}
		r.expectError(get{"a"}, coordinator.ErrNotCoordinator)
		if len(r.toys) != 1 {
			t.Errorf("the shard was loaded %d times", len(r.toys))
		}
	})
}

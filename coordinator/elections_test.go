package coordinator_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
)

// TestElections checks how the runtime handles leadership changes. It must ignore changes with an
// outdated epoch, fail waiting callers when it resigns, and start with empty state after the topic is
// recreated.
func TestElections(t *testing.T) {
	withTestRuntime(t, func(t *testing.T, r *testRuntime) {
		r.becomeLeader()
		r.log.PauseCommits()
		waiting := r.submitAsync(t.Context(), put{"a", "1"})
		synctest.Wait()

		r.rt.ResignLeadership(0, 0)
		r.rt.BecomeLeader(0, 1, coordtest.NewLog())
		synctest.Wait()
		if waiting.done {
			t.Fatalf("old news ended the wait: %+v", *waiting)
		}
		r.rt.ResignLeadership(0, 2)
		synctest.Wait()
		if !errors.Is(waiting.err, coordinator.ErrNotCoordinator) {
			t.Errorf("resigned, and who waits got %+v", *waiting)
		}
		r.rt.BecomeLeader(0, 2, r.log)
		r.expectError(get{"a"}, coordinator.ErrNotCoordinator)
		r.log.ResumeCommits()
		r.rt.BecomeLeader(0, 3, r.log)
		r.waitUntilLoaded()
		if got := r.mustSubmit(get{"a"}); got != "1" {
			t.Errorf("the log says 1, the shard %v", got)
		}
		r.rt.ResignLeadership(0, -1)
		r.rt.BecomeLeader(0, 0, coordtest.NewLog())
		r.waitUntilLoaded()
		if got := r.mustSubmit(get{"a"}); got != "" {
			t.Errorf("the topic was made again, and a is %v", got)
		}
	})
}

// TestElectionWaitsForTheLastAppend checks that a newly elected shard does not load while the shard
// of an earlier epoch is still in a step. That step may append records, which the new shard must
// read. This also applies if another broker was the leader in between.
func TestElectionWaitsForTheLastAppend(t *testing.T) {
	for name, elect := range map[string]func(*testRuntime){
		"elected again": func(r *testRuntime) { r.rt.BecomeLeader(0, 2, r.log) },
		"elsewhere in between": func(r *testRuntime) {
			r.rt.ResignLeadership(0, 2)
			r.rt.ResignLeadership(0, 3)
			r.rt.BecomeLeader(0, 4, r.log)
		},
		"made again": func(r *testRuntime) {
			r.rt.ResignLeadership(0, -1)
			r.rt.BecomeLeader(0, 0, r.log)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTestRuntime(t, func(t *testing.T, r *testRuntime) {
				r.becomeLeader()
				first, second, release := r.blockShard()
				elect(r)
				synctest.Wait()
				if !errors.Is(second.err, coordinator.ErrNotCoordinator) {
					t.Errorf("second: %+v", *second)
				}
				r.expectError(get{"a"}, coordinator.ErrLoading)
				release()
				r.waitUntilLoaded()
				r.mustSubmit(get{"a"})
				synctest.Wait()
				if !errors.Is(first.err, coordinator.ErrNotCoordinator) {
					t.Errorf("first: %+v", *first)
				}
			})
		})
	}
}

package coordinator_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/coordtest"
)

// TestElections checks how the runtime handles leadership changes. It must ignore changes with an
// outdated epoch, fail waiting callers when it resigns, and start with empty state after the topic is
// recreated.
func TestElections(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.elect()
		r.log.PauseCommits()
		waiting := r.begin(t.Context(), put{"a", "1"})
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
		r.fails(get{"a"}, coordinator.ErrNotCoordinator)
		r.log.ResumeCommits()
		r.rt.BecomeLeader(0, 3, r.log)
		r.ready()
		if got := r.ask(get{"a"}); got != "1" {
			t.Errorf("the log says 1, the shard %v", got)
		}
		r.rt.ResignLeadership(0, -1)
		r.rt.BecomeLeader(0, 0, coordtest.NewLog())
		r.ready()
		if got := r.ask(get{"a"}); got != "" {
			t.Errorf("the topic was made again, and a is %v", got)
		}
	})
}

// TestElectionWaitsForTheLastAppend checks that a newly elected shard does not load while the shard
// of an earlier epoch is still in a step. That step may append records, which the new shard must
// read. This also applies if another broker was the leader in between.
func TestElectionWaitsForTheLastAppend(t *testing.T) {
	for name, elect := range map[string]func(*rig){
		"elected again": func(r *rig) { r.rt.BecomeLeader(0, 2, r.log) },
		"elsewhere in between": func(r *rig) {
			r.rt.ResignLeadership(0, 2)
			r.rt.ResignLeadership(0, 3)
			r.rt.BecomeLeader(0, 4, r.log)
		},
		"made again": func(r *rig) {
			r.rt.ResignLeadership(0, -1)
			r.rt.BecomeLeader(0, 0, r.log)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, r *rig) {
				r.elect()
				first, second, release := r.atWork()
				elect(r)
				synctest.Wait()
				if !errors.Is(second.err, coordinator.ErrNotCoordinator) {
					t.Errorf("second: %+v", *second)
				}
				r.fails(get{"a"}, coordinator.ErrLoading)
				release()
				r.ready()
				r.ask(get{"a"})
				synctest.Wait()
				if !errors.Is(first.err, coordinator.ErrNotCoordinator) {
					t.Errorf("first: %+v", *first)
				}
			})
		})
	}
}

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/testbed"
)

// moveReplicas takes all replicas away from a node and gives them back.
func (r *faultRun) moveReplicas(nodes []int) {
	r.reassignDuringMishap(r.removeReplicasOf(int32(nodes[0]+1)), nodes[0])
}

// removeReplicasOf takes all replicas away from a broker, and returns the plan that gives them back. If the
// cluster has enough brokers, others get them.
func (r *faultRun) removeReplicasOf(id int32) (before []cluster.PartitionState) {
	before = slices.DeleteFunc(r.Partitions(r.t), func(p cluster.PartitionState) bool { return !slices.Contains(p.Replicas, id) })
	between := withoutReplica(before, id)
	for n, p := range before {
		if len(r.BrokerIDs()) > len(p.Replicas) {
			between[n].Replicas = append(between[n].Replicas, r.drawBrokerOutside(p.Replicas))
		}
	}
	r.MoveLeaders(r.t, between)
	for _, p := range before {
		r.await(fmt.Sprintf("node %d to delete %s", id, p.Name()), func() bool { return r.hasDeleted(id, p) })
	}
	return before
}

// withoutReplica returns a plan that removes a broker from the partitions.
func withoutReplica(partitions []cluster.PartitionState, id int32) []cluster.PartitionState {
	plan := slices.Clone(partitions)
	for n := range plan {
		plan[n].Replicas = cluster.Without(plan[n].Replicas, id)
	}
	return plan
}

func (r *faultRun) drawBrokerOutside(replicas []int32) int32 {
	others := slices.DeleteFunc(r.BrokerIDs(), func(id int32) bool { return slices.Contains(replicas, id) })
	return others[r.random.IntN(len(others))]
}

// hasDeleted reports whether a broker no longer has the directory of a partition.
func (r *faultRun) hasDeleted(id int32, p cluster.PartitionState) bool {
	_, err := os.Stat(r.ReplicaDir(p, id))
	return errors.Is(err, os.ErrNotExist)
}

// reassignDuringMishap begins to move replicas to or from node i, injects a mishap, and waits for the
// end of the move.
func (r *faultRun) reassignDuringMishap(plan []cluster.PartitionState, i int) {
	cluster.Retry(r.t, "the reassignment", func(ctx context.Context) error { return r.Reassign(ctx, 1, plan) })
	r.injectMishap(i)
	r.MoveLeaders(r.t, plan)
}

// readdReplicaDuringPause removes a follower and adds it again while the leader is paused, so that
// the leader finds both changes in one metadata image. The follower cannot fetch, so it must stay out of
// the ISR. Then the leader is killed.
func (r *faultRun) readdReplicaDuringPause([]int) {
	// A slow machine may need so long that the paused node loses its partitions.
	const attempts = 10
	for range attempts {
		if r.tryToReaddReplica() {
			return
		}
		r.logf("  the pause was too long")
		r.awaitRecovery()
		r.whole = false
	}
	r.t.Fatalf("in %d attempts, no leader has kept its partition during the pause", attempts)
}

func (r *faultRun) tryToReaddReplica() (leaderStayed bool) {
	quiet := r.quietPartition()
	// The active controller must go on during the pause.
	candidates := cluster.Without(quiet.Replicas, r.activeController())
	quiet = quiet.Preferring(candidates[r.random.IntN(len(candidates))])
	r.MoveLeaders(r.t, []cluster.PartitionState{quiet})
	r.AwaitFullISR(r.t)
	r.load.AwaitProgress() // The follower tells the new leader its position.
	leader, follower, via := quiet.Replicas[0], quiet.Replicas[1], quiet.Replicas[2]
	shared := slices.DeleteFunc(r.Partitions(r.t), func(p cluster.PartitionState) bool {
		return p.Leader != leader || !slices.Contains(p.Replicas, follower)
	})
	r.logf("  leader %d, follower %d, %d partitions", leader, follower, len(shared))

	for _, i := range cluster.Without(r.Members(), int(follower-1)) {
		testbed.DropPackets(r.t, r.hosts[follower-1], r.hosts[i], brokerPort)
	}
	defer testbed.StopDroppingPackets(r.t)
	r.pause(int(leader - 1))
	cluster.Retry(r.t, "the removal", func(ctx context.Context) error { return r.Reassign(ctx, via, withoutReplica(shared, follower)) })
	deletion := integration.Condition("the deletion", func() bool { return r.hasDeleted(follower, quiet) })
	deleted := integration.Poll(*cluster.SessionTimeout, integration.Often, deletion) == nil
	cluster.Retry(r.t, "the addition", func(ctx context.Context) error { return r.Reassign(ctx, via, shared) })
	r.resume(int(leader - 1))
	if !deleted {
		return false
	}
	r.awaitDroppedPacket()

	for end := time.Now().Add(*cluster.SessionTimeout); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
		cluster.Retry(r.t, "the metadata", func(ctx context.Context) error {
			// Ask the follower, because it is known to have seen its removal.
			now, err := r.PartitionsAt(ctx, follower)
			r.target = quiet.In(now)
			return err
		})
		if slices.Contains(r.target.ISR, follower) {
			r.t.Fatalf("node %d has deleted its replica and cannot fetch, but %v", follower, r.target)
		}
	}
	if r.target.Leader != leader {
		return false
	}
	r.killAndRestart([]int{int(leader - 1)})
	return true
}

func (r *faultRun) activeController() (id int32) {
	cluster.Retry(r.t, "the active controller", func(ctx context.Context) error {
		q, err := r.DescribeQuorum(ctx, 1)
		if err == nil {
			id = q.LeaderID
		}
		return err
	})
	return id
}

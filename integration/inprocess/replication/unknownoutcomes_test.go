package replication

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A partition loses an abort marker while the coordinator is away. The leader that knows of the loss ends before it can ask.
func TestUnknownOutcomesOutliveTheirLeader(t *testing.T) {
	const coordinator = 5
	cutPower := func(c cluster, abort func()) {
		c.setFlush(false, topic)
		abort()
		c.Crash(1, 2)
		c.Restart(1, 2)
	}
	restart := func(node int, stop func(cluster, ...int)) func(cluster) {
		return func(c cluster) { stop(c, node); c.Restart(node) }
	}
	for name, tc := range map[string]struct {
		replicas []int32
		lose     func(c cluster, abort func())
		end      func(c cluster)
	}{
		"a power cut, and the other replica takes over": {[]int32{1, 2}, cutPower, func(c cluster) { c.Kill(c.Leader(topic, 0)) }},
		"a power cut, and the only replica restarts":    {[]int32{1}, cutPower, restart(1, cluster.Kill)},
		"an unclean election, and the winner restarts": {[]int32{1, 2}, func(c cluster, abort func()) {
			c.Stop(2)
			abort()
			c.Kill(1)
			c.Restart(2)
			wait(10 * time.Second)
			c.must(c.electLeader(unclean))
		}, restart(2, cluster.Stop)},
	} {
		t.Run(name, func(t *testing.T) {
			runOnCluster(t, coordinator, func(c cluster) {
				c.createTopic(tc.replicas, "min.insync.replicas=1")
				p := c.prepareLoss(append([]kgo.Opt{kgo.TransactionTimeout(15 * time.Minute)}, protocols["one epoch for all"]...))
				moved, err := kadm.NewClient(p.Client).AlterPartitionAssignments(c.Context(), kadm.AlterPartitionAssignmentsReq{txnTopic: {0: {coordinator}, 1: {coordinator}}})
				c.must(err)
				c.must(moved.Error())
				wait(10 * time.Second)
				p.begin("aborted")
				tc.lose(c, func() {
					p.end(kgo.TryAbort)
					p.begin("lost")
					c.Stop(coordinator)
				})
				wait(5 * time.Minute)
				if end := c.endOffset(topic); end != 1 {
					c.Fatalf("the loss has left %d records and markers, want 1", end)
				}
				tc.end(c)
				wait(10 * time.Second)
				c.Restart(coordinator)
				wait(10 * time.Second)
				if p.EndTransaction(c.Context(), kgo.TryCommit) == nil {
					c.Error("a transaction was committed without its record")
				}
				c.write("later")
				wait(5 * time.Second)
				c.wantCommitted("later")
			}, noSync, fewShards)
		})
	}
}

// The metadata remembers a loss for good, but it concerns only the transactions that began before it.
func TestOldLossCostsNoLaterTransaction(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.write("first")
		c.setFlush(true, topic)
		c.setFlush(false, topic)
		c.cutPower()
		wait(time.Minute)
		p := c.newTransactor("writer", protocols["one epoch for all"]...)
		p.begin("tea")
		leader := c.Leader(topic, 0)
		c.Kill(leader)
		wait(5 * time.Second)
		c.Restart(leader)
		p.end(kgo.TryCommit)
		c.wantCommitted("first", "tea")
	}, noSync, plainTopic, fewShards)
}

// No member fetches while the leader runs that knows of the loss. A node that restarts soon after a power cut takes that for a second loss.
func TestLaterLeaderMovesAShareGroupBack(t *testing.T) {
	for _, pause := range []time.Duration{0, 10 * time.Minute} {
		t.Run(pause.String(), func(t *testing.T) {
			onShareClusters(t, topic, func(c cluster) {
				restart := func() { c.Stop(); c.Restart(); c.Settle() }
				c.write("lost")
				c.wantShared("workers", "tea", "lost")
				c.loseEnds(topic)
				c.write("milk")
				c.write("sugar")
				wait(pause)
				restart()
				c.wantShared("workers", "milk", "sugar")
				restart()
				c.wantShared("workers") // It is moved back only once.
			})
		})
	}
}

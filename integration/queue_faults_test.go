package integration

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var (
	queueFaultsTime = flag.Duration("queue-faults", 0, "how long TestQueueFaults causes faults; 0 skips the test")
	queueNodes      = flag.Int("queue-faults.nodes", 3, "the number of nodes of TestQueueFaults: 1 or 3")
)

// TestQueueFaults checks that a share group stays correct while nodes are killed, stopped and paused,
// and while leaders move. Afterwards the group must have no lag, and the recorded deliveries must
// show no anomaly.
func TestQueueFaults(t *testing.T) {
	if *queueFaultsTime == 0 {
		t.Skip("faults of queues: they take minutes; run make check WHAT=queue-faults")
	}
	c := startShareGroupCluster(t, *queueNodes)
	load := startShareGroupLoad(t, c)
	load.awaitProgress(t)
	random := rand.New(rand.NewPCG(*faultsSeed, 0))
	// Leave out the port change, because clients could not find a one-node cluster on a new port.
	kinds := slices.DeleteFunc(slices.Clone(disturbances), func(d nodeFault) bool { return d.name == "new port" })
	faults := 0
	for end := time.Now().Add(*queueFaultsTime); time.Now().Before(end); faults++ {
		d := kinds[random.IntN(len(kinds))]
		d.all = d.all || len(c.nodes) == 1
		c.injectFault(t, d, random.IntN(len(c.nodes)), load)
		if len(c.nodes) > 1 {
			c.moveLeadersRandomly(t, random)
			load.awaitProgress(t)
		}
		<-time.After(time.Duration(random.Int64N(int64(2 * queueLockDuration)))) // Let some locks expire.
	}
	t.Logf("%d faults on %d nodes, seed %d", faults, len(c.nodes), *faultsSeed)
	load.drainAndCheck(t)
	c.checkNoFatalLogLines(t)
}

func startShareGroupCluster(t *testing.T, nodes int) *cluster {
	settings := []string{
		"group.share.min.record.lock.duration.ms=1000", "share.coordinator.state.topic.num.partitions=4",
		// Snapshots and pruning must happen within a short run.
		"share.coordinator.snapshot.update.records.per.snapshot=200", "share.coordinator.state.topic.prune.interval.ms=2000",
	}
	if nodes == 1 {
		settings = append(settings, "default.replication.factor=1", "min.insync.replicas=1", "offsets.topic.replication.factor=1",
			"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1")
	} else {
		settings = append(settings, "share.coordinator.state.topic.replication.factor=3", "share.coordinator.state.topic.min.isr=2")
	}
	var addrs, controllers []string
	for range nodes {
		addrs, controllers = append(addrs, findFreeAddr(t)), append(controllers, findFreeAddr(t))
	}
	c := newStoppedCluster(t, addrs, controllers)
	for _, n := range c.nodes {
		for _, setting := range settings {
			n.args = append(n.args, "--set", setting)
		}
	}
	c.start(t)
	c.awaitFullISR(t)
	return c
}

// moveLeadersRandomly moves the leadership of each partition from its leader to another random
// replica. This also moves the coordinators.
func (c *cluster) moveLeadersRandomly(t *testing.T, random *rand.Rand) {
	var plan []partitionState
	for _, p := range c.partitions(t) {
		followers := without(p.Replicas, p.Leader)
		plan = append(plan, p.preferring(followers[random.IntN(len(followers))]))
	}
	c.moveLeaders(t, plan)
	t.Logf("the leaders of %d partitions have moved", len(plan))
}

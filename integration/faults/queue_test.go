package faults

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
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
		t.Skip("faults of queues: they take minutes; run make check WHAT=faults/queues")
	}
	c := startShareGroupCluster(t, *queueNodes)
	load := startShareGroupLoad(t, c)
	load.AwaitProgress(t)
	random := rand.New(rand.NewPCG(*faultsSeed, 0))
	// Leave out the port change, because clients could not find a one-node cluster on a new port.
	kinds := slices.DeleteFunc(slices.Clone(cluster.Disturbances), func(d cluster.NodeFault) bool { return d.Name == "new port" })
	faults := 0
	for end := time.Now().Add(*queueFaultsTime); time.Now().Before(end); faults++ {
		d := kinds[random.IntN(len(kinds))]
		d.All = d.All || len(c.Nodes) == 1
		c.InjectFault(t, d, random.IntN(len(c.Nodes)), load)
		if len(c.Nodes) > 1 {
			moveLeadersRandomly(t, c, random)
			load.AwaitProgress(t)
		}
		<-time.After(time.Duration(random.Int64N(int64(2 * queueLockDuration)))) // Let some locks expire.
	}
	t.Logf("%d faults on %d nodes, seed %d", faults, len(c.Nodes), *faultsSeed)
	load.drainAndCheck(t)
	c.CheckNoFatalLogLines(t)
}

func startShareGroupCluster(t *testing.T, nodes int) *cluster.Cluster {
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
		addrs, controllers = append(addrs, integration.FindFreeAddr(t)), append(controllers, integration.FindFreeAddr(t))
	}
	c := cluster.NewStopped(t, addrs, controllers)
	for _, n := range c.Nodes {
		for _, setting := range settings {
			n.Args = append(n.Args, "--set", setting)
		}
	}
	c.Start(t)
	c.AwaitFullISR(t)
	return c
}

// moveLeadersRandomly moves the leadership of each partition from its leader to another random
// replica. This also moves the coordinators.
func moveLeadersRandomly(t *testing.T, c *cluster.Cluster, random *rand.Rand) {
	var plan []cluster.PartitionState
	for _, p := range c.Partitions(t) {
		followers := cluster.Without(p.Replicas, p.Leader)
		plan = append(plan, p.Preferring(followers[random.IntN(len(followers))]))
	}
	c.MoveLeaders(t, plan)
	t.Logf("the leaders of %d partitions have moved", len(plan))
}

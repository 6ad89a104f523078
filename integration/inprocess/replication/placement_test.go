package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestReplicasAreInDifferentRacks(t *testing.T) {
	runOnCluster(t, 4, func(c cluster) {
		for _, p := range c.describeTopic().Partitions {
			if len(p.Replicas) != 2 || !slices.Contains(p.Replicas, 4) {
				c.Errorf("partition %d has no replica in the west: %v", p.Partition, p.Replicas)
			}
		}
	}, brokertest.Topic(topic, 12), brokertest.Config("default.replication.factor=2", "broker.rack=east"),
		brokertest.NodeConfig(4, "broker.rack=west"))
}

// reassign moves partition 0 to the given replicas. Without arguments, it cancels a running
// reassignment.
func (c cluster) reassign(replicas ...int32) {
	c.Helper()
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: replicas}},
	}}
	c.must(kerr.ErrorForCode(c.sendToController(req).(*kmsg.AlterPartitionAssignmentsResponse).Topics[0].Partitions[0].ErrorCode))
	wait(5 * time.Second)
}

func (c cluster) wantReplicas(want ...int32) {
	c.Helper()
	if p := c.describeTopic().Partitions[0]; !slices.Equal(p.Replicas, want) {
		c.Fatalf("the replicas are not %v: %+v", want, p)
	}
}

func TestReassignmentMovesRecords(t *testing.T) {
	runOnCluster(t, 4, func(c cluster) {
		c.createTopic([]int32{1, 2})
		c.write("a")
		c.reassign(3, 4)
		c.wantReplicas(3, 4)
		c.write("b")
		c.reassign(1) // Node 1 deleted its replica a moment ago.
		c.wantReplicas(1)
		c.wantValues("a", "b")
	})
}

func TestReassignmentWaitsForItsTarget(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1})
		c.write("a")
		c.Stop(2)
		c.reassign(2)
		c.wantReplicas(2, 1)
		c.reassign()
		c.wantReplicas(1)
		c.reassign(2)
		c.Restart(2)
		c.Settle()
		c.wantReplicas(2)
		c.wantValues("a")
	})
}

func TestQuietPartitionStaysInSync(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1, 2, 3})
		c.write("a")
		for range 100 { // Each round takes a second, so this is over three times replica.lag.time.max.ms.
			if p := c.describeTopic().Partitions[0]; len(p.ISR) != 3 {
				c.Fatalf("%+v", p)
			}
		}
	})
}

package console

import (
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestOverviewShowsMoves(t *testing.T) {
	withSynctestCluster(t, func(t *testing.T, c *brokertest.Cluster) {
		c.Produce("orders", brokertest.Record{Value: make([]byte, 2<<10)})
		target := 2 // Neither the leader nor the console's node.
		if target == c.Leader("orders", 0) {
			target = 3
		}
		c.Stop(target)
		_, err := c.Do(t.Context(), &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
			{Topic: "orders", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{int32(target)}}}},
		}})
		must(t, err)
		c.Settle()
		openConsole(t, c).get("/console/").expect(http.StatusOK).expectText("Moves", "1 partition, 0 B of 2.1 KiB")
	}, brokertest.Nodes(3), brokertest.Config("default.replication.factor=1"), brokertest.Topic("orders", 1))
}

package replication

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// outageScenarios test a cluster while one broker is stopped.
var outageScenarios = []scenario.Scenario{
	{ID: "replication.outage.failover", Level: scenario.Core, Rule: "When the leader stops, the next in-sync replica leads with all records; the old leader catches up after its startup.", Sources: []string{"ReplicationControlManager.java"}, Since: "4.0", Alone: true, Slow: true, Limit: scenario.RestartLimit, Run: testLeaderFailover},
	{ID: "replication.outage.min-isr", Level: scenario.Core, Rule: "Below min.insync.replicas a leader rejects acks=all, and records with acks=1 stay invisible until the ISR has grown.", Sources: []string{"KIP-966"}, Since: "4.0", Alone: true, Slow: true, Limit: scenario.RestartLimit, Run: testPartitionBelowMinISR},
	{ID: "replication.outage.offline", Level: scenario.Core, Rule: "A stopped broker is fenced, and a partition without another replica has no leader until the broker is back.", Sources: []string{"ReplicationControlManager.java"}, Since: "4.0", Alone: true, Slow: true, Limit: scenario.RestartLimit, Run: testPartitionGoesOffline},
	{ID: "replication.outage.reassign", Level: scenario.Core, Rule: "A reassignment to a stopped broker is listed until it is cancelled or the broker has caught up.", Sources: []string{"KIP-455"}, Since: "4.0", Alone: true, Slow: true, Limit: scenario.RestartLimit, Run: testReassignToStoppedBroker},
}

// runWithFirstBrokerStopped stops the broker under test, waits until the controller has fenced it,
// and runs f. The scenario's requests go to the second broker that threeBrokerIDsOrSkip returns.
func runWithFirstBrokerStopped(t *scenario.T, f func()) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	t.SetCurrentBroker(b)
	t.RunWhileBrokerStopped(func() {
		t.WaitUntil("the fencing of the stopped broker", func() bool {
			return len(scenario.RoundTrip[*kmsg.MetadataResponse](t, 9, scenario.NewMetadataRequest()).Brokers) == len(t.Brokers())-1
		})
		f()
	})
}

func testLeaderFailover(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1, "min.insync.replicas=2")
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	runWithFirstBrokerStopped(t, func() {
		p := singlePartitionMetadata(t, topic)
		scenario.RequireEqual(t, "leader", p.Leader, b)
		checkSameNodeIDs(t, "in sync", p.ISR, b, c)
		checkSameNodeIDs(t, "offline", p.OfflineReplicas, a)
		checkSameNodeIDs(t, "offline in DescribeTopicPartitions", describePartition(t, topic).OfflineReplicas, a)
		t.RequireErrorCode("elect the stopped broker", t.ElectPreferredLeader(topic, 0), kerr.PreferredLeaderNotAvailable)
		waitForLeaderReady(t, topic)
		t.MustProduce(topic, scenario.NewBatchFromValues("during"))
	})
	moveLeadersToBroker(t, topic, a)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"before", "during"})
}

func testPartitionBelowMinISR(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1, "min.insync.replicas=3")
	t.MustProduce(topic, scenario.NewBatchFromValues("before"))
	runWithFirstBrokerStopped(t, func() {
		scenario.RequireEqual(t, "leader", singlePartitionMetadata(t, topic).Leader, b)
		waitForLeaderReady(t, topic)
		t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
			t.RequireErrorCode("acks=all", t.Produce(v, topic, scenario.NewBatchFromValues("rejected").Bytes()).ErrorCode, kerr.NotEnoughReplicas)
		})
		t.RequireNoErrorCode("acks=1", onlyPartitionOfProduceResponse(t, scenario.RoundTrip[*kmsg.ProduceResponse](t, 9, newProduceRequest(t, 9, 1, topic, "during"))).ErrorCode)
		req := t.NewFetchRequest(11, topic, scenario.PartitionToFetch{Offset: 1})
		req.MaxWaitMillis = 500
		scenario.RequireEqual(t, "visible bytes", len(onlyPartitionOfFetchResponse(t, scenario.RoundTrip[*kmsg.FetchResponse](t, 11, req)).RecordBatches), 0)
	})
	waitForHighWatermark(t, topic, 2)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"before", "during"})
}

// waitForLeaderReady waits until the broker serves requests as the partition leader. The metadata may
// name the broker as the leader before the broker is ready.
func waitForLeaderReady(t *scenario.T, topic string) {
	t.WaitUntil("the new leader", func() bool { return t.ListOffset(5, topic, -2).ErrorCode == 0 })
}

func testPartitionGoesOffline(t *scenario.T) {
	a, _, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {a}})
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	runWithFirstBrokerStopped(t, func() {
		p := singlePartitionMetadata(t, topic)
		t.RequireErrorCode("partition", p.ErrorCode, kerr.LeaderNotAvailable)
		scenario.RequireEqual(t, "leader", p.Leader, -1)
		checkSameNodeIDs(t, "offline", p.OfflineReplicas, a)
		t.RequireErrorCode("produce", t.Produce(9, topic, scenario.NewBatchFromValues("b").Bytes()).ErrorCode, kerr.NotLeaderForPartition)
		req := kmsg.NewPtrDescribeClusterRequest()
		scenario.RequireEqual(t, "brokers", len(scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, 2, req).Brokers), len(t.Brokers())-1)
		req.IncludeFencedBrokers = true
		all := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, 2, req).Brokers
		scenario.RequireEqual(t, "brokers with the fenced one", len(all), len(t.Brokers()))
		for _, b := range all {
			scenario.RequireEqual(t, fmt.Sprintf("broker %d is fenced", b.NodeID), b.IsFenced, b.NodeID == a)
		}
		everywhere := createReplicatedTopic(t, 1, len(all))
		t.RequireNoErrorCode("create a topic with a replica on the fenced broker", everywhere.ErrorCode)
		scenario.RequireEqual(t, "its in-sync replicas", len(singlePartitionMetadata(t, everywhere.Topic).ISR), len(all)-1)
	})
	t.SetCurrentBroker(a)
	waitForLeaderReady(t, topic)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"a"})
}

func testReassignToStoppedBroker(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.MustProduce(topic, scenario.NewBatchFromValues("a"))
	t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {b, c}})
	running := func() []kmsg.ListPartitionReassignmentsResponseTopic {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		return scenario.RoundTrip[*kmsg.ListPartitionReassignmentsResponse](t, 0, req).Topics
	}
	runWithFirstBrokerStopped(t, func() {
		t.StartReassignment(topic, scenario.ReplicaAssignment{0: {b, a}})
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", running()).Partitions)
		scenario.RequireEqualLists(t, "replicas", p.Replicas, []int32{b, a, c})
		checkSameNodeIDs(t, "adding", p.AddingReplicas, a)
		checkSameNodeIDs(t, "removing", p.RemovingReplicas, c)
		t.StartReassignment(topic, scenario.ReplicaAssignment{0: nil})
		scenario.RequireEqual(t, "reassignments after the cancellation", len(running()), 0)
		checkSameNodeIDs(t, "replicas after the cancellation", singlePartitionMetadata(t, topic).Replicas, b, c)
		t.StartReassignment(topic, scenario.ReplicaAssignment{0: {b, a}})
	})
	t.WaitUntil("the end of the reassignment", func() bool { return slices.Equal(singlePartitionMetadata(t, topic).Replicas, []int32{b, a}) })
	scenario.RequireEqual(t, "reassignments at the end", len(running()), 0)
	moveLeadersToBroker(t, topic, a)
	scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), []string{"a"})
}

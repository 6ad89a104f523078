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
	outageScenario("replication.outage.failover", "When the leader stops, the next in-sync replica leads with all records; the old leader catches up after its start.", failover),
	outageScenario("replication.outage.min-isr", "Below min.insync.replicas a leader rejects acks=all, and records with acks=1 stay invisible until the ISR has grown.", belowMinISR),
	outageScenario("replication.outage.offline", "A stopped broker is fenced, and a partition without another replica has no leader until the broker is back.", partitionGoesOffline),
	outageScenario("replication.outage.reassign", "A reassignment to a stopped broker is listed until it is cancelled or the broker has caught up.", reassignToStopped),
}

func outageScenario(id, says string, run func(*scenario.T)) scenario.Scenario {
	return scenario.Scenario{ID: id, Says: says, Since: "4.0", Alone: true, Slow: true, Limit: scenario.RestartLimit, Run: run}
}

// withFirstBrokerStopped stops the first broker, waits until it is fenced, and runs f with requests directed
// to the second broker.
func withFirstBrokerStopped(t *scenario.T, f func()) {
	_, b, _ := requireThreeBrokers(t)
	t.Use(b)
	t.WhileStopped(func() {
		t.Until("the fencing of the stopped broker", func() bool {
			return len(scenario.Ask[*kmsg.MetadataResponse](t, 9, scenario.MetadataRequest()).Brokers) == len(t.Brokers())-1
		})
		f()
	})
}

func failover(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := t.Topic(1, "min.insync.replicas=2")
	t.Append(topic, scenario.PlainBatch("before"))
	withFirstBrokerStopped(t, func() {
		p := partitionOf(t, topic)
		scenario.Equal(t, "leader", p.Leader, b)
		sameNodes(t, "in sync", p.ISR, b, c)
		sameNodes(t, "offline", p.OfflineReplicas, a)
		sameNodes(t, "offline in DescribeTopicPartitions", describePartition(t, topic).OfflineReplicas, a)
		t.Code("elect the stopped broker", t.ElectPreferred(topic, 0), kerr.PreferredLeaderNotAvailable)
		waitToLead(t, topic)
		t.Append(topic, scenario.PlainBatch("during"))
	})
	moveLeadersTo(t, topic, a)
	scenario.EqualLists(t, "values", scenario.Values(t.Read(topic, 0)), []string{"before", "during"})
}

func belowMinISR(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1, "min.insync.replicas=3")
	t.Append(topic, scenario.PlainBatch("before"))
	withFirstBrokerStopped(t, func() {
		scenario.Equal(t, "leader", partitionOf(t, topic).Leader, b)
		waitToLead(t, topic)
		t.Each(kmsg.Produce, 3, 13, func(v int16) {
			t.Code("acks=all", t.Produce(v, topic, scenario.PlainBatch("rejected").Bytes()).ErrorCode, kerr.NotEnoughReplicas)
		})
		t.OK("acks=1", singleProducePartition(t, scenario.Ask[*kmsg.ProduceResponse](t, 9, produceRequest(t, 9, 1, topic, "during"))).ErrorCode)
		req := t.FetchRequest(11, topic, scenario.Fetching{Offset: 1})
		req.MaxWaitMillis = 500
		scenario.Equal(t, "visible bytes", len(singleFetchPartition(t, scenario.Ask[*kmsg.FetchResponse](t, 11, req)).RecordBatches), 0)
	})
	waitForHighWatermark(t, topic, 2)
	scenario.EqualLists(t, "values", scenario.Values(t.Read(topic, 0)), []string{"before", "during"})
}

// waitToLead waits until the broker serves requests as the partition leader. This may happen
// later than its metadata shows it as the leader.
func waitToLead(t *scenario.T, topic string) {
	t.Until("the new leader", func() bool { return t.ListOffset(5, topic, -2).ErrorCode == 0 })
}

func partitionGoesOffline(t *scenario.T) {
	a, _, _ := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Reassign(topic, scenario.Assignment{0: {a}})
	t.Append(topic, scenario.PlainBatch("a"))
	withFirstBrokerStopped(t, func() {
		p := partitionOf(t, topic)
		t.Code("partition", p.ErrorCode, kerr.LeaderNotAvailable)
		scenario.Equal(t, "leader", p.Leader, -1)
		sameNodes(t, "offline", p.OfflineReplicas, a)
		t.Code("produce", t.Produce(9, topic, scenario.PlainBatch("b").Bytes()).ErrorCode, kerr.NotLeaderForPartition)
		req := kmsg.NewPtrDescribeClusterRequest()
		scenario.Equal(t, "brokers", len(scenario.Ask[*kmsg.DescribeClusterResponse](t, 2, req).Brokers), len(t.Brokers())-1)
		req.IncludeFencedBrokers = true
		all := scenario.Ask[*kmsg.DescribeClusterResponse](t, 2, req).Brokers
		scenario.Equal(t, "brokers with the fenced one", len(all), len(t.Brokers()))
		for _, b := range all {
			scenario.Equal(t, fmt.Sprintf("broker %d is fenced", b.NodeID), b.IsFenced, b.NodeID == a)
		}
		everywhere := createReplicatedTopic(t, 1, len(all))
		t.OK("create a topic with a replica on the fenced broker", everywhere.ErrorCode)
		scenario.Equal(t, "its in-sync replicas", len(partitionOf(t, everywhere.Topic).ISR), len(all)-1)
	})
	t.Use(a)
	waitToLead(t, topic)
	scenario.EqualLists(t, "values", scenario.Values(t.Read(topic, 0)), []string{"a"})
}

func reassignToStopped(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Append(topic, scenario.PlainBatch("a"))
	t.Reassign(topic, scenario.Assignment{0: {b, c}})
	running := func() []kmsg.ListPartitionReassignmentsResponseTopic {
		req := kmsg.NewPtrListPartitionReassignmentsRequest()
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		return scenario.Ask[*kmsg.ListPartitionReassignmentsResponse](t, 0, req).Topics
	}
	withFirstBrokerStopped(t, func() {
		t.StartReassignment(topic, scenario.Assignment{0: {b, a}})
		p := scenario.One(t, "partitions", scenario.One(t, "topics", running()).Partitions)
		scenario.EqualLists(t, "replicas", p.Replicas, []int32{b, a, c})
		sameNodes(t, "adding", p.AddingReplicas, a)
		sameNodes(t, "removing", p.RemovingReplicas, c)
		t.StartReassignment(topic, scenario.Assignment{0: nil})
		scenario.Equal(t, "reassignments after the cancellation", len(running()), 0)
		sameNodes(t, "replicas after the cancellation", partitionOf(t, topic).Replicas, b, c)
		t.StartReassignment(topic, scenario.Assignment{0: {b, a}})
	})
	t.Until("the end of the reassignment", func() bool { return slices.Equal(partitionOf(t, topic).Replicas, []int32{b, a}) })
	scenario.Equal(t, "reassignments at the end", len(running()), 0)
	moveLeadersTo(t, topic, a)
	scenario.EqualLists(t, "values", scenario.Values(t.Read(topic, 0)), []string{"a"})
}

package replication

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// placementScenarios test replica placement, and that all brokers agree on the metadata.
var placementScenarios = []scenario.Scenario{
	{ID: "replication.create.placement", Level: scenario.Detail, Rule: "The controller puts the replicas of a partition on different brokers, all in sync, and spreads the leaders.", Sources: []string{"StripedReplicaPlacer.java"}, Run: makeScenarioRequireThreeBrokers(testNewTopicReplicaPlacement)},
	{ID: "replication.create.too-many-replicas", Level: scenario.Core, Rule: "CreateTopics returns INVALID_REPLICATION_FACTOR for more replicas than brokers.", Sources: []string{"StripedReplicaPlacer.java"}, Run: makeScenarioRequireThreeBrokers(testCreateWithTooManyReplicas)},
	{ID: "replication.admin.any-broker", Level: scenario.Core, Rule: "Every broker forwards requests that create, change and delete topics to the controller.", Sources: []string{"KIP-590"}, Since: "3.3", Run: makeScenarioRequireThreeBrokers(testAdminRequestsOnEveryBroker)},
	{ID: "replication.admin.broker-configs", Level: scenario.Detail, Rule: "Every broker accepts changes of its own configs and rejects those of other brokers, wherever the controller is.", Sources: []string{"KIP-226"}, Since: "3.3", Run: makeScenarioRequireThreeBrokers(testBrokerConfigsOnEveryBroker)},
	{ID: "replication.describe.any-broker", Level: scenario.Core, Rule: "All brokers return the same cluster id, brokers, quorum leader and partitions.", Sources: []string{"KRaftMetadataCache.java"}, Since: "3.8", Run: makeScenarioRequireThreeBrokers(testAllBrokersDescribeSameCluster)},
	{ID: "replication.producer-ids", Level: scenario.Core, Rule: "Different brokers never assign the same producer id.", Sources: []string{"KIP-730"}, Run: makeScenarioRequireThreeBrokers(testProducerIDsAreUnique)},
	{ID: "replication.reassign.records", Level: scenario.Core, Rule: "A reassignment copies the records to the new replica, and the old replica deletes its log.", Sources: []string{"KIP-455"}, Since: "2.4", Run: testReassignmentCopiesRecords},
	{ID: "replication.reassign.log-start", Level: scenario.Core, Rule: "A new replica begins at the leader's log start, also in the middle of a batch.", Sources: []string{"KIP-107"}, Since: "2.4", Run: testReassignmentKeepsLogStart},
	{ID: "replication.elect.preferred", Level: scenario.Core, Rule: "ElectLeaders gives a partition to its first replica and increases the leader epoch.", Sources: []string{"KIP-183"}, Since: "2.4", Run: testPreferredLeaderElection},
}

func createReplicatedTopic(t *scenario.T, partitions int32, replicas int) kmsg.CreateTopicsResponseTopic {
	req := scenario.NewCreateTopicsRequest(t.UniqueName("t"), partitions)
	req.Topics[0].ReplicationFactor = int16(replicas)
	return t.TryCreateTopic(t.NewestAPIVersion(kmsg.CreateTopics, 7), req)
}

func testNewTopicReplicaPlacement(t *scenario.T) {
	n := int32(len(t.Brokers()))
	got := createReplicatedTopic(t, 2*n, 3)
	t.RequireNoErrorCode("create", got.ErrorCode)
	t.RequireNoErrorCode("more partitions", t.CreatePartitions(1, got.Topic, 3*n, nil).ErrorCode)
	leads := map[int32]int{}
	for _, p := range t.PartitionMetadata(got.Topic) {
		scenario.RequireEqual(t, "different replicas", len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))), 3)
		scenario.RequireEqualLists(t, "in sync", p.ISR, p.Replicas)
		scenario.RequireEqual(t, "leader", p.Leader, p.Replicas[0])
		leads[p.Leader]++
	}
	for _, b := range t.Brokers() {
		scenario.RequireEqual(t, fmt.Sprint("partitions led by broker ", b.NodeID), leads[b.NodeID], 3)
	}
}

func testCreateWithTooManyReplicas(t *scenario.T) {
	n := len(t.Brokers())
	got := createReplicatedTopic(t, 1, n+1)
	t.RequireErrorCode("create", got.ErrorCode, kerr.InvalidReplicationFactor)
	t.CheckErrorMessage(got.ErrorMessage, fmt.Sprintf("only %d broker(s) are registered", n))
}

func testAdminRequestsOnEveryBroker(t *scenario.T) {
	t.RunOnEachBroker(func() {
		got := createReplicatedTopic(t, 1, 2)
		t.RequireNoErrorCode("create", got.ErrorCode)
		t.RequireNoErrorCode("more partitions", t.CreatePartitions(1, got.Topic, 2, nil).ErrorCode)
		t.AlterTopicConfigs(got.Topic, scenario.NewSetConfigChange("retention.ms", "123456"))
		t.RunOnEachBroker(func() {
			scenario.RequireEqual(t, "partitions", len(t.PartitionMetadata(got.Topic)), 2)
			scenario.RequireEqual(t, "retention.ms", t.TopicConfigValue(got.Topic, "retention.ms"), "123456")
		})
		t.RequireNoErrorCode("delete", t.DeleteTopic(got.Topic))
		t.RunOnEachBroker(func() { scenario.RequireEqual(t, "the topic exists", t.TopicExists(got.Topic), false) })
	})
}

func testBrokerConfigsOnEveryBroker(t *scenario.T) {
	t.RunOnEachBroker(func() {
		for _, b := range t.Brokers() {
			req := scenario.NewIncrementalAlterConfigsRequest(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(b.NodeID)), scenario.NewSetConfigChange("log.retention.ms", "777777777"))
			req.ValidateOnly = true
			want := kerr.InvalidRequest
			if b.NodeID == t.CurrentBrokerID() {
				want = nil
			}
			got := scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.IncrementalAlterConfigsResponse](t, 1, req).Resources)
			t.RequireErrorCode(fmt.Sprintf("alter broker %d at broker %d", b.NodeID, t.CurrentBrokerID()), got.ErrorCode, want)
		}
	})
}

func testAllBrokersDescribeSameCluster(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	view := func() []string {
		cluster := scenario.RoundTrip[*kmsg.DescribeClusterResponse](t, 0, kmsg.NewPtrDescribeClusterRequest())
		scenario.RequireEqual(t, "brokers", len(cluster.Brokers), len(t.Brokers()))
		q := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DescribeQuorumResponse](t, 0, quorum).Topics).Partitions)
		t.RequireNoErrorCode("DescribeQuorum", q.ErrorCode)
		facts := []string{cluster.ClusterID, fmt.Sprint("quorum leader ", q.LeaderID), scenario.FormatValue(describePartition(t, topic))}
		for _, b := range cluster.Brokers {
			facts = append(facts, scenario.FormatValue(b))
		}
		slices.Sort(facts)
		return facts
	}
	want := view()
	t.RunOnEachBroker(func() { scenario.RequireEqualLists(t, "the view of broker "+t.CurrentBrokerIDString(), view(), want) })
}

func testProducerIDsAreUnique(t *scenario.T) {
	seen := map[int64]bool{}
	t.RunOnEachBroker(func() {
		id, _ := t.NewProducerID()
		scenario.RequireEqual(t, "the id was assigned before", seen[id], false)
		seen[id] = true
	})
}

// brokerHasPartitionLog reports whether the broker has a log of partition 0.
func brokerHasPartitionLog(t *scenario.T, topic string) bool {
	req := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	dirs := scenario.RoundTrip[*kmsg.DescribeLogDirsResponse](t, 1, req).Dirs
	return slices.ContainsFunc(dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return len(d.Topics) > 0 })
}

func testReassignmentCopiesRecords(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	var want []string
	for _, node := range []int32{b, c, a} {
		want = append(want, t.CurrentBrokerIDString())
		t.MustProduce(topic, scenario.NewBatchFromValues(t.CurrentBrokerIDString()))
		scenario.RequireEqual(t, "the leader has a log", brokerHasPartitionLog(t, topic), true)
		t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {node}})
		t.WaitUntil("the deletion of the old log", func() bool { return !brokerHasPartitionLog(t, topic) })
		t.RequireErrorCode("fetch from the old replica", t.Fetch(11, topic, 0).ErrorCode, kerr.NotLeaderForPartition)
		scenario.RequireEqual(t, "leader", singlePartitionMetadata(t, topic).Leader, node)
		t.SetCurrentBroker(node)
		t.WaitForPartitions(topic, 1)
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.ReadRecords(topic, 0)), want)
	}
}

func testReassignmentKeepsLogStart(t *scenario.T) {
	a, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {a}})
	t.MustProduce(topic, scenario.NewBatchFromValues("a", "b"))
	t.MustProduce(topic, scenario.NewBatchFromValues("c", "d", "e"))
	t.RequireNoErrorCode("delete records", t.DeleteRecords(topic, 3).ErrorCode)
	moveLeadersToBroker(t, topic, b)
	scenario.RequireEqual(t, "log start", t.StartOffset(topic), 3)
	scenario.RequireEqualLists(t, "the batch with the log start", scenario.RecordValues(t.ReadRecords(topic, 3)), []string{"c", "d", "e"})
	scenario.RequireEqual(t, "next offset", t.MustProduce(topic, scenario.NewBatchFromValues("f")), 5)
}

func testPreferredLeaderElection(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	// The controller's periodic leader rebalancing may elect the preferred leader before
	// ElectLeaders does. In that case, retry with a new topic.
	t.WaitUntil("an election by ElectLeaders", func() bool {
		topic := t.CreateUniqueTopic(1)
		t.ReassignPartitionsAndWait(topic, scenario.ReplicaAssignment{0: {b, c, a}})
		before := singlePartitionMetadata(t, topic)
		code := t.ElectPreferredLeader(topic, 0)
		if code == kerr.ElectionNotNeeded.Code {
			return false
		}
		t.RequireNoErrorCode("elect", code)
		after := singlePartitionMetadata(t, topic)
		scenario.RequireEqualLists(t, "leaders", []int32{before.Leader, after.Leader}, []int32{a, b})
		scenario.RequireEqualLists(t, "leader epochs", []int32{before.LeaderEpoch, after.LeaderEpoch}, []int32{0, 1})
		checkSameNodeIDs(t, "in sync", after.ISR, a, b, c)
		t.RequireErrorCode("elect again", t.ElectPreferredLeader(topic, 0), kerr.ElectionNotNeeded)
		return true
	})
}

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
	{ID: "replication.create.placement", Says: "The controller puts the replicas of a partition on different brokers, all in sync, and spreads the leaders.", Run: inCluster(createPlacement)},
	{ID: "replication.create.too-many-replicas", Says: "CreateTopics returns INVALID_REPLICATION_FACTOR for more replicas than brokers.", Run: inCluster(createWithTooManyReplicas)},
	{ID: "replication.admin.any-broker", Says: "Every broker forwards requests that create, change and delete topics to the controller.", Refs: []string{"KIP-590"}, Since: "3.3", Run: inCluster(adminRequestsOnEveryBroker)},
	{ID: "replication.admin.broker-configs", Says: "Every broker accepts changes of its own configs and rejects those of other brokers, wherever the controller is.", Refs: []string{"KIP-226"}, Since: "3.3", Run: inCluster(brokerConfigs)},
	{ID: "replication.describe.any-broker", Says: "All brokers return the same cluster id, brokers, quorum leader and partitions.", Since: "3.8", Run: inCluster(allBrokersDescribeSameCluster)},
	{ID: "replication.producer-ids", Says: "Different brokers never assign the same producer id.", Refs: []string{"KIP-730"}, Run: inCluster(producerIDsAreUnique)},
	{ID: "replication.reassign.records", Says: "A reassignment copies the records to the new replica, and the old replica deletes its log.", Refs: []string{"KIP-455"}, Since: "2.4", Run: reassignRecords},
	{ID: "replication.reassign.log-start", Says: "A new replica begins at the leader's log start, also in the middle of a batch.", Refs: []string{"KIP-107"}, Since: "2.4", Run: reassignLogStart},
	{ID: "replication.elect.preferred", Says: "ElectLeaders gives a partition to its first replica and increases the leader epoch.", Refs: []string{"KIP-183"}, Since: "2.4", Run: electPreferred},
}

func createReplicatedTopic(t *scenario.T, partitions int32, replicas int) kmsg.CreateTopicsResponseTopic {
	req := scenario.CreateTopicRequest(t.Name("t"), partitions)
	req.Topics[0].ReplicationFactor = int16(replicas)
	t.DeleteTopicAtEnd(req.Topics[0].Topic)
	return t.TryCreateTopic(t.Newest(kmsg.CreateTopics, 7), req)
}

func createPlacement(t *scenario.T) {
	n := int32(len(t.Brokers()))
	got := createReplicatedTopic(t, 2*n, 3)
	t.OK("create", got.ErrorCode)
	t.OK("more partitions", t.CreatePartitions(1, got.Topic, 3*n, nil).ErrorCode)
	leads := map[int32]int{}
	for _, p := range t.Partitions(got.Topic) {
		scenario.Equal(t, "different replicas", len(slices.Compact(slices.Sorted(slices.Values(p.Replicas)))), 3)
		scenario.EqualLists(t, "in sync", p.ISR, p.Replicas)
		scenario.Equal(t, "leader", p.Leader, p.Replicas[0])
		leads[p.Leader]++
	}
	for _, b := range t.Brokers() {
		scenario.Equal(t, fmt.Sprint("partitions led by broker ", b.NodeID), leads[b.NodeID], 3)
	}
}

func createWithTooManyReplicas(t *scenario.T) {
	n := len(t.Brokers())
	got := createReplicatedTopic(t, 1, n+1)
	t.Code("create", got.ErrorCode, kerr.InvalidReplicationFactor)
	t.Contains("message", got.ErrorMessage, fmt.Sprintf("only %d broker(s) are registered", n))
}

func adminRequestsOnEveryBroker(t *scenario.T) {
	t.OnEachBroker(func() {
		got := createReplicatedTopic(t, 1, 2)
		t.OK("create", got.ErrorCode)
		t.OK("more partitions", t.CreatePartitions(1, got.Topic, 2, nil).ErrorCode)
		t.AlterTopic(got.Topic, scenario.Set("retention.ms", "123456"))
		t.OnEachBroker(func() {
			scenario.Equal(t, "partitions", len(t.Partitions(got.Topic)), 2)
			scenario.Equal(t, "retention.ms", t.TopicSetting(got.Topic, "retention.ms"), "123456")
		})
		t.OK("delete", t.DeleteTopic(got.Topic))
		t.OnEachBroker(func() { scenario.Equal(t, "the topic exists", t.TopicExists(got.Topic), false) })
	})
}

func brokerConfigs(t *scenario.T) {
	t.OnEachBroker(func() {
		for _, b := range t.Brokers() {
			req := scenario.IncrementalAlter(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(b.NodeID)), scenario.Set("log.retention.ms", "777777777"))
			req.ValidateOnly = true
			want := kerr.InvalidRequest
			if b.NodeID == t.Node() {
				want = nil
			}
			got := scenario.One(t, "resources", scenario.Ask[*kmsg.IncrementalAlterConfigsResponse](t, 1, req).Resources)
			t.Code(fmt.Sprintf("alter broker %d at broker %d", b.NodeID, t.Node()), got.ErrorCode, want)
		}
	})
}

func allBrokersDescribeSameCluster(t *scenario.T) {
	topic := t.Topic(1)
	quorum := kmsg.NewPtrDescribeQuorumRequest()
	quorum.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	view := func() []string {
		cluster := scenario.Ask[*kmsg.DescribeClusterResponse](t, 0, kmsg.NewPtrDescribeClusterRequest())
		scenario.Equal(t, "brokers", len(cluster.Brokers), len(t.Brokers()))
		q := scenario.One(t, "partitions", scenario.One(t, "topics", scenario.Ask[*kmsg.DescribeQuorumResponse](t, 0, quorum).Topics).Partitions)
		t.OK("DescribeQuorum", q.ErrorCode)
		facts := []string{cluster.ClusterID, fmt.Sprint("quorum leader ", q.LeaderID), scenario.Plain(describePartition(t, topic))}
		for _, b := range cluster.Brokers {
			facts = append(facts, scenario.Plain(b))
		}
		slices.Sort(facts)
		return facts
	}
	want := view()
	t.OnEachBroker(func() { scenario.EqualLists(t, "the view of broker "+t.NodeName(), view(), want) })
}

func producerIDsAreUnique(t *scenario.T) {
	seen := map[int64]bool{}
	t.OnEachBroker(func() {
		id, _ := t.ProducerID()
		scenario.Equal(t, "the id was assigned before", seen[id], false)
		seen[id] = true
	})
}

// hasLog reports whether the broker has a log of partition 0.
func hasLog(t *scenario.T, topic string) bool {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	dirs := scenario.Ask[*kmsg.DescribeLogDirsResponse](t, 1, req).Dirs
	return slices.ContainsFunc(dirs, func(d kmsg.DescribeLogDirsResponseDir) bool { return len(d.Topics) > 0 })
}

func reassignRecords(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := t.Topic(1)
	var want []string
	for _, node := range []int32{b, c, a} {
		want = append(want, t.NodeName())
		t.Append(topic, scenario.PlainBatch(t.NodeName()))
		scenario.Equal(t, "the leader has a log", hasLog(t, topic), true)
		t.Reassign(topic, scenario.Assignment{0: {node}})
		t.Until("the deletion of the old log", func() bool { return !hasLog(t, topic) })
		t.Code("fetch from the old replica", t.Fetch(11, topic, 0).ErrorCode, kerr.NotLeaderForPartition)
		scenario.Equal(t, "leader", partitionOf(t, topic).Leader, node)
		t.Use(node)
		t.WaitForPartitions(topic, 1)
		scenario.EqualLists(t, "values", scenario.Values(t.Read(topic, 0)), want)
	}
}

func reassignLogStart(t *scenario.T) {
	a, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1)
	t.Reassign(topic, scenario.Assignment{0: {a}})
	t.Append(topic, scenario.PlainBatch("a", "b"))
	t.Append(topic, scenario.PlainBatch("c", "d", "e"))
	t.OK("delete records", t.DeleteRecords(topic, 3).ErrorCode)
	moveLeadersTo(t, topic, b)
	scenario.Equal(t, "log start", t.StartOffset(topic), 3)
	scenario.EqualLists(t, "the batch with the log start", scenario.Values(t.Read(topic, 3)), []string{"c", "d", "e"})
	scenario.Equal(t, "next offset", t.Append(topic, scenario.PlainBatch("f")), 5)
}

func electPreferred(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	// The controller's periodic leader rebalancing may elect the preferred leader before
	// ElectLeaders does. In that case, retry with a new topic.
	t.Until("an election by ElectLeaders", func() bool {
		topic := t.Topic(1)
		t.Reassign(topic, scenario.Assignment{0: {b, c, a}})
		before := partitionOf(t, topic)
		code := t.ElectPreferred(topic, 0)
		if code == kerr.ElectionNotNeeded.Code {
			return false
		}
		t.OK("elect", code)
		after := partitionOf(t, topic)
		scenario.EqualLists(t, "leaders", []int32{before.Leader, after.Leader}, []int32{a, b})
		scenario.EqualLists(t, "leader epochs", []int32{before.LeaderEpoch, after.LeaderEpoch}, []int32{0, 1})
		sameNodes(t, "in sync", after.ISR, a, b, c)
		t.Code("elect again", t.ElectPreferred(topic, 0), kerr.ElectionNotNeeded)
		return true
	})
}

package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// coordinatorScenarios test groups and transactions that involve several brokers.
var coordinatorScenarios = []scenario.Scenario{
	{ID: "replication.coordinator.other-broker.group", Says: "Other brokers name the coordinator of a group, and return NOT_COORDINATOR for requests about the group.", Since: "2.4", Run: notGroupCoordinator},
	{ID: "replication.coordinator.other-broker.transaction", Says: "Other brokers name the coordinator of a transactional id, and return NOT_COORDINATOR for requests about it.", Since: "3.0", Run: notTransactionCoordinator},
	{ID: "replication.transaction.not-added", Says: "A leader asks the coordinator on another broker, and rejects a batch for a partition that the transaction does not have.", Refs: []string{"KIP-890"}, Since: "3.6", Run: rejectsPartitionNotInTransaction},
	{ID: "replication.transaction.fenced", Says: "A new producer epoch aborts the open transaction on all leaders, and they reject the old producer.", Refs: []string{"KIP-98"}, Since: "2.7", Run: inCluster(scenario.ByBoth(transactionFenced))},
	{ID: "replication.coordinator.move.group", Says: "A classic group continues at a new coordinator with its generation and offsets.", Since: "2.4", Alone: true, Run: groupSurvivesCoordinatorMove},
	{ID: "replication.coordinator.move.waiting-join", Says: "A JoinGroup that waits returns NOT_COORDINATOR when the coordinator moves.", Since: "2.4", Alone: true, Run: coordinatorMoveFailsPendingJoin},
	{ID: "replication.coordinator.move.consumer-group", Says: "A consumer group continues at a new coordinator with its epoch and assignment.", Refs: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: moveConsumerGroup},
	{ID: "replication.coordinator.move.transaction", Says: "New coordinators commit the records and offsets of a transaction that began at the old ones.", Refs: []string{"KIP-447"}, Since: "2.5", Alone: true, Run: moveTransactionCoordinator},
}

func notGroupCoordinator(t *scenario.T) {
	a, b, _ := requireThreeBrokers(t)
	topic, group, want := t.Topic(1), t.Group(), kerr.NotCoordinator
	t.OnEachBroker(func() { scenario.Equal(t, "coordinator", t.Coordinator(0, group), a) })
	t.Use(b)
	m := t.Member(group)
	t.Each(kmsg.JoinGroup, 0, 9, func(v int16) { t.Code("join", m.TryJoin(v).ErrorCode, want) })
	m.ID, m.Generation = "member", 1
	t.Code("SyncGroup", m.Sync(nil).ErrorCode, want)
	t.Code("Heartbeat", m.Beat(), want)
	t.Each(kmsg.OffsetCommit, 2, 9, func(v int16) { t.Code("commit", m.CommitAs(v, topic, 1), want) })
	t.Each(kmsg.DescribeGroups, 0, 6, func(v int16) { t.Code("describe", t.DescribeGroup(v, group).ErrorCode, want) })
	t.Code("OffsetFetch", scenario.Ask[*kmsg.OffsetFetchResponse](t, 5, t.OffsetFetchRequest(5, group, topic, 0)).ErrorCode, want)
	code, _ := t.OffsetDelete(group, topic, 0)
	t.Code("OffsetDelete", code, want)
	deleted := scenario.Ask[*kmsg.DeleteGroupsResponse](t, 1, &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	t.Code("DeleteGroups", scenario.One(t, "groups", deleted.Groups).ErrorCode, want)
}

func notTransactionCoordinator(t *scenario.T) {
	a, b, _ := requireThreeBrokers(t)
	topic, p, want := t.Topic(1), t.OlderTransactor(), kerr.NotCoordinator
	t.OnEachBroker(func() { scenario.Equal(t, "coordinator", t.Coordinator(1, p.TxnID), a) })
	t.Use(b)
	begin := &kmsg.InitProducerIDRequest{TransactionalID: &p.TxnID, TransactionTimeoutMillis: 60000}
	t.Code("InitProducerId", scenario.Ask[*kmsg.InitProducerIDResponse](t, 1, begin).ErrorCode, want)
	added := scenario.Ask[*kmsg.AddPartitionsToTxnResponse](t, 3, p.AddPartitionsRequest(topic, 0))
	t.Code("AddPartitionsToTxn", scenario.One(t, "partitions", scenario.One(t, "topics", added.Topics).Partitions).ErrorCode, want)
	end := &kmsg.EndTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch}
	t.Code("EndTxn", scenario.Ask[*kmsg.EndTxnResponse](t, 3, end).ErrorCode, want)
	states := scenario.Ask[*kmsg.DescribeTransactionsResponse](t, 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID}})
	t.Code("DescribeTransactions", scenario.One(t, "transactions", states.TransactionStates).ErrorCode, want)
}

// tryWrite produces the next batch of a transaction and returns the error code.
func tryWrite(p *scenario.Transactor, topic string) int16 {
	req := p.T.ProduceRequest(8, -1, topic, scenario.Portion{Records: p.Batch(0, 1).Bytes()})
	req.TransactionID = &p.TxnID
	return singleProducePartition(p.T, p.T.RetryProduce(8, req)).ErrorCode
}

func rejectsPartitionNotInTransaction(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic, p := t.Topic(1), t.OlderTransactor()
	moveLeadersTo(t, topic, b)
	t.Code("produce", tryWrite(p, topic), kerr.InvalidTxnState)
	scenario.Equal(t, "end", t.EndOffset(topic), 0)
}

func transactionFenced(p *scenario.Transactor) {
	t := p.T
	topics := map[int32]string{}
	for _, node := range t.Replicas() {
		topics[node] = t.Topic(1)
		t.MoveLeaders(topics[node], node)
		clear(p.Next) // Each topic has its own sequence numbers.
		produceInTransaction(p, topics[node], node)
	}
	old := *p
	p.Init()
	for node, topic := range topics {
		t.On(node, func() {
			checkTransactionOutcome(t, topic, 3, false)
			t.Code("the old producer", tryWrite(&old, topic), kerr.InvalidProducerEpoch)
		})
	}
}

// moveCoordinatorsTo moves all coordinators to the given broker until the end of the scenario, and
// directs subsequent requests to that broker.
func moveCoordinatorsTo(t *scenario.T, node int32) {
	t.Cleanup(t.GatherCoordinators)
	t.Use(node)
	t.GatherCoordinators()
}

// memberWithLongSession creates a group with a single member and returns the member. Its session
// timeout is long enough not to expire during the scenario.
func memberWithLongSession(t *scenario.T) *scenario.Member {
	m := t.Member(t.Group())
	m.Session, m.Rebalance = int32(limit.Milliseconds()), int32(limit.Milliseconds())
	return m.Settle()
}

func groupSurvivesCoordinatorMove(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic, m := t.Topic(1), memberWithLongSession(t)
	for offset, node := range []int32{b, c, a} {
		t.OK("commit", m.CommitAs(7, topic, int64(offset)))
		moveCoordinatorsTo(t, node)
		t.Until("NOT_COORDINATOR from the old coordinator", func() bool { return m.Beat() == kerr.NotCoordinator.Code })
		m.Conn = t.Dial()
		scenario.Equal(t, "committed offset", t.Committed(5, m.Group, topic, 0).Offset, int64(offset))
		t.OK("heartbeat", m.Beat())
		scenario.Equal(t, "assignment", string(m.Sync(nil).MemberAssignment), "assigned to "+m.ID)
	}
}

func coordinatorMoveFailsPendingJoin(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	first := memberWithLongSession(t)
	second := t.Member(first.Group)
	sent := second.SendJoin()
	t.Until("the rebalance", func() bool { return first.Beat() == kerr.RebalanceInProgress.Code })
	moveCoordinatorsTo(t, b)
	t.Code("join", scenario.Receive[*kmsg.JoinGroupResponse](t, second.Conn, sent).ErrorCode, kerr.NotCoordinator)
}

func moveConsumerGroup(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.Topic(2)
	m := t.ConsumerMember(t.Group(), "a", topic)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 2)
	moveCoordinatorsTo(t, b)
	t.Until("NOT_COORDINATOR from the old coordinator", func() bool { return m.TryBeat(nil).ErrorCode == kerr.NotCoordinator.Code })
	m.Conn = t.Dial()
	got := m.TryBeat(nil)
	t.OK("heartbeat", got.ErrorCode)
	scenario.Equal(t, "epoch", got.MemberEpoch, m.Epoch)
	t.OK("more partitions", t.CreatePartitions(1, topic, 3, nil).ErrorCode)
	scenario.SettleAll(t, []*scenario.ConsumerMember{m}, 3)
}

func moveTransactionCoordinator(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic, group, p := t.Topic(1), t.Group(), t.OlderTransactor()
	produceInTransaction(p, topic, a)
	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	t.OK("AddOffsetsToTxn", scenario.Ask[*kmsg.AddOffsetsToTxnResponse](t, 1, add).ErrorCode)

	// The coordinators of the group and of the transaction are on different brokers from here on.
	moveCoordinatorsTo(t, b)
	t.MoveLeaders(scenario.TransactionsTopic, c)
	commit := &kmsg.TxnOffsetCommitRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7}}}}
	codes := func(r *kmsg.TxnOffsetCommitResponse) []int16 {
		return []int16{scenario.One(t, "partitions", scenario.One(t, "topics", r.Topics).Partitions).ErrorCode}
	}
	t.OK("TxnOffsetCommit", codes(scenario.RetryBusy(t, 2, commit, codes))[0])

	moveCoordinatorsTo(t, c)
	t.MoveLeaders(scenario.TransactionsTopic, b)
	stable := t.OffsetFetchRequest(7, group, topic, 0)
	stable.RequireStable = true
	t.Code("the pending offset", scenario.One(t, "partitions", t.CommittedBy(7, stable)).ErrorCode, kerr.UnstableOffsetCommit)
	t.On(b, func() { p.End(true) })
	t.Until("the committed offset", func() bool { return t.Committed(7, group, topic, 0).Offset == 7 })
	t.On(a, func() { checkTransactionOutcome(t, topic, 3, true) })
}

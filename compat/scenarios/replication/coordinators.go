package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// coordinatorScenarios test groups and transactions that involve several brokers.
var coordinatorScenarios = []scenario.Scenario{
	{ID: "replication.coordinator.other-broker.group", Level: scenario.Core, Rule: "Other brokers name the coordinator of a group, and return NOT_COORDINATOR for requests about the group.", Sources: []string{"CoordinatorRuntime.java"}, Since: "2.4", Run: testNotCoordinatorErrorForGroup},
	{ID: "replication.coordinator.other-broker.transaction", Level: scenario.Core, Rule: "Other brokers name the coordinator of a transactional id, and return NOT_COORDINATOR for requests about it.", Sources: []string{"TransactionStateManager.scala"}, Since: "3.0", Run: testNotCoordinatorErrorForTxn},
	{ID: "replication.transaction.not-added", Level: scenario.Core, Rule: "A leader asks the coordinator on another broker, and rejects a batch for a partition that the transaction does not have.", Sources: []string{"KIP-890"}, Since: "3.6", Run: testRejectsPartitionNotInTransaction},
	{ID: "replication.transaction.fenced", Level: scenario.Core, Rule: "A new producer epoch aborts the open transaction on all leaders, and they reject the old producer.", Sources: []string{"KIP-98"}, Since: "2.7", Run: makeScenarioRequireThreeBrokers(scenario.ForEachTxnProtocol(testTransactionalProducerFencing))},
	{ID: "replication.coordinator.move.group", Level: scenario.Core, Rule: "A classic group continues at a new coordinator with its generation and offsets.", Sources: []string{"CoordinatorRuntime.java"}, Since: "2.4", Alone: true, Run: testClassicGroupSurvivesCoordinatorMove},
	{ID: "replication.coordinator.move.waiting-join", Level: scenario.Core, Rule: "A JoinGroup that waits returns NOT_COORDINATOR when the coordinator moves.", Sources: []string{"CoordinatorRuntime.java"}, Since: "2.4", Alone: true, Run: testCoordinatorMoveFailsPendingJoin},
	{ID: "replication.coordinator.move.consumer-group", Level: scenario.Core, Rule: "A consumer group continues at a new coordinator with its epoch and assignment.", Sources: []string{"KIP-848"}, Since: "4.0", Alone: true, Run: testConsumerGroupSurvivesCoordinatorMove},
	{ID: "replication.coordinator.move.transaction", Level: scenario.Core, Rule: "New coordinators commit the records and offsets of a transaction that began at the old ones.", Sources: []string{"KIP-447"}, Since: "2.5", Alone: true, Run: testTransactionSurvivesCoordinatorMove},
}

func testNotCoordinatorErrorForGroup(t *scenario.T) {
	a, b, _ := threeBrokerIDsOrSkip(t)
	topic, group, want := t.CreateUniqueTopic(1), t.NewGroupID(), kerr.NotCoordinator
	t.RunOnEachBroker(func() { scenario.RequireEqual(t, "coordinator", t.WaitForCoordinator(0, group), a) })
	t.SetCurrentBroker(b)
	m := t.NewClassicGroupMember(group)
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) { t.RequireErrorCode("join", m.TryJoin(v).ErrorCode, want) })
	m.ID, m.Generation = "member", 1
	t.RequireErrorCode("SyncGroup", m.Sync(nil).ErrorCode, want)
	t.RequireErrorCode("Heartbeat", m.HeartbeatAtNewestVersion(), want)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 2, 9, func(v int16) { t.RequireErrorCode("commit", m.CommitOffset(v, topic, 1), want) })
	t.ForEachAPIVersion(kmsg.DescribeGroups, 0, 6, func(v int16) { t.RequireErrorCode("describe", t.DescribeGroup(v, group).ErrorCode, want) })
	t.RequireErrorCode("OffsetFetch", scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, 5, t.NewOffsetFetchRequest(5, group, topic, 0)).ErrorCode, want)
	code, _ := t.DeleteCommittedOffset(group, topic, 0)
	t.RequireErrorCode("OffsetDelete", code, want)
	deleted := scenario.RoundTrip[*kmsg.DeleteGroupsResponse](t, 1, &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	t.RequireErrorCode("DeleteGroups", scenario.RequireOneElement(t, "groups", deleted.Groups).ErrorCode, want)
}

func testNotCoordinatorErrorForTxn(t *scenario.T) {
	a, b, _ := threeBrokerIDsOrSkip(t)
	topic, p, want := t.CreateUniqueTopic(1), t.NewTxnV1Producer(), kerr.NotCoordinator
	t.RunOnEachBroker(func() { scenario.RequireEqual(t, "coordinator", t.WaitForCoordinator(1, p.TxnID), a) })
	t.SetCurrentBroker(b)
	begin := &kmsg.InitProducerIDRequest{TransactionalID: &p.TxnID, TransactionTimeoutMillis: 60000}
	t.RequireErrorCode("InitProducerId", scenario.RoundTrip[*kmsg.InitProducerIDResponse](t, 1, begin).ErrorCode, want)
	added := scenario.RoundTrip[*kmsg.AddPartitionsToTxnResponse](t, 3, p.NewAddPartitionsRequest(topic, 0))
	t.RequireErrorCode("AddPartitionsToTxn", scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", added.Topics).Partitions).ErrorCode, want)
	end := &kmsg.EndTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch}
	t.RequireErrorCode("EndTxn", scenario.RoundTrip[*kmsg.EndTxnResponse](t, 3, end).ErrorCode, want)
	states := scenario.RoundTrip[*kmsg.DescribeTransactionsResponse](t, 0, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID}})
	t.RequireErrorCode("DescribeTransactions", scenario.RequireOneElement(t, "transactions", states.TransactionStates).ErrorCode, want)
}

// tryProduceInTransaction produces the next batch of a transaction and returns the error code.
func tryProduceInTransaction(p *scenario.TxnProducer, topic string) int16 {
	req := p.T.NewProduceRequest(8, -1, topic, scenario.PartitionToProduce{Records: p.NextBatch(0, 1).Bytes()})
	req.TransactionID = &p.TxnID
	return onlyPartitionOfProduceResponse(p.T, p.T.ProduceWithRetries(8, req)).ErrorCode
}

func testRejectsPartitionNotInTransaction(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic, p := t.CreateUniqueTopic(1), t.NewTxnV1Producer()
	moveLeadersToBroker(t, topic, b)
	t.RequireErrorCode("produce", tryProduceInTransaction(p, topic), kerr.InvalidTxnState)
	scenario.RequireEqual(t, "end", t.EndOffset(topic), 0)
}

func testTransactionalProducerFencing(p *scenario.TxnProducer) {
	t := p.T
	topics := map[int32]string{}
	for _, node := range t.DefaultReplicaIDs() {
		topics[node] = t.CreateUniqueTopic(1)
		t.MovePartitionLeaders(topics[node], node)
		clear(p.Next) // Each topic has its own sequence numbers.
		produceInTransaction(p, topics[node], node)
	}
	old := *p
	p.InitProducerID()
	for node, topic := range scenario.InOrder(topics) {
		t.RunOnBroker(node, func() {
			checkTransactionOutcome(t, topic, 3, false)
			t.RequireErrorCode("the old producer", tryProduceInTransaction(&old, topic), kerr.InvalidProducerEpoch)
		})
	}
}

// moveCoordinatorsToBroker moves all coordinators to the given broker until the end of the scenario, and
// directs subsequent requests to that broker.
func moveCoordinatorsToBroker(t *scenario.T, node int32) {
	t.Cleanup(t.MoveCoordinatorsToCurrentBroker)
	t.SetCurrentBroker(node)
	t.MoveCoordinatorsToCurrentBroker()
}

// joinGroupWithLongSessionTimeout creates a group with a single member and returns the member. Its session
// timeout is long enough not to expire during the scenario.
func joinGroupWithLongSessionTimeout(t *scenario.T) *scenario.ClassicGroupMember {
	m := t.NewClassicGroupMember(t.NewGroupID())
	m.Session, m.Rebalance = int32(limit.Milliseconds()), int32(limit.Milliseconds())
	return m.JoinAndSync()
}

func testClassicGroupSurvivesCoordinatorMove(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic, m := t.CreateUniqueTopic(1), joinGroupWithLongSessionTimeout(t)
	for offset, node := range []int32{b, c, a} {
		t.RequireNoErrorCode("commit", m.CommitOffset(7, topic, int64(offset)))
		moveCoordinatorsToBroker(t, node)
		t.WaitUntil("NOT_COORDINATOR from the old coordinator", func() bool { return m.HeartbeatAtNewestVersion() == kerr.NotCoordinator.Code })
		m.Conn = t.Dial()
		scenario.RequireEqual(t, "committed offset", t.CommittedOffset(5, m.Group, topic, 0).Offset, int64(offset))
		t.RequireNoErrorCode("heartbeat", m.HeartbeatAtNewestVersion())
		scenario.RequireEqual(t, "assignment", string(m.Sync(nil).MemberAssignment), "assigned to "+m.ID)
	}
}

func testCoordinatorMoveFailsPendingJoin(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	first := joinGroupWithLongSessionTimeout(t)
	second := t.NewClassicGroupMember(first.Group)
	sent := second.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return first.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	moveCoordinatorsToBroker(t, b)
	t.RequireErrorCode("join", scenario.ReceiveResponse[*kmsg.JoinGroupResponse](t, second.Conn, sent).ErrorCode, kerr.NotCoordinator)
}

func testConsumerGroupSurvivesCoordinatorMove(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(2)
	m := t.NewConsumerGroupMember(t.NewGroupID(), "a", topic)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 2)
	moveCoordinatorsToBroker(t, b)
	t.WaitUntil("NOT_COORDINATOR from the old coordinator", func() bool { return m.TryHeartbeat(nil).ErrorCode == kerr.NotCoordinator.Code })
	m.Conn = t.Dial()
	got := m.TryHeartbeat(nil)
	t.RequireNoErrorCode("heartbeat", got.ErrorCode)
	scenario.RequireEqual(t, "epoch", got.MemberEpoch, m.Epoch)
	t.RequireNoErrorCode("more partitions", t.CreatePartitions(1, topic, 3, nil).ErrorCode)
	scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 3)
}

func testTransactionSurvivesCoordinatorMove(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic, group, p := t.CreateUniqueTopic(1), t.NewGroupID(), t.NewTxnV1Producer()
	produceInTransaction(p, topic, a)
	add := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	t.RequireNoErrorCode("AddOffsetsToTxn", scenario.RoundTrip[*kmsg.AddOffsetsToTxnResponse](t, 1, add).ErrorCode)

	// From here on, the group coordinator is broker b and the transaction coordinator is broker c.
	moveCoordinatorsToBroker(t, b)
	t.MovePartitionLeaders(scenario.TransactionsTopic, c)
	commit := &kmsg.TxnOffsetCommitRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 7}}}}
	codes := func(r *kmsg.TxnOffsetCommitResponse) []int16 {
		return []int16{scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", r.Topics).Partitions).ErrorCode}
	}
	t.RequireNoErrorCode("TxnOffsetCommit", codes(scenario.RetryWhileCoordinatorBusy(t, 2, commit, codes))[0])

	moveCoordinatorsToBroker(t, c)
	t.MovePartitionLeaders(scenario.TransactionsTopic, b)
	stable := t.NewOffsetFetchRequest(7, group, topic, 0)
	stable.RequireStable = true
	t.RequireErrorCode("the pending offset", scenario.RequireOneElement(t, "partitions", t.SendOffsetFetch(7, stable)).ErrorCode, kerr.UnstableOffsetCommit)
	t.RunOnBroker(b, func() { p.EndTransaction(true) })
	t.WaitUntil("the committed offset", func() bool { return t.CommittedOffset(7, group, topic, 0).Offset == 7 })
	t.RunOnBroker(a, func() { checkTransactionOutcome(t, topic, 3, true) })
}

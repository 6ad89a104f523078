package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// moveScenarios test the state of a partition after its leadership has moved to another
// broker.
var moveScenarios = []scenario.Scenario{
	{ID: "replication.move.epochs", Level: scenario.Core, Rule: "A new leader knows where each earlier leader epoch ends, and tells a consumer whose log diverges.", Sources: []string{"KIP-101", "KIP-320", "KIP-595"}, Since: "2.8", Run: testNewLeaderKeepsEpochHistory},
	{ID: "replication.move.duplicates", Level: scenario.Core, Rule: "A new leader recognizes the last five batches of an idempotent producer as duplicates, and rejects gaps.", Sources: []string{"KIP-98"}, Since: "2.4", Run: testNewLeaderDetectsDuplicates},
	{ID: "replication.move.timestamps", Level: scenario.Core, Rule: "A new leader finds replicated records by their timestamps.", Sources: []string{"Partition.scala"}, Since: "3.0", Run: testNewLeaderListsOffsetsByTimestamp},
	{ID: "replication.move.waiting-fetch", Level: scenario.Core, Rule: "A fetch that waits at the leader returns NOT_LEADER_OR_FOLLOWER when the leader changes, in versions that cannot read from followers.", Sources: []string{"DelayedFetch.scala"}, Since: "2.4", Run: testLeaderChangeFailsPendingFetch},
	{ID: "replication.move.transaction", Level: scenario.Core, Rule: "An open transaction continues at a new leader, and its result is known at the next one.", Sources: []string{"KIP-98", "KIP-890"}, Since: "2.4", Run: makeScenarioRequireThreeBrokers(scenario.ForEachTxnProtocol(testTransactionSurvivesLeaderChange))},
}

func testNewLeaderKeepsEpochHistory(t *scenario.T) {
	a, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	for _, node := range []int32{b, c, a} {
		t.MustProduce(topic, scenario.NewBatchFromValues("a", "b"))
		moveLeadersToBroker(t, topic, node)
	}
	batches := t.DecodeBatches(t.Fetch(11, topic, 0).RecordBatches)
	scenario.RequireEqual(t, "batches", len(batches), 3)
	for epoch := range int32(3) {
		scenario.RequireEqual(t, "epoch of the batch", batches[epoch].LeaderEpoch, epoch)
		got := t.OffsetForLeaderEpoch(3, topic, 0, 3, epoch)
		t.RequireNoErrorCode("OffsetForLeaderEpoch", got.ErrorCode)
		scenario.RequireEqual(t, "epoch", got.LeaderEpoch, epoch)
		scenario.RequireEqual(t, "end of the epoch", got.EndOffset, int64(2*epoch+2))
	}
	scenario.RequireEqual(t, "epoch of the log start", t.OffsetForTimestamp(topic, -2).LeaderEpoch, 0)
	scenario.RequireEqual(t, "epoch of the log end", t.OffsetForTimestamp(topic, -1).LeaderEpoch, 3)
	t.RequireErrorCode("an old epoch", t.ListPartitionOffset(5, topic, 0, -1, 2).ErrorCode, kerr.FencedLeaderEpoch)
	t.RequireErrorCode("a future epoch", t.ListPartitionOffset(5, topic, 0, -1, 4).ErrorCode, kerr.UnknownLeaderEpoch)
	got := onlyPartitionOfFetchResponse(t, scenario.RoundTrip[*kmsg.FetchResponse](t, 12, t.NewFetchRequest(12, topic, scenario.PartitionToFetch{Offset: 5, LastEpoch: 1})))
	scenario.RequireEqual(t, "diverging epoch", got.DivergingEpoch.Epoch, 1)
	scenario.RequireEqual(t, "end of the diverging epoch", got.DivergingEpoch.EndOffset, 4)
}

func testNewLeaderDetectsDuplicates(t *scenario.T) {
	_, b, c := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	id, epoch := t.NewProducerID()
	send := func() {
		for i := range int32(5) {
			got := t.ProduceIdempotent(topic, id, epoch, 2*i, 2)
			t.RequireNoErrorCode("produce", got.ErrorCode)
			scenario.RequireEqual(t, "base offset", got.BaseOffset, int64(2*i))
		}
		scenario.RequireEqual(t, "end", t.EndOffset(topic), 10)
	}
	send()
	for _, node := range []int32{b, c} {
		moveLeadersToBroker(t, topic, node)
		send()
		t.RequireErrorCode("a gap", t.ProduceIdempotent(topic, id, epoch, 11, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	}
	scenario.RequireEqual(t, "base offset of the next batch", t.ProduceIdempotent(topic, id, epoch, 10, 1).BaseOffset, 10)
}

func testNewLeaderListsOffsetsByTimestamp(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUnlimitedRetentionTopic()
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(0, 1000, 2000))
	t.MustProduce(topic, scenario.NewBatchFromTimestamps(1, 3000, 9000, 4000))
	moveLeadersToBroker(t, topic, b)
	t.RequireOffsetForTimestamp(7, topic, 1500, 1, 2000)
	t.RequireOffsetForTimestamp(7, topic, -3, 3, 9000)
}

func testLeaderChangeFailsPendingFetch(t *scenario.T) {
	_, b, _ := threeBrokerIDsOrSkip(t)
	topic := t.CreateUniqueTopic(1)
	receive := startLongPollFetch(t, 10, topic, 0)
	t.MovePartitionLeaders(topic, b)
	t.RequireErrorCode("fetch", receive().ErrorCode, kerr.NotLeaderForPartition)
}

// produceInTransaction produces two transactional records to partition 0 on the given leader, which may be a
// different broker than the transaction coordinator.
func produceInTransaction(p *scenario.TxnProducer, topic string, leader int32) {
	p.AddPartitions(topic, 0)
	p.T.RunOnBroker(leader, func() { p.Produce(topic, 2, 0) })
}

// checkTransactionOutcome waits until the only transaction of a topic has ended. It then checks
// that the transaction was committed or aborted, as expected.
func checkTransactionOutcome(t *scenario.T, topic string, end int64, committed bool) {
	t.WaitUntil("the end of the transaction", func() bool { return t.FetchReadCommitted(topic, 0).LastStableOffset >= end })
	scenario.RequireEqual(t, "the transaction is committed", len(t.FetchReadCommitted(topic, 0).AbortedTransactions) == 0, committed)
}

func testTransactionSurvivesLeaderChange(p *scenario.TxnProducer) {
	t := p.T
	a, b, c := threeBrokerIDsOrSkip(t)
	for _, commit := range []bool{true, false} {
		p.InitProducerID()
		topic := t.CreateUniqueTopic(1)
		produceInTransaction(p, topic, a)
		t.MovePartitionLeaders(topic, b)
		produceInTransaction(p, topic, b)
		t.RunOnBroker(b, func() { scenario.RequireEqual(t, "stable offset", t.FetchReadCommitted(topic, 0).LastStableOffset, 0) })
		p.EndTransaction(commit)
		t.MovePartitionLeaders(topic, c)
		t.RunOnBroker(c, func() { checkTransactionOutcome(t, topic, 5, commit) })
	}
}

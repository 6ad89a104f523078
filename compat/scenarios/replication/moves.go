package replication

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// moveScenarios test the state of a partition after its leadership has moved to another
// broker.
var moveScenarios = []scenario.Scenario{
	{ID: "replication.move.epochs", Says: "A new leader knows where each earlier leader epoch ends, and tells a consumer whose log diverges.", Refs: []string{"KIP-101", "KIP-320", "KIP-595"}, Since: "2.8", Run: newLeaderKnowsEpochs},
	{ID: "replication.move.duplicates", Says: "A new leader recognizes the last five batches of an idempotent producer as duplicates, and rejects gaps.", Refs: []string{"KIP-98"}, Since: "2.4", Run: newLeaderDetectsDuplicates},
	{ID: "replication.move.timestamps", Says: "A new leader finds replicated records by their timestamps.", Since: "3.0", Run: newLeaderFindsTimestamps},
	{ID: "replication.move.waiting-fetch", Says: "A fetch that waits at the leader returns NOT_LEADER_OR_FOLLOWER when the leader changes, in versions that cannot read from followers.", Since: "2.4", Run: leaderChangeFailsPendingFetch},
	{ID: "replication.move.transaction", Says: "An open transaction continues at a new leader, and its result is known at the next one.", Refs: []string{"KIP-98", "KIP-890"}, Since: "2.4", Run: inCluster(scenario.ByBoth(transactionSurvivesLeaderChange))},
}

func newLeaderKnowsEpochs(t *scenario.T) {
	a, b, c := requireThreeBrokers(t)
	topic := t.Topic(1)
	for _, node := range []int32{b, c, a} {
		t.Append(topic, scenario.PlainBatch("a", "b"))
		moveLeadersTo(t, topic, node)
	}
	batches := t.Batches(t.Fetch(11, topic, 0).RecordBatches)
	scenario.Equal(t, "batches", len(batches), 3)
	for epoch := range int32(3) {
		scenario.Equal(t, "epoch of the batch", batches[epoch].LeaderEpoch, epoch)
		got := t.EndOfEpoch(3, topic, 0, 3, epoch)
		t.OK("OffsetForLeaderEpoch", got.ErrorCode)
		scenario.Equal(t, "epoch", got.LeaderEpoch, epoch)
		scenario.Equal(t, "end of the epoch", got.EndOffset, int64(2*epoch+2))
	}
	scenario.Equal(t, "epoch of the log start", t.OffsetOf(topic, -2).LeaderEpoch, 0)
	scenario.Equal(t, "epoch of the log end", t.OffsetOf(topic, -1).LeaderEpoch, 3)
	t.Code("an old epoch", t.ListOffsetOf(5, topic, 0, -1, 2).ErrorCode, kerr.FencedLeaderEpoch)
	t.Code("a future epoch", t.ListOffsetOf(5, topic, 0, -1, 4).ErrorCode, kerr.UnknownLeaderEpoch)
	got := singleFetchPartition(t, scenario.Ask[*kmsg.FetchResponse](t, 12, t.FetchRequest(12, topic, scenario.Fetching{Offset: 5, LastEpoch: 1})))
	scenario.Equal(t, "diverging epoch", got.DivergingEpoch.Epoch, 1)
	scenario.Equal(t, "end of the diverging epoch", got.DivergingEpoch.EndOffset, 4)
}

func newLeaderDetectsDuplicates(t *scenario.T) {
	_, b, c := requireThreeBrokers(t)
	topic := t.Topic(1)
	id, epoch := t.ProducerID()
	send := func() {
		for i := range int32(5) {
			got := t.ProduceNumbered(topic, id, epoch, 2*i, 2)
			t.OK("produce", got.ErrorCode)
			scenario.Equal(t, "base offset", got.BaseOffset, int64(2*i))
		}
		scenario.Equal(t, "end", t.EndOffset(topic), 10)
	}
	send()
	for _, node := range []int32{b, c} {
		moveLeadersTo(t, topic, node)
		send()
		t.Code("a gap", t.ProduceNumbered(topic, id, epoch, 11, 1).ErrorCode, kerr.OutOfOrderSequenceNumber)
	}
	scenario.Equal(t, "base offset of the next batch", t.ProduceNumbered(topic, id, epoch, 10, 1).BaseOffset, 10)
}

func newLeaderFindsTimestamps(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.OldTopic()
	t.Append(topic, scenario.AtTimes(0, 1000, 2000))
	t.Append(topic, scenario.AtTimes(1, 3000, 9000, 4000))
	moveLeadersTo(t, topic, b)
	t.CheckOffset(7, topic, 1500, 1, 2000)
	t.CheckOffset(7, topic, -3, 3, 9000)
}

func leaderChangeFailsPendingFetch(t *scenario.T) {
	_, b, _ := requireThreeBrokers(t)
	topic := t.Topic(1)
	receive := waitingFetch(t, 10, topic, 0)
	t.MoveLeaders(topic, b)
	t.Code("fetch", receive().ErrorCode, kerr.NotLeaderForPartition)
}

// produceInTransaction produces two transactional records to partition 0 on the given leader, which may be a
// different broker than the transaction coordinator.
func produceInTransaction(p *scenario.Transactor, topic string, leader int32) {
	p.AddPartitions(topic, 0)
	p.T.On(leader, func() { p.Write(topic, 2, 0) })
}

// checkTransactionOutcome waits until the only transaction of a topic has ended, and checks its result.
func checkTransactionOutcome(t *scenario.T, topic string, end int64, committed bool) {
	t.Until("the end of the transaction", func() bool { return t.FetchCommitted(topic, 0).LastStableOffset >= end })
	scenario.Equal(t, "the transaction is committed", len(t.FetchCommitted(topic, 0).AbortedTransactions) == 0, committed)
}

func transactionSurvivesLeaderChange(p *scenario.Transactor) {
	t := p.T
	a, b, c := requireThreeBrokers(t)
	for _, commit := range []bool{true, false} {
		p.Init()
		topic := t.Topic(1)
		produceInTransaction(p, topic, a)
		t.MoveLeaders(topic, b)
		produceInTransaction(p, topic, b)
		t.On(b, func() { scenario.Equal(t, "stable offset", t.FetchCommitted(topic, 0).LastStableOffset, 0) })
		p.End(commit)
		t.MoveLeaders(topic, c)
		t.On(c, func() { checkTransactionOutcome(t, topic, 5, commit) })
	}
}

package transactions

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// describeScenarios test listing and describing transactions.
var describeScenarios = []scenario.Scenario{
	{ID: "transactions.listed", Level: scenario.Core, Rule: "An open transaction has the state Ongoing, and DescribeProducers returns its first offset in each partition.", Sources: []string{"KIP-664"}, Run: scenario.ForEachTxnProtocol(testListAndDescribeTransactions)},
	{ID: "transactions.describe.all-fields", Level: scenario.Detail, Rule: "DescribeTransactions, ListTransactions and DescribeProducers return every field of an open transaction.", Sources: []string{"KIP-664", "KIP-994", "KIP-1152"}, Run: testDescribeTransactionsResponseFields},
	{ID: "transactions.list.unknown-state-once", Level: scenario.Detail, Rule: "ListTransactions returns an unknown state filter once, even if the request has it several times.", Sources: []string{"KIP-664"}, Since: "3.0", Run: testUnknownStateFilterReportedOnce},
}

func testListAndDescribeTransactions(p *scenario.TxnProducer) {
	t, topic := p.T, p.T.CreateUniqueTopic(1)
	describe := func() kmsg.DescribeTransactionsResponseTransactionState {
		req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID}}
		return scenario.RequireOneElement(t, "transactions", scenario.RoundTrip[*kmsg.DescribeTransactionsResponse](t, 0, req).TransactionStates)
	}
	listed := func(states ...string) []string {
		req := kmsg.NewPtrListTransactionsRequest()
		req.StateFilters, req.ProducerIDFilters = states, []int64{p.ID}
		resp := scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, t.NewestAPIVersion(kmsg.ListTransactions, 1), req)
		t.RequireNoErrorCode("ListTransactions", resp.ErrorCode)
		var all []string
		for _, s := range resp.TransactionStates {
			scenario.RequireEqual(t, "producer id", s.ProducerID, p.ID)
			all = append(all, s.TransactionalID+" "+s.TransactionState)
		}
		return all
	}
	scenario.RequireEqualLists(t, "without a transaction", listed(), []string{p.TxnID + " Empty"})
	scenario.RequireEqualLists(t, "open ones before the first", listed("Ongoing"), nil)
	scenario.RequireEqual(t, "state before the first", describe().State, "Empty")

	t.MustProduce(topic, scenario.NewBatchFromValues("plain"))
	p.Produce(topic, 2, 0)
	scenario.RequireEqualLists(t, "open ones", listed("Ongoing"), []string{p.TxnID + " Ongoing"})
	got := describe()
	t.RequireNoErrorCode("describe", got.ErrorCode)
	scenario.RequireEqual(t, "state", got.State, "Ongoing")
	scenario.RequireEqual(t, "producer id", got.ProducerID, p.ID)
	scenario.RequireEqual(t, "epoch", got.ProducerEpoch, p.Epoch)
	scenario.RequireEqual(t, "timeout", got.TimeoutMillis, 60000)
	scenario.RequireEqual(t, "start time is set", got.StartTimestamp > 0, true)
	scenario.RequireEqual(t, "its topic", scenario.RequireOneElement(t, "topics", got.Topics).Topic, topic)

	req := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}}
	producer := func() kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
		resp := scenario.RoundTrip[*kmsg.DescribeProducersResponse](t, 0, req)
		described := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
		t.RequireNoErrorCode("describe", described.ErrorCode)
		return scenario.RequireOneElement(t, "producers", described.ActiveProducers)
	}
	active := producer()
	scenario.RequireEqual(t, "producer id", active.ProducerID, p.ID)
	scenario.RequireEqual(t, "epoch", active.ProducerEpoch, int32(p.Epoch))
	scenario.RequireEqual(t, "last sequence", active.LastSequence, 1)
	scenario.RequireEqual(t, "the last timestamp is set", active.LastTimestamp > 0, true)
	scenario.RequireEqual(t, "start offset of its transaction", active.CurrentTxnStartOffset, 1)
	p.EndTransaction(true, topic)
	scenario.RequireEqual(t, "start offset after the end of the transaction", producer().CurrentTxnStartOffset, -1)
	t.WaitUntil("the end of the transaction", func() bool { return describe().State == "CompleteCommit" })
}

func testDescribeTransactionsResponseFields(t *scenario.T) {
	topic, unknownID := t.CreateUniqueTopic(2), t.NewTransactionalID()
	p := t.NewTxnV1Producer()
	p.Produce(topic, 3, 0, 1)

	describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID, unknownID}}
	got := scenario.RoundTrip[*kmsg.DescribeTransactionsResponse](t, 0, describe)
	scenario.RequireEqual(t, "transactions", len(got.TransactionStates), 2)
	state := &got.TransactionStates[0]
	for i := range state.Topics {
		slices.Sort(state.Topics[i].Partitions)
	}
	t.RequireRecentTimestamp("start", state.StartTimestamp)
	want := &kmsg.DescribeTransactionsResponse{TransactionStates: []kmsg.DescribeTransactionsResponseTransactionState{
		scenario.BuildWithDefaults(func(s *kmsg.DescribeTransactionsResponseTransactionState) {
			s.TransactionalID, s.State, s.TimeoutMillis, s.StartTimestamp = p.TxnID, "Ongoing", 60000, state.StartTimestamp
			s.ProducerID, s.ProducerEpoch = p.ID, p.Epoch
			s.Topics = []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: topic, Partitions: []int32{0, 1}}}
		}),
		scenario.BuildWithDefaults(func(s *kmsg.DescribeTransactionsResponseTransactionState) {
			s.TransactionalID, s.ErrorCode = unknownID, kerr.TransactionalIDNotFound.Code
		}),
	}}
	scenario.RequireEqualFields(t, "DescribeTransactions", got, want)
	checkDescribeProducers(p, topic)
	checkListTransactions(p)
	p.EndTransaction(true, topic)
}

// checkDescribeProducers checks the DescribeProducers response for a producer that wrote three
// records to each of partitions 0 and 1.
func checkDescribeProducers(p *scenario.TxnProducer, topic string) {
	t, missing := p.T, p.T.UniqueName("missing")
	producers := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
		{Topic: topic, Partitions: []int32{0, 1, 2, -1}}, {Topic: missing, Partitions: []int32{0}}, {Topic: "a b", Partitions: []int32{0}},
	}}
	found := scenario.RoundTrip[*kmsg.DescribeProducersResponse](t, 0, producers)
	told := kmsg.NewPtrDescribeProducersResponse()
	rt := kmsg.DescribeProducersResponseTopic{Topic: topic}
	for i := range int32(2) {
		at := found.Topics[0].Partitions[i].ActiveProducers[0].LastTimestamp
		rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.DescribeProducersResponseTopicPartition) {
			rp.Partition = i
			rp.ActiveProducers = []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{scenario.BuildWithDefaults(func(a *kmsg.DescribeProducersResponseTopicPartitionActiveProducer) {
				a.ProducerID, a.ProducerEpoch, a.LastSequence, a.LastTimestamp = p.ID, int32(p.Epoch), 2, at
				a.CoordinatorEpoch, a.CurrentTxnStartOffset = -1, 0
			})}
		}))
		t.RequireRecentTimestamp("last timestamp", at)
	}
	refused := func(n int32, e *kerr.Error, message *string) kmsg.DescribeProducersResponseTopicPartition {
		return kmsg.DescribeProducersResponseTopicPartition{Partition: n, ErrorCode: e.Code, ErrorMessage: message}
	}
	rt.Partitions = append(rt.Partitions, refused(2, kerr.UnknownTopicOrPartition, nil), refused(-1, kerr.UnknownTopicOrPartition, nil))
	told.Topics = []kmsg.DescribeProducersResponseTopic{
		rt,
		{Topic: missing, Partitions: []kmsg.DescribeProducersResponseTopicPartition{refused(0, kerr.UnknownTopicOrPartition, &kerr.UnknownTopicOrPartition.Description)}},
		{Topic: "a b", Partitions: []kmsg.DescribeProducersResponseTopicPartition{refused(0, kerr.InvalidTopicException, new("Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"))}},
	}
	scenario.RequireEqualFields(t, "DescribeProducers", found, told)
}

// checkListTransactions checks how ListTransactions reports the open transaction of the producer p.
func checkListTransactions(p *scenario.TxnProducer) {
	t := p.T
	t.ForEachAPIVersion(kmsg.ListTransactions, 0, 2, func(v int16) {
		list := kmsg.NewPtrListTransactionsRequest()
		list.StateFilters, list.ProducerIDFilters, list.DurationFilterMillis = []string{"Ongoing", "NoSuchState"}, []int64{p.ID}, -1
		wanted := kmsg.NewPtrListTransactionsResponse()
		wanted.UnknownStateFilters = []string{"NoSuchState"}
		wanted.TransactionStates = []kmsg.ListTransactionsResponseTransactionState{scenario.BuildWithDefaults(func(s *kmsg.ListTransactionsResponseTransactionState) {
			s.TransactionalID, s.ProducerID, s.TransactionState = p.TxnID, p.ID, "Ongoing"
		})}
		scenario.RequireEqualFields(t, "ListTransactions", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), wanted)
		list.StateFilters, wanted.UnknownStateFilters = nil, nil
		scenario.RequireEqualFields(t, "ListTransactions of all states", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), wanted)
		none := kmsg.NewPtrListTransactionsResponse()
		if v >= 1 {
			list.DurationFilterMillis = 3600000
			scenario.RequireEqualFields(t, "transactions older than an hour", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), none)
			list.DurationFilterMillis = -1
		}
		if v >= 2 {
			list.TransactionalIDPattern = &p.TxnID
			scenario.RequireEqualFields(t, "transactions that match the pattern", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), wanted)
			list.TransactionalIDPattern = new("no.*")
			scenario.RequireEqualFields(t, "transactions that do not match the pattern", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), none)
			list.TransactionalIDPattern = new("(")
			none.ErrorCode = kerr.InvalidRegularExpression.Code
			scenario.RequireEqualFields(t, "no pattern", scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, list), none)
		}
	})
}

func testUnknownStateFilterReportedOnce(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ListTransactions, 0, 2, func(v int16) {
		req := kmsg.NewPtrListTransactionsRequest()
		req.StateFilters = []string{"Odd", "Odd"}
		resp := scenario.RoundTrip[*kmsg.ListTransactionsResponse](t, v, req)
		t.RequireNoErrorCode("list", resp.ErrorCode)
		scenario.RequireEqual(t, "state", scenario.RequireOneElement(t, "unknown states", resp.UnknownStateFilters), "Odd")
	})
}

package transactions

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// partitionsScenarios test adding partitions to transactions and producing to them.
var partitionsScenarios = []scenario.Scenario{
	{ID: "transactions.topic-deleted", Level: scenario.Core, Rule: "A transaction can end although a topic that it wrote to was deleted.", Sources: []string{"KIP-98"}, Run: scenario.ForEachTxnProtocol(testTopicDeletedInTransaction)},
	{ID: "transactions.sequence-restarts", Level: scenario.Core, Rule: "After InitProducerId for the same transactional id the sequences start at 0 in every partition.", Sources: []string{"KIP-98"}, Run: scenario.ForEachTxnProtocol(testInitProducerIDResetsSequences)},
	{ID: "transactions.plain-batch-within", Level: scenario.Detail, Rule: "A non-transactional batch of a producer with an open transaction returns INVALID_TXN_STATE.", Sources: []string{"KIP-98"}, Run: scenario.ForEachTxnProtocol(testNonTxnBatchDuringTransaction)},
	{ID: "transactions.add-partitions.all-fields", Level: scenario.Detail, Rule: "AddPartitionsToTxn adds all partitions or none: a missing partition returns its error, the others OPERATION_NOT_ATTEMPTED.", Sources: []string{"KIP-98"}, Run: testAddPartitionsResponseFields},
	{ID: "transactions.add-partitions.batched", Level: scenario.Detail, Rule: "From version 4 AddPartitionsToTxn takes several transactions, and can check partitions without adding them.", Sources: []string{"KIP-890"}, Run: testAddPartitionsForMultipleTxns},
	{ID: "transactions.verification-off", Level: scenario.Detail, Rule: "With transaction.partition.verification.enable=false a producer can write to partitions that the transaction does not have.", Sources: []string{"KIP-890"}, Alone: true, Run: testPartitionVerificationDisabled},
}

func testTopicDeletedInTransaction(p *scenario.TxnProducer) {
	t := p.T
	kept, gone := t.CreateUniqueTopic(1), t.UniqueName("gone")
	t.CreateTopic(gone, 1)
	p.Produce(kept, 1, 0)
	next := p.Next
	p.Next = map[int32]int32{}
	p.Produce(gone, 1, 0)
	p.Next = next
	t.RequireNoErrorCode("delete", t.DeleteTopic(gone))
	p.EndTransaction(true, kept)
	got := t.FetchReadCommitted(kept, 0)
	scenario.RequireEqual(t, "stable offset", got.LastStableOffset, 2)
	scenario.RequireEqual(t, "aborted transactions", len(got.AbortedTransactions), 0)
	p.Produce(kept, 1, 0)
	p.EndTransaction(true, kept)
	scenario.RequireEqual(t, "end after the next transaction", t.EndOffset(kept), 4)
}

func testInitProducerIDResetsSequences(p *scenario.TxnProducer) {
	t, topic := p.T, p.T.CreateUniqueTopic(3)
	all := []int32{0, 1, 2}
	id := p.ID
	for round := range int64(3) {
		p.Produce(topic, 2, all...)
		p.Produce(topic, 1, all...)
		p.EndTransaction(round != 1, topic)
		p.InitProducerID() // The sequences restart at 0.
		scenario.RequireEqual(t, "producer id", p.ID, id)
	}
	for _, partition := range all {
		resp := t.ListPartitionOffset(t.NewestAPIVersion(kmsg.ListOffsets, 8), topic, partition, -1, -1)
		scenario.RequireEqual(t, "end of the log", resp.Offset, 12) // Three rounds of three records and a marker.
	}
}

func testNonTxnBatchDuringTransaction(p *scenario.TxnProducer) {
	t, topic := p.T, p.T.CreateUniqueTopic(1)
	p.Produce(topic, 1, 0)
	b := scenario.NewIdempotentBatch(p.ID, p.Epoch, 1, 1)
	t.RequireErrorCode("a plain batch", t.Produce(t.NewestAPIVersion(kmsg.Produce, 9), topic, b.Bytes()).ErrorCode, kerr.InvalidTxnState)
	p.EndTransaction(false, topic)
	scenario.RequireEqual(t, "end of the log", t.EndOffset(topic), 2)
}

// topicErrorCodes holds a topic name and the expected error code of each of its partitions.
type topicErrorCodes struct {
	topic string
	codes map[int32]int16
}

// expectedAddPartitionsResponse returns the expected AddPartitionsToTxn response for API versions 0
// to 3.
func expectedAddPartitionsResponse(entries ...topicErrorCodes) *kmsg.AddPartitionsToTxnResponse {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	for _, e := range entries {
		rt := kmsg.AddPartitionsToTxnResponseTopic{Topic: e.topic}
		for p, code := range e.codes {
			rt.Partitions = append(rt.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return sortAddPartitionsResponse(resp)
}

// sortAddPartitionsResponse sorts the entries of a response, because Kafka returns them in random order.
func sortAddPartitionsResponse(resp *kmsg.AddPartitionsToTxnResponse) *kmsg.AddPartitionsToTxnResponse {
	scenario.SortBy(resp.Topics, func(rt kmsg.AddPartitionsToTxnResponseTopic) string { return rt.Topic })
	for _, rt := range resp.Topics {
		scenario.SortBy(rt.Partitions, func(p kmsg.AddPartitionsToTxnResponseTopicPartition) int32 { return p.Partition })
	}
	scenario.SortBy(resp.Transactions, func(x kmsg.AddPartitionsToTxnResponseTransaction) string { return x.TransactionalID })
	for _, x := range resp.Transactions {
		scenario.SortBy(x.Topics, func(rt kmsg.AddPartitionsToTxnResponseTransactionTopic) string { return rt.Topic })
		for _, rt := range x.Topics {
			scenario.SortBy(rt.Partitions, func(p kmsg.AddPartitionsToTxnResponseTransactionTopicPartition) int32 { return p.Partition })
		}
	}
	return resp
}

func testAddPartitionsResponseFields(t *scenario.T) {
	topic, other, missing := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.AddPartitionsToTxn, 0, 3, func(v int16) {
		p := t.NewTxnV1Producer()
		add := func(what string, want *kmsg.AddPartitionsToTxnResponse, topics ...kmsg.AddPartitionsToTxnRequestTopic) {
			req := p.NewAddPartitionsRequest(topic)
			req.Topics = topics
			scenario.RequireEqualFields(t, what, sortAddPartitionsResponse(scenario.RetryWhileCoordinatorBusy(t, v, req, func(r *kmsg.AddPartitionsToTxnResponse) (codes []int16) {
				for _, rt := range r.Topics {
					for _, rp := range rt.Partitions {
						codes = append(codes, rp.ErrorCode)
					}
				}
				return codes
			})), want)
		}
		of := func(topic string, partitions ...int32) kmsg.AddPartitionsToTxnRequestTopic {
			return kmsg.AddPartitionsToTxnRequestTopic{Topic: topic, Partitions: partitions}
		}
		unknown, not := kerr.UnknownTopicOrPartition.Code, kerr.OperationNotAttempted.Code
		add("the partition after the last one, and a negative one",
			expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{-1: unknown, 0: not, 1: not, 2: unknown}}, topicErrorCodes{other, map[int32]int16{0: not}}),
			of(topic, 0, 1, 2, -1), of(other, 0))
		add("a topic that does not exist",
			expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{0: not}}, topicErrorCodes{missing, map[int32]int16{0: unknown}}), of(topic, 0), of(missing, 0))
		t.NewGroupID() // This creates __consumer_offsets.
		add("an internal topic", expectedAddPartitionsResponse(
			topicErrorCodes{"__consumer_offsets", map[int32]int16{0: kerr.TopicAuthorizationFailed.Code}}, topicErrorCodes{topic, map[int32]int16{0: not}}),
			of(topic, 0), of("__consumer_offsets", 0))
		added := expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{0: 0, 1: 0}}, topicErrorCodes{other, map[int32]int16{0: 0}})
		add("all partitions exist", added, of(topic, 0, 1), of(other, 0))
		add("all again", added, of(topic, 0, 1), of(other, 0))
		id, epoch := p.ID, p.Epoch
		p.Epoch++
		add("a future epoch", expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{0: producerFencedErrorCode(v, 2)}}), of(topic, 0))
		p.ID, p.Epoch = id+1, epoch
		add("another producer", expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{0: kerr.InvalidProducerIDMapping.Code}}), of(topic, 0))
		p.ID, p.TxnID = id, t.NewTransactionalID()
		add("a transactional id that was never initialized", expectedAddPartitionsResponse(topicErrorCodes{topic, map[int32]int16{0: kerr.InvalidProducerIDMapping.Code}}), of(topic, 0))
	})
}

func testAddPartitionsForMultipleTxns(t *scenario.T) {
	topic := t.CreateUniqueTopic(3)
	t.ForEachAPIVersion(kmsg.AddPartitionsToTxn, 4, 5, func(v int16) {
		p, q := t.NewTxnV1Producer(), t.NewTxnV1Producer()
		p.AddPartitions(topic, 0)
		transaction := func(of *scenario.TxnProducer, verify bool, partitions ...int32) kmsg.AddPartitionsToTxnRequestTransaction {
			return scenario.BuildWithDefaults(func(x *kmsg.AddPartitionsToTxnRequestTransaction) {
				x.TransactionalID, x.ProducerID, x.ProducerEpoch, x.VerifyOnly = of.TxnID, of.ID, of.Epoch, verify
				x.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: partitions}}
			})
		}
		answered := func(of *scenario.TxnProducer, codes ...int16) kmsg.AddPartitionsToTxnResponseTransaction {
			return scenario.BuildWithDefaults(func(x *kmsg.AddPartitionsToTxnResponseTransaction) {
				x.TransactionalID = of.TxnID
				rt := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: topic}
				for i, code := range codes {
					rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.AddPartitionsToTxnResponseTransactionTopicPartition) {
						rp.Partition, rp.ErrorCode = int32(i), code
					}))
				}
				x.Topics = append(x.Topics, rt)
			})
		}
		add := func(what string, req []kmsg.AddPartitionsToTxnRequestTransaction, want ...kmsg.AddPartitionsToTxnResponseTransaction) {
			in := &kmsg.AddPartitionsToTxnRequest{Transactions: req}
			got := scenario.RetryWhileCoordinatorBusy(t, v, in, func(r *kmsg.AddPartitionsToTxnResponse) (codes []int16) {
				for _, x := range r.Transactions {
					for _, rp := range x.Topics[0].Partitions {
						codes = append(codes, rp.ErrorCode)
					}
				}
				return codes
			})
			resp := &kmsg.AddPartitionsToTxnResponse{Transactions: want}
			scenario.RequireEqualFields(t, what, sortAddPartitionsResponse(got), sortAddPartitionsResponse(resp))
		}
		list := func(all ...kmsg.AddPartitionsToTxnRequestTransaction) []kmsg.AddPartitionsToTxnRequestTransaction {
			return all
		}
		abortable, unknown, not := kerr.TransactionAbortable.Code, kerr.UnknownTopicOrPartition.Code, kerr.OperationNotAttempted.Code
		add("verify which partitions the transaction has", list(transaction(p, true, 0, 1), transaction(q, true, 0)), answered(p, 0, abortable), answered(q, abortable))
		add("add to two transactions", list(transaction(p, false, 0, 1), transaction(q, false, 0)), answered(p, 0, 0), answered(q, 0))
		add("verify both transactions", list(transaction(p, true, 0, 1), transaction(q, true, 0, 1)), answered(p, 0, 0), answered(q, 0, abortable))
		add("the partition after the last one", list(transaction(p, false, 0, 1, 2, 3), transaction(q, false, 0)), answered(p, not, not, not, unknown), answered(q, 0))
		q.Epoch++
		add("together with a fenced producer", list(transaction(p, false, 0), transaction(q, false, 0)), answered(p, 0), answered(q, kerr.ProducerFenced.Code))
		q.ID++
		add("together with an unknown producer", list(transaction(p, true, 0), transaction(q, true, 0)), answered(p, 0), answered(q, kerr.InvalidProducerIDMapping.Code))
	})
}

func testPartitionVerificationDisabled(t *scenario.T) {
	t.RequireAPIs(kmsg.AddPartitionsToTxn)
	const key = "transaction.partition.verification.enable"
	set := func(c *scenario.Conn, op kmsg.IncrementalAlterConfigOp) {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: t.CurrentBrokerIDString(),
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: new("false")}},
		}}
		resp := scenario.RoundTripOnConn[*kmsg.IncrementalAlterConfigsResponse](t, c, 1, req)
		t.RequireNoErrorCode("set "+key, scenario.RequireOneElement(t, "resources", resp.Resources).ErrorCode)
	}
	set(t.Conn(), 0)
	t.Cleanup(func() { set(t.Dial(), 1) })
	t.WaitUntil("the setting", func() bool {
		return t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), key) == "false"
	})
	t.ForEachAPIVersion(kmsg.Produce, 3, 11, func(v int16) {
		topic, p := t.CreateUniqueTopic(1), t.NewTxnV1Producer()
		req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: p.NextBatch(0, 1).Bytes()})
		req.TransactionID = &p.TxnID
		scenario.RequireEqualFields(t, "Produce", t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{topic: {scenario.NewProducePartitionSuccess(0, 0, 0)}}, ""))
	})
	t.ForEachAPIVersion(kmsg.Produce, 12, 13, func(v int16) { // In these versions the leader still adds the partition to the transaction.
		topic, p := t.CreateUniqueTopic(1), &scenario.TxnProducer{T: t, Modern: true, TxnID: t.NewTransactionalID()}
		p.InitProducerID()
		req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: p.NextBatch(0, 1).Bytes()})
		req.TransactionID = &p.TxnID
		scenario.RequireEqualFields(t, "Produce", t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{topic: {scenario.NewProducePartitionSuccess(0, 0, 0)}}, ""))
		p.EndTransaction(true, topic)
	})
}

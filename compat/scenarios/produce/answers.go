package produce

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// answersScenarios test every field of Produce responses, in and outside of
// transactions.
var answersScenarios = []scenario.Scenario{
	{ID: "produce.all-fields", Level: scenario.Detail, Rule: "In every version Produce returns every field of partitions of several topics, and an error for a partition that does not exist.", Sources: []string{"KafkaApis.scala"}, Run: testProduceResponseFields},
	{ID: "produce.all-fields.rejected", Level: scenario.Detail, Rule: "A batch out of sequence or with an invalid record returns the log start, and from version 8 the invalid records.", Sources: []string{"KIP-467"}, Run: testProduceErrorResponses},
	{ID: "produce.tags", Level: scenario.Core, Rule: "Produce ignores unknown tagged fields at every level, also in a transaction.", Sources: []string{"KIP-482"}, Run: testProduceIgnoresUnknownTags},
	{ID: "produce.transactional.all-fields", Level: scenario.Detail, Rule: "A transactional Produce returns a result for each partition of several topics, including one that does not exist, and the appended records belong to the transaction.", Sources: []string{"KIP-98", "KIP-890"}, Run: testTransactionalProduceResponse},
	{ID: "produce.transactional.rejected", Level: scenario.Detail, Rule: "Transactional batches of two producers or two epochs in one request return INVALID_PRODUCER_ID_MAPPING for every partition, and batches of an old epoch INVALID_PRODUCER_EPOCH.", Sources: []string{"KIP-98"}, Run: testTransactionalProduceErrors},
	{ID: "produce.transactional.not-added", Level: scenario.Core, Rule: "A partition that the transaction does not have returns INVALID_TXN_STATE, and TRANSACTION_ABORTABLE in version 11.", Sources: []string{"KIP-890"}, Alone: true, Run: testProduceToPartitionNotInTransaction},
}

// newProduceRequest returns a Produce request for several topics. The argument "missing" is the name
// of a topic that does not exist on the broker.
func newProduceRequest(t *scenario.T, version int16, topics map[string][]scenario.PartitionToProduce, missing string) *kmsg.ProduceRequest {
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 5000}
	for name, portions := range scenario.InOrder(topics) {
		var rt kmsg.ProduceRequestTopic
		if name == missing {
			rt = kmsg.ProduceRequestTopic{Topic: missing, TopicID: scenario.NoTopic}
			for _, p := range portions {
				rt.Partitions = append(rt.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: p.Records})
			}
		} else {
			rt = t.NewProduceRequest(version, -1, name, portions...).Topics[0]
		}
		req.Topics = append(req.Topics, rt)
	}
	return req
}

// checkProduceResponsesEqual fails the scenario unless two Produce responses are equal in every
// field. Where an error message is expected, it accepts any non-empty text.
func checkProduceResponsesEqual(t *scenario.T, what string, got, want *kmsg.ProduceResponse) {
	for i := range min(len(got.Topics), len(want.Topics)) {
		for j := range min(len(got.Topics[i].Partitions), len(want.Topics[i].Partitions)) {
			g, w := &got.Topics[i].Partitions[j], &want.Topics[i].Partitions[j]
			w.ErrorMessage = ignoreErrorMessageWording(g.ErrorMessage, w.ErrorMessage)
			for k := range min(len(g.ErrorRecords), len(w.ErrorRecords)) {
				w.ErrorRecords[k].ErrorMessage = ignoreErrorMessageWording(g.ErrorRecords[k].ErrorMessage, w.ErrorRecords[k].ErrorMessage)
			}
		}
	}
	scenario.RequireEqualFields(t, what, got, want)
}

// ignoreErrorMessageWording makes a comparison ignore the wording of an error message. If a message is
// expected and got is not empty, it returns got, so that the two messages are equal. Otherwise it
// returns want.
func ignoreErrorMessageWording(got, want *string) *string {
	if got != nil && *got != "" && want != nil {
		return got
	}
	return want
}

func newProducePartitionError(n int32, e *kerr.Error) kmsg.ProduceResponseTopicPartition {
	return scenario.BuildWithDefaults(func(p *kmsg.ProduceResponseTopicPartition) {
		p.Partition, p.ErrorCode, p.BaseOffset, p.LogAppendTime, p.LogStartOffset = n, e.Code, -1, -1, -1
	})
}

func testProduceResponseFields(t *scenario.T) {
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		topic, stamped := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1, "message.timestamp.type=LogAppendTime")
		t.MustProduce(topic, scenario.NewBatchFromValues("a", "b", "c"))
		t.DeleteRecords(topic, 2)
		one := func(n int32) scenario.PartitionToProduce {
			return scenario.PartitionToProduce{Partition: n, Records: scenario.NewBatchFromValues("x").Bytes()}
		}
		got := scenario.SortProduceResponse(scenario.RoundTrip[*kmsg.ProduceResponse](t, v, newProduceRequest(t, v, map[string][]scenario.PartitionToProduce{
			topic: {one(0), one(1), one(2), one(-1)}, stamped: {one(0), one(1)}, missing: {one(0)},
		}, missing)))
		at := int64(-1)
		for _, rt := range got.Topics {
			if len(rt.Partitions) == 2 {
				at = rt.Partitions[0].LogAppendTime
				t.RequireRecentTimestamp("append time", at)
			}
		}
		appended := scenario.NewProducePartitionSuccess(0, 0, 0)
		appended.LogAppendTime = at
		unknown := kerr.UnknownTopicOrPartition
		want := map[string][]kmsg.ProduceResponseTopicPartition{
			topic:   {newProducePartitionError(-1, unknown), scenario.NewProducePartitionSuccess(0, 3, 2), scenario.NewProducePartitionSuccess(1, 0, 0), newProducePartitionError(2, unknown)},
			stamped: {appended, newProducePartitionError(1, unknown)},
			missing: {newProducePartitionError(0, unknown)},
		}
		if v >= 13 {
			want[missing] = []kmsg.ProduceResponseTopicPartition{newProducePartitionError(0, kerr.UnknownTopicID)}
		}
		scenario.RequireEqualFields(t, "Produce", got, t.ExpectedProduceResponse(want, missing))
		scenario.RequireEqualLists(t, "records", scenario.RecordValues(t.ReadRecords(topic, 3)), []string{"x"})
	})
}

func testProduceErrorResponses(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		topic, compacted := t.CreateUniqueTopic(1), t.CreateUniqueTopic(1, "cleanup.policy=compact")
		id, epoch := t.NewProducerID()
		first := scenario.NewIdempotentBatch(id, epoch+1, 0, 3)
		for i := range first.Records {
			first.Records[i].At = time.Now().UnixMilli() - 5000
		}
		t.MustProduce(topic, first)
		t.DeleteRecords(topic, 2)
		try := func(what, topic string, b scenario.Batch, want kmsg.ProduceResponseTopicPartition) {
			got := scenario.RoundTrip[*kmsg.ProduceResponse](t, v, t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: b.Bytes()}))
			checkProduceResponsesEqual(t, what, got, t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{topic: {want}}, ""))
		}
		refused := func(e *kerr.Error, start int64) kmsg.ProduceResponseTopicPartition {
			p := newProducePartitionError(0, e)
			p.LogStartOffset = start
			return p
		}
		try("a gap", topic, scenario.NewIdempotentBatch(id, epoch+1, 4, 1), refused(kerr.OutOfOrderSequenceNumber, 2))
		try("the previous epoch", topic, scenario.NewIdempotentBatch(id, epoch, 0, 1), refused(kerr.InvalidProducerEpoch, 2))
		try("a new epoch that does not start at sequence 0", topic, scenario.NewIdempotentBatch(id, epoch+2, 1, 1), refused(kerr.OutOfOrderSequenceNumber, 2))
		again := scenario.NewProducePartitionSuccess(0, 0, 2)
		again.LogAppendTime = first.Records[2].At // For a duplicate batch, Kafka returns the record timestamp in this field.
		try("the last batch again", topic, first, again)
		try("the next", topic, scenario.NewIdempotentBatch(id, epoch+1, 3, 1), scenario.NewProducePartitionSuccess(0, 3, 2))
		keyless := scenario.Batch{Records: []scenario.Record{{Key: []byte("k"), Value: []byte("v")}, {Value: []byte("v")}, {Value: []byte("w")}}}
		at := refused(kerr.InvalidRecord, 0)
		at.ErrorMessage = new("why")
		for _, i := range []int32{1, 2} {
			at.ErrorRecords = append(at.ErrorRecords, scenario.BuildWithDefaults(func(e *kmsg.ProduceResponseTopicPartitionErrorRecord) {
				e.RelativeOffset, e.ErrorMessage = i, new("why")
			}))
		}
		try("records without keys", compacted, keyless, at)
		try("a batch with a wrong checksum", compacted, scenario.Batch{Records: scenario.NewBatchFromValues("a").Records, CRC: new(uint32(1))}, newProducePartitionError(0, kerr.CorruptMessage))
	})
}

func testProduceIgnoresUnknownTags(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Produce, 9, 13, func(v int16) {
		for _, transactional := range []bool{false, true} {
			topic, other := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1)
			batches := map[string][]scenario.PartitionToProduce{
				topic: {{Partition: 0, Records: scenario.NewBatchFromValues("a").Bytes()}, {Partition: 1, Records: scenario.NewBatchFromValues("b").Bytes()}}, other: {{Partition: 0, Records: scenario.NewBatchFromValues("c").Bytes()}},
			}
			var p *scenario.TxnProducer
			if transactional {
				p = &scenario.TxnProducer{T: t, Modern: v >= 12, TxnID: t.NewTransactionalID()}
				p.InitProducerID()
				for name, portions := range scenario.InOrder(batches) {
					for i := range portions {
						p.AddPartitions(name, []int32{0, 1}[:len(portions)]...)
						portions[i].Records = p.NextBatch(portions[i].Partition, 1).Bytes()
					}
				}
			}
			req := newProduceRequest(t, v, batches, "")
			if transactional {
				req.TransactionID = &p.TxnID
			}
			tags := func(tags *kmsg.Tags) {
				tags.Set(40, []byte("forty"))
				tags.Set(300, nil)
			}
			tags(&req.UnknownTags)
			for i := range req.Topics {
				tags(&req.Topics[i].UnknownTags)
				for j := range req.Topics[i].Partitions {
					tags(&req.Topics[i].Partitions[j].UnknownTags)
				}
			}
			scenario.RequireEqualFields(t, "Produce", t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{
				topic: {scenario.NewProducePartitionSuccess(0, 0, 0), scenario.NewProducePartitionSuccess(1, 0, 0)}, other: {scenario.NewProducePartitionSuccess(0, 0, 0)},
			}, ""))
			if transactional {
				p.EndTransaction(true, topic, other)
			}
		}
	})
}

func testTransactionalProduceResponse(t *scenario.T) {
	missing := t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		topic, other := t.CreateUniqueTopic(2), t.CreateUniqueTopic(1)
		p := &scenario.TxnProducer{T: t, Modern: v >= 12, TxnID: t.NewTransactionalID()}
		p.InitProducerID()
		p.AddPartitions(topic, 0, 1)
		p.AddPartitions(other, 0)
		one := func(n int32) scenario.PartitionToProduce {
			return scenario.PartitionToProduce{Partition: n, Records: p.NextBatch(n, 1).Bytes()}
		}
		req := newProduceRequest(t, v, map[string][]scenario.PartitionToProduce{topic: {one(0), one(1), one(2), one(-1)}, other: {one(0), one(1)}, missing: {one(0)}}, missing)
		req.TransactionID = &p.TxnID
		unknown := kerr.UnknownTopicOrPartition
		want := map[string][]kmsg.ProduceResponseTopicPartition{
			topic:   {newProducePartitionError(-1, unknown), scenario.NewProducePartitionSuccess(0, 0, 0), scenario.NewProducePartitionSuccess(1, 0, 0), newProducePartitionError(2, unknown)},
			other:   {scenario.NewProducePartitionSuccess(0, 0, 0), newProducePartitionError(1, unknown)},
			missing: {newProducePartitionError(0, unknown)},
		}
		if v >= 13 {
			want[missing] = []kmsg.ProduceResponseTopicPartition{newProducePartitionError(0, kerr.UnknownTopicID)}
		}
		scenario.RequireEqualFields(t, "Produce", t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(want, missing))
		describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID}}
		var in []string
		for _, rt := range scenario.RoundTrip[*kmsg.DescribeTransactionsResponse](t, 0, describe).TransactionStates[0].Topics {
			slices.Sort(rt.Partitions)
			in = append(in, rt.Topic+scenario.FormatValue(rt.Partitions))
		}
		slices.Sort(in)
		both := []string{topic + "[0 1]", other + "[0]"}
		slices.Sort(both)
		scenario.RequireEqualLists(t, "partitions in the transaction", in, both)
		p.EndTransaction(true, topic, other)
		scenario.RequireEqual(t, "stable offset", t.FetchReadCommitted(topic, 0).LastStableOffset, 2)
	})
}

func testTransactionalProduceErrors(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Produce, 3, 13, func(v int16) {
		topic := t.CreateUniqueTopic(2)
		p, q := &scenario.TxnProducer{T: t, Modern: v >= 12, TxnID: t.NewTransactionalID()}, t.NewTxnV1Producer()
		p.InitProducerID()
		p.InitProducerID() // This raises the epoch above 0.
		p.AddPartitions(topic, 0, 1)
		try := func(what string, a, b scenario.Batch, want ...kmsg.ProduceResponseTopicPartition) {
			req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: a.Bytes()}, scenario.PartitionToProduce{Partition: 1, Records: b.Bytes()})
			req.TransactionID = &p.TxnID
			checkProduceResponsesEqual(t, what, t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{topic: want}, ""))
		}
		fenced := kerr.InvalidProducerEpoch
		mapping := func(n int32) kmsg.ProduceResponseTopicPartition {
			p := newProducePartitionError(n, kerr.InvalidProducerIDMapping)
			p.ErrorMessage = new("why")
			return p
		}
		try("two producers", p.NextBatch(0, 1), q.NextBatch(1, 1), mapping(0), mapping(1))
		stale := p.NextBatch(1, 1)
		stale.Epoch--
		try("two epochs", p.NextBatch(0, 1), stale, mapping(0), mapping(1))
		both := p.NextBatch(0, 1)
		both.Epoch--
		try("the previous epoch", both, stale, newProducePartitionError(0, fenced), newProducePartitionError(1, fenced))
		try("a valid request", p.NextBatch(0, 1), p.NextBatch(1, 1), scenario.NewProducePartitionSuccess(0, 0, 0), scenario.NewProducePartitionSuccess(1, 0, 0))
		p.EndTransaction(true, topic)
	})
}

func testProduceToPartitionNotInTransaction(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.Produce, 3, 11, func(v int16) {
		topic := t.CreateUniqueTopic(2)
		p := t.NewTxnV1Producer()
		p.AddPartitions(topic, 0)
		req := t.NewProduceRequest(v, -1, topic, scenario.PartitionToProduce{Partition: 0, Records: p.NextBatch(0, 1).Bytes()}, scenario.PartitionToProduce{Partition: 1, Records: p.NextBatch(1, 1).Bytes()})
		req.TransactionID = &p.TxnID
		not := newProducePartitionError(1, kerr.TransactionAbortable)
		if v < 11 {
			not = newProducePartitionError(1, kerr.InvalidTxnState)
			not.ErrorMessage = new("why")
		}
		checkProduceResponsesEqual(t, "Produce", t.ProduceWithRetries(v, req), t.ExpectedProduceResponse(map[string][]kmsg.ProduceResponseTopicPartition{topic: {scenario.NewProducePartitionSuccess(0, 0, 0), not}}, ""))
		p.EndTransaction(false, topic)
	})
}

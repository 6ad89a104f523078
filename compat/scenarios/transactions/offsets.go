package transactions

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// offsetsScenarios test offsets that are committed with a transaction.
var offsetsScenarios = []scenario.Scenario{
	{ID: "transactions.metadata-too-large", Level: scenario.Core, Rule: "In TxnOffsetCommit, an offset with too much metadata fails alone, and the other offsets are stable after the transaction.", Sources: []string{"KIP-98", "KAFKA-16371"}, Run: scenario.ForEachTxnProtocol(testTxnOffsetMetadataTooLarge)},
	{ID: "transactions.add-offsets.all-fields", Level: scenario.Detail, Rule: "In every version AddOffsetsToTxn adds a group to the transaction, and rejects unknown and fenced producers.", Sources: []string{"KIP-98"}, Run: testAddOffsetsResponseFields},
	{ID: "transactions.commit-offsets.all-fields", Level: scenario.Detail, Rule: "In every version TxnOffsetCommit commits offsets with every field; a partition that does not exist fails alone.", Sources: []string{"KIP-98", "KIP-447"}, Run: testTxnOffsetCommitResponseFields},
	{ID: "transactions.commit-offsets.rejected", Level: scenario.Detail, Rule: "TxnOffsetCommit rejects empty group ids, unknown and fenced producers, and unknown members.", Sources: []string{"KIP-447"}, Since: "4.0", Run: testTxnOffsetCommitErrors},
	// This scenario must not run in parallel with others, because Kafka answers all concurrent
	// requests with the result of the first request.
	{ID: "transactions.commit-offsets.not-added", Level: scenario.Core, Rule: "TxnOffsetCommit returns INVALID_TXN_STATE for a group that the transaction does not have, and TRANSACTION_ABORTABLE in version 4.", Sources: []string{"KIP-890"}, Alone: true, Run: testTxnOffsetCommitRequiresAddOffsets},
	{ID: "transactions.commit-offsets.topic-ids", Level: scenario.Core, Rule: "TxnOffsetCommit 6 takes topic ids, and returns UNKNOWN_TOPIC_ID, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.", Sources: []string{"KIP-1319"}, Since: "4.4", Run: testTxnOffsetCommitByTopicID},
}

func testTxnOffsetMetadataTooLarge(p *scenario.TxnProducer) {
	t, topic, group := p.T, p.T.CreateUniqueTopic(2), p.T.NewGroupID()
	version := int16(5)
	if !p.Modern {
		version = t.NewestAPIVersion(kmsg.TxnOffsetCommit, 3)
		req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
		t.WaitUntil("adding the group's offsets", func() bool {
			resp := scenario.RoundTrip[*kmsg.AddOffsetsToTxnResponse](t, t.NewestAPIVersion(kmsg.AddOffsetsToTxn, 3), req)
			if scenario.IsCoordinatorBusy(resp.ErrorCode) {
				return false
			}
			t.RequireNoErrorCode("AddOffsetsToTxn", resp.ErrorCode)
			return true
		})
	}
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = p.TxnID, group, p.ID, p.Epoch, -1
	rt := kmsg.TxnOffsetCommitRequestTopic{Topic: topic}
	for i, metadata := range []string{strings.Repeat("m", 10<<10), "ok"} {
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = int32(i), 7, &metadata
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	codes := map[int32]int16{}
	t.WaitUntil("an answer of the group's coordinator", func() bool {
		resp := scenario.RoundTrip[*kmsg.TxnOffsetCommitResponse](t, version, req)
		clear(codes)
		for _, rp := range scenario.RequireOneElement(t, "topics", resp.Topics).Partitions {
			codes[rp.Partition] = rp.ErrorCode
		}
		return !scenario.IsCoordinatorBusy(codes[1])
	})
	t.RequireErrorCode("too much metadata", codes[0], kerr.OffsetMetadataTooLarge)
	t.RequireNoErrorCode("some metadata", codes[1])

	fetch := t.NewOffsetFetchRequest(8, group, topic, 0, 1)
	fetch.RequireStable = true
	stable := func() map[int32]kmsg.OffsetFetchResponseTopicPartition {
		got := map[int32]kmsg.OffsetFetchResponseTopicPartition{}
		for _, rp := range t.SendOffsetFetch(8, fetch) {
			got[rp.Partition] = rp
		}
		scenario.RequireEqual(t, "partitions", len(got), 2)
		return got
	}
	open := stable()
	t.RequireNoErrorCode("the rejected offset during the transaction", open[0].ErrorCode)
	t.RequireErrorCode("the other offset during the transaction", open[1].ErrorCode, kerr.UnstableOffsetCommit)
	p.EndTransaction(true)
	t.WaitUntil("a stable offset", func() bool { return stable()[1].ErrorCode == 0 })
	ended := stable()
	t.RequireNoErrorCode("the rejected offset", ended[0].ErrorCode)
	scenario.RequireEqual(t, "the rejected offset", ended[0].Offset, -1)
	scenario.RequireEqual(t, "the committed offset", ended[1].Offset, 7)
}

func sendAddOffsetsToTxn(p *scenario.TxnProducer, version int16, group string) *kmsg.AddOffsetsToTxnResponse {
	req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: group}
	return scenario.RetryWhileCoordinatorBusy(p.T, version, req, func(r *kmsg.AddOffsetsToTxnResponse) []int16 { return []int16{r.ErrorCode} })
}

func testAddOffsetsResponseFields(t *scenario.T) {
	group := t.NewGroupID()
	t.ForEachAPIVersion(kmsg.AddOffsetsToTxn, 0, 4, func(v int16) {
		p := t.NewTxnV1Producer()
		scenario.RequireEqualFields(t, "a group", sendAddOffsetsToTxn(p, v, group), &kmsg.AddOffsetsToTxnResponse{})
		described := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.TxnID}}
		state := scenario.RequireOneElement(t, "transactions", scenario.RoundTrip[*kmsg.DescribeTransactionsResponse](t, 0, described).TransactionStates)
		scenario.RequireEqual(t, "state", state.State, "Ongoing")
		in := scenario.RequireOneElement(t, "topics", state.Topics)
		scenario.RequireEqual(t, "topic in the transaction", in.Topic, "__consumer_offsets")
		scenario.RequireOneElement(t, "partitions", in.Partitions)
		scenario.RequireEqualFields(t, "the group again", sendAddOffsetsToTxn(p, v, group), &kmsg.AddOffsetsToTxnResponse{})
		p.Epoch++
		scenario.RequireEqualFields(t, "a future epoch", sendAddOffsetsToTxn(p, v, group), &kmsg.AddOffsetsToTxnResponse{ErrorCode: producerFencedErrorCode(v, 2)})
		p.Epoch--
		p.ID++
		scenario.RequireEqualFields(t, "another producer", sendAddOffsetsToTxn(p, v, group), &kmsg.AddOffsetsToTxnResponse{ErrorCode: kerr.InvalidProducerIDMapping.Code})
	})
}

// newTxnOffsetCommitRequest returns a request that commits offsets 10, 11 and so on for partitions of a
// topic.
func newTxnOffsetCommitRequest(p *scenario.TxnProducer, group, topic string, partitions ...int32) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = p.TxnID, group, p.ID, p.Epoch, -1
	rt := kmsg.TxnOffsetCommitRequestTopic{Topic: topic}
	for _, n := range partitions {
		rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.TxnOffsetCommitRequestTopicPartition) {
			rp.Partition, rp.Offset, rp.LeaderEpoch = n, 10+int64(n), 0
			if n > 0 {
				rp.Metadata = new("of " + strconv.Itoa(int(n)))
			}
		}))
	}
	req.Topics = append(req.Topics, rt)
	return req
}

func sendTxnOffsetCommit(t *scenario.T, version int16, req *kmsg.TxnOffsetCommitRequest) *kmsg.TxnOffsetCommitResponse {
	got := scenario.RetryWhileCoordinatorBusy(t, version, req, func(r *kmsg.TxnOffsetCommitResponse) (codes []int16) {
		for _, rt := range r.Topics {
			for _, rp := range rt.Partitions {
				codes = append(codes, rp.ErrorCode)
			}
		}
		return codes
	})
	scenario.SortBy(got.Topics, func(rt kmsg.TxnOffsetCommitResponseTopic) string { return rt.Topic })
	for _, rt := range got.Topics {
		scenario.SortBy(rt.Partitions, func(p kmsg.TxnOffsetCommitResponseTopicPartition) int32 { return p.Partition })
	}
	return got
}

// expectedTxnOffsetCommitResponse returns the expected TxnOffsetCommit response.
func expectedTxnOffsetCommitResponse(entries ...topicErrorCodes) *kmsg.TxnOffsetCommitResponse {
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	for _, e := range entries {
		rt := kmsg.TxnOffsetCommitResponseTopic{Topic: e.topic}
		for _, p := range slices.Sorted(maps.Keys(e.codes)) {
			rt.Partitions = append(rt.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p, ErrorCode: e.codes[p]})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	scenario.SortBy(resp.Topics, func(rt kmsg.TxnOffsetCommitResponseTopic) string { return rt.Topic })
	return resp
}

func testTxnOffsetCommitResponseFields(t *scenario.T) {
	topic, missing := t.CreateUniqueTopic(2), t.UniqueName("missing")
	t.ForEachAPIVersion(kmsg.TxnOffsetCommit, 0, 5, func(v int16) {
		group, p := t.NewGroupID(), &scenario.TxnProducer{T: t, Modern: v >= 5, TxnID: t.NewTransactionalID()}
		p.InitProducerID()
		if !p.Modern {
			t.RequireNoErrorCode("AddOffsetsToTxn", sendAddOffsetsToTxn(p, t.NewestAPIVersion(kmsg.AddOffsetsToTxn, 3), group).ErrorCode)
		}
		unknown := kerr.UnknownTopicOrPartition.Code
		req := newTxnOffsetCommitRequest(p, group, topic, 0, 1, 2, -1)
		req.Topics = append(req.Topics, newTxnOffsetCommitRequest(p, group, missing, 0).Topics...)
		scenario.RequireEqualFields(t, "some partitions do not exist", sendTxnOffsetCommit(t, v, req),
			expectedTxnOffsetCommitResponse(topicErrorCodes{topic, map[int32]int16{-1: unknown, 0: 0, 1: 0, 2: unknown}}, topicErrorCodes{missing, map[int32]int16{0: unknown}}))
		scenario.RequireEqualFields(t, "no partition exists", sendTxnOffsetCommit(t, v, newTxnOffsetCommitRequest(p, group, topic, 2)), expectedTxnOffsetCommitResponse(topicErrorCodes{topic, map[int32]int16{2: unknown}}))
		scenario.RequireEqualFields(t, "nothing to commit", sendTxnOffsetCommit(t, v, newTxnOffsetCommitRequest(p, group, topic)), kmsg.NewPtrTxnOffsetCommitResponse())
		version := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
		scenario.RequireEqual(t, "offset during the transaction", t.CommittedOffset(version, group, topic, 1).Offset, -1)
		p.EndTransaction(true)
		t.WaitUntil("the offsets", func() bool { return t.CommittedOffset(version, group, topic, 1).Offset != -1 })
		epoch := int32(-1)
		if v >= 2 {
			epoch = 0
		}
		for i, metadata := range []string{"", "of 1"} {
			got := t.CommittedOffset(version, group, topic, int32(i))
			scenario.RequireEqual(t, "committed offset", got.Offset, 10+int64(i))
			scenario.RequireEqual(t, "its leader epoch", got.LeaderEpoch, epoch)
			t.RequireStringEqual("its metadata", got.Metadata, metadata)
		}
	})
}

func testTxnOffsetCommitErrors(t *scenario.T) {
	topic, joined := t.CreateUniqueTopic(1), t.NewGroupID()
	m := t.JoinSingleMemberGroup(joined)
	t.ForEachAPIVersion(kmsg.TxnOffsetCommit, 0, 5, func(v int16) {
		group, p := t.NewGroupID(), &scenario.TxnProducer{T: t, Modern: v >= 5, TxnID: t.NewTransactionalID()}
		p.InitProducerID()
		commit := func(what, group string, want int16, change func(req *kmsg.TxnOffsetCommitRequest)) {
			req := newTxnOffsetCommitRequest(p, group, topic, 0)
			if change != nil {
				change(req)
			}
			scenario.RequireEqualFields(t, what, sendTxnOffsetCommit(t, v, req), expectedTxnOffsetCommitResponse(topicErrorCodes{topic, map[int32]int16{0: want}}))
		}
		if !p.Modern {
			t.RequireNoErrorCode("AddOffsetsToTxn", sendAddOffsetsToTxn(p, t.NewestAPIVersion(kmsg.AddOffsetsToTxn, 3), group).ErrorCode)
		}
		commit("a group without a name", "", kerr.InvalidGroupID.Code, nil)
		// Test a wrong producer id. The id must be far from the real one, because a nearby id may
		// belong to another scenario. If that scenario has an open transaction in the same partition
		// of __consumer_offsets, Kafka does not verify the producer id.
		commit("another producer", group, kerr.InvalidProducerIDMapping.Code, func(req *kmsg.TxnOffsetCommitRequest) { req.ProducerID += 1 << 40 })
		commit("a future epoch", group, kerr.InvalidProducerEpoch.Code, func(req *kmsg.TxnOffsetCommitRequest) { req.ProducerEpoch++ })
		if v >= 3 {
			commit("a generation for a group without members", group, kerr.IllegalGeneration.Code, func(req *kmsg.TxnOffsetCommitRequest) { req.Generation = 3 })
		}
		commit("a valid request", group, 0, nil)
		if v >= 3 {
			if !p.Modern {
				t.RequireNoErrorCode("AddOffsetsToTxn", sendAddOffsetsToTxn(p, t.NewestAPIVersion(kmsg.AddOffsetsToTxn, 3), joined).ErrorCode)
			}
			as := func(id string, generation int32) func(req *kmsg.TxnOffsetCommitRequest) {
				return func(req *kmsg.TxnOffsetCommitRequest) { req.MemberID, req.Generation = id, generation }
			}
			commit("an unknown member of a group with members", joined, kerr.UnknownMemberID.Code, as("nobody", m.Generation))
			commit("the previous generation", joined, kerr.IllegalGeneration.Code, as(m.ID, m.Generation-1))
			commit("a future generation", joined, kerr.IllegalGeneration.Code, as(m.ID, m.Generation+1))
			commit("the member", joined, 0, as(m.ID, m.Generation))
		}
		p.EndTransaction(false)
		scenario.RequireEqual(t, "offset after an abort", t.CommittedOffset(t.NewestAPIVersion(kmsg.OffsetFetch, 7), group, topic, 0).Offset, -1)
	})
}

func testTxnOffsetCommitRequiresAddOffsets(t *scenario.T) {
	topic, group := t.CreateUniqueTopic(1), t.NewGroupID()
	t.ForEachAPIVersion(kmsg.TxnOffsetCommit, 0, 4, func(v int16) {
		want := kerr.InvalidTxnState.Code
		if v == 4 {
			want = kerr.TransactionAbortable.Code
		}
		p := t.NewTxnV1Producer()
		scenario.RequireEqualFields(t, "a group that is not in the transaction", sendTxnOffsetCommit(t, v, newTxnOffsetCommitRequest(p, group, topic, 0)), expectedTxnOffsetCommitResponse(topicErrorCodes{topic, map[int32]int16{0: want}}))
	})
}

func testTxnOffsetCommitByTopicID(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.TxnOffsetCommit, 6, 6, func(v int16) {
		topic, group, p := t.CreateUniqueTopic(1), t.NewGroupID(), t.NewTxnV1Producer()
		m := t.NewConsumerGroupMember(group, "a", topic)
		commit := func(id [16]byte, epoch int32) int16 {
			req := newTxnOffsetCommitRequest(p, group, "", 0)
			req.Topics[0].TopicID, req.MemberID, req.Generation = id, m.ID, epoch
			codes := func(r *kmsg.TxnOffsetCommitResponse) []int16 {
				rt := scenario.RequireOneElement(t, "topics", r.Topics)
				scenario.RequireEqual(t, "topic id", rt.TopicID, id)
				return []int16{scenario.RequireOneElement(t, "partitions", rt.Partitions).ErrorCode}
			}
			return codes(scenario.RetryWhileCoordinatorBusy(t, v, req, codes))[0]
		}
		t.RequireErrorCode("an unknown topic", commit([16]byte{9}, 1), kerr.UnknownTopicID)
		t.RequireErrorCode("an unknown group", commit(t.TopicID(topic), 1), kerr.GroupIDNotFound)
		scenario.HeartbeatUntilStable(t, []*scenario.ConsumerGroupMember{m}, 1)
		t.RequireErrorCode("a future epoch", commit(t.TopicID(topic), m.Epoch+1), kerr.StaleMemberEpoch)
		t.RequireNoErrorCode("the member's epoch", commit(t.TopicID(topic), m.Epoch))
		p.EndTransaction(true)
		t.WaitUntil("the committed offset", func() bool { return t.CommittedOffset(8, group, topic, 0).Offset == 10 })
	})
}

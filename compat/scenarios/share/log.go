package share

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var logScenarios = []scenario.Scenario{
	{ID: "share.reset.latest", Says: "With the offset reset latest, a group skips the records from before its first fetch.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testResetToLatest},
	{ID: "share.reset.earliest", Says: "With the offset reset earliest, a group begins at the start of the log, even inside a batch.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testResetToEarliest},
	{ID: "share.reset.by-duration", Says: "With the offset reset by_duration, a group begins at the first record that is young enough.", Since: "4.2", Refs: []string{"KIP-1106"}, Run: testResetByDuration},
	{ID: "share.log.deleted-records", Says: "A group skips deleted records, both released and new ones.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testDeletedRecordsAreSkipped},
	{ID: "share.log.deleted-while-acquired", Says: "A member can acknowledge a record that was deleted while it was acquired.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testRecordDeletedWhileAcquired},
	{ID: "share.log.deleted-topic", Says: "After its topic is deleted, a session reports an error for the partition.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testTopicDeletedDuringSession},
	{ID: "share.log.compacted", Says: "Offsets that compaction has removed do not hold back the start offset.", Since: "4.2", Refs: []string{"KIP-932"}, Slow: true, Limit: slowLimit, Run: testCompactedOffsets},
	{ID: "share.log.compacted-after-release", Says: "A released record that compaction removes does not block the records after it.", Since: "4.2", Refs: []string{"KIP-932"}, Slow: true, Limit: slowLimit, Run: testReleasedRecordIsCompacted},
	{ID: "share.isolation.uncommitted", Says: "By default, a group gets the records of aborted and open transactions.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testReadUncommitted},
	{ID: "share.isolation.open-transaction", Says: "With read_committed, an open transaction holds back all later records until it commits.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testOpenTransactionHoldsBackRecords},
	{ID: "share.isolation.aborted", Says: "With read_committed, the broker finishes aborted records itself, also between records of other transactions.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAbortedRecordsAreSkipped},
}

const readCommitted = "share.isolation.level=read_committed"

func testResetToLatest(t *scenario.T) {
	m := newQueue(t, 1, "share.auto.offset.reset=latest").produce(2).join()
	m.produce(1)
	// The client cannot see when the leader chooses the start offset, so produce until a record arrives.
	t.WaitUntil("a new record", func() bool {
		for _, p := range m.fetch() {
			if len(p.AcquiredRecords) > 0 {
				scenario.RequireEqual(t, "an old record was acquired", p.AcquiredRecords[0].FirstOffset < 3, false)
				return true
			}
		}
		m.produce(1)
		return false
	})
}

func testResetToEarliest(t *scenario.T) {
	q := newQueue(t, 1).produce(2, 3)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(q.topic, 3).ErrorCode)
	q.join().acquire("3-4#1")
}

func testResetByDuration(t *scenario.T) {
	q := newQueue(t, 1, "share.auto.offset.reset=by_duration:PT1H")
	for _, age := range []time.Duration{2 * time.Hour, 30 * time.Minute, 0} {
		t.MustProduce(q.topic, scenario.BatchWithTimestamps(scenario.CodecNone, time.Now().Add(-age).UnixMilli()))
	}
	q.join().acquire("1-2#1")
}

func testDeletedRecordsAreSkipped(t *scenario.T) {
	m := newMemberWithRecords(t, 2)
	m.acknowledge(ack(0, 1, release))
	m.produce(2, 2)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(m.topic, 4).ErrorCode)
	m.acquire("4-5#1")
	m.acknowledge(ack(4, 5, accept))
	m.requireAllRecordsFinished()
}

func testRecordDeletedWhileAcquired(t *scenario.T) {
	m := newMemberWithRecords(t, 2)
	m.produce(1, 1)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(m.topic, 3).ErrorCode)
	m.acquire("3#1")
	m.acknowledge(ack(0, 1, accept, release))
	m.requireNothingToAcquire()
}

func testTopicDeletedDuringSession(t *scenario.T) {
	m := newMemberWithRecords(t, 1)
	t.RequireNoErrorCode("DeleteTopics", t.DeleteTopic(m.topic))
	t.WaitUntil("the deletion", func() bool { return !t.TopicExists(m.topic) })
	m.requireAcknowledgeError(kerr.UnknownTopicID, ack(0, 0, accept))
	t.RequireErrorCode("ShareFetch", m.fetchOnePartition(withoutTopics).ErrorCode, kerr.UnknownTopicOrPartition)
}

// requireDeliveredOffsets fetches up to the last wanted offset, and checks the offsets of the data
// records that it acquires. Like a real client, it then accepts those records and acknowledges all
// other acquired offsets as gaps.
func (m *member) requireDeliveredOffsets(want ...int64) {
	p := m.acquireUpToOffset(slices.Max(want))
	var stored, delivered []int64
	for _, batch := range m.t.DecodeBatches(p.Records) {
		if batch.Attrs&scenario.AttrControl == 0 {
			stored = append(stored, scenario.RecordOffsets(batch.Records)...)
		}
	}
	var batches []acknowledgement
	for _, r := range p.AcquiredRecords {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			kind := gap
			if slices.Contains(stored, offset) {
				kind, delivered = accept, append(delivered, offset)
			}
			batches = append(batches, ack(offset, offset, kind))
		}
	}
	scenario.RequireEqualLists(m.t, "delivered offsets", delivered, want)
	m.acknowledge(batches...)
}

// newCompactedQueue returns a queue whose topic has one batch for each of the keys, and is not yet compacted.
func newCompactedQueue(t *scenario.T, keys ...string) *queue {
	q := newQueueOnTopic(t, t.NewTopic(1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "segment.ms=600000"))
	anHourAgo := time.Now().Add(-time.Hour).UnixMilli()
	for _, key := range keys {
		t.MustProduce(q.topic, scenario.Batch{Records: []scenario.Record{{At: anHourAgo, Key: []byte(key), Value: []byte("v")}}})
	}
	return q
}

// compactUntilRemoved appends one record, which starts a new segment, and waits until the cleaner has removed an offset.
func (q *queue) compactUntilRemoved(offset int64) {
	q.produce(1)
	q.t.WaitUntil("compaction", func() bool { return !slices.Contains(scenario.RecordOffsets(q.t.ReadRecords(q.topic, 0)), offset) })
}

func testCompactedOffsets(t *scenario.T) {
	q := newCompactedQueue(t, "a", "b", "a", "a")
	q.compactUntilRemoved(2)
	q.join().requireDeliveredOffsets(1, 3, 4)
	q.requireAllRecordsFinished()
}

func testReleasedRecordIsCompacted(t *scenario.T) {
	m := newCompactedQueue(t, "a", "a", "b").join()
	m.acquire("0#1", withMaxRecords(1))
	m.acknowledge(ack(0, 0, release))
	m.compactUntilRemoved(0)
	m.requireDeliveredOffsets(1, 2, 3)
	m.requireAllRecordsFinished()
}

func testReadUncommitted(t *scenario.T) {
	m, producer := newQueue(t, 1).join(), t.NewTxnV1Producer()
	producer.Produce(m.topic, 2, 0)
	producer.EndTransaction(false, m.topic)
	producer.Produce(m.topic, 1, 0)
	m.requireDeliveredOffsets(0, 1, 3)
	producer.EndTransaction(false, m.topic)
}

func testOpenTransactionHoldsBackRecords(t *scenario.T) {
	m, producer := newMemberWithRecords(t, 1, readCommitted), t.NewTxnV1Producer()
	producer.Produce(m.topic, 2, 0)
	m.produce(1)
	m.requireNothingToAcquire()
	producer.EndTransaction(true, m.topic)
	m.requireDeliveredOffsets(1, 2, 3)
}

func testAbortedRecordsAreSkipped(t *scenario.T) {
	m, first, second := newQueue(t, 1, readCommitted).join(), t.NewTxnV1Producer(), t.NewTxnV1Producer()
	for _, producer := range []*scenario.TxnProducer{first, second, first} {
		producer.Produce(m.topic, 2, 0)
	}
	first.EndTransaction(false)
	second.EndTransaction(true, m.topic)
	first.Produce(m.topic, 1, 0)
	first.EndTransaction(true, m.topic)
	m.produce(1)
	m.requireDeliveredOffsets(2, 3, 8, 10)
	m.requireAllRecordsFinished()
}

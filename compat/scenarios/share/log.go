package share

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var logScenarios = []scenario.Scenario{
	{ID: "share.reset.latest", Level: scenario.Core, Rule: "With the offset reset latest, a group skips the records from before its first fetch.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAutoOffsetResetLatest},
	{ID: "share.reset.earliest", Level: scenario.Core, Rule: "With the offset reset earliest, a group begins at the start of the log, even inside a batch.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAutoOffsetResetEarliest},
	{ID: "share.reset.by-duration", Level: scenario.Core, Rule: "With the offset reset by_duration, a group begins at the first record that is young enough.", Sources: []string{"KIP-1106"}, Since: "4.2", Run: testAutoOffsetResetByDuration},
	{ID: "share.log.deleted-records", Level: scenario.Core, Rule: "A group skips deleted records, both released and new ones.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testDeletedRecordsAreSkipped},
	{ID: "share.log.deleted-while-acquired", Level: scenario.Core, Rule: "A member can acknowledge a record that was deleted while it was acquired.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testRecordDeletedWhileAcquired},
	{ID: "share.log.deleted-topic", Level: scenario.Detail, Rule: "After its topic is deleted, a session reports an error for the partition.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testTopicDeletedDuringSession},
	{ID: "share.log.compacted", Level: scenario.Core, Rule: "Offsets that compaction has removed do not hold back the start offset.", Sources: []string{"KIP-932"}, Since: "4.2", Slow: true, Limit: slowLimit, Run: testCompactedOffsetsAreSkipped},
	{ID: "share.log.compacted-after-release", Level: scenario.Core, Rule: "A released record that compaction removes does not block the records after it.", Sources: []string{"KIP-932"}, Since: "4.2", Slow: true, Limit: slowLimit, Run: testReleasedRecordIsCompacted},
	{ID: "share.isolation.uncommitted", Level: scenario.Core, Rule: "By default, a group gets the records of aborted and open transactions.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testReadUncommitted},
	{ID: "share.isolation.open-transaction", Level: scenario.Core, Rule: "With read_committed, an open transaction holds back all later records until it commits.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testOpenTransactionHoldsBackRecords},
	{ID: "share.isolation.aborted", Level: scenario.Core, Rule: "With read_committed, a share group skips aborted records, also between records of other transactions.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAbortedRecordsAreSkipped},
}

const readCommitted = "share.isolation.level=read_committed"

func testAutoOffsetResetLatest(t *scenario.T) {
	m := newGroupFixture(t, 1, "share.auto.offset.reset=latest").produce(2).joinNewMember()
	m.produce(1)
	// The client cannot know when the partition leader sets the group's start offset to the log end.
	// So keep producing until the member acquires a record.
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

func testAutoOffsetResetEarliest(t *scenario.T) {
	q := newGroupFixture(t, 1).produce(2, 3)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(q.topic, 3).ErrorCode)
	q.joinNewMember().requireAcquiredRanges("3-4#1")
}

func testAutoOffsetResetByDuration(t *scenario.T) {
	q := newGroupFixture(t, 1, "share.auto.offset.reset=by_duration:PT1H")
	for _, age := range []time.Duration{2 * time.Hour, 30 * time.Minute, 0} {
		t.MustProduce(q.topic, scenario.NewBatchFromTimestamps(scenario.CodecNone, time.Now().Add(-age).UnixMilli()))
	}
	q.joinNewMember().requireAcquiredRanges("1-2#1")
}

func testDeletedRecordsAreSkipped(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.acknowledge(newAcknowledgement(0, 1, release))
	m.produce(2, 2)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(m.topic, 4).ErrorCode)
	m.requireAcquiredRanges("4-5#1")
	m.acknowledge(newAcknowledgement(4, 5, accept))
	m.requireStartOffsetAtLogEnd()
}

func testRecordDeletedWhileAcquired(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.produce(1, 1)
	t.RequireNoErrorCode("DeleteRecords", t.DeleteRecords(m.topic, 3).ErrorCode)
	m.requireAcquiredRanges("3#1")
	m.acknowledge(newAcknowledgement(0, 1, accept, release))
	m.requireNothingToAcquire()
}

func testTopicDeletedDuringSession(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	t.RequireNoErrorCode("DeleteTopics", t.DeleteTopic(m.topic))
	t.WaitUntil("the deletion", func() bool { return !t.TopicExists(m.topic) })
	m.requireAcknowledgeError(kerr.UnknownTopicID, newAcknowledgement(0, 0, accept))
	t.RequireErrorCode("ShareFetch", m.fetchOnePartition(withoutTopics).ErrorCode, kerr.UnknownTopicOrPartition)
}

// requireDeliveredOffsets fetches until the member has acquired the highest offset in want. It checks
// that the acquired data records have exactly the offsets in want. Like a real client, it then
// accepts those records and acknowledges all other acquired offsets as gaps.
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
			batches = append(batches, newAcknowledgement(offset, offset, kind))
		}
	}
	scenario.RequireEqualLists(m.t, "delivered offsets", delivered, want)
	m.acknowledge(batches...)
}

// newCompactedTopicFixture returns a fixture whose topic has cleanup.policy=compact and contains one
// batch for each key. The log cleaner has not yet compacted these batches.
func newCompactedTopicFixture(t *scenario.T, keys ...string) *groupFixture {
	q := newGroupFixtureForTopic(t, t.CreateUniqueTopic(1, "cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "segment.ms=600000"))
	anHourAgo := time.Now().Add(-time.Hour).UnixMilli()
	for _, key := range keys {
		t.MustProduce(q.topic, scenario.Batch{Records: []scenario.Record{{At: anHourAgo, Key: []byte(key), Value: []byte("v")}}})
	}
	return q
}

// compactUntilOffsetRemoved appends one record to start a new segment, so that the log cleaner can
// compact the old segment. It then waits until the record at the given offset is removed.
func (q *groupFixture) compactUntilOffsetRemoved(offset int64) {
	q.produce(1)
	q.t.WaitUntil("compaction", func() bool { return !slices.Contains(scenario.RecordOffsets(q.t.ReadRecords(q.topic, 0)), offset) })
}

func testCompactedOffsetsAreSkipped(t *scenario.T) {
	q := newCompactedTopicFixture(t, "a", "b", "a", "a")
	q.compactUntilOffsetRemoved(2)
	q.joinNewMember().requireDeliveredOffsets(1, 3, 4)
	q.requireStartOffsetAtLogEnd()
}

func testReleasedRecordIsCompacted(t *scenario.T) {
	m := newCompactedTopicFixture(t, "a", "a", "b").joinNewMember()
	m.requireAcquiredRanges("0#1", withMaxRecords(1))
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.compactUntilOffsetRemoved(0)
	m.requireDeliveredOffsets(1, 2, 3)
	m.requireStartOffsetAtLogEnd()
}

func testReadUncommitted(t *scenario.T) {
	m, producer := newGroupFixture(t, 1).joinNewMember(), t.NewTxnV1Producer()
	producer.Produce(m.topic, 2, 0)
	producer.EndTransaction(false, m.topic)
	producer.Produce(m.topic, 1, 0)
	m.requireDeliveredOffsets(0, 1, 3)
	producer.EndTransaction(false, m.topic)
}

func testOpenTransactionHoldsBackRecords(t *scenario.T) {
	m, producer := newMemberWithAcquiredRecords(t, 1, readCommitted), t.NewTxnV1Producer()
	producer.Produce(m.topic, 2, 0)
	m.produce(1)
	m.requireNothingToAcquire()
	producer.EndTransaction(true, m.topic)
	m.requireDeliveredOffsets(1, 2, 3)
}

func testAbortedRecordsAreSkipped(t *scenario.T) {
	m, first, second := newGroupFixture(t, 1, readCommitted).joinNewMember(), t.NewTxnV1Producer(), t.NewTxnV1Producer()
	for _, producer := range []*scenario.TxnProducer{first, second, first} {
		producer.Produce(m.topic, 2, 0)
	}
	first.EndTransaction(false)
	second.EndTransaction(true, m.topic)
	first.Produce(m.topic, 1, 0)
	first.EndTransaction(true, m.topic)
	m.produce(1)
	m.requireDeliveredOffsets(2, 3, 8, 10)
	m.requireStartOffsetAtLogEnd()
}

package share

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var acquireScenarios = []scenario.Scenario{
	{ID: "share.acquire.versions", Says: "Every version of ShareFetch returns the records, their delivery count and the duration of the lock.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAcquireInAllVersions},
	{ID: "share.acquire.exclusive", Says: "No member gets a record while that record is acquired.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testRecordIsAcquiredByOneMember},
	{ID: "share.acquire.groups-are-independent", Says: "Each share group gets every record of a topic.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testGroupsAreIndependent},
	{ID: "share.acquire.whole-batches", Says: "By default, MaxRecords is rounded up to the end of a batch, and the response has only acquired batches.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAcquireWholeBatches},
	{ID: "share.acquire.record-limit", Says: "In the mode record-limit, a member acquires at most MaxRecords, but receives whole batches.", Since: "4.2", Refs: []string{"KIP-1206"}, Run: testAcquireWithRecordLimit},
	{ID: "share.acquire.record-limit-across-batches", Says: "The record limit counts across batches, also for released records.", Since: "4.2", Refs: []string{"KIP-1206"}, Run: testRecordLimitAcrossBatches},
	{ID: "share.acquire.batch-size", Says: "BatchSize divides new records into acquired ranges at the boundaries of batches.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testBatchSizeSplitsAcquiredRanges},
	{ID: "share.acquire.max-bytes", Says: "MaxBytes limits the acquired batches, but the first batch is always acquired.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAcquireWithMaxBytes},
	{ID: "share.acquire.min-bytes", Says: "A fetch that finds fewer than MinBytes waits for MaxWaitMs, and then acquires what there is.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAcquireWithMinBytes},
	{ID: "share.acquire.wake-on-produce", Says: "A new record ends a waiting fetch.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testProduceWakesFetch},
	{ID: "share.acquire.in-flight-limit", Says: "The limit of record locks counts from the first unfinished record, and does not prevent redelivery.", Since: "4.3", Refs: []string{"KIP-1240"}, Run: testInFlightRecordLimit},
	{ID: "share.acquire.several-partitions", Says: "MaxRecords limits the whole response, and no partition is starved.", Since: "4.2", Refs: []string{"KIP-1206"}, Run: testAcquireFromSeveralPartitions},
	{ID: "share.acquire.unknown-partition", Says: "An unknown topic id or partition gets an error for that partition.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testAcquireFromUnknownPartition},
	{ID: "share.delivery.default-limit", Says: "A record that is released five times is not delivered again.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testDefaultDeliveryLimit},
	{ID: "share.delivery.group-limit", Says: "A group can lower the delivery limit, and a closed session uses up a delivery.", Since: "4.3", Refs: []string{"KIP-1240"}, Run: testPerGroupDeliveryLimit},
	{ID: "share.delivery.smaller-groups-of-records", Says: "Records that have failed often are delivered in smaller groups, and alone in the last attempt.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testRedeliveryAcquiresFewerRecords},
}

func testAcquireInAllVersions(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.ShareFetch, 1, 2, func(version int16) {
		m := newGroupFixture(t, 1, "share.record.lock.duration.ms=45000").joinNewMember()
		m.version = version
		t.MustProduce(m.topic, scenario.NewBatchFromValues("a", "b"))
		scenario.RequireEqualLists(t, "values", scenario.RecordValues(t.DecodeRecords(m.requireAcquiredRanges("0-1#1").Records)), []string{"a", "b"})
		scenario.RequireEqual(t, "lock duration", m.tryFetch().AcquisitionLockTimeoutMillis, 45000)
		m.acknowledge(newAcknowledgement(0, 1, accept))
	})
}

func testRecordIsAcquiredByOneMember(t *scenario.T) {
	first := newMemberWithAcquiredRecords(t, 2)
	second := first.joinNewMember()
	second.requireNothingToAcquire()
	first.produce(2)
	second.requireAcquiredRanges("2-3#1")
	first.requireNothingToAcquire()
}

func testGroupsAreIndependent(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.acknowledge(newAcknowledgement(0, 1, accept, release))
	newGroupFixtureForTopic(t, m.topic).joinNewMember().requireAcquiredRanges("0-2#1")
}

func testAcquireWholeBatches(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(3, 3, 3, 3, 3).joinNewMember()
	scenario.RequireEqual(t, "records in the response", len(t.DecodeRecords(m.requireAcquiredRanges("0-2#1", withMaxRecords(1)).Records)), 3)
	m.requireAcquiredRanges("3-5#1", withMaxRecords(3))
	m.requireAcquiredRanges("6-11#1", withMaxRecords(4))
}

func testAcquireWithRecordLimit(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(5).joinNewMember()
	scenario.RequireEqual(t, "records in the response", len(t.DecodeRecords(m.requireAcquiredRanges("0-1#1", withRecordLimit(2)).Records)), 5)
	m.newMember().requireAcquiredRanges("2#1", withRecordLimit(1))
	m.requireAcquiredRanges("3-4#1")
}

func testRecordLimitAcrossBatches(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(2, 2, 2).joinNewMember()
	m.requireAcquiredRanges("0-2#1", withRecordLimit(3))
	m.acknowledge(newAcknowledgement(0, 2, release))
	m.requireAcquiredRanges("0-1#2", withRecordLimit(2))
	m.requireAcquiredRanges("2#2 3-4#1", withRecordLimit(3))
}

func testBatchSizeSplitsAcquiredRanges(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(2, 2, 2, 2, 2).joinNewMember()
	var firstOffsets []int64
	for _, r := range m.requireAcquiredRanges("0-9#1", func(r *kmsg.ShareFetchRequest) { r.BatchSize = 3 }).AcquiredRecords {
		firstOffsets = append(firstOffsets, r.FirstOffset)
	}
	scenario.RequireEqualLists(t, "first offsets of the ranges", firstOffsets, []int64{0, 4, 8})
}

func testAcquireWithMaxBytes(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	for range 4 {
		t.MustProduce(m.topic, scenario.NewBatchOfSize(1000))
	}
	m.requireAcquiredRanges("0#1", func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 100 })
	m.requireAcquiredRanges("1-2#1", func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 2500 })
}

func testAcquireWithMinBytes(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	m.produce(1)
	began := time.Now()
	m.requireAcquiredRanges("1#1", func(r *kmsg.ShareFetchRequest) { r.MinBytes, r.MaxWaitMillis = 100_000, 200 })
	requireMinElapsedTime(t, began, 200*time.Millisecond)
}

// requireMinElapsedTime checks that at least the given time has passed. It has no upper bound, so a slow
// machine cannot make it fail.
func requireMinElapsedTime(t *scenario.T, since time.Time, want time.Duration) {
	const timerPrecision = 20 * time.Millisecond
	if got := time.Since(since); got < want-timerPrecision {
		t.Fatalf("the records came after %v, want at least %v", got, want)
	}
}

// requireLongPollReturnsAfter sends a fetch with a very long maximum wait and then calls event(). It
// requires that the fetch returns with the expected records.
func (m *member) requireLongPollReturnsAfter(want string, event func()) {
	pending := m.t.SendRequest(m.conn, m.version, m.newFetchRequest(func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 600_000 }))
	m.sessionEpoch++
	m.t.Sleep(30 * time.Millisecond) // The result is the same if the event happens before the fetch arrives.
	event()
	p := scenario.RequireOneElement(m.t, "partitions", m.partitionsFromResponse(scenario.ReceiveResponse[*kmsg.ShareFetchResponse](m.t, m.conn, pending)))
	scenario.RequireEqual(m.t, "acquired records", formatAcquiredRanges(p.AcquiredRecords), want)
}

func testProduceWakesFetch(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	m.requireLongPollReturnsAfter("1#1", func() { m.produce(1) })
}

func testInFlightRecordLimit(t *scenario.T) {
	m := newGroupFixture(t, 1, "share.partition.max.record.locks=100").produce(50, 50, 50).joinNewMember()
	m.requireAcquiredRanges("0-99#1")
	m.acknowledge(newAcknowledgement(1, 99, accept))
	m.requireNothingToAcquire()
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.requireAcquiredRanges("0#2")
	m.newMember().requireLongPollReturnsAfter("100-149#1", func() { m.acknowledge(newAcknowledgement(0, 0, accept)) })
}

func testAcquireFromSeveralPartitions(t *scenario.T) {
	m := newGroupFixture(t, 3).joinNewMember()
	for p := range m.partitions {
		m.produceToPartition(p, 1000)
	}
	served := map[int32]bool{}
	t.WaitUntil("records of every partition", func() bool {
		var count int64
		for _, p := range m.fetch(withRecordLimit(2)) {
			for _, r := range p.AcquiredRecords {
				served[p.Partition] = true
				count += r.LastOffset - r.FirstOffset + 1
			}
		}
		if count > 2 {
			t.Fatalf("one response acquired %d records, want at most 2", count)
		}
		return len(served) == 3
	})
}

func testAcquireFromUnknownPartition(t *scenario.T) {
	q := newGroupFixture(t, 1).joinNewMember().groupFixture
	p := q.newMember().fetchOnePartition(func(r *kmsg.ShareFetchRequest) { r.Topics[0].TopicID[0]++ })
	t.RequireErrorCode("an unknown topic", p.ErrorCode, kerr.UnknownTopicID)
	p = q.newMember().fetchOnePartition(func(r *kmsg.ShareFetchRequest) { r.Topics[0].Partitions[0].Partition = 7 })
	t.RequireErrorCode("an unknown partition", p.ErrorCode, kerr.UnknownTopicOrPartition)
}

func testDefaultDeliveryLimit(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(1).joinNewMember()
	for count := 1; count <= 5; count++ {
		m.requireAcquiredRanges(fmt.Sprintf("0#%d", count))
		m.acknowledge(newAcknowledgement(0, 0, release))
	}
	m.requireNothingToAcquire()
	m.waitForLag(0)
}

func testPerGroupDeliveryLimit(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1, "share.delivery.count.limit=2")
	m.acknowledge(newAcknowledgement(0, 0, release))
	m.requireAcquiredRanges("0#2")
	m.fetch(withSessionEpoch(finalEpoch))
	m.waitForLag(0)
	m.requireNothingToAcquire()
}

func testRedeliveryAcquiresFewerRecords(t *scenario.T) {
	m := newGroupFixture(t, 1).produce(8).joinNewMember()
	for _, want := range []string{"0-7#1", "0-7#2", "0-7#3", "0-3#4", "0#5", "1#5"} {
		ranges := m.requireAcquiredRanges(want).AcquiredRecords
		m.acknowledge(newAcknowledgement(ranges[0].FirstOffset, ranges[len(ranges)-1].LastOffset, release))
	}
}

package share

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var acknowledgeScenarios = []scenario.Scenario{
	{ID: "share.acknowledge.final-types", Level: scenario.Core, Rule: "Records that are accepted, rejected or reported as a gap are not delivered again.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testTerminalAcksPreventRedelivery},
	{ID: "share.acknowledge.release", Level: scenario.Core, Rule: "Released records are delivered again with a higher delivery count, before new records.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testReleasedRecordsAreDeliveredFirst},
	{ID: "share.acknowledge.per-offset", Level: scenario.Core, Rule: "One acknowledgement can have a different type for each offset.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeTypePerOffset},
	{ID: "share.acknowledge.out-of-order", Level: scenario.Core, Rule: "The start offset of a share partition stays at the first record that is not acknowledged.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeOutOfOrder},
	{ID: "share.acknowledge.across-fetches", Level: scenario.Core, Rule: "One acknowledgement can cover parts of several fetches.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeAcrossFetches},
	{ID: "share.acknowledge.in-fetch", Level: scenario.Core, Rule: "ShareFetch acknowledges records and acquires new ones.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeInFetch},
	{ID: "share.acknowledge.error-in-fetch", Level: scenario.Detail, Rule: "A failed acknowledgement in ShareFetch has its own error code, and does not prevent the fetch.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testFailedAcknowledgementInFetch},
	{ID: "share.acknowledge.other-member", Level: scenario.Core, Rule: "A member cannot acknowledge or renew the records of another member.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeRecordsOfOtherMember},
	{ID: "share.acknowledge.twice", Level: scenario.Detail, Rule: "A second acknowledgement of a record gets INVALID_RECORD_STATE.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeTwice},
	{ID: "share.acknowledge.below-start", Level: scenario.Detail, Rule: "An acknowledgement below the start offset succeeds and has no effect.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeBelowStartOffset},
	{ID: "share.acknowledge.not-fetched", Level: scenario.Detail, Rule: "An acknowledgement beyond the fetched records is invalid.", Sources: []string{"KIP-932"}, Since: "4.2", Exhausting: true, Run: testAcknowledgeBeyondFetchedRecords},
	{ID: "share.acknowledge.atomic", Level: scenario.Detail, Rule: "If one acknowledgement of a partition fails, none of them is applied.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgementsAreAtomic},
	{ID: "share.acknowledge.malformed", Level: scenario.Detail, Rule: "Reversed, unordered or overlapping ranges, unknown types and a wrong number of types are invalid.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testMalformedAcknowledgements},
	{ID: "share.acknowledge.unknown-partition", Level: scenario.Core, Rule: "An acknowledgement for an unknown topic id or partition gets an error for that partition.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAcknowledgeUnknownPartition},
}

func testTerminalAcksPreventRedelivery(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.acknowledge(newAcknowledgement(0, 0, accept), newAcknowledgement(1, 1, reject), newAcknowledgement(2, 2, gap))
	m.waitForLag(0)
	m.fetch(withSessionEpoch(finalEpoch))
	m.requireNothingToAcquire()
}

func testReleasedRecordsAreDeliveredFirst(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.produce(2)
	m.acknowledge(newAcknowledgement(0, 1, release))
	m.newMember().requireAcquiredRanges("0-1#2 2-3#1")
}

func testAcknowledgeTypePerOffset(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 6)
	m.acknowledge(newAcknowledgement(0, 4, accept, release, reject, release, gap))
	m.requireAcquiredRanges("1#2 3#2")
	m.acknowledge(newAcknowledgement(3, 3, release), newAcknowledgement(5, 5, release))
	m.requireAcquiredRanges("3#3 5#2")
}

func testAcknowledgeOutOfOrder(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.produce(2)
	m.requireAcquiredRanges("2-3#1")
	m.acknowledge(newAcknowledgement(2, 3, accept))
	m.waitForLag(2)
	m.waitForStartOffset(0)
	m.acknowledge(newAcknowledgement(0, 1, accept))
	m.requireStartOffsetAtLogEnd()
}

func testAcknowledgeAcrossFetches(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.produce(3)
	m.requireAcquiredRanges("3-5#1")
	m.acknowledge(newAcknowledgement(1, 4, release))
	m.requireAcquiredRanges("1-4#2")
}

func testAcknowledgeInFetch(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.produce(1)
	t.RequireNoErrorCode("the acknowledgement", m.requireAcquiredRanges("2#1", withAcknowledgement(newAcknowledgement(0, 1, accept))).AcknowledgeErrorCode)
	m.waitForLag(1)
}

func testFailedAcknowledgementInFetch(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	m.produce(1)
	t.RequireErrorCode("the acknowledgement", m.requireAcquiredRanges("1#1", withAcknowledgement(newAcknowledgement(0, 0, 9))).AcknowledgeErrorCode, kerr.InvalidRequest)
}

func testAcknowledgeRecordsOfOtherMember(t *scenario.T) {
	owner := newMemberWithAcquiredRecords(t, 2)
	other := owner.newMember()
	other.requireNothingToAcquire()
	for _, kind := range []int8{accept, release, reject, renew} {
		other.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(0, 1, kind))
	}
	owner.acknowledge(newAcknowledgement(0, 1, accept))
}

func testAcknowledgeTwice(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.acknowledge(newAcknowledgement(1, 2, accept, release))
	m.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(1, 1, accept))
	m.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(2, 2, accept))
}

func testAcknowledgeBelowStartOffset(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.acknowledge(newAcknowledgement(0, 1, accept))
	m.produce(1)
	m.requireAcquiredRanges("2#1")
	m.acknowledge(newAcknowledgement(0, 1, release))
	m.requireNothingToAcquire()
}

func testAcknowledgeBeyondFetchedRecords(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.produce(2)
	m.requireAcknowledgeError(kerr.InvalidRequest, newAcknowledgement(2, 3, accept))
	m.requireAcknowledgeError(kerr.InvalidRequest, newAcknowledgement(0, 1<<62, accept))
	m.acknowledge(newAcknowledgement(0, 1, accept))
	m.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(2, 3, accept))
	m.requireAcquiredRanges("2-3#1")
}

func testAcknowledgementsAreAtomic(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.acknowledge(newAcknowledgement(2, 2, accept))
	m.requireAcknowledgeError(kerr.InvalidRecordState, newAcknowledgement(0, 1, accept), newAcknowledgement(2, 2, accept))
	m.acknowledge(newAcknowledgement(0, 1, release))
	m.requireAcquiredRanges("0-1#2")
}

func testMalformedAcknowledgements(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 4)
	for _, batches := range [][]acknowledgement{
		{newAcknowledgement(1, 0, accept)},
		{newAcknowledgement(2, 3, accept), newAcknowledgement(0, 1, accept)},
		{newAcknowledgement(0, 2, accept), newAcknowledgement(1, 3, accept)},
		{newAcknowledgement(0, 0, renew+1)},
		{newAcknowledgement(0, 0, -1)},
		{newAcknowledgement(0, 0)},
		{newAcknowledgement(0, 2, accept, accept)},
	} {
		m.requireAcknowledgeError(kerr.InvalidRequest, batches...)
	}
	m.acknowledge(newAcknowledgement(0, 3, release))
	m.requireAcquiredRanges("0-3#2")
}

func testAcknowledgeUnknownPartition(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 1)
	req := m.newAcknowledgeRequest(newAcknowledgement(0, 0, accept))
	req.Topics[0].TopicID[0]++
	t.RequireErrorCode("an unknown topic", m.sendAcknowledgeRequest(req), kerr.UnknownTopicID)
	req = m.newAcknowledgeRequest(newAcknowledgement(0, 0, accept))
	req.Topics[0].Partitions[0].Partition = 7
	t.RequireErrorCode("an unknown partition", m.sendAcknowledgeRequest(req), kerr.UnknownTopicOrPartition)
}

package share

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var offsetScenarios = []scenario.Scenario{
	{ID: "share.offsets.unknown", Level: scenario.Core, Rule: "Partitions without a state, and topics that do not exist, have the start offset -1 and no error.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testDescribeUnknownOffsets},
	{ID: "share.offsets.alter", Level: scenario.Core, Rule: "AlterShareGroupOffsets creates a missing group, and the lag counts from the new start offset.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAlterOffsetsCreatesGroup},
	{ID: "share.offsets.alter-unknown", Level: scenario.Core, Rule: "AlterShareGroupOffsets reports topics and partitions that do not exist.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAlterOffsetsOfUnknownPartition},
	{ID: "share.offsets.not-empty", Level: scenario.Core, Rule: "Offsets cannot be altered or deleted while the group has members.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testActiveGroupRejectsOffsetChanges},
	{ID: "share.offsets.invalid-group", Level: scenario.Detail, Rule: "Offsets cannot be altered or deleted for an empty group id, or deleted for a missing group.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testInvalidGroupRejectsOffsetChanges},
	{ID: "share.offsets.rewind", Level: scenario.Core, Rule: "After AlterShareGroupOffsets, accepted records are delivered again as new.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testRewindOffsetRedeliversRecords},
	{ID: "share.offsets.new-partition", Level: scenario.Core, Rule: "A partition that is added to a consumed topic starts at offset 0.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testAddedPartitionStartsAtZero},
	{ID: "share.offsets.delete", Level: scenario.Core, Rule: "DeleteShareGroupOffsets deletes the state of a topic and keeps the group.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testDeleteOffsets},
	{ID: "share.offsets.topic-recreated", Level: scenario.Core, Rule: "A group has no offsets for a topic that was deleted and created again.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testRecreatedTopicHasNoOffsets},
}

// describeOffsets returns the group's start offset and lag for each partition, as text such as "0:
// start 1 lag 2". If no topics are given, it describes all topics of the group.
func (q *groupFixture) describeOffsets(topics ...kmsg.DescribeShareGroupOffsetsRequestGroupTopic) string {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: q.group, Topics: topics}}}
	g := scenario.RequireOneElement(q.t, "groups", scenario.RoundTrip[*kmsg.DescribeShareGroupOffsetsResponse](q.t, 1, req).Groups)
	q.t.RequireNoErrorCode("DescribeShareGroupOffsets", g.ErrorCode)
	var lines []string
	for _, topic := range g.Topics {
		for _, p := range topic.Partitions {
			q.t.RequireNoErrorCode("the described partition", p.ErrorCode)
			lines = append(lines, fmt.Sprintf("%d: start %d lag %d", p.Partition, p.StartOffset, p.Lag))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, ", ")
}

func (q *groupFixture) requireOffsets(want, topic string, partitions ...int32) {
	scenario.RequireEqual(q.t, "offsets", q.describeOffsets(kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: partitions}), want)
}

func (q *groupFixture) tryAlterOffset(topic string, partition int32, offset int64) *kmsg.AlterShareGroupOffsetsResponse {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: q.group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}},
	}}}
	return scenario.RetryWhileCoordinatorBusy(q.t, 0, req, func(r *kmsg.AlterShareGroupOffsetsResponse) []int16 { return []int16{r.ErrorCode} })
}

func (q *groupFixture) requireAlterOffsetResult(resp *kmsg.AlterShareGroupOffsetsResponse, want *kerr.Error) {
	q.t.RequireNoErrorCode("AlterShareGroupOffsets", resp.ErrorCode)
	p := scenario.RequireOneElement(q.t, "partitions", scenario.RequireOneElement(q.t, "topics", resp.Topics).Partitions)
	q.t.RequireErrorCode("the altered partition", p.ErrorCode, want)
}

// alterOffset sets the group's start offset for partition 0. It then waits until the offset is
// visible, because Kafka responds before it adds the partition to the group.
func (q *groupFixture) alterOffset(offset int64) {
	q.requireAlterOffsetResult(q.tryAlterOffset(q.topic, 0, offset), nil)
	q.t.WaitUntil("the partition in the group", func() bool { return q.describeOffsets() != "" })
}

func (q *groupFixture) tryDeleteOffsets(topic string) *kmsg.DeleteShareGroupOffsetsResponse {
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: q.group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}}}
	return scenario.RetryWhileCoordinatorBusy(q.t, 0, req, func(r *kmsg.DeleteShareGroupOffsetsResponse) []int16 { return []int16{r.ErrorCode} })
}

func testDescribeUnknownOffsets(t *scenario.T) {
	q := newGroupFixture(t, 1)
	q.requireOffsets("0: start -1 lag -1", q.topic, 0)
	q.requireOffsets("7: start -1 lag -1", t.UniqueName("topic"), 7)
	scenario.RequireEqual(t, "all offsets of a missing group", q.describeOffsets(), "")
	q.joinNewMember()
	scenario.CheckDetail(t, "all offsets before the first fetch", q.describeOffsets(), "0: start -1 lag -1")
}

func testAlterOffsetsCreatesGroup(t *scenario.T) {
	q := newGroupFixture(t, 2).produce(5)
	q.alterOffset(2)
	scenario.RequireEqual(t, "state", q.describeGroup().GroupState, "Empty")
	scenario.RequireEqual(t, "all offsets", q.describeOffsets(), "0: start 2 lag 3")
	q.joinNewMember().waitForPartitions(q.topic, 0, 1)
	q.produce(1).requireOffsets("0: start 2 lag 4", q.topic, 0)
}

func testAlterOffsetsOfUnknownPartition(t *scenario.T) {
	q := newGroupFixture(t, 1)
	q.requireAlterOffsetResult(q.tryAlterOffset(t.UniqueName("topic"), 0, 0), kerr.UnknownTopicOrPartition)
	t.CheckDetails(func() { t.RequireErrorCode("describe", q.describeGroup().ErrorCode, kerr.GroupIDNotFound) })
	q.requireAlterOffsetResult(q.tryAlterOffset(q.topic, 1, 0), kerr.UnknownTopicOrPartition)
}

func testActiveGroupRejectsOffsetChanges(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	t.RequireErrorCode("alter", m.tryAlterOffset(m.topic, 0, 0).ErrorCode, kerr.NonEmptyGroup)
	t.RequireErrorCode("delete", m.tryDeleteOffsets(m.topic).ErrorCode, kerr.NonEmptyGroup)
}

func testInvalidGroupRejectsOffsetChanges(t *scenario.T) {
	q, unnamed := newGroupFixture(t, 1), &groupFixture{t: t}
	t.RequireErrorCode("alter", unnamed.tryAlterOffset(q.topic, 0, 0).ErrorCode, kerr.InvalidGroupID)
	t.RequireErrorCode("delete", unnamed.tryDeleteOffsets(q.topic).ErrorCode, kerr.InvalidGroupID)
	t.RequireErrorCode("delete for a missing group", q.tryDeleteOffsets(q.topic).ErrorCode, kerr.GroupIDNotFound)
}

func testRewindOffsetRedeliversRecords(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 3)
	m.acknowledge(newAcknowledgement(0, 2, accept))
	_ = m.conn.Close() // The leader keeps the old state in memory until the last member has disconnected.
	m.conn = t.Dial()
	t.WaitUntil("the end of the session", func() bool {
		wrongEpoch := withSessionEpoch(m.sessionEpoch + 1) // A request with a wrong epoch cannot change the session.
		return m.tryFetch(wrongEpoch).ErrorCode == kerr.ShareSessionNotFound.Code
	})
	m.leave()
	m.alterOffset(1)
	m.joinNewMember().requireAcquiredRanges("1-2#1")
}

func testAddedPartitionStartsAtZero(t *scenario.T) {
	m := newGroupFixture(t, 1, "share.auto.offset.reset=latest").joinNewMember()
	t.RequireNoErrorCode("CreatePartitions", t.CreatePartitions(1, m.topic, 2, nil).ErrorCode)
	t.WaitForPartitions(m.topic, 2)
	m.waitForPartitions(m.topic, 0, 1)
	m.requireOffsets("0: start -1 lag -1, 1: start 0 lag 0", m.topic, 0, 1)
}

func testDeleteOffsets(t *scenario.T) {
	q := newGroupFixture(t, 1)
	q.alterOffset(0)
	deleted := scenario.RequireOneElement(t, "topics", q.tryDeleteOffsets(q.topic).Topics)
	t.RequireNoErrorCode("delete", deleted.ErrorCode)
	scenario.RequireEqual(t, "topic id", deleted.TopicID, t.TopicID(q.topic))
	q.requireOffsets("0: start -1 lag -1", q.topic, 0)
	again := scenario.RequireOneElement(t, "topics", q.tryDeleteOffsets(q.topic).Topics)
	t.RequireErrorCode("delete again", again.ErrorCode, kerr.UnknownTopicOrPartition)
	t.CheckErrorMessage(again.ErrorMessage, "There is no offset information to delete.")
	q.joinNewMember()
}

func testRecreatedTopicHasNoOffsets(t *scenario.T) {
	q := newGroupFixture(t, 1)
	q.alterOffset(0)
	t.RequireNoErrorCode("DeleteTopics", t.DeleteTopic(q.topic))
	t.WaitUntil("the deletion", func() bool { return !t.TopicExists(q.topic) })
	t.ClearTopicIDCache()
	t.CreateTopic(q.topic, 1)
	scenario.RequireEqual(t, "all offsets", q.describeOffsets(), "")
	q.requireOffsets("0: start -1 lag -1", q.topic, 0)
}

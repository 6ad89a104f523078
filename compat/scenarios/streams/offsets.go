package streams

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var offsetsScenarios = []scenario.Scenario{
	{ID: "streams.offsets.commit", Level: scenario.Core, Rule: "A member commits offsets with its epoch and with version 9 or later of OffsetCommit.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testOffsetCommit},
	{ID: "streams.offsets.old-epoch", Level: scenario.Core, Rule: "A commit with an old epoch succeeds only for tasks that the member has owned since that epoch.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testCommitWithOldEpoch},
	{ID: "streams.offsets.tool", Level: scenario.Core, Rule: "A client that is not a member can commit offsets only while the streams group is empty.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testCommitByAdminClient},
	{ID: "streams.offsets.fetch", Level: scenario.Core, Rule: "OffsetFetch with a member id needs the current epoch of that member.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testOffsetFetch},
	{ID: "streams.offsets.transaction", Level: scenario.Core, Rule: "TxnOffsetCommit with an old epoch fails for a task that has moved; accepted offsets apply when the transaction commits.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testTransactionalCommit},
	{ID: "streams.offsets.delete", Level: scenario.Core, Rule: "OffsetDelete returns GROUP_SUBSCRIBED_TO_TOPIC for an input topic until the streams group is empty.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testOffsetDelete},
	{ID: "streams.migrate.from-classic", Level: scenario.Core, Rule: "A classic group becomes a streams group only when it is empty, and keeps its offsets.", Sources: []string{"KIP-1071"}, Since: "4.3", Run: testMigrationFromClassic},
	{ID: "streams.migrate.to-classic", Level: scenario.Core, Rule: "A streams group becomes a classic group only when it is empty, and keeps its offsets.", Sources: []string{"KIP-1071"}, Since: "4.3", Run: testMigrationToClassic},
	{ID: "streams.migrate.consumer-group", Level: scenario.Detail, Rule: "Streams groups and consumer groups never replace each other, even if they are empty.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testNoMigrationToOrFromConsumerGroup},
}

// commitOffset commits the offset 7 and returns the error code.
func (m *member) commitOffset(version int16, topic string, partition, epoch int32) int16 {
	req := m.t.NewOffsetCommitRequest(version, m.Group, topic, scenario.OffsetToCommit{Partition: partition, Offset: 7})
	req.MemberID, req.Generation = m.MemberID, epoch
	return scenario.RequireOneElement(m.t, "partitions", m.t.SendOffsetCommit(version, req))
}

func (a *applicationFixture) commitAsAdminClient(offset int64) int16 {
	return scenario.RequireOneElement(a.t, "partitions", a.t.CommitOffsets(9, a.group, a.input, scenario.OffsetToCommit{Offset: offset}))
}

func (a *applicationFixture) requireCommittedOffset(want int64) {
	scenario.RequireEqual(a.t, "committed offset", a.t.CommittedOffset(9, a.group, a.input, 0).Offset, want)
}

func testOffsetCommit(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	m := app.startMember("a")
	t.RequireErrorCode("version 8", m.commitOffset(8, app.input, 0, m.MemberEpoch), kerr.UnsupportedVersion)
	t.RequireErrorCode("future epoch", m.commitOffset(9, app.input, 0, m.MemberEpoch+1), kerr.StaleMemberEpoch)
	t.RequireErrorCode("stranger", app.newMember("b").commitOffset(9, app.input, 0, m.MemberEpoch), kerr.UnknownMemberID)
	app.requireCommittedOffset(-1)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 9, 10, func(v int16) { t.RequireNoErrorCode("commit", m.commitOffset(v, app.input, 0, m.MemberEpoch)) })
	app.requireCommittedOffset(7)
}

func testCommitWithOldEpoch(t *scenario.T) {
	app := newApplicationFixture(t, 2)
	a := app.startMember("a")
	old := a.MemberEpoch
	b := app.startMember("b", a)
	kept, moved := a.ActiveTasks[0].Partitions[0], b.ActiveTasks[0].Partitions[0]
	t.RequireNoErrorCode("kept task", a.commitOffset(9, app.input, kept, old))
	t.RequireErrorCode("lost task", a.commitOffset(9, app.input, moved, old), kerr.StaleMemberEpoch)
	t.RequireErrorCode("other topic", a.commitOffset(9, t.CreateUniqueTopic(1), 0, old), kerr.StaleMemberEpoch)
	b.leave()
	app.heartbeatUntilStable(a)
	t.RequireErrorCode("task that came back", a.commitOffset(9, app.input, moved, old), kerr.StaleMemberEpoch)
}

func testCommitByAdminClient(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	m := app.startMember("a")
	t.RequireErrorCode("running group", app.commitAsAdminClient(3), kerr.UnknownMemberID)
	m.leave()
	t.RequireNoErrorCode("empty group", app.commitAsAdminClient(3))
	app.requireCommittedOffset(3)
	app.requireGroupState("Empty")
}

func testOffsetFetch(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	epoch := app.startMember("a").MemberEpoch
	fetch := func(id string, epoch int32) int16 {
		req := t.NewOffsetFetchRequest(9, app.group, app.input, 0)
		req.Groups[0].MemberID, req.Groups[0].MemberEpoch = &id, epoch
		return scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.OffsetFetchResponse](t, 9, req).Groups).ErrorCode
	}
	t.RequireNoErrorCode("current epoch", fetch("a", epoch))
	t.RequireErrorCode("old epoch", fetch("a", epoch-1), kerr.StaleMemberEpoch)
	t.RequireErrorCode("stranger", fetch("b", epoch), kerr.UnknownMemberID)
}

func testTransactionalCommit(t *scenario.T) {
	app := newApplicationFixture(t, 2)
	a := app.startMember("a")
	old := a.MemberEpoch
	app.startMember("b", a)
	p := t.NewTxnV1Producer()
	scenario.RetryWhileCoordinatorBusy(t, 3, &kmsg.AddOffsetsToTxnRequest{TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: app.group},
		func(r *kmsg.AddOffsetsToTxnResponse) []int16 { return []int16{r.ErrorCode} })
	errorCodes := func(r *kmsg.TxnOffsetCommitResponse) []int16 {
		return []int16{scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", r.Topics).Partitions).ErrorCode}
	}
	commit := func(id string, epoch, partition int32) int16 {
		partitions := []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, Offset: 7, LeaderEpoch: -1}}
		return errorCodes(scenario.RetryWhileCoordinatorBusy(t, 3, &kmsg.TxnOffsetCommitRequest{
			TransactionalID: p.TxnID, ProducerID: p.ID, ProducerEpoch: p.Epoch, Group: app.group, MemberID: id, Generation: epoch,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: app.input, Partitions: partitions}},
		}, errorCodes))[0]
	}
	t.RequireErrorCode("lost task", commit("a", old, 1), kerr.IllegalGeneration)
	t.RequireErrorCode("stranger", commit("c", old, 0), kerr.UnknownMemberID)
	t.RequireNoErrorCode("no member", commit("", -1, 1))
	t.RequireNoErrorCode("kept task", commit("a", old, 0))
	app.requireCommittedOffset(-1)
	p.EndTransaction(true)
	t.WaitUntil("the committed offset", func() bool { return t.CommittedOffset(9, app.group, app.input, 0).Offset == 7 })
}

func testOffsetDelete(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	m := app.startMember("a")
	t.RequireNoErrorCode("commit", m.commitOffset(9, app.input, 0, m.MemberEpoch))
	_, code := t.DeleteCommittedOffset(app.group, app.input, 0)
	t.RequireErrorCode("running group", code, kerr.GroupSubscribedToTopic)
	m.leave()
	t.DeleteCommittedOffset(app.group, app.input, 0)
	app.requireCommittedOffset(-1)
}

func testMigrationFromClassic(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	classic, m := t.JoinSingleMemberGroup(app.group), app.newMember("a")
	t.RequireNoErrorCode("commit", classic.CommitOffset(8, app.input, 5))
	m.requireHeartbeatError(kerr.GroupIDNotFound, "is not a streams group.")
	t.RequireNoErrorCode("LeaveGroup", classic.Leave())
	app.heartbeatUntilStable(m)
	app.requireCommittedOffset(5)
}

func testMigrationToClassic(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	t.RequireNoErrorCode("commit", app.commitAsAdminClient(5))
	m := app.startMember("a")
	t.RequireErrorCode("JoinGroup", t.NewClassicGroupMember(app.group).TryJoin(9).ErrorCode, kerr.InconsistentGroupProtocol)
	m.leave()
	t.JoinSingleMemberGroup(app.group)
	t.RequireErrorCode("describe", describeGroup(t, app.group).ErrorCode, kerr.GroupIDNotFound)
	app.requireCommittedOffset(5)
}

func testNoMigrationToOrFromConsumerGroup(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	app.startMember("a").leave()
	t.NewConsumerGroupMember(app.group, "b", app.input).RequireHeartbeatError("consumer in a streams group", kerr.GroupIDNotFound, nil)
	app.group = t.NewGroupID()
	consumer := t.NewConsumerGroupMember(app.group, "c", app.input)
	consumer.Heartbeat()
	consumer.Leave(-1)
	app.newMember("d").requireHeartbeatError(kerr.GroupIDNotFound, "is not a streams group.")
}

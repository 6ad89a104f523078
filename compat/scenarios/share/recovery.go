package share

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var recoveryScenarios = []scenario.Scenario{
	{ID: "share.restart.states", Level: scenario.Core, Rule: "Acknowledgements and delivery counts survive a restart, but sessions do not.", Sources: []string{"KIP-932"}, Since: "4.2", Restarts: true, Run: testRecordStatesSurviveRestart},
	{ID: "share.restart.acquired", Level: scenario.Core, Rule: "Records that were acquired before a restart are delivered again, also between accepted records.", Sources: []string{"KIP-932"}, Since: "4.2", Restarts: true, Run: testAcquiredRecordsAfterRestart},
	{ID: "share.restart.no-reset", Level: scenario.Core, Rule: "After a restart, a group continues at its stored offset and does not apply the offset reset.", Sources: []string{"KIP-932"}, Since: "4.2", Restarts: true, Run: testNoOffsetResetAfterRestart},
	{ID: "share.leader.follower", Level: scenario.Core, Rule: "A follower responds to ShareFetch with NOT_LEADER_OR_FOLLOWER and the address of the leader.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testShareFetchFromFollower},
	{ID: "share.leader.move", Level: scenario.Core, Rule: "The states of records follow the leader of a partition to another broker and back.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testRecordStatesSurviveLeaderMove},
}

// restartBroker restarts the broker and connects the member again.
func (m *member) restartBroker() {
	m.t.RestartBroker()
	m.t.WaitForPartitions(m.topic, m.partitions)
	m.conn = m.t.Dial()
}

// setUpMixedRecordStates returns a share group member whose partition has records in several states:
// accepted, released, rejected and never delivered. No record is acquired. The constant mixedStates
// lists the records that the broker will deliver next.
func setUpMixedRecordStates(t *scenario.T) *member {
	m := newMemberWithAcquiredRecords(t, 5)
	m.acknowledge(newAcknowledgement(0, 4, accept, release, reject, release, accept))
	m.requireAcquiredRanges("1#2", withRecordLimit(1))
	m.acknowledge(newAcknowledgement(1, 1, release))
	m.produce(1)
	return m
}

const mixedStates = "1#3 3#2 5#1"

func testRecordStatesSurviveRestart(t *scenario.T) {
	m := setUpMixedRecordStates(t)
	m.restartBroker()
	t.RequireErrorCode("the old session", m.tryFetch().ErrorCode, kerr.ShareSessionNotFound)
	m.newMember().requireAcquiredRanges(mixedStates)
}

func testAcquiredRecordsAfterRestart(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 5)
	m.acknowledge(newAcknowledgement(1, 1, accept), newAcknowledgement(3, 3, accept))
	m.restartBroker()
	m.newMember().requireDeliveredOffsets(0, 2, 4)
	m.waitForLag(0)
}

func testNoOffsetResetAfterRestart(t *scenario.T) {
	m := newMemberWithAcquiredRecords(t, 2)
	m.acknowledge(newAcknowledgement(0, 1, accept))
	m.setGroupConfigs("share.auto.offset.reset=latest")
	m.produce(2)
	m.restartBroker()
	m.newMember().requireAcquiredRanges("2-3#1")
}

func findFollowerOrSkipTest(t *scenario.T) int32 {
	if len(t.DefaultReplicaIDs()) < 2 {
		t.Skipf("the cluster has only one broker")
	}
	return t.DefaultReplicaIDs()[1]
}

func testShareFetchFromFollower(t *scenario.T) {
	leader, follower := t.CurrentBrokerID(), findFollowerOrSkipTest(t)
	q := newGroupFixture(t, 1).joinNewMember().groupFixture
	t.SetCurrentBroker(follower)
	m := q.newMember()
	resp := m.tryFetch()
	p := scenario.RequireOneElement(t, "partitions", m.partitionsFromResponse(resp))
	t.RequireErrorCode("the partition", p.ErrorCode, kerr.NotLeaderForPartition)
	scenario.RequireEqual(t, "leader", p.CurrentLeader.LeaderID, leader)
	scenario.RequireEqual(t, "endpoint", scenario.RequireOneElement(t, "endpoints", resp.NodeEndpoints).NodeID, leader)
}

func testRecordStatesSurviveLeaderMove(t *scenario.T) {
	follower := findFollowerOrSkipTest(t)
	m := setUpMixedRecordStates(t)
	t.MovePartitionLeaders(m.topic, follower)
	t.RunOnBroker(follower, func() {
		other := m.newMember()
		other.requireAcquiredRanges(mixedStates)
		other.acknowledge(newAcknowledgement(1, 1, accept), newAcknowledgement(3, 3, accept), newAcknowledgement(5, 5, release))
	})
	t.WaitUntil("the old leader to know the new one", func() bool { return t.PartitionMetadata(m.topic)[0].Leader == follower })
	t.MovePartitionLeaders(m.topic, t.CurrentBrokerID())
	m.requireAcquiredRanges("5#2")
}

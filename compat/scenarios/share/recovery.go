package share

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var recoveryScenarios = []scenario.Scenario{
	{ID: "share.restart.states", Says: "Acknowledgements and delivery counts survive a restart, but sessions do not.", Since: "4.2", Refs: []string{"KIP-932"}, Restarts: true, Run: testStatesSurviveRestart},
	{ID: "share.restart.acquired", Says: "Records that were acquired before a restart are delivered again, also between accepted records.", Since: "4.2", Refs: []string{"KIP-932"}, Restarts: true, Run: testAcquiredRecordsAfterRestart},
	{ID: "share.restart.no-reset", Says: "After a restart, a group continues at its stored offset and does not apply the offset reset.", Since: "4.2", Refs: []string{"KIP-932"}, Restarts: true, Run: testNoOffsetResetAfterRestart},
	{ID: "share.leader.follower", Says: "A follower answers ShareFetch with NOT_LEADER_OR_FOLLOWER and the address of the leader.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testShareFetchFromFollower},
	{ID: "share.leader.move", Says: "The states of records follow the leader of a partition to another broker and back.", Since: "4.2", Refs: []string{"KIP-932"}, Run: testStatesFollowLeader},
}

// restartBroker restarts the broker and connects the member again.
func (m *member) restartBroker() {
	m.t.RestartBroker()
	m.t.WaitForPartitions(m.topic, m.partitions)
	m.conn = m.t.Dial()
}

// newMemberWithMixedStates returns a member whose partition has accepted, released, rejected and
// new records, but no acquired ones. mixedStates lists the records that will be delivered next.
func newMemberWithMixedStates(t *scenario.T) *member {
	m := newMemberWithRecords(t, 5)
	m.acknowledge(ack(0, 4, accept, release, reject, release, accept))
	m.acquire("1#2", withRecordLimit(1))
	m.acknowledge(ack(1, 1, release))
	m.produce(1)
	return m
}

const mixedStates = "1#3 3#2 5#1"

func testStatesSurviveRestart(t *scenario.T) {
	m := newMemberWithMixedStates(t)
	m.restartBroker()
	t.RequireErrorCode("the old session", m.tryFetch().ErrorCode, kerr.ShareSessionNotFound)
	m.newMember().acquire(mixedStates)
}

func testAcquiredRecordsAfterRestart(t *scenario.T) {
	m := newMemberWithRecords(t, 5)
	m.acknowledge(ack(1, 1, accept), ack(3, 3, accept))
	m.restartBroker()
	m.newMember().requireDeliveredOffsets(0, 2, 4)
	m.waitForLag(0)
}

func testNoOffsetResetAfterRestart(t *scenario.T) {
	m := newMemberWithRecords(t, 2)
	m.acknowledge(ack(0, 1, accept))
	m.configure("share.auto.offset.reset=latest")
	m.produce(2)
	m.restartBroker()
	m.newMember().acquire("2-3#1")
}

func findFollowerOrSkipTest(t *scenario.T) int32 {
	if len(t.DefaultReplicas()) < 2 {
		t.SkipNotApplicable("the cluster has only one broker")
	}
	return t.DefaultReplicas()[1]
}

func testShareFetchFromFollower(t *scenario.T) {
	leader, follower := t.NodeID(), findFollowerOrSkipTest(t)
	q := newQueue(t, 1).join().queue
	t.UseBroker(follower)
	m := q.newMember()
	resp := m.tryFetch()
	p := scenario.RequireSingle(t, "partitions", m.partitionsOf(resp))
	t.RequireErrorCode("the partition", p.ErrorCode, kerr.NotLeaderForPartition)
	scenario.RequireEqual(t, "leader", p.CurrentLeader.LeaderID, leader)
	scenario.RequireEqual(t, "endpoint", scenario.RequireSingle(t, "endpoints", resp.NodeEndpoints).NodeID, leader)
}

func testStatesFollowLeader(t *scenario.T) {
	follower := findFollowerOrSkipTest(t)
	m := newMemberWithMixedStates(t)
	t.MoveLeaders(m.topic, follower)
	t.RunOnBroker(follower, func() {
		other := m.newMember()
		other.acquire(mixedStates)
		other.acknowledge(ack(1, 1, accept), ack(3, 3, accept), ack(5, 5, release))
	})
	t.WaitUntil("the old leader to know the new one", func() bool { return t.PartitionMetadata(m.topic)[0].Leader == follower })
	t.MoveLeaders(m.topic, t.NodeID())
	m.acquire("5#2")
}

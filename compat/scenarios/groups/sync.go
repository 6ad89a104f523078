package groups

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// syncScenarios test SyncGroup.
var syncScenarios = []scenario.Scenario{
	{ID: "groups.sync.follower-waits", Level: scenario.Core, Rule: "A follower that sends SyncGroup first waits for the leader and gets exactly the bytes that the leader assigned.", Sources: []string{"GroupMetadataManager.java"}, Run: testSyncFollowerWaitsForLeader},
	{ID: "groups.sync.no-assignment", Level: scenario.Core, Rule: "A member that the leader leaves out of SyncGroup gets an empty assignment.", Sources: []string{"GroupMetadataManager.java"}, Run: testSyncGroupWithoutAssignment},
	{ID: "groups.sync.again", Level: scenario.Detail, Rule: "A member of a stable group that sends SyncGroup again gets the same assignment.", Sources: []string{"GroupMetadataManager.java"}, Run: testRepeatedSyncKeepsAssignment},
	{ID: "groups.sync.errors", Level: scenario.Core, Rule: "SyncGroup rejects unknown groups, members and generations.", Sources: []string{"GroupMetadataManager.java"}, Run: testSyncGroupErrors},
	{ID: "groups.sync.rebalancing", Level: scenario.Core, Rule: "SyncGroup returns REBALANCE_IN_PROGRESS while members join.", Sources: []string{"GroupMetadataManager.java"}, Run: testSyncDuringRebalance},
	{ID: "groups.sync.protocol", Level: scenario.Detail, Rule: "From version 5 SyncGroup returns INCONSISTENT_GROUP_PROTOCOL for another protocol than the group's.", Sources: []string{"KIP-559"}, Run: testSyncInconsistentProtocol},
	{ID: "groups.sync.all-fields", Level: scenario.Detail, Rule: "In every version SyncGroup returns the assignment, from version 5 with the protocol.", Sources: []string{"KIP-559"}, Limit: groupPerVersion, Run: testSyncGroupResponse},
}

func testSyncFollowerWaitsForLeader(t *scenario.T) {
	leader, follower := t.JoinTwoMembersWithoutSync(t.NewGroupID())
	p := t.SendRequest(follower.Conn, t.NewestAPIVersion(kmsg.SyncGroup, 4), follower.NewSyncGroupRequest(nil))
	t.Sleep(50 * time.Millisecond)
	assignment := "\x00\xffbytes of the leader's"
	mine := leader.Sync(map[string]string{leader.ID: "mine", follower.ID: assignment})
	t.RequireNoErrorCode("leader's sync", mine.ErrorCode)
	scenario.RequireEqual(t, "the leader's assignment", string(mine.MemberAssignment), "mine")
	resp := scenario.ReceiveResponse[*kmsg.SyncGroupResponse](t, follower.Conn, p)
	t.RequireNoErrorCode("follower's sync", resp.ErrorCode)
	scenario.RequireEqual(t, "assignment", string(resp.MemberAssignment), assignment)
}

func testSyncGroupWithoutAssignment(t *scenario.T) {
	leader, follower := t.JoinTwoMembersWithoutSync(t.NewGroupID())
	t.RequireNoErrorCode("leader's sync", leader.Sync(map[string]string{leader.ID: "mine"}).ErrorCode)
	resp := follower.Sync(nil)
	t.RequireNoErrorCode("follower's sync", resp.ErrorCode)
	scenario.RequireEqual(t, "assignment is not null", resp.MemberAssignment != nil, true)
	scenario.RequireEqual(t, "assignment", len(resp.MemberAssignment), 0)
}

func testRepeatedSyncKeepsAssignment(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.SyncGroup, 0, 5, func(v int16) {
		resp := scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, m.NewSyncGroupRequest(map[string]string{m.ID: "something else"}))
		t.RequireNoErrorCode("sync", resp.ErrorCode)
		scenario.RequireEqual(t, "assignment", string(resp.MemberAssignment), "assigned to "+m.ID)
		if v >= 5 {
			t.RequireStringEqual("protocol type", resp.ProtocolType, "compat")
			t.RequireStringEqual("protocol", resp.Protocol, "range")
		}
	})
}

func testSyncGroupErrors(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.SyncGroup, 0, 5, func(v int16) {
		ask := func(other scenario.ClassicGroupMember) int16 {
			return scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, other.NewSyncGroupRequest(nil)).ErrorCode
		}
		other := *m
		other.Group = m.Group + "-missing"
		t.RequireErrorCode("unknown group", ask(other), kerr.UnknownMemberID)
		other = *m
		other.ID = "nobody"
		t.RequireErrorCode("unknown member", ask(other), kerr.UnknownMemberID)
		other = *m
		other.Generation++
		t.RequireErrorCode("wrong generation", ask(other), kerr.IllegalGeneration)
	})
}

func testSyncDuringRebalance(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	p := leader.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return follower.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	t.ForEachAPIVersion(kmsg.SyncGroup, 0, 5, func(v int16) {
		resp := scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, follower.Conn, v, follower.NewSyncGroupRequest(nil))
		t.RequireErrorCode("sync", resp.ErrorCode, kerr.RebalanceInProgress)
	})
	q := follower.SendJoin()
	leader.AwaitJoinResponse(p)
	follower.AwaitJoinResponse(q)
}

func testSyncInconsistentProtocol(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.SyncGroup, 5, 5, func(v int16) {
		req := m.NewSyncGroupRequest(nil)
		req.Protocol = new("sticky")
		t.RequireErrorCode("other protocol", scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, req).ErrorCode, kerr.InconsistentGroupProtocol)
		req = m.NewSyncGroupRequest(nil)
		req.ProtocolType = new("connect")
		t.RequireErrorCode("other type", scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, req).ErrorCode, kerr.InconsistentGroupProtocol)
		req = m.NewSyncGroupRequest(nil)
		req.ProtocolType, req.Protocol = nil, nil
		t.RequireErrorCode("none", scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, req).ErrorCode, kerr.InconsistentGroupProtocol)
	})
}

func testSyncGroupResponse(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.SyncGroup, 0, 5, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID()).LeaveOnCleanup()
		m.Join()
		sync := func(what string, change func(req *kmsg.SyncGroupRequest), want func(r *kmsg.SyncGroupResponse)) {
			req := m.NewSyncGroupRequest(map[string]string{m.ID: "assigned"})
			if change != nil {
				change(req)
			}
			scenario.RequireEqualFields(t, what, scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, req), scenario.BuildPtrWithDefaults(want))
		}
		refused := func(e *kerr.Error) func(r *kmsg.SyncGroupResponse) {
			return func(r *kmsg.SyncGroupResponse) { r.ErrorCode, r.MemberAssignment = e.Code, []byte{} }
		}
		sync("a member id that was never assigned", func(req *kmsg.SyncGroupRequest) { req.MemberID = "nobody" }, refused(kerr.UnknownMemberID))
		sync("a future generation", func(req *kmsg.SyncGroupRequest) { req.Generation++ }, refused(kerr.IllegalGeneration))
		sync("the previous generation", func(req *kmsg.SyncGroupRequest) { req.Generation-- }, refused(kerr.IllegalGeneration))
		if v >= 5 {
			sync("another protocol", func(req *kmsg.SyncGroupRequest) { req.Protocol = new("other") }, refused(kerr.InconsistentGroupProtocol))
		}
		sync("the leader", nil, func(r *kmsg.SyncGroupResponse) {
			r.ProtocolType, r.Protocol, r.MemberAssignment = &m.Kind, new("range"), []byte("assigned")
		})
	})
}

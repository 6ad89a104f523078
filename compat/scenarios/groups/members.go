package groups

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// membersScenarios test Heartbeat and LeaveGroup in classic groups.
var membersScenarios = []scenario.Scenario{
	{ID: "groups.heartbeat.errors", Level: scenario.Core, Rule: "Heartbeat rejects unknown groups, members and generations.", Sources: []string{"GroupMetadataManager.java"}, Run: testHeartbeatErrors},
	{ID: "groups.heartbeat.states", Level: scenario.Core, Rule: "Heartbeat succeeds while a group is stable or waits for SyncGroup, and returns REBALANCE_IN_PROGRESS while members join.", Sources: []string{"GroupMetadataManager.java"}, Run: testHeartbeatInEachGroupState},
	{ID: "groups.leave.versions", Level: scenario.Core, Rule: "LeaveGroup removes one member before version 3 and several from version 3, each with a code.", Sources: []string{"KIP-345"}, Limit: groupPerVersion, Run: testLeaveGroupInAllAPIVersions},
	{ID: "groups.leave.by-instance", Level: scenario.Core, Rule: "LeaveGroup can remove a static member by its instance id alone.", Sources: []string{"KIP-345"}, Run: testLeaveByInstanceID},
	{ID: "groups.leave.rebalances", Level: scenario.Core, Rule: "A member that leaves starts a rebalance; without members the group is Empty.", Sources: []string{"GroupMetadataManager.java"}, Run: testLeaveTriggersRebalance},
	{ID: "groups.heartbeat.all-fields", Level: scenario.Detail, Rule: "In every version Heartbeat returns only an error code, which reports an unknown member or a wrong generation.", Sources: []string{"GroupMetadataManager.java"}, Run: testHeartbeatResponse},
	{ID: "groups.leave.all-fields", Level: scenario.Detail, Rule: "LeaveGroup returns one code up to version 2, and one for each member from version 3.", Sources: []string{"KIP-345"}, Limit: groupPerVersion, Run: testLeaveGroupResponse},
}

func testHeartbeatErrors(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.Heartbeat, 0, 4, func(v int16) {
		t.RequireNoErrorCode("heartbeat", m.Heartbeat(v))
		other := *m
		other.Group = m.Group + "-missing"
		t.RequireErrorCode("unknown group", other.Heartbeat(v), kerr.UnknownMemberID)
		other = *m
		other.ID = "nobody"
		t.RequireErrorCode("unknown member", other.Heartbeat(v), kerr.UnknownMemberID)
		other = *m
		other.Generation--
		t.RequireErrorCode("wrong generation", other.Heartbeat(v), kerr.IllegalGeneration)
		if v >= 3 {
			other = *m
			other.Instance = new("no-such-instance")
			t.CheckDetails(func() { t.RequireErrorCode("unknown instance", other.Heartbeat(v), kerr.UnknownMemberID) })
		}
	})
}

func testHeartbeatInEachGroupState(t *scenario.T) {
	leader, follower := t.JoinTwoMembersWithoutSync(t.NewGroupID())
	t.RequireNoErrorCode("completing", follower.HeartbeatAtNewestVersion())
	t.RequireNoErrorCode("leader's sync", leader.Sync(nil).ErrorCode)
	t.RequireNoErrorCode("stable", follower.HeartbeatAtNewestVersion())
	p := leader.SendJoin()
	t.WaitUntil("preparing", func() bool { return follower.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	q := follower.SendJoin()
	leader.AwaitJoinResponse(p)
	follower.AwaitJoinResponse(q)
}

func testLeaveGroupInAllAPIVersions(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.LeaveGroup, 0, 2, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.Join()
		req := &kmsg.LeaveGroupRequest{Group: m.Group, MemberID: m.ID}
		t.RequireNoErrorCode("leave", scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, v, req).ErrorCode)
		t.RequireErrorCode("leave again", scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, v, req).ErrorCode, kerr.UnknownMemberID)
		req.Group = ""
		t.CheckDetails(func() {
			t.RequireErrorCode("no group", scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, v, req).ErrorCode, kerr.InvalidGroupID)
		})
	})
	t.ForEachAPIVersion(kmsg.LeaveGroup, 3, 5, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.Join()
		req := &kmsg.LeaveGroupRequest{Group: m.Group}
		for _, id := range []string{"nobody", m.ID} {
			req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: id, Reason: new("tired")})
		}
		resp := scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, v, req)
		t.RequireNoErrorCode("leave", resp.ErrorCode)
		scenario.RequireEqual(t, "members", len(resp.Members), 2)
		scenario.RequireEqual(t, "first member", resp.Members[0].MemberID, "nobody")
		t.RequireErrorCode("nobody", resp.Members[0].ErrorCode, kerr.UnknownMemberID)
		t.RequireNoErrorCode("the member", resp.Members[1].ErrorCode)
		scenario.RequireEqual(t, "state", t.GroupState(m.Group), "Empty")
	})
}

func testLeaveByInstanceID(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	t.ForEachAPIVersion(kmsg.LeaveGroup, 3, 5, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.Instance = new("instance-f")
		m.Join()
		req := &kmsg.LeaveGroupRequest{Group: m.Group}
		for _, instance := range []string{"no-such-instance", "instance-f"} {
			req.Members = append(req.Members, kmsg.LeaveGroupRequestMember{InstanceID: &instance})
		}
		fenced := kmsg.LeaveGroupRequestMember{MemberID: "nobody", InstanceID: m.Instance}
		req.Members = append([]kmsg.LeaveGroupRequestMember{fenced}, req.Members...)
		resp := scenario.RoundTrip[*kmsg.LeaveGroupResponse](t, v, req)
		t.RequireNoErrorCode("leave", resp.ErrorCode)
		scenario.RequireEqual(t, "members", len(resp.Members), 3)
		t.RequireErrorCode("another's instance", resp.Members[0].ErrorCode, kerr.FencedInstanceID)
		t.RequireErrorCode("no such instance", resp.Members[1].ErrorCode, kerr.UnknownMemberID)
		t.RequireNoErrorCode("the instance", resp.Members[2].ErrorCode)
		scenario.RequireEqual(t, "state", t.GroupState(m.Group), "Empty")
	})
}

func testLeaveTriggersRebalance(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	t.RequireNoErrorCode("the follower leaves", follower.Leave())
	t.RequireErrorCode("the leader sees the rebalance", leader.HeartbeatAtNewestVersion(), kerr.RebalanceInProgress)
	resp := leader.Join()
	scenario.RequireEqual(t, "members", len(resp.Members), 1)
	t.RequireNoErrorCode("the leader leaves", leader.Leave())
	scenario.RequireEqual(t, "state", t.GroupState(leader.Group), "Empty")
}

func testHeartbeatResponse(t *scenario.T) {
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	t.ForEachAPIVersion(kmsg.Heartbeat, 0, 4, func(v int16) {
		for _, c := range []struct {
			what       string
			id         string
			generation int32
			want       *kerr.Error
		}{
			{"the member", m.ID, m.Generation, nil},
			{"a member id that was never assigned", "nobody", m.Generation, kerr.UnknownMemberID},
			{"the previous generation", m.ID, m.Generation - 1, kerr.IllegalGeneration},
			{"a future generation", m.ID, m.Generation + 1, kerr.IllegalGeneration},
		} {
			req := &kmsg.HeartbeatRequest{Group: m.Group, Generation: c.generation, MemberID: c.id}
			want := kmsg.NewPtrHeartbeatResponse()
			if c.want != nil {
				want.ErrorCode = c.want.Code
			}
			scenario.RequireEqualFields(t, c.what, scenario.RoundTripOnConn[*kmsg.HeartbeatResponse](t, m.Conn, v, req), want)
		}
	})
}

func testLeaveGroupResponse(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.LeaveGroup, 0, 5, func(v int16) {
		m := t.JoinSingleMemberGroup(t.NewGroupID())
		leave := func(what string, want *kmsg.LeaveGroupResponse, ids ...string) {
			req := &kmsg.LeaveGroupRequest{Group: m.Group, MemberID: ids[0]}
			for _, id := range ids {
				lm := kmsg.LeaveGroupRequestMember{MemberID: id}
				if v >= 5 {
					lm.Reason = new("enough")
				}
				req.Members = append(req.Members, lm)
			}
			scenario.RequireEqualFields(t, what, scenario.RoundTripOnConn[*kmsg.LeaveGroupResponse](t, m.Conn, v, req), want)
		}
		left := func(id string, code int16) kmsg.LeaveGroupResponseMember {
			return scenario.BuildWithDefaults(func(lm *kmsg.LeaveGroupResponseMember) { lm.MemberID, lm.ErrorCode = id, code })
		}
		unknown := kerr.UnknownMemberID.Code
		if v < 3 {
			leave("a member id that was never assigned", &kmsg.LeaveGroupResponse{ErrorCode: unknown}, "nobody")
			leave("the member", &kmsg.LeaveGroupResponse{}, m.ID)
			leave("the member again", &kmsg.LeaveGroupResponse{ErrorCode: unknown}, m.ID)
			return
		}
		leave("the member and an unknown one", &kmsg.LeaveGroupResponse{Members: []kmsg.LeaveGroupResponseMember{left("nobody", unknown), left(m.ID, 0)}}, "nobody", m.ID)
		leave("the member again", &kmsg.LeaveGroupResponse{Members: []kmsg.LeaveGroupResponseMember{left(m.ID, unknown)}}, m.ID)
	})
}

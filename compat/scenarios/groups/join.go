package groups

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// joinScenarios test JoinGroup in classic groups.
var joinScenarios = []scenario.Scenario{
	{ID: "groups.join.member-id-required", Level: scenario.Core, Rule: "Up to version 3 a member joins with one request; from version 4 the first request only returns a member id.", Sources: []string{"KIP-394"}, Limit: groupPerVersion, Run: testJoinMemberIDRequired},
	{ID: "groups.join.empty-group", Level: scenario.Detail, Rule: "JoinGroup returns INVALID_GROUP_ID for an empty group id.", Sources: []string{"GroupCoordinatorService.java"}, Run: testJoinWithEmptyGroupID},
	{ID: "groups.join.session-timeout", Level: scenario.Detail, Rule: "JoinGroup returns INVALID_SESSION_TIMEOUT for a session timeout outside of the broker's bounds.", Sources: []string{"GroupCoordinatorService.java"}, Run: testJoinInvalidSessionTimeout},
	{ID: "groups.join.unknown-member", Level: scenario.Core, Rule: "JoinGroup returns UNKNOWN_MEMBER_ID for a member id that the group did not assign.", Sources: []string{"GroupMetadataManager.java"}, Run: testJoinWithUnknownMemberID},
	{ID: "groups.join.protocols", Level: scenario.Core, Rule: "JoinGroup returns INCONSISTENT_GROUP_PROTOCOL for another protocol type, or if no protocol is common to all members.", Sources: []string{"GroupMetadataManager.java"}, Run: testJoinInconsistentProtocols},
	{ID: "groups.join.no-protocols", Level: scenario.Detail, Rule: "JoinGroup returns INCONSISTENT_GROUP_PROTOCOL if the request has no protocol type or no protocol.", Sources: []string{"GroupMetadataManager.java"}, Run: testJoinWithoutProtocols},
	{ID: "groups.join.elects-protocol", Level: scenario.Core, Rule: "A group uses the protocol that most members prefer, of those that all members support.", Sources: []string{"GroupMetadataManager.java"}, Run: testJoinSelectsCommonProtocol},
	{ID: "groups.join.leader", Level: scenario.Core, Rule: "The first member becomes the leader, and only the leader gets the list of members, with their metadata for the chosen protocol.", Sources: []string{"GroupMetadataManager.java"}, Run: testFirstMemberBecomesLeader},
	{ID: "groups.join.follower-again", Level: scenario.Detail, Rule: "A follower that joins a stable group again without changes gets the same generation.", Sources: []string{"GroupMetadataManager.java"}, Run: testFollowerRejoinKeepsGeneration},
	{ID: "groups.join.leader-again", Level: scenario.Core, Rule: "A leader that joins again starts a rebalance.", Sources: []string{"GroupMetadataManager.java"}, Run: testLeaderRejoinTriggersRebalance},
	{ID: "groups.join.changed-metadata", Level: scenario.Core, Rule: "A follower that joins again with other metadata starts a rebalance.", Sources: []string{"GroupMetadataManager.java"}, Run: testRejoinWithChangedMetadata},
	{ID: "groups.join.protocol-in-response", Level: scenario.Core, Rule: "From version 7 JoinGroup returns the protocol type and name.", Sources: []string{"KIP-559"}, Run: testJoinResponseProtocolFields},
	{ID: "groups.join.static", Level: scenario.Core, Rule: "A static member that joins again gets a new member id, and requests with the old one return FENCED_INSTANCE_ID.", Sources: []string{"KIP-345", "KAFKA-8500"}, Run: testStaticRejoinFencesOldMember},
	{ID: "groups.join.static-no-rebalance", Level: scenario.Core, Rule: "A static member that comes back to a stable group does not start a rebalance.", Sources: []string{"KIP-345"}, Run: testStaticMemberRejoinsWithoutRebalance},
	{ID: "groups.join.static-leader", Level: scenario.Core, Rule: "From version 9 a static leader that comes back is told to skip the assignment; before, the response names another leader.", Sources: []string{"KIP-814"}, Since: "3.2", Run: testStaticLeaderRejoin},
	{ID: "groups.join.static-unknown-instance", Level: scenario.Core, Rule: "JoinGroup rejects an instance id with a member id that does not belong to it.", Sources: []string{"KIP-345"}, Run: testJoinInstanceIDMismatch},
	{ID: "groups.join.generations", Level: scenario.Detail, Rule: "Each rebalance raises the generation by one.", Sources: []string{"GroupMetadataManager.java"}, Run: testRebalanceBumpsGeneration},
	{ID: "groups.join.vanished-members", Level: scenario.Core, Rule: "A rebalance removes members whose connections are gone, and the group becomes Empty.", Sources: []string{"GroupMetadataManager.java"}, Limit: groupWait, Slow: true, Run: testJoinAfterMemberDisconnects},
	{ID: "groups.join.session-expires", Level: scenario.Core, Rule: "A group removes a member that sends no heartbeat within its session timeout.", Sources: []string{"GroupMetadataManager.java"}, Limit: groupWait, Slow: true, Run: testSessionExpiryRemovesMember},
	{ID: "groups.join.all-fields", Level: scenario.Detail, Rule: "In every version JoinGroup returns the list of all members to the leader only.", Sources: []string{"GroupMetadataManager.java"}, Limit: groupPerVersion, Run: testJoinGroupResponse},
	{ID: "groups.join.pending-becomes-static", Level: scenario.Detail, Rule: "A member that has received its id as a dynamic member, and then joins with an instance id, gets UNKNOWN_SERVER_ERROR.", Sources: []string{"GroupMetadataManager.java"}, Since: "4.0", Run: testPendingMemberJoinsAsStatic},
}

func testJoinMemberIDRequired(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		resp := m.TryJoin(v)
		if v >= 4 {
			t.RequireErrorCode("without an id", resp.ErrorCode, kerr.MemberIDRequired)
			scenario.CheckDetail(t, "generation", resp.Generation, -1)
			t.CheckDetails(func() {
				if !strings.HasPrefix(resp.MemberID, "moldau-compat-") {
					t.Fatalf("member id %q, want the client id and a unique part", resp.MemberID)
				}
			})
			m.ID = resp.MemberID
			resp = m.TryJoin(v)
			scenario.RequireEqual(t, "member id", resp.MemberID, m.ID)
		}
		m.LeaveOnCleanup()
		t.RequireNoErrorCode("join", resp.ErrorCode)
		scenario.CheckDetail(t, "generation", resp.Generation, 1)
		scenario.RequireEqual(t, "leader", resp.LeaderID, resp.MemberID)
		m.ID = resp.MemberID
	})
}

func testJoinWithEmptyGroupID(t *scenario.T) {
	t.NewGroupID()
	m := t.NewClassicGroupMember("")
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) { t.RequireErrorCode("JoinGroup", m.TryJoin(v).ErrorCode, kerr.InvalidGroupID) })
	t.ForEachAPIVersion(kmsg.Heartbeat, 0, 4, func(v int16) { t.RequireErrorCode("Heartbeat", m.Heartbeat(v), kerr.InvalidGroupID) })
	t.ForEachAPIVersion(kmsg.SyncGroup, 0, 5, func(v int16) {
		t.RequireErrorCode("SyncGroup", scenario.RoundTripOnConn[*kmsg.SyncGroupResponse](t, m.Conn, v, m.NewSyncGroupRequest(nil)).ErrorCode, kerr.InvalidGroupID)
	})
}

func testJoinInvalidSessionTimeout(t *scenario.T) {
	group := t.NewGroupID()
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		for _, ms := range []int32{-1, 0, 5999, 1800001} {
			m := t.NewClassicGroupMember(group)
			m.Session = ms
			t.RequireErrorCode("join", m.TryJoin(v).ErrorCode, kerr.InvalidSessionTimeout)
		}
	})
}

func testJoinWithUnknownMemberID(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.ID = "nobody"
		t.RequireErrorCode("join with a member id of an unknown group", m.TryJoin(v).ErrorCode, kerr.UnknownMemberID)
	})
	m := t.JoinSingleMemberGroup(t.NewGroupID())
	other := t.NewClassicGroupMember(m.Group)
	other.ID = "nobody"
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.RequireErrorCode("join of a stable group", other.TryJoin(v).ErrorCode, kerr.UnknownMemberID)
	})
}

func testJoinInconsistentProtocols(t *scenario.T) {
	group := t.NewGroupID()
	t.JoinSingleMemberGroup(group, "range", "roundrobin")
	other := t.NewClassicGroupMember(group, "sticky")
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.RequireErrorCode("no common protocol", other.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol)
	})
	other = t.NewClassicGroupMember(group, "range")
	other.Kind = "connect"
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.RequireErrorCode("another type", other.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol)
	})
}

func testJoinWithoutProtocols(t *scenario.T) {
	m := t.NewClassicGroupMember(t.NewGroupID())
	m.Protocols = nil
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		t.RequireErrorCode("no protocol", m.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol)
	})
	m = t.NewClassicGroupMember(t.NewGroupID())
	m.Kind = ""
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) { t.RequireErrorCode("no type", m.TryJoin(v).ErrorCode, kerr.InconsistentGroupProtocol) })
}

func testJoinSelectsCommonProtocol(t *scenario.T) {
	group := t.NewGroupID()
	first := t.NewClassicGroupMember(group, "range", "roundrobin").JoinAndSync()
	waiting := []*scenario.ClassicGroupMember{t.NewClassicGroupMember(group, "roundrobin").LeaveOnCleanup(), t.NewClassicGroupMember(group, "range", "roundrobin").LeaveOnCleanup()}
	var pending []scenario.PendingRequest
	for _, m := range waiting {
		pending = append(pending, m.SendJoin())
	}
	// The rebalance completes as soon as all known members have joined, so wait for both new
	// members before the first member rejoins.
	t.WaitUntil("three members", func() bool {
		return len(t.DescribeGroup(t.NewestAPIVersion(kmsg.DescribeGroups, 5), group).Members) == 3
	})
	t.RequireStringEqual("protocol for the leader", first.Join().Protocol, "roundrobin")
	for i, m := range waiting {
		t.RequireStringEqual("protocol", m.AwaitJoinResponse(pending[i]).Protocol, "roundrobin")
	}
}

func testFirstMemberBecomesLeader(t *scenario.T) {
	group := t.NewGroupID()
	leader, follower := t.NewClassicGroupMember(group, "a", "b").JoinAndSync(), t.NewClassicGroupMember(group, "b").LeaveOnCleanup()
	p := follower.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return leader.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	got := leader.Join()
	other := follower.AwaitJoinResponse(p)
	scenario.RequireEqual(t, "leader", other.LeaderID, leader.ID)
	scenario.RequireEqual(t, "members in the follower's response", len(other.Members), 0)
	var ids []string
	for _, m := range got.Members {
		ids = append(ids, m.MemberID)
		scenario.RequireEqual(t, "metadata", string(m.ProtocolMetadata), "metadata of b")
	}
	want := []string{leader.ID, follower.ID}
	slices.Sort(ids)
	slices.Sort(want)
	scenario.RequireEqualLists(t, "members", ids, want)
	scenario.RequireEqual(t, "generations", other.Generation, got.Generation)
}

func testFollowerRejoinKeepsGeneration(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	generation := follower.Generation
	scenario.RequireEqual(t, "generation", follower.Join().Generation, generation)
	t.RequireNoErrorCode("the leader does not notice", leader.HeartbeatAtNewestVersion())
}

func testLeaderRejoinTriggersRebalance(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	generation := leader.Generation
	p := leader.SendJoin()
	t.WaitUntil("the follower to see the rebalance", func() bool { return follower.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	q := follower.SendJoin()
	scenario.RequireEqual(t, "generation", leader.AwaitJoinResponse(p).Generation, generation+1)
	scenario.RequireEqual(t, "generation", follower.AwaitJoinResponse(q).Generation, generation+1)
}

func testRejoinWithChangedMetadata(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	follower.Metadata = func(string) []byte { return []byte("other") }
	p := follower.SendJoin()
	t.WaitUntil("the leader to see the rebalance", func() bool { return leader.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	leader.Join()
	follower.AwaitJoinResponse(p)
}

func testJoinResponseProtocolFields(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.JoinGroup, 7, 9, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		resp := m.TryJoin(v)
		t.CheckDetails(func() {
			if resp.ProtocolType != nil || resp.Protocol != nil {
				t.Fatalf("an error has a protocol: %s", scenario.FormatValue(resp))
			}
		})
		m.ID = resp.MemberID
		resp = m.LeaveOnCleanup().TryJoin(v)
		t.RequireStringEqual("protocol type", resp.ProtocolType, "compat")
		t.RequireStringEqual("protocol", resp.Protocol, "range")
	})
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 6, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID())
		m.Session = 1
		t.CheckDetails(func() { t.RequireStringEqual("protocol", m.TryJoin(v).Protocol, "") })
	})
}

func testStaticRejoinFencesOldMember(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	group := t.NewGroupID()
	old := t.NewClassicGroupMember(group)
	old.Instance = new("instance-a")
	old.Join()
	t.CheckDetails(func() {
		if !strings.HasPrefix(old.ID, "instance-a-") {
			t.Fatalf("member id %q, want the instance id and a unique part", old.ID)
		}
	})
	t.RequireNoErrorCode("sync", old.Sync(map[string]string{old.ID: "x"}).ErrorCode)
	again := t.NewClassicGroupMember(group)
	again.Instance = old.Instance
	again.LeaveOnCleanup().Join()
	if again.ID == old.ID {
		t.Fatalf("the new member has the id of the old one")
	}
	t.ForEachAPIVersion(kmsg.Heartbeat, 3, 4, func(v int16) { t.RequireErrorCode("the old one's heartbeat", old.Heartbeat(v), kerr.FencedInstanceID) })
	t.RequireErrorCode("the old one's sync", old.Sync(nil).ErrorCode, kerr.FencedInstanceID)
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.OffsetCommit, 7, 10, func(v int16) {
		t.RequireErrorCode("the old one's commit", old.CommitOffset(v, topic, 1), kerr.FencedInstanceID)
	})
	old.AcquireMemberID()
	t.RequireErrorCode("the old one's join", old.TryJoin(old.NewestJoinGroupVersion()).ErrorCode, kerr.FencedInstanceID)
}

func testStaticMemberRejoinsWithoutRebalance(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	group := t.NewGroupID()
	leader := t.NewClassicGroupMember(group).JoinAndSync()
	follower := t.NewClassicGroupMember(group).LeaveOnCleanup()
	follower.Instance = new("instance-b")
	p := follower.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return leader.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	leader.Join()
	follower.AwaitJoinResponse(p)
	t.RequireNoErrorCode("leader's sync", leader.Sync(map[string]string{leader.ID: "1", follower.ID: "2"}).ErrorCode)
	t.RequireNoErrorCode("follower's sync", follower.Sync(nil).ErrorCode)

	generation := follower.Generation
	follower.ID = ""
	scenario.RequireEqual(t, "generation", follower.Join().Generation, generation)
	t.RequireNoErrorCode("the leader does not notice", leader.HeartbeatAtNewestVersion())
	resp := follower.Sync(nil)
	t.RequireNoErrorCode("sync", resp.ErrorCode)
	scenario.RequireEqual(t, "assignment", string(resp.MemberAssignment), "2")
}

func testStaticLeaderRejoin(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	group := t.NewGroupID()
	m := t.NewClassicGroupMember(group).LeaveOnCleanup()
	m.Instance = new("instance-c")
	m.Join()
	t.RequireNoErrorCode("sync", m.Sync(map[string]string{m.ID: "1"}).ErrorCode)
	old := m.ID
	t.ForEachAPIVersion(kmsg.JoinGroup, 5, 9, func(v int16) {
		m.ID = ""
		resp := m.TryJoin(v)
		t.RequireNoErrorCode("join", resp.ErrorCode)
		if v >= 9 {
			scenario.RequireEqual(t, "skip assignment", resp.SkipAssignment, true)
			scenario.RequireEqual(t, "leader", resp.LeaderID, resp.MemberID)
			scenario.RequireEqual(t, "members", len(resp.Members), 1)
		} else {
			scenario.RequireEqual(t, "leader", resp.LeaderID, old)
			scenario.RequireEqual(t, "members", len(resp.Members), 0)
		}
		old, m.ID = resp.MemberID, resp.MemberID
	})
}

func testJoinInstanceIDMismatch(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	group := t.NewGroupID()
	m := t.NewClassicGroupMember(group).LeaveOnCleanup()
	m.Instance = new("instance-d")
	m.Join()
	t.RequireNoErrorCode("sync", m.Sync(map[string]string{m.ID: "1"}).ErrorCode)
	other := t.NewClassicGroupMember(group)
	other.Instance, other.ID = m.Instance, "nobody"
	t.ForEachAPIVersion(kmsg.JoinGroup, 5, 9, func(v int16) { t.RequireErrorCode("join", other.TryJoin(v).ErrorCode, kerr.FencedInstanceID) })
	other.Instance = new("instance-e")
	t.ForEachAPIVersion(kmsg.JoinGroup, 5, 9, func(v int16) { t.RequireErrorCode("join", other.TryJoin(v).ErrorCode, kerr.UnknownMemberID) })
}

func testRebalanceBumpsGeneration(t *scenario.T) {
	m := t.NewClassicGroupMember(t.NewGroupID()).LeaveOnCleanup()
	for want := int32(1); want <= 3; want++ {
		scenario.RequireEqual(t, "generation", m.Join().Generation, want)
		t.RequireNoErrorCode("sync", m.Sync(nil).ErrorCode)
	}
}

// groupWait is the time limit for scenarios that wait for a session timeout, which is at least
// 6 s.
const groupWait = 30 * time.Second

// groupPerVersion is the time limit for scenarios that create one group for each version of an
// API. With Kafka's default group.initial.rebalance.delay.ms, each group takes 3 s to form.
const groupPerVersion = time.Minute

func testJoinAfterMemberDisconnects(t *scenario.T) {
	leader, follower := t.JoinAndSyncTwoMembers(t.NewGroupID())
	group := leader.Group
	for _, m := range []*scenario.ClassicGroupMember{leader, follower} {
		m.Session, m.Rebalance = 6000, 6000
	}
	leader.SendJoin()
	t.WaitUntil("the rebalance", func() bool { return follower.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	_ = leader.Conn.Close()
	_ = follower.Conn.Close()
	t.WaitUntil("the group to be Empty", func() bool { return t.GroupState(group) == "Empty" })
}

func testSessionExpiryRemovesMember(t *scenario.T) {
	m := t.NewClassicGroupMember(t.NewGroupID())
	m.Session = 6000
	m.Join()
	t.RequireNoErrorCode("sync", m.Sync(nil).ErrorCode)
	began := time.Now()
	t.WaitUntil("the group to be Empty", func() bool { return t.GroupState(m.Group) == "Empty" })
	if took := time.Since(began); took < 5*time.Second {
		t.Fatalf("the member was removed after %v, its session timeout is 6 s", took)
	}
	t.RequireErrorCode("its heartbeat", m.HeartbeatAtNewestVersion(), kerr.UnknownMemberID)
}

func testJoinGroupResponse(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
		m := t.NewClassicGroupMember(t.NewGroupID(), "range", "other").LeaveOnCleanup()
		if v >= 4 {
			first := t.NewClassicGroupMember(t.NewGroupID())
			resp := first.TryJoin(v)
			checkMemberIDFormat(t, resp.MemberID)
			scenario.RequireEqualFields(t, "the first JoinGroup", resp, scenario.BuildPtrWithDefaults(func(r *kmsg.JoinGroupResponse) {
				r.ErrorCode, r.Generation, r.MemberID, r.Protocol = kerr.MemberIDRequired.Code, -1, resp.MemberID, protocolNameInFailedJoin(v)
			}))
		}
		switch {
		case v == 4:
			m.AcquireMemberID()
		case v >= 5:
			m.Instance = new(t.UniqueName("instance"))
		}
		resp := m.TryJoin(v)
		checkMemberIDFormat(t, resp.MemberID)
		m.ID, m.Generation = resp.MemberID, 1
		want := scenario.BuildPtrWithDefaults(func(r *kmsg.JoinGroupResponse) {
			r.Generation, r.ProtocolType, r.Protocol, r.LeaderID, r.MemberID = 1, &m.Kind, new("range"), m.ID, m.ID
			r.Members = []kmsg.JoinGroupResponseMember{scenario.BuildWithDefaults(func(jm *kmsg.JoinGroupResponseMember) {
				jm.MemberID, jm.InstanceID, jm.ProtocolMetadata = m.ID, m.Instance, []byte("metadata of range")
			})}
		})
		scenario.RequireEqualFields(t, "the leader", resp, want)
		t.RequireNoErrorCode("sync", m.Sync(map[string]string{m.ID: "all"}).ErrorCode)

		other := t.NewClassicGroupMember(m.Group, "range").LeaveOnCleanup()
		waiting := sendJoinAtVersion(other, v)
		t.WaitUntil("the leader to hear of the second", func() bool { return m.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
		again := t.SendRequest(m.Conn, v, m.NewJoinGroupRequest())
		follower := scenario.ReceiveResponse[*kmsg.JoinGroupResponse](t, other.Conn, waiting)
		leader := scenario.ReceiveResponse[*kmsg.JoinGroupResponse](t, m.Conn, again)
		other.ID, other.Generation, m.Generation = follower.MemberID, 2, 2
		checkMemberIDFormat(t, other.ID)
		want.Generation = 2
		want.Members = append(want.Members, scenario.BuildWithDefaults(func(jm *kmsg.JoinGroupResponseMember) {
			jm.MemberID, jm.ProtocolMetadata = other.ID, []byte("metadata of range")
		}))
		for _, r := range []*kmsg.JoinGroupResponse{leader, want} {
			scenario.SortBy(r.Members, func(x kmsg.JoinGroupResponseMember) string { return x.MemberID })
		}
		scenario.RequireEqualFields(t, "the leader of two", leader, want)
		scenario.RequireEqualFields(t, "the follower", follower, &kmsg.JoinGroupResponse{
			Generation: 2, ProtocolType: &m.Kind, Protocol: new("range"), LeaderID: m.ID, MemberID: other.ID,
		})
		stranger := t.NewClassicGroupMember(m.Group, "range")
		stranger.ID = "nobody"
		scenario.RequireEqualFields(t, "a member id that was never assigned", stranger.TryJoin(v), scenario.BuildPtrWithDefaults(func(r *kmsg.JoinGroupResponse) {
			r.ErrorCode, r.Generation, r.MemberID, r.Protocol = kerr.UnknownMemberID.Code, -1, "nobody", protocolNameInFailedJoin(v)
		}))
	})
}

// protocolNameInFailedJoin returns the protocol name expected in the response to a rejected
// JoinGroup: null in version 7 and later, and an empty string in older versions.
func protocolNameInFailedJoin(v int16) *string {
	if v >= 7 {
		return nil
	}
	return new("")
}

// sendJoinAtVersion sends the member's JoinGroup request with API version v. It does not wait for
// the response.
func sendJoinAtVersion(m *scenario.ClassicGroupMember, v int16) scenario.PendingRequest {
	if v >= 4 {
		m.AcquireMemberID()
	}
	return m.T.SendRequest(m.Conn, v, m.NewJoinGroupRequest())
}

func checkMemberIDFormat(t *scenario.T, id string) {
	if len(id) < 36 || strings.Count(id[len(id)-36:], "-") != 4 {
		t.Fatalf("a member id does not end with a UUID: %q", id)
	}
}

func testPendingMemberJoinsAsStatic(t *scenario.T) {
	t.RequireAPIVersion(kmsg.JoinGroup, 5)
	m := t.NewClassicGroupMember(t.NewGroupID())
	m.AcquireMemberID()
	m.Instance = new("instance")
	resp := m.TryJoin(5)
	t.RequireErrorCode("join", resp.ErrorCode, kerr.UnknownServerError)
	scenario.CheckDetail(t, "member id", resp.MemberID, "")
}

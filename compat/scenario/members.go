package scenario

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// NewGroupID generates a unique group id, waits until the group's coordinator is available, and
// returns the id. The group is deleted at the end of the scenario.
func (t *T) NewGroupID() string {
	name := t.UniqueName("g")
	t.WaitUntil("a coordinator for "+name, func() bool {
		req := &kmsg.FindCoordinatorRequest{CoordinatorKey: name}
		resp := RoundTrip[*kmsg.FindCoordinatorResponse](t, t.NewestAPIVersion(kmsg.FindCoordinator, 3), req)
		if resp.ErrorCode == kerr.CoordinatorNotAvailable.Code {
			return false
		}
		t.RequireNoErrorCode("FindCoordinator", resp.ErrorCode)
		version := t.NewestAPIVersion(kmsg.OffsetFetch, 7)
		fetch := t.NewOffsetFetchRequest(version, name, name, 0) // Any topic shows whether the coordinator is ready.
		switch RoundTrip[*kmsg.OffsetFetchResponse](t, version, fetch).ErrorCode {
		case kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code, kerr.CoordinatorLoadInProgress.Code:
			return false
		}
		return true
	})
	t.Cleanup(func() {
		req := &kmsg.DeleteGroupsRequest{Groups: []string{name}}
		RoundTripOnConn[*kmsg.DeleteGroupsResponse](t, t.Dial(), t.NewestAPIVersion(kmsg.DeleteGroups, 1), req)
	})
	return name
}

// ClassicGroupMember is a member of a classic group. It has its own connection.
type ClassicGroupMember struct {
	T          *T
	Conn       *Conn
	Group      string
	Kind       string // The protocol type.
	ID         string
	Instance   *string
	Protocols  []string
	Metadata   func(protocol string) []byte
	Generation int32
	Session    int32 // ms
	Rebalance  int32 // ms
}

// NewClassicGroupMember returns a group member that has not joined yet. If no protocols are given, the member
// supports "range".
func (t *T) NewClassicGroupMember(group string, protocols ...string) *ClassicGroupMember {
	if len(protocols) == 0 {
		protocols = []string{"range"}
	}
	session := int32(10000)
	if t.restarts != nil {
		// Use a long session timeout, so that the member stays in the group during a broker restart.
		// Another broker may become the coordinator in that time, and it would remove a member whose
		// session has expired.
		session = int32(RestartLimit.Milliseconds())
	}
	return &ClassicGroupMember{
		T: t, Conn: t.Dial(), Group: group, Kind: "compat", Protocols: protocols, Generation: -1,
		Metadata: func(p string) []byte { return []byte("metadata of " + p) }, Session: session, Rebalance: 5000,
	}
}

// NewJoinGroupRequest returns a JoinGroup request of the member.
func (m *ClassicGroupMember) NewJoinGroupRequest() *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.InstanceID, req.ProtocolType = m.Group, m.ID, m.Instance, m.Kind
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = m.Session, m.Rebalance
	for _, p := range m.Protocols {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: m.Metadata(p)})
	}
	return req
}

// NewestJoinGroupVersion returns the newest advertised version of JoinGroup, at most 8.
func (m *ClassicGroupMember) NewestJoinGroupVersion() int16 {
	return m.T.NewestAPIVersion(kmsg.JoinGroup, 8)
}

// TryJoin sends one JoinGroup request and returns the response, even if it contains an error.
func (m *ClassicGroupMember) TryJoin(version int16) *kmsg.JoinGroupResponse {
	return RoundTripOnConn[*kmsg.JoinGroupResponse](m.T, m.Conn, version, m.NewJoinGroupRequest())
}

// AcquireMemberID asks the coordinator for a member id if the member needs one to join (KIP-394).
func (m *ClassicGroupMember) AcquireMemberID() {
	if m.ID != "" || m.Instance != nil || m.NewestJoinGroupVersion() < 4 {
		return
	}
	resp := m.TryJoin(m.NewestJoinGroupVersion())
	m.T.RequireErrorCode("the first JoinGroup", resp.ErrorCode, kerr.MemberIDRequired)
	m.ID = resp.MemberID
}

// SendJoin sends a JoinGroup request. It does not wait for the response, because the coordinator may
// delay the response until other members have joined.
func (m *ClassicGroupMember) SendJoin() PendingRequest {
	m.AcquireMemberID()
	return m.T.SendRequest(m.Conn, m.NewestJoinGroupVersion(), m.NewJoinGroupRequest())
}

// AwaitJoinResponse reads the response to the request sent by SendJoin and stores the member id and
// generation. An error fails the scenario.
func (m *ClassicGroupMember) AwaitJoinResponse(p PendingRequest) *kmsg.JoinGroupResponse {
	resp := ReceiveResponse[*kmsg.JoinGroupResponse](m.T, m.Conn, p)
	m.T.RequireNoErrorCode("join", resp.ErrorCode)
	m.ID, m.Generation = resp.MemberID, resp.Generation
	return resp
}

// Join joins and waits until the rebalance is complete.
func (m *ClassicGroupMember) Join() *kmsg.JoinGroupResponse { return m.AwaitJoinResponse(m.SendJoin()) }

// NewSyncGroupRequest returns a SyncGroup request for the member. assign maps member ids to their
// assignments. It should be nil unless the member is the group leader.
func (m *ClassicGroupMember) NewSyncGroupRequest(assign map[string]string) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group, req.Generation, req.MemberID, req.InstanceID = m.Group, m.Generation, m.ID, m.Instance
	req.ProtocolType, req.Protocol = &m.Kind, &m.Protocols[0]
	for id, a := range InOrder(assign) {
		ga := kmsg.SyncGroupRequestGroupAssignment{MemberID: id, MemberAssignment: []byte(a)}
		req.GroupAssignment = append(req.GroupAssignment, ga)
	}
	return req
}

// Sync sends a SyncGroup and waits for the response.
func (m *ClassicGroupMember) Sync(assign map[string]string) *kmsg.SyncGroupResponse {
	return RoundTripOnConn[*kmsg.SyncGroupResponse](m.T, m.Conn, m.T.NewestAPIVersion(kmsg.SyncGroup, 4), m.NewSyncGroupRequest(assign))
}

// Heartbeat sends a heartbeat with the given API version and returns the error code.
func (m *ClassicGroupMember) Heartbeat(version int16) int16 {
	req := &kmsg.HeartbeatRequest{Group: m.Group, Generation: m.Generation, MemberID: m.ID, InstanceID: m.Instance}
	return RoundTripOnConn[*kmsg.HeartbeatResponse](m.T, m.Conn, version, req).ErrorCode
}

// HeartbeatAtNewestVersion sends a heartbeat in the newest version and returns the error code.
func (m *ClassicGroupMember) HeartbeatAtNewestVersion() int16 {
	return m.Heartbeat(m.T.NewestAPIVersion(kmsg.Heartbeat, 3))
}

// Leave leaves the group and returns the error code of the member.
func (m *ClassicGroupMember) Leave() int16 {
	req := &kmsg.LeaveGroupRequest{
		Group: m.Group, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.ID, InstanceID: m.Instance}},
	}
	resp := RoundTripOnConn[*kmsg.LeaveGroupResponse](m.T, m.Conn, m.T.NewestAPIVersion(kmsg.LeaveGroup, 4), req)
	m.T.RequireNoErrorCode("leave", resp.ErrorCode)
	return RequireOneElement(m.T, "members", resp.Members).ErrorCode
}

// LeaveOnCleanup makes the member leave its group at the end of the scenario, because only empty
// groups can be deleted.
func (m *ClassicGroupMember) LeaveOnCleanup() *ClassicGroupMember {
	m.T.Cleanup(func() {
		m.Conn = m.T.Dial()
		m.Leave()
	})
	return m
}

// JoinSingleMemberGroup creates a group with one member. It returns the member after the member has
// received its assignment.
func (t *T) JoinSingleMemberGroup(group string, protocols ...string) *ClassicGroupMember {
	m := t.NewClassicGroupMember(group, protocols...)
	return m.JoinAndSync()
}

// JoinAndSync sends JoinGroup and SyncGroup, so that the group becomes stable. The member must be
// the only one in its group.
func (m *ClassicGroupMember) JoinAndSync() *ClassicGroupMember {
	m.LeaveOnCleanup()
	m.Join()
	m.T.RequireNoErrorCode("sync", m.Sync(map[string]string{m.ID: "assigned to " + m.ID}).ErrorCode)
	return m
}

// JoinTwoMembersWithoutSync creates a group of two members that have completed JoinGroup but have not yet sent
// SyncGroup.
func (t *T) JoinTwoMembersWithoutSync(group string) (leader, follower *ClassicGroupMember) {
	leader, follower = t.NewClassicGroupMember(group), t.NewClassicGroupMember(group)
	leader.LeaveOnCleanup()
	follower.LeaveOnCleanup()
	leader.Join()
	t.RequireNoErrorCode("sync of the first", leader.Sync(map[string]string{leader.ID: "all"}).ErrorCode)
	waiting := follower.SendJoin()
	t.WaitUntil("the leader to hear of the second", func() bool { return leader.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
	again := leader.SendJoin()
	resp := leader.AwaitJoinResponse(again)
	follower.AwaitJoinResponse(waiting)
	RequireEqual(t, "leader", resp.LeaderID, leader.ID)
	return leader, follower
}

// JoinAndSyncTwoMembers creates a group of two members that have their assignments.
func (t *T) JoinAndSyncTwoMembers(group string) (leader, follower *ClassicGroupMember) {
	leader, follower = t.JoinTwoMembersWithoutSync(group)
	t.RequireNoErrorCode("leader's sync", leader.Sync(map[string]string{leader.ID: "for the leader", follower.ID: "for the follower"}).ErrorCode)
	t.RequireNoErrorCode("follower's sync", follower.Sync(nil).ErrorCode)
	return leader, follower
}

// DescribeGroup returns the description of a group.
func (t *T) DescribeGroup(version int16, group string) kmsg.DescribeGroupsResponseGroup {
	req := &kmsg.DescribeGroupsRequest{Groups: []string{group}}
	resp := RoundTrip[*kmsg.DescribeGroupsResponse](t, version, req)
	g := RequireOneElement(t, "groups", resp.Groups)
	RequireEqual(t, "group", g.Group, group)
	return g
}

// GroupState returns the state of a group, such as "Stable".
func (t *T) GroupState(group string) string {
	return t.DescribeGroup(t.NewestAPIVersion(kmsg.DescribeGroups, 5), group).State
}

// OffsetToCommit is an offset to commit for one partition.
type OffsetToCommit struct {
	Partition int32
	Offset    int64
	Metadata  *string
}

// NewOffsetCommitRequest returns an OffsetCommit request without a member id or generation, as sent
// by a client that is not a member of the group.
func (t *T) NewOffsetCommitRequest(version int16, group, topic string, commits ...OffsetToCommit) *kmsg.OffsetCommitRequest {
	req := &kmsg.OffsetCommitRequest{Group: group, Generation: -1, RetentionTimeMillis: -1}
	rt := kmsg.OffsetCommitRequestTopic{Topic: topic}
	if version >= 10 {
		rt.TopicID = t.TopicID(topic)
	}
	for _, c := range commits {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = c.Partition, c.Offset, c.Metadata
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	return req
}

// CommitOffsets commits offsets as a client that is not a member of the group. It returns one error
// code for each partition in the response.
func (t *T) CommitOffsets(version int16, group, topic string, commits ...OffsetToCommit) []int16 {
	return t.SendOffsetCommit(version, t.NewOffsetCommitRequest(version, group, topic, commits...))
}

// SendOffsetCommit sends an OffsetCommit request and returns one error code for each partition in
// the response.
func (t *T) SendOffsetCommit(version int16, req *kmsg.OffsetCommitRequest) []int16 {
	var codes []int16
	for _, rt := range RoundTrip[*kmsg.OffsetCommitResponse](t, version, req).Topics {
		for _, p := range rt.Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	return codes
}

// CommitOffset commits an offset as this member and returns the error code.
func (m *ClassicGroupMember) CommitOffset(version int16, topic string, offset int64) int16 {
	req := m.T.NewOffsetCommitRequest(version, m.Group, topic, OffsetToCommit{Offset: offset})
	req.Generation, req.MemberID, req.InstanceID = m.Generation, m.ID, m.Instance
	return RequireOneElement(m.T, "partitions", m.T.SendOffsetCommit(version, req))
}

// CommittedOffset fetches a committed offset.
func (t *T) CommittedOffset(version int16, group, topic string, partition int32) kmsg.OffsetFetchResponseTopicPartition {
	req := t.NewOffsetFetchRequest(version, group, topic, partition)
	return RequireOneElement(t, "partitions", t.SendOffsetFetch(version, req))
}

// NewOffsetFetchRequest returns an OffsetFetch request for one group and one topic. It supports every
// API version.
func (t *T) NewOffsetFetchRequest(version int16, group, topic string, partitions ...int32) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	if version < 8 {
		req.Group = group
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: topic, Partitions: partitions})
		return req
	}
	rg := kmsg.OffsetFetchRequestGroup{Group: group, MemberEpoch: -1}
	rt := kmsg.OffsetFetchRequestGroupTopic{Topic: topic, Partitions: partitions}
	if version >= 10 {
		rt.TopicID = t.TopicID(topic)
	}
	rg.Topics = append(rg.Topics, rt)
	req.Groups = append(req.Groups, rg)
	return req
}

// SendOffsetFetch sends an OffsetFetch request for one group and returns the partitions of the
// response. A top-level or group-level error fails the scenario. Version 8 and later use a different
// struct for partitions, so SendOffsetFetch converts them to the older struct.
func (t *T) SendOffsetFetch(version int16, req *kmsg.OffsetFetchRequest) []kmsg.OffsetFetchResponseTopicPartition {
	resp := RoundTrip[*kmsg.OffsetFetchResponse](t, version, req)
	t.RequireNoErrorCode("OffsetFetch", resp.ErrorCode)
	var all []kmsg.OffsetFetchResponseTopicPartition
	for _, rt := range resp.Topics {
		all = append(all, rt.Partitions...)
	}
	for _, g := range resp.Groups {
		t.RequireNoErrorCode(fmt.Sprint("OffsetFetch of ", g.Group), g.ErrorCode)
		for _, rt := range g.Topics {
			for _, p := range rt.Partitions {
				all = append(all, kmsg.OffsetFetchResponseTopicPartition{
					Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata, ErrorCode: p.ErrorCode,
				})
			}
		}
	}
	return all
}

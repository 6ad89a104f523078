package share

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var groupScenarios = []scenario.Scenario{
	{ID: "share.group.first-join", Level: scenario.Detail, Rule: "The first member gets an empty assignment, and its partitions with a later epoch.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testFirstJoin},
	{ID: "share.group.assignment-once", Level: scenario.Detail, Rule: "An unchanged assignment is sent again only if the heartbeat has a subscription.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testAssignmentIsSentOnce},
	{ID: "share.group.invalid", Level: scenario.Detail, Rule: "Heartbeats with blank or overlong ids, without topics or with a bad epoch are invalid.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testInvalidHeartbeats},
	{ID: "share.group.unknown", Level: scenario.Core, Rule: "Only a ShareGroupHeartbeat with epoch 0 creates a share group or a member.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testUnknownGroupAndMember},
	{ID: "share.group.epochs", Level: scenario.Core, Rule: "A member may use its current or previous epoch, or join again; other epochs are fenced.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testMemberEpochs},
	{ID: "share.group.spread", Level: scenario.Detail, Rule: "With fewer members than partitions, each partition has one member.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testPartitionsAreAssignedEvenly},
	{ID: "share.group.shared", Level: scenario.Core, Rule: "Members share a partition if there are not enough partitions.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testMembersShareOnePartition},
	{ID: "share.group.subscription", Level: scenario.Core, Rule: "A member that changes its subscription gets only the new topic.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testChangedSubscription},
	{ID: "share.group.topic-changes", Level: scenario.Core, Rule: "The assignment follows a topic that is created, extended and deleted.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testTopicChangeUpdatesAssignment},
	{ID: "share.group.interval", Level: scenario.Detail, Rule: "A new assignment waits for the group's assignment interval.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testAssignmentInterval},
	{ID: "share.group.heartbeat-interval", Level: scenario.Core, Rule: "The heartbeat interval of a share group comes from its config share.heartbeat.interval.ms.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testGroupHeartbeatInterval},
	{ID: "share.group.describe", Level: scenario.Core, Rule: "ShareGroupDescribe shows the state, the assignor and the members.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testDescribeGroup},
	{ID: "share.group.list", Level: scenario.Core, Rule: "ListGroups shows share groups with their type and state.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testListGroups},
	{ID: "share.group.other-requests", Level: scenario.Detail, Rule: "Requests for other types of groups cannot use the id of a share group.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testNonShareRequestsOnShareGroup},
	{ID: "share.group.other-type", Level: scenario.Detail, Rule: "Requests for share groups cannot use the id of another group, even an empty one.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testShareRequestsOnNonShareGroup},
	{ID: "share.group.delete", Level: scenario.Core, Rule: "DeleteGroups deletes an empty share group together with its offsets.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testDeleteGroup},
	{ID: "share.group.restart", Level: scenario.Core, Rule: "Members keep their epochs and assignments over a restart.", Sources: []string{"KIP-932"}, Since: "4.2", Restarts: true, Run: testMembersSurviveRestart},
}

type heartbeatRequest = kmsg.ShareGroupHeartbeatRequest

// tryHeartbeat sends a heartbeat and returns the response. The callback can modify the request before
// it is sent. The member's state is not updated from the response.
func (m *member) tryHeartbeat(change func(*heartbeatRequest)) *kmsg.ShareGroupHeartbeatResponse {
	req := &heartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: m.epoch, SubscribedTopicNames: []string{m.topic}}
	change(req)
	return scenario.RetryWhileCoordinatorBusy(m.t, 1, req, func(r *kmsg.ShareGroupHeartbeatResponse) []int16 { return []int16{r.ErrorCode} })
}

func (m *member) requireHeartbeatError(epoch int32, want *kerr.Error, message string) {
	resp := m.tryHeartbeat(func(r *heartbeatRequest) { r.MemberEpoch = epoch })
	m.t.RequireErrorCode(fmt.Sprint("heartbeat with epoch ", epoch), resp.ErrorCode, want)
	m.t.CheckErrorMessage(resp.ErrorMessage, message)
}

// subscribe sends a heartbeat that subscribes to one topic. It returns all partition numbers in the
// member's assignment, without checking their topic.
func (m *member) subscribe(topic string) (partitions []int32) {
	resp := m.tryHeartbeat(func(r *heartbeatRequest) { r.SubscribedTopicNames = []string{topic} })
	m.t.RequireNoErrorCode("ShareGroupHeartbeat", resp.ErrorCode)
	scenario.RequireEqual(m.t, "the response has an assignment", resp.Assignment != nil, true)
	m.epoch = resp.MemberEpoch
	for _, assigned := range resp.Assignment.TopicPartitions {
		partitions = append(partitions, assigned.Partitions...)
	}
	slices.Sort(partitions)
	return partitions
}

func (m *member) waitForPartitions(topic string, want ...int32) {
	m.t.WaitUntil(fmt.Sprint("the partitions ", want), func() bool { return slices.Equal(m.subscribe(topic), want) })
}

func (q *groupFixture) describeGroup() kmsg.ShareGroupDescribeResponseGroup {
	req := &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{q.group}}
	return scenario.RetryWhileCoordinatorBusy(q.t, 1, req, func(r *kmsg.ShareGroupDescribeResponse) []int16 {
		return []int16{scenario.RequireOneElement(q.t, "groups", r.Groups).ErrorCode}
	}).Groups[0]
}

func (q *groupFixture) deleteGroup() int16 {
	resp := scenario.RoundTrip[*kmsg.DeleteGroupsResponse](q.t, 2, &kmsg.DeleteGroupsRequest{Groups: []string{q.group}})
	return scenario.RequireOneElement(q.t, "groups", resp.Groups).ErrorCode
}

func testFirstJoin(t *scenario.T) {
	m := newGroupFixture(t, 2).newMember()
	t.Cleanup(m.leave)
	scenario.RequireEqualLists(t, "first partitions", m.subscribe(m.topic), nil)
	scenario.RequireEqual(t, "first epoch", m.epoch, 2)
	m.waitForPartitions(m.topic, 0, 1)
	scenario.RequireEqual(t, "second epoch", m.epoch, 3)
	m.leave()
	g := m.describeGroup()
	scenario.RequireEqualLists(t, "epochs of the member, the group and the assignment", []int32{m.epoch, g.GroupEpoch, g.AssignmentEpoch}, []int32{-1, 4, 4})
}

func testAssignmentIsSentOnce(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	epoch, resp := m.epoch, m.heartbeat()
	t.RequireStringEqual("member id", resp.MemberID, m.id)
	scenario.RequireEqual(t, "assignment", resp.Assignment, nil)
	scenario.RequireEqualLists(t, "partitions", m.subscribe(m.topic), []int32{0})
	scenario.RequireEqual(t, "epoch", m.epoch, epoch)
}

func testInvalidHeartbeats(t *scenario.T) {
	m := newGroupFixture(t, 1).newMember()
	for name, change := range scenario.InOrder(map[string]func(*heartbeatRequest){
		"no member id":          func(r *heartbeatRequest) { r.MemberID = "" },
		"a blank member id":     func(r *heartbeatRequest) { r.MemberID = " " },
		"an overlong member id": func(r *heartbeatRequest) { r.MemberID = strings.Repeat("m", 37) },
		"no group id":           func(r *heartbeatRequest) { r.GroupID = "" },
		"an empty rack":         func(r *heartbeatRequest) { r.RackID = new("") },
		"null topics":           func(r *heartbeatRequest) { r.SubscribedTopicNames = nil },
		"no topics":             func(r *heartbeatRequest) { r.SubscribedTopicNames = []string{} },
		"the epoch -2":          func(r *heartbeatRequest) { r.MemberEpoch = -2 },
	}) {
		t.RequireErrorCode(name, m.tryHeartbeat(change).ErrorCode, kerr.InvalidRequest)
	}
	t.RequireErrorCode("describe", m.describeGroup().ErrorCode, kerr.GroupIDNotFound)
}

func testUnknownGroupAndMember(t *scenario.T) {
	m := newGroupFixture(t, 1).newMember()
	m.requireHeartbeatError(1, kerr.GroupIDNotFound, "Share group "+m.group+" not found.")
	m.requireHeartbeatError(-1, kerr.GroupIDNotFound, "Group "+m.group+" not found.")
	m.joinNewMember()
	m.requireHeartbeatError(1, kerr.UnknownMemberID, "is not a member of group")
	m.requireHeartbeatError(-1, kerr.UnknownMemberID, "is not a member of group")
}

func testMemberEpochs(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	previous := m.epoch
	m.joinNewMember()
	current := m.heartbeat().MemberEpoch
	m.requireHeartbeatError(current+1, kerr.FencedMemberEpoch, "greater member epoch")
	if previous > 1 { // The epoch 0 would be a join.
		m.requireHeartbeatError(previous-1, kerr.FencedMemberEpoch, "does not match the previous member epoch")
	}
	for _, m.epoch = range []int32{previous, 0} {
		scenario.RequireEqualLists(t, "partitions", m.subscribe(m.topic), []int32{0})
		scenario.RequireEqual(t, "epoch", m.epoch, current)
	}
}

// requireAssignments checks how many partitions each member has, and which partitions are assigned
// overall. wantCounts and wantPartitions must be sorted.
func requireAssignments(t *scenario.T, members []*member, wantCounts []int, wantPartitions ...int32) {
	var counts []int
	var all []int32
	for _, m := range members {
		partitions := m.subscribe(m.topic)
		counts, all = append(counts, len(partitions)), append(all, partitions...)
	}
	scenario.RequireEqualLists(t, "numbers of partitions", slices.Sorted(slices.Values(counts)), wantCounts)
	scenario.RequireEqualLists(t, "assigned partitions", slices.Sorted(slices.Values(all)), wantPartitions)
}

func testPartitionsAreAssignedEvenly(t *scenario.T) {
	q := newGroupFixture(t, 5)
	members := []*member{q.joinNewMember(), q.joinNewMember(), q.joinNewMember()}
	requireAssignments(t, members, []int{1, 2, 2}, 0, 1, 2, 3, 4)
	members[0].leave()
	requireAssignments(t, members[1:], []int{2, 3}, 0, 1, 2, 3, 4)
}

func testMembersShareOnePartition(t *scenario.T) {
	q := newGroupFixture(t, 1)
	requireAssignments(t, []*member{q.joinNewMember(), q.joinNewMember(), q.joinNewMember()}, []int{1, 1, 1}, 0, 0, 0)
}

func testChangedSubscription(t *scenario.T) {
	q := newGroupFixture(t, 2)
	stays, moves := q.joinNewMember(), q.joinNewMember()
	moves.waitForPartitions(t.CreateUniqueTopic(3), 0, 1, 2)
	scenario.RequireEqualLists(t, "partitions of the other member", stays.subscribe(q.topic), []int32{0, 1})
}

func testTopicChangeUpdatesAssignment(t *scenario.T) {
	m, topic := newGroupFixture(t, 1).joinNewMember(), t.UniqueName("topic")
	scenario.RequireEqualLists(t, "partitions of a missing topic", m.subscribe(topic), nil)
	t.CreateTopic(topic, 1)
	m.waitForPartitions(topic, 0)
	t.RequireNoErrorCode("CreatePartitions", t.CreatePartitions(1, topic, 2, nil).ErrorCode)
	m.waitForPartitions(topic, 0, 1)
	t.RequireNoErrorCode("DeleteTopics", t.DeleteTopic(topic))
	m.waitForPartitions(topic)
}

func testAssignmentInterval(t *scenario.T) {
	const interval = 15 * time.Second
	q, began := newGroupFixture(t, 1), time.Now()
	first, second := q.joinNewMember(), q.newMember()
	t.Cleanup(second.leave)
	q.setGroupConfigs(fmt.Sprint("share.assignment.interval.ms=", interval.Milliseconds()))
	if partitions := second.subscribe(q.topic); time.Since(began) < interval { // On a slow machine, the interval may be over.
		scenario.RequireEqualLists(t, "partitions within the interval", partitions, nil)
		scenario.RequireEqual(t, "epoch within the interval", second.epoch, first.epoch)
	}
	q.setGroupConfigs("share.assignment.interval.ms=0")
	second.waitForPartitions(q.topic, 0)
}

func testGroupHeartbeatInterval(t *scenario.T) {
	m := newGroupFixture(t, 1, "share.heartbeat.interval.ms=7000").joinNewMember()
	scenario.RequireEqual(t, "interval", m.heartbeat().HeartbeatIntervalMillis, 7000)
}

func testDescribeGroup(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	m.tryHeartbeat(func(r *heartbeatRequest) { r.RackID = new("east") })
	m.heartbeat() // A null rack does not remove the rack.
	g := m.describeGroup()
	described := scenario.RequireOneElement(t, "members", g.Members)
	assigned := scenario.RequireOneElement(t, "topics", described.Assignment.TopicPartitions)
	scenario.RequireEqualLists(t, "names", []string{g.GroupState, described.MemberID, described.ClientID, assigned.Topic},
		[]string{"Stable", m.id, "moldau-compat", m.topic})
	scenario.CheckDetail(t, "assignor", g.Assignor, "simple")
	scenario.RequireEqualLists(t, "epochs", []int32{g.GroupEpoch, g.AssignmentEpoch, described.MemberEpoch}, []int32{m.epoch, m.epoch, m.epoch})
	scenario.RequireEqualLists(t, "subscription", described.SubscribedTopicNames, []string{m.topic})
	scenario.RequireEqualLists(t, "partitions", assigned.Partitions, []int32{0})
	t.RequireStringEqual("rack", described.RackID, "east")
	t.CheckDetails(func() {
		t.RequireErrorCode("an empty group id", (&groupFixture{t: t}).describeGroup().ErrorCode, kerr.InvalidGroupID)
	})
}

func testListGroups(t *scenario.T) {
	m := newGroupFixture(t, 1).joinNewMember()
	list := func(groupType string) string {
		req := &kmsg.ListGroupsRequest{TypesFilter: []string{groupType}}
		for _, g := range scenario.RetryWhileCoordinatorBusy(t, 5, req, func(r *kmsg.ListGroupsResponse) []int16 { return []int16{r.ErrorCode} }).Groups {
			if g.Group == m.group {
				return g.GroupType + " " + g.ProtocolType + " " + g.GroupState
			}
		}
		return ""
	}
	scenario.RequireEqual(t, "among share groups", list("Share"), "share share Stable")
	scenario.RequireEqual(t, "among consumer groups", list("consumer"), "")
	m.leave()
	scenario.RequireEqual(t, "without members", list("share"), "share share Empty")
}

func testNonShareRequestsOnShareGroup(t *scenario.T) {
	q := newGroupFixture(t, 1)
	q.joinNewMember().leave()
	t.RequireErrorCode("JoinGroup", t.NewClassicGroupMember(q.group, "range").TryJoin(5).ErrorCode, kerr.InconsistentGroupProtocol)
	t.NewConsumerGroupMember(q.group, "member", q.topic).RequireHeartbeatError("ConsumerGroupHeartbeat", kerr.GroupIDNotFound, nil)
	t.RequireErrorCode("DescribeGroups", t.DescribeGroup(6, q.group).ErrorCode, kerr.GroupIDNotFound)
	t.RequireErrorCode("OffsetCommit", t.CommitOffsets(9, q.group, q.topic, scenario.OffsetToCommit{})[0], kerr.GroupIDNotFound)
	code, _ := t.DeleteCommittedOffset(q.group, q.topic, 0)
	t.RequireErrorCode("OffsetDelete", code, kerr.GroupIDNotFound)
}

func testShareRequestsOnNonShareGroup(t *scenario.T) {
	q := newGroupFixture(t, 1)
	t.RequireNoErrorCode("OffsetCommit", t.CommitOffsets(9, q.group, q.topic, scenario.OffsetToCommit{})[0])
	q.newMember().requireHeartbeatError(0, kerr.GroupIDNotFound, "is not a share group")
	t.CheckErrorMessage(q.describeGroup().ErrorMessage, "is not a share group")
	t.RequireErrorCode("AlterShareGroupOffsets", q.tryAlterOffset(q.topic, 0, 0).ErrorCode, kerr.GroupIDNotFound)
	t.RequireErrorCode("DeleteShareGroupOffsets", q.tryDeleteOffsets(q.topic).ErrorCode, kerr.GroupIDNotFound)
}

func testDeleteGroup(t *scenario.T) {
	q := newGroupFixture(t, 1).produce(3)
	q.alterOffset(1)
	m := q.joinNewMember()
	t.RequireErrorCode("delete with a member", q.deleteGroup(), kerr.NonEmptyGroup)
	q.requireOffsets("0: start 1 lag 2", q.topic, 0)
	m.leave()
	t.RequireNoErrorCode("delete", q.deleteGroup())
	q.requireOffsets("0: start -1 lag -1", q.topic, 0)
	t.RequireErrorCode("delete again", q.deleteGroup(), kerr.GroupIDNotFound)
	q.joinNewMember()
}

func testMembersSurviveRestart(t *scenario.T) {
	m := newGroupFixture(t, 2).joinNewMember()
	epoch := m.epoch
	m.restartBroker()
	scenario.RequireEqualLists(t, "partitions", m.subscribe(m.topic), []int32{0, 1})
	scenario.RequireEqual(t, "epoch", m.epoch, epoch)
}

package streams

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var membershipScenarios = []scenario.Scenario{
	{ID: "streams.member.all-fields", Level: scenario.Detail, Rule: "The response to a join has the member's tasks and the group's intervals; later responses omit tasks that have not changed.", Sources: []string{"KIP-1071"}, Since: "4.4", Run: testHeartbeatResponses},
	{ID: "streams.member.invalid-join", Level: scenario.Detail, Rule: "A join without member id, rebalance timeout, topology or empty task lists returns INVALID_REQUEST and creates no group.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testInvalidJoin},
	{ID: "streams.member.invalid-heartbeat", Level: scenario.Detail, Rule: "A later heartbeat returns INVALID_REQUEST if it has a topology, only some of the task lists, or an epoch below -1 without an instance id.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testInvalidHeartbeat},
	{ID: "streams.member.overlong-id", Level: scenario.Detail, Rule: "A member id of more than 32,767 bytes closes the connection and does not disturb the group.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testOverlongMemberID},
	{ID: "streams.member.unknown-tasks", Level: scenario.Detail, Rule: "A heartbeat that reports a task outside the topology returns INVALID_REQUEST.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testUnknownTasksAreRejected},
	{ID: "streams.member.unknown", Level: scenario.Core, Rule: "Only a join creates a group or a member; other heartbeats return GROUP_ID_NOT_FOUND or UNKNOWN_MEMBER_ID.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testUnknownGroupAndMember},
	{ID: "streams.member.epochs", Level: scenario.Core, Rule: "A wrong epoch returns FENCED_MEMBER_EPOCH, except the previous epoch of a member that reports only tasks of its assignment.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testEpochFencing},
	{ID: "streams.member.metadata-change", Level: scenario.Detail, Rule: "A change of a member's metadata raises the group's epoch; omitted fields change nothing.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testMemberMetadataChange},
	{ID: "streams.member.leave", Level: scenario.Core, Rule: "When a member leaves, the next heartbeat of another member gets its tasks.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testLeave},
	{ID: "streams.member.rebalance-timeout", Level: scenario.Core, Rule: "A member that does not confirm a revocation within its rebalance timeout is removed.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testRebalanceTimeout},
	{ID: "streams.member.session-expires", Level: scenario.Core, Rule: "A member that sends no heartbeat within the session timeout is removed.", Sources: []string{"KIP-1071"}, Since: "4.2", Slow: true, Limit: 90 * time.Second, Run: testSessionExpires},
	{ID: "streams.shutdown.request", Level: scenario.Core, Rule: "After a member asks for a shutdown, all members get the status SHUTDOWN_APPLICATION until the group is empty.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testShutdownRequest},
	{ID: "streams.shutdown.while-leaving", Level: scenario.Core, Rule: "A member can ask for a shutdown in the heartbeat with which it leaves.", Sources: []string{"KIP-1071"}, Since: "4.2", Run: testLeavingMemberRequestsShutdown},
	{ID: "streams.static.rejoin", Level: scenario.Core, Rule: "A static member that leaves with epoch -2 keeps its tasks for its successor, and the group keeps its epoch.", Sources: []string{"KIP-1071"}, Since: "4.4", Run: testStaticMemberRejoins},
	{ID: "streams.static.new-process", Level: scenario.Detail, Rule: "A static member that comes back in another process raises the group's epoch.", Sources: []string{"KIP-1071"}, Since: "4.4", Run: testStaticMemberWithNewProcessID},
	{ID: "streams.static.unreleased", Level: scenario.Core, Rule: "While a static member is in the group, no other member can join or leave with its instance id.", Sources: []string{"KIP-1071"}, Since: "4.4", Run: testInstanceIDInUse},
	{ID: "streams.static.leave", Level: scenario.Core, Rule: "A static member that leaves with epoch -1 is removed, and its instance id becomes unknown.", Sources: []string{"KIP-1071"}, Since: "4.4", Run: testStaticMemberLeaves},
}

func testHeartbeatResponses(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.StreamsGroupHeartbeat, 0, 1, func(v int16) {
		m := newApplicationFixture(t, 2, "streams.heartbeat.interval.ms=7000", "streams.task.offset.interval.ms=20000", "streams.acceptable.recovery.lag=5").startMember("a")
		noStatus := []kmsg.StreamsGroupHeartbeatResponseStatus{}
		want := &heartbeatResponse{
			MemberID: "a", MemberEpoch: m.MemberEpoch, Status: noStatus,
			HeartbeatIntervalMillis: 7000, TaskOffsetIntervalMillis: 20_000, AcceptableRecoveryLag: 5,
		}
		check := func(what string, got *heartbeatResponse) {
			got.TopologyDescriptionRequired = false // Ignore this field, because it depends on the broker's settings.
			scenario.RequireEqualFields(t, what, got, want)
		}
		m.Version = v
		check("regular heartbeat", m.heartbeat())
		m.resetEpochAndTasks()
		want.ActiveTasks, want.StandbyTasks, want.WarmupTasks = newTaskList("0", 0, 1), []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
		check("join", m.heartbeat())
		want = &heartbeatResponse{MemberID: "a", MemberEpoch: -1, Status: noStatus, AcceptableRecoveryLag: -1}
		check("leave", m.heartbeatWithoutStateUpdate(withEpoch(-1)))
		want.MemberID, want.MemberEpoch = "", 0
		want.ErrorCode, want.ErrorMessage = kerr.UnknownMemberID.Code, new("Member a is not a member of group "+m.Group+".")
		check("error", m.heartbeatWithoutStateUpdate())
	})
}

func testInvalidJoin(t *scenario.T) {
	m := newApplicationFixture(t, 1).newMember("a")
	for message, change := range scenario.InOrder(map[string]func(*heartbeatRequest){
		"MemberId can't be empty.":            func(r *heartbeatRequest) { r.MemberID = " " },
		"RackId can't be empty.":              func(r *heartbeatRequest) { r.RackID = new("") },
		"RebalanceTimeoutMs must be provided": func(r *heartbeatRequest) { r.RebalanceTimeoutMillis = -1 },
		"ActiveTasks must be empty":           withoutTasks,
		"StandbyTasks must be empty":          func(r *heartbeatRequest) { r.StandbyTasks = newTaskList("0", 0) },
		"Topology must be non-null":           withEpoch(0),
	}) {
		m.requireHeartbeatError(kerr.InvalidRequest, message, change)
	}
	t.RequireErrorCode("describe", describeGroup(t, m.Group).ErrorCode, kerr.GroupIDNotFound)
}

func testInvalidHeartbeat(t *scenario.T) {
	m := newApplicationFixture(t, 1).startMember("a")
	m.requireHeartbeatError(kerr.InvalidRequest, "Topology can only be provided", func(r *heartbeatRequest) { r.Topology = m.Topology })
	m.requireHeartbeatError(kerr.InvalidRequest, "all must be non-null", func(r *heartbeatRequest) { r.StandbyTasks = nil })
	m.requireHeartbeatError(kerr.InvalidRequest, "InstanceId can't be null.", withEpoch(-2))
	m.requireHeartbeatError(kerr.InvalidRequest, "MemberEpoch is -3", withEpoch(-3))
}

func testOverlongMemberID(t *scenario.T) {
	m, conn := newApplicationFixture(t, 1).newMember("a"), t.Dial()
	req := m.heartbeatRequest
	req.Version, req.MemberID = m.Version, "overlong"
	t.RequireAPIVersion(kmsg.StreamsGroupHeartbeat, m.Version)
	// kmsg does not encode such a string, so it replaces a short one in the frame.
	overlong := kbin.AppendCompactBytes(nil, bytes.Repeat([]byte("x"), 1<<15))
	request := bytes.Replace(conn.EncodeFrame(&req, 1)[4:], kbin.AppendCompactString(nil, req.MemberID), overlong, 1)
	t.RequireNoError("send the heartbeat", conn.SendRaw(kbin.AppendBytes(nil, request)))
	t.RequireConnClosed(conn)
	m.waitForActiveTasks("0_0")
}

func testUnknownTasksAreRejected(t *scenario.T) {
	m := newApplicationFixture(t, 2).startMember("a")
	m.ActiveTasks = newTaskList("7", 0)
	m.requireHeartbeatError(kerr.InvalidRequest, "Subtopology 7 does not exist in the topology.")
	m.ActiveTasks = newTaskList("0", 2)
	m.requireHeartbeatError(kerr.InvalidRequest, "Task 2 for subtopology 0 is invalid. Number of tasks for this subtopology: 2")
}

func testUnknownGroupAndMember(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	stranger := app.newMember("stranger")
	stranger.requireHeartbeatError(kerr.GroupIDNotFound, "Streams group "+app.group+" not found.", withEpoch(1))
	stranger.requireHeartbeatError(kerr.GroupIDNotFound, "Group "+app.group+" not found.", withEpoch(-1))
	app.startMember("a")
	stranger.requireHeartbeatError(kerr.UnknownMemberID, "is not a member", withEpoch(1))
	stranger.requireHeartbeatError(kerr.UnknownMemberID, "is not a member", withEpoch(-1))
}

func testEpochFencing(t *scenario.T) {
	app := newApplicationFixture(t, 2)
	a := app.startMember("a")
	previous := withEpoch(a.MemberEpoch)
	app.startMember("b", a)
	a.requireHeartbeatError(kerr.FencedMemberEpoch, "greater", withEpoch(a.MemberEpoch+1))
	a.requireHeartbeatError(kerr.FencedMemberEpoch, "smaller", withEpoch(1))
	a.requireHeartbeatError(kerr.FencedMemberEpoch, "smaller", previous, withoutTasks)
	a.requireHeartbeatError(kerr.FencedMemberEpoch, "smaller", previous, func(r *heartbeatRequest) { r.ActiveTasks = newTaskList("0", 0, 1) })
	scenario.RequireEqual(t, "epoch in the response", a.heartbeatWithoutStateUpdate(previous).MemberEpoch, a.MemberEpoch)
}

func testMemberMetadataChange(t *scenario.T) {
	m := newApplicationFixture(t, 1).startMember("a")
	epoch := m.MemberEpoch
	m.RackID = new("rack")
	scenario.RequireEqual(t, "epoch with a rack", m.heartbeat().MemberEpoch, epoch+1)
	m.RackID, m.ProcessID, m.RebalanceTimeoutMillis = nil, nil, -1
	scenario.RequireEqual(t, "epoch with omitted fields", m.heartbeat(withoutTasks).MemberEpoch, epoch+1)
}

func testLeave(t *scenario.T) {
	app := newApplicationFixture(t, 4)
	a := app.startMember("a")
	app.startMember("b", a).leave()
	t.CheckDetails(func() { app.requireGroupState("Assigning") })
	a.heartbeat()
	a.requireTaskCounts(4, 0)
	a.leave()
	app.requireGroupState("Empty")
}

func testRebalanceTimeout(t *scenario.T) {
	app := newApplicationFixture(t, 2)
	a, b := app.newMember("a"), app.newMember("b")
	a.RebalanceTimeoutMillis = 200
	app.heartbeatUntilStable(a)
	b.heartbeat()
	a.heartbeat()
	b.waitForActiveTasks("0_0", "0_1")
	a.requireHeartbeatError(kerr.UnknownMemberID, "is not a member")
}

func testSessionExpires(t *scenario.T) {
	app := newApplicationFixture(t, 2)
	a := app.startMember("a")
	app.startMember("b", a).waitForActiveTasks("0_0", "0_1")
	a.requireHeartbeatError(kerr.UnknownMemberID, "is not a member")
}

func testShutdownRequest(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	a, b := app.startMember("a"), app.newMember("b")
	a.ShutdownApplication = true
	a.waitForHeartbeatStatus(shutdownApplication, "Streams group member a encountered a fatal error")
	b.waitForHeartbeatStatus(shutdownApplication, "member a ")
	a.leave()
	b.waitForHeartbeatStatus(shutdownApplication, "member a ")
	b.leave()
	scenario.RequireEqual(t, "statuses after a new start", len(app.startMember("c").heartbeat().Status), 0)
}

func testLeavingMemberRequestsShutdown(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	a := app.startMember("a")
	b := app.startMember("b", a)
	b.ShutdownApplication = true
	b.leave()
	a.waitForHeartbeatStatus(shutdownApplication, "member b ")
}

// startStaticMember adds a static member to the group and returns it as running. successor is a
// second member with the same instance id and process id. It has not joined yet.
func startStaticMember(app *applicationFixture) (running, successor *member) {
	running, successor = app.newMember("old"), app.newMember("new")
	running.InstanceID, successor.InstanceID, successor.ProcessID = new("instance"), new("instance"), running.ProcessID
	app.heartbeatUntilStable(running)
	return running, successor
}

func testStaticMemberRejoins(t *scenario.T) {
	app := newApplicationFixture(t, 4)
	old, successor := startStaticMember(app)
	other := app.startMember("other", old)
	scenario.RequireEqual(t, "epoch after leaving", old.heartbeat(withEpoch(-2)).MemberEpoch, -2)
	other.heartbeat()
	other.requireTaskCounts(2, 0)
	successor.RebalanceTimeoutMillis++
	scenario.RequireEqual(t, "epoch of the successor", successor.heartbeat().MemberEpoch, other.MemberEpoch)
	scenario.RequireEqualLists(t, "tasks of the successor", sortedTaskIDStrings(successor.ActiveTasks), sortedTaskIDStrings(old.ActiveTasks))
	old.requireHeartbeatError(kerr.FencedInstanceID, "was fenced by member new", withEpoch(other.MemberEpoch))
}

func testStaticMemberWithNewProcessID(t *scenario.T) {
	old, successor := startStaticMember(newApplicationFixture(t, 1))
	epoch := old.MemberEpoch
	old.heartbeat(withEpoch(-2))
	successor.ProcessID = new("another")
	scenario.RequireEqual(t, "epoch", successor.heartbeat().MemberEpoch, epoch+1)
}

func testInstanceIDInUse(t *scenario.T) {
	_, successor := startStaticMember(newApplicationFixture(t, 1))
	successor.requireHeartbeatError(kerr.UnreleasedInstanceID, "is owned by")
	successor.requireHeartbeatError(kerr.FencedInstanceID, "was fenced by member old", withEpoch(-2))
}

func testStaticMemberLeaves(t *scenario.T) {
	app := newApplicationFixture(t, 1)
	old, _ := startStaticMember(app)
	old.leave()
	app.requireGroupState("Empty")
	old.requireHeartbeatError(kerr.UnknownMemberID, "Instance id instance is unknown.", withEpoch(2))
}

package streams

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

type (
	heartbeatRequest  = kmsg.StreamsGroupHeartbeatRequest
	heartbeatResponse = kmsg.StreamsGroupHeartbeatResponse
	subtopology       = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartitionGroup  = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// The status codes in a heartbeat response.
const (
	staleTopology int8 = iota
	missingSourceTopics
	incorrectlyPartitioned
	missingInternalTopics
	shutdownApplication
	assignmentDelayed
	missingClientTags
)

// applicationFixture is a streams group and its topology.
type applicationFixture struct {
	t             *scenario.T
	group, input  string
	subtopologies []subtopology
}

// newApplicationFixture returns a Kafka Streams application with one subtopology, "0", which reads a
// new topic. By default, the application's group assigns tasks without delay. settings holds group
// configs that override the defaults.
func newApplicationFixture(t *scenario.T, partitions int32, settings ...string) *applicationFixture {
	t.NewestAPIVersion(kmsg.StreamsGroupHeartbeat, 1) // This call skips the scenario if the broker has no streams groups.
	a := &applicationFixture{t: t, group: t.NewGroupID()}
	defaults := []string{"streams.initial.rebalance.delay.ms=0"}
	if t.ConfigValue(kmsg.ConfigResourceTypeGroupConfig, a.group, "streams.assignment.interval.ms") != "" {
		defaults = append(defaults, "streams.assignment.interval.ms=0")
	}
	a.setGroupConfigs(append(defaults, settings...)...)
	a.input = t.CreateUniqueTopic(partitions)
	a.subtopologies = []subtopology{{SubtopologyID: "0", SourceTopics: []string{a.input}}}
	return a
}

func (a *applicationFixture) setGroupConfigs(settings ...string) {
	a.t.SetConfigsAndWait(kmsg.ConfigResourceTypeGroupConfig, a.group, settings...)
}

func (a *applicationFixture) newInternalTopicList(partitions int32) []kmsg.TopicInfo {
	name := a.t.UniqueName("internal")
	a.t.DeleteTopicOnCleanup(name)
	return []kmsg.TopicInfo{{Topic: name, NumPartitions: partitions}}
}

// addChangelog adds a changelog topic to the last subtopology, which makes that subtopology stateful.
func (a *applicationFixture) addChangelog() *kmsg.TopicInfo {
	topics := a.newInternalTopicList(0)
	a.subtopologies[len(a.subtopologies)-1].StateChangelogTopics = topics
	return &topics[0]
}

// addRepartitionSubtopology appends a subtopology that reads the output of the previous subtopology
// through a repartition topic. It returns the name of that topic.
func (a *applicationFixture) addRepartitionSubtopology(partitions int32) string {
	topics, n := a.newInternalTopicList(partitions), len(a.subtopologies)
	a.subtopologies[n-1].RepartitionSinkTopics = []string{topics[0].Topic}
	a.subtopologies = append(a.subtopologies, subtopology{SubtopologyID: strconv.Itoa(n), RepartitionSourceTopics: topics})
	return topics[0].Topic
}

func describeGroup(t *scenario.T, group string) kmsg.StreamsGroupDescribeResponseGroup {
	req := &kmsg.StreamsGroupDescribeRequest{Groups: []string{group}, IncludeTopologyDescription: true, IncludeAuthorizedOperations: true}
	return scenario.RequireOneElement(t, "groups", scenario.RoundTrip[*kmsg.StreamsGroupDescribeResponse](t, t.NewestAPIVersion(kmsg.StreamsGroupDescribe, 1), req).Groups)
}

func (a *applicationFixture) mustDescribeGroup() kmsg.StreamsGroupDescribeResponseGroup {
	g := describeGroup(a.t, a.group)
	a.t.RequireNoErrorCode("StreamsGroupDescribe", g.ErrorCode)
	return g
}

func (a *applicationFixture) requireGroupState(want string) {
	scenario.RequireEqual(a.t, "state", a.mustDescribeGroup().State, want)
}

// heartbeatUntilStable sends heartbeats until all members of the group have their target assignment.
func (a *applicationFixture) heartbeatUntilStable(members ...*member) {
	a.t.WaitUntil("a stable group", func() bool {
		for _, m := range members {
			m.heartbeat()
		}
		return a.mustDescribeGroup().State == "Stable"
	})
}

// member simulates one stream thread of a Kafka Streams application. It embeds the heartbeat request
// that it will send next.
type member struct {
	heartbeatRequest

	t *scenario.T
}

// newMember returns a member with its own process id. The member has not joined the group yet.
func (a *applicationFixture) newMember(id string) *member {
	m := &member{t: a.t, heartbeatRequest: heartbeatRequest{
		Version: a.t.NewestAPIVersion(kmsg.StreamsGroupHeartbeat, 1),
		Group:   a.group, MemberID: id, ProcessID: new("process-" + id), RebalanceTimeoutMillis: 300_000,
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: slices.Clone(a.subtopologies)},
	}}
	m.resetEpochAndTasks()
	a.t.Cleanup(func() { a.t.WithDefaultConn(a.t.Dial(), func() { m.heartbeatWithoutStateUpdate(withEpoch(-1)) }) })
	return m
}

// startMember adds a new member to the group and sends heartbeats until the group is stable. others
// must list the group's existing members, because they need to send heartbeats too.
func (a *applicationFixture) startMember(id string, others ...*member) *member {
	m := a.newMember(id)
	a.heartbeatUntilStable(append(others, m)...)
	return m
}

// resetEpochAndTasks sets the member epoch to 0 and drops the member's tasks. The member's next
// heartbeat is then a request to join the group.
func (m *member) resetEpochAndTasks() {
	m.MemberEpoch, m.ActiveTasks, m.StandbyTasks, m.WarmupTasks = 0, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
}

func withEpoch(epoch int32) func(*heartbeatRequest) {
	return func(r *heartbeatRequest) { r.MemberEpoch, r.Topology = epoch, nil }
}

func withoutTasks(r *heartbeatRequest) { r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = nil, nil, nil }

// heartbeatWithoutStateUpdate sends a heartbeat and returns the response, without updating the member's state.
func (m *member) heartbeatWithoutStateUpdate(changes ...func(*heartbeatRequest)) *heartbeatResponse {
	req := m.heartbeatRequest
	if req.MemberEpoch != 0 {
		req.Topology = nil
	}
	for _, change := range changes {
		change(&req)
	}
	return scenario.RoundTrip[*heartbeatResponse](m.t, m.Version, &req)
}

// heartbeat sends a heartbeat that must succeed. The member accepts the epochs and tasks in the response.
func (m *member) heartbeat(changes ...func(*heartbeatRequest)) *heartbeatResponse {
	resp := m.heartbeatWithoutStateUpdate(changes...)
	m.t.RequireNoErrorCode("heartbeat of "+m.MemberID, resp.ErrorCode)
	m.MemberEpoch, m.EndpointInformationEpoch = resp.MemberEpoch, resp.EndpointInformationEpoch
	if resp.ActiveTasks != nil {
		m.ActiveTasks, m.StandbyTasks, m.WarmupTasks = resp.ActiveTasks, resp.StandbyTasks, resp.WarmupTasks
	}
	return resp
}

func (m *member) leave() { m.heartbeat(withEpoch(-1)) }

func (m *member) requireHeartbeatError(want *kerr.Error, message string, changes ...func(*heartbeatRequest)) {
	resp := m.heartbeatWithoutStateUpdate(changes...)
	m.t.RequireErrorCode("heartbeat that should fail with: "+message, resp.ErrorCode, want)
	m.t.CheckErrorMessage(resp.ErrorMessage, message)
}

// waitForHeartbeatStatus sends heartbeats until a response has a status with the given code. It
// checks, as a detail, that the status has the given text.
func (m *member) waitForHeartbeatStatus(code int8, text string) {
	var statuses []kmsg.StreamsGroupHeartbeatResponseStatus
	at := -1
	m.t.WaitUntil(fmt.Sprintf("the status %d", code), func() bool {
		statuses = m.heartbeat().Status
		at = slices.IndexFunc(statuses, func(s kmsg.StreamsGroupHeartbeatResponseStatus) bool { return s.StatusCode == code })
		return at >= 0
	})
	m.t.CheckErrorMessage(&statuses[at].StatusDetail, text)
}

func (m *member) waitForActiveTasks(want ...string) {
	m.t.WaitUntil(fmt.Sprint("the active tasks ", want), func() bool {
		m.heartbeat()
		return slices.Equal(sortedTaskIDStrings(m.ActiveTasks), want)
	})
}

func (m *member) requireTaskCounts(active, standby int) {
	scenario.RequireEqualLists(m.t, "numbers of active, standby and warm-up tasks of "+m.MemberID,
		[]int{len(sortedTaskIDStrings(m.ActiveTasks)), len(sortedTaskIDStrings(m.StandbyTasks)), len(m.WarmupTasks)}, []int{active, standby, 0})
}

// sortedTaskIDStrings returns sorted names such as 0_3, for partition 3 of subtopology 0.
func sortedTaskIDStrings(lists ...[]kmsg.TaskIDs) (names []string) {
	for _, ids := range slices.Concat(lists...) {
		for _, n := range ids.Partitions {
			names = append(names, fmt.Sprint(ids.SubtopologyID, "_", n))
		}
	}
	slices.Sort(names)
	return names
}

func newTaskList(subtopologyID string, partitions ...int32) []kmsg.TaskIDs {
	return []kmsg.TaskIDs{{SubtopologyID: subtopologyID, Partitions: partitions}}
}

package share

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

var stateScenarios = []scenario.Scenario{
	{ID: "share.state.find", Level: scenario.Detail, Rule: "FindCoordinator for share partitions needs version 6 and a key of the form GROUP:TOPIC_ID:PARTITION.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testFindShareCoordinator},
	{ID: "share.state.topic", Level: scenario.Detail, Rule: "__share_group_state is an internal topic that is neither compacted nor deleted by age.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testShareStateTopic},
	{ID: "share.state.life", Level: scenario.Detail, Rule: "The share coordinator reads and writes the state of a share partition only between its initialization and its deletion.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testInitializeAndDeleteState},
	{ID: "share.state.merge", Level: scenario.Detail, Rule: "If ranges written to the share coordinator overlap, the higher delivery count wins, and then the higher delivery state.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testWriteStateMergesRanges},
	{ID: "share.state.start-offset", Level: scenario.Detail, Rule: "The share coordinator removes the ranges below a higher start offset, and ignores a lower start offset.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testStartOffsetNeverDecreases},
	{ID: "share.state.leader-epoch", Level: scenario.Detail, Rule: "ReadShareGroupState with a higher leader epoch fences the previous leader.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testStaleLeaderEpochIsFenced},
	{ID: "share.state.state-epoch", Level: scenario.Detail, Rule: "InitializeShareGroupState replaces the state and fences lower state epochs.", Sources: []string{"KIP-932"}, Since: "4.2", Run: testOldStateEpochIsFenced},
	{ID: "share.state.invalid", Level: scenario.Detail, Rule: "The share coordinator rejects negative epochs and unknown topics.", Sources: []string{"KIP-932"}, Since: "4.4", Run: testInvalidStateRequests},
}

const shareCoordinatorType = 2

// Delivery states as the share coordinator stores them.
const (
	stateAvailable    = 0
	stateAcknowledged = 2
	stateArchiving    = 3
	stateArchived     = 4
)

type (
	stateWrite = kmsg.WriteShareGroupStateRequestTopicPartition
	stateRange = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
)

func newDeliveryStateRange(first, last int64, deliveries int16, state int8) stateRange {
	return stateRange{FirstOffset: first, LastOffset: last, DeliveryCount: deliveries, DeliveryState: state}
}

// shareCoordinatorClient sends requests to the share coordinator, as a broker would. The requests are
// about one share group and partition 0 of one topic.
type shareCoordinatorClient struct {
	t       *scenario.T
	group   string
	topicID [16]byte
	conn    *scenario.Conn
}

func newShareCoordinatorClient(t *scenario.T, topicID [16]byte) *shareCoordinatorClient {
	t.NewestAPIVersion(kmsg.ReadShareGroupState, 0) // This call skips the scenario if the broker has no share coordinator.
	s := &shareCoordinatorClient{t: t, group: t.UniqueName("group") + ":with:colons", topicID: topicID}
	found := findShareCoordinator(t, 6, s.coordinatorKey())
	t.RequireNoErrorCode("FindCoordinator", found.ErrorCode)
	t.RunOnBroker(found.NodeID, func() { s.conn = t.Dial() })
	t.WaitUntil("the share coordinator", func() bool { return !scenario.IsCoordinatorBusy(s.readStateSummary().ErrorCode) })
	return s
}

// setUpInitializedShareState creates a topic and initializes the share group state of its partition.
// The epochs and the start offset are 0. It returns a client that reads and writes this state.
func setUpInitializedShareState(t *scenario.T) *shareCoordinatorClient {
	s := newShareCoordinatorClient(t, t.TopicID(t.CreateUniqueTopic(1)))
	t.WaitUntil("the topic at the share coordinator", func() bool { return s.readStateSummary().ErrorCode == 0 })
	t.RequireNoErrorCode("initialize", s.initializeState(0, 0))
	return s
}

func (s *shareCoordinatorClient) coordinatorKey() string {
	return s.group + ":" + base64.RawURLEncoding.EncodeToString(s.topicID[:]) + ":0"
}

func findShareCoordinator(t *scenario.T, version int16, key string) kmsg.FindCoordinatorResponseCoordinator {
	req := &kmsg.FindCoordinatorRequest{CoordinatorType: shareCoordinatorType, CoordinatorKeys: []string{key}}
	return scenario.RetryWhileCoordinatorBusy(t, version, req, func(r *kmsg.FindCoordinatorResponse) []int16 {
		return []int16{scenario.RequireOneElement(t, "coordinators", r.Coordinators).ErrorCode}
	}).Coordinators[0]
}

func (s *shareCoordinatorClient) initializeState(stateEpoch int32, start int64) int16 {
	req := &kmsg.InitializeShareGroupStateRequest{GroupID: s.group, Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
		TopicID: s.topicID, Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{StateEpoch: stateEpoch, StartOffset: start}},
	}}}
	resp := scenario.RoundTripOnConn[*kmsg.InitializeShareGroupStateResponse](s.t, s.conn, 0, req)
	return scenario.RequireOneElement(s.t, "partitions", scenario.RequireOneElement(s.t, "topics", resp.Topics).Partitions).ErrorCode
}

func (s *shareCoordinatorClient) readState(leaderEpoch int32) kmsg.ReadShareGroupStateResponseTopicPartition {
	req := &kmsg.ReadShareGroupStateRequest{GroupID: s.group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
		TopicID: s.topicID, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{LeaderEpoch: leaderEpoch}},
	}}}
	resp := scenario.RoundTripOnConn[*kmsg.ReadShareGroupStateResponse](s.t, s.conn, 0, req)
	return scenario.RequireOneElement(s.t, "partitions", scenario.RequireOneElement(s.t, "topics", resp.Topics).Partitions)
}

func (s *shareCoordinatorClient) readStateSummary() kmsg.ReadShareGroupStateSummaryResponseTopicPartition {
	req := &kmsg.ReadShareGroupStateSummaryRequest{GroupID: s.group, Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
		TopicID: s.topicID, Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{}},
	}}}
	resp := scenario.RoundTripOnConn[*kmsg.ReadShareGroupStateSummaryResponse](s.t, s.conn, 1, req)
	return scenario.RequireOneElement(s.t, "partitions", scenario.RequireOneElement(s.t, "topics", resp.Topics).Partitions)
}

func (s *shareCoordinatorClient) tryWriteState(w stateWrite) int16 {
	req := &kmsg.WriteShareGroupStateRequest{GroupID: s.group, Topics: []kmsg.WriteShareGroupStateRequestTopic{{
		TopicID: s.topicID, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{w},
	}}}
	resp := scenario.RoundTripOnConn[*kmsg.WriteShareGroupStateResponse](s.t, s.conn, 1, req)
	return scenario.RequireOneElement(s.t, "partitions", scenario.RequireOneElement(s.t, "topics", resp.Topics).Partitions).ErrorCode
}

func (s *shareCoordinatorClient) deleteState() int16 {
	req := &kmsg.DeleteShareGroupStateRequest{GroupID: s.group, Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
		TopicID: s.topicID, Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{}},
	}}}
	resp := scenario.RoundTripOnConn[*kmsg.DeleteShareGroupStateResponse](s.t, s.conn, 0, req)
	return scenario.RequireOneElement(s.t, "partitions", scenario.RequireOneElement(s.t, "topics", resp.Topics).Partitions).ErrorCode
}

func (s *shareCoordinatorClient) writeState(start int64, completed int32, ranges ...stateRange) {
	s.t.RequireNoErrorCode("write", s.tryWriteState(stateWrite{StartOffset: start, DeliveryCompleteCount: completed, StateBatches: ranges}))
}

// requireState reads the share group state and fails the scenario if it differs from want. For
// example, "start 0, 3-4#1 state 2" means that the start offset is 0, and that offsets 3 to 4 have
// delivery count 1 and delivery state 2.
func (s *shareCoordinatorClient) requireState(want string) {
	state := s.readState(0)
	s.t.RequireNoErrorCode("read", state.ErrorCode)
	parts := []string{fmt.Sprint("start ", state.StartOffset)}
	for _, b := range state.StateBatches {
		parts = append(parts, fmt.Sprintf("%d-%d#%d state %d", b.FirstOffset, b.LastOffset, b.DeliveryCount, b.DeliveryState))
	}
	scenario.RequireEqual(s.t, "state", strings.Join(parts, ", "), want)
}

func testFindShareCoordinator(t *scenario.T) {
	s := newShareCoordinatorClient(t, [16]byte{1})
	key := s.coordinatorKey()
	t.RequireErrorCode("version 5", findShareCoordinator(t, 5, key).ErrorCode, kerr.InvalidRequest)
	for _, invalid := range []string{"", "group", "group:topic:0", key + "x", strings.TrimPrefix(key, s.group)} {
		t.RequireErrorCode("key "+invalid, findShareCoordinator(t, 6, invalid).ErrorCode, kerr.InvalidRequest)
	}
}

func testShareStateTopic(t *scenario.T) {
	const topic = "__share_group_state"
	newShareCoordinatorClient(t, [16]byte{1})
	scenario.RequireEqual(t, "internal", t.TopicMetadata(9, topic).IsInternal, true)
	scenario.RequireEqual(t, "cleanup.policy", t.TopicConfigValue(topic, "cleanup.policy"), "delete")
	scenario.RequireEqual(t, "retention.ms", t.TopicConfigValue(topic, "retention.ms"), "-1")
}

func testInitializeAndDeleteState(t *scenario.T) {
	s := setUpInitializedShareState(t)
	s.requireState("start 0")
	for range 2 {
		t.RequireNoErrorCode("delete", s.deleteState())
	}
	t.RequireErrorCode("read", s.readState(0).ErrorCode, kerr.InvalidRequest)
	t.RequireErrorCode("write", s.tryWriteState(stateWrite{}), kerr.InvalidRequest)
	scenario.RequireEqual(t, "start offset in the summary", s.readStateSummary().StartOffset, -1)
	t.RequireNoErrorCode("initialize", s.initializeState(0, -1))
	s.requireState("start -1")
	scenario.RequireEqual(t, "completed deliveries", s.readStateSummary().DeliveryCompleteCount, -1)
}

func testWriteStateMergesRanges(t *scenario.T) {
	s := setUpInitializedShareState(t)
	s.writeState(0, 0, newDeliveryStateRange(5, 9, 2, stateAvailable), newDeliveryStateRange(0, 4, 2, stateAvailable))
	s.requireState("start 0, 0-9#2 state 0")
	s.writeState(0, 0, newDeliveryStateRange(2, 3, 2, stateArchived), newDeliveryStateRange(8, 11, 1, stateAcknowledged))
	s.writeState(0, 0, newDeliveryStateRange(3, 4, 2, stateArchiving))
	s.requireState("start 0, 0-1#2 state 0, 2-3#2 state 4, 4-4#2 state 3, 5-9#2 state 0, 10-11#1 state 2")
}

func testStartOffsetNeverDecreases(t *scenario.T) {
	s := setUpInitializedShareState(t)
	s.writeState(0, 7, newDeliveryStateRange(1, 2, 1, stateArchived), newDeliveryStateRange(4, 8, 1, stateAcknowledged))
	s.writeState(6, 3)
	s.writeState(2, 9, newDeliveryStateRange(3, 3, 1, stateAvailable))
	s.writeState(6, 1)
	s.requireState("start 6, 6-8#1 state 2")
	scenario.RequireEqual(t, "completed deliveries", s.readStateSummary().DeliveryCompleteCount, 3)
}

func testStaleLeaderEpochIsFenced(t *scenario.T) {
	s := setUpInitializedShareState(t)
	t.RequireNoErrorCode("read of the new leader", s.readState(3).ErrorCode)
	t.RequireErrorCode("read of the old leader", s.readState(2).ErrorCode, kerr.FencedLeaderEpoch)
	t.RequireErrorCode("write of the old leader", s.tryWriteState(stateWrite{LeaderEpoch: 2}), kerr.FencedLeaderEpoch)
	t.RequireNoErrorCode("write of the new leader", s.tryWriteState(stateWrite{LeaderEpoch: 3}))
	scenario.RequireEqual(t, "leader epoch in the summary", s.readStateSummary().LeaderEpoch, 3)
}

func testOldStateEpochIsFenced(t *scenario.T) {
	s := setUpInitializedShareState(t)
	s.writeState(5, 1, newDeliveryStateRange(7, 7, 1, stateArchived))
	t.RequireNoErrorCode("initialize again", s.initializeState(4, 2))
	t.RequireErrorCode("an older initialization", s.initializeState(3, 9), kerr.FencedStateEpoch)
	t.RequireErrorCode("an older write", s.tryWriteState(stateWrite{StateEpoch: 3, StartOffset: 9}), kerr.FencedStateEpoch)
	s.requireState("start 2")
	scenario.RequireEqual(t, "state epoch", s.readState(0).StateEpoch, 4)
}

func testInvalidStateRequests(t *scenario.T) {
	s := setUpInitializedShareState(t)
	t.RequireErrorCode("a negative state epoch", s.initializeState(-1, 0), kerr.InvalidRequest)
	t.RequireErrorCode("a negative leader epoch", s.readState(-1).ErrorCode, kerr.InvalidRequest)
	missing := newShareCoordinatorClient(t, [16]byte{1})
	t.RequireErrorCode("initialize", missing.initializeState(0, 0), kerr.UnknownTopicOrPartition)
	t.RequireErrorCode("summary", missing.readStateSummary().ErrorCode, kerr.UnknownTopicOrPartition)
	t.RequireErrorCode("delete", missing.deleteState(), kerr.UnknownTopicOrPartition)
}

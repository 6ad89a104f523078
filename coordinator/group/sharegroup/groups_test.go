package sharegroup

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	testSession       = 45 * time.Second
	testRetryInterval = 30 * time.Second
)

var errTooFewReplicas = &coordinator.AppendRejectedError{Err: errors.New("too few replicas")}

type testCluster struct {
	group.ClusterMetadata

	version int64
	topics  []group.Topic
}

func (c testCluster) Version() int64 { return c.version }

func (c testCluster) Topic(name string) (group.Topic, bool) {
	return c.findTopic(func(t group.Topic) bool { return t.Name == name })
}

func (c testCluster) TopicByID(id kafkaid.ID) (group.Topic, bool) {
	return c.findTopic(func(t group.Topic) bool { return t.ID == id })
}

func (c testCluster) findTopic(wanted func(group.Topic) bool) (group.Topic, bool) {
	if i := slices.IndexFunc(c.topics, wanted); i >= 0 {
		return c.topics[i], true
	}
	return group.Topic{}, false
}

// testCoordinator is a group coordinator whose clients use one share group of at most three members.
type testCoordinator struct {
	*coordtest.ShardSimulator

	groups          *Manager // The Manager of the newest shard.
	groupID         string
	cluster         testCluster
	records         []coordinator.Record
	initializations []InitializeShareStateRequest
}

func newTestCoordinator() *testCoordinator {
	c := &testCoordinator{groupID: "g", cluster: testCluster{version: 1, topics: []group.Topic{
		{ID: kafkaid.ID{1}, Name: "t", Partitions: 1}, {ID: kafkaid.ID{2}, Name: "u", Partitions: 2},
	}}}
	cfg := group.DefaultConfig()
	cfg.NewTypes = func() []group.ProtocolPlugin {
		c.groups = New(Config{MaxSize: 3, RetryInterval: testRetryInterval, GroupSetting: func(_, name string) time.Duration {
			if name == settingSessionTimeout {
				return testSession
			}
			return time.Second
		}})
		return []group.ProtocolPlugin{c.groups}
	}
	c.ShardSimulator = coordtest.NewShardSimulator(func() coordinator.Shard { return group.New(cfg) }, 1)
	c.OnEvent = func(e coordtest.SimulationEvent) {
		if in, ok := e.Send.(InitializeShareStateRequest); ok {
			c.initializations = append(c.initializations, in)
		} else if e.Record != nil {
			c.records = append(c.records, *e.Record)
		}
	}
	return c
}

// submit returns the reply to an input, or nil if the log has rejected its records.
func (c *testCoordinator) submit(in any) any {
	if body, ok := in.(kmsg.Request); ok {
		in = group.ClientRequest{ClientID: "moldau-compat", ClientHost: "/127.0.0.1", Cluster: c.cluster, Body: body}
	}
	reply, _ := c.SubmitAndGetReply(in)
	return reply.Body
}

func (c *testCoordinator) heartbeat(memberID string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: c.groupID, MemberID: memberID, MemberEpoch: epoch, SubscribedTopicNames: topics}
	resp, _ := c.submit(req).(*kmsg.ShareGroupHeartbeatResponse)
	return resp
}

func (c *testCoordinator) beginAlterOffsets(topic string) InitializeShareStateRequest {
	alteration, _ := c.submit(&kmsg.AlterShareGroupOffsetsRequest{GroupID: c.groupID, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}},
	}}}).(AlterOffsetsPlan)
	return alteration.InitializeShareStateRequest
}

func TestRecordsEqualKafkas(t *testing.T) {
	const topic, memberID = "compat-my2tsj5e-2.t1", "aoNm-Tlvk69n4yExE2UWxQ"
	want := coordtest.ReadHexRecords(t, "testdata/kafka-4.4-records.txt")
	c := newTestCoordinator()
	c.groupID, c.cluster.topics = "compat-my2tsj5e-2.g2", []group.Topic{{ID: kafkaid.ID(want[0].Value[3:]), Name: topic, Partitions: 1}}
	c.ShiftWallClock(time.UnixMilli(0x01a2acaa9a0a).Sub(c.Now()))
	c.submit(InitializeShareStateResult{InitializeShareStateRequest: c.beginAlterOffsets(topic)})
	c.heartbeat(memberID, c.heartbeat(memberID, epochJoins, topic).MemberEpoch)
	c.heartbeat(memberID, epochLeaves)
	c.submit(BeginGroupDeletionRequest{c.groupID})
	c.submit(&kmsg.DeleteGroupsRequest{Groups: []string{c.groupID}})
	if diff := cmp.Diff(want, c.records); diff != "" {
		t.Error(diff)
	}
}

func TestSilentMembersExpireButTheGroupStays(t *testing.T) {
	c := newTestCoordinator()
	c.heartbeat("a", epochJoins, "t")
	c.AdvanceClock(testSession - 1)
	c.Failover()
	if c.AdvanceClock(testSession - 1); c.groups.Group("g").IsEmpty() {
		t.Fatal("the member got no new session after the failover")
	}
	c.Log.FailNextAppend(errTooFewReplicas)
	if c.AdvanceClock(10 * 24 * time.Hour); !c.groups.Group("g").IsEmpty() {
		t.Error("the member has not expired")
	}
}

func TestFullGroupRejectsOnlyNewMembers(t *testing.T) {
	c := newTestCoordinator()
	var codes []int16
	for _, id := range []string{"a", "b", "c", "d", "a"} {
		codes = append(codes, c.heartbeat(id, epochJoins, "t").ErrorCode)
	}
	if diff := cmp.Diff([]int16{0, 0, 0, kerr.GroupMaxSizeReached.Code, 0}, codes); diff != "" {
		t.Error(diff)
	}
}

func TestInitializationIsRepeated(t *testing.T) {
	for name, interrupt := range map[string]func(*testCoordinator){
		"after a failover":         func(c *testCoordinator) { c.Failover() },
		"after the retry interval": func(c *testCoordinator) { c.AdvanceClock(testRetryInterval) },
		"after an error": func(c *testCoordinator) {
			c.submit(InitializeShareStateResult{c.initializations[0], map[kafkaid.ID]int16{{1}: kerr.NotCoordinator.Code}})
		},
	} {
		c := newTestCoordinator()
		c.heartbeat("a", epochJoins, "t")
		c.heartbeat("a", 2)
		interrupt(c)
		c.heartbeat("a", 2)
		offsets := StartOffsetsByPartition{{1}: {0: share.Unknown}}
		if diff := cmp.Diff([]InitializeShareStateRequest{{"g", 2, offsets}, {"g", 3, offsets}}, c.initializations); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestDeletedTopicIsForgotten(t *testing.T) {
	c := newTestCoordinator()
	c.heartbeat("a", epochJoins, "t", "u")
	c.submit(group.TopicsDeletedEvent{Names: []string{"t"}, IDs: []kafkaid.ID{{1}}})
	c.submit(InitializeShareStateResult{InitializeShareStateRequest: c.initializations[0]})
	if diff := cmp.Diff(assign.PartitionSet{{2}: {0, 1}}, c.submit(ListInitializedPartitionsRequest{"g"})); diff != "" {
		t.Error(diff)
	}
}

func TestGroupDeletionEndsIfTheGroupHasMembers(t *testing.T) {
	c := newTestCoordinator()
	c.heartbeat("a", epochJoins, "t")
	if diff := cmp.Diff(DeleteShareStateRequest{ErrorCode: kerr.NonEmptyGroup.Code}, c.submit(BeginGroupDeletionRequest{"g"})); diff != "" {
		t.Error(diff)
	}
}

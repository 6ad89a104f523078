package streams

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/config"
)

// testCluster is cluster metadata in which a topic of any name exists. All topics have the same
// number of partitions.
type testCluster struct {
	group.ClusterMetadata

	partitions int32
	settings   map[string]string
}

func (c testCluster) Version() int64                       { return int64(c.partitions) }
func (c testCluster) GroupConfig(string) map[string]string { return c.settings }
func (c testCluster) Topic(name string) (group.Topic, bool) {
	return group.Topic{Name: name, Partitions: c.partitions}, true
}

// testShard is a shard with the streams group g.
type testShard struct {
	*coordtest.ShardSimulator

	streams *Coordinator
	cluster testCluster
}

func newTestShard() *testShard {
	s := &testShard{cluster: testCluster{partitions: 3, settings: map[string]string{
		"streams.initial.rebalance.delay.ms": "0", "streams.assignment.interval.ms": "0",
	}}}
	cfg := group.DefaultConfig()
	cfg.OffsetsRetention = time.Minute
	cfg.RetentionCheckInterval = 20 * time.Second
	cfg.NewTypes = func() []group.ProtocolPlugin {
		s.streams = New(config.LayeredSettings{}.BrokerSettingGetter())
		return []group.ProtocolPlugin{s.streams}
	}
	s.ShardSimulator = coordtest.NewShardSimulator(func() coordinator.Shard { return group.New(cfg) }, 1)
	return s
}

func (s *testShard) send(req kmsg.Request) any {
	reply, _ := s.SubmitAndGetReply(group.ClientRequest{Cluster: s.cluster, Body: req})
	return reply.Body
}

// testClient is a member of a streams group. The embedded request holds the fields of its next
// heartbeat.
type testClient struct {
	kmsg.StreamsGroupHeartbeatRequest

	omitsTasks bool // The next heartbeat has null instead of the lists of tasks.
}

func newTestClient(id, process string) *testClient {
	c := &testClient{
		Version: 1, Group: "g", MemberID: id, ProcessID: &process, RebalanceTimeoutMillis: 20_000,
	}
	c.dropTasks(epochJoin)
	return c
}

func (c *testClient) dropTasks(epoch int32) {
	c.MemberEpoch, c.ActiveTasks, c.StandbyTasks, c.WarmupTasks = epoch, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
}

func (c *testClient) listOwnedTasks() taskSet {
	return parseOwnedTasks(&c.StreamsGroupHeartbeatRequest)
}

// sendHeartbeat sends a heartbeat whose response does not reach the client.
func (s *testShard) sendHeartbeat(c *testClient) *HeartbeatReply {
	req := c.StreamsGroupHeartbeatRequest
	if req.MemberEpoch == epochJoin {
		req.Topology = &topology.Topology{Subtopologies: []topology.Subtopology{
			{SubtopologyID: "0", SourceTopics: []string{"in"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "changelog"}}},
		}}
	} else if c.omitsTasks {
		req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = nil, nil, nil
	}
	return s.send(&req).(*HeartbeatReply)
}

// exchangeHeartbeat sends a heartbeat and applies the response to the client.
func (s *testShard) exchangeHeartbeat(c *testClient) *HeartbeatReply {
	reply := s.sendHeartbeat(c)
	switch reply.ErrorCode {
	case 0:
		c.MemberEpoch, c.EndpointInformationEpoch = reply.MemberEpoch, reply.EndpointInformationEpoch
		if reply.ActiveTasks != nil {
			c.ActiveTasks, c.StandbyTasks, c.WarmupTasks = reply.ActiveTasks, reply.StandbyTasks, reply.WarmupTasks
		}
	case kerr.CoordinatorNotAvailable.Code:
	default:
		c.dropTasks(epochJoin)
	}
	return reply
}

func TestFullGroupAcceptsOnlyItsMembers(t *testing.T) {
	s := newTestShard()
	s.cluster.settings["streams.max.size"] = "1"
	for _, id := range []string{"a", "b", "a"} {
		if code := s.sendHeartbeat(newTestClient(id, id)).ErrorCode; (code == kerr.GroupMaxSizeReached.Code) != (id == "b") {
			t.Errorf("member %s got error code %d", id, code)
		}
	}
}

func TestGroupExpiresWithItsOffsetsOnlyWhenEmpty(t *testing.T) {
	s, c := newTestShard(), newTestClient("a", "a")
	s.exchangeHeartbeat(c)
	s.send(&kmsg.OffsetCommitRequest{Version: 9, Group: "g", MemberID: "a", Generation: c.MemberEpoch, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "in", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}},
	}})
	end := s.Log.LogEndOffset()
	for range 5 {
		s.AdvanceClock(30 * time.Second)
		s.exchangeHeartbeat(c)
	}
	if written := s.Log.LogEndOffset() - end; written != 0 {
		t.Errorf("the stable group wrote %d records", written)
	}
	s.AdvanceClock(2 * time.Minute)
	if left := s.send(&kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).Groups; len(left)+len(s.streams.groups) != 0 {
		t.Errorf("the group did not expire: %v", left)
	}
}

func TestEndpointsEpochRestartsAfterFailover(t *testing.T) {
	s, a, b := newTestShard(), newTestClient("a", "a"), newTestClient("b", "b")
	s.exchangeHeartbeat(a)
	a.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Port: 1}
	s.exchangeHeartbeat(a)
	if got := s.exchangeHeartbeat(b).EndpointInformationEpoch; got == 0 {
		t.Fatal("the epoch is 0 after a member has set its endpoint")
	}
	s.Failover()
	if got := s.exchangeHeartbeat(b); got.EndpointInformationEpoch != 0 || len(got.PartitionsByUserEndpoint) != 1 {
		t.Errorf("got epoch %d with %v, want 0 with one endpoint", got.EndpointInformationEpoch, got.PartitionsByUserEndpoint)
	}
}

func TestDescriptionIsRequestedUntilItIsStored(t *testing.T) {
	s, c := newTestShard(), newTestClient("a", "a")
	s.cluster.settings["streams.topology.description.plugin.class"] = "any"
	expectRequests := func(wants ...bool) {
		t.Helper()
		for i, want := range wants {
			if got := s.exchangeHeartbeat(c).TopologyDescriptionRequired; got != want {
				t.Errorf("heartbeat %d: the description is required: %v, want %v", i, got, want)
			}
			s.AdvanceClock(minUploadPause)
		}
	}
	upload := func(size int) {
		s.send(&kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: "g", MemberID: "a", TopologyDescription: kmsg.TopologyDescription{
			Subtopologies: []kmsg.TopologyDescriptionSubtopology{{SubtopologyID: strings.Repeat("x", size)}},
		}})
	}
	expectRequests(true)
	upload(maxDescriptionBytes)
	expectRequests(true, false, true)
	upload(1)
	expectRequests(false, false, false, false, false)
	s.Failover()
	expectRequests(true)
}

func TestTasksOfLostResponseAreSentAgain(t *testing.T) {
	s, c := newTestShard(), newTestClient("a", "a")
	s.exchangeHeartbeat(c)
	s.cluster.partitions++
	s.sendHeartbeat(c)
	s.exchangeHeartbeat(c)
	if got := len(c.listOwnedTasks()); got != int(s.cluster.partitions) {
		t.Errorf("the member runs %d of %d tasks", got, s.cluster.partitions)
	}
}

func (s *testShard) describeGroup() kmsg.StreamsGroupDescribeResponseGroup {
	req := &kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: []string{"g"}, IncludeTopologyDescription: true}
	return s.send(req).(*kmsg.StreamsGroupDescribeResponse).Groups[0]
}

func TestOnlyOffsetsOfExistingTasksAreStored(t *testing.T) {
	s, c := newTestShard(), newTestClient("a", "a")
	last := s.cluster.partitions - 1
	for _, n := range []int32{-1, last, last + 1} {
		c.TaskOffsets = append(c.TaskOffsets, kmsg.TaskOffset{SubtopologyID: "0", Partition: n})
	}
	s.exchangeHeartbeat(c)
	if got := s.describeGroup().Members[0].TaskOffsets; len(got) != 1 || got[0].Partition != last {
		t.Errorf("got %v, want only the offset of task %d", got, last)
	}
}

func TestDescriptionSharesNoMemoryWithRequest(t *testing.T) {
	s := newTestShard()
	s.cluster.settings["streams.topology.description.plugin.class"] = "any"
	s.exchangeHeartbeat(newTestClient("a", "a"))
	req := &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: "g", MemberID: "a"}
	req.TopologyDescription.Subtopologies = []kmsg.TopologyDescriptionSubtopology{{SubtopologyID: "0"}}
	s.send(req)
	clear(req.TopologyDescription.Subtopologies)
	if got := s.describeGroup().TopologyDescription; got == nil || got.Subtopologies[0].SubtopologyID != "0" {
		t.Errorf("got %+v, want the uploaded description", got)
	}
}

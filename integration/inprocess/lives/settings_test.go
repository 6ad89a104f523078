package lives

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat"
	"github.com/moldau-broker/moldau/compat/scenario"
)

// The scenarios in this file need a broker with non-default settings. If MOLDAU_COMPAT holds the
// address of a broker, they run against that broker. It must have the settings of the tests that -run
// selects. The scenarios were confirmed in this way against Apache Kafka 4.2.2.

// runWithConfig runs the scenario f against a broker that has the given settings.
func runWithConfig(t *testing.T, f func(t *scenario.T), config ...string) {
	t.Helper()
	runWithConfigAndLimit(t, lifetime, f, config...)
}

// runWithConfigAndLimit runs the scenario f, with a time limit, against a broker that has the given settings.
func runWithConfigAndLimit(t *testing.T, limit time.Duration, f func(t *scenario.T), config ...string) {
	t.Helper()
	addr := os.Getenv("MOLDAU_COMPAT")
	if addr == "" {
		runScenarioWithLimit(t, limit, func(l *restartScenario) { f(l.T) }, config...)
		return
	}
	target, err := scenario.NewTargetBroker(t.Context(), addr, nil)
	if err != nil {
		t.Fatal(err)
	}
	requirePassed(t, scenario.Execute(t.Context(), target, scenario.Scenario{Limit: limit, Run: f}))
}

// findScenario returns the function that runs the compatibility scenario with the given id.
func findScenario(t *scenario.T, id string) func(t *scenario.T) {
	all := compat.Scenarios()
	i := slices.IndexFunc(all, func(s scenario.Scenario) bool { return s.ID == id })
	if i < 0 {
		t.Fatalf("there is no scenario %s", id)
	}
	return all[i].Run
}

func TestGroupMaxSize(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		group := t.NewGroupID()
		leader, follower := t.JoinAndSyncTwoMembers(group)
		third := t.NewClassicGroupMember(group)
		t.ForEachAPIVersion(kmsg.JoinGroup, 0, 9, func(v int16) {
			t.RequireErrorCode("a third member", third.TryJoin(v).ErrorCode, kerr.GroupMaxSizeReached)
		})
		t.RequireNoErrorCode("the leader stays", leader.HeartbeatAtNewestVersion())
		t.RequireNoErrorCode("the follower leaves", follower.Leave())
		leader.Join()
		p := third.SendJoin()
		t.WaitUntil("the rebalance", func() bool { return leader.HeartbeatAtNewestVersion() == kerr.RebalanceInProgress.Code })
		leader.Join()
		third.AwaitJoinResponse(p)
	}, "group.max.size=2")
}

func TestTopicDeletionDisabled(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		topic := t.CreateUniqueTopic(1)
		t.ForEachAPIVersion(kmsg.DeleteTopics, 0, 6, func(v int16) {
			req := kmsg.NewPtrDeleteTopicsRequest()
			req.TopicNames = []string{topic}
			rt := kmsg.NewDeleteTopicsRequestTopic()
			rt.Topic = &topic
			req.Topics = append(req.Topics, rt)
			want := kerr.TopicDeletionDisabled
			if v < 3 {
				want = kerr.InvalidRequest
			}
			got := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.DeleteTopicsResponse](t, v, req).Topics)
			t.RequireStringEqual("topic", got.Topic, topic)
			t.RequireErrorCode("delete", got.ErrorCode, want)
		})
		scenario.RequireEqual(t, "it is there", t.TopicExists(topic), true)
	}, "delete.topic.enable=false")
}

func TestAutoCreationDisabled(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		t.ForEachAPIVersion(kmsg.Metadata, 0, 13, func(v int16) {
			name := t.UniqueName("missing")
			req := scenario.NewMetadataRequest(name)
			req.AllowAutoTopicCreation = true
			rt := scenario.RequireOneElement(t, "topics", scenario.RoundTrip[*kmsg.MetadataResponse](t, v, req).Topics)
			t.RequireErrorCode("topic", rt.ErrorCode, kerr.UnknownTopicOrPartition)
			scenario.RequireEqual(t, "it is there", t.TopicExists(name), false)
		})
	}, "auto.create.topics.enable=false")
}

func TestDefaultsOfNewTopics(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		name := t.UniqueName("auto")
		req := scenario.NewMetadataRequest(name)
		req.AllowAutoTopicCreation = true
		scenario.RoundTrip[*kmsg.MetadataResponse](t, 9, req)
		t.WaitUntil("the topic", func() bool { return t.TopicExists(name) })
		t.WaitForPartitions(name, 7)
		scenario.RequireEqual(t, "partitions", len(t.TopicMetadata(9, name).Partitions), 7)
		scenario.RequireEqual(t, "max.message.bytes", t.TopicConfigValue(name, "max.message.bytes"), "2000")
		t.RequireErrorCode("produce", t.Produce(9, name, scenario.NewBatchOfSize(3000).Bytes()).ErrorCode, kerr.MessageTooLarge)
		got := t.DescribeConfigs(4, kmsg.ConfigResourceTypeTopic, name, []string{"max.message.bytes"}, nil)
		scenario.RequireEqual(t, "source", scenario.RequireOneElement(t, "settings", got.Configs).Source, kmsg.ConfigSourceStaticBrokerConfig)
		findScenario(t, "topics.create.defaults")(t)
	}, "num.partitions=7", "message.max.bytes=2000")
}

func TestOffsetMetadataLimit(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		group, topic := t.NewGroupID(), t.CreateUniqueTopic(1)
		t.RequireNoErrorCode("ten", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(8, group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 1, Metadata: new("0123456789")})))
		t.RequireErrorCode("eleven", scenario.RequireOneElement(t, "partitions", t.CommitOffsets(8, group, topic, scenario.OffsetToCommit{Partition: 0, Offset: 1, Metadata: new("01234567890")})), kerr.OffsetMetadataTooLarge)
	}, "offset.metadata.max.bytes=10")
}

func TestSessionTimeoutBounds(t *testing.T) {
	runWithConfig(t, func(t *scenario.T) {
		group := t.NewGroupID()
		for ms, want := range map[int32]*kerr.Error{99: kerr.InvalidSessionTimeout, 100: kerr.MemberIDRequired, 200: kerr.MemberIDRequired, 201: kerr.InvalidSessionTimeout} {
			m := t.NewClassicGroupMember(group)
			m.Session = ms
			t.RequireErrorCode("join", m.TryJoin(8).ErrorCode, want)
		}
	}, "group.min.session.timeout.ms=100", "group.max.session.timeout.ms=200")
}

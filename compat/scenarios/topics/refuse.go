package topics

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// refuseScenarios test topics that CreateTopics rejects.
var refuseScenarios = []scenario.Scenario{
	{ID: "topics.create.exists", Level: scenario.Core, Rule: "CreateTopics returns TOPIC_ALREADY_EXISTS for an existing topic.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateExistingTopic},
	{ID: "topics.create.names", Level: scenario.Core, Rule: "CreateTopics returns INVALID_TOPIC_EXCEPTION for an invalid name.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateWithInvalidNames},
	{ID: "topics.create.collision", Level: scenario.Detail, Rule: "CreateTopics returns INVALID_TOPIC_EXCEPTION for a name that differs from an existing one only in dots and underscores.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateWithCollidingName},
	{ID: "topics.create.partitions", Level: scenario.Core, Rule: "CreateTopics returns INVALID_PARTITIONS for an invalid number of partitions.", Sources: []string{"ReplicationControlManager.java"}, Run: expectCreateRejected(func(r *kmsg.CreateTopicsRequestTopic, i int) { r.NumPartitions = []int32{0, -2, -100}[i] }, 3, kerr.InvalidPartitions)},
	{ID: "topics.create.replication", Level: scenario.Core, Rule: "CreateTopics returns INVALID_REPLICATION_FACTOR for an invalid replication factor.", Sources: []string{"ReplicationControlManager.java"}, Run: expectCreateRejected(func(r *kmsg.CreateTopicsRequestTopic, i int) { r.ReplicationFactor = []int16{0, -2, 3000, 32767}[i] }, 4, kerr.InvalidReplicationFactor)},
	{ID: "topics.create.too-many-partitions", Level: scenario.Detail, Rule: "CreateTopics rejects a huge number of partitions, and the broker keeps running.", Sources: []string{"ReplicationControlManager.java", "KAFKA-14996"}, Exhausting: true, Run: testCreateWithTooManyPartitions},
	{ID: "topics.create.config.null", Level: scenario.Detail, Rule: "CreateTopics returns INVALID_CONFIG for a config without a value.", Sources: []string{"ReplicationControlManager.java", "KAFKA-9695"}, Run: expectCreateRejected(func(r *kmsg.CreateTopicsRequestTopic, _ int) {
		r.Configs = parseTopicConfigs("retention.ms")
		r.Configs[0].Value = nil
	}, 1, kerr.InvalidConfig)},
	{ID: "topics.create.config.unknown", Level: scenario.Core, Rule: "CreateTopics returns INVALID_CONFIG for an unknown config.", Sources: []string{"ControllerConfigurationValidator.scala"}, Run: expectCreateRejected(func(r *kmsg.CreateTopicsRequestTopic, _ int) { r.Configs = parseTopicConfigs("foo.bar.baz=1") }, 1, kerr.InvalidConfig)},
	{ID: "topics.create.config.values", Level: scenario.Core, Rule: "CreateTopics returns INVALID_CONFIG for a value that is out of range.", Sources: []string{"ControllerConfigurationValidator.scala"}, Run: testCreateWithInvalidConfigs},
	{ID: "topics.create.duplicate", Level: scenario.Detail, Rule: "CreateTopics returns INVALID_REQUEST for a topic that the request names twice, and does not create it.", Sources: []string{"ControllerApis.scala"}, Run: testCreateRejectsDuplicateNames},
	{ID: "topics.create.metadata-topic", Level: scenario.Detail, Rule: "CreateTopics cannot create __cluster_metadata.", Sources: []string{"ControllerApis.scala"}, Run: testCannotCreateMetadataTopic},
	{ID: "topics.create.rejected-has-no-configs", Level: scenario.Detail, Rule: "From version 5 a topic that CreateTopics did not create has an empty list of configs, not null.", Sources: []string{"KIP-525"}, Run: testRejectedTopicHasEmptyConfigs},
}

// badSettings are topic configs with invalid values.
var badSettings = []string{
	"retention.ms=abc", "retention.ms=-2", "cleanup.policy=burn", "compression.type=rar", "max.message.bytes=-1",
	"segment.bytes=1", "min.insync.replicas=0", "message.timestamp.type=Never", "min.cleanable.dirty.ratio=1.1",
	"preallocate=maybe", "segment.ms=0", "compression.gzip.level=10", "min.compaction.lag.ms=-1", "index.interval.bytes=-1",
	"unclean.leader.election.enable=", "max.compaction.lag.ms=0", "leader.replication.throttled.replicas=nonsense",
}

func parseTopicConfigs(settings ...string) []kmsg.CreateTopicsRequestTopicConfig {
	return scenario.NewCreateTopicsRequest("", 1, settings...).Topics[0].Configs
}

// expectCreateRejected returns a scenario function that tries to create n invalid topics with every
// CreateTopics version. spoil makes the request for topic number i invalid. The broker must reject
// each topic with the error want and with an error message.
func expectCreateRejected(spoil func(r *kmsg.CreateTopicsRequestTopic, i int), n int, want *kerr.Error) func(*scenario.T) {
	return func(t *scenario.T) {
		t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
			for i := range n {
				name := t.UniqueName("refused")
				req := scenario.NewCreateTopicsRequest(name, 1)
				spoil(&req.Topics[0], i)
				got := t.TryCreateTopic(v, req)
				t.RequireErrorCode("create "+scenario.FormatValue(req.Topics[0]), got.ErrorCode, want)
				if v >= 1 {
					t.CheckErrorMessage(got.ErrorMessage, "")
				}
				if v >= 5 {
					scenario.CheckDetail(t, "partitions", got.NumPartitions, -1)
					scenario.CheckDetail(t, "replication factor", got.ReplicationFactor, -1)
				}
				scenario.RequireEqual(t, "the topic exists", t.TopicExists(name), false)
			}
		})
	}
}

// testCreateWithInvalidConfigs tests every invalid config with the newest CreateTopics version, and one
// invalid config with every version.
func testCreateWithInvalidConfigs(t *scenario.T) {
	version := t.NewestAPIVersion(kmsg.CreateTopics, 7)
	for _, s := range badSettings {
		got := t.TryCreateTopic(version, scenario.NewCreateTopicsRequest(t.UniqueName("refused"), 1, s))
		t.RequireErrorCode(s, got.ErrorCode, kerr.InvalidConfig)
	}
	expectCreateRejected(func(r *kmsg.CreateTopicsRequestTopic, _ int) { r.Configs = parseTopicConfigs("retention.ms=abc") }, 1, kerr.InvalidConfig)(t)
}

func testCreateExistingTopic(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		got := t.TryCreateTopic(v, scenario.NewCreateTopicsRequest(topic, 1))
		t.RequireErrorCode("create", got.ErrorCode, kerr.TopicAlreadyExists)
		if v >= 1 {
			t.CheckErrorMessage(got.ErrorMessage, topic)
		}
		req := scenario.NewCreateTopicsRequest(topic, 1)
		req.ValidateOnly = v >= 1
		t.RequireErrorCode("validate", t.TryCreateTopic(v, req).ErrorCode, kerr.TopicAlreadyExists)
	})
}

func testCreateWithInvalidNames(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		for _, name := range []string{"", ".", "..", "a b", "a/b", "ä", "a\x00b", strings.Repeat("x", 250)} {
			req := scenario.NewCreateTopicsRequest(name, 1)
			t.RequireErrorCode(fmt.Sprintf("%q", name), t.TryCreateTopic(v, req).ErrorCode, kerr.InvalidTopicException)
		}
	})
	name := t.UniqueName("long-")
	name += strings.Repeat("x", 249-len(name))
	t.CreateTopic(name, 1)
}

func testCreateWithCollidingName(t *scenario.T) {
	a := t.UniqueName("a.b")
	t.CreateTopic(a, 1)
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		got := t.TryCreateTopic(v, scenario.NewCreateTopicsRequest(strings.ReplaceAll(a, ".", "_"), 1))
		t.RequireErrorCode("create", got.ErrorCode, kerr.InvalidTopicException)
	})
}

func testCreateWithTooManyPartitions(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		for _, n := range []int32{2_000_000_000, 10_001} {
			got := t.TryCreateTopic(v, scenario.NewCreateTopicsRequest(t.UniqueName("t"), n))
			if got.ErrorCode != kerr.PolicyViolation.Code && got.ErrorCode != kerr.InvalidPartitions.Code {
				t.Fatalf("%d partitions: got error %s, want POLICY_VIOLATION or INVALID_PARTITIONS", n, scenario.ErrorCodeName(got.ErrorCode))
			}
		}
	})
}

func testCreateRejectsDuplicateNames(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		name, other := t.UniqueName("t"), t.UniqueName("t")
		req := scenario.NewCreateTopicsRequest(name, 1)
		req.Topics = append(req.Topics, scenario.NewCreateTopicsRequest(name, 1).Topics[0], scenario.NewCreateTopicsRequest(other, 1).Topics[0])
		t.DeleteTopicOnCleanup(other)
		t.DeleteTopicOnCleanup(name)
		got := map[string]int16{}
		for _, rt := range scenario.RoundTrip[*kmsg.CreateTopicsResponse](t, v, req).Topics {
			got[rt.Topic] = rt.ErrorCode
		}
		scenario.RequireEqual(t, "topics in the answer", len(got), 2)
		t.RequireErrorCode("twice", got[name], kerr.InvalidRequest)
		t.RequireNoErrorCode("once", got[other])
		scenario.RequireEqual(t, "the topic exists", t.TopicExists(name), false)
	})
}

func testCannotCreateMetadataTopic(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		t.RequireErrorCode("create", t.TryCreateTopic(v, scenario.NewCreateTopicsRequest("__cluster_metadata", 1)).ErrorCode, kerr.InvalidRequest)
	})
}

func testRejectedTopicHasEmptyConfigs(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 5, 7, func(v int16) {
		got := t.TryCreateTopic(v, scenario.NewCreateTopicsRequest("not/a/name", 1))
		t.RequireErrorCode("create", got.ErrorCode, kerr.InvalidTopicException)
		if got.Configs == nil {
			t.Fatalf("the configs are null")
		}
		scenario.RequireEqual(t, "settings", len(got.Configs), 0)
	})
}

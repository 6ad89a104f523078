package topics

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// createScenarios test CreateTopics.
var createScenarios = []scenario.Scenario{
	{ID: "topics.create.versions", Level: scenario.Core, Rule: "CreateTopics returns the partitions, replicas and configs from version 5, and the topic id from version 7.", Sources: []string{"KIP-525", "KIP-516"}, Run: testCreateTopicsInAllVersions},
	{ID: "topics.create.validate-only", Level: scenario.Core, Rule: "CreateTopics with validate_only succeeds and creates nothing.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateValidateOnly},
	{ID: "topics.create.defaults", Level: scenario.Core, Rule: "For -1 partitions or replicas CreateTopics uses the broker's defaults.", Sources: []string{"KIP-464"}, Run: testCreateUsesBrokerDefaults},
	{ID: "topics.create.assignment", Level: scenario.Core, Rule: "CreateTopics accepts a manual replica assignment and creates its partitions.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateWithManualAssignment},
	{ID: "topics.create.assignment.invalid", Level: scenario.Core, Rule: "CreateTopics returns INVALID_REPLICA_ASSIGNMENT for an assignment with gaps, without brokers or with unknown ones.", Sources: []string{"ReplicationControlManager.java", "KAFKA-14129"}, Run: testCreateWithInvalidAssignment},
	{ID: "topics.create.assignment.and-counts", Level: scenario.Detail, Rule: "CreateTopics returns INVALID_REQUEST for an assignment together with a number of partitions or replicas.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateRejectsAssignmentWithCounts},
	{ID: "topics.create.partial", Level: scenario.Core, Rule: "An invalid topic in CreateTopics does not affect the others.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreatePartialFailure},
	{ID: "topics.create.nothing", Level: scenario.Detail, Rule: "CreateTopics without topics returns no topics.", Sources: []string{"ReplicationControlManager.java"}, Run: testCreateWithoutTopics},
	{ID: "topics.create.all-fields", Level: scenario.Detail, Rule: "In every version CreateTopics returns a result for each topic: id, partitions and configs, or an error code and a message.", Sources: []string{"KIP-525"}, Run: testCreateTopicsResponseFields},
}

func testCreateTopicsInAllVersions(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		name := t.UniqueName("t")
		got := t.TryCreateTopic(v, scenario.NewCreateTopicsRequest(name, 3, "retention.ms=12345", "cleanup.policy=compact,delete"))
		t.RequireNoErrorCode("create", got.ErrorCode)
		t.CheckDetails(func() {
			if got.ErrorMessage != nil {
				t.Fatalf("a success has the message %q", *got.ErrorMessage)
			}
		})
		t.WaitForPartitions(name, 3)
		checkCreatedTopicDetails(t, v, got, 3)
		if v >= 7 {
			scenario.RequireEqual(t, "topic id", got.TopicID, t.TopicID(name))
		}
	})
}

// checkCreatedTopicDetails checks the CreateTopics response fields that exist in version 5 and
// later. The topic must have been requested with retention.ms=12345.
func checkCreatedTopicDetails(t *scenario.T, v int16, got kmsg.CreateTopicsResponseTopic, partitions int32) {
	if v < 5 {
		return
	}
	scenario.RequireEqual(t, "partitions", got.NumPartitions, partitions)
	scenario.RequireEqual(t, "replication factor", got.ReplicationFactor, 1)
	scenario.RequireEqual(t, "config error", got.ConfigErrorCode, 0)
	seen := map[string]kmsg.CreateTopicsResponseTopicConfig{}
	for _, c := range got.Configs {
		seen[c.Name] = c
	}
	t.RequireStringEqual("retention.ms", seen["retention.ms"].Value, "12345")
	scenario.CheckDetail(t, "source of retention.ms", seen["retention.ms"].Source, int8(kmsg.ConfigSourceDynamicTopicConfig))
	t.CheckDetails(func() {
		t.RequireStringEqual("segment.bytes", seen["segment.bytes"].Value, "1073741824")
		scenario.RequireEqual(t, "source of segment.bytes is not the topic", seen["segment.bytes"].Source != int8(kmsg.ConfigSourceDynamicTopicConfig), true)
	})
}

func testCreateValidateOnly(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 1, 7, func(v int16) {
		name := t.UniqueName("t")
		req := scenario.NewCreateTopicsRequest(name, 4, "retention.ms=12345")
		req.ValidateOnly = true
		got := t.TryCreateTopic(v, req)
		t.RequireNoErrorCode("validate", got.ErrorCode)
		t.CheckDetails(func() { checkCreatedTopicDetails(t, v, got, 4) })
		scenario.RequireEqual(t, "the topic exists", t.TopicExists(name), false)
	})
}

func testCreateUsesBrokerDefaults(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 4, 7, func(v int16) {
		name := t.UniqueName("t")
		req := scenario.NewCreateTopicsRequest(name, -1)
		req.Topics[0].ReplicationFactor = -1
		got := t.TryCreateTopic(v, req)
		t.RequireNoErrorCode("create", got.ErrorCode)
		t.WaitUntil("the topic", func() bool { return t.TopicExists(name) })
		partitions := len(t.TopicMetadata(t.NewestAPIVersion(kmsg.Metadata, 8), name).Partitions)
		scenario.RequireEqual(t, "the topic has partitions", partitions > 0, true)
		if v >= 5 {
			scenario.RequireEqual(t, "partitions", int(got.NumPartitions), partitions)
		}
		t.CheckDetails(func() {
			configured := t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), "num.partitions")
			scenario.RequireEqual(t, "num.partitions", configured, strconv.Itoa(partitions))
		})
	})
}

// newManualAssignmentRequest returns a CreateTopics request with a manual replica assignment.
// replicas maps each partition number to the broker ids of its replicas.
func newManualAssignmentRequest(name string, replicas map[int32][]int32) *kmsg.CreateTopicsRequest {
	req := scenario.NewCreateTopicsRequest(name, -1)
	req.Topics[0].ReplicationFactor = -1
	for p := range int32(10) {
		if rs, ok := replicas[p]; ok {
			a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: rs}
			req.Topics[0].ReplicaAssignment = append(req.Topics[0].ReplicaAssignment, a)
		}
	}
	return req
}

func testCreateWithManualAssignment(t *scenario.T) {
	node := t.CurrentBrokerID()
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		name := t.UniqueName("t")
		got := t.TryCreateTopic(v, newManualAssignmentRequest(name, map[int32][]int32{0: {node}, 1: {node}, 2: {node}}))
		t.RequireNoErrorCode("create", got.ErrorCode)
		t.WaitForPartitions(name, 3)
		if v >= 5 {
			scenario.RequireEqual(t, "partitions", got.NumPartitions, 3)
			scenario.RequireEqual(t, "replication factor", got.ReplicationFactor, 1)
		}
	})
}

func testCreateWithInvalidAssignment(t *scenario.T) {
	node := t.CurrentBrokerID()
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		for what, a := range scenario.InOrder(map[string]map[int32][]int32{
			"a hole": {0: {node}, 2: {node}},
			"assignment that does not start at partition 0": {1: {node}},
			"no such broker":               {0: {node + 1000}},
			"no replicas":                  {0: {}},
			"the same broker twice":        {0: {node, node}},
			"a negative broker":            {0: {-1}},
			"a partition without replicas": {0: {node}, 1: {}},
		}) {
			got := t.TryCreateTopic(v, newManualAssignmentRequest(t.UniqueName("t"), a))
			t.RequireErrorCode(what, got.ErrorCode, kerr.InvalidReplicaAssignment)
		}
	})
}

func testCreateRejectsAssignmentWithCounts(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		req := newManualAssignmentRequest(t.UniqueName("t"), map[int32][]int32{0: {t.CurrentBrokerID()}})
		req.Topics[0].NumPartitions = 1
		t.RequireErrorCode("with partitions", t.TryCreateTopic(v, req).ErrorCode, kerr.InvalidRequest)
		req = newManualAssignmentRequest(t.UniqueName("t"), map[int32][]int32{0: {t.CurrentBrokerID()}})
		req.Topics[0].ReplicationFactor = 1
		t.RequireErrorCode("with replicas", t.TryCreateTopic(v, req).ErrorCode, kerr.InvalidRequest)
	})
}

func testCreatePartialFailure(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		good, bad := t.UniqueName("t"), t.UniqueName("t")
		req := scenario.NewCreateTopicsRequest(bad, 0)
		req.Topics = append(req.Topics, scenario.NewCreateTopicsRequest(good, 1).Topics[0])
		t.DeleteTopicOnCleanup(good)
		t.DeleteTopicOnCleanup(bad)
		got := map[string]int16{}
		for _, rt := range scenario.RoundTrip[*kmsg.CreateTopicsResponse](t, v, req).Topics {
			got[rt.Topic] = rt.ErrorCode
		}
		scenario.RequireEqual(t, "topics in the answer", len(got), 2)
		t.RequireErrorCode("bad", got[bad], kerr.InvalidPartitions)
		t.RequireNoErrorCode("good", got[good])
		t.WaitUntil("the valid topic", func() bool { return t.TopicExists(good) })
		scenario.RequireEqual(t, "the invalid topic exists", t.TopicExists(bad), false)
	})
}

func testCreateWithoutTopics(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		scenario.RequireEqual(t, "topics", len(scenario.RoundTrip[*kmsg.CreateTopicsResponse](t, v, kmsg.NewPtrCreateTopicsRequest()).Topics), 0)
	})
}

func testCreateTopicsResponseFields(t *scenario.T) {
	version := t.NewestAPIVersion(kmsg.DescribeConfigs, 2)
	t.ForEachAPIVersion(kmsg.CreateTopics, 0, 7, func(v int16) {
		name, twice := t.UniqueName("t"), t.UniqueName("none")
		req := scenario.NewCreateTopicsRequest(name, 2, "retention.ms=12345")
		req.Topics = append(req.Topics, scenario.NewCreateTopicsRequest(twice, 0).Topics...)
		got := scenario.RoundTrip[*kmsg.CreateTopicsResponse](t, v, req)
		t.DeleteTopicOnCleanup(name)
		t.WaitForPartitions(name, 2)
		slices.SortFunc(got.Topics, func(a, b kmsg.CreateTopicsResponseTopic) int { return -strings.Compare(a.Topic, b.Topic) })
		described := scenario.ConfigsByName(t.DescribeConfigs(version, kmsg.ConfigResourceTypeTopic, name, nil, nil).Configs)
		made := scenario.BuildWithDefaults(func(rt *kmsg.CreateTopicsResponseTopic) {
			rt.Topic, rt.TopicID, rt.NumPartitions, rt.ReplicationFactor = name, t.TopicID(name), 2, 1
			for _, c := range described {
				rt.Configs = append(rt.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: c.Name, Value: c.Value, ReadOnly: c.ReadOnly, Source: int8(c.Source), IsSensitive: c.IsSensitive})
			}
		})
		refused := scenario.BuildWithDefaults(func(rt *kmsg.CreateTopicsResponseTopic) {
			rt.Topic, rt.ErrorCode, rt.ErrorMessage = twice, kerr.InvalidPartitions.Code, new("Number of partitions was set to an invalid non-positive value.")
			rt.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		})
		for _, rt := range []*kmsg.CreateTopicsResponseTopic{&made, &got.Topics[0]} {
			scenario.SortBy(rt.Configs, func(x kmsg.CreateTopicsResponseTopicConfig) string { return x.Name })
		}
		scenario.RequireEqualFields(t, "CreateTopics", got, scenario.BuildPtrWithDefaults(func(r *kmsg.CreateTopicsResponse) {
			r.Topics = []kmsg.CreateTopicsResponseTopic{made, refused}
			slices.SortFunc(r.Topics, func(a, b kmsg.CreateTopicsResponseTopic) int { return -strings.Compare(a.Topic, b.Topic) })
		}))
	})
}

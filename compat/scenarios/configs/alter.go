package configs

import (
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// alterScenarios test AlterConfigs, including its rejection of invalid configs.
var alterScenarios = []scenario.Scenario{
	{ID: "configs.alter.replaces", Level: scenario.Core, Rule: "AlterConfigs replaces all configs of a topic.", Sources: []string{"ConfigAdminManager.scala"}, Run: testAlterReplacesAllConfigs},
	{ID: "configs.alter.errors", Level: scenario.Core, Rule: "AlterConfigs rejects unknown topics, configs and values, and changes nothing then.", Sources: []string{"ConfigAdminManager.scala"}, Run: testAlterConfigsErrors},
	{ID: "configs.small-segments", Level: scenario.Detail, Rule: "A segment.bytes below 1 MiB returns INVALID_CONFIG.", Sources: []string{"KIP-1030"}, Since: "4.0", Run: testRejectsSmallSegmentBytes},
	{ID: "configs.removed", Level: scenario.Detail, Rule: "Configs of topics that Kafka 4.0 has removed return INVALID_CONFIG.", Sources: []string{"KIP-724"}, Since: "4.0", Run: testRejectsConfigsRemovedInKafka4},
	{ID: "configs.alter.all-fields", Level: scenario.Detail, Rule: "In every version AlterConfigs and IncrementalAlterConfigs return an error code and a message for each resource.", Sources: []string{"ConfigAdminManager.scala"}, Run: testAlterConfigsResponses},
}

func newAlterConfigsRequest(topic string, settings ...string) *kmsg.AlterConfigsRequest {
	rr := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, s := range settings {
		rc := kmsg.NewAlterConfigsRequestResourceConfig()
		name, value, given := strings.Cut(s, "=")
		rc.Name = name
		if given {
			rc.Value = &value
		}
		rr.Configs = append(rr.Configs, rc)
	}
	return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{rr}}
}

func testAlterReplacesAllConfigs(t *scenario.T) {
	defaultRetention := t.TopicConfigValue(t.CreateUniqueTopic(1), "retention.ms")
	defaultSegmentBytes := t.TopicConfigValue(t.CreateUniqueTopic(1), "segment.bytes")
	t.ForEachAPIVersion(kmsg.AlterConfigs, 0, 2, func(v int16) {
		topic := t.CreateUniqueTopic(1, "retention.ms=1000000", "segment.bytes=2000000")
		got := scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.AlterConfigsResponse](t, v, newAlterConfigsRequest(topic, "retention.ms=2000000")).Resources)
		t.RequireNoErrorCode("alter", got.ErrorCode)
		scenario.RequireEqual(t, "resource", got.ResourceName, topic)
		t.WaitForTopicConfig(topic, "retention.ms", "2000000")
		t.WaitForTopicConfig(topic, "segment.bytes", defaultSegmentBytes)
		t.RequireNoErrorCode("alter without configs", scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.AlterConfigsResponse](t, v, newAlterConfigsRequest(topic)).Resources).ErrorCode)
		t.WaitForTopicConfig(topic, "retention.ms", defaultRetention)
		req := newAlterConfigsRequest(topic, "retention.ms=5")
		req.ValidateOnly = true
		t.RequireNoErrorCode("validate", scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.AlterConfigsResponse](t, v, req).Resources).ErrorCode)
		scenario.RequireEqual(t, "retention.ms", t.TopicConfigValue(topic, "retention.ms"), defaultRetention)
	})
}

func testAlterConfigsErrors(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "retention.ms=1000000")
	t.ForEachAPIVersion(kmsg.AlterConfigs, 0, 2, func(v int16) {
		try := func(what string, req *kmsg.AlterConfigsRequest, want *kerr.Error) {
			got := scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.AlterConfigsResponse](t, v, req).Resources)
			scenario.RequireEqual(t, "resource", got.ResourceName, req.Resources[0].ResourceName)
			t.RequireErrorCode(what, got.ErrorCode, want)
			t.CheckErrorMessage(got.ErrorMessage, "")
		}
		try("unknown topic", newAlterConfigsRequest(t.UniqueName("missing"), "retention.ms=1"), kerr.UnknownTopicOrPartition)
		try("unknown setting", newAlterConfigsRequest(topic, "foo.bar=1"), kerr.InvalidConfig)
		try("bad value", newAlterConfigsRequest(topic, "retention.ms=abc"), kerr.InvalidConfig)
		t.CheckDetails(func() { try("null", newAlterConfigsRequest(topic, "retention.ms"), kerr.InvalidRequest) })
		// A request that lists the same resource twice is not tested, because Kafka 4.2 never
		// responds to it.
	})
	scenario.RequireEqual(t, "retention.ms", t.TopicConfigValue(topic, "retention.ms"), "1000000")
}

func testRejectsSmallSegmentBytes(t *scenario.T) {
	for _, size := range []string{"13", "14", "1048575"} {
		req := scenario.NewCreateTopicsRequest(t.UniqueName("t"), 1, "segment.bytes="+size)
		got := t.TryCreateTopic(t.NewestAPIVersion(kmsg.CreateTopics, 5), req)
		t.RequireErrorCode("segment.bytes="+size, got.ErrorCode, kerr.InvalidConfig)
	}
}

func testRejectsConfigsRemovedInKafka4(t *scenario.T) {
	for _, s := range []string{"message.format.version=2.8", "message.timestamp.difference.max.ms=1000", "message.downconversion.enable=true"} {
		name := t.UniqueName("t")
		got := t.TryCreateTopic(t.NewestAPIVersion(kmsg.CreateTopics, 5), scenario.NewCreateTopicsRequest(name, 1, s))
		t.RequireErrorCode(s, got.ErrorCode, kerr.InvalidConfig)
	}
}

func testAlterConfigsResponses(t *scenario.T) {
	topic, missing, other := t.CreateUniqueTopic(1), t.UniqueName("missing"), strconv.Itoa(int(t.CurrentBrokerID()+1))
	names := []string{topic, missing, other, "many"}
	kind := func(name string) kmsg.ConfigResourceType {
		if name == topic || name == missing {
			return kmsg.ConfigResourceTypeTopic
		}
		return kmsg.ConfigResourceTypeBroker
	}
	type told struct {
		code int16
		says *string
	}
	want := map[string]told{
		topic:   {0, nil},
		missing: {kerr.UnknownTopicOrPartition.Code, new("The topic '" + missing + "' does not exist.")},
		other:   {kerr.InvalidRequest.Code, new("Unexpected broker id, expected " + t.CurrentBrokerIDString() + ", but received " + other)},
		"many":  {kerr.InvalidRequest.Code, new("Node id must be an integer, but it is: many")},
	}
	t.ForEachAPIVersion(kmsg.AlterConfigs, 0, 2, func(v int16) {
		req, resp := kmsg.NewPtrAlterConfigsRequest(), kmsg.NewPtrAlterConfigsResponse()
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.AlterConfigsRequestResource{
				ResourceType: kind(name), ResourceName: name,
				Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("777")}},
			})
			resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource{ResourceType: kind(name), ResourceName: name, ErrorCode: want[name].code, ErrorMessage: want[name].says})
		}
		got := scenario.RoundTrip[*kmsg.AlterConfigsResponse](t, v, req)
		for _, r := range []*kmsg.AlterConfigsResponse{got, resp} {
			scenario.SortBy(r.Resources, func(x kmsg.AlterConfigsResponseResource) string { return x.ResourceName })
		}
		scenario.RequireEqualFields(t, "AlterConfigs", got, resp)
		scenario.WaitUntilEqual(t, "retention.ms", func() string { return t.TopicConfigValue(topic, "retention.ms") }, "777")
	})
	t.ForEachAPIVersion(kmsg.IncrementalAlterConfigs, 0, 1, func(v int16) {
		req, resp := kmsg.NewPtrIncrementalAlterConfigsRequest(), kmsg.NewPtrIncrementalAlterConfigsResponse()
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kind(name), ResourceName: name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("888")}},
			})
			resp.Resources = append(resp.Resources, kmsg.IncrementalAlterConfigsResponseResource{ResourceType: kind(name), ResourceName: name, ErrorCode: want[name].code, ErrorMessage: want[name].says})
		}
		got := scenario.RoundTrip[*kmsg.IncrementalAlterConfigsResponse](t, v, req)
		for _, r := range []*kmsg.IncrementalAlterConfigsResponse{got, resp} {
			scenario.SortBy(r.Resources, func(x kmsg.IncrementalAlterConfigsResponseResource) string { return x.ResourceName })
		}
		scenario.RequireEqualFields(t, "IncrementalAlterConfigs", got, resp)
		scenario.WaitUntilEqual(t, "retention.ms", func() string { return t.TopicConfigValue(topic, "retention.ms") }, "888")
	})
}

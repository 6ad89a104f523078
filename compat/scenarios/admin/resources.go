package admin

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// resourcesScenarios test config resources other than topics and brokers: groups, client
// metrics and loggers.
var resourcesScenarios = []scenario.Scenario{
	{ID: "admin.config-resources", Level: scenario.Core, Rule: "ListConfigResources returns topics, brokers and groups that have configs; version 0 returns only client metrics.", Sources: []string{"KIP-1142"}, Since: "4.1", Run: testListConfigResources},
	{ID: "admin.config-resources.groups", Level: scenario.Core, Rule: "ListConfigResources returns a group after the group got a config.", Sources: []string{"KIP-1142"}, Since: "4.1", Run: testConfigResourcesIncludeGroups},
	{ID: "admin.client-metrics", Level: scenario.Core, Rule: "A subscription to client metrics is a config resource that IncrementalAlterConfigs can change and DescribeConfigs can read.", Sources: []string{"KIP-714"}, Since: "3.7", Run: testAlterClientMetricsConfigs},
	{ID: "admin.loggers.alter", Level: scenario.Detail, Rule: "The level of a logger can be set but not appended to.", Sources: []string{"KIP-412"}, Alone: true, Run: testAlterBrokerLoggerConfigs},
	{ID: "admin.config-resources.all-fields", Level: scenario.Detail, Rule: "ListConfigResources returns types and names, and rejects unknown types.", Sources: []string{"KIP-1142"}, Since: "4.1", Run: testListConfigResourcesResponse},
}

// listConfigResources returns the names of resources by type, and the error code.
func listConfigResources(t *scenario.T, version int16, kinds ...kmsg.ConfigResourceType) (map[kmsg.ConfigResourceType][]string, int16) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	for _, k := range kinds {
		req.ResourceTypes = append(req.ResourceTypes, int8(k))
	}
	resp := scenario.RoundTrip[*kmsg.ListConfigResourcesResponse](t, version, req)
	got := map[kmsg.ConfigResourceType][]string{}
	for _, r := range resp.ConfigResources {
		kind := kmsg.ConfigResourceType(r.Type)
		if version == 0 { // Version 0 does not return the type.
			kind = kmsg.ConfigResourceTypeClientMetrics
		}
		got[kind] = append(got[kind], r.Name)
	}
	return got, resp.ErrorCode
}

func testListConfigResources(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	metrics := t.UniqueName("metrics")
	newest := t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1)
	t.ResetConfigsOnCleanup(newest, kmsg.ConfigResourceTypeClientMetrics, metrics, "interval.ms")
	t.RequireNoErrorCode("set", t.AlterConfigs(newest, kmsg.ConfigResourceTypeClientMetrics, metrics, scenario.NewSetConfigChange("interval.ms", "60000")).ErrorCode)
	listed := func(v int16, kinds ...kmsg.ConfigResourceType) map[kmsg.ConfigResourceType][]string {
		got, code := listConfigResources(t, v, kinds...)
		t.RequireNoErrorCode("list", code)
		return got
	}
	t.ForEachAPIVersion(kmsg.ListConfigResources, 0, 0, func(v int16) {
		t.WaitUntil("the subscription", func() bool {
			return slices.Contains(listed(v)[kmsg.ConfigResourceTypeClientMetrics], metrics)
		})
		scenario.RequireEqual(t, "the topic is there", slices.Contains(listed(v)[kmsg.ConfigResourceTypeClientMetrics], topic), false)
	})
	t.ForEachAPIVersion(kmsg.ListConfigResources, 1, 1, func(v int16) {
		here := map[kmsg.ConfigResourceType]string{
			kmsg.ConfigResourceTypeTopic: topic, kmsg.ConfigResourceTypeClientMetrics: metrics,
			kmsg.ConfigResourceTypeBroker: t.CurrentBrokerIDString(), kmsg.ConfigResourceTypeBrokerLogger: t.CurrentBrokerIDString(),
		}
		for kind, name := range here {
			t.WaitUntil("the created topic", func() bool { return slices.Contains(listed(v)[kind], name) })
			alone := listed(v, kind, kind) // A type that is requested twice is returned only once.
			scenario.RequireEqual(t, "kinds", len(alone), 1)
			times := 0
			for _, n := range alone[kind] {
				if n == name {
					times++
				}
			}
			scenario.RequireEqual(t, fmt.Sprint(kind, " ", name, " is told"), times, 1)
		}
		scenario.RequireEqual(t, "kinds", len(listed(v, kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker)), 2)
		t.CheckDetails(func() {
			for _, kind := range []kmsg.ConfigResourceType{0, 3, 64} {
				got, code := listConfigResources(t, v, kmsg.ConfigResourceTypeTopic, kind)
				t.RequireErrorCode("an unknown resource type", code, kerr.UnsupportedVersion)
				scenario.RequireEqual(t, "kinds", len(got), 0)
			}
		})
	})
}

func testConfigResourcesIncludeGroups(t *scenario.T) {
	const kind = kmsg.ConfigResourceTypeGroupConfig
	group := t.UniqueName("group")
	newest := t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1)
	t.ForEachAPIVersion(kmsg.ListConfigResources, 1, 1, func(v int16) {
		there := func() bool {
			got, code := listConfigResources(t, v, kind)
			t.RequireNoErrorCode("list", code)
			return slices.Contains(got[kind], group)
		}
		scenario.RequireEqual(t, "listed before", there(), false)
		t.ResetConfigsOnCleanup(newest, kind, group, "consumer.session.timeout.ms")
		t.RequireNoErrorCode("set", t.AlterConfigs(newest, kind, group, scenario.NewSetConfigChange("consumer.session.timeout.ms", "50000")).ErrorCode)
		t.WaitUntil("the group", there)
		// The result after deleting the group's last config is not tested, because it depends
		// on the release: Kafka 4.2 keeps listing the group until a restart, and later
		// releases do not.
	})
}

func testAlterClientMetricsConfigs(t *scenario.T) {
	name := t.UniqueName("metrics")
	const kind = kmsg.ConfigResourceTypeClientMetrics
	t.ForEachAPIVersion(kmsg.IncrementalAlterConfigs, 0, 1, func(v int16) {
		t.ResetConfigsOnCleanup(v, kind, name, "interval.ms", "metrics")
		t.RequireNoErrorCode("set", t.AlterConfigs(v, kind, name, scenario.NewSetConfigChange("interval.ms", "60000"), scenario.NewSetConfigChange("metrics", "org.apache.kafka.producer")).ErrorCode)
		t.CheckDetails(func() {
			t.RequireErrorCode("too often", t.AlterConfigs(v, kind, name, scenario.NewSetConfigChange("interval.ms", "1")).ErrorCode, kerr.InvalidRequest)
			t.RequireErrorCode("unknown", t.AlterConfigs(v, kind, name, scenario.NewSetConfigChange("foo", "1")).ErrorCode, kerr.InvalidRequest)
			t.RequireErrorCode("bad pattern", t.AlterConfigs(v, kind, name, scenario.NewSetConfigChange("match", "nonsense")).ErrorCode, kerr.InvalidConfig)
		})
		t.WaitUntil("the setting", func() bool {
			got := t.DescribeConfigs(t.NewestAPIVersion(kmsg.DescribeConfigs, 4), kind, name, nil, nil)
			t.RequireNoErrorCode("describe", got.ErrorCode)
			return scenario.ValueOrDefault(scenario.ConfigsByName(got.Configs)["interval.ms"].Value, "") == "60000"
		})
	})
}

func testAlterBrokerLoggerConfigs(t *scenario.T) {
	const kind = kmsg.ConfigResourceTypeBrokerLogger
	t.ForEachAPIVersion(kmsg.IncrementalAlterConfigs, 0, 1, func(v int16) {
		t.RequireErrorCode("append", t.AlterConfigs(v, kind, t.CurrentBrokerIDString(), scenario.ConfigChange{Op: kmsg.IncrementalAlterConfigOpAppend, Name: "root", Value: new("INFO")}).ErrorCode, kerr.InvalidRequest)
		t.RequireErrorCode("another broker", t.AlterConfigs(v, kind, "4711", scenario.NewSetConfigChange("root", "INFO")).ErrorCode, kerr.InvalidRequest)
		got := t.AlterConfigs(v, kind, t.CurrentBrokerIDString(), scenario.NewSetConfigChange("kafka.no.such.logger", "DEBUG"))
		t.RequireErrorCode("no such logger", got.ErrorCode, kerr.InvalidConfig)
		t.RequireErrorCode("no such level", t.AlterConfigs(v, kind, t.CurrentBrokerIDString(), scenario.NewSetConfigChange("root", "LOUD")).ErrorCode, kerr.InvalidConfig)
		root := scenario.ConfigsByName(t.DescribeConfigs(t.NewestAPIVersion(kmsg.DescribeConfigs, 4), kind, t.CurrentBrokerIDString(), []string{"root"}, nil).Configs)["root"]
		t.RequireNoErrorCode("set", t.AlterConfigs(v, kind, t.CurrentBrokerIDString(), scenario.NewSetConfigChange("root", scenario.ValueOrDefault(root.Value, "INFO"))).ErrorCode)
	})
}

func testListConfigResourcesResponse(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.ListConfigResources, 1, 1, func(v int16) {
		list := func(kinds ...int8) *kmsg.ListConfigResourcesResponse {
			req := &kmsg.ListConfigResourcesRequest{ResourceTypes: kinds}
			got := scenario.RoundTrip[*kmsg.ListConfigResourcesResponse](t, v, req)
			got.ConfigResources = slices.DeleteFunc(got.ConfigResources, func(r kmsg.ListConfigResourcesResponseConfigResource) bool {
				return r.Type == int8(kmsg.ConfigResourceTypeTopic) && r.Name != topic
			})
			return got
		}
		of := func(kind kmsg.ConfigResourceType, name string) kmsg.ListConfigResourcesResponseConfigResource {
			return scenario.BuildWithDefaults(func(r *kmsg.ListConfigResourcesResponseConfigResource) { r.Type, r.Name = int8(kind), name })
		}
		answer := func(all ...kmsg.ListConfigResourcesResponseConfigResource) *kmsg.ListConfigResourcesResponse {
			return &kmsg.ListConfigResourcesResponse{ConfigResources: all}
		}
		scenario.RequireEqualFields(t, "topics", list(2), answer(of(kmsg.ConfigResourceTypeTopic, topic)))
		var brokers, loggers []kmsg.ListConfigResourcesResponseConfigResource
		for _, b := range t.Brokers() {
			name := strconv.Itoa(int(b.NodeID))
			brokers, loggers = append(brokers, of(kmsg.ConfigResourceTypeBroker, name)), append(loggers, of(kmsg.ConfigResourceTypeBrokerLogger, name))
		}
		scenario.RequireEqualFields(t, "brokers", list(4), answer(brokers...))
		scenario.RequireEqualFields(t, "loggers and brokers in one request", list(4, 8), answer(slices.Concat(loggers, brokers)...))
		for _, kind := range []int8{0, 1, 3, 7, 9, 15, 17, 31, 33} {
			scenario.RequireEqualFields(t, "kind "+strconv.Itoa(int(kind)), list(2, kind), &kmsg.ListConfigResourcesResponse{ErrorCode: kerr.UnsupportedVersion.Code})
		}
	})
	t.ForEachAPIVersion(kmsg.ListConfigResources, 0, 0, func(v int16) {
		got := scenario.RoundTrip[*kmsg.ListConfigResourcesResponse](t, v, kmsg.NewPtrListConfigResourcesRequest())
		t.RequireNoErrorCode("ListConfigResources", got.ErrorCode)
		for _, r := range got.ConfigResources {
			scenario.RequireEqual(t, "kind", r.Type, int8(kmsg.ConfigResourceTypeClientMetrics))
		}
	})
}

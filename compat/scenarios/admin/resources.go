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
	{ID: "admin.config-resources", Says: "ListConfigResources returns topics, brokers and groups that have configs; version 0 returns only client metrics.", Refs: []string{"KIP-1142"}, Since: "4.1", Run: checkListedConfigResources},
	{ID: "admin.config-resources.groups", Says: "ListConfigResources returns a group after the group got a config.", Refs: []string{"KIP-1142"}, Since: "4.1", Run: configResourcesIncludeGroups},
	{ID: "admin.client-metrics", Says: "Subscriptions to client metrics are a resource type with configs of their own.", Refs: []string{"KIP-714"}, Since: "3.7", Run: alterClientMetricsConfigs},
	{ID: "admin.loggers.alter", Says: "The level of a logger can be set but not appended to.", Refs: []string{"KIP-412"}, Alone: true, Run: alterLoggers},
	{ID: "admin.config-resources.whole-answer", Says: "ListConfigResources returns types and names, and rejects unknown types.", Refs: []string{"KIP-1142"}, Since: "4.1", Run: checkListConfigResourcesResponse},
}

// listConfigResources returns the names of resources by type, and the error code.
func listConfigResources(t *scenario.T, version int16, kinds ...kmsg.ConfigResourceType) (map[kmsg.ConfigResourceType][]string, int16) {
	req := kmsg.NewPtrListConfigResourcesRequest()
	for _, k := range kinds {
		req.ResourceTypes = append(req.ResourceTypes, int8(k))
	}
	resp := scenario.Ask[*kmsg.ListConfigResourcesResponse](t, version, req)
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

func checkListedConfigResources(t *scenario.T) {
	topic := t.Topic(1)
	metrics := t.Name("metrics")
	newest := t.Newest(kmsg.IncrementalAlterConfigs, 1)
	t.UnsetAtEnd(newest, kmsg.ConfigResourceTypeClientMetrics, metrics, "interval.ms")
	t.OK("set", t.Alter(newest, kmsg.ConfigResourceTypeClientMetrics, metrics, scenario.Set("interval.ms", "60000")).ErrorCode)
	listed := func(v int16, kinds ...kmsg.ConfigResourceType) map[kmsg.ConfigResourceType][]string {
		got, code := listConfigResources(t, v, kinds...)
		t.OK("list", code)
		return got
	}
	t.Each(kmsg.ListConfigResources, 0, 0, func(v int16) {
		t.Until("the subscription", func() bool {
			return slices.Contains(listed(v)[kmsg.ConfigResourceTypeClientMetrics], metrics)
		})
		scenario.Equal(t, "the topic is there", slices.Contains(listed(v)[kmsg.ConfigResourceTypeClientMetrics], topic), false)
	})
	t.Each(kmsg.ListConfigResources, 1, 1, func(v int16) {
		here := map[kmsg.ConfigResourceType]string{
			kmsg.ConfigResourceTypeTopic: topic, kmsg.ConfigResourceTypeClientMetrics: metrics,
			kmsg.ConfigResourceTypeBroker: t.NodeName(), kmsg.ConfigResourceTypeBrokerLogger: t.NodeName(),
		}
		for kind, name := range here {
			t.Until("the created topic", func() bool { return slices.Contains(listed(v)[kind], name) })
			alone := listed(v, kind, kind) // A type that is requested twice is returned only once.
			scenario.Equal(t, "kinds", len(alone), 1)
			times := 0
			for _, n := range alone[kind] {
				if n == name {
					times++
				}
			}
			scenario.Equal(t, fmt.Sprint(kind, " ", name, " is told"), times, 1)
		}
		scenario.Equal(t, "kinds", len(listed(v, kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker)), 2)
		for _, kind := range []kmsg.ConfigResourceType{0, 3, 64} {
			got, code := listConfigResources(t, v, kmsg.ConfigResourceTypeTopic, kind)
			t.Code("an unknown resource type", code, kerr.UnsupportedVersion)
			scenario.Equal(t, "kinds", len(got), 0)
		}
	})
}

func configResourcesIncludeGroups(t *scenario.T) {
	const kind = kmsg.ConfigResourceTypeGroupConfig
	group := t.Name("group")
	newest := t.Newest(kmsg.IncrementalAlterConfigs, 1)
	t.Each(kmsg.ListConfigResources, 1, 1, func(v int16) {
		there := func() bool {
			got, code := listConfigResources(t, v, kind)
			t.OK("list", code)
			return slices.Contains(got[kind], group)
		}
		scenario.Equal(t, "listed before", there(), false)
		t.UnsetAtEnd(newest, kind, group, "consumer.session.timeout.ms")
		t.OK("set", t.Alter(newest, kind, group, scenario.Set("consumer.session.timeout.ms", "50000")).ErrorCode)
		t.Until("the group", there)
		// The result after deleting the group's last config is not tested, because it depends
		// on the release: Kafka 4.2 keeps listing the group until a restart, and later
		// releases do not.
	})
}

func alterClientMetricsConfigs(t *scenario.T) {
	name := t.Name("metrics")
	const kind = kmsg.ConfigResourceTypeClientMetrics
	t.Each(kmsg.IncrementalAlterConfigs, 0, 1, func(v int16) {
		t.UnsetAtEnd(v, kind, name, "interval.ms", "metrics")
		t.OK("set", t.Alter(v, kind, name, scenario.Set("interval.ms", "60000"), scenario.Set("metrics", "org.apache.kafka.producer")).ErrorCode)
		t.Code("too often", t.Alter(v, kind, name, scenario.Set("interval.ms", "1")).ErrorCode, kerr.InvalidRequest)
		t.Code("unknown", t.Alter(v, kind, name, scenario.Set("foo", "1")).ErrorCode, kerr.InvalidRequest)
		t.Code("bad pattern", t.Alter(v, kind, name, scenario.Set("match", "nonsense")).ErrorCode, kerr.InvalidConfig)
		t.Until("the setting", func() bool {
			got := t.DescribeConfigs(t.Newest(kmsg.DescribeConfigs, 4), kind, name, nil, nil)
			t.OK("describe", got.ErrorCode)
			return scenario.ValueOr(scenario.ByName(got.Configs)["interval.ms"].Value, "") == "60000"
		})
	})
}

func alterLoggers(t *scenario.T) {
	const kind = kmsg.ConfigResourceTypeBrokerLogger
	t.Each(kmsg.IncrementalAlterConfigs, 0, 1, func(v int16) {
		got := t.Alter(v, kind, t.NodeName(), scenario.Set("kafka.no.such.logger", "DEBUG"))
		t.Code("append", t.Alter(v, kind, t.NodeName(), scenario.Change{Op: kmsg.IncrementalAlterConfigOpAppend, Name: "root", Value: new("INFO")}).ErrorCode, kerr.InvalidRequest)
		t.Code("another broker", t.Alter(v, kind, "4711", scenario.Set("root", "INFO")).ErrorCode, kerr.InvalidRequest)
		if got.ErrorCode == kerr.InvalidRequest.Code {
			t.Deviates("one-logger", "the log has a single level, which is set at the start")
			return
		}
		t.Code("no such logger", got.ErrorCode, kerr.InvalidConfig)
		t.Code("no such level", t.Alter(v, kind, t.NodeName(), scenario.Set("root", "LOUD")).ErrorCode, kerr.InvalidConfig)
		root := scenario.ByName(t.DescribeConfigs(t.Newest(kmsg.DescribeConfigs, 4), kind, t.NodeName(), []string{"root"}, nil).Configs)["root"]
		t.OK("set", t.Alter(v, kind, t.NodeName(), scenario.Set("root", scenario.ValueOr(root.Value, "INFO"))).ErrorCode)
	})
}

func checkListConfigResourcesResponse(t *scenario.T) {
	topic := t.Topic(1)
	t.Each(kmsg.ListConfigResources, 1, 1, func(v int16) {
		list := func(kinds ...int8) *kmsg.ListConfigResourcesResponse {
			req := kmsg.NewPtrListConfigResourcesRequest()
			req.ResourceTypes = kinds
			got := scenario.Ask[*kmsg.ListConfigResourcesResponse](t, v, req)
			got.ConfigResources = slices.DeleteFunc(got.ConfigResources, func(r kmsg.ListConfigResourcesResponseConfigResource) bool {
				return r.Type == int8(kmsg.ConfigResourceTypeTopic) && r.Name != topic
			})
			return got
		}
		of := func(kind kmsg.ConfigResourceType, name string) kmsg.ListConfigResourcesResponseConfigResource {
			return scenario.Filled(func(r *kmsg.ListConfigResourcesResponseConfigResource) { r.Type, r.Name = int8(kind), name })
		}
		answer := func(all ...kmsg.ListConfigResourcesResponseConfigResource) *kmsg.ListConfigResourcesResponse {
			return &kmsg.ListConfigResourcesResponse{ConfigResources: all}
		}
		scenario.EqualFields(t, "topics", list(2), answer(of(kmsg.ConfigResourceTypeTopic, topic)))
		var brokers, loggers []kmsg.ListConfigResourcesResponseConfigResource
		for _, b := range t.Brokers() {
			name := strconv.Itoa(int(b.NodeID))
			brokers, loggers = append(brokers, of(kmsg.ConfigResourceTypeBroker, name)), append(loggers, of(kmsg.ConfigResourceTypeBrokerLogger, name))
		}
		scenario.EqualFields(t, "brokers", list(4), answer(brokers...))
		scenario.EqualFields(t, "loggers and brokers in one request", list(4, 8), answer(slices.Concat(loggers, brokers)...))
		for _, kind := range []int8{0, 1, 3, 7, 9, 15, 17, 31, 33} {
			scenario.EqualFields(t, "kind "+strconv.Itoa(int(kind)), list(2, kind), &kmsg.ListConfigResourcesResponse{ErrorCode: kerr.UnsupportedVersion.Code})
		}
	})
	t.Each(kmsg.ListConfigResources, 0, 0, func(v int16) {
		got := scenario.Ask[*kmsg.ListConfigResourcesResponse](t, v, kmsg.NewPtrListConfigResourcesRequest())
		t.OK("ListConfigResources", got.ErrorCode)
		for _, r := range got.ConfigResources {
			scenario.Equal(t, "kind", r.Type, int8(kmsg.ConfigResourceTypeClientMetrics))
		}
	})
}

package configs

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// describeScenarios test DescribeConfigs.
var describeScenarios = []scenario.Scenario{
	{ID: "configs.describe.topic.all", Level: scenario.Detail, Rule: "DescribeConfigs returns all configs of a topic with defaults, sources and types.", Sources: []string{"ConfigHelper.scala", "KAFKA-12235"}, Since: "4.4", Run: testDescribeAllTopicConfigs},
	{ID: "configs.describe.topic.keys", Level: scenario.Core, Rule: "DescribeConfigs returns only the configs that the request names; an empty list stands for all, like null.", Sources: []string{"ConfigHelper.scala", "KAFKA-12235"}, Run: testDescribeSelectedTopicConfigs},
	{ID: "configs.describe.topic.override", Level: scenario.Core, Rule: "DescribeConfigs returns the source of a config that was set for the topic.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeTopicConfigOverride},
	{ID: "configs.describe.topic.synonyms", Level: scenario.Detail, Rule: "From version 1 DescribeConfigs can return synonyms: the sources of a value by priority, the topic's own config first.", Sources: []string{"KIP-226"}, Run: testDescribeConfigSynonyms},
	{ID: "configs.describe.topic.unknown", Level: scenario.Core, Rule: "DescribeConfigs returns UNKNOWN_TOPIC_OR_PARTITION for an unknown topic and INVALID_TOPIC_EXCEPTION for an invalid name.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeUnknownTopic},
	{ID: "configs.describe.documentation", Level: scenario.Detail, Rule: "From version 3 DescribeConfigs returns the documentation of configs if the request asks for it.", Sources: []string{"KIP-569"}, Run: testDescribeConfigDocumentation},
	{ID: "configs.describe.broker", Level: scenario.Detail, Rule: "DescribeConfigs returns the configs of a broker; those that need a restart are read-only.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeBrokerConfigs},
	{ID: "configs.describe.broker.default", Level: scenario.Core, Rule: "For a broker resource without a name DescribeConfigs returns only the dynamic configs of the whole cluster.", Sources: []string{"KIP-226"}, Run: testDescribeDefaultBrokerConfigs},
	{ID: "configs.describe.broker.other", Level: scenario.Detail, Rule: "DescribeConfigs returns INVALID_REQUEST if the name of the broker resource is another broker's id or no number.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeRejectsOtherBrokerID},
	{ID: "configs.describe.type", Level: scenario.Detail, Rule: "DescribeConfigs returns INVALID_REQUEST for a resource type without configs.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeInvalidResourceType},
	{ID: "configs.describe.logger", Level: scenario.Detail, Rule: "DescribeConfigs returns the levels of the broker's loggers.", Sources: []string{"KIP-412"}, Run: testDescribeBrokerLogLevels},
	{ID: "configs.describe.all-fields", Level: scenario.Detail, Rule: "From version 1 DescribeConfigs returns every field of a config.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeConfigsResponse},
	{ID: "configs.describe.all-fields.rejected", Level: scenario.Detail, Rule: "DescribeConfigs returns an error code and a message for each resource that does not exist.", Sources: []string{"ConfigHelper.scala"}, Run: testDescribeConfigsErrorResponses},
	{ID: "configs.describe.all-fields.kinds", Level: scenario.Detail, Rule: "DescribeConfigs returns every field of configs of brokers, groups and client metrics, and rejects groups and client metrics without a name.", Sources: []string{"KIP-848", "KIP-714"}, Since: "4.4", Run: testDescribeNonTopicResources},
	{ID: "configs.describe.one-bad-type", Level: scenario.Detail, Rule: "An unknown resource type fails the whole DescribeConfigs request.", Sources: []string{"ConfigHelper.scala"}, Run: testUnknownResourceTypeFailsRequest},
	{ID: "configs.describe.doubles", Level: scenario.Detail, Rule: "DescribeConfigs formats a config of type double as Java does.", Sources: []string{"ConfigDef.java"}, Run: testFloatConfigsUseJavaFormat},
}

func testDescribeAllTopicConfigs(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	types := map[string]kmsg.ConfigType{
		"cleanup.policy": kmsg.ConfigTypeList, "retention.ms": kmsg.ConfigTypeLong, "segment.bytes": kmsg.ConfigTypeInt,
		"min.cleanable.dirty.ratio": kmsg.ConfigTypeDouble, "preallocate": kmsg.ConfigTypeBoolean, "compression.type": kmsg.ConfigTypeString,
	}
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, nil, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		m := scenario.ConfigsByName(got.Configs)
		for _, name := range scenario.TopicSettings {
			c, ok := m[name]
			if !ok {
				t.Fatalf("%s is missing", name)
			}
			scenario.RequireEqual(t, name+" is read only", c.ReadOnly, false)
			scenario.RequireEqual(t, name+" is sensitive", c.IsSensitive, false)
			scenario.RequireEqual(t, name+" has synonyms", len(c.ConfigSynonyms), 0)
			if v >= 3 && types[name] != 0 {
				scenario.RequireEqual(t, "type of "+name, c.ConfigType, types[name])
			}
		}
		scenario.RequireEqual(t, "settings", len(got.Configs), len(scenario.TopicSettings))
		for name, want := range scenario.InOrder(map[string]string{
			"retention.bytes": "-1", "segment.bytes": "1073741824", "max.message.bytes": "1048588", "compression.type": "producer",
			"message.timestamp.type": "CreateTime", "min.cleanable.dirty.ratio": "0.5", "flush.messages": "9223372036854775807",
		}) {
			t.RequireStringEqual(name, m[name].Value, want)
			if v >= 1 {
				scenario.RequireEqual(t, "source of "+name, m[name].Source, kmsg.ConfigSourceDefaultConfig)
			} else {
				scenario.RequireEqual(t, name+" is a default", m[name].IsDefault, true)
			}
		}
	})
}

func testDescribeSelectedTopicConfigs(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, []string{"retention.ms", "segment.bytes", "no.such.setting"}, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		t.CheckDetails(func() { t.RequireStringEqual("error message", got.ErrorMessage, "") })
		var names []string
		for _, c := range got.Configs {
			names = append(names, c.Name)
		}
		slices.Sort(names)
		scenario.RequireEqualLists(t, "settings", names, []string{"retention.ms", "segment.bytes"})
		all := t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, nil, nil)
		got = t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, []string{}, nil)
		scenario.RequireEqual(t, "number of configs for an empty list, which must equal that for null", len(got.Configs), len(all.Configs))
	})
}

func testDescribeTopicConfigOverride(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "retention.ms=777", "cleanup.policy=compact")
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		m := scenario.ConfigsByName(t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, nil, nil).Configs)
		t.RequireStringEqual("retention.ms", m["retention.ms"].Value, "777")
		t.RequireStringEqual("cleanup.policy", m["cleanup.policy"].Value, "compact")
		if v >= 1 {
			scenario.RequireEqual(t, "source", m["retention.ms"].Source, kmsg.ConfigSourceDynamicTopicConfig)
		} else {
			scenario.RequireEqual(t, "is a default", m["retention.ms"].IsDefault, false)
		}
	})
}

func testDescribeConfigSynonyms(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "segment.bytes=2000000")
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 1, 4, func(v int16) {
		m := scenario.ConfigsByName(t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, nil, func(r *kmsg.DescribeConfigsRequest) { r.IncludeSynonyms = true }).Configs)
		var got []string
		for _, s := range m["segment.bytes"].ConfigSynonyms {
			got = append(got, fmt.Sprintf("%s=%s %s", s.Name, scenario.ValueOrDefault(s.Value, "null"), s.Source))
		}
		scenario.RequireEqualLists(t, "synonyms", got, []string{
			"segment.bytes=2000000 DYNAMIC_TOPIC_CONFIG", "log.segment.bytes=1073741824 DEFAULT_CONFIG",
		})
		scenario.RequireEqual(t, "synonyms of retention.bytes", len(m["retention.bytes"].ConfigSynonyms) > 0, true)
	})
}

func testDescribeUnknownTopic(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, t.UniqueName("missing"), nil, nil)
		t.RequireErrorCode("unknown", got.ErrorCode, kerr.UnknownTopicOrPartition)
		scenario.RequireEqual(t, "settings", len(got.Configs), 0)
		t.CheckDetails(func() {
			t.RequireErrorCode("bad name", t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, "a b", nil, nil).ErrorCode, kerr.InvalidTopicException)
			t.RequireErrorCode("no name", t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, "", nil, nil).ErrorCode, kerr.InvalidTopicException)
		})
	})
}

func testDescribeConfigDocumentation(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 3, 4, func(v int16) {
		c := scenario.RequireOneElement(t, "settings", t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, []string{"retention.ms"}, nil).Configs)
		if c.Documentation != nil {
			t.Fatalf("documentation that was not asked for: %q", *c.Documentation)
		}
		c = scenario.RequireOneElement(t, "settings", t.DescribeConfigs(v, kmsg.ConfigResourceTypeTopic, topic, []string{"retention.ms"},
			func(r *kmsg.DescribeConfigsRequest) { r.IncludeDocumentation = true }).Configs)
		if c.Documentation == nil || *c.Documentation == "" {
			t.Fatalf("there is no documentation")
		}
	})
}

func testDescribeBrokerConfigs(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), nil, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		m := scenario.ConfigsByName(got.Configs)
		for name, readOnly := range scenario.InOrder(map[string]bool{
			"num.partitions": true, "log.dirs": true, "listeners": false, "log.retention.ms": false, "message.max.bytes": false,
			"node.id": true, "auto.create.topics.enable": true, "offsets.topic.num.partitions": true, "num.io.threads": false,
			"log.segment.bytes": false, "min.insync.replicas": false, "controller.quorum.voters": true,
		}) {
			c, ok := m[name]
			if !ok {
				t.Fatalf("%s is missing", name)
			}
			scenario.RequireEqual(t, name+" is read only", c.ReadOnly, readOnly)
		}
		t.RequireStringEqual("node.id", m["node.id"].Value, t.CurrentBrokerIDString())
		if v >= 1 {
			scenario.RequireEqual(t, "source of the session timeout", m["group.max.session.timeout.ms"].Source, kmsg.ConfigSourceDefaultConfig)
		}
		c := m["ssl.keystore.password"]
		scenario.RequireEqual(t, "a password is sensitive", c.IsSensitive, true)
		if c.Value != nil {
			t.Fatalf("the response has the value of a password")
		}
	})
}

func testDescribeDefaultBrokerConfigs(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeBroker, "", nil, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		for _, c := range got.Configs {
			if v >= 1 {
				scenario.RequireEqual(t, "source of "+c.Name, c.Source, kmsg.ConfigSourceDynamicDefaultBrokerConfig)
			}
		}
	})
}

func testDescribeRejectsOtherBrokerID(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		for _, name := range []string{"4711", "-1", "abc"} {
			got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeBroker, name, nil, nil)
			t.RequireErrorCode("broker "+name, got.ErrorCode, kerr.InvalidRequest)
			t.CheckErrorMessage(got.ErrorMessage, "")
		}
	})
}

func testDescribeInvalidResourceType(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		for _, kind := range []kmsg.ConfigResourceType{0, 1, 3, 99} {
			req := &kmsg.DescribeConfigsRequest{
				Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: "x"}},
			}
			got := scenario.RequireOneElement(t, "resources", scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req).Resources)
			t.RequireErrorCode(fmt.Sprint("type ", kind), got.ErrorCode, kerr.InvalidRequest)
		}
	})
}

func testDescribeBrokerLogLevels(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 1, 4, func(v int16) {
		got := t.DescribeConfigs(v, kmsg.ConfigResourceTypeBrokerLogger, t.CurrentBrokerIDString(), nil, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		if !slices.ContainsFunc(got.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == "root" }) {
			t.Fatalf("the logger root is missing: %s", scenario.FormatValue(got.Configs))
		}
		for _, c := range got.Configs {
			if c.Value == nil || !slices.Contains([]string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL", "OFF"}, strings.ToUpper(*c.Value)) {
				t.Fatalf("logger %s has level %s", c.Name, scenario.FormatValue(c.Value))
			}
			scenario.RequireEqual(t, "source", c.Source, kmsg.ConfigSourceDynamicBrokerLoggerConfig)
		}
		t.RequireErrorCode("another broker", t.DescribeConfigs(v, kmsg.ConfigResourceTypeBrokerLogger, "4711", nil, nil).ErrorCode, kerr.InvalidRequest)
	})
}

func testDescribeConfigsResponse(t *scenario.T) {
	topic := t.CreateUniqueTopic(1, "retention.ms=12345")
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 1, 4, func(v int16) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"retention.ms", "no.such.setting", "delete.retention.ms"}}}
		for _, synonyms := range []bool{false, true} {
			req.IncludeSynonyms = synonyms
			got := scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req)
			for _, r := range got.Resources {
				slices.SortFunc(r.Configs, func(a, b kmsg.DescribeConfigsResponseResourceConfig) int { return -strings.Compare(a.Name, b.Name) })
			}
			synonym := func(name, value string, source kmsg.ConfigSource) kmsg.DescribeConfigsResponseResourceConfigConfigSynonym {
				return kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: name, Value: &value, Source: source}
			}
			own := scenario.BuildWithDefaults(func(c *kmsg.DescribeConfigsResponseResourceConfig) {
				c.Name, c.Value, c.Source, c.ConfigType = "retention.ms", new("12345"), kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigTypeLong
				c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
					synonym("retention.ms", "12345", kmsg.ConfigSourceDynamicTopicConfig),
				}
			})
			byDefault := scenario.BuildWithDefaults(func(c *kmsg.DescribeConfigsResponseResourceConfig) {
				c.Name, c.Value, c.IsDefault, c.Source, c.ConfigType = "delete.retention.ms", new("86400000"), true, kmsg.ConfigSourceDefaultConfig, kmsg.ConfigTypeLong
				c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{synonym("log.cleaner.delete.retention.ms", "86400000", kmsg.ConfigSourceDefaultConfig)}
			})
			if !synonyms {
				own.ConfigSynonyms, byDefault.ConfigSynonyms = nil, nil
			}
			scenario.RequireEqualFields(t, "DescribeConfigs", got, scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeConfigsResponse) {
				r.Resources = []kmsg.DescribeConfigsResponseResource{scenario.BuildWithDefaults(func(rr *kmsg.DescribeConfigsResponseResource) {
					rr.ErrorMessage, rr.ResourceType, rr.ResourceName = new(""), kmsg.ConfigResourceTypeTopic, topic
					rr.Configs = []kmsg.DescribeConfigsResponseResourceConfig{own, byDefault}
				})}
			}))
		}
	})
}

func testDescribeConfigsErrorResponses(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		describe := func(what string, want map[string]kmsg.DescribeConfigsResponseResource, asked ...kmsg.DescribeConfigsRequestResource) {
			req := &kmsg.DescribeConfigsRequest{Resources: asked}
			got := scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req)
			resp := kmsg.NewPtrDescribeConfigsResponse()
			for _, a := range asked {
				rr := want[a.ResourceName]
				rr.ResourceType, rr.ResourceName = a.ResourceType, a.ResourceName
				resp.Resources = append(resp.Resources, rr)
			}
			for _, r := range []*kmsg.DescribeConfigsResponse{got, resp} {
				scenario.SortBy(r.Resources, func(x kmsg.DescribeConfigsResponseResource) string { return x.ResourceName })
			}
			scenario.RequireEqualFields(t, what, got, resp)
		}
		of := func(kind kmsg.ConfigResourceType, name string) kmsg.DescribeConfigsRequestResource {
			return kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: []string{"none"}}
		}
		refused := func(e *kerr.Error, says string) kmsg.DescribeConfigsResponseResource {
			return kmsg.DescribeConfigsResponseResource{ErrorCode: e.Code, ErrorMessage: &says}
		}
		other := strconv.Itoa(int(t.CurrentBrokerID() + 1))
		describe("some partitions do not exist", map[string]kmsg.DescribeConfigsResponseResource{
			topic:     {ErrorMessage: new("")},
			"missing": refused(kerr.UnknownTopicOrPartition, ""),
			"a b":     refused(kerr.InvalidTopicException, "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"),
			other:     refused(kerr.InvalidRequest, "Unexpected broker id, expected "+t.CurrentBrokerIDString()+" or empty string, but received "+other),
			"many":    refused(kerr.InvalidRequest, "Broker id must be an integer, but it is: many"),
		}, of(kmsg.ConfigResourceTypeTopic, topic), of(kmsg.ConfigResourceTypeTopic, "missing"), of(kmsg.ConfigResourceTypeTopic, "a b"),
			of(kmsg.ConfigResourceTypeBroker, other), of(kmsg.ConfigResourceTypeBroker, "many"))
		if v < 1 {
			return
		}
		for _, kind := range []int8{0, 3, 64, math.MaxInt8} {
			asked := of(kmsg.ConfigResourceType(kind), "odd")
			for _, all := range [][]kmsg.DescribeConfigsRequestResource{{asked}, {asked, of(kmsg.ConfigResourceTypeTopic, topic)}, {of(kmsg.ConfigResourceTypeTopic, topic), asked}} {
				req := &kmsg.DescribeConfigsRequest{Resources: all}
				for _, r := range scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req).Resources {
					t.RequireErrorCode("an unknown resource type, and the other resources of the request", r.ErrorCode, kerr.InvalidRequest)
				}
			}
		}
	})
}

// alterGroupAndClientMetricsConfigs sets or deletes one group config and one client metrics config. The
// group and the metrics subscription both have the given name.
func alterGroupAndClientMetricsConfigs(t *scenario.T, name string, op kmsg.IncrementalAlterConfigOp) {
	set := kmsg.NewPtrIncrementalAlterConfigsRequest()
	add := func(kind kmsg.ConfigResourceType, key, value string) {
		set.Resources = append(set.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kind, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: &value}},
		})
	}
	add(kmsg.ConfigResourceTypeGroupConfig, "consumer.session.timeout.ms", "50000")
	add(kmsg.ConfigResourceTypeClientMetrics, "interval.ms", "60000")
	for _, r := range scenario.RoundTripOnConn[*kmsg.IncrementalAlterConfigsResponse](t, t.Dial(), 1, set).Resources {
		t.RequireNoErrorCode("alter", r.ErrorCode)
	}
}

func testDescribeNonTopicResources(t *scenario.T) {
	group := t.UniqueName("g")
	alterGroupAndClientMetricsConfigs(t, group, 0)
	t.Cleanup(func() { alterGroupAndClientMetricsConfigs(t, group, 1) })
	type setting = kmsg.DescribeConfigsResponseResourceConfig
	synonym := func(name, value string, source kmsg.ConfigSource) kmsg.DescribeConfigsResponseResourceConfigConfigSynonym {
		return kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: name, Value: &value, Source: source}
	}
	plainSetting := func(name, value string, kind kmsg.ConfigType) setting {
		return scenario.BuildWithDefaults(func(c *setting) {
			c.Name, c.Value, c.IsDefault, c.Source, c.ConfigType = name, &value, true, kmsg.ConfigSourceDefaultConfig, kind
			c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{synonym(name, value, kmsg.ConfigSourceDefaultConfig)}
		})
	}
	own := plainSetting("consumer.session.timeout.ms", "50000", kmsg.ConfigTypeInt)
	own.IsDefault, own.Source = false, 8 // DYNAMIC_GROUP_CONFIG
	own.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
		synonym(own.Name, "50000", 8), synonym("group."+own.Name, "45000", kmsg.ConfigSourceDefaultConfig),
	}
	inherited := plainSetting("consumer.heartbeat.interval.ms", "5000", kmsg.ConfigTypeInt)
	inherited.ConfigSynonyms[0].Name = "group." + inherited.Name
	unset := plainSetting("interval.ms", "300000", kmsg.ConfigTypeInt)
	interval := unset
	unset.ConfigSynonyms = nil
	interval.Value, interval.IsDefault, interval.Source = new("60000"), false, 7 // CLIENT_METRICS_CONFIG
	interval.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{synonym(interval.Name, "60000", 7)}
	readOnly := plainSetting("socket.listen.backlog.size", "50", kmsg.ConfigTypeInt)
	readOnly.ReadOnly = true
	t.WaitUntil("the config of the group", func() bool {
		return t.ConfigValue(kmsg.ConfigResourceTypeGroupConfig, group, own.Name) == "50000"
	})
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 1, 4, func(v int16) {
		for _, c := range []struct {
			kind kmsg.ConfigResourceType
			name string
			want setting
			e    *kerr.Error
			says string
		}{
			{kind: kmsg.ConfigResourceTypeBroker, name: t.CurrentBrokerIDString(), want: readOnly},
			{kind: kmsg.ConfigResourceTypeBroker, name: t.CurrentBrokerIDString(), want: plainSetting("log.cleaner.threads", "1", kmsg.ConfigTypeInt)},
			{kind: kmsg.ConfigResourceTypeGroupConfig, name: group, want: own},
			{kind: kmsg.ConfigResourceTypeGroupConfig, name: group, want: inherited},
			{kind: kmsg.ConfigResourceTypeClientMetrics, name: "m", want: unset},
			{kind: kmsg.ConfigResourceTypeClientMetrics, name: group, want: interval},
			{kind: kmsg.ConfigResourceTypeGroupConfig, e: kerr.InvalidRequest, says: "Group name must not be empty"},
			{kind: kmsg.ConfigResourceTypeClientMetrics, e: kerr.InvalidRequest, says: "Client metrics subscription name must not be empty"},
			{kind: kmsg.ConfigResourceTypeBrokerLogger, e: kerr.InvalidRequest, says: "Broker id must not be empty"},
			{
				kind: kmsg.ConfigResourceTypeBrokerLogger, name: strconv.Itoa(int(t.CurrentBrokerID() + 1)), e: kerr.InvalidRequest,
				says: "Unexpected broker id, expected " + t.CurrentBrokerIDString() + " but received " + strconv.Itoa(int(t.CurrentBrokerID()+1)),
			},
		} {
			req := kmsg.NewPtrDescribeConfigsRequest()
			req.IncludeSynonyms = true
			req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: c.kind, ResourceName: c.name, ConfigNames: []string{c.want.Name}}}
			scenario.RequireEqualFields(t, "DescribeConfigs of "+c.name, scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req), scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeConfigsResponse) {
				r.Resources = []kmsg.DescribeConfigsResponseResource{scenario.BuildWithDefaults(func(rr *kmsg.DescribeConfigsResponseResource) {
					rr.ResourceType, rr.ResourceName, rr.ErrorMessage = c.kind, c.name, &c.says
					if c.e != nil {
						rr.ErrorCode = c.e.Code
						return
					}
					rr.Configs = []setting{c.want}
				})}
			}))
		}
	})
}

func testUnknownResourceTypeFailsRequest(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DescribeConfigs, 0, 4, func(v int16) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeTopic, 3} {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: topic})
		}
		resp := scenario.RoundTrip[*kmsg.DescribeConfigsResponse](t, v, req)
		scenario.RequireEqual(t, "resources", len(resp.Resources), 2)
		for _, r := range resp.Resources {
			t.RequireErrorCode("describe", r.ErrorCode, kerr.InvalidRequest)
			scenario.RequireEqual(t, "settings", len(r.Configs), 0)
		}
	})
}

func testFloatConfigsUseJavaFormat(t *scenario.T) {
	for given, want := range scenario.InOrder(map[string]string{"1": "1.0", "0": "0.0", "0.25": "0.25", "0.0005": "5.0E-4", "0.50": "0.5"}) {
		topic := t.CreateUniqueTopic(1, "min.cleanable.dirty.ratio="+given)
		got := t.DescribeConfigs(t.NewestAPIVersion(kmsg.DescribeConfigs, 4), kmsg.ConfigResourceTypeTopic, topic, []string{"min.cleanable.dirty.ratio"}, nil)
		t.RequireNoErrorCode("describe", got.ErrorCode)
		c := scenario.RequireOneElement(t, "settings", got.Configs)
		if c.Value == nil || *c.Value != want {
			t.Fatalf("%s is described as %s, want %s", given, scenario.FormatValue(c.Value), want)
		}
	}
}

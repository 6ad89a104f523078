package scenario

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicSettings lists the configs of topics in Kafka 4.4.
var TopicSettings = []string{
	"cleanup.policy", "compression.gzip.level", "compression.lz4.level", "compression.type", "compression.zstd.level",
	"delete.retention.ms", "errors.deadletterqueue.group.enable", "file.delete.delay.ms", "flush.messages", "flush.ms",
	"follower.replication.throttled.replicas", "index.interval.bytes", "leader.replication.throttled.replicas",
	"local.retention.bytes", "local.retention.ms", "max.compaction.lag.ms", "max.decompressed.message.bytes", "max.message.bytes",
	"message.timestamp.after.max.ms", "message.timestamp.before.max.ms", "message.timestamp.type",
	"min.cleanable.dirty.ratio", "min.compaction.lag.ms", "min.insync.replicas", "preallocate", "remote.copy.lag.bytes", "remote.copy.lag.ms",
	"remote.log.copy.disable", "remote.log.delete.on.disable", "remote.storage.enable", "retention.bytes", "retention.ms",
	"segment.bytes", "segment.index.bytes", "segment.jitter.ms", "segment.ms", "unclean.leader.election.enable",
}

// DescribeConfigs describes the given config keys of one resource, or all its configs if keys is
// nil. The callback may modify the request before it is sent.
func (t *T) DescribeConfigs(version int16, kind kmsg.ConfigResourceType, name string, keys []string, change func(*kmsg.DescribeConfigsRequest)) kmsg.DescribeConfigsResponseResource {
	req := &kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}},
	}
	if change != nil {
		change(req)
	}
	got := RequireOneElement(t, "resources", RoundTrip[*kmsg.DescribeConfigsResponse](t, version, req).Resources)
	RequireEqual(t, "resource type", got.ResourceType, kind)
	RequireEqual(t, "resource name", got.ResourceName, name)
	return got
}

// ConfigsByName returns a map from config name to config.
func ConfigsByName(cs []kmsg.DescribeConfigsResponseResourceConfig) map[string]kmsg.DescribeConfigsResponseResourceConfig {
	m := map[string]kmsg.DescribeConfigsResponseResourceConfig{}
	for _, c := range cs {
		m[c.Name] = c
	}
	return m
}

// ConfigValue returns the value of a config, or "" if it has none.
func (t *T) ConfigValue(kind kmsg.ConfigResourceType, name, key string) string {
	got := t.DescribeConfigs(t.NewestAPIVersion(kmsg.DescribeConfigs, 2), kind, name, []string{key}, nil)
	t.RequireNoErrorCode("describe "+name, got.ErrorCode)
	return ValueOrDefault(ConfigsByName(got.Configs)[key].Value, "")
}

// TopicConfigValue returns the value of a config of a topic.
func (t *T) TopicConfigValue(topic, key string) string {
	return t.ConfigValue(kmsg.ConfigResourceTypeTopic, topic, key)
}

// ConfigChange is one operation of an IncrementalAlterConfigs request.
type ConfigChange struct {
	Op    kmsg.IncrementalAlterConfigOp
	Name  string
	Value *string
}

// NewSetConfigChange returns a change that sets a config.
func NewSetConfigChange(name, value string) ConfigChange {
	return ConfigChange{kmsg.IncrementalAlterConfigOpSet, name, &value}
}

// NewDeleteConfigChange returns a change that resets a config to its default.
func NewDeleteConfigChange(name string) ConfigChange {
	return ConfigChange{kmsg.IncrementalAlterConfigOpDelete, name, nil}
}

// NewIncrementalAlterConfigsRequest returns an IncrementalAlterConfigs request for one resource.
func NewIncrementalAlterConfigsRequest(kind kmsg.ConfigResourceType, name string, changes ...ConfigChange) *kmsg.IncrementalAlterConfigsRequest {
	rr := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, c := range changes {
		rr.Configs = append(rr.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: c.Op, Name: c.Name, Value: c.Value})
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{rr}}
}

// AlterConfigs changes configs of one resource and returns the response.
func (t *T) AlterConfigs(version int16, kind kmsg.ConfigResourceType, name string, changes ...ConfigChange) kmsg.IncrementalAlterConfigsResponseResource {
	return RequireOneElement(t, "resources", RoundTrip[*kmsg.IncrementalAlterConfigsResponse](t, version, NewIncrementalAlterConfigsRequest(kind, name, changes...)).Resources)
}

// AlterTopicConfigs changes configs of a topic. An error fails the scenario.
func (t *T) AlterTopicConfigs(topic string, changes ...ConfigChange) {
	t.RequireNoErrorCode("alter "+topic, t.AlterConfigs(t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1), kmsg.ConfigResourceTypeTopic, topic, changes...).ErrorCode)
}

// ResetConfigsOnCleanup resets configs to their defaults at the end of the scenario.
func (t *T) ResetConfigsOnCleanup(version int16, kind kmsg.ConfigResourceType, name string, keys ...string) {
	t.Cleanup(func() {
		var changes []ConfigChange
		for _, key := range keys {
			changes = append(changes, NewDeleteConfigChange(key))
		}
		t.RequireNoErrorCode(fmt.Sprintf("unset %v of %s %q", keys, kind, name), t.AlterConfigs(version, kind, name, changes...).ErrorCode)
	})
}

// WaitForTopicConfig waits until a topic config has the wanted value. This is needed because Kafka
// acknowledges a config change before all its components have applied it.
func (t *T) WaitForTopicConfig(topic, key, want string) {
	got := ""
	t.WaitUntil(fmt.Sprintf("%s of %s becoming %q", key, topic, want), func() bool {
		got = t.TopicConfigValue(topic, key)
		return got == want
	})
}

// SetConfigsAndWait sets configs of the form NAME=VALUE, and waits until the broker reports them. If
// a name appears more than once, its last value is used. The configs are reset at the end of the
// scenario. A broker that returns INVALID_CONFIG does not offer the feature that the scenario tests.
func (t *T) SetConfigsAndWait(kind kmsg.ConfigResourceType, name string, settings ...string) {
	values := map[string]string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		values[key] = value
	}
	var changes []ConfigChange
	for key, value := range InOrder(values) {
		changes = append(changes, NewSetConfigChange(key, value))
	}
	version := t.NewestAPIVersion(kmsg.IncrementalAlterConfigs, 1)
	code := t.AlterConfigs(version, kind, name, changes...).ErrorCode
	if code == kerr.InvalidConfig.Code {
		t.SkipNotOffered("the broker rejects one of the configs %v", slices.Sorted(maps.Keys(values)))
	}
	t.RequireNoErrorCode(fmt.Sprintf("set %v", settings), code)
	t.ResetConfigsOnCleanup(version, kind, name, slices.Sorted(maps.Keys(values))...)
	for key, value := range InOrder(values) {
		t.WaitUntil(fmt.Sprintf("%s of %s becoming %q", key, name, value), func() bool { return t.ConfigValue(kind, name, key) == value })
	}
}

// RequireBrokerConfig skips the scenario unless the broker reports this value for one of its configs. A broker that
// cannot describe its configs fails other scenarios, but not this one.
func (t *T) RequireBrokerConfig(key, want string) {
	var got string
	t.runAndRecover(func(*T) { got = t.ConfigValue(kmsg.ConfigResourceTypeBroker, t.CurrentBrokerIDString(), key) })
	if got != want {
		t.Skipf("the broker does not report the config %s=%s", key, want)
	}
}

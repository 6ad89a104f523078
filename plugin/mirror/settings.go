package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/plugin/mirror/internal/plan"
	"github.com/moldau-broker/moldau/protocol/config"
)

// readSettings returns the named settings of topics, or all settings if names is nil. A topic's entry is nil if the client is not
// authorized to read them, and is missing after any other error. It asks every broker that leads a partition of the topic and merges
// the answers, because the brokers' defaults may differ.
func readSettings(ctx context.Context, source *client.Client, topics, names []string) (map[string]map[string]client.Setting, error) {
	found, led := map[string]map[string]client.Setting{}, map[int32][]string{}
	if len(topics) == 0 {
		return found, nil
	}
	resp, err := source.ReadMetadata(ctx, client.AnyBroker, topics)
	if err != nil {
		return nil, fmt.Errorf("the source did not report the settings of topics: %w", err)
	}
	for name, partitions := range newSourceMetadata(resp).partitions {
		for _, id := range brokersWithSettings(partitions) {
			led[id] = append(led[id], name)
		}
	}
	var unanswered []string
	for some := range slices.Chunk(slices.Sorted(maps.Keys(led)), 16) {
		views, failures := client.AskBrokers(some, func(id int32) (map[string]map[string]client.Setting, error) {
			return readSettingsAt(ctx, source, id, led[id], names)
		})
		for _, id := range some {
			err = cmp.Or(err, failures[id])
			for _, name := range led[id] {
				if settings, has := views[id][name]; has {
					found[name] = joinSettings(found[name], settings)
				} else {
					unanswered = append(unanswered, name)
				}
			}
		}
	}
	for _, name := range unanswered {
		delete(found, name)
	}
	if len(found) > 0 {
		return found, nil
	}
	return found, err
}

func brokersWithSettings(partitions []kmsg.MetadataResponseTopicPartition) (ids []int32) {
	if len(partitions) == 0 {
		return []int32{client.AnyBroker}
	}
	for _, p := range partitions {
		if p.Leader >= 0 && !slices.Contains(ids, p.Leader) {
			ids = append(ids, p.Leader)
		}
	}
	return ids
}

// joinSettings merges the settings that two brokers report for one topic, and takes the longer retention. If only one of them compacts,
// it leaves out cleanup.policy, so that callers treat the policy as unknown.
func joinSettings(settings, other map[string]client.Setting) map[string]client.Setting {
	if settings == nil {
		return other
	}
	ours, _ := plan.CopiedSettings(valuesOf(settings)) // Ignore the list of invalid values, because CopiedSettings has replaced them.
	theirs, _ := plan.CopiedSettings(valuesOf(other))
	if ours == nil || theirs == nil {
		return settings
	}
	longer := plan.SettingsThatKeepMore(plan.LocalTopic{Settings: ours}, theirs)
	// For delete.retention.ms, the shorter value is the safe one, because one broker may remove tombstones after that time.
	delete(longer, config.DeleteRetentionMs)
	for name, value := range longer {
		settings[name] = client.Setting{Value: value}
	}
	if _, isShorter := plan.SettingsThatKeepMore(plan.LocalTopic{Settings: theirs}, ours)[config.DeleteRetentionMs]; isShorter && theirs[config.DeleteRetentionMs] != "" {
		settings[config.DeleteRetentionMs] = other[config.DeleteRetentionMs]
	}
	if plan.Compacts(ours) != plan.Compacts(theirs) {
		delete(settings, config.CleanupPolicy)
	}
	return settings
}

func readSettingsAt(ctx context.Context, source *client.Client, broker int32, topics, names []string) (map[string]map[string]client.Setting, error) {
	found := map[string]map[string]client.Setting{}
	namesBytes := len(strings.Join(names, " "))
	for some := range client.ChunkBySize(topics, func(topic string) int { return len(topic) + namesBytes + 8 }) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: names})
		}
		resp, err := client.SendToBroker[*kmsg.DescribeConfigsResponse](ctx, source, broker, req)
		if err != nil {
			return nil, fmt.Errorf("the source did not report the settings of topics: %w", err)
		}
		for _, t := range resp.Resources {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				found[t.ResourceName] = nil
			} else if t.ErrorCode == 0 {
				found[t.ResourceName] = map[string]client.Setting{}
				for _, c := range t.Configs {
					if c.Value != nil {
						found[t.ResourceName][c.Name] = client.Setting{Value: *c.Value, IsOwn: c.Source == kmsg.ConfigSourceDynamicTopicConfig}
					}
				}
			}
		}
	}
	return found, nil
}

func valuesOf(settings map[string]client.Setting) map[string]string {
	values := map[string]string{}
	for name, s := range settings {
		values[name] = s.Value
	}
	return values
}

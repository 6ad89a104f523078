package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Resource is a topic or a broker, as the owner of settings.
type Resource struct {
	Type kmsg.ConfigResourceType
	Name string
}

// AllBrokers owns the dynamic settings that apply to every broker.
var AllBrokers = Resource{Type: kmsg.ConfigResourceTypeBroker}

// TopicResource returns the owner of a topic's settings.
func TopicResource(name string) Resource { return Resource{kmsg.ConfigResourceTypeTopic, name} }

// BrokerResource returns the owner of a broker's settings.
func BrokerResource(id int32) Resource {
	return Resource{kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))}
}

func (r Resource) String() string {
	if r.Type == kmsg.ConfigResourceTypeTopic {
		return "topic " + r.Name
	}
	return "broker " + cmp.Or(r.Name, "defaults")
}

// Setting is the value that applies to a resource.
type Setting struct {
	Value string
	IsOwn bool // It is a dynamic setting of the resource itself, and not inherited.
	// IsDefault is true if nobody has set it, neither for the resource nor for the brokers.
	IsDefault bool
}

// TopicsPerSettingsRequest keeps a response of DescribeConfigs at a few megabytes.
const TopicsPerSettingsRequest = 500

// ReadSettings returns some settings of resources, as one broker knows them. Only a broker itself can
// tell its settings. A topic that does not exist has no settings.
func (cl *Client) ReadSettings(ctx context.Context, broker int32, resources []Resource, names ...string) (map[Resource]map[string]Setting, error) {
	if len(resources) == 0 {
		return nil, nil
	}
	var all []kmsg.DescribeConfigsResponseResource
	namesBytes := len(strings.Join(names, " "))
	for some := range ChunkBySize(resources, func(r Resource) int { return len(r.Name) + namesBytes + 8 }) {
		described, err := cl.describeConfigs(ctx, broker, some, names, false)
		if err != nil {
			return nil, err
		}
		all = append(all, described...)
	}
	found := map[Resource]map[string]Setting{}
	for _, described := range all {
		r := Resource{described.ResourceType, described.ResourceName}
		found[r] = map[string]Setting{}
		for _, c := range described.Configs {
			isOwn := c.Source == kmsg.ConfigSourceDynamicTopicConfig || c.Source == kmsg.ConfigSourceDynamicBrokerConfig ||
				c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && r == AllBrokers
			found[r][c.Name] = Setting{stringOrEmpty(c.Value), isOwn, c.Source == kmsg.ConfigSourceDefaultConfig}
		}
	}
	return found, nil
}

// SettingSource is the value of a setting in one of the layers from which a resource inherits.
type SettingSource struct {
	Resource Resource
	Name     string
	Value    *string // Nil if the broker hides it.
	Source   kmsg.ConfigSource
}

// ReadSettingSources returns all layers of all settings of some resources, as one broker knows them.
func (cl *Client) ReadSettingSources(ctx context.Context, broker int32, resources []Resource) (found []SettingSource, _ error) {
	all, err := cl.describeConfigs(ctx, broker, resources, nil, true)
	for _, described := range all {
		r := Resource{described.ResourceType, described.ResourceName}
		for _, c := range described.Configs {
			if len(c.ConfigSynonyms) == 0 {
				found = append(found, SettingSource{r, c.Name, c.Value, c.Source})
			}
			for _, s := range c.ConfigSynonyms {
				found = append(found, SettingSource{r, s.Name, s.Value, s.Source})
			}
		}
	}
	return found, err
}

func (cl *Client) describeConfigs(ctx context.Context, broker int32, resources []Resource, names []string, withSynonyms bool) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: withSynonyms}
	for _, r := range resources {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: r.Type, ResourceName: r.Name, ConfigNames: names})
	}
	resp, err := SendToBroker[*kmsg.DescribeConfigsResponse](ctx, cl, broker, req)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		if err := ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return nil, fmt.Errorf("reading the settings of %s: %w", Resource{r.ResourceType, r.ResourceName}, err)
		}
	}
	return resp.Resources, nil
}

// SettingChanges has new values by resource and name. A nil value deletes the setting.
type SettingChanges map[Resource]map[string]*string

// Add adds one change.
func (c SettingChanges) Add(r Resource, name string, value *string) {
	if c[r] == nil {
		c[r] = map[string]*string{}
	}
	c[r][name] = value
}

// ChangeSettings applies the changes, and leaves all other settings alone. It skips topics that do not
// exist. A broker must run for its own settings to change.
func (cl *Client) ChangeSettings(ctx context.Context, changes SettingChanges) error {
	if len(changes) == 0 {
		return nil
	}
	req, send := kmsg.NewPtrIncrementalAlterConfigsRequest(), sendToAnyBroker[*kmsg.IncrementalAlterConfigsResponse]
	for r, values := range changes {
		if r.Type == kmsg.ConfigResourceTypeBroker && r != AllBrokers {
			send = SendRequest[*kmsg.IncrementalAlterConfigsResponse] // It finds that broker.
		}
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.Type, ResourceName: r.Name}
		for name, value := range values {
			change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
			if value == nil {
				change.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			resource.Configs = append(resource.Configs, change)
		}
		req.Resources = append(req.Resources, resource)
	}
	resp, err := send(ctx, cl, req)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if err := ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return fmt.Errorf("changing the settings of %s: %w", Resource{r.ResourceType, r.ResourceName}, err)
		}
	}
	return nil
}

package kafkatools

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// describe shows the settings of one entity, or of all entities of a type.
func (t *configTool) describe(ctx context.Context) error {
	kind := t.types[0]
	singular := strings.TrimSuffix(kind, "s")
	there, err := t.listEntityNames(ctx, kind)
	if err != nil {
		return err
	}
	names := there
	if len(t.names) > 0 {
		names = t.names[:1]
		if kind == "topics" {
			if why := invalidTopicNameReason(names[0]); why != "" {
				return &javaException{errorsPackage + "InvalidTopicException", why}
			}
		}
		if !t.o.has("all") && !slices.Contains(there, names[0]) {
			fmt.Fprintf(t.e.Out, "The %s '%s' doesn't exist and doesn't have dynamic config.\n", singular, names[0])
			return nil
		}
	}
	for _, name := range names {
		switch {
		case name == "":
			fmt.Fprintf(t.e.Out, "Default configs for %s in the cluster are:\n", kind)
		case t.o.has("all"):
			fmt.Fprintf(t.e.Out, "All configs for %s %s are:\n", singular, name)
		default:
			fmt.Fprintf(t.e.Out, "Dynamic configs for %s %s are:\n", singular, name)
		}
		resp, err := t.fetchEntityConfigs(ctx, kind, name)
		if err != nil {
			return err
		}
		client.SortBy(resp.Configs, func(x kmsg.DescribeConfigsResponseResourceConfig) string { return x.Name })
		for _, c := range resp.Configs {
			if t.o.has("all") || c.Source == dynamicConfigSource(kind, name) {
				fmt.Fprintf(t.e.Out, "  %s=%s sensitive=%t synonyms={%s}\n", c.Name, stringOrDefault(c.Value, "null"), c.IsSensitive, formatConfigSynonyms(c.ConfigSynonyms))
			}
		}
	}
	return nil
}

func formatConfigSynonyms(of []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) string {
	out := make([]string, len(of))
	for i, s := range of {
		out[i] = fmt.Sprintf("%s:%s=%s", s.Source, s.Name, stringOrDefault(s.Value, "null"))
	}
	return strings.Join(out, ", ")
}

// fetchEntityConfigs returns the settings of one entity, and the source of each.
func (t *configTool) fetchEntityConfigs(ctx context.Context, kind, name string) (*kmsg.DescribeConfigsResponseResource, error) {
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true}
	req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: entityKinds[kind].resource, ResourceName: name})
	resp, err := client.SendRequest[*kmsg.DescribeConfigsResponse](ctx, t.cl, req)
	if err != nil {
		return nil, err
	}
	if len(resp.Resources) != 1 {
		return nil, fmt.Errorf("the broker answered for %d resources instead of one", len(resp.Resources))
	}
	return &resp.Resources[0], wrapBrokerError(client.ErrorFromCode(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage))
}

// listEntityNames returns the names of all entities of a type. The default entity has the name "".
func (t *configTool) listEntityNames(ctx context.Context, kind string) ([]string, error) {
	var names []string
	switch kind {
	case "topics":
		topics, err := t.cl.ListTopicsWithInternal(ctx)
		if err != nil {
			return nil, err
		}
		names = topics.Names()
	case "brokers", "broker-loggers":
		brokers, err := t.cl.ListBrokers(ctx)
		if err != nil {
			return nil, err
		}
		for _, b := range brokers {
			names = append(names, strconv.Itoa(int(b.NodeID)))
		}
		names = append(names, "")
	case "groups":
		groups, err := t.cl.ListGroups(ctx)
		if err != nil {
			return nil, err
		}
		names = groups.Groups()
	}
	if kind == "groups" || kind == "client-metrics" {
		req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(entityKinds[kind].resource)}}
		resp, err := client.SendRequest[*kmsg.ListConfigResourcesResponse](ctx, t.cl, req)
		switch {
		case client.IsUnsupportedAPIError(err) && kind == "groups":
			if len(t.names) > 0 {
				names = append(names, t.names[0]) // The group may have settings even though this broker cannot list them.
			}
		case client.IsUnsupportedAPIError(err):
			return nil, &javaException{errorsPackage + "UnsupportedVersionException", "The node does not support LIST_CONFIG_RESOURCES"}
		case err != nil:
			return nil, err
		default:
			for _, r := range resp.ConfigResources {
				if !slices.Contains(names, r.Name) {
					names = append(names, r.Name)
				}
			}
		}
	}
	return names, nil
}

// invalidTopicNameReason returns why a name is not valid for a topic, or "". Kafka's client checks
// this before it sends a request.
func invalidTopicNameReason(name string) string {
	switch {
	case name == "":
		return "Topic name is invalid: the empty string is not allowed"
	case name == "." || name == "..":
		return "Topic name is invalid: '" + name + "' is not allowed"
	case len(name) > 249:
		return fmt.Sprintf("Topic name is invalid: the length of '%s' is longer than the max allowed length 249", name)
	}
	for _, c := range name {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '.' || c == '_' || c == '-') {
			return fmt.Sprintf("Topic name is invalid: '%s' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'", name)
		}
	}
	return ""
}

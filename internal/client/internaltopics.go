package client

import (
	"context"
	"strings"

	"github.com/moldau-broker/moldau/protocol/config"
)

// DefaultRegistryTopic is the topic in which Moldau's and Confluent's registries keep their schemas.
const DefaultRegistryTopic = "_schemas"

// InternalTopics tells the topics that the cluster needs for itself from those of its users. Kafka's metadata marks
// only three of them. The zero value knows the usual names.
type InternalTopics struct{ RegistryTopic string }

// InternalTopics asks a broker whether the registry's topic has another name. If the user may not read the broker's
// settings, the result knows only the usual names.
func (cl *Client) InternalTopics(ctx context.Context) InternalTopics {
	brokers, err := cl.ListBrokers(ctx)
	if err != nil {
		return InternalTopics{}
	}
	for _, id := range brokers.NodeIDs() {
		if found, err := cl.ReadSettings(ctx, id, []Resource{BrokerResource(id)}, config.RegistryTopic); err == nil {
			return InternalTopics{found[BrokerResource(id)][config.RegistryTopic].Value}
		}
	}
	return InternalTopics{}
}

// Has reports whether a topic is internal.
func (t InternalTopics) Has(topic string) bool {
	return strings.HasPrefix(topic, "__") || t.HoldsSchemas(topic)
}

// HoldsSchemas reports whether a topic is the storage of a schema registry.
func (t InternalTopics) HoldsSchemas(topic string) bool {
	return topic == DefaultRegistryTopic || topic != "" && topic == t.RegistryTopic
}

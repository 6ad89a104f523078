package client

import (
	"context"
	"strings"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/config"
)

// ExplainInvalidRecord says what a topic demands of a record, after a broker has answered INVALID_RECORD. The broker
// sends its reason, but franz-go drops it.
func (cl *Client) ExplainInvalidRecord(ctx context.Context, topic string) string {
	found, _ := cl.ReadSettings(ctx, AnyBroker, []Resource{TopicResource(topic)}) // A producer may lack the right.
	settings := found[TopicResource(topic)]
	var demands []string
	for _, part := range [][3]string{
		{"key", config.KeySchemaValidation, config.KeySubjectStrategy}, {"value", config.ValueSchemaValidation, config.ValueSubjectStrategy},
	} {
		if strings.EqualFold(settings[part[1]].Value, "true") {
			use := schemaid.Use{Topic: topic, IsKey: part[0] == "key", Strategy: schemaid.ParseStrategy(settings[part[2]].Value)}
			demands = append(demands, "each "+part[0]+" needs the id of a schema that is registered under the subject "+use.Subject("RECORD_NAME")+" ("+part[1]+")")
		}
	}
	if strings.Contains(settings[config.CleanupPolicy].Value, "compact") {
		demands = append(demands, "each record needs a key, because the topic is compacted")
	}
	if len(demands) == 0 {
		return "a compacted topic needs a key, and a topic that checks schema ids needs the id of a schema of its subject"
	}
	return "in the topic " + topic + ", " + strings.Join(demands, ", and ")
}

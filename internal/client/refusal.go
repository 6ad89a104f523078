package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/protocol/config"
)

// ExplainRejectedRecord says why a broker has rejected a record that was sent alone. It returns "" if the error is
// no rejection. The broker sends its reason, but franz-go drops it, so this reads the settings of the topic.
func (cl *Client) ExplainRejectedRecord(ctx context.Context, topic string, err error) string {
	switch {
	case isTooLarge(err):
		limit, setting := cl.readBatchLimit(ctx, topic)
		if setting == "" {
			setting = config.MaxMessageBytes
		} else {
			setting += "=" + strconv.Itoa(limit)
		}
		return fmt.Sprintf("it is larger than the topic %s allows with %s; raise that setting, or compress the record", topic, setting)
	case errors.Is(err, kerr.InvalidTimestamp):
		return fmt.Sprintf("its timestamp is farther from the broker's clock than the topic %s allows with %s and %s",
			topic, config.MessageTimestampBeforeMs, config.MessageTimestampAfterMs)
	case !errors.Is(err, kerr.InvalidRecord) && !errors.Is(err, kerr.PolicyViolation):
		return ""
	}
	found, _ := cl.ReadSettings(ctx, AnyBroker, []Resource{TopicResource(topic)}) // A producer may lack the right.
	settings := found[TopicResource(topic)]
	if errors.Is(err, kerr.PolicyViolation) {
		if link := config.ParseMirrorLink(settings[config.Mirror].Value); link.IsSet() {
			return fmt.Sprintf("the topic %s is a read-only mirror of the source %s; write there, or run: moldau mirror promote %[2]s %[1]s", topic, link.Source)
		}
		return "the topic " + topic + " does not accept this write, for example because it is a read-only mirror; see: moldau mirror status"
	}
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

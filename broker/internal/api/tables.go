package api

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// FeatureTables is a feature in the registration of a broker that has moldau.tables.url. No cluster finalizes it.
const FeatureTables = "moldau.tables"

// ServeTables answers a request of `moldau tables`. may reports whether the client has a right on a topic, or on the cluster if that is "".
type ServeTables func(ctx context.Context, q tablestate.Request, principal string, may func(op kmsg.ACLOperation, topic string) bool) tablestate.Reply

func (e *HandlerEnv) serveTables(ctx context.Context, conn *rpc.Conn, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	q, ok := tablestate.RequestField.Get(&req.UnknownTags)
	if !ok || e.Tables == nil {
		return
	}
	if q.Topic != "" && controller.CheckTopicName(q.Topic) != "" {
		tablestate.ReplyField.Put(&resp.UnknownTags, tablestate.Reply{Error: "that is not the name of a topic"})
		return
	}
	tablestate.ReplyField.Put(&resp.UnknownTags, e.Tables(ctx, q, conn.Principal, func(op kmsg.ACLOperation, topic string) bool {
		if topic == "" {
			return e.mayAccessClusterNoAudit(conn, op)
		}
		if q.Topic == "" { // A list leaves out what the client may not see.
			return e.isAuthorizedNoAudit(conn, op, kmsg.ACLResourceTypeTopic, topic)
		}
		return e.mayAccessTopic(conn, op, topic)
	}))
}

// checkTableSetting checks one setting that a request gives a topic. A table copies the records to a place that the
// ACLs do not protect, so only a reader of the topic may turn it on. What the topic has now does not count, because
// this node's metadata may be old.
func (e *HandlerEnv) checkTableSetting(conn *rpc.Conn, topic, name string, value *string) *controller.APIError {
	changesRows := value != nil && (name == config.TableRetention && strings.TrimSpace(*value) != "-1" || name == config.TableContext && *value != "")
	if changesRows && !e.mayAccessTopic(conn, kmsg.ACLOperationRead, topic) {
		return newConfigError(kerr.TopicAuthorizationFailed, "Changing %s requires READ permission on the topic, like every change to its table.", name)
	}
	if name != config.Table || value == nil || !config.AsksForTable(*value) {
		return nil
	}
	if !e.mayAccessTopic(conn, kmsg.ACLOperationRead, topic) {
		return newConfigError(kerr.TopicAuthorizationFailed, "Setting %s requires READ permission on the topic, because a table exposes all of its records.", config.Table)
	}
	if config.IsCoordinatorTopic(topic) || config.IsJournalTopic(topic) {
		return newConfigError(kerr.InvalidConfig, "An internal topic cannot have a table.")
	}
	im := e.Image()
	if config.AsksForTable(im.ResourceConfig(controller.KindTopic, topic)[config.Table]) {
		return nil
	}
	for b := range im.Brokers() {
		if _, has := b.Features[FeatureTables]; !has && !b.Fenced {
			return newConfigError(kerr.InvalidConfig, "Broker %d cannot write tables. Start each broker with the setting %s.", b.ID, config.TablesURL)
		}
	}
	return nil
}

// keepsTables reports whether the cluster would forget tables if it lost the topic config.TablesTopic.
func keepsTables(im *controller.Image) bool {
	_, exists := im.Topic(config.TablesTopic)
	return exists && slices.ContainsFunc(slices.Collect(im.Brokers()), func(b *controller.Broker) bool {
		_, has := b.Features[FeatureTables]
		return has
	})
}

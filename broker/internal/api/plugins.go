package api

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// This file is where the handlers of Kafka's requests meet the plug-ins. The handlers call only the functions here, and
// tables.go and mirrors.go have the rules.

// servePluginFields answers the commands for plug-ins, which travel as tagged fields of DescribeCluster.
func (e *HandlerEnv) servePluginFields(
	ctx context.Context, conn *rpc.Conn, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse,
) {
	e.serveTables(ctx, conn, req, resp)
	e.serveMirrorFields(ctx, conn, req, resp)
}

// authorizePluginChange checks the permission that a plug-in demands for a change of a topic, beyond Kafka's. tags are
// those of the topic in the request, and may be nil.
func (e *HandlerEnv) authorizePluginChange(conn *rpc.Conn, tags *kmsg.Tags, ops []controller.ConfigAlteration) *controller.APIError {
	setsLink := slices.ContainsFunc(ops, func(o controller.ConfigAlteration) bool { return o.Key == config.Mirror })
	if setsLink || tags != nil && hasMirrorCondition(tags) {
		return e.checkMayChangeMirrors(conn)
	}
	return nil
}

// checkTopicChanges checks the changes of a topic's settings that concern plug-ins.
func (e *HandlerEnv) checkTopicChanges(conn *rpc.Conn, r resourceConfigChanges, replacesAll bool) *controller.APIError {
	if r.kind == kmsg.ConfigResourceTypeTopic { // To remove the context changes the rows as much as to set it.
		before := e.Image().ResourceConfig(controller.KindTopic, r.name)
		if old := before[config.TableContext]; old != r.applyTo(before, replacesAll)[config.TableContext] {
			if err := e.checkTableSetting(conn, r.name, config.TableContext, &old); err != nil {
				return err
			}
		}
	}
	for _, o := range r.ops {
		if r.kind == kmsg.ConfigResourceTypeTopic && o.Op != kmsg.IncrementalAlterConfigOpDelete {
			if err := e.checkTableSetting(conn, r.name, o.Key, o.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNewTopic is checkTopicChanges for a topic that a client may create. The right Create on the cluster does not
// cover a journal, because its creator chooses its partitions and its retention.
func (e *HandlerEnv) checkNewTopic(conn *rpc.Conn, t kmsg.CreateTopicsRequestTopic) *controller.APIError {
	if config.IsJournalTopic(t.Topic) && !e.mayAccessTopic(conn, kmsg.ACLOperationCreate, t.Topic) {
		return newConfigError(kerr.TopicAuthorizationFailed, "Only the nodes may create this topic.")
	}
	if blocksOwnTopic(t.Topic) {
		return newConfigError(kerr.InvalidTopicException, "This name is reserved, because it collides with that of an internal topic: '.' and '_' count as equal.")
	}
	if hasMirrorCondition(&t.UnknownTags) { // It deletes the topic of that name.
		if !e.mayAccessClusterNoAudit(conn, kmsg.ACLOperationDelete) && !e.mayAccessTopic(conn, kmsg.ACLOperationDelete, t.Topic) {
			return newConfigError(kerr.TopicAuthorizationFailed, "Replacing a mirror topic requires Delete permission on it.")
		}
		if err := checkMayDelete(e.Image(), e.protectedTopics(e.Image()), t.Topic); err != nil {
			return err
		}
	}
	for _, c := range t.Configs {
		if c.Name == config.Mirror {
			if err := e.checkMayChangeMirrors(conn); err != nil {
				return err
			}
		}
		if err := e.checkTableSetting(conn, t.Topic, c.Name, c.Value); err != nil {
			return err
		}
	}
	return nil
}

// blocksOwnTopic reports whether a topic would keep the nodes from creating a journal or an internal topic, because the
// controller refuses names that differ only in '.' and '_'.
func blocksOwnTopic(name string) bool {
	plain := strings.ReplaceAll(name, ".", "_")
	return plain != name && (config.IsJournalTopic(plain) || config.IsCoordinatorTopic(plain))
}

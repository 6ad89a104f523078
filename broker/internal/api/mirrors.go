package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/host"
	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Mirrors handles the mirror coordinator's requests and the operator's commands. Package mirrorstate describes the messages.
type Mirrors interface {
	Answer(context.Context, mirrorstate.Ask) ([]mirrorstate.Partition, error)
	Serve(context.Context, mirrorstate.Command) mirrorstate.Reply
}

// serveMirrorFields answers the tagged fields of DescribeCluster that concern mirrors.
func (e *HandlerEnv) serveMirrorFields(ctx context.Context, c *rpc.Conn, req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	if ask, ok := mirrorstate.AskField.Get(&req.UnknownTags); ok && e.Mirrors != nil && e.mayAccessCluster(c, kmsg.ACLOperationClusterAction) {
		reports, err := e.Mirrors.Answer(ctx, ask)
		if mirrorstate.ReportField.Put(&resp.UnknownTags, reports); err != nil {
			resp.ErrorCode, resp.ErrorMessage = kerr.KafkaStorageError.Code, new(err.Error())
		}
	}
	if topic, ok := mirrorstate.ReplacedField.Get(&req.UnknownTags); ok {
		mirrorstate.ReplacedField.Put(&resp.UnknownTags, e.answerIsReplaced(ctx, c, topic))
	}
	command, ok := mirrorstate.CommandField.Get(&req.UnknownTags)
	if !ok {
		return
	}
	right := kmsg.ACLOperationAlter
	if command.Action == mirrorstate.Find || command.Action == mirrorstate.Status {
		right = kmsg.ACLOperationDescribe
	}
	var reply mirrorstate.Reply
	switch {
	case !e.mayAccessCluster(c, right):
		reply.Error = "this requires the permission " + right.String() + " on the cluster"
	case e.Mirrors != nil:
		reply = e.Mirrors.Serve(ctx, command)
	case command.Source != "":
		reply.Error, reply.NotFound = "the broker has no sources; give each broker the setting "+config.MirrorSources+"=NAME:FILE. To promote the mirrors of a lost source, its file may name any address", true
	}
	// A broker without sources has no coordinator to name, so its reply to Find also serves as the status.
	if command.Source == "" && reply.Error == "" && reply.AskBroker == nil {
		reply.Sources = append(reply.Sources, describeMissingSources(e.Image(), reply.Sources)...)
	}
	mirrorstate.ReplyField.Put(&resp.UnknownTags, reply)
}

// answerIsReplaced tells a mirror of the topic whether a cluster that was restored from this cluster's backup has taken its place.
func (e *HandlerEnv) answerIsReplaced(ctx context.Context, c *rpc.Conn, topic string) string {
	if !e.mayAccessTopic(c, kmsg.ACLOperationRead, topic) {
		return mirrorstate.MayBeReplaced
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // The mirror waits twice as long.
	defer cancel()
	switch err := e.CheckGeneration(ctx); {
	case err == nil || e.Image().Restored().ReadOnly: // A test restore takes nobody's place.
		return mirrorstate.NotReplaced
	case errors.Is(err, host.ErrReplaced):
		return mirrorstate.Replaced
	}
	return mirrorstate.MayBeReplaced
}

// describeMissingSources returns a status for each source that a mirror names but this broker's settings lack, as after a restore.
func describeMissingSources(im *controller.Image, known []mirrorstate.Source) (missing []mirrorstate.Source) {
	for t := range im.Topics() {
		link := config.ParseMirrorLink(im.ResourceConfig(controller.KindTopic, t.Name)[config.Mirror])
		isIts := func(s mirrorstate.Source) bool { return s.Name == link.Source }
		if link.IsSet() && !slices.ContainsFunc(known, isIts) && !slices.ContainsFunc(missing, isIts) {
			missing = append(missing, mirrorstate.Source{Name: link.Source, Cluster: link.Cluster, Partitions: []mirrorstate.Partition{}, Problems: []string{
				fmt.Sprintf("topics such as %s are read-only mirrors, and nothing copies them; add %s:FILE to the setting %s of each broker, also to promote them",
					t.Name, link.Source, config.MirrorSources),
			}})
		}
	}
	return missing
}

func hasMirrorCondition(tags *kmsg.Tags) bool {
	_, ok := mirrorstate.IfLink.Get(tags)
	return ok
}

// checkMayChangeMirrors requires Alter on the cluster, because a mirror reads the source with the broker's own credentials.
func (e *HandlerEnv) checkMayChangeMirrors(c *rpc.Conn) *controller.APIError {
	if e.mayAccessCluster(c, kmsg.ACLOperationAlter) {
		return nil
	}
	return newConfigError(kerr.ClusterAuthorizationFailed, "The setting %s requires Alter permission on the cluster.", config.Mirror)
}

package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group/streams"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/protocol/config"
	records "github.com/moldau-broker/moldau/protocol/metadata"
)

func (e *HandlerEnv) isStreamsProtocolEnabled() bool {
	return !e.NoStreamsProtocol && e.Features().Finalized[records.FeatureStreams] >= 1
}

// serveStreamsGroupHeartbeat serves StreamsGroupHeartbeat (88), versions 0 and 1 (KIP-1071). A Kafka
// Streams thread uses this request to join a group, to stay in it or to leave it. The response
// carries the thread's tasks. In version 1, the coordinator can ask for a description of the topology
// (KIP-1331).
func serveStreamsGroupHeartbeat(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.StreamsGroupHeartbeatRequest) (*kmsg.StreamsGroupHeartbeatResponse, error) {
	if code, message := env.checkStreamsHeartbeat(call.Conn, req); code != 0 {
		return streams.NewHeartbeatErrorReply(req, code, message).StreamsGroupHeartbeatResponse, nil
	}
	out, err := env.Groups.CallShard(ctx, req.Group, env.newGroupCoordinatorRequest(call, req))
	if err != nil {
		return streams.NewHeartbeatErrorReply(req, CoordinatorErrorCode(err), nil).StreamsGroupHeartbeatResponse, ctx.Err()
	}
	reply := out.(*streams.HeartbeatReply)
	for i, status := range reply.Status {
		if status.StatusCode != topology.StatusMissingInternalTopics {
			continue
		}
		if failure := env.createStreamsTopics(ctx, call, reply); failure != "" {
			reply.Status[i].StatusDetail = fmt.Sprintf("%s; %.*s.", status.StatusDetail, topology.MaxQuotedRunes, failure)
		}
	}
	return reply.StreamsGroupHeartbeatResponse, nil
}

// checkStreamsHeartbeat checks the client's ACL permissions, and validates the topic names in the
// request's topology. It returns code 0 if the heartbeat is allowed.
func (e *HandlerEnv) checkStreamsHeartbeat(conn *rpc.Conn, req *kmsg.StreamsGroupHeartbeatRequest) (code int16, message *string) {
	switch {
	case !e.isStreamsProtocolEnabled():
		return kerr.UnsupportedVersion.Code, nil
	case !e.mayAccessGroup(conn, kmsg.ACLOperationRead, req.Group):
		return kerr.GroupAuthorizationFailed.Code, nil
	case req.Topology == nil:
		return 0, nil
	}
	var topics, reserved, invalid []string
	for _, s := range req.Topology.Subtopologies {
		topics = append(topics, listSubtopologyTopics(s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)...)
	}
	for _, topic := range removeDuplicates(topics) {
		if config.IsCoordinatorTopic(topic) || config.IsJournalTopic(topic) || blocksOwnTopic(topic) {
			reserved = append(reserved, topic)
		} else if controller.CheckTopicName(topic) != "" {
			invalid = append(invalid, topic)
		}
	}
	switch {
	case len(reserved) > 0:
		return kerr.StreamsInvalidTopology.Code,
			new(fmt.Sprintf("Use of Kafka internal topics %s in a Kafka Streams topology is prohibited.", strings.Join(reserved, ",")))
	case len(invalid) > 0:
		return kerr.StreamsInvalidTopology.Code,
			new(fmt.Sprintf("Topic names %.*s are not valid topic names.", topology.MaxQuotedRunes, strings.Join(invalid, ",")))
	case !e.mayDescribeAllTopics(conn, topics):
		return kerr.TopicAuthorizationFailed.Code, nil
	}
	// The group keeps the topology, and any later member may create its topics. So its author needs the rights for their settings too.
	for _, s := range req.Topology.Subtopologies {
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			if refusal := e.checkNewTopic(conn, toCreatableTopic(t)); refusal != nil && !errors.Is(refusal.Kerr, kerr.InvalidConfig) {
				return kerr.TopicAuthorizationFailed.Code, &refusal.Message
			}
		}
	}
	return 0, nil
}

func toCreatableTopic(t kmsg.TopicInfo) kmsg.CreateTopicsRequestTopic {
	topic := kmsg.CreateTopicsRequestTopic{Topic: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: cmp.Or(t.ReplicationFactor, -1)}
	for _, c := range t.Configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: &c.Value})
	}
	return topic
}

func listSubtopologyTopics(sources, sinks []string, repartitioned, changelogs []kmsg.TopicInfo) []string {
	return slices.Concat(sources, sinks, topology.TopicNames(repartitioned), topology.TopicNames(changelogs))
}

func (e *HandlerEnv) mayDescribeAllTopics(conn *rpc.Conn, topics []string) bool {
	return !slices.ContainsFunc(topics, func(topic string) bool { return !e.mayAccessTopic(conn, kmsg.ACLOperationDescribe, topic) })
}

// createStreamsTopics creates the missing internal topics of a streams group. The client's ACL
// permissions and quota apply. It returns "" on success, or else a description of the failure. After
// a failure, the next heartbeat tries again.
func (e *HandlerEnv) createStreamsTopics(ctx context.Context, call *rpc.Request, reply *streams.HeartbeatReply) (failure string) {
	if !e.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationCreate) {
		denied := slices.DeleteFunc(topology.TopicNames(reply.MissingTopics), func(topic string) bool {
			return e.mayAccessTopic(call.Conn, kmsg.ACLOperationCreate, topic)
		})
		if len(denied) > 0 {
			return "Unauthorized to CREATE on topics " + strings.Join(denied, ", ")
		}
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	for _, t := range reply.MissingTopics {
		topic := toCreatableTopic(t)
		if refusal := e.checkNewTopic(call.Conn, topic); refusal != nil {
			return "Creation failed: " + t.Topic + " (" + refusal.Message + ")"
		}
		req.Topics = append(req.Topics, topic)
	}
	// Wait at most one heartbeat interval for the controller, so that the member can send its next
	// heartbeat in time.
	ctx, cancel := context.WithTimeout(ctx, time.Duration(reply.HeartbeatIntervalMillis)*time.Millisecond)
	defer cancel()
	resp, err := e.sendToControllerOnBehalfOfClient(ctx, call, req)
	if err != nil {
		return "Creation failed: the controller did not respond"
	}
	var failures []string
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != 0 && t.ErrorCode != kerr.TopicAlreadyExists.Code { // Another member may have created the topic first.
			failures = append(failures, fmt.Sprintf("%s (%s)", t.Topic, *cmp.Or(t.ErrorMessage, &kerr.TypedErrorForCode(t.ErrorCode).Description)))
		}
	}
	if len(failures) == 0 {
		return ""
	}
	return "Creation failed: " + topology.AbbreviateList(failures, "more")
}

// serveStreamsGroupDescribe serves StreamsGroupDescribe (89), versions 0 and 1: the topology, members and
// tasks of streams groups. Version 1 adds the assignor and the description of the topology.
func serveStreamsGroupDescribe(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.StreamsGroupDescribeRequest) (*kmsg.StreamsGroupDescribeResponse, error) {
	resp := req.ResponseKind().(*kmsg.StreamsGroupDescribeResponse)
	var err error
	resp.Groups, err = describeEachGroup(ctx, env, call, req.Groups, env.isStreamsProtocolEnabled(), newDescribeStreamsGroupErrorResult,
		func(id string) (kmsg.StreamsGroupDescribeResponseGroup, error) {
			return env.describeStreamsGroup(ctx, call, *req, id)
		})
	return resp, err
}

func (e *HandlerEnv) describeStreamsGroup(ctx context.Context, call *rpc.Request, req kmsg.StreamsGroupDescribeRequest, id string) (g kmsg.StreamsGroupDescribeResponseGroup, err error) {
	req.Groups = []string{id}
	out, err := e.Groups.CallShard(ctx, id, e.newGroupCoordinatorRequest(call, &req))
	if err != nil {
		return g, err
	}
	if g = out.(*kmsg.StreamsGroupDescribeResponse).Groups[0]; g.ErrorCode != 0 {
		return g, nil
	}
	for _, s := range g.Topology.Subtopologies {
		if !e.mayDescribeAllTopics(call.Conn, listSubtopologyTopics(s.SourceTopics, s.RepartitionSinkTopics, s.RepartitionSourceTopics, s.StateChangelogTopics)) {
			g = newDescribeStreamsGroupErrorResult(id, kerr.TopicAuthorizationFailed.Code)
			g.ErrorMessage = new("The described group uses topics that the client is not authorized to describe.")
			return g, nil
		}
	}
	if req.IncludeAuthorizedOperations {
		g.AuthorizedOperations = e.authorizedOperations(call.Conn, groupOperations, kmsg.ACLResourceTypeGroup, id)
	}
	return g, nil
}

func newDescribeStreamsGroupErrorResult(id string, errorCode int16) kmsg.StreamsGroupDescribeResponseGroup {
	return kmsg.StreamsGroupDescribeResponseGroup{Group: id, ErrorCode: errorCode, AuthorizedOperations: unasked}
}

type topologyDescriptionResponse = kmsg.StreamsGroupTopologyDescriptionUpdateResponse

// serveUpdateTopologyDescription serves StreamsGroupTopologyDescriptionUpdate (93), version 0. With
// this request, a group member uploads a description of its Kafka Streams topology (the graph of
// processors). StreamsGroupDescribe later returns this description.
func serveUpdateTopologyDescription(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) (*topologyDescriptionResponse, error) {
	if !env.isStreamsProtocolEnabled() {
		return &topologyDescriptionResponse{Version: req.Version, ErrorCode: kerr.UnsupportedVersion.Code}, nil
	}
	return callGroupCoordinator(ctx, env, call, req.Group, req, func(resp *topologyDescriptionResponse, errorCode int16) { resp.ErrorCode = errorCode })
}

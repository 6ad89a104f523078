package api

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator/share"
	records "github.com/moldau-broker/moldau/protocol/metadata"
)

// maxShareMemberIDBytes is the maximum length of a member id in a share group. It equals the length
// of a UUID with dashes.
const maxShareMemberIDBytes = 36

func (e *HandlerEnv) areShareGroupsEnabled() bool {
	return e.Features().Finalized[records.FeatureShare] >= 1
}

// checkShareGroupAccess returns an error if share groups are disabled, or if the client is not
// authorized for the operation op on the group.
func (e *HandlerEnv) checkShareGroupAccess(call *rpc.Request, op kmsg.ACLOperation, groupID string) *kerr.Error {
	switch {
	case !e.areShareGroupsEnabled():
		return kerr.UnsupportedVersion
	case !e.mayAccessGroup(call.Conn, op, groupID):
		return kerr.GroupAuthorizationFailed
	}
	return nil
}

// serveShareGroupHeartbeat serves ShareGroupHeartbeat (76), version 1 (KIP-932). A consumer uses this
// request to join a share group, to stay in it or to leave it. The response carries the consumer's
// assignment.
func serveShareGroupHeartbeat(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ShareGroupHeartbeatRequest) (*kmsg.ShareGroupHeartbeatResponse, error) {
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	switch err := env.checkShareGroupAccess(call, kmsg.ACLOperationRead, req.GroupID); {
	case err != nil:
		resp.ErrorCode = err.Code
	case req.MemberID == "" || len(req.MemberID) > maxShareMemberIDBytes:
		resp.ErrorCode = kerr.InvalidRequest.Code
	case !env.mayDescribeAllTopics(call.Conn, req.SubscribedTopicNames):
		resp.ErrorCode = kerr.TopicAuthorizationFailed.Code
	default:
		return callGroupCoordinator(ctx, env, call, req.GroupID, req, func(resp *kmsg.ShareGroupHeartbeatResponse, errorCode int16) {
			resp.ErrorCode = errorCode
		})
	}
	return resp, nil
}

// serveShareGroupDescribe serves ShareGroupDescribe (77), version 1: state, members and assignments of share
// groups.
func serveShareGroupDescribe(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ShareGroupDescribeRequest) (*kmsg.ShareGroupDescribeResponse, error) {
	resp := req.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
	var err error
	resp.Groups, err = describeEachGroup(ctx, env, call, req.GroupIDs, env.areShareGroupsEnabled(), newDescribeShareGroupErrorResult,
		func(id string) (kmsg.ShareGroupDescribeResponseGroup, error) {
			return env.describeShareGroup(ctx, call, req, id)
		})
	return resp, err
}

func (e *HandlerEnv) describeShareGroup(ctx context.Context, call *rpc.Request, req *kmsg.ShareGroupDescribeRequest, id string) (g kmsg.ShareGroupDescribeResponseGroup, err error) {
	one := &kmsg.ShareGroupDescribeRequest{Version: req.Version, GroupIDs: []string{id}}
	out, err := e.Groups.CallShard(ctx, id, e.newGroupCoordinatorRequest(call, one))
	if err != nil {
		return g, err
	}
	g = out.(*kmsg.ShareGroupDescribeResponse).Groups[0]
	for _, m := range g.Members {
		for _, t := range m.Assignment.TopicPartitions {
			if !e.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, t.Topic) {
				g = newDescribeShareGroupErrorResult(id, kerr.TopicAuthorizationFailed.Code)
				g.ErrorMessage = new("The group has described topic(s) that the client is not authorized to describe.")
				return g, nil
			}
		}
	}
	if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
		g.AuthorizedOperations = e.authorizedOperations(call.Conn, groupOperations, kmsg.ACLResourceTypeGroup, id)
	}
	return g, nil
}

func newDescribeShareGroupErrorResult(id string, errorCode int16) kmsg.ShareGroupDescribeResponseGroup {
	return kmsg.ShareGroupDescribeResponseGroup{GroupID: id, ErrorCode: errorCode, AuthorizedOperations: unasked}
}

// serveShareCoordinatorRequest serves the five APIs with which brokers call the share coordinator:
// InitializeShareGroupState (83), ReadShareGroupState (84), WriteShareGroupState (85),
// DeleteShareGroupState (86) and ReadShareGroupStateSummary (87).
func serveShareCoordinatorRequest(ctx context.Context, env *HandlerEnv, call *rpc.Request, req kmsg.Request) (kmsg.Response, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		return stateclient.NewErrorResponse(req, kerr.ClusterAuthorizationFailed.Code, *authorizationFailedMessage(kerr.ClusterAuthorizationFailed)), nil
	}
	return env.ShareState.HandleStateRequest(ctx, req), nil
}

// serveDescribeShareGroupOffsets serves DescribeShareGroupOffsets (90), versions 0 and 1. It returns the start
// offsets of share groups. Version 1 adds the lag (KIP-1226).
func serveDescribeShareGroupOffsets(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeShareGroupOffsetsRequest) (*kmsg.DescribeShareGroupOffsetsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	for _, rg := range req.Groups {
		g := env.describeOffsetsOfShareGroup(ctx, call, rg)
		if err := reserveResponseMemory(call, &g); err != nil {
			return resp, err
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describeOffsetsOfShareGroup returns a share group's start offsets and lag for the requested topics.
// If the topic list is null, it uses all of the group's topics that the client may describe.
func (e *HandlerEnv) describeOffsetsOfShareGroup(ctx context.Context, call *rpc.Request, rg kmsg.DescribeShareGroupOffsetsRequestGroup) kmsg.DescribeShareGroupOffsetsResponseGroup {
	g := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: rg.GroupID}
	if err := e.checkShareGroupAccess(call, kmsg.ACLOperationDescribe, rg.GroupID); err != nil {
		g.ErrorCode = err.Code
		return g
	}
	var allowed []kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	if rg.Topics == nil {
		all, err := e.ShareState.ListGroupTopics(ctx, rg.GroupID)
		g.ErrorCode = CoordinatorErrorCode(err)
		allowed = slices.DeleteFunc(all, func(t kmsg.DescribeShareGroupOffsetsRequestGroupTopic) bool {
			return !e.isAuthorizedNoAudit(call.Conn, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, t.Topic)
		})
	}
	var denied []kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	for _, rt := range rg.Topics {
		if e.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, rt.Topic) {
			allowed = append(allowed, rt)
			continue
		}
		t, message := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: rt.Topic}, authorizationFailedMessage(kerr.TopicAuthorizationFailed)
		for _, n := range rt.Partitions {
			t.Partitions = append(t.Partitions, kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
				Partition: n, StartOffset: share.Unknown, Lag: share.Unknown, ErrorCode: kerr.TopicAuthorizationFailed.Code, ErrorMessage: message,
			})
		}
		denied = append(denied, t)
	}
	g.Topics = append(e.ShareState.DescribeOffsets(ctx, rg.GroupID, allowed), denied...)
	return g
}

// checkCanAlterShareOffsets checks whether the client may change the offsets of a share group. It
// returns an error code and a message, or code 0 if the change is allowed.
func (e *HandlerEnv) checkCanAlterShareOffsets(call *rpc.Request, op kmsg.ACLOperation, groupID string) (int16, *string) {
	switch err := e.checkShareGroupAccess(call, op, groupID); {
	case err == kerr.GroupAuthorizationFailed:
		return err.Code, authorizationFailedMessage(err)
	case err != nil:
		return err.Code, new(err.Description)
	case groupID == "":
		return kerr.InvalidGroupID.Code, new("The group id is invalid.")
	}
	return 0, nil
}

// serveAlterShareGroupOffsets serves AlterShareGroupOffsets (91), version 0. It sets a share group's
// start offsets in the given partitions, and discards the delivery state of their records. The group
// must be new or have no members.
func serveAlterShareGroupOffsets(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AlterShareGroupOffsetsRequest) (*kmsg.AlterShareGroupOffsetsResponse, error) {
	if code, message := env.checkCanAlterShareOffsets(call, kmsg.ACLOperationRead, req.GroupID); code != 0 {
		return &kmsg.AlterShareGroupOffsetsResponse{ErrorCode: code, ErrorMessage: message}, nil
	}
	allowed := &kmsg.AlterShareGroupOffsetsRequest{Version: req.Version, GroupID: req.GroupID}
	var denied []kmsg.AlterShareGroupOffsetsResponseTopic
	for _, rt := range req.Topics {
		if env.mayAccessTopic(call.Conn, kmsg.ACLOperationRead, rt.Topic) {
			allowed.Topics = append(allowed.Topics, rt)
			continue
		}
		t, message := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic}, authorizationFailedMessage(kerr.TopicAuthorizationFailed)
		for _, rp := range rt.Partitions {
			t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
				Partition: rp.Partition, ErrorCode: kerr.TopicAuthorizationFailed.Code, ErrorMessage: message,
			})
		}
		denied = append(denied, t)
	}
	resp, err := env.ShareState.AlterOffsets(ctx, req.GroupID, env.newGroupCoordinatorRequest(call, allowed))
	if err != nil {
		return &kmsg.AlterShareGroupOffsetsResponse{ErrorCode: CoordinatorErrorCode(err)}, ctx.Err()
	}
	if resp.ErrorCode == 0 {
		resp.Topics = append(denied, resp.Topics...)
	}
	return resp, nil
}

// serveDeleteShareGroupOffsets serves DeleteShareGroupOffsets (92), version 0. It deletes a share
// group's stored progress in all partitions of the given topics. The group must have no members.
func serveDeleteShareGroupOffsets(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DeleteShareGroupOffsetsRequest) (*kmsg.DeleteShareGroupOffsetsResponse, error) {
	if code, message := env.checkCanAlterShareOffsets(call, kmsg.ACLOperationDelete, req.GroupID); code != 0 {
		return &kmsg.DeleteShareGroupOffsetsResponse{ErrorCode: code, ErrorMessage: message}, nil
	}
	allowed := &kmsg.DeleteShareGroupOffsetsRequest{Version: req.Version, GroupID: req.GroupID}
	var denied []kmsg.DeleteShareGroupOffsetsResponseTopic
	for _, rt := range req.Topics {
		if env.mayAccessTopic(call.Conn, kmsg.ACLOperationRead, rt.Topic) {
			allowed.Topics = append(allowed.Topics, rt)
			continue
		}
		denied = append(denied, kmsg.DeleteShareGroupOffsetsResponseTopic{
			Topic: rt.Topic, ErrorCode: kerr.TopicAuthorizationFailed.Code, ErrorMessage: authorizationFailedMessage(kerr.TopicAuthorizationFailed),
		})
	}
	resp, err := env.ShareState.DeleteOffsets(ctx, req.GroupID, env.newGroupCoordinatorRequest(call, allowed))
	if err != nil {
		return &kmsg.DeleteShareGroupOffsetsResponse{ErrorCode: CoordinatorErrorCode(err)}, ctx.Err()
	}
	if resp.ErrorCode == 0 {
		resp.Topics = append(denied, resp.Topics...)
	}
	return resp, nil
}

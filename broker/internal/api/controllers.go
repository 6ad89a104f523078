package api

import (
	"context"
	"reflect"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// betweenNodes are the APIs that only nodes of the cluster use.
var betweenNodes = map[kmsg.Key]route{
	kmsg.Fetch:            typed(4, 18, clusterAction, serveRaftRequest[*kmsg.FetchRequest, *kmsg.FetchResponse]),
	kmsg.FetchSnapshot:    typed(0, 1, clusterAction, serveRaftRequest[*kmsg.FetchSnapshotRequest, *kmsg.FetchSnapshotResponse]),
	kmsg.Vote:             typed(0, 2, clusterAction, serveRaftRequest[*kmsg.VoteRequest, *kmsg.VoteResponse]),
	kmsg.BeginQuorumEpoch: typed(0, 1, clusterAction, serveRaftRequest[*kmsg.BeginQuorumEpochRequest, *kmsg.BeginQuorumEpochResponse]),
	kmsg.EndQuorumEpoch:   typed(0, 1, clusterAction, serveRaftRequest[*kmsg.EndQuorumEpochRequest, *kmsg.EndQuorumEpochResponse]),
	kmsg.UpdateRaftVoter:  typed(0, 0, clusterAction, serveRaftRequest[*kmsg.UpdateRaftVoterRequest, *kmsg.UpdateRaftVoterResponse]),

	kmsg.BrokerRegistration: typed(0, 4, clusterAction, newControllerRequestHandler[*kmsg.BrokerRegistrationRequest](
		func(r *kmsg.BrokerRegistrationResponse) *int16 { return &r.ErrorCode })),
	kmsg.BrokerHeartbeat: typed(0, 2, clusterAction, newControllerRequestHandler[*kmsg.BrokerHeartbeatRequest](
		func(r *kmsg.BrokerHeartbeatResponse) *int16 { return &r.ErrorCode })),
	kmsg.AlterPartition: typed(2, 3, clusterAction, newControllerRequestHandler[*kmsg.AlterPartitionRequest](
		func(r *kmsg.AlterPartitionResponse) *int16 { return &r.ErrorCode })),
	kmsg.AllocateProducerIDs: typed(0, 0, clusterAction, newControllerRequestHandler[*kmsg.AllocateProducerIDsRequest](
		func(r *kmsg.AllocateProducerIDsResponse) *int16 { return &r.ErrorCode })),
	kmsg.AssignReplicasToDirs: typed(0, 0, clusterAction, newControllerRequestHandler[*kmsg.AssignReplicasToDirsRequest](
		func(r *kmsg.AssignReplicasToDirsResponse) *int16 { return &r.ErrorCode })),
	kmsg.ControllerRegistration: typed(0, 0, clusterAction, newControllerRequestHandler[*kmsg.ControllerRegistrationRequest](
		func(r *kmsg.ControllerRegistrationResponse) *int16 { return &r.ErrorCode })),

	kmsg.Envelope: typed(0, 0, clusterAction, serveEnvelope),
}

// newControllerRequestHandler returns a handler that passes another node's request to the active
// controller. The controller responds once the resulting records are committed. The function
// errorCode must return a pointer to the response's top-level error code. The handler stores errors
// such as NOT_CONTROLLER there.
func newControllerRequestHandler[Q kmsg.Request, R kmsg.Response](errorCode func(R) *int16) func(context.Context, *HandlerEnv, *rpc.Request, Q) (R, error) {
	return func(ctx context.Context, env *HandlerEnv, call *rpc.Request, req Q) (R, error) {
		resp := req.ResponseKind().(R)
		if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
			*errorCode(resp) = kerr.ClusterAuthorizationFailed.Code
			return resp, nil
		}
		out, err := env.Controller.CallLocal(ctx, controller.ClientRequest{Body: req, Connection: call.Conn.ID})
		// Only now, so that the controller learns of the connection before it learns of its end.
		if c := call.Conn; req.Key() == int16(kmsg.BrokerHeartbeat) && !c.HasHeartbeats && c.Lifetime != nil {
			c.HasHeartbeats = true
			id := c.ID
			context.AfterFunc(c.Lifetime, func() { env.Controller.ReportClosedConnection(id) })
		}
		if err != nil {
			*errorCode(resp) = controllerErrorCode(err)
			return resp, ctx.Err()
		}
		return out.(R), nil
	}
}

// serveRaftRequest serves a KRaft request, such as Vote or FetchSnapshot. It also serves Fetch,
// because on a controller listener Fetch reads only the metadata log.
func serveRaftRequest[Q kmsg.Request, R kmsg.Response](ctx context.Context, env *HandlerEnv, call *rpc.Request, req Q) (R, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		return newKRaftErrorResponse(req, kerr.ClusterAuthorizationFailed.Code).(R), nil
	}
	return sendRaftRequest[R](ctx, env, req)
}

// newKRaftErrorResponse returns a response that fails a whole KRaft request with the given error code.
func newKRaftErrorResponse(req kmsg.Request, code int16) kmsg.Response {
	resp := req.ResponseKind()
	reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").SetInt(int64(code))   // All these responses have the field.
	if fetched, ok := resp.(*kmsg.FetchResponse); ok && req.GetVersion() < 13 { // Old versions have the error in each partition.
		for _, t := range req.(*kmsg.FetchRequest).Topics {
			topic := kmsg.FetchResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				partition := kmsg.NewFetchResponseTopicPartition()
				partition.Partition, partition.ErrorCode, partition.HighWatermark = p.Partition, code, -1
				topic.Partitions = append(topic.Partitions, partition)
			}
			fetched.Topics = append(fetched.Topics, topic)
		}
	}
	return resp
}

// serveAddRaftVoter serves AddRaftVoter (80), versions 0 and 1. It makes an observer a voter
// (KIP-853). In version 1, the sender may ask to get the response before the new voter set is
// committed (KIP-1186).
func serveAddRaftVoter(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AddRaftVoterRequest) (*kmsg.AddRaftVoterResponse, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		return &kmsg.AddRaftVoterResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code}, nil
	}
	return sendRaftRequest[*kmsg.AddRaftVoterResponse](ctx, env, req)
}

// serveRemoveRaftVoter serves RemoveRaftVoter (81), version 0: a voter becomes an observer (KIP-853).
func serveRemoveRaftVoter(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.RemoveRaftVoterRequest) (*kmsg.RemoveRaftVoterResponse, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		return &kmsg.RemoveRaftVoterResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code}, nil
	}
	return sendRaftRequest[*kmsg.RemoveRaftVoterResponse](ctx, env, req)
}

func sendRaftRequest[R kmsg.Response](ctx context.Context, env *HandlerEnv, req kmsg.Request) (R, error) {
	resp, err := env.Quorum.HandleRequest(ctx, req)
	if err != nil {
		var none R
		return none, err
	}
	return resp.(R), nil
}

// serveUnregisterBroker serves UnregisterBroker (64), version 0. It removes the registration of a
// broker that has left the cluster permanently.
func serveUnregisterBroker(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.UnregisterBrokerRequest) (*kmsg.UnregisterBrokerResponse, error) {
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	return unregisterNode(ctx, env, call, req, resp, &resp.ErrorCode)
}

// serveUnregisterController serves UnregisterController (94), version 0. It removes the registration of a
// controller that has left the cluster permanently (KIP-1312).
func serveUnregisterController(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.UnregisterControllerRequest) (*kmsg.UnregisterControllerResponse, error) {
	resp := kmsg.NewPtrUnregisterControllerResponse()
	return unregisterNode(ctx, env, call, req, resp, &resp.ErrorCode)
}

// unregisterNode passes an UnregisterBroker or UnregisterController request to the controller. On
// failure, it stores the error in *errorCode and returns the response in the parameter failed.
// errorCode must point to a field of that response.
func unregisterNode[R kmsg.Response](ctx context.Context, env *HandlerEnv, call *rpc.Request, req kmsg.Request, failed R, errorCode *int16) (R, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		*errorCode = kerr.ClusterAuthorizationFailed.Code
		return failed, nil
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: req})
	if err != nil {
		*errorCode = controllerErrorCode(err)
		return failed, ctx.Err()
	}
	return out.(R), nil
}

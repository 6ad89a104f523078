package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
)

// controllerRoutes lists what is served on controller listeners: the APIs that only nodes
// of the cluster use, and those of routes that are served everywhere.
var controllerRoutes map[int16]route

// init breaks a cycle: the handler of Envelope looks up other routes.
func init() {
	controllerRoutes = table(betweenNodes)
	for key, r := range routes {
		if r.onController {
			controllerRoutes[key] = r
		}
	}
}

// betweenNodes are the APIs that only nodes of the cluster use.
var betweenNodes = map[kmsg.Key]route{
	kmsg.Fetch:            decodedRoute(4, 18, clusterAction, serveQuorum[*kmsg.FetchRequest, *kmsg.FetchResponse]),
	kmsg.FetchSnapshot:    decodedRoute(0, 1, clusterAction, serveQuorum[*kmsg.FetchSnapshotRequest, *kmsg.FetchSnapshotResponse]),
	kmsg.Vote:             decodedRoute(0, 2, clusterAction, serveQuorum[*kmsg.VoteRequest, *kmsg.VoteResponse]),
	kmsg.BeginQuorumEpoch: decodedRoute(0, 1, clusterAction, serveQuorum[*kmsg.BeginQuorumEpochRequest, *kmsg.BeginQuorumEpochResponse]),
	kmsg.EndQuorumEpoch:   decodedRoute(0, 1, clusterAction, serveQuorum[*kmsg.EndQuorumEpochRequest, *kmsg.EndQuorumEpochResponse]),

	kmsg.BrokerRegistration: decodedRoute(0, 4, clusterAction, toController[*kmsg.BrokerRegistrationRequest](
		func(r *kmsg.BrokerRegistrationResponse) *int16 { return &r.ErrorCode })),
	kmsg.BrokerHeartbeat: decodedRoute(0, 1, clusterAction, toController[*kmsg.BrokerHeartbeatRequest](
		func(r *kmsg.BrokerHeartbeatResponse) *int16 { return &r.ErrorCode })),
	kmsg.AlterPartition: decodedRoute(2, 3, clusterAction, toController[*kmsg.AlterPartitionRequest](
		func(r *kmsg.AlterPartitionResponse) *int16 { return &r.ErrorCode })),
	kmsg.AllocateProducerIDs: decodedRoute(0, 0, clusterAction, toController[*kmsg.AllocateProducerIDsRequest](
		func(r *kmsg.AllocateProducerIDsResponse) *int16 { return &r.ErrorCode })),
	kmsg.AssignReplicasToDirs: decodedRoute(0, 0, clusterAction, toController[*kmsg.AssignReplicasToDirsRequest](
		func(r *kmsg.AssignReplicasToDirsResponse) *int16 { return &r.ErrorCode })),
	kmsg.ControllerRegistration: decodedRoute(0, 0, clusterAction, toController[*kmsg.ControllerRegistrationRequest](
		func(r *kmsg.ControllerRegistrationResponse) *int16 { return &r.ErrorCode })),

	kmsg.Envelope: decodedRoute(0, 0, clusterAction, envelope),
}

// clusterAction is the right of the nodes of a cluster to talk to each other.
var clusterAction = requiredRight{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}

// toController serves a request of another node to the active controller, which answers it
// once its records are committed. code finds the field of the response for an error of the
// whole request, such as NOT_CONTROLLER.
func toController[Q kmsg.Request, R kmsg.Response](errorCode func(R) *int16) func(context.Context, *Env, *Call, Q) (R, error) {
	return func(ctx context.Context, env *Env, call *Call, req Q) (R, error) {
		resp := req.ResponseKind().(R)
		if !env.mayCluster(call.Conn, kmsg.ACLOperationClusterAction) {
			*errorCode(resp) = kerr.ClusterAuthorizationFailed.Code
			return resp, nil
		}
		out, err := env.Ask(ctx, controller.Request{Body: req})
		if err != nil {
			*errorCode(resp) = controlCode(err)
			return resp, ctx.Err()
		}
		return out.(R), nil
	}
}

// serveQuorum serves a request about the metadata log: Fetch on a controller listener reads no
// other log.
func serveQuorum[Q kmsg.Request, R kmsg.Response](ctx context.Context, env *Env, call *Call, req Q) (R, error) {
	if !env.mayCluster(call.Conn, kmsg.ACLOperationClusterAction) {
		var none R
		return none, kerr.ClusterAuthorizationFailed // Kafka closes the connection, too.
	}
	return askQuorum[R](ctx, env, req)
}

// addRaftVoter serves AddRaftVoter (80), versions 0 and 1: an observer becomes a voter (KIP-853).
// Version 1 may ask for the response before the commit (KIP-1186).
func addRaftVoter(ctx context.Context, env *Env, call *Call, req *kmsg.AddRaftVoterRequest) (*kmsg.AddRaftVoterResponse, error) {
	if !env.mayCluster(call.Conn, kmsg.ACLOperationAlter) {
		return &kmsg.AddRaftVoterResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code}, nil
	}
	return askQuorum[*kmsg.AddRaftVoterResponse](ctx, env, req)
}

// removeRaftVoter serves RemoveRaftVoter (81), version 0: a voter becomes an observer (KIP-853).
func removeRaftVoter(ctx context.Context, env *Env, call *Call, req *kmsg.RemoveRaftVoterRequest) (*kmsg.RemoveRaftVoterResponse, error) {
	if !env.mayCluster(call.Conn, kmsg.ACLOperationAlter) {
		return &kmsg.RemoveRaftVoterResponse{ErrorCode: kerr.ClusterAuthorizationFailed.Code}, nil
	}
	return askQuorum[*kmsg.RemoveRaftVoterResponse](ctx, env, req)
}

func askQuorum[R kmsg.Response](ctx context.Context, env *Env, req kmsg.Request) (R, error) {
	resp, err := env.MetadataLog(ctx, req)
	if err != nil {
		var none R
		return none, err
	}
	return resp.(R), nil
}

// unregisterBroker serves UnregisterBroker (64), version 0: it forgets a broker that does not
// come back.
func unregisterBroker(ctx context.Context, env *Env, call *Call, req *kmsg.UnregisterBrokerRequest) (*kmsg.UnregisterBrokerResponse, error) {
	resp := kmsg.NewPtrUnregisterBrokerResponse()
	if !env.mayCluster(call.Conn, kmsg.ACLOperationAlter) {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp, nil
	}
	out, err := env.Control(ctx, controller.Request{Body: req})
	if err != nil {
		resp.ErrorCode = controlCode(err)
		return resp, ctx.Err()
	}
	return out.(*kmsg.UnregisterBrokerResponse), nil
}

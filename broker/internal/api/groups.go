package api

import (
	"context"
	"errors"
	"iter"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// GroupCoordinator is the group coordinator on this broker.
type GroupCoordinator interface {
	// CallShard sends a request to the coordinator shard that owns a group, and waits for the reply.
	// It can fail with coordinator.ErrLoading, ErrNotCoordinator, ErrUnavailable or ctx.Err().
	CallShard(ctx context.Context, groupID string, in any) (any, error)
	// CallAllShards sends a request to the coordinator of each __consumer_offsets partition that this
	// broker leads.
	CallAllShards(ctx context.Context, newInput func() any) ([]any, error)
	// OffsetsTopicPartition returns the partition of __consumer_offsets for a group.
	OffsetsTopicPartition(groupID string) int32
	// WriteTxnMarker writes a transaction marker to a partition of __consumer_offsets and waits until
	// the marker is committed. It returns the same errors as CallShard, or an error from the log.
	WriteTxnMarker(ctx context.Context, partition int32, m coordinator.TxnMarker) error
	// FindCoordinator returns the broker that coordinates a group. It creates
	// __consumer_offsets if necessary.
	FindCoordinator(ctx context.Context, groupID string) (nodeID int32, err error)
}

// The coordinator types of FindCoordinator.
const (
	coordinatorOfGroups       = 0
	coordinatorOfTransactions = 1
	coordinatorOfShareStates  = 2
)

// CoordinatorErrorCode converts the error of a failed call to a coordinator into a Kafka error code.
// It returns 0 if err is nil.
func CoordinatorErrorCode(err error) int16 {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, coordinator.ErrLoading):
		return kerr.CoordinatorLoadInProgress.Code
	case errors.Is(err, coordinator.ErrNotCoordinator):
		return kerr.NotCoordinator.Code
	}
	return kerr.CoordinatorNotAvailable.Code
}

// callGroupCoordinator sends a request to the group's coordinator and returns the response. If the
// client is not authorized or the call fails, it returns a new response instead. The callback named
// failed must store the error code in that response.
func callGroupCoordinator[R kmsg.Response](ctx context.Context, env *HandlerEnv, call *rpc.Request, groupID string, body kmsg.Request, failed func(resp R, errorCode int16)) (R, error) {
	resp := body.ResponseKind().(R)
	if !env.mayAccessGroup(call.Conn, kmsg.ACLOperationRead, groupID) {
		failed(resp, kerr.GroupAuthorizationFailed.Code)
		return resp, nil
	}
	out, err := env.Groups.CallShard(ctx, groupID, env.newGroupCoordinatorRequest(call, body))
	if err == nil {
		return out.(R), nil
	}
	if ctx.Err() != nil {
		return resp, ctx.Err() // The client is gone.
	}
	failed(resp, CoordinatorErrorCode(err))
	return resp, nil
}

// serveFindCoordinator serves FindCoordinator (10), versions 0 to 6. It returns the broker that
// coordinates a group or a transactional id. Version 1 adds the coordinator type. Version 4 allows
// several keys per request. Version 6 adds the coordinators of share partitions.
func serveFindCoordinator(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.FindCoordinatorRequest) (*kmsg.FindCoordinatorResponse, error) {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	keys := req.CoordinatorKeys
	if req.Version < 4 {
		keys = []string{req.CoordinatorKey}
	}
	for _, key := range keys {
		c := env.findCoordinatorForKey(ctx, call, req.CoordinatorType, key)
		if req.Version >= 4 {
			resp.Coordinators = append(resp.Coordinators, c)
			continue
		}
		resp.ErrorCode, resp.ErrorMessage = c.ErrorCode, c.ErrorMessage
		resp.NodeID, resp.Host, resp.Port = c.NodeID, c.Host, c.Port
	}
	return resp, nil
}

// findCoordinatorForKey returns the FindCoordinator result for one group id or transactional id.
func (e *HandlerEnv) findCoordinatorForKey(ctx context.Context, call *rpc.Request, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	c := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
	refuse := func(err *kerr.Error) kmsg.FindCoordinatorResponseCoordinator {
		c.ErrorCode, c.ErrorMessage = err.Code, kmsg.StringPtr(err.Description)
		if (err == kerr.CoordinatorNotAvailable || kind == coordinatorOfShareStates) && call.Version >= 4 {
			c.ErrorMessage = kmsg.StringPtr("") // Kafka sets a message only if an exception was thrown.
		}
		return c
	}
	deny := func(err *kerr.Error) kmsg.FindCoordinatorResponseCoordinator {
		c.ErrorCode, c.ErrorMessage = err.Code, authorizationFailedMessage(err)
		if call.Version >= 4 {
			c.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty message here too.
		}
		return c
	}
	find := e.Groups.FindCoordinator
	switch {
	case kind == coordinatorOfGroups:
		if !e.mayAccessGroup(call.Conn, kmsg.ACLOperationDescribe, key) {
			return deny(kerr.GroupAuthorizationFailed)
		}
	case kind == coordinatorOfTransactions:
		if !e.mayAccessTransactionalID(call.Conn, kmsg.ACLOperationDescribe, key) {
			return deny(kerr.TransactionalIDAuthorizationFailed)
		}
		find = e.Transactions.FindCoordinator
	case kind == coordinatorOfShareStates:
		partition, valid := share.ParsePartitionKey(key)
		if call.Version >= 6 && !e.mayAccessCluster(call.Conn, kmsg.ACLOperationClusterAction) {
			c.ErrorCode, c.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, authorizationFailedMessage(kerr.ClusterAuthorizationFailed)
			return c
		}
		if call.Version < 6 || !valid {
			return refuse(kerr.InvalidRequest)
		}
		find = func(ctx context.Context, _ string) (int32, error) {
			return e.ShareState.FindCoordinator(ctx, partition)
		}
	default:
		return refuse(kerr.InvalidRequest)
	}
	nodeID, err := find(ctx, key)
	if err != nil {
		return refuse(kerr.CoordinatorNotAvailable)
	}
	b, ok := e.Image().Broker(nodeID)
	if !ok || b.Fenced {
		return refuse(kerr.CoordinatorNotAvailable)
	}
	host, port, ok := e.advertisedEndpoint(call.Conn, b)
	if !ok {
		return refuse(kerr.CoordinatorNotAvailable)
	}
	c.NodeID, c.Host, c.Port = nodeID, host, port
	c.ErrorMessage = kmsg.StringPtr("")
	if call.Version < 4 {
		c.ErrorMessage = kmsg.StringPtr("NONE")
	}
	return c
}

// serveJoinGroup serves JoinGroup (11), versions 0 to 9. It adds a member to a group, and responds
// when the rebalance is over. Version 1 adds the rebalance timeout. From version 4 on, a new member
// first receives a member id, and must then repeat the request with that id. Version 5 adds static
// members.
func serveJoinGroup(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.JoinGroupRequest) (*kmsg.JoinGroupResponse, error) {
	failed := func(resp *kmsg.JoinGroupResponse, errorCode int16) {
		resp.ErrorCode, resp.Generation, resp.MemberID = errorCode, -1, req.MemberID
		if errorCode == kerr.GroupAuthorizationFailed.Code {
			resp.MemberID = "" // As in Kafka, an authorization error has no member id.
		}
		if req.Version < 7 {
			resp.Protocol = kmsg.StringPtr("")
		}
	}
	if env.posesAsRegistry(call.Conn, req) {
		resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
		failed(resp, kerr.GroupAuthorizationFailed.Code)
		return resp, nil
	}
	if call.HandOver != nil { // The response waits for the other members. The coordinator limits the memory of a group.
		call.HandOver()
	}
	return callGroupCoordinator(ctx, env, call, req.Group, req, failed)
}

// serveSyncGroup serves SyncGroup (14), versions 0 to 5. The leader of the group sends the
// assignments of all members, and each member gets its own.
func serveSyncGroup(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.SyncGroupRequest) (*kmsg.SyncGroupResponse, error) {
	// From version 5 on, a member must send its protocol type and name (KIP-559). Kafka checks
	// this before authorization and before it looks up the group.
	if req.Version >= 5 && (req.ProtocolType == nil || req.Protocol == nil) {
		resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
		resp.ErrorCode = kerr.InconsistentGroupProtocol.Code
		return resp, nil
	}
	return callGroupCoordinator(ctx, env, call, req.Group, req, func(resp *kmsg.SyncGroupResponse, errorCode int16) {
		resp.ErrorCode, resp.MemberAssignment = errorCode, []byte{}
	})
}

// serveHeartbeat serves Heartbeat (12), versions 0 to 4. A heartbeat keeps a member in its group, and
// the response tells the member if a rebalance has begun. While the coordinator is loading, the
// response reports success. This is safe because each member gets a full session timeout after
// loading.
func serveHeartbeat(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.HeartbeatRequest) (*kmsg.HeartbeatResponse, error) {
	return callGroupCoordinator(ctx, env, call, req.Group, req, func(resp *kmsg.HeartbeatResponse, errorCode int16) {
		if errorCode != kerr.CoordinatorLoadInProgress.Code {
			resp.ErrorCode = errorCode
		}
	})
}

// serveLeaveGroup serves LeaveGroup (13), versions 0 to 5. From version 3 on, several members
// can leave at once.
func serveLeaveGroup(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.LeaveGroupRequest) (*kmsg.LeaveGroupResponse, error) {
	return callGroupCoordinator(ctx, env, call, req.Group, req, func(resp *kmsg.LeaveGroupResponse, errorCode int16) {
		resp.ErrorCode = errorCode
	})
}

// groupFeature is the feature that enables the consumer group protocol of KIP-848.
const groupFeature = "group.version"

// serveConsumerGroupHeartbeat serves ConsumerGroupHeartbeat (68), versions 0 and 1 (KIP-848). A
// consumer uses this request to join a group, to stay in it or to leave it. The response carries the
// consumer's assignment. Version 1 adds subscriptions by regular expression, and lets the client
// generate its member id.
func serveConsumerGroupHeartbeat(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ConsumerGroupHeartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	switch {
	case !env.isConsumerProtocolEnabled():
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		return resp, nil
	case !env.mayAccessGroup(call.Conn, kmsg.ACLOperationRead, req.Group):
		resp.ErrorCode = kerr.GroupAuthorizationFailed.Code
		return resp, nil
	}
	for _, topic := range req.SubscribedTopicNames {
		if !env.mayAccessTopic(call.Conn, kmsg.ACLOperationDescribe, topic) {
			resp.ErrorCode = kerr.TopicAuthorizationFailed.Code
			return resp, nil
		}
	}
	return callGroupCoordinator(ctx, env, call, req.Group, req, func(resp *kmsg.ConsumerGroupHeartbeatResponse, errorCode int16) {
		resp.ErrorCode = errorCode
	})
}

// isConsumerProtocolEnabled reports whether the consumer group protocol of KIP-848 is enabled.
func (e *HandlerEnv) isConsumerProtocolEnabled() bool {
	return !e.NoConsumerProtocol && e.Features().Finalized[groupFeature] >= 1
}

// newGroupCoordinatorRequest wraps a request for the group coordinator.
func (e *HandlerEnv) newGroupCoordinatorRequest(call *rpc.Request, body kmsg.Request) group.ClientRequest {
	return group.ClientRequest{
		ClientID: call.ClientIDOrEmpty(), ClientHost: "/" + call.Conn.Host(), Body: body,
		Cluster: clusterMetadataAdapter{e.Image(), e}, Visible: e.authorizedTopicFilter(call.Conn, kmsg.ACLOperationDescribe),
	}
}

// clusterMetadataAdapter gives the group coordinator access to a metadata image.
type clusterMetadataAdapter struct {
	im  *controller.Image
	env *HandlerEnv
}

var _ group.ClusterMetadata = clusterMetadataAdapter{}

// Version implements group.ClusterMetadata.
func (c clusterMetadataAdapter) Version() int64 { return c.im.Offset }

// Topic implements group.ClusterMetadata.
func (c clusterMetadataAdapter) Topic(name string) (group.Topic, bool) {
	t, ok := c.im.Topic(name)
	if !ok {
		return group.Topic{}, false
	}
	return c.toGroupTopic(t), true
}

// TopicByID implements group.ClusterMetadata.
func (c clusterMetadataAdapter) TopicByID(id kafkaid.ID) (group.Topic, bool) {
	t, ok := c.im.TopicByID(id)
	if !ok {
		return group.Topic{}, false
	}
	return c.toGroupTopic(t), true
}

func (c clusterMetadataAdapter) toGroupTopic(t *controller.Topic) group.Topic {
	return group.Topic{ID: t.ID, Name: t.Name, Partitions: int32(len(t.Partitions)), Racks: func(n int32) (racks []string) {
		p, ok := t.Partition(n)
		if !ok {
			return nil
		}
		for _, id := range p.Replicas {
			if b, ok := c.im.Broker(id); ok && b.Rack != nil {
				racks = append(racks, *b.Rack)
			}
		}
		return racks
	}}
}

// TopicNames implements group.ClusterMetadata.
func (c clusterMetadataAdapter) TopicNames() iter.Seq[string] {
	return func(yield func(string) bool) {
		for t := range c.im.Topics() {
			if !yield(t.Name) {
				return
			}
		}
	}
}

// GroupConfig implements group.ClusterMetadata.
func (c clusterMetadataAdapter) GroupConfig(id string) map[string]string {
	layers := c.env.Settings.Layers(c.im)
	layers.Group = c.im.ResourceConfig(controller.KindGroup, id)
	return layers.DynamicGroupSettings()
}

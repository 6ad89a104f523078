package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/tagged/backupstate"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/internal/tagged/traffic"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// endpointType says whether DescribeCluster asks for brokers or for controllers (KIP-919).
type endpointType int8

const (
	endpointBrokers     endpointType = 1
	endpointControllers endpointType = 2
)

func (t endpointType) String() string {
	if t == endpointControllers {
		return "CONTROLLER"
	}
	return "BROKER"
}

// UsedStoreField is empty in a DescribeCluster request. In the response, it has the result of HandlerEnv.UsedStore.
const UsedStoreField tagged.Field[string] = tagged.UsedStore

// serveDescribeCluster serves DescribeCluster (60), versions 0 to 2. It returns the brokers and their
// advertised addresses for the client's listener. From version 1 on, the request asks for either
// brokers or controllers; the choice must match the type of the listener. Version 2 can include
// fenced brokers. Package internal/tagged lists the fields that only Moldau has.
func serveDescribeCluster(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeClusterRequest) (*kmsg.DescribeClusterResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	own := endpointBrokers
	if call.Conn.Controller {
		own = endpointControllers
	}
	resp.EndpointType, resp.ControllerID, resp.ClusterAuthorizedOperations = int8(own), -1, unasked
	// On a controller listener, Kafka requires the ALTER permission on the cluster. Moldau also
	// accepts the CLUSTER_ACTION permission, because Moldau's brokers and controllers use
	// DescribeCluster to discover their cluster.
	if call.Conn.Controller && !env.hasClusterActionPermission(call.Conn) && !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		resp.ErrorCode, resp.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, authorizationFailedMessage(kerr.ClusterAuthorizationFailed)
		return resp, nil
	}
	if asked := endpointType(req.EndpointType); asked != own {
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		resp.ErrorMessage = kmsg.StringPtr(fmt.Sprintf("Unsupported endpoint type %d", asked))
		if asked == endpointControllers || asked == endpointBrokers {
			resp.ErrorCode = kerr.MismatchedEndpointType.Code
			resp.ErrorMessage = kmsg.StringPtr(fmt.Sprintf("The request was sent to an endpoint of type %v, but we wanted an endpoint of type %v", own, asked))
		}
		if req.Version == 0 { // Version 0 is only valid for brokers.
			resp.ErrorCode = kerr.InvalidRequest.Code
		}
		return resp, nil
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = 0
		if env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe) {
			resp.ClusterAuthorizedOperations = env.authorizedOperations(call.Conn, clusterOperations, kmsg.ACLResourceTypeCluster, clusterName)
		}
	}
	if env.serveAuditFields(ctx, call.Conn, req, resp) {
		return resp, nil
	}
	if r, ok := nodestate.Asked(req); ok && env.Report != nil && (call.Conn.Controller || env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe)) {
		if nodestate.Put(resp, env.Report(ctx, r.Voters)); call.Conn.Controller {
			return resp, nil // The list of controllers would wait for the quorum, which may wait for its disk.
		}
	}
	if own == endpointControllers {
		return resp, env.describeControllers(ctx, call, resp)
	}
	if traffic.IsRequested(req) && env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe) {
		traffic.SetSamples(resp, env.Replicas.TrafficHistory())
	}
	if env.Backup != nil && backupstate.IsAsked(req) && env.mayAccessClusterNoAudit(call.Conn, kmsg.ACLOperationDescribe) {
		backupstate.Put(resp, env.Backup.State())
	}
	if _, asked := UsedStoreField.Get(&req.UnknownTags); asked && env.UsedStore != nil && env.hasClusterActionPermission(call.Conn) {
		UsedStoreField.Put(&resp.UnknownTags, env.UsedStore())
	}
	if err := env.serveActivity(call, req, resp); err != nil {
		return nil, err
	}
	env.servePluginFields(ctx, call.Conn, req, resp)
	im := env.Image()
	resp.ClusterID, resp.ControllerID = im.ClusterID, env.controllerIDForClients(env.liveBrokers(call.Conn, im))
	for b := range im.Brokers() {
		host, port, ok := env.advertisedEndpoint(call.Conn, b)
		if !ok || b.Fenced && !req.IncludeFencedBrokers {
			continue
		}
		rb := kmsg.DescribeClusterResponseBroker{NodeID: b.ID, Host: host, Port: port, Rack: b.Rack, IsFenced: b.Fenced}
		resp.Brokers = append(resp.Brokers, rb)
	}
	return resp, nil
}

// describeControllers adds to resp the registered controllers that have a listener with the
// same name as the client's listener.
func (e *HandlerEnv) describeControllers(ctx context.Context, call *rpc.Request, resp *kmsg.DescribeClusterResponse) error {
	q, err := e.Quorum.Describe(ctx)
	if err != nil {
		return err
	}
	resp.ClusterID, resp.ControllerID = e.ClusterID, q.LeaderID
	// Controllers do not register at older levels. The other fields stay, because an empty node reads them.
	if e.Image().MetadataVersion() < metadata.Level37IV0 {
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		resp.ErrorMessage = new("Direct-to-controller communication is not supported with the current MetadataVersion.")
	}
	for c := range e.Image().Controllers() {
		for _, at := range c.Endpoints {
			if at.Listener == call.Conn.Listener {
				rb := kmsg.DescribeClusterResponseBroker{NodeID: c.ID, Host: at.Host, Port: int32(at.Port)}
				resp.Brokers = append(resp.Brokers, rb)
			}
		}
	}
	if len(resp.Brokers) == 0 { // Without hasLogTag, other nodes would assume an empty metadata log.
		resp.UnknownTags.Set(hasLogTag, []byte{1})
	}
	return nil
}

// unasked is the value of an authorized operations field if the client did not request that
// field.
const unasked = -1 << 31

// These lists hold the ACL operations that apply to each resource type. They match the lists in
// Kafka's class AclEntry. In the authorized operations field of a response, bit n stands for the
// operation with code n.
var (
	topicOperations = []kmsg.ACLOperation{
		kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete,
		kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe, kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs,
	}
	groupOperations = []kmsg.ACLOperation{
		kmsg.ACLOperationRead, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribe,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs,
	}
	clusterOperations = []kmsg.ACLOperation{
		kmsg.ACLOperationCreate, kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe, kmsg.ACLOperationClusterAction,
		kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs, kmsg.ACLOperationIdempotentWrite,
	}
)

// authorizedOperations returns the operations that the client may do on a resource, as a bit field.
func (e *HandlerEnv) authorizedOperations(c *rpc.Conn, ops []kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) int32 {
	var bits int32
	for _, op := range ops {
		if e.isAuthorizedNoAudit(c, op, kind, name) {
			bits |= 1 << op
		}
	}
	return bits
}

// advertisedEndpoint returns the address that broker b advertises for the client's listener. ok is
// false if b has no such listener.
//
// If b is the local broker and has no advertised address configured, the result is the address that
// the client connected to. Behind a published port, that was localhost.
func (e *HandlerEnv) advertisedEndpoint(c *rpc.Conn, b *controller.Broker) (host string, port int32, ok bool) {
	for _, ep := range b.Endpoints {
		if ep.Listener != c.Listener {
			continue
		}
		if b.ID == e.NodeID && e.Advertiser.UsesLocalAddress(c.Listener) {
			if host, port, ok := splitAddr(c.Local); ok {
				if e.Advertiser.IsBehindPublishedPort(c) {
					host = "localhost"
				}
				return host, port, true
			}
		}
		return ep.Host, int32(ep.Port), true
	}
	return "", 0, false
}

// warnIfLoopbackAdvertised calls Advertiser.WarnLoopback if the advertised host is a
// loopback address and the client is on another machine.
func (e *HandlerEnv) warnIfLoopbackAdvertised(c *rpc.Conn, host string) {
	if !isLoopback(host) {
		return
	}
	peer, _, ok := splitAddr(c.Peer)
	if !ok || isLoopback(peer) {
		return
	}
	// Do not warn if the client is on this machine. Such a client can reach a loopback address, even
	// though it connected through another address.
	if local, _, ok := splitAddr(c.Local); ok && local == peer {
		return
	}
	e.Advertiser.WarnLoopback(c, host)
}

// isLoopback reports whether a host name or address would make a client connect to its own machine.
func isLoopback(host string) bool {
	if strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// splitAddr splits a TCP address into host and port. ok is false if the address is nil or invalid.
func splitAddr(a net.Addr) (host string, port int32, ok bool) {
	if a == nil {
		return "", 0, false
	}
	host, p, err := net.SplitHostPort(a.String())
	if err != nil {
		return "", 0, false
	}
	n, err := strconv.ParseUint(p, 10, 16)
	return host, int32(n), err == nil
}

// liveBrokers lists the brokers that are not fenced and that clients of this listener can
// reach, sorted by id.
func (e *HandlerEnv) liveBrokers(c *rpc.Conn, im *controller.Image) []*controller.Broker {
	var out []*controller.Broker
	for b := range im.Brokers() {
		if _, _, ok := e.advertisedEndpoint(c, b); ok && !b.Fenced {
			out = append(out, b)
		}
	}
	return out
}

// controllerIDForClients returns the broker id to put into the controller field of a response.
// Clients send admin requests to that broker. Every live broker can serve them, and Kafka picks one
// at random. controllerIDForClients prefers this broker, and returns -1 if no broker is alive.
func (e *HandlerEnv) controllerIDForClients(alive []*controller.Broker) int32 {
	for _, b := range alive {
		if b.ID == e.NodeID {
			return b.ID
		}
	}
	if len(alive) > 0 {
		return alive[0].ID
	}
	return -1
}

// metadataTopic is the topic of the metadata log.
const metadataTopic = "__cluster_metadata"

// QuorumState is the state of the metadata quorum. Only the leader knows the observers and the
// replication progress of each replica.
type QuorumState struct {
	LeaderID      int32
	Epoch         int32
	HighWatermark int64
	Voters        []QuorumReplica
	Observers     []QuorumReplica
}

// QuorumReplica describes a replica of the metadata log and its replication progress.
type QuorumReplica struct {
	ID           int32
	DirectoryID  kafkaid.ID
	LogEndOffset int64 // -1 if unknown.
	// FetchedAt is the time of the replica's last fetch. CaughtUpAt is the last time at which the
	// replica had the whole log. A zero time means never.
	FetchedAt, CaughtUpAt time.Time
	Endpoints             []QuorumEndpoint // Set only for voters.
}

// QuorumEndpoint is the address of a voter.
type QuorumEndpoint struct {
	Name string
	Host string
	Port uint16
}

// serveDescribeQuorum serves DescribeQuorum (55), versions 0 to 2. It returns the leader of the metadata
// quorum and the progress of each voter and observer. Version 1 adds fetch timestamps. Version 2
// adds directory ids, endpoints and error messages.
func serveDescribeQuorum(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.DescribeQuorumRequest) (*kmsg.DescribeQuorumResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	// Kafka requires DESCRIBE. Moldau's nodes ask for the high watermark to confirm their metadata, and may have only
	// CLUSTER_ACTION, with which they can fetch the whole metadata log anyway.
	isNode := call.Conn.Controller && !call.Forwarded && env.hasClusterActionPermission(call.Conn)
	if !isNode && !env.mayAccessCluster(call.Conn, kmsg.ACLOperationDescribe) {
		resp.ErrorCode, resp.ErrorMessage = kerr.ClusterAuthorizationFailed.Code, authorizationFailedMessage(kerr.ClusterAuthorizationFailed)
		return resp, nil
	}
	resp.ErrorMessage = kmsg.StringPtr("")
	if !isMetadataPartitionOnlyRequest(req) {
		unknown := kerr.UnknownTopicOrPartition
		for _, t := range req.Topics {
			rt := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rp := kmsg.NewDescribeQuorumResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.ErrorMessage = p.Partition, unknown.Code, &unknown.Description
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		return resp, nil
	}
	rp := kmsg.NewDescribeQuorumResponseTopicPartition()
	q, err := env.Quorum.Describe(ctx)
	if err != nil {
		return nil, err
	}
	if q.LeaderID == env.NodeID {
		rp.ErrorMessage = kmsg.StringPtr("")
		rp.LeaderID, rp.LeaderEpoch, rp.HighWatermark = q.LeaderID, q.Epoch, q.HighWatermark
		rp.CurrentVoters, rp.Observers = toQuorumReplicaStates(q.Voters), toQuorumReplicaStates(q.Observers)
		resp.Nodes = toQuorumResponseNodes(q.Voters)
	} else {
		rp.ErrorCode, rp.ErrorMessage = kerr.NotLeaderForPartition.Code, &kerr.NotLeaderForPartition.Description
	}
	rt := kmsg.DescribeQuorumResponseTopic{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumResponseTopicPartition{rp}}
	resp.Topics = []kmsg.DescribeQuorumResponseTopic{rt}
	return resp, nil
}

func toQuorumReplicaStates(replicas []QuorumReplica) []kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	millis := func(t time.Time) int64 {
		if t.IsZero() {
			return -1
		}
		return t.UnixMilli()
	}
	var out []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for _, r := range replicas {
		state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		state.ReplicaID, state.ReplicaDirectoryID, state.LogEndOffset = r.ID, r.DirectoryID, r.LogEndOffset
		state.LastFetchTimestamp, state.LastCaughtUpTimestamp = millis(r.FetchedAt), millis(r.CaughtUpAt)
		out = append(out, state)
	}
	return out
}

func toQuorumResponseNodes(voters []QuorumReplica) []kmsg.DescribeQuorumResponseNode {
	var out []kmsg.DescribeQuorumResponseNode
	for _, v := range voters {
		node := kmsg.DescribeQuorumResponseNode{NodeID: v.ID}
		for _, ep := range v.Endpoints {
			l := kmsg.DescribeQuorumResponseNodeListener{Name: ep.Name, Host: ep.Host, Port: ep.Port}
			node.Listeners = append(node.Listeners, l)
		}
		out = append(out, node)
	}
	return out
}

// isMetadataPartitionOnlyRequest reports whether a request names only the partition of the metadata log.
func isMetadataPartitionOnlyRequest(req *kmsg.DescribeQuorumRequest) bool {
	return len(req.Topics) == 1 && req.Topics[0].Topic == metadataTopic &&
		len(req.Topics[0].Partitions) == 1 && req.Topics[0].Partitions[0].Partition == 0
}

// serveElectLeaders serves ElectLeaders (43), versions 0 to 2. It elects the preferred leaders of
// partitions. From version 1 on, it can also run an unclean election, which may lose records.
// A null topic list means all topics.
func serveElectLeaders(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ElectLeadersRequest) (*kmsg.ElectLeadersResponse, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		return newElectLeadersErrorResponse(req, kerr.ClusterAuthorizationFailed.Code), nil
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: req})
	if err != nil {
		return newElectLeadersErrorResponse(req, controllerErrorCode(err)), ctx.Err()
	}
	return out.(*kmsg.ElectLeadersResponse), nil
}

// newElectLeadersErrorResponse returns a response that fails the whole request. Version 0 has no top-level
// error code, so each partition gets the code too.
func newElectLeadersErrorResponse(req *kmsg.ElectLeadersRequest, errorCode int16) *kmsg.ElectLeadersResponse {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	resp.ErrorCode = errorCode
	for _, t := range req.Topics {
		rt := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.ElectLeadersResponseTopicPartition{
				Partition: p, ErrorCode: errorCode, ErrorMessage: kmsg.StringPtr(kerr.TypedErrorForCode(errorCode).Description),
			})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// serveAlterReassignments serves AlterPartitionReassignments (45), versions 0 and 1. It moves
// partitions to other brokers, or cancels a move. In version 1, the client can forbid changing
// the replication factor.
func serveAlterReassignments(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.AlterPartitionAssignmentsRequest) (*kmsg.AlterPartitionAssignmentsResponse, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationAlter) {
		return newAlterReassignmentsErrorResponse(req, kerr.ClusterAuthorizationFailed.Code), nil
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: req})
	if err != nil {
		return newAlterReassignmentsErrorResponse(req, controllerErrorCode(err)), ctx.Err()
	}
	return out.(*kmsg.AlterPartitionAssignmentsResponse), nil
}

// newAlterReassignmentsErrorResponse returns an error for the whole request and for each partition.
func newAlterReassignmentsErrorResponse(req *kmsg.AlterPartitionAssignmentsRequest, errorCode int16) *kmsg.AlterPartitionAssignmentsResponse {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	message := kmsg.StringPtr(kerr.TypedErrorForCode(errorCode).Description)
	resp.ErrorCode, resp.ErrorMessage = errorCode, message
	for _, t := range req.Topics {
		rt := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			rp := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			rp.Partition, rp.ErrorCode, rp.ErrorMessage = p.Partition, errorCode, message
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// serveListReassignments serves ListPartitionReassignments (46), version 0. It lists the partitions
// that are being reassigned. A null topic list means all topics.
func serveListReassignments(ctx context.Context, env *HandlerEnv, call *rpc.Request, req *kmsg.ListPartitionReassignmentsRequest) (*kmsg.ListPartitionReassignmentsResponse, error) {
	if !env.mayAccessCluster(call.Conn, kmsg.ACLOperationDescribe) {
		return newListReassignmentsErrorResponse(req, kerr.ClusterAuthorizationFailed.Code), nil
	}
	out, err := env.callController(ctx, call, controller.ClientRequest{Body: req})
	if err != nil {
		return newListReassignmentsErrorResponse(req, controllerErrorCode(err)), ctx.Err()
	}
	return out.(*kmsg.ListPartitionReassignmentsResponse), nil
}

// newListReassignmentsErrorResponse returns an error for the whole request. Like Kafka, it also lists the
// requested partitions, without replicas.
func newListReassignmentsErrorResponse(req *kmsg.ListPartitionReassignmentsRequest, errorCode int16) *kmsg.ListPartitionReassignmentsResponse {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	resp.ErrorCode = errorCode
	resp.ErrorMessage = kmsg.StringPtr(kerr.TypedErrorForCode(errorCode).Description)
	for _, t := range req.Topics {
		rt := kmsg.ListPartitionReassignmentsResponseTopic{Topic: t.Topic}
		for _, n := range t.Partitions {
			rt.Partitions = append(rt.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: n})
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// controllerErrorCode returns the Kafka error code for an admin request that the controller did not
// answer. It returns only codes that make clients retry.
func controllerErrorCode(err error) int16 {
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return kerr.RequestTimedOut.Code
	case errors.Is(err, coordinator.ErrNotCoordinator), errors.Is(err, coordinator.ErrLoading):
		return kerr.NotController.Code
	case errors.Is(err, controller.ErrLoginRevoked):
		return kerr.ClusterAuthorizationFailed.Code
	}
	return kerr.RequestTimedOut.Code
}

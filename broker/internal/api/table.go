package api

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
)

// forClients lists every API of the client listeners, with its versions and the required ACL permission.
// The ApiVersions response is built from this table.
//
// The highest version of each API matches Kafka 4.4. The broker also serves old versions
// that Kafka 4 has removed, where kmsg can still decode them.
var forClients = map[kmsg.Key]route{
	kmsg.ApiVersions: typed(0, 5, nothing, serveAPIVersions, early),

	kmsg.Produce: raw(3, 13, writeTopic, serveProduce, advertiseV0),
	kmsg.Fetch:   raw(4, 18, readTopic, serveFetch),

	kmsg.ListOffsets:          typed(1, 11, describeTopic, serveListOffsets),
	kmsg.OffsetForLeaderEpoch: typed(0, 4, describeTopic, serveOffsetForLeaderEpoch),
	kmsg.DeleteRecords:        typed(0, 2, deleteTopic, serveDeleteRecords),
	kmsg.DescribeProducers:    typed(0, 0, readTopic, serveDescribeProducers),
	kmsg.DescribeLogDirs:      typed(0, 5, describeCluster, serveDescribeLogDirs),
	kmsg.AlterReplicaLogDirs:  typed(0, 2, alterCluster, serveAlterReplicaLogDirs),
	kmsg.InitProducerID:       typed(0, 5, idempotentWrite, serveInitProducerID),

	kmsg.ShareFetch:       raw(1, 2, readGroup, serveShareFetch),
	kmsg.ShareAcknowledge: typed(1, 2, readGroup, serveShareAcknowledge),

	kmsg.Metadata:                typed(0, 13, describeTopic, serveMetadata),
	kmsg.DescribeCluster:         typed(0, 2, describeCluster, serveDescribeCluster, onController),
	kmsg.DescribeTopicPartitions: typed(0, 0, describeTopic, serveDescribeTopicPartitions),
	kmsg.DescribeQuorum:          typed(0, 2, describeCluster, serveDescribeQuorum, forwardQuery),
	kmsg.UpdateFeatures:          typed(0, 2, alterCluster, serveUpdateFeatures, forward),
	kmsg.UnregisterBroker:        typed(0, 0, alterCluster, serveUnregisterBroker, forward),
	kmsg.UnregisterController:    typed(0, 0, alterCluster, serveUnregisterController, forward),
	kmsg.AddRaftVoter:            typed(0, 1, alterCluster, serveAddRaftVoter, forward),
	kmsg.RemoveRaftVoter:         typed(0, 0, alterCluster, serveRemoveRaftVoter, forward),

	kmsg.CreateTopics:     typed(0, 7, createTopic, serveCreateTopics, forward),
	kmsg.DeleteTopics:     typed(0, 6, deleteTopic, serveDeleteTopics, forward),
	kmsg.CreatePartitions: typed(0, 3, alterTopic, serveCreatePartitions, forward),

	kmsg.ElectLeaders:               typed(0, 2, alterCluster, serveElectLeaders, forward),
	kmsg.AlterPartitionAssignments:  typed(0, 1, alterCluster, serveAlterReassignments, forward),
	kmsg.ListPartitionReassignments: typed(0, 0, describeCluster, serveListReassignments, forwardQuery),

	kmsg.ListConfigResources:     typed(0, 1, describeClusterConfigs, serveListConfigResources),
	kmsg.DescribeConfigs:         typed(0, 4, describeTopicConfigs, serveDescribeConfigs, onController),
	kmsg.AlterConfigs:            typed(0, 2, alterTopicConfigs, serveAlterConfigs, forwardAfterChecks),
	kmsg.IncrementalAlterConfigs: typed(0, 1, alterTopicConfigs, serveIncrementalAlterConfigs, forwardAfterChecks),

	kmsg.AddPartitionsToTxn:   typed(0, 5, writeTransactionalID, serveAddPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      typed(0, 4, writeTransactionalID, serveAddOffsetsToTxn),
	kmsg.EndTxn:               typed(0, 5, writeTransactionalID, serveEndTxn),
	kmsg.WriteTxnMarkers:      typed(1, 2, clusterAction, serveWriteTxnMarkers),
	kmsg.TxnOffsetCommit:      typed(0, 6, writeTransactionalID, serveTxnOffsetCommit),
	kmsg.DescribeTransactions: typed(0, 0, describeTransactionalID, serveDescribeTransactions),
	kmsg.ListTransactions:     typed(0, 2, describeTransactionalID, serveListTransactions),

	kmsg.FindCoordinator: typed(0, 6, describeGroup, serveFindCoordinator),
	kmsg.JoinGroup:       typed(0, 9, readGroup, serveJoinGroup),
	kmsg.SyncGroup:       typed(0, 5, readGroup, serveSyncGroup),
	kmsg.Heartbeat:       typed(0, 4, readGroup, serveHeartbeat),
	kmsg.LeaveGroup:      typed(0, 5, readGroup, serveLeaveGroup),
	kmsg.OffsetCommit:    typed(0, 10, readGroup, serveOffsetCommit),
	kmsg.OffsetFetch:     typed(0, 10, describeGroup, serveOffsetFetch),
	kmsg.OffsetDelete:    typed(0, 0, deleteGroup, serveOffsetDelete),
	kmsg.ListGroups:      typed(0, 5, describeGroup, serveListGroups),
	kmsg.DescribeGroups:  typed(0, 6, describeGroup, serveDescribeGroups),
	kmsg.DeleteGroups:    typed(0, 3, deleteGroup, serveDeleteGroups),

	kmsg.ConsumerGroupHeartbeat: typed(0, 1, readGroup, serveConsumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  typed(0, 1, describeGroup, serveConsumerGroupDescribe),

	kmsg.ShareGroupHeartbeat:        typed(1, 1, readGroup, serveShareGroupHeartbeat),
	kmsg.ShareGroupDescribe:         typed(1, 1, describeGroup, serveShareGroupDescribe),
	kmsg.DescribeShareGroupOffsets:  typed(0, 1, describeGroup, serveDescribeShareGroupOffsets),
	kmsg.AlterShareGroupOffsets:     typed(0, 0, readGroup, serveAlterShareGroupOffsets),
	kmsg.DeleteShareGroupOffsets:    typed(0, 0, deleteGroup, serveDeleteShareGroupOffsets),
	kmsg.InitializeShareGroupState:  typed(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.ReadShareGroupState:        typed(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.WriteShareGroupState:       typed(0, 1, clusterAction, serveShareCoordinatorRequest),
	kmsg.DeleteShareGroupState:      typed(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.ReadShareGroupStateSummary: typed(0, 1, clusterAction, serveShareCoordinatorRequest),

	kmsg.StreamsGroupHeartbeat:                 typed(0, 1, readGroup, serveStreamsGroupHeartbeat),
	kmsg.StreamsGroupDescribe:                  typed(0, 1, describeGroup, serveStreamsGroupDescribe),
	kmsg.StreamsGroupTopologyDescriptionUpdate: typed(0, 0, readGroup, serveUpdateTopologyDescription),

	kmsg.SASLHandshake:    raw(0, 1, nothing, serveSaslHandshake, early),
	kmsg.SASLAuthenticate: raw(0, 2, nothing, serveSaslAuthenticate, early),

	kmsg.DescribeACLs: typed(0, 3, describeCluster, serveDescribeACLs, onController),
	kmsg.CreateACLs:   typed(0, 3, alterCluster, serveCreateACLs, forward),
	kmsg.DeleteACLs:   typed(0, 3, alterCluster, serveDeleteACLs, forward),

	kmsg.DescribeUserSCRAMCredentials: typed(0, 0, describeCluster, serveDescribeSCRAMCredentials, onController),
	kmsg.AlterUserSCRAMCredentials:    typed(0, 0, alterCluster, serveAlterSCRAMCredentials, forward),
	kmsg.DescribeClientQuotas:         typed(0, 1, describeClusterConfigs, serveDescribeClientQuotas),
	kmsg.AlterClientQuotas:            typed(0, 1, alterClusterConfigs, serveAlterClientQuotas, forward),

	kmsg.CreateDelegationToken:   typed(0, 3, nothing, serveCreateDelegationToken, forwardAfterChecks),
	kmsg.RenewDelegationToken:    typed(0, 2, nothing, serveRenewDelegationToken, forwardAfterChecks),
	kmsg.ExpireDelegationToken:   typed(0, 2, nothing, serveExpireDelegationToken, forwardAfterChecks),
	kmsg.DescribeDelegationToken: typed(0, 3, nothing, serveDescribeDelegationTokens, onController),

	kmsg.GetTelemetrySubscriptions: typed(0, 0, nothing, serveGetTelemetrySubscriptions),
	kmsg.PushTelemetry:             typed(0, 0, nothing, servePushTelemetry),
}

// These tables hold the routes of each kind of listener, by the API key of the request header.
var (
	routes                 map[int16]route // A client listener.
	routesWithoutTelemetry map[int16]route // The same, if no receiver takes client metrics.
	controllerRoutes       map[int16]route // A controller listener.
)

// init avoids an initialization cycle: the handlers of ApiVersions and Envelope are in the tables and
// also read them.
func init() {
	routes, controllerRoutes = newRouteTable(forClients), newRouteTable(betweenNodes)
	for key, r := range routes {
		if r.onController {
			controllerRoutes[key] = r
		}
	}
	routesWithoutTelemetry = maps.Clone(routes)
	delete(routesWithoutTelemetry, kmsg.GetTelemetrySubscriptions.Int16())
	delete(routesWithoutTelemetry, kmsg.PushTelemetry.Int16())
}

// permission is the minimum ACL permission for using an API: an operation on a resource
// type. The API's handler checks it for each resource in the request, and may check further
// permissions.
type permission struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

var (
	nothing = permission{kmsg.ACLOperationAny, kmsg.ACLResourceTypeAny} // The API requires no permission.

	alterCluster           = permission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}
	alterClusterConfigs    = permission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeCluster}
	clusterAction          = permission{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}
	describeCluster        = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}
	describeClusterConfigs = permission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}
	idempotentWrite        = permission{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}

	alterTopic           = permission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}
	alterTopicConfigs    = permission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}
	createTopic          = permission{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}
	deleteTopic          = permission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}
	describeTopic        = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	describeTopicConfigs = permission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}
	readTopic            = permission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}
	writeTopic           = permission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}

	deleteGroup   = permission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}
	describeGroup = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}
	readGroup     = permission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}

	describeTransactionalID = permission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}
	writeTransactionalID    = permission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId}
)

// route holds the handler, the supported versions and the required permission of one API.
type route struct {
	min, max      int16
	advertisedMin int16 // Equals min, except for Produce.
	need          permission
	onController  bool // Also served on controller listeners.
	early         bool // Also served before the client has authenticated.
	forwarded     bool // Only the active controller serves it.
	isQuery       bool // It is forwarded, but changes no metadata.
	checksFirst   bool // The handler forwards the request, after checks on the broker.
	serve         func(context.Context, *HandlerEnv, *rpc.Request) (rpc.Response, error)
}

// typed returns an entry for the API table. The entry decodes the request, calls the
// handler h, and encodes the response.
func typed[Q kmsg.Request, R kmsg.Response](min, max int16, n permission, h func(context.Context, *HandlerEnv, *rpc.Request, Q) (R, error), opts ...option) route {
	return raw(min, max, n, func(ctx context.Context, env *HandlerEnv, call *rpc.Request) (rpc.Response, error) {
		req, err := decodeRequest(call)
		if err != nil {
			return rpc.Response{}, err
		}
		audit := env.beginHandlerAudit(ctx, call, req)
		resp, err := h(ctx, env, call, req.(Q))
		audit.finish(resp, err)
		if err != nil {
			return rpc.Response{}, err
		}
		return env.serializeResponse(call, call.Version, resp)
	}, opts...)
}

// raw returns the route of an API that decodes its request and encodes its response
// itself.
func raw(min, max int16, n permission, serve func(context.Context, *HandlerEnv, *rpc.Request) (rpc.Response, error), opts ...option) route {
	r := route{min: min, max: max, advertisedMin: min, need: n, serve: serve}
	for _, set := range opts {
		set(&r)
	}
	return r
}

// An option changes where and when an API is served.
type option func(*route)

// onController serves the API on controller listeners as well as on client listeners.
func onController(r *route) { r.onController = true }

// early serves the API on all listeners, also to clients that have not authenticated yet.
func early(r *route) { r.onController, r.early = true, true }

// forward leaves the API to the active controller. Other nodes accept the request on every listener
// and forward it.
func forward(r *route) { r.onController, r.forwarded = true, true }

// forwardQuery is like forward, for a request that changes nothing. Its response does not wait for the broker's metadata.
func forwardQuery(r *route) { r.onController, r.forwarded, r.isQuery = true, true, true }

// forwardAfterChecks is like forward, but the handler first runs on the receiving broker. It validates
// the request and forwards only the valid part.
func forwardAfterChecks(r *route) { r.onController, r.forwarded, r.checksFirst = true, true, true }

// advertiseV0 makes ApiVersions advertise versions from 0, although they are not served. Kafka does this
// for Produce, because librdkafka otherwise turns compression off (KAFKA-18659).
func advertiseV0(r *route) { r.advertisedMin = 0 }

// routesForListener returns the routes of the APIs that the connection's listener serves.
func (e *HandlerEnv) routesForListener(c *rpc.Conn) map[int16]route {
	if c.Controller {
		return controllerRoutes
	}
	if e.Telemetry == nil {
		return routesWithoutTelemetry
	}
	return routes
}

func (r route) advertisedVersions(key int16) kmsg.ApiVersionsResponseApiKey {
	return kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: r.advertisedMin, MaxVersion: r.max}
}

// newRouteTable returns the routes indexed by the int16 API key that request headers use.
func newRouteTable(routes map[kmsg.Key]route) map[int16]route {
	t := make(map[int16]route, len(routes))
	for key, r := range routes {
		t[key.Int16()] = r
	}
	return t
}

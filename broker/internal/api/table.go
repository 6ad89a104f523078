package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// routes lists every API that the broker serves, with its versions and the required ACL permission.
// The ApiVersions response is built from this table.
//
// The highest version of each API matches Kafka 4.4. The broker also serves old versions
// that Kafka 4 has removed, where kmsg can still decode them.
var routes = newRouteTable(map[kmsg.Key]route{
	kmsg.ApiVersions: newTypedRequestRoute(0, 5, nothing, serveAPIVersions).withAllListeners().withoutAuthentication(),

	kmsg.Produce: newRawRequestRoute(3, 13, requiredPermission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, serveProduce).withAdvertisedMinVersion(0),
	kmsg.Fetch:   newRawRequestRoute(4, 18, requiredPermission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, serveFetch),

	kmsg.ListOffsets:          newTypedRequestRoute(1, 11, describeTopic, serveListOffsets),
	kmsg.OffsetForLeaderEpoch: newTypedRequestRoute(0, 4, describeTopic, serveOffsetForLeaderEpoch),
	kmsg.DeleteRecords:        newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, serveDeleteRecords),
	kmsg.DescribeProducers:    newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, serveDescribeProducers),
	kmsg.DescribeLogDirs:      newTypedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveDescribeLogDirs),
	kmsg.AlterReplicaLogDirs:  newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveAlterReplicaLogDirs),
	kmsg.InitProducerID:       newTypedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}, serveInitProducerID),

	kmsg.ShareFetch:       newRawRequestRoute(1, 2, readGroup, serveShareFetch),
	kmsg.ShareAcknowledge: newTypedRequestRoute(1, 2, readGroup, serveShareAcknowledge),

	kmsg.Metadata:                newTypedRequestRoute(0, 13, describeTopic, serveMetadata),
	kmsg.DescribeCluster:         newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveDescribeCluster).withAllListeners(),
	kmsg.DescribeTopicPartitions: newTypedRequestRoute(0, 0, describeTopic, serveDescribeTopicPartitions),
	kmsg.DescribeQuorum:          newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveDescribeQuorum).withControllerForwarding(),
	kmsg.UpdateFeatures:          newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveUpdateFeatures).withControllerForwarding(),
	kmsg.UnregisterBroker:        newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveUnregisterBroker).withControllerForwarding(),
	kmsg.UnregisterController:    newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveUnregisterController).withControllerForwarding(),
	kmsg.AddRaftVoter:            newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveAddRaftVoter).withControllerForwarding(),
	kmsg.RemoveRaftVoter:         newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveRemoveRaftVoter).withControllerForwarding(),

	kmsg.CreateTopics:     newTypedRequestRoute(0, 7, requiredPermission{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}, serveCreateTopics).withControllerForwarding(),
	kmsg.DeleteTopics:     newTypedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, serveDeleteTopics).withControllerForwarding(),
	kmsg.CreatePartitions: newTypedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}, serveCreatePartitions).withControllerForwarding(),

	kmsg.ElectLeaders:               newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveElectLeaders).withControllerForwarding(),
	kmsg.AlterPartitionAssignments:  newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveAlterReassignments).withControllerForwarding(),
	kmsg.ListPartitionReassignments: newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveListReassignments).withControllerForwarding(),

	kmsg.ListConfigResources:     newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, serveListConfigResources),
	kmsg.DescribeConfigs:         newTypedRequestRoute(0, 4, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}, serveDescribeConfigs).withAllListeners(),
	kmsg.AlterConfigs:            newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, serveAlterConfigs).withControllerForwarding().withValidationBeforeForwarding(),
	kmsg.IncrementalAlterConfigs: newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, serveIncrementalAlterConfigs).withControllerForwarding().withValidationBeforeForwarding(),

	kmsg.AddPartitionsToTxn:   newTypedRequestRoute(0, 5, writeTransactionalID, serveAddPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      newTypedRequestRoute(0, 4, writeTransactionalID, serveAddOffsetsToTxn),
	kmsg.EndTxn:               newTypedRequestRoute(0, 5, writeTransactionalID, serveEndTxn),
	kmsg.WriteTxnMarkers:      newTypedRequestRoute(1, 2, requiredPermission{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}, serveWriteTxnMarkers),
	kmsg.TxnOffsetCommit:      newTypedRequestRoute(0, 6, writeTransactionalID, serveTxnOffsetCommit),
	kmsg.DescribeTransactions: newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, serveDescribeTransactions),
	kmsg.ListTransactions:     newTypedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, serveListTransactions),

	kmsg.FindCoordinator: newTypedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveFindCoordinator),
	kmsg.JoinGroup:       newTypedRequestRoute(0, 9, readGroup, serveJoinGroup),
	kmsg.SyncGroup:       newTypedRequestRoute(0, 5, readGroup, serveSyncGroup),
	kmsg.Heartbeat:       newTypedRequestRoute(0, 4, readGroup, serveHeartbeat),
	kmsg.LeaveGroup:      newTypedRequestRoute(0, 5, readGroup, serveLeaveGroup),
	kmsg.OffsetCommit:    newTypedRequestRoute(0, 10, readGroup, serveOffsetCommit),
	kmsg.OffsetFetch:     newTypedRequestRoute(0, 10, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveOffsetFetch),
	kmsg.OffsetDelete:    newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, serveOffsetDelete),
	kmsg.ListGroups:      newTypedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveListGroups),
	kmsg.DescribeGroups:  newTypedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveDescribeGroups),
	kmsg.DeleteGroups:    newTypedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, serveDeleteGroups),

	kmsg.ConsumerGroupHeartbeat: newTypedRequestRoute(0, 1, readGroup, serveConsumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveConsumerGroupDescribe),

	kmsg.ShareGroupHeartbeat:        newTypedRequestRoute(1, 1, readGroup, serveShareGroupHeartbeat),
	kmsg.ShareGroupDescribe:         newTypedRequestRoute(1, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveShareGroupDescribe),
	kmsg.DescribeShareGroupOffsets:  newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveDescribeShareGroupOffsets),
	kmsg.AlterShareGroupOffsets:     newTypedRequestRoute(0, 0, readGroup, serveAlterShareGroupOffsets),
	kmsg.DeleteShareGroupOffsets:    newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, serveDeleteShareGroupOffsets),
	kmsg.InitializeShareGroupState:  newTypedRequestRoute(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.ReadShareGroupState:        newTypedRequestRoute(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.WriteShareGroupState:       newTypedRequestRoute(0, 1, clusterAction, serveShareCoordinatorRequest),
	kmsg.DeleteShareGroupState:      newTypedRequestRoute(0, 0, clusterAction, serveShareCoordinatorRequest),
	kmsg.ReadShareGroupStateSummary: newTypedRequestRoute(0, 1, clusterAction, serveShareCoordinatorRequest),

	kmsg.StreamsGroupHeartbeat:                 newTypedRequestRoute(0, 1, readGroup, serveStreamsGroupHeartbeat),
	kmsg.StreamsGroupDescribe:                  newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, serveStreamsGroupDescribe),
	kmsg.StreamsGroupTopologyDescriptionUpdate: newTypedRequestRoute(0, 0, readGroup, serveUpdateTopologyDescription),

	kmsg.SASLHandshake:    newRawRequestRoute(0, 1, nothing, serveSaslHandshake).withAllListeners().withoutAuthentication(),
	kmsg.SASLAuthenticate: newRawRequestRoute(0, 2, nothing, serveSaslAuthenticate).withAllListeners().withoutAuthentication(),

	kmsg.DescribeACLs: newTypedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveDescribeACLs).withAllListeners(),
	kmsg.CreateACLs:   newTypedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveCreateACLs).withControllerForwarding(),
	kmsg.DeleteACLs:   newTypedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveDeleteACLs).withControllerForwarding(),

	kmsg.DescribeUserSCRAMCredentials: newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, serveDescribeSCRAMCredentials).withAllListeners(),
	kmsg.AlterUserSCRAMCredentials:    newTypedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, serveAlterSCRAMCredentials).withControllerForwarding(),
	kmsg.DescribeClientQuotas:         newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, serveDescribeClientQuotas),
	kmsg.AlterClientQuotas:            newTypedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeCluster}, serveAlterClientQuotas).withControllerForwarding(),

	kmsg.CreateDelegationToken:   newTypedRequestRoute(0, 3, nothing, serveCreateDelegationToken).withControllerForwarding().withValidationBeforeForwarding(),
	kmsg.RenewDelegationToken:    newTypedRequestRoute(0, 2, nothing, serveRenewDelegationToken).withControllerForwarding().withValidationBeforeForwarding(),
	kmsg.ExpireDelegationToken:   newTypedRequestRoute(0, 2, nothing, serveExpireDelegationToken).withControllerForwarding().withValidationBeforeForwarding(),
	kmsg.DescribeDelegationToken: newTypedRequestRoute(0, 3, nothing, serveDescribeDelegationTokens).withAllListeners(),

	kmsg.GetTelemetrySubscriptions: newTypedRequestRoute(0, 0, nothing, serveGetTelemetrySubscriptions),
	kmsg.PushTelemetry:             newTypedRequestRoute(0, 0, nothing, servePushTelemetry),
})

// requiredPermission is the minimum ACL permission for using an API: an operation on a resource
// type. The API's handler checks it for each resource in the request, and may check further
// permissions.
type requiredPermission struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

// nothing marks an API that requires no permission.
var nothing = requiredPermission{kmsg.ACLOperationAny, kmsg.ACLResourceTypeAny}

// Permissions that several APIs require.
var (
	describeTopic = requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	readGroup     = requiredPermission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}

	writeTransactionalID = requiredPermission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId}
)

// route holds the handler, the supported versions and the required permission of one API.
type route struct {
	min, max      int16
	advertisedMin int16 // Equals min, except for Produce.
	need          requiredPermission
	onController  bool // Also served on controller listeners.
	early         bool // Also served before the client has authenticated.
	forwarded     bool // Only the active controller serves it.
	checksFirst   bool // The handler forwards the request, after checks on the broker.
	serve         func(context.Context, *HandlerEnv, *RawRequest) (EncodedResponse, error)
}

// newTypedRequestRoute returns an entry for the API table. The entry decodes the request, calls the
// handler h, and encodes the response.
func newTypedRequestRoute[Q kmsg.Request, R kmsg.Response](min, max int16, n requiredPermission, h func(context.Context, *HandlerEnv, *RawRequest, Q) (R, error)) route {
	return newRawRequestRoute(min, max, n, func(ctx context.Context, env *HandlerEnv, call *RawRequest) (EncodedResponse, error) {
		req, err := decodeRequest(call)
		if err != nil {
			return EncodedResponse{}, err
		}
		resp, err := h(ctx, env, call, req.(Q))
		if err != nil {
			return EncodedResponse{}, err
		}
		return env.serializeResponse(call, call.Version, resp), nil
	})
}

// newRawRequestRoute returns the route of an API that decodes its request and encodes its response
// itself.
func newRawRequestRoute(min, max int16, n requiredPermission, serve func(context.Context, *HandlerEnv, *RawRequest) (EncodedResponse, error)) route {
	return route{min: min, max: max, advertisedMin: min, need: n, serve: serve}
}

// withAllListeners marks the API as served on both client and controller listeners.
func (r route) withAllListeners() route {
	r.onController = true
	return r
}

// withControllerForwarding marks the API as handled by the active controller. Other nodes accept the
// request on every listener and forward it.
func (r route) withControllerForwarding() route {
	r.onController, r.forwarded = true, true
	return r
}

// withValidationBeforeForwarding marks an API whose requests are not forwarded to the controller
// automatically. Instead, the handler runs on the receiving broker, validates the request, and
// forwards only the valid part.
func (r route) withValidationBeforeForwarding() route {
	r.checksFirst = true
	return r
}

// withoutAuthentication marks the API as available to clients that have not authenticated
// yet.
func (r route) withoutAuthentication() route {
	r.early = true
	return r
}

// withAdvertisedMinVersion makes ApiVersions advertise an older minimum version than the broker
// actually serves.
func (r route) withAdvertisedMinVersion(min int16) route {
	r.advertisedMin = min
	return r
}

// routesForListener returns the routes of the APIs that the connection's listener serves.
func (e *HandlerEnv) routesForListener(c *Conn) map[int16]route {
	if c.Controller {
		return controllerRoutes
	}
	if e.Telemetry == nil {
		return routesWithoutTelemetry
	}
	return routes
}

func (r route) advertisedVersions(key int16) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = key, r.advertisedMin, r.max
	return k
}

// newRouteTable returns the routes indexed by the int16 API key that request headers use.
func newRouteTable(routes map[kmsg.Key]route) map[int16]route {
	t := make(map[int16]route, len(routes))
	for key, r := range routes {
		t[key.Int16()] = r
	}
	return t
}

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
	kmsg.ApiVersions: newDecodedRequestRoute(0, 5, nothing, apiVersions).servedOnAllListeners().allowedBeforeAuthentication(),

	kmsg.Produce: newRawRequestRoute(3, 13, requiredPermission{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, produce).withAdvertisedMinVersion(0),
	kmsg.Fetch:   newRawRequestRoute(4, 18, requiredPermission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, fetch),

	kmsg.ListOffsets:          newDecodedRequestRoute(1, 11, describeTopic, listOffsets),
	kmsg.OffsetForLeaderEpoch: newDecodedRequestRoute(0, 4, describeTopic, offsetForLeaderEpoch),
	kmsg.DeleteRecords:        newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteRecords),
	kmsg.DescribeProducers:    newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, describeProducers),
	kmsg.DescribeLogDirs:      newDecodedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeLogDirs),
	kmsg.AlterReplicaLogDirs:  newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterReplicaLogDirs),
	kmsg.InitProducerID:       newDecodedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}, initProducerID),

	kmsg.ShareFetch:       newRawRequestRoute(1, 2, readGroup, shareFetch),
	kmsg.ShareAcknowledge: newDecodedRequestRoute(1, 2, readGroup, shareAcknowledge),

	kmsg.Metadata:                newDecodedRequestRoute(0, 13, describeTopic, metadata),
	kmsg.DescribeCluster:         newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeCluster).servedOnAllListeners(),
	kmsg.DescribeTopicPartitions: newDecodedRequestRoute(0, 0, describeTopic, describeTopicPartitions),
	kmsg.DescribeQuorum:          newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeQuorum).forwardedToController(),
	kmsg.UpdateFeatures:          newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, updateFeatures).forwardedToController(),
	kmsg.UnregisterBroker:        newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, unregisterBroker).forwardedToController(),
	kmsg.UnregisterController:    newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, unregisterController).forwardedToController(),
	kmsg.AddRaftVoter:            newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, addRaftVoter).forwardedToController(),
	kmsg.RemoveRaftVoter:         newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, removeRaftVoter).forwardedToController(),

	kmsg.CreateTopics:     newDecodedRequestRoute(0, 7, requiredPermission{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}, createTopics).forwardedToController(),
	kmsg.DeleteTopics:     newDecodedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteTopics).forwardedToController(),
	kmsg.CreatePartitions: newDecodedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}, createPartitions).forwardedToController(),

	kmsg.ElectLeaders:               newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, electLeaders).forwardedToController(),
	kmsg.AlterPartitionAssignments:  newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterReassignments).forwardedToController(),
	kmsg.ListPartitionReassignments: newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, listReassignments).forwardedToController(),

	kmsg.ListConfigResources:     newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, listConfigResources),
	kmsg.DescribeConfigs:         newDecodedRequestRoute(0, 4, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}, describeConfigs).servedOnAllListeners(),
	kmsg.AlterConfigs:            newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, alterConfigs).forwardedToController().validatedBeforeForwarding(),
	kmsg.IncrementalAlterConfigs: newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, incrementalAlterConfigs).forwardedToController().validatedBeforeForwarding(),

	kmsg.AddPartitionsToTxn:   newDecodedRequestRoute(0, 5, writeTransactionalID, addPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      newDecodedRequestRoute(0, 4, writeTransactionalID, addOffsetsToTxn),
	kmsg.EndTxn:               newDecodedRequestRoute(0, 5, writeTransactionalID, endTxn),
	kmsg.WriteTxnMarkers:      newDecodedRequestRoute(1, 2, requiredPermission{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}, writeTxnMarkers),
	kmsg.TxnOffsetCommit:      newDecodedRequestRoute(0, 6, writeTransactionalID, txnOffsetCommit),
	kmsg.DescribeTransactions: newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, describeTransactions),
	kmsg.ListTransactions:     newDecodedRequestRoute(0, 2, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, listTransactions),

	kmsg.FindCoordinator: newDecodedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, findCoordinator),
	kmsg.JoinGroup:       newDecodedRequestRoute(0, 9, readGroup, joinGroup),
	kmsg.SyncGroup:       newDecodedRequestRoute(0, 5, readGroup, syncGroup),
	kmsg.Heartbeat:       newDecodedRequestRoute(0, 4, readGroup, heartbeat),
	kmsg.LeaveGroup:      newDecodedRequestRoute(0, 5, readGroup, leaveGroup),
	kmsg.OffsetCommit:    newDecodedRequestRoute(0, 10, readGroup, offsetCommit),
	kmsg.OffsetFetch:     newDecodedRequestRoute(0, 10, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, offsetFetch),
	kmsg.OffsetDelete:    newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, offsetDelete),
	kmsg.ListGroups:      newDecodedRequestRoute(0, 5, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, listGroups),
	kmsg.DescribeGroups:  newDecodedRequestRoute(0, 6, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, describeGroups),
	kmsg.DeleteGroups:    newDecodedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, deleteGroups),

	kmsg.ConsumerGroupHeartbeat: newDecodedRequestRoute(0, 1, readGroup, consumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, consumerGroupDescribe),

	kmsg.ShareGroupHeartbeat:        newDecodedRequestRoute(1, 1, readGroup, shareGroupHeartbeat),
	kmsg.ShareGroupDescribe:         newDecodedRequestRoute(1, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, shareGroupDescribe),
	kmsg.DescribeShareGroupOffsets:  newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, describeShareGroupOffsets),
	kmsg.AlterShareGroupOffsets:     newDecodedRequestRoute(0, 0, readGroup, alterShareGroupOffsets),
	kmsg.DeleteShareGroupOffsets:    newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, deleteShareGroupOffsets),
	kmsg.InitializeShareGroupState:  newDecodedRequestRoute(0, 0, clusterAction, serveShareGroupState),
	kmsg.ReadShareGroupState:        newDecodedRequestRoute(0, 0, clusterAction, serveShareGroupState),
	kmsg.WriteShareGroupState:       newDecodedRequestRoute(0, 1, clusterAction, serveShareGroupState),
	kmsg.DeleteShareGroupState:      newDecodedRequestRoute(0, 0, clusterAction, serveShareGroupState),
	kmsg.ReadShareGroupStateSummary: newDecodedRequestRoute(0, 1, clusterAction, serveShareGroupState),

	kmsg.StreamsGroupHeartbeat:                 newDecodedRequestRoute(0, 1, readGroup, streamsGroupHeartbeat),
	kmsg.StreamsGroupDescribe:                  newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, streamsGroupDescribe),
	kmsg.StreamsGroupTopologyDescriptionUpdate: newDecodedRequestRoute(0, 0, readGroup, updateTopologyDescription),

	kmsg.SASLHandshake:    newRawRequestRoute(0, 1, nothing, saslHandshake).servedOnAllListeners().allowedBeforeAuthentication(),
	kmsg.SASLAuthenticate: newRawRequestRoute(0, 2, nothing, saslAuthenticate).servedOnAllListeners().allowedBeforeAuthentication(),

	kmsg.DescribeACLs: newDecodedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeACLs).servedOnAllListeners(),
	kmsg.CreateACLs:   newDecodedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, createACLs).forwardedToController(),
	kmsg.DeleteACLs:   newDecodedRequestRoute(0, 3, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, deleteACLs).forwardedToController(),

	kmsg.DescribeUserSCRAMCredentials: newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeSCRAMCredentials).servedOnAllListeners(),
	kmsg.AlterUserSCRAMCredentials:    newDecodedRequestRoute(0, 0, requiredPermission{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterSCRAMCredentials).forwardedToController(),
	kmsg.DescribeClientQuotas:         newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, describeClientQuotas),
	kmsg.AlterClientQuotas:            newDecodedRequestRoute(0, 1, requiredPermission{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeCluster}, alterClientQuotas).forwardedToController(),

	kmsg.CreateDelegationToken:   newDecodedRequestRoute(0, 3, nothing, createDelegationToken).forwardedToController().validatedBeforeForwarding(),
	kmsg.RenewDelegationToken:    newDecodedRequestRoute(0, 2, nothing, renewDelegationToken).forwardedToController().validatedBeforeForwarding(),
	kmsg.ExpireDelegationToken:   newDecodedRequestRoute(0, 2, nothing, expireDelegationToken).forwardedToController().validatedBeforeForwarding(),
	kmsg.DescribeDelegationToken: newDecodedRequestRoute(0, 3, nothing, describeDelegationTokens).servedOnAllListeners(),

	kmsg.GetTelemetrySubscriptions: newDecodedRequestRoute(0, 0, nothing, getTelemetrySubscriptions),
	kmsg.PushTelemetry:             newDecodedRequestRoute(0, 0, nothing, pushTelemetry),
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
	serve         func(context.Context, *Env, *Call) (EncodedResponse, error)
}

// newDecodedRequestRoute returns an entry for the API table. The entry decodes the request, calls the
// handler h, and encodes the response.
func newDecodedRequestRoute[Q kmsg.Request, R kmsg.Response](min, max int16, n requiredPermission, h func(context.Context, *Env, *Call, Q) (R, error)) route {
	return newRawRequestRoute(min, max, n, func(ctx context.Context, env *Env, call *Call) (EncodedResponse, error) {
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
func newRawRequestRoute(min, max int16, n requiredPermission, serve func(context.Context, *Env, *Call) (EncodedResponse, error)) route {
	return route{min: min, max: max, advertisedMin: min, need: n, serve: serve}
}

// servedOnAllListeners marks the API as served on both client and controller listeners.
func (r route) servedOnAllListeners() route {
	r.onController = true
	return r
}

// forwardedToController marks the API as handled by the active controller. Other nodes accept the
// request on every listener and forward it.
func (r route) forwardedToController() route {
	r.onController, r.forwarded = true, true
	return r
}

// validatedBeforeForwarding marks an API whose requests are not forwarded to the controller
// automatically. Instead, the handler runs on the receiving broker, validates the request, and
// forwards only the valid part.
func (r route) validatedBeforeForwarding() route {
	r.checksFirst = true
	return r
}

// allowedBeforeAuthentication marks the API as available to clients that have not authenticated
// yet.
func (r route) allowedBeforeAuthentication() route {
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
func (e *Env) routesForListener(c *Conn) map[int16]route {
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

package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// routes lists every API that the broker serves, with its versions and the required ACL
// permission. The ApiVersions response is built from this table.
//
// The highest version of each API matches Kafka 4.2, although kmsg supports newer versions.
// The lowest version is below Kafka 4's minimum wherever kmsg can still decode the requests of
// older clients.
var routes = newRouteTable(map[kmsg.Key]route{
	kmsg.ApiVersions: decodedRoute(0, 4, nothing, apiVersions).onAllListeners().allowedBeforeAuthentication(),

	kmsg.Produce: rawRoute(3, 13, requiredRight{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, produce).withAdvertisedMinVersion(0),
	kmsg.Fetch:   rawRoute(4, 18, requiredRight{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, fetch),

	kmsg.ListOffsets:          decodedRoute(1, 11, describeTopic, listOffsets),
	kmsg.OffsetForLeaderEpoch: decodedRoute(0, 4, describeTopic, offsetForLeaderEpoch),
	kmsg.DeleteRecords:        decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteRecords),
	kmsg.DescribeProducers:    decodedRoute(0, 0, requiredRight{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, describeProducers),
	kmsg.DescribeLogDirs:      decodedRoute(0, 4, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeLogDirs),
	kmsg.InitProducerID:       decodedRoute(0, 5, requiredRight{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}, initProducerID),

	kmsg.Metadata:                decodedRoute(0, 13, describeTopic, metadata),
	kmsg.DescribeCluster:         decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeCluster).onAllListeners(),
	kmsg.DescribeTopicPartitions: decodedRoute(0, 0, describeTopic, describeTopicPartitions),
	kmsg.DescribeQuorum:          decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeQuorum).forwardedToController(),
	kmsg.UpdateFeatures:          decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, updateFeatures).forwardedToController(),
	kmsg.UnregisterBroker:        decodedRoute(0, 0, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, unregisterBroker).forwardedToController(),
	kmsg.AddRaftVoter:            decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, addRaftVoter).forwardedToController(),
	kmsg.RemoveRaftVoter:         decodedRoute(0, 0, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, removeRaftVoter).forwardedToController(),
	kmsg.DescribeACLs:            decodedRoute(0, 3, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeACLs).onAllListeners(),

	kmsg.CreateTopics:     decodedRoute(0, 7, requiredRight{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}, createTopics).forwardedToController(),
	kmsg.DeleteTopics:     decodedRoute(0, 6, requiredRight{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteTopics).forwardedToController(),
	kmsg.CreatePartitions: decodedRoute(0, 3, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}, createPartitions).forwardedToController(),

	kmsg.ElectLeaders:               decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, electLeaders).forwardedToController(),
	kmsg.AlterPartitionAssignments:  decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterReassignments).forwardedToController(),
	kmsg.ListPartitionReassignments: decodedRoute(0, 0, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, listReassignments).forwardedToController(),

	kmsg.ListConfigResources:     decodedRoute(0, 1, requiredRight{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, listConfigResources),
	kmsg.DescribeConfigs:         decodedRoute(0, 4, requiredRight{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}, describeConfigs).onAllListeners(),
	kmsg.AlterConfigs:            decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, alterConfigs).forwardedToController().validatedBeforeForwarding(),
	kmsg.IncrementalAlterConfigs: decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, incrementalAlterConfigs).forwardedToController().validatedBeforeForwarding(),

	kmsg.AddPartitionsToTxn:   decodedRoute(0, 5, writeTransactionalID, addPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      decodedRoute(0, 4, writeTransactionalID, addOffsetsToTxn),
	kmsg.EndTxn:               decodedRoute(0, 5, writeTransactionalID, endTxn),
	kmsg.WriteTxnMarkers:      decodedRoute(1, 2, requiredRight{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}, writeTxnMarkers),
	kmsg.TxnOffsetCommit:      decodedRoute(0, 5, writeTransactionalID, txnOffsetCommit),
	kmsg.DescribeTransactions: decodedRoute(0, 0, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, describeTransactions),
	kmsg.ListTransactions:     decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, listTransactions),

	kmsg.FindCoordinator: decodedRoute(0, 6, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, findCoordinator),
	kmsg.JoinGroup:       decodedRoute(0, 9, readGroup, joinGroup),
	kmsg.SyncGroup:       decodedRoute(0, 5, readGroup, syncGroup),
	kmsg.Heartbeat:       decodedRoute(0, 4, readGroup, heartbeat),
	kmsg.LeaveGroup:      decodedRoute(0, 5, readGroup, leaveGroup),
	kmsg.OffsetCommit:    decodedRoute(0, 10, readGroup, offsetCommit),
	kmsg.OffsetFetch:     decodedRoute(0, 10, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, offsetFetch),
	kmsg.OffsetDelete:    decodedRoute(0, 0, requiredRight{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, offsetDelete),
	kmsg.ListGroups:      decodedRoute(0, 5, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, listGroups),
	kmsg.DescribeGroups:  decodedRoute(0, 6, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, describeGroups),
	kmsg.DeleteGroups:    decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, deleteGroups),

	kmsg.ConsumerGroupHeartbeat: decodedRoute(0, 1, readGroup, consumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  decodedRoute(0, 1, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, consumerGroupDescribe),
})

// requiredRight is the ACL permission that an API requires: an operation on a resource type.
// If an API checks several permissions, this is the main one, without which the client gets no
// results. The handler calls Env.May for each resource.
type requiredRight struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

// nothing marks an API that requires no permission.
var nothing = requiredRight{kmsg.ACLOperationAny, kmsg.ACLResourceTypeAny}

// Permissions that several APIs require.
var (
	describeTopic = requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	readGroup     = requiredRight{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}

	writeTransactionalID = requiredRight{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId}
)

// route says how one API is served.
type route struct {
	min, max      int16
	advertisedMin int16 // Equals min, except for Produce.
	need          requiredRight
	onController  bool // Also served on controller listeners.
	early         bool // Also served before the client has authenticated.
	forwarded     bool // Only the active controller serves it.
	checksFirst   bool // The handler forwards the request, after checks on the broker.
	serve         func(context.Context, *Env, *Call) (Answer, error)
}

// decodedRoute returns the route of an API whose handler takes a decoded request.
func decodedRoute[Q kmsg.Request, R kmsg.Response](min, max int16, n requiredRight, h func(context.Context, *Env, *Call, Q) (R, error)) route {
	return rawRoute(min, max, n, func(ctx context.Context, env *Env, call *Call) (Answer, error) {
		req, err := decode(call)
		if err != nil {
			return Answer{}, err
		}
		resp, err := h(ctx, env, call, req.(Q))
		if err != nil {
			return Answer{}, err
		}
		return env.encode(call, call.Version, resp), nil
	})
}

// rawRoute returns the route of an API that decodes its request and encodes its response
// itself.
func rawRoute(min, max int16, n requiredRight, serve func(context.Context, *Env, *Call) (Answer, error)) route {
	return route{min: min, max: max, advertisedMin: min, need: n, serve: serve}
}

// onAllListeners also serves the API on controller listeners.
func (r route) onAllListeners() route {
	r.onController = true
	return r
}

// forwardedToController serves the API on every listener. Only the active controller answers, and
// other nodes forward the request to it.
func (r route) forwardedToController() route {
	r.onController, r.forwarded = true, true
	return r
}

// validatedBeforeForwarding makes the handler run on the broker that received the request, before any
// forwarding. The handler validates the request and forwards the valid part with
// sendToControllerAsClient.
func (r route) validatedBeforeForwarding() route {
	r.checksFirst = true
	return r
}

// allowedBeforeAuthentication also serves the API to clients that have not authenticated.
func (r route) allowedBeforeAuthentication() route {
	r.early = true
	return r
}

// withAdvertisedMinVersion makes ApiVersions report a minimum version below the lowest version that is
// actually served.
func (r route) withAdvertisedMinVersion(min int16) route {
	r.advertisedMin = min
	return r
}

// routesOf returns the routes of the APIs that the connection's listener serves.
func routesOf(c *Conn) map[int16]route {
	if c.Controller {
		return controllerRoutes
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

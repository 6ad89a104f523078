package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// routes lists every API that the broker serves, with its versions and the required
// right. The ApiVersions response is made from it.
//
// The highest version is that of Kafka 4.2; kmsg knows newer ones. The lowest is below
// that of Kafka 4, if kmsg can still decode what older clients send.
var routes = table(map[kmsg.Key]route{
	kmsg.ApiVersions: decodedRoute(0, 4, nothing, apiVersions).onAllListeners().beforeLogin(),

	kmsg.Produce: rawRoute(3, 13, requiredRight{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, produce).advertise(0),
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
	kmsg.DescribeQuorum:          decodedRoute(0, 2, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeQuorum).byController(),
	kmsg.UpdateFeatures:          decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, updateFeatures).byController(),
	kmsg.UnregisterBroker:        decodedRoute(0, 0, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, unregisterBroker).byController(),
	kmsg.AddRaftVoter:            decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, addRaftVoter).byController(),
	kmsg.RemoveRaftVoter:         decodedRoute(0, 0, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, removeRaftVoter).byController(),
	kmsg.DescribeACLs:            decodedRoute(0, 3, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeACLs).onAllListeners(),

	kmsg.CreateTopics:     decodedRoute(0, 7, requiredRight{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}, createTopics).byController(),
	kmsg.DeleteTopics:     decodedRoute(0, 6, requiredRight{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteTopics).byController(),
	kmsg.CreatePartitions: decodedRoute(0, 3, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}, createPartitions).byController(),

	kmsg.ElectLeaders:               decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, electLeaders).byController(),
	kmsg.AlterPartitionAssignments:  decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterReassignments).byController(),
	kmsg.ListPartitionReassignments: decodedRoute(0, 0, requiredRight{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, listReassignments).byController(),

	kmsg.ListConfigResources:     decodedRoute(0, 1, requiredRight{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, listConfigResources),
	kmsg.DescribeConfigs:         decodedRoute(0, 4, requiredRight{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}, describeConfigs).onAllListeners(),
	kmsg.AlterConfigs:            decodedRoute(0, 2, requiredRight{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, alterConfigs).byController().checkedFirst(),
	kmsg.IncrementalAlterConfigs: decodedRoute(0, 1, requiredRight{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, incrementalAlterConfigs).byController().checkedFirst(),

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

// requiredRight is the right that an API requires: an operation on a kind of resource. If an API
// requires several, this is the one without which the client gets nothing. The handler
// calls Env.May for each resource.
type requiredRight struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

// nothing means that an API requires no right.
var nothing = requiredRight{kmsg.ACLOperationAny, kmsg.ACLResourceTypeAny}

// Rights that several APIs require.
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

// byController serves the API on every listener. Only the active controller answers, and
// other nodes forward the request to it.
func (r route) byController() route {
	r.onController, r.forwarded = true, true
	return r
}

// checkedFirst lets the handler run on the broker that the client has asked. The handler passes
// the valid part of the request to controlFor.
func (r route) checkedFirst() route {
	r.checksFirst = true
	return r
}

// beforeLogin also serves the API to clients that have not authenticated.
func (r route) beforeLogin() route {
	r.early = true
	return r
}

// advertise sets a lower minimum version for the ApiVersions response than is served.
func (r route) advertise(min int16) route {
	r.advertisedMin = min
	return r
}

// routesOf returns what is served on the listener of a connection.
func routesOf(c *Conn) map[int16]route {
	if c.Controller {
		return controllerRoutes
	}
	return routes
}

func (r route) advertised(key int16) kmsg.ApiVersionsResponseApiKey {
	k := kmsg.NewApiVersionsResponseApiKey()
	k.ApiKey, k.MinVersion, k.MaxVersion = key, r.advertisedMin, r.max
	return k
}

// table converts the keys to those in requests.
func table(routes map[kmsg.Key]route) map[int16]route {
	t := make(map[int16]route, len(routes))
	for key, r := range routes {
		t[key.Int16()] = r
	}
	return t
}

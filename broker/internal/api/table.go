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
	kmsg.ApiVersions: on(0, 4, nothing, apiVersions).everywhere().beforeLogin(),

	kmsg.Produce: raw(3, 13, need{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic}, produce).advertise(0),
	kmsg.Fetch:   raw(4, 18, need{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, fetch),

	kmsg.ListOffsets:          on(1, 11, describeTopic, listOffsets),
	kmsg.OffsetForLeaderEpoch: on(0, 4, describeTopic, offsetForLeaderEpoch),
	kmsg.DeleteRecords:        on(0, 2, need{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteRecords),
	kmsg.DescribeProducers:    on(0, 0, need{kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic}, describeProducers),
	kmsg.DescribeLogDirs:      on(0, 4, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeLogDirs),
	kmsg.InitProducerID:       on(0, 5, need{kmsg.ACLOperationIdempotentWrite, kmsg.ACLResourceTypeCluster}, initProducerID),

	kmsg.Metadata:                on(0, 13, describeTopic, metadata),
	kmsg.DescribeCluster:         on(0, 2, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeCluster).everywhere(),
	kmsg.DescribeTopicPartitions: on(0, 0, describeTopic, describeTopicPartitions),
	kmsg.DescribeQuorum:          on(0, 2, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeQuorum).byController(),
	kmsg.UpdateFeatures:          on(0, 2, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, updateFeatures).byController(),
	kmsg.UnregisterBroker:        on(0, 0, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, unregisterBroker).byController(),
	kmsg.AddRaftVoter:            on(0, 1, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, addRaftVoter).byController(),
	kmsg.RemoveRaftVoter:         on(0, 0, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, removeRaftVoter).byController(),
	kmsg.DescribeACLs:            on(0, 3, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, describeACLs).everywhere(),

	kmsg.CreateTopics:     on(0, 7, need{kmsg.ACLOperationCreate, kmsg.ACLResourceTypeTopic}, createTopics).byController(),
	kmsg.DeleteTopics:     on(0, 6, need{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeTopic}, deleteTopics).byController(),
	kmsg.CreatePartitions: on(0, 3, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic}, createPartitions).byController(),

	kmsg.ElectLeaders:               on(0, 2, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, electLeaders).byController(),
	kmsg.AlterPartitionAssignments:  on(0, 1, need{kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster}, alterReassignments).byController(),
	kmsg.ListPartitionReassignments: on(0, 0, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster}, listReassignments).byController(),

	kmsg.ListConfigResources:     on(0, 1, need{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeCluster}, listConfigResources),
	kmsg.DescribeConfigs:         on(0, 4, need{kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic}, describeConfigs).everywhere(),
	kmsg.AlterConfigs:            on(0, 2, need{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, alterConfigs).byController().checkedFirst(),
	kmsg.IncrementalAlterConfigs: on(0, 1, need{kmsg.ACLOperationAlterConfigs, kmsg.ACLResourceTypeTopic}, incrementalAlterConfigs).byController().checkedFirst(),

	kmsg.AddPartitionsToTxn:   on(0, 5, writeTransactionalID, addPartitionsToTxn),
	kmsg.AddOffsetsToTxn:      on(0, 4, writeTransactionalID, addOffsetsToTxn),
	kmsg.EndTxn:               on(0, 5, writeTransactionalID, endTxn),
	kmsg.WriteTxnMarkers:      on(1, 2, need{kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster}, writeTxnMarkers),
	kmsg.TxnOffsetCommit:      on(0, 5, writeTransactionalID, txnOffsetCommit),
	kmsg.DescribeTransactions: on(0, 0, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, describeTransactions),
	kmsg.ListTransactions:     on(0, 2, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTransactionalId}, listTransactions),

	kmsg.FindCoordinator: on(0, 6, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, findCoordinator),
	kmsg.JoinGroup:       on(0, 9, readGroup, joinGroup),
	kmsg.SyncGroup:       on(0, 5, readGroup, syncGroup),
	kmsg.Heartbeat:       on(0, 4, readGroup, heartbeat),
	kmsg.LeaveGroup:      on(0, 5, readGroup, leaveGroup),
	kmsg.OffsetCommit:    on(0, 10, readGroup, offsetCommit),
	kmsg.OffsetFetch:     on(0, 10, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, offsetFetch),
	kmsg.OffsetDelete:    on(0, 0, need{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, offsetDelete),
	kmsg.ListGroups:      on(0, 5, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, listGroups),
	kmsg.DescribeGroups:  on(0, 6, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, describeGroups),
	kmsg.DeleteGroups:    on(0, 2, need{kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup}, deleteGroups),

	kmsg.ConsumerGroupHeartbeat: on(0, 1, readGroup, consumerGroupHeartbeat),
	kmsg.ConsumerGroupDescribe:  on(0, 1, need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup}, consumerGroupDescribe),
})

// need is the right that an API requires: an operation on a kind of resource. If an API
// requires several, this is the one without which the client gets nothing. The handler
// calls Env.May for each resource.
type need struct {
	operation kmsg.ACLOperation
	resource  kmsg.ACLResourceType
}

// nothing means that an API requires no right.
var nothing = need{kmsg.ACLOperationAny, kmsg.ACLResourceTypeAny}

// Rights that several APIs require.
var (
	describeTopic = need{kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic}
	readGroup     = need{kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup}

	writeTransactionalID = need{kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTransactionalId}
)

// route says how one API is served.
type route struct {
	min, max      int16
	advertisedMin int16 // Equals min, except for Produce.
	need          need
	onController  bool // Also served on controller listeners.
	early         bool // Also served before the client has authenticated.
	forwarded     bool // Only the active controller serves it.
	checksFirst   bool // The handler forwards the request, after checks on the broker.
	serve         func(context.Context, *Env, *Call) (Answer, error)
}

// on returns the route of an API whose handler takes a decoded request.
func on[Q kmsg.Request, R kmsg.Response](min, max int16, n need, h func(context.Context, *Env, *Call, Q) (R, error)) route {
	return raw(min, max, n, func(ctx context.Context, env *Env, call *Call) (Answer, error) {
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

// raw returns the route of an API that decodes its request and encodes its response
// itself.
func raw(min, max int16, n need, serve func(context.Context, *Env, *Call) (Answer, error)) route {
	return route{min: min, max: max, advertisedMin: min, need: n, serve: serve}
}

// everywhere also serves the API on controller listeners.
func (r route) everywhere() route {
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

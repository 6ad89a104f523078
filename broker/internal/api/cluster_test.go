package api

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestDescribeQuorum checks that only the leader describes the quorum, and only if the request names
// the metadata partition and nothing else.
func TestDescribeQuorum(t *testing.T) {
	asking := func(topics ...kmsg.DescribeQuorumRequestTopic) kmsg.Request {
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Version, req.Topics = 2, topics
		return req
	}
	of := func(topic string, partitions ...int32) kmsg.DescribeQuorumRequestTopic {
		rt := kmsg.DescribeQuorumRequestTopic{Topic: topic}
		for _, n := range partitions {
			rt.Partitions = append(rt.Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: n})
		}
		return rt
	}
	const unknown = `UNKNOWN_TOPIC_OR_PARTITION ErrorMessage:"This server does not host this topic-partition."`
	const voters = ` CurrentVoters:[{ReplicaID:1 ReplicaDirectoryID:id7 LogEndOffset:9 LastFetchTimestamp:5000 LastCaughtUpTimestamp:4000} {ReplicaID:2 LogEndOffset:-1}]` +
		` Observers:[{ReplicaID:3 LogEndOffset:8 LastFetchTimestamp:3000}]}]}]` +
		` Nodes:[{NodeID:1 Listeners:[{Name:"CONTROLLER" Host:"c" Port:9}]} {NodeID:2}]}`
	for name, tc := range map[string]struct {
		req    kmsg.Request
		nodeID int32
		want   string
	}{
		"at the leader": {asking(of(metadataTopic, 0)), 1, `{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{ErrorMessage:"" LeaderID:1 LeaderEpoch:3 HighWatermark:8` + voters},
		"at another": {
			asking(of(metadataTopic, 0)), 2,
			`{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{NOT_LEADER_FOR_PARTITION ErrorMessage:"This server is not the leader for that topic-partition."}]}]}`,
		},
		"another partition":     {asking(of(metadataTopic, 1)), 1, `{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{Partition:1 ` + unknown + `}]}]}`},
		"another partition too": {asking(of(metadataTopic, 0, 1)), 1, `{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{` + unknown + `} {Partition:1 ` + unknown + `}]}]}`},
		"another topic":         {asking(of("t", 0)), 1, `{ErrorMessage:"" Topics:[{Topic:"t" Partitions:[{` + unknown + `}]}]}`},
		"another topic too":     {asking(of(metadataTopic, 0), of("t", 0)), 1, `{ErrorMessage:"" Topics:[{Topic:"__cluster_metadata" Partitions:[{` + unknown + `}]} {Topic:"t" Partitions:[{` + unknown + `}]}]}`},
		"nothing":               {asking(), 1, `{ErrorMessage:""}`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				env := newEnv()
				env.NodeID = tc.nodeID
				env.Fake().OnDescribe = func(context.Context) (QuorumState, error) {
					return QuorumState{
						LeaderID: 1, Epoch: 3, HighWatermark: 8,
						Voters: []QuorumReplica{
							{
								ID: 1, DirectoryID: kafkaid.ID{7}, LogEndOffset: 9, FetchedAt: time.UnixMilli(5000), CaughtUpAt: time.UnixMilli(4000),
								Endpoints: []QuorumEndpoint{{"CONTROLLER", "c", 9}},
							},
							{ID: 2, LogEndOffset: -1},
						},
						Observers: []QuorumReplica{{ID: 3, LogEndOffset: 8, FetchedAt: time.UnixMilli(3000)}},
					}, nil
				}
				resp := ask(t, env, tc.req).(*kmsg.DescribeQuorumResponse)
				if diff := cmp.Diff(tc.want, formatResponse(resp)); diff != "" {
					t.Error(diff)
				}
			})
		})
	}
}

// A node asks for the quorum's high watermark before it trusts its own metadata, and may have no right but ClusterAction.
func TestNodeMayDescribeQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		isController, isForwarded bool
		want                      int16
	}{
		"at the controller": {true, false, 0},
		"through a broker":  {true, true, kerr.ClusterAuthorizationFailed.Code},
		"at a broker":       {false, false, kerr.ClusterAuthorizationFailed.Code},
	} {
		t.Run(name, func(t *testing.T) {
			env := newEnv()
			env.Authorizer = authorizeFunc(denyOperation(kmsg.ACLOperationDescribe))
			req := kmsg.NewPtrDescribeQuorumRequest()
			call := rawRequestOf(req)
			call.Conn.Controller, call.Forwarded = tc.isController, tc.isForwarded
			if resp, err := serveDescribeQuorum(t.Context(), env, call, req); err != nil || resp.ErrorCode != tc.want {
				t.Errorf("got %+v and %v, want the error code %d", resp, err, tc.want)
			}
		})
	}
}

// placementRequest is a request. codes returns the top-level error code of its response and those of
// the partitions.
type placementRequest struct {
	req   kmsg.Request
	codes func(kmsg.Response) []int16
}

// placementRequests returns requests that change the replicas or leaders of t-0 and t-1.
func placementRequests() map[string]placementRequest {
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version, elect.Topics = 2, []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 1}}}
	alter := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	alter.Version = 1
	alter.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: 0}, {Partition: 1}}}}
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	return map[string]placementRequest{
		"ElectLeaders": {elect, func(r kmsg.Response) []int16 {
			resp := r.(*kmsg.ElectLeadersResponse)
			codes := []int16{resp.ErrorCode}
			for _, p := range resp.Topics[0].Partitions {
				codes = append(codes, p.ErrorCode)
			}
			return codes
		}},
		"AlterPartitionReassignments": {alter, func(r kmsg.Response) []int16 {
			resp := r.(*kmsg.AlterPartitionAssignmentsResponse)
			codes := []int16{resp.ErrorCode}
			for _, p := range resp.Topics[0].Partitions {
				codes = append(codes, p.ErrorCode)
			}
			return codes
		}},
		"ListPartitionReassignments": {list, func(r kmsg.Response) []int16 {
			return []int16{r.(*kmsg.ListPartitionReassignmentsResponse).ErrorCode}
		}},
	}
}

// TestPlacementRefused checks the errors of leader election and reassignment requests if the client
// is not authorized or no controller answers. The error must be at the top level and in each
// partition.
func TestPlacementRefused(t *testing.T) {
	for name, r := range placementRequests() {
		for _, tc := range []struct {
			what    string
			denied  kmsg.ACLResourceType
			control error
			want    int16
		}{
			{"not allowed", kmsg.ACLResourceTypeCluster, nil, kerr.ClusterAuthorizationFailed.Code},
			{"no controller", kmsg.ACLResourceTypeUnknown, coordinator.ErrNotCoordinator, kerr.NotController.Code},
			{"too slow", kmsg.ACLResourceTypeUnknown, context.DeadlineExceeded, kerr.RequestTimedOut.Code},
		} {
			t.Run(name+"/"+tc.what, func(t *testing.T) {
				n := newNode(t, 1)
				n.Authorizer = authorizeFunc(denyResourceType(tc.denied))
				n.Fake().OnCallAndApply = func(context.Context, controller.ClientRequest) (kmsg.Response, error) {
					if tc.control == nil {
						t.Error("the controller was asked")
					}
					return nil, tc.control
				}
				for i, got := range r.codes(ask(t, n.HandlerEnv, r.req)) {
					if got != tc.want {
						t.Errorf("code %d is %d, want %d", i, got, tc.want)
					}
				}
			})
		}
	}
}

package api

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/share"
)

// newStubShareState returns a share state client for which each partition starts at offset 0 and
// has a lag of 1.
func newStubShareState(env *HandlerEnv) *stateclient.Client {
	return stateclient.NewClient(stateclient.Options{
		NodeID: 1, Logger: env.Logger, Shares: stubGroups{}, Groups: stubGroups{}, ErrorCode: CoordinatorErrorCode, Image: env.Image,
		HighWatermarks: func(_ context.Context, _ *controller.Image, partitions []group.TopicPartition) map[group.TopicPartition]int64 {
			ends := map[group.TopicPartition]int64{}
			for _, p := range partitions {
				ends[p] = 1
			}
			return ends
		},
	})
}

// answerShareGroupInput returns the coordinator's reply for a share group that consumes topic t. It
// returns nil if the input is not about share groups.
func answerShareGroupInput(in any) any {
	if rq, ok := in.(group.ClientRequest); ok {
		in = rq.Body
	}
	switch in := in.(type) {
	case share.PartitionStateRequest:
		return share.PartitionStateResult{}
	case sharegroup.BeginGroupDeletionRequest:
		return sharegroup.DeleteShareStateRequest{}
	case sharegroup.ListInitializedPartitionsRequest:
		return assign.PartitionSet{{1, 0xee}: {0}}
	case *kmsg.ShareGroupHeartbeatRequest:
		return in.ResponseKind()
	case *kmsg.ShareGroupDescribeRequest:
		g := kmsg.NewShareGroupDescribeResponseGroup()
		g.Members = []kmsg.ShareGroupDescribeResponseGroupMember{{}}
		g.Members[0].Assignment.TopicPartitions = []kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{{Topic: "t"}}
		return &kmsg.ShareGroupDescribeResponse{Groups: []kmsg.ShareGroupDescribeResponseGroup{g}}
	case *kmsg.AlterShareGroupOffsetsRequest:
		topics := make([]kmsg.AlterShareGroupOffsetsResponseTopic, len(in.Topics))
		return sharegroup.AlterOffsetsPlan{Response: &kmsg.AlterShareGroupOffsetsResponse{Topics: topics}}
	case *kmsg.DeleteShareGroupOffsetsRequest:
		topics := make([]kmsg.DeleteShareGroupOffsetsResponseTopic, len(in.Topics))
		return sharegroup.DeleteOffsetsPlan{Response: &kmsg.DeleteShareGroupOffsetsResponse{Topics: topics}}
	}
	return nil
}

// rightsOfShareGroups has the authorization cases of the APIs for share groups and their state.
var rightsOfShareGroups = []authzCase{
	{
		name: "ShareGroupHeartbeat", suffice: []string{"READ GROUP g; DESCRIBE TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"t"}}
		},
		served: `{}`,
		without: []deniedCase{
			{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED}`},
			{"DESCRIBE TOPIC t", `{TOPIC_AUTHORIZATION_FAILED}`},
		},
	},
	{
		name: "ShareGroupDescribe", suffice: []string{"DESCRIBE GROUP g; DESCRIBE TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{"g"}}
		},
		served: `{Groups:[{Members:[{Assignment:{TopicPartitions:[{Topic:"t"}]}}]}]}`,
		without: []deniedCase{
			{"DESCRIBE GROUP g", `{Groups:[{GROUP_AUTHORIZATION_FAILED GroupID:"g"}]}`},
			{"DESCRIBE TOPIC t", `{Groups:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"The group has described topic(s) that the client is not authorized to describe." GroupID:"g"}]}`},
		},
	},
	{
		name: "DescribeShareGroupOffsets", suffice: []string{"DESCRIBE GROUP g; DESCRIBE TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
				GroupID: "g", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}},
			}}}
		},
		served: `{Groups:[{GroupID:"g" Topics:[{Topic:"t" TopicID:id1 Partitions:[{Lag:1}]}]}]}`,
		without: []deniedCase{
			{"DESCRIBE GROUP g", `{Groups:[{GroupID:"g" GROUP_AUTHORIZATION_FAILED}]}`},
			{"DESCRIBE TOPIC t", `{Groups:[{GroupID:"g" Topics:[{Topic:"t" Partitions:[{StartOffset:-1 TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]}]}]}`},
		},
	},
	{
		name: "DescribeShareGroupOffsets of all topics", suffice: []string{"DESCRIBE GROUP g; DESCRIBE TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}
		},
		served: `{Groups:[{GroupID:"g" Topics:[{Topic:"t" TopicID:id1 Partitions:[{Lag:1}]}]}]}`,
		without: []deniedCase{
			{"DESCRIBE GROUP g", `{Groups:[{GroupID:"g" GROUP_AUTHORIZATION_FAILED}]}`},
			{"DESCRIBE TOPIC t", `{Groups:[{GroupID:"g"}]}`},
		},
	},
	{
		name: "AlterShareGroupOffsets", suffice: []string{"READ GROUP g; READ TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic: "t", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}},
			}}}
		},
		served: `{Topics:[{}]}`,
		without: []deniedCase{
			{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed."}`},
			{"READ TOPIC t", `{Topics:[{Topic:"t" Partitions:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]}]}`},
		},
	},
	{
		name: "DeleteShareGroupOffsets", suffice: []string{"DELETE GROUP g; READ TOPIC t"},
		req: func() kmsg.Request {
			return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: "t"}}}
		},
		served: `{Topics:[{}]}`,
		without: []deniedCase{
			{"DELETE GROUP g", `{GROUP_AUTHORIZATION_FAILED ErrorMessage:"Group authorization failed."}`},
			{"READ TOPIC t", `{Topics:[{Topic:"t" TOPIC_AUTHORIZATION_FAILED ErrorMessage:"Topic authorization failed."}]}`},
		},
	},
	clusterAuthzCase("FindCoordinator of a share partition", "CLUSTER_ACTION", func() kmsg.Request {
		return &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: coordinatorOfShareStates, CoordinatorKeys: []string{"g:AQAAAAAAAAAAAAAAAAAAAA:0"}}
	}, `{Coordinators:[{Key:"g:AQAAAAAAAAAAAAAAAAAAAA:0" NodeID:1 Host:"host1" Port:9092 ErrorMessage:""}]}`,
		`{Coordinators:[{Key:"g:AQAAAAAAAAAAAAAAAAAAAA:0" NodeID:-1 Port:-1 CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]}`),
	shareStateAuthzCase(&kmsg.InitializeShareGroupStateRequest{GroupID: "g", Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
		Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{}},
	}}}),
	shareStateAuthzCase(&kmsg.ReadShareGroupStateRequest{GroupID: "g", Topics: []kmsg.ReadShareGroupStateRequestTopic{{
		Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{}},
	}}}),
	shareStateAuthzCase(&kmsg.WriteShareGroupStateRequest{GroupID: "g", Topics: []kmsg.WriteShareGroupStateRequestTopic{{
		Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{}},
	}}}),
	shareStateAuthzCase(&kmsg.DeleteShareGroupStateRequest{GroupID: "g", Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
		Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{}},
	}}}),
	shareStateAuthzCase(&kmsg.ReadShareGroupStateSummaryRequest{GroupID: "g", Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
		Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{}},
	}}}),
}

func shareStateAuthzCase(req kmsg.Request) authzCase {
	return clusterAuthzCase(kmsg.NameForKey(req.Key()), "CLUSTER_ACTION", func() kmsg.Request { return req }, `{Topics:[{Partitions:[{}]}]}`,
		`{Topics:[{Partitions:[{CLUSTER_AUTHORIZATION_FAILED ErrorMessage:"Cluster authorization failed."}]}]}`)
}

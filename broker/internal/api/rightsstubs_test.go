package api

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/telemetry"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// newStubbedEnv returns broker 1 of a cluster of two. Topics t and u have one record each, and topic r
// has a follower on broker 2. The coordinators and the controller are stubs that accept every
// request.
func newStubbedEnv(t *testing.T) *HandlerEnv {
	n := newNode(t, 2)
	n.createTopic("t", 1, 1)
	n.createTopic("u", 2, 1)
	n.createTopic("r", 3, 1, 1, 2)
	n.createTopic(config.OffsetsTopic, 4, 1)
	n.commitMetadata(securityRecords...)
	n.Telemetry = telemetry.NewReceiver(telemetry.Config{MaxBytes: 100, Image: n.Image, Logger: n.Logger})
	n.TokenSecret = "secret"
	n.appendValues("t", 0, "x")
	n.appendValues("u", 0, "y")
	n.Transactions = stubTxns{}
	n.Fake().OnFeatures = func() Features {
		return Features{Finalized: map[string]int16{groupFeature: 1, "share.version": 1, "streams.version": 1}}
	}
	n.Fake().OnAutoCreate = func(_ context.Context, topic string, _ ControllerSender) error {
		n.createTopic(topic, 9, 1)
		return nil
	}
	n.ShareState = newStubShareState(n.HandlerEnv)
	n.openShareSession()
	return n.HandlerEnv
}

// stubGroups is a group coordinator that accepts every request. It lists the groups g and h.
type stubGroups struct{}

func (stubGroups) CallAllShards(context.Context, func() any) ([]any, error) {
	return []any{&kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "h"}, {Group: "g"}}}}, nil
}

func (stubGroups) OffsetsTopicPartition(string) int32 { return 0 }

func (stubGroups) WriteTxnMarker(context.Context, int32, coordinator.TxnMarker) error { return nil }

func (stubGroups) FindCoordinator(context.Context, string) (int32, error) { return 1, nil }

func (stubGroups) CallShard(_ context.Context, name string, in any) (any, error) {
	if reply := answerShareGroupInput(in); reply != nil {
		return reply, nil
	}
	rq := in.(group.ClientRequest)
	switch resp := rq.Body.ResponseKind().(type) {
	case *kmsg.JoinGroupResponse:
		resp.Generation, resp.MemberID, resp.Protocol = 1, "m", kmsg.StringPtr("range")
		return resp, nil
	case *kmsg.SyncGroupResponse:
		resp.MemberAssignment = []byte{1}
		return resp, nil
	case *kmsg.HeartbeatResponse:
		return resp, nil
	case *kmsg.LeaveGroupResponse:
		return resp, nil
	case *kmsg.DescribeGroupsResponse:
		resp.Groups = []kmsg.DescribeGroupsResponseGroup{{Group: name, State: "Stable"}}
		return resp, nil
	case *kmsg.DeleteGroupsResponse:
		resp.Groups = []kmsg.DeleteGroupsResponseGroup{{Group: name}}
		return resp, nil
	case *kmsg.ConsumerGroupHeartbeatResponse:
		seen := ""
		for _, topic := range []string{"t", "u"} {
			if rq.Visible == nil || rq.Visible(topic) {
				seen += topic
			}
		}
		resp.MemberID = kmsg.StringPtr("sees " + seen)
		return resp, nil
	case *kmsg.StreamsGroupHeartbeatResponse, *kmsg.StreamsGroupDescribeResponse, *kmsg.StreamsGroupTopologyDescriptionUpdateResponse:
		return fillStreamsResponse(resp), nil
	case *kmsg.ConsumerGroupDescribeResponse:
		m := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		m.SubscribedTopics = []string{"w"}
		m.Assignment.TopicPartitions = []kmsg.AssignmentTopicPartition{{Topic: "t"}}
		m.TargetAssignment.TopicPartitions = []kmsg.AssignmentTopicPartition{{Topic: "u"}}
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.State, g.Members = name, "Stable", []kmsg.ConsumerGroupDescribeResponseGroupMember{m}
		resp.Groups = append(resp.Groups, g)
		return resp, nil
	}
	return stubOffsetResponse(rq.Body), nil
}

// stubOffsetResponse returns a successful response to a request that commits, deletes or fetches offsets.
// Every fetched offset is 5.
func stubOffsetResponse(body kmsg.Request) kmsg.Response {
	switch req := body.(type) {
	case *kmsg.OffsetCommitRequest:
		resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, newOffsetCommitErrorResult(t, 0))
		}
		return resp
	case *kmsg.TxnOffsetCommitRequest:
		resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, newTxnOffsetCommitErrorResult(t, 0))
		}
		return resp
	case *kmsg.OffsetDeleteRequest:
		resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
		for _, t := range req.Topics {
			rt := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition})
			}
			resp.Topics = append(resp.Topics, rt)
		}
		return resp
	case *kmsg.OffsetFetchRequest:
		g := req.Groups[0]
		if g.Topics == nil {
			g.Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "t", Partitions: []int32{0}}, {Topic: "u", Partitions: []int32{0}}}
		}
		out := kmsg.NewOffsetFetchResponseGroup()
		for _, t := range g.Topics {
			rt := kmsg.NewOffsetFetchResponseGroupTopic()
			rt.Topic, rt.TopicID = t.Topic, t.TopicID
			for _, n := range t.Partitions {
				rp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
				rp.Partition, rp.Offset = n, 5
				rt.Partitions = append(rt.Partitions, rp)
			}
			out.Topics = append(out.Topics, rt)
		}
		resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
		resp.Groups = append(resp.Groups, out)
		return resp
	}
	panic(fmt.Sprintf("no answer to %T", body))
}

// stubTxns is a transaction coordinator that accepts every request. It lists the transactional
// ids a and b.
type stubTxns struct{}

func (stubTxns) FindCoordinator(context.Context, string) (int32, error) { return 1, nil }

func (stubTxns) CallAllShards(context.Context, func() any) ([]any, error) {
	return []any{[]kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "b"}, {TransactionalID: "a"}}}, nil
}

func (stubTxns) CallShard(_ context.Context, id string, in any) (any, error) {
	if add, ok := in.(txn.AddPartitionsRequest); ok {
		return txn.NewAddPartitionsResponse(add.AddPartitionsToTxnRequestTransaction, func(string, int32) int16 { return 0 }), nil
	}
	switch resp := in.(txn.ClientRequest).Body.ResponseKind().(type) {
	case *kmsg.InitProducerIDResponse:
		resp.ProducerID, resp.ProducerEpoch = 7, 1
		return resp, nil
	case *kmsg.EndTxnResponse:
		resp.ProducerID, resp.ProducerEpoch = 7, 2
		return resp, nil
	case *kmsg.DescribeTransactionsResponse:
		resp.TransactionStates = []kmsg.DescribeTransactionsResponseTransactionState{{
			TransactionalID: id, State: "Ongoing",
			Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "t", Partitions: []int32{0}}, {Topic: "u", Partitions: []int32{0}}},
		}}
		return resp, nil
	}
	panic(fmt.Sprintf("no answer to %T", in))
}

// stubController is a controller that accepts every request.
func stubController(_ context.Context, rq controller.ClientRequest) (kmsg.Response, error) {
	switch req := rq.Body.(type) {
	case *kmsg.CreateTopicsRequest:
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		for _, t := range req.Topics {
			rt := kmsg.NewCreateTopicsResponseTopic()
			rt.Topic, rt.NumPartitions = t.Topic, 1
			if rq.Describable != nil && !rq.Describable(t.Topic) {
				rt.ConfigErrorCode = 29
			}
			resp.Topics = append(resp.Topics, rt)
		}
		return resp, nil
	case *kmsg.DeleteTopicsRequest:
		resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
		for _, name := range req.TopicNames {
			resp.Topics = append(resp.Topics, newDeleteTopicErrorResult(&name, kafkaid.ID{}, 0))
		}
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, newDeleteTopicErrorResult(t.Topic, t.TopicID, 0))
		}
		return resp, nil
	case *kmsg.CreatePartitionsRequest:
		resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, kmsg.CreatePartitionsResponseTopic{Topic: t.Topic})
		}
		return resp, nil
	case *kmsg.AlterConfigsRequest:
		resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
		for _, r := range req.Resources {
			resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName})
		}
		return resp, nil
	case *kmsg.IncrementalAlterConfigsRequest:
		resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		for _, r := range req.Resources {
			resp.Resources = append(resp.Resources, kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName})
		}
		return resp, nil
	}
	return rq.Body.ResponseKind(), nil
}

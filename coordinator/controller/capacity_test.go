package controller

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/capacity"
)

func TestPartitionsThatDoNotFitAreRefused(t *testing.T) {
	c := newCluster(t, 2)
	c.heartbeat(1, func(req *kmsg.BrokerHeartbeatRequest) {
		capacity.Field.Put(&req.UnknownTags, capacity.Limit{Replicas: 10, Cause: "its memory"})
	})
	create := func(topics ...kmsg.CreateTopicsRequestTopic) []kmsg.CreateTopicsResponseTopic {
		return mustSend[*kmsg.CreateTopicsResponse](c, createTopicsRequest(topics...)).Topics
	}
	grow := func(topic string, to int32) int16 {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: to}}
		return mustSend[*kmsg.CreatePartitionsResponse](c, req).Topics[0].ErrorCode
	}
	refused := kerr.PolicyViolation.Code

	got := create(newTopic("a", 6, 2), newTopic("b", 5, 2), newTopic("c", 3, 2))
	if got[0].ErrorCode != 0 || got[1].ErrorCode != refused || got[2].ErrorCode != 0 {
		t.Fatalf("the topics of one request must count together, and a refused one not at all: %+v", got)
	}
	if want := "Broker 1 would have 11 replicas, but can hold only 10 because of its memory."; !strings.HasPrefix(*got[1].ErrorMessage, want) {
		t.Errorf("the reason is %q", *got[1].ErrorMessage)
	}
	if beyond, upTo := grow("c", 5), grow("c", 4); beyond != refused || upTo != 0 {
		t.Errorf("more partitions: code %d beyond the limit, and %d up to it", beyond, upTo)
	}

	mustSend[*kmsg.AlterPartitionAssignmentsResponse](c, reassignRequest("a", 0, []int32{2}))
	if first, second := grow("c", 5), grow("c", 6); first != 0 || second != refused {
		t.Errorf("after one replica has moved away: codes %d and %d", first, second)
	}
	remove := kmsg.NewPtrDeleteTopicsRequest()
	remove.TopicNames = []string{"a"}
	mustSend[*kmsg.DeleteTopicsResponse](c, remove)
	c.createTopics(newTopic("b", 5, 2))
	c.createTopics(newTopic("__consumer_offsets", 5, 2))
	c.createTopics(newAssignedTopic("elsewhere", map[int32][]int32{0: {2}}, 0))
}

func TestMovesThatDoNotFitAreRefused(t *testing.T) {
	c := newCluster(t, 3)
	c.createTopics(newAssignedTopic("a", map[int32][]int32{0: {1}, 1: {2}, 2: {2}, 3: {2}}, 0, 1, 2, 3))
	limit := func(replicas int64) {
		c.heartbeat(1, func(req *kmsg.BrokerHeartbeatRequest) {
			capacity.Field.Put(&req.UnknownTags, capacity.Limit{Replicas: replicas, Cause: "its memory"})
		})
	}
	move := func(targets ...[]int32) (codes []int16) {
		req := reassignRequest("a", 0, targets[0])
		for i, target := range targets[1:] {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, reassignRequest("a", int32(i+1), target).Topics[0].Partitions...)
		}
		for _, p := range mustSend[*kmsg.AlterPartitionAssignmentsResponse](c, req).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		return codes
	}
	refused := kerr.PolicyViolation.Code

	limit(2)
	if got, want := move([]int32{1, 3}, []int32{1}, []int32{1}, []int32{3}), []int16{0, 0, refused, 0}; !slices.Equal(got, want) {
		t.Errorf("the moves of one request must count together: codes %v, want %v", got, want)
	}
	limit(1)
	if got, want := move([]int32{3, 1}, nil, []int32{1}), []int16{0, 0, refused}; !slices.Equal(got, want) {
		t.Errorf("a broker that is too full may keep and lose replicas, but gets none: codes %v, want %v", got, want)
	}
}

package group_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/group/streams"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// oneTopic is a cluster with the topic "orders".
type oneTopic struct{ group.ClusterMetadata }

func (oneTopic) Version() int64                             { return 1 }
func (oneTopic) GroupConfig(string) map[string]string       { return nil }
func (c oneTopic) TopicByID(kafkaid.ID) (group.Topic, bool) { return c.Topic("orders") }
func (oneTopic) Topic(string) (group.Topic, bool) {
	return group.Topic{ID: kafkaid.ID{1}, Name: "orders", Partitions: 3, Racks: func(int32) []string { return nil }}, true
}

// bareShard runs a shard with all kinds of group, without a log or a queue of timers that would take memory too.
// Its clock stands still.
type bareShard struct {
	*group.Shard

	t    *testing.T
	call coordinator.CallContext
}

func newBareShard(t *testing.T) *bareShard {
	cfg := group.DefaultConfig()
	cfg.InitialRebalanceDelay = 0
	cfg.NewTypes = func() []group.ProtocolPlugin {
		return []group.ProtocolPlugin{
			sharegroup.New(sharegroup.Config{MaxSize: 10, GroupSetting: func(string, string) time.Duration { return time.Second }}),
			streams.New(config.LayeredSettings{}.BrokerSettingGetter()),
		}
	}
	s := &bareShard{group.New(cfg), t, coordinator.CallContext{Now: time.Unix(1000, 0), Rand: rand.New(rand.NewPCG(1, 1))}}
	s.OnLoaded(s.call)
	return s
}

func (s *bareShard) send(req kmsg.Request) coordinator.Effects {
	return s.apply(s.Step(s.call, 1, group.ClientRequest{ClientID: "consumer-1", Cluster: oneTopic{}, Body: req}))
}

func (s *bareShard) apply(eff coordinator.Effects) coordinator.Effects {
	at := coordinator.RecordMetadata{ProducerID: -1}
	if eff.Within != nil {
		at.ProducerID = eff.Within.ProducerID
	}
	for _, r := range eff.Records {
		if err := s.Replay(at, r); err != nil {
			s.t.Fatal(err)
		}
	}
	s.MemoryBytes()
	for _, timer := range eff.Timers {
		if timer.At.Equal(s.call.Now) {
			s.apply(s.OnTimer(s.call, timer.Key))
		}
	}
	return eff
}

func commitRequest(id string, partitions int32) kmsg.Request {
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: id, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders"}}}
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p})
	}
	return req
}

func txnCommitRequest(id string) kmsg.Request {
	return &kmsg.TxnOffsetCommitRequest{Version: 3, Group: id, Generation: -1, ProducerID: 1, Topics: []kmsg.TxnOffsetCommitRequestTopic{
		{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: 0}, {Partition: 1}, {Partition: 2}}},
	}}
}

func joinRequest(id string) kmsg.Request {
	return &kmsg.JoinGroupRequest{
		Version: 5, Group: id, InstanceID: new("i"), SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: (&kmsg.ConsumerMemberMetadata{Topics: []string{"orders"}}).AppendTo(nil)}},
	}
}

func consumerRequest(id string, epoch int32) kmsg.Request {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: id, MemberID: "m", MemberEpoch: epoch, RebalanceTimeoutMillis: 10_000,
		SubscribedTopicNames: []string{"orders"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

func streamsRequest(id string) kmsg.Request {
	return &kmsg.StreamsGroupHeartbeatRequest{
		Version: 1, Group: id, MemberID: "m", ProcessID: new("p"), RebalanceTimeoutMillis: 10_000,
		ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{},
		Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"orders"}},
		}},
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestMemoryEstimates checks that the memory limit counts at least nearly all that a group takes, and not much more.
func TestMemoryEstimates(t *testing.T) {
	slow.Test(t)
	for name, requests := range map[string]func(id string) []kmsg.Request{
		"three offsets":             func(id string) []kmsg.Request { return []kmsg.Request{commitRequest(id, 3)} },
		"fifty offsets":             func(id string) []kmsg.Request { return []kmsg.Request{commitRequest(id, 50)} },
		"an open transaction":       func(id string) []kmsg.Request { return []kmsg.Request{txnCommitRequest(id)} },
		"a classic member":          func(id string) []kmsg.Request { return []kmsg.Request{joinRequest(id)} },
		"a consumer group's member": func(id string) []kmsg.Request { return []kmsg.Request{consumerRequest(id, 0)} },
		"a streams member":          func(id string) []kmsg.Request { return []kmsg.Request{streamsRequest(id)} },
		"a classic group that was left": func(id string) []kmsg.Request {
			return []kmsg.Request{joinRequest(id), &kmsg.LeaveGroupRequest{Version: 4, Group: id, Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("i")}}}}
		},
		"a consumer group that was left": func(id string) []kmsg.Request { return []kmsg.Request{consumerRequest(id, 0), consumerRequest(id, -1)} },
	} {
		const groups = 2000
		s, before := newBareShard(t), heapBytes()
		for i := range groups {
			for _, req := range requests(fmt.Sprintf("%040d", i)) {
				s.send(req)
			}
		}
		heap := heapBytes() - before
		estimate := s.MemoryBytes()
		t.Logf("%s: %d bytes, estimated as %d", name, heap/groups, estimate/groups)
		if estimate < heap*9/10 || estimate > 2*heap {
			t.Errorf("%s: the estimate is too far off", name)
		}
	}
}

func TestNoKindOfGroupIsCreatedAtTheLimit(t *testing.T) {
	alter := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: 0}}},
	}}
	for _, req := range []kmsg.Request{
		commitRequest("g", 1), txnCommitRequest("g"), joinRequest("g"), consumerRequest("g", 0), streamsRequest("g"), alter,
		&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"orders"}},
	} {
		name, s := kmsg.NameForKey(req.Key()), newBareShard(t)
		s.call.Memory = 1
		eff := s.send(req)
		if code := errorCodeOf(eff.Replies[0].Body); code != kerr.GroupMaxSizeReached.Code || eff.OverLimit != "g" || s.MemoryBytes() != 0 {
			t.Errorf("%s at the limit: error code %d, reported %q, %d bytes", name, code, eff.OverLimit, s.MemoryBytes())
		}
		for _, fill := range []coordinator.MemoryFill{0.99, 1.49} { // At the second one, the group exists.
			s.call.Memory = fill
			if eff := s.send(req); eff.OverLimit != "" || s.MemoryBytes() == 0 {
				t.Errorf("%s at %v: reported %q, %d bytes", name, fill, eff.OverLimit, s.MemoryBytes())
			}
		}
	}
}

func errorCodeOf(reply any) int16 {
	switch r := reply.(type) {
	case *kmsg.OffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.JoinGroupResponse:
		return r.ErrorCode
	case *kmsg.ConsumerGroupHeartbeatResponse:
		return r.ErrorCode
	case *kmsg.ShareGroupHeartbeatResponse:
		return r.ErrorCode
	case *streams.HeartbeatReply:
		return r.ErrorCode
	case sharegroup.AlterOffsetsPlan:
		return r.Response.ErrorCode
	}
	return 0
}

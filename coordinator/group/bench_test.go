package group

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
)

// BenchmarkHeartbeat measures a Heartbeat request in a stable classic group of 100 members.
func BenchmarkHeartbeat(b *testing.B) {
	s, m := newClassicGroupShard(b, 100)
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 4, "g", s.groups["g"].members[50].id, 1
	b.ReportAllocs()
	for b.Loop() {
		s.Step(m, 1, ClientRequest{Body: req})
	}
}

// BenchmarkCommit measures one OffsetCommit request for ten partitions, including the replay of its
// records.
func BenchmarkCommit(b *testing.B) {
	s, m := newClassicGroupShard(b, 100)
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 9, "g", s.groups["g"].members[50].id, 1
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic = "some-topic"
	for p := range int32(10) {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition = p
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	b.ReportAllocs()
	for b.Loop() {
		replayEffects(b, s, s.Step(m, 1, ClientRequest{Body: req}))
	}
}

// BenchmarkRebalance measures the first rebalance of a classic group of 1000 members.
func BenchmarkRebalance(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		newClassicGroupShard(b, 1000)
	}
}

func replayEffects(tb testing.TB, s *Shard, eff coordinator.Effects) {
	for n, r := range eff.Records {
		if err := s.Replay(coordinator.RecordMetadata{Offset: int64(n), ProducerID: -1}, r); err != nil {
			tb.Fatal(err)
		}
	}
}

// newClassicGroupShard returns a shard with the stable classic group "g", which has size members.
func newClassicGroupShard(tb testing.TB, size int) (*Shard, coordinator.CallContext) {
	s := New(DefaultConfig())
	m := coordinator.CallContext{Now: time.Unix(0, 0), Rand: rand.New(rand.NewPCG(1, 1))}
	s.OnLoaded(m)
	for n := range size {
		req := kmsg.NewPtrJoinGroupRequest()
		req.Version, req.Group, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 3, "g", 10000, 60000
		req.ProtocolType = "consumer"
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: encodeSubscription("t")}}
		replayEffects(tb, s, s.Step(m, coordinator.RequestID(n+1), ClientRequest{ClientID: fmt.Sprint("c", n), Body: req}))
	}
	for s.groups["g"].state == preparing {
		m.Now = m.Now.Add(3 * time.Second)
		s.OnTimer(m, timerKey{kind: joinTimer, group: "g"})
	}
	for _, mem := range s.groups["g"].members {
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.Generation, req.MemberID = 3, "g", 1, mem.id
		replayEffects(tb, s, s.Step(m, 1, ClientRequest{Body: req}))
	}
	return s, m
}

// newConsumerGroupShard returns a shard in which n members have joined the consumer group "g" (KIP-848).
// They subscribe to one topic with n partitions.
func newConsumerGroupShard(tb testing.TB, n int) (*Shard, coordinator.CallContext, fakeCluster) {
	s := New(DefaultConfig())
	m := coordinator.CallContext{Now: time.Unix(0, 0), Rand: rand.New(rand.NewPCG(1, 1))}
	im := fakeCluster{version: 1, topics: map[string]Topic{"t": {ID: topicID("t"), Name: "t", Partitions: int32(n)}}}
	for i := range n {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID = 1, "g", fmt.Sprintf("m%05d", i)
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60000, []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		replayEffects(tb, s, s.Step(m, 1, ClientRequest{Cluster: im, Body: req}))
	}
	return s, m, im
}

// BenchmarkConsumerHeartbeat measures a ConsumerGroupHeartbeat request that reports no change, in a
// group of 1000 members.
func BenchmarkConsumerHeartbeat(b *testing.B) {
	s, m, im := newConsumerGroupShard(b, 1000)
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Version, req.Group, req.MemberID, req.RebalanceTimeoutMillis = 1, "g", "m00999", -1
	req.MemberEpoch = s.groups["g"].consumers.members[req.MemberID].epoch
	b.ReportAllocs()
	for b.Loop() {
		replayEffects(b, s, s.Step(m, 1, ClientRequest{Cluster: im, Body: req}))
	}
}

// BenchmarkConsumerJoin measures how one more member joins a consumer group of 1000 members.
func BenchmarkConsumerJoin(b *testing.B) {
	s, m, im := newConsumerGroupShard(b, 1000)
	b.ReportAllocs()
	for b.Loop() {
		req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		req.Version, req.Group, req.MemberID = 1, "g", "zz"
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60000, []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		s.Step(m, 1, ClientRequest{Cluster: im, Body: req})
	}
}

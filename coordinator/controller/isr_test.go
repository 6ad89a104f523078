package controller

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// proposeISR sends an AlterPartition request from the given broker, which proposes isr for partition 0
// of the topic "t".
func (c *cluster) proposeISR(broker int32, isr []int32, adjust ...func(*kmsg.AlterPartitionRequestTopicPartition)) kmsg.AlterPartitionResponseTopicPartition {
	c.t.Helper()
	topic, _ := c.image().Topic("t")
	p := topic.Partitions[0]
	rp := kmsg.NewAlterPartitionRequestTopicPartition()
	rp.LeaderEpoch, rp.PartitionEpoch = p.LeaderEpoch, p.PartitionEpoch
	for _, id := range isr {
		rp.NewEpochISR = append(rp.NewEpochISR, kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: id, BrokerEpoch: c.epochs[id]})
	}
	for _, f := range adjust {
		f(&rp)
	}
	req := isrRequest(broker, c.epochs[broker], topic.ID, rp)
	return mustSend[*kmsg.AlterPartitionResponse](c, req).Topics[0].Partitions[0]
}

// TestAlterPartitionChecks checks the order in which AlterPartition validates a request. Where
// possible, the request of each case also violates all later rules, so the error code shows which
// rule came first.
func TestAlterPartitionChecks(t *testing.T) {
	type part = kmsg.AlterPartitionRequestTopicPartition
	for name, tc := range map[string]struct {
		broker int32
		isr    []int32
		adjust func(*part)
		want   int16
	}{
		"unknown partition":             {2, nil, func(p *part) { p.Partition = 9 }, 3},
		"leader epoch of the future":    {2, nil, func(p *part) { p.LeaderEpoch++ }, 41},
		"partition epoch of the future": {2, nil, func(p *part) { p.PartitionEpoch++ }, 41},
		"old leader epoch":              {2, nil, func(p *part) { p.LeaderEpoch--; p.PartitionEpoch-- }, 74},
		"not the leader":                {2, nil, func(p *part) { p.PartitionEpoch-- }, 42},
		"old partition epoch":           {1, nil, func(p *part) { p.PartitionEpoch-- }, 95},
		"no ISR":                        {1, nil, nil, 42},
		"broker twice":                  {1, []int32{1, 1}, nil, 42},
		"not a replica":                 {1, []int32{1, 4}, nil, 42},
		"without the leader":            {1, []int32{2}, nil, 42},
		"recovering with two":           {1, []int32{1, 2}, func(p *part) { p.LeaderRecoveryState = 1 }, 42},
		"recovering again":              {1, []int32{1}, func(p *part) { p.LeaderRecoveryState = 1 }, 42},
		"member of another epoch":       {1, []int32{1, 2}, func(p *part) { p.NewEpochISR[1].BrokerEpoch++ }, 107},
		"member fenced":                 {1, []int32{1, 3}, nil, 107},
		"epoch not known":               {1, []int32{1, 2}, func(p *part) { p.NewEpochISR[1].BrokerEpoch = -1 }, 0},
		"smaller":                       {1, []int32{1}, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 4)
			c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2, 3}}, 0))
			c.heartbeat(3, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
			c.alterConfigs(KindTopic, "t", configEdit{"retention.ms", 0, "5"})
			before := c.partition("t", 0)
			if tc.adjust == nil {
				tc.adjust = func(*part) {}
			}
			got := c.proposeISR(tc.broker, tc.isr, tc.adjust)
			if got.ErrorCode != tc.want {
				t.Fatalf("error %d, want %d", got.ErrorCode, tc.want)
			}
			after := c.partition("t", 0)
			if tc.want != 0 && after != before {
				t.Errorf("a refused proposal made %+v of %+v", after, before)
			}
			if tc.want == 0 && (!cmp.Equal(after.ISR, tc.isr) || got.PartitionEpoch != after.PartitionEpoch || !cmp.Equal(got.ISR, after.ISR)) {
				t.Errorf("answered %+v, partition %+v", got, after)
			}
		})
	}
}

func TestAlterPartitionOfUnknownTopic(t *testing.T) {
	c := newCluster(t, 1)
	req := isrRequest(1, c.epochs[1], kafkaid.ID{1}, kmsg.AlterPartitionRequestTopicPartition{})
	if got := mustSend[*kmsg.AlterPartitionResponse](c, req).Topics[0].Partitions[0].ErrorCode; got != 100 {
		t.Errorf("error %d, want 100", got)
	}
	req.BrokerEpoch++
	if got := mustSend[*kmsg.AlterPartitionResponse](c, req); got.ErrorCode != kerr.StaleBrokerEpoch.Code {
		t.Errorf("stale broker: error %d, want 77", got.ErrorCode)
	}
}

// TestELRKeepsCleanLeaders checks that a replica becomes an eligible leader replica (ELR) if the ISR
// is smaller than min.insync.replicas after the replica has left it. Such a replica has all
// acknowledged records, so it can become the leader without data loss.
func TestELRKeepsCleanLeaders(t *testing.T) {
	c := newCluster(t, 3)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2, 3}}, 0))
	c.alterConfigs(KindTopic, "t", configEdit{"min.insync.replicas", 0, "2"})
	fence := func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true }
	check := func(when string, leader int32, isr, elr, last []int32) {
		t.Helper()
		p := c.partition("t", 0)
		if p.Leader != leader || !cmp.Equal(nilIfEmpty(p.ISR), nilIfEmpty(isr)) || !cmp.Equal(nilIfEmpty(p.ELR), nilIfEmpty(elr)) || !cmp.Equal(nilIfEmpty(p.LastKnownELR), nilIfEmpty(last)) || p.Recovering {
			t.Fatalf("%s: %+v", when, p)
		}
	}
	c.heartbeat(3, fence)
	check("3 left, the bound is kept", 1, []int32{1, 2}, nil, nil)
	c.heartbeat(2, fence)
	check("2 left", 1, []int32{1}, []int32{2}, nil)
	c.heartbeat(1, fence)
	check("1 left", -1, nil, []int32{1, 2}, []int32{1})
	c.heartbeat(3)
	check("3 is back, and may not lead", -1, nil, []int32{1, 2}, []int32{1})
	c.heartbeat(2)
	check("2 is back, and leads", 2, []int32{2}, []int32{1}, nil)
	c.proposeISR(2, []int32{2, 3})
	check("3 has caught up", 2, []int32{2, 3}, nil, nil)
}

// TestUncleanElection checks that an out-of-sync replica becomes the leader of a leaderless partition
// if the topic allows unclean elections. The new leader must be the only member of the ISR, and must
// be marked as recovering.
func TestUncleanElection(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.proposeISR(1, []int32{1})
	c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	if p := c.partition("t", 0); p.Leader != -1 {
		t.Fatalf("%+v", p)
	}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version, elect.ElectionType = 2, 0
	if got := mustSend[*kmsg.ElectLeadersResponse](c, elect).Topics[0].Partitions[0].ErrorCode; got != 80 {
		t.Errorf("preferred election: error %d, want 80", got)
	}
	c.alterConfigs(KindTopic, "t", configEdit{"unclean.leader.election.enable", 0, "true"})
	for range 200 { // The periodic unclean election runs within 5 minutes.
		c.AdvanceClock(2 * time.Second)
		c.heartbeat(2)
	}
	p := c.partition("t", 0)
	if p.Leader != 2 || !cmp.Equal(p.ISR, []int32{2}) || len(p.ELR) != 0 || !p.Recovering {
		t.Fatalf("%+v", p)
	}
	if got := c.proposeISR(2, []int32{2}); got.ErrorCode != 0 || got.LeaderRecoveryState != 0 || c.partition("t", 0).Recovering {
		t.Errorf("it has recovered: %+v", got)
	}

	c.heartbeat(2, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	c.heartbeat(2)
	got := c.partitionInSnapshot()
	if got.LastUncleanEpoch() != p.LeaderEpoch || got.LeaderEpoch <= p.LeaderEpoch {
		t.Errorf("after a clean election, a snapshot gives %+v, want the unclean epoch %d", got, p.LeaderEpoch)
	}
}

// partitionInSnapshot returns t-0 as a node knows it that starts from a snapshot.
func (c *cluster) partitionInSnapshot() *Partition {
	restarted := newMetadataReplayer(c.shard().supported)
	for r := range SnapshotRecords(c.image()) {
		if err := restarted.replay(0, r.Value); err != nil {
			c.t.Fatal(err)
		}
	}
	p, _ := (&Image{state: restarted.clusterState}).Partition("t", 0)
	return p
}

func TestElectLeaders(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}, 1: {2, 1}}, 0, 1))
	c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	c.heartbeat(1)
	if got := c.proposeISR(2, []int32{2, 1}); got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	elect := func(kind int8, topics ...kmsg.ElectLeadersRequestTopic) *kmsg.ElectLeadersResponse {
		req := kmsg.NewPtrElectLeadersRequest()
		req.Version, req.ElectionType, req.Topics = 2, kind, topics
		return mustSend[*kmsg.ElectLeadersResponse](c, req)
	}
	of := func(topic string, ids ...int32) kmsg.ElectLeadersRequestTopic {
		return kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: ids}
	}
	for _, tc := range []struct {
		kind  int8
		topic kmsg.ElectLeadersRequestTopic
		want  codeAndMessage
	}{
		{0, of("t", 1), codeAndMessage{84, "Leader election not needed for topic partition."}},
		{1, of("t", 0), codeAndMessage{84, "Leader election not needed for topic partition."}},
		{0, of("t", 99), codeAndMessage{3, "No such partition as t-99"}},
		{0, of("nosuch", 0), codeAndMessage{3, "No such topic as nosuch"}},
		{5, of("t", 0), codeAndMessage{42, "Unknown election type 5"}},
		{0, of("t", 0), codeAndMessage{0, "<null>"}},
	} {
		got := elect(tc.kind, tc.topic).Topics[0].Partitions[0]
		if got := (codeAndMessage{got.ErrorCode, stringOrNull(got.ErrorMessage)}); got != tc.want {
			t.Errorf("type %d, %s %v: %v, want %v", tc.kind, tc.topic.Topic, tc.topic.Partitions, got, tc.want)
		}
	}
	if got := c.partition("t", 0).Leader; got != 1 {
		t.Errorf("leader %d, want the preferred one, 1", got)
	}
	if resp := elect(0); len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 0 {
		t.Errorf("all partitions: %+v", resp.Topics)
	}
	if resp := elect(5); resp.ErrorCode != kerr.InvalidRequest.Code || len(resp.Topics) != 0 {
		t.Errorf("all partitions, by no known type: %+v", resp)
	}
}

// TestBalance checks that the controller periodically moves the leadership back to the preferred
// replica.
func TestBalance(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.heartbeat(1, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence = true })
	c.heartbeat(1)
	c.proposeISR(2, []int32{2, 1})
	if got := c.partition("t", 0).Leader; got != 2 {
		t.Fatalf("leader %d", got)
	}
	for range 160 {
		c.AdvanceClock(2 * time.Second)
		c.heartbeat(1)
		c.heartbeat(2)
	}
	if got := c.partition("t", 0).Leader; got != 1 {
		t.Errorf("leader %d after 5 minutes, want 1", got)
	}
}

package controller

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *cluster) reassign(topic string, partition int32, replicas []int32, adjust ...func(*kmsg.AlterPartitionAssignmentsRequest)) codeAndMessage {
	c.t.Helper()
	req := reassignRequest(topic, partition, replicas)
	req.Version = 1
	for _, f := range adjust {
		f(req)
	}
	r := mustSend[*kmsg.AlterPartitionAssignmentsResponse](c, req).Topics[0].Partitions[0]
	return codeAndMessage{r.ErrorCode, stringOrNull(r.ErrorMessage)}
}

// TestReassignErrors checks that the error codes and messages equal those of Apache Kafka 4.2.2.
func TestReassignErrors(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("t", 1, 1))
	fixed := func(r *kmsg.AlterPartitionAssignmentsRequest) { r.AllowReplicationFactorChange = false }
	for _, tc := range []struct {
		topic     string
		partition int32
		replicas  []int32
		want      codeAndMessage
	}{
		{"t", 0, nil, codeAndMessage{85, "<null>"}},
		{"t", 0, []int32{}, codeAndMessage{39, "The manual partition assignment includes an empty replica list."}},
		{"t", 0, []int32{1, 2}, codeAndMessage{39, "The manual partition assignment includes broker 2, but no such broker is registered."}},
		{"t", 0, []int32{1, 1}, codeAndMessage{39, "The manual partition assignment includes the broker 1 more than once."}},
		{"t", 99, []int32{1}, codeAndMessage{3, "Unable to find partition t:99."}},
		{"nosuch", 0, []int32{1}, codeAndMessage{3, "Unable to find a topic named nosuch."}},
		{"t", 0, []int32{1}, codeAndMessage{0, "<null>"}},
	} {
		if got := c.reassign(tc.topic, tc.partition, tc.replicas); got != tc.want {
			t.Errorf("%s-%d to %v: %v, want %v", tc.topic, tc.partition, tc.replicas, got, tc.want)
		}
	}
	c.startBroker(2)
	if got := c.reassign("t", 0, []int32{1, 2}, fixed); got != (codeAndMessage{38, "The replication factor is changed from 1 to 2"}) {
		t.Error(got)
	}
}

// TestReassign checks a reassignment from brokers 1,2 to brokers 3,2. It must complete when broker 3
// joins the ISR, and the old leader must get NEW_LEADER_ELECTED.
func TestReassign(t *testing.T) {
	c := newCluster(t, 3)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	if got := c.reassign("t", 0, []int32{3, 2}); got.Code != 0 {
		t.Fatal(got)
	}
	p := c.partition("t", 0)
	if !cmp.Equal(p.Replicas, []int32{3, 2, 1}) || !cmp.Equal(p.Adding, []int32{3}) || !cmp.Equal(p.Removing, []int32{1}) || p.Leader != 1 || p.LeaderEpoch != 0 {
		t.Fatalf("begun: %+v", p)
	}
	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	got := mustSend[*kmsg.ListPartitionReassignmentsResponse](c, list).Topics
	if len(got) != 1 || got[0].Topic != "t" || !cmp.Equal(got[0].Partitions[0].AddingReplicas, []int32{3}) || !cmp.Equal(got[0].Partitions[0].RemovingReplicas, []int32{1}) {
		t.Errorf("listed: %+v", got)
	}
	if got := c.proposeISR(1, []int32{1, 2, 3}); got.ErrorCode != kerr.NewLeaderElected.Code {
		t.Errorf("the leader that goes: got %v, want NEW_LEADER_ELECTED", kerr.ErrorForCode(got.ErrorCode))
	}
	p = c.partition("t", 0)
	if !cmp.Equal(p.Replicas, []int32{3, 2}) || !cmp.Equal(p.ISR, []int32{2, 3}) || p.isReassigning() || p.Leader != 3 || p.LeaderEpoch != 1 || len(p.Directories) != 2 {
		t.Errorf("done: %+v", p)
	}
	if got := mustSend[*kmsg.ListPartitionReassignmentsResponse](c, list).Topics; len(got) != 0 {
		t.Errorf("listed: %+v", got)
	}
}

// TestReassignCanceled checks that canceling a reassignment removes the replica that was being added.
// The leader epoch must increase, which stops the fetches of that replica.
func TestReassignCanceled(t *testing.T) {
	c := newCluster(t, 3)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.reassign("t", 0, []int32{3, 2})
	if got := c.reassign("t", 0, nil); got.Code != 0 {
		t.Fatal(got)
	}
	p := c.partition("t", 0)
	if !cmp.Equal(p.Replicas, []int32{2, 1}) || !cmp.Equal(p.ISR, []int32{1, 2}) || p.isReassigning() || p.Leader != 1 || p.LeaderEpoch != 1 {
		t.Errorf("got %+v, want replicas [2 1], ISR [1 2], leader 1 in epoch 1 and no reassignment", p)
	}
}

// TestReassignBack checks that a reassignment ends if a new request sets the original replicas as the
// target.
func TestReassignBack(t *testing.T) {
	c := newCluster(t, 3)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.reassign("t", 0, []int32{1, 2, 3})
	if p := c.partition("t", 0); !cmp.Equal(p.Adding, []int32{3}) {
		t.Fatalf("got %+v, want broker 3 being added", p)
	}
	c.reassign("t", 0, []int32{1, 2})
	if p := c.partition("t", 0); !cmp.Equal(p.Replicas, []int32{1, 2}) || p.isReassigning() {
		t.Errorf("got %+v, want replicas [1 2] and no reassignment", p)
	}
}

// TestReassignCanceledLate checks that canceling a reassignment removes an added replica even if that
// replica is already in the ISR.
func TestReassignCanceledLate(t *testing.T) {
	c := newCluster(t, 4)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.reassign("t", 0, []int32{3, 4})
	c.proposeISR(1, []int32{1, 2, 3}) // Broker 4 has not caught up, so the reassignment continues.
	c.reassign("t", 0, nil)
	if p := c.partition("t", 0); !cmp.Equal(p.ISR, []int32{1, 2}) || !cmp.Equal(p.Replicas, []int32{1, 2}) || p.Leader != 1 || p.isReassigning() {
		t.Errorf("got %+v, want replicas and ISR [1 2], leader 1 and no reassignment", p)
	}
}

func TestCancelDoesNotDeleteTheOnlyCompleteReplica(t *testing.T) {
	c := newCluster(t, 4)
	topic := newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0)
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}
	c.createTopics(topic)
	c.reassign("t", 0, []int32{3, 4})
	c.proposeISR(1, []int32{1, 3})
	c.stopBroker(1)
	c.reassign("t", 0, nil)
	if p := c.partition("t", 0); p.Leader != 3 || !p.isReassigning() {
		t.Fatalf("got %+v, want leader 3 and a reassignment", p)
	}
	c.proposeISR(3, []int32{2, 3})
	c.reassign("t", 0, nil)
	if p := c.partition("t", 0); p.Leader != 2 || p.isReassigning() {
		t.Errorf("got %+v, want leader 2 and no reassignment", p)
	}
}

// TestReassignShrinks checks that a reassignment to fewer replicas waits until all remaining replicas
// are in sync. Completing it earlier would make the ISR smaller than it was.
func TestReassignShrinks(t *testing.T) {
	c := newCluster(t, 4)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2, 3}}, 0))
	c.proposeISR(1, []int32{1, 2})
	c.reassign("t", 0, []int32{2, 3})
	if p := c.partition("t", 0); !p.isReassigning() || len(p.Replicas) != 3 {
		t.Fatalf("3 is not in sync, and it is done: %+v", p)
	}
	if got := c.proposeISR(1, []int32{1, 2, 3}); got.ErrorCode != kerr.NewLeaderElected.Code {
		t.Errorf("got %v, want NEW_LEADER_ELECTED", kerr.ErrorForCode(got.ErrorCode))
	}
	if p := c.partition("t", 0); !cmp.Equal(p.Replicas, []int32{2, 3}) || !cmp.Equal(p.ISR, []int32{2, 3}) || p.isReassigning() {
		t.Errorf("got %+v, want replicas and ISR [2 3] and no reassignment", p)
	}
}

// TestReassignWithoutStayingReplica checks when a reassignment ends while broker 2, which stays, is out of sync.
func TestReassignWithoutStayingReplica(t *testing.T) {
	for name, tc := range map[string]struct {
		minISR      string
		target, isr []int32
		ends        bool
	}{
		"a new replica takes the place of an old one": {"2", []int32{2, 3, 4}, []int32{1, 3, 4}, true},
		"a replica is added":                          {"3", []int32{1, 2, 3, 4}, []int32{1, 4}, true},
		"one of two new replicas still copies":        {"1", []int32{2, 4, 5}, []int32{1, 3, 4}, false},
		"one new replica takes the place of two":      {"1", []int32{2, 4}, []int32{1, 3, 4}, false},
		"producers need the old replica":              {"3", []int32{2, 3, 4}, []int32{1, 3, 4}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 5)
			topic := newAssignedTopic("t", map[int32][]int32{0: {1, 2, 3}}, 0)
			topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: &tc.minISR}}
			c.createTopics(topic)
			c.proposeISR(1, []int32{1, 3})
			c.reassign("t", 0, tc.target)
			c.proposeISR(1, tc.isr)
			if p := c.partition("t", 0); p.isReassigning() == tc.ends {
				t.Errorf("got %+v, want ended = %v", p, tc.ends)
			}
		})
	}
}

package client

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestReplicaInSyncThatCannotLeadIsAProblem(t *testing.T) {
	var h Health
	nodes := nodeStatusByID{1: {Broker: "up"}, 2: {Broker: "up"}}
	h.addPartitionIfUnhealthy("orders", kmsg.MetadataResponseTopicPartition{
		Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, OfflineReplicas: []int32{2},
	}, nodes)
	if got := h.WorstProblem(); got != "1 replicas cannot lead" || len(h.Problems) != 1 {
		t.Errorf("%q, %+v", got, h.Problems)
	}
}

func TestVoterWithLostDisk(t *testing.T) {
	type replicas = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for name, tc := range map[string]struct {
		voterFetched, observerFetched int64
		want                          string
	}{
		"the new disk fetches as an observer":           {9_000, 9_900, "lost disk"},
		"the leader has never heard of the old disk":    {-1, 9_900, "lost disk"},
		"the new disk votes, and the old one is listed": {9_900, 9_000, "voter"},
	} {
		nodes := nodeStatusByID{}
		nodes.addQuorumMembers(&kmsg.DescribeQuorumResponseTopicPartition{
			LeaderID:      1,
			CurrentVoters: replicas{{ReplicaID: 1, LastFetchTimestamp: 10_000}, {ReplicaID: 2, LastFetchTimestamp: tc.voterFetched}},
			Observers:     replicas{{ReplicaID: 2, LastFetchTimestamp: tc.observerFetched}},
		})
		h := Health{Nodes: []NodeStatus{*nodes[2]}}
		if nodes[2].Quorum != tc.want || (h.WorstProblem() == "") != (tc.want == "voter") {
			t.Errorf("%s: %q with the problem %q, want %q", name, nodes[2].Quorum, h.WorstProblem(), tc.want)
		}
	}
}

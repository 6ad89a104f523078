package client

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestReplicaInSyncThatCannotLeadIsAProblem(t *testing.T) {
	var h Health
	nodes := nodeStatusByID{1: {Broker: "up"}, 2: {Broker: "up"}}
	h.addPartitionIfUnhealthy("orders", kmsg.MetadataResponseTopicPartition{
		Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}, OfflineReplicas: []int32{2},
	}, nodes)
	h.judge(nil)
	if got := h.First(Problem); got != "1 replica of running brokers cannot lead" || len(h.Problems) != 1 {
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
		h.judge(nil)
		if nodes[2].Quorum != tc.want || (h.First(Problem) == "") != (tc.want == "voter") {
			t.Errorf("%s: %q with the problem %q, want %q", name, nodes[2].Quorum, h.First(Problem), tc.want)
		}
	}
}

// TestNodesOfApacheKafka has nodes without reports, so that only the quorum's leader tells what they have done.
func TestNodesOfApacheKafka(t *testing.T) {
	type replica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	const now = 100_000
	for name, tc := range map[string]struct {
		voter, observer replica
		problem         string
	}{
		"both are at the end":        {replica{LogEndOffset: 9, LastFetchTimestamp: now}, replica{LogEndOffset: 9, LastFetchTimestamp: now}, ""},
		"a voter lags for five secs": {replica{LastFetchTimestamp: now, LastCaughtUpTimestamp: now - 5000}, replica{LogEndOffset: 9, LastFetchTimestamp: now}, ""},
		"a voter fetches in vain": {
			replica{LastFetchTimestamp: now, LastCaughtUpTimestamp: now - 5001},
			replica{LogEndOffset: 9, LastFetchTimestamp: now},
			"controller 2 fetches the metadata log, but does not store its newest records",
		},
		"a broker does not fetch": {replica{LogEndOffset: 9, LastFetchTimestamp: now}, replica{LogEndOffset: 9}, "the metadata of broker 3 is not advancing"},
	} {
		tc.voter.ReplicaID, tc.observer.ReplicaID = 2, 3
		nodes := nodeStatusByID{3: {ID: 3, Broker: "up"}}
		nodes.addQuorumMembers(&kmsg.DescribeQuorumResponseTopicPartition{
			LeaderID: 1, HighWatermark: 9, CurrentVoters: []replica{{ReplicaID: 1, LastFetchTimestamp: now}, tc.voter}, Observers: []replica{tc.observer},
		})
		h := Health{Nodes: []NodeStatus{*nodes[1], *nodes[2], *nodes[3]}}
		h.judge(nil)
		unfit := nodes[2].WhyNoVote() + nodes[3].WhyNoReplica()
		if h.First(Problem) != tc.problem || h.First(Note) == "" || (unfit == "") != (tc.problem == "") {
			t.Errorf("%s: %+v, unfit: %q", name, h.Findings, unfit)
		}
	}
}

func TestFullDiskLinksToOneEntry(t *testing.T) {
	h := Health{UnderReplicated: 3, OfflineReplicas: 3, Nodes: []NodeStatus{
		{ID: 1, Troubles: []nodestate.Trouble{{Kind: nodestate.Fetch}}}, {ID: 2, Troubles: []nodestate.Trouble{{Kind: nodestate.Full}}},
	}}
	h.judge(nil)
	if links := h.RunbookLinks(); len(links) != 1 || links[0] != runbook.DiskFull.URL() {
		t.Errorf("the links are %q", links)
	}
}

func TestVoterWithTwin(t *testing.T) {
	for _, twinFetched := range []int64{9_500, 9_900} { // Either of the two may have fetched last.
		nodes := nodeStatusByID{}
		nodes.addQuorumMembers(&kmsg.DescribeQuorumResponseTopicPartition{
			LeaderID:      1,
			CurrentVoters: []replicaState{{ReplicaID: 1, LastFetchTimestamp: 10_000}, {ReplicaID: 2, ReplicaDirectoryID: kafkaid.ID{1}, LastFetchTimestamp: 9_700}},
			Observers:     []replicaState{{ReplicaID: 2, ReplicaDirectoryID: kafkaid.ID{2}, LastFetchTimestamp: twinFetched}},
		})
		h := Health{Nodes: []NodeStatus{*nodes[2]}}
		h.judge(nil)
		if got := h.First(Problem); got != "two nodes run with node.id=2" || nodes[2].Quorum != "voter" {
			t.Errorf("the node is a %s with the problem %q", nodes[2].Quorum, got)
		}
	}
}

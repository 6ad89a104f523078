package cluster

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/compat/scenario"
)

// quorumScenarios test DescribeQuorum.
var quorumScenarios = []scenario.Scenario{
	{ID: "cluster.quorum", Level: scenario.Core, Rule: "DescribeQuorum returns the leader, epoch, high watermark and voters of __cluster_metadata.", Sources: []string{"KIP-595", "KIP-836"}, Run: testDescribeQuorum},
	{ID: "cluster.quorum.errors", Level: scenario.Detail, Rule: "DescribeQuorum returns UNKNOWN_TOPIC_OR_PARTITION for every partition except __cluster_metadata-0.", Sources: []string{"KIP-595"}, Run: testDescribeQuorumErrors},
	{ID: "cluster.quorum.all-fields", Level: scenario.Detail, Rule: "DescribeQuorum returns the leader, the voters and, from version 2, the nodes of the voters.", Sources: []string{"KIP-595", "KIP-836", "KIP-853"}, Run: testDescribeQuorumResponse},
	{ID: "cluster.quorum.all-fields.rejected", Level: scenario.Detail, Rule: "If DescribeQuorum names more than __cluster_metadata-0, every partition returns UNKNOWN_TOPIC_OR_PARTITION.", Sources: []string{"KIP-595"}, Run: testDescribeQuorumErrorResponses},
}

func newDescribeQuorumRequest(topic string, partition int32) *kmsg.DescribeQuorumRequest {
	return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{
		Topic: topic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: partition}},
	}}}
}

func testDescribeQuorum(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeQuorum, 0, 2, func(v int16) {
		resp := scenario.RoundTrip[*kmsg.DescribeQuorumResponse](t, v, newDescribeQuorumRequest("__cluster_metadata", 0))
		t.RequireNoErrorCode("describe", resp.ErrorCode)
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
		t.RequireNoErrorCode("partition", p.ErrorCode)
		if p.LeaderID < 0 || p.LeaderEpoch <= 0 || p.HighWatermark <= 0 {
			t.Fatalf("leader %d, epoch %d, high watermark %d", p.LeaderID, p.LeaderEpoch, p.HighWatermark)
		}
		leads := false
		for _, voter := range p.CurrentVoters {
			if voter.ReplicaID == p.LeaderID {
				leads = true
				if voter.LogEndOffset < p.HighWatermark {
					t.Fatalf("the leader's log ends at %d, below the high watermark %d", voter.LogEndOffset, p.HighWatermark)
				}
			}
		}
		scenario.RequireEqual(t, "the leader is a voter", leads, true)
		if v >= 2 && len(resp.Nodes) == 0 {
			t.Fatalf("the response has no node")
		}
	})
}

func testDescribeQuorumErrors(t *scenario.T) {
	topic := t.CreateUniqueTopic(1)
	t.ForEachAPIVersion(kmsg.DescribeQuorum, 0, 2, func(v int16) {
		for _, req := range []*kmsg.DescribeQuorumRequest{newDescribeQuorumRequest(topic, 0), newDescribeQuorumRequest("__cluster_metadata", 1)} {
			resp := scenario.RoundTrip[*kmsg.DescribeQuorumResponse](t, v, req)
			t.RequireNoErrorCode("describe", resp.ErrorCode)
			p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", resp.Topics).Partitions)
			t.RequireErrorCode("partition", p.ErrorCode, kerr.UnknownTopicOrPartition)
			if v >= 2 {
				t.CheckDetails(func() { t.RequireStringEqual("error message", resp.ErrorMessage, "") })
				t.CheckErrorMessage(p.ErrorMessage, "does not host")
			}
		}
	})
}

// testDescribeQuorumResponse checks the whole DescribeQuorum response. It assumes that every broker is also
// a voter.
func testDescribeQuorumResponse(t *scenario.T) {
	type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	t.ForEachAPIVersion(kmsg.DescribeQuorum, 0, 2, func(v int16) {
		got := scenario.RoundTrip[*kmsg.DescribeQuorumResponse](t, v, newDescribeQuorumRequest("__cluster_metadata", 0))
		p := scenario.RequireOneElement(t, "partitions", scenario.RequireOneElement(t, "topics", got.Topics).Partitions)
		slices.SortFunc(p.CurrentVoters, func(a, b replicaState) int { return int(a.ReplicaID - b.ReplicaID) })
		scenario.SortBy(got.Nodes, func(x kmsg.DescribeQuorumResponseNode) int32 { return x.NodeID })
		scenario.RequireEqual(t, "voters", len(p.CurrentVoters), len(t.Brokers()))
		leader := slices.IndexFunc(p.CurrentVoters, func(s replicaState) bool { return s.ReplicaID == p.LeaderID })
		if leader < 0 || p.LeaderEpoch <= 0 || p.HighWatermark <= 0 || p.CurrentVoters[leader].LogEndOffset < p.HighWatermark {
			t.Fatalf("leader %d, epoch %d, high watermark %d, voters %s", p.LeaderID, p.LeaderEpoch, p.HighWatermark, scenario.FormatValue(p.CurrentVoters))
		}
		want, rp := kmsg.NewPtrDescribeQuorumResponse(), kmsg.NewDescribeQuorumResponseTopicPartition()
		rp.ErrorMessage, rp.LeaderID, rp.LeaderEpoch, rp.HighWatermark = new(""), p.LeaderID, p.LeaderEpoch, p.HighWatermark
		for i, b := range t.Brokers() {
			voter := p.CurrentVoters[i]
			if v >= 1 {
				t.RequireRecentTimestamp("last fetch", voter.LastFetchTimestamp)
				t.RequireRecentTimestamp("last caught up", voter.LastCaughtUpTimestamp)
			}
			// Copy the directory id from the response, because it depends on the cluster's setup. It
			// is zero if the voters are configured with controller.quorum.voters.
			rp.CurrentVoters = append(rp.CurrentVoters, scenario.BuildWithDefaults(func(s *replicaState) {
				s.ReplicaID, s.ReplicaDirectoryID, s.LogEndOffset = b.NodeID, voter.ReplicaDirectoryID, voter.LogEndOffset
				s.LastFetchTimestamp, s.LastCaughtUpTimestamp = voter.LastFetchTimestamp, voter.LastCaughtUpTimestamp
			}))
			if v < 2 {
				continue
			}
			scenario.RequireEqual(t, "nodes", len(got.Nodes), len(p.CurrentVoters))
			for _, l := range got.Nodes[i].Listeners {
				if l.Name == "" || l.Host == "" || l.Port == 0 {
					t.Fatalf("a listener of the quorum: %s", scenario.FormatValue(l))
				}
			}
			want.Nodes = append(want.Nodes, kmsg.DescribeQuorumResponseNode{NodeID: b.NodeID, Listeners: got.Nodes[i].Listeners})
		}
		want.ErrorMessage = new("")
		want.Topics = []kmsg.DescribeQuorumResponseTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumResponseTopicPartition{rp}}}
		scenario.RequireEqualFields(t, "DescribeQuorum", got, want)
	})
}

func testDescribeQuorumErrorResponses(t *scenario.T) {
	t.ForEachAPIVersion(kmsg.DescribeQuorum, 0, 2, func(v int16) {
		two, also := newDescribeQuorumRequest("__cluster_metadata", 0), newDescribeQuorumRequest("__cluster_metadata", 0)
		two.Topics[0].Partitions = append(two.Topics[0].Partitions, kmsg.DescribeQuorumRequestTopicPartition{Partition: 1})
		also.Topics = append(also.Topics, newDescribeQuorumRequest("other", 0).Topics...)
		for _, req := range []*kmsg.DescribeQuorumRequest{newDescribeQuorumRequest("__cluster_metadata", 1), newDescribeQuorumRequest("other", 0), two, also} {
			want := scenario.BuildPtrWithDefaults(func(r *kmsg.DescribeQuorumResponse) { r.ErrorMessage = new("") })
			for _, topic := range req.Topics {
				rt := kmsg.DescribeQuorumResponseTopic{Topic: topic.Topic}
				for _, n := range topic.Partitions {
					rt.Partitions = append(rt.Partitions, scenario.BuildWithDefaults(func(rp *kmsg.DescribeQuorumResponseTopicPartition) {
						rp.Partition, rp.ErrorCode, rp.ErrorMessage = n.Partition, kerr.UnknownTopicOrPartition.Code, &kerr.UnknownTopicOrPartition.Description
					}))
				}
				want.Topics = append(want.Topics, rt)
			}
			scenario.RequireEqualFields(t, "DescribeQuorum", scenario.RoundTrip[*kmsg.DescribeQuorumResponse](t, v, req), want)
		}
	})
}

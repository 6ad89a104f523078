package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Health is the state of a cluster's nodes and partitions.
type Health struct {
	ID              string `json:"cluster"`
	Brokers         int    `json:"brokers"` // The number of brokers that are up.
	Topics          int    `json:"topics"`
	UnderReplicated int    `json:"under_replicated"` // Does not count offline partitions.
	Offline         int    `json:"offline"`
	// QuorumError is set if the metadata quorum could not be described. The nodes' quorum
	// roles are then missing.
	QuorumError string               `json:"quorum_error,omitempty"`
	Nodes       []NodeStatus         `json:"nodes"`    // Sorted by node id.
	Problems    []UnhealthyPartition `json:"problems"` // Offline partitions first.

	Quorum *kmsg.DescribeQuorumResponseTopicPartition `json:"-"` // Nil if QuorumError is set.
}

// NodeStatus is the status of one broker or controller in the health report. A broker that is down is
// listed if it still has replicas.
type NodeStatus struct {
	ID       int32  `json:"node"`
	Address  string `json:"address"` // The address for clients. Empty if the broker is not up.
	Rack     string `json:"rack"`
	Broker   string `json:"broker"` // "up", "down" or empty.
	Leads    int    `json:"leads"`
	Replicas int    `json:"replicas"`
	Quorum   string `json:"quorum"` // "leader", "voter", "silent voter", "observer" or empty.
}

// UnhealthyPartition is a partition that is offline or under-replicated.
type UnhealthyPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1 if the partition is offline.
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
}

// quorumSilence is how long a KRaft voter may go without fetching from the quorum leader. After that,
// the health report lists it as a "silent voter". The value is above the normal delays: with Kafka's
// defaults, voters fetch twice a second and replace a failed leader in about four seconds.
const quorumSilence = 5 * time.Second

// Health returns the status of the cluster's nodes and partitions. It succeeds even if the metadata
// quorum has no leader.
func (cl *Client) Health(ctx context.Context) (*Health, error) {
	m, err := sendToAnyBroker[*kmsg.MetadataResponse](ctx, cl, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	h := &Health{ID: stringOrEmpty(m.ClusterID), Brokers: len(m.Brokers), Topics: len(m.Topics), Problems: []UnhealthyPartition{}}
	nodes := nodeStatusByID{}
	for _, b := range m.Brokers {
		n := nodes.getOrCreate(b.NodeID)
		n.Broker, n.Address, n.Rack = "up", net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), stringOrEmpty(b.Rack)
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			nodes.incrementReplicaCounts(p)
			h.addPartitionIfUnhealthy(stringOrEmpty(t.Topic), p)
		}
	}
	slices.SortFunc(h.Problems, func(a, b UnhealthyPartition) int {
		offlineFirst := cmp.Compare(min(a.Leader, 0), min(b.Leader, 0))
		return cmp.Or(offlineFirst, cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})

	ctx, cancel := context.WithTimeout(ctx, quorumSilence)
	defer cancel()
	switch q, _, err := cl.DescribeMetadataQuorum(ctx); {
	case err == nil:
		h.Quorum = q
		nodes.addQuorumMembers(q)
	case errors.Is(err, context.DeadlineExceeded):
		h.QuorumError = "no active controller answers, so the rest may be out of date; a majority of the controllers must run"
	default:
		h.QuorumError = err.Error()
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		h.Nodes = append(h.Nodes, *nodes[id])
	}
	return h, nil
}

func (h *Health) addPartitionIfUnhealthy(topic string, p kmsg.MetadataResponseTopicPartition) {
	switch {
	case p.Leader < 0:
		h.Offline++
	case len(p.ISR) < len(p.Replicas):
		h.UnderReplicated++
	default:
		return
	}
	h.Problems = append(h.Problems, UnhealthyPartition{topic, p.Partition, p.Leader, p.Replicas, append([]int32{}, p.ISR...)})
}

// nodeStatusByID merges the information about each node from several responses, keyed by node id.
type nodeStatusByID map[int32]*NodeStatus

func (s nodeStatusByID) getOrCreate(id int32) *NodeStatus {
	if s[id] == nil {
		s[id] = &NodeStatus{ID: id}
	}
	return s[id]
}

func (s nodeStatusByID) incrementReplicaCounts(p kmsg.MetadataResponseTopicPartition) {
	for _, id := range p.Replicas {
		n := s.getOrCreate(id)
		n.Broker = cmp.Or(n.Broker, "down")
		n.Replicas++
		if id == p.Leader {
			n.Leads++
		}
	}
}

func (s nodeStatusByID) addQuorumMembers(q *kmsg.DescribeQuorumResponseTopicPartition) {
	for _, o := range q.Observers {
		s.getOrCreate(o.ReplicaID).Quorum = "observer"
	}
	var now int64 // The leader's current time, which it reports as its own last fetch time.
	for _, v := range q.CurrentVoters {
		now = max(now, v.LastFetchTimestamp)
	}
	for _, v := range q.CurrentVoters {
		switch n := s.getOrCreate(v.ReplicaID); {
		case v.ReplicaID == q.LeaderID:
			n.Quorum = "leader"
		case now-v.LastFetchTimestamp > quorumSilence.Milliseconds():
			n.Quorum = "silent voter"
		default:
			n.Quorum = "voter"
		}
	}
}

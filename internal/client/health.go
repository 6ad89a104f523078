package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/scrubstate"
)

// Health is the state of a cluster's nodes and partitions.
type Health struct {
	ID              string `json:"cluster"`
	Brokers         int    `json:"brokers"` // The number of brokers that are up.
	Topics          int    `json:"topics"`
	UnderReplicated int    `json:"under_replicated"` // Does not count offline partitions.
	Offline         int    `json:"offline"`
	// OfflineReplicas counts the replicas that cannot lead although their broker is up.
	OfflineReplicas int `json:"offline_replicas"`
	// NoQuorum is true if no active controller answers. The metadata may then be out of date.
	NoQuorum bool `json:"no_quorum"`
	// QuorumError is set if the metadata quorum could not be described. The nodes' quorum
	// roles are then missing.
	QuorumError string               `json:"quorum_error,omitempty"`
	Nodes       []NodeStatus         `json:"nodes"`    // Sorted by node id.
	Problems    []UnhealthyPartition `json:"problems"` // Offline partitions first.
	Moves       []MoveProgress       `json:"moves"`    // Empty if the user may not describe the cluster.
	// Risks says why a cluster without problems only looks well: it would not survive the loss of a node.
	Risks []string `json:"risks"`
	// DiskProblems names the directories that are offline or full, and Damage the records that are damaged or lost.
	// ProbeDisks sets them, if the user may describe the cluster.
	DiskProblems []string `json:"disk_problems,omitempty"`
	Damage       []string `json:"damage,omitempty"`
	// Backup is nil if the cluster has no backup, or the user may not describe the cluster.
	Backup *BackupStatus `json:"backup,omitempty"`

	Quorum *kmsg.DescribeQuorumResponseTopicPartition `json:"-"` // Nil if QuorumError is set.
}

// NodeStatus is the status of one broker or controller in the health report. A broker that is down is
// listed if it still has replicas.
type NodeStatus struct {
	ID       int32  `json:"node"`
	Address  string `json:"address"` // The address for clients. Empty if the broker is not up.
	Rack     string `json:"rack"`
	Broker   string `json:"broker"` // "up", "down", "no answer" or empty.
	Leads    int    `json:"leads"`
	Replicas int    `json:"replicas"`
	Quorum   string `json:"quorum"` // "leader", "voter", "silent voter", "lost disk", "observer" or empty.
}

// UnhealthyPartition is a partition that is offline, under-replicated, or has an offline replica.
type UnhealthyPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1 if the partition is offline.
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	Problem   string  `json:"problem"` // "offline", "under-replicated" or "offline replica".
	// OfflineReplicas cannot lead although their broker is up.
	OfflineReplicas []int32 `json:"offline_replicas"`
}

// quorumSilence is how long a KRaft voter may go without fetching from the quorum leader. After that,
// the health report lists it as a "silent voter". The value is above the normal delays: with Kafka's
// defaults, voters fetch twice a second and replace a failed leader in about four seconds.
const quorumSilence = 5 * time.Second

// Health returns the status of the cluster's nodes and partitions. It succeeds even if the metadata
// quorum has no leader.
func (cl *Client) Health(ctx context.Context) (*Health, error) {
	h, err := cl.readHealth(ctx)
	if err != nil || !h.NoQuorum {
		return h, err
	}
	// Perhaps only the broker that has answered is cut off from the controller.
	searching, cancel := context.WithTimeout(ctx, 3*time.Second) // Enough for sendPastSilence to ask another broker.
	defer cancel()
	if !cl.PreferConnectedBroker(searching) {
		return h, nil
	}
	return cl.readHealth(ctx)
}

func (cl *Client) readHealth(ctx context.Context) (*Health, error) {
	m, err := sendToAnyBroker[*kmsg.MetadataResponse](ctx, cl, kmsg.NewPtrMetadataRequest())
	if err != nil {
		return nil, err
	}
	h := &Health{ID: stringOrEmpty(m.ClusterID), Brokers: len(m.Brokers), Topics: len(m.Topics), Problems: []UnhealthyPartition{}}
	h.Moves, h.Risks = []MoveProgress{}, []string{}
	nodes := nodeStatusByID{}
	for _, b := range m.Brokers {
		n := nodes.getOrCreate(b.NodeID)
		n.Broker, n.Address, n.Rack = "up", net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), stringOrEmpty(b.Rack)
	}

	ctx, cancel := context.WithTimeout(ctx, cmp.Or(cl.QuorumTimeout, quorumSilence))
	defer cancel()
	h.Backup = cl.backupStatus(ctx)
	switch q, _, err := cl.DescribeMetadataQuorum(ctx); {
	case err == nil:
		h.Quorum = q
		nodes.addQuorumMembers(q)
		if moves, err := cl.ListReassignments(ctx); err == nil { // Otherwise moving partitions count as under-replicated.
			h.Moves = cl.MeasureMoves(ctx, moves)
		}
	case errors.Is(err, kerr.ClusterAuthorizationFailed) || IsUnsupportedAPIError(err):
		h.QuorumError = err.Error()
	default:
		h.NoQuorum = true
		h.QuorumError = "no active controller answers, so the rest may be out of date; a majority of the controllers must run"
	}
	h.addPartitions(m.Topics, nodes)
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		h.Nodes = append(h.Nodes, *nodes[id])
	}
	h.addRisks(m.Topics)
	if b := h.Backup; b != nil && b.Late {
		h.Risks = append(h.Risks, "the backup is late: "+cmp.Or(b.Trouble, "its uploads are slow"))
	}
	return h, nil
}

// addPartitions counts the replicas of the nodes, and lists the partitions with problems.
func (h *Health) addPartitions(topics []kmsg.MetadataResponseTopic, nodes nodeStatusByID) {
	adding := map[TopicPartition][]int32{}
	for _, m := range h.Moves {
		adding[m.TopicPartition()] = m.Adding
	}
	for _, t := range topics {
		for _, p := range t.Partitions {
			nodes.incrementReplicaCounts(p)
			// A replica that a move still fills is not missing.
			p.Replicas = slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
				return slices.Contains(adding[TopicPartition{stringOrEmpty(t.Topic), p.Partition}], id) && !slices.Contains(p.ISR, id)
			})
			h.addPartitionIfUnhealthy(stringOrEmpty(t.Topic), p, nodes)
		}
	}
	slices.SortFunc(h.Problems, func(a, b UnhealthyPartition) int {
		offlineFirst := cmp.Compare(min(a.Leader, 0), min(b.Leader, 0))
		return cmp.Or(offlineFirst, cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// addRisks looks for what a cluster keeps from its time as a single node. A cluster with fewer than three
// nodes cannot survive every loss anyway, so it has no risks.
func (h *Health) addRisks(topics []kmsg.MetadataResponseTopic) {
	const mend = "; `moldau cluster grow` changes that"
	if len(h.Nodes) < 3 {
		return
	}
	if h.Quorum != nil && len(h.Quorum.CurrentVoters) < 3 {
		h.Risks = append(h.Risks, fmt.Sprintf("only %d of %d nodes vote, so the loss of one voter stops all elections%s", len(h.Quorum.CurrentVoters), len(h.Nodes), mend))
	}
	for _, t := range topics {
		isSingle := func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.Replicas) == 1 }
		if t.IsInternal && h.Brokers > 1 && slices.ContainsFunc(t.Partitions, isSingle) {
			h.Risks = append(h.Risks, stringOrEmpty(t.Topic)+" has one replica, so the loss of one broker stops the clients that need it"+mend)
		}
	}
	slices.Sort(h.Risks)
}

// ProbeBrokers marks the brokers that the metadata lists as up, but that do not answer. The metadata lists
// a failed broker until its session ends, and for ever if there is no quorum.
func (cl *Client) ProbeBrokers(ctx context.Context, h *Health) {
	ctx, cancel := context.WithTimeout(ctx, quorumSilence)
	defer cancel()
	var probes sync.WaitGroup
	for i := range h.Nodes {
		if n := &h.Nodes[i]; n.Broker == "up" {
			probes.Go(func() {
				if cl.ping(ctx, n.Address) != nil {
					n.Broker = "no answer"
				}
			})
		}
	}
	probes.Wait()
	for _, n := range h.Nodes {
		if n.Broker == "no answer" {
			h.Brokers--
		}
	}
}

// ProbeDisks asks the brokers that are up for the state of their directories.
func (cl *Client) ProbeDisks(ctx context.Context, h *Health) {
	ctx, cancel := context.WithTimeout(ctx, brokerPatience)
	defer cancel()
	var up []int32
	for _, n := range h.Nodes {
		if n.Broker == "up" {
			up = append(up, n.ID)
		}
	}
	// Without topics, the response does not list each replica.
	for _, d := range cl.describeDirs(ctx, up, scrubstate.Request{}, []kmsg.DescribeLogDirsRequestTopic{}) {
		if problem := d.DescribeProblem(); problem != "" {
			h.DiskProblems = append(h.DiskProblems, problem)
		}
		h.Damage = append(h.Damage, d.DescribeDamage("")...)
	}
}

// ping uses a new connection, because an old one may still wait for an answer of the controller.
func (cl *Client) ping(ctx context.Context, address string) error {
	fresh, err := kgo.NewClient(append(slices.Clone(cl.Raw.Opts()), kgo.SeedBrokers(address))...)
	if err != nil {
		return err
	}
	defer fresh.Close()
	_, err = fresh.SeedBrokers()[0].Request(ctx, kmsg.NewPtrApiVersionsRequest())
	return err
}

// WorstProblem describes the most serious problem of the cluster. It returns "" if all is well.
func (h *Health) WorstProblem() string {
	switch {
	case h.NoQuorum:
		return "no active controller answers"
	case h.Offline > 0:
		return fmt.Sprintf("%d partitions have no leader", h.Offline)
	}
	for _, n := range h.Nodes {
		switch {
		case n.Broker == "down":
			return fmt.Sprintf("broker %d is down", n.ID)
		case n.Broker == "no answer":
			return fmt.Sprintf("broker %d does not answer at %s", n.ID, n.Address)
		case n.Quorum == "lost disk":
			return fmt.Sprintf("controller %d has a new disk and does not vote; its log says what to do", n.ID)
		case n.Quorum == "silent voter":
			return fmt.Sprintf("controller %d does not follow the metadata log", n.ID)
		}
	}
	switch {
	case len(h.DiskProblems) > 0:
		return h.DiskProblems[0]
	case h.UnderReplicated > 0:
		return fmt.Sprintf("%d partitions are under-replicated", h.UnderReplicated)
	case h.OfflineReplicas > 0:
		return fmt.Sprintf("%d replicas cannot lead", h.OfflineReplicas)
	}
	return ""
}

func (h *Health) addPartitionIfUnhealthy(topic string, p kmsg.MetadataResponseTopicPartition, nodes nodeStatusByID) {
	offline := slices.DeleteFunc(append([]int32{}, p.OfflineReplicas...), func(id int32) bool { return nodes.getOrCreate(id).Broker != "up" })
	h.OfflineReplicas += len(offline)
	var problem string
	switch {
	case p.Leader < 0:
		h.Offline++
		problem = "offline"
	case len(p.ISR) < len(p.Replicas):
		h.UnderReplicated++
		problem = "under-replicated"
	case len(offline) > 0:
		problem = "offline replica"
	default:
		return
	}
	h.Problems = append(h.Problems, UnhealthyPartition{topic, p.Partition, p.Leader, p.Replicas, append([]int32{}, p.ISR...), problem, offline})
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
		// With a new disk, a node fetches as an observer. Its old disk can also be listed as one, for a while.
		isNewDisk := func(o kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return o.ReplicaID == v.ReplicaID && o.LastFetchTimestamp > v.LastFetchTimestamp
		}
		switch n := s.getOrCreate(v.ReplicaID); {
		case v.ReplicaID == q.LeaderID:
			n.Quorum = "leader"
		case slices.ContainsFunc(q.Observers, isNewDisk):
			n.Quorum = "lost disk"
		case now-v.LastFetchTimestamp > quorumSilence.Milliseconds():
			n.Quorum = "silent voter"
		default:
			n.Quorum = "voter"
		}
	}
}

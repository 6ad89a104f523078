package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/hiddentopics"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/protocol/config"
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
	Problems    []UnhealthyPartition `json:"problems"` // Offline partitions first, and the user's topics before the internal ones.
	Moves       []MoveProgress       `json:"moves"`    // Empty if the user may not describe the cluster.
	// Findings says what is wrong, the worst first.
	Findings []Finding `json:"findings"`
	// Backup is nil if the cluster has no backup, or the user may not describe the cluster.
	Backup *BackupStatus `json:"backup,omitempty"`
	// Mirrors is set only by Examine, and if the user may describe the cluster.
	Mirrors []MirrorSummary `json:"mirrors,omitempty"`

	Quorum *kmsg.DescribeQuorumResponseTopicPartition `json:"-"` // Nil if QuorumError is set.

	topics []topicSummary // Sorted by name.
	hidden hiddentopics.Counts
}

// topicSummary has what the findings need of a topic.
type topicSummary struct {
	name       string
	replicas   int  // Of the partition with the fewest.
	isInternal bool // It has the state of coordinators, or of a service.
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
	Quorum   string `json:"quorum"` // "leader", "voter", "unreachable voter", "lagging voter", "lost disk", "observer" or empty.
	// Behind is true if the quorum's leader has not seen this node at the end of the metadata log for some seconds.
	Behind bool `json:"behind"`
	// Version is the release of Moldau. It is empty for a node that does not answer, Apache Kafka, and Moldau up to 0.3.0.
	Version string `json:"version,omitempty"`
	// Reports is true if the node has told its Troubles.
	Reports  bool                `json:"reports"`
	Troubles []nodestate.Trouble `json:"problems,omitempty"`

	// isSilentObserver is true for a node without a vote that has stopped. The quorum lists it for five more minutes.
	isSilentObserver bool
	hasTwin          bool // The node votes, and another one runs with its id.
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

// healthPatience is how long each step of Health waits.
func (cl *Client) healthPatience() time.Duration { return cmp.Or(cl.QuorumTimeout, quorumSilence) }

// Health returns the status of the cluster's nodes and partitions, with the findings about them. It succeeds even if
// the metadata quorum has no leader.
func (cl *Client) Health(ctx context.Context) (*Health, error) {
	m, err := cl.readAllTopics(ctx)
	if err != nil {
		return nil, err
	}
	answers := cl.askBrokersAboutThemselves(ctx, m.Brokers) // First, because a missing controller may use up ctx.
	h := cl.readHealth(ctx, m)
	if h.NoQuorum { // Perhaps only the broker that has answered is cut off from the controller.
		searching, cancel := context.WithTimeout(ctx, 3*time.Second) // Enough for sendPastSilence to ask another broker.
		defer cancel()
		if cl.PreferConnectedBroker(searching) {
			if m, err = cl.readAllTopics(ctx); err != nil {
				return nil, err
			}
			h = cl.readHealth(ctx, m)
		}
	}
	cl.addReports(ctx, h, answers)
	h.judge(answers.dirs)
	return h, nil
}

func (cl *Client) readAllTopics(ctx context.Context) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	hiddentopics.Ask.Put(&req.UnknownTags, struct{}{})
	return sendToAnyBroker[*kmsg.MetadataResponse](ctx, cl, req)
}

func (cl *Client) readHealth(ctx context.Context, m *kmsg.MetadataResponse) *Health {
	h := &Health{ID: stringOrEmpty(m.ClusterID), Brokers: len(m.Brokers), Topics: len(m.Topics), Problems: []UnhealthyPartition{}}
	h.Moves, h.Findings = []MoveProgress{}, []Finding{}
	h.hidden, _ = hiddentopics.Answer.Get(&m.UnknownTags)
	nodes := nodeStatusByID{}
	for _, b := range m.Brokers {
		n := nodes.getOrCreate(b.NodeID)
		n.Broker, n.Address, n.Rack = "up", addressOf(b), stringOrEmpty(b.Rack)
	}

	ctx, cancel := context.WithTimeout(ctx, cl.healthPatience())
	defer cancel()
	h.Backup = cl.backupStatus(ctx)
	switch q, err := cl.DescribeSettledQuorum(ctx); {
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
		h.QuorumError = "no active controller is responding, so the other information may be out of date; a majority of the controllers must run"
	}
	h.addPartitions(m.Topics, nodes)
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if n := nodes[id]; n.Broker != "" || !n.isSilentObserver {
			h.Nodes = append(h.Nodes, *n)
		}
	}
	return h
}

// CountInternalTopics returns how many of Topics are those of the coordinators and of the schema registry.
func (h *Health) CountInternalTopics() int {
	return len(slices.DeleteFunc(slices.Clone(h.topics), func(t topicSummary) bool { return !t.isInternal }))
}

// addPartitions counts the replicas of the nodes, and lists the partitions with problems.
func (h *Health) addPartitions(topics []kmsg.MetadataResponseTopic, nodes nodeStatusByID) {
	adding := map[TopicPartition][]int32{}
	for _, m := range h.Moves {
		adding[m.TopicPartition()] = m.Adding
	}
	for _, t := range topics {
		name, fewest := stringOrEmpty(t.Topic), math.MaxInt
		for _, p := range t.Partitions {
			nodes.incrementReplicaCounts(p)
			// A replica that a move still fills is not missing.
			p.Replicas = slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool {
				return slices.Contains(adding[TopicPartition{name, p.Partition}], id) && !slices.Contains(p.ISR, id)
			})
			fewest = min(fewest, len(p.Replicas))
			h.addPartitionIfUnhealthy(name, p, nodes)
		}
		if len(t.Partitions) > 0 {
			h.topics = append(h.topics, topicSummary{name, fewest, t.IsInternal || name == DefaultRegistryTopic || config.IsJournalTopic(name)})
		}
	}
	slices.SortFunc(h.topics, func(a, b topicSummary) int { return cmp.Compare(a.name, b.name) })
	isInternal := map[string]int{}
	for _, t := range h.topics {
		if t.isInternal {
			isInternal[t.name] = 1
		}
	}
	slices.SortFunc(h.Problems, func(a, b UnhealthyPartition) int {
		offlineFirst := cmp.Compare(min(a.Leader, 0), min(b.Leader, 0))
		return cmp.Or(offlineFirst, isInternal[a.Topic]-isInternal[b.Topic], cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// Node returns the status of a node. That of an unknown node is empty.
func (h *Health) Node(id int32) NodeStatus {
	if i := slices.IndexFunc(h.Nodes, func(n NodeStatus) bool { return n.ID == id }); i >= 0 {
		return h.Nodes[i]
	}
	return NodeStatus{ID: id}
}

func (h *Health) anyAnsweringBroker() (id int32, ok bool) {
	for _, n := range h.Nodes {
		if n.Broker == "up" && !n.Behind {
			return n.ID, true
		}
	}
	return 0, false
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
	var now int64 // The leader's current time, which it reports as its own last fetch time.
	for _, v := range q.CurrentVoters {
		now = max(now, v.LastFetchTimestamp)
	}
	isOld := func(timestamp int64) bool { return now-timestamp > quorumSilence.Milliseconds() }
	// A voter that waits for its disk goes on fetching (see kraft.keepAlive), but from the same offset.
	isBehind := func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
		return isOld(r.LastFetchTimestamp) || r.LogEndOffset < q.HighWatermark && isOld(r.LastCaughtUpTimestamp)
	}
	for _, o := range q.Observers {
		n := s.getOrCreate(o.ReplicaID)
		n.isSilentObserver = isOld(o.LastFetchTimestamp) && (n.Quorum == "" || n.isSilentObserver)
		n.Quorum, n.Behind = "observer", isBehind(o) && (n.Quorum == "" || n.Behind) // Its earlier disks may be listed, too.
	}
	for _, v := range q.CurrentVoters {
		// With a new disk, a node fetches as an observer. Its old disk can also be listed as one, for a while.
		isNewDisk := func(o kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return o.ReplicaID == v.ReplicaID && o.LastFetchTimestamp > v.LastFetchTimestamp
		}
		n := s.getOrCreate(v.ReplicaID)
		n.Behind, n.isSilentObserver, n.hasTwin = v.ReplicaID != q.LeaderID && isBehind(v), false, hasTwin(q, v)
		switch {
		case v.ReplicaID == q.LeaderID:
			n.Quorum = "leader"
		case !n.hasTwin && slices.ContainsFunc(q.Observers, isNewDisk):
			n.Quorum, n.Behind = "lost disk", false // Its new disk follows the log.
		case isOld(v.LastFetchTimestamp):
			n.Quorum = "unreachable voter"
		case n.Behind:
			n.Quorum = "lagging voter"
		default:
			n.Quorum = "voter"
		}
	}
}

package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/operator/placement"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/config"
)

// State is a cluster at about one moment. Nothing changes it after Observe.
type State struct {
	placement.Cluster

	Moving []client.Reassignment

	quorum   quorum
	nodes    map[int32]node // The brokers, also those that are down.
	internal map[string]bool
	settings map[client.Resource]map[string]client.Setting // Of the topics and of client.AllBrokers.
	// hasMoved is true after the first moves of a run. Sizes change all the time, so later plans leave them alone.
	hasMoved bool
	taken    map[string]bool // The texts of the steps that this run has taken.
}

// node has what the tasks need of a broker, beyond placement.Broker.
type node struct {
	host     string
	isLive   bool                      // The controller has not fenced it. It may still not answer.
	settings map[string]client.Setting // Nil if it does not answer.
	disks    client.Disks              // With the replicas of topics that the user may not describe.
}

var brokerSettings = slices.Concat(config.ReplicationFactors, config.ThrottleRates, []string{
	"process.roles", "listeners", "advertised.listeners", "controller.listener.names", config.CordonedLogDirs, config.MinInsyncReplicas, config.RegistryTopic,
})

// ErrNoQuorum means that no active controller answers.
var ErrNoQuorum = errors.New("no active controller is responding; a majority of the voters must be running")

// quorumPatience is longer than an election with Kafka's defaults.
const quorumPatience = 5 * time.Second

// Observe reads the state of a cluster. The user needs the rights Describe and DescribeConfigs on the
// cluster and on all topics.
func Observe(ctx context.Context, cl *client.Client) (*State, error) {
	if _, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{}); err != nil {
		return nil, err
	}
	s := &State{nodes: map[int32]node{}, internal: map[string]bool{}}
	var err error
	if s.quorum, err = describeQuorum(ctx, cl); errors.Is(err, ErrNoQuorum) && cl.PreferConnectedBroker(ctx) {
		s.quorum, err = describeQuorum(ctx, cl)
	}
	if err != nil {
		return nil, err
	}
	via, m, err := s.readPartitions(ctx, cl)
	if err != nil {
		return nil, err
	}
	resources := []client.Resource{client.AllBrokers}
	for _, t := range m.Topics {
		resources, s.internal[*t.Topic] = append(resources, client.TopicResource(*t.Topic)), t.IsInternal || config.IsJournalTopic(*t.Topic)
	}
	s.settings, err = cl.ReadSettings(ctx, via, resources, slices.Concat(config.ThrottleLists, config.ThrottleRates, []string{config.MinInsyncReplicas})...)
	if err != nil {
		return nil, err
	}
	disks, err := s.readBrokers(ctx, cl, via, m)
	if err != nil {
		return nil, err
	}
	if err := s.checkNoTopicIsHidden(ctx, cl, disks); err != nil {
		return nil, err
	}
	for _, b := range s.Brokers { // For Kafka's protocol, the topic of the schema registry is an ordinary one.
		s.internal[cmp.Or(s.nodes[b.ID].settings[config.RegistryTopic].Value, "_schemas")] = true
	}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		p.MinISR = s.minISR(p.Topic)
		for _, id := range p.Holders() {
			p.Bytes = max(p.Bytes, disks[id].Replicas[client.TopicPartition{Topic: p.Topic, Partition: p.Number}].Bytes)
		}
	}
	return s, nil
}

// checkNoTopicIsHidden prevents a plan or a yes that knows only some of the topics. The disks also list those that the
// metadata leaves out. It asks for them by name, because they may also have just been created or deleted.
func (s *State) checkNoTopicIsHidden(ctx context.Context, cl *client.Client, disks map[int32]client.Disks) error {
	unlisted := map[string]bool{}
	for _, d := range disks {
		for p := range d.Replicas {
			if _, listed := s.internal[p.Topic]; !listed {
				unlisted[p.Topic] = true
			}
		}
	}
	if len(unlisted) == 0 {
		return nil
	}
	m, err := cl.ReadMetadata(ctx, client.AnyBroker, slices.Collect(maps.Keys(unlisted)))
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return fmt.Errorf("this user cannot see topic %s; it needs Describe and DescribeConfigs permissions on all topics: %w", *t.Topic, kerr.TopicAuthorizationFailed)
		}
	}
	return nil
}

func describeQuorum(ctx context.Context, cl *client.Client) (quorum, error) {
	asking, cancel := context.WithTimeout(ctx, quorumPatience)
	defer cancel()
	switch q, err := cl.DescribeSettledQuorum(asking); {
	case err == nil:
		return newQuorum(q), nil
	case client.IsUnsupportedAPIError(err): // A cluster with ZooKeeper has no voters.
		return quorum{}, nil
	case errors.Is(err, kerr.ClusterAuthorizationFailed) || ctx.Err() != nil:
		return quorum{}, err
	}
	return quorum{}, ErrNoQuorum
}

// readPartitions reads the partitions and their moves. It returns the broker that it has asked.
//
// Only the controller tells the moves, and only a broker tells the replicas. A broker that has not heard of
// the end of a move lists the old and the new replicas, which looks like a higher replication factor with a
// replica out of sync. So readPartitions asks the broker with the newest metadata, and asks twice if the answer is unclear.
func (s *State) readPartitions(ctx context.Context, cl *client.Client) (via int32, m *kmsg.MetadataResponse, err error) {
	for attempt := 0; ; attempt++ {
		before, err := cl.ListReassignments(ctx)
		if err != nil {
			return 0, nil, err
		}
		for _, via = range append(s.quorum.newestFirst(), client.AnyBroker) { // Those that are only controllers fail.
			if m, err = cl.ReadMetadata(ctx, via, nil); err == nil {
				break
			}
		}
		if err != nil {
			return 0, nil, err
		}
		after, err := cl.ListReassignments(ctx)
		if err != nil {
			return 0, nil, err
		}
		s.setPartitions(m, slices.Concat(after, before))
		isUnsettled := slices.ContainsFunc(s.Partitions, func(p placement.Partition) bool { return !p.Moving && len(p.ISR) < len(p.Replicas) })
		if !isUnsettled || attempt > 0 {
			return via, m, nil
		}
		if err := retry.Sleep(ctx, 2*retryPause); err != nil {
			return 0, nil, err
		}
	}
}

// setPartitions stores the partitions. Of several moves of a partition, the first counts.
func (s *State) setPartitions(m *kmsg.MetadataResponse, moves []client.Reassignment) {
	s.Partitions, s.Moving = nil, nil
	targets := map[client.TopicPartition][]int32{}
	for _, r := range moves {
		if targets[r.TopicPartition()] == nil {
			targets[r.TopicPartition()], s.Moving = r.To(), append(s.Moving, r)
		}
	}
	for name, p := range partitionsByName(m) {
		partition := placement.Partition{Topic: name.Topic, Number: name.Partition, Replicas: p.Replicas, ISR: p.ISR, Leader: p.Leader}
		if to, ok := targets[name]; ok {
			partition.Replicas, partition.Leaving, partition.Moving = to, placement.Without(p.Replicas, to...), true
		}
		s.Partitions = append(s.Partitions, partition)
	}
	slices.SortFunc(s.Partitions, func(a, b placement.Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
}

func partitionsByName(m *kmsg.MetadataResponse) map[client.TopicPartition]kmsg.MetadataResponseTopicPartition {
	found := map[client.TopicPartition]kmsg.MetadataResponseTopicPartition{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			found[client.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = p
		}
	}
	return found
}

// readBrokers asks each live broker for its disks and settings. A broker that does not answer counts as down.
func (s *State) readBrokers(ctx context.Context, cl *client.Client, via int32, m *kmsg.MetadataResponse) (map[int32]client.Disks, error) {
	registered, err := cl.RegisteredBrokers(ctx, via)
	if err != nil {
		return nil, err
	}
	disks, diskErrors := cl.DescribeDisks(ctx, client.LiveBrokers(m), nil)
	settings, settingErrors := client.AskBrokers(slices.Collect(maps.Keys(disks)), func(id int32) (map[string]client.Setting, error) {
		found, err := cl.ReadSettings(ctx, id, []client.Resource{client.BrokerResource(id)}, brokerSettings...)
		return found[client.BrokerResource(id)], err
	})
	maps.Copy(diskErrors, settingErrors)
	for id, err := range diskErrors {
		if isFinal(err) || ctx.Err() != nil {
			return nil, fmt.Errorf("describing broker %d: %w", id, err)
		}
	}
	brokers := map[int32]placement.Broker{}
	for _, p := range s.Partitions { // A broker can keep replicas after it was unregistered.
		for _, id := range p.Holders() {
			brokers[id], s.nodes[id] = placement.Broker{ID: id}, node{}
		}
	}
	for _, r := range registered {
		id, d := r.NodeID, disks[r.NodeID]
		b := placement.Broker{ID: id, Up: settings[id] != nil, Cordoned: d.Cordoned, TotalBytes: d.TotalBytes, FreeBytes: d.FreeBytes}
		if r.Rack != nil {
			b.Rack = *r.Rack
		}
		brokers[id], s.nodes[id] = b, node{r.Host, !r.IsFenced, settings[id], d}
	}
	s.Brokers = slices.SortedFunc(maps.Values(brokers), func(a, b placement.Broker) int { return cmp.Compare(a.ID, b.ID) })
	return disks, nil
}

func (s *State) minISR(topic string) int {
	n, _ := strconv.Atoi(s.settings[client.TopicResource(topic)][config.MinInsyncReplicas].Value)
	return max(n, 1)
}

// broker returns a broker by its id. An unknown broker is down.
func (s *State) broker(id int32) placement.Broker {
	if i := slices.IndexFunc(s.Brokers, func(b placement.Broker) bool { return b.ID == id }); i >= 0 {
		return s.Brokers[i]
	}
	return placement.Broker{ID: id}
}

// ReplicasAfter returns the number of replicas that each broker has after some moves, and their bytes.
// Moves in progress count as done.
func (s *State) ReplicasAfter(moves []placement.Move) (count map[int32]int, bytes map[int32]int64) {
	count, bytes = map[int32]int{}, map[int32]int64{}
	add := func(ids []int32, sign int, size int64) {
		for _, id := range ids {
			count[id] += sign
			bytes[id] += int64(sign) * size
		}
	}
	for _, p := range s.Partitions {
		add(p.Replicas, +1, p.Bytes)
	}
	for _, m := range moves {
		add(m.From, -1, m.Bytes)
		add(m.To, +1, m.Bytes)
	}
	return count, bytes
}

// A NotFoundError means that the cluster has no such node or topic.
type NotFoundError struct{ What string }

func (e *NotFoundError) Error() string { return "the cluster has no " + e.What }

func (s *State) checkNodesExist(ids ...int32) error {
	for _, id := range ids {
		if _, isBroker := s.nodes[id]; !isBroker && !s.quorum.isVoter(id) {
			return &NotFoundError{fmt.Sprintf("node %d", id)}
		}
	}
	return nil
}

func (s *State) checkTopicsExist(topics ...string) error {
	for _, topic := range topics {
		if _, ok := s.internal[topic]; !ok {
			return &NotFoundError{"topic " + topic}
		}
	}
	return nil
}

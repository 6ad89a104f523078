package testcluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// availableNodeIDs returns the nodes that serve clients. If some of these nodes can reach a majority of
// the cluster, it returns only those, because the others may have stale metadata.
func (c *Cluster) availableNodeIDs() []int {
	var all, current []int
	for _, n := range c.nodes {
		if p := c.findRunningBroker(n.id); p != nil && p.IsServing() {
			all = append(all, n.id)
			if c.links.canReachMajority(n.id) {
				current = append(current, n.id)
			}
		}
	}
	if len(current) > 0 {
		return current
	}
	return all
}

// availableNodeIDsOrNode1 is like availableNodeIDs, but returns node 1 if all nodes are down. A request to that node
// then fails with errDown.
func (c *Cluster) availableNodeIDsOrNode1() []int {
	if ids := c.availableNodeIDs(); len(ids) > 0 {
		return ids
	}
	return []int{1}
}

// WaitForLeader returns the node that leads a partition. If the leader is down or cut off from the
// majority, it waits for the next one.
func (c *Cluster) WaitForLeader(ctx context.Context, timeout time.Duration, topic string, partition int32) (id int, err error) {
	if len(c.nodes) == 1 {
		_, err = c.listOffset(ctx, 1, topic, partition, earliest)
		return 1, err
	}
	if _, err := c.findLatestLeader(ctx, topic, partition); err != nil {
		return 0, err // The partition does not exist, so do not wait.
	}
	err = retryUntilSuccess(ctx, timeout, func(ctx context.Context) (err error) {
		if id, err = c.findLatestLeader(ctx, topic, partition); err != nil {
			return err
		}
		if !slices.Contains(c.availableNodeIDs(), id) {
			return kerr.LeaderNotAvailable
		}
		_, err = c.listOffset(ctx, id, topic, partition, earliest) // Fails until the node acts as leader.
		return err
	})
	return id, err
}

// findLatestLeader asks the nodes for the leader of a partition and returns the answer with
// the highest leader epoch. It returns -1 if the partition has no leader in that epoch.
func (c *Cluster) findLatestLeader(ctx context.Context, topic string, partition int32) (int, error) {
	var newest *kmsg.MetadataResponseTopicPartition
	for _, id := range c.availableNodeIDs() {
		t, err := c.readTopicMetadataOnNode(ctx, id, topic)
		if err != nil {
			continue // Another node may know the topic already.
		}
		for _, p := range t.Partitions {
			if p.Partition == partition && (newest == nil || p.LeaderEpoch > newest.LeaderEpoch) {
				newest = &p
			}
		}
	}
	if newest == nil {
		return 0, fmt.Errorf("no running node knows the partition: %w", kerr.UnknownTopicOrPartition)
	}
	return c.brokerIDToNodeNumber(newest.Leader), nil
}

// brokerID returns the Kafka node.id of a node in a cluster of several. It is the node's number, unless the settings
// have node.id=0: then the ids begin at 0, as in Kafka's own test kit.
func (c *Cluster) brokerID(node int) int {
	if c.cfg.Settings["node.id"] == "0" {
		return node - 1
	}
	return node
}

// brokerIDToNodeNumber is the inverse of brokerID. The node of a single-node cluster has the number 1, and its settings
// may give it any node.id.
func (c *Cluster) brokerIDToNodeNumber(id int32) int {
	switch {
	case id < 0:
		return int(id)
	case len(c.nodes) == 1:
		return 1
	}
	return int(id) - c.brokerID(0)
}

// WaitForController returns the number of the node that is the active controller. If there is none,
// it waits until one is elected.
func (c *Cluster) WaitForController(ctx context.Context, timeout time.Duration) (id int, err error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	err = retryUntilSuccess(ctx, timeout, func(ctx context.Context) error {
		resp, err := sendTypedRequest[*kmsg.DescribeQuorumResponse](ctx, c, c.chooseNodeForRequest(), req)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				id = c.brokerIDToNodeNumber(p.LeaderID)
				return kerr.ErrorForCode(p.ErrorCode)
			}
		}
		return errors.New("there is no active controller")
	})
	return id, err
}

// WaitUntilStable waits until the cluster has reacted to all failures and restarts so far. Package brokertest
// documents the exact conditions.
func (c *Cluster) WaitUntilStable(ctx context.Context, timeout time.Duration) error {
	if len(c.nodes) == 1 && len(c.availableNodeIDs()) == 1 {
		return nil
	}
	var since time.Time
	return retryUntilSuccess(ctx, timeout, func(ctx context.Context) error {
		err := c.checkLeadersAndISRsStable(ctx)
		if !errors.Is(err, errNoLeaderYet) {
			return err
		}
		if since.IsZero() {
			since = time.Now()
		}
		if time.Since(since) > electionTime {
			return nil // The partition waits for an operator.
		}
		return err
	})
}

// electionTime is more than the controller needs to compare the logs of replicas that run.
const electionTime = 5 * time.Second

var errNoLeaderYet = errors.New("a partition has no leader although all its replicas run")

// checkLeadersAndISRsStable checks the metadata of each node that can reach a majority of the
// cluster. It returns an error if these nodes disagree about a partition leader, or if one of them
// has an outdated broker list or ISR.
func (c *Cluster) checkLeadersAndISRsStable(ctx context.Context) error {
	var alive []int32
	for _, n := range c.nodes {
		if c.links.canReachMajority(n.id) {
			alive = append(alive, int32(c.brokerID(n.id)))
		}
	}
	if len(alive) == 0 {
		return errors.New("no node reaches a majority of the nodes: call Restart or Heal first")
	}
	var previous map[string]int32
	var offline error
	for _, id := range alive {
		resp, err := sendTypedRequest[*kmsg.MetadataResponse](ctx, c, c.brokerIDToNodeNumber(id), kmsg.NewPtrMetadataRequest())
		if err != nil {
			return err
		}
		leaders, err := leadersIfClusterStable(resp, alive)
		if err != nil {
			return fmt.Errorf("node %d says: %w", id, err)
		}
		if previous != nil && !maps.Equal(previous, leaders) {
			return fmt.Errorf("nodes %d and %d name different leaders", alive[0], id)
		}
		previous = leaders
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.Leader < 0 && !slices.ContainsFunc(p.Replicas, func(id int32) bool { return !slices.Contains(alive, id) }) {
					offline = errNoLeaderYet
				}
			}
		}
	}
	return offline
}

// leadersIfClusterStable returns the leader of each partition. It returns an error if the broker
// list or an ISR in the metadata does not match the live nodes.
func leadersIfClusterStable(m *kmsg.MetadataResponse, alive []int32) (map[string]int32, error) {
	sorted := func(ids []int32) []int32 { return slices.Sorted(slices.Values(ids)) }
	var brokers []int32
	for _, b := range m.Brokers {
		brokers = append(brokers, b.NodeID)
	}
	if !slices.Equal(sorted(brokers), alive) {
		return nil, fmt.Errorf("the brokers are %v, not %v", brokers, alive)
	}
	leaders := map[string]int32{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			name := fmt.Sprintf("%s-%d", *t.Topic, p.Partition)
			want := slices.DeleteFunc(sorted(p.Replicas), func(id int32) bool { return !slices.Contains(alive, id) })
			if p.Leader >= 0 && !slices.Equal(sorted(p.ISR), want) {
				return nil, fmt.Errorf("the in-sync replicas of %s are %v, not %v", name, p.ISR, want)
			}
			leaders[name] = p.Leader
		}
	}
	return leaders, nil
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/history"
)

// Retry calls try until it succeeds. After HealIn it fails the test with the last error.
func Retry(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	err := integration.Poll(HealIn, 100*time.Millisecond, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), HealIn/6)
		defer cancel()
		return try(ctx)
	})
	if err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
}

// Without returns a copy of list that lacks the element.
func Without[T comparable](list []T, element T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return e == element })
}

// PartitionState is a partition as one broker describes it. In a plan, Replicas are the wanted replicas.
type PartitionState struct {
	Topic   string
	TopicID [16]byte
	kmsg.MetadataResponseTopicPartition
}

func (p PartitionState) Name() history.Partition { return partitionOf(p.Topic, p.Partition) }

func (p PartitionState) String() string {
	return fmt.Sprintf("%s has leader %d, replicas %v, in sync %v, offline %v", p.Name(), p.Leader, p.Replicas, p.ISR, p.OfflineReplicas)
}

// Preferring returns p with the given replica as the first one.
func (p PartitionState) Preferring(id int32) PartitionState {
	p.Replicas = append([]int32{id}, Without(p.Replicas, id)...)
	return p
}

// In returns the state of the same partition in the list, or a state without a leader.
func (p PartitionState) In(list []PartitionState) PartitionState {
	for _, other := range list {
		if other.Topic == p.Topic && other.Partition == p.Partition {
			return other
		}
	}
	p.Leader, p.Replicas, p.ISR = -1, nil, nil
	return p
}

// PartitionsAt asks one broker for all partitions, and sorts them by name.
func (c *Cluster) PartitionsAt(ctx context.Context, id int32) (list []PartitionState, err error) {
	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.Client.Broker(int(id)))
	if err != nil {
		return nil, fmt.Errorf("node %d: %w", id, err)
	}
	for _, topic := range m.Topics {
		for _, p := range topic.Partitions {
			list = append(list, PartitionState{*topic.Topic, topic.TopicID, p})
		}
	}
	slices.SortFunc(list, func(a, b PartitionState) int { return cmp.Compare(a.Name(), b.Name()) })
	return list, nil
}

// Partitions returns all partitions of a cluster whose brokers all run.
func (c *Cluster) Partitions(t *testing.T) (list []PartitionState) {
	t.Helper()
	Retry(t, "the metadata", func(ctx context.Context) (err error) {
		list, err = c.PartitionsAt(ctx, c.BrokerIDs()[0])
		return err
	})
	return list
}

// Reassign asks the broker via to give the partitions the replicas of the plan. It does not wait for the move.
func (c *Cluster) Reassign(ctx context.Context, via int32, plan []PartitionState) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	for n, p := range plan {
		if n == 0 || plan[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: p.Topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition, Replicas: p.Replicas})
	}
	resp, err := req.RequestWith(ctx, c.Client.Broker(int(via)))
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(resp.ErrorCode)
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}

// MoveLeaders gives the partitions the replicas of the plan, and waits until the first replica of each leads.
func (c *Cluster) MoveLeaders(t *testing.T, plan []PartitionState) {
	t.Helper()
	c.visitFirstReplicas(t, plan, func(context.Context, PartitionState) error { return nil })
}

// visitFirstReplicas is MoveLeaders that also calls visit for each partition, with the state in which
// its first replica leads. If visit fails, the replica is elected and visited again.
func (c *Cluster) visitFirstReplicas(t *testing.T, plan []PartitionState, visit func(context.Context, PartitionState) error) {
	t.Helper()
	pending, via := slices.Clone(plan), c.BrokerIDs()[0]
	Retry(t, "the first replicas to lead and serve", func(ctx context.Context) error {
		if err := c.Reassign(ctx, via, pending); err != nil {
			return err
		}
		elect := kmsg.NewPtrElectLeadersRequest() // Without topics, it elects all preferred leaders.
		_, electErr := elect.RequestWith(ctx, c.Client.Broker(int(via)))
		now, err := c.PartitionsAt(ctx, via)
		if err := errors.Join(electErr, err); err != nil {
			return err
		}
		var problems error
		pending = slices.DeleteFunc(pending, func(wanted PartitionState) bool {
			p := wanted.In(now)
			err := fmt.Errorf("node %d does not lead: %v", wanted.Replicas[0], p)
			if p.Leader == wanted.Replicas[0] && slices.Equal(p.Replicas, wanted.Replicas) {
				err = visit(ctx, p)
			}
			problems = errors.Join(problems, err)
			return err == nil
		})
		return problems
	})
}

// makeLeaderOfOnePartition makes sure that a node leads a partition, and returns that partition. The
// node must have a replica of every partition.
func (c *Cluster) makeLeaderOfOnePartition(t *testing.T, id int32) (led PartitionState) {
	t.Helper()
	all := c.Partitions(t)
	if n := slices.IndexFunc(all, func(p PartitionState) bool { return p.Leader == id }); n >= 0 {
		return all[n]
	}
	c.visitFirstReplicas(t, []PartitionState{all[len(all)-1].Preferring(id)}, func(_ context.Context, p PartitionState) error {
		led = p
		return nil
	})
	return led
}

// AwaitNewLeaderEpoch checks that a fault has ended the leadership that p describes.
func (c *Cluster) AwaitNewLeaderEpoch(t *testing.T, p PartitionState) {
	t.Helper()
	Retry(t, "a new leader epoch", func(ctx context.Context) error {
		now, err := c.PartitionsAt(ctx, c.BrokerIDs()[0])
		if err == nil && p.In(now).LeaderEpoch <= p.LeaderEpoch {
			err = fmt.Errorf("the fault has not hit node %d, the leader of %s", p.Leader, p.Name())
		}
		return err
	})
}

// DescribeQuorum asks the broker via for the voters and their leader.
func (c *Cluster) DescribeQuorum(ctx context.Context, via int32) (*kmsg.DescribeQuorumResponseTopicPartition, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(ctx, c.Client.Broker(int(via)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) == 0 {
		return nil, fmt.Errorf("DescribeQuorum has failed with the error code %d", resp.ErrorCode)
	}
	q := &resp.Topics[0].Partitions[0]
	return q, kerr.ErrorForCode(q.ErrorCode)
}

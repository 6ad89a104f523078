package integration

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

	"github.com/moldau-broker/moldau/integration/history"
)

// retry calls try until it succeeds. After healIn it fails the test with the last error.
func retry(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	for end := time.Now().Add(healIn); ; <-time.After(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), healIn/6)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("waited %v for %s: %v", healIn, what, err)
		}
	}
}

// without returns a copy of list that lacks the element.
func without[T comparable](list []T, element T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return e == element })
}

// partitionState is a partition as one broker describes it. In a plan, Replicas are the wanted replicas.
type partitionState struct {
	topic   string
	topicID [16]byte
	kmsg.MetadataResponseTopicPartition
}

func (p partitionState) name() history.Partition { return partitionOf(p.topic, p.Partition) }

func (p partitionState) String() string {
	return fmt.Sprintf("%s has leader %d, replicas %v, in sync %v, offline %v", p.name(), p.Leader, p.Replicas, p.ISR, p.OfflineReplicas)
}

// preferring returns p with the given replica as the first one.
func (p partitionState) preferring(id int32) partitionState {
	p.Replicas = append([]int32{id}, without(p.Replicas, id)...)
	return p
}

// in returns the state of the same partition in the list, or a state without a leader.
func (p partitionState) in(list []partitionState) partitionState {
	for _, other := range list {
		if other.topic == p.topic && other.Partition == p.Partition {
			return other
		}
	}
	p.Leader, p.Replicas, p.ISR = -1, nil, nil
	return p
}

// partitionsAt asks one broker for all partitions, and sorts them by name.
func (c *cluster) partitionsAt(ctx context.Context, id int32) (list []partitionState, err error) {
	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client.Broker(int(id)))
	if err != nil {
		return nil, fmt.Errorf("node %d: %w", id, err)
	}
	for _, topic := range m.Topics {
		for _, p := range topic.Partitions {
			list = append(list, partitionState{*topic.Topic, topic.TopicID, p})
		}
	}
	slices.SortFunc(list, func(a, b partitionState) int { return cmp.Compare(a.name(), b.name()) })
	return list, nil
}

// partitions returns all partitions of a cluster whose brokers all run.
func (c *cluster) partitions(t *testing.T) (list []partitionState) {
	t.Helper()
	retry(t, "the metadata", func(ctx context.Context) (err error) {
		list, err = c.partitionsAt(ctx, c.brokerIDs()[0])
		return err
	})
	return list
}

// reassign asks the broker via to give the partitions the replicas of the plan. It does not wait for the move.
func (c *cluster) reassign(ctx context.Context, via int32, plan []partitionState) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	for n, p := range plan {
		if n == 0 || plan[n-1].topic != p.topic {
			req.Topics = append(req.Topics, kmsg.AlterPartitionAssignmentsRequestTopic{Topic: p.topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p.Partition, Replicas: p.Replicas})
	}
	resp, err := req.RequestWith(ctx, c.client.Broker(int(via)))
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

// moveLeaders gives the partitions the replicas of the plan, and waits until the first replica of each leads.
func (c *cluster) moveLeaders(t *testing.T, plan []partitionState) {
	t.Helper()
	c.visitFirstReplicas(t, plan, func(context.Context, partitionState) error { return nil })
}

// visitFirstReplicas is moveLeaders that also calls visit for each partition, with the state in which
// its first replica leads. If visit fails, the replica is elected and visited again.
func (c *cluster) visitFirstReplicas(t *testing.T, plan []partitionState, visit func(context.Context, partitionState) error) {
	t.Helper()
	pending, via := slices.Clone(plan), c.brokerIDs()[0]
	retry(t, "the first replicas to lead and serve", func(ctx context.Context) error {
		if err := c.reassign(ctx, via, pending); err != nil {
			return err
		}
		elect := kmsg.NewPtrElectLeadersRequest() // Without topics, it elects all preferred leaders.
		_, electErr := elect.RequestWith(ctx, c.client.Broker(int(via)))
		now, err := c.partitionsAt(ctx, via)
		if err := errors.Join(electErr, err); err != nil {
			return err
		}
		var problems error
		pending = slices.DeleteFunc(pending, func(wanted partitionState) bool {
			p := wanted.in(now)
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
func (c *cluster) makeLeaderOfOnePartition(t *testing.T, id int32) (led partitionState) {
	t.Helper()
	all := c.partitions(t)
	if n := slices.IndexFunc(all, func(p partitionState) bool { return p.Leader == id }); n >= 0 {
		return all[n]
	}
	c.visitFirstReplicas(t, []partitionState{all[len(all)-1].preferring(id)}, func(_ context.Context, p partitionState) error {
		led = p
		return nil
	})
	return led
}

// awaitNewLeaderEpoch checks that a fault has ended the leadership that p describes.
func (c *cluster) awaitNewLeaderEpoch(t *testing.T, p partitionState) {
	t.Helper()
	retry(t, "a new leader epoch", func(ctx context.Context) error {
		now, err := c.partitionsAt(ctx, c.brokerIDs()[0])
		if err == nil && p.in(now).LeaderEpoch <= p.LeaderEpoch {
			err = fmt.Errorf("the fault has not hit node %d, the leader of %s", p.Leader, p.name())
		}
		return err
	})
}

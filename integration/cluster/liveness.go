package cluster

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration/history"
)

// AwaitFullISR waits until FindHealthProblem finds nothing.
func (c *Cluster) AwaitFullISR(t *testing.T) {
	t.Helper()
	Retry(t, "full in-sync replicas", c.FindHealthProblem)
}

// FindHealthProblem returns nil if all brokers are alive, and each partition has a leader and all
// replicas in sync. It asks every broker, because a broker may not know of the last fault yet.
func (c *Cluster) FindHealthProblem(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.Client) // It also tells the client new addresses.
	if err != nil {
		return err
	}
	var alive []int32
	for _, b := range m.Brokers {
		alive = append(alive, b.NodeID)
	}
	if slices.Sort(alive); !slices.Equal(alive, c.BrokerIDs()) {
		return fmt.Errorf("the brokers %v are alive, want %v", alive, c.BrokerIDs())
	}
	for _, id := range c.BrokerIDs() {
		partitions, err := c.PartitionsAt(ctx, id)
		if err != nil {
			return err
		}
		for _, p := range partitions {
			if p.Leader < 0 || len(p.ISR) < len(p.Replicas) || len(p.OfflineReplicas) > 0 {
				return fmt.Errorf("node %d: %v", id, p)
			}
		}
	}
	return nil
}

// CheckLiveness checks that a cluster without faults has all its copies, and can use each of them. A
// full ISR does not prove this: a replica in it may have a corrupt range, or may never be elected.
//
// Every replica of every partition becomes leader in turn, and is read from the beginning. It must serve all
// records that the load and the other histories have as acknowledged, and no aborted record. The
// load must make progress with each set of leaders and coordinators. At the end, the replicas
// have their old order.
func (c *Cluster) CheckLiveness(t *testing.T, load *Workload, others ...*history.History) {
	t.Helper()
	c.AwaitFullISR(t)
	promises := history.CollectPromises(append(others, &load.History)...)
	partitions := c.Partitions(t)
	for turn := 1; ; turn++ {
		var plan []PartitionState
		for _, p := range partitions {
			if turn <= len(p.Replicas) {
				p.Replicas = slices.Concat(p.Replicas[turn:], p.Replicas[:turn])
				plan = append(plan, p)
			}
		}
		if len(plan) == 0 {
			break
		}
		c.visitFirstReplicas(t, plan, func(ctx context.Context, p PartitionState) error {
			served, err := c.readFromLeader(ctx, p, promises.End(p.Name()))
			if err != nil { // A leader that finds corruption gives up the partition. It gets another turn.
				return fmt.Errorf("reading %s from node %d: %w", p.Name(), p.Leader, err)
			}
			if broken := promises.FindBroken(p.Name(), served); len(broken) > 0 {
				t.Fatalf("node %d leads %s with %d anomalies; the first is %v", p.Leader, p.Name(), len(broken), broken[0])
			}
			return nil
		})
		load.AwaitProgress()
	}
	c.AwaitFullISR(t)
}

// AwaitNoHangingTransaction waits until each transaction has ended that is open now, in any partition.
func (c *Cluster) AwaitNoHangingTransaction(t *testing.T) {
	t.Helper()
	var topics []string
	for _, p := range c.Partitions(t) {
		topics = append(topics, p.Topic)
	}
	topics = slices.Compact(topics)
	var ends kadm.ListedOffsets
	Retry(t, "the high watermarks", func(ctx context.Context) (err error) {
		ends, err = c.Admin.ListEndOffsets(ctx, topics...)
		return errors.Join(err, ends.Error())
	})
	Retry(t, "the end of all transactions", func(ctx context.Context) error {
		stable, err := c.Admin.ListCommittedOffsets(ctx, topics...)
		ends.Each(func(end kadm.ListedOffset) {
			if s, _ := stable.Lookup(end.Topic, end.Partition); s.Offset < end.Offset {
				err = errors.Join(err, s.Err, fmt.Errorf("%s-%d is stable up to offset %d of %d", end.Topic, end.Partition, s.Offset, end.Offset))
			}
		})
		return err
	})
}

// readFromLeader reads a partition with read_committed from the leader that p names. It reads from the
// beginning up to the last stable offset, and at least up to end.
func (c *Cluster) readFromLeader(ctx context.Context, p PartitionState, end int64) (served []history.Record, err error) {
	req, wanted := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.IsolationLevel, req.MinBytes = 1, 1
	// With the epoch, the node refuses the request if it no longer leads.
	wanted.Partition, wanted.CurrentLeaderEpoch, wanted.PartitionMaxBytes = p.Partition, p.LeaderEpoch, 1<<20
	for first := true; first || wanted.FetchOffset < end; first = false {
		req.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic, TopicID: p.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		resp, err := req.RequestWith(ctx, c.Client.Broker(int(p.Leader)))
		if err != nil {
			return nil, fmt.Errorf("at offset %d of %d: %w", wanted.FetchOffset, end, err)
		}
		if len(resp.Topics) == 0 {
			return nil, fmt.Errorf("the fetch has failed with the error code %d", resp.ErrorCode)
		}
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
			Offset: wanted.FetchOffset, IsolationLevel: kgo.ReadCommitted(), Topic: p.Topic, Partition: p.Partition,
		}, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if got.Err != nil {
			return nil, fmt.Errorf("at offset %d: %w", next, got.Err)
		}
		for _, r := range got.Records {
			served = append(served, toHistoryRecord(r))
		}
		if first {
			end = max(end, got.LastStableOffset)
		}
		wanted.FetchOffset, req.MaxWaitMillis = next, 200
	}
	return served, nil
}

// CheckNoFatalLogLines fails the test if a node has logged a bug, a panic, a fatal error or the
// truncation of committed records.
func (c *Cluster) CheckNoFatalLogLines(t *testing.T) {
	for i, n := range c.Nodes {
		for line := range strings.Lines(n.LogOutput()) {
			if alarms.MatchString(line) {
				t.Errorf("node %d has logged: %s", i+1, line)
				break
			}
		}
	}
}

// alarms matches the log lines that a node must never write, even during a fault.
var alarms = regexp.MustCompile(`BUG:|panic|fatal error|committed records were truncated`)

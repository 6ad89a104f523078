//go:build mixed

package mixed

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var moves = flag.Int("moves", 50, "how often TestGuestBroker moves a leadership between the products")

// TestGuestBroker checks that a Moldau broker works in an Apache Kafka cluster, and the reverse. The
// added broker, node 2, is called the guest. It holds the only replica of one topic, and it
// coordinates some groups and transactions.
//
// The leadership of a second, replicated topic moves between the two brokers under load. Then the
// test kills the guest and restarts it. No record may be lost, and both replicas must be identical.
func TestGuestBroker(t *testing.T) {
	for _, pair := range [][2]product{{apache, moldau}, {apache42, moldau}, {moldau, apache}, {moldau, apache42}} {
		t.Run(fmt.Sprintf("%s in %s", pair[1], pair[0]), func(t *testing.T) {
			host, guest := &node{product: pair[0], roles: combined}, &node{product: pair[1], roles: broker}
			if guest.product == apache42 {
				host.release = "4.2"
			}
			// All brokers need the same partition counts for the internal topics. Apache Kafka maps a
			// group to a partition by its own setting, even if the topic has a different count.
			c := newCluster(t, staticVoters, "offsets.topic.num.partitions=4\ntransaction.state.log.num.partitions=4\ngroup.initial.rebalance.delay.ms=0\n",
				host, guest)
			c.formatAndStart()
			c.createTopic("guest", 2)
			c.createTopic("both", 1, 2)
			committed := c.runTransactions("guest")
			c.consumeInGroups("guest", committed)

			progress, stop := c.startProducing("both")
			for i := range *moves {
				c.moveLeader("both", int32(2-i%2))
				progress()
			}
			guest.kill()
			c.awaitISR("both", 1)
			progress()
			c.start(guest)
			c.awaitISR("both", 1, 2)
			written := stop()

			c.consumeInGroups("guest", c.runTransactions("guest")) // The groups continue at their offsets.
			c.expectRecords(c.newClient(kgo.ConsumeTopics("both")), written)
			t.Logf("%d records, %d moves of the leadership, %d equal bytes", len(written), *moves, c.compareLogs("both-0"))
		})
	}
}

// createTopic creates a topic with one partition on the given brokers.
func (c *cluster) createTopic(topic string, replicas ...int32) {
	c.Helper()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
	}}
	if resp, err := req.RequestWith(c.timeoutContext(), c.newClient()); err != nil || resp.Topics[0].ErrorCode != 0 {
		c.Fatalf("creating %s: %+v, %v", topic, resp, err)
	}
	c.awaitISR(topic, slices.Sorted(slices.Values(replicas))...)
}

// startProducing produces a record every 2 ms in the background. The returned progress function waits until a
// record that is sent after the call is acknowledged. The returned stop function ends the load, waits
// for all acknowledgements, and returns the produced values.
func (c *cluster) startProducing(topic string) (progress func(), stop func() []string) {
	producer := c.newClient(kgo.DefaultProduceTopic(topic), kgo.StopProducerOnDataLossDetected())
	var sent, acked atomic.Int64
	var stopped atomic.Bool
	var values []string
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(2 * time.Millisecond); !stopped.Load() && c.Context().Err() == nil; <-tick {
			values = append(values, fmt.Sprint(sent.Add(1)))
			producer.Produce(c.Context(), kgo.StringRecord(values[len(values)-1]), func(_ *kgo.Record, err error) {
				if err == nil {
					acked.Add(1)
				}
			})
		}
	})
	reach := func(n int64) {
		eventually(c.T, func() error {
			if got := acked.Load(); got < n {
				return fmt.Errorf("%d of %d records are acknowledged", got, n)
			}
			return nil
		})
	}
	return func() { reach(sent.Load() + 1) }, func() []string {
		stopped.Store(true)
		running.Wait()
		reach(sent.Load())
		return values
	}
}

// moveLeader makes broker 1 or 2 the preferred leader of partition 0 of a topic, and waits until both
// brokers report it as the leader. A raw request is not sent elsewhere after an error, so the test must
// not look up a leader or a coordinator while a broker still names the old one.
func (c *cluster) moveLeader(topic string, leader int32) {
	c.Helper()
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, 0, []int32{leader, 3 - leader})
	if _, err := c.admin.AlterPartitionAssignments(c.timeoutContext(), req); err != nil {
		c.Fatal(err)
	}
	eventually(c.T, func() error {
		results, err := c.admin.ElectLeaders(c.timeoutContext(), kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}})
		if err == nil && c.awaitISR(topic, 1, 2) != leader {
			err = fmt.Errorf("broker %d does not lead: %v", leader, results)
		}
		return err
	})
	metadata := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	cl := c.newClient()
	defer cl.Close()
	for _, id := range []int{1, 2} {
		eventually(c.T, func() error {
			resp, err := metadata.RequestWith(c.timeoutContext(), cl.Broker(id))
			if err != nil || len(resp.Topics[0].Partitions) == 0 || resp.Topics[0].Partitions[0].Leader != leader {
				return fmt.Errorf("broker %d does not report the leader %d of %s: %+v, %w", id, leader, topic, resp, err)
			}
			return nil
		})
	}
}

// keys serve as group ids and as transactional ids. There is one key for each of the four partitions
// of __consumer_offsets and __transaction_state.
var keys = []string{"key-0", "key-1", "key-2", "key-3"}

// runTransactions aborts one transaction and commits another for each of the test's transactional ids. It
// returns the committed values.
func (c *cluster) runTransactions(topic string) (committed []string) {
	c.Helper()
	for _, id := range keys {
		cl := c.newClient(kgo.TransactionalID(id), kgo.DefaultProduceTopic(topic))
		for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			value := fmt.Sprint(id, commit, time.Now().UnixNano())
			err := cl.BeginTransaction()
			if err == nil {
				err = cl.ProduceSync(c.timeoutContext(), kgo.StringRecord(value)).FirstErr()
			}
			if err == nil {
				err = cl.EndTransaction(c.timeoutContext(), commit)
			}
			if err != nil {
				c.Fatalf("%s: %v", id, err)
			}
			if commit {
				committed = append(committed, value)
			}
		}
	}
	c.checkCoordinatorsOnBoth(c.admin.FindTxnCoordinators(c.timeoutContext(), keys...))
	return committed
}

// consumeInGroups checks that a consumer in each of the test's groups reads exactly the wanted
// values. Each consumer then commits its offset and leaves its group.
func (c *cluster) consumeInGroups(topic string, want []string) {
	c.Helper()
	for _, group := range keys {
		cl := c.newClient(kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		c.expectRecords(cl, want)
		if err := cl.CommitUncommittedOffsets(c.timeoutContext()); err != nil {
			c.Fatalf("%s: %v", group, err)
		}
		cl.LeaveGroup()
	}
	c.checkCoordinatorsOnBoth(c.admin.FindGroupCoordinators(c.timeoutContext(), keys...))
}

// expectRecords checks that the next records that a consumer gets have exactly the wanted values.
func (c *cluster) expectRecords(cl *kgo.Client, want []string) {
	c.Helper()
	var got []string
	for ctx := c.timeoutContext(); len(got) < len(want) && ctx.Err() == nil; {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(want, got) {
		c.Fatalf("records (-want +got):\n%s", cmp.Diff(want, got))
	}
}

// checkCoordinatorsOnBoth checks that the found coordinators include broker 1 and broker 2, so that the test
// covers the coordinators of both Moldau and Apache Kafka.
func (c *cluster) checkCoordinatorsOnBoth(found kadm.FindCoordinatorResponses) {
	c.Helper()
	used := map[int32]bool{}
	for _, f := range found {
		used[f.NodeID] = true
	}
	if !used[1] || !used[2] {
		c.Errorf("coordinators %v, want some on each broker", found)
	}
}

// compareLogs checks that the first segment of a partition is identical on both brokers, and that
// kafka-dump-log finds it valid. It returns the size of the segment in bytes.
func (c *cluster) compareLogs(partition string) int {
	c.Helper()
	var logs [2][]byte
	for i, n := range c.nodes {
		path := filepath.Join(n.dataDir(), partition, "00000000000000000000.log")
		dump := apache.runTool(c.T, "", "kafka-dump-log", "--deep-iteration", "--files", path)
		if !strings.Contains(dump, "isvalid: true") || strings.Contains(dump, "isvalid: false") || strings.Contains(dump, "invalid bytes") {
			c.Errorf("kafka-dump-log on %v:\n%s", n, dump)
		}
		var err error
		if logs[i], err = os.ReadFile(path); err != nil {
			c.Fatal(err)
		}
	}
	if !bytes.Equal(logs[0], logs[1]) {
		c.Errorf("the logs of %s differ: %d and %d bytes", partition, len(logs[0]), len(logs[1]))
	}
	return len(logs[0])
}

package cluster

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

var clusterFaults = flag.Int("cluster-faults", 4, "how many times TestCluster disturbs a node")

const (
	clusterTopic = "orders"
	clusterGroup = "readers"
)

// newCluster starts a cluster of three nodes.
func newCluster(t *testing.T) *Cluster {
	t.Helper()
	c := NewStopped(t, []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)}, []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)})
	c.Start(t)
	return c
}

// TestCluster checks that a cluster neither loses nor duplicates an acknowledged record. It kills,
// pauses and stops nodes while clients produce, consume and commit offsets.
func TestCluster(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	c := newCluster(t)
	if _, err := c.Admin.CreateTopic(t.Context(), 3, 3, nil, clusterTopic); err != nil {
		t.Fatal(err)
	}
	c.AwaitFullISR(t)

	load := newClusterLoad(c.Addrs())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var clients sync.WaitGroup
	for _, run := range []func(context.Context) error{load.produce, load.writeTransactions, load.consume, load.consume} {
		clients.Go(func() {
			if err := run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	defer clients.Wait()
	defer stop()
	load.AwaitProgress(t)
	for n := range *clusterFaults {
		c.InjectFault(t, Disturbances[n%len(Disturbances)], (n+n/len(Disturbances))%len(c.Nodes), load)
	}
	stop()
	clients.Wait()
	load.addrs = c.Addrs() // Some nodes have a new port.
	load.checkRecordsAndOffsets(t)
	c.CheckReplicas(t)
	t.Logf("%d records acknowledged, %d of %d transactions ended without an error, %d commits of offsets",
		len(load.acked), load.ended.Load(), len(load.txns), load.commits.Load())
}

// clusterLoad runs the clients of TestCluster and records the results that they received.
type clusterLoad struct {
	addrs   []string
	written [3]atomic.Int64 // Acknowledged records of each partition.
	ended   atomic.Int64    // Completed transactions.
	commits atomic.Int64    // Acknowledged commits of offsets.

	acked map[string]bool   // Records of the idempotent producer. Read it after the clients have ended.
	txns  map[string]string // The outcome of each transaction: commit, abort or unknown.

	mu        sync.Mutex
	committed map[int32]int64 // The newest acknowledged offsets.
}

func newClusterLoad(addrs []string) *clusterLoad {
	return &clusterLoad{addrs: addrs, acked: map[string]bool{}, txns: map[string]string{}, committed: map[int32]int64{}}
}

func (l *clusterLoad) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(l.addrs...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.UnknownTopicRetries(-1), // The load may start before every node knows the topic.
		// The timeouts are short, because a paused node accepts requests but does not answer them.
		kgo.RequestTimeoutOverhead(*SessionTimeout / 2), kgo.ProduceRequestTimeout(*SessionTimeout / 2),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, opts...)...)
}

// AwaitProgress waits until the clients have produced new records to every partition, completed new
// transactions and committed new offsets.
func (l *clusterLoad) AwaitProgress(t *testing.T) {
	t.Helper()
	before := map[string]int64{}
	counters := map[string]*atomic.Int64{
		"a record of partition 0": &l.written[0], "a record of partition 1": &l.written[1], "a record of partition 2": &l.written[2],
		"a transaction": &l.ended, "a commit of offsets": &l.commits,
	}
	for name, counter := range counters {
		before[name] = counter.Load()
	}
	err := integration.Poll(HealIn, integration.Often, func() error {
		for name, n := range before {
			if counters[name].Load() <= n+1 {
				return fmt.Errorf("waiting for %s", name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// produce writes numbered records until ctx ends.
func (l *clusterLoad) produce(ctx context.Context) error {
	// Without StopProducerOnDataLossDetected the client hides lost records.
	client, err := l.newClient(kgo.DefaultProduceTopic(clusterTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.StopProducerOnDataLossDetected())
	if err != nil {
		return err
	}
	defer client.Close()
	var failed integration.FirstError
	var mu sync.Mutex
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		client.Produce(context.WithoutCancel(ctx), &kgo.Record{Partition: int32(n % 3), Value: fmt.Appendf(nil, "plain %d", n)}, func(r *kgo.Record, err error) {
			if err != nil {
				failed.Add(fmt.Errorf("the idempotent producer lost a record: %w", err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			l.acked[string(r.Value)] = true
			l.written[r.Partition].Add(1)
		})
		<-tick.C
	}
	flush, cancel := context.WithTimeout(context.WithoutCancel(ctx), HealIn)
	defer cancel()
	return errors.Join(client.Flush(flush), failed.Err())
}

// perTransaction is the number of records in each transaction.
const perTransaction = 6

// writeTransactions writes transactions until ctx ends. It aborts every third transaction and commits the
// others.
func (l *clusterLoad) writeTransactions(ctx context.Context) error {
	var client *kgo.Client
	defer func() {
		if client != nil {
			client.Close()
		}
	}()
	work, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Minute)
	defer cancel()
	for n := 0; ctx.Err() == nil || client == nil; n++ { // After an error, one more client must end the open transaction.
		if client == nil {
			var err error
			if client, err = l.newClient(kgo.DefaultProduceTopic(clusterTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.ProducerLinger(0), kgo.TransactionalID("transactor"), kgo.TransactionTimeout(30*time.Second)); err != nil {
				return err
			}
		}
		id := strconv.Itoa(n)
		outcome := kgo.TransactionEndTry(n%3 != 2)
		var failed integration.FirstError
		err := client.BeginTransaction()
		for i := 0; i < perTransaction && err == nil; i++ {
			client.Produce(work, &kgo.Record{Partition: int32(i % 3), Value: fmt.Appendf(nil, "txn %s %d", id, i)},
				func(_ *kgo.Record, err error) { failed.Add(err) })
		}
		if err == nil {
			err = errors.Join(client.Flush(work), failed.Err())
		}
		if err == nil {
			err = client.EndTransaction(work, outcome)
		}
		switch {
		case err != nil:
			l.txns[id] = "unknown: " + err.Error()
			client.Close()
			client = nil
			continue
		case bool(outcome):
			l.txns[id] = "commit"
		default:
			l.txns[id] = "abort"
		}
		l.ended.Add(1)
	}
	return nil
}

// consume reads records as a member of a consumer group until ctx ends. It commits offsets after each
// poll that returns records.
func (l *clusterLoad) consume(ctx context.Context) error {
	client, err := l.newClient(kgo.ConsumeTopics(clusterTopic), kgo.ConsumerGroup(clusterGroup), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.BlockRebalanceOnPoll(), kgo.FetchMaxWait(250*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(poll)
		cancel()
		if fetches.NumRecords() > 0 {
			commit, cancel := context.WithTimeout(ctx, 2**SessionTimeout)
			client.CommitOffsetsSync(commit, client.UncommittedOffsets(), l.onCommit)
			cancel()
		}
		client.AllowRebalance()
	}
	return nil
}

// onCommit records the offsets that the group coordinator has accepted.
func (l *clusterLoad) onCommit(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
	if err != nil {
		return // The next poll commits again.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	accepted := map[int32]bool{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			accepted[p.Partition] = p.ErrorCode == 0
		}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if accepted[p.Partition] {
				l.committed[p.Partition] = max(l.committed[p.Partition], p.Offset)
				l.commits.Add(1)
			}
		}
	}
}

// checkRecordsAndOffsets reads the test topic and __consumer_offsets from the beginning. It checks that their contents
// match the acknowledgements that the clients received.
func (l *clusterLoad) checkRecordsAndOffsets(t *testing.T) {
	t.Helper()
	seen := map[string]int{}
	next := map[int32]int{} // The smallest number that may follow in each partition.
	for _, r := range l.readAll(t, clusterTopic) {
		if r.Attrs.IsControl() {
			continue
		}
		value := string(r.Value)
		seen[value]++
		if number, ok := strings.CutPrefix(value, "plain "); ok {
			n, err := strconv.Atoi(number)
			if err != nil || n < next[r.Partition] {
				t.Errorf("partition %d, offset %d: record %q follows number %d", r.Partition, r.Offset, value, next[r.Partition]-1)
			}
			next[r.Partition] = n + 1
		}
	}
	for value := range l.acked {
		if seen[value] != 1 {
			t.Errorf("acknowledged record %q is there %d times", value, seen[value])
		}
	}
	for id, outcome := range l.txns {
		count := 0
		for i := range perTransaction {
			n := seen[fmt.Sprintf("txn %s %d", id, i)]
			if n > 1 {
				t.Errorf("record %d of transaction %s is there %d times", i, id, n)
			}
			count += n
		}
		whole, none := count == perTransaction, count == 0
		if outcome == "commit" && !whole || outcome == "abort" && !none || !whole && !none {
			t.Errorf("transaction %s (%s): %d of %d records are there", id, outcome, count, perTransaction)
		}
	}
	l.checkOffsets(t)
}

// checkOffsets checks that the group's offsets in __consumer_offsets never decrease, and that no
// acknowledged commit is lost.
func (l *clusterLoad) checkOffsets(t *testing.T) {
	t.Helper()
	newest := map[int32]int64{}
	for _, r := range l.readAll(t, "__consumer_offsets") {
		key, value := kmsg.NewOffsetCommitKey(), kmsg.NewOffsetCommitValue()
		if r.Attrs.IsControl() || key.ReadFrom(r.Key) != nil || key.Version > 1 || key.Group != clusterGroup {
			continue
		}
		if err := value.ReadFrom(r.Value); err != nil {
			t.Errorf("offset %d of __consumer_offsets: %v", r.Offset, err)
			continue
		}
		if value.Offset < newest[key.Partition] {
			t.Errorf("the committed offset of partition %d goes back from %d to %d", key.Partition, newest[key.Partition], value.Offset)
		}
		newest[key.Partition] = value.Offset
	}
	for partition, offset := range l.committed {
		if newest[partition] < offset {
			t.Errorf("partition %d: offset %d was committed, but the log ends with %d", partition, offset, newest[partition])
		}
	}
}

// readAll returns all committed records of a topic, with its transaction markers.
func (l *clusterLoad) readAll(t *testing.T, topic string) []*kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), HealIn)
	defer cancel()
	client, err := l.newClient(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, ends.Error()); err != nil {
		t.Fatal(err)
	}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	var out []*kgo.Record
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("topic %s cannot be read up to its end: partitions and ends %v remain", topic, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			out = append(out, r)
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return out
}

package integration

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	clusterFaults  = flag.Int("cluster-faults", 4, "how many times TestCluster disturbs a node")
	clusterSession = flag.Duration("cluster-session", 2*time.Second, "broker.session.timeout.ms of TestCluster; Kafka's default is 9s")
)

const (
	clusterTopic = "orders"
	clusterGroup = "readers"
	healIn       = 90 * time.Second // Time limit for a cluster to have all replicas in sync.
)

// cluster is a Moldau cluster, usually of three processes that are both brokers and controllers.
// The node with the index i has the id i+1.
type cluster struct {
	nodes       []*MoldauBroker // A node without an address is no broker.
	files       []string        // The port files.
	controllers []string        // The addresses of the controller listeners. Empty for a node that is only a broker.
	configs     map[int]string  // The settings files of the nodes that have one.
	outside     map[int]bool    // The nodes that were removed from the cluster, or not added yet.
	login       []kgo.Opt       // The TLS and SASL options that clients need.
	client      *kgo.Client
	adm         *kadm.Client
}

// newCluster starts a cluster of three nodes.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := newStoppedCluster(t, []string{findFreeAddr(t), findFreeAddr(t), findFreeAddr(t)}, []string{findFreeAddr(t), findFreeAddr(t), findFreeAddr(t)})
	c.start(t)
	return c
}

// newStoppedCluster configures a cluster but does not start it. Node i gets the broker address addrs[i]
// and the controller address controllers[i].
func newStoppedCluster(t *testing.T, addrs, controllers []string) *cluster {
	t.Helper()
	var voters []string
	for i, addr := range controllers {
		if addr != "" {
			voters = append(voters, fmt.Sprintf("%d@%s", i+1, addr))
		}
	}
	c := &cluster{controllers: controllers, outside: map[int]bool{}}
	for i, addr := range addrs {
		file := filepath.Join(t.TempDir(), "port")
		var args []string
		for _, s := range []string{
			"node.id=" + strconv.Itoa(i+1), "controller.quorum.voters=" + strings.Join(voters, ","),
			"controller.listener.names=CONTROLLER", "inter.broker.listener.name=PLAINTEXT",
			"broker.session.timeout.ms=" + strconv.FormatInt(clusterSession.Milliseconds(), 10),
			"broker.heartbeat.interval.ms=" + strconv.FormatInt(clusterSession.Milliseconds()/5, 10),
			"default.replication.factor=3", "min.insync.replicas=2",
			"offsets.topic.replication.factor=3", "offsets.topic.num.partitions=4",
			"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2", "transaction.state.log.num.partitions=4",
			"group.initial.rebalance.delay.ms=0",
		} {
			args = append(args, "--set", s)
		}
		node := NewMoldauBroker(t, args...)
		node.addr = addr
		c.nodes, c.files = append(c.nodes, node), append(c.files, file)
	}
	return c
}

// members returns the indexes of the nodes that belong to the cluster.
func (c *cluster) members() (indexes []int) {
	for i := range c.nodes {
		if !c.outside[i] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// brokerIDs returns the ids of the members that are brokers.
func (c *cluster) brokerIDs() (ids []int32) {
	for _, i := range c.members() {
		if c.nodes[i].addr != "" {
			ids = append(ids, int32(i+1))
		}
	}
	return ids
}

// start starts all members for the first time.
func (c *cluster) start(t *testing.T) {
	t.Helper()
	for _, i := range c.members() {
		c.startNode(t, i)
	}
	c.connect(t)
	for _, id := range c.brokerIDs() {
		c.awaitReady(t, int(id-1))
	}
}

// connect creates the test's own client.
func (c *cluster) connect(t *testing.T) {
	t.Helper()
	client, err := kgo.NewClient(append(c.login, kgo.SeedBrokers(c.addrs()...), kgo.AlwaysRetryEOF(), kgo.RetryTimeout(healIn), kgo.MetadataMinAge(50*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	c.client, c.adm = client, kadm.NewClient(client)
}

// startNode starts the process of node i. It does not wait until the node is ready, because the node
// needs the other nodes for that.
func (c *cluster) startNode(t *testing.T, i int) {
	t.Helper()
	_ = os.Remove(c.files[i]) // The file does not exist before the first start.
	n := c.nodes[i]
	roles, listeners := "broker", "PLAINTEXT://"+n.addr
	if c.controllers[i] != "" {
		roles, listeners = "broker,controller", listeners+",CONTROLLER://"+c.controllers[i]
	}
	settings := []string{"--data-dir", n.dir, "--set", "process.roles=" + roles, "--set", "listeners=" + listeners}
	if file, ok := c.configs[i]; ok {
		settings = []string{"--config", file}
	}
	n.startProcess(t, slices.Concat([]string{"serve", "--port-file", c.files[i]}, settings, n.args))
}

// awaitReady waits until a node serves clients.
func (c *cluster) awaitReady(t *testing.T, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), readyIn)
	defer cancel()
	if err := waitUntil(ctx, fmt.Sprintf("node %d", i+1), func() bool {
		if c.nodes[i].hasCrashed() {
			t.Fatalf("node %d has ended by itself", i+1)
		}
		_, err := os.Stat(c.files[i])
		return err == nil
	}); err != nil {
		t.Fatal(err)
	}
}

// addrs returns the addresses of all brokers.
func (c *cluster) addrs() []string {
	var out []string
	for _, id := range c.brokerIDs() {
		out = append(out, c.nodes[id-1].addr)
	}
	return out
}

// nodeFault is a fault that makes nodes unavailable for a while, such as a kill or a pause.
type nodeFault struct {
	name string
	// all is true if the fault hits all nodes at once. Clients make no progress during such a fault.
	all   bool
	begin func(t *testing.T, n *MoldauBroker)
	// end removes the fault. It is nil if begin ends the process. The test then restarts the process.
	end func(t *testing.T, n *MoldauBroker)
}

// disturbances lists the faults that TestCluster injects, in this order.
var disturbances = []nodeFault{
	{name: "kill", begin: func(t *testing.T, n *MoldauBroker) { n.Kill(t) }},
	{name: "pause", begin: signalSender(syscall.SIGSTOP), end: signalSender(syscall.SIGCONT)},
	{name: "stop", begin: func(t *testing.T, n *MoldauBroker) { n.Stop(t) }},
	{name: "kill", all: true, begin: func(t *testing.T, n *MoldauBroker) { n.Kill(t) }},
	{name: "new port", begin: func(t *testing.T, n *MoldauBroker) {
		n.Kill(t)
		n.addr = findFreeAddr(t)
	}},
	{name: "pause", all: true, begin: signalSender(syscall.SIGSTOP), end: signalSender(syscall.SIGCONT)},
}

func signalSender(s syscall.Signal) func(*testing.T, *MoldauBroker) {
	return func(t *testing.T, n *MoldauBroker) {
		if err := n.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
}

// injectFault injects the fault d into node i, or into all nodes if d.all is set. It then removes the
// fault and waits until all replicas are in sync. If only one node is down, the clients must make
// progress during the fault. Node i is a leader when the fault begins.
func (c *cluster) injectFault(t *testing.T, d nodeFault, i int, load interface{ awaitProgress(t *testing.T) }) {
	t.Helper()
	name, nodes := fmt.Sprintf("%s of node %d", d.name, i+1), []int{i}
	if d.all {
		name, nodes = d.name+" of all nodes", []int{0, 1, 2}[:len(c.nodes)]
	}
	led := c.makeLeaderOfOnePartition(t, int32(i+1))
	began := time.Now()
	for _, i := range nodes {
		d.begin(t, c.nodes[i])
	}
	if d.all {
		// No node can report whether the broker sessions have expired, so wait for the session
		// timeout.
		_ = waitUntil(t.Context(), "the end of the sessions", func() bool { return time.Since(began) > *clusterSession })
	} else {
		load.awaitProgress(t)
	}
	outage := time.Since(began)
	for _, i := range nodes {
		if d.end != nil {
			d.end(t, c.nodes[i])
		} else {
			c.startNode(t, i)
		}
	}
	for _, i := range nodes {
		c.awaitReady(t, i)
	}
	c.awaitFullISR(t)
	whole := time.Since(began)
	if d.end == nil || !d.all { // After a pause of all nodes, the leaders may stay.
		c.awaitNewLeaderEpoch(t, led)
	}
	load.awaitProgress(t)
	t.Logf("%s: clients went on after %v, the cluster was whole after %v", name, outage.Round(time.Millisecond), whole.Round(time.Millisecond))
}

// TestCluster checks that a cluster neither loses nor duplicates an acknowledged record. It kills,
// pauses and stops nodes while clients produce, consume and commit offsets.
func TestCluster(t *testing.T) {
	skipUnlessMoldau(t)
	c := newCluster(t)
	if _, err := c.adm.CreateTopic(t.Context(), 3, 3, nil, clusterTopic); err != nil {
		t.Fatal(err)
	}
	c.awaitFullISR(t)

	load := newClusterLoad(c.addrs())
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
	load.awaitProgress(t)
	for n := range *clusterFaults {
		c.injectFault(t, disturbances[n%len(disturbances)], (n+n/len(disturbances))%len(c.nodes), load)
	}
	stop()
	clients.Wait()
	load.addrs = c.addrs() // Some nodes have a new port.
	load.checkRecordsAndOffsets(t)
	c.checkReplicas(t)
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
		kgo.RequestTimeoutOverhead(*clusterSession / 2), kgo.ProduceRequestTimeout(*clusterSession / 2),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, opts...)...)
}

// awaitProgress waits until the clients have produced new records to every partition, completed new
// transactions and committed new offsets.
func (l *clusterLoad) awaitProgress(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healIn)
	defer cancel()
	before := map[string]int64{}
	counters := map[string]*atomic.Int64{
		"a record of partition 0": &l.written[0], "a record of partition 1": &l.written[1], "a record of partition 2": &l.written[2],
		"a transaction": &l.ended, "a commit of offsets": &l.commits,
	}
	for name, counter := range counters {
		before[name] = counter.Load()
	}
	for len(before) > 0 {
		if err := waitUntil(ctx, fmt.Sprintf("progress since %v", before), func() bool {
			for name, n := range before {
				if counters[name].Load() > n+1 {
					delete(before, name)
					return true
				}
			}
			return false
		}); err != nil {
			t.Fatal(err)
		}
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
	var failed firstErrorRecorder
	var mu sync.Mutex
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		client.Produce(context.WithoutCancel(ctx), &kgo.Record{Partition: int32(n % 3), Value: fmt.Appendf(nil, "plain %d", n)}, func(r *kgo.Record, err error) {
			if err != nil {
				failed.add(fmt.Errorf("the idempotent producer lost a record: %w", err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			l.acked[string(r.Value)] = true
			l.written[r.Partition].Add(1)
		})
		<-tick.C
	}
	flush, cancel := context.WithTimeout(context.WithoutCancel(ctx), healIn)
	defer cancel()
	return errors.Join(client.Flush(flush), failed.firstError())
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
		var failed firstErrorRecorder
		err := client.BeginTransaction()
		for i := 0; i < perTransaction && err == nil; i++ {
			client.Produce(work, &kgo.Record{Partition: int32(i % 3), Value: fmt.Appendf(nil, "txn %s %d", id, i)},
				func(_ *kgo.Record, err error) { failed.add(err) })
		}
		if err == nil {
			err = errors.Join(client.Flush(work), failed.firstError())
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
			commit, cancel := context.WithTimeout(ctx, 2**clusterSession)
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
	ctx, cancel := context.WithTimeout(t.Context(), healIn)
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

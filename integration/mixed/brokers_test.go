package integration

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// mixedCluster is a cluster of one node of Apache Kafka, which is broker 1 and the controller, and
// of Moldau as broker 7.
type mixedCluster struct {
	*testing.T
	apache *Apache
	moldau *Moldau
	admin  *kadm.Client
}

func startMixed(t *testing.T) *mixedCluster {
	if !*mixed {
		t.Skip("SKIP mixed cluster: it takes minutes; ask for it by -mixed")
	}
	apacheTool(t, "kafka-topics") // Skips without Apache Kafka.
	c := &mixedCluster{T: t, apache: NewApache(t)}
	// Moldau does not serve these features yet, so it could not join.
	c.apache.features = "share.version=0 streams.version=0 eligible.leader.replicas.version=0"
	c.apache.Start(t)
	c.moldau = NewMoldau(t, "--set", "process.roles=broker", "--set", "node.id=7",
		"--set", "controller.quorum.voters=1@127.0.0.1:"+c.apache.controller, "--set", "controller.listener.names=CONTROLLER")
	c.moldau.Start(t)
	c.admin = kadm.NewClient(c.client())
	return c
}

func (c *mixedCluster) client(opts ...kgo.Opt) *kgo.Client {
	c.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(c.apache.Addr(), c.moldau.Addr()), kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	}, opts...)...)
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(cl.Close)
	return cl
}

// awaitISR waits until both brokers are in sync for all partitions of a topic.
func (c *mixedCluster) awaitISR(ctx context.Context, topic string) {
	c.Helper()
	if err := waitUntil(ctx, "both replicas of "+topic+" to be in sync", func() bool {
		topics, err := c.admin.ListTopics(ctx, topic)
		if err != nil {
			return false
		}
		for _, p := range topics[topic].Partitions {
			if len(p.ISR) != 2 {
				return false
			}
		}
		return true
	}); err != nil {
		c.Fatal(err)
	}
}

// TestMixedCluster lets Moldau join a cluster of Apache Kafka. Records, transactions and groups
// live on both brokers while the leadership of a partition moves between them, and Moldau is
// killed and comes back. In the end both have the same bytes.
func TestMixedCluster(t *testing.T) {
	c := startMixed(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c.createOnBoth(ctx, "both")

	producer := c.client(kgo.DefaultProduceTopic("both"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	stop, done := make(chan struct{}), make(chan struct{})
	var written atomic.Int64
	go func() {
		defer close(done)
		for {
			select {
			case <-stop:
				return
			default:
			}
			if err := producer.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(written.Load()))).FirstErr(); err != nil {
				t.Errorf("record %d: %v", written.Load(), err)
				return
			}
			written.Add(1)
		}
	}()
	for i := range 10 {
		c.lead(ctx, "both", []int32{7, 1}[i%2])
	}
	c.transactions(ctx)
	c.groups(ctx)

	c.moldau.Kill(t)
	before := written.Load()
	if err := waitUntil(ctx, "records that Moldau lacks", func() bool { return written.Load() > before+10 }); err != nil {
		t.Fatal(err)
	}
	c.moldau.Start(t)
	c.awaitISR(ctx, "both")
	close(stop)
	<-done
	n := int(written.Load())

	reader := c.client(kgo.ConsumeTopics("both"))
	for want := 0; want < n; {
		fetches := reader.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			t.Fatalf("record %d of %d: %v", want, n, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if string(r.Value) != fmt.Sprint(want) {
				t.Fatalf("record %s at offset %d, want %d", r.Value, r.Offset, want)
			}
			want++
		})
	}
	t.Logf("%d records, 10 changes of leader", n)
	c.compareLogs(ctx, "both-0")
}

// createOnBoth creates a topic with one partition that both brokers have.
func (c *mixedCluster) createOnBoth(ctx context.Context, topic string) {
	c.Helper()
	if _, err := c.admin.CreateTopic(ctx, 1, 2, nil, topic); err != nil {
		c.Fatal(err)
	}
	c.awaitISR(ctx, topic)
}

// lead makes a broker the preferred leader of a partition and waits until it leads.
func (c *mixedCluster) lead(ctx context.Context, topic string, leader int32) {
	c.Helper()
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, 0, []int32{leader, 8 - leader})
	if _, err := c.admin.AlterPartitionAssignments(ctx, req); err != nil {
		c.Fatal(err)
	}
	if err := waitUntil(ctx, fmt.Sprintf("broker %d to lead", leader), func() bool {
		set := kadm.TopicsSet{}
		set.Add(topic, 0)
		_, _ = c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, set) // It fails while the replica is not in sync.
		topics, err := c.admin.ListTopics(ctx, topic)
		return err == nil && topics[topic].Partitions[0].Leader == leader
	}); err != nil {
		c.Fatal(err)
	}
}

// transactions commits and aborts transactions whose coordinators are on both brokers.
func (c *mixedCluster) transactions(ctx context.Context) {
	c.Helper()
	c.createOnBoth(ctx, "txn")
	var want []string
	for i := range 8 {
		id := fmt.Sprint("txn-", i)
		cl := c.client(kgo.TransactionalID(id), kgo.DefaultProduceTopic("txn"))
		for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			if err := cl.BeginTransaction(); err != nil {
				c.Fatal(err)
			}
			if err := cl.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(id, commit))).FirstErr(); err != nil {
				c.Fatalf("%s: %v", id, err)
			}
			if err := cl.EndTransaction(ctx, commit); err != nil {
				c.Fatalf("%s: %v", id, err)
			}
			if commit == kgo.TryCommit {
				want = append(want, fmt.Sprint(id, commit))
			}
		}
	}
	reader := c.client(kgo.ConsumeTopics("txn"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		c.Errorf("committed records %v, want %v", got, want)
	}
	c.onBoth(ctx, "__transaction_state")
}

// groups commits offsets of groups whose coordinators are on both brokers.
func (c *mixedCluster) groups(ctx context.Context) {
	c.Helper()
	for i := range 8 {
		group := fmt.Sprint("group-", i)
		offsets := kadm.Offsets{}
		offsets.AddOffset("both", 0, int64(i), -1)
		if err := c.admin.CommitAllOffsets(ctx, group, offsets); err != nil {
			c.Fatalf("%s: %v", group, err)
		}
		got, err := c.admin.FetchOffsets(ctx, group)
		if o, ok := got.Lookup("both", 0); err != nil || !ok || o.At != int64(i) {
			c.Errorf("%s committed %+v, %v", group, o, err)
		}
	}
	c.onBoth(ctx, "__consumer_offsets")
}

// onBoth checks that each broker leads a partition of a coordinators' topic, so that the test
// has asked both.
func (c *mixedCluster) onBoth(ctx context.Context, topic string) {
	c.Helper()
	details, err := c.admin.ListTopicsWithInternal(ctx, topic)
	if err != nil {
		c.Fatal(err)
	}
	leaders := map[int32]bool{}
	for _, p := range details[topic].Partitions {
		leaders[p.Leader] = true
	}
	if !leaders[1] || !leaders[7] {
		c.Errorf("%s is led by %v, want both brokers", topic, leaders)
	}
}

// compareLogs checks that both brokers have the same segments of a partition.
func (c *mixedCluster) compareLogs(ctx context.Context, partition string) {
	c.Helper()
	read := func(dir string) []byte {
		files, _ := filepath.Glob(filepath.Join(dir, partition, "*.log"))
		var all []byte
		for _, f := range files {
			b, err := os.ReadFile(f)
			if err != nil {
				c.Fatal(err)
			}
			all = append(all, b...)
		}
		return all
	}
	if err := waitUntil(ctx, "equal logs of "+partition, func() bool {
		a, b := read(c.apache.Dir()), read(c.moldau.Dir())
		return len(a) > 0 && bytes.Equal(a, b)
	}); err != nil {
		c.Errorf("%v: %d and %d bytes", err, len(read(c.apache.Dir())), len(read(c.moldau.Dir())))
	}
}

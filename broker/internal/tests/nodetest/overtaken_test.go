package nodetest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// compactingCluster has three nodes whose cleaners remove tombstones and markers within seconds, and the topic "table".
type compactingCluster struct {
	*testCluster

	kafka *kgo.Client
}

func newCompactingCluster(t *testing.T, hold time.Duration) compactingCluster {
	n := newTestCluster(t)
	n.extra = map[string]string{
		"log.cleaner.backoff.ms": "500", "log.cleaner.delete.retention.ms": "1000", "log.roll.ms": "500", "log.cleaner.min.cleanable.ratio": "0.01",
		"moldau.compaction.hold.ms": fmt.Sprint(hold.Milliseconds()), "min.insync.replicas": "2", "auto.leader.rebalance.enable": "false",
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
	}
	n.launchThreeNodes("broker,controller")
	c := compactingCluster{n, nil}
	c.kafka = c.connect()
	_, err := kadm.NewClient(c.kafka).CreateTopic(t.Context(), 1, 3, map[string]*string{"cleanup.policy": new("compact")}, "table")
	// Node 3 stops later, so no client must know it as a leader or a coordinator.
	first := c.connect(kgo.TransactionalID("first"))
	mustSucceed(t, err, first.BeginTransaction(), kadm.NewClient(first).CommitAllOffsets(t.Context(), "first", offsetAt("table", 0)))
	for _, topic := range []string{"table", "__consumer_offsets", "__transaction_state"} {
		c.elect(1, topic)
	}
	return c
}

func (c compactingCluster) connect(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers("node-1:9092", "node-2:9092"), kgo.Dialer(c.net.Dial),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	mustSucceed(c.t, err)
	c.t.Cleanup(cl.Close)
	return cl
}

// write produces "key=value", or "key" for a tombstone.
func (c compactingCluster) write(cl *kgo.Client, text string) {
	key, value, hasValue := strings.Cut(text, "=")
	r := &kgo.Record{Topic: "table", Key: []byte(key)}
	if hasValue {
		r.Value = []byte(value)
	}
	mustSucceed(c.t, cl.ProduceSync(c.t.Context(), r).FirstErr())
}

// keepBusy makes the cleaners of the table and of the groups' offsets run for a while.
func (c compactingCluster) keepBusy(seconds int) {
	for i := range seconds {
		c.write(c.kafka, "filler=x")
		mustSucceed(c.t, kadm.NewClient(c.kafka).CommitAllOffsets(c.t.Context(), "filler", offsetAt("table", int64(i))))
		time.Sleep(time.Second)
	}
}

// stores reports whether a segment of a node has a text.
func (c compactingCluster) stores(node int, topic, text string) bool {
	synctest.Wait()
	for name, content := range readTree(c.t, c.disks[node], "/data/"+topic+"-0") {
		if strings.HasSuffix(name, ".log") && strings.Contains(content, text) {
			return true
		}
	}
	return false
}

func (c compactingCluster) elect(node int32, topic string) {
	c.t.Helper()
	admin := kadm.NewClient(c.kafka)
	order := append([]int32{node}, slices.DeleteFunc([]int32{1, 2, 3}, func(id int32) bool { return id == node })...)
	_, err := admin.AlterPartitionAssignments(c.t.Context(), kadm.AlterPartitionAssignmentsReq{topic: {0: order}})
	_, failed := admin.ElectLeaders(c.t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{topic: {0: {}}})
	mustSucceed(c.t, err, failed)
	time.Sleep(10 * time.Second)
	if topics, err := admin.ListTopicsWithInternal(c.t.Context(), topic); err != nil || topics[topic].Partitions[0].Leader != node {
		c.t.Fatalf("node %d does not lead: %+v, %v\n%s", node, topics[topic], err, c.all[int(node)].log)
	}
}

// table returns the keys and values that a read_committed consumer ends up with.
func (c compactingCluster) table() string {
	cl, table := c.connect(kgo.ConsumeTopics("table"), kgo.FetchIsolationLevel(kgo.ReadCommitted())), map[string]string{}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if table[string(r.Key)] = string(r.Value); r.Value == nil {
				delete(table, string(r.Key))
			}
		})
	}
	return fmt.Sprint(table)
}

// TestAbsentReplicaRevivesNothing lets node 3 miss a tombstone, the abort of a transaction and the deletion of a group.
// All three are gone from the other nodes when it returns.
func TestAbsentReplicaRevivesNothing(t *testing.T) {
	slow.Test(t)
	type absence struct {
		olderDisk bool // The node runs, and then returns with a copy of its disk from before.
		meanwhile func(compactingCluster)
	}
	for name, tc := range map[string]absence{
		"the node is down":                  {false, func(compactingCluster) {}},
		"a follower that has cleaned leads": {false, func(c compactingCluster) { c.elect(2, "table") }},
		"the other nodes restart": {false, func(c compactingCluster) {
			c.stopNode(1)
			c.stopNode(2)
			c.launch(1, "broker,controller")
			c.launch(2, "broker,controller")
			c.awaitReady(1, 2)
		}},
		"the node gets an older copy of its disk": {true, func(compactingCluster) {}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCompactingCluster(t, 3*time.Second)
				admin, txn := kadm.NewClient(c.kafka), c.connect(kgo.TransactionalID("x"), kgo.TransactionTimeout(5*time.Minute))
				c.write(c.kafka, "deleted=value")
				c.write(c.kafka, "stays=committed")
				mustSucceed(t, admin.CommitAllOffsets(t.Context(), "leaver", offsetAt("table", 1)), txn.BeginTransaction())
				c.write(txn, "stays=aborted")
				c.stopNode(3)
				older := vfs.CloneMemFileSystems(c.disks[3])[0]
				if tc.olderDisk {
					c.launch(3, "broker,controller")
					c.awaitReady(3)
				}
				_, err := admin.DeleteGroup(t.Context(), "leaver")
				mustSucceed(t, err, txn.EndTransaction(t.Context(), kgo.TryAbort), txn.BeginTransaction())
				c.write(txn, "later=committed")
				mustSucceed(t, txn.EndTransaction(t.Context(), kgo.TryCommit))
				c.write(c.kafka, "deleted")
				c.keepBusy(15)
				tc.meanwhile(c)
				for _, node := range []int{1, 2} {
					if c.stores(node, "table", "deleted") || c.stores(node, "__consumer_offsets", "leaver") {
						t.Fatalf("node %d keeps a tombstone beyond moldau.compaction.hold.ms", node)
					}
				}
				c.stopNode(3)
				c.disks[3] = older
				c.launch(3, "broker,controller")
				c.awaitReady(3)
				c.keepBusy(5) // The leader's cleaner must not keep the replica out of the ISR.
				c.elect(3, "table")
				c.elect(3, "__consumer_offsets")
				if got, want := c.table(), "map[filler:x later:committed stays:committed]"; got != want {
					t.Errorf("node 3 serves %s, want %s", got, want)
				}
				if got, err := admin.FetchOffsets(t.Context(), "leaver"); err != nil || len(got) > 0 {
					t.Errorf("the deleted group has the offsets %v, %v", got, err)
				}
			})
		})
	}
}

// TestUncleanElectionBringsOlderValuesBack elects a replica that has only the old value of a key. The other one has removed
// that value for a newer one, which it must now cut off.
func TestUncleanElectionBringsOlderValuesBack(t *testing.T) {
	slow.Test(t)
	t.Run("before the last shared record", func(t *testing.T) { electOlderValue(t, "map[key:older other:x]", "key=older", "other=x") })
	t.Run("as the last one", func(t *testing.T) { electOlderValue(t, "map[key:older other:x]", "other=x", "key=older") })
	t.Run("as the only one", func(t *testing.T) { electOlderValue(t, "map[key:older]", "key=older") })
}

func electOlderValue(t *testing.T, want string, shared ...string) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactingCluster(t, time.Hour)
		admin := kadm.NewClient(c.kafka)
		_, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
			{Name: "unclean.leader.election.enable", Value: new("true")}, {Name: "min.insync.replicas", Value: new("1")},
		}, "table")
		_, failed := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"table": {0: {1, 3}}})
		mustSucceed(t, err, failed)
		for _, record := range shared {
			c.write(c.kafka, record)
		}
		c.stopNode(3)
		c.write(c.kafka, "key=newer")
		if c.keepBusy(15); c.stores(1, "table", "older") {
			t.Fatal("the old value is not compacted away")
		}
		c.stopNode(1)
		for _, node := range []int{3, 1} {
			c.launch(node, "broker,controller")
			c.awaitReady(node)
			time.Sleep(20 * time.Second)
		}
		c.elect(1, "table")
		if got := c.table(); got != want {
			t.Errorf("node 1 serves %s, want %s", got, want)
		}
	})
}

// TestTombstonesWaitForAnAbsentReplica checks the only protection of a follower that runs Apache Kafka.
func TestTombstonesWaitForAnAbsentReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCompactingCluster(t, time.Hour)
		c.write(c.kafka, "deleted=value")
		c.stopNode(3)
		c.write(c.kafka, "deleted")
		c.keepBusy(15)
		for _, node := range []int{1, 2} {
			if !c.stores(node, "table", "deleted") || c.stores(node, "table", "value") {
				t.Errorf("node %d must have removed the value, and kept the tombstone", node)
			}
		}
		c.launch(3, "broker,controller")
		c.awaitReady(3)
		c.keepBusy(10)
		for node := 1; node <= 3; node++ {
			if c.stores(node, "table", "deleted") {
				t.Errorf("node %d keeps the tombstone although all replicas are in sync", node)
			}
		}
	})
}

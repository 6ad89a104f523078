package tablestest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/leadercheck"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/tablestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func (c *cluster) awaitLeader(topic string, node int) {
	c.t.Helper()
	c.await(func() error {
		return map[bool]error{true: fmt.Errorf("node %d does not lead", node)}[c.leader(topic, 0) != node]
	})
}

// resumeAt lets the table t go on, and checks where its fork begins.
func (c *cluster) resumeAt(offset int64) {
	c.t.Helper()
	c.set("t", "moldau.table=raw")
	c.awaitTrouble("t", "diverged")
	h := c.head("t")
	if common := h.Diverged[0]; common.Offset != offset || common.Epoch < 0 { // Without an epoch, a second loss would not show.
		c.t.Errorf("the table goes on at %+v, want the offset %d and an epoch", common, offset)
	}
	c.ask(tablestate.Resume, h)
}

// createUncleanTopic makes the topic t with two replicas, and returns their nodes.
func (c *cluster) createUncleanTopic(settings string) (leader, follower int) {
	c.t.Helper()
	_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 1, Replicas: 2, Configs: parse(
		"moldau.table.interval.ms=1000 unclean.leader.election.enable=true min.insync.replicas=1", settings)})
	c.must(err)
	leader = c.leader("t", 0)
	m, err := c.admin.ReadMetadata(c.ctx(), client.AnyBroker, []string{"t"})
	c.must(err)
	replicas := m.Topics[0].Partitions[0].Replicas
	return leader, int(replicas[0]+replicas[1]) - leader
}

// handOver stops the leader of t, and starts the next one.
func (c *cluster) handOver(from, to int) {
	c.t.Helper()
	c.must(c.Stop(from))
	c.must(c.Restart(to))
	c.awaitLeader("t", to)
	pass(30 * time.Second)
}

func (c *cluster) awaitRowCount(rows int64) {
	c.t.Helper()
	c.await(func() error {
		_, h, err := status(c.ctx(), c.admin, "t")
		return errors.Join(err, map[bool]error{true: errors.New("the table lacks rows")}[h == nil || h.Totals.Rows != rows])
	})
}

func TestForkOfSeveralEpochs(t *testing.T) {
	slow.Test(t)
	run(t, 3, "", func(c *cluster) {
		first, second := c.createUncleanTopic("moldau.table=raw")
		c.produce("t", 0, "a", "b")
		c.wantRows("t", "0:0 0:1")
		c.set("t", "moldau.table=off")
		c.must(c.Stop(second))
		c.produce("t", 0, "unread", "unread", "unread")
		c.handOver(first, second)
		c.set("t", "moldau.table=raw")
		c.produce("t", 0, "lost")
		c.handOver(second, second)
		c.produce("t", 0, "lost in another epoch")
		c.awaitRowCount(4)
		c.handOver(second, first)
		c.must(c.Restart(second))
		c.resumeAt(2)
		c.wantRows("t", "0:0 0:1 0:2 0:2 0:3 0:3 0:4")
	})
}

// mark writes a marker into t behind the back of the transaction's coordinator.
func (c *cluster) mark(producer int64, epoch int16, isCommitted bool) {
	c.t.Helper()
	marker := kmsg.WriteTxnMarkersRequestMarker{
		ProducerID: producer, ProducerEpoch: epoch, Committed: isCommitted, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
	}
	if !isCommitted { // Without an epoch of its own (KIP-890), an abort marker is synced, and no power cut could take it.
		marker.ProducerEpoch, marker.TransactionVersion = epoch+1, 2
	}
	c.await(func() error {
		resp, err := c.SendToAnyNode(c.ctx(), &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{marker}})
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0].Partitions[0].ErrorCode)
	})
}

// begin writes a record into t in a new transaction.
func (c *cluster) begin(id string) *kgo.Client {
	c.t.Helper()
	cl := c.clientOf("", kgo.TransactionalID(id), kgo.TransactionTimeout(10*time.Minute)).Raw
	c.must(cl.BeginTransaction())
	c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte(id), Value: []byte(id)}).FirstErr())
	return cl
}

// The table ends at the open transaction y. A power cut takes only the marker of x, which lies behind that end.
func TestLostMarkerBehindTheEnd(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		wasCommitted, isCommitted bool
		before, problem, after    string
	}{
		"committed, then aborted": {true, false, "0:0 0:1", "offset 1: the row is that of an aborted record", "0:0 0:1 0:2"},
		"aborted, then committed": {false, true, "0:0", "or the marker of a transaction", "0:0 0:1 0:2"},
		"committed again":         {true, true, "0:0 0:1", "", "0:0 0:1 0:2"},
		"aborted again":           {false, false, "0:0", "", "0:0 0:2"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, noSync, func(c *cluster) {
				c.createTopic("t", 1, "cleanup.policy=compact")
				c.produce("t", 0, "a")
				x, y := c.begin("x"), c.begin("y")
				id, epoch, err := x.ProducerID(c.ctx())
				c.must(err)
				c.must(c.Restart()) // That syncs the records.
				c.mark(id, epoch, tc.wasCommitted)
				c.await(func() error {
					return map[bool]error{true: errors.New("the table is not at y")}[c.head("t").Ends[0].Offset != 2]
				})
				c.wantRows("t", tc.before)
				c.set("t", "moldau.table=off")
				c.set("__transaction_state", "flush.messages=1")
				c.must(x.EndTransaction(c.ctx(), kgo.TransactionEndTry(tc.isCommitted)))
				c.must(y.EndTransaction(c.ctx(), kgo.TryCommit))
				pass(time.Second)
				c.must(c.Crash())
				c.must(c.Restart())
				pass(time.Minute)
				if r := c.verifyT(); (r.ProblemCount == 0) != (tc.problem == "") || !strings.Contains(strings.Join(r.Problems, "\n"), tc.problem) {
					t.Errorf("the report is %+v", r)
				}
				if c.set("t", "moldau.table=raw"); tc.wasCommitted != tc.isCommitted {
					if c.awaitTrouble("t", "diverged"); c.verifyT().ProblemCount == 0 {
						t.Error("verify passes a table that has diverged")
					}
					c.resumeAt(1)
				}
				c.wantRows("t", tc.after)
			})
		})
	}
}

// The table ends between the record of x and its commit marker. The next marker of x that it finds is an abort, and the
// leader lists no such transaction, because compaction has removed its records.
func TestAbortThatTheLeaderHasForgotten(t *testing.T) {
	for _, isLost := range []bool{true, false} {
		t.Run(fmt.Sprint("the commit is lost: ", isLost), func(t *testing.T) {
			// The cleaner keeps the last batch of a producer that the log still knows.
			run(t, 1, noSync+"log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0 producer.id.expiration.ms=1000 producer.id.expiration.check.interval.ms=1000", func(c *cluster) {
				c.createTopic("t", 1, "cleanup.policy=compact min.cleanable.dirty.ratio=0")
				c.produce("t", 0, "a")
				x, y := c.begin("x"), c.begin("y")
				id, epoch, err := x.ProducerID(c.ctx())
				c.must(err)
				c.must(c.Restart()) // That syncs the records.
				c.mark(id, epoch, true)
				c.await(func() error {
					return map[bool]error{true: errors.New("the table is not at y")}[c.head("t").Ends[0].Offset != 2]
				})
				c.set("t", "moldau.table=off")
				if pass(time.Second); isLost {
					c.must(c.Crash()) // The leader then aborts both transactions, because no coordinator knows them.
				}
				c.must(c.Restart())
				clean := func() {
					for range 5 {
						pass(20 * time.Second)
						c.produce("t", 0, "a")
					}
					pass(time.Minute)
				}
				write := func(end kgo.TransactionEndTry) {
					c.must(x.BeginTransaction())
					c.must(x.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("x"), Value: []byte("x")}).FirstErr())
					c.must(x.EndTransaction(c.ctx(), end))
				}
				if c.set("t", "segment.ms=1000"); !isLost { // The cleaner removes the commit marker, but not a later abort.
					c.must(y.EndTransaction(c.ctx(), kgo.TryCommit))
					c.must(x.EndTransaction(c.ctx(), kgo.TryCommit))
					c.must(c.clientOf("").Raw.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("x")}).FirstErr())
					c.set("t", "delete.retention.ms=1000")
					write(kgo.TryAbort)
					clean()
					c.set("t", "delete.retention.ms=86400000")
					write(kgo.TryAbort)
					write(kgo.TryCommit)
				}
				clean()
				if r := c.verifyT(); (r.ProblemCount > 0) != isLost {
					t.Errorf("the report is %+v", r)
				}
				if c.set("t", "moldau.table=raw"); isLost {
					c.resumeAt(1)
				}
				c.produce("t", 0, "a")
				pass(time.Minute)
				if h := c.head("t"); h.Diverged != nil || h.Ends[0].Offset < 10 {
					t.Errorf("the table is at %+v, and has the forks %+v", h.Ends[0], h.Diverged)
				}
			})
		})
	}
}

// The table ends behind an aborted record, and compaction removes that record and its marker.
func TestAbortThatCompactionHasRemovedIsNoFork(t *testing.T) {
	run(t, 1, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		c.createTopic("t", 1, "cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0 delete.retention.ms=1000")
		x, y := c.begin("x"), c.begin("y")
		c.must(x.EndTransaction(c.ctx(), kgo.TryAbort))
		c.await(func() error {
			return map[bool]error{true: errors.New("the table knows no abort")}[len(c.head("t").Ends[0].Open.Aborted) != 1]
		})
		c.set("t", "moldau.table=off")
		c.must(y.EndTransaction(c.ctx(), kgo.TryCommit))
		pass(time.Second) // Its marker comes after the answer.
		c.must(x.BeginTransaction())
		c.must(x.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("x"), Value: []byte("x")}).FirstErr())
		c.must(x.EndTransaction(c.ctx(), kgo.TryCommit))
		for range 5 {
			pass(20 * time.Second)
			c.produce("t", 0, "a")
		}
		pass(time.Minute)
		var isListed atomic.Bool
		c.intercept.Store(new(func(_ int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			resp, err := send()
			if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) > 0 && len(f.Topics[0].Partitions[0].AbortedTransactions) > 0 {
				isListed.Store(true)
			}
			return resp, err
		}))
		c.set("t", "moldau.table=raw")
		if c.wantRows("t", "0:1 0:4 0:9 0:10"); isListed.Load() {
			t.Error("the leader still lists the aborted transaction")
		}
	})
}

// The table ends at a gap. The new leader has other records in that gap, and has grown beyond it before the table looks.
func TestForkInAGap(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		first, second := c.createUncleanTopic("moldau.table=raw")
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0")
		c.set("t", "moldau.table=off")
		c.must(c.Stop(second))
		c.produce("t", 0, "deleted", "deleted")
		pass(time.Minute)
		c.deleteRecords("t", 0, 3)
		c.set("t", "moldau.table=raw")
		c.await(func() error { return map[bool]error{true: errors.New("there is no gap")}[len(c.head("t").Gaps) == 0] })
		c.set("t", "moldau.table=off")
		c.handOver(first, second)
		c.produce("t", 0, "b", "c", "d")
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.must(c.Restart(first)) // The command may go to any node.
		c.resumeAt(1)
		c.wantRows("t", "0:0 0:1 0:2 0:3")
	})
}

// A power cut takes only the marker, and then the transaction ends in the other way.
func TestForkInATransaction(t *testing.T) {
	for name, tc := range map[string]struct {
		wasCommitted, staysOpen bool
		before, after           string
	}{
		"committed, then aborted": {true, false, "0:0 0:1 0:2", "0:0 0:1 0:2"},
		"committed, then open":    {true, true, "0:0 0:1 0:2", "0:0 0:1 0:2"},
		"aborted, then committed": {false, false, "0:0", "0:0 0:1 0:2"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, noSync, func(c *cluster) {
				c.createTopic("t", 1)
				c.produce("t", 0, "a")
				cl := c.clientOf("", kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute)).Raw
				c.must(cl.BeginTransaction())
				for range 2 {
					c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr())
				}
				id, epoch, err := cl.ProducerID(c.ctx())
				c.must(err)
				c.must(c.Restart()) // That syncs the records.
				c.wantRows("t", "0:0")
				c.mark(id, epoch, tc.wasCommitted)
				c.wantRows("t", tc.before)
				c.set("t", "moldau.table=off")
				// After the power cut the broker ends the transaction as its coordinator says. A marker of the test would race with that.
				if !tc.staysOpen {
					c.set("__transaction_state", "flush.messages=1")
					c.must(cl.EndTransaction(c.ctx(), kgo.TransactionEndTry(!tc.wasCommitted)))
					pass(time.Second)
				}
				c.must(c.Crash())
				c.must(c.Restart())
				c.resumeAt(1)
				c.wantRows("t", tc.after)
			})
		})
	}
}

// The table has read the commit marker. After the power cut the transaction is aborted, and compaction removes its record.
func TestForkInATransactionThatCompactionHasRemoved(t *testing.T) {
	run(t, 1, noSync+"log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0 producer.id.expiration.ms=1000 producer.id.expiration.check.interval.ms=1000", func(c *cluster) {
		c.createTopic("t", 1, "cleanup.policy=compact min.cleanable.dirty.ratio=0")
		c.produce("t", 0, "a")
		id, epoch, err := c.begin("x").ProducerID(c.ctx())
		c.must(err)
		c.must(c.Restart()) // That syncs the records.
		c.mark(id, epoch, true)
		c.wantRows("t", "0:0 0:1")
		c.set("t", "moldau.table=off")
		pass(time.Second)
		c.must(c.Crash())
		c.must(c.Restart())
		c.set("t", "segment.ms=1000")
		for range 5 {
			pass(20 * time.Second)
			c.must(c.clientOf("").Raw.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("b"), Value: []byte("b")}).FirstErr())
		}
		pass(time.Minute)
		c.resumeAt(1)
	})
}

// The table has begun at 3, and the new leader has its own records below that.
func TestForkBeforeTheFirstRow(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		first, second := c.createUncleanTopic("moldau.table=off")
		c.createTopic("other", 1) // The journal is made while all nodes run.
		c.wantRows("other", "")
		c.produce("t", 0, "a")
		c.must(c.Stop(second))
		c.produce("t", 0, "b", "c", "d")
		c.handOver(first, second)
		c.produce("t", 0, "deleted", "deleted", "lost")
		c.deleteRecords("t", 0, 3)
		c.set("t", "moldau.table=raw")
		c.awaitRowCount(1)
		c.handOver(second, first)
		c.must(c.Restart(second))
		c.awaitTrouble("t", "diverged")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "0:0 0:1 0:2 0:3 0:3")
	})
}

func TestEpochThatCompactionHasEmptiedIsNoFork(t *testing.T) {
	slow.Test(t)
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 3, Dir: dir, Settings: parse(quickCleaner)}, func(c *cluster) {
		_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 1, Replicas: 1, Configs: parse(
			"moldau.table=raw moldau.table.interval.ms=1000 cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0")})
		c.must(err)
		old := c.leader("t", 0)
		newEpoch := func() {
			c.must(c.Restart(old))
			c.awaitLeader("t", old)
		}
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte("kept"), Value: []byte("a")}}))
		newEpoch()
		c.produce("t", 0, "a")
		c.wantRows("t", "0:0 0:1")
		c.set("t", "moldau.table=off")
		newEpoch()
		for range 2 {
			pass(20 * time.Second)
			c.produce("t", 0, "a")
		}
		pass(20 * time.Second)
		// It replaces nothing, because the replica may compact up to its end before the table reads.
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte("last"), Value: []byte("a")}}))
		pass(time.Minute)
		c.must(c.Stop(old))
		for _, name := range []string{"t-0/leader-epoch-checkpoint", "moldau-journal"} { // The start then has only the batches, as a restore.
			files, _ := filepath.Glob(filepath.Join(dir, fmt.Sprint("*", old), name))
			c.must(os.Remove(files[0]))
		}
		newEpoch()
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:0 0:1 0:3 0:4")
	})
}

func TestGapInAPartitionThatWasNeverRead(t *testing.T) {
	run(t, 2, "", func(c *cluster) {
		c.createTopic("t", 2, "moldau.table=off")
		late := c.leader("t", 1)
		if late == c.leader("t", 0) {
			t.Fatal("one node leads both partitions")
		}
		c.produce("t", 1, "before the table")
		c.deleteRecords("t", 1, 1)
		c.intercept.Store(new(func(node int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			if int(node) == late {
				return nil, errFault
			}
			return send()
		}))
		c.set("t", "moldau.table=raw")
		c.produce("t", 0, "a")
		pass(time.Minute)
		c.produce("t", 1, "missed", "b")
		c.deleteRecords("t", 1, 2)
		c.intercept.Store(nil)
		c.wantRows("t", "0:0 1:2")
		if g := c.head("t").Gaps; len(g) != 1 || g[0].Partition != 1 || g[0].Start != 1 || g[0].End != 2 {
			t.Errorf("the gaps are %+v", g)
		}
	})
}

// The overruled replica leads again, and has compacted its own records at the offsets of the lost rows.
func TestForkThatCompactionHides(t *testing.T) {
	slow.Test(t)
	run(t, 3, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		first, second := c.createUncleanTopic("moldau.table=raw cleanup.policy=compact segment.ms=1000 min.cleanable.dirty.ratio=0")
		c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Key: []byte("kept"), Value: []byte("a")}}))
		c.wantRows("t", "0:0")
		c.set("t", "moldau.table=off")
		c.must(c.Stop(second))
		c.produce("t", 0, "unread", "unread")
		c.handOver(first, second)
		c.set("t", "moldau.table=raw")
		c.produce("t", 0, "lost")
		c.awaitRowCount(2)
		c.set("t", "moldau.table=off")
		c.handOver(second, first)
		for range 3 {
			pass(20 * time.Second)
			c.produce("t", 0, "a")
		}
		pass(time.Minute)
		c.must(c.Restart(second)) // The command may go to any node.
		c.resumeAt(1)
	})
}

// A power cut takes the offsets from 2 on, and retention takes the new record there. The log cannot tell where the fork is.
func TestForkBelowTheLogStart(t *testing.T) {
	run(t, 1, noSync, func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a", "synced")
		c.must(c.Restart()) // That syncs the records.
		c.produce("t", 0, "lost", "lost", "lost")
		c.awaitRowCount(5)
		c.set("t", "moldau.table=off")
		c.must(c.Crash())
		c.must(c.Restart())
		c.produce("t", 0, "deleted", "b", "c", "d")
		c.deleteRecords("t", 0, 3)
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "0:0 0:1 0:2 0:3 0:3 0:4 0:4 0:5")
		if g := c.head("t").Gaps; len(g) != 2 || !g[0].IsFork || g[0].Start > 2 || g[1].Start > 2 || g[1].End != 3 {
			t.Errorf("the gaps are %+v", g)
		}
	})
}

// The table is off while an unclean election takes the offset 2, and while the new record there and the next ones are deleted.
func TestForkThatRetentionHasPassed(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		first, second := c.createUncleanTopic("moldau.table=raw")
		c.produce("t", 0, "a", "b")
		c.wantRows("t", "0:0 0:1")
		c.must(c.Stop(second))
		c.produce("t", 0, "lost")
		c.awaitRowCount(3)
		c.set("t", "moldau.table=off")
		c.handOver(first, second)
		c.must(c.Restart(first))
		pass(30 * time.Second) // Until it is in sync. Otherwise the next election is unclean too, and can lose the deletion.
		c.produce("t", 0, "deleted", "deleted", "c")
		c.deleteRecords("t", 0, 4)
		c.must(c.Restart(second)) // The leader that has noticed the loss forgets it, so only the metadata knows it.
		pass(time.Minute)
		c.resumeAt(2)
		c.wantRows("t", "0:0 0:1 0:2 0:4")
	})
}

// A power cut takes the last two batches of a mirror. The test writes the batches in the mirror's place.
func TestMirrorCopiesAgainWhatItHasLost(t *testing.T) {
	slow.Test(t)
	for again, isFork := range map[string]bool{"b": false, "other": true} {
		dir := t.TempDir()
		runWith(t, testcluster.Config{Nodes: 1, Dir: dir, Settings: parse(noSync + silentSource(t))}, func(c *cluster) {
			at := time.Now()
			write := func(value string) {
				c.must(c.Produce(c.ctx(), "t", []testcluster.Record{{Value: []byte(value), Time: at}}))
			}
			c.createTopic("t", 1, "moldau.table=off")
			write("a")
			segment := filepath.Join(dir, "t-0", "00000000000000000000.log")
			synced, err := os.ReadFile(segment)
			c.must(err)
			write("b")
			write("c")
			c.link("t", "", fromOld)
			c.set("t", "moldau.table=raw")
			c.awaitRowCount(3)
			c.must(c.Kill())
			c.must(os.WriteFile(segment, synced, 0o600))
			c.must(c.Restart())
			if trouble := c.awaitTrouble("t", "log"); !strings.Contains(trouble, "has not copied them again") {
				t.Errorf("the trouble is %q", trouble)
			}
			c.set("t", "moldau.table=off")
			c.link("t", fromOld, "")
			write(again)
			write("c")
			write("d")
			if c.set("t", "moldau.table=raw"); isFork {
				c.resumeAt(1)
			} else {
				c.wantRows("t", "0:0 0:1 0:2 0:3")
			}
		})
	}
}

// The store is down, so the table cannot note the fork. `moldau tables flush` relies on Reaches.
func TestAnEndBehindAForkIsNotConfirmed(t *testing.T) {
	dir := t.TempDir()
	runWith(t, testcluster.Config{Nodes: 1, Dir: dir, Settings: parse(noSync)}, func(c *cluster) {
		reaches := func(end tablestate.End) bool {
			table, _, err := status(c.ctx(), c.admin, "t")
			c.must(err)
			return table.Reaches(end)
		}
		c.createTopic("t", 1)
		c.produce("t", 0, "lost", "lost")
		c.awaitRowCount(2)
		if !reaches(tablestate.End{Offset: 2}) || reaches(tablestate.End{Offset: 3}) || reaches(tablestate.End{Offset: 2, LeaderEpoch: 1}) {
			t.Error("the table does not end at offset 2 in epoch 0")
		}
		c.must(c.Kill())
		c.must(os.Truncate(filepath.Join(dir, "t-0", "00000000000000000000.log"), 0))
		c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			if _, isWrite := req.(*kmsg.ProduceRequest); isWrite { // So the fork cannot be stored.
				return nil, errFault
			}
			return send()
		}))
		c.must(c.Restart())
		c.produce("t", 0, "a")
		if pass(time.Minute); c.head("t").Diverged != nil || reaches(tablestate.End{Offset: 1}) {
			t.Error("the table has stopped, or seems to have the new record")
		}
		c.intercept.Store(nil)
		if c.awaitTrouble("t", "diverged"); reaches(tablestate.End{Offset: 1}) || reaches(tablestate.End{}) {
			t.Error("the table seems to have the new record")
		}
	})
}

// flush and verify ask that, because a leader that is cut off still tells its old end.
func TestOldLeaderEpochIsNoticed(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.createTopic("t", 1)
		describe := func() kmsg.MetadataResponseTopic {
			m, err := c.admin.ReadMetadata(c.ctx(), client.AnyBroker, []string{"t"})
			c.must(err)
			return m.Topics[0]
		}
		c.produce("t", 0, "a")
		old := describe()
		c.must(c.admin.ConfirmLeaders(c.ctx(), old))
		_, err := c.admin.CreatePartitions(c.ctx(), 1, "t")
		c.must(err)
		pass(time.Second)
		if err := c.admin.ConfirmLeaders(c.ctx(), old); !errors.Is(err, leadercheck.ErrUnconfirmed) {
			t.Errorf("with a partition too few: %v", err)
		}
		old, leader := describe(), c.leader("t", 0)
		c.must(c.Stop(leader))
		c.produce("t", 0, "b")
		c.await(func() error { return c.admin.ConfirmLeaders(c.ctx(), describe()) })
		c.must(c.Restart(leader))
		pass(10 * time.Second)
		if err := c.admin.ConfirmLeaders(c.ctx(), old); !errors.Is(err, leadercheck.ErrUnconfirmed) {
			t.Errorf("the old epoch gives %v", err)
		}
	})
}

// Retention passes before the operator comes, and takes what shows the forks.
func TestAllForksAreStoredAtOnce(t *testing.T) {
	slow.Test(t)
	for name, hinder := range map[string]func(c *cluster){
		"in one look": func(*cluster) {},
		"after the table has stopped": func(c *cluster) {
			c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
				if f, ok := req.(*kmsg.FetchRequest); ok && f.Topics[0].Partitions[0].Partition == 1 {
					return nil, errFault
				}
				return send()
			}))
		},
		"while the bucket is away": func(c *cluster) {
			c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errDown} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, noSync, func(c *cluster) {
				c.createTopic("t", 2)
				c.produce("t", 0, "a")
				c.produce("t", 1, "a")
				c.must(c.Restart()) // That syncs them.
				c.produce("t", 0, "lost")
				c.produce("t", 1, "lost")
				c.wantRows("t", "0:0 0:1 1:0 1:1")
				c.must(c.Crash())
				hinder(c)
				c.must(c.Restart())
				c.produce("t", 0, "b", "c")
				c.produce("t", 1, "b", "c")
				pass(time.Minute)
				c.intercept.Store(nil)
				pass(time.Minute)
				c.deleteRecords("t", 0, 3)
				c.deleteRecords("t", 1, 3)
				c.lake.SetFaults(nil)
				c.ask(tablestate.Resume, c.head("t"))
				pass(time.Minute)
				var got []string
				for _, g := range c.head("t").Gaps {
					got = append(got, fmt.Sprint(g.Partition, g.Start, g.End, g.IsFork))
				}
				if want := "0 1 2 true, 1 1 2 true, 0 1 3 false, 1 1 3 false"; strings.Join(got, ", ") != want {
					t.Errorf("the gaps are %q, want %s", got, want)
				}
			})
		})
	}
}

// The new replica begins behind the records of the aborted transaction, so it does not list it.
func TestAbortThatANewReplicaDoesNotKnowIsNoFork(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		_, err := c.CreateTopic(c.ctx(), broker.Topic{Name: "t", Partitions: 1, Replicas: 1, Configs: parse("moldau.table=raw moldau.table.interval.ms=1000")})
		c.must(err)
		x := c.begin("x")
		c.produce("t", 0, "a")
		y := c.begin("y")
		c.produce("t", 0, "b")
		z := c.begin("z")
		c.must(x.EndTransaction(c.ctx(), kgo.TryAbort))
		c.wantRows("t", "0:1")
		c.deleteRecords("t", 0, 1)
		next := c.leader("t", 0)%3 + 1
		_, err = c.admin.Reassign(c.ctx(), map[client.TopicPartition][]int32{{Topic: "t"}: {int32(next)}}, true)
		c.must(err)
		c.awaitLeader("t", next)
		c.must(y.EndTransaction(c.ctx(), kgo.TryCommit))
		c.wantRows("t", "0:1 0:2 0:3")
		c.must(z.EndTransaction(c.ctx(), kgo.TryCommit))
		c.wantRows("t", "0:1 0:2 0:3 0:4")
	})
}

// The table ends before an abort marker. Retention takes the aborted record, compaction the marker, and x commits its next transaction.
func TestAbortWhoseMarkerCompactionHasRemovedIsNoFork(t *testing.T) {
	run(t, 1, "log.cleaner.backoff.ms=1000 log.initial.task.delay.ms=0", func(c *cluster) {
		c.createTopic("t", 1, "cleanup.policy=compact,delete segment.ms=1000 min.cleanable.dirty.ratio=0 delete.retention.ms=1000")
		x := c.begin("x")
		c.produce("t", 0, "a")
		y := c.begin("y")
		c.must(x.EndTransaction(c.ctx(), kgo.TryAbort))
		c.wantRows("t", "0:1")
		c.set("t", "moldau.table=off")
		c.must(y.EndTransaction(c.ctx(), kgo.TryCommit))
		pass(time.Second) // Its marker comes after the answer.
		c.deleteRecords("t", 0, 1)
		c.must(x.BeginTransaction())
		c.must(x.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Key: []byte("x"), Value: []byte("x")}).FirstErr())
		c.must(x.EndTransaction(c.ctx(), kgo.TryCommit))
		for range 5 {
			pass(20 * time.Second)
			c.produce("t", 0, "a")
		}
		pass(time.Minute)
		c.set("t", "moldau.table=raw")
		c.wantRows("t", "0:1 0:2 0:5 0:10 0:11")
	})
}

// The table has read the commit marker. After the power cut the transaction is aborted, and the log begins within it.
func TestForkInATransactionThatBeginsBelowTheLogStart(t *testing.T) {
	run(t, 1, noSync, func(c *cluster) {
		c.createTopic("t", 1)
		c.produce("t", 0, "a")
		x := c.begin("x")
		for range 2 {
			c.must(x.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: []byte("x")}).FirstErr())
		}
		id, epoch, err := x.ProducerID(c.ctx())
		c.must(err)
		c.must(c.Restart()) // That syncs the records.
		c.mark(id, epoch, true)
		c.wantRows("t", "0:0 0:1 0:2 0:3")
		c.set("t", "moldau.table=off")
		c.deleteRecords("t", 0, 3)
		pass(time.Second)
		c.must(c.Crash())
		c.must(c.Restart())
		c.intercept.Store(new(func(_ int32, _ kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
			resp, err := send()
			if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) > 0 {
				for i := range f.Topics[0].Partitions[0].AbortedTransactions {
					f.Topics[0].Partitions[0].AbortedTransactions[i].FirstOffset = 3 // As on a replica that has begun there.
				}
			}
			return resp, err
		}))
		c.set("t", "moldau.table=raw")
		if c.awaitTrouble("t", "diverged"); c.head("t").Diverged[0].Offset > 1 {
			t.Errorf("the fork begins at %+v", c.head("t").Diverged[0])
		}
	})
}

// loseSecondRecord lets a table read two records, and elects the replica that has only the first. between runs before that.
func (c *cluster) loseSecondRecord(between func()) {
	c.t.Helper()
	first, second := c.createUncleanTopic("moldau.table=raw")
	c.produce("t", 0, "a")
	c.wantRows("t", "0:0")
	c.must(c.Stop(second))
	c.produce("t", 0, "lost")
	c.wantRows("t", "0:0 0:1")
	between()
	c.handOver(first, second)
	c.must(c.Restart(first))
}

// hideTruncations keeps the response to a fetch from reporting truncations, so that a loss looks like a disk that was rolled back.
func hideTruncations(req kmsg.Request) {
	if f, ok := req.(*kmsg.FetchRequest); ok {
		f.UnknownTags = kmsg.Tags{}
	}
}

// The new leader's first job has found no fork, and then waits for the store.
func TestForkIsStoredWhileAJobHangs(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		var hides atomic.Bool
		c.loseSecondRecord(func() {
			hides.Store(true)
			c.lake.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Delay: 5 * time.Minute} })
			c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
				hideTruncations(req)
				resp, err := send()
				if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) > 0 && f.Topics[0].Partitions[0].DivergingEpoch.EndOffset >= 0 && hides.Load() {
					p := &f.Topics[0].Partitions[0]
					p.ErrorCode, p.DivergingEpoch.EndOffset, p.LastStableOffset = 0, -1, 10
				}
				return resp, err
			}))
		})
		if c.head("t").Diverged != nil {
			t.Fatal("the fork was not hidden")
		}
		hides.Store(false)
		if pass(5 * time.Second); c.head("t").Diverged == nil {
			t.Error("no fork is stored")
		}
		c.lake.SetFaults(nil)
	})
}

func TestForkIsStoredBeforeTheLogCanTellWhereItBegins(t *testing.T) {
	run(t, 3, "", func(c *cluster) {
		c.loseSecondRecord(func() {
			c.intercept.Store(new(func(_ int32, req kmsg.Request, send func() (kmsg.Response, error)) (kmsg.Response, error) {
				hideTruncations(req) // With them, the table would need no second fetch to find the fork.
				resp, err := send()
				if f, ok := resp.(*kmsg.FetchResponse); ok && len(f.Topics) > 0 && req.(*kmsg.FetchRequest).Topics[0].Topic == "t" && req.(*kmsg.FetchRequest).Topics[0].Partitions[0].FetchOffset == 1 {
					f.Topics[0].Partitions[0].ErrorCode = kerr.KafkaStorageError.Code
				}
				return resp, err
			}))
		})
		if at, ok := c.head("t").Diverged[0]; !ok || at.Denied == nil || at.Offset != 0 {
			t.Errorf("the fork is %+v", c.head("t").Diverged)
		}
		c.wantNoResume("not found yet")
		c.intercept.Store(nil)
		pass(5 * time.Second)
		c.resumeAt(1)
	})
}

// The disk with the metadata and the second partition goes back to a snapshot. That partition then has the same epoch again.
func TestPartitionThatTheMetadataHasLostIsAFork(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 1)
		c.head("t")
		disk, dir, err := c.DataDir(1)
		c.must(err)
		snapshot := map[string][]byte{}
		for _, path := range []string{dir + "/__cluster_metadata-0/00000000000000000000.log", dir + "/.moldau_metadata_end"} {
			snapshot[path], err = vfs.ReadFile(disk, path)
			c.must(err)
		}
		addPartition := func(values ...string) {
			c.await(func() error { _, err := c.admin.UpdatePartitions(c.ctx(), 2, "t"); return err })
			pass(time.Second)
			c.produce("t", 1, values...)
		}
		addPartition("old")
		c.wantRows("t", "1:0")
		c.must(c.Kill(1))
		disk, _, err = c.DataDir(1)
		c.must(err)
		for path, data := range snapshot {
			f, err := disk.OpenFile(path, os.O_WRONLY|os.O_TRUNC, 0)
			c.must(err)
			_, err = f.WriteAt(data, 0)
			c.must(errors.Join(err, f.Close()))
		}
		c.must(errors.Join(disk.RemoveAll(dir+"/t-1"), c.Restart(1)))
		c.set("t", "moldau.table=off")
		pass(10 * time.Second)
		addPartition("new", "newer")
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "1:0 1:0 1:1")
	})
}

// The partition is back before the table can miss it.
func TestPartitionThatIsAddedAgainAfterARepairIsAFork(t *testing.T) {
	run(t, 1, "", func(c *cluster) {
		c.createTopic("t", 2)
		c.produce("t", 0, "kept")
		c.produce("t", 1, "old")
		c.wantRows("t", "0:0 1:0")
		c.must(c.Stop(1))
		disk, dir, err := c.DataDir(1)
		c.must(err)
		c.must(errors.Join(disk.RemoveAll(dir+"/t-1"), disk.Remove(dir+"/__cluster_metadata-0/00000000000000000000.log")))
		c.must(offline.RepairMetadata(broker.Config{Dir: dir, FS: disk}, true, io.Discard))
		c.must(c.Restart(1))
		c.await(func() error { _, err := c.admin.UpdatePartitions(c.ctx(), 2, "t"); return err })
		c.produce("t", 1, "new", "newer")
		c.set("__moldau_tables", "cleanup.policy=compact")
		c.set("t", "moldau.table=raw")
		c.awaitTrouble("t", "diverged")
		c.ask(tablestate.Resume, c.head("t"))
		c.wantRows("t", "0:0 1:0 1:0 1:1")
	})
}

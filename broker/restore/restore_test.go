package restore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/tagged/nodestate"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func inBubble(t *testing.T, test func(*testing.T, *objectstore.Mem)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, objectstore.NewMem()) })
}

func expectText(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %q, want %q in it", fmt.Sprint(got), want)
	}
}

func keysBelow(store *objectstore.Mem, folder string) []string {
	return slices.DeleteFunc(store.Keys(), func(key string) bool { return !strings.HasPrefix(key, folder) })
}

// fill gives a cluster a committed, an aborted and an open transaction, a group, a user, and settings with extreme values.
func fill(c *cluster) {
	t, ctx := c.t, c.t.Context()
	c.createTopic("plain", 3, "retention.ms=9223372036854775807", "segment.ms=1", "segment.bytes=2147483647", "retention.bytes=-1", "index.interval.bytes=0")
	c.createTopic("txn", 1)
	c.produce(c.kafka, "plain", "a=1", "b=2", "c=3")
	_, err := c.admin.DeleteRecords(ctx, kadm.Offsets{"plain": {0: {Topic: "plain", At: 1}}})
	must(t, err)
	producer := c.client(kgo.TransactionalID("tx"), kgo.TransactionTimeout(10*time.Minute))
	for _, outcome := range []string{"committed", "aborted", "open"} {
		must(t, producer.BeginTransaction())
		if c.produce(producer, "txn", "k="+outcome); outcome != "open" {
			must(t, producer.EndTransaction(ctx, outcome == "committed"))
		}
	}
	must(t, c.admin.CommitAllOffsets(ctx, "group", kadm.Offsets{"plain": {0: {Topic: "plain", At: 2, LeaderEpoch: -1}}}))
	_, err = c.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	must(t, err)
}

// expectFilled checks that a restored cluster has what fill has written, and works.
func expectFilled(c *cluster) {
	t, ctx := c.t, c.t.Context()
	c.produce(c.kafka, "plain", "d=4")
	c.expect("plain", "1:b=2 2:c=3 3:d=4")
	producer := c.client(kgo.TransactionalID("tx"))
	must(t, producer.BeginTransaction())
	c.produce(producer, "txn", "k=new")
	must(t, producer.EndTransaction(ctx, true))
	c.expect("txn", "0:k=committed 6:k=new")
	offsets, err := c.admin.FetchOffsets(ctx, "group")
	if got, _ := offsets.Lookup("plain", 0); err != nil || got.At != 2 {
		t.Errorf("the group is at %d: %v", got.At, err)
	}
	if users, err := c.admin.DescribeUserSCRAMs(ctx, "alice"); err != nil || len(users["alice"].CredInfos) != 1 {
		t.Errorf("the users are %v: %v", users, err)
	}
	topics, err := c.admin.ListTopics(ctx, "plain")
	must(t, err)
	for _, p := range topics["plain"].Partitions {
		if p.LeaderEpoch < 1_000_000 || len(p.ISR) != len(c.nodes) {
			t.Errorf("a partition is %+v", p)
		}
	}
	if _, text, found := strings.Cut(c.log.String(), "level=ERROR"); found {
		t.Errorf("the log has an error:%.300s", text)
	}
}

func TestClusterComesBack(t *testing.T) {
	slow.Test(t)
	dynamic := []string{"controller.quorum.voters=", "controller.quorum.bootstrap.servers=n1:9093,n2:9093,n3:9093"}
	for name, tc := range map[string]struct {
		before, after int
		old, new      []string
	}{
		"one node":                       {1, 1, nil, nil},
		"three nodes":                    {3, 3, nil, nil},
		"three nodes onto one":           {3, 1, nil, nil},
		"voters in the log":              {3, 3, dynamic, dynamic},
		"two disks become one":           {3, 3, []string{"log.dirs=/a,/b"}, nil},
		"one disk becomes two and a log": {1, 1, nil, []string{"log.dirs=/a,/b", "metadata.log.dir=/m"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				old := newCluster(t, store, tc.before, tc.old...).start()
				fill(old)
				waitForRestorePoint()
				if s := old.backupState(); !s.Known || s.Age > 11*time.Second || s.Trouble != "" {
					t.Errorf("the backup is %+v", s)
				}
				old.stop(broker.ErrAbort)
				c := newCluster(t, store, tc.after, tc.new...)
				expectText(t, c.restore(restore.Options{SingleNode: tc.before != tc.after}), "Aborted the open transactions by writing 1 marker.")
				expectFilled(c.start())

				waitForRestorePoint() // The restored cluster has a backup of its own.
				c.stop(broker.ErrAbort)
				again := newCluster(t, store, 1)
				expectText(t, again.restore(restore.Options{SingleNode: true}), "as generation 2")
				again.start().expect("txn", "0:k=committed 6:k=new")
			})
		})
	}
}

func TestNodeThatWasNotRestoredDoesNotLead(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 3).start()
		fill(old)
		waitForRestorePoint()
		old.stop(broker.ErrAbort)
		c := newCluster(t, store, 3)
		o := restore.Options{Apply: true}
		_, err := c.restoreNode(t.Context(), 2, o)
		expectText(t, err, "all nodes must use the same restore point")
		o.RestorePoint = c.preview(restore.Options{})
		_, err = c.restoreNode(t.Context(), 2, o)
		must(t, err)
		_, err = c.restoreNode(t.Context(), 3, restore.Options{Apply: true, RestorePoint: strings.TrimPrefix(keysBelow(store, catalog.PointsFolder)[0], catalog.PointsFolder)})
		expectText(t, err, "all nodes must use the same restore point")
		_, err = c.restoreNode(t.Context(), 3, o)
		must(t, err)
		if _, err = c.restoreNode(t.Context(), 3, o); !errors.Is(err, restore.ErrNotEmpty) {
			t.Errorf("a second restore gave %v", err)
		}
		c.start().expect("plain", "1:b=2 2:c=3")
		c.expect("txn", "0:k=committed")
	})
}

func TestRestoreAtATimeAndTheOldCluster(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1).start()
		old.createTopic("t", 1)
		old.produce(old.kafka, "t", "a=1")
		waitForRestorePoint()
		at := restore.Choice{At: time.Now()}
		waitForRestorePoint()
		old.produce(old.kafka, "t", "b=2", "c=3")
		waitForRestorePoint()

		keys, puts := store.Keys(), store.Count(objectstore.OpPut)
		drill := newCluster(t, store, 1)
		expectText(t, drill.restore(restore.Options{Choice: at, ReadOnly: true}), "lost: 2 offsets of t")
		drill.start().produce(drill.kafka, "t", "drill=1")
		waitForRestorePoint()
		drill.expect("t", "0:a=1 1:drill=1")
		if drill.stop(nil); !slices.Equal(keys, store.Keys()) || puts != store.Count(objectstore.OpPut) {
			t.Errorf("the drill has written: %q", store.Keys())
		}

		c := newCluster(t, store, 1)
		expectText(t, c.restore(restore.Options{TakeOver: true}), "takes over the store")
		old.produce(old.kafka, "t", "d=4")
		waitForRestorePoint()
		expectText(t, old.backupState().Trouble, "restored elsewhere")
		expectText(t, old.log, "restored elsewhere")
		report, err := nodestate.NewRequest(nodestate.Request{}).RequestWith(t.Context(), old.kafka.Broker(1))
		if must(t, err); len(nodestate.Get(report)[1]) != 1 || nodestate.Get(report)[1][0].Kind != nodestate.Fenced {
			t.Errorf("the old cluster reports %v", nodestate.Get(report))
		}
		c.start().expect("t", "0:a=1 1:b=2 2:c=3")
	})
}

func TestStoreOutageAndIdleHour(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: errors.New("503 SlowDown")} })
		c := newCluster(t, store, 1).start()
		c.createTopic("t", 1)
		c.produce(c.kafka, "t", "a=1")
		time.Sleep(2 * time.Minute)
		if s := c.backupState(); !s.IsLate() || !strings.Contains(s.Trouble, "503") || strings.Count(c.log.String(), "level=ERROR") != 1 {
			t.Errorf("the backup is %+v", s)
		}
		store.SetFaults(nil)
		waitForRestorePoint()
		c.kafka.Close()
		puts := store.Count(objectstore.OpPut)
		time.Sleep(time.Hour)
		c.start()
		if s := c.backupState(); s.IsLate() || store.Count(objectstore.OpPut) != puts {
			t.Errorf("after an idle hour with %d PUTs the backup is %+v", store.Count(objectstore.OpPut)-puts, s)
		}
		c.produce(c.kafka, "t", "b=2")
		c.stop(nil) // A clean stop takes a last restore point.
		after := newCluster(t, store, 1)
		after.restore(restore.Options{})
		after.start().expect("t", "0:a=1 1:b=2")
	})
}

func TestFailoverOfTheLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 3).start()
		c.createTopic("t", 3)
		c.produce(c.kafka, "t", "a=1")
		waitForRestorePoint()
		waitForRestorePoint() // While the brokers start, two may lead the backup. A round is then repeated, with its upload.
		first := keysBelow(store, catalog.PacksFolder)
		c.stopNode(1, broker.ErrAbort)
		c.produce(c.kafka, "t", "b=2")
		time.Sleep(40 * time.Second)
		c.stop(broker.ErrAbort)
		after := newCluster(t, store, 1)
		after.restore(restore.Options{SingleNode: true, ReadOnly: true})
		after.start().expect("t", "0:a=1 1:b=2")

		for _, key := range first { // The new leader has not uploaded their record again.
			must(t, store.Delete(t.Context(), key))
		}
		var out strings.Builder
		expectText(t, restore.Verify(t.Context(), store, restore.Choice{}, &out), "cannot be restored")
		expectText(t, out.String(), " is missing: offsets 0 to 0 of t-0")
		if !slices.ContainsFunc(first, func(key string) bool { return strings.Contains(out.String(), key) }) {
			t.Errorf("none of %v is named: %s", first, &out)
		}
	})
}

// TestBucketStaysSmall runs for many retention periods, with merges, compaction and a store that fails now and then.
func TestBucketStaysSmall(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		var calls atomic.Int64
		store.SetFaults(func(objectstore.Call) objectstore.Fault {
			n := calls.Add(1)
			return map[int64]objectstore.Fault{0: {Err: io.ErrUnexpectedEOF}, 7: {Err: io.ErrUnexpectedEOF, Applied: true}, 13: {Corrupt: true}}[n%17]
		})
		c := newCluster(t, store, 1, "moldau.backup.interval.ms=1000", "moldau.backup.retention.ms=60000", "log.cleaner.backoff.ms=1000").start()
		c.createTopic("log", 1)
		c.createTopic("idle", 1)
		c.createTopic("table", 1, "cleanup.policy=compact", "segment.ms=5000", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0.01", "compression.type=uncompressed")
		c.produce(c.kafka, "table", "gone=1", "stays=1")
		value := strings.Repeat("x", 1000)
		for i := range 400 {
			c.produce(c.kafka, "log", fmt.Sprintf("k=%d", i))
			c.produce(c.kafka, "table", "k="+value)
			switch time.Sleep(time.Second); i {
			case 3:
				c.produce(c.kafka, "idle", "a=1")
			case 200: // A lifecycle rule. It takes all packs, because a single one may no longer be needed.
				for _, key := range keysBelow(store, catalog.PacksFolder) {
					must(t, store.With(nil).Delete(t.Context(), key))
				}
			case 250: // The store is away while the cleaner removes a tombstone.
				store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Err: io.EOF} })
				c.produce(c.kafka, "table", "gone")
			case 280:
				store.SetFaults(nil)
			}
		}
		waitForRestorePoint()
		expectText(t, c.log, "the store has lost objects")
		var size int64
		packs, _ := store.List(t.Context(), catalog.PacksFolder, "", 0)
		for _, p := range packs {
			size += p.Size
		}
		if keys := len(store.Keys()); keys > 200 || size > 200_000 {
			t.Errorf("the store has %d objects, and %d bytes in packs", keys, size)
		}
		want := c.read("log")
		for _, age := range []time.Duration{0, 59 * time.Second} {
			must(t, restore.Verify(t.Context(), store, restore.Choice{At: time.Now().Add(-age)}, io.Discard))
		}
		after := newCluster(t, store, 1)
		after.restore(restore.Options{})
		after.start().expect("log", want)
		after.expect("idle", "0:a=1")
		if got := after.read("table"); !strings.HasPrefix(got, "1:stays=1 ") || strings.Contains(got, "gone=") || !strings.HasSuffix(got, "402:k="+value) {
			t.Errorf("the table has %.200q", strings.ReplaceAll(got, value, "x"))
		}
	})
}

func TestInterruptedRestoreGoesOn(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1).start()
		fill(old)
		waitForRestorePoint()
		old.stop(broker.ErrAbort)
		c, interruptions := newCluster(t, store, 1), 0
		for limit := int64(1); ; limit++ {
			ctx, cancel := context.WithCancel(t.Context())
			var calls atomic.Int64
			var harmed sync.Map
			store.SetFaults(func(call objectstore.Call) objectstore.Fault {
				n := calls.Add(1)
				if n == limit {
					cancel()
				}
				if _, again := harmed.LoadOrStore(call, nil); again {
					return objectstore.Fault{}
				}
				return map[int64]objectstore.Fault{2: {Err: io.ErrUnexpectedEOF}, 4: {Corrupt: true}}[n%5]
			})
			_, err := c.restoreNode(ctx, 1, restore.Options{Apply: true})
			if cancel(); err == nil {
				break
			} else if !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			if strings.Contains(err.Error(), "not finished") {
				if interruptions++; interruptions == 1 {
					limit = 0 // A restore that goes on makes fewer calls before it writes.
				}
				b, _ := broker.New(c.nodes[0])
				expectText(t, b.Run(t.Context()), "restore")
			}
		}
		if store.SetFaults(nil); interruptions < 3 {
			t.Errorf("only %d interruptions", interruptions)
		}
		c.log.Reset()
		expectFilled(c.start())
	})
}

func TestVerifyNamesEachMissingObject(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 1).start()
		c.createTopic("t", 1)
		for range 3 {
			c.produce(c.kafka, "t", "a=1")
			waitForRestorePoint()
		}
		c.stop(broker.ErrAbort)
		keys := keysBelow(store, "backup/")
		newest := keysBelow(store, catalog.PointsFolder)
		for _, key := range keys {
			data, _ := objectstore.GetAll(t.Context(), store, key)
			missing, corrupt := store.Clone(), store.Clone()
			data[len(data)/2] ^= 1
			must(t, errors.Join(missing.Delete(t.Context(), key), objectstore.PutBytes(t.Context(), corrupt, key, data)))
			for _, s := range []*objectstore.Mem{missing, corrupt} {
				var out strings.Builder
				err := restore.Verify(t.Context(), s, restore.Choice{RestorePoint: strings.TrimPrefix(newest[len(newest)-1], catalog.PointsFolder)}, &out)
				if err == nil {
					t.Errorf("%s is not missed", key)
				}
				expectText(t, fmt.Sprint(err, out.String()), key[strings.LastIndex(key, "/")+1:])
			}
		}
	})
}

func TestDeletedTopicIsFound(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		c := newCluster(t, store, 1).start()
		fill(c)
		waitForRestorePoint()
		_, err := c.admin.DeleteTopics(t.Context(), "txn", "plain")
		must(t, err)
		waitForRestorePoint()
		c.stop(nil)
		c.start() // A new chain of restore points begins.
		waitForRestorePoint()
		for name, want := range map[string]string{"txn": "k=committed ", "plain": "b=2 c=3 "} {
			topic, err := restore.OpenTopic(t.Context(), store, restore.Choice{}, name, io.Discard)
			must(t, err)
			got := ""
			must(t, topic.ForEachRecord(t.Context(), 0, func(_, _ int64, r *batch.Record) error {
				got += fmt.Sprintf("%s=%s ", r.Key, r.Value)
				return nil
			}))
			if got != want {
				t.Errorf("%s has %q", name, got)
			}
		}
	})
}

func TestEmptyClusterLeavesTheBackupAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 3).start()
		old.createTopic("t", 1)
		letPass(time.Minute) // Two brokers may both lead the first round. It then takes two more until the newest restore point has the topic.
		old.stop(broker.ErrAbort)
		keys := store.Keys()
		empty := newCluster(t, store, 3).start() // The same voters give the same cluster id.
		empty.createTopic("t", 1)
		waitForRestorePoint()
		if expectText(t, empty.backupState().Trouble, "run moldau restore"); !slices.Equal(keys, store.Keys()) {
			t.Errorf("the store has %q instead of %q", store.Keys(), keys)
		}
	})
}

func TestTieredRecordsStayInTheStore(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		often := []string{"log.retention.check.interval.ms=1000", "log.initial.task.delay.ms=0"}
		old := newCluster(t, store, 1, often...).start()
		old.createTopic("t", 1, "remote.storage.enable=true", "local.retention.ms=5000", "segment.ms=1000")
		for i := range 5 {
			old.produce(old.kafka, "t", fmt.Sprintf("k=%d", i))
			waitForRestorePoint()
		}
		at := restore.Choice{At: time.Now()}
		old.produce(old.kafka, "t", "k=lost")
		time.Sleep(time.Minute)
		old.stop(broker.ErrAbort)
		const want = "0:k=0 1:k=1 2:k=2 3:k=3 4:k=4"
		must(t, restore.Verify(t.Context(), store, at, io.Discard))
		topic, err := restore.OpenTopic(t.Context(), store, at, "t", io.Discard)
		must(t, err)
		records := 0
		if must(t, topic.ForEachRecord(t.Context(), 0, func(int64, int64, *batch.Record) error { records++; return nil })); records != 5 {
			t.Errorf("the topic has %d records", records)
		}
		for _, readOnly := range []bool{true, false} {
			c := newCluster(t, store, 1, often...)
			expectText(t, c.restore(restore.Options{Choice: at, ReadOnly: readOnly}), "will hold 1 replica (0 B)")
			c.start().expect("t", want)
			c.produce(c.kafka, "t", "k=new")
			time.Sleep(time.Minute)
			c.expect("t", want+" 5:k=new")
			c.stop(nil)
		}
	})
}

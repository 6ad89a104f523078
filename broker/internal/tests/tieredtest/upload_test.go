package tieredtest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

func (c *cluster) folder() remote.Folder {
	for _, key := range c.store.Keys() {
		if before, _, ok := strings.Cut(key, manifest.Folder); ok {
			return remote.Folder{Store: c.store.With(nil), Prefix: before}
		}
	}
	c.t.Fatal("the bucket has no ledger")
	return remote.Folder{}
}

// awaitTidyBucket waits until the bucket has the objects of the live entries, one manifest and its claim, and nothing else.
func (c *cluster) awaitTidyBucket() {
	c.t.Helper()
	c.await("the bucket and its ledger agree", func() bool {
		l, err := c.folder().NewestManifest(c.ctx())
		c.must(err)
		return len(c.store.Keys()) == len([]string{"cluster", "claim", "ledger"})+2*l.SegmentCount()
	})
}

// plugin#820, plugin#596.
func TestHangingUploadIsRepeated(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		var hung atomic.Bool
		c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
			return objectstore.Fault{Hang: call.Op == objectstore.OpPut && strings.HasSuffix(call.Key, ".log") && !hung.Swap(true), Applied: true}
		})
		c.produce(10)
		c.wait(20 * time.Second)
		c.expectOffset(earliestLocal, 0)
		if bytes, age := c.metric(`moldau_tiered_lag_bytes{topic="t"}`), c.metric(`moldau_tiered_lag_seconds{topic="t"}`); bytes < 11_000 || age < 18 {
			t.Errorf("the lag is %v bytes and %v seconds", bytes, age)
		}
		c.awaitEmptyDisks("t", 1)
		c.awaitTidyBucket()
		if lag, size := c.metric(`moldau_tiered_lag_bytes{topic="t"}`), c.metric(`moldau_tiered_size_bytes{topic="t"}`); lag != 0 || size < 12_000 {
			t.Errorf("the lag is %v bytes, and the size %v", lag, size)
		}
		c.expectRecords(1, 0)
	})
}

// redpanda#14479.
func TestNothingLeavesTheDiskThatCannotBeReadBack(t *testing.T) {
	for name, fault := range map[string]objectstore.Fault{"no right to read": {Err: objectstore.ErrDenied}, "wrong bytes": {Corrupt: true}} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, "", "", func(c *cluster) {
				c.store.SetFaults(func(call objectstore.Call) objectstore.Fault {
					if call.Op == objectstore.OpGet && call.Key != objectstore.ClusterKey {
						return fault
					}
					return objectstore.Fault{}
				})
				c.produce(10)
				c.wait(time.Minute)
				if c.expectOffset(earliestLocal, 0); c.metric(`moldau_tiered_stalled_partitions{reason="store"}`) != 1 {
					t.Error("no metric shows the stall")
				}
			})
		})
	}
}

func TestOpenTransactionHoldsUploadsBackAndSaysSo(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.produce(3)
		cl := c.client(kgo.TransactionalID("open"))
		defer cl.Close()
		c.must(cl.BeginTransaction())
		c.must(cl.ProduceSync(c.ctx(), &kgo.Record{Topic: "t", Value: value(6)}).FirstErr())
		c.produce(9)
		c.wait(10 * time.Second)
		if c.expectOffset(latestTiered, 5); c.metric(`moldau_tiered_stalled_partitions{reason="transaction"}`) != 1 {
			t.Error("no metric shows the stall")
		}
		c.must(cl.EndTransaction(c.ctx(), kgo.TryAbort))
		c.awaitEmptyDisks("t", 1)
	})
}

// kafka#14766, kafka#20913.
func TestQuietSegmentsAndFutureTimestampsLeaveTheDisk(t *testing.T) {
	run(t, 1, "", "local.retention.bytes=-2 local.retention.ms=30000", func(c *cluster) {
		c.produceAt(3, time.Now().Add(50*time.Minute))
		c.produce(1)
		c.wait(25 * time.Second)
		c.expectOffset(earliestLocal, 0)
		c.wait(10 * time.Second)
		c.expectOffset(earliestLocal, 8)
		c.expectRecords(1, 0)
	})
}

func TestCopyLagDelaysUploads(t *testing.T) {
	run(t, 1, "", "local.retention.bytes=-2 remote.copy.lag.ms=60000 remote.copy.lag.bytes=8000", func(c *cluster) {
		c.produce(10)
		c.wait(30 * time.Second)
		c.expectOffset(latestTiered, 5) // By bytes.
		c.wait(35 * time.Second)
		c.expectOffset(latestTiered, 17)
	})
}

// litestream#422.
func TestRequestsOfAnUploadAndOfAnIdleHour(t *testing.T) {
	run(t, 1, "", "local.retention.bytes=-2", func(c *cluster) {
		c.produce(4)
		c.wait(2 * time.Minute)
		counts := func() [4]int {
			return [4]int{c.store.Count(objectstore.OpPut), c.store.Count(objectstore.OpGet), c.store.Count(objectstore.OpList), c.store.Count(objectstore.OpDelete)}
		}
		want := counts()
		c.produce(3)
		c.wait(5 * time.Second)
		// One listing looks for a restore. It is empty, so a GET checks that the bucket is still ours.
		want = [4]int{want[0] + 3, want[1] + 2, want[2] + 2, want[3] + 1}
		if got := counts(); got != want {
			t.Errorf("after an upload, the puts, gets, lists and deletes are %v, want %v", got, want)
		}
		// Each hour one broker looks for deleted topics. Before and after that, it checks that the bucket is still ours.
		want[1], want[2] = want[1]+2, want[2]+1
		if c.wait(time.Hour); counts() != want {
			t.Errorf("after an idle hour they are %v, want %v", counts(), want)
		}
	})
}

// plugin#550, kafka#17794, redpanda#8945.
func TestRetentionReachesTheBucket(t *testing.T) {
	run(t, 3, "", "retention.ms=9223372036854775807 retention.bytes=9223372036854775807", func(c *cluster) {
		c.produce(9)
		c.wait(time.Minute)
		c.produce(9)
		c.awaitEmptyDisks("t", 1, 2, 3)
		c.expectOffset(earliest, 0)

		c.must(c.alter("t", "retention.bytes=15000"))
		c.await("retention by size", func() bool { return c.offset(earliest) == 12 })
		old := c.leader("t")
		c.must(c.Kill(old))
		c.await("a failover", func() bool { return c.leader("t") != old })
		c.await("the new leader knows the start", func() bool { return c.offset(earliest) == 12 })
		c.must(c.alter("t", "retention.ms=50000"))
		c.await("retention by time", func() bool { return c.offset(earliest) >= 18 })
		c.expectRecords(c.leader("t"), 18)
		if p := c.fetch(c.leader("t"), fetchRequest("t", 17)); p.ErrorCode != kerr.OffsetOutOfRange.Code {
			t.Errorf("a fetch below the log start gets %v", kerr.ErrorForCode(p.ErrorCode))
		}
		c.await("all expires", func() bool { return c.offset(earliest) == 36 && c.objects(".log") == 0 })
		c.must(c.Restart(old))
		c.produce(3)
		c.awaitEmptyDisks("t", 1, 2, 3)
		c.awaitTidyBucket()
		c.expectRecords(old, 36)
	})
}

func TestOldRecordsOnDiskDoNotExpireNewerOnesInTheBucket(t *testing.T) {
	run(t, 1, "", "retention.ms=3600000", func(c *cluster) {
		c.produce(3)
		c.awaitEmptyDisks("t", 1)
		c.produceAt(4, time.Now().Add(-2*time.Hour))
		c.wait(20 * time.Second)
		c.expectRecords(1, 0)
	})
}

// kafka#21049, kafka#20218.
func TestRecordsExpireDuringAnOutage(t *testing.T) {
	slow.Test(t)
	run(t, 1, "", "retention.ms=120000", func(c *cluster) {
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.takeStoreDown()
		c.produce(6)
		c.wait(100 * time.Second)
		c.produce(6)
		c.wait(30 * time.Second)
		if c.expectOffset(earliest, 24); c.metric(`moldau_tiered_lag_bytes{topic="t"}`) < 3000 {
			t.Error("no metric shows the lag")
		}
		for range 60 {
			c.produce(3)
			c.wait(time.Minute)
		}
		kept := int64(c.next - 6)
		if local := c.offset(earliestLocal); local < kept-6 || c.metric(`moldau_tiered_stalled_partitions{reason="store"}`) != 1 {
			t.Errorf("after an hour the disk has the offsets from %d to %d, or no metric shows the stall", local, c.next)
		}
		c.expectLog("uploads or deletions in the bucket are stalled", 1)
		c.store.SetFaults(nil)
		c.awaitEmptyDisks("t", 1)
		c.awaitTidyBucket()
		c.expectRecords(1, kept)
	})
}

// redpanda#26052, kafka#15201.
func TestDeleteRecordsInTheBucketAndOnDisk(t *testing.T) {
	run(t, 1, noSync, "", func(c *cluster) {
		c.produce(9)
		c.awaitEmptyDisks("t", 1)
		c.takeStoreDown()
		c.deleteRecords(9)
		c.must(c.Crash(1))
		c.must(c.Restart(1))
		c.expectOffset(earliest, 9)
		c.store.SetFaults(nil)
		c.expectRecords(1, 9)
		c.expectOffset(0, 9)
		c.await("one segment is deleted", func() bool { return c.objects(".log") == 2 })

		c.takeStoreDown()
		c.produce(5)
		c.deleteRecords(21) // In a batch that is not uploaded.
		c.store.SetFaults(nil)
		c.awaitEmptyDisks("t", 1)
		c.awaitTidyBucket()
		c.expectOffset(earliest, 21)
		c.expectRecords(1, 21)
	})
}

// kafka#15817, kafka#16959, inkless#494.
func TestCrashAtEachCallLosesAndLeaksNothing(t *testing.T) {
	slow.Test(t)
	for at, reached := int32(1), true; reached; at++ {
		run(t, 1, "", "retention.bytes=7000", func(c *cluster) {
			var calls atomic.Int32
			c.store.SetFaults(func(objectstore.Call) objectstore.Fault {
				n := calls.Add(1)
				return objectstore.Fault{Hang: n >= at, Applied: n == at}
			})
			c.produce(9)
			c.wait(12 * time.Second)
			reached = calls.Load() >= at
			c.must(c.Kill(1))
			c.store.SetFaults(nil)
			c.must(c.Restart(1))
			c.awaitEmptyDisks("t", 1)
			c.awaitTidyBucket()
			c.expectOffset(earliest, 6)
			c.expectRecords(1, 6)
			if !reached && at < 20 {
				t.Errorf("the run has only %d calls", at)
			}
		})
	}
}

func TestSwitchingTieringOffAndOn(t *testing.T) {
	run(t, 1, "", "local.retention.bytes=5000", func(c *cluster) {
		c.produce(13)
		c.await("segments leave the disk", func() bool { return c.offset(earliestLocal) == 18 })
		c.must(c.alter("t", "remote.log.copy.disable=true local.retention.bytes=-2"))
		c.produce(6)
		c.wait(10 * time.Second)
		c.expectOffset(latestTiered, 23)
		c.expectRecords(1, 0)

		if err := c.alter("t", "remote.storage.enable=false"); !errors.Is(err, kerr.InvalidConfig) {
			t.Fatalf("switching off without a deletion: %v", err)
		}
		c.must(c.alter("t", "remote.storage.enable=false remote.log.delete.on.disable=true remote.log.copy.disable=false"))
		c.expectOffset(earliest, 18)
		c.await("the segments are deleted", func() bool { return c.objects(".log")+c.objects(".aux") == 0 })
		c.expectRecords(1, 18)

		c.must(c.alter("t", "remote.storage.enable=true local.retention.bytes=0"))
		c.awaitEmptyDisks("t", 1)
		c.restart(1)
		c.expectOffset(earliest, 18)
		c.expectRecords(1, 18)
	})
}

// The replica has never run as a tiered one, and the bucket has no manifest. Its deleted records must not count as missing there.
func TestTopicBecomesTieredWhileItsReplicaIsDown(t *testing.T) {
	for name, crash := range map[string]func(*cluster, ...int) error{"a kill": (*cluster).Kill, "a power cut": (*cluster).Crash} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, noSync, "remote.storage.enable=false min.insync.replicas=1 flush.messages=1", func(c *cluster) {
				c.reassign(3)
				c.awaitReplicas(3)
				c.produce(13)
				c.deleteRecords(12)
				c.wait(5 * time.Second)
				c.must(crash(c, 3))
				c.wait(15 * time.Second)
				c.must(c.alter("t", "remote.storage.enable=true"))
				c.must(c.Restart(3))
				c.awaitEmptyDisks("t", 3)
				c.expectOffset(earliest, 12)
				c.expectRecords(3, 12)
			})
		})
	}
}

func TestDeletedTopicIsSweptAndNoOther(t *testing.T) {
	run(t, 3, "log.segment.delete.delay.ms=5000", "", func(c *cluster) {
		const unknown = "topics/AAAAAAAAAAAAAAAAAAAAAg/0/00000000000000000000.0-0-0000000000000000.log"
		c.must(objectstore.PutBytes(c.ctx(), c.store, unknown, nil))
		c.produce(6)
		c.awaitEmptyDisks("t", 1, 2, 3)
		c.must(c.DeleteTopic(c.ctx(), "t"))
		c.await("the sweep", func() bool { return fmt.Sprint(c.store.Keys()) == "[cluster "+unknown+"]" })
	})
}

func TestRestoredClusterStopsThisOne(t *testing.T) {
	run(t, 1, "log.segment.delete.delay.ms=1000", "", func(c *cluster) {
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.must(errors.Join(remote.RaiseGeneration(c.ctx(), c.store, 1), c.folder().Claim(c.ctx(), manifest.Term{Generation: 1})))
		c.produce(6)
		c.wait(30 * time.Second)
		c.expectOffset(earliestLocal, 12)
		c.expectLog("a restored cluster has taken the bucket over", 1)
		c.expectMetric(`moldau_node_problems{kind="fenced"}`, 1)
		before := c.objects(".log")
		c.deleteRecords(24)
		c.must(c.DeleteTopic(c.ctx(), "t"))
		if c.wait(30 * time.Second); c.objects(".log") != before {
			t.Errorf("%d of %d segments are left", c.objects(".log"), before)
		}
	})
}

func TestCompactionByDefaultLeavesATieredTopicAlone(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.must(c.admin(func(a *kadm.Client) error {
			results, err := a.AlterBrokerConfigs(c.ctx(), []kadm.AlterConfig{{Name: "log.cleanup.policy", Value: new("compact")}})
			if err != nil {
				return err
			}
			return results[0].Err
		}))
		c.wait(time.Second)
		c.produce(6)
		c.awaitEmptyDisks("t", 1)
		c.expectRecords(1, 0)
	})
}

func TestRefusedSettings(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		for settings, want := range map[string]string{
			"cleanup.policy=compact,delete":                        "only supports topics with cleanup.policy=delete",
			"retention.ms=10 local.retention.ms=11":                "Invalid value 11 for configuration local.retention.ms: Value must not be more than retention.ms property value: 10",
			"retention.bytes=10 local.retention.bytes=-1":          "Value must not be -1 as retention.bytes value is set as 10.",
			"local.retention.ms=10 remote.copy.lag.ms=11":          "Value must not exceed local.retention.ms (effective value: 10)",
			"remote.log.copy.disable=true local.retention.bytes=5": "must be set to the identical value",
		} {
			if err := c.alter("t", settings); !errors.Is(err, kerr.InvalidConfig) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", settings, err, want)
			}
		}
		// With both this topic and a tiered one, each broker would stop.
		apache := broker.Topic{Name: "__remote_log_metadata", Partitions: 1}
		if _, err := c.CreateTopic(c.ctx(), apache); !errors.Is(err, kerr.InvalidTopicException) {
			t.Errorf("creating %s: %v", apache.Name, err)
		}
		c.must(c.alter("t", "remote.storage.enable=false remote.log.delete.on.disable=true"))
		c.createTopic(apache.Name, 1)
		if err := c.alter("t", "remote.storage.enable=true"); !errors.Is(err, kerr.InvalidConfig) {
			t.Errorf("tiering beside %s: %v", apache.Name, err)
		}
	})
}

package tieredtest

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/objectstore"
)

// replaceObjects gives the store the objects of another one, and no others.
func (c *cluster) replaceObjects(from *objectstore.Mem) {
	c.t.Helper()
	for _, key := range c.store.Keys() {
		c.must(c.store.Delete(c.ctx(), key))
	}
	for _, key := range from.Keys() {
		data, err := objectstore.GetAll(c.ctx(), from, key)
		c.must(err)
		c.must(objectstore.PutBytes(c.ctx(), c.store, key, data))
	}
}

// startOnOldCopy tiers the offsets 0 to 23 on node 1, and restarts it on a copy of the bucket that ends at 12. The
// offsets from 24 on stay on disk. It returns the right bucket, and a time between offsets 11 and 12.
func (c *cluster) startOnOldCopy() (right *objectstore.Mem, between time.Time) {
	c.t.Helper()
	c.produce(6)
	c.awaitEmptyDisks("t", 1)
	old, between := c.store.Clone(), time.Now()
	c.produce(6)
	c.awaitEmptyDisks("t", 1)
	c.must(c.Stop(1))
	right = c.store.Clone()
	c.replaceObjects(old)
	c.must(c.Restart(1))
	c.leader("t")
	c.produce(6)
	return right, between
}

// expectStorageError fetches until it gets KAFKA_STORAGE_ERROR, and accepts nothing else but empty answers.
func (c *cluster) expectStorageError(offset int64) {
	c.t.Helper()
	c.await("the fetch fails", func() bool {
		p := c.fetch(1, fetchRequest("t", offset))
		if len(p.RecordBatches) > 0 || p.ErrorCode != 0 && p.ErrorCode != kerr.KafkaStorageError.Code {
			c.t.Fatalf("a fetch at offset %d gets %d bytes and %v", offset, len(p.RecordBatches), kerr.ErrorForCode(p.ErrorCode))
		}
		return p.ErrorCode != 0
	})
}

const missingPartitions = `moldau_tiered_stalled_partitions{reason="missing"}`

func TestNobodySkipsWhatAnOldCopyOfTheBucketLacks(t *testing.T) {
	for name, mend := range map[string]func(c *cluster, right *objectstore.Mem) (start int64){
		"the objects come back":    func(c *cluster, right *objectstore.Mem) int64 { c.replaceObjects(right); return 0 },
		"the records are given up": func(c *cluster, _ *objectstore.Mem) int64 { c.deleteRecords(24); return 24 },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, "", "", func(c *cluster) {
				right, between := c.startOnOldCopy()
				c.expectStorageError(12)
				c.await("the records before the gap", func() bool { return len(c.fetch(1, fetchRequest("t", 10)).RecordBatches) > 0 })
				c.expectRecords(1, 24)
				for _, timestamp := range []int64{between.UnixMilli(), maxTimestamp} {
					if p := c.listAt(1, "t", timestamp); p.ErrorCode != kerr.KafkaStorageError.Code {
						t.Errorf("a search for %d gets %+v", timestamp, p)
					}
				}
				c.expectOffset(earliest, 0)
				c.expectOffset(earliestLocal, 24) // Nothing more leaves the disk for the wrong bucket.
				c.expectLog(`reason=missing partitions=1 err="t-0: the offsets 12 to 23 were moved to the bucket, but this bucket lacks them`, 1)
				if got := c.metric(missingPartitions); got != 1 {
					t.Errorf("%s is %v", missingPartitions, got)
				}

				start := mend(c, right)
				c.awaitEmptyDisks("t", 1)
				c.expectOffset(earliest, start)
				c.expectRecords(1, start)
				if got := c.metric(missingPartitions); got != 0 {
					t.Errorf("%s is still %v", missingPartitions, got)
				}
			})
		})
	}
}

func TestOldCopyWithOnlyDeletedRecordsDoesNotRaiseTheLogStart(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		c.startOnOldCopy()
		c.deleteRecords(14)
		c.expectStorageError(14)
		c.expectOffset(earliest, 14)
	})
}

func TestShareGroupWaitsAtWhatTheBucketLacks(t *testing.T) {
	run(t, 1, "", "", func(c *cluster) {
		right, _ := c.startOnOldCopy()
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
		}}
		_, err := c.SendToAnyNode(c.ctx(), req)
		c.must(err)
		cl, next := c.client(kgo.ShareGroup("g"), kgo.ConsumeTopics("t")), int64(0)
		defer cl.Close()
		expectUpTo := func(end int64) {
			ctx, cancel := context.WithTimeout(c.ctx(), 40*time.Second)
			defer cancel()
			for ctx.Err() == nil {
				for _, r := range cl.PollFetches(ctx).Records() {
					if next++; r.Offset != next-1 {
						t.Fatalf("got offset %d, want %d", r.Offset, next-1)
					}
				}
			}
			if next != end {
				t.Fatalf("the group has read up to offset %d, want %d", next, end)
			}
		}
		expectUpTo(12)
		c.replaceObjects(right)
		expectUpTo(36)
	})
}

func TestNewReplicaWaitsForWhatTheBucketLacks(t *testing.T) {
	run(t, 3, "min.insync.replicas=1", "", func(c *cluster) {
		c.reassign(1)
		c.awaitReplicas(1)
		right, _ := c.startOnOldCopy()
		c.reassign(1, 2)
		c.wait(30 * time.Second)
		c.expectLog("replica skipped the records that are in the bucket", 0)
		c.replaceObjects(right)
		c.awaitReplicas(1, 2)
		c.expectRecords(2, 0)
	})
}

// TestLeaderWithoutControllerExpiresNothing cuts the leader off, so that it would not learn of a longer retention.
func TestLeaderWithoutControllerExpiresNothing(t *testing.T) {
	run(t, 3, "", "retention.ms=120000", func(c *cluster) {
		c.produce(6)
		leader := c.leader("t")
		c.awaitEmptyDisks("t", leader)
		others := []int{leader%3 + 1, (leader+1)%3 + 1}
		c.must(c.Kill(others...))
		c.wait(3 * time.Minute)
		if p := c.listAt(leader, "t", earliest); p.ErrorCode != 0 || p.Offset != 0 {
			t.Errorf("the log starts at %d, with the error code %d", p.Offset, p.ErrorCode)
		}
		c.must(c.Restart(others...))
		c.await("the records expire", func() bool { return c.listAt(leader, "t", earliest).Offset > 0 })
	})
}

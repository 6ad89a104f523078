package tieredtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func (c *cluster) reassign(replicas ...int32) {
	c.t.Helper()
	c.must(c.admin(func(a *kadm.Client) error {
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign("t", 0, replicas)
		results, err := a.AlterPartitionAssignments(c.ctx(), req)
		return errors.Join(err, results.Error())
	}))
}

func (c *cluster) awaitReplicas(replicas ...int32) {
	c.t.Helper()
	c.await("the replicas are in sync", func() bool {
		topic, err := c.DescribeTopic(c.ctx(), "t")
		return err == nil && slices.Equal(topic.Partitions[0].Replicas, replicas) && len(topic.Partitions[0].InSync) == len(replicas)
	})
}

// produceIdempotent sends the first batch of a producer, and returns its offset.
func (c *cluster) produceIdempotent(offset int) int64 {
	c.t.Helper()
	b := batch.NewBuilder(batch.HeaderFields{ProducerID: 77, LeaderEpoch: -1})
	b.Append(time.Now().UnixMilli(), nil, value(offset))
	req := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{{
		Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}},
	}}}
	resp, err := c.SendToNode(c.ctx(), c.leader("t"), req)
	c.must(err)
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	c.must(kerr.ErrorForCode(p.ErrorCode))
	c.next = max(c.next, offset+1)
	return p.BaseOffset
}

// kafka#20201.
func TestNewReplicaCopiesOnlyWhatIsLocal(t *testing.T) {
	for setting, want := range map[string]int64{"false": 11, "true": 23} {
		run(t, 3, noSync+"min.insync.replicas=1 follower.fetch.last.tiered.offset.enable="+setting, "local.retention.bytes=8000", func(c *cluster) {
			c.reassign(1)
			c.awaitReplicas(1)
			c.produceIdempotent(0)
			c.produce(12)
			c.await("segments leave the disk", func() bool { return c.offset(earliestLocal) == 11 })
			c.must(c.alter("t", "local.retention.bytes=-2"))

			var calls atomic.Int32
			c.store.SetFaults(func(objectstore.Call) objectstore.Fault {
				if n := calls.Add(1); slices.Contains([]int32{1, 3, 6}, n) { // Each step of the start fails once.
					return objectstore.Fault{Err: errDown}
				}
				return objectstore.Fault{}
			})
			c.reassign(1, 2)
			c.awaitReplicas(1, 2)
			if local, start := c.listAt(2, "t", earliestLocal).Offset, c.listAt(2, "t", earliest); local != want || start.Offset != 0 || start.LeaderEpoch < 0 {
				t.Errorf("the new replica has the local start %d, want %d, and the start %+v", local, want, start)
			}
			c.expectRecords(2, 0)

			req := fetchRequest("t", 0)
			req.ReplicaID = 2
			if p := c.fetch(1, req); p.ErrorCode != kerr.OffsetMovedToTieredStorage.Code || p.HighWatermark != 25 || p.LogStartOffset != 0 {
				t.Errorf("a follower's fetch gets %+v", p)
			}

			c.must(c.Crash(2))
			c.must(c.Restart(2))
			c.awaitReplicas(1, 2)
			c.reassign(2)
			c.awaitReplicas(2)
			if at := c.produceIdempotent(0); at != 0 {
				t.Errorf("the new leader has appended a duplicate at offset %d", at)
			}
			c.expectRecords(2, 0)
		})
	}
}

// kafka#20201. logstore has the power cuts within the step on disk.
func TestNewReplicaCrashesAtEachCall(t *testing.T) {
	for at, reached := int32(1), true; reached; at++ {
		run(t, 3, noSync+"min.insync.replicas=1", "", func(c *cluster) {
			c.reassign(1)
			c.awaitReplicas(1)
			c.produceIdempotent(0)
			c.produce(6)
			c.awaitEmptyDisks("t", 1)
			c.awaitTidyBucket()
			var calls atomic.Int32
			c.store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Hang: calls.Add(1) >= at} })
			c.reassign(1, 2)
			c.wait(5 * time.Second)
			if reached = calls.Load() >= at; !reached && at < 4 {
				t.Errorf("the start has only %d calls", at-1)
			}
			c.must(c.Crash(2))
			c.store.SetFaults(nil)
			c.must(c.Restart(2))
			c.awaitReplicas(1, 2)
			c.reassign(2)
			c.awaitReplicas(2)
			if offset := c.produceIdempotent(0); offset != 0 {
				t.Errorf("after a crash at call %d, the new leader has appended a duplicate at offset %d", at, offset)
			}
			c.expectRecords(2, 0)
		})
	}
}

func TestEmptyReplicaCopiesATenth(t *testing.T) {
	const segments, batches = 100, 3
	run(t, 3, "min.insync.replicas=1", "local.retention.bytes=-2", func(c *cluster) {
		c.reassign(1)
		c.awaitReplicas(1)
		c.produce(segments * batches)
		segmentBytes := c.metric("moldau_replica_produced_bytes_total") / segments
		c.must(c.alter("t", fmt.Sprint("local.retention.bytes=", segments/10*segmentBytes)))
		c.await("nine tenths leave the disk", func() bool { return c.offset(earliestLocal) == int64(c.next*9/10) })
		c.reassign(1, 2)
		c.awaitReplicas(1, 2)
		copied := c.metric("moldau_replica_replication_out_bytes_total") / segmentBytes
		if t.Logf("the new replica has copied %v of %d segments", copied, segments); copied < segments/10 || copied > segments/10+1 {
			t.Fail()
		}
	})
}

// kafka#16237.
func TestReplicasThatRollDifferently(t *testing.T) {
	run(t, 3, "", "local.retention.bytes=-2", func(c *cluster) {
		for round := range 4 {
			// A replica that catches up appends several batches at once, and rolls elsewhere than its leader.
			down := c.leader("t")
			c.must(c.Stop(down))
			c.produce(4 + round)
			c.wait(3 * time.Second)
			c.must(c.Restart(down))
			c.must(c.WaitUntilStable(c.ctx(), time.Minute))
			c.expectOffset(earliest, 0)
		}
		c.must(c.alter("t", "local.retention.bytes=0"))
		c.awaitEmptyDisks("t", 1, 2, 3)
		c.awaitTidyBucket()
		c.restart(1, 2, 3)
		c.must(c.WaitUntilStable(c.ctx(), time.Minute))
		for node := 1; node <= 3; node++ {
			c.expectRecords(node, 0)
		}
		c.expectLog("level=ERROR", 0)
	})
}

func TestUncleanLeaderTruncatesTheManifestAndKeepsTheObjects(t *testing.T) {
	run(t, 3, "min.insync.replicas=1", "unclean.leader.election.enable=true", func(c *cluster) {
		c.reassign(1, 2)
		c.awaitReplicas(1, 2)
		c.produce(5)
		c.awaitEmptyDisks("t", 1, 2)
		c.must(c.Stop(2))
		c.must(c.Produce(c.ctx(), "t", make([]testcluster.Record, 3)))
		c.awaitEmptyDisks("t", 1)
		before := c.store.Keys()
		c.must(c.Kill(1))
		c.must(c.Restart(2))
		c.await("an unclean election", func() bool {
			id, _ := c.WaitForLeader(c.ctx(), time.Second, "t", 0)
			return id == 2
		})
		c.produce(6)
		c.must(c.Restart(1))
		c.awaitReplicas(1, 2)
		c.awaitEmptyDisks("t", 1, 2)
		c.wait(20 * time.Second)
		c.expectRecords(1, 0)
		c.expectRecords(2, 0)
		c.expectLog("the bucket has other records than this leader from offset 10 to 13", 1)
		for _, key := range before {
			if strings.HasSuffix(key, ".log") && !slices.Contains(c.store.Keys(), key) {
				t.Errorf("%s is deleted", key)
			}
		}
	})
}

// electTwice brings node 1 back as the leader, after node 2 has cut its offsets 10 to 15 from the manifest and uploaded others.
func (c *cluster) electTwice(between func()) {
	elect := func(from, to int) {
		c.must(c.Kill(from))
		c.must(c.Restart(to))
		c.await("an unclean election", func() bool {
			id, _ := c.WaitForLeader(c.ctx(), time.Second, "t", 0)
			return id == to
		})
	}
	c.reassign(1, 2)
	c.awaitReplicas(1, 2)
	c.produce(5)
	c.awaitEmptyDisks("t", 1, 2)
	c.must(c.Stop(2))
	c.produce(3)
	c.awaitEmptyDisks("t", 1)
	elect(1, 2)
	c.must(c.Produce(c.ctx(), "t", make([]testcluster.Record, 20)))
	c.awaitEmptyDisks("t", 2)
	between()
	elect(2, 1)
}

func TestSecondUncleanElectionBringsTieredRecordsBack(t *testing.T) {
	run(t, 3, "min.insync.replicas=1", "unclean.leader.election.enable=true", func(c *cluster) {
		c.electTwice(func() {})
		c.expectRecords(1, 0)
		c.must(c.Restart(2))
		c.awaitReplicas(1, 2)
		c.produce(2)
		c.awaitEmptyDisks("t", 1, 2)
		c.wait(20 * time.Second)
		c.expectRecords(1, 0)
		c.expectRecords(2, 0)
	})
}

// Without the manifest that was quarantined, the leader stalls. Its follower finds only the other history in the bucket, and
// must cut that off each time that it begins with it.
func TestNobodyTakesTheManifestOfAnotherHistory(t *testing.T) {
	run(t, 3, "min.insync.replicas=1", "unclean.leader.election.enable=true", func(c *cluster) {
		c.electTwice(func() {
			for _, key := range c.store.Keys() {
				if strings.Contains(key, "/cut/") {
					c.must(c.store.Delete(c.ctx(), key))
				}
			}
		})
		c.store.SetFaults(func(objectstore.Call) objectstore.Fault { return objectstore.Fault{Delay: 10 * time.Millisecond} })
		c.must(c.Restart(2))
		c.wait(30 * time.Second)
		c.expectLog("replica skipped the records that are in the bucket", 1)
		ctx, cancel := context.WithTimeout(c.ctx(), 20*time.Second)
		defer cancel()
		if got, err := c.ReadRecords(ctx, testcluster.RecordQuery{Topic: "t"}); err == nil {
			t.Errorf("a consumer gets %d records, with those of the other leader", len(got))
		}
		c.deleteRecords(16)
		c.awaitReplicas(1, 2)
	})
}

package replica_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFollowerSurvivesEachFailedWrite lets each call of a follower to its file system fail, once and for
// good. The follower must not panic. It must catch up afterwards, or have logged that it is offline.
func TestFollowerSurvivesEachFailedWrite(t *testing.T) {
	slow.Test(t)
	for _, times := range []int{1, -1} {
		for skip, reached := 0, true; reached; skip++ {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2)
				leader, follower := c.homes[0], c.homes[1]
				var calls atomic.Int64
				follower.fault.SetBeforeCallHook(func(vfs.FileSystemCall) { calls.Add(1) })
				follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpAny, Skip: skip, Times: times, Err: syscall.ENOSPC})
				playFollowerLife(c, 0)
				if reached = calls.Load() > int64(skip); !reached && skip < 20 {
					t.Fatalf("the follower makes only %d calls", skip)
				}
				follower.fault.ClearRules()
				time.Sleep(time.Minute)
				for range 3 {
					replicateOnce(t, leader, follower)
				}
				p := follower.partition()
				if p.Err() != nil && follower.log.Len() == 0 {
					t.Errorf("call %d: the replica is offline without a word: %v", skip, p.Err())
				}
				if p.Err() == nil && readValues(t, p, p.Log().StartOffset(), replica.Uncommitted) != readValues(t, leader.partition(), p.Log().StartOffset(), replica.Uncommitted) {
					t.Errorf("call %d: the follower has not caught up, it ends at %d", skip, p.Log().EndOffset())
				}
			})
		}
	}
}

// TestFollowerGoesOnAfterAFullDisk fills the follower's disk at each of its writes, until its life is over.
func TestFollowerGoesOnAfterAFullDisk(t *testing.T) {
	for _, flushMessages := range []int64{0, 1} {
		for skip, reached := 0, true; reached; skip++ {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 2)
				leader, follower := c.homes[0], c.homes[1]
				var writes atomic.Int64
				follower.fault.SetBeforeCallHook(func(call vfs.FileSystemCall) {
					if call.Op == vfs.OpWrite {
						writes.Add(1)
					}
				})
				follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Skip: skip, Times: -1, Err: syscall.ENOSPC})
				playFollowerLife(c, flushMessages)
				reached = writes.Load() > int64(skip)
				replicateOnce(t, leader, follower) // No new leader epoch will help it over what fails now.
				replicateOnce(t, leader, follower)
				follower.fault.ClearRules()
				p := follower.partition()
				for range 5 {
					time.Sleep(replica.RefreshEvery)
					p.Dir().RunMaintenance(time.Now(), false)
					follower.m.Refresh(time.Now(), p.Dir())
					synctest.Wait()
					replicateOnce(t, leader, follower)
				}
				if end := leader.partition().Log().EndOffset(); p.Err() != nil || p.Log().EndOffset() != end || p.Log().StartOffset() == 0 {
					t.Fatalf("write %d, flush.messages=%d: the follower has the offsets %d to %d, want the end %d; error: %v",
						skip, flushMessages, p.Log().StartOffset(), p.Log().EndOffset(), end, p.Err())
				}
			})
		}
	}
}

// playFollowerLife makes broker 2 append, roll, truncate, start again within a batch, lead, and follow again.
func playFollowerLife(c *cluster, flushMessages int64) {
	leader, follower := c.homes[0], c.homes[1]
	cfg := defaultTopicConfig()
	cfg.Log = logstore.Config{Delete: true, SegmentBytes: 200}
	leader.cfg["t"] = cfg
	cfg.Log.FlushMessages = flushMessages
	follower.cfg["t"] = cfg
	c.commitMetadata(topicRecords("t", id1, []int32{1, 2}, []int32{1})...)
	epoch := int32(0)
	elect := func(id int32) {
		epoch++
		c.commitMetadata(partitionRecord(id1, 0, []int32{1, 2}, []int32{id}, epoch))
	}
	replicate := func() {
		for range 3 {
			time.Sleep(2 * time.Second) // Longer than the pause after a failure.
			replicateOnce(c.t, leader, follower)
		}
	}
	for range 3 {
		mustProduce(c.t, leader.partition(), "a", "b")
		replicate()
	}
	elect(2)
	_, _ = follower.partition().Produce(time.Now(), batchOf("diverges"), replica.ProduceOptions{Acks: replica.AcksLeader})
	elect(1)
	mustProduce(c.t, leader.partition(), "c")
	replicate()
	start := mustProduce(c.t, leader.partition(), "d", "e", "f").Base + 1
	elect(1) // The new epoch ends a proposed ISR, which holds the high watermark back.
	if err := leader.partition().Log().AdvanceStartOffset(start); err != nil {
		c.t.Fatal(err)
	}
	replicate()
	elect(2)
	elect(1)
}

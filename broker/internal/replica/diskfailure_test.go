package replica_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

func TestFollowerFetchesAgainAfterFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.createTopic()
		leader, follower := c.homes[0], c.homes[1]
		mustProduce(t, leader.partition(), "x")
		follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC, Times: 1})
		replicateOnce(t, leader, follower)
		_, retry, ok := follower.partition().NextFetchRequest(time.Now())
		if ok || retry.IsZero() {
			t.Fatalf("fetches at once: %v, again at %v; want a pause", ok, retry)
		}
		time.Sleep(time.Until(retry))
		replicateOnce(t, leader, follower)
		if end := follower.partition().Log().EndOffset(); end != 1 || follower.cannotLead != nil {
			t.Errorf("the log ends at %d and the broker would stop for %v; want 1 and no call", end, follower.cannotLead)
		}
	})
}

func TestLeaderThatCannotWrite(t *testing.T) {
	for name, tc := range map[string]struct {
		isr    []int32
		op     vfs.Op
		err    error
		giveUp bool
	}{
		"the disk is full":            {[]int32{1, 2}, vfs.OpWrite, syscall.ENOSPC, false},
		"a write fails":               {[]int32{1, 2}, vfs.OpWrite, syscall.EIO, true},
		"a sync fails":                {[]int32{1, 2}, vfs.OpSync, syscall.EIO, true},
		"no other replica is in sync": {[]int32{1}, vfs.OpWrite, syscall.EIO, false},
		"no file descriptor is left":  {[]int32{1, 2}, vfs.OpWrite, syscall.EMFILE, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			c.commitMetadata(topicRecords("t", id1, []int32{1, 2}, tc.isr)...)
			h := c.homes[0]
			mustProduce(t, h.partition(), "x")
			h.fault.AddRule(vfs.FaultRule{Op: tc.op, Path: "*.log", Err: tc.err, Times: 1})
			p := h.partition()
			_, err := p.Produce(time.Now(), batchOf("y"), replica.ProduceOptions{Acks: replica.AcksLeader})
			if err = errors.Join(err, p.WaitUntilDurable(t.Context(), p.Log().EndOffset())); !errors.Is(err, tc.err) {
				t.Fatalf("writing ended with %v, want %v", err, tc.err)
			}
			if errors.Is(h.cannotLead, tc.err) != tc.giveUp {
				t.Errorf("the broker would stop for %v; want a call: %v", h.cannotLead, tc.giveUp)
			}
		})
	}
}

func TestOfflineReplicaIsElected(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopic()
	leader, follower := c.homes[0], c.homes[1]
	mustProduce(t, leader.partition(), "x")
	replicateOnce(t, leader, follower)
	follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.log", Err: syscall.EIO, Times: 1})
	if err := follower.partition().WaitUntilDurable(t.Context(), follower.partition().Log().EndOffset()); err == nil || follower.cannotLead != nil {
		t.Fatalf("the sync ended with %v and the broker would stop for %v; want an error and no call", err, follower.cannotLead)
	}
	c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: 2})
	if !errors.Is(follower.cannotLead, syscall.EIO) {
		t.Errorf("the broker would stop for %v, want the error of the sync", follower.cannotLead)
	}
}

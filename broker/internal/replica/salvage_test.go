package replica_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/scrub"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// repairOnce makes one attempt. The brokers with the given ids are away.
func repairOnce(t *testing.T, h *testBroker, away ...int32) {
	t.Helper()
	r := h.m.NewRepair(h.partition(), func(_ context.Context, _ *replica.Partition, q repair.Request) repair.Response {
		for _, id := range away {
			if id == q.Replica {
				return repair.Response{}
			}
		}
		res, err := reads.Fetch(h.c.homes[q.Replica-1].partition(), time.Now(), reads.Request{Offset: q.Offset, MaxBytes: 1 << 20, MinOne: true, Repair: true})
		switch {
		case isErrorOfType[*logstore.CorruptRangeError](err):
			return repair.Response{Status: repair.Corrupt, State: res.Source}
		case err != nil:
			return repair.Response{Status: repair.OutOfRange, State: res.Source}
		}
		return repair.Response{Status: repair.Served, Records: takeRecordBytes(t, res), State: res.Source}
	})
	if err := r.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// storeLosses does what the controller does with the report of a broker that has one partition.
func (h *testBroker) storeLosses() {
	for _, l := range h.m.UnstoredLosses() {
		text, _ := json.Marshal(map[string]any{"topic_id": l.TopicID, "losses": append(h.partition().StoredLosses(), l.Loss)})
		h.c.commitMetadata(&metadata.ConfigRecord{ResourceType: int8(controller.KindBroker), ResourceName: "-3", Name: "losses", Value: new(string(text))})
	}
}

// corruptFourthRecord is for a broker of newScrubbedBroker.
func (h *testBroker) corruptFourthRecord() {
	f, err := h.mem.OpenFile("/data/t-0/00000000000000000003.log", os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("y"), 1000)
		_, scrubErr := scrub.Segment(h.partition(), 3, nil)
		err = errors.Join(err, f.Sync(), f.Close(), scrubErr)
	}
	if err != nil {
		h.c.t.Fatal(err)
	}
}

// wantRanges compares the status, and the names of the metrics that have a series for the fourth record.
func (h *testBroker) wantRanges(when, wantMetric string, want ...scrubstate.Corruption) {
	h.c.t.Helper()
	if diff := cmp.Diff(want, h.m.ScrubStatus(h.m.Dirs()[0]).Corruption); diff != "" {
		h.c.t.Fatalf("%s: %s", when, diff)
	}
	registry, got := prometheus.NewRegistry(), ""
	registry.MustRegister(h.m.Collector())
	families, _ := registry.Gather()
	for _, f := range families {
		if labels := f.GetMetric()[0].GetLabel(); len(labels) == 3 && fmt.Sprint(labels[0].GetValue(), labels[1].GetValue(), labels[2].GetValue()) == "30t" {
			got += f.GetName()
		}
	}
	if got != wantMetric {
		h.c.t.Errorf("%s: the metric is %q, want %q", when, got, wantMetric)
	}
}

func TestOnlyNodeSalvagesOnceTheLossIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newScrubbedBroker(t)
		h.runFor(time.Minute)
		h.corruptFourthRecord()
		for range 2 { // A crash before the controller has stored the loss leaves the records as they are.
			h.m.StartScrub("t", -1)
			h.runFor(10 * time.Second)
			h.wantRanges("before the loss is stored", "", scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Salvage: &scrubstate.Salvage{IsAccepted: true}})
			h.mem = h.mem.SimulateCrash(nil, vfs.CrashLoseAll)
			h.fault, _ = vfs.NewFaultFS(h.mem), h.m.CloseUncleanly()
			h.start()
		}
		h.m.StartScrub("t", -1)
		h.runFor(5 * time.Second)
		h.storeLosses()
		h.runFor(5 * time.Second)
		h.wantRanges("afterwards", "moldau_replica_lost_offsets", scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Lost: true})
		if tails := h.store.Quarantine().Tails(); len(tails) != 1 || tails[0].Bytes() < 600_000 || !strings.Contains(h.log.String(), "records lost") {
			t.Errorf("the quarantine has %+v, and the log:\n%s", tails, &h.log)
		}
	})
}

func TestRetryOfALostBatchIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newSingleBroker(t)
		h.c.createTopic()
		send := func() error {
			_, err := h.partition().Append(time.Now(), txnBatch(7, 0, "v"), replica.AppendOptions{Acks: replica.AcksAll, Guard: producer.Trusted})
			return err
		}
		if err := send(); err != nil {
			t.Fatal(err)
		}
		endTxn(t, h.partition(), 8, true)
		corruptHeaderAt(t, h, 0)
		for range 2 {
			h.partition().ReportCorruption(time.Now())
			repairOnce(t, h)
			h.storeLosses()
		}
		h.partition().TrustTxns() // The coordinator has been asked.
		if err := send(); h.partition().NeedsRepair() || !isErrorOfType[*producer.OutOfOrderSequenceError](err) {
			t.Errorf("the retry gets %v", err)
		}
	})
}

// newClusterWithSmallSegments returns three brokers with a topic whose segments hold one record of 600,000 bytes.
func newClusterWithSmallSegments(t *testing.T) *cluster {
	c, cfg := newCluster(t, 3), defaultTopicConfig()
	cfg.Log.SegmentBytes = 1 << 20
	for _, h := range c.homes {
		h.cfg["t"] = cfg
	}
	c.createTopic()
	return c
}

func TestSalvageWaitsForTheOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithSmallSegments(t)
		leader, follower := c.homes[0], c.homes[1]
		produce := func() {
			mustProduce(t, leader.partition(), strings.Repeat("x", 600_000))
			for range 2 {
				replicateOnce(t, leader, follower)
				replicateOnce(t, leader, c.homes[2])
			}
		}
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		for range 6 {
			produce()
		}
		for _, h := range c.homes {
			h.corruptFourthRecord()
		}
		offer := scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Salvage: &scrubstate.Salvage{Unanswered: []int32{3}}}
		for range 3 {
			time.Sleep(time.Hour)
			repairOnce(t, leader, 3)
			repairOnce(t, follower, 3)
			leader.m.AcceptLosses([]scrubstate.Corruption{offer})
			leader.storeLosses()
		}
		leader.wantRanges("while a replica is away", "moldau_replica_unreadable_offsets", offer)
		offer.Salvage.Unanswered = nil
		for range 2 {
			repairOnce(t, c.homes[2])
			repairOnce(t, leader)
			leader.m.AcceptLosses([]scrubstate.Corruption{{Topic: "t", First: 2, Last: 2}, {Topic: "t", Partition: 1, Last: 9}})
			leader.storeLosses()
		}
		leader.wantRanges("before it is accepted", "moldau_replica_unreadable_offsets", offer)
		if produce(); follower.partition().Log().EndOffset() != 7 || readValues(t, leader.partition(), 6, replica.Committed) == "" {
			t.Error("appends or other reads have stopped")
		}

		leader.m.AcceptLosses([]scrubstate.Corruption{offer})
		leader.storeLosses()
		repairOnce(t, leader)
		leader.wantRanges("afterwards", "moldau_replica_lost_offsets", scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Lost: true})
		if repairOnce(t, follower, 3); !follower.partition().NeedsRebuild() {
			t.Error("the follower does not rebuild")
		}
		if replicateOrRebuild(t, leader, follower); follower.partition().NeedsRepair() || len(follower.store.Quarantine().Tails()) > 0 {
			t.Errorf("the follower had no record to keep aside, and logs:\n%s", &follower.log)
		}
	})
}

// A replica that could not refill the leader may have records that the leader has given up. Its rebuild must not destroy them.
func TestRebuildQuarantinesWhatTheLeaderHasGivenUp(t *testing.T) {
	for _, hasRoom := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			c := newClusterWithSmallSegments(t)
			leader, follower := c.homes[0], c.homes[1]
			c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
			for range 6 {
				mustProduce(t, leader.partition(), strings.Repeat("x", 600_000))
				replicateOnce(t, leader, follower)
			}
			leader.corruptFourthRecord()
			for range 2 {
				if err := leader.m.NewRepair(leader.partition(), func(context.Context, *replica.Partition, repair.Request) repair.Response {
					return repair.Response{Status: repair.Corrupt}
				}).Run(t.Context()); err != nil {
					t.Fatal(err)
				}
				leader.m.AcceptLosses([]scrubstate.Corruption{{Topic: "t", First: 3, Last: 3}})
				leader.storeLosses()
			}

			follower.partition().Step(time.Now(), state.LogUnverified{})
			r := follower.m.Rebuilder.NewRebuild(follower.partition(), copyFrom(t, leader))
			defer r.Close()
			if !hasRoom {
				follower.fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "new/t-0/*.log", Err: syscall.ENOSPC})
			}
			for range 20 {
				if _, err := r.Step(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if isInPlace := strings.Contains(follower.log.String(), "no second copy"); isInPlace == hasRoom {
				t.Errorf("with room for a copy %v, the follower logs %s", hasRoom, &follower.log)
			}
			tails := follower.store.Quarantine().Tails()
			if len(tails) != 1 || tails[0].From != 3 || tails[0].End() != 4 || tails[0].Bytes() < 600_000 || tails[0].MissingOffsets() > 0 {
				t.Errorf("with room for a copy %v, the quarantine has %+v", hasRoom, tails)
			}
		})
	}
}

// The leader has lost the records 1 to 4 to one bad sector, one follower the records 3 and 4, and the other 1 to 3.
func TestSalvageKeepsWhatAnotherReplicaCanRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterWithSmallSegments(t)
		leader, follower := c.homes[0], c.homes[1]
		c.commitMetadata(&metadata.PartitionChangeRecord{TopicID: id1, Leader: metadata.LeaderAsBefore, ISR: []int32{1}})
		for i := range 6 {
			mustProduce(t, leader.partition(), fmt.Sprint(i))
			replicateOnce(t, leader, follower)
			replicateOnce(t, leader, c.homes[2])
		}
		zero := func(h *testBroker, from, to int64) {
			const path = "/data/t-0/00000000000000000000.log"
			data, _ := vfs.ReadFile(h.mem, path)
			f, err := h.mem.OpenFile(path, os.O_RDWR, 0)
			if size := int64(len(data) / 6); err == nil {
				_, err = f.WriteAt(make([]byte, (to-from)*size), from*size)
				_, scrubErr := scrub.Segment(h.partition(), 0, nil)
				err = errors.Join(err, f.Close(), scrubErr)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		zero(leader, 1, 5)
		zero(follower, 3, 5)
		zero(c.homes[2], 1, 4)
		repairOnce(t, leader)
		offer := scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Salvage: &scrubstate.Salvage{}}
		leader.wantRanges("before it is accepted", "moldau_replica_unreadable_offsets", offer)
		leader.m.AcceptLosses([]scrubstate.Corruption{offer})
		leader.storeLosses()
		repairOnce(t, leader)
		leader.wantRanges("afterwards", "moldau_replica_lost_offsets", scrubstate.Corruption{Topic: "t", First: 3, Last: 3, Lost: true})
		var got []int64
		for b, err := range leader.partition().Log().Batches(0, 6) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, b.BaseOffset())
		}
		if diff := cmp.Diff([]int64{0, 1, 2, 4, 5}, got); diff != "" {
			t.Error(diff)
		}
	})
}

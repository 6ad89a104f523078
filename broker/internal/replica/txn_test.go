package replica_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TestShardLogInTransactions checks that a coordinator can append records as part of a producer's
// transaction. The first append needs a verification guard, and a marker ends the transaction.
func TestShardLogInTransactions(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	log := p.AsCoordinatorLog(p.LeaderAndISR().LeaderEpoch).(coordinator.TxnLog)
	recs := []coordinator.Record{{Key: []byte("k"), Value: []byte("v")}}
	within := coordinator.TxnIdentity{ProducerID: 7, Epoch: 1}
	_, err := log.AppendTransactional(time.Now(), within, recs)
	if _, ok := errors.AsType[*producer.UnverifiedTxnError](err); !ok || !isAppendRejected(err) {
		t.Fatalf("without a guard: %v", err)
	}
	g, err := p.StartTxnVerification(time.Now(), producer.TxnVerificationRequest{ProducerID: 7, Epoch: 1, FirstSequence: -1, EpochBump: true})
	if err != nil {
		t.Fatal(err)
	}
	within.Guard = uint64(g)
	for range 2 { // Only the first append of the transaction needs the guard.
		if _, err := log.AppendTransactional(time.Now(), within, recs); err != nil {
			t.Fatal(err)
		}
		within.Guard = 0
	}
	old := coordinator.TxnMarker{ProducerID: 7, Epoch: 1, Commit: true, Version: 2}
	if err := log.AppendTxnMarker(time.Now(), old); !isAppendRejected(err) {
		t.Errorf("marker of version 2 with the transaction's epoch: %v", err)
	}
	if err := log.AppendTxnMarker(time.Now(), coordinator.TxnMarker{ProducerID: 7, Epoch: 2, Commit: true, CoordinatorEpoch: 3, Version: 2}); err != nil {
		t.Fatal(err)
	}
	var got []batch.Batch
	if err := log.Replay(t.Context(), func(b batch.Batch) error { got = append(got, b); return nil }); err != nil {
		t.Fatal(err)
	}
	if len(got) != 3 || !got[0].IsTransactional() || got[0].ProducerID() != 7 || got[0].IsControl() || !got[2].IsControl() || got[2].ProducerEpoch() != 2 {
		t.Errorf("the log holds %d batches: %v", len(got), got)
	}
	if p.Log().ProducerStates()[0].CoordinatorEpoch != 3 {
		t.Errorf("producers: %+v", p.Log().ProducerStates())
	}
}

// TestCoordinatorsBatchesHaveTheTopicsTimestampType checks that transaction markers and coordinator
// records have the LogAppendTime flag exactly if their topic uses LogAppendTime.
func TestCoordinatorsBatchesHaveTheTopicsTimestampType(t *testing.T) {
	for _, stamps := range []bool{false, true} {
		h := newSingleBroker(t)
		cfg := defaultTopicConfig()
		cfg.Rules.LogAppendTime = stamps
		h.cfg["t"] = cfg
		h.c.createTopic()
		p := h.partition()
		log := p.AsCoordinatorLog(p.LeaderAndISR().LeaderEpoch).(coordinator.TxnLog)
		now := time.UnixMilli(1_700_000_000_000)
		if _, err := log.Append(now, coordinatorRecords("a", "b")); err != nil {
			t.Fatal(err)
		}
		if err := log.AppendTxnMarker(now, coordinator.TxnMarker{ProducerID: 7, Epoch: 1, Commit: true}); err != nil {
			t.Fatal(err)
		}
		marker := batch.NewEndTxnMarker(batch.HeaderFields{ProducerID: 7, ProducerEpoch: 1}, false, 0, now.UnixMilli())
		if _, err := p.Append(now, marker, replica.AppendOptions{Acks: replica.AcksAll, Origin: producer.Coordinator}); err != nil {
			t.Fatal(err)
		}
		seen := 0
		err := log.Replay(t.Context(), func(b batch.Batch) error {
			seen++
			if b.UsesLogAppendTime() != stamps || b.BaseTimestamp() != now.UnixMilli() || b.MaxTimestamp() != now.UnixMilli() {
				t.Errorf("batch %d of a topic with LogAppendTime %v: %v, from %d to %d", seen, stamps, b.UsesLogAppendTime(), b.BaseTimestamp(), b.MaxTimestamp())
			}
			return b.CheckCRC()
		})
		if err != nil || seen != 3 {
			t.Errorf("%d batches, %v", seen, err)
		}
	}
}

func isAppendRejected(err error) bool {
	_, ok := errors.AsType[*coordinator.AppendRejectedError](err)
	return ok
}

// A corrupt range in an open transaction may have been its abort marker. A commit marker would then bring the
// aborted records back. It may also have been its commit marker, and the bucket would keep an abort for good.
func TestMarkerWaitsForTheRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.createTopic()
		h := c.homes[0]
		p, first := h.partition(), txnBatch(7, 0, "aborted")
		if _, err := p.Append(time.Now(), first, replica.AppendOptions{Acks: replica.AcksLeader, Guard: producer.Trusted}); err != nil {
			t.Fatal(err)
		}
		mustProduce(t, p, "damaged")
		mustProduce(t, p, "intact")
		replicateOnce(t, h, c.homes[1])
		replicateOnce(t, h, c.homes[1])
		corruptHeaderAt(t, h, len(first))

		meta := batch.DefaultHeaderFields(0, -1)
		meta.ProducerID, meta.ProducerEpoch, meta.Transactional = 7, 0, true
		for _, commit := range []bool{true, false} {
			marker := batch.NewEndTxnMarker(meta, commit, 0, time.Now().UnixMilli())
			if _, err := p.Append(time.Now(), marker, replica.AppendOptions{Acks: replica.AcksLeader, Origin: producer.Coordinator}); !errors.Is(err, replica.ErrEarlierTxnOpen) {
				t.Errorf("commit %v: the marker gets %v, want ErrEarlierTxnOpen", commit, err)
			}
		}
		if repairOnce(t, h); p.NeedsRepair() {
			t.Fatal("the follower has not repaired the leader")
		}
		endTxn(t, p, 7, false)
	})
}

// A promoted topic has an open transaction of its source, with a corrupt range.
func TestProducerWaitsForItsMirroredNamesake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.createTopic()
		h := c.homes[0]
		p, first := h.partition(), txnBatch(7+batch.MirrorProducerStep, 0, "open")
		produce := func(b batch.Batch) error {
			_, err := p.Append(time.Now(), b, replica.AppendOptions{Acks: replica.AcksLeader, Guard: producer.Trusted})
			return err
		}
		if err := produce(first); err != nil {
			t.Fatal(err)
		}
		mustProduce(t, p, "damaged")
		mustProduce(t, p, "intact")
		replicateOnce(t, h, c.homes[1])
		replicateOnce(t, h, c.homes[1])
		corruptHeaderAt(t, h, len(first))
		p.ExpectSourceTxns()
		if own, other := produce(txnBatch(7, 0, "own")), produce(txnBatch(8, 0, "other")); !errors.Is(own, replica.ErrEarlierTxnOpen) || other != nil {
			t.Errorf("the namesake gets %v, and another producer %v", own, other)
		}
	})
}

// The earlier leader has not known the transaction of the source, which lies below the log start.
func TestLateAbortWaitsForItsLocalNamesake(t *testing.T) {
	h := newSingleBroker(t)
	h.c.createTopic()
	p := h.partition()
	produce := func(id int64, sequence int32) {
		t.Helper()
		if _, err := p.Append(time.Now(), txnBatch(id, sequence, "v"), replica.AppendOptions{Acks: replica.AcksLeader, Guard: producer.Trusted}); err != nil {
			t.Fatal(err)
		}
	}
	produce(7+batch.MirrorProducerStep, 0)
	produce(7, 0)
	if err := p.Log().AdvanceStartOffset(1); err != nil {
		t.Fatal(err)
	}
	p.ExpectSourceTxns()
	if produce(7, 1); p.Log().EndOffset() != 3 {
		t.Error("the abort has come within the local transaction")
	}
	endTxn(t, p, 7, true)
	if mustProduce(t, p, "next"); len(p.Log().OpenTransactions()) > 0 {
		t.Error("the transaction of the source stays open")
	}
}

func corruptHeaderAt(t *testing.T, h *testBroker, position int) {
	t.Helper()
	log := h.partition().Log()
	f, err := h.mem.OpenFile("/data/t-0/00000000000000000000.log", os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(make([]byte, batch.HeaderLen), int64(position))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := log.Scrub(0, logstore.ScrubOptions{}); err != nil || log.CorruptionFrom(0) == nil {
		t.Fatalf("the leader knows of no hole: %v", err)
	}
}

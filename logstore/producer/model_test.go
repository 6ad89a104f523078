package producer

import (
	"errors"
	"math"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// stateModel is a simple model of a StateManager. It stores every appended batch, and computes each
// answer by scanning them.
type stateModel struct {
	events []modelBatch
	hw     int64
	loaded int // Number of events that the last loaded snapshot covers.
}

type modelBatch struct {
	testHeader
	abort       bool
	coordinator int32
}

func (e modelBatch) lastOffset() int64 { return e.offset + int64(max(e.count, 1)) - 1 }

func (e modelBatch) lastSeq() int32 { return seqPlus(e.seq, max(e.count, 1)-1) }

// seqPlus adds n to a sequence number. The sequence wraps from math.MaxInt32 to 0.
func seqPlus(seq, n int32) int32 {
	for range n {
		if seq == math.MaxInt32 {
			seq = 0
		} else {
			seq++
		}
	}
	return seq
}

// batchesOfProducer returns the events of one producer.
func (h *stateModel) batchesOfProducer(pid int64) (list []modelBatch) {
	for _, e := range h.events {
		if e.pid == pid {
			list = append(list, e)
		}
	}
	return list
}

// recentBatches returns the producer's batches that are kept for duplicate detection, oldest first.
func (h *stateModel) recentBatches(pid int64) (list []modelBatch) {
	epoch := int16(-1)
	for i, e := range h.events {
		if e.pid != pid {
			continue
		}
		if e.epoch != epoch {
			epoch, list = e.epoch, nil
		}
		if !e.control {
			list = append(list, e)
		}
		keep := 5
		if i < h.loaded {
			keep = 1
		}
		list = list[max(0, len(list)-keep):]
	}
	return list
}

type modelTxn struct {
	first, marker int64 // Offsets. marker is -1 while the transaction is open.
	pid           int64
	seenDecided   bool // It ended before the last snapshot load, so it is stable at any high watermark.
}

// txns returns all open and completed transactions, sorted by first offset.
func (h *stateModel) txns() (list []modelTxn) {
	for i, e := range h.events {
		open := slices.IndexFunc(list, func(s modelTxn) bool { return s.pid == e.pid && s.marker < 0 })
		switch {
		case e.control && open >= 0:
			list[open].marker = e.offset
			list[open].seenDecided = i < h.loaded
		case !e.control && e.txn && open < 0:
			list = append(list, modelTxn{first: e.offset, marker: -1, pid: e.pid})
		}
	}
	return list
}

func (h *stateModel) openTxnFirstOffset(pid int64) int64 {
	for _, s := range h.txns() {
		if s.pid == pid && s.marker < 0 {
			return s.first
		}
	}
	return -1
}

func (h *stateModel) firstUnstableOffset() int64 {
	for _, s := range h.txns() {
		if s.marker < 0 || (s.marker >= h.hw && !s.seenDecided) {
			return s.first
		}
	}
	return -1
}

func (h *stateModel) producerEpoch(pid int64) int16 {
	if list := h.batchesOfProducer(pid); len(list) > 0 {
		return list[len(list)-1].epoch
	}
	return -1
}

func (h *stateModel) coordinatorEpoch(pid int64) int32 {
	for _, e := range slices.Backward(h.batchesOfProducer(pid)) {
		if e.control {
			return e.coordinator
		}
	}
	return -1
}

// expectedBatchResult returns the expected result of CheckDataBatch for a client's batch: "ok", "duplicate" or
// the kind of error.
func (h *stateModel) expectedBatchResult(e modelBatch) string {
	if len(h.events) == 0 && e.seq != 0 {
		return "sequence"
	}
	if len(h.batchesOfProducer(e.pid)) == 0 {
		return "ok"
	}
	window := h.recentBatches(e.pid)
	for _, w := range window {
		first := h.openTxnFirstOffset(e.pid)
		hasEnded := e.txn && h.coordinatorEpoch(e.pid) >= 0 && (first < 0 || w.offset < first)
		if w.epoch == e.epoch && w.seq == e.seq && w.lastSeq() == e.lastSeq() && !hasEnded {
			return "duplicate"
		}
	}
	next := int32(0)
	if h.producerEpoch(e.pid) == e.epoch && len(window) > 0 {
		next = seqPlus(window[len(window)-1].lastSeq(), 1)
	}
	switch {
	case e.epoch < h.producerEpoch(e.pid):
		return "epoch"
	case e.seq != next:
		return "sequence"
	case h.openTxnFirstOffset(e.pid) >= 0 && !e.txn:
		return "transaction"
	}
	return "ok"
}

func (h *stateModel) expectedMarkerResult(e modelBatch, version int16) string {
	epoch := h.producerEpoch(e.pid)
	again := e.epoch == epoch && h.openTxnFirstOffset(e.pid) < 0
	switch {
	case e.epoch < epoch, version == 2 && e.epoch == epoch && !again:
		return "epoch"
	case e.coordinator < h.coordinatorEpoch(e.pid):
		return "coordinator"
	}
	return "ok"
}

func resultLabel(v BatchCheckResult, err error) string {
	switch {
	case errors.As(err, new(*StaleEpochError)):
		return "epoch"
	case errors.As(err, new(*OutOfOrderSequenceError)):
		return "sequence"
	case errors.As(err, new(*InvalidTxnStateError)):
		return "transaction"
	case errors.As(err, new(*CoordinatorFencedError)):
		return "coordinator"
	case err != nil:
		return err.Error()
	case v.Duplicate:
		return "duplicate"
	}
	return "ok"
}

// snapshotEntries returns the expected result of ListProducers.
func (h *stateModel) snapshotEntries() []SnapshotEntry {
	list := []SnapshotEntry{}
	for pid := range int64(4) {
		events := h.batchesOfProducer(pid)
		if len(events) == 0 {
			continue
		}
		e := SnapshotEntry{
			ProducerID: pid, Epoch: h.producerEpoch(pid), LastSequence: -1, LastOffset: -1,
			TimestampMs: events[len(events)-1].ts, CoordinatorEpoch: h.coordinatorEpoch(pid), TxnFirst: h.openTxnFirstOffset(pid),
		}
		if w := h.recentBatches(pid); len(w) > 0 {
			last := w[len(w)-1]
			e.LastSequence, e.LastOffset, e.OffsetDelta = last.lastSeq(), last.lastOffset(), max(last.count, 1)-1
		}
		list = append(list, e)
	}
	return list
}

// modelTester holds a StateManager and its model. The test applies the same batches to both.
type modelTester struct {
	s   *StateManager
	h   stateModel
	end int64
}

// TestStateAgainstHistory applies random batches, markers and restarts to a StateManager, and
// compares it with a simple model after every step.
func TestStateAgainstHistory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &modelTester{s: New(expiry)}
		t.Repeat(map[string]func(*rapid.T){
			"client":  w.appendFromClient,
			"replica": w.appendAsFollower,
			"marker":  w.appendMarker,
			"plain": func(t *rapid.T) {
				w.apply(t, modelBatch{pid: -1, epoch: -1, seq: -1, count: 2})
			},
			"restart": w.reloadFromSnapshot,
			"high watermark": func(t *rapid.T) {
				w.h.hw = max(w.h.hw, rapid.Int64Range(0, w.end).Draw(t, "hw"))
				w.s.RemoveTxnsBelowHighWatermark(w.h.hw)
			},
			"": w.compare,
		})
	})
}

func (w *modelTester) compare(t *rapid.T) {
	if err := w.s.checkInvariants(); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(w.h.snapshotEntries(), w.s.ListProducers()); diff != "" {
		t.Fatalf("entries (-want +got):\n%s", diff)
	}
	got, ok := w.s.FirstUnstableOffset()
	if !ok {
		got = -1
	}
	if got != w.h.firstUnstableOffset() || w.s.AppliedEndOffset() != w.end {
		t.Fatalf("first unstable %d, want %d; map end %d, want %d", got, w.h.firstUnstableOffset(), w.s.AppliedEndOffset(), w.end)
	}
}

// apply applies e to the StateManager and to the model, and checks the transaction that e completes,
// if any.
func (w *modelTester) apply(t *rapid.T, e modelBatch) {
	e.offset, e.ts = w.end, w.end*10
	w.end = e.lastOffset() + 1
	var m *TxnMarker
	if e.control {
		m = &TxnMarker{Abort: e.abort, CoordinatorEpoch: e.coordinator}
	}
	before := w.h.openTxnFirstOffset(e.pid)
	w.h.events = append(w.h.events, e)
	done := w.s.ApplyBatch(e.batch(), m)
	if (done != nil) != (e.control && before >= 0) {
		t.Fatalf("completed %+v, open since %d", done, before)
	}
	if done == nil {
		return
	}
	stable := w.end
	for _, o := range slices.Backward(w.h.txns()) {
		if o.marker < 0 {
			stable = o.first
		}
	}
	want := CompletedTxn{ProducerID: e.pid, First: before, Last: e.offset, Aborted: e.abort, LastStable: stable}
	if diff := cmp.Diff(want, *done); diff != "" {
		t.Fatalf("completed (-want +got):\n%s", diff)
	}
}

// drawBatch returns a random data batch. It is valid, a duplicate, or has a slightly wrong sequence, epoch
// or transactional flag.
func (w *modelTester) drawBatch(t *rapid.T) modelBatch {
	pid := rapid.Int64Range(0, 3).Draw(t, "pid")
	window := w.h.recentBatches(pid)
	next := int32(math.MaxInt32 - 5)
	if len(window) > 0 {
		next = seqPlus(window[len(window)-1].lastSeq(), 1)
	} else if w.h.producerEpoch(pid) >= 0 {
		next = 0
	}
	epoch := max(0, w.h.producerEpoch(pid))
	switch twist := rapid.IntRange(0, 7).Draw(t, "twist"); {
	case twist == 0:
		next = max(0, next+rapid.Int32Range(-6, 1).Draw(t, "shift"))
	case twist == 1:
		epoch, next = epoch+1, 0
	case twist == 2:
		epoch = max(0, epoch-1)
	case twist == 3 && len(window) > 0:
		again := window[rapid.IntRange(0, len(window)-1).Draw(t, "which")]
		return modelBatch{pid: pid, epoch: again.epoch, seq: again.seq, count: again.count, txn: again.txn}
	}
	txn := w.h.openTxnFirstOffset(pid) >= 0
	if rapid.IntRange(0, 3).Draw(t, "flip") == 0 {
		txn = !txn
	}
	return modelBatch{pid: pid, epoch: epoch, seq: next, count: rapid.Int32Range(1, 3).Draw(t, "count"), txn: txn}
}

func (w *modelTester) appendFromClient(t *rapid.T) {
	e := w.drawBatch(t)
	want := w.h.expectedBatchResult(e)
	v, err := w.s.CheckDataBatch(e.batch(), Client, Trusted)
	if got := resultLabel(v, err); got != want {
		t.Fatalf("%+v: %s, want %s", e, got, want)
	}
	if want == "ok" {
		w.apply(t, e)
	}
}

func (w *modelTester) appendAsFollower(t *rapid.T) {
	e := w.drawBatch(t)
	if got := resultLabel(w.s.CheckDataBatch(e.batch(), Replica, Trusted)); got != "ok" {
		t.Fatalf("%+v: %s", e, got)
	}
	w.apply(t, e)
}

func (w *modelTester) appendMarker(t *rapid.T) {
	pid := rapid.Int64Range(0, 3).Draw(t, "pid")
	e := modelBatch{
		pid: pid, epoch: max(0, w.h.producerEpoch(pid)+rapid.Int16Range(-1, 1).Draw(t, "epoch")), control: true,
		abort:       rapid.Bool().Draw(t, "abort"),
		coordinator: max(0, w.h.coordinatorEpoch(pid)+rapid.Int32Range(-1, 1).Draw(t, "coordinator")),
	}
	version := rapid.Int16Range(0, 2).Draw(t, "version")
	want := w.h.expectedMarkerResult(e, version)
	err := w.s.CheckTxnMarker(e.batch(), TxnMarker{Abort: e.abort, CoordinatorEpoch: e.coordinator}, Coordinator, version)
	if got := resultLabel(BatchCheckResult{}, err); got != want {
		t.Fatalf("%+v, version %d: %s, want %s", e, version, got, want)
	}
	if want == "ok" {
		w.apply(t, e)
	}
}

// reloadFromSnapshot loads the state from a snapshot of itself.
func (w *modelTester) reloadFromSnapshot(t *rapid.T) {
	entries, err := DecodeSnapshot(w.s.EncodeSnapshot())
	if err != nil {
		t.Fatal(err)
	}
	w.s.LoadSnapshot(entries, w.end)
	w.h.loaded = len(w.h.events)
}

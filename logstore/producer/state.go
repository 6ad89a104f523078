// Package producer tracks the producers of one partition: which batch each idempotent producer may
// send next, which transactions are open, and the last stable offset.
//
// StateManager holds this state. Its method CheckDataBatch decides whether a batch may be appended.
// ApplyBatch updates the state after the append, and during recovery. Batches must be passed in log
// order. StateManager accesses neither the clock nor files. Begin with state.go, then read check.go
// for the rules, snapshot.go for the snapshots that avoid replaying the whole log at startup, and
// aborted.go for the transaction index.
//
// The package follows the rules of Kafka's classes ProducerStateManager and ProducerAppendInfo
// (KIP-98, KIP-360, KIP-890). It remembers the last five batches of each producer. A new batch is a
// duplicate only if it matches one of them exactly. A snapshot stores only the last batch of each
// producer, so recall.go finds the others when a producer repeats them.
//
// A transaction may begin in a partition only if the coordinator has added the partition to the
// transaction; guard.go checks this. Otherwise the coordinator would never write a marker to that
// partition, and the transaction would hang.
//
// Package logstore reads and writes the files. The broker's API layer maps the errors to error codes,
// and asks the coordinator to verify transactions.
package producer

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// windowBatches is how many recent batches of each producer are remembered to detect duplicates. Five
// are enough, because an idempotent producer has at most five requests in flight.
const windowBatches = 5

// StateManager holds the state of all producers of one partition.
//
// It is not safe for concurrent use. Only the goroutine that owns the partition may call its methods.
//
// The tests verify these invariants:
//
//   - A producer's entry has an open transaction if and only if the list "ongoing" contains that
//     transaction.
//   - The lists "ongoing" and "unreplicated" are sorted by first offset.
//   - Every stored offset is below mapEnd, the offset up to which batches have been applied.
type StateManager struct {
	expiry    time.Duration
	producers producerTable

	txns *txnLists // Nil until the first transaction, which most partitions never have.

	mapEnd int64

	// searchedFrom is the offset at which the search for a producer's earlier batches continues (recall.go). Only the
	// producers of the last snapshot can have an entry.
	searchedFrom map[int64]int64

	verifying map[int64]*pendingTxnVerification // Pending transaction verifications, by producer id.
	lastGuard VerificationGuard                 // Most recently issued verification guard.
}

type txnLists struct {
	ongoing      []txnOffsetRange // Open transactions, by first offset.
	unreplicated []txnOffsetRange // Ended transactions whose marker is not yet below the high watermark.
}

// readTxns returns the lists for a caller that does not change them.
func (s *StateManager) readTxns() (t txnLists) {
	if s.txns != nil {
		t = *s.txns
	}
	return t
}

// producerEntry is the state of one producer. Keep it small and free of pointers, because every client
// restart may add an entry.
type producerEntry struct {
	timestampMs      int64
	txnFirst         int64 // First offset of the open transaction, or -1.
	coordinatorEpoch int32 // From the last marker, or -1.
	epoch            int16
	n                int8 // Number of batches in window, oldest first.
	isFromSnapshot   bool // The log may have batches of this epoch before those in window.
	window           [windowBatches]batchMetadata
}

// batchMetadata describes one of a producer's recent batches, kept to detect duplicates.
type batchMetadata struct {
	lastOffset  int64
	timestampMs int64
	lastSeq     int32
	offsetDelta int32 // Last offset minus first offset.
}

func metadataOf(h batch.Batch) batchMetadata {
	return batchMetadata{lastOffset: h.LastOffset(), timestampMs: h.MaxTimestamp(), lastSeq: h.LastSequence(), offsetDelta: h.LastOffsetDelta()}
}

func (a batchMetadata) firstSeq() int32    { return (a.lastSeq - a.offsetDelta) & math.MaxInt32 }
func (a batchMetadata) firstOffset() int64 { return a.lastOffset - int64(a.offsetDelta) }

// txnOffsetRange is the offset range of one transaction. Once the transaction has ended, the range
// ends at its commit or abort marker.
type txnOffsetRange struct {
	first, last int64
	producerID  int64
}

func compareTxnsByFirstOffset(a, b txnOffsetRange) int { return cmp.Compare(a.first, b.first) }

// CompletedTxn is a transaction that has ended in this partition.
type CompletedTxn struct {
	ProducerID int64
	First      int64 // Offset of its first batch in this partition.
	Last       int64 // Offset of its marker.
	Aborted    bool
	// LastStable is the partition's last stable offset after this transaction has ended. The
	// transaction index stores it.
	LastStable int64
}

// SnapshotEntry describes a producer, for snapshots and DescribeProducers.
type SnapshotEntry struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // Last sequence of the last data batch, or -1.
	LastOffset       int64 // Last offset of the last data batch, or -1 if only a marker is known.
	OffsetDelta      int32 // Last offset minus first offset of the last data batch.
	TimestampMs      int64 // Timestamp of the last batch or marker.
	CoordinatorEpoch int32 // Coordinator epoch of the last marker, or -1.
	TxnFirst         int64 // First offset of the open transaction, or -1.
}

// TxnMarker is the content of a transaction marker.
type TxnMarker struct {
	Abort            bool
	CoordinatorEpoch int32
}

// New returns the state of an empty partition. expiry is how long an idle producer is
// remembered: Kafka's producer.id.expiration.ms, by default 24 hours.
func New(expiry time.Duration) *StateManager { return &StateManager{expiry: expiry} }

// SetProducerIDExpiration changes how long idle producers are remembered.
func (s *StateManager) SetProducerIDExpiration(expiry time.Duration) { s.expiry = expiry }

// AppliedEndOffset returns the offset up to which batches have been applied. Snapshot files are named
// after this offset.
func (s *StateManager) AppliedEndOffset() int64 { return s.mapEnd }

// SetAppliedEndOffset advances AppliedEndOffset to offset. It is used to skip batches without a
// producer id, which need not be applied.
func (s *StateManager) SetAppliedEndOffset(offset int64) { s.mapEnd = max(s.mapEnd, offset) }

// ProducerCount returns the number of producers.
func (s *StateManager) ProducerCount() int { return s.producers.len() }

// ApplyBatch updates the state after a batch was appended. m is the transaction marker of a control
// batch, or nil. If the batch ends a transaction, ApplyBatch returns that transaction.
//
// ApplyBatch does no validation, because batches that are already in the log are authoritative.
func (s *StateManager) ApplyBatch(h batch.Batch, m *TxnMarker) (completed *CompletedTxn) {
	s.mapEnd = max(s.mapEnd, h.NextOffset())
	switch {
	case h.ProducerID() < 0:
		return nil
	case !h.IsControl():
		s.applyDataBatch(h)
		return nil
	case m != nil:
		return s.applyTxnMarker(h, *m)
	}
	return nil
}

func (s *StateManager) applyDataBatch(h batch.Batch) {
	if h.IsTransactional() {
		delete(s.verifying, h.ProducerID())
	}
	e := s.getOrCreateEntry(h.ProducerID())
	e.setEpoch(h.ProducerEpoch())
	e.timestampMs = h.MaxTimestamp()
	e.addRecentBatch(metadataOf(h))
	if h.IsTransactional() && e.txnFirst < 0 {
		e.txnFirst = h.BaseOffset()
		s.beginTxn(txnOffsetRange{first: e.txnFirst, last: -1, producerID: h.ProducerID()})
	}
}

// applyTxnMarker ends the producer's transaction, if one is open. It always updates the producer epoch
// and the coordinator epoch.
func (s *StateManager) applyTxnMarker(h batch.Batch, m TxnMarker) (completed *CompletedTxn) {
	s.clearTxnVerification(h)
	e := s.getOrCreateEntry(h.ProducerID())
	if completed = s.TxnEndedBy(h, m); completed != nil {
		s.completeTxn(completed)
	}
	e.setEpoch(h.ProducerEpoch())
	e.coordinatorEpoch = m.CoordinatorEpoch
	e.timestampMs = h.MaxTimestamp()
	e.txnFirst = -1
	return completed
}

// TxnEndedBy returns the transaction that ApplyBatch would end for a marker, or nil. It changes nothing.
func (s *StateManager) TxnEndedBy(h batch.Batch, m TxnMarker) *CompletedTxn {
	e, ok := s.producers.get(h.ProducerID())
	if !ok || e.txnFirst < 0 {
		return nil
	}
	done := &CompletedTxn{
		ProducerID: h.ProducerID(), First: e.txnFirst, Last: h.BaseOffset(), Aborted: m.Abort, LastStable: h.BaseOffset() + 1,
	}
	for _, t := range s.readTxns().ongoing {
		if t.producerID != done.ProducerID {
			done.LastStable = t.first
			break
		}
	}
	return done
}

// getOrCreateEntry returns the producer's entry, and creates it if necessary.
func (s *StateManager) getOrCreateEntry(producerID int64) *producerEntry {
	if e, ok := s.producers.get(producerID); ok {
		return e
	}
	s.forgetOldestProducers()
	e := &producerEntry{epoch: batch.NoProducerEpoch, coordinatorEpoch: -1, timestampMs: batch.NoTimestamp, txnFirst: -1}
	s.producers.add(producerID, e)
	return e
}

// setEpoch sets the producer epoch. If the epoch changes, it forgets the recent batches,
// because sequence numbers restart.
func (e *producerEntry) setEpoch(epoch int16) {
	if e.epoch != epoch {
		e.epoch, e.n, e.isFromSnapshot = epoch, 0, false
	}
}

func (e *producerEntry) addRecentBatch(a batchMetadata) {
	if e.n == windowBatches {
		copy(e.window[:], e.window[1:])
		e.n--
	}
	e.window[e.n] = a
	e.n++
}

// lastBatch returns the producer's newest batch. It returns false if the producer has no batch in its
// current epoch.
func (e *producerEntry) lastBatch() (batchMetadata, bool) {
	if e.n == 0 {
		return batchMetadata{}, false
	}
	return e.window[e.n-1], true
}

// beginTxn inserts an open transaction into its list, and keeps that list sorted by first offset. A
// simple append is not enough, because a snapshot may list the transactions in any order.
func (s *StateManager) beginTxn(t txnOffsetRange) {
	if s.txns == nil {
		s.txns = new(txnLists)
	}
	i, _ := slices.BinarySearchFunc(s.txns.ongoing, t, compareTxnsByFirstOffset)
	s.txns.ongoing = slices.Insert(s.txns.ongoing, i, t)
}

// completeTxn moves an ended transaction from the list of open transactions to the list of
// transactions whose marker is not replicated yet.
func (s *StateManager) completeTxn(done *CompletedTxn) {
	mine := func(t txnOffsetRange) bool { return t.producerID == done.ProducerID }
	i := slices.IndexFunc(s.readTxns().ongoing, mine)
	if i < 0 {
		panic(fmt.Sprintf("BUG: producer %d ends a transaction from offset %d that is not open", done.ProducerID, done.First))
	}
	t := s.txns.ongoing[i]
	s.txns.ongoing = slices.Delete(s.txns.ongoing, i, i+1)
	t.last = done.Last
	i, _ = slices.BinarySearchFunc(s.txns.unreplicated, t, compareTxnsByFirstOffset)
	s.txns.unreplicated = slices.Insert(s.txns.unreplicated, i, t)
}

// FirstUnstableOffset returns the first offset of the oldest unstable transaction, or false if there
// is none. A transaction is unstable until the high watermark passes its marker.
//
// The caller derives the last stable offset from the result:
//
//	max(log start offset, min(first unstable offset, high watermark))
func (s *StateManager) FirstUnstableOffset() (int64, bool) {
	switch {
	case s.txns == nil, len(s.txns.ongoing) == 0 && len(s.txns.unreplicated) == 0:
		return 0, false
	case len(s.txns.unreplicated) == 0:
		return s.txns.ongoing[0].first, true
	case len(s.txns.ongoing) == 0:
		return s.txns.unreplicated[0].first, true
	}
	return min(s.txns.ongoing[0].first, s.txns.unreplicated[0].first), true
}

// KeepUnstable holds FirstUnstableOffset at or below first, until the high watermark passes last.
func (s *StateManager) KeepUnstable(first, last int64) {
	lists, t := s.readTxns(), txnOffsetRange{producerID: -1, first: first, last: last}
	i, _ := slices.BinarySearchFunc(lists.unreplicated, t, compareTxnsByFirstOffset)
	lists.unreplicated = slices.Insert(lists.unreplicated, i, t)
	s.txns = &lists
}

// RemoveTxnsBelowHighWatermark removes ended transactions whose markers are below the high watermark.
func (s *StateManager) RemoveTxnsBelowHighWatermark(hw int64) {
	if s.txns != nil {
		s.txns.unreplicated = slices.DeleteFunc(s.txns.unreplicated, func(t txnOffsetRange) bool { return t.last < hw })
	}
}

// AdvanceLogStartOffset drops ended transactions below the new log start offset. It keeps the
// producers, because their epochs and sequences must still be checked.
func (s *StateManager) AdvanceLogStartOffset(start int64) {
	s.RemoveTxnsBelowHighWatermark(start)
	s.SetAppliedEndOffset(start)
}

// ExpireIdleProducers removes idle producers without an open transaction, and returns how many.
func (s *StateManager) ExpireIdleProducers(nowMs int64) (expired int) {
	return s.ExpireIdleProducersBelow(nowMs, math.MaxInt64)
}

// ExpireIdleProducersBelow is ExpireIdleProducers, but keeps each producer with a batch at or above an offset. Its timestamps
// may be old although it has just written, and it may still repeat that batch.
func (s *StateManager) ExpireIdleProducersBelow(nowMs, offset int64) (expired int) {
	expired = s.producers.removeIf(func(e *producerEntry) bool {
		last, ok := e.lastBatch()
		return (!ok || last.lastOffset < offset) && s.isProducerExpired(e.txnFirst, e.timestampMs, nowMs)
	})
	for id, v := range s.verifying {
		if nowMs-v.timestampMs >= s.expiry.Milliseconds() {
			delete(s.verifying, id)
		}
	}
	return expired
}

func (s *StateManager) isProducerExpired(txnFirst, timestampMs, nowMs int64) bool {
	return txnFirst < 0 && nowMs-timestampMs >= s.expiry.Milliseconds()
}

// LookupProducer returns the state of one producer, or false if the producer is unknown.
func (s *StateManager) LookupProducer(producerID int64) (SnapshotEntry, bool) {
	e, ok := s.producers.get(producerID)
	if !ok {
		return SnapshotEntry{}, false
	}
	return e.toSnapshotEntry(producerID), true
}

// ListProducers returns all producers, sorted by id.
func (s *StateManager) ListProducers() []SnapshotEntry {
	list := make([]SnapshotEntry, 0, s.producers.len())
	for id, e := range s.producers.all() {
		list = append(list, e.toSnapshotEntry(id))
	}
	slices.SortFunc(list, func(a, b SnapshotEntry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return list
}

// ListOpenTxns returns the producers with an open transaction, oldest first.
func (s *StateManager) ListOpenTxns() (list []SnapshotEntry) {
	for _, t := range s.readTxns().ongoing {
		e, _ := s.producers.get(t.producerID)
		list = append(list, e.toSnapshotEntry(t.producerID))
	}
	return list
}

func (e *producerEntry) toSnapshotEntry(producerID int64) SnapshotEntry {
	d := SnapshotEntry{
		ProducerID:       producerID,
		Epoch:            e.epoch,
		LastSequence:     batch.NoSequence,
		LastOffset:       -1,
		TimestampMs:      e.timestampMs,
		CoordinatorEpoch: e.coordinatorEpoch,
		TxnFirst:         e.txnFirst,
	}
	if last, ok := e.lastBatch(); ok {
		d.LastSequence, d.LastOffset, d.OffsetDelta = last.lastSeq, last.lastOffset, last.offsetDelta
	}
	return d
}

// Reset removes all producers and sets AppliedEndOffset to the given offset. After a truncation,
// the caller should load a snapshot at or below the new log end offset and apply the later batches.
func (s *StateManager) Reset(end int64) {
	// Keep the counter lastGuard, so that the tokens for transaction verification (KIP-890) stay
	// unique.
	*s = StateManager{expiry: s.expiry, mapEnd: end, lastGuard: s.lastGuard}
}

// LoadSnapshot replaces the state of all producers with the entries of a snapshot. The parameter
// end is the snapshot's offset. Unlike Kafka, it keeps producers with old timestamps, because one may have
// written just before a restart, and is about to repeat that batch.
func (s *StateManager) LoadSnapshot(entries []SnapshotEntry, end int64) {
	s.Reset(end)
	for _, d := range entries {
		e := s.getOrCreateEntry(d.ProducerID)
		e.epoch, e.timestampMs, e.coordinatorEpoch = d.Epoch, d.TimestampMs, d.CoordinatorEpoch
		if d.LastOffset >= 0 {
			e.addRecentBatch(batchMetadata{d.LastOffset, d.TimestampMs, d.LastSequence, d.OffsetDelta})
			e.isFromSnapshot = true
		}
		if e.txnFirst = d.TxnFirst; e.txnFirst >= 0 {
			s.beginTxn(txnOffsetRange{first: e.txnFirst, last: -1, producerID: d.ProducerID})
		}
	}
}

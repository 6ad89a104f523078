// Package producer tracks the producers of one partition: which batch each idempotent producer
// may send next, which transactions are open, and the last stable offset.
//
// Check decides whether a batch may be appended. Apply updates the state after the append, and
// in recovery. Batches must come in the order of the log. State reads no clock and no file.
// Begin with state.go, then check.go for the rules, snapshot.go for the file that saves reading
// the whole log at start, and aborted.go for the transaction index.
//
// The rules are those of Kafka's ProducerStateManager and ProducerAppendInfo (KIP-98, KIP-360,
// KIP-890): five batches are remembered, a duplicate must match one of them exactly, and a
// snapshot has only the last one.
//
// A transaction begins only if the transaction coordinator knows of this partition (guard.go).
// Otherwise it would never end.
//
// Package logstore reads and writes the files. The broker's API maps the errors to error codes
// and asks the coordinator.
package producer

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// windowBatches is how many batches of a producer are remembered to find duplicates. Clients
// have at most five requests in flight.
const windowBatches = 5

// State is the producers of one partition.
//
// All methods are for the partition's owner only, one at a time.
//
// Invariants, checked by check in tests:
//
//	an entry has an open transaction exactly if ongoing has it
//	ongoing and unreplicated are ordered by first offset
//	every offset in it is below mapEnd
type State struct {
	expiry    time.Duration
	producers map[int64]*entry // Nil if there are none, as in most partitions.

	ongoing      []txn // Open transactions, by first offset.
	unreplicated []txn // Ended, but the marker is not below the high watermark yet.

	mapEnd int64

	verifying map[int64]*verification // By producer id.
	lastGuard Guard                   // The last guard.
}

// entry is one producer. Keep it small and without pointers: every restart of a client may add
// one.
type entry struct {
	timestampMs      int64
	txnFirst         int64 // First offset of the open transaction, or -1.
	coordinatorEpoch int32 // From the last marker, or -1.
	epoch            int16
	n                int8 // Number of batches in window, oldest first.
	window           [windowBatches]appendedBatch
}

// appendedBatch is a batch in a producer's window.
type appendedBatch struct {
	lastOffset  int64
	timestampMs int64
	lastSeq     int32
	offsetDelta int32 // Last offset minus first offset.
}

func (a appendedBatch) firstSeq() int32    { return (a.lastSeq - a.offsetDelta) & math.MaxInt32 }
func (a appendedBatch) firstOffset() int64 { return a.lastOffset - int64(a.offsetDelta) }

// txn is a transaction. last is the offset of its marker, if it has ended.
type txn struct {
	first, last int64
	producerID  int64
}

func byFirst(a, b txn) int { return cmp.Compare(a.first, b.first) }

// Txn is a transaction that has ended in this partition.
type Txn struct {
	ProducerID int64
	First      int64 // Offset of its first batch in this partition.
	Last       int64 // Offset of its marker.
	Aborted    bool
	// LastStable is the last stable offset after the end of this transaction, for the
	// transaction index.
	LastStable int64
}

// Entry describes a producer, for snapshots and DescribeProducers.
type Entry struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // Of the last data batch, or -1.
	LastOffset       int64 // Of the last data batch, or -1 if only a marker is known.
	OffsetDelta      int32 // Last offset minus first offset of that batch.
	TimestampMs      int64 // Of the last batch or marker.
	CoordinatorEpoch int32 // Of the last marker, or -1.
	TxnFirst         int64 // First offset of the open transaction, or -1.
}

// Marker is the content of a transaction marker.
type Marker struct {
	Abort            bool
	CoordinatorEpoch int32
}

// New returns the state of an empty partition. expiry is how long an idle producer is
// remembered: Kafka's producer.id.expiration.ms, by default 24 hours.
func New(expiry time.Duration) *State { return &State{expiry: expiry} }

// SetExpiry changes how long idle producers are remembered.
func (s *State) SetExpiry(expiry time.Duration) { s.expiry = expiry }

// MapEnd returns the offset up to which batches have been applied. It is the number in the name
// of a snapshot.
func (s *State) MapEnd() int64 { return s.mapEnd }

// SetMapEnd raises MapEnd over batches without a producer id, which need not be applied.
func (s *State) SetMapEnd(offset int64) { s.mapEnd = max(s.mapEnd, offset) }

// Len returns the number of producers.
func (s *State) Len() int { return len(s.producers) }

// Apply updates the state after a batch was appended. m is the transaction marker in a control
// batch; nil if there is none. If the batch ends a transaction, Apply returns it.
//
// Apply checks nothing, because batches that are in the log are right.
func (s *State) Apply(h batch.Batch, m *Marker) (completed *Txn) {
	s.mapEnd = max(s.mapEnd, h.NextOffset())
	switch {
	case h.ProducerID() < 0:
		return nil
	case !h.Control():
		s.applyData(h)
		return nil
	case m != nil:
		return s.applyMarker(h, *m)
	}
	return nil
}

func (s *State) applyData(h batch.Batch) {
	if h.Transactional() {
		delete(s.verifying, h.ProducerID())
	}
	e := s.entryOf(h.ProducerID())
	e.setEpoch(h.ProducerEpoch())
	e.timestampMs = h.MaxTimestamp()
	e.remember(appendedBatch{
		lastOffset:  h.LastOffset(),
		timestampMs: h.MaxTimestamp(),
		lastSeq:     h.LastSequence(),
		offsetDelta: h.LastOffsetDelta(),
	})
	if h.Transactional() && e.txnFirst < 0 {
		e.txnFirst = h.BaseOffset()
		s.begin(txn{first: e.txnFirst, last: -1, producerID: h.ProducerID()})
	}
}

// applyMarker ends the producer's transaction, if one is open. In any case it updates the
// epochs.
func (s *State) applyMarker(h batch.Batch, m Marker) (completed *Txn) {
	s.endVerification(h)
	e := s.entryOf(h.ProducerID())
	if e.txnFirst >= 0 {
		completed = &Txn{ProducerID: h.ProducerID(), First: e.txnFirst, Last: h.BaseOffset(), Aborted: m.Abort}
		s.completeTxn(completed)
	}
	e.setEpoch(h.ProducerEpoch())
	e.coordinatorEpoch = m.CoordinatorEpoch
	e.timestampMs = h.MaxTimestamp()
	e.txnFirst = -1
	return completed
}

// entryOf returns the producer's entry, and creates it if necessary.
func (s *State) entryOf(producerID int64) *entry {
	if e, ok := s.producers[producerID]; ok {
		return e
	}
	if s.producers == nil {
		s.producers = make(map[int64]*entry)
	}
	e := &entry{epoch: batch.NoProducerEpoch, coordinatorEpoch: -1, timestampMs: batch.NoTimestamp, txnFirst: -1}
	s.producers[producerID] = e
	return e
}

// setEpoch clears the window if the epoch changes, because sequences start again.
func (e *entry) setEpoch(epoch int16) {
	if e.epoch != epoch {
		e.epoch, e.n = epoch, 0
	}
}

func (e *entry) remember(a appendedBatch) {
	if e.n == windowBatches {
		copy(e.window[:], e.window[1:])
		e.n--
	}
	e.window[e.n] = a
	e.n++
}

// last returns the producer's newest batch in its epoch.
func (e *entry) last() (appendedBatch, bool) {
	if e.n == 0 {
		return appendedBatch{}, false
	}
	return e.window[e.n-1], true
}

// begin adds an open transaction. Only snapshots have them out of order.
func (s *State) begin(t txn) {
	i, _ := slices.BinarySearchFunc(s.ongoing, t, byFirst)
	s.ongoing = slices.Insert(s.ongoing, i, t)
}

// completeTxn moves a transaction from the open to the ended ones.
func (s *State) completeTxn(done *Txn) {
	mine := func(t txn) bool { return t.producerID == done.ProducerID }
	i := slices.IndexFunc(s.ongoing, mine)
	if i < 0 {
		panic(fmt.Sprintf("BUG: producer %d ends a transaction from offset %d that is not open", done.ProducerID, done.First))
	}
	t := s.ongoing[i]
	s.ongoing = slices.Delete(s.ongoing, i, i+1)
	t.last = done.Last
	i, _ = slices.BinarySearchFunc(s.unreplicated, t, byFirst)
	s.unreplicated = slices.Insert(s.unreplicated, i, t)

	done.LastStable = done.Last + 1
	if len(s.ongoing) > 0 {
		done.LastStable = s.ongoing[0].first
	}
}

// FirstUnstable returns the first offset of the oldest transaction that is open, or whose
// marker is not below the high watermark; false if there is none. The last stable offset is the
// lower of this and the high watermark, but at least the log start offset.
func (s *State) FirstUnstable() (int64, bool) {
	switch {
	case len(s.ongoing) == 0 && len(s.unreplicated) == 0:
		return 0, false
	case len(s.unreplicated) == 0:
		return s.ongoing[0].first, true
	case len(s.ongoing) == 0:
		return s.unreplicated[0].first, true
	}
	return min(s.ongoing[0].first, s.unreplicated[0].first), true
}

// OnHighWatermark removes ended transactions whose markers are below the high watermark.
func (s *State) OnHighWatermark(hw int64) {
	s.unreplicated = slices.DeleteFunc(s.unreplicated, func(t txn) bool { return t.last < hw })
}

// AdvanceStart removes what is no longer needed when records below start are deleted. Producers
// stay, because their epochs and sequences are still checked.
func (s *State) AdvanceStart(start int64) {
	s.OnHighWatermark(start)
	s.SetMapEnd(start)
}

// Expire removes idle producers without an open transaction, and returns how many.
func (s *State) Expire(nowMs int64) (expired int) {
	for id, e := range s.producers {
		if s.expired(e.txnFirst, e.timestampMs, nowMs) {
			delete(s.producers, id)
			expired++
		}
	}
	for id, v := range s.verifying {
		if nowMs-v.timestampMs >= s.expiry.Milliseconds() {
			delete(s.verifying, id)
		}
	}
	switch { // Go's maps do not shrink, so replace the map after many producers have expired.
	case len(s.producers) == 0:
		s.producers = nil
	case expired > 3*len(s.producers):
		s.producers = maps.Clone(s.producers)
	}
	return expired
}

func (s *State) expired(txnFirst, timestampMs, nowMs int64) bool {
	return txnFirst < 0 && nowMs-timestampMs >= s.expiry.Milliseconds()
}

// Entry returns one producer, if it is known.
func (s *State) Entry(producerID int64) (Entry, bool) {
	e, ok := s.producers[producerID]
	if !ok {
		return Entry{}, false
	}
	return e.describe(producerID), true
}

// Entries returns all producers, sorted by id.
func (s *State) Entries() []Entry {
	list := make([]Entry, 0, len(s.producers))
	for id, e := range s.producers {
		list = append(list, e.describe(id))
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
	return list
}

func (e *entry) describe(producerID int64) Entry {
	d := Entry{
		ProducerID:       producerID,
		Epoch:            e.epoch,
		LastSequence:     batch.NoSequence,
		LastOffset:       -1,
		TimestampMs:      e.timestampMs,
		CoordinatorEpoch: e.coordinatorEpoch,
		TxnFirst:         e.txnFirst,
	}
	if last, ok := e.last(); ok {
		d.LastSequence, d.LastOffset, d.OffsetDelta = last.lastSeq, last.lastOffset, last.offsetDelta
	}
	return d
}

// Reset removes all producers; the next batch is at end. After a truncation, load a snapshot at
// or below the new end and apply the batches after it.
func (s *State) Reset(end int64) {
	// Keep the number of the last guard, so that no guard is reused.
	*s = State{expiry: s.expiry, mapEnd: end, lastGuard: s.lastGuard}
}

// Load replaces all producers by the entries of the snapshot at offset end. Like Kafka it drops
// producers that have expired by nowMs.
func (s *State) Load(entries []Entry, end, nowMs int64) {
	s.Reset(end)
	for _, d := range entries {
		if s.expired(d.TxnFirst, d.TimestampMs, nowMs) {
			continue
		}
		e := s.entryOf(d.ProducerID)
		e.epoch, e.timestampMs, e.coordinatorEpoch = d.Epoch, d.TimestampMs, d.CoordinatorEpoch
		if d.LastOffset >= 0 {
			e.remember(appendedBatch{d.LastOffset, d.TimestampMs, d.LastSequence, d.OffsetDelta})
		}
		if e.txnFirst = d.TxnFirst; e.txnFirst >= 0 {
			s.begin(txn{first: e.txnFirst, last: -1, producerID: d.ProducerID})
		}
	}
}

package producer

import (
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Origin says who appends a batch. The checks depend on it.
type Origin int8

const (
	// Client is a producer: check epoch, sequence and transaction.
	Client Origin = iota
	// Coordinator is the group coordinator, which writes offsets inside a transaction, or the
	// transaction coordinator, which writes markers. They use no sequences: check the epoch
	// only.
	Coordinator
	// Replica is for batches from the leader and for batches that are read again at start:
	// check nothing.
	Replica
)

func (o Origin) String() string {
	switch o {
	case Client:
		return "client"
	case Coordinator:
		return "coordinator"
	case Replica:
		return "replica"
	}
	return "unknown"
}

// Verdict is the result of a successful Check. If Duplicate is set, the batch must not be
// appended again, and the other fields describe the first append. The answer must wait for
// replication all the same.
type Verdict struct {
	Duplicate   bool
	Base, Last  int64 // First and last offset.
	TimestampMs int64
}

// EpochError means that another producer with a newer epoch has replaced this one. Kafka's
// INVALID_PRODUCER_EPOCH. A Produce answer must not use PRODUCER_FENCED, because then the
// client could not abort and continue (KIP-588).
type EpochError struct {
	ProducerID     int64
	Epoch, Current int16
	// Strict is set for markers of version 2 transactions, whose epoch must be higher than
	// Current, and not only equal.
	Strict bool
}

func (e *EpochError) Error() string {
	if e.Strict {
		return fmt.Sprintf("transaction marker of producer %d has epoch %d, must be above the last seen %d", e.ProducerID, e.Epoch, e.Current)
	}
	return fmt.Sprintf("producer %d has epoch %d, older than the last seen %d", e.ProducerID, e.Epoch, e.Current)
}

// SequenceError means that a batch does not follow the producer's last one. A batch was lost,
// or this one is an old retry. Kafka's OUT_OF_ORDER_SEQUENCE_NUMBER.
type SequenceError struct {
	ProducerID int64
	Epoch      int16
	First      int32 // First sequence of the batch.
	Want       int32 // Expected sequence.
}

func (e *SequenceError) Error() string {
	return fmt.Sprintf("producer %d of epoch %d sent sequence %d, expected %d", e.ProducerID, e.Epoch, e.First, e.Want)
}

// TxnStateError means that a producer with an open transaction sent a batch that is not part of
// it. Kafka's INVALID_TXN_STATE.
type TxnStateError struct {
	ProducerID int64
	TxnFirst   int64 // First offset of the open transaction.
}

func (e *TxnStateError) Error() string {
	return fmt.Sprintf("producer %d sent a batch outside its transaction, which is open since offset %d", e.ProducerID, e.TxnFirst)
}

// CoordinatorFencedError means that a marker comes from an old transaction coordinator. Kafka's
// TRANSACTION_COORDINATOR_FENCED.
type CoordinatorFencedError struct {
	ProducerID     int64
	Epoch, Current int32
}

func (e *CoordinatorFencedError) Error() string {
	return fmt.Sprintf("transaction marker of producer %d comes from coordinator epoch %d, replaced by %d", e.ProducerID, e.Epoch, e.Current)
}

// Check decides whether a data batch may be appended, or is a duplicate. It ignores the
// offsets. Batches without a producer id are always accepted. Use CheckMarker for markers. The
// guard comes from Verify. Errors are *EpochError, *SequenceError, *TxnStateError and
// *UnverifiedError.
func (s *State) Check(h batch.Batch, o Origin, g Guard) (Verdict, error) {
	if h.ProducerID() < 0 || h.Control() || o == Replica {
		return Verdict{}, nil
	}
	e, ok := s.producers[h.ProducerID()]
	if ok && o == Client {
		if a, ok := e.duplicate(h); ok {
			return Verdict{Duplicate: true, Base: a.firstOffset(), Last: a.lastOffset, TimestampMs: a.timestampMs}, nil
		}
	}
	if err := s.checkGuard(h, g); err != nil {
		return Verdict{}, err
	}
	if ok && h.ProducerEpoch() < e.epoch {
		return Verdict{}, &EpochError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), Current: e.epoch}
	}
	if o == Client {
		if err := s.checkFirst(h); err != nil {
			return Verdict{}, err
		}
	}
	if !ok {
		// The producer is new or expired, or its records were deleted, so any sequence is
		// accepted (KIP-360).
		return Verdict{}, nil
	}
	return Verdict{}, e.checkData(h, o)
}

// duplicate returns the earlier batch that has exactly the same sequences, if there is one.
func (e *entry) duplicate(h batch.Batch) (appendedBatch, bool) {
	if h.ProducerEpoch() != e.epoch || h.BaseSequence() < 0 {
		return appendedBatch{}, false
	}
	for _, a := range e.window[:e.n] {
		if a.lastSeq >= 0 && a.firstSeq() == h.BaseSequence() && a.lastSeq == h.LastSequence() {
			return a, true
		}
	}
	return appendedBatch{}, false
}

func (e *entry) checkData(h batch.Batch, o Origin) error {
	if o == Client {
		if want, any := e.nextSeq(h.ProducerEpoch()); !any && h.BaseSequence() != want {
			return &SequenceError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), First: h.BaseSequence(), Want: want}
		}
	}
	if e.txnFirst >= 0 && !h.Transactional() {
		return &TxnStateError{ProducerID: h.ProducerID(), TxnFirst: e.txnFirst}
	}
	return nil
}

// nextSeq returns the expected sequence, or any. It is 0 in a new epoch and after a marker
// without data.
func (e *entry) nextSeq(epoch int16) (want int32, any bool) {
	if e.epoch == batch.NoProducerEpoch {
		return 0, true
	}
	last, ok := e.last()
	if epoch != e.epoch || !ok {
		return 0, false
	}
	return batch.AddSequence(last.lastSeq, 1), false
}

// CheckMarker decides whether a transaction marker may be appended. txnVersion comes from
// WriteTxnMarkers. From version 2 on (KIP-890) the coordinator raises the epoch for every
// marker, so a marker with the epoch of the data is late. If no transaction is open, a marker
// with the same epoch is a retry and is appended again. A Replica has no version, because the
// log does not store it. Errors are *EpochError and *CoordinatorFencedError.
func (s *State) CheckMarker(h batch.Batch, m Marker, o Origin, txnVersion int16) error {
	e, ok := s.producers[h.ProducerID()]
	if !ok || o == Replica {
		return nil
	}
	epoch, strict := h.ProducerEpoch(), txnVersion >= 2
	resent := epoch == e.epoch && (e.txnFirst < 0 || epoch == math.MaxInt16)
	if epoch < e.epoch || (strict && epoch == e.epoch && !resent) {
		return &EpochError{ProducerID: h.ProducerID(), Epoch: epoch, Current: e.epoch, Strict: strict}
	}
	if m.CoordinatorEpoch < e.coordinatorEpoch {
		return &CoordinatorFencedError{ProducerID: h.ProducerID(), Epoch: m.CoordinatorEpoch, Current: e.coordinatorEpoch}
	}
	return nil
}

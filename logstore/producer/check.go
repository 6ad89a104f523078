package producer

import (
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// AppendOrigin identifies who appends a batch. It determines which checks apply to the batch.
type AppendOrigin int8

const (
	// Client is the origin of batches from a producer. Their epoch, sequence number and transaction
	// state are checked.
	Client AppendOrigin = iota
	// Coordinator is the origin of transactional offset commits and of transaction markers. These
	// batches have no sequence numbers, so only their epoch is checked.
	Coordinator
	// Replica is the origin of batches that are replicated from the leader or replayed at
	// startup. They are not checked.
	Replica
)

func (o AppendOrigin) String() string {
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

// BatchCheckResult is the result of a successful CheckDataBatch. If Duplicate is set, the batch must not
// be appended again, and the other fields describe the original append. The broker must still wait
// until the original batch is replicated before it responds.
type BatchCheckResult struct {
	Duplicate   bool
	Base, Last  int64 // First and last offset.
	TimestampMs int64
}

// StaleEpochError means that a producer with a newer epoch has replaced this producer. It maps to
// INVALID_PRODUCER_EPOCH. A Produce response must not use PRODUCER_FENCED instead, because that error
// would prevent the client from aborting its transaction and continuing (KIP-588).
type StaleEpochError struct {
	ProducerID     int64
	Epoch, Current int16
	// Strict means that Epoch had to be strictly greater than Current. This rule applies to
	// transaction markers with transaction.version 2 (KIP-890).
	Strict bool
}

func (e *StaleEpochError) Error() string {
	if e.Strict {
		return fmt.Sprintf("transaction marker of producer %d has epoch %d, must be above the last seen %d", e.ProducerID, e.Epoch, e.Current)
	}
	return fmt.Sprintf("producer %d has epoch %d, older than the last seen %d", e.ProducerID, e.Epoch, e.Current)
}

// OutOfOrderSequenceError means that a batch does not have the producer's next sequence number, because
// an earlier batch was lost or this batch is a stale retry. It maps to
// OUT_OF_ORDER_SEQUENCE_NUMBER.
type OutOfOrderSequenceError struct {
	ProducerID int64
	Epoch      int16
	First      int32 // First sequence of the batch.
	Want       int32 // Expected sequence.
}

func (e *OutOfOrderSequenceError) Error() string {
	return fmt.Sprintf("producer %d of epoch %d sent sequence %d, expected %d", e.ProducerID, e.Epoch, e.First, e.Want)
}

// InvalidTxnStateError means that a producer sent a non-transactional batch while it has an open
// transaction. It maps to INVALID_TXN_STATE.
type InvalidTxnStateError struct {
	ProducerID int64
	TxnFirst   int64 // First offset of the open transaction.
}

func (e *InvalidTxnStateError) Error() string {
	return fmt.Sprintf("producer %d sent a batch outside its transaction, which is open since offset %d", e.ProducerID, e.TxnFirst)
}

// CoordinatorFencedError means that a marker comes from an old transaction coordinator. It maps to
// TRANSACTION_COORDINATOR_FENCED.
type CoordinatorFencedError struct {
	ProducerID     int64
	Epoch, Current int32
}

func (e *CoordinatorFencedError) Error() string {
	return fmt.Sprintf("transaction marker of producer %d comes from coordinator epoch %d, replaced by %d", e.ProducerID, e.Epoch, e.Current)
}

// CheckDataBatch decides whether a data batch may be appended, or is a duplicate. It ignores the batch's
// offsets, and accepts every batch without a producer id. Use CheckTxnMarker for transaction markers.
//
// g is the token from StartTxnVerification, which shows that the coordinator has verified the
// transaction (KIP-890). The possible errors are *StaleEpochError, *OutOfOrderSequenceError,
// *InvalidTxnStateError and *UnverifiedTxnError.
func (s *StateManager) CheckDataBatch(h batch.Batch, o AppendOrigin, g VerificationGuard) (BatchCheckResult, error) {
	if h.ProducerID() < 0 || h.IsControl() || o == Replica {
		return BatchCheckResult{}, nil
	}
	e, ok := s.producers.get(h.ProducerID())
	// Look for a duplicate first: its sequence is old, so the checks below would refuse it.
	if ok && o == Client {
		if a, ok := e.findDuplicateBatch(h); ok {
			return BatchCheckResult{Duplicate: true, Base: a.firstOffset(), Last: a.lastOffset, TimestampMs: a.timestampMs}, nil
		}
	}
	if err := s.checkVerificationGuard(h, g); err != nil {
		return BatchCheckResult{}, err
	}
	if ok && h.ProducerEpoch() < e.epoch {
		return BatchCheckResult{}, &StaleEpochError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), Current: e.epoch}
	}
	if o == Client {
		if err := s.checkSequenceDuringTxnVerification(h); err != nil {
			return BatchCheckResult{}, err
		}
	}
	if !ok && o == Client && s.mapEnd == 0 && h.BaseSequence() != 0 {
		// A log that never had a record cannot have forgotten this producer, so the batch has overtaken an earlier one.
		// That one could never be appended after it (KAFKA-15591).
		return BatchCheckResult{}, &OutOfOrderSequenceError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), First: h.BaseSequence()}
	}
	if !ok {
		// Accept any sequence number, because the producer is unknown (KIP-360). It is new, it has
		// expired, or its records were deleted.
		return BatchCheckResult{}, nil
	}
	return BatchCheckResult{}, e.checkDataBatch(h, o)
}

// findDuplicateBatch returns the earlier batch that has exactly the same sequences, if there is one.
// For a transactional batch, those of ended transactions do not count.
func (e *producerEntry) findDuplicateBatch(h batch.Batch) (batchMetadata, bool) {
	if h.ProducerEpoch() != e.epoch || h.BaseSequence() < 0 {
		return batchMetadata{}, false
	}
	for _, a := range e.window[:e.n] {
		// A later batch can have the same sequences: a leader that has forgotten a producer accepts any.
		if h.IsTransactional() && e.hasEndedTxnOf(a) {
			continue
		}
		// Both ends must match. A batch that only overlaps has records that were never written.
		if a.lastSeq >= 0 && a.firstSeq() == h.BaseSequence() && a.lastSeq == h.LastSequence() {
			return a, true
		}
	}
	return batchMetadata{}, false
}

// hasEndedTxnOf reports whether the producer has a marker, and a batch is not in its open transaction.
// librdkafka gives the sequences of such a batch to new records if it has aborted before a retry,
// and would commit those without their being written. Apache Kafka loses them.
func (e *producerEntry) hasEndedTxnOf(a batchMetadata) bool {
	return e.coordinatorEpoch >= 0 && (e.txnFirst < 0 || e.txnFirst > a.lastOffset)
}

func (e *producerEntry) checkDataBatch(h batch.Batch, o AppendOrigin) error {
	if o == Client {
		if want, any := e.nextSeq(h.ProducerEpoch()); !any && h.BaseSequence() != want {
			return &OutOfOrderSequenceError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), First: h.BaseSequence(), Want: want}
		}
	}
	if e.txnFirst >= 0 && !h.IsTransactional() {
		return &InvalidTxnStateError{ProducerID: h.ProducerID(), TxnFirst: e.txnFirst}
	}
	return nil
}

// nextSeq returns the sequence number that the producer's next batch must have. This is 0 if the
// epoch is new or has no data batch yet. The second result is true if every sequence number is
// accepted.
func (e *producerEntry) nextSeq(epoch int16) (want int32, any bool) {
	if e.epoch == batch.NoProducerEpoch {
		return 0, true
	}
	last, ok := e.lastBatch()
	if epoch != e.epoch || !ok {
		return 0, false
	}
	return batch.IncrementSequence(last.lastSeq, 1), false
}

// CheckTxnMarker returns a *StaleEpochError or a *CoordinatorFencedError if a transaction marker must
// not be appended. Markers replicated from the leader are always accepted.
//
// txnVersion is the transaction version in the WriteTxnMarkers request. From version 2 on (KIP-890),
// the coordinator increases the producer epoch for every marker. If a marker then still has the
// producer's current epoch, there are two cases:
//
//   - If a transaction is open, the marker is rejected as stale, unless the epoch has reached its
//     maximum.
//   - If no transaction is open, the marker is a retry and is accepted.
func (s *StateManager) CheckTxnMarker(h batch.Batch, m TxnMarker, o AppendOrigin, txnVersion int16) error {
	e, ok := s.producers.get(h.ProducerID())
	if !ok || o == Replica {
		return nil
	}
	epoch, strict := h.ProducerEpoch(), txnVersion >= 2
	resent := epoch == e.epoch && (e.txnFirst < 0 || epoch == math.MaxInt16)
	if epoch < e.epoch || (strict && epoch == e.epoch && !resent) {
		return &StaleEpochError{ProducerID: h.ProducerID(), Epoch: epoch, Current: e.epoch, Strict: strict}
	}
	// A late marker of a replaced coordinator could end the producer's next transaction (KIP-98).
	if m.CoordinatorEpoch < e.coordinatorEpoch {
		return &CoordinatorFencedError{ProducerID: h.ProducerID(), Epoch: m.CoordinatorEpoch, Current: e.coordinatorEpoch}
	}
	return nil
}

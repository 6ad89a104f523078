package producer

import (
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// VerificationGuard is a unique token for verifying that a partition belongs to a producer's
// transaction (KIP-890). The broker gets the token from StartTxnVerification, asks the coordinator,
// and then passes the token with the append. The token becomes invalid when the transaction begins
// or ends in this partition. This prevents a late coordinator response from reopening a finished
// transaction.
type VerificationGuard uint64

const (
	// NoGuard means that the batch was not verified with the transaction coordinator. It is used if
	// the batch's transaction is already open in this partition.
	NoGuard VerificationGuard = 0
	// Trusted is the VerificationGuard that lets a batch skip transaction verification. It is used if
	// verification is disabled (Kafka's transaction.partition.verification.enable) or was already
	// done.
	Trusted VerificationGuard = math.MaxUint64
)

// TxnVerificationRequest holds the fields of a transaction's first batch in a partition. The
// coordinator must verify that the partition belongs to that transaction (KIP-890).
type TxnVerificationRequest struct {
	ProducerID int64
	Epoch      int16
	// FirstSequence is the first sequence of the batch, or -1.
	FirstSequence int32
	// EpochBump is true if the producer gets a new epoch for each transaction. The sequence numbers of
	// each transaction then start at 0.
	EpochBump bool
}

// pendingTxnVerification is the state of a producer whose transaction is being verified with the
// coordinator.
type pendingTxnVerification struct {
	guard       VerificationGuard
	epoch       int16
	lowest      int32 // Lowest sequence seen in this epoch; the first appended batch must not start above it.
	epochBump   bool
	timestampMs int64
}

// StartTxnVerification returns the token that is needed to append the first batch of a transaction
// (KIP-890). The caller then asks the coordinator whether this partition is in the transaction. If
// so, the caller passes the token when it appends the batch.
//
// The result is NoGuard if the transaction is already open in this partition. The only possible error
// is *StaleEpochError.
func (s *StateManager) StartTxnVerification(v TxnVerificationRequest, nowMs int64) (VerificationGuard, error) {
	if e, ok := s.producers.get(v.ProducerID); ok {
		switch {
		case v.Epoch < e.epoch:
			return NoGuard, &StaleEpochError{ProducerID: v.ProducerID, Epoch: v.Epoch, Current: e.epoch}
		case s.hasOpenTxn(v.ProducerID, v.Epoch):
			return NoGuard, nil
		}
	}
	if s.verifying == nil {
		s.verifying = make(map[int64]*pendingTxnVerification)
	}
	p := s.verifying[v.ProducerID]
	switch {
	case p == nil:
		s.forgetOldestVerifications()
		p = &pendingTxnVerification{guard: s.nextVerificationGuard(), epoch: v.Epoch, lowest: v.FirstSequence, epochBump: v.EpochBump, timestampMs: nowMs}
		s.verifying[v.ProducerID] = p
	case v.Epoch > p.epoch:
		p.epoch, p.lowest = v.Epoch, v.FirstSequence
	case v.Epoch == p.epoch:
		p.lowest = min(p.lowest, v.FirstSequence)
	}
	return p.guard, nil
}

func (s *StateManager) nextVerificationGuard() VerificationGuard {
	s.lastGuard++
	return s.lastGuard
}

// CopyVerificationGuardCounter copies the counter that generates transaction verification tokens
// (VerificationGuard) from the old StateManager. This keeps the tokens unique when a log replaces its
// producer state.
func (s *StateManager) CopyVerificationGuardCounter(old *StateManager) {
	s.lastGuard = max(s.lastGuard, old.lastGuard)
}

// clearTxnVerification removes the producer's verification state (KIP-890), because the marker ends
// the producer's transaction. The state stays if it already belongs to the producer's next
// transaction, whose verification can begin before this marker arrives.
func (s *StateManager) clearTxnVerification(marker batch.Batch) {
	id := marker.ProducerID()
	if v := s.verifying[id]; v != nil && !(v.epochBump && v.epoch == marker.ProducerEpoch()) {
		delete(s.verifying, id)
	}
}

// hasOpenTxn reports whether the producer has an open transaction in this epoch.
func (s *StateManager) hasOpenTxn(producerID int64, epoch int16) bool {
	e, ok := s.producers.get(producerID)
	return ok && e.txnFirst >= 0 && e.epoch == epoch
}

// checkVerificationGuard checks whether a transactional batch may continue or begin a transaction.
func (s *StateManager) checkVerificationGuard(h batch.Batch, g VerificationGuard) error {
	if !h.IsTransactional() || g == Trusted || s.hasOpenTxn(h.ProducerID(), h.ProducerEpoch()) {
		return nil
	}
	if e, ok := s.producers.get(h.ProducerID()); ok && h.ProducerEpoch() < e.epoch {
		return &StaleEpochError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), Current: e.epoch}
	}
	if p := s.verifying[h.ProducerID()]; p == nil || p.guard != g {
		return &UnverifiedTxnError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch()}
	}
	return nil
}

// checkSequenceDuringTxnVerification checks the base sequence of a batch whose transaction is being verified
// with the coordinator. The sequence must not be above the lowest one seen during the verification.
// It must be 0 if the producer is unknown and gets a new epoch for each transaction.
func (s *StateManager) checkSequenceDuringTxnVerification(h batch.Batch) error {
	p := s.verifying[h.ProducerID()]
	if p == nil {
		return nil
	}
	wrong := &OutOfOrderSequenceError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), First: h.BaseSequence()}
	_, known := s.producers.get(h.ProducerID())
	switch {
	case p.epochBump && !known && h.BaseSequence() != 0:
		return wrong
	case h.BaseSequence() > p.lowest:
		wrong.Want = p.lowest
		return wrong
	}
	return nil
}

// UnverifiedTxnError means that a batch would begin a transaction that was not verified with the
// coordinator. It maps to INVALID_TXN_STATE.
type UnverifiedTxnError struct {
	ProducerID int64
	Epoch      int16
}

func (e *UnverifiedTxnError) Error() string {
	return fmt.Sprintf("batch of producer %d epoch %d is not part of an open transaction", e.ProducerID, e.Epoch)
}

package producer

import (
	"fmt"
	"math"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// VerificationGuard is a token that proves that the coordinator has added this partition to the
// producer's transaction (KIP-890). StartTxnVerification creates the guard before the coordinator
// is asked. The guard becomes invalid when the transaction begins or ends in this partition, so
// that a delayed coordinator response cannot begin a transaction. Guards are never reused.
type VerificationGuard uint64

const (
	// NoGuard is used for batches of a transaction that is already open, which need no
	// verification.
	NoGuard VerificationGuard = 0
	// Trusted makes a batch skip transaction verification. It is used if verification is
	// disabled (Kafka's transaction.partition.verification.enable) or was already done.
	Trusted VerificationGuard = math.MaxUint64
)

// TxnVerificationRequest describes the first batch of a transaction.
type TxnVerificationRequest struct {
	ProducerID int64
	Epoch      int16
	// FirstSequence is the first sequence of the batch, or -1.
	FirstSequence int32
	// EpochBump means that each transaction has a new epoch, and so begins at sequence 0.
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

// StartTxnVerification returns the verification guard for the producer's next batch. NoGuard means
// that the transaction is already open. Otherwise the caller must ask the coordinator whether this
// partition is part of the transaction, and if so, append the batch with the guard. The error is a
// *StaleEpochError.
func (s *State) StartTxnVerification(v TxnVerificationRequest, nowMs int64) (VerificationGuard, error) {
	if e, ok := s.producers[v.ProducerID]; ok {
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
		p = &pendingTxnVerification{guard: s.nextVerificationGuard(), epoch: v.Epoch, lowest: v.FirstSequence, epochBump: v.EpochBump, timestampMs: nowMs}
		s.verifying[v.ProducerID] = p
	case v.Epoch > p.epoch:
		p.epoch, p.lowest = v.Epoch, v.FirstSequence
	case v.Epoch == p.epoch:
		p.lowest = min(p.lowest, v.FirstSequence)
	}
	return p.guard, nil
}

func (s *State) nextVerificationGuard() VerificationGuard {
	s.lastGuard++
	return s.lastGuard
}

// InheritGuardCounter copies the verification guard counter from the previous State, so that no
// guard value is reused when a log replaces its producer state.
func (s *State) InheritGuardCounter(old *State) { s.lastGuard = max(s.lastGuard, old.lastGuard) }

// endVerification invalidates the producer's verification guard, because its transaction has
// ended. A guard for the producer's next epoch is kept, because the next transaction may be
// verified before the marker of the previous one arrives.
func (s *State) endVerification(marker batch.Batch) {
	id := marker.ProducerID()
	if v := s.verifying[id]; v != nil && !(v.epochBump && v.epoch == marker.ProducerEpoch()) {
		delete(s.verifying, id)
	}
}

// hasOpenTxn reports whether the producer has an open transaction in this epoch.
func (s *State) hasOpenTxn(producerID int64, epoch int16) bool {
	e, ok := s.producers[producerID]
	return ok && e.txnFirst >= 0 && e.epoch == epoch
}

// checkVerificationGuard checks whether a transactional batch may continue or begin a transaction.
func (s *State) checkVerificationGuard(h batch.Batch, g VerificationGuard) error {
	if !h.IsTransactional() || g == Trusted || s.hasOpenTxn(h.ProducerID(), h.ProducerEpoch()) {
		return nil
	}
	if e, ok := s.producers[h.ProducerID()]; ok && h.ProducerEpoch() < e.epoch {
		return &StaleEpochError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), Current: e.epoch}
	}
	if p := s.verifying[h.ProducerID()]; p == nil || p.guard != g {
		return &UnverifiedTxnError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch()}
	}
	return nil
}

// checkFirstSequence checks the base sequence of a batch if the producer's transaction is still being
// verified with the coordinator.
func (s *State) checkFirstSequence(h batch.Batch) error {
	p := s.verifying[h.ProducerID()]
	if p == nil {
		return nil
	}
	wrong := &SequenceError{ProducerID: h.ProducerID(), Epoch: h.ProducerEpoch(), First: h.BaseSequence()}
	_, known := s.producers[h.ProducerID()]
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

package producer

import (
	"errors"
	"testing"
	"time"
)

func isErrorType[E error](err error) bool { _, ok := errors.AsType[E](err); return ok }

// startVerification starts a transaction verification for producer 9, and returns its guard.
func startVerification(t *testing.T, s *StateManager, epoch int16, seq int32) VerificationGuard {
	t.Helper()
	g, err := s.StartTxnVerification(TxnVerificationRequest{ProducerID: 9, Epoch: epoch, FirstSequence: seq}, 0)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// tryAppendTxnBatch validates a transactional batch of producer 9, and applies the batch if it is valid.
func tryAppendTxnBatch(s *StateManager, at testHeader, o AppendOrigin, g VerificationGuard) error {
	at.pid, at.txn = 9, true
	_, err := s.CheckDataBatch(at.batch(), o, g)
	if err == nil {
		s.ApplyBatch(at.batch(), nil)
	}
	return err
}

func abortTxn(s *StateManager, offset int64, epoch int16) {
	s.ApplyBatch(testHeader{offset: offset, pid: 9, epoch: epoch, control: true}.batch(), &TxnMarker{Abort: true})
}

func TestGuardBeginsTransaction(t *testing.T) {
	for _, o := range []AppendOrigin{Client, Coordinator} {
		s := New(expiry)
		if err := tryAppendTxnBatch(s, testHeader{}, o, NoGuard); !isErrorType[*UnverifiedTxnError](err) {
			t.Errorf("%v: without a guard: %v", o, err)
		}
		g := startVerification(t, s, 0, 0)
		if err := tryAppendTxnBatch(s, testHeader{}, o, g+1); !isErrorType[*UnverifiedTxnError](err) {
			t.Errorf("%v: with another guard: %v", o, err)
		}
		if err := tryAppendTxnBatch(s, testHeader{}, o, g); err != nil {
			t.Errorf("%v: with the guard: %v", o, err)
		}
		// The transaction is open now, so later batches need no verification guard and get none.
		if g := startVerification(t, s, 0, 1); g != NoGuard {
			t.Errorf("%v: guard %d for an open transaction", o, g)
		}
		if err := tryAppendTxnBatch(s, testHeader{offset: 1, seq: 1}, o, NoGuard); err != nil {
			t.Errorf("%v: next batch: %v", o, err)
		}
	}
}

// TestGuardEndsWithTransaction checks that a transaction marker invalidates the verification guard. A
// late coordinator response must not open a transaction, even while the next transaction is being
// verified.
func TestGuardEndsWithTransaction(t *testing.T) {
	s := New(expiry)
	old := startVerification(t, s, 0, 0)
	abortTxn(s, 0, 0)
	if err := tryAppendTxnBatch(s, testHeader{offset: 1}, Client, old); !isErrorType[*UnverifiedTxnError](err) {
		t.Errorf("after the marker: %v", err)
	}
	g := startVerification(t, s, 0, 0)
	if err := tryAppendTxnBatch(s, testHeader{offset: 1}, Client, old); g == old || !isErrorType[*UnverifiedTxnError](err) {
		t.Errorf("guard %d after %d: %v", g, old, err)
	}
	if err := tryAppendTxnBatch(s, testHeader{offset: 1}, Client, g); err != nil {
		t.Errorf("with the new one: %v", err)
	}
	// A batch with an old producer epoch gets a StaleEpochError, whatever its guard is.
	abortTxn(s, 2, 1)
	if err := tryAppendTxnBatch(s, testHeader{offset: 3}, Client, g); !isErrorType[*StaleEpochError](err) {
		t.Errorf("old epoch: %v", err)
	}
	if _, err := s.StartTxnVerification(TxnVerificationRequest{ProducerID: 9, Epoch: 0}, 0); !isErrorType[*StaleEpochError](err) {
		t.Errorf("verifying an old epoch: %v", err)
	}
}

// TestGuardKeepsOrder checks that a batch is rejected while an earlier batch of its producer, whose
// verification began first, has not been appended.
func TestGuardKeepsOrder(t *testing.T) {
	newState := func() *StateManager { // Of a log that has had records. A new log accepts only sequence 0.
		s := New(expiry)
		s.Reset(10)
		return s
	}
	s := newState()
	startVerification(t, s, 0, 3)
	g := startVerification(t, s, 0, 5)
	if err := tryAppendTxnBatch(s, testHeader{seq: 5}, Client, g); !isErrorType[*OutOfOrderSequenceError](err) {
		t.Errorf("sequence 5 before 3: %v", err)
	}
	if err := tryAppendTxnBatch(s, testHeader{seq: 3}, Client, g); err != nil {
		t.Errorf("sequence 3: %v", err)
	}
	// Verifications of an older producer epoch do not restrict the sequence of a new epoch.
	s = newState()
	startVerification(t, s, 0, 0)
	g = startVerification(t, s, 1, 7)
	if err := tryAppendTxnBatch(s, testHeader{epoch: 1, seq: 7}, Client, g); err != nil {
		t.Errorf("sequence 7 of the next epoch: %v", err)
	}
	// A producer that gets a new epoch for each transaction must begin at sequence 0.
	s = newState()
	g, err := s.StartTxnVerification(TxnVerificationRequest{ProducerID: 9, FirstSequence: 3, EpochBump: true}, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := tryAppendTxnBatch(s, testHeader{seq: 3}, Client, g); !isErrorType[*OutOfOrderSequenceError](err) {
		t.Errorf("first sequence 3: %v", err)
	}
}

// TestGuardOfTheNextTransaction checks that a producer that gets a new epoch for each transaction may
// verify its next transaction before the marker of the previous one arrives.
func TestGuardOfTheNextTransaction(t *testing.T) {
	for _, bump := range []bool{true, false} {
		s := New(expiry)
		if err := tryAppendTxnBatch(s, testHeader{epoch: 0}, Client, startVerification(t, s, 0, 0)); err != nil {
			t.Fatal(err)
		}
		g, err := s.StartTxnVerification(TxnVerificationRequest{ProducerID: 9, Epoch: 1, EpochBump: bump}, 0)
		if err != nil {
			t.Fatal(err)
		}
		abortTxn(s, 1, 1)
		if err := tryAppendTxnBatch(s, testHeader{offset: 2, epoch: 1}, Client, g); (err == nil) != bump {
			t.Errorf("bump %v: %v", bump, err)
		}
		// After the marker of the verified transaction itself, its batches are rejected.
		g, err = s.StartTxnVerification(TxnVerificationRequest{ProducerID: 9, Epoch: 1, EpochBump: bump}, 0)
		if err != nil {
			t.Fatal(err)
		}
		abortTxn(s, 3, 2)
		if err := tryAppendTxnBatch(s, testHeader{offset: 4, epoch: 1}, Client, g); !isErrorType[*StaleEpochError](err) {
			t.Errorf("bump %v: after its marker: %v", bump, err)
		}
	}
}

func TestGuardExpires(t *testing.T) {
	s := New(time.Hour)
	g := startVerification(t, s, 0, 0)
	s.ExpireIdleProducers(time.Hour.Milliseconds() - 1)
	if again := startVerification(t, s, 0, 0); again != g {
		t.Errorf("guard %d, had %d", again, g)
	}
	s.ExpireIdleProducers(time.Hour.Milliseconds())
	if again := startVerification(t, s, 0, 0); again == g {
		t.Error("a guard was kept for an hour")
	}
}

// TestGuardOfReplacedState checks that a StateManager that replaces another one, as after a
// truncation, does not reuse its verification guards. Otherwise an old coordinator response could
// open a transaction.
func TestGuardOfReplacedState(t *testing.T) {
	v := TxnVerificationRequest{ProducerID: 7, FirstSequence: 0}
	old, replaced := New(time.Hour), New(time.Hour)
	before, err := old.StartTxnVerification(v, 0)
	if err != nil {
		t.Fatal(err)
	}
	replaced.CopyVerificationGuardCounter(old)
	after, err := replaced.StartTxnVerification(v, 0)
	if err != nil {
		t.Fatal(err)
	}
	if after == before || after == NoGuard {
		t.Errorf("guard %d, and before the state was replaced %d", after, before)
	}
}

// TestGuardsGoOnAfterReset checks that verification guards are not reused after Reset. Otherwise a
// coordinator response from before the reset could open a transaction.
func TestGuardsGoOnAfterReset(t *testing.T) {
	s := New(expiry)
	old := startVerification(t, s, 0, 0)
	s.Reset(0)
	if g := startVerification(t, s, 0, 0); g == old {
		t.Errorf("guard %d is given twice", g)
	}
	if err := tryAppendTxnBatch(s, testHeader{}, Client, old); !isErrorType[*UnverifiedTxnError](err) {
		t.Errorf("with the guard from before: %v", err)
	}
}

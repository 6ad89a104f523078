package producer

import (
	"testing"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

func TestInventedProducerIDsAreBounded(t *testing.T) {
	slow.Test(t)
	const open, committed, busy, idle = 1, 2, 3, 4
	s := New(expiry)
	applyAll(t, s, testHeader{offset: 0, pid: open, txn: true}, testHeader{offset: 1, pid: committed, txn: true},
		testHeader{offset: 2, pid: committed, control: true}, testHeader{offset: 3, pid: idle})
	for offset := int64(10); offset < maxProducers*3/2; offset++ {
		h := testHeader{offset: offset, pid: offset}
		if offset%(maxProducers/2) == 10 {
			h.pid = busy
		}
		s.ApplyBatch(h.batch(), nil)
		if _, err := s.StartTxnVerification(TxnVerificationRequest{ProducerID: offset}, 0); err != nil {
			t.Fatal(err)
		}
	}
	if s.ProducerCount() > maxProducers || len(s.verifying) > maxProducers {
		t.Errorf("%d producers and %d verifications", s.ProducerCount(), len(s.verifying))
	}
	for id, want := range map[int64]bool{open: true, committed: true, busy: true, idle: false} {
		if _, known := s.LookupProducer(id); known != want {
			t.Errorf("producer %d is known: %t, want %t", id, known, want)
		}
	}
}

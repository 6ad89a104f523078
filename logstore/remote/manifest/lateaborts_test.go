package manifest

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/moldau-broker/moldau/logstore/producer"
)

func TestLateAbortsComeBeforeTheNextUpload(t *testing.T) {
	b := newBucket(5, func(*Manifest) {})
	var w *Writer
	elect := func(epoch int32) { w = NewWriter(Term{Epoch: epoch}, rand.New(rand.NewPCG(1, 1))) }
	expect := func(when string, f Facts, end int64, notices int, want ...LateAbort) {
		t.Helper()
		b.run(w, 1000, f)
		if l, n := w.Confirmed(), len(w.TakeNotices()); l.End != end || n != notices || !slices.Equal(l.LateAborts, want) {
			t.Fatalf("%s: the ledger ends at %d and has %v, with %d notices", when, l.End, l.LateAborts, n)
		}
	}
	f := Facts{LocalStart: 30, End: 70, Epochs: []Epoch{{0, 0}, {1, 55}}, RetentionBytes: -1, Ready: 60, IsTxnOpen: true}
	elect(1)
	expect("while a transaction is open", f, 50, 0)

	// The leader that has aborted it ends before it has stored that. The Aux knows the abort at offset 54.
	f.IsTxnOpen, f.Ready, f.Aborted = false, 0, []producer.AbortedTxn{{ProducerID: 7, First: 35, Last: 54}, {ProducerID: 8, First: 25, Last: 55}}
	elect(2)
	expect("after the abort", f, 50, 1, LateAbort{8, 25, 50})
	f.Ready = 60
	elect(3)
	expect("with the next leader", f, 60, 0, LateAbort{8, 25, 50})
	if l := w.Confirmed(); len(l.LateAbortsIn(49, 50)) != 1 || len(l.LateAbortsIn(50, 60)) > 0 || len(l.LateAbortsIn(0, 25)) > 0 {
		t.Error("it counts for other offsets")
	}

	f.Ready, f.Aborted, f.Epochs = 0, nil, []Epoch{{0, 0}, {4, 40}}
	elect(4)
	expect("after a cut", f, 40, 1, LateAbort{8, 25, 40})
	f.Start, f.LocalStart = 40, 40
	expect("after retention", f, 40, 0)
}

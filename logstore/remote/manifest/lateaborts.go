package manifest

import (
	"fmt"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
)

// A segment is uploaded when its transactions have ended, and its Aux tells how. Their markers may be on the disks only. If an
// unclean election loses a commit marker, the new leader aborts that transaction, and the Aux is wrong. No object ever changes,
// so the manifest corrects it. A writer does that before its first upload, after which the marker may leave the disks.

// LateAbort says that the records of a producer from First to before End are aborted, whatever an Aux says.
type LateAbort struct{ ProducerID, First, End int64 }

// AwaitsTxns reports whether Next looks at Facts.Aborted and Facts.IsTxnOpen.
func (w *Writer) AwaitsTxns() bool { return w.confirmed && !w.hasLateAborts }

// AwaitTxnsAgain says that the log has only now learned of an open transaction that begins in the bucket.
func (w *Writer) AwaitTxnsAgain() { w.hasLateAborts = false }

// beginLateAborts begins a manifest with the late aborts that the confirmed one lacks, or returns a task that must come
// first. ok is false if it does neither.
func (w *Writer) beginLateAborts(nowMs int64, f Facts) (_ Task, ok bool) {
	l := w.current
	if w.hasLateAborts || f.IsTxnOpen {
		return Task{}, false
	}
	uploadedIn, n := EpochAt(l.Epochs, l.End-1), len(l.Entries)
	if n > 0 {
		uploadedIn = max(uploadedIn, l.Entries[n-1].ID.Epoch)
	}
	next := l.Clone()
	for _, t := range f.Aborted {
		a := LateAbort{t.ProducerID, t.First, l.End}
		if t.First < l.End && l.End <= t.Last && l.Deleted < l.End && EpochAt(f.Epochs, t.Last) > uploadedIn && !slices.Contains(l.LateAborts, a) {
			if n > 0 && !w.hasTriedLastAux {
				return Task{Kind: Get, Key: l.Entries[n-1].AuxKey()}, true
			}
			next.LateAborts = append(next.LateAborts, a)
			if slices.ContainsFunc(w.uploadedAborts, func(u producer.AbortedTxn) bool { return u.ProducerID == t.ProducerID && u.First == t.First }) {
				continue // The lost marker was an abort, too, so readers lose nothing.
			}
			w.notices = append(w.notices, fmt.Errorf("the transaction at offset %d had ended when it was uploaded, but a leader was elected without "+
				"its marker and has aborted it; readers of committed records no longer get it from the bucket either", t.First))
		}
	}
	if w.hasLateAborts = len(next.LateAborts) == len(l.LateAborts); !w.hasLateAborts {
		w.store(nowMs, next)
	}
	return Task{}, !w.hasLateAborts
}

// onLastAux takes the Aux of the newest entry. It only spares a notice, so a failure must not delay the late aborts.
func (w *Writer) onLastAux(r Result) {
	w.hasTriedLastAux = true
	if aux, err := DecodeAux(w.current.Entries[len(w.current.Entries)-1], r.Data); r.Err == nil && err == nil {
		w.uploadedAborts = aux.Aborted
	}
}

// LateAbortsIn returns the late aborts that overlap the offsets [from, to). Their Last is not above their marker.
func (l *Manifest) LateAbortsIn(from, to int64) (txns []producer.AbortedTxn) {
	for _, a := range l.LateAborts {
		if from < a.End && a.First < to {
			txns = append(txns, producer.AbortedTxn{ProducerID: a.ProducerID, First: a.First, Last: a.End, LastStable: a.First})
		}
	}
	return txns
}

// TakeLateAbortsFrom removes and returns the late aborts that reach up to the offset at which a restored disk begins. Their
// markers come after that offset, perhaps only after the restore point. So the restored log must tell how these transactions end.
func (l *Manifest) TakeLateAbortsFrom(offset int64) (taken []LateAbort) {
	var kept []LateAbort
	for _, a := range l.LateAborts {
		if a.End < offset {
			kept = append(kept, a)
		} else {
			taken = append(taken, a)
		}
	}
	l.LateAborts = kept
	return taken
}

// keepLateAborts keeps them for the offsets [from, end).
func (l *Manifest) keepLateAborts(from, end int64) {
	for i := range l.LateAborts {
		l.LateAborts[i].End = min(l.LateAborts[i].End, end) // Other records may get the later offsets.
	}
	l.LateAborts = slices.DeleteFunc(l.LateAborts, func(a LateAbort) bool { return a.End <= max(a.First, from) })
}

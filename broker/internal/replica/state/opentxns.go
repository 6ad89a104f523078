package state

// OpenTxn identifies a transaction that is open in the log.
type OpenTxn struct {
	ProducerID int64
	Epoch      int16
	First      int64 // The offset of its first record.
}

// WatchedTxn is an open transaction, and the reasons to think that it hangs.
type WatchedTxn struct {
	OpenTxn

	OutcomeUnknown bool // The log may have lost its marker or some of its records.
	Superseded     bool // Its producer has sent a batch or a marker of a later transaction.
}

// TxnWatch decides about which open transactions a leader asks their coordinators, and what must wait for the answer.
// A marker ends all open records of its producer. So if a marker was lost, the next transaction would decide the fate of
// the records before it. The zero value is ready for use.
type TxnWatch struct{ txns map[OpenTxn]WatchedTxn }

// TxnAppend describes a batch or a marker of a transaction.
type TxnAppend struct {
	Epoch          int16
	Marker, Commit bool
}

func (w *TxnWatch) get(t OpenTxn) WatchedTxn {
	watched := w.txns[t]
	watched.OpenTxn = t
	return watched
}

func (w *TxnWatch) put(t WatchedTxn) {
	if w.txns == nil {
		w.txns = map[OpenTxn]WatchedTxn{}
	}
	w.txns[t.OpenTxn] = t
}

// MarkOutcomeUnknown says that the log may have lost records since the transaction began.
func (w *TxnWatch) MarkOutcomeUnknown(t OpenTxn) {
	watched := w.get(t)
	watched.OutcomeUnknown = true
	w.put(watched)
}

// Trust says that the coordinator will end the transaction. Its answer counts only for the reasons that it was told.
func (w *TxnWatch) Trust(asked WatchedTxn) {
	if w.get(asked.OpenTxn) == asked {
		w.put(WatchedTxn{OpenTxn: asked.OpenTxn})
	}
}

// Admit reports whether the producer of an open transaction may append a batch or a marker now.
func (w *TxnWatch) Admit(open OpenTxn, a TxnAppend) bool {
	watched, ahead := w.get(open), int(a.Epoch)-int(open.Epoch)
	switch {
	case ahead < 0:
		return true // The log refuses it for good.
	case !a.Marker && ahead > 0, a.Commit && ahead > 1: // The marker of a transaction may have the next epoch (KIP-890).
		watched.Superseded = true
		w.put(watched)
		return false
	case a.Marker && !a.Commit && ahead == 0:
		return true // An operator can always abort.
	}
	return !watched.OutcomeUnknown
}

// Due returns the transactions to ask about, and forgets those that are not open any more. Those that hold something
// back are always due. In a periodic check, so are all that were open at the last one.
func (w *TxnWatch) Due(open []OpenTxn, periodic bool) (due []WatchedTxn) {
	before := w.txns
	w.txns = nil
	for _, t := range open {
		watched, known := before[t]
		if watched.OutcomeUnknown || watched.Superseded || known && periodic {
			due = append(due, watched)
		}
		if known || periodic {
			watched.OpenTxn = t
			w.put(watched)
		}
	}
	return due
}

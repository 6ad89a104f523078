package follow

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A source that has deleted the records of an open transaction forgets it if it loses its log. No marker may come then. If the
// source is a promoted mirror, its own producers get the same ids, and their first commit would also commit those records here.

// OpenTxn describes the last batch of a transaction that is open in the local log.
type OpenTxn struct {
	Epoch        int16
	LastSequence int32
	LastOffset   int64
}

// checkSameProducer takes the next batch, with its mirrored producer id. It returns a stop if another producer would continue
// a transaction whose records only this log has. The logs alone show that, so each leader finds it again.
func (p *Partition) checkSameProducer(log Log, b batch.Batch) (_ stop, ok bool) {
	txn, isOpen := log.OpenTxns[b.ProducerID()]
	delete(log.OpenTxns, b.ProducerID()) // After this batch, the transaction has ended, or the source knows it.
	if !isOpen || b.IsControl() || txn.LastOffset < log.Start || txn.LastOffset >= p.sourceStart {
		return stop{}, true
	}
	// Compaction may have removed sequences in between.
	if b.ProducerEpoch() == txn.Epoch && b.BaseSequence() >= batch.IncrementSequence(txn.LastSequence, 1) {
		return stop{}, true
	}
	return stop{mirrorstate.Stale, fmt.Sprintf("the source has deleted the open transaction at offset %d and has no marker for it, "+
		"so the new producer at offset %d would decide it", txn.LastOffset, b.BaseOffset())}, false
}

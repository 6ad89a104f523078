package follow

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A source can forget an open transaction whose records it has deleted, and then never writes its marker. If a new producer there
// gets the same id, as on a promoted mirror, its first commit would also commit the old records here. This file prevents that.

// OpenTxn describes the last batch of a transaction that is open in the local log.
type OpenTxn struct {
	Epoch        int16
	LastSequence int32
	LastOffset   int64
}

// checkSameProducer returns a reason to stop copying if b comes from a new producer that reuses the id of a transaction which is open
// here, and whose records the source has deleted. The caller must already have mapped b's producer id with MarkMirrored.
func (p *Partition) checkSameProducer(log Log, b batch.Batch) (_ stop, ok bool) {
	txn, isOpen := log.OpenTxns[b.ProducerID()]
	delete(log.OpenTxns, b.ProducerID()) // Only the producer's first batch needs the check.
	if !isOpen || b.IsControl() || txn.LastOffset < log.Start || txn.LastOffset >= p.sourceStart {
		return stop{}, true
	}
	// The same producer may skip sequence numbers, because compaction removes batches.
	if b.ProducerEpoch() == txn.Epoch && b.BaseSequence() >= batch.IncrementSequence(txn.LastSequence, 1) {
		return stop{}, true
	}
	return stop{mirrorstate.Stale, fmt.Sprintf("the source has deleted the open transaction at offset %d and has no marker for it, "+
		"so the new producer at offset %d would decide it", txn.LastOffset, b.BaseOffset())}, false
}

package follow

import (
	"fmt"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file guards against a reused producer id. Suppose that producer 7 has an open transaction, whose records the mirror has
// copied. The source deletes those records and forgets the transaction, so it never writes a marker. Later, a new producer at the
// source gets the id 7, which can happen if the source is a promoted mirror. Its first commit marker would also commit the old
// records in the mirror's log.

// checkSameProducer checks that the batch b from the source cannot end another producer's transaction. It returns false and a reason
// to stop copying if all of these hold:
//
//   - The local log has an open transaction with b's producer id.
//   - The source has deleted the records of that transaction.
//   - The epoch or the sequence number of b shows that it comes from a new producer.
//
// The caller must already have mapped b's producer id with MarkMirrored.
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

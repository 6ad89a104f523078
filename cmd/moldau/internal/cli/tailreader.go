package cli

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// txnOutcome says how the transaction of a record has ended. A record without one counts as committed.
type txnOutcome string

const (
	txnCommitted txnOutcome = "committed"
	txnAborted   txnOutcome = "aborted"
	// txnOpen means that the tail has no marker. The new leader may have got one of either kind.
	txnOpen txnOutcome = "open"
)

// txnEnd is the outcome of a producer's batches up to an offset.
type txnEnd struct {
	last    int64
	outcome txnOutcome
}

// tailReader reads the records that a broker has quarantined.
type tailReader struct {
	fetch   func(quarantinestate.Position) (quarantinestate.Result, error)
	from    int64 // The first offset to return.
	include map[txnOutcome]bool

	ends    map[int64][]txnEnd // By producer id, ascending. Nil until a batch needs it.
	leftOut map[txnOutcome]int64
	hasGaps bool
}

// forEachRecord calls visit for each selected record. The record has its old offset, and visit may keep it.
func (r *tailReader) forEachRecord(visit func(*kgo.Record) error) error {
	r.leftOut = map[txnOutcome]int64{}
	return r.forEachBatch(func() { r.hasGaps = true }, func(b batch.Batch) error {
		if b.IsControl() || b.LastOffset() < r.from {
			return nil
		}
		outcome, err := r.outcomeOf(b)
		if err != nil {
			return err
		}
		if outcome != txnCommitted && !r.include[outcome] {
			r.leftOut[outcome] += int64(b.RecordCount())
			return nil
		}
		it := b.Records(maxRecordBytes)
		defer it.Close()
		for it.Next() {
			if it.Offset() < r.from {
				continue
			}
			record := client.CloneRecord(it.Timestamp(), it.Record())
			record.Offset, record.LeaderEpoch, record.ProducerID, record.ProducerEpoch = it.Offset(), b.LeaderEpoch(), b.ProducerID(), b.ProducerEpoch()
			if err := visit(record); err != nil {
				return err
			}
		}
		if err := it.Err(); err != nil {
			return fmt.Errorf("the batch at offset %d cannot be read: %w; skip it with --from %d", b.BaseOffset(), err, b.NextOffset())
		}
		return nil
	})
}

// forEachBatch calls visit for each batch of the tail, and onGap where offsets are missing.
func (r *tailReader) forEachBatch(onGap func(), visit func(batch.Batch) error) (err error) {
	for got := (quarantinestate.Result{}); !got.IsLast; {
		if got, err = r.fetch(got.Next); err != nil {
			return err
		}
		for rest := got.Batches; len(rest) > 0; {
			var b batch.Batch
			if b, rest, err = batch.ParseFirstBatch(rest); err != nil {
				return err
			}
			if err := visit(b); err != nil {
				return err
			}
		}
		if got.GapFollows {
			onGap()
		}
	}
	return nil
}

// outcomeOf must get the batches in their order.
func (r *tailReader) outcomeOf(b batch.Batch) (txnOutcome, error) {
	if !b.IsTransactional() {
		return txnCommitted, nil
	}
	if r.ends == nil {
		if err := r.findTxnEnds(); err != nil {
			return "", err
		}
	}
	ends := r.ends[b.ProducerID()]
	for len(ends) > 0 && ends[0].last < b.BaseOffset() {
		ends = ends[1:]
	}
	if r.ends[b.ProducerID()] = ends; len(ends) == 0 {
		return txnOpen, nil
	}
	return ends[0].outcome, nil
}

// findTxnEnds reads the whole tail once more, because a marker follows its records. A gap may have had a marker, so
// the next one says nothing about the records before the gap.
func (r *tailReader) findTxnEnds() error {
	r.ends = map[int64][]txnEnd{}
	open := map[int64]int64{} // The last offset of each open transaction.
	end := func(producerID int64, outcome txnOutcome) {
		if last, ok := open[producerID]; ok {
			r.ends[producerID] = append(r.ends[producerID], txnEnd{last, outcome})
			delete(open, producerID)
		}
	}
	onGap := func() {
		for producerID := range open {
			end(producerID, txnOpen)
		}
	}
	return r.forEachBatch(onGap, func(b batch.Batch) error {
		if b.IsControl() {
			end(b.ProducerID(), outcomeOfMarker(b))
		} else if b.IsTransactional() {
			open[b.ProducerID()] = b.LastOffset()
		}
		return nil
	})
}

func outcomeOfMarker(b batch.Batch) txnOutcome {
	it := b.Records(maxRecordBytes)
	defer it.Close()
	if !it.Next() { // Compaction has emptied it.
		return txnOpen
	}
	switch kind, ok := batch.ParseControlType(it.Record().Key); {
	case ok && kind == batch.ControlCommit:
		return txnCommitted
	case ok && kind == batch.ControlAbort:
		return txnAborted
	}
	return txnOpen
}

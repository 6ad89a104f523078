package tiering

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A leader whose log has lost its producer snapshots reads them from the bucket. Until then it uploads nothing, serves no tiered
// record to a read_committed consumer, and makes unknown producers retry. A follower copies its log again instead.

// restoreRetry is the pause after a failed attempt to restore the producers, or the end of the log.
const restoreRetry = 3 * time.Second

// TornTxnError means that a mirror has lost the end of a transaction from before it became a mirror. A copy of that end
// has another producer id, so the transaction's tiered records would never get a marker.
type TornTxnError struct{ First int64 }

func (e *TornTxnError) Error() string {
	return fmt.Sprintf("the end of the transaction at offset %d is lost", e.First)
}

// RestoreProducers gives a log that has lost its producers those of the bucket. It may wait for the store. The error may be a
// *TornTxnError. The caller must not hold the replica's owner lock.
func (p *Partition) RestoreProducers(ctx context.Context) error {
	if !p.log.HasLostProducers() || p.bucket() == nil || p.replica.IsStalled() {
		return nil
	}
	folder, first := p.bucket().folder, p.log.FirstOffsetOnDisk()
	l, err := folder.NewestManifest(ctx)
	if err != nil {
		return err
	} else if l.End == 0 { // The manifest may only be away.
		return &manifest.MissingError{From: p.log.StartOffset(), End: first}
	}
	// What the bucket lacks is lost, and its writer reports that.
	producers, err := folder.ProducersAt(ctx, l, min(first, l.End, l.DivergesAt(remote.EpochsForManifest(p.log.Epochs()), first)))
	if err != nil {
		return err
	}
	if p.replica.IsMirror() {
		own := slices.DeleteFunc(slices.Clone(producers), func(e producer.SnapshotEntry) bool { return e.TxnFirst < 0 || batch.IsMirroredProducer(e.ProducerID) })
		if own, err = p.withoutKnownTxns(own, p.log.LocalStartOffset()); err != nil {
			return err
		} else if len(own) > 0 {
			return &TornTxnError{own[0].TxnFirst}
		}
	}
	if err := p.log.RestoreProducers(first, producers); err != nil {
		return err
	}
	p.onTxnsReopened()
	p.replica.OnProducersRestored(p.service.opt.Now())
	p.replica.WakeReaders()
	return nil
}

// withoutKnownTxns removes the transactions that are open in the log, or that have a marker from an offset on.
func (p *Partition) withoutKnownTxns(open []producer.SnapshotEntry, from int64) ([]producer.SnapshotEntry, error) {
	open = slices.DeleteFunc(open, func(e producer.SnapshotEntry) bool {
		known, isOpen := p.log.OpenTransaction(e.ProducerID)
		return isOpen && known.TxnFirst <= e.TxnFirst
	})
	for b, err := range p.log.Batches(from, p.log.EndOffset()) {
		switch {
		case len(open) == 0:
			return nil, nil
		case err != nil:
			return nil, err
		case b.IsControl():
			open = slices.DeleteFunc(open, func(e producer.SnapshotEntry) bool { return e.ProducerID == b.ProducerID() })
		}
	}
	return open, nil
}

// onTxnsReopened makes a leader look for late aborts again before its next upload.
func (p *Partition) onTxnsReopened() {
	b := p.bucket()
	b.mu.Lock()
	defer b.mu.Unlock()
	if lead := b.mu.lead; lead != nil {
		lead.reopenings++
		lead.writer.AwaitTxnsAgain()
	}
}

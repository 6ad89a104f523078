package tiering

import (
	"bytes"
	"context"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
)

// ForgottenTxns returns the transactions that begin in the bucket, have no marker on the disk, and that the log does not
// know. A log forgets them if it loses its producer snapshots. local is the first offset on disk. It may wait for the store.
func (p *Partition) ForgottenTxns(ctx context.Context) (open []producer.SnapshotEntry, local int64, err error) {
	start, local := p.log.StartOffsets()
	if start == local || p.bucket() == nil || p.replica.IsStalled() {
		return nil, local, nil
	}
	if known, err := p.log.ProducerSnapshotAt(local); err != nil || !bytes.Equal(known, producer.EncodeSnapshot(nil)) {
		return nil, local, err
	}
	folder := p.bucket().folder
	l, err := folder.NewestManifest(ctx)
	if err != nil || l.DivergesAt(remote.EpochsForManifest(p.log.Epochs()), local) < local {
		return nil, local, err
	}
	once := func(_ context.Context, do func() error) error { return do() }
	if open, err = folder.OpenTxnsAt(ctx, l, local, once); err == nil {
		open, err = p.withoutKnownTxns(open, local)
	}
	if p.log.LocalStartOffset() != local { // Retention has removed the snapshot or a marker.
		return p.ForgottenTxns(ctx)
	}
	return open, local, err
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

// OnTxnsReopened makes a leader look for late aborts again before its next upload. The caller must not hold the replica's owner lock.
func (p *Partition) OnTxnsReopened() {
	b := p.bucket()
	b.mu.Lock()
	defer b.mu.Unlock()
	if lead := b.mu.lead; lead != nil {
		lead.reopenings++
		lead.writer.AwaitTxnsAgain()
	}
}

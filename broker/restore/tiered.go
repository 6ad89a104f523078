package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/moldau-broker/moldau/broker/internal/backup/catalog"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/ledger"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A cut has only what was on the disks. The older records of a tiered partition stay where they are, and its new leader
// takes their ledger over.

// tieredPart is the records of a partition from LogStart to Start.
type tieredPart struct {
	*source
	folder     remote.Folder
	start, end int64
	ledger     *ledger.Ledger
}

// errTieredGone means that the store lacks tiered records that the cluster had at the time of the cut.
var errTieredGone = errors.New("its tiered records are no longer in the store")

// openTiered reads the ledger of a partition, and checks that it still has the records that the cut relies on.
func (s *source) openTiered(ctx context.Context, id catalog.ID, p catalog.Partition) (t tieredPart, err error) {
	t = tieredPart{source: s, folder: remote.FolderOf(s.Store, id.Topic, id.Index), start: p.LogStart, end: p.Start}
	err = s.Retry(ctx, func() (err error) {
		if t.ledger, err = t.folder.NewestLedger(ctx); errors.Is(err, remote.ErrNoLedger) {
			return nil
		}
		return err
	})
	if err == nil && (t.ledger == nil || t.ledger.End < t.end || t.ledger.Deleted >= t.end) {
		return t, fmt.Errorf("%s: %w", t.folder.Prefix, errTieredGone)
	}
	if err == nil {
		t.start = max(t.start, t.ledger.Deleted)
	}
	return t, err
}

// forEachBlock calls visit with the batches of each block that ends above an offset, until visit returns false.
func (t tieredPart) forEachBlock(ctx context.Context, from int64, visit func([]byte) bool) error {
	var entries []ledger.Entry
	err := t.Retry(ctx, func() error {
		entries = nil
		for e, err := range t.folder.Entries(ctx, t.ledger, max(from, t.start)) {
			if err != nil || e.Base >= t.end {
				return err
			}
			entries = append(entries, e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, e := range entries {
		var aux *ledger.Aux
		if err := t.Retry(ctx, func() (err error) { aux, err = t.folder.Aux(ctx, e); return err }); err != nil {
			return err
		}
		for _, b := range aux.Blocks {
			var data []byte
			if b.End <= from {
				continue
			}
			if err := t.Retry(ctx, func() (err error) { data, err = t.folder.Block(ctx, e, b); return err }); err != nil {
				return err
			}
			if !visit(batchesBelow(data, min(e.End, t.end))) {
				return nil
			}
		}
	}
	return nil
}

func batchesBelow(data []byte, end int64) []byte {
	for rest := data; ; {
		h, after, err := batch.ParseStoredHeader(rest)
		if err != nil || h.BaseOffset() >= end {
			return data[:len(data)-len(rest)]
		}
		rest = after
	}
}

// beginLog makes a log empty at the first offset of the backup.
func (w *logWriter) beginLog(ctx context.Context, log *logstore.Log, p replica) error {
	if p.LogStart == p.Start {
		if p.Start == 0 {
			return nil
		}
		return log.TruncateFully(p.Start)
	}
	t, err := w.openTiered(ctx, catalog.ID{Topic: p.topic.ID, Index: p.index}, p.Partition)
	if errors.Is(err, errTieredGone) {
		w.progress.printf("LOST: the offsets %d to %d of %s-%d, because %v\n", p.LogStart, p.Start-1, p.topic.Name, p.index, errTieredGone)
		return log.TruncateFully(p.Start)
	}
	if err != nil {
		return err
	}
	if t.start > p.LogStart {
		w.progress.printf("LOST: the offsets %d to %d of %s-%d, because %v\n", p.LogStart, t.start-1, p.topic.Name, p.index, errTieredGone)
	}
	// No transaction is open in the tiered records, and old producers are fenced or begin a new sequence.
	return log.ContinueFromBucket(t.start, p.Start, t.ledger.Epochs, producer.EncodeSnapshot(nil))
}

// claim stops the old cluster's uploads and deletions of a tiered partition.
func (w *logWriter) claim(ctx context.Context, p replica) error {
	if w.ReadOnly || p.LogStart == p.Start {
		return nil
	}
	folder := remote.FolderOf(w.source.Store, p.topic.ID, p.index)
	return w.Retry(ctx, func() error { return folder.Claim(ctx, ledger.Term{Generation: w.generation}) })
}

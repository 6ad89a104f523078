package remote

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// OpenTxnsAt returns the producers whose transaction has begun below the offset end, and has no marker there. It may miss a
// transaction whose records are all below l.Start. If end is within a segment, it may read that segment. It makes
// each request through retry.
func (f Folder) OpenTxnsAt(ctx context.Context, l *manifest.Manifest, end int64, retry func(context.Context, func() error) error) ([]producer.SnapshotEntry, error) {
	producers, err := f.producersAt(ctx, l, end, retry, true)
	return slices.DeleteFunc(producers, func(p producer.SnapshotEntry) bool { return p.TxnFirst < 0 }), err
}

// ProducersAt is like OpenTxnsAt, but returns all producers, and makes each request once.
func (f Folder) ProducersAt(ctx context.Context, l *manifest.Manifest, end int64) ([]producer.SnapshotEntry, error) {
	return f.producersAt(ctx, l, end, func(_ context.Context, do func() error) error { return do() }, false)
}

// producersAt may leave out the producers without an open transaction if onlyTxns is true.
func (f Folder) producersAt(ctx context.Context, l *manifest.Manifest, end int64, retry func(context.Context, func() error) error, onlyTxns bool) ([]producer.SnapshotEntry, error) {
	if end <= l.Start {
		return nil, nil
	}
	var e manifest.Entry
	var aux *manifest.Aux
	err := retry(ctx, func() (err error) {
		for e, err = range f.Entries(ctx, l, end-1) {
			if err == nil && e.Base < end {
				aux, err = f.Aux(ctx, e)
			}
			break
		}
		return err
	})
	if err != nil || aux == nil {
		return nil, err
	}
	producers, err := producer.DecodeSnapshot(aux.Producers)
	if err != nil {
		return nil, f.describe(e.AuxKey(), fmt.Errorf("%w: %w", manifest.ErrCorrupt, err))
	}
	isTransactional := func(p producer.SnapshotEntry) bool { return p.TxnFirst >= 0 || p.CoordinatorEpoch >= 0 }
	switch {
	case aux.Entry.End == end:
		return producers, nil
	case onlyTxns && aux.Entry.End == e.End && len(aux.Aborted) == 0 && !slices.ContainsFunc(producers, isTransactional):
		return nil, nil // Replicas seldom roll at the same offset, so this spares topics without transactions a long download.
	}

	// The snapshot is from a later offset, so the batches must tell.
	if producers, err = f.producersAt(ctx, l, e.Base, retry, onlyTxns); err != nil {
		return nil, err
	}
	state := producer.New(math.MaxInt64)
	state.LoadSnapshot(producers, e.Base)
	for _, block := range aux.Blocks[:blockAt(aux, end-1)+1] {
		var data []byte
		if err := retry(ctx, func() (err error) { data, err = f.Block(ctx, e, block); return err }); err != nil {
			return nil, err
		}
		for len(data) > 0 {
			var b batch.Batch
			if b, data, err = batch.ParseStored(data); err == nil && b.NextOffset() <= end {
				_, err = applyBatch(state, b)
			}
			if err != nil {
				return nil, f.describe(e.LogKey(), fmt.Errorf("%w: %w", manifest.ErrCorrupt, err))
			}
		}
		state.RemoveTxnsBelowHighWatermark(block.End)
	}
	return state.ListProducers(), nil
}

package snapshots

import (
	"errors"
	"log/slog"
	"math"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// NoUncertainty stands for a producer state that has passed no corrupt range.
const NoUncertainty = math.MaxInt64

// Rebuild returns the producer state as of the offset "end". It loads the newest valid
// producer snapshot at or below that offset, and replays the batches after the snapshot. uncertainFrom is NoUncertainty unless
// they have a corrupt range; see segment.TxnUncertainty.
func (f *Files) Rebuild(list segment.List, end int64) (_ *producer.StateManager, uncertainFrom int64, _ error) {
	p := producer.New(f.log.ProducerIDExpiry())
	p.Reset(min(list.FirstOffset(), end)) // Include records below the log start: they cannot be read, but they are part of the producers' state.
	at := len(f.offsets)
	for at > 0 && f.offsets[at-1] > end {
		at--
	}
	// The batches between an older snapshot and the first segment are gone, so its open transactions would never end.
	isLoaded := false
	for ; at > 0 && f.offsets[at-1] >= min(list.FirstOffset(), end); at-- {
		offset := f.offsets[at-1]
		entries, err := f.Read(offset)
		if err == nil {
			p.LoadSnapshot(entries, offset)
			isLoaded = true
			break
		}
		if !IsLost(err) {
			return nil, 0, err
		}
		f.log.Logger().Warn("damaged producer snapshot deleted, using an older one",
			slog.String("dir", f.log.SegmentDir().Path()), slog.Int64("offset", offset), slog.Any("err", err))
		if err := f.Delete(func(o int64) bool { return o == offset }); err != nil {
			return nil, 0, err
		}
	}
	from := p.AppliedEndOffset()
	if !isLoaded {
		f.SetLostBelow(max(f.LostBelow(), from))
	}
	if from >= end || len(list.Segments) == 0 {
		return p, NoUncertainty, nil
	}
	first := list.IndexOf(from)
	segs := list.Segments[:list.IndexOf(end-1)+1]
	for i := first; i < len(segs); i++ {
		if err := f.log.Verifier().At(list).Segment(i, from, list.SizeOf(i)); err != nil && !errors.Is(err, verify.ErrNewRange) {
			return nil, 0, err
		}
	}
	uncertainFrom = NoUncertainty
	if ranges := verify.RangesOf(segs[first:], max(from, list.Start)); len(ranges) > 0 && ranges[0].From < end {
		if err := applyBatches(p, list, ranges[0].From); err != nil {
			return nil, 0, err
		}
		uncertainFrom = firstOpenOffset(p, ranges[0].From)
	}
	return p, uncertainFrom, applyBatches(p, list, end)
}

// applyBatches applies the batches up to offset end to the producer state p.
func applyBatches(p *producer.StateManager, list segment.List, end int64) error {
	var failed error
	err := list.ForEachBatch(p.AppliedEndOffset(), end, true, func(b batch.Batch) bool {
		m, err := producer.ParseTxnMarker(b)
		if err != nil {
			failed = err
			return false
		}
		p.ApplyBatch(b, m)
		return true
	})
	p.SetAppliedEndOffset(end)
	return errors.Join(err, failed)
}

// firstOpenOffset returns where the oldest open transaction begins, but at most the given offset.
func firstOpenOffset(p *producer.StateManager, offset int64) int64 {
	if open := p.ListOpenTxns(); len(open) > 0 {
		return min(open[0].TxnFirst, offset)
	}
	return offset
}

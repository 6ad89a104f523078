package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/logstore/remote/manifest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

var errNoStore = &remote.UnavailableError{Err: errors.New("this broker has no moldau.remote.url")}

// BucketEndFor returns the local start offset if err says that a read is below it, but not below the log start.
func (p *Partition) BucketEndFor(err error) (end int64, ok bool) {
	if err == nil {
		return 0, false
	}
	out, ok := errors.AsType[*logstore.OffsetOutOfRangeError](err)
	if !ok || out.Want >= out.Start || out.Want < p.log.StartOffset() {
		return 0, false
	}
	return out.Start, true
}

// Read is logstore.View.Read for the disk and the bucket. aborted is not nil if the bucket has answered, and then lists
// the aborted transactions of the span. It never waits for the network, and may return remote.ErrLoading.
func (p *Partition) Read(log logstore.View, q logstore.ReadRequest) (span logstore.BatchSpan, aborted []producer.AbortedTxn, err error) {
	span, err = log.Read(q)
	end, inBucket := p.BucketEndFor(err)
	if !inBucket {
		return span, nil, err
	}
	b := p.bucket()
	switch {
	case b == nil:
		return span, nil, errNoStore
	case q.MaxBytes <= 0 && !q.MinOne:
		return span, []producer.AbortedTxn{}, nil
	}
	upTo := end
	if q.UpTo == logstore.ToLastStable { // An unclean election may have opened a transaction again that began in the bucket.
		if p.log.HasLostProducers() && !p.service.opt.ReadOnly() {
			return span, nil, remote.ErrLoading
		}
		if upTo = min(end, p.log.FirstUnstableOffset()); upTo <= q.From {
			return span, nil, remote.ErrLoading
		}
	}
	got, err := b.reader.Read(q.From, upTo, q.MaxBytes, q.MinOne)
	if got.Gap {
		q.From = upTo
		return p.Read(log, q)
	}
	if err == nil && q.UpTo == logstore.ToLastStable {
		err = p.addLateAborts(&got, end)
		if p.log.FirstUnstableOffset() < upTo || log.CheckCurrent() != nil { // A truncation may have taken an abort meanwhile.
			err = logstore.ErrStale
		}
	}
	if err != nil {
		return span, nil, err
	}
	return logstore.NewMemorySpan(got.Batches, q.From), got.Aborted, nil
}

// ForEachTieredBatch implements logstore.TieredBatches.
func (p *Partition) ForEachTieredBatch(from, to int64, visit func(batch.Batch) bool) error {
	for from < to {
		got, err := p.bucket().reader.Read(from, to, manifest.BlockBytes, true)
		if out, ok := errors.AsType[*logstore.OffsetOutOfRangeError](err); ok { // The older records are deleted.
			from = out.Start
			continue
		} else if errors.Is(err, remote.ErrLoading) {
			return logstore.ErrSearchUnfinished
		} else if err != nil || got.Gap {
			return err
		}
		for b, rest, err := batch.ParseStored(got.Batches); err == nil; b, rest, err = batch.ParseStored(rest) {
			if !visit(b) {
				return nil
			}
		}
		from = got.End
	}
	return nil
}

// addLateAborts adds the aborts that the manifest may not have yet; see manifest.LateAbort. The disk began at localStart before the read.
func (p *Partition) addLateAborts(got *remote.Records, localStart int64) error {
	aborted, err := p.abortsAcross(localStart)
	if err == nil && p.log.LocalStartOffset() != localStart { // A marker may have gone with its segment.
		return logstore.ErrStale
	}
	for _, a := range aborted {
		isListed := func(o producer.AbortedTxn) bool { return o.ProducerID == a.ProducerID && o.First == a.First }
		if a.First < got.End && p.log.EpochForOffset(a.Last) > got.UploadEpoch && !slices.ContainsFunc(got.Aborted, isListed) {
			got.Aborted = append(got.Aborted, a)
		}
	}
	return err
}

// abortsAcross returns the aborted transactions that begin below an offset, and whose markers are on disk from there on.
func (p *Partition) abortsAcross(offset int64) ([]producer.AbortedTxn, error) {
	view := p.log.View()
	defer view.Release()
	return view.AbortedTxns(offset, offset)
}

// OffsetByTime is logstore.Log.OffsetByTime for the bucket and the disk.
func (p *Partition) OffsetByTime(tsMs int64) (found logstore.TimestampAndOffset, ok bool, err error) {
	for {
		start, local := p.log.StartOffsets()
		if start < local {
			b := p.bucket()
			if b == nil {
				return found, false, errNoStore
			}
			if found, ok, err = b.reader.OffsetByTime(start, local, tsMs); ok || err != nil {
				return found, ok, err
			}
		}
		// If a segment has left the disk meanwhile, neither search has seen it.
		if found, ok, err = p.log.OffsetByTime(tsMs); p.log.LocalStartOffset() == local {
			return found, ok, err
		}
	}
}

// OffsetOfMaxTimestamp is logstore.Log.OffsetOfMaxTimestamp for the bucket and the disk. Kafka looks only at the disk.
func (p *Partition) OffsetOfMaxTimestamp() (logstore.TimestampAndOffset, bool, error) {
	found, ok, err := p.log.OffsetOfMaxTimestamp()
	start, local := p.log.StartOffsets()
	if err != nil || start >= local {
		return found, ok, err
	}
	b := p.bucket()
	if b == nil {
		return found, false, errNoStore
	}
	newest, err := b.reader.MaxTimestamp(start, local)
	diskIsNewer := newest < 0 || ok && found.TimestampMs > newest
	if err != nil || diskIsNewer {
		return found, ok, err
	}
	older, has, err := b.reader.OffsetByTime(start, local, newest)
	if has || err != nil {
		return older, has, err
	}
	return found, ok, nil
}

// UploadedOffset answers LatestTiered and EarliestPending. The offset is negative if there is none.
func (p *Partition) UploadedOffset(which int64) (offset int64, err error) {
	if !p.replica.LogConfig().Tiered || p.service == nil {
		return -1, nil
	}
	if err := p.requireConfirmedManifest(); err != nil {
		return -1, err
	}
	offset = p.log.UploadedEnd() - 1
	if start, local := p.log.StartOffsets(); which == EarliestPending && (offset >= 0 || start == local) {
		offset = max(offset+1, start)
	}
	return offset, nil
}

// CheckBucket returns nil if the bucket has objects for all records that have left the disk, or that may leave it because
// they were uploaded, and if no reader has found them corrupt. Unlike the reads, it waits for the store.
func (p *Partition) CheckBucket(ctx context.Context) error {
	for {
		start, end := p.log.StartOffsets()
		if p.replica.LogConfig().Tiered {
			end = max(end, p.log.UploadedEnd())
		}
		if start >= end {
			return nil
		}
		b := p.bucket()
		if b == nil {
			return errNoStore
		}
		if err := cmp.Or(b.reader.CheckComplete(ctx, start, end), b.reader.CheckMetCorruption(ctx, start)); err == nil || p.log.StartOffset() == start {
			return err
		}
	}
}

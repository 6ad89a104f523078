package follow

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// maxOffset is the highest offset that the source may send. It keeps sums of offsets from overflowing.
	maxOffset = 1 << 62
	// maxGap is the most offsets that the source may skip at once. Filling them takes a thousand empty batches, each in its own segment.
	maxGap = 1 << 40
	// emptyFetchesForGap is how many empty responses in a row show that the next offsets were compacted away. Trusting just one could skip records.
	emptyFetchesForGap = 3
)

// copyBatches returns the batches of a response to append, up to the first one that stops the partition. Where the source skips
// offsets, it inserts empty batches, so that every offset of the local log belongs to a known leader epoch.
func (p *Partition) copyBatches(now time.Time, log Log, r Response) (eff Effects) {
	p.stop = stop{}
	if len(r.Records) == 0 && r.HighWatermark > log.End && p.isGapAtEnd() {
		if ok, eff := p.mayPassGap(now, log, r.HighWatermark, false); !ok {
			return eff
		}
		p.end = r.HighWatermark
		return Effects{Append: appendFillers(nil, log.End, p.end)}
	}
	// As long as the batches are an unchanged prefix of the response, out refers to those bytes. It has no spare capacity then, so
	// that the first change copies them.
	var out []byte
	isCopy := false
	for rest := r.Records; len(rest) > 0; {
		p.noteNext(rest)
		b, after, err := parseBatch(rest)
		if errors.Is(err, io.ErrUnexpectedEOF) { // A broker may truncate the last batch of a response.
			break
		}
		isRewritten := batch.IsOldMessage(rest)
		if err == nil && b.IsFromOldMessage() && b.BaseOffset() < p.end && p.end < b.NextOffset() { // See mayBeSplit.
			b, err = b.Tail(p.end, maxRecordBytes)
			isRewritten = true
		}
		// Reject a batch that overlaps what is already copied. There are two exceptions, if the batch also has new offsets: an empty
		// batch that only fills skipped offsets, and the first batch for an empty log, which may start in the middle of it.
		if err == nil && (b.NextOffset() <= p.end || b.BaseOffset() < p.end && !b.IsFiller() && (!log.isEmpty() || p.end > log.End)) {
			err = fmt.Errorf("it has the offsets %d to %d", b.BaseOffset(), b.LastOffset())
		}
		isConfirmed := true
		if err == nil && b.BaseOffset() > p.end {
			isConfirmed, err = b.ConfirmOffset(after, r.HighWatermark)
		}
		if isFirst := len(rest) == len(r.Records); err == nil && !isConfirmed && !isFirst {
			break
		} else if err == nil && !isConfirmed && b.NextOffset() > r.HighWatermark {
			err = fmt.Errorf("it has the offsets %d to %d, and the high watermark is %d", b.BaseOffset(), b.LastOffset(), r.HighWatermark)
		}
		if err != nil {
			eff = p.refuseBatch(p.end, err)
			break
		}
		if b.BaseOffset() > p.end || int64(b.RecordCount()) < b.NextOffset()-b.BaseOffset() {
			ok := false
			if ok, eff = p.mayPassGap(now, log, b.BaseOffset(), log.isEmpty()); !ok && log.isEmpty() && (p.needsHistory || p.NeedsEndConfirmed()) {
				// Keep the log empty while the partition waits. An empty log cannot miss a tombstone, however long the wait takes.
				p.end = log.End
				return eff
			} else if !ok {
				break
			}
		}
		last := sourceBatch{b.NextOffset(), b.LeaderEpoch()}
		b.MarkMirrored()
		if why, ok := p.checkSameProducer(log, b); !ok {
			eff = p.stopWith(why)
			break
		}
		switch p.last = last; {
		case b.IsFiller():
			out, isCopy = appendFillers(out, p.end, b.NextOffset()), true
		case b.BaseOffset() > p.end || isRewritten || isCopy:
			out, isCopy = append(appendFillers(slices.Grow(out, len(rest)), p.end, b.BaseOffset()), b...), true
		default:
			out = slices.Clip(r.Records[:len(out)+len(b)])
		}
		rest, p.end, p.stopPause = after, b.NextOffset(), 0
	}
	eff.Append = out
	return eff
}

// parseBatch returns the first batch in records, converted to the current format. It makes all checks that need no decompression.
func parseBatch(records []byte) (b batch.Batch, rest []byte, err error) {
	b, rest, err = batch.ParseFetched(records)
	if corrupt, ok := errors.AsType[*batch.CorruptError](err); ok {
		return nil, nil, errors.New(corrupt.Error()) // Do not wrap it, because io.ErrUnexpectedEOF would mean a merely truncated batch.
	}
	switch {
	case err != nil:
	case b.BaseOffset() < 0 || b.BaseOffset() > maxOffset || b.LastOffsetDelta() < 0:
		err = fmt.Errorf("it has the offsets %d to %d", b.BaseOffset(), b.LastOffset())
	case b.RecordCount() < 0 || int64(b.RecordCount()) > b.NextOffset()-b.BaseOffset():
		err = fmt.Errorf("it has %d records, but only the offsets %d to %d", b.RecordCount(), b.BaseOffset(), b.LastOffset())
	case !b.Codec().IsKnown():
		err = fmt.Errorf("it has the unknown codec %d", b.Codec())
	default:
		err = b.CheckCRC()
	}
	return b, rest, err
}

func (p *Partition) refuseBatch(offset int64, why error) Effects {
	return p.stopWith(stop{mirrorstate.Corrupt, fmt.Sprintf("the source's batch at offset %d is not valid: %v", offset, why)})
}

// SuspectsGap reports whether one more empty response would count as proof that the source has compacted the next offsets away.
//
// If so, the caller must first test that by fetching the source's last offset. If the source has a batch there, it is only delaying
// its records. The caller then sets Response.IsHeldBack, which restarts the count of empty responses.
func (p *Partition) SuspectsGap() bool { return p.emptyFetches+1 >= emptyFetchesForGap }

// isGapAtEnd reports whether the source has compacted away all batches between the local log end and its high watermark. The sign of
// that is several empty responses in a row. But a broker also answers empty while it loads tiered records. So the topic must also be
// known to be compacted, because Apache Kafka does not tier compacted topics.
func (p *Partition) isGapAtEnd() bool {
	if p.emptyFetches < emptyFetchesForGap {
		return false
	}
	p.needsHistory = p.history == nil
	return p.history != nil && p.history.Cleanup == mirrorstate.Compacted
}

// mayPassGap decides whether the partition may skip a gap: records at or before offset that the source has removed. Skipping is safe
// only if the gap held no tombstone or transaction marker that the local log needs.
//
// A Moldau source reports up to which offset it has removed those. With other sources, the partition relies on time. A source keeps
// them for delete.retention.ms, so the gap should hide none if the local log was caught up within that time.
//
// isFirstAnswer is true if the local log is empty and this is its first response. Such a log may skip the gap at any time, unless it
// once had records and lost them. Its consumers may then have read values whose tombstones they would now miss.
func (p *Partition) mayPassGap(now time.Time, log Log, offset int64, isFirstAnswer bool) (bool, Effects) {
	// After a leader change at the source, do not trust our own record of when the log was last caught up. The previous leader may
	// have been cut off from its cluster, and have reported an old end. Use the time that the coordinator has confirmed.
	if p.synced.leader != p.leader {
		p.synced = p.verified
	}
	h := p.history
	// A source that is itself a mirror does not report the tombstones that were removed before it could copy them.
	isKnownSafe := p.report != nil && p.report.DeletionsEnd <= p.end && h != nil && !h.IsChained
	isOverdue := !isKnownSafe && h != nil && (p.synced.at.IsZero() || now.Sub(p.synced.at) >= h.DeleteRetention)
	switch {
	case offset-p.end > maxGap:
		return false, p.refuseBatch(p.end, fmt.Errorf("it begins only at offset %d", offset))
	case h == nil || isFirstAnswer && p.end >= h.GapsBelow:
		p.isAtGap = true
		return false, p.waitForHistory()
	// A partition that has once stopped as stale stays so. Raising delete.retention.ms now brings no removed tombstone back.
	case h.Stop == mirrorstate.Stale:
		return false, p.stopWith(stop{h.Stop, h.Detail})
	case !isKnownSafe && (isFirstAnswer || p.synced.isVacuous) && h.ReachedEnd > log.Start && now.Sub(p.historyAt)+h.ReachedAgo >= h.DeleteRetention:
		return false, p.stopWith(stop{mirrorstate.Stale, fmt.Sprintf("the mirror has lost its records, and has been behind for more than delete.retention.ms (%v), "+
			"so its readers and its own mirrors may miss tombstones or markers", h.DeleteRetention)})
	case isFirstAnswer:
	case isOverdue: // This applies whatever cleanup.policy says now, because the gap proves that the source has compacted.
		detail := fmt.Sprintf("the mirror has been behind for more than delete.retention.ms (%v), "+
			"and the source has removed records after offset %d, which may have been tombstones or markers", h.DeleteRetention, p.end-1)
		if p.synced.isVacuous {
			detail += "; before a recopy, raise that setting at the source above the time that a whole copy takes"
		}
		return false, p.stopWith(stop{mirrorstate.Stale, detail})
	case p.report != nil && p.report.DeletionsEnd > p.end && !p.synced.isVacuous: // A first copy does not need the tombstones from before it began.
		return false, p.stopWith(stop{mirrorstate.Stale, fmt.Sprintf("the source has removed a tombstone or a marker at offset %d before it was copied", p.report.DeletionsEnd-1)})
	case p.end >= h.GapsBelow:
		p.isAtGap = true
		return false, p.waitForHistory()
	}
	if p.isEndUnconfirmed { // The newer records that caused the gap may lie above an unconfirmed high watermark.
		return false, p.wait("the source's leader must confirm its high watermark, and may lack in-sync replicas")
	}
	p.replacementsEnd = p.sourceEnd
	p.compactedRange = compactedRange{max(p.compactedRange.end, p.sourceEnd), p.leaderEpoch}
	return true, Effects{}
}

func appendFillers(dst []byte, from, to int64) []byte {
	for from < to {
		n := min(to-from, batch.MaxSkippingDelta)
		dst = append(dst, batch.NewEmptyBatch(batch.DefaultHeaderFields(from, batch.NoLeaderEpoch), int32(n-1), batch.NoTimestamp)...)
		from += n
	}
	return dst
}

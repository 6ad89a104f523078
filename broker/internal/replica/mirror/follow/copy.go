package follow

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moldau-broker/moldau/internal/tagged/mirrorstate"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	// maxOffset leaves room, so that no sum of offsets overflows.
	maxOffset = 1 << 62
	// maxGap takes a thousand empty batches, each of which needs its own segment.
	maxGap = 1 << 40
	// emptyFetchesForGap is more than one, because a mistake would skip records.
	emptyFetchesForGap = 3
)

// copyBatches returns the batches of a response that continue the log, up to the first that stops the partition.
//
// Each gap gets empty batches. So the replicas of this cluster never have to guess in which leader epoch a gap lies.
func (p *Partition) copyBatches(now time.Time, log Log, r Response) (eff Effects) {
	p.stop = stop{}
	if len(r.Records) == 0 && r.HighWatermark > log.End && p.isGapAtEnd() {
		if ok, eff := p.mayPassGap(now, log, r.HighWatermark, false); !ok {
			return eff
		}
		p.end = r.HighWatermark
		return Effects{Append: appendFillers(nil, log.End, p.end)}
	}
	out := output{records: r.Records}
	for rest := r.Records; len(rest) > 0; {
		p.noteNext(rest)
		b, after, err := parseBatch(rest)
		if errors.Is(err, io.ErrUnexpectedEOF) { // A broker may cut the last batch short.
			break
		}
		// The start of a log can be within a batch.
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
				p.end = log.End // The log stays empty, so that the wait cannot make it stale.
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
			out.addCopy(appendFillers(nil, p.end, b.NextOffset()))
		case b.BaseOffset() > p.end || batch.IsOldMessage(rest):
			out.addCopy(appendFillers(nil, p.end, b.BaseOffset()), b)
		default:
			out.addNext(b)
		}
		rest, p.end, p.stopPause = after, b.NextOffset(), 0
	}
	eff.Append = out.bytes()
	return eff
}

// parseBatch returns the first batch, in the current format, and checks what it can without decompressing it.
func parseBatch(records []byte) (b batch.Batch, rest []byte, err error) {
	b, rest, err = batch.ParseFetched(records)
	if corrupt, ok := errors.AsType[*batch.CorruptError](err); ok {
		return nil, nil, errors.New(corrupt.Error()) // It may wrap io.ErrUnexpectedEOF.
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
	return p.stopWith(stop{mirrorstate.Damage, fmt.Sprintf("the source's batch at offset %d is not valid: %v", offset, why)})
}

// SuspectsGap reports whether one more empty answer may count as a gap. The caller must then find out Response.IsHeldBack.
func (p *Partition) SuspectsGap() bool { return p.emptyFetches+1 >= emptyFetchesForGap }

// isGapAtEnd reports whether compaction has left no batch up to the source's high watermark. An empty answer alone does
// not show that: a broker also gives it while it loads tiered records. But Apache Kafka tiers no compacted topic.
func (p *Partition) isGapAtEnd() bool {
	if p.emptyFetches < emptyFetchesForGap {
		return false
	}
	p.needsHistory = p.history == nil
	return p.history != nil && p.history.Cleanup == mirrorstate.Compacted
}

// mayPassGap is called if the source lacks records at or before an offset. A tombstone or a marker stays there for
// delete.retention.ms, so none is missing that was written since the log last had all records.
//
// isFirstAnswer is true for the first records of a log. The source has read them all at once, so they agree with each other.
// But if the log has lost its records, a mirror of this one still has them, and continues them with the new copy.
func (p *Partition) mayPassGap(now time.Time, log Log, offset int64, isFirstAnswer bool) (bool, Effects) {
	if p.synced.leader != p.leader { // That leader may have been cut off, while this one took the tombstones.
		p.synced = p.vouched
	}
	switch h := p.history; {
	case offset-p.end > maxGap:
		return false, p.refuseBatch(p.end, fmt.Errorf("it begins only at offset %d", offset))
	case h == nil || isFirstAnswer && p.end >= h.GapsBelow:
		p.isAtGap = true
		return false, p.waitForHistory()
	case h.Stop == mirrorstate.Stale: // A longer retention brings no tombstone back.
		return false, p.stopWith(stop{h.Stop, h.Detail})
	case (isFirstAnswer || p.synced.isVacuous) && h.ReachedEnd > log.Start && now.Sub(p.historyAt)+h.ReachedAgo >= h.DeleteRetention:
		return false, p.stopWith(stop{mirrorstate.Stale, fmt.Sprintf("the mirror has lost its records, and has been behind for more than delete.retention.ms (%v), "+
			"so its readers and its own mirrors may miss tombstones or markers", h.DeleteRetention)})
	case isFirstAnswer:
	case p.synced.at.IsZero() || now.Sub(p.synced.at) >= h.DeleteRetention: // The gap itself shows that the source has compacted, whatever its policy is now.
		detail := fmt.Sprintf("the mirror has been behind for more than delete.retention.ms (%v), "+
			"and the source has removed records after offset %d, which may have been tombstones or markers", h.DeleteRetention, p.end-1)
		if p.synced.isVacuous {
			detail += "; before a recopy, raise that setting at the source above the time that a whole copy takes"
		}
		return false, p.stopWith(stop{mirrorstate.Stale, detail})
	case p.end >= h.GapsBelow:
		p.isAtGap = true
		return false, p.waitForHistory()
	}
	if p.isEndUnconfirmed { // The records that have replaced those in the gap may lie above it.
		return false, p.wait("the source's leader must confirm its high watermark, and may lack in-sync replicas")
	}
	p.thinnedEnd = p.sourceEnd
	p.thinning = thinning{max(p.thinning.end, p.sourceEnd), p.leaderEpoch}
	return true, Effects{}
}

// appendFillers appends empty batches for the offsets [from, to).
func appendFillers(dst []byte, from, to int64) []byte {
	for from < to {
		n := min(to-from, batch.MaxSkippingDelta)
		dst = append(dst, batch.NewEmptyBatch(batch.DefaultHeaderFields(from, batch.NoLeaderEpoch), int32(n-1), batch.NoTimestamp)...)
		from += n
	}
	return dst
}

// output collects batches. It copies nothing as long as they are the first bytes of the response.
type output struct {
	records []byte
	size    int // Of those first bytes.
	copied  []byte
}

func (o *output) addNext(b batch.Batch) {
	if o.copied == nil {
		o.size += len(b)
	} else {
		o.addCopy(b)
	}
}

func (o *output) addCopy(parts ...[]byte) {
	if o.copied == nil {
		o.copied = append(make([]byte, 0, len(o.records)+batch.HeaderLen), o.records[:o.size]...)
	}
	for _, part := range parts {
		o.copied = append(o.copied, part...)
	}
}

func (o *output) bytes() []byte {
	if o.copied == nil {
		return o.records[:o.size]
	}
	return o.copied
}

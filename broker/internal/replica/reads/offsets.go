package reads

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/logstore"
)

// Special ListOffsets timestamps that request a specific offset instead of a search by time.
const (
	Latest          int64 = -1                      // The end offset visible to the reader.
	Earliest        int64 = -2                      // The log start.
	MaxTimestamp    int64 = -3                      // The first record with the newest timestamp.
	EarliestLocal   int64 = tiering.EarliestLocal   // The first offset on this disk.
	LatestTiered    int64 = tiering.LatestTiered    // The last offset in tiered storage.
	EarliestPending int64 = tiering.EarliestPending // The first offset not yet in tiered storage.
)

// ListOffsetOptions describe the sender of a request for an offset.
type ListOffsetOptions struct {
	CurrentEpoch int32 // -1 if the request has none.
	// Client is true if a consumer sent the request. Isolation applies only to consumers; replicas see
	// the whole log.
	Client    bool
	Isolation replica.IsolationLevel
	// AnyReplica allows a follower to answer. It is set for requests with Kafka's debugging
	// replica id, -2.
	AnyReplica bool
}

// ListOffsetResult is the result of ListOffset. Unknown fields are -1.
type ListOffsetResult struct {
	Offset, TimestampMs int64
	Epoch               int32
}

var notFound = ListOffsetResult{-1, -1, -1}

// ListOffset returns the offset of the first record at or after timestampMs, or the offset selected
// by a special timestamp such as Latest or Earliest.
//
// It returns the same errors as Fetch, ErrLoading, and *OffsetNotAvailableError. A new leader returns that
// error to consumers while its high watermark may still be behind the previous leader's. Otherwise a
// consumer could see offsets go backwards (KIP-207).
func ListOffset(p *replica.Partition, timestampMs int64, o ListOffsetOptions) (ListOffsetResult, error) {
	if err := checkReadable(p, o.CurrentEpoch, o.AnyReplica); err != nil {
		return notFound, err
	}
	v := p.LeaderAndISR()
	limit := p.Log().EndOffset()
	var lagging error
	if o.Client {
		limit = p.Log().HighWatermark()
		if v.EpochStart > limit {
			lagging = &replica.OffsetNotAvailableError{HighWatermark: limit, EpochStart: v.EpochStart}
		}
		if o.Isolation == replica.Committed {
			limit = LastStableOffset(p)
		}
	}
	var found ListOffsetResult
	var ok bool
	var err error
	switch timestampMs {
	case Latest:
		if lagging != nil {
			return notFound, lagging
		}
		return ListOffsetResult{limit, -1, v.LeaderEpoch}, nil
	case Earliest, EarliestLocal:
		start := p.Log().StartOffset()
		if timestampMs == EarliestLocal {
			start = p.Log().LocalStartOffset()
		}
		return ListOffsetResult{start, -1, p.Log().EpochForOffset(start)}, nil
	case LatestTiered, EarliestPending:
		offset, err := p.Tiered().UploadedOffset(timestampMs)
		if offset < 0 {
			return notFound, err
		}
		return ListOffsetResult{offset, -1, p.Log().EpochForOffset(offset)}, nil
	case MaxTimestamp:
		f, has, e := p.Tiered().OffsetOfMaxTimestamp()
		found, ok, err = ListOffsetResult{f.Offset, f.TimestampMs, f.Epoch}, has, e
	default:
		f, has, e := p.Tiered().OffsetByTime(timestampMs)
		found, ok, err = ListOffsetResult{f.Offset, f.TimestampMs, f.Epoch}, has, e
	}
	if _, isCorrupt := errors.AsType[*logstore.CorruptRangeError](err); isCorrupt {
		p.ReportCorruption(time.Now())
	}
	if err = cmp.Or(err, p.CheckNotCorrupt()); err != nil {
		return notFound, p.HandleLogError(err)
	}
	if !ok || found.Offset >= limit {
		return notFound, lagging
	}
	return found, nil
}

// EndOffsetForEpoch returns the log's largest leader epoch that is less than or equal to the
// requested epoch, together with its end offset. Both values are -1 if unknown.
func EndOffsetForEpoch(p *replica.Partition, currentEpoch, epoch int32, anyReplica bool) (state.EpochEndOffset, error) {
	err := checkReadable(p, currentEpoch, anyReplica)
	if err == nil {
		err = p.Tiered().RequireEpoch(epoch)
	}
	if err != nil {
		return state.EpochEndOffset{Epoch: -1, End: -1}, err
	}
	found, end := p.Log().EndOffsetForEpoch(epoch)
	return state.EpochEndOffset{Epoch: found, End: end}, nil
}

// Losses returns the ranges in which compaction does not explain an offset without a batch. Without compaction that is
// everywhere, because a repair of the metadata can take a stored loss.
func Losses(p *replica.Partition) (gaps []logstore.CorruptRange) {
	for _, l := range p.StoredLosses() {
		gaps = append(gaps, logstore.CorruptRange{From: l.From, To: l.To})
	}
	if !p.Log().MayBeCompacted() {
		gaps = append(gaps, logstore.CorruptRange{To: math.MaxInt64})
	}
	return gaps
}

// KnownLoss is state.Condition.LastLoss, unless the metadata has a later loss. The replica must lead.
func KnownLoss(p *replica.Partition) *state.Loss {
	c := p.Condition()
	own, stored := c.LastLoss, c.StoredLossEpoch
	if stored == 0 || own != nil && own.Epoch >= stored {
		return own
	}
	if _, end := p.Log().EndOffsetForEpoch(stored - 1); end >= 0 {
		return &state.Loss{End: end, Epoch: stored}
	}
	return own
}

// FollowerLag returns how many committed records a follower lacked after its last fetch. It is 0 for a leader.
func FollowerLag(p *replica.Partition) int64 {
	if p.LeaderAndISR().Role != state.Follower {
		return 0
	}
	return max(p.LeaderHighWatermark()-p.Log().EndOffset(), 0)
}

// LastStableOffset returns the last stable offset. No record below it belongs to an open transaction.
func LastStableOffset(p *replica.Partition) int64 {
	stable := p.Log().LastStableOffset()
	// The log never reports a last stable offset below its local start offset. However, an unclean election
	// can reopen a transaction that began in tiered storage.
	if start := p.Log().StartOffset(); start < stable && stable <= p.Log().LocalStartOffset() {
		return min(stable, max(start, p.Log().FirstUnstableOffset()))
	}
	return stable
}

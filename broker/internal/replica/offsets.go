package replica

import (
	"cmp"
	"context"
	"time"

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
	Isolation IsolationLevel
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
// It returns the same errors as Read, ErrLoading, and *OffsetNotAvailableError. A new leader returns that
// error to consumers while its high watermark may still be behind the previous leader's. Otherwise a
// consumer could see offsets go backwards (KIP-207).
func (p *Partition) ListOffset(timestampMs int64, o ListOffsetOptions) (ListOffsetResult, error) {
	if err := p.checkReadable(o.CurrentEpoch, o.AnyReplica); err != nil {
		return notFound, err
	}
	v := p.view.Load()
	limit := p.LogEndOffset()
	var lagging error
	if o.Client {
		limit = p.HighWatermark()
		if v.EpochStart > limit {
			lagging = &OffsetNotAvailableError{HighWatermark: limit, EpochStart: v.EpochStart}
		}
		if o.Isolation == Committed {
			limit = p.LastStableOffset()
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
		start := p.LogStartOffset()
		if timestampMs == EarliestLocal {
			start = p.log.LocalStartOffset()
		}
		return ListOffsetResult{start, -1, p.log.EpochForOffset(start)}, nil
	case LatestTiered, EarliestPending:
		offset, err := p.tiered.UploadedOffset(timestampMs)
		if offset < 0 {
			return notFound, err
		}
		return ListOffsetResult{offset, -1, p.log.EpochForOffset(offset)}, nil
	case MaxTimestamp:
		f, has, e := p.tiered.OffsetOfMaxTimestamp()
		found, ok, err = ListOffsetResult{f.Offset, f.TimestampMs, f.Epoch}, has, e
	default:
		f, has, e := p.tiered.OffsetByTime(timestampMs)
		found, ok, err = ListOffsetResult{f.Offset, f.TimestampMs, f.Epoch}, has, e
	}
	if isErrorOfType[*logstore.DamagedError](err) {
		p.ReportDamage(time.Now())
	}
	if err = cmp.Or(err, p.checkNoDamage()); err != nil {
		return notFound, p.HandleLogError(err)
	}
	if !ok || found.Offset >= limit {
		return notFound, lagging
	}
	return found, nil
}

// EndOffsetForEpoch returns the log's largest leader epoch that is less than or equal to the
// requested epoch, together with its end offset. Both values are -1 if unknown.
func (p *Partition) EndOffsetForEpoch(currentEpoch, epoch int32, anyReplica bool) (state.EpochEndOffset, error) {
	err := p.checkReadable(currentEpoch, anyReplica)
	if err == nil {
		err = p.tiered.RequireEpoch(epoch)
	}
	if err != nil {
		return state.EpochEndOffset{Epoch: -1, End: -1}, err
	}
	found, end := p.log.EndOffsetForEpoch(epoch)
	return state.EpochEndOffset{Epoch: found, End: end}, nil
}

// DeleteRecords deletes the records below the given offset; -1 means the high watermark. It waits
// until all live replicas have deleted them, and returns the smallest log start offset of those
// replicas. The deletion then survives a kill of any replica, and a power failure of the leader. The followers of a
// topic with flush.messages=1 have synced it, too.
//
// It can return *OfflineError, *NotLeaderError, *PolicyViolationError, *OffsetError or ctx.Err().
// After ctx.Err(), the leader has already deleted the records, and the other replicas will delete
// them later.
func (p *Partition) DeleteRecords(ctx context.Context, offset int64) (lowWatermark int64, err error) {
	p.owner.Lock()
	if err := p.deleteRecordsLocked(&offset); err != nil {
		p.owner.Unlock()
		return -1, err
	}
	a, err := p.waitForStateMachineResult(ctx, func(t state.WaiterID) state.Event { return state.LowWatermarkWaitRequested{Ticket: t, Offset: offset} })
	if err != nil {
		return -1, err
	}
	if err := p.syncStartOffset(); err != nil {
		return -1, err
	}
	return a.LowWatermark, a.Err
}

// syncStartOffset makes the log start offset survive a power failure. The caller must not hold p.owner.
func (p *Partition) syncStartOffset() error {
	if err := p.log.Store().SyncStartOffsets(); err != nil {
		return p.HandleLogError(&logstore.StorageError{Op: "store the log start offset", Dir: p.log.Dir(), Err: err})
	}
	return nil
}

// deleteRecordsLocked advances the leader's log start. It replaces an offset of -1 by the high
// watermark.
func (p *Partition) deleteRecordsLocked(offset *int64) error {
	if err := p.Err(); err != nil {
		return err
	}
	if err := p.view.Load().CheckIsLeader(); err != nil {
		return err
	}
	if err := p.config.Load().checkClientsMayWrite(p.topic); err != nil {
		return err
	}
	if cfg := p.config.Load(); cfg.Log.Compact && !cfg.Log.Delete {
		return &PolicyViolationError{"records of " + p.topic + " cannot be deleted: its cleanup.policy is compact"}
	}
	hw := p.HighWatermark()
	if *offset == -1 {
		*offset = hw
	}
	if *offset < 0 || *offset > hw {
		return &OffsetError{Want: *offset, Start: p.LogStartOffset(), End: hw}
	}
	return p.advanceLeaderStartLocked(time.Now(), *offset)
}

func (p *Partition) advanceLeaderStartLocked(now time.Time, offset int64) error {
	if err := p.log.AdvanceStartOffset(offset); err != nil {
		return p.handleLogErrorLocked(err)
	}
	p.started.Store(p.LogStartOffset())
	p.stepStateMachineLocked(now, state.LogStartAdvanced{Start: p.LogStartOffset()})
	return nil
}

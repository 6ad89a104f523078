package replica

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// This file passes events to the state machine, and performs its effects on the log.

// stepStateMachine passes an event to the replication state machine and performs the actions that the state
// machine returns. It also starts the sync that the state machine asks for.
func (p *Partition) stepStateMachine(now time.Time, ev state.Event) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if !p.owner.closed && p.stepStateMachineLocked(now, ev).Flush {
		p.requestSyncLocked(now)
	}
}

// stepStateMachineLocked passes an event to the replication state machine and performs the resulting actions.
// The caller must perform any log syncs and network requests that the result lists. The caller must
// hold the p.owner lock.
func (p *Partition) stepStateMachineLocked(now time.Time, ev state.Event) state.Effects {
	eff, wasCorrupt := p.owner.state.Step(now, ev), p.Condition().IsCorrupt
	var what partitionChangeFlags
	if eff.View {
		v := p.owner.state.LeaderAndISR()
		was := p.view.Swap(v)
		if was.Role == state.Leader && v.Role != state.Leader {
			// A producer may have appended but not yet called WaitUntilCommitted. It must not mistake the next
			// leader's records at the same offsets for its own.
			p.resignations.Add(1)
		}
		if was.Condition.IsUnverified && !v.Condition.IsUnverified {
			p.log.Store().ForgetUnverified(p.log)
		}
		p.opt.Metrics.countISRChange(was, v)
		if v.Role != was.Role || v.Leader != was.Leader || v.LeaderEpoch != was.LeaderEpoch {
			what |= changedRole
			p.log.SetUploadedEnd(0) // Package tiering sets it again for the new epoch.
		}
		eff.Fetch = eff.Fetch || was.Role == state.Follower && v.Role == state.Leader // The fetcher must stop fetching this partition.
		if !slices.Equal(v.ISR, was.ISR) {
			what |= changedISR
		}
		if off := p.offline.Load(); off != nil {
			p.reportLeaderWriteFailure(off.Err) // If the partition is idle, an offline replica can still be elected leader.
		}
	} else {
		p.publishConditionLocked()
	}
	if eff.AssignEpoch >= 0 {
		p.log.AssignEpoch(eff.AssignEpoch)
		p.limitHorizonLocked()
	}
	if eff.Truncate.Kind != state.Keep {
		p.truncateLocked(now, eff.Truncate)
	}
	if eff.HighWatermark >= 0 {
		p.log.SetHighWatermark(eff.HighWatermark)
	}
	if eff.AdvanceStart >= 0 {
		if err := p.log.AdvanceStartOffset(eff.AdvanceStart); err != nil {
			_ = p.handleLogErrorLocked(err)
		}
	}
	if p.Condition().IsCorrupt != wasCorrupt {
		p.RequestRepair()
	}
	if eff.AssignEpoch >= 0 {
		if m := p.mirror.Load(); m != nil {
			_ = m.restartLocked(now) // The next append or Manager.Refresh tries again.
		}
		p.beginLeaderEpochLocked(now, eff.AssignEpoch)
		p.abortSourceTxnsLocked(now)
	}
	if what&changedRole != 0 && p.config.Load().Mirror.IsSet() {
		p.opt.Mirror(p)
	}
	if eff.Propose != nil && p.opt.Propose != nil {
		p.opt.Metrics.ISRChanges.Inc()
		p.opt.Propose(p, *eff.Propose)
	}
	if (p.throttle.update(now, p.owner.state) || eff.Fetch) && p.opt.Fetch != nil {
		p.opt.Fetch(p)
	}
	if _, send := p.directoryToAssignLocked(); send && p.opt.AssignDirectory != nil {
		p.opt.AssignDirectory()
	}
	if p.needsRebuildLocked() {
		p.opt.Rebuild(p)
	}
	p.requestISRCheckLocked()
	p.requestSyncCheckLocked()
	p.notifyWatchersLocked(what)
	// Complete the waiting requests last. A client that fetches right after its Produce response then finds
	// the partition already marked as changed in its fetch session.
	for _, a := range eff.Answers {
		p.owner.waits.complete(a)
	}
	return eff
}

// publishConditionLocked gives readers the condition of the state machine, if that has changed.
func (p *Partition) publishConditionLocked() {
	if c, v := p.owner.state.Condition(), p.view.Load(); c != v.Condition {
		next := *v
		next.Condition = c
		p.view.Store(&next)
	}
}

// notifyWatchersLocked reports changes to the fetch sessions and share groups that watch the partition.
// It reports the flags in the argument, and the offsets that have changed since the last call. If the
// high watermark has changed, it also calls the coordinator's onCommit callback.
func (p *Partition) notifyWatchersLocked(what partitionChangeFlags) {
	if what |= p.owner.marks.update(p.log); what == 0 {
		return
	}
	p.watches.notifyPartitionChanged(what)
	if f := p.onCommit.Load(); f != nil && what&changedWatermark != 0 {
		(*f)()
	}
}

// truncateLocked truncates a follower's log as the state machine requested, and reports the result back to it.
// If the removed records may have been committed, they are kept in quarantine.
func (p *Partition) truncateLocked(now time.Time, t state.LogTruncationRequest) {
	if t.BelowHW {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"committed records were truncated, because the new leader does not have them",
			p.LogAttrs(slog.Int64("high_watermark", p.log.HighWatermark()), slog.Int64("offset", t.Offset), runbook.RecordsTruncated.Attr())...)
	}
	defer p.tiered.ForgetManifest()
	truncate, truncateFully := p.log.Truncate, p.log.TruncateFully
	if p.owner.state.MayTruncateCommitted(t) {
		truncate, truncateFully = p.log.QuarantineAndTruncate, p.log.QuarantineAndTruncateFully
	}
	var err error
	switch t.Kind {
	case state.Fully:
		err = truncateFully(t.Offset)
	case state.ToBucket:
		err = p.owner.bucketStart.ResetLog()
	default:
		if t.Offset, err = p.log.StartOfBatch(t.Offset); err == nil {
			err = truncate(t.Offset)
		}
	}
	// After a failure, the next fetch triggers the same truncation again. The exception is a log without
	// leader epochs, because the leader cannot detect that such a log has diverged.
	isRepeated := t.Kind != state.To || p.log.LastEpoch() >= 0
	if p.log.IsDiskFull(err) && isRepeated {
		defer p.setFullLocked(now, true)
	} else if err != nil {
		_ = p.handleLogErrorLocked(err)
		if p.Err() != nil {
			return
		}
		if t.Kind != state.ToBucket { // Only a ToBucket truncation is certain to be requested again.
			p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "replica could not be truncated, and waits for a new leader; check the disk, and restart this broker",
				p.LogAttrs(slog.Any("err", err), runbook.DiskFailed.Attr())...)
			return
		}
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "replica could not begin; check the disk", p.LogAttrs(slog.Any("err", err), runbook.DiskFailed.Attr())...)
	}
	p.stepStateMachineLocked(now, state.LogTruncated{Start: p.log.StartOffset(), LocalStart: p.log.LocalStartOffset(), End: p.log.EndOffset()})
	if corrupt := p.log.Corruption() != nil; corrupt != p.Condition().IsCorrupt {
		p.stepStateMachineLocked(now, state.CorruptionChanged{IsCorrupt: corrupt})
	}
}

// beginLeaderEpochLocked runs before the first append of a leader epoch.
func (p *Partition) beginLeaderEpochLocked(now time.Time, epoch int32) {
	afterLoss := p.Condition().LeadsAfterLoss
	if afterLoss {
		p.stepStateMachineLocked(now, state.LossNoticed{End: p.log.EndOffset(), AtEpochStart: true, Truncation: p.describeTruncation(epoch)})
	}
	p.txns.inheritLocked(afterLoss)
	if len(p.log.OpenTransactions()) == 0 { // Otherwise the next startup must treat them as uncertain again. An idle log may never append.
		p.log.AcceptLostEnd()
	}
}

// limitHorizonLocked runs before the first append of a leader epoch.
func (p *Partition) limitHorizonLocked() {
	if p.owner.state.IsIncomplete() {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"replica was elected without all records that compaction had seen, so keys whose newest value is lost may lack their older value too",
			p.LogAttrs(slog.Int64("log_end", p.log.EndOffset()), slog.Int64("compacted_to", p.log.Horizon().Values), runbook.RecordsTruncated.Attr())...)
	}
	if err := p.log.LimitHorizon(); err != nil {
		_ = p.handleLogErrorLocked(err)
	}
}

// setFullLocked tells the replication state whether the replica refuses records for lack of space.
func (p *Partition) setFullLocked(now time.Time, full bool) {
	if p.Condition().IsDiskFull != full && !p.owner.closed {
		p.stepStateMachineLocked(now, state.RoomChanged{Full: full})
		if full {
			p.requestRefresh()
		}
	}
}

func (p *Partition) advanceLeaderStartLocked(now time.Time, offset int64) error {
	if err := p.log.AdvanceStartOffset(offset); err != nil {
		return p.handleLogErrorLocked(err)
	}
	p.started.Store(p.log.StartOffset())
	p.stepStateMachineLocked(now, state.LogStartAdvanced{Start: p.log.StartOffset()})
	return nil
}

// finishLeaderAppendLocked runs after each write to the leader's log, with the error of that write. It starts the sync
// that is due, and returns the error for the caller.
func (p *Partition) finishLeaderAppendLocked(now time.Time, err error) error {
	if err = p.reportLeaderAppendLocked(now, err); p.isSyncDue() {
		p.requestSyncLocked(now)
	}
	return err
}

// reportLeaderAppendLocked reports the new log end offset to the state machine, and handles a full or failed disk.
func (p *Partition) reportLeaderAppendLocked(now time.Time, err error) error {
	// Report the new end offset even on error, because the log may have failed after writing
	// the batch.
	if end := p.log.EndOffset(); end > p.owner.state.LogEndOffset() {
		p.stepStateMachineLocked(now, state.LeaderLogAppended{End: end})
	}
	switch {
	case err == nil:
		return nil
	case vfs.IsNoSpace(err): // A full disk can recover, so the directory stays online.
		p.setFullLocked(now, true)
	case isDiskFailure(err):
		p.reportLeaderWriteFailure(err)
	}
	return p.handleLogErrorLocked(err)
}

package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore"
)

// This file has the steps of a repair, a salvage and a rebuild that need the replica's lock. The packages above do the rest.

// BeginRepair reports whether a repair may begin, and returns the view that FinishRepair needs.
func (p *Partition) BeginRepair() (view *state.LeaderAndISR, ok bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.view.Load(), !p.owner.closed && p.owner.state.MayRepair()
}

// FinishRepair tells the replication state the result, and returns state.Effects.OfferSalvage.
func (p *Partition) FinishRepair(view *state.LeaderAndISR, ranges []logstore.CorruptRange, result repair.Result) (offerSalvage bool) {
	now := time.Now()
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed {
		return false
	}
	p.stepStateMachineLocked(now, state.CorruptionChanged{IsCorrupt: p.log.Corruption() != nil})
	if result.Filled > 0 {
		p.abortSourceTxnsLocked(now) // One may have come back.
	}
	return p.stepStateMachineLocked(now, state.RepairAttempted{
		LeaderEpoch: view.LeaderEpoch, Replicas: view.Replicas, FirstRange: state.OffsetRange{From: ranges[0].From, To: ranges[0].To}, Result: result,
	}).OfferSalvage
}

// InstallSalvage installs a prepared salvage if the replica still leads in the epoch. The metadata must already have
// the ranges that it gives up.
func (p *Partition) InstallSalvage(epoch int32, job *logstore.Salvage) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	if v := p.view.Load(); p.owner.closed || v.Role != state.Leader || v.LeaderEpoch != epoch {
		return logstore.ErrStale
	}
	wasOpen := p.txns.listOpen()
	lost, err := job.Install()
	if _, _, isInstalled := job.Left(); !isInstalled {
		return err
	}
	for _, h := range lost {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"records lost: no replica could repair them, and readers now skip them; moldau cluster quarantine has their bytes",
			p.LogAttrs(slog.Int64("first_offset", h.From), slog.Int64("last_offset", h.To-1), runbook.RecordsCorrupt.Attr())...)
	}
	now := time.Now()
	if len(lost) > 0 {
		p.opt.losses.addRecent(p.ID(), lost)
		p.txns.markSalvagedOutcomesUnknownLocked(wasOpen, lost[len(lost)-1].To)
		if p.internal { // Its coordinator never sees the lost records.
			p.stepStateMachineLocked(now, state.LossNoticed{End: p.log.EndOffset()})
		}
	}
	p.stepStateMachineLocked(now, state.CorruptionChanged{IsCorrupt: p.log.Corruption() != nil})
	p.abortSourceTxnsLocked(now)
	return err
}

// PlanCopy is state.ReplicaStateMachine.PlanCopy.
func (p *Partition) PlanCopy(c *state.Copy) state.CopyPlan {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.PlanCopy(c)
}

// OnCopyEvent passes a state.CopyResponseReceived or a state.CopyImpossible to the state machine. It returns what the
// caller must do with its copy, and the offset at which a new copy begins.
func (p *Partition) OnCopyEvent(now time.Time, ev state.Event) (action state.CopyAction, start int64) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed {
		return state.PauseCopy, 0
	}
	action = p.stepStateMachineLocked(now, ev).Copy
	return action, p.owner.state.CopyStart()
}

// ReplaceLog puts a replica with the log of a rebuild in the place of a follower, and carries its condition over. It
// returns false if the copy is no longer complete.
func (m *Manager) ReplaceLog(old *Partition, files *logstore.Rebuild, c *state.Copy) (bool, error) {
	m.apply.Lock()
	defer m.apply.Unlock()
	next, err := old.withLog(files, c)
	if next == nil {
		return false, err
	}
	a := &metadataImageApplier{m: m, im: m.apply.image, now: time.Now()}
	m.stopReplica(a.now, old, false)
	replicas := m.cloneTopicReplicas(old.topic)
	replicas.partitions.set(old.number, next)
	m.setTopicReplicas(old.topic, replicas)
	a.becomeLeaderOrFollower(next, old.assigned)
	a.updateRestart(next)
	m.opt.Moves.Replace(old, next)
	m.opt.Metrics.Rebuilds.Inc()
	return true, nil
}

// withLog switches the files, and returns the replica with the new log, or nil if the copy is no longer complete.
func (p *Partition) withLog(files *logstore.Rebuild, c *state.Copy) (*Partition, error) {
	log := files.Log()
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || !p.owner.state.IsCopyComplete(c) {
		return nil, nil
	}
	cfg := p.config.Load()
	log.SetConfig(cfg.Log)
	if err := files.Switch(); err != nil {
		return nil, p.handleLogErrorLocked(err)
	}
	next := newPartition(p.opt.NodeID, log, cfg, p.traffic.topic, p.opt)
	next.owner.state.TakeOver(p.owner.state)
	next.trustedDir, next.keptAtStart = p.trustedDir, p.keptAtStart
	next.publishConditionLocked()
	next.leaderHighWatermark.Store(p.leaderHighWatermark.Load())
	return next, nil
}

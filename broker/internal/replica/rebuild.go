package replica

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// This file has the steps of a rebuild that need the replica's lock. Package rebuild makes the copy.

// NeedsRebuild reports whether the replica must copy its log again. It is false once the copy has replaced the replica.
func (p *Partition) NeedsRebuild() bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.needsRebuildLocked()
}

func (p *Partition) needsRebuildLocked() bool {
	return p.Condition().Rebuild != state.NoRebuild && !p.owner.closed && p.Err() == nil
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
	a.flushLogsInBackground()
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

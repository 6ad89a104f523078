package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/logstore"
)

// This file connects a replica with package tiering.

// RunTiering runs tiering.Service.Run for all replicas, until ctx ends. Call it only if Options.Tiering is set.
func (m *Manager) RunTiering(ctx context.Context, ask tiering.AskLeader) {
	m.opt.Tiering.Run(ctx, ask, func(yield func(*tiering.Partition) bool) {
		for p := range m.Partitions() {
			if !yield(&p.tiered) {
				return
			}
		}
	})
}

// tieredReplica is a Partition as a tiering.Replica.
type tieredReplica struct{ *Partition }

func (p tieredReplica) LogConfig() *logstore.Config { return &p.config.Load().Log }

func (p tieredReplica) Logger() *slog.Logger { return p.opt.Logger }

func (p tieredReplica) IsStalled() bool { return p.Dir().IsStalled() }

// HoldsRetention also asks whether the broker is cut off right now. A process that was frozen may get here before its upkeep.
func (p tieredReplica) HoldsRetention() bool {
	return p.log.Store().HoldsRetention() || p.opt.IsCutOff != nil && p.opt.IsCutOff()
}

func (p tieredReplica) WakeReaders() { p.watches.notifyPartitionChanged(changedBucket) }

func (p tieredReplica) OnTaskEnded(now time.Time, err error) { p.HandleReadError(now, err) }

func (p tieredReplica) OnCorruptionDropped(now time.Time) { p.ReportCorruption(now) }

func (p tieredReplica) IsMirror() bool { return p.config.Load().Mirror.IsSet() }

func (p tieredReplica) OnProducersRestored(now time.Time) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if !p.owner.closed && p.tiered.LeadsIn(p.view.Load().LeaderEpoch) {
		p.txns.inheritLocked(false)
		p.abortSourceTxnsLocked(now)
	}
}

func (p tieredReplica) ExpireRecords(now time.Time, epoch int32, start int64) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || !p.tiered.LeadsIn(epoch) {
		return
	}
	_ = p.advanceLeaderStartLocked(now, min(start, p.log.HighWatermark())) // It handles its own errors.
}

func (p tieredReplica) BeginAt(now time.Time, start *tiering.Start) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || p.Err() != nil {
		return
	}
	p.owner.bucketStart = start
	p.stepStateMachineLocked(now, start.Event)
	p.owner.bucketStart = nil
}

func (p tieredReplica) ResumeAt(now time.Time, start *tiering.Start) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || !p.tiered.LeadsIn(start.Event.CurrentEpoch) || p.log.EndOffset() != start.Event.From {
		return logstore.ErrStale
	}
	defer p.tiered.ForgetManifest()
	if err := start.ResetLog(); err != nil {
		return p.handleLogErrorLocked(err)
	}
	p.reportLeaderRestartLocked(now)
	p.txns.inheritLocked(true)
	return nil
}

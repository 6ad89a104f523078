package replica

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/logstore"
)

// This file connects a replica with package tiering.

// Tiered returns the part of the replica that tiered storage needs. It is never nil.
func (p *Partition) Tiered() *tiering.Partition { return &p.tiered }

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

// bucketRetry is how often AwaitBucket asks without news, because that starts a failed load again.
const bucketRetry = time.Second

// AwaitBucket calls ask until its result is not ErrLoading, or until ctx ends.
func (p *Partition) AwaitBucket(ctx context.Context, ask func() error) error {
	err := ask()
	if !errors.Is(err, ErrLoading) {
		return err
	}
	w := NewFetchWaiter()
	defer p.Watch(w, onlyBucket, nil).Stop()
	for err = ask(); errors.Is(err, ErrLoading); err = ask() {
		select {
		case <-w.WakeupChan():
			w.DrainChangedPartitions(nil)
		case <-time.After(bucketRetry):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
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

func (p tieredReplica) OnTaskEnded(now time.Time, err error) { p.handleDamage(now, err) }

func (p tieredReplica) OnDamageDropped(now time.Time) { p.ReportDamage(now) }

func (p tieredReplica) ExpireRecords(now time.Time, epoch int32, start int64) {
	p.owner.Lock()
	defer p.owner.Unlock()
	if p.owner.closed || !p.tiered.LeadsIn(epoch) {
		return
	}
	if err := p.log.AdvanceStartOffset(min(start, p.HighWatermark())); err != nil {
		_ = p.handleLogErrorLocked(err)
		return
	}
	p.started.Store(p.LogStartOffset())
	p.stepStateMachineLocked(now, state.LogStartAdvanced{Start: p.LogStartOffset()})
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

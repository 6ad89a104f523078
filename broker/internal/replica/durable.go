package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// This file makes the records and the start offset of a log durable. The log store syncs in the background, in one round
// for all logs of a directory. It then calls onSynced, which lets the leader commit and a follower fetch again.

// commitsAfterSync reports whether the replica must sync a record before the record can be committed.
func (p *Partition) commitsAfterSync() bool {
	switch p.log.Store().SyncMode() {
	case logstore.SyncAlways:
		return true
	case logstore.SyncOnRequest:
		return p.config.Load().Log.FlushMessages == 1
	}
	return false // Each write is durable at once.
}

// isSyncDue reports whether the leader must sync what it has appended.
func (p *Partition) isSyncDue() bool {
	return p.commitsAfterSync() || p.log.Store().SyncMode() == logstore.SyncOnRequest && p.log.NeedsFlushByMessageCount()
}

// hasUnsyncedStart reports whether a follower must not fetch yet, because the fetch would confirm a deletion that a power
// cut could undo.
func (p *Partition) hasUnsyncedStart() bool {
	return p.commitsAfterSync() && p.log.DurableStartOffset() < p.log.StartOffset()
}

// RequestSync starts a sync of the log, and does not wait for it. A caller that appends to many partitions calls it after
// the last append, so that all of them share one sync.
func (p *Partition) RequestSync() {
	p.log.RequestSync()
	if p.log.DurableOffset() == p.log.EndOffset() && p.lockOwnerOrGiveUp() {
		defer p.owner.Unlock()
		p.reportIfSyncedLocked(time.Now())
	}
}

// requestSyncLocked is RequestSync for a caller that holds p.owner.
func (p *Partition) requestSyncLocked(now time.Time) {
	p.log.RequestSync()
	p.reportIfSyncedLocked(now)
}

// reportIfSyncedLocked follows each request for a sync, because the store calls no listener if it has nothing to sync.
func (p *Partition) reportIfSyncedLocked(now time.Time) {
	if p.log.DurableOffset() == p.log.EndOffset() && p.owner.state.NeedsFlush() {
		p.reportDurableOffsetLocked(now)
	}
}

// reportDurableOffsetLocked reads the offset under the lock, because a truncation can lower it.
func (p *Partition) reportDurableOffsetLocked(now time.Time) {
	if !p.owner.closed {
		p.stepStateMachineLocked(now, state.LogFlushed{To: p.log.DurableOffset()})
	}
}

// onSynced gets the result of a sync, and returns the error for a response.
func (p *Partition) onSynced(err error) error {
	now := time.Now()
	p.owner.Lock()
	defer p.owner.Unlock()
	switch {
	case err == nil:
		p.reportDurableOffsetLocked(now)
		return nil
	case p.owner.closed:
		return &NotLeaderError{Leader: -1, Epoch: p.view.Load().LeaderEpoch}
	case p.log.IsDiskFull(err): // The store tries again by itself.
		p.setFullLocked(now, true)
	}
	return p.handleLogErrorLocked(err)
}

// WaitUntilDurable waits until this replica has synced the records below the offset end, and its log start offset. If no
// other replica is in sync, consumers can then read these records. It returns an error of the disk, or ctx.Err().
func (p *Partition) WaitUntilDurable(ctx context.Context, end int64) error {
	err := p.log.WaitDurable(ctx, end)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return p.onSynced(err)
}

// AwaitsSync reports whether the replica cannot commit or fetch until a sync has ended.
func (p *Partition) AwaitsSync() bool {
	if !p.lockOwnerOrGiveUp() {
		return false
	}
	defer p.owner.Unlock()
	return !p.owner.closed && p.Err() == nil && (p.owner.state.NeedsFlush() || p.hasUnsyncedStart())
}

// WaitForSyncs waits until each replica has synced the records that it cannot commit before. It fails only if ctx ends.
func (m *Manager) WaitForSyncs(ctx context.Context) error {
	for p := range m.Partitions() {
		if p.AwaitsSync() {
			_ = p.WaitUntilDurable(ctx, p.log.EndOffset()) // It handles the errors of the disk.
		}
	}
	return context.Cause(ctx)
}

// syncStartOffset makes the log start offset survive a power failure. The caller must not hold p.owner.
func (p *Partition) syncStartOffset() error {
	if err := p.log.Store().SyncStartOffsets(); err != nil {
		return p.HandleLogError(&logstore.StorageError{Op: "store the log start offset", Dir: p.log.Dir(), Err: err})
	}
	return nil
}

// requestSyncCheckLocked runs after each step, and lists the replica for the next CheckSyncs if that could change anything.
func (p *Partition) requestSyncCheckLocked() {
	if !p.owner.isSyncChecked && p.owner.state.NeedsSyncCheck() {
		p.owner.isSyncChecked = true
		p.opt.syncChecks.add(p)
	}
}

// CheckSyncs lets the replicas step aside whose syncs take too long. Run calls it each state.SyncCheckInterval.
func (m *Manager) CheckSyncs(now time.Time) {
	slow := map[*logdir.Dir]int{}
	for _, p := range m.opt.syncChecks.take() {
		if !p.lockOwnerOrGiveUp() {
			m.opt.syncChecks.add(p)
			continue
		}
		if p.owner.isSyncChecked = false; !p.owner.closed {
			was := p.owner.state.HasSlowDisk()
			if p.stepStateMachineLocked(now, state.SyncCheckTick{}); !was && p.owner.state.HasSlowDisk() {
				slow[p.Dir()]++
			}
		}
		p.owner.Unlock()
	}
	for d, n := range slow {
		m.logger.Warn("replicas leave the ISR until their syncs are quick again, because one has taken more than three seconds; check the disk",
			slog.String("dir", d.Path), slog.Int("replicas", n))
	}
}

// watchSyncs has a goroutine of its own, because the other periodic tasks wait for a slow disk.
func (m *Manager) watchSyncs(ctx context.Context) {
	every := time.NewTicker(state.SyncCheckInterval)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-every.C:
			m.CheckSyncs(now)
		}
	}
}

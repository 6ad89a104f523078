package replica

import (
	"context"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// DeleteRecords deletes the records below the given offset; -1 means the high watermark. It waits
// until all live and all in-sync replicas have deleted them, and returns the smallest log start offset of those
// replicas. The deletion then survives a power failure. With moldau.log.sync=false, the followers may not have synced
// it yet.
//
// It can return *OfflineError, *NotLeaderError, *PolicyViolationError, *OffsetError, *NotEnoughReplicasError or ctx.Err().
// After the last two, the leader has already deleted the records, which frees a full disk. The other replicas will delete
// them later, unless one of them is elected first.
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
	hw := p.log.HighWatermark()
	if *offset == -1 {
		*offset = hw
	}
	if *offset < 0 || *offset > hw {
		return &OffsetError{Want: *offset, Start: p.log.StartOffset(), End: hw}
	}
	return p.advanceLeaderStartLocked(time.Now(), *offset)
}

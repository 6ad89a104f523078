package replica

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// This file takes a replica offline when its log or its disk fails.

// HandleLogError takes the replica offline if its log has failed permanently. It returns the error that
// the caller should put in its response.
func (p *Partition) HandleLogError(err error) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.handleLogErrorLocked(err)
}

func (p *Partition) handleLogErrorLocked(err error) error {
	dirErr := p.Dir().Err()
	if p.log.Err() == nil && dirErr == nil {
		return err // The operation failed, but the log still works.
	}
	off := &OfflineError{Topic: p.topic, Partition: p.number, Err: err, id: p.id}
	if p.offline.CompareAndSwap(nil, off) {
		if dirErr == nil { // The directory has its own message.
			p.opt.Logger.LogAttrs(context.Background(), slog.LevelError, "partition is offline because its log failed, restart the broker when its disk works again",
				p.LogAttrs(slog.String("dir", p.log.Dir()), slog.Int64("log_end", p.log.EndOffset()), slog.Any("err", err), runbook.DiskFailed.Attr())...)
		}
		p.owner.waits.failAll(off)
		p.watches.notifyPartitionChanged(changedRole)
		if f := p.onCommit.Load(); f != nil {
			(*f)()
		}
		p.reportLeaderWriteFailure(err)
	}
	return p.offline.Load()
}

// reportLeaderWriteFailure takes the directory offline after a failed write, so that the controller elects
// other leaders. It does so only if this broker leads the partition and another replica is in sync.
func (p *Partition) reportLeaderWriteFailure(err error) {
	if v := p.view.Load(); v.Role == state.Leader && len(v.ISR) > 1 {
		p.Dir().Fail(fmt.Errorf("the leader of %s-%d cannot write: %w", p.topic, p.number, err))
	}
}

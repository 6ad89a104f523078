package replica

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// This file makes the records and the start offset of a log durable.

// Flush syncs the log and reports the synced offset to the replication state. Concurrent
// callers share one sync.
func (p *Partition) Flush(now time.Time) error {
	if err := p.log.Flush(); err != nil {
		p.owner.Lock()
		defer p.owner.Unlock()
		if p.log.IsDiskFull(err) {
			p.flushDue.Store(true)
			p.setFullLocked(now, true)
			p.requestRefresh()
		}
		return p.handleLogErrorLocked(err)
	}
	p.stepStateMachine(now, state.LogFlushed{To: p.log.FlushedOffset()})
	return nil
}

// flushInBackground syncs the log in the background.
func (p *Partition) flushInBackground() {
	if p.flushing.Swap(true) {
		return // The running flush repeats if records were appended meanwhile.
	}
	p.opt.background.Go(func() {
		for again := true; again; {
			end := p.log.EndOffset()
			err := p.Flush(time.Now())
			p.flushing.Store(false)
			again = err == nil && p.log.EndOffset() != end && !p.flushing.Swap(true)
		}
	})
}

// syncStartOffset makes the log start offset survive a power failure. The caller must not hold p.owner.
func (p *Partition) syncStartOffset() error {
	if err := p.log.Store().SyncStartOffsets(); err != nil {
		return p.HandleLogError(&logstore.StorageError{Op: "store the log start offset", Dir: p.log.Dir(), Err: err})
	}
	return nil
}

// maxFlushes limits how many logs of one directory are synced concurrently after a change
// of role (leader or follower).
const maxFlushes = 16

package replica

import (
	"errors"
	"io"
	"io/fs"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
)

// This file tells the replication state of corrupt ranges in the log, and does what state/corruption.go decides.

// ReportCorruption tells the replication state whether the log has a corrupt range.
func (p *Partition) ReportCorruption(now time.Time) {
	if !p.Condition().IsCorrupt && p.log.Corruption() == nil {
		return
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	if !p.owner.closed { // Look again under the lock, because the corrupt range may have been repaired meanwhile.
		p.stepStateMachineLocked(now, state.CorruptionChanged{IsCorrupt: p.log.Corruption() != nil})
	}
}

// HandleReadError starts the repair of what the error of a read has shown.
func (p *Partition) HandleReadError(now time.Time, err error) {
	if isErrorOfType[*logstore.StorageError](err) {
		p.RequestRepair()
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO) {
			p.unreadable.Store(true)
			p.requestRefresh()
		}
	}
	if isErrorOfType[*logstore.CorruptRangeError](err) {
		p.ReportCorruption(now)
	}
}

// CheckNotCorrupt returns a *logstore.CorruptRangeError if the log has a corrupt range. It is for requests whose answer
// can be wrong although they do not read the corrupt range: it may have had a marker or the first record of a time.
func (p *Partition) CheckNotCorrupt() error {
	if p.Condition().IsCorrupt {
		if corrupt := p.log.Corruption(); corrupt != nil {
			return corrupt
		}
	}
	return nil
}

// RequestRepair calls Options.Repair if the replica needs that.
func (p *Partition) RequestRepair() {
	if p.NeedsRepair() {
		p.opt.Repair(p)
	}
}

// NeedsRepair reports whether the log has a corrupt range or a wrong index.
func (p *Partition) NeedsRepair() bool {
	return p.Err() == nil && (p.Condition().IsCorrupt || p.log.NeedsRewrite())
}

// NeedsRebuild reports whether the replica must copy its log again. It is false once the copy has replaced the replica.
func (p *Partition) NeedsRebuild() bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.needsRebuildLocked()
}

func (p *Partition) needsRebuildLocked() bool {
	return p.Condition().Rebuild != state.NoRebuild && !p.owner.closed && p.Err() == nil
}

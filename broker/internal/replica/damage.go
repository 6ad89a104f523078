package replica

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/repair"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
)

// This file tells the replication state of holes in the log, and does what state/damage.go decides.

// hasSubstitute reports whether another in-sync replica of p could take over from this broker.
func (a *metadataImageApplier) hasSubstitute(p *controller.Partition) bool {
	return p.Leader == a.m.opt.NodeID && slices.ContainsFunc(p.ISR, func(id int32) bool { return id != p.Leader && a.im.IsReplicaDirOnline(p, id) })
}

// checkEnd cuts off the corrupt end of a log before it becomes a replica. The leader has those records, or they were never committed.
func checkEnd(log *logstore.Log, p *controller.Partition) error {
	if len(p.Replicas) == 1 {
		return nil // Only a salvage may give its records up.
	}
	return log.CheckEnd()
}

// ReportDamage tells the replication state whether the log has a hole.
func (p *Partition) ReportDamage(now time.Time) {
	if !p.Condition().IsCorrupt && p.log.Damage() == nil {
		return
	}
	p.owner.Lock()
	defer p.owner.Unlock()
	if !p.owner.closed { // Look again under the lock, because the hole may have been repaired meanwhile.
		p.stepStateMachineLocked(now, state.DamageChanged{Damaged: p.log.Damage() != nil})
	}
}

// handleDamage starts the repair of what the error of a read has shown.
func (p *Partition) handleDamage(now time.Time, err error) {
	if isErrorOfType[*logstore.StorageError](err) {
		p.RequestRepair()
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO) {
			p.unreadable.Store(true)
			p.requestRefresh()
		}
	}
	if isErrorOfType[*logstore.DamagedError](err) {
		p.ReportDamage(now)
	}
}

// checkNoDamage returns a *logstore.DamagedError if the log has a hole. It is for requests whose answer
// can be wrong although they do not read the hole: it may have had a marker or the first record of a time.
func (p *Partition) checkNoDamage() error {
	if p.Condition().IsCorrupt {
		if hole := p.log.Damage(); hole != nil {
			return hole
		}
	}
	return nil
}

// checkEpochsAreKnown returns a *logstore.DamagedError if only a damaged batch could tell whether a follower's log has diverged.
// repair/epochs.go has the reasons. byEpochs is the result of state.CheckLogDivergence.
func (p *Partition) checkEpochsAreKnown(lastEpoch int32, offset int64, byEpochs *state.EpochEndOffset) error {
	// A second crash makes the log forget a hole, but not the epochs that it has guessed for it.
	if byEpochs != nil {
		// The read also records any hole. With a wrong list, the follower would cut off committed records.
		if isCorrected, err := p.log.CorrectEpochsAt(byEpochs.End); err != nil {
			return err
		} else if isCorrected {
			return &logstore.DamagedError{Dir: p.log.Dir(), From: byEpochs.End, To: byEpochs.End + 1} // The follower asks again.
		}
	} else if !p.Condition().IsCorrupt {
		return nil
	}
	var holes []repair.Range
	for _, h := range p.log.Holes() {
		holes = append(holes, repair.Range{From: h.From, To: h.To})
	}
	for i, h := range holes {
		if offset <= h.From {
			break
		}
		if repair.MayHideEndOfEpoch(p.log, holes[i:], p.LogEndOffset(), lastEpoch) {
			return &logstore.DamagedError{Dir: p.log.Dir(), From: h.From, To: h.To}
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

package replica

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// This file connects the losses of state/condition.go with the log and its directory.

// KnownLoss is state.Condition.LastLoss, unless the metadata has a later loss. The replica must lead.
func (p *Partition) KnownLoss() *state.Loss {
	c := p.Condition()
	own, stored := c.LastLoss, c.StoredLossEpoch
	if stored == 0 || own != nil && own.Epoch >= stored {
		return own
	}
	if _, end := p.log.EndOffsetForEpoch(stored - 1); end >= 0 {
		return &state.Loss{End: end, Epoch: stored}
	}
	return own
}

// mayHaveLostAtStart reports whether a log that the start has opened may be shorter than it was.
func mayHaveLostAtStart(p *Partition, found foundReplica) bool {
	// The present setting counts too, because Apache Kafka does not update the stored one.
	mayBeUnsynced := p.Dir().MayHaveLostCommits(p.topic) || p.Dir().HadPowerCut() && !p.config.Load().commitRequiresFlush()
	return found.lost || p.log.LostEnd() || mayBeUnsynced
}

// forgetPowerCutIfSettled runs periodically. It forgets the power cut of a directory at the second run in which all replicas
// have dealt with it. Between the two runs, the coordinators store what they have done about it.
func (m *Manager) forgetPowerCutIfSettled(d *logdir.Dir) {
	if !d.HadPowerCut() || !m.start.isOver.Load() {
		return
	}
	for p := range m.Partitions() { // A replica may have moved to another directory.
		if p.Condition().MustRememberPowerCut(p.txns.listOpen) {
			return
		}
	}
	if m.opt.caretakers[d].wasSettled.Swap(true) {
		d.ForgetPowerCut()
	}
}

// beginLeaderEpochLocked runs before the first append of a leader epoch.
func (p *Partition) beginLeaderEpochLocked(now time.Time) {
	afterLoss := p.Condition().LeadsAfterLoss
	if afterLoss {
		p.stepStateMachineLocked(now, state.LossNoticed{End: p.LogEndOffset(), AtEpochStart: true})
	}
	p.txns.inheritLocked(afterLoss)
	if len(p.log.OpenTransactions()) == 0 { // Otherwise the next startup must doubt them again. An idle log may never append.
		p.log.AcceptLostEnd()
	}
}

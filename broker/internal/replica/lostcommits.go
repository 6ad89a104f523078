package replica

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// This file finds out whether a new leader may lack records that were committed. The state that other logs have about
// the partition may then be wrong, and so may the state that a coordinator loads from it.

// Loss says where a leader may lack committed records.
type Loss struct {
	End   int64 // The end of the log. Other records may have had the offsets from here on.
	Epoch int32 // The first leader epoch after the loss.
}

// LastLoss returns the last loss that this replica has noticed as the leader since the broker started, or nil.
func (p *Partition) LastLoss() *Loss { return p.loss.Load() }

// KnownLoss is LastLoss, unless the metadata has a later loss. The replica must lead.
func (p *Partition) KnownLoss() *Loss {
	own, stored := p.LastLoss(), p.storedLossEpoch.Load()
	if stored == 0 || own != nil && own.Epoch >= stored {
		return own
	}
	if _, end := p.log.EndOffsetForEpoch(stored - 1); end >= 0 {
		return &Loss{End: end, Epoch: stored}
	}
	return own
}

// endsAtOwnLoss reports whether the log has got no record since LastLoss.
func (p *Partition) endsAtOwnLoss() bool {
	loss := p.LastLoss()
	return loss != nil && loss.End == p.LogEndOffset()
}

// isBeforeLoss reports whether the record at an offset is older than the last loss that the metadata knows. The leader of
// that time may have ended before it dealt with the loss.
func (p *Partition) isBeforeLoss(offset int64) bool {
	loss := p.storedLossEpoch.Load()
	if loss == 0 {
		return false
	}
	epoch := p.log.EpochForOffset(offset)
	return epoch >= 0 && epoch < loss
}

// mayHaveLostAtStart reports whether a log that the start has opened may be shorter than it was.
func mayHaveLostAtStart(p *Partition, found foundReplica) bool {
	// The present setting counts too, because Apache Kafka does not update the stored one.
	mayBeUnsynced := p.Dir().MayHaveLostCommits(p.topic) || p.Dir().HadPowerCut() && !p.config.Load().commitRequiresFlush()
	return found.lost || p.log.LostEnd() || mayBeUnsynced
}

// noteRole must be called before the replica gets its next role. was is nil for the first.
func (p *Partition) noteRole(node int32, was, next *controller.Partition) {
	p.storedLossEpoch.Store(next.LossEpoch())
	if len(next.Replicas) > 1 {
		p.txns.hasAllAborts.Store(false)
	}
	switch {
	case next.Leader == node && (was == nil || was.Leader != node || was.LeaderEpoch != next.LeaderEpoch):
		wasComplete := was != nil && was.MayBeComplete(node) && !mayHaveMissedCommits(node, was, next)
		// The controller has then compared this log with one that has all committed records, whatever this disk has been through.
		isProvenComplete := next.Recovering && next.IsLossless()
		if !isProvenComplete && (p.mayBeShort.Load() && !joinsAsLeader(node, was, next) || next.Recovering && !wasComplete) {
			p.leadsAfterLoss.Store(true)
		}
		p.mayBeShort.Store(false)
		p.isOnlyUnverified.Store(false)
	case next.Leader >= 0 && slices.Contains(next.ISR, node):
		p.mayBeShort.Store(false) // It has copied what it had lost.
		p.isOnlyUnverified.Store(false)
	}
}

// joinsAsLeader reports whether a follower has entered the ISR and become the leader between two images, as at the end of a
// move. It has copied all committed records then. After an election from outside of the ISR, the partition is recovering.
func joinsAsLeader(node int32, was, next *controller.Partition) bool {
	if was == nil || slices.Contains(was.ISR, node) || next.Recovering {
		return false
	}
	// An eligible replica can be elected without that, but is then alone in the ISR.
	return len(next.ISR) > 1 || !was.MayBeComplete(node)
}

// mayHaveMissedCommits reports whether another leader may have committed records without this node between two images. A
// broker that was frozen or cut off gets many changes in one image.
func mayHaveMissedCommits(node int32, was, next *controller.Partition) bool {
	switch {
	case len(was.Replicas) == 1 && len(next.Replicas) == 1:
		return false
	case was.Leader >= 0 && was.Leader != node:
		return next.PartitionEpoch > was.PartitionEpoch+1
	}
	return next.LeaderEpoch > was.LeaderEpoch+1
}

// forgetPowerCutIfSettled runs periodically. It forgets the power cut of a directory at the second run in which all replicas
// have dealt with it. Between the two runs, the coordinators store what they have done about it.
func (m *Manager) forgetPowerCutIfSettled(d *logdir.Dir) {
	if !d.HadPowerCut() || !m.start.isOver.Load() {
		return
	}
	for p := range m.Partitions() { // A replica may have moved to another directory.
		if p.mayBeShort.Load() || p.leadsAfterLoss.Load() || p.mustRememberLoss() {
			return
		}
	}
	if m.opt.caretakers[d].wasSettled.Swap(true) {
		d.ForgetPowerCut()
	}
}

// mustRememberLoss reports whether the next start must find the last loss again, because the metadata lacks it. A controller of
// Apache Kafka never stores it, so after its answer only an open transaction from before the loss counts.
func (p *Partition) mustRememberLoss() bool {
	loss := p.LastLoss()
	if loss == nil || loss.Epoch <= p.storedLossEpoch.Load() {
		return false
	}
	return p.view.Load().IsLossUntold || slices.ContainsFunc(p.txns.listOpen(), func(t state.OpenTxn) bool { return t.First < loss.End })
}

// beginLeaderEpochLocked runs before the first append of a leader epoch.
func (p *Partition) beginLeaderEpochLocked(now time.Time) {
	afterLoss := p.leadsAfterLoss.Swap(false)
	if afterLoss {
		p.noteLossLocked(now)
	}
	p.txns.inheritLocked(afterLoss)
	if len(p.log.OpenTransactions()) == 0 { // Otherwise the next startup must doubt them again. An idle log may never append.
		p.log.AcceptLostEnd()
	}
}

func (p *Partition) noteLossLocked(now time.Time) {
	epoch := p.view.Load().LeaderEpoch
	p.loss.Store(&Loss{End: p.LogEndOffset(), Epoch: epoch})
	if epoch > p.storedLossEpoch.Load() {
		p.stepStateMachineLocked(now, state.LossNoticed{})
	}
}

package replica

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
)

// This file has what a leader knows of its followers. Package reads asks it while it serves their fetches.

// OnFollowerFetch records the progress of a follower, unless the leader epoch has changed during its read.
func (p *Partition) OnFollowerFetch(now time.Time, currentEpoch int32, f state.FollowerFetchServed) error {
	p.owner.Lock()
	defer p.owner.Unlock()
	if err := p.view.Load().CheckLeaderEpoch(currentEpoch); err != nil {
		return err
	}
	return p.stepStateMachineLocked(now, f).Err
}

// HasRecordedFetch is state.ReplicaStateMachine.HasRecordedFetch.
func (p *Partition) HasRecordedFetch(id int32, brokerEpoch, offset int64) bool {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.HasRecordedFetch(id, brokerEpoch, offset)
}

// TrustedEnd is state.ReplicaStateMachine.TrustedEnd.
func (p *Partition) TrustedEnd(id int32, brokerEpoch int64, epoch int32, hw int64) (end int64, all bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.TrustedEnd(id, brokerEpoch, epoch, hw)
}

// EmptyFollowerDiverges is state.ReplicaStateMachine.EmptyFollowerDiverges. The result has the present leader epoch.
func (p *Partition) EmptyFollowerDiverges(id int32, brokerEpoch, offset int64) (at state.EpochEndOffset, diverges bool) {
	p.owner.Lock()
	defer p.owner.Unlock()
	var epochStart int64
	for _, e := range p.log.Epochs() {
		if e.Start < offset {
			epochStart = e.Start
		}
	}
	at.End, diverges = p.owner.state.EmptyFollowerDiverges(id, brokerEpoch, offset, epochStart)
	at.Epoch = p.view.Load().LeaderEpoch
	return at, diverges
}

// PreferredReadReplica returns a follower that is closer to the consumer than the leader is (KIP-392). ok is
// false if the consumer should stay with this replica. isNear runs under the partition's lock, and must not
// block.
func (p *Partition) PreferredReadReplica(offset int64, isNear func(id int32) bool) (id int32, ok bool) {
	// Most consumers need no redirect. Check that first without the lock, so that they do not contend with
	// producers.
	if v := p.view.Load(); v.Role != state.Leader || isNear(v.Leader) || !slices.ContainsFunc(v.ISR, isNear) || !p.lockOwnerOrGiveUp() {
		return -1, false
	}
	defer p.owner.Unlock()
	return p.owner.state.PreferredReadReplica(offset, isNear)
}

// FollowerProgress returns the replication progress of each follower. The list is empty if this broker is
// not the leader.
func (p *Partition) FollowerProgress() []state.FollowerProgress {
	p.owner.Lock()
	defer p.owner.Unlock()
	return p.owner.state.FollowerProgress()
}

// SlowsFollower reports whether this leader must keep to Throttles.Leader when it serves a follower
// that fetches at the offset.
func (p *Partition) SlowsFollower(now time.Time, id int32, offset int64) bool {
	if !p.throttle.asLeader.Load() || !p.lockOwnerOrGiveUp() {
		return false
	}
	defer p.owner.Unlock()
	return p.owner.state.MaySlowFollower(now, id, offset)
}

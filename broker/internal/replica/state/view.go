package state

import "slices"

// LeaderAndISR is an immutable snapshot of a partition's leader, epochs and ISR, and of this
// replica's role and condition.
type LeaderAndISR struct {
	Role Role
	// InSync is true if the newest metadata has this broker in the ISR.
	InSync         bool
	Leader         int32 // -1 if there is none.
	LeaderEpoch    int32
	PartitionEpoch int32
	Replicas       []int32
	Adding         []int32
	// ISR lists the committed in-sync replicas; nil at a follower.
	ISR []int32
	// EpochStart is the end of the log when the leader epoch began; -1 at a follower.
	EpochStart int64
	// Condition is here so that a reader gets it together with the role.
	Condition Condition
}

// LeaderAndISR returns a snapshot of the partition's leader, epochs and ISR. When Step returns with
// Effects.View set, the caller must replace the snapshot that it shares with other goroutines.
func (s *ReplicaStateMachine) LeaderAndISR() *LeaderAndISR {
	return &LeaderAndISR{
		Role: s.role, Leader: s.known.Leader,
		LeaderEpoch: s.known.LeaderEpoch, PartitionEpoch: s.known.PartitionEpoch,
		Replicas: s.known.Replicas, Adding: s.known.Adding,
		ISR: s.isr, InSync: s.IsInSyncByMetadata(), EpochStart: s.epochStart, Condition: s.Condition(),
	}
}

// CheckLeaderEpoch returns an error if the request's leader epoch differs from this broker's leader
// epoch. The value -1 means that the request has no epoch, and is always accepted.
func (v *LeaderAndISR) CheckLeaderEpoch(current int32) error {
	if current >= 0 && current != v.LeaderEpoch {
		return &LeaderEpochMismatchError{Got: current, Have: v.LeaderEpoch}
	}
	return nil
}

// CheckIsLeader returns an error if this broker does not lead.
func (v *LeaderAndISR) CheckIsLeader() error {
	if v.Role != Leader {
		return &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	return nil
}

// CheckFollowerMayFetch returns *UnknownReplicaError if broker id is not a follower of this
// partition. hasEpoch says whether that broker's fetch request includes a leader epoch.
func (v *LeaderAndISR) CheckFollowerMayFetch(id int32, hasEpoch bool) error {
	if id == v.Leader || !slices.Contains(v.Replicas, id) {
		return &UnknownReplicaError{Replica: id, Epoch: v.LeaderEpoch, HasEpoch: hasEpoch}
	}
	return nil
}

// CheckLogDivergence checks whether a fetcher's log has diverged from the local log. lastEpoch and
// offset are the last fetched epoch and the fetch offset from the request. start is the local log
// start offset.
//
// If the logs have diverged, diverging holds the newest local epoch <= lastEpoch and its end offset.
// Otherwise diverging is nil. ok is false if lastEpoch is unknown or offset is below start.
func CheckLogDivergence(epochs LeaderEpochReader, lastEpoch int32, offset, start int64) (diverging *EpochEndOffset, ok bool) {
	epoch, epochEnd := epochs.EndOffsetForEpoch(lastEpoch)
	if epoch < 0 || epochEnd < 0 || offset < start {
		return nil, false
	}
	if epoch < lastEpoch || epochEnd < offset {
		return &EpochEndOffset{Epoch: epoch, End: epochEnd}, true
	}
	return nil, true
}

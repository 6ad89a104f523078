package state

import "slices"

// LeaderAndISR is the part of the state that readers need. It is immutable.
type LeaderAndISR struct {
	Role           Role
	Leader         int32 // -1 if there is none.
	LeaderEpoch    int32
	PartitionEpoch int32
	Replicas       []int32
	Adding         []int32
	// ISR lists the committed in-sync replicas; nil at a follower.
	ISR []int32
	// EpochStart is the end of the log when the leader epoch began; -1 at a follower.
	EpochStart int64
}

// LeaderAndISR returns the current LeaderAndISR. Publish it whenever Effects.View is set.
func (s *State) LeaderAndISR() *LeaderAndISR {
	return &LeaderAndISR{
		Role: s.role, Leader: s.known.Leader,
		LeaderEpoch: s.known.LeaderEpoch, PartitionEpoch: s.known.PartitionEpoch,
		Replicas: s.known.Replicas, Adding: s.known.Adding,
		ISR: slices.Clone(s.isr), EpochStart: s.epochStart,
	}
}

// CheckEpoch compares the leader epoch of a request, -1 if it has none, with this broker's.
func (v *LeaderAndISR) CheckEpoch(current int32) error {
	if current >= 0 && current != v.LeaderEpoch {
		return &LeaderEpochMismatchError{Got: current, Have: v.LeaderEpoch}
	}
	return nil
}

// CheckLeader returns an error if this broker does not lead.
func (v *LeaderAndISR) CheckLeader() error {
	if v.Role != Leader {
		return &NotLeaderError{Leader: v.Leader, Epoch: v.LeaderEpoch}
	}
	return nil
}

// CheckFollowerMayFetch returns an error if a broker may not fetch as a follower. hasEpoch is set if
// its request has a leader epoch.
func (v *LeaderAndISR) CheckFollowerMayFetch(id int32, hasEpoch bool) error {
	if id == v.Leader || !slices.Contains(v.Replicas, id) {
		return &UnknownReplicaError{Replica: id, Epoch: v.LeaderEpoch, HasEpoch: hasEpoch}
	}
	return nil
}

// CheckLogDivergence checks whether a reader's log has diverged from this broker's log, which begins at
// start. lastEpoch is the epoch of the reader's last record, at offset-1. If the logs have
// diverged, CheckLogDivergence returns the largest local epoch that is not above lastEpoch, with its end
// offset.
//
// ok is false if the offset is out of range: this log does not know the epoch, or begins
// above the offset.
func CheckLogDivergence(epochs LeaderEpochReader, lastEpoch int32, offset, start int64) (diverging *EpochEnd, ok bool) {
	epoch, epochEnd := epochs.EndOffsetForEpoch(lastEpoch)
	if epoch < 0 || epochEnd < 0 || offset < start {
		return nil, false
	}
	if epoch < lastEpoch || epochEnd < offset {
		return &EpochEnd{Epoch: epoch, End: epochEnd}, true
	}
	return nil, true
}

package state

import "slices"

// An empty log has no leader epoch to compare, so its offset may stem from a history that an unclean election has ended.
// Apache Kafka lets such a follower go on from there. It then lacks the leader's records below that offset, and when it
// leads, the other replicas adopt its log start and delete them.

// EmptyFollowerDiverges reports whether a follower with an empty log must begin again at a lower offset, and at which. offset
// is that of its fetch, and epochStart is where the leader epoch of the offset before it begins in the leader's log. The caller
// then answers with a divergence, and must not count the fetch.
func (s *ReplicaStateMachine) EmptyFollowerDiverges(id int32, brokerEpoch, offset, epochStart int64) (end int64, diverges bool) {
	// Only its first fetch counts. Later its own retention may have been quicker than the leader's.
	if offset > s.start && s.mustProveLog(id, brokerEpoch) {
		return s.start, true
	}
	// Even a replica that may be elected can have followed a mirror's restart that this leader has not needed; see LeaderLogRestarted.
	// Otherwise it deletes only committed records. The high watermark of a new leader lags, but hardly by a whole epoch.
	return s.hw, offset > s.hw && epochStart >= s.hw
}

// noteEligibleReplicas runs before the leader adopts an ISR from the controller's response. The response does not have
// the ELR, and the metadata comes later.
func (s *ReplicaStateMachine) noteEligibleReplicas(isr []int32) {
	if len(isr) < s.minISR() {
		left := slices.DeleteFunc(slices.Clone(s.isr), func(id int32) bool { return slices.Contains(isr, id) })
		s.known.ELR = slices.Concat(s.known.ELR, left)
	} else { // The high watermark now moves on without them.
		s.known.ELR = nil
	}
}

// IsEligible reports whether a replica outside of the ISR may be elected (KIP-966). Only a leader knows that.
func (s *ReplicaStateMachine) IsEligible(id int32) bool { return slices.Contains(s.known.ELR, id) }

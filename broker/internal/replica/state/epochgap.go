package state

import "slices"

// A replica learns where a leader epoch begins from the first batch of it that it gets, if it has copied from a backup or from
// Apache Kafka. Other leaders tell it (logstore/gapepochs.go). If compaction has removed the batches
// before that one, the epoch seems to begin late, and the epoch before it seems to end late. A follower can have records of
// that earlier epoch in the gap which the next leader never had. Apache Kafka lets it keep them, and join the ISR.
//
// So a gap before the end of an epoch proves nothing. The follower truncates what it has there, unless it knows that this is
// committed. That costs nothing: the leader has removed these offsets, and a comparison would remove them from the follower.

// TrustedEnd returns up to which offset the leader may trust a follower's records in a gap before the end of a leader epoch.
// hw is the follower's high watermark, or -1. all is true if the leader trusts the follower's whole log.
func (s *ReplicaStateMachine) TrustedEnd(id int32, brokerEpoch int64, epoch int32, hw int64) (end int64, all bool) {
	switch {
	case !s.mustProveLog(id, brokerEpoch):
		return 0, true
	case epoch < s.known.LastUncleanEpoch: // The election may have discarded committed records.
		return 0, false
	}
	return max(hw, 0), false
}

// mustProveLog reports whether a follower comes with a log that this leader knows nothing about. That is not so after its first
// fetch. It is not so for a replica that may be elected either, which must keep its end offset.
func (s *ReplicaStateMachine) mustProveLog(id int32, brokerEpoch int64) bool {
	i := followerIndex(s.followers, id)
	if i < 0 || s.isInMaximalISR(id) || slices.Contains(s.known.ELR, id) {
		return false
	}
	p := &s.followers[i]
	return !p.HasEpoch || brokerEpoch != -1 && brokerEpoch != p.BrokerEpoch
}

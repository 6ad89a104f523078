package state

import (
	"cmp"
	"slices"
)

// PreferredReadReplica returns the follower from which a consumer should read at the offset (KIP-392). isNear
// reports whether a broker is in the consumer's rack. ok is false if the consumer should stay with this
// broker.
//
// As with Kafka's RackAwareReplicaSelector, the leader is best. Next is the in-sync follower with the
// most records.
func (s *ReplicaStateMachine) PreferredReadReplica(offset int64, isNear func(id int32) bool) (id int32, ok bool) {
	// A follower may still have records that the leader has deleted.
	if s.role != Leader || isNear(s.node) || offset < s.start {
		return -1, false
	}
	var best *FollowerProgress
	for i := range s.followers {
		p := &s.followers[i]
		if !slices.Contains(s.isr, p.ID) || offset < p.LogStart || offset > p.End || !isNear(p.ID) {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(p.End, best.End), p.LastCaughtUp.Compare(best.LastCaughtUp), cmp.Compare(p.ID, best.ID)) > 0 {
			best = p
		}
	}
	if best == nil {
		return -1, false
	}
	return best.ID, true
}

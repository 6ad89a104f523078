package state

import "slices"

// This file makes a new copy of a log as durable as the one that it replaces.
//
// Old records are on the disks of their replicas, also with moldau.log.sync=false. A replica that a move adds, or one on a new disk,
// has copied them only into memory. If it joined the ISR so, the move would end and delete the old copies, and a power cut
// would then lose the whole partition. So such a replica syncs once before the fetch that can bring it into the ISR.

// noteNewCopy runs after the replica has adopted new metadata.
func (s *ReplicaStateMachine) noteNewCopy() {
	isFilled := s.cond.LacksRecords() || slices.Contains(s.known.Adding, s.node)
	s.isNewCopy = s.role == Follower && !s.IsInSyncByMetadata() && (s.isNewCopy || isFilled)
}

// waitsForFirstSync reports whether the next fetch must wait for a sync. That is also so while the replica does not know
// the high watermark of its leader.
func (s *ReplicaStateMachine) waitsForFirstSync() bool {
	return s.isNewCopy && s.flushed < s.end && s.end >= s.fetch.leaderHW
}

// endNewCopyIfSynced runs after each event.
func (s *ReplicaStateMachine) endNewCopyIfSynced() {
	if s.isNewCopy && s.flushed >= s.end && s.end >= s.fetch.leaderHW && !s.fetch.caughtUp.IsZero() {
		s.isNewCopy = false
	}
}

package state

import "slices"

// This file decides what a replica does when its disk is full.
//
// A full leader refuses producers, and a full follower would delay them until it has lagged out of the ISR.
// So such a replica steps aside as a corrupt one does: it reports its directory as lost. Disks often fill
// together, and a replica that has stepped aside cannot be elected. So it stays if the ISR would become too
// small, and producers then get the error of the full disk.

// RoomChanged reports that the replica has refused records because its disk is full, or that there is room
// again.
type RoomChanged struct{ Full bool }

func (RoomChanged) isEvent() {}

// makesRoom reports whether the replica must be no candidate for leadership because its disk is full or slow.
func (s *ReplicaStateMachine) makesRoom() bool {
	return (s.cond.IsDiskFull || s.syncs.yielding > 0) && s.isDispensable()
}

// isDispensable reports whether the partition can commit records without this replica.
func (s *ReplicaStateMachine) isDispensable() bool {
	a := &s.known
	if a.Leader < 0 || s.role == Leader && !a.Substitute {
		return false
	}
	others := len(a.ISR)
	if slices.Contains(a.ISR, s.node) {
		others--
	}
	return others >= max(int(s.cfg.MinISR), 1)
}

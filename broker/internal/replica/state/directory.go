package state

import "slices"

// This file keeps a replica that has lost records from being elected.
//
// The metadata names a directory for each replica (KIP-858), and a controller elects only a replica
// whose directory is registered. A new disk has a new directory id, so its replicas cannot be elected.
// A replica that loses records in another way asks for the same state: it reports its directory as
// lost. In both cases the replica claims this broker's directory only after it has copied the records
// from a leader. The metadata keeps the state over restarts, and Apache Kafka's controller obeys it, too.

// Directory says where the metadata places this broker's replica.
type Directory int8

const (
	// DirHere is one of this broker's log directories.
	DirHere Directory = iota
	// DirLost is a directory that this broker does not have. The replica cannot be elected.
	DirLost
	// DirUnassigned means that the metadata names no directory yet. The replica can be elected.
	DirUnassigned
	// DirUnsupported means that the cluster's metadata.version is too old for directories.
	DirUnsupported
)

// onDirectoryReceived runs before the replica adopts the metadata a.
func (s *ReplicaStateMachine) onDirectoryReceived(a PartitionMetadataReceived) {
	switch {
	case s.known.PartitionEpoch < 0 && a.Directory == DirLost:
		s.cond.loss = lacking // The disk is new, or an earlier process has reported a loss.
	case s.known.Directory == DirLost && a.Leader == s.node && a.Unclean:
		s.cond.loss, s.cond.isGone = intact, false // An operator has accepted the loss.
	}
}

// endLossIfRepaired makes the replica a candidate again if no other replica can have more committed
// records.
func (s *ReplicaStateMachine) endLossIfRepaired() {
	if s.cond.loss == intact {
		return
	}
	a := &s.known
	// Having reached a high watermark proves too little, because that of a new leader can be too low.
	// So the controller must also have withdrawn what it knew of the replica before the loss. The
	// replica can then be elected only after a leader has added it to the ISR.
	withdrawn := a.Directory == DirLost && a.Leader >= 0 && !slices.Contains(a.ELR, s.node)
	// An only replica goes on with what is left. If nothing is, its disk may only be unmounted, and new records would take the offsets of the old.
	isBestLeft := len(a.Replicas) == 1 && (!s.cond.isGone || a.Directory == DirUnsupported)
	if isBestLeft || s.cond.loss == copied && (withdrawn || a.Directory == DirUnsupported) {
		s.cond.loss, s.cond.isGone = intact, false
	}
}

// DirectoryToAssign returns DirHere or DirLost, and whether the caller must send that directory to the
// controller (AssignReplicasToDirs). The caller repeats the request until the metadata agrees, so a lost
// or late request does no lasting harm.
func (s *ReplicaStateMachine) DirectoryToAssign() (d Directory, send bool) {
	if s.cond.LacksRecords() || s.stepsAside() || s.makesRoom() {
		d = DirLost
	}
	return d, s.role != Idle && s.known.Directory != d && s.known.Directory != DirUnsupported
}

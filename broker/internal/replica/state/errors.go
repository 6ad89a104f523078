package state

import "fmt"

// NotLeaderError means that this broker does not lead the partition.
type NotLeaderError struct {
	Leader int32 // -1 if no leader is known.
	Epoch  int32 // The leader epoch known to this broker.
}

func (e *NotLeaderError) Error() string {
	if e.Leader < 0 {
		return fmt.Sprintf("this broker does not lead the partition, nobody does in leader epoch %d", e.Epoch)
	}
	return fmt.Sprintf("this broker does not lead the partition, broker %d does in leader epoch %d", e.Leader, e.Epoch)
}

// LeaderEpochMismatchError means that the leader epoch in a request differs from this broker's leader epoch.
type LeaderEpochMismatchError struct {
	Got  int32 // The leader epoch in the request.
	Have int32 // This broker's leader epoch.
}

// IsFenced reports whether the request's leader epoch is older than this broker's
// (FENCED_LEADER_EPOCH). Otherwise the request's epoch is newer (UNKNOWN_LEADER_EPOCH).
func (e *LeaderEpochMismatchError) IsFenced() bool { return e.Got < e.Have }

func (e *LeaderEpochMismatchError) Error() string {
	return fmt.Sprintf("request is for leader epoch %d, this broker knows %d", e.Got, e.Have)
}

// UnknownReplicaError means that a broker fetched as a follower, but this broker's metadata
// does not list it as a replica. The fetching broker probably has newer metadata and will
// retry.
type UnknownReplicaError struct {
	Replica int32
	Epoch   int32 // This broker's leader epoch.
	// HasEpoch is true if the fetch request included a leader epoch. The error code is
	// UNKNOWN_LEADER_EPOCH if true, and NOT_LEADER_OR_FOLLOWER if false.
	HasEpoch bool
}

func (e *UnknownReplicaError) Error() string {
	return fmt.Sprintf("broker %d is not a replica of the partition in leader epoch %d", e.Replica, e.Epoch)
}

// StaleBrokerEpochError means that a fetch request has an old broker epoch: the follower sent it
// before its last restart (KIP-903).
type StaleBrokerEpochError struct {
	Replica   int32
	Got, Have int64 // Broker epochs from the request and from the registration.
}

func (e *StaleBrokerEpochError) Error() string {
	return fmt.Sprintf("fetch of broker %d carries broker epoch %d, it is registered with %d", e.Replica, e.Got, e.Have)
}

// NotEnoughReplicasError means that fewer replicas are in sync than min.insync.replicas
// requires.
type NotEnoughReplicasError struct {
	InSync, Min int
	// Appended is set if the records were appended to the leader's log despite the error. They
	// may still be committed.
	Appended bool
}

func (e *NotEnoughReplicasError) Error() string {
	if e.Appended {
		return fmt.Sprintf("records were appended, but only %d replicas are in sync and min.insync.replicas asks for %d", e.InSync, e.Min)
	}
	return fmt.Sprintf("only %d replicas are in sync, min.insync.replicas asks for %d", e.InSync, e.Min)
}

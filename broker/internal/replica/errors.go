package replica

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// These aliases re-export error types of the packages state and logstore.
type (
	// NotLeaderError maps to NOT_LEADER_OR_FOLLOWER.
	NotLeaderError = state.NotLeaderError
	// LeaderEpochMismatchError maps to FENCED_LEADER_EPOCH if the request's leader epoch is too old,
	// and to UNKNOWN_LEADER_EPOCH if it is too new.
	LeaderEpochMismatchError = state.LeaderEpochMismatchError
	// UnknownReplicaError maps to UNKNOWN_LEADER_EPOCH if the request included a leader epoch, and
	// otherwise to NOT_LEADER_OR_FOLLOWER.
	UnknownReplicaError = state.UnknownReplicaError
	// StaleBrokerEpochError maps to NOT_LEADER_OR_FOLLOWER.
	StaleBrokerEpochError = state.StaleBrokerEpochError
	// NotEnoughReplicasError maps to NOT_ENOUGH_REPLICAS_AFTER_APPEND if the records were already
	// appended, and otherwise to NOT_ENOUGH_REPLICAS.
	NotEnoughReplicasError = state.NotEnoughReplicasError
	// OffsetError maps to OFFSET_OUT_OF_RANGE.
	OffsetError = logstore.OffsetOutOfRangeError
)

// UnknownPartitionError means that this broker has no replica of the partition. It maps to
// NOT_LEADER_OR_FOLLOWER if another broker has a replica, and otherwise to
// UNKNOWN_TOPIC_OR_PARTITION.
type UnknownPartitionError struct {
	Topic     string
	Partition int32
}

func (e *UnknownPartitionError) Error() string {
	return fmt.Sprintf("no replica of %s-%d on this broker", e.Topic, e.Partition)
}

// OfflineError means that the replica's disk failed. The replica is unusable until the broker
// restarts. The error maps to KAFKA_STORAGE_ERROR.
type OfflineError struct {
	Topic     string
	Partition int32
	Err       error // The underlying error.

	id kafkaid.ID // Topic id.
	// candidate is true while the controller could elect the replica although its log is not open.
	candidate atomic.Bool
}

func (e *OfflineError) Error() string {
	return fmt.Sprintf("replica of %s-%d is offline until restart: %v", e.Topic, e.Partition, e.Err)
}

func (e *OfflineError) Unwrap() error { return e.Err }

// OffsetNotAvailableError means that a new leader cannot answer ListOffsets yet. Its high watermark
// may still be behind the previous leader's, so a client could see offsets go backwards (KIP-207).
// The error maps to OFFSET_NOT_AVAILABLE, or to LEADER_NOT_AVAILABLE before ListOffsets version 5.
type OffsetNotAvailableError struct {
	HighWatermark, EpochStart int64
}

func (e *OffsetNotAvailableError) Error() string {
	return fmt.Sprintf("high watermark %d has not reached %d, where the leader epoch began", e.HighWatermark, e.EpochStart)
}

// FollowerBehindError means that a consumer asks a follower for an offset that the leader may have, but
// the follower has not copied yet. It maps to OFFSET_NOT_AVAILABLE (KIP-392).
type FollowerBehindError struct{ Offset, End int64 }

func (e *FollowerBehindError) Error() string {
	return fmt.Sprintf("this follower has copied the log up to offset %d, and not yet to %d", e.End, e.Offset)
}

// PolicyViolationError means that the settings of a topic forbid a change: the topic is read-only, or DeleteRecords
// meets cleanup.policy=compact. It maps to POLICY_VIOLATION.
type PolicyViolationError struct{ Message string }

func (e *PolicyViolationError) Error() string { return e.Message }

// StaleMetadataImageError means that a metadata image is older than one that was applied before: the
// metadata log has lost records or belongs to another cluster.
type StaleMetadataImageError struct{ Offset, Applied int64 }

func (e *StaleMetadataImageError) Error() string {
	return fmt.Sprintf("the metadata ends at offset %d, but this broker has applied it up to %d: "+
		"the controllers have lost metadata, or are those of another cluster; no partition was changed", e.Offset, e.Applied)
}

// ErrLoading means that the answer needs the bucket, and that the partition has asked for it. Watches are woken when
// there is news; see reads.AwaitBucket.
var ErrLoading = remote.ErrLoading

// MovedToBucketError means that a follower fetches records that the leader has only in the bucket. It maps to
// OFFSET_MOVED_TO_TIERED_STORAGE.
type MovedToBucketError struct {
	Offset, LogStart, HighWatermark int64
	// Horizon tells the follower how far the records that it will skip are compacted.
	Horizon compact.Horizon
}

func (e *MovedToBucketError) Error() string {
	return fmt.Sprintf("offset %d is only in tiered storage", e.Offset)
}

func isErrorOfType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// isDiskFailure reports whether err means that a write failed because of the disk. It returns false
// for "too many open files", because clients can cause that error by opening many connections.
func isDiskFailure(err error) bool {
	return isErrorOfType[*logstore.StorageError](err) && !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE)
}

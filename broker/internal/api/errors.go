package api

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/session"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// errorCodeOf turns an error of another package into a Kafka error code. No other function does
// this.
//
// An unrecognized error becomes UNKNOWN_SERVER_ERROR. That code indicates a bug, except in the
// cases listed in mayBeUnknown.
func errorCodeOf(err error) int16 {
	if err == nil {
		return 0
	}
	if known, ok := errors.AsType[*kerr.Error](err); ok {
		return known.Code
	}
	if c, ok := replicaErrorCode(err); ok {
		return c
	}
	if c, ok := batchErrorCode(err); ok {
		return c
	}
	switch {
	case errors.Is(err, session.ErrNotFound):
		return kerr.FetchSessionIDNotFound.Code
	case errors.Is(err, session.ErrEpoch):
		return kerr.InvalidFetchSessionEpoch.Code
	case errors.Is(err, session.ErrTopicID):
		return kerr.FetchSessionTopicIDError.Code
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		// The client has disconnected or the broker is shutting down. If the client still
		// receives this response, it should retry.
		return kerr.RequestTimedOut.Code
	}
	return kerr.UnknownServerError.Code
}

// replicaErrorCode returns the code for errors of partitions and their logs.
func replicaErrorCode(err error) (int16, bool) {
	if e, ok := errors.AsType[*replica.EpochError](err); ok {
		if e.Fenced() {
			return kerr.FencedLeaderEpoch.Code, true
		}
		return kerr.UnknownLeaderEpoch.Code, true
	}
	if e, ok := errors.AsType[*replica.UnknownReplicaError](err); ok && e.HasEpoch {
		return kerr.UnknownLeaderEpoch.Code, true
	}
	if e, ok := errors.AsType[*replica.NotEnoughReplicasError](err); ok {
		if e.Appended {
			return kerr.NotEnoughReplicasAfterAppend.Code, true
		}
		return kerr.NotEnoughReplicas.Code, true
	}
	switch {
	case isError[*replica.UnknownPartitionError](err):
		return kerr.UnknownTopicOrPartition.Code, true
	case isError[*replica.NotLeaderError](err), isError[*replica.UnknownReplicaError](err), isError[*replica.StaleBrokerError](err):
		return kerr.NotLeaderForPartition.Code, true
	case isError[*replica.OfflineError](err), isError[*logstore.StorageError](err), isError[*logstore.FailedError](err), isError[*logstore.ClosedError](err):
		return kerr.KafkaStorageError.Code, true
	case isError[*logstore.OffsetError](err):
		return kerr.OffsetOutOfRange.Code, true
	case isError[*replica.OffsetNotAvailableError](err):
		return kerr.OffsetNotAvailable.Code, true
	case isError[*replica.PolicyError](err):
		return kerr.PolicyViolation.Code, true
	case isError[*logstore.BatchTooLargeError](err):
		return kerr.RecordListTooLarge.Code, true
	}
	return 0, false
}

// batchErrorCode returns the Kafka error code for errors in the batches that a producer has sent.
func batchErrorCode(err error) (int16, bool) {
	if e, ok := errors.AsType[*batch.RecordsError](err); ok {
		if e.Timestamp {
			return kerr.InvalidTimestamp.Code, true
		}
		return kerr.InvalidRecord.Code, true
	}
	if e, ok := errors.AsType[*batch.CorruptError](err); ok {
		if e.Legacy {
			return kerr.InvalidRecord.Code, true
		}
		return kerr.CorruptMessage.Code, true
	}
	switch {
	case isError[*batch.TooLargeError](err):
		return kerr.MessageTooLarge.Code, true
	case isError[*batch.CodecError](err):
		return kerr.UnsupportedCompressionType.Code, true
	case isError[*producer.EpochError](err):
		return kerr.InvalidProducerEpoch.Code, true
	case isError[*producer.SequenceError](err):
		return kerr.OutOfOrderSequenceNumber.Code, true
	case isError[*producer.TxnStateError](err), isError[*producer.UnverifiedError](err):
		return kerr.InvalidTxnState.Code, true
	case isError[*producer.CoordinatorFencedError](err):
		return kerr.TransactionCoordinatorFenced.Code, true
	}
	return 0, false
}

// deniedMessage returns the message that a Kafka broker sends for an authorization failure.
// Package kerr has different, longer texts, which come from Kafka's documentation.
func deniedMessage(err *kerr.Error) *string {
	texts := map[*kerr.Error]string{
		kerr.TopicAuthorizationFailed:           "Topic authorization failed.",
		kerr.GroupAuthorizationFailed:           "Group authorization failed.",
		kerr.ClusterAuthorizationFailed:         "Cluster authorization failed.",
		kerr.TransactionalIDAuthorizationFailed: "Transactional Id authorization failed.",
	}
	text, ok := texts[err]
	if !ok {
		panic(fmt.Sprintf("BUG: api: %v is not about rights", err))
	}
	return &text
}

// isError reports whether err wraps an error of type E.
func isError[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// mayBeUnknown lists the cases in which Kafka itself answers UNKNOWN_SERVER_ERROR. Tests
// fail if any other response has this code (see Unknowns).
var mayBeUnknown = map[kmsg.Key]string{
	kmsg.JoinGroup:    "the group's record is larger than the topic allows",
	kmsg.SyncGroup:    "the group's record is larger than the topic allows",
	kmsg.OffsetCommit: "the commit's record is larger than the topic allows",

	kmsg.CreatePartitions:        "more partitions than one change may make",
	kmsg.IncrementalAlterConfigs: "an operation of no known kind",
}

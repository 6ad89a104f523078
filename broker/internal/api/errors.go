package api

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/remote"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// errorCodeOf converts a Go error from another package to a Kafka error code. It is the central place
// for this conversion.
//
// An unrecognized error becomes UNKNOWN_SERVER_ERROR. That code indicates a bug, except in the few
// cases in which Kafka uses it too (see wiretest.UnexpectedServerErrors).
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
	case errors.Is(err, fetchsession.ErrNotFound):
		return kerr.FetchSessionIDNotFound.Code
	case errors.Is(err, fetchsession.ErrEpoch):
		return kerr.InvalidFetchSessionEpoch.Code
	case errors.Is(err, fetchsession.ErrTopicID):
		return kerr.FetchSessionTopicIDError.Code
	case errors.Is(err, inflight.ErrInvalidAcknowledgement):
		return kerr.InvalidRequest.Code
	case errors.Is(err, inflight.ErrRecordState):
		return kerr.InvalidRecordState.Code
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		// The client has disconnected or the broker is shutting down. If the client still
		// receives this response, it should retry.
		return kerr.RequestTimedOut.Code
	}
	return kerr.UnknownServerError.Code
}

// replicaErrorCode converts an error from a partition replica or its log to a Kafka error code.
func replicaErrorCode(err error) (int16, bool) {
	if e, ok := errors.AsType[*replica.LeaderEpochMismatchError](err); ok {
		if e.IsFenced() {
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
	case isErrorOfType[*replica.UnknownPartitionError](err):
		return kerr.UnknownTopicOrPartition.Code, true
	case isErrorOfType[*replica.NotLeaderError](err), isErrorOfType[*replica.UnknownReplicaError](err), isErrorOfType[*replica.StaleBrokerEpochError](err),
		errors.Is(err, replica.ErrLateMarker):
		return kerr.NotLeaderForPartition.Code, true
	case isErrorOfType[*replica.OfflineError](err), isErrorOfType[*logstore.StorageError](err), isErrorOfType[*logstore.LogFailedError](err), isErrorOfType[*logstore.ClosedError](err),
		isErrorOfType[*logstore.CorruptRangeError](err), errors.Is(err, logdir.ErrFull), errors.Is(err, logdir.ErrStalled),
		isErrorOfType[*remote.UnavailableError](err):
		return kerr.KafkaStorageError.Code, true
	case isErrorOfType[*replica.MovedToBucketError](err):
		return kerr.OffsetMovedToTieredStorage.Code, true
	case isErrorOfType[*logstore.OffsetOutOfRangeError](err), isErrorOfType[*replica.AppendConditionError](err):
		return kerr.OffsetOutOfRange.Code, true
	case isErrorOfType[*replica.SchemasUnavailableError](err), errors.Is(err, replica.ErrEarlierTxnOpen): // Every producer retries after this code.
		return kerr.NotEnoughReplicas.Code, true
	case isErrorOfType[*replica.OffsetNotAvailableError](err), isErrorOfType[*replica.FollowerBehindError](err), errors.Is(err, replica.ErrLoading):
		return kerr.OffsetNotAvailable.Code, true
	case errors.Is(err, logstore.ErrSearchUnfinished):
		return kerr.RequestTimedOut.Code, true
	case isErrorOfType[*replica.PolicyViolationError](err):
		return kerr.PolicyViolation.Code, true
	case isErrorOfType[*logstore.BatchTooLargeError](err):
		return kerr.RecordListTooLarge.Code, true
	}
	return 0, false
}

// batchErrorCode returns the Kafka error code for errors in the batches that a producer has sent.
func batchErrorCode(err error) (int16, bool) {
	if e, ok := errors.AsType[*batch.InvalidRecordsError](err); ok {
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
	case isErrorOfType[*batch.TooLargeError](err):
		return kerr.MessageTooLarge.Code, true
	case isErrorOfType[*batch.UnsupportedCodecError](err):
		return kerr.UnsupportedCompressionType.Code, true
	case isErrorOfType[*batch.CompressionError](err):
		return kerr.UnknownServerError.Code, true
	case isErrorOfType[*producer.StaleEpochError](err):
		return kerr.InvalidProducerEpoch.Code, true
	case isErrorOfType[*producer.OutOfOrderSequenceError](err):
		return kerr.OutOfOrderSequenceNumber.Code, true
	case isErrorOfType[*producer.InvalidTxnStateError](err), isErrorOfType[*producer.UnverifiedTxnError](err):
		return kerr.InvalidTxnState.Code, true
	case isErrorOfType[*producer.CoordinatorFencedError](err):
		return kerr.TransactionCoordinatorFenced.Code, true
	}
	return 0, false
}

// authorizationFailedMessage returns the message that a Kafka broker sends for an authorization
// failure. It does not use the texts of package kerr, because those are longer and come from Kafka's
// documentation.
func authorizationFailedMessage(err *kerr.Error) *string {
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

// isErrorOfType reports whether err wraps an error of type E.
func isErrorOfType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

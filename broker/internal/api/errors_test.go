package api

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/fetchsession"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// TestCode checks the Kafka error code for each error of the lower packages, both plain and wrapped.
func TestCode(t *testing.T) {
	for _, tc := range []struct {
		err  error
		want *kerr.Error
	}{
		{kerr.InvalidConfig, kerr.InvalidConfig},
		{&replica.LeaderEpochMismatchError{Got: 3, Have: 4}, kerr.FencedLeaderEpoch},
		{&replica.LeaderEpochMismatchError{Got: 4, Have: 3}, kerr.UnknownLeaderEpoch},
		{&replica.UnknownReplicaError{HasEpoch: true}, kerr.UnknownLeaderEpoch},
		{&replica.UnknownReplicaError{}, kerr.NotLeaderForPartition},
		{&replica.NotLeaderError{}, kerr.NotLeaderForPartition},
		{&replica.StaleBrokerEpochError{}, kerr.NotLeaderForPartition},
		{&replica.NotEnoughReplicasError{Appended: true}, kerr.NotEnoughReplicasAfterAppend},
		{&replica.NotEnoughReplicasError{}, kerr.NotEnoughReplicas},
		{&replica.UnknownPartitionError{}, kerr.UnknownTopicOrPartition},
		{&replica.OfflineError{Err: errors.New("no disk")}, kerr.KafkaStorageError},
		{&logstore.StorageError{}, kerr.KafkaStorageError},
		{&logstore.LogFailedError{}, kerr.KafkaStorageError},
		{&logstore.ClosedError{}, kerr.KafkaStorageError},
		{&logstore.OffsetOutOfRangeError{}, kerr.OffsetOutOfRange},
		{&replica.OffsetNotAvailableError{}, kerr.OffsetNotAvailable},
		{&replica.PolicyViolationError{}, kerr.PolicyViolation},
		{&logstore.BatchTooLargeError{}, kerr.RecordListTooLarge},
		{&batch.InvalidRecordsError{Timestamp: true}, kerr.InvalidTimestamp},
		{&batch.InvalidRecordsError{}, kerr.InvalidRecord},
		{&batch.CorruptError{Legacy: true}, kerr.InvalidRecord},
		{&batch.CorruptError{}, kerr.CorruptMessage},
		{&batch.TooLargeError{}, kerr.MessageTooLarge},
		{&batch.UnsupportedCodecError{}, kerr.UnsupportedCompressionType},
		{&batch.CompressionError{}, kerr.UnknownServerError},
		{&producer.StaleEpochError{}, kerr.InvalidProducerEpoch},
		{&producer.OutOfOrderSequenceError{}, kerr.OutOfOrderSequenceNumber},
		{&producer.InvalidTxnStateError{}, kerr.InvalidTxnState},
		{&producer.UnverifiedTxnError{}, kerr.InvalidTxnState},
		{&producer.CoordinatorFencedError{}, kerr.TransactionCoordinatorFenced},
		{fetchsession.ErrNotFound, kerr.FetchSessionIDNotFound},
		{fetchsession.ErrEpoch, kerr.InvalidFetchSessionEpoch},
		{fetchsession.ErrTopicID, kerr.FetchSessionTopicIDError},
		{context.DeadlineExceeded, kerr.RequestTimedOut},
		{context.Canceled, kerr.RequestTimedOut},
		{errRecreated, kerr.NotLeaderForPartition},
		{errors.New("nobody thought of this"), kerr.UnknownServerError},
	} {
		for _, err := range []error{tc.err, fmt.Errorf("wrapped: %w", tc.err)} {
			if got := errorCodeOf(err); got != tc.want.Code {
				t.Errorf("%T %v: %v, want %v", err, err, kerr.TypedErrorForCode(got), tc.want)
			}
		}
	}
	if got := errorCodeOf(nil); got != 0 {
		t.Errorf("no error: %d", got)
	}
}

// TestCodesOfCoordinators checks the error code that each kind of API returns when a call to a
// coordinator shard or to the controller fails.
func TestCodesOfCoordinators(t *testing.T) {
	type codes struct{ coordinator, control, mark, commit *kerr.Error }
	for err, want := range map[error]codes{
		coordinator.ErrLoading:                    {kerr.CoordinatorLoadInProgress, kerr.NotController, kerr.NotLeaderForPartition, kerr.CoordinatorLoadInProgress},
		coordinator.ErrNotCoordinator:             {kerr.NotCoordinator, kerr.NotController, kerr.NotLeaderForPartition, kerr.NotCoordinator},
		coordinator.ErrUnavailable:                {kerr.CoordinatorNotAvailable, kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.CoordinatorNotAvailable},
		context.DeadlineExceeded:                  {kerr.CoordinatorNotAvailable, kerr.RequestTimedOut, kerr.RequestTimedOut, kerr.RequestTimedOut},
		error(&replica.NotLeaderError{}):          {kerr.CoordinatorNotAvailable, kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.NotLeaderForPartition},
		error(&producer.CoordinatorFencedError{}): {kerr.CoordinatorNotAvailable, kerr.RequestTimedOut, kerr.TransactionCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	} {
		got := [4]int16{CoordinatorErrorCode(err), controllerErrorCode(err), groupCoordinatorMarkerErrorCode(err), txnOffsetCommitErrorCode(err)}
		if want := [4]int16{want.coordinator.Code, want.control.Code, want.mark.Code, want.commit.Code}; got != want {
			t.Errorf("%v: %d, want %d", err, got, want)
		}
	}
	if CoordinatorErrorCode(nil) != 0 {
		t.Error("no error has a code")
	}
}

// TestCodesByVersion checks that error codes are translated into codes that the version of the
// request supports.
func TestCodesByVersion(t *testing.T) {
	fenced, epoch := kerr.ProducerFenced.Code, kerr.InvalidProducerEpoch.Code
	for name, got := range map[string][2]int16{
		"fenced before 2, in 1":       {txn.FencedCodeForVersion(fenced, 1, 2), epoch},
		"fenced before 2, in 2":       {txn.FencedCodeForVersion(fenced, 2, 2), fenced},
		"another before 2, in 1":      {txn.FencedCodeForVersion(kerr.InvalidTxnState.Code, 1, 2), kerr.InvalidTxnState.Code},
		"loading, in 1":               {toClientTxnOffsetCommitErrorCode(kerr.CoordinatorLoadInProgress.Code, 1), kerr.CoordinatorNotAvailable.Code},
		"loading, in 2":               {toClientTxnOffsetCommitErrorCode(kerr.CoordinatorLoadInProgress.Code, 2), kerr.CoordinatorLoadInProgress.Code},
		"unknown partition":           {toClientTxnOffsetCommitErrorCode(kerr.UnknownTopicOrPartition.Code, 3), kerr.CoordinatorNotAvailable.Code},
		"not enough replicas":         {toClientTxnOffsetCommitErrorCode(kerr.NotEnoughReplicas.Code, 3), kerr.CoordinatorNotAvailable.Code},
		"not enough replicas, after":  {toClientTxnOffsetCommitErrorCode(kerr.NotEnoughReplicasAfterAppend.Code, 3), kerr.CoordinatorNotAvailable.Code},
		"timed out":                   {toClientTxnOffsetCommitErrorCode(kerr.RequestTimedOut.Code, 3), kerr.CoordinatorNotAvailable.Code},
		"not the leader":              {toClientTxnOffsetCommitErrorCode(kerr.NotLeaderForPartition.Code, 3), kerr.NotCoordinator.Code},
		"the disk failed":             {toClientTxnOffsetCommitErrorCode(kerr.KafkaStorageError.Code, 3), kerr.NotCoordinator.Code},
		"message too large":           {toClientTxnOffsetCommitErrorCode(kerr.MessageTooLarge.Code, 3), kerr.UnknownServerError.Code},
		"record list too large":       {toClientTxnOffsetCommitErrorCode(kerr.RecordListTooLarge.Code, 3), kerr.UnknownServerError.Code},
		"what a coordinator says":     {toClientTxnOffsetCommitErrorCode(kerr.InvalidTxnState.Code, 0), kerr.InvalidTxnState.Code},
		"offset not available, in 4":  {listOffsetsErrorCode(&replica.OffsetNotAvailableError{}, 4), kerr.LeaderNotAvailable.Code},
		"offset not available, in 5":  {listOffsetsErrorCode(&replica.OffsetNotAvailableError{}, 5), kerr.OffsetNotAvailable.Code},
		"not the leader, in 4":        {listOffsetsErrorCode(&replica.NotLeaderError{}, 4), kerr.NotLeaderForPartition.Code},
		"admission: fenced":           {txnErrorCodeForProducer(fenced, verifyAbortable), epoch},
		"admission: abortable, plain": {txnErrorCodeForProducer(kerr.TransactionAbortable.Code, verifyPlain), kerr.InvalidTxnState.Code},
		"admission: abortable":        {txnErrorCodeForProducer(kerr.TransactionAbortable.Code, verifyAbortable), kerr.TransactionAbortable.Code},
		"admission: abortable, added": {txnErrorCodeForProducer(kerr.TransactionAbortable.Code, addPartitions), kerr.TransactionAbortable.Code},
		"admission: another, plain":   {txnErrorCodeForProducer(kerr.InvalidProducerIDMapping.Code, verifyPlain), kerr.InvalidProducerIDMapping.Code},
	} {
		if got[0] != got[1] {
			t.Errorf("%s: %v, want %v", name, kerr.TypedErrorForCode(got[0]), kerr.TypedErrorForCode(got[1]))
		}
	}
}

// TestTxnVerificationModeForVersion checks the versions of Produce and TxnOffsetCommit at which the transaction
// verification mode changes.
func TestTxnVerificationModeForVersion(t *testing.T) {
	for version, want := range map[int16]txnVerificationMode{
		3: verifyPlain, 10: verifyPlain, 11: verifyAbortable, 12: addPartitions, 13: addPartitions,
	} {
		if got := txnVerificationModeForVersion(version, produceAbortable, produceAdd); got != want {
			t.Errorf("Produce version %d: %d, want %d", version, got, want)
		}
	}
	for version, want := range map[int16]txnVerificationMode{0: verifyPlain, 3: verifyPlain, 4: verifyAbortable, 5: addPartitions} {
		if got := txnVerificationModeForVersion(version, txnOffsetsAbortable, txnOffsetsAdd); got != want {
			t.Errorf("TxnOffsetCommit version %d: %d, want %d", version, got, want)
		}
	}
}

// TestNotEntered checks the error that a producer gets if the coordinator did not verify its
// partition, or did not add it to the transaction.
func TestNotEntered(t *testing.T) {
	again := "the coordinator of the transaction did not confirm the partition: "
	for _, tc := range []struct {
		code    *kerr.Error
		how     txnVerificationMode
		want    *kerr.Error
		message string
	}{
		{kerr.NetworkException, verifyPlain, kerr.NotEnoughReplicas, again + "NETWORK_EXCEPTION"},
		{kerr.CoordinatorLoadInProgress, addPartitions, kerr.NotEnoughReplicas, again + "COORDINATOR_LOAD_IN_PROGRESS"},
		{kerr.CoordinatorNotAvailable, verifyPlain, kerr.NotEnoughReplicas, again + "COORDINATOR_NOT_AVAILABLE"},
		{kerr.NotCoordinator, verifyAbortable, kerr.NotEnoughReplicas, again + "NOT_COORDINATOR"},
		{kerr.ConcurrentTransactions, verifyAbortable, kerr.NotEnoughReplicas, again + "CONCURRENT_TRANSACTIONS"},
		{kerr.ConcurrentTransactions, addPartitions, kerr.ConcurrentTransactions, ""},
		{kerr.InvalidTxnState, verifyPlain, kerr.InvalidTxnState, "the partition is not in the transaction"},
		{kerr.InvalidProducerEpoch, verifyPlain, kerr.InvalidProducerEpoch, ""},
	} {
		got := newTxnVerificationErrorResult(tc.code.Code, tc.how)
		message := ""
		if got.message != nil {
			message = *got.message
		}
		if got.code != tc.want.Code || message != tc.message || got.baseOffset != -1 || got.logStart != -1 {
			t.Errorf("%v of %d: %v %q, want %v %q", tc.code.Message, tc.how, kerr.TypedErrorForCode(got.code), message, tc.want, tc.message)
		}
	}
}

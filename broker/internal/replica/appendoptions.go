package replica

import (
	"context"
	"fmt"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/logstore/producer"
)

// Acks is the number of replicas that must have a batch before it is acknowledged.
type Acks int16

const (
	// AcksNone sends no acknowledgement.
	AcksNone Acks = 0
	// AcksLeader waits for the leader only.
	AcksLeader Acks = 1
	// AcksAll waits for all in-sync replicas. The ISR must have at least min.insync.replicas members.
	AcksAll Acks = -1
)

// ProduceOptions describe a client's produce request.
type ProduceOptions struct {
	Acks Acks
	// AllowZstd is set if the request's version supports zstd (7 and later).
	AllowZstd bool
	// AllowSkipping is set if the client may leave offsets without a record; see batch.Batch.SkipsOffsets.
	AllowSkipping bool
	// Guard is the token from Partition.StartTxnVerification. The first batch of a transaction needs
	// it to show that the transaction was verified with the coordinator (KIP-890).
	Guard producer.VerificationGuard
	// Connection is canceled when the client disconnects, which aborts the validation of schema ids. It may be
	// nil.
	Connection context.Context
	// DefersSync is as in AppendOptions.
	DefersSync bool
}

// AppendOptions describe how to append a batch.
type AppendOptions struct {
	Acks Acks
	// Origin says who wrote the batch, such as a client or a coordinator. It decides which producer
	// state checks apply.
	Origin producer.AppendOrigin
	// Guard is the token from Partition.StartTxnVerification. The first batch of a transaction needs
	// it to show that the transaction was verified with the coordinator (KIP-890).
	Guard producer.VerificationGuard
	// TxnVersion is the transaction version from the WriteTxnMarkers request. It applies only
	// to transaction markers.
	TxnVersion int16
	// Attempt also applies only to transaction markers. If the attempt is outdated, the append fails with
	// ErrLateMarker.
	Attempt coordinator.MarkerAttempt
	// DefersSync leaves it to the caller to start the sync, so that the batches of one request share it. The caller must then
	// call Partition.RequestSync if AppendResult.IsSyncDue is set.
	DefersSync bool

	// If conditional is set, the append fails with *AppendConditionError unless the log ends at onlyAt.
	conditional bool
	onlyAt      int64
	endsTxnAt   *int64 // See coordinator.TxnMarker.
}

// AppendConditionError means that a conditional batch (see batch.Batch.SetAppendCondition) expected the log to
// end at Want, but the log ends at End. Nothing was appended.
type AppendConditionError struct{ Want, End int64 }

func (e *AppendConditionError) Error() string {
	return fmt.Sprintf("the batch is for offset %d, but the log ends at %d", e.Want, e.End)
}

// AppendResult describes an appended batch. With AcksAll, the caller must call Partition.WaitUntilCommitted before it
// acknowledges the batch, even a duplicate.
type AppendResult struct {
	// Base and Last are the offsets of the batch's first and last record.
	Base, Last int64
	// AppendTimeMs is the time of the append if the topic uses LogAppendTime or the batch is a
	// duplicate; otherwise -1.
	AppendTimeMs int64
	// LogStart is the first offset of the log.
	LogStart int64
	// Duplicate is set if the log already contained the batch, at offset Base.
	Duplicate bool
	// IsSyncDue is set if moldau.log.sync or flush.messages asks for a sync of the batch.
	IsSyncDue bool
	// AwaitsSync is set if the caller must call Partition.WaitUntilDurable before it acknowledges the batch, also with AcksLeader.
	AwaitsSync bool
	// Resignations is how many times the replica had lost leadership before the append.
	// WaitUntilCommitted uses it to detect a later leader change.
	Resignations uint32
}

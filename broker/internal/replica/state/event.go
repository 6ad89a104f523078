package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Event is an input of ReplicaStateMachine.Step: one of the types in this file.
type Event interface{ isEvent() }

// WaiterID links an OffsetWaitResult to the request that is waiting for it. The caller of
// ReplicaStateMachine.Step chooses the value.
type WaiterID uint64

// PartitionMetadataReceived carries the partition's leader, replicas and ISR from the cluster
// metadata.
//
// The state machine ignores the event if it already knows a newer partition epoch. It does process an
// event with the current partition epoch. The reason is that it may have learned that epoch from an
// AlterPartition response, which has no replica list.
type PartitionMetadataReceived struct {
	Leader         int32 // -1 if there is none.
	LeaderEpoch    int32
	PartitionEpoch int32
	Replicas       []int32 // The preferred leader first. Includes Adding.
	ISR            []int32
	Adding         []int32 // Replicas that a reassignment is adding.
	ELR            []int32 // Eligible leader replicas (KIP-966).
	// Offline lists the replicas whose directory is offline or lost. It is set only if this broker leads.
	Offline []int32
	// Directory is where the controller believes this broker's replica to be.
	Directory Directory
	// Unclean is true if the leader was chosen although it may lack committed records.
	Unclean bool
	// Substitute is true if this broker leads, and another in-sync replica could be elected.
	Substitute bool
	// LastUncleanEpoch is the newest leader epoch whose leader may have been chosen uncleanly, or 0.
	LastUncleanEpoch int32
}

// RegisteredBrokers is the event that lists all registered brokers, ordered by id. All partitions
// share the same slice, so it must not be modified. Only a leader needs it, before the metadata that makes it one.
type RegisteredBrokers []BrokerRegistration

// BrokerRegistration is one registered broker.
type BrokerRegistration struct {
	ID           int32
	Epoch        int64 // Metadata offset of the broker's registration; changes on each restart.
	Fenced       bool
	ShuttingDown bool // In controlled shutdown.
}

func (b RegisteredBrokers) find(id int32) (BrokerRegistration, bool) {
	i, ok := slices.BinarySearchFunc(b, id, func(b BrokerRegistration, id int32) int { return cmp.Compare(b.ID, id) })
	if !ok {
		return BrokerRegistration{}, false
	}
	return b[i], true
}

// ConfigChanged is the event that replaces the replication configuration.
type ConfigChanged struct{ Config }

// RecordsLost reports that the log may lack committed records that it once had. The replica is then no
// candidate for leadership until it has copied them again. See directory.go.
type RecordsLost struct {
	// All means that the log is gone. If the partition has no other replica, it then waits for the disk or for an operator.
	All bool
}

// CorruptionChanged reports whether the log has a corrupt range that is not skipped. See corruption.go.
type CorruptionChanged struct{ IsCorrupt bool }

// LeaderLogAppended reports the leader's new log end after an append.
type LeaderLogAppended struct{ End int64 }

// LeaderLogRestarted reports that a leader has removed all records from its disk, because the next ones are deleted at the source
// of its mirror, or are only in the bucket. The log now begins at Start, and ends at End, which is above its old end.
type LeaderLogRestarted struct{ Start, End int64 }

// LogFlushed reports that all records below To are synced.
type LogFlushed struct{ To int64 }

// LogStartAdvanced reports that retention or DeleteRecords has advanced the log start offset.
type LogStartAdvanced struct{ Start int64 }

// CommitWaitRequested is the event for a produce request with acks=all. Step returns an
// OffsetWaitResult once all records below Offset are committed.
type CommitWaitRequested struct {
	Ticket WaiterID
	Offset int64
}

// LowWatermarkWaitRequested is the event for a DeleteRecords request. Step returns an
// OffsetWaitResult once the deletion of the records below Offset is committed, and all live replicas have it.
type LowWatermarkWaitRequested struct {
	Ticket WaiterID
	Offset int64
}

// OffsetWaitCanceled cancels a CommitWaitRequested or LowWatermarkWaitRequested.
type OffsetWaitCanceled struct{ Ticket WaiterID }

// FollowerFetchServed reports that the leader served a follower's fetch. Do not report fetches
// that were answered with an error or a diverging epoch, because their fetch offset does not
// prove which records the follower has.
type FollowerFetchServed struct {
	Replica     int32
	BrokerEpoch int64 // From the request; -1 if it has none.
	Offset      int64 // Fetch offset; the follower has all records before it.
	LogStart    int64
	LeaderEnd   int64 // The leader's log end offset before the read.
	// HasEpoch is set if the request had a current leader epoch.
	HasEpoch bool
}

// ISRCheckTick triggers the periodic check that removes lagging followers from the ISR. Kafka runs
// this check at intervals of replica.lag.time.max.ms / 2.
type ISRCheckTick struct{}

// AlterPartitionResponseReceived carries the controller's response to a proposed ISR change.
type AlterPartitionResponseReceived struct {
	Proposal uint64
	Verdict  ISRProposalOutcome
	// The epochs and ISR that the controller committed. Set only if Verdict is Accepted.
	LeaderEpoch, PartitionEpoch int32
	ISR                         []int32
}

// ISRProposalOutcome classifies the controller's response to an ISRProposal.
type ISRProposalOutcome int8

const (
	// Accepted means that the change is committed.
	Accepted ISRProposalOutcome = iota
	// Reverted means that the controller rejected the ISR change although the partition epoch
	// was current (INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED). The leader may propose
	// another change.
	Reverted
	// Unsettled means that the leader must wait for a metadata update to learn the outcome of
	// the ISR change (UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID, FENCED_LEADER_EPOCH,
	// INVALID_UPDATE_VERSION, INVALID_REQUEST, NEW_LEADER_ELECTED). Until then the leader
	// proposes no further change.
	Unsettled
	// Unanswered means that the controller sent no response, or an error code that belongs to neither
	// Reverted nor Unsettled. The controller may have applied the ISR change. The leader proposes the
	// same change again.
	Unanswered
)

// FetchResponseReceived is the leader's response to a fetch that NextFetchRequest returned.
type FetchResponseReceived struct {
	Request FetchRequest
	Failure FetchErrorKind
	// Diverging is set if the follower's log has diverged from the leader's log. It holds an epoch
	// and its end offset in the leader's log, which tell the follower where to truncate. The response
	// then has no records.
	Diverging     *EpochEndOffset
	HighWatermark int64
	LogStart      int64
	Records       bool // Whether there are records. They begin at Request.Offset.
	// Horizon is that of the leader's log, if the records, or those in its bucket, begin below its Values. Apache Kafka sends none.
	Horizon compact.Horizon
	// WriteAge is how long ago the leader wrote the records, at least. It is 0 for a follower that keeps up.
	WriteAge time.Duration
	// NoRoom is true if the disk is too full for the records. The follower still follows the leader's log
	// start offset, because that may make room.
	NoRoom bool
}

// FetchErrorKind classifies the error of a leader's response.
type FetchErrorKind int8

const (
	// OK means no error.
	OK FetchErrorKind = iota
	// OutOfRange is OFFSET_OUT_OF_RANGE.
	OutOfRange
	// Fenced is FENCED_LEADER_EPOCH: the follower does not know the newest leader epoch.
	Fenced
	// Later means "retry later": the fetch got no response, or an error that has no FetchErrorKind of
	// its own. The follower fetches again after a backoff.
	Later
	// Early means that the fetch came too early: the new leader does not know yet that it is the
	// leader. A typical error code is UNKNOWN_LEADER_EPOCH. The follower retries with a short initial
	// backoff.
	Early
	// MovedToBucket is OFFSET_MOVED_TO_TIERED_STORAGE. The follower fetches again after a backoff, unless a
	// BucketStartFound event comes first.
	MovedToBucket
)

// BucketStartFound reports that a follower whose log ends at From can begin anew at Offset, because the bucket has
// the records before it. CurrentEpoch is the leader epoch in which the leader has said so.
type BucketStartFound struct {
	CurrentEpoch int32
	From, Offset int64
}

// LeaderOffsetsReceived carries the leader's earliest and latest offsets. The caller sends this event
// in response to Effects.AskBounds.
type LeaderOffsetsReceived struct {
	CurrentEpoch int32 // The leader epoch of the request.
	Failure      FetchErrorKind
	Start, End   int64 // Earliest and latest offset of the leader.
}

// FollowerLogAppended reports that the follower appended the records of a response. The log now ends at
// End.
type FollowerLogAppended struct{ End int64 }

// FollowerAppendFailed reports that the follower could not append all records of a fetch response; its
// log ends at End. The follower fetches the rest again after a backoff, because the cause may
// be temporary, such as corruption in transit or a full disk.
type FollowerAppendFailed struct{ End int64 }

// LogTruncated reports that the requested truncation is done. The records from Start to LocalStart are only in the
// bucket.
type LogTruncated struct{ Start, LocalStart, End int64 }

func (PartitionMetadataReceived) isEvent()      {}
func (RegisteredBrokers) isEvent()              {}
func (ConfigChanged) isEvent()                  {}
func (LeaderLogAppended) isEvent()              {}
func (LeaderLogRestarted) isEvent()             {}
func (RecordsLost) isEvent()                    {}
func (CorruptionChanged) isEvent()              {}
func (RepairAttempted) isEvent()                {}
func (LogFlushed) isEvent()                     {}
func (LogStartAdvanced) isEvent()               {}
func (CommitWaitRequested) isEvent()            {}
func (LowWatermarkWaitRequested) isEvent()      {}
func (OffsetWaitCanceled) isEvent()             {}
func (FollowerFetchServed) isEvent()            {}
func (ISRCheckTick) isEvent()                   {}
func (AlterPartitionResponseReceived) isEvent() {}
func (FetchResponseReceived) isEvent()          {}
func (LeaderOffsetsReceived) isEvent()          {}
func (FollowerLogAppended) isEvent()            {}
func (FollowerAppendFailed) isEvent()           {}
func (BucketStartFound) isEvent()               {}
func (LogTruncated) isEvent()                   {}

// Effects lists the actions that the caller of ReplicaStateMachine.Step must perform. The caller performs them
// from the first field to the last. An offset or epoch of -1 means no action.
type Effects struct {
	// Err is set if the event was rejected. The state is then unchanged.
	Err error
	// View is true if the caller must publish the partition's updated leader and ISR (see
	// ReplicaStateMachine.LeaderAndISR).
	View bool
	// AssignEpoch is a new leader epoch. The caller must record in the log that this epoch starts at
	// the current log end offset.
	AssignEpoch int32
	// Truncate tells the caller to truncate the log and then send a LogTruncated event.
	Truncate LogTruncationRequest
	// Append tells the caller to append the fetched records and then send a FollowerLogAppended or
	// FollowerAppendFailed event.
	Append bool
	// Copy is the result of a CopyResponseReceived.
	Copy CopyAction
	// HighWatermark is the log's new high watermark.
	HighWatermark int64
	// AdvanceStart is the follower's new log start offset. The state machine has already recorded it,
	// so the caller need not send a LogStartAdvanced event.
	AdvanceStart int64
	// Answers holds the results for requests that were waiting for a commit or for the low watermark.
	// The caller must deliver them.
	Answers []OffsetWaitResult
	// OfferSalvage says that this leader's corrupt ranges stay until a salvage gives them up, or an absent replica returns.
	OfferSalvage bool
	// Propose is an ISR change that the caller must send to the controller.
	Propose *ISRProposal
	// AskBounds tells the caller to request the leader's earliest and latest offsets and pass
	// them back in a LeaderOffsetsReceived event.
	AskBounds bool
	// Flush tells the caller to sync the log and then send a LogFlushed event. Until then, no more
	// records are committed or fetched. An append on the leader does not set Flush. In that case the
	// caller starts the sync itself, so that all partitions of a request can share one sync.
	Flush bool
	// Fetch tells the caller to call NextFetchRequest again, because the follower's next fetch may
	// have changed.
	Fetch bool
}

// newEmptyEffects returns an Effects value that requires no action from the caller.
func newEmptyEffects() Effects {
	return Effects{AssignEpoch: -1, HighWatermark: -1, AdvanceStart: -1}
}

// LogTruncationRequest says how to truncate a log.
type LogTruncationRequest struct {
	Kind   TruncationKind
	Offset int64
	// BelowHW is set if committed records are lost. That happens only after an unclean
	// election, and must be logged as an error.
	BelowHW bool
	// IsRedundant is set if the leader has confirmed these records, and the follower will copy them again.
	IsRedundant bool
}

// TruncationKind says which records a LogTruncationRequest removes.
type TruncationKind int8

const (
	// Keep means that the log is not truncated.
	Keep TruncationKind = iota
	// To is the truncation kind that removes all records at or after LogTruncationRequest.Offset.
	To
	// Fully is the truncation kind that removes all records. The empty log then starts at
	// LogTruncationRequest.Offset.
	Fully
	// ToBucket is like Fully, but the log start offset stays, because the bucket has the earlier records.
	ToBucket
)

// OffsetWaitResult is the answer to a CommitWaitRequested or LowWatermarkWaitRequested.
type OffsetWaitResult struct {
	Ticket WaiterID
	Err    error
	// LowWatermark is the smallest log start offset of the live replicas. It is set only in the
	// answer to a LowWatermarkWaitRequested event.
	LowWatermark int64
}

// ISRProposal is an ISR change that the leader sends to the controller (AlterPartition). A
// partition has at most one pending proposal.
type ISRProposal struct {
	ID             uint64
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []ISRMember
	LossEpoch      int32                // See logreport.LossEpoch. It is 0 if this replica has noticed no loss.
	Truncation     *metadata.Truncation // See Condition.Truncation.
}

// ISRMember is a replica of a proposed ISR.
type ISRMember struct {
	ID          int32
	BrokerEpoch int64 // -1 if the leader does not know it (KIP-903).
}

// FetchRequest is a follower's request to its leader.
type FetchRequest struct {
	Leader       int32
	CurrentEpoch int32
	Offset       int64
	// LastEpoch is the newest epoch of the follower's log; -1 if it has none.
	LastEpoch     int32
	LogStart      int64
	HighWatermark int64
}

// EpochEndOffset tells where a leader epoch ends in a log. The end offset is the first offset after that
// epoch.
type EpochEndOffset struct {
	Epoch int32
	End   int64
}

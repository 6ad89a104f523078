package state

import (
	"cmp"
	"slices"
)

// Event is an input of State.Step: one of the types in this file.
type Event interface{ event() }

// Ticket identifies a caller that waits for an answer. The owner of the State chooses it.
type Ticket uint64

// Assigned is the partition as the controller published it. An older assignment than the
// last one is ignored. One with the same partition epoch is not: the answer to a proposal
// may have told the epoch, but not the replicas.
type Assigned struct {
	Leader         int32 // -1 if there is none.
	LeaderEpoch    int32
	PartitionEpoch int32
	Replicas       []int32 // The preferred leader first. Includes Adding.
	ISR            []int32
	Adding         []int32 // Replicas that a reassignment is adding.
}

// Brokers lists all registered brokers, ordered by id. Partitions share it, so it is never
// modified.
type Brokers []Broker

// Broker is one registered broker.
type Broker struct {
	ID           int32
	Epoch        int64 // Offset of its registration. It changes with each start.
	Fenced       bool
	ShuttingDown bool // In controlled shutdown.
}

func (b Brokers) find(id int32) (Broker, bool) {
	i, ok := slices.BinarySearchFunc(b, id, func(b Broker, id int32) int { return cmp.Compare(b.ID, id) })
	if !ok {
		return Broker{}, false
	}
	return b[i], true
}

// Tuned changes the configuration.
type Tuned struct{ Config }

// Appended reports the leader's new log end after an append.
type Appended struct{ End int64 }

// Flushed reports that all records below To are synced.
type Flushed struct{ To int64 }

// Started reports a new log start, after retention or DeleteRecords.
type Started struct{ Start int64 }

// Wait asks for an answer once all records below Offset are committed, for a produce with
// acks=all.
type Wait struct {
	Ticket Ticket
	Offset int64
}

// WaitLow asks for an answer once no live replica has records below Offset, for
// DeleteRecords.
type WaitLow struct {
	Ticket Ticket
	Offset int64
}

// Forget cancels a Wait or WaitLow.
type Forget struct{ Ticket Ticket }

// FollowerFetched reports that the leader served a follower's fetch. Fetches that were
// answered with an error or a diverging epoch must not be reported: they do not show what
// the follower has.
type FollowerFetched struct {
	Replica     int32
	BrokerEpoch int64 // From the request; -1 if it has none.
	Offset      int64 // The requested offset: the follower has all records below.
	LogStart    int64
	LeaderEnd   int64 // The leader's end before the read.
	// HasEpoch is set if the request had a current leader epoch.
	HasEpoch bool
}

// Tick drops followers that lag too long from the in-sync replicas. Kafka checks every half
// replica.lag.time.max.ms.
type Tick struct{}

// Answered is the controller's answer to a Proposal.
type Answered struct {
	Proposal uint64
	Verdict  Verdict
	// The partition as the controller committed it. Set if Verdict is Accepted.
	LeaderEpoch, PartitionEpoch int32
	ISR                         []int32
}

// Verdict classifies the controller's answer to a Proposal.
type Verdict int8

const (
	// Accepted means that the change is committed.
	Accepted Verdict = iota
	// Reverted means that the change was not applied, and the partition epoch was right
	// (INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED). The leader may propose another change.
	Reverted
	// Unsettled means that the metadata will show the result (UNKNOWN_TOPIC_OR_PARTITION,
	// UNKNOWN_TOPIC_ID, FENCED_LEADER_EPOCH, INVALID_UPDATE_VERSION, INVALID_REQUEST,
	// NEW_LEADER_ELECTED). Until then the leader proposes nothing.
	Unsettled
	// Unanswered means that the change may have been applied: there was no answer, or
	// another error. The leader proposes the same change again.
	Unanswered
)

// Fetched is the leader's response to a fetch that NextFetch returned.
type Fetched struct {
	Request Fetch
	Failure Failure
	// Diverging is set if the follower's last epoch ends at another offset in the leader's
	// log. Then there are no records.
	Diverging     *EpochEnd
	HighWatermark int64
	LogStart      int64
	Records       bool // Whether there are records. They begin at Request.Offset.
}

// Failure classifies the error of a leader's response.
type Failure int8

const (
	// OK means no error.
	OK Failure = iota
	// OutOfRange is OFFSET_OUT_OF_RANGE.
	OutOfRange
	// Fenced is FENCED_LEADER_EPOCH: the follower does not know the newest leader epoch.
	Fenced
	// Later is any other error, or no response. The follower fetches again after a pause.
	Later
	// Early means that the leader has not applied the metadata that makes it the leader,
	// for example UNKNOWN_LEADER_EPOCH. The first pauses are short.
	Early
)

// Bounds is the leader's answer to Effects.AskBounds.
type Bounds struct {
	CurrentEpoch int32 // The leader epoch of the request.
	Failure      Failure
	Start, End   int64 // Earliest and latest offset of the leader.
}

// Written reports that the follower appended the records of a response. The log now ends at
// End.
type Written struct{ End int64 }

// WriteFailed reports that the follower could not append all records of a response. The log
// ends at End. The follower fetches the rest again after a pause, because the records may have
// been damaged on their way, and a full disk may have space by then.
type WriteFailed struct{ End int64 }

// Truncated reports that the requested truncation is done.
type Truncated struct{ Start, End int64 }

func (Assigned) event()        {}
func (Brokers) event()         {}
func (Tuned) event()           {}
func (Appended) event()        {}
func (Flushed) event()         {}
func (Started) event()         {}
func (Wait) event()            {}
func (WaitLow) event()         {}
func (Forget) event()          {}
func (FollowerFetched) event() {}
func (Tick) event()            {}
func (Answered) event()        {}
func (Fetched) event()         {}
func (Bounds) event()          {}
func (Written) event()         {}
func (WriteFailed) event()     {}
func (Truncated) event()       {}

// Effects lists what the owner must do after a step, in this order. An offset or epoch of
// -1 means nothing to do.
type Effects struct {
	// Err is why the event was refused. Then nothing changed.
	Err error
	// View asks to publish the new result of State.View.
	View bool
	// AssignEpoch is a leader epoch that begins at the end of the log.
	AssignEpoch int32
	// Truncate asks to truncate the log and to report Truncated.
	Truncate Truncation
	// Append asks to append the records of the response and to report Written or
	// WriteFailed.
	Append bool
	// HighWatermark is the log's new high watermark.
	HighWatermark int64
	// AdvanceStart is the follower's new log start. The State knows it already, so Started
	// is not needed.
	AdvanceStart int64
	// Answers are for callers that wait.
	Answers []Answer
	// Propose is to be sent to the controller.
	Propose *Proposal
	// AskBounds asks to request the leader's earliest and latest offset and to report
	// Bounds.
	AskBounds bool
	// Flush asks to sync the log and to report Flushed. Until then no more records are
	// committed or fetched. It is not set after Appended: the owner syncs once for several
	// producers.
	Flush bool
	// Fetch means that the result of NextFetch may have changed.
	Fetch bool
}

// noEffects returns the effects of an event that changes nothing.
func noEffects() Effects {
	return Effects{AssignEpoch: -1, HighWatermark: -1, AdvanceStart: -1}
}

// Truncation says how to truncate a log.
type Truncation struct {
	Kind   TruncationKind
	Offset int64
	// BelowHW is set if committed records are lost. That happens only after an unclean
	// election, and must be logged as an error.
	BelowHW bool
}

// TruncationKind is the kind of a Truncation.
type TruncationKind int8

const (
	// Keep truncates nothing.
	Keep TruncationKind = iota
	// To removes the records from Offset on.
	To
	// Fully removes all records. The next one gets Offset.
	Fully
)

// Answer is the answer to a Wait or WaitLow.
type Answer struct {
	Ticket Ticket
	Err    error
	// LowWatermark is the smallest log start of the live replicas. Only for WaitLow.
	LowWatermark int64
}

// Proposal is a change of the in-sync replicas for the controller (AlterPartition). There
// is one at a time.
type Proposal struct {
	ID             uint64
	LeaderEpoch    int32
	PartitionEpoch int32
	ISR            []Member
}

// Member is a replica of a proposed ISR.
type Member struct {
	ID          int32
	BrokerEpoch int64 // -1 if the leader does not know it (KIP-903).
}

// Fetch is a follower's request to its leader.
type Fetch struct {
	Leader       int32
	CurrentEpoch int32
	Offset       int64
	// LastEpoch is the newest epoch of the follower's log; -1 if it has none.
	LastEpoch     int32
	LogStart      int64
	HighWatermark int64
}

// EpochEnd is the end of a leader epoch in a log: the first offset after it.
type EpochEnd struct {
	Epoch int32
	End   int64
}

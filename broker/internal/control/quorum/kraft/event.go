package kraft

import (
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Event is an input of StateMachine.Step. This file declares all event types.
type Event interface{ isEvent() }

// Tick makes the state machine check for expired timers. StateMachine.NextDeadline tells the caller
// when to send the next Tick.
type Tick struct{}

// RequestReceived reports a request from another node. The state machine answers it exactly once,
// now or in a later call of Step. The answer is an OutboundResponse with the same request id
// (Ticket).
type RequestReceived struct {
	Ticket  RequestID
	Request Request
}

// RequestID is an id, chosen by the caller, that matches an incoming request with its OutboundResponse.
type RequestID uint64

// OutboundRequestCompleted tells the Raft state machine that one of its outgoing requests got a response or
// failed. The caller must deliver exactly one such event per request, within
// controller.quorum.request.timeout.ms.
type OutboundRequestCompleted struct {
	ID uint64 // The OutboundRequest.ID of the request.
	// Response is nil if the connection broke, the request timed out or the response was
	// corrupt. A response that carries an error code is not nil.
	Response Response
	// Refused says that the node refused the connection: no process listens on its port.
	Refused bool
}

// BatchesAppended reports that the caller has appended batches to the leader's log, in the leader's
// epoch. Before appending, the caller must check that StateMachine.Role is Leader and that
// StateMachine.Epoch is the epoch for which the records were created.
type BatchesAppended struct{ Batches []BatchSummary }

// LogSynced reports that the log sync requested by Effects.Sync has completed.
type LogSynced struct{}

// SnapshotsChanged reports that this node wrote a new snapshot, or that it deleted old snapshots
// and the records below the oldest remaining snapshot.
type SnapshotsChanged struct {
	Newest SnapshotID
	// Oldest is the snapshot at the start of the log. It is zero if the log begins at
	// offset 0.
	Oldest SnapshotID
}

// SnapshotInstalled reports that the caller has installed a snapshot. When Effects.InstallSnapshot
// asks for an installation, this must be the next event that the caller delivers.
type SnapshotInstalled struct {
	// KRaftVersion and Voters come from the snapshot's control records. Voters is nil if kraft.version
	// is 0.
	KRaftVersion int16
	Voters       *metadata.VotersRecord
	// Corrupt says that the snapshot was not installed, because its bytes are not valid.
	Corrupt bool
}

// RecordsCorrupt reports that the caller needs records after the newest snapshot, and cannot read them.
type RecordsCorrupt struct{}

// RecordsFound offers batches from the offset StateMachine.LogEndOffset on (see StateMachine.WantsRecords).
type RecordsFound struct {
	Batches []BatchSummary
	Epochs  []EpochStartOffset // Those that this node's log had before the loss.
}

// SnapshotFound offers the snapshot of another node (see StateMachine.WantsRecords).
type SnapshotFound struct{ ID SnapshotID }

// ResignRequested asks this node to step down, so that the voters elect another leader. The event
// is ignored unless this node is the leader and Epoch is the current epoch.
type ResignRequested struct{ Epoch int32 }

// StopRequested reports that this node is shutting down. A leader resigns and notifies the other
// voters. After this event, the node starts no more elections. StateMachine.CanFinishShutdown tells
// the caller when it may stop.
type StopRequested struct{}

func (Tick) isEvent()                     {}
func (RequestReceived) isEvent()          {}
func (OutboundRequestCompleted) isEvent() {}
func (BatchesAppended) isEvent()          {}
func (LogSynced) isEvent()                {}
func (SnapshotsChanged) isEvent()         {}
func (SnapshotInstalled) isEvent()        {}
func (RecordsCorrupt) isEvent()           {}
func (RecordsFound) isEvent()             {}
func (SnapshotFound) isEvent()            {}
func (ResignRequested) isEvent()          {}
func (StopRequested) isEvent()            {}

package kraft

import (
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Effects lists the actions that the caller must perform after StateMachine.Step. The caller performs them
// from the first field to the last. The zero value means that there is nothing to do.
type Effects struct {
	// Persist tells the caller to store StateMachine.ElectionState in the quorum-state file. The file and
	// its directory must be synced before any other effect is performed.
	Persist bool

	// Truncate, if not nil, tells the caller to remove all records and leader epochs that start at or
	// after this offset.
	Truncate *int64

	// EmptyLog tells the caller to remove all records, and to restart the log at the end of the newest snapshot.
	EmptyLog bool

	// AppendControl, if not nil, holds the control records of a new leader. The caller must append
	// them as one batch with the leader epoch StateMachine.Epoch.
	AppendControl []metadata.ControlRecord

	// AppendFetched tells a follower to append the records of the FetchResponse that was just
	// passed to Step.
	AppendFetched bool

	// AppendFound tells the caller to append this many of the batches of the RecordsFound event.
	AppendFound int

	// WriteSnapshot tells the caller to write the chunk from the FetchSnapshotResponse that
	// was just passed to Step. The chunk goes into the snapshot's temporary file, at the
	// response's Position. Position 0 starts a new file. After SnapshotFound, the chunk is the whole snapshot.
	WriteSnapshot bool

	// InstallSnapshot, if not nil, tells the caller to complete and sync this snapshot's file,
	// empty the log, and restart the log at the snapshot's end offset. The next event must be
	// SnapshotInstalled.
	InstallSnapshot *SnapshotID

	// Sync tells the caller to start syncing the log to disk. The caller may keep calling
	// Step, and passes a LogSynced event when the sync completes. At most one sync is in progress
	// at a time.
	Sync bool

	// Send lists the requests to send. The caller does not wait for the responses.
	Send []OutboundRequest

	// Answer lists responses to earlier RequestReceived events.
	Answer []OutboundResponse

	// Committed is true if StateMachine.HighWatermark has advanced.
	Committed bool

	// LeaderChanged says that StateMachine.Role, StateMachine.Epoch or StateMachine.Leader changed.
	LeaderChanged bool

	// SecondLeader, if not nil, is a node that another node has named as the leader of
	// StateMachine.Epoch, although StateMachine.Leader leads that epoch. The caller tells the operator.
	SecondLeader *int32

	// Unrepairable answers RecordsCorrupt if no other voter has a copy. The node must stop and change no file.
	Unrepairable bool

	// Fatal is an error after which this node must stop, because its log conflicts with the
	// leader's log in a way that cannot be repaired.
	Fatal error
}

// OutboundRequest is a request to another node.
type OutboundRequest struct {
	ID      uint64 // The caller passes this id back in the OutboundRequestCompleted event.
	To      Peer
	Request Request
}

// OutboundResponse is the response to one RequestReceived event.
type OutboundResponse struct {
	Ticket   RequestID
	Response Response
	// Read is the offset range [From, To) of the records for the FetchResponse. The caller
	// adds the records starting at From, and may stop before To. Both offsets are 0 if there
	// are no records to add.
	//
	// For a successful FetchSnapshotResponse, the caller adds the snapshot bytes. If the
	// snapshot no longer exists, the caller responds with kerr.SnapshotNotFound.
	Read OffsetRange
}

// OffsetRange is the half-open offset range [From, To).
type OffsetRange struct{ From, To int64 }

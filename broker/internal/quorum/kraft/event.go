package kraft

import (
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Event is the input of a Step: one of the types of this file.
type Event interface{ event() }

// Tick says that time has passed. See State.Due.
type Tick struct{}

// Received reports a request from another node. The State returns exactly one Answer with the
// same Ticket, possibly from a later call to Step.
type Received struct {
	Ticket  Ticket
	Request Request
}

// Ticket is an id, chosen by the caller, that matches an incoming request with its Answer.
type Ticket uint64

// Answered reports the outcome of a request from Effects.Send. The caller must deliver exactly
// one Answered event for each request, within controller.quorum.request.timeout.ms.
type Answered struct {
	ID uint64 // The Send.ID of the request.
	// Response is nil if the connection broke, the request timed out or the response was
	// corrupt. A response that carries an error code is not nil.
	Response Response
	// Refused says that the node refused the connection: no process listens on its port.
	Refused bool
}

// Appended reports that the caller has appended batches to the leader's log, in the leader's
// epoch. Before appending, the caller must check that State.Role is Leader and that
// State.Epoch is the epoch for which the records were created.
type Appended struct{ Batches []Batch }

// Synced reports that the log sync requested by Effects.Sync has completed.
type Synced struct{}

// SnapshotTaken reports that this node wrote a new snapshot, or that it deleted old snapshots
// and the records below the oldest remaining snapshot.
type SnapshotTaken struct {
	Newest SnapshotID
	// Oldest is the snapshot at the start of the log. It is zero if the log begins at
	// offset 0.
	Oldest SnapshotID
}

// SnapshotInstalled reports that the caller has installed the snapshot given in
// Effects.InstallSnapshot. It must be the first event after that effect.
type SnapshotInstalled struct {
	// KRaftVersion and Voters are what the snapshot's control records say. Voters is nil
	// with kraft.version 0.
	KRaftVersion int16
	Voters       *metadata.Voters
}

// Resign asks the leader of Epoch to step down, so that the voters elect another one.
// In another epoch, or if this node does not lead, it does nothing.
type Resign struct{ Epoch int32 }

// Stop says that this node is going to stop. A leader steps down and tells the other
// voters. From then on the node does not stand for election. See State.Stopped.
type Stop struct{}

func (Tick) event()              {}
func (Received) event()          {}
func (Answered) event()          {}
func (Appended) event()          {}
func (Synced) event()            {}
func (SnapshotTaken) event()     {}
func (SnapshotInstalled) event() {}
func (Resign) event()            {}
func (Stop) event()              {}

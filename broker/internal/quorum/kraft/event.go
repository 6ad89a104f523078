package kraft

import (
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Event is the input of a Step: one of the types of this file.
type Event interface{ event() }

// Tick says that time has passed. See State.Due.
type Tick struct{}

// Received is a request of another node. The State answers each ticket once, maybe in
// a later step.
type Received struct {
	Ticket  Ticket
	Request Request
}

// Ticket identifies a request that waits for its answer. The owner chooses it.
type Ticket uint64

// Answered is the response to a request that the State had sent. Each Send must be
// answered once, after controller.quorum.request.timeout.ms at the latest.
type Answered struct {
	ID uint64 // Of the Send.
	// Response is nil if no usable response came: the connection broke, the time was
	// up, or the content was damaged. A response with an error is a Response.
	Response Response
	// Refused says that the node refused the connection: no process listens on its port.
	Refused bool
}

// Appended says that the owner has written batches to the end of the leader's log, in
// the leader's epoch. Before it writes, the owner checks that State.Role is Leader and
// that State.Epoch is the epoch for which the records were made.
type Appended struct{ Batches []Batch }

// Synced says that the sync has ended that Effects.Sync had asked for.
type Synced struct{}

// SnapshotTaken says that this node wrote a snapshot of its own, or that it removed
// old ones and the records below the oldest that is left.
type SnapshotTaken struct {
	Newest SnapshotID
	// Oldest is the snapshot at the start of the log. It is zero if the log begins at
	// offset 0.
	Oldest SnapshotID
}

// SnapshotInstalled says that the snapshot is in place that Effects.InstallSnapshot
// named. It must be the next event after that step.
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

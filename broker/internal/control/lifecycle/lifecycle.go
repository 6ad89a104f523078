// Package lifecycle is the state machine with which a broker joins its cluster, stays in it and
// leaves it. It corresponds to Kafka's BrokerLifecycleManager.
//
// A broker registers with the controller, catches up with the metadata log, loads its logs, asks to
// be unfenced, and then keeps sending heartbeats. Before it stops, it asks the controller to move its
// partition leaderships to other brokers.
//
// The package does no I/O and never blocks: StateMachine.Step takes the time and one event, and
// returns the actions that the caller must perform. Start reading at machine.go.
package lifecycle

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// BrokerState is a stage in a broker's lifecycle, like Kafka's BrokerState. The order is Starting,
// Recovery, Running, Leaving, Left.
type BrokerState uint8

const (
	// Starting means that the broker is registering and catching up with the metadata log.
	Starting BrokerState = iota
	// Recovery means that the broker is loading its logs or waiting to be unfenced.
	Recovery
	// Running means that the broker is unfenced and may lead partitions.
	Running
	// Leaving means that the broker still serves clients while the controller moves its
	// partition leaderships to other brokers. It is Kafka's PENDING_CONTROLLED_SHUTDOWN.
	Leaving
	// Left is the state of a broker that has left the cluster. It sends no more requests to the
	// controller and may stop serving clients.
	Left
)

func (s BrokerState) String() string {
	return [...]string{"STARTING", "RECOVERY", "RUNNING", "PENDING_CONTROLLED_SHUTDOWN", "SHUTTING_DOWN"}[s]
}

// Config holds the registration request and the timing settings of a StateMachine.
type Config struct {
	// Registration is the request that the broker repeats until the controller accepts it. The state
	// machine changes only its PreviousBrokerEpoch field, and leaves out the directories that have failed.
	Registration *kmsg.BrokerRegistrationRequest
	// PreviousEpoch is the broker epoch of the last clean shutdown, or -1.
	PreviousEpoch int64
	// HeartbeatInterval is the time between heartbeats, and between attempts after a
	// failure. Kafka's broker.heartbeat.interval.ms.
	HeartbeatInterval time.Duration
	// RegistrationTimeout is how long the first registration may take. Kafka's
	// initial.broker.registration.timeout.ms.
	RegistrationTimeout time.Duration
	// ShutdownTimeout is how long a controlled shutdown waits for a response from the
	// controller. After that, the broker stops even if it still leads partitions. Zero means
	// no limit.
	ShutdownTimeout time.Duration
	// DirFailureTimeout is how long a running broker may take to tell the controller of a failed directory.
	// It then stops, because only that moves its leaderships. Zero means no limit. Kafka's
	// log.dir.failure.timeout.ms.
	DirFailureTimeout time.Duration
}

// An Event is one of Tick, MetadataApplied, ResponseReceived, RequestFailed, ControllerChanged,
// LogsLoaded, DirsFailed and StopRequested.
type Event interface{ isEvent() }

type (
	// Tick reports that the time requested in Effects.Wake has been reached. An early Tick is
	// harmless.
	Tick struct{}
	// MetadataApplied reports that this broker has applied the metadata log up to and including
	// Offset.
	//
	// Awaited is true if a broker is in controlled shutdown. Such a broker cannot stop until all
	// brokers have reported that they know the new partition leaders. The state machine therefore
	// sends a heartbeat at once.
	MetadataApplied struct {
		Offset  int64
		Awaited bool
		// Alone is as in StopRequested. It ends a controlled shutdown that began on older metadata.
		Alone bool
		// CanCordon is true if the cluster's metadata.version supports cordoned log directories
		// (KIP-1066), which accept no new partitions. Cordoned has the ids of those of this broker.
		CanCordon bool
		Cordoned  []kafkaid.ID
		// Amend is not nil while the broker's registration in the metadata is out of date. It replaces
		// Config.Registration and has the same incarnation id, so the broker keeps its epoch.
		Amend *kmsg.BrokerRegistrationRequest
	}
	// ResponseReceived delivers the controller's response to the last request.
	ResponseReceived struct{ Response kmsg.Response }
	// RequestFailed reports that the last request to the controller got no response. Err is used only
	// in error and log messages. If Hopeless is true, a retry would fail too, so a broker that is
	// starting aborts its startup.
	RequestFailed struct {
		Err      error
		Hopeless bool
	}
	// ControllerChanged reports that another node leads the quorum. The broker sends its next request at
	// once, because the new controller learns from the connection when this process ends.
	ControllerChanged struct{}
	// LogsLoaded says that the broker has opened its logs and can lead partitions.
	LogsLoaded struct{}
	// DirsFailed has the ids of all log directories that have gone offline since the start (KIP-858).
	DirsFailed struct{ IDs []kafkaid.ID }
	// StopRequested requests a controlled shutdown. Alone is true if the broker leaves without telling the
	// controller, as it does if no other node goes on.
	StopRequested struct{ Alone bool }
)

func (Tick) isEvent()              {}
func (MetadataApplied) isEvent()   {}
func (ResponseReceived) isEvent()  {}
func (RequestFailed) isEvent()     {}
func (LogsLoaded) isEvent()        {}
func (DirsFailed) isEvent()        {}
func (StopRequested) isEvent()     {}
func (ControllerChanged) isEvent() {}

// Effects lists the actions that the caller must perform after StateMachine.Step.
type Effects struct {
	// Request must be sent to the active controller. The caller reports the outcome with a
	// ResponseReceived or RequestFailed event. At most one request is in flight.
	Request kmsg.Request
	// Wake is the time at which the caller must call Step with a Tick. It replaces any Wake
	// time returned earlier.
	Wake time.Time
	// Warning explains why the controller rejected a request or did not respond. It is set only when
	// the reason changes.
	Warning error
	// Failure is a fatal error: the broker cannot join this cluster, or did not join before
	// the timeout.
	Failure error
}

// Package lifecycle decides how a broker joins its cluster, stays in it and leaves it.
//
// A broker registers with the controller, follows the metadata log until it has caught
// up, loads its logs, asks to be unfenced, and then sends heartbeats. Before it stops it
// asks the controller to move its leaderships away. Kafka's BrokerLifecycleManager does
// the same.
//
// The package is pure: Machine.Step takes the time and one event, and returns what the
// caller has to do. It sends nothing and waits for nothing. Begin with machine.go.
package lifecycle

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// State says how far a broker has come. The order of the constants is the order in which
// a broker passes them. Kafka's BrokerState.
type State uint8

const (
	// Starting brokers register and catch up with the metadata log.
	Starting State = iota
	// Recovery brokers load their logs, or wait to be unfenced.
	Recovery
	// Running brokers are unfenced: they may lead partitions.
	Running
	// Leaving brokers still serve while the controller moves their leaderships away.
	// Kafka's PENDING_CONTROLLED_SHUTDOWN.
	Leaving
	// Left brokers send no more requests. They may stop serving.
	Left
)

func (s State) String() string {
	return [...]string{"STARTING", "RECOVERY", "RUNNING", "PENDING_CONTROLLED_SHUTDOWN", "SHUTTING_DOWN"}[s]
}

// Config is what a Machine needs to know.
type Config struct {
	// Registration is sent until the controller accepts it. The machine sets only its
	// PreviousBrokerEpoch.
	Registration *kmsg.BrokerRegistrationRequest
	// PreviousEpoch is the broker epoch of the last clean shutdown, or -1.
	PreviousEpoch int64
	// HeartbeatInterval is the time between heartbeats, and between attempts after a
	// failure. Kafka's broker.heartbeat.interval.ms.
	HeartbeatInterval time.Duration
	// RegistrationTimeout is how long the first registration may take. Kafka's
	// initial.broker.registration.timeout.ms.
	RegistrationTimeout time.Duration
	// ShutdownTimeout is how long the controller may be silent before the broker stops with
	// the leaderships that it still has. Zero waits without limit.
	ShutdownTimeout time.Duration
}

// An Event is one of Tick, Applied, Answered, Unanswered, Loaded and Stop.
type Event interface{ event() }

type (
	// Tick says that the time of Effects.Wake has come. An early tick does no harm.
	Tick struct{}
	// Applied says that this broker serves the metadata up to Offset, the last offset
	// included.
	// Awaited means that another broker shuts down. The controller lets it stop when all
	// brokers have reported that they know the new leaders.
	Applied struct {
		Offset  int64
		Awaited bool
	}
	// Answered has the response to the last request.
	Answered struct{ Response kmsg.Response }
	// Unanswered reports that the last request got no response. Err is used only in messages.
	// Hopeless means that a retry would fail too, so a starting broker gives up.
	Unanswered struct {
		Err      error
		Hopeless bool
	}
	// Loaded says that the broker has opened its logs and can lead partitions.
	Loaded struct{}
	// Stop asks for a controlled shutdown. Alone says that the cluster has no other
	// broker, which could take leaderships over.
	Stop struct{ Alone bool }
)

func (Tick) event()       {}
func (Applied) event()    {}
func (Answered) event()   {}
func (Unanswered) event() {}
func (Loaded) event()     {}
func (Stop) event()       {}

// Effects is what the caller does after a step.
type Effects struct {
	// Request goes to the active controller. The caller reports the outcome by Answered
	// or Unanswered. There is at most one request under way.
	Request kmsg.Request
	// Wake is when the caller steps the machine with a Tick. It replaces the time of
	// earlier steps.
	Wake time.Time
	// Warning is why the controller refused or did not answer. It is set when the reason
	// changes, not with each attempt.
	Warning error
	// Failure ends the broker: it can never join this cluster, or not in time.
	Failure error
}

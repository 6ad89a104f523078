package lifecycle

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/lineage"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// catchUpPoll is the heartbeat interval while a starting broker catches up with the metadata log. The
// broker has to poll, because only a heartbeat response tells it that the controller considers it
// caught up.
const catchUpPoll = 10 * time.Millisecond

// shutdownPoll is the heartbeat interval during a controlled shutdown, while the broker waits for its
// partition leaderships to move. Kafka sends one heartbeat after 50 ms and then returns to the normal
// interval, so most of its controlled shutdowns take two seconds.
const shutdownPoll = 50 * time.Millisecond

// StateMachine is the lifecycle state machine of one broker. It is not safe for concurrent use.
type StateMachine struct {
	cfg   Config
	state BrokerState
	// epoch is the broker epoch that the controller assigned, or -1 if the broker is not registered.
	epoch    int64
	previous int64 // The broker epoch before this registration, or -1.
	applied  int64 // The last metadata log offset that this broker has applied.
	loaded   bool

	canCordon bool // From the last MetadataApplied, as is cordoned.
	cordoned  []kafkaid.ID
	outdated  bool // The last MetadataApplied had an Amend.
	amending  bool // The last request was an amendment, so the next one is a heartbeat.

	offline    []kafkaid.ID // From the last DirsFailed.
	sent, told []kafkaid.ID // Those of them in the last request, and in the last heartbeat that was accepted.
	tellBy     time.Time    // When the controller must know all of them; zero if it does.

	inFlight bool      // A request waits for its answer.
	next     time.Time // When the next request is due.
	urgent   bool      // Send the next request as soon as the one in flight completes.
	deadline time.Time // Deadline for the first registration, later for the shutdown; zero if none.
	accepted time.Time // See LastHeartbeatAckTime.
	trouble  string    // The last warning, so that it is not repeated.
}

// New returns the state machine for an unregistered broker. The first call to Step returns the
// registration request.
func New(cfg Config) *StateMachine {
	return &StateMachine{cfg: cfg, epoch: -1, previous: cfg.PreviousEpoch, applied: -1}
}

// State returns the broker's current lifecycle state.
func (m *StateMachine) State() BrokerState { return m.state }

// BrokerEpoch is the broker epoch of the current registration, or -1.
func (m *StateMachine) BrokerEpoch() int64 { return m.epoch }

// LastHeartbeatAckTime returns when the controller last answered a heartbeat without an error.
func (m *StateMachine) LastHeartbeatAckTime() time.Time { return m.accepted }

// Step processes one event and returns the actions that the caller must perform.
func (m *StateMachine) Step(now time.Time, ev Event) Effects {
	if m.state == Left {
		return Effects{}
	}
	if m.next.IsZero() { // This is the first call to Step.
		m.next, m.deadline = now, deadlineAfter(now, m.cfg.RegistrationTimeout)
	}
	var out Effects
	switch ev := ev.(type) {
	case Tick:
	case MetadataApplied:
		m.onMetadataApplied(now, ev.Offset)
		if (ev.Awaited || !slices.Equal(ev.Cordoned, m.cordoned)) && m.state == Running {
			m.scheduleRequestNow(now)
		}
		m.canCordon, m.cordoned = ev.CanCordon, ev.Cordoned
		m.onAmendment(now, ev.Amend)
		if ev.Alone && m.state == Leaving {
			m.state = Left
		}
	case ControllerChanged:
		m.scheduleRequestNow(now)
	case LogsLoaded:
		m.loaded = true
		m.scheduleRequestNow(now)
	case DirsFailed:
		if m.offline = ev.IDs; m.tellBy.IsZero() && m.state == Running {
			m.tellBy = deadlineAfter(now, m.cfg.DirFailureTimeout)
		}
		m.scheduleRequestNow(now)
	case StopRequested:
		m.beginControlledShutdown(now, ev.Alone)
	case RequestFailed:
		m.inFlight = false
		if ev.Hopeless && m.state < Running {
			out.Failure = fmt.Errorf("broker %d cannot join its cluster: %w", m.cfg.Registration.BrokerID, ev.Err)
			return out
		}
		due := m.next
		m.scheduleRetry(now, ev.Err, &out)
		if due.Before(m.next) { // The session runs out while a request times out, so add no pause to that.
			m.next = due
		}
	case ResponseReceived:
		m.inFlight = false
		switch resp := ev.Response.(type) {
		case *kmsg.BrokerRegistrationResponse:
			m.onRegistrationResponse(now, resp, &out)
		case *kmsg.BrokerHeartbeatResponse:
			m.onHeartbeatResponse(now, resp, &out)
		}
	}
	if m.amending && !m.inFlight {
		m.next = now // Even after a refusal, because the amendment took the turn of a heartbeat.
	}
	m.handleControllerTimeout(now, &out)
	if !m.tellBy.IsZero() && !now.Before(m.tellBy) { // Requests end or begin in each heartbeat interval, so this needs no timer.
		out.Failure = fmt.Errorf("no controller was notified within %v (log.dir.failure.timeout.ms) that a log directory "+
			"is offline, so broker %d stops and other replicas take over", m.cfg.DirFailureTimeout, m.cfg.Registration.BrokerID)
	}
	if m.state == Left || out.Failure != nil {
		return out
	}
	if !m.inFlight && !now.Before(m.next) {
		m.amending = m.outdated && !m.amending && m.epoch >= 0 && m.state < Leaving
		out.Request = m.buildControllerRequest()
		m.inFlight, m.urgent = true, false
		m.next = now.Add(m.cfg.HeartbeatInterval)
	}
	out.Wake = m.nextTickTime()
	return out
}

// nextTickTime returns when the next Tick is needed: when the next request is due or when m.deadline
// expires, whichever is earlier. While a request is in flight, only m.deadline counts. The zero time
// means that no Tick is needed.
func (m *StateMachine) nextTickTime() time.Time {
	switch {
	case m.inFlight:
		return m.deadline
	case m.deadline.IsZero() || m.next.Before(m.deadline):
		return m.next
	}
	return m.deadline
}

// deadlineAfter returns now + limit, or the zero time if there is no limit.
func deadlineAfter(now time.Time, limit time.Duration) time.Time {
	if limit <= 0 {
		return time.Time{}
	}
	return now.Add(limit)
}

// scheduleRequestNow makes the next request due at once.
func (m *StateMachine) scheduleRequestNow(now time.Time) {
	m.next = now
	m.urgent = m.inFlight
}

// onMetadataApplied records the applied metadata offset. When the broker has applied its own
// registration record, it sends a heartbeat at once, because the controller is waiting for the
// broker to reach that record. The offset of the record equals the broker epoch.
func (m *StateMachine) onMetadataApplied(now time.Time, offset int64) {
	before := m.applied
	m.applied = offset
	if m.epoch >= 0 && before < m.epoch && offset >= m.epoch && m.state < Running {
		m.scheduleRequestNow(now)
	}
}

// onAmendment takes MetadataApplied.Amend. While it is set, each heartbeat follows a registration request.
func (m *StateMachine) onAmendment(now time.Time, amend *kmsg.BrokerRegistrationRequest) {
	if amend != nil && (!m.outdated || amend != m.cfg.Registration) {
		m.cfg.Registration = amend
		m.scheduleRequestNow(now)
	}
	m.outdated = amend != nil
}

// buildControllerRequest builds a registration request, or a heartbeat request if the broker is already
// registered and has nothing to amend.
func (m *StateMachine) buildControllerRequest() kmsg.Request {
	m.sent = m.offline
	if m.epoch < 0 || m.amending {
		req := *m.cfg.Registration
		// The controller moves leaders only away from a directory that is still registered.
		req.LogDirs = slices.DeleteFunc(slices.Clone(req.LogDirs), func(id [16]byte) bool { return slices.Contains(m.told, id) })
		req.PreviousBrokerEpoch = m.previous
		return &req
	}
	req := kmsg.NewPtrBrokerHeartbeatRequest()
	req.BrokerID, req.BrokerEpoch = m.cfg.Registration.BrokerID, m.epoch
	req.CurrentMetadataOffset = m.applied
	req.WantFence, req.WantShutdown = !m.loaded, m.state == Leaving
	if len(m.offline) > 0 {
		req.Version, req.OfflineLogDirs = 1, kafkaid.ToWire(m.offline)
	}
	if m.canCordon { // An older controller cannot read the field.
		req.Version, req.CordonedLogDirs = 2, append([][16]byte{}, kafkaid.ToWire(m.cordoned)...)
	}
	return req
}

// onRegistrationResponse handles the controller's response to a registration request.
func (m *StateMachine) onRegistrationResponse(now time.Time, resp *kmsg.BrokerRegistrationResponse, out *Effects) {
	err := kerr.ErrorForCode(resp.ErrorCode)
	if err == nil {
		m.epoch, m.trouble = resp.BrokerEpoch, ""
		if m.state == Starting {
			m.deadline = time.Time{}
		}
		m.scheduleRequestNow(now)
		return
	}
	id := m.cfg.Registration.BrokerID
	switch {
	case errors.Is(err, kerr.InconsistentClusterID):
		out.Failure = fmt.Errorf("broker %d belongs to cluster %s, but its controllers belong to another cluster: %s",
			id, m.cfg.Registration.ClusterID, lineage.OtherClusterAdvice)
	case errors.Is(err, kerr.LogDirNotFound):
		out.Failure = fmt.Errorf("the cluster was restored from a backup, but broker %d was not, and it has the only "+
			"replica of some partitions: move its data directories away, and run moldau restore here with the same "+
			"--restore-point and --brokers as on the other nodes", id)
	case errors.Is(err, kerr.DuplicateBrokerRegistration):
		m.scheduleRetry(now, fmt.Errorf("another running broker has node.id %d, or this broker restarted before its old "+
			"session ended: retrying the registration", id), out)
	case errors.Is(err, kerr.InvalidRegistration):
		m.scheduleRetry(now, fmt.Errorf("another broker may have the same directory.id in its meta.properties: "+
			"if this data directory is a copy of another node's, move it away: %w", err), out)
	case errors.Is(err, kerr.UnsupportedVersion):
		m.scheduleRetry(now, fmt.Errorf("the cluster uses a feature level that this release does not support "+
			"(kafka-features describe lists them); retrying the registration: %w", err), out)
	default:
		m.scheduleRetry(now, fmt.Errorf("the controller rejected the registration of broker %d; retrying: %w", id, err), out)
	}
}

// onHeartbeatResponse handles the controller's response to a heartbeat.
func (m *StateMachine) onHeartbeatResponse(now time.Time, resp *kmsg.BrokerHeartbeatResponse, out *Effects) {
	err := kerr.ErrorForCode(resp.ErrorCode)
	switch {
	case errors.Is(err, kerr.StaleBrokerEpoch), errors.Is(err, kerr.BrokerIDNotRegistered):
		// The controller no longer knows this broker's registration: either the broker was
		// unregistered, or another process registered with the same id.
		if m.state == Leaving {
			m.state = Left
			return
		}
		m.previous, m.epoch = m.epoch, -1
		m.scheduleRetry(now, fmt.Errorf("the controller no longer knows this registration of broker %d, the broker registers again: %w",
			m.cfg.Registration.BrokerID, err), out)
		m.next = now
		return
	case err != nil:
		m.scheduleRetry(now, fmt.Errorf("the controller rejected a heartbeat: %w", err), out)
		return
	}
	m.trouble, m.accepted = "", now
	if m.told = m.sent; len(m.told) == len(m.offline) {
		m.tellBy = time.Time{}
	}
	wait := m.cfg.HeartbeatInterval
	switch {
	case m.state == Starting && resp.IsCaughtUp:
		m.state = Recovery
	case m.state == Starting:
		wait = min(wait, catchUpPoll)
	case m.state == Recovery && m.loaded && !resp.IsFenced:
		m.state = Running
	case m.state == Leaving && resp.ShouldShutdown:
		m.state = Left
	case m.state == Leaving:
		// Each response from the controller restarts the shutdown timeout.
		wait, m.deadline = min(wait, shutdownPoll), deadlineAfter(now, m.cfg.ShutdownTimeout)
	}
	if !m.urgent {
		m.next = now.Add(wait)
	}
}

// scheduleRetry schedules a retry of the failed request after one heartbeat interval, as Kafka
// does.
func (m *StateMachine) scheduleRetry(now time.Time, err error, out *Effects) {
	m.next, m.urgent = now.Add(m.cfg.HeartbeatInterval), false
	if m.state == Leaving {
		m.next = now.Add(min(shutdownPoll, m.cfg.HeartbeatInterval))
	}
	if err != nil && err.Error() != m.trouble {
		m.trouble, out.Warning = err.Error(), err
	}
}

// beginControlledShutdown begins a controlled shutdown. The shutdown completes at once if the
// broker leads no partitions, or if no other broker can take them over.
func (m *StateMachine) beginControlledShutdown(now time.Time, alone bool) {
	switch {
	case m.state == Running && !alone:
		m.state, m.deadline = Leaving, deadlineAfter(now, m.cfg.ShutdownTimeout)
		m.scheduleRequestNow(now)
	case m.state < Leaving:
		m.state = Left
	}
}

// handleControllerTimeout stops waiting for the controller if the broker's registration or controlled
// shutdown has timed out.
func (m *StateMachine) handleControllerTimeout(now time.Time, out *Effects) {
	if m.deadline.IsZero() || now.Before(m.deadline) || out.Failure != nil {
		return
	}
	m.deadline = time.Time{}
	if m.state == Leaving {
		m.state = Left
		out.Warning = fmt.Errorf("no controller has responded for %v: the broker is shutting down without transferring its partition leadership",
			m.cfg.ShutdownTimeout)
		return
	}
	reason := m.trouble
	if reason == "" {
		reason = "no controller responded"
	}
	out.Failure = fmt.Errorf("broker %d was not registered within %v (initial.broker.registration.timeout.ms): %s; "+
		"it needs a majority of the controllers, so check that they run, and read their logs",
		m.cfg.Registration.BrokerID, m.cfg.RegistrationTimeout, reason)
}

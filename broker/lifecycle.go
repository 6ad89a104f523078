package broker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// shutdownTimeout is how long a broker waits for an unresponsive controller during shutdown.
// Kafka waits five minutes, but container engines kill the process after ten seconds.
const shutdownTimeout = 5 * time.Second

// lifecycleManager keeps this broker registered with the controller. It performs the I/O for the
// state machine in package lifecycle. It is safe for concurrent use.
type lifecycleManager struct {
	control  *controlPlane
	settings *settings
	log      *slog.Logger
	interval time.Duration // Heartbeat interval, also the request timeout.
	events   chan lifecycle.Event
	ended    chan struct{} // Closed when run has returned.

	mu struct {
		sync.Mutex

		machine *lifecycle.StateMachine
		changed chan struct{} // Closed and replaced on each state change.
		failure error
	}
}

// registeredListener is a listener of this broker, as registered with the controller.
type registeredListener struct {
	listener, host string
	port           uint16
	protocol       security.Protocol
}

// newLifecycleManager returns a lifecycleManager for a broker that has not registered with the
// controller yet. previousEpoch is the broker epoch of the last clean shutdown, or -1.
func newLifecycleManager(control *controlPlane, s *settings, meta logstore.MetaProperties, endpoints []registeredListener, previousEpoch int64, log *slog.Logger) *lifecycleManager {
	m := &lifecycleManager{
		control: control, settings: s, log: log, interval: s.values.DurationFromMillis("broker.heartbeat.interval.ms"),
		events: make(chan lifecycle.Event), ended: make(chan struct{}),
	}
	m.mu.changed = make(chan struct{})
	m.mu.machine = lifecycle.New(lifecycle.Config{
		Registration:        brokerRegistrationRequest(s, meta, endpoints),
		PreviousEpoch:       previousEpoch,
		HeartbeatInterval:   m.interval,
		RegistrationTimeout: s.values.DurationFromMillis("initial.broker.registration.timeout.ms"),
		ShutdownTimeout:     shutdownTimeout,
	})
	return m
}

// brokerRegistrationRequest returns the request that registers this broker with the controller.
func brokerRegistrationRequest(s *settings, meta logstore.MetaProperties, endpoints []registeredListener) *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID, req.ClusterID, req.IncarnationID = meta.NodeID, meta.ClusterID, newRandomUUID()
	if !s.isSingleNode() {
		req.IncarnationID = replica.MarkIncarnation(req.IncarnationID, meta.DirectoryID)
	}
	req.LogDirs = [][16]byte{meta.DirectoryID}
	if s.rack != "" {
		req.Rack = &s.rack
	}
	for _, ep := range endpoints {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = ep.listener, ep.host, ep.port, ep.protocol.ID()
		req.Listeners = append(req.Listeners, l)
	}
	for name, levels := range controller.SupportedFeatures() {
		f := kmsg.NewBrokerRegistrationRequestFeature()
		f.Name, f.MinSupportedVersion, f.MaxSupportedVersion = name, levels.Min, levels.Max
		req.Features = append(req.Features, f)
	}
	return req
}

// run drives the lifecycle state machine until the broker has left the cluster or ctx is done.
// It returns an error if the broker can never join the cluster.
func (m *lifecycleManager) run(ctx context.Context) error {
	defer close(m.ended)
	ctx, stop := context.WithCancel(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer stop()

	answers := make(chan lifecycle.Event, 1)
	tick := time.NewTimer(0)
	defer tick.Stop()
	applied, moved := m.control.appliedOffset()
	ev := lifecycle.Event(m.newMetadataAppliedEvent(applied - 1))
	for {
		eff := m.stepStateMachine(ev)
		if eff.Warning != nil {
			m.log.Warn("the controller did not accept a request of this broker", slog.Any("err", eff.Warning))
		}
		if eff.Failure != nil || m.state() == lifecycle.Left {
			return eff.Failure
		}
		if eff.Request != nil {
			requests.Go(func() { answers <- m.sendControllerRequest(ctx, eff.Request) })
		}
		tick.Stop()
		if !eff.Wake.IsZero() {
			tick.Reset(time.Until(eff.Wake))
		}
		select {
		case ev = <-answers:
		case ev = <-m.events:
		case <-moved:
			applied, moved = m.control.appliedOffset()
			ev = m.newMetadataAppliedEvent(applied - 1)
		case <-tick.C:
			ev = lifecycle.Tick{}
		case <-ctx.Done():
			return nil
		}
	}
}

// newMetadataAppliedEvent returns the event that tells the lifecycle state machine that the broker
// has applied the metadata log up to the given offset.
func (m *lifecycleManager) newMetadataAppliedEvent(offset int64) lifecycle.MetadataApplied {
	ev := lifecycle.MetadataApplied{Offset: offset}
	if im := m.control.image.Load(); im != nil {
		ev.CanCordon, ev.Cordoned = im.MetadataVersion() >= metadata.Level43IV0, m.settings.isDirCordoned(im)
		for b := range im.Brokers() {
			ev.Awaited = ev.Awaited || b.ShuttingDown && !b.Fenced
		}
	}
	return ev
}

// sendControllerRequest sends one request to the active controller. As in Kafka, the timeout is the heartbeat
// interval.
func (m *lifecycleManager) sendControllerRequest(ctx context.Context, req kmsg.Request) lifecycle.Event {
	ctx, cancel := context.WithTimeout(ctx, m.interval)
	defer cancel()
	resp, err := m.control.sendToController(ctx, req)
	if err != nil {
		hopeless := m.control.isActiveController() && !errors.Is(err, errMoved) && ctx.Err() == nil
		return lifecycle.RequestFailed{Err: err, Hopeless: hopeless}
	}
	return lifecycle.ResponseReceived{Response: resp}
}

func (m *lifecycleManager) stepStateMachine(ev lifecycle.Event) lifecycle.Effects {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.mu.machine.State()
	eff := m.mu.machine.Step(time.Now(), ev)
	m.mu.failure = eff.Failure
	if m.mu.machine.State() != before || eff.Failure != nil {
		close(m.mu.changed)
		m.mu.changed = make(chan struct{})
	}
	return eff
}

// sendEvent passes an event to the lifecycle state machine, unless the broker has already left
// the cluster.
func (m *lifecycleManager) sendEvent(ev lifecycle.Event) {
	select {
	case m.events <- ev:
	case <-m.ended:
	}
}

func (m *lifecycleManager) state() lifecycle.BrokerState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.State()
}

// brokerEpoch is the broker epoch of the current registration, or -1.
func (m *lifecycleManager) brokerEpoch() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.BrokerEpoch()
}

func (m *lifecycleManager) lastHeartbeatAckTime() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.LastHeartbeatAckTime()
}

// awaitState waits until the broker has reached or passed the given lifecycle state.
func (m *lifecycleManager) awaitState(ctx context.Context, want lifecycle.BrokerState) error {
	for {
		m.mu.Lock()
		state, failure, changed := m.mu.machine.State(), m.mu.failure, m.mu.changed
		m.mu.Unlock()
		if failure != nil || state >= want {
			return failure
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runControlledShutdown asks the controller to move partition leadership away from this broker, and
// waits until the shutdown has ended. The broker keeps serving requests in the meantime. Set alone if
// leadership cannot or should not move to another broker.
func (m *lifecycleManager) runControlledShutdown(alone bool) {
	m.sendEvent(lifecycle.StopRequested{Alone: alone})
	<-m.ended
}

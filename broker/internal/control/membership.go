package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/clock"
	"github.com/moldau-broker/moldau/broker/internal/clock/skew"
	"github.com/moldau-broker/moldau/broker/internal/control/lifecycle"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/capacity"
	"github.com/moldau-broker/moldau/internal/tagged/clocks"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// shutdownTimeout is how long a broker waits for an unresponsive controller during shutdown.
// Kafka waits five minutes, but container engines kill the process after ten seconds.
const shutdownTimeout = 5 * time.Second

// Membership keeps this broker registered with the controller. It performs the I/O for the
// state machine in package lifecycle. It is safe for concurrent use.
type Membership struct {
	controller *Controller
	images     *Images
	settings   *settings.Settings
	dirs       *logdir.Set
	log        *slog.Logger
	limit      capacity.Limit
	clock      *clock.Clock
	events     chan lifecycle.Event
	ended      chan struct{} // Closed when Run has returned.
	// registration is what the controller should know about this broker.
	registration atomic.Pointer[kmsg.BrokerRegistrationRequest]

	mu struct {
		sync.Mutex

		machine *lifecycle.StateMachine
		changed chan struct{} // Closed and replaced on each state change.
		failure error
	}
}

// NewMembership returns the Membership of a broker that has not registered yet. The listeners have the
// advertised hosts and ports at which other nodes reach the broker.
// The broker registers with the features in addition to its own.
func NewMembership(p *Plane, listeners []settings.Listener, features []string, c *clock.Clock) *Membership {
	s := p.settings.Membership
	m := &Membership{
		controller: p.Controller, images: p.images, settings: p.settings, dirs: p.dir.Set, log: p.log, clock: c,
		events: make(chan lifecycle.Event), ended: make(chan struct{}), limit: replicaLimit(s.MaxReplicas, resourcesOfDirs(p.dir.Set)),
	}
	m.registration.Store(brokerRegistrationRequest(p.settings, p.dir, listeners, features))
	m.mu.changed = make(chan struct{})
	m.mu.machine = lifecycle.New(lifecycle.Config{
		Registration:        m.registration.Load(),
		PreviousEpoch:       m.dirs.CleanEpoch(),
		HeartbeatInterval:   s.HeartbeatInterval,
		RegistrationTimeout: s.RegistrationTimeout,
		ShutdownTimeout:     shutdownTimeout,
		DirFailureTimeout:   s.DirFailureTimeout,
	})
	return m
}

// brokerRegistrationRequest returns the request that registers this broker with the controller.
func brokerRegistrationRequest(
	s *settings.Settings, dir *datadir.Dir, listeners []settings.Listener, features []string,
) *kmsg.BrokerRegistrationRequest {
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version = 4
	req.BrokerID, req.ClusterID, req.IncarnationID = dir.Meta.NodeID, dir.Meta.ClusterID, datadir.NewID()
	if !s.IsSingleNode() {
		req.IncarnationID = dir.Set.MarkIncarnation(req.IncarnationID)
	}
	req.LogDirs = kafkaid.ToWire(dir.Set.IDs(true))
	if s.Rack != "" {
		req.Rack = &s.Rack
	}
	req.Listeners = registrationListeners(listeners)
	for name, levels := range controller.SupportedFeatures() {
		f := kmsg.BrokerRegistrationRequestFeature{Name: name, MinSupportedVersion: levels.Min, MaxSupportedVersion: levels.Max}
		req.Features = append(req.Features, f)
	}
	req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: controller.FeatureLogReports, MaxSupportedVersion: 1},
		kmsg.BrokerRegistrationRequestFeature{Name: controller.FeatureMirrors, MaxSupportedVersion: controller.MirrorsVersion})
	if own := s.Controller.MinInsyncReplicas; own != 1 {
		version := int16(min(max(own, 1), math.MaxInt16))
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: controller.FeatureSafeMinISR, MaxSupportedVersion: version})
	}
	if slices.ContainsFunc(dir.Set.Online(), func(d *logdir.Dir) bool { return d.Store.IgnoresCase() }) {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: controller.FeatureIgnoresCase, MaxSupportedVersion: 1})
	}
	if s.Membership.HeartbeatInterval <= controller.ShortHeartbeatInterval {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: controller.FeatureShortSession, MaxSupportedVersion: 1})
	}
	for _, name := range features {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: name, MaxSupportedVersion: 1})
	}
	return req
}

func registrationListeners(listeners []settings.Listener) (out []kmsg.BrokerRegistrationRequestListener) {
	for _, ep := range listeners {
		l := kmsg.NewBrokerRegistrationRequestListener()
		l.Name, l.Host, l.Port, l.SecurityProtocol = ep.Name, ep.AdvertisedHost, uint16(ep.AdvertisedPort), ep.Protocol.ID()
		out = append(out, l)
	}
	return out
}

// SetListeners replaces the listeners of NewMembership. The broker registers them when it has applied the
// next image. Only one goroutine at a time may call it.
func (m *Membership) SetListeners(listeners []settings.Listener) {
	req := *m.registration.Load()
	req.Listeners = registrationListeners(listeners)
	m.registration.Store(&req)
}

// isRegistrationOutdated reports whether the image has a registration of this process that lacks a part of
// want. The listeners may have changed, or metadata.version may have risen to a level that stores directories.
func isRegistrationOutdated(im *controller.Image, want *kmsg.BrokerRegistrationRequest) bool {
	b, ok := im.Broker(want.BrokerID)
	if !ok || b.Incarnation != want.IncarnationID {
		return false
	}
	isMissing := func(l kmsg.BrokerRegistrationRequestListener) bool {
		return !slices.Contains(b.Endpoints, controller.Endpoint{Listener: l.Name, Host: l.Host, Port: l.Port, Protocol: l.SecurityProtocol})
	}
	return len(b.Endpoints) != len(want.Listeners) || slices.ContainsFunc(want.Listeners, isMissing) ||
		len(b.Dirs) == 0 && im.MetadataVersion().SupportsReplicaLogDirs()
}

// Run drives the lifecycle state machine until the broker has left the cluster or ctx is done.
// It returns an error if the broker can never join the cluster.
func (m *Membership) Run(ctx context.Context) error {
	defer close(m.ended)
	ctx, stop := context.WithCancel(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer stop()

	answers := make(chan lifecycle.Event, 1)
	tick := time.NewTimer(0)
	defer tick.Stop()
	applied, moved := m.images.Applied()
	ev := lifecycle.Event(m.newMetadataAppliedEvent(applied - 1))
	failures := m.dirs.Failures()
	if ids := m.dirs.IDs(false); len(ids) > 0 { // They may have failed since NewMembership.
		ev, moved = lifecycle.DirsFailed{IDs: ids}, closedChan()
	}
	for {
		eff := m.stepStateMachine(ev)
		if eff.Warning != nil {
			m.log.Warn("a request to the controller failed", slog.Any("err", eff.Warning))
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
			applied, moved = m.images.Applied()
			ev = m.newMetadataAppliedEvent(applied - 1)
		case <-failures:
			failures = m.dirs.Failures()
			if ev = (lifecycle.DirsFailed{IDs: m.dirs.IDs(false)}); !m.images.Newest().MetadataVersion().SupportsReplicaLogDirs() {
				return fmt.Errorf("a log directory is offline; %w", logdir.ErrNoDirsInMetadata)
			}
		case <-m.controller.moved:
			ev = lifecycle.ControllerChanged{}
		case <-tick.C:
			ev = lifecycle.Tick{}
		case <-ctx.Done():
			return nil
		}
	}
}

func closedChan() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// newMetadataAppliedEvent returns the event that tells the lifecycle state machine that the broker
// has applied the metadata log up to the given offset.
func (m *Membership) newMetadataAppliedEvent(offset int64) lifecycle.MetadataApplied {
	ev := lifecycle.MetadataApplied{Offset: offset}
	if im := m.images.Newest(); im != nil {
		ev.CanCordon = im.MetadataVersion() >= metadata.Level43IV0
		for _, d := range m.dirs.Online() {
			if m.settings.IsDirCordoned(im, d.Path) {
				ev.Cordoned = append(ev.Cordoned, d.ID)
			}
		}
		if want := m.registration.Load(); isRegistrationOutdated(im, want) {
			ev.Amend = want
		}
		for b := range im.Brokers() {
			ev.Awaited = ev.Awaited || b.ShuttingDown && !b.Fenced
		}
		ev.Alone = m.state() == lifecycle.Leaving && !m.isOutlived()
	}
	return ev
}

// requestTimeout returns how long the broker waits for the controller's response.
func (m *Membership) requestTimeout() time.Duration {
	if m.BrokerEpoch() < 0 { // An amendment has the short timeout, because it keeps the heartbeats waiting.
		return forwardTimeout // Each registration writes a record, so on a slow disk no short attempt would succeed.
	}
	// Kafka waits for one interval. With a short interval, a busy machine would connect again and again.
	interval := m.settings.Membership.HeartbeatInterval
	return max(interval, 3*min(interval, controller.ShortHeartbeatInterval))
}

// sendControllerRequest sends one request to the active controller.
func (m *Membership) sendControllerRequest(ctx context.Context, req kmsg.Request) lifecycle.Event {
	if err := m.controller.CheckNotFrozen(); err != nil {
		return lifecycle.RequestFailed{Err: err} // Without heartbeats, the controller fences this broker.
	}
	ctx, cancel := context.WithTimeout(ctx, m.requestTimeout())
	defer cancel()
	if heartbeat, ok := req.(*kmsg.BrokerHeartbeatRequest); ok {
		tagged := *heartbeat
		if m.limit.Replicas > 0 {
			capacity.Field.Put(&tagged.UnknownTags, m.limit)
		}
		clocks.OwnField.Put(&tagged.UnknownTags, m.clock.Now().UnixMilli())
		req = &tagged
	}
	sent := time.Now()
	resp, err := m.controller.Send(ctx, req)
	if err != nil {
		hopeless := m.controller.IsActive() && !errors.Is(err, errMoved) && ctx.Err() == nil
		return lifecycle.RequestFailed{Err: err, Hopeless: hopeless}
	}
	// A process that was frozen would take the other clocks for slow.
	if heartbeat, ok := resp.(*kmsg.BrokerHeartbeatResponse); ok && heartbeat.ErrorCode == 0 && time.Since(sent) < skew.Tolerance/2 {
		others, _ := clocks.OthersField.Get(&heartbeat.UnknownTags) // Apache Kafka knows of no other clock.
		m.clock.Compare(others)
	}
	return lifecycle.ResponseReceived{Response: resp}
}

func (m *Membership) stepStateMachine(ev lifecycle.Event) lifecycle.Effects {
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

// SendEvent passes an event to the lifecycle state machine, unless the broker has already left
// the cluster.
func (m *Membership) SendEvent(ev lifecycle.Event) {
	select {
	case m.events <- ev:
	case <-m.ended:
	}
}

func (m *Membership) state() lifecycle.BrokerState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.State()
}

// BrokerEpoch is the broker epoch of the current registration, or -1.
func (m *Membership) BrokerEpoch() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.machine.BrokerEpoch()
}

// Silence returns for how long no controller has accepted a heartbeat, and whether that is longer than
// a session lasts.
func (m *Membership) Silence() (d time.Duration, tooLong bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.settings.Membership
	d = time.Since(m.mu.machine.LastHeartbeatAckTime())
	return d, d > max(s.SessionTimeout, 2*s.HeartbeatInterval)
}

// AwaitState waits until the broker has reached or passed the given lifecycle state.
func (m *Membership) AwaitState(ctx context.Context, want lifecycle.BrokerState) error {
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

// Leave asks the controller to move partition leadership away from this broker, and waits until Run has
// returned, and then for moldau.shutdown.delay.ms. The broker must keep serving requests in the meantime.
func (m *Membership) Leave() {
	alone := !m.settings.Membership.ControlledShutdown || !m.isOutlived()
	m.SendEvent(lifecycle.StopRequested{Alone: alone})
	<-m.ended
	if !alone {
		// A client learns of the new leaders only with its next request. If that finds no address, it waits for its timeout.
		time.Sleep(m.settings.Membership.StopDelay) //nolint:forbidigo // No event says that all clients have asked.
	}
}

// isOutlived reports whether another broker, or a quorum of nodes that are only controllers, goes on after this broker.
// Those controllers would take a stop for a crash if they were not told.
func (m *Membership) isOutlived() bool {
	im, quorum := m.images.Newest(), m.controller.quorum
	for b := range im.Brokers() {
		if b.ID != m.settings.NodeID && !b.Fenced {
			return true
		}
	}
	voters, staying := quorum.Status().Voters, 0
	for _, v := range voters {
		if _, isBroker := im.Broker(v.ID); !isBroker {
			staying++
		}
	}
	return staying > len(voters)/2 && quorum.HasLiveLeader()
}

// Package share is the partition leader's side of share groups (KIP-932). It keeps share sessions,
// delivers records, and stores acknowledgements at the share coordinator. Package inflight makes all
// decisions about records. This package does the locking, the log reads and the waiting.
//
// A request first finds its MemberSession (session.go). MemberSession.Acknowledge updates the state
// of in-flight records, and waits until the share coordinator has stored that state (store.go).
// MemberSession.Fetch loads partitions on first use, and acquires records or waits for them
// (fetch.go). A partition is removed from memory when this broker stops leading it, when the
// coordinator fences it, when its group has no session on this broker (partition.go), and when
// its stored state was replaced (replaced.go).
//
// One mutex guards all state of a group. It is never held during I/O. Locks are taken in this order:
// Manager.mu or sharePartition.reading, then shareGroup.mu. Without sessions, the package has no
// goroutines.
package share

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/observe/ratelog"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/share/inflight"
	"github.com/moldau-broker/moldau/coordinator/controller"
	sharestate "github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// StateStore reads and writes share partition state through the share coordinators. A response has
// one result for each partition, in the order of the request.
type StateStore interface {
	ReadStates(context.Context, *kmsg.ReadShareGroupStateRequest) *kmsg.ReadShareGroupStateResponse
	WriteStates(context.Context, *kmsg.WriteShareGroupStateRequest) *kmsg.WriteShareGroupStateResponse
	RewindState(ctx context.Context, key sharestate.PartitionKey, leaderEpoch int32, loss sharestate.LogLoss, endOfEpoch func(int32) (int32, int64)) error
}

// Config holds the dependencies of a Manager. All fields except Now are required.
type Config struct {
	// Now is the clock that decides when record locks expire. The default is time.Now. If the clock
	// jumps forward, call ReleaseExpiredLocks.
	Now func() time.Time
	// MaxSessions is group.share.max.share.sessions.
	MaxSessions int
	Store       StateStore
	// Image returns the newest cluster metadata. Layers returns this broker's settings according to
	// the given metadata.
	Image  func() *controller.Image
	Layers func(*controller.Image) config.LayeredSettings
	// CreateTopic creates a dead-letter topic. Produce appends a batch to a dead-letter topic with
	// acks=all; the leader may be any broker. The manager retries a failed call.
	CreateTopic func(context.Context, kmsg.CreateTopicsRequestTopic) error
	Produce     func(ctx context.Context, topic *controller.Topic, partition int32, records batch.Batch) error
	Logger      *slog.Logger
	Metrics     prometheus.Registerer
}

// Manager holds the share sessions and share partitions of one broker. Any goroutine may use it.
type Manager struct {
	cfg      Config
	warnings *ratelog.Logger
	metrics  func() *metrics // Registers the metrics on first use.
	started  time.Time

	lifetime        context.Context
	cancel          context.CancelFunc
	goroutines      sync.WaitGroup
	sessionSlots    sessionSlots
	deadLetterSlots chan struct{} // A semaphore.
	blocked         sync.Map      // The BlockedDeadLetters of each *sharePartition that has any.

	mu struct {
		sync.Mutex

		groups map[string]*shareGroup
	}
}

// NewManager returns a manager without sessions.
func NewManager(cfg Config) *Manager {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	m := &Manager{cfg: cfg, warnings: ratelog.New(cfg.Logger), started: cfg.Now(), deadLetterSlots: make(chan struct{}, maxDeadLetterWrites)}
	m.metrics = sync.OnceValue(m.registerMetrics)
	m.lifetime, m.cancel = context.WithCancel(context.Background())
	m.mu.groups = map[string]*shareGroup{}
	return m
}

// Close drops all state and waits for the manager's goroutines.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.goroutines.Wait()
}

// now returns the time since the manager started. Record locks use this as their clock.
func (m *Manager) now() time.Duration { return m.cfg.Now().Sub(m.started) }

// ReleaseExpiredLocks releases the expired locks of all groups without waiting for their timers.
func (m *Manager) ReleaseExpiredLocks() {
	m.mu.Lock()
	groups := slices.Collect(maps.Values(m.mu.groups))
	m.mu.Unlock()
	for _, g := range groups {
		g.mu.Lock()
		partitions := slices.Collect(maps.Values(g.mu.partitions))
		g.mu.Unlock()
		for _, p := range partitions {
			p.releaseExpiredLocks()
		}
	}
}

// PartitionID names a partition.
type PartitionID struct {
	TopicID   kafkaid.ID
	Partition int32
}

// shareGroup is the state of one share group on this broker.
type shareGroup struct {
	manager        *Manager
	id             string
	logChanges     *replica.FetchWaiter
	unused         chan struct{} // Signals that the group may have no sessions and partitions left.
	cachedSettings atomic.Pointer[groupSettings]

	mu struct {
		sync.Mutex

		sessions   map[string]*MemberSession // By member id.
		partitions map[PartitionID]*sharePartition
		fetches    []*activeFetch // The running fetches, oldest first.
	}
}

func (m *Manager) addGroupLocked(id string) *shareGroup {
	g := &shareGroup{manager: m, id: id, logChanges: replica.NewFetchWaiter(), unused: make(chan struct{}, 1)}
	g.mu.sessions, g.mu.partitions = map[string]*MemberSession{}, map[PartitionID]*sharePartition{}
	m.mu.groups[id] = g
	m.goroutines.Go(g.watchPartitionChanges)
	return g
}

// watchPartitionChanges wakes waiting fetches when records arrive, and drops partitions that this broker no
// longer leads. It runs as long as the group exists.
func (g *shareGroup) watchPartitionChanges() {
	var changed []*replica.PartitionWatch
	for {
		select {
		case <-g.logChanges.WakeupChan():
			changed = g.logChanges.DrainChangedPartitions(changed[:0])
			g.mu.Lock()
			for _, watch := range changed {
				p := watch.Tag.(*sharePartition)
				p.evictUnlessLeaderLocked()
				p.wakeNextFetchLocked()
			}
			g.mu.Unlock()
		case <-g.unused:
			if g.removeIfUnused() {
				return
			}
		case <-g.manager.lifetime.Done():
			g.dropAllState()
			return
		}
	}
}

func (g *shareGroup) isUnusedLocked() bool {
	return len(g.mu.sessions) == 0 && len(g.mu.partitions) == 0
}

func (g *shareGroup) signalIfUnusedLocked() {
	if g.isUnusedLocked() {
		notifyWithoutBlocking(g.unused)
	}
}

func (g *shareGroup) removeIfUnused() bool {
	g.manager.mu.Lock()
	defer g.manager.mu.Unlock()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isUnusedLocked() {
		delete(g.manager.mu.groups, g.id)
	}
	return g.isUnusedLocked()
}

func (g *shareGroup) dropAllState() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.mu.sessions {
		s.removeLocked()
	}
	for _, p := range g.mu.partitions {
		p.evictLocked(errNotLeader)
	}
}

// notifyWithoutBlocking sends to a channel of capacity one, unless the channel is full.
func notifyWithoutBlocking(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// deadLetterShareVersion is the level of the feature share.version that adds dead-letter topics.
const deadLetterShareVersion = 2

// groupSettings are the settings of a share group, read from one version of the cluster metadata.
type groupSettings struct {
	inflight.DeliveryPolicy
	imageOffset     int64
	isolation       replica.IsolationLevel
	offsetReset     string
	deadLetterTopic string
	copyDeadLetters bool
}

// settings returns the group's current settings.
func (g *shareGroup) settings() *groupSettings {
	im := g.manager.cfg.Image()
	if s := g.cachedSettings.Load(); s != nil && s.imageOffset == im.Offset {
		return s
	}
	layers := g.manager.cfg.Layers(im)
	layers.Group = im.ResourceConfig(controller.KindGroup, g.id)
	values := layers.GroupSettingGetter()
	s := &groupSettings{
		DeliveryPolicy: inflight.DeliveryPolicy{
			LockDuration:  values.DurationFromMillis("share.record.lock.duration.ms"),
			MaxDeliveries: int16(values.Int("share.delivery.count.limit")),
			MaxInFlight:   values.Int("share.partition.max.record.locks"),
			AllowRenewal:  values.Bool("share.renew.acknowledge.enable"),
		},
		imageOffset:     im.Offset,
		offsetReset:     values("share.auto.offset.reset"),
		deadLetterTopic: values(config.DeadLetterTopic),
		copyDeadLetters: values.Bool(config.DeadLetterCopy),
	}
	s.UseDeadLetters = s.deadLetterTopic != "" && im.FeatureLevel(metadata.FeatureShare) >= deadLetterShareVersion
	if values("share.isolation.level") == "read_committed" {
		s.isolation = replica.Committed
	}
	g.cachedSettings.Store(s)
	return s
}

package replica

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/schema/schemaid"
)

// Options configure a Manager. Store and NodeID are required.
type Options struct {
	Store  *logstore.Store
	NodeID int32
	Logger *slog.Logger // Default: none.
	Timing ReplicationTimeouts
	// Metrics holds the metrics that the Manager updates. If it is nil, the Manager creates metrics
	// that are not exported to Prometheus.
	Metrics *Metrics

	// Propose is a callback that sends an ISR change to the controller. The response must be passed
	// to Partition.OnAlterPartitionResponse. Propose runs under the partition's lock, so it must not
	// block or call the partition's methods. If it is nil, no ISR changes are sent.
	Propose func(*Partition, state.ISRProposal)
	// Fetch is called when a follower replica may have a new fetch request to send. It runs under the
	// partition's lock, so it must not block or call any method of the partition except LeaderAndISR.
	// If it is nil, followers do not fetch.
	Fetch func(*Partition)
	// AssignDirectory is an optional callback. It is called when Manager.DirectoryAssignments may have a
	// request to send. It runs under a partition's lock and must not block.
	AssignDirectory func()
	// Leadership is called when this broker starts or stops leading a partition, and when a replica is
	// removed from this broker. ApplyMetadataImage reports these changes in the order in which they
	// happen. The callback is optional and must not block.
	Leadership func(LeadershipChange)
	// CannotLead is an optional callback. It is called when this broker cannot write to a partition
	// that it leads, and another in-sync replica could take over. The call does not change the
	// leader: the controller elects a new leader only after this broker shuts down or is fenced. The
	// callback runs under the partition's lock and must not block.
	CannotLead func(error)
	// CheckSchemaID asks the schema registry about a key or a value. It runs without a lock and may block. If
	// it is nil, topics that check schema ids take only null.
	CheckSchemaID func(schemaid.Use) (allowed bool, err error)

	background *sync.WaitGroup  // Tracks the partitions' background goroutines.
	traffic    *TrafficCounters // The counters of the whole broker.
}

// LeadershipChange reports that this broker has become the leader of a partition in a given epoch,
// or has stopped being its leader.
type LeadershipChange struct {
	Partition *Partition
	Epoch     int32
	Leads     bool
	// Gone is true if the replica was removed from this broker, because the topic was deleted or the
	// partition was reassigned. Removal is reported for both leaders and followers. If a deleted
	// topic is created again, its leader epochs restart at 0.
	Gone bool
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Metrics == nil {
		o.Metrics = NewMetrics(nil)
	}
	if o.Leadership == nil {
		o.Leadership = func(LeadershipChange) {}
	}
	o.Timing = o.Timing.withDefaults()
	o.background, o.traffic = &sync.WaitGroup{}, new(TrafficCounters)
	return o
}

// Manager holds one broker's replicas in one data directory. Call LoadLogs first, then ApplyMetadataImage with
// each metadata image. ApplyMetadataImage, LoadLogs and Close must not run concurrently; all other methods are
// safe for concurrent use.
type Manager struct {
	opt    Options
	store  *logstore.Store
	logger *slog.Logger

	// table maps a topic name to a *topicReplicas. Entries are replaced, never modified.
	table sync.Map
	// history holds the traffic samples that TrafficHistory returns. Only Manager.Run changes it.
	history atomic.Pointer[[]TrafficSample]

	start startState

	apply struct { // All fields except flushed are used only by ApplyMetadataImage.
		offset  int64 // Offset of the last applied image; -1 before the first.
		brokers state.RegisteredBrokers
		flushes chan struct{} // Semaphore that limits concurrent log syncs after role changes.
		// flushed lets callers wait for the background log syncs that ApplyMetadataImage started. The
		// channel is closed when all of them have finished. The pointer is nil before the first sync.
		flushed atomic.Pointer[chan struct{}]
	}
}

// topicReplicas holds the replicas of one topic. It is immutable.
type topicReplicas struct {
	partitions map[int32]*Partition
	broken     map[int32]*OfflineError // Partitions whose log could not be opened.
	traffic    *TrafficCounters
}

// hasTopicIDMismatch reports whether any of these replicas has a topic id that differs from id. Such
// a replica belongs to a deleted topic with the same name.
func (h *topicReplicas) hasTopicIDMismatch(id [16]byte) bool {
	for _, p := range h.partitions {
		if p.id != id {
			return true
		}
	}
	for _, off := range h.broken {
		if off.id != id {
			return true
		}
	}
	return false
}

// New returns a Manager without partitions.
func New(o Options) *Manager {
	o = o.withDefaults()
	m := &Manager{opt: o, store: o.Store, logger: o.Logger}
	m.apply.offset = -1
	m.apply.flushes = make(chan struct{}, maxFlushes)
	return m
}

// LoadLogs opens the logs on disk that the metadata image assigns to this broker. It renames the
// directories of all other logs with the suffix "-stray". cfg returns a topic's configuration.
//
// If a log's topic id file is missing or damaged, LoadLogs assigns the log to the current topic of
// the same name.
func (m *Manager) LoadLogs(ctx context.Context, im *controller.Image, cfg func(topic string) TopicConfig) error {
	expected := m.store.ExpectedLogEnds()
	var strays sync.Map
	err := m.store.Load(ctx, func(topic string, n int32, id [16]byte) (logstore.Config, logstore.PartitionDirAction) {
		t, ok := im.TopicByID(id)
		if named, exists := im.Topic(topic); exists && logstore.IsCorruptedTopicID(id, named.ID) {
			t, ok = named, true
		}
		if !ok || t.Name != topic {
			strays.Store(logstore.PartitionDir{Topic: topic, Partition: n}, true)
			return logstore.Config{}, logstore.KeepStray
		}
		if p, ok := t.Partition(n); !ok || !slices.Contains(p.Replicas, m.opt.NodeID) {
			return logstore.Config{}, logstore.KeepStray
		}
		return cfg(topic).Log, logstore.KeepLog
	})
	if err != nil {
		return err
	}
	// The checkpoints know partitions only by name, so they say nothing about a topic that was made again.
	strays.Range(func(dir, _ any) bool { delete(expected, dir.(logstore.PartitionDir)); return true })
	m.findLostRecords(im, expected)
	for _, log := range m.store.Logs() {
		if t, ok := im.Topic(log.Topic()); ok && log.TopicID() != t.ID {
			if err := log.SetTopicID(t.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// Partition returns this broker's replica of partition n of a topic. It returns
// *UnknownPartitionError if there is no such replica, and *OfflineError if the log could not be
// opened.
func (m *Manager) Partition(topic string, n int32) (*Partition, error) {
	if h, ok := m.table.Load(topic); ok {
		h := h.(*topicReplicas)
		if p, ok := h.partitions[n]; ok {
			return p, nil
		}
		if off, ok := h.broken[n]; ok {
			return nil, off
		}
	}
	return nil, &UnknownPartitionError{Topic: topic, Partition: n}
}

// Partitions lists the replicas in any order.
func (m *Manager) Partitions() iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		m.table.Range(func(_, h any) bool {
			for _, p := range h.(*topicReplicas).partitions {
				if !yield(p) {
					return false
				}
			}
			return true
		})
	}
}

// LogDir describes a data directory.
type LogDir struct {
	Path string
	// Err is the error from reading the volume sizes, if any.
	Err error
	// TotalBytes and UsableBytes are the sizes of the volume; -1 if unknown.
	TotalBytes, UsableBytes int64
}

// LogDir describes the data directory.
func (m *Manager) LogDir() LogDir {
	d := LogDir{Path: m.store.Dir(), TotalBytes: -1, UsableBytes: -1}
	total, usable, err := m.store.DiskUsage()
	switch {
	case errors.Is(err, errors.ErrUnsupported):
	case err != nil:
		d.Err = err
	default:
		d.TotalBytes, d.UsableBytes = total, usable
	}
	return d
}

// refreshEvery is how often Run checks whether retention has advanced a log start offset. The check
// is needed only so that fetch sessions report the new offset.
const refreshEvery = 5 * time.Second

// Run performs the Manager's periodic tasks until ctx ends. It runs log store maintenance every
// second, and checks for lagging followers at intervals of replica.lag.time.max.ms / 2.
func (m *Manager) Run(ctx context.Context) {
	every := time.NewTicker(time.Second)
	defer every.Stop()
	var refreshed, ticked time.Time
	failing := false
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-every.C:
			failing = m.runLogStoreMaintenance(now, failing)
			if now.Sub(refreshed) >= refreshEvery {
				refreshed = now
				m.refreshPartitionsAndMetrics(now)
				m.sampleTraffic(now)
			}
			if now.Sub(ticked) >= m.opt.Timing.LagTime/2 {
				ticked = now
				m.ShrinkISRsIfLagging(now)
			}
		}
	}
}

// runLogStoreMaintenance runs the store's periodic maintenance. It logs a persistent failure only once, not
// every second.
func (m *Manager) runLogStoreMaintenance(now time.Time, failing bool) bool {
	err := m.store.RunMaintenance(now)
	switch {
	case err != nil && !failing:
		m.logger.Error("maintenance of the data directory failed, it is tried again each second; check the disk and its free space",
			slog.String("dir", m.store.Dir()), slog.String("err", firstLine(err.Error())))
	case err == nil && failing:
		m.logger.Info("maintenance of the data directory works again", slog.String("dir", m.store.Dir()))
	}
	return err != nil
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return line
}

func (m *Manager) refreshPartitionsAndMetrics(now time.Time) {
	leaders, offline, damaged := 0, 0, 0
	for p := range m.Partitions() {
		p.handleBackgroundLogChanges(now)
		if p.LeaderAndISR().Role == state.Leader {
			leaders++
		}
		if p.Err() != nil {
			offline++
		}
		if p.damaged.Load() || p.log.HasFilesAside() {
			damaged++
		}
	}
	m.table.Range(func(_, h any) bool { offline += len(h.(*topicReplicas).broken); return true })
	m.opt.Metrics.Leaders.Set(float64(leaders))
	m.opt.Metrics.Damaged.Set(float64(damaged))
	m.opt.Metrics.Offline.Set(float64(offline))
}

// ShrinkISRsIfLagging asks the controller to remove followers from the ISR if they have lagged
// for too long. Manager.Run calls it periodically.
func (m *Manager) ShrinkISRsIfLagging(now time.Time) {
	for p := range m.Partitions() {
		if v := p.LeaderAndISR(); v.Role == state.Leader && len(v.Replicas) > 1 {
			p.stepStateMachine(now, state.ISRCheckTick{})
		}
	}
}

// Close stops serving all partitions and closes the log store cleanly. It writes brokerEpoch to the
// file that marks a clean shutdown.
func (m *Manager) Close(brokerEpoch int64) error {
	if m.hasUnreportedLoss() {
		return m.CloseUncleanly() // New checkpoints would hide the loss from the next start.
	}
	m.stopAllReplicas()
	return m.store.Close(brokerEpoch)
}

// CloseUncleanly stops all partitions and closes the store without writing the clean-shutdown file.
// The next start treats this as a crash.
func (m *Manager) CloseUncleanly() error {
	m.stopAllReplicas()
	return m.store.CloseWithoutFlush()
}

func (m *Manager) stopAllReplicas() {
	now := time.Now()
	for p := range m.Partitions() {
		m.stopReplica(now, p, false)
	}
	m.table.Clear()
	m.opt.background.Wait()
}

// stopReplica stops serving a partition. The parameter "gone" is true if the replica is being
// removed from this broker. If the replica is removed or was the leader, stopReplica notifies the
// Options.Leadership callback.
func (m *Manager) stopReplica(now time.Time, p *Partition, gone bool) {
	v := p.LeaderAndISR()
	p.close(now)
	if gone || v.Role == state.Leader {
		m.opt.Leadership(LeadershipChange{Partition: p, Epoch: v.LeaderEpoch, Gone: gone})
	}
}

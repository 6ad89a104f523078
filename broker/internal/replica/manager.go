package replica

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
)

// Options configure a Manager. Dirs and NodeID are required.
type Options struct {
	Dirs   *logdir.Set
	NodeID int32
	Logger *slog.Logger // Default: none.
	Timing ReplicationTimeouts
	// Metrics holds the metrics that the Manager updates. If it is nil, the Manager creates metrics
	// that are not exported to Prometheus.
	Metrics *Metrics
	// Throttles limits the replicas that TopicConfig names. Default: no limits.
	Throttles Throttles

	// Tiering is nil unless the broker has a store for tiered topics.
	Tiering *tiering.Service

	// Propose is a callback that sends an ISR change to the controller. The response must be passed
	// to Partition.OnAlterPartitionResponse. Propose runs under the partition's lock, so it must not
	// block or call the partition's methods. If it is nil, no ISR changes are sent.
	Propose func(*Partition, state.ISRProposal)
	// Fetch is called when a follower replica may have a new fetch request to send. It runs under the
	// partition's lock, so it must not block or call any method of the partition except LeaderAndISR
	// and Throttle. If it is nil, followers do not fetch.
	Fetch func(*Partition)
	// Mirror is an optional callback. It is called when the result of Partition.AsMirror may have changed. It runs under
	// the partition's lock, and must not block.
	Mirror func(*Partition)
	// AssignDirectory is an optional callback. It is called when Manager.DirectoryAssignments may have a
	// request to send. It runs under a partition's lock and must not block.
	AssignDirectory func()
	// ReportLogs is an optional callback. It is called when Manager.LogReports has something new, and must not block.
	ReportLogs func()
	// ReportLosses is the same for salvage.Salvager.UnstoredLosses and Manager.UnstoredRestarts.
	ReportLosses func()
	// Leadership is called when this broker starts or stops leading a partition, and when a replica is
	// removed from this broker. ApplyMetadataImage reports these changes in the order in which they
	// happen. The callback is optional and must not block.
	Leadership func(LeadershipChange)
	// IsCutOff reports whether the broker has lost its contact with the controller. It may be nil.
	IsCutOff func() bool
	// IsCordoned reports whether a directory gets no new replicas (KIP-1066). Default: none is cordoned.
	IsCordoned func(im *controller.Image, path string) bool
	// CheckSchemaID asks the schema registry about a key or a value. It runs without a lock and may block. If
	// it is nil, topics that check schema ids take only null.
	CheckSchemaID func(context.Context, schemaid.Use) (allowed bool, err error)
	// SchemasTopic is the topic of the schema registry.
	SchemasTopic string
	// Readers hold back the compaction and retention of records that they have not read. It may be nil.
	Readers *Readers

	// Package maintenance sets the next four fields.

	// Repair is called when Partition.NeedsRepair may have become true, and Rebuild while Partition.NeedsRebuild is true.
	// Both may run under the partition's lock, so they must not block or take it.
	Repair, Rebuild func(*Partition)
	// Scrub asks for a scrub of a replica whose files a reader could not read. If it returns false, the Manager asks again.
	Scrub func(*Partition) (isAccepted bool)
	// Moves is required if there are several directories, and for ReplaceLog.
	Moves Mover

	caretakers map[*logdir.Dir]*caretaker // Not changed after New.
	background *sync.WaitGroup            // Tracks the partitions' background goroutines.
	traffic    *TrafficCounters           // The counters of the whole broker.
	txnLeaders *txnLeaders
	losses     *lossBook
	restarts   *restartRequests
}

// Mover is what a Manager tells package move.
type Mover interface {
	// TakeWish returns and forgets the directory that a client has chosen for a replica that does not exist yet, or nil.
	TakeWish(logstore.PartitionDir) *logdir.Dir
	// Resume continues a move that the startup has found unfinished.
	Resume(p *Partition, to *logdir.Dir, earlier logstore.Future)
	// Replace hands the moves of a replica to the one that a rebuild has put in its place.
	Replace(old, next *Partition)
	// Suspend runs at a clean stop, after the replicas have closed and before their directories do.
	Suspend()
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

// WithDefaults returns the options that New uses.
func (o Options) WithDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Metrics == nil {
		o.Metrics = NewMetrics(nil)
	}
	if o.Leadership == nil {
		o.Leadership = func(LeadershipChange) {}
	}
	if o.Mirror == nil {
		o.Mirror = func(*Partition) {}
	}
	if o.Repair == nil {
		o.Repair, o.Rebuild, o.Scrub = func(*Partition) {}, func(*Partition) {}, func(*Partition) bool { return true }
	}
	if o.IsCordoned == nil {
		o.IsCordoned = func(*controller.Image, string) bool { return false }
	}
	if o.Throttles == (Throttles{}) {
		o.Throttles = NewThrottles(0)
	}
	o.Timing = o.Timing.withDefaults()
	o.background, o.traffic = &sync.WaitGroup{}, new(TrafficCounters)
	o.txnLeaders, o.losses, o.restarts = new(txnLeaders), newLossBook(), new(restartRequests)
	return o
}

// Manager holds one broker's replicas. Call LoadLogs first, then ApplyMetadataImage with
// each metadata image. ApplyMetadataImage, LoadLogs and Close must not run concurrently; all other methods are
// safe for concurrent use.
type Manager struct {
	opt    Options
	dirs   *logdir.Set
	logger *slog.Logger

	// table maps a topic name to a *topicReplicas. Entries are replaced, never modified.
	table sync.Map
	// history holds the traffic samples that TrafficHistory returns. Only Manager.Run changes it.
	history atomic.Pointer[[]TrafficSample]

	start        startState
	isOnlyBroker atomic.Bool
	leaderless   leaderlessReplicas

	// apply orders the changes of table, and is held during their I/O. It guards its fields except flushed, and comes
	// before the lock of a partition.
	apply struct {
		sync.Mutex

		offset  int64             // Offset of the last applied image; -1 before the first.
		image   *controller.Image // The last applied image.
		brokers state.RegisteredBrokers
		flushes map[*logdir.Dir]chan struct{} // Semaphores that limit concurrent log syncs after role changes.
		// flushed lets callers wait for the background log syncs that ApplyMetadataImage started. The
		// channel is closed when all of them have finished. The pointer is nil before the first sync.
		flushed atomic.Pointer[chan struct{}]
		// flushedTopics has the topics of the whole cluster whose own setting is flush.messages=1.
		flushedTopics map[string]struct{}
		flushRule     logdir.FlushRule // What the directories have.
	}
}

// topicReplicas holds the replicas of one topic. It is immutable.
type topicReplicas struct {
	partitions partitionList
	broken     map[int32]*OfflineError // Partitions whose log could not be opened.
	traffic    *TrafficCounters
}

// hasTopicIDMismatch reports whether any of these replicas has a topic id that differs from id. Such
// a replica belongs to a deleted topic with the same name.
func (h *topicReplicas) hasTopicIDMismatch(id [16]byte) bool {
	for p := range h.partitions.all {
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
	o = o.WithDefaults()
	m := &Manager{opt: o, dirs: o.Dirs, logger: o.Logger}
	m.apply.offset, m.apply.flushedTopics = -1, map[string]struct{}{}
	m.leaderless.byName = map[logstore.PartitionDir]logreport.Report{}
	m.apply.flushes = map[*logdir.Dir]chan struct{}{}
	m.opt.caretakers = map[*logdir.Dir]*caretaker{}
	for _, d := range o.Dirs.Dirs {
		m.opt.caretakers[d] = new(caretaker)
		m.apply.flushes[d] = make(chan struct{}, maxFlushes)
		if d.Store != nil {
			d.Store.WaitForReaders(func(topic string, partition int32) (int64, time.Duration) {
				return m.opt.readerHold(d, topic, partition)
			})
		}
	}
	o.Metrics.replicas.manager.Store(m)
	return m
}

// Partition returns this broker's replica of partition n of a topic. It returns
// *UnknownPartitionError if there is no such replica, and *OfflineError if the log could not be
// opened.
func (m *Manager) Partition(topic string, n int32) (*Partition, error) {
	if h, ok := m.table.Load(topic); ok {
		h := h.(*topicReplicas)
		if p := h.partitions.at(n); p != nil {
			return p, nil
		}
		if off, ok := h.broken[n]; ok {
			return nil, off
		}
	}
	return nil, &UnknownPartitionError{Topic: topic, Partition: n}
}

// Tiering returns Options.Tiering.
func (m *Manager) Tiering() *tiering.Service { return m.opt.Tiering }

// Timing returns Options.Timing with its defaults.
func (m *Manager) Timing() ReplicationTimeouts { return m.opt.Timing }

// IsOnlyBroker reports whether the last image has no other broker.
func (m *Manager) IsOnlyBroker() bool { return m.isOnlyBroker.Load() }

// Partitions lists the replicas in any order.
func (m *Manager) Partitions() iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		m.table.Range(func(_, h any) bool {
			for p := range h.(*topicReplicas).partitions.all {
				if !yield(p) {
					return false
				}
			}
			return true
		})
	}
}

// Close stops serving all partitions and closes the log stores cleanly. It writes brokerEpoch to the
// files that mark a clean shutdown. Run and the moves must have returned.
func (m *Manager) Close(brokerEpoch int64) error {
	unreported := m.wouldForgetLoss()
	m.stopAllReplicas()
	if unreported {
		// New checkpoints would hide the loss from the next start. The records must still survive a
		// machine that is switched off now.
		var err error
		for _, log := range m.dirs.Logs() {
			if log.Err() == nil {
				err = errors.Join(err, log.Flush())
			}
		}
		return errors.Join(err, m.dirs.CloseWithoutFlush())
	}
	if len(m.dirs.Dirs) > 1 {
		m.opt.Moves.Suspend()
		// An operator who merges directories can move only the replicas that have files.
		for _, log := range m.dirs.Logs() {
			_ = log.CreateFiles() // Without them, the log is just as empty.
		}
	}
	return m.dirs.Close(func(*logdir.Dir) int64 { return brokerEpoch })
}

// CloseUncleanly stops all partitions and closes the store without writing the clean-shutdown file.
// The next start treats this as a crash.
func (m *Manager) CloseUncleanly() error {
	m.stopAllReplicas()
	return m.dirs.CloseWithoutFlush()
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
	p.tiered.Close()
	if gone || v.Role == state.Leader {
		m.opt.Leadership(LeadershipChange{Partition: p, Epoch: v.LeaderEpoch, Gone: gone})
	}
}

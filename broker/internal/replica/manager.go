package replica

import (
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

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

	// apply orders the changes of table, and is held during their I/O. It guards its fields, and comes
	// before the lock of a partition.
	apply struct {
		sync.Mutex

		offset  int64             // Offset of the last applied image; -1 before the first.
		image   *controller.Image // The last applied image.
		brokers state.RegisteredBrokers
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
func (h *topicReplicas) hasTopicIDMismatch(id kafkaid.ID) bool {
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

// LostSinceStartup returns the ranges that the replica has given up in this process, unless the log start offset has passed them.
func (m *Manager) LostSinceStartup(p *Partition) []logstore.CorruptRange {
	return m.opt.losses.recentFrom(p.ID(), p.log.StartOffset())
}

// Throttles returns the rates of this broker.
func (m *Manager) Throttles() Throttles { return m.opt.Throttles }

// PartitionsIn lists the replicas of a directory in any order.
func (m *Manager) PartitionsIn(d *logdir.Dir) iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		for p := range m.Partitions() {
			if p.Dir() == d && !yield(p) {
				return
			}
		}
	}
}

// Dirs returns the directories of log.dirs.
func (m *Manager) Dirs() []*logdir.Dir { return m.dirs.Dirs }

// namedDirID returns the directory that the metadata names for this broker's replica of p.
func (m *Manager) namedDirID(im *controller.Image, p *controller.Partition) kafkaid.ID {
	if !im.MetadataVersion().SupportsReplicaLogDirs() {
		return kafkaid.ID{}
	}
	return p.Directories[slices.Index(p.Replicas, m.opt.NodeID)]
}

// cloneTopicReplicas returns a copy of a topic's replica set. The caller may modify the copy and store it
// with setTopicReplicas.
func (m *Manager) cloneTopicReplicas(topic string) *topicReplicas {
	h, ok := m.table.Load(topic)
	if !ok {
		return &topicReplicas{broken: map[int32]*OfflineError{}, traffic: new(TrafficCounters)}
	}
	old := h.(*topicReplicas)
	return &topicReplicas{partitions: slices.Clone(old.partitions), broken: maps.Clone(old.broken), traffic: old.traffic}
}

func (m *Manager) setTopicReplicas(topic string, h *topicReplicas) {
	if h.partitions.isEmpty() && len(h.broken) == 0 {
		m.table.Delete(topic)
		return
	}
	m.table.Store(topic, h)
}

// startState is what LoadLogs has found out about the directories.
type startState struct {
	registration controller.Registration // Of this process.
	// replicas has the replicas of the first image that need more than an open log or an empty one.
	replicas map[logstore.PartitionDir]foundReplica
	// isOver is true when the replicas of the first image exist.
	isOver atomic.Bool
}

// foundReplica is what the start has decided about one replica.
type foundReplica struct {
	held       bool // Its records may be on an offline disk.
	lost       bool // Its log may lack records.
	empty      bool // No directory has a log or a part of one.
	trusted    bool // The directory in the metadata is gone, but the log was moved out of it by hand.
	moveTo     *logdir.Dir
	earlier    logstore.Future // Of the unfinished move to moveTo.
	unverified bool            // It is copied again if a leader exists, although nothing shows a loss. See loader.markIfUnverified.
	// isLossProven is like lost, but false if the metadata has never named a directory, and only a change of the disks calls it into question.
	isLossProven bool
	shortLog     bool // The log is missing or ends before its checkpoint, or its directory is an older copy.
}

// leaderlessReplicas lists this broker's replicas of the partitions that have no leader. An only replica is listed only if its records are gone.
type leaderlessReplicas struct {
	sync.Mutex

	// byName has reports that name only the partition and its leader epoch.
	byName map[logstore.PartitionDir]logreport.Report
}

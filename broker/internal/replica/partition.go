package replica

import (
	"log/slog"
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

// Partition is this broker's replica of one partition. Its exported methods may be called
// concurrently.
//
// Partition connects a log (logstore.Log) to the replication state machine (package state), which makes all
// decisions but does no I/O. Appends, follower fetches and metadata changes each become an event.
// stepStateMachineLocked passes the event to the state machine under the owner lock, and applies the resulting
// effects to the log. Readers normally avoid that lock: they use view, an immutable copy of the leader, the
// ISR and the replica's condition.
//
// See step.go for that, append.go for writes, durable.go for syncs, lead.go and follow.go for replication, and package reads for reads.
type Partition struct {
	topic  string
	number int32
	// resignations counts how many times the replica has lost leadership. It is changed only
	// while the mutex p.owner is held.
	resignations atomic.Uint32
	id           kafkaid.ID // Topic id.
	log          *logstore.Log
	tiered       tiering.Partition
	mirror       atomic.Pointer[mirrorState] // Nil for an ordinary topic.
	txns         txnGuard
	opt          *Options // The Manager's options.

	dir         atomic.Pointer[logdir.Dir]
	trustedDir  kafkaid.ID      // See foundReplica.trusted; zero if there is none.
	keptAtStart bool            // See logreport.Report.Kept.
	internal    bool            // See config.IsCoordinatorTopic.
	directory   state.Directory // Where assigned places this replica.

	view     atomic.Pointer[state.LeaderAndISR]
	config   atomic.Pointer[TopicConfig]
	offline  atomic.Pointer[OfflineError]
	onCommit atomic.Pointer[func()]
	watches  partitionWatchList
	started  atomic.Int64          // Log start offset last reported to the replication state.
	assigned *controller.Partition // Last applied metadata; used only by Manager.ApplyMetadataImage.
	// offlineReplicas lists the replicas in assigned whose log directory is offline or lost.
	offlineReplicas []int32

	unreadable atomic.Bool // A read has failed as if files were cut or deleted.

	deletions DeletionHold

	traffic             Traffic
	leaderHighWatermark atomic.Int64 // From the last response that this replica got as a follower.
	throttle            Throttle

	// owner is the mutex that guards the replication state and serializes changes to the log.
	// It is held during writes to the log, but not during a sync.
	owner struct {
		sync.Mutex

		state *state.ReplicaStateMachine
		waits waiters
		marks watchedOffsets // The offsets when watchers were last notified.
		// checkedIn is the directory whose list isrChecks has the replica, or nil.
		checkedIn *logdir.Dir
		// named is the local directory to which the metadata assigns this replica. announced is the directory
		// that the metadata must show before a move between directories can finish. Both may be nil.
		named, announced *logdir.Dir

		bucketStart *tiering.Start // Set during the truncation state.ToBucket.

		closed        bool
		isSyncChecked bool // Options.syncChecks has the replica.
	}
}

// Topic returns the topic's name.
func (p *Partition) Topic() string { return p.topic }

// Index returns the partition's number.
func (p *Partition) Index() int32 { return p.number }

// ID returns the topic id and the number.
func (p *Partition) ID() logreport.PartitionID {
	return logreport.PartitionID{TopicID: p.id, Partition: p.number}
}

// LeaderAndISR returns the partition's role, leader and epochs.
func (p *Partition) LeaderAndISR() *state.LeaderAndISR { return p.view.Load() }

// Condition returns what may be wrong with the replica's log. It takes no lock.
func (p *Partition) Condition() state.Condition { return p.view.Load().Condition }

// Config returns the topic's configuration.
func (p *Partition) Config() TopicConfig { return *p.config.Load() }

// Err returns why the replica is offline, or nil.
func (p *Partition) Err() error {
	if off := p.offline.Load(); off != nil {
		return off
	}
	if err := p.Dir().Err(); err != nil {
		return &OfflineError{Topic: p.topic, Partition: p.number, Err: err, id: p.id}
	}
	return nil
}

// LogAttrs returns the attributes that name the partition in a log message, followed by more.
func (p *Partition) LogAttrs(more ...slog.Attr) []slog.Attr {
	return append([]slog.Attr{slog.String("topic", p.topic), slog.Int("partition", int(p.number))}, more...)
}

// Log returns the replica's log. The caller must not append to it, truncate it or move its offsets.
func (p *Partition) Log() *logstore.Log { return p.log }

// Dir returns the directory that has the replica's log.
func (p *Partition) Dir() *logdir.Dir { return p.dir.Load() }

// Traffic returns the counters of the replica's topic.
func (p *Partition) Traffic() Traffic { return p.traffic }

// Throttle returns the replica's part in the throttles.
func (p *Partition) Throttle() *Throttle { return &p.throttle }

// Deletions returns what makes the replica's cleaner keep tombstones and markers.
func (p *Partition) Deletions() *DeletionHold { return &p.deletions }

// Tiered returns the part of the replica that tiered storage needs. It is never nil.
func (p *Partition) Tiered() *tiering.Partition { return &p.tiered }

// IsJournal reports whether a service of the broker keeps its state in the topic. Such a topic has flush.messages=1, although
// no user has asked for that.
func (p *Partition) IsJournal() bool { return isJournal(p.topic, p.opt.SchemasTopic) }

// StoredLosses returns what any leader of the partition has given up, unless the log start offset has passed it.
func (p *Partition) StoredLosses() StoredLosses {
	all := (*p.opt.losses.stored.Load())[p.ID()]
	return slices.DeleteFunc(slices.Clone(all), func(l logreport.Loss) bool { return l.To <= p.log.StartOffset() })
}

func (p *Partition) requestRefresh() { p.opt.caretakers[p.Dir()].needsRefresh.Store(true) }

// lockOwnerOrGiveUp reports whether it has locked p.owner. It is for callers that serve the partitions of all
// directories, and so must not wait for one that hangs; see logdir.Dir.Await.
func (p *Partition) lockOwnerOrGiveUp() bool {
	d := p.Dir()
	if !d.MayStall() {
		p.owner.Lock()
		return true
	}
	if d.IsStalled() {
		return false
	}
	if p.owner.TryLock() {
		return true
	}
	locked := false
	return d.Await(func() { p.owner.Lock(); locked = true }, func() {
		if locked {
			p.owner.Unlock()
		}
	}) == nil
}

// Watch reports changes of the partition to w until the returned PartitionWatch is stopped. Call it
// before reading the partition, so that no change is missed.
func (p *Partition) Watch(w *FetchWaiter, isolation IsolationLevel, tag any) *PartitionWatch {
	c := &PartitionWatch{Tag: tag, waiter: w, isolation: isolation}
	ws := &p.watches
	ws.Lock()
	defer ws.Unlock()
	if ws.ended {
		w.markPartitionChanged(c, true)
		return c
	}
	c.in, c.prev = ws, ws.last
	*ws.linkAfter(ws.last), ws.last = c, c
	return c
}

package replica

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/internal/schemaid"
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
	syncChecks *checkList                 // See Manager.CheckSyncs.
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
	o.syncChecks, o.traffic = new(checkList), new(TrafficCounters)
	o.txnLeaders, o.losses, o.restarts = new(txnLeaders), newLossBook(), new(restartRequests)
	return o
}

// readerWaitOnFullDisk limits the wait for readers while producers are rejected. It is not 0, because a reader that keeps
// up must not lose records when another program fills the disk for a moment.
const readerWaitOnFullDisk = time.Hour

// readerHold returns the first offset that the readers lack of a partition in a directory, and how long it waits for them.
func (o *Options) readerHold(d *logdir.Dir, topic string, partition int32) (unread int64, wait time.Duration) {
	if o.Readers == nil {
		return math.MaxInt64, 0
	}
	wait = o.Timing.CompactionHold
	if d.Usage().Full {
		wait = min(wait, readerWaitOnFullDisk)
	}
	return o.Readers.firstUnread(topic, partition), wait
}

// Package mirrorstate has the tagged fields (KIP-482) of mirrors. Apache Kafka ignores them.
//
//   - report.go: the coordinator of mirrors asks each broker about the mirror partitions that it leads. wire.go encodes the answer.
//   - command.go: `moldau mirror` asks the coordinator to do something.
//   - condition.go: the coordinator makes a change depend on what it has seen.
package mirrorstate

import (
	"time"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// The fields of DescribeCluster with which the coordinator and a broker talk. The request needs ClusterAction.
const (
	AskField    tagged.Field[Ask] = tagged.MirrorReport
	ReportField ReportsField      = tagged.MirrorReport
)

// Ask asks for a Partition for each mirror partition of a source that the broker leads. The broker takes the hints first.
// If Flush or CheckBucket fails, the response has KAFKA_STORAGE_ERROR and a message.
type Ask struct {
	Source string `json:"source"`
	Hints  []Hint `json:"hints,omitempty"`
	// HintsOnly asks for no Partition.
	HintsOnly bool `json:"hints_only,omitempty"`
	// Timestamps asks for Partition.LastTimestampMs, which costs a read of each log.
	Timestamps bool `json:"timestamps,omitempty"`
	// Flush makes the broker sync its replicas of mirrors, and those that have the offsets of groups.
	Flush bool `json:"flush,omitempty"`
	// CheckBucket makes the broker list the objects of the partitions that it leads in these sorted topics.
	CheckBucket []string `json:"check_bucket,omitempty"`
	// Anchor makes the leaders of these sorted topics compare their last batches with the source's again.
	Anchor []string `json:"anchor,omitempty"`
	// CleanLimits are for all replicas. Without one, a replica of a mirror is not compacted.
	CleanLimits []CleanLimit `json:"clean_limits,omitempty"`
}

// Key names a mirror partition. A topic that is made again, or becomes a mirror again, has another SinceMs.
type Key struct {
	Topic   string `json:"topic"`
	Index   int32  `json:"partition"`
	SinceMs int64  `json:"since_ms"` // That of its config.MirrorLink.
}

// CleanLimit says that the source's settings have allowed compaction after it took the records below an offset.
type CleanLimit struct {
	Key

	Below int64 `json:"below"`
	// KeepsDeletions says that groups wait for newer offsets. After a disaster they would need the tombstones that they have read at the source.
	KeepsDeletions bool `json:"keeps_deletions,omitempty"`
	// KeepsDeletionsAfter, if it is not 0, is the time after which that holds anyway, unless another limit comes. None comes
	// while the topic is paused, or the source or the coordinator is away.
	KeepsDeletionsAfter time.Duration `json:"keeps_deletions_after,omitempty"`
}

// Hint is what the coordinator tells the leader of a partition.
type Hint struct {
	Key

	// Start lets the log start rise up to this offset.
	Start   int64    `json:"start,omitempty"`
	History *History `json:"history,omitempty"`
}

// History is what earlier leaders have found out about a partition, and what the source's settings are now. A leader needs
// it if the logs alone do not show that it may go on.
type History struct {
	// Stop is Diverged, Stale or Deleted if the partition has stopped for that reason, and no leader has proven it wrong since.
	Stop   Reason `json:"stop,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Proven is true if a leader has seen that the log agrees with the source's.
	Proven bool `json:"proven,omitempty"`
	// LacksReplacements is true if a leader has reported it.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// SyncedAgo and SyncedEnd are as in Partition.
	SyncedAgo time.Duration `json:"synced_ago"`
	SyncedEnd int64         `json:"synced_end"`
	// ReachedAgo and ReachedEnd are the newest such pair, also if the log has lost those records since.
	// Without such a pair, they tell when the log first had records. ReachedEnd is 0 if it never had any.
	ReachedAgo time.Duration `json:"reached_ago,omitempty"`
	ReachedEnd int64         `json:"reached_end,omitempty"`

	Cleanup         Cleanup       `json:"cleanup,omitempty"`
	DeleteRetention time.Duration `json:"delete_retention"` // The lowest since the partition last had all records.
	// GapsBelow allows gaps that begin below this offset. The coordinator has stored that they must be verified.
	GapsBelow int64 `json:"gaps_below,omitempty"`
}

// Cleanup says whether the source compacts a topic. It is empty if the source does not tell.
type Cleanup string

// The known values of Cleanup.
const (
	Compacted    Cleanup = "compacted"
	NotCompacted Cleanup = "not-compacted"
)

// Unknown is the value of an offset or a duration that nobody knows yet.
const Unknown = -1

// Partition is the state of a mirror partition, as its leader sees it. Durations are in nanoseconds. They count back
// from the report, so that no two clocks are compared.
type Partition struct {
	Key

	Broker      int32 `json:"broker"`
	LeaderEpoch int32 `json:"leader_epoch"`
	Start       int64 `json:"start"`
	End         int64 `json:"end"`
	// Committed is the high watermark. Stable is the last stable offset, and at most Committed.
	Committed int64 `json:"committed"`
	Stable    int64 `json:"stable"`
	// ReplicasStart is the lowest log start of the replicas that may be elected, or 0.
	ReplicasStart int64 `json:"replicas_start,omitempty"`
	// FollowerStart is the highest log start of a follower, or 0. When that one leads, all replicas delete what lies below it.
	FollowerStart int64 `json:"follower_start,omitempty"`
	// CompactedEnd is the offset up to which this replica has compacted its log, or 0.
	CompactedEnd int64 `json:"compacted_end,omitempty"`
	// LossEpoch is one more than the leader epoch in which a leader has last found that it may lack committed records, or 0.
	LossEpoch int32 `json:"loss_epoch,omitempty"`
	// SourceEnd is the newest high watermark that the source has told.
	SourceEnd int64 `json:"source_end"`
	// ConfirmedAgo is the age of the last fetch which has shown that the source's log continues this one.
	ConfirmedAgo time.Duration `json:"confirmed_ago"`
	// SourceEpoch is the leader epoch in which the source has last answered, or -1 if it does not tell.
	SourceEpoch int32 `json:"source_epoch"`
	// ThinnedEnd is an offset below which the source has the records that have replaced those in the gaps of the log.
	ThinnedEnd int64 `json:"thinned_end,omitempty"`
	// ResumedEnd is the first SourceEnd over the present connection. Before that, the source may have had other records in the same epoch.
	ResumedEnd int64 `json:"resumed_end,omitempty"`
	// UnanchoredEnd is the last offset from which this leader has gone on because the source had deleted all earlier records, or 0.
	UnanchoredEnd int64 `json:"unanchored_end,omitempty"`
	// SourceStart is the log start that the source has last told, or -1. It counts only if Reason is empty.
	SourceStart int64 `json:"source_start,omitempty"`
	// LacksReplacements is true if the source has lost records below ThinnedEnd that were not copied. Only a new copy ends that.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// SyncedAgo is the lag in time: all that the source had then is committed here, below the offset SyncedEnd.
	SyncedAgo time.Duration `json:"synced_ago"`
	SyncedEnd int64         `json:"synced_end"`
	// Proven is true if this leader has compared the log with the source's, and has found no difference since.
	Proven bool `json:"proven,omitempty"`
	// IsComplete is only in the reply to a promotion after a disaster. The copy is known to lack no record below its end.
	IsComplete bool `json:"is_complete,omitempty"`

	Reason Reason `json:"reason,omitempty"`
	Detail string `json:"detail,omitempty"` // For a person.
	// WaitsForBucket is true if the leader has long failed to read its last batch, which it must compare with the source's.
	WaitsForBucket bool `json:"waits_for_bucket,omitempty"`
	// The source has deleted the offsets from MissedFrom up to MissedTo before they were copied.
	MissedFrom      int64 `json:"missed_from,omitempty"`
	MissedTo        int64 `json:"missed_to,omitempty"`
	HasHole         bool  `json:"has_hole,omitempty"`     // The leader's log is damaged, and not repaired yet.
	LostEnd         int64 `json:"lost_end,omitempty"`     // The leader has given up damaged records before this offset.
	HasOwnTxn       bool  `json:"has_own_txn,omitempty"`  // A producer of this cluster has an open transaction in it.
	MayBeShort      bool  `json:"may_be_short,omitempty"` // The log may have lost its newest records, and has not caught up since.
	NeedsHistory    bool  `json:"needs_history,omitempty"`
	WantsGapsBelow  int64 `json:"wants_gaps_below,omitempty"` // The History.GapsBelow that it needs.
	LastTimestampMs int64 `json:"last_timestamp_ms,omitempty"`
}

// Lag returns how many offsets the source has more, or Unknown.
func (p *Partition) Lag() int64 {
	if p.SourceEnd == Unknown {
		return Unknown
	}
	return max(p.SourceEnd-p.Committed, 0)
}

// Reason says why a partition does not copy. It is empty if it does.
type Reason string

// The reasons. A leader tries again after each of them, except after Paused.
const (
	Starting     Reason = "starting"      // The source has not answered this leader yet.
	Paused       Reason = "paused"        // By a command.
	Waiting      Reason = "waiting"       // For in-sync replicas, room on the disk, a new leader at the source, or the coordinator.
	NoLeader     Reason = "no-leader"     // No broker of this cluster reports the partition.
	Unreachable  Reason = "unreachable"   // The source does not answer, or has no leader for the partition.
	Denied       Reason = "denied"        // The source refuses the login, or a right is missing.
	OtherCluster Reason = "other-cluster" // The address leads to another cluster.
	Deleted      Reason = "deleted"       // The source no longer has the topic.
	Diverged     Reason = "diverged"      // The source has other records, or fewer, or has made the topic again.
	Stale        Reason = "stale"         // Compaction at the source may have removed a tombstone or a marker before it was copied.
	Damage       Reason = "damage"        // The source sends a batch that is not valid.
)

// Reasons lists all reasons. A later one needs more attention.
var Reasons = []Reason{Starting, Paused, Waiting, NoLeader, Unreachable, Denied, OtherCluster, Deleted, Diverged, Stale, Damage}

// NeedsOperator reports whether a reason usually stays until a person acts.
func (r Reason) NeedsOperator() bool {
	return r == Denied || r == OtherCluster || r == Deleted || r == Diverged || r == Stale || r == Damage
}

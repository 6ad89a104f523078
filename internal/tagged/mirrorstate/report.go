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

// The tagged fields of DescribeCluster with which the coordinator asks a broker for reports. The request needs ClusterAction.
const (
	AskField    tagged.Field[Ask] = tagged.MirrorReport
	ReportField ReportsField      = tagged.MirrorReport
)

// Ask is the coordinator's request for a report on each mirror partition of a source that the broker leads. The broker applies the
// hints first. If Flush or CheckBucket fails, the response has KAFKA_STORAGE_ERROR and a message.
type Ask struct {
	Source string `json:"source"`
	Hints  []Hint `json:"hints,omitempty"`
	// HintsOnly makes the broker apply the hints and send no reports.
	HintsOnly bool `json:"hints_only,omitempty"`
	// Timestamps asks for Partition.LastTimestampMs, which costs a read of each log.
	Timestamps bool `json:"timestamps,omitempty"`
	// Flush makes the broker fsync its replicas of mirrors, and of the topics that store group offsets.
	Flush bool `json:"flush,omitempty"`
	// CheckBucket lists topics, sorted. The broker checks that the bucket has the tiered segments of the partitions that it leads.
	CheckBucket []string `json:"check_bucket,omitempty"`
	// Anchor makes the leaders of these sorted topics compare their last batches with the source's again.
	Anchor []string `json:"anchor,omitempty"`
	// CleanLimits apply to leaders and followers. A replica of a mirror is not compacted until it has a limit.
	CleanLimits []CleanLimit `json:"clean_limits,omitempty"`
}

// Key identifies a mirror partition. SinceMs tells it from an earlier mirror of the same name.
type Key struct {
	Topic   string `json:"topic"`
	Index   int32  `json:"partition"`
	SinceMs int64  `json:"since_ms"` // From the topic's config.MirrorLink.
}

// CleanLimit lets a mirror partition be compacted below an offset. The source still had compaction on after it wrote those records.
type CleanLimit struct {
	Key

	Below int64 `json:"below"`
	// KeepsDeletions makes the cleaner keep tombstones, because the copied group offsets lag, and a failover would need them.
	KeepsDeletions bool `json:"keeps_deletions,omitempty"`
	// KeepsDeletionsAfter, if not 0, turns KeepsDeletions on when no newer limit has arrived for this long, as during an outage.
	KeepsDeletionsAfter time.Duration `json:"keeps_deletions_after,omitempty"`
}

// Hint is what the coordinator tells the leader of a partition.
type Hint struct {
	Key

	// Start allows the leader to advance its log start up to this offset.
	Start   int64    `json:"start,omitempty"`
	History *History `json:"history,omitempty"`
}

// History is what the coordinator knows about a partition from earlier leaders, and the source's present settings. A leader asks for
// it if comparing the two logs does not prove that it may continue.
type History struct {
	// Stop is Diverged, Stale or Deleted if a leader has stopped for that reason and no later check has cleared it.
	Stop   Reason `json:"stop,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Proven is true if a leader has seen that the log agrees with the source's.
	Proven bool `json:"proven,omitempty"`
	// LacksReplacements is true if a leader has reported Partition.LacksReplacements.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// SyncedAgo and SyncedEnd are as in Partition.
	SyncedAgo time.Duration `json:"synced_ago"`
	SyncedEnd int64         `json:"synced_end"`
	// ReachedAgo and ReachedEnd are like SyncedAgo and SyncedEnd, but also count records that the log has lost since. If the log was
	// never caught up, they say when it first had records. ReachedEnd is 0 if it never had any.
	ReachedAgo time.Duration `json:"reached_ago,omitempty"`
	ReachedEnd int64         `json:"reached_end,omitempty"`

	Cleanup         Cleanup       `json:"cleanup,omitempty"`
	DeleteRetention time.Duration `json:"delete_retention"` // The source's lowest delete.retention.ms since the log was caught up.
	// GapsBelow allows the leader to pass gaps that begin below this offset. The coordinator has stored that they need a comparison.
	GapsBelow int64 `json:"gaps_below,omitempty"`
	// CheckedBelow is the highest Partition.CheckedBelow that a leader has reported.
	CheckedBelow int32 `json:"checked_below,omitempty"`
	// IsChained is true if the source's topic is itself a mirror.
	IsChained bool `json:"is_chained,omitempty"`
}

// Cleanup says whether the source compacts a topic. It is empty if the source does not report that.
type Cleanup string

// The known values of Cleanup.
const (
	Compacted    Cleanup = "compacted"
	NotCompacted Cleanup = "not-compacted"
)

// Unknown stands for an offset or a duration that is not known.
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
	// FollowerStart is the highest log start of any follower, or 0. If that follower is elected, all replicas delete the records below it.
	FollowerStart int64 `json:"follower_start,omitempty"`
	// CompactedEnd is the offset up to which this replica has compacted its log, or 0.
	CompactedEnd int64 `json:"compacted_end,omitempty"`
	// LossEpoch is 1 plus the last leader epoch in which a leader found that it may have lost committed records, or 0 if none did.
	LossEpoch int32 `json:"loss_epoch,omitempty"`
	// SourceEnd is the last high watermark that the source has reported.
	SourceEnd int64 `json:"source_end"`
	// ConfirmedAgo is the time since the last fetch that showed that the source's log still continues the local one.
	ConfirmedAgo time.Duration `json:"confirmed_ago"`
	// SourceEpoch is the leader epoch in which the source has last answered, or -1 if the source does not report that.
	SourceEpoch int32 `json:"source_epoch"`
	// CheckedBelow is a leader epoch of the source, or 0. The elections before that epoch have removed no record that this log has.
	CheckedBelow int32 `json:"checked_below,omitempty"`
	// FirstAnchorEpoch is the source's leader epoch of the log's last batch when this leader began, or 0 if the source reports its losses.
	FirstAnchorEpoch int32 `json:"first_anchor_epoch,omitempty"`
	// ReplacementsEnd is the offset up to which the log must be copied to get the newer records for which the source compacted its gaps.
	ReplacementsEnd int64 `json:"thinned_end,omitempty"`
	// ResumedEnd is the source's high watermark when this leader last connected to it, other than after an election at the source.
	ResumedEnd int64 `json:"resumed_end,omitempty"`
	// UnanchoredEnd is the last offset at which this leader resumed without comparing a batch, because either log had none left, or 0.
	UnanchoredEnd int64 `json:"unanchored_end,omitempty"`
	// SourceStart is the last log start that the source has reported, or -1. It is valid only if Reason is empty.
	SourceStart int64 `json:"source_start,omitempty"`
	// LacksReplacements is true if the source has lost records below ReplacementsEnd before they were copied. Only a recopy clears it.
	LacksReplacements bool `json:"lacks_replacements,omitempty"`
	// SyncedAgo is the lag in time: every record that the source had that long ago is committed here, below the offset SyncedEnd.
	SyncedAgo time.Duration `json:"synced_ago"`
	SyncedEnd int64         `json:"synced_end"`
	// Proven is true if this leader has compared the log with the source's, and has found no difference since.
	Proven bool `json:"proven,omitempty"`
	// IsComplete is true if the log is known to lack no record below its end. Only the reply to `promote --source-is-lost` sets it.
	IsComplete bool `json:"is_complete,omitempty"`

	Reason Reason `json:"reason,omitempty"`
	Detail string `json:"detail,omitempty"` // Explains Reason to the operator.
	// WaitsForBucket is true if the leader cannot read its last batch from the bucket, and so cannot compare it with the source's.
	WaitsForBucket bool `json:"waits_for_bucket,omitempty"`
	// The source has deleted the offsets from MissedFrom up to MissedTo before they were copied.
	MissedFrom      int64 `json:"missed_from,omitempty"`
	MissedTo        int64 `json:"missed_to,omitempty"`
	HasCorruptRange bool  `json:"has_hole,omitempty"`     // The leader's log has corruption that is not repaired yet.
	LostEnd         int64 `json:"lost_end,omitempty"`     // The offset after the last record that corruption has destroyed.
	HasOwnTxn       bool  `json:"has_own_txn,omitempty"`  // A local producer's transaction from before the mirror is still open.
	MayBeShort      bool  `json:"may_be_short,omitempty"` // The log may have lost its newest records, and has not caught up since.
	NeedsHistory    bool  `json:"needs_history,omitempty"`
	WantsGapsBelow  int64 `json:"wants_gaps_below,omitempty"` // The value of History.GapsBelow that the leader needs to continue.
	LastTimestampMs int64 `json:"last_timestamp_ms,omitempty"`
}

// Lag returns how many offsets the mirror is behind the source, or Unknown.
func (p *Partition) Lag() int64 {
	if p.SourceEnd == Unknown {
		return Unknown
	}
	return max(p.SourceEnd-p.Committed, 0)
}

// Reason says why a partition does not copy. It is empty if it does.
type Reason string

// The reasons. The leader keeps retrying in each case but Paused.
const (
	Starting     Reason = "starting"      // The source has not answered this leader yet.
	Paused       Reason = "paused"        // An operator, a restore or a handover has paused the topic.
	Waiting      Reason = "waiting"       // It waits for in-sync replicas, disk space, a new source leader, or the coordinator.
	NoLeader     Reason = "no-leader"     // No broker of this cluster reports the partition.
	Unreachable  Reason = "unreachable"   // The source does not answer, or has no leader for the partition.
	Denied       Reason = "denied"        // The source rejects the login, or a permission is missing.
	OtherCluster Reason = "other-cluster" // The address leads to another cluster.
	Deleted      Reason = "deleted"       // The source no longer has the topic.
	Diverged     Reason = "diverged"      // The source has different or fewer records, or has recreated the topic.
	Stale        Reason = "stale"         // Compaction at the source may have removed a tombstone or a marker before it was copied.
	Corrupt      Reason = "damage"        // A batch is corrupt, at the source or in the local log.
)

// Reasons lists all reasons, from the least to the most serious.
var Reasons = []Reason{Starting, Paused, Waiting, NoLeader, Unreachable, Denied, OtherCluster, Deleted, Diverged, Stale, Corrupt}

// NeedsOperator reports whether a reason usually stays until a person acts.
func (r Reason) NeedsOperator() bool {
	return r == Denied || r == OtherCluster || r == Deleted || r == Diverged || r == Stale || r == Corrupt
}

// Package logreport has the tagged fields with which a controller compares the logs of a partition that has no leader.
// docs/internals/adr/0019-recovery-by-logs.md has the rules.
package logreport

import (
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// Reports is a field of an AssignReplicasToDirs request. A broker describes its logs with it.
	Reports tagged.Field[[]Report] = tagged.LogReport
	// StepsAside is a field of a partition that an AssignReplicasToDirs request assigns to the lost directory. It says that the
	// replica has not lost the end of its log. It has only a corrupt range or a full disk.
	StepsAside tagged.Field[bool] = tagged.LogReport
	// AskOffline is a field of a ListPartitionReassignments request. It asks for Offline.
	AskOffline tagged.Field[Question] = tagged.LogReport
	// Offline is a field of the response. It lists at most MaxOffline partitions that have no leader.
	Offline tagged.Field[[]OfflinePartition] = tagged.LogReport
	// Leader is a field of an unclean ElectLeaders request. It names the broker to elect.
	Leader tagged.Field[int32] = tagged.LogReport
)

// MaxEpochs bounds Log.Epochs, and MaxOffline the field Offline.
const (
	MaxEpochs  = 16
	MaxOffline = 5000
)

// Log describes the log of one replica.
type Log struct {
	End int64 `json:"end"` // The offset after the last record.
	// HighWatermark is an offset below which the records are committed. After a crash it may be too low.
	HighWatermark int64 `json:"high_watermark,omitempty"`
	// Epochs lists the newest leader epochs that have records in the log, the newest first.
	Epochs []Epoch `json:"epochs,omitempty"`
	// Corrupt says that the log has a corrupt range that waits for a repair, ends below the records that compaction has seen, or is Unverified.
	Corrupt bool `json:"damaged,omitempty"`
	// Unverified says that the disk has lost its journal, or a tiered log its producer snapshots. Nothing shows a loss of
	// records, but the log counts as Corrupt and Lacking.
	Unverified bool `json:"unverified,omitempty"`
	// MayLackSegments says that the log is Unverified and compacted, so that a missing segment would look like a gap of compaction.
	MayLackSegments bool `json:"may_lack_segments,omitempty"`
	// Lacking says that the replica is known to have lost records, for example with its disk.
	Lacking bool `json:"lacking,omitempty"`
	// Purged says that the files have records, but only below the log start offset. So the log has not vanished with its disk.
	Purged bool `json:"purged,omitempty"`
}

// Epoch is a leader epoch and the offset of its first record.
type Epoch struct {
	Epoch int32 `json:"epoch"`
	Start int64 `json:"start"`
	// Unseen counts the offsets before the next epoch whose batches are corrupt.
	// Epochs that the log does not know may have begun there.
	Unseen int64 `json:"unseen,omitempty"`
}

// LastEpoch returns the leader epoch of the last record, or -1.
func (l *Log) LastEpoch() int32 {
	if len(l.Epochs) == 0 {
		return -1
	}
	return l.Epochs[0].Epoch
}

// Report is what a broker says about its replica of a partition that has no leader.
type Report struct {
	Log

	TopicID   kafkaid.ID `json:"topic_id"`
	Partition int32      `json:"partition"`
	// LeaderEpoch is the epoch without a leader. The log cannot change before the next one.
	LeaderEpoch int32      `json:"leader_epoch"`
	Dir         kafkaid.ID `json:"dir"` // The directory that has the log.
	// Start is the log start offset. It shows which deletions the replica has.
	Start int64 `json:"start,omitempty"`
	// Kept says that the start of this process has found all that the process before it had written: that process has
	// stopped cleanly, or the machine has not restarted.
	Kept bool `json:"kept,omitempty"`
	// Whole says that no start has found a reason to distrust the end of the log since the replica was last in sync. A log
	// that is Lacking can be whole only if its replica has lost nothing but the means to verify it.
	Whole bool `json:"whole,omitempty"`
	// Unreadable says that the log is not open or has failed. Log, Dir and Kept then mean nothing.
	Unreadable bool `json:"unreadable,omitempty"`
}

// Question selects the partitions of the field Offline.
type Question struct {
	Topic string `json:"topic,omitempty"` // Empty for all topics.
}

// OfflinePartition is what the controller knows about a partition that has no leader.
type OfflinePartition struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Replicas  []Replica `json:"replicas"`
	// Choice is the broker that an unclean election would elect now, or -1.
	Choice int32 `json:"choice"`
}

// Replica is one choice for the leader of an OfflinePartition.
type Replica struct {
	Broker int32 `json:"broker"`
	State  State `json:"state"`
	// Log is nil unless State is Reported.
	Log *Log `json:"log,omitempty"`
	// Eligible says that the replica is known to have all committed records. It is elected as soon as it can lead.
	Eligible bool `json:"eligible,omitempty"`
	// Truncations lists what the replicas with a Log would truncate if this replica were elected.
	Truncations []Truncation `json:"cuts,omitempty"`
}

// State says whether the controller knows the log of a replica.
type State string

// The values of State.
const (
	Reported   State = "reported"
	Away       State = "away"       // Its broker is fenced, stopping or not registered.
	Unreadable State = "unreadable" // Its disk is offline, or its log cannot be opened.
	Pending    State = "pending"    // Its broker runs, and the report has not arrived yet.
	Silent     State = "silent"     // Its broker is Apache Kafka, which sends no reports.
)

// Truncation is the offsets [From, To) of one replica.
type Truncation struct {
	Broker int32 `json:"broker"`
	From   int64 `json:"from"`
	To     int64 `json:"to"`
}

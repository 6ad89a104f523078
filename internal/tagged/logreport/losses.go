package logreport

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged"
)

// Losses is a field of an AssignReplicasToDirs request. A broker asks the controller with it to remember records that no
// replica has any more. docs/internals/adr/0013-scrub-and-repair.md has the reasons.
const Losses tagged.Field[[]PartitionLoss] = tagged.LossReport

// LossEpoch is a field of a partition in an AlterPartition request: the last leader epoch that the leader began although it may
// have lacked committed records. It is sent at once, with an unchanged ISR, and with each later request.
const LossEpoch tagged.Field[int32] = tagged.LossEpoch

// Loss is the offsets [From, To) of records that were given up as damaged. It may also cover intact records.
type Loss struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// IsGuessedAbort says that the aborted records at these offsets may have been committed.
	IsGuessedAbort bool `json:"guessed_abort,omitempty"`
	// MirrorSinceMs identifies the link of a topic that was a mirror at that time.
	MirrorSinceMs int64 `json:"mirror_since_ms,omitempty"`
}

// PartitionID names a partition, also across topics of the same name.
type PartitionID struct {
	TopicID   [16]byte `json:"topic_id"`
	Partition int32    `json:"partition"`
}

// PartitionLoss is a Loss of a partition.
type PartitionLoss struct {
	PartitionID
	Loss
}

// IsCoveredBy reports whether one of the known losses says all that l says about its offsets.
func (l Loss) IsCoveredBy(known []Loss) bool {
	return slices.ContainsFunc(known, func(k Loss) bool { return k.From <= l.From && l.To <= k.To && k.IsGuessedAbort == l.IsGuessedAbort })
}

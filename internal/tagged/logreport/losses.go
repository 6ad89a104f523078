package logreport

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Losses is a field of an AssignReplicasToDirs request. A broker asks the controller with it to store the records that a
// salvage is about to give up. docs/internals/adr/0041-rebuild-and-salvage.md has the reasons.
const Losses tagged.Field[[]PartitionLoss] = tagged.LossReport

// LossEpoch is a field of a partition in an AlterPartition request: the last leader epoch that the leader began although it may
// have lacked committed records. It is sent at once, with an unchanged ISR, and with each later request.
const LossEpoch tagged.Field[int32] = tagged.LossEpoch

// Loss is the offsets [From, To) of records that a salvage has given up. It may also cover intact records.
type Loss struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// MirrorSinceMs identifies the link of a topic that was a mirror at that time.
	MirrorSinceMs int64 `json:"mirror_since_ms,omitempty"`
}

// PartitionID names a partition, also across topics of the same name.
type PartitionID struct {
	TopicID   kafkaid.ID `json:"topic_id"`
	Partition int32      `json:"partition"`
}

// Compare orders partitions.
func (id PartitionID) Compare(o PartitionID) int {
	return cmp.Or(bytes.Compare(id.TopicID[:], o.TopicID[:]), cmp.Compare(id.Partition, o.Partition))
}

// PartitionLoss is a Loss of a partition.
type PartitionLoss struct {
	PartitionID
	Loss
}

// IsCoveredBy reports whether one of the known losses has all offsets of l.
func (l Loss) IsCoveredBy(known []Loss) bool {
	return slices.ContainsFunc(known, func(k Loss) bool { return k.From <= l.From && l.To <= k.To })
}

package metadata

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TopicRecord creates a topic. It is followed by one PartitionRecord per partition.
type TopicRecord struct {
	Name    string
	TopicID kafkaid.ID
}

// RecordType implements Record.
func (*TopicRecord) RecordType() RecordType { return KeyTopic }

func (r *TopicRecord) fields(c *wire.Codec) {
	c.String(&r.Name)
	c.UUID(&r.TopicID)
	c.Tags()
}

// RemoveTopicRecord deletes a topic, its partitions and its configuration.
type RemoveTopicRecord struct {
	TopicID kafkaid.ID
}

// RecordType implements Record.
func (*RemoveTopicRecord) RecordType() RecordType { return KeyRemoveTopic }

func (r *RemoveTopicRecord) fields(c *wire.Codec) {
	c.UUID(&r.TopicID)
	c.Tags()
}

// Values of Leader in PartitionRecord and PartitionChangeRecord.
const (
	NoLeader       int32 = -1 // The partition has no leader.
	LeaderAsBefore int32 = -2 // PartitionChangeRecord only: the leader does not change.
)

// Values of LeaderRecoveryState.
const (
	RecoveryAsBefore int8 = -1 // PartitionChangeRecord only: the state does not change.
	Recovered        int8 = 0  // The leader was elected from the ISR, or has recovered.
	Recovering       int8 = 1  // The leader was elected uncleanly and is still recovering.
)

// PartitionRecord creates a partition. In a snapshot it holds the partition's current state.
// Version 1 added Directories (KIP-858), version 2 the eligible leader replicas
// (KIP-966).
type PartitionRecord struct {
	PartitionID         int32
	TopicID             kafkaid.ID
	Replicas            []int32 // Broker ids, the preferred leader first.
	ISR                 []int32
	RemovingReplicas    []int32
	AddingReplicas      []int32
	Leader              int32 // NoLeader if there is none.
	LeaderRecoveryState int8
	LeaderEpoch         int32
	PartitionEpoch      int32
	Directories         []kafkaid.ID // The directory of each replica, in the order of Replicas.
	ELR                 []int32      // Eligible leader replicas; nil if unset.
	LastKnownELR        []int32      // nil if unset.
	// CleanEpochs is how many of the newest leader epochs are known to have begun without an unclean election. The field
	// is Moldau's own. Apache Kafka skips it, and leaves it out of its snapshots.
	CleanEpochs int32 `json:",omitzero"`
	Lossless    bool  `json:",omitzero"` // As in PartitionChangeRecord.
	LossEpoch   int32 `json:",omitzero"` // As in PartitionChangeRecord.
	// Truncations lists where the partition may have lost committed records. The field is Moldau's own.
	Truncations Truncations `json:",omitempty"`
}

// RecordType implements Record.
func (*PartitionRecord) RecordType() RecordType { return KeyPartition }

func (r *PartitionRecord) fields(c *wire.Codec) {
	c.Int32(&r.PartitionID)
	c.UUID(&r.TopicID)
	c.Int32s(&r.Replicas)
	c.Int32s(&r.ISR)
	c.Int32s(&r.RemovingReplicas)
	c.Int32s(&r.AddingReplicas)
	c.Int32(&r.Leader)
	c.Int32(&r.LeaderEpoch)
	c.Int32(&r.PartitionEpoch)
	c.Since(1, len(r.Directories) > 0, func() { c.UUIDs(&r.Directories) })
	c.Tags(
		wire.Tag(0, r.LeaderRecoveryState != Recovered, func() { c.Int8(&r.LeaderRecoveryState) }),
		wire.Tag(1, r.ELR != nil, func() { c.NullableInt32s(&r.ELR) }).Since(2),
		wire.Tag(2, r.LastKnownELR != nil, func() { c.NullableInt32s(&r.LastKnownELR) }).Since(2),
		wire.Tag(tagged.CleanEpochs, r.CleanEpochs != 0, func() { c.Int32(&r.CleanEpochs) }),
		wire.Tag(tagged.LossEpoch, r.LossEpoch != 0, func() { c.Int32(&r.LossEpoch) }),
		wire.Tag(tagged.Lossless, r.Lossless, func() { c.Bool(&r.Lossless) }),
		wire.Tag(tagged.Truncations, len(r.Truncations) > 0, func() { r.Truncations.fields(c) }),
	)
}

// PartitionChangeRecord changes a partition. Create it with NewPartitionChangeRecord. A field does
// not change if its value is a nil slice, LeaderAsBefore or RecoveryAsBefore.
//
// Each record increments the partition epoch. A record that sets Leader also increments the leader
// epoch, even if the leader stays the same.
type PartitionChangeRecord struct {
	PartitionID         int32
	TopicID             kafkaid.ID
	ISR                 []int32
	Leader              int32
	Replicas            []int32
	RemovingReplicas    []int32
	AddingReplicas      []int32
	LeaderRecoveryState int8
	ELR                 []int32
	LastKnownELR        []int32
	Directories         []kafkaid.ID
	// Lossless says that the new Leader, if any, has all committed records, although it is recovering. The field is Moldau's own.
	Lossless bool `json:",omitzero"`
	// LossEpoch is a leader epoch whose leader may have lacked committed records, or 0. The field is Moldau's own.
	LossEpoch int32 `json:",omitzero"`
	// Truncations are added to those of the partition. The field is Moldau's own.
	Truncations Truncations `json:",omitempty"`
}

// NewPartitionChangeRecord returns a record without any change yet.
func NewPartitionChangeRecord(topic kafkaid.ID, partition int32) *PartitionChangeRecord {
	return &PartitionChangeRecord{
		TopicID:             topic,
		PartitionID:         partition,
		Leader:              LeaderAsBefore,
		LeaderRecoveryState: RecoveryAsBefore,
	}
}

// IsEmpty reports whether the record changes nothing.
func (r *PartitionChangeRecord) IsEmpty() bool {
	return r.ISR == nil && r.Leader == LeaderAsBefore && r.Replicas == nil && r.RemovingReplicas == nil &&
		r.AddingReplicas == nil && r.LeaderRecoveryState == RecoveryAsBefore && r.ELR == nil &&
		r.LastKnownELR == nil && r.Directories == nil
}

// RecordType implements Record.
func (*PartitionChangeRecord) RecordType() RecordType { return KeyPartitionChange }

func (r *PartitionChangeRecord) fields(c *wire.Codec) {
	c.Int32(&r.PartitionID)
	c.UUID(&r.TopicID)
	c.Tags(
		wire.Tag(0, r.ISR != nil, func() { c.NullableInt32s(&r.ISR) }),
		wire.Tag(1, r.Leader != LeaderAsBefore, func() { c.Int32(&r.Leader) }),
		wire.Tag(2, r.Replicas != nil, func() { c.NullableInt32s(&r.Replicas) }),
		wire.Tag(3, r.RemovingReplicas != nil, func() { c.NullableInt32s(&r.RemovingReplicas) }),
		wire.Tag(4, r.AddingReplicas != nil, func() { c.NullableInt32s(&r.AddingReplicas) }),
		wire.Tag(5, r.LeaderRecoveryState != RecoveryAsBefore, func() { c.Int8(&r.LeaderRecoveryState) }),
		wire.Tag(6, r.ELR != nil, func() { c.NullableInt32s(&r.ELR) }).Since(2),
		wire.Tag(7, r.LastKnownELR != nil, func() { c.NullableInt32s(&r.LastKnownELR) }).Since(2),
		wire.Tag(8, r.Directories != nil, func() { c.NullableUUIDs(&r.Directories) }).Since(1),
		wire.Tag(tagged.LossEpoch, r.LossEpoch != 0, func() { c.Int32(&r.LossEpoch) }),
		wire.Tag(tagged.Lossless, r.Lossless, func() { c.Bool(&r.Lossless) }),
		wire.Tag(tagged.Truncations, len(r.Truncations) > 0, func() { r.Truncations.fields(c) }),
	)
}

// RequiredISR returns how many replicas of a partition must be in sync for a commit. As in Kafka, that is min.insync.replicas, but
// no more than the partition has. Unlike in Kafka, a replica that a reassignment is adding counts only while it is in sync
// or eligible. Otherwise a move would stop the producers of a partition with one replica.
func RequiredISR(minISR, replicas int, adding, isr, elr []int32) int {
	for _, id := range adding {
		if !slices.Contains(isr, id) && !slices.Contains(elr, id) {
			replicas--
		}
	}
	return max(min(minISR, replicas), 1)
}

// ClearELRRecord clears the eligible leader replicas of a topic, or of all topics if TopicName is
// empty. The controller writes this record when min.insync.replicas changes, because
// eligibility depends on that setting.
type ClearELRRecord struct {
	TopicName string
}

// RecordType implements Record.
func (*ClearELRRecord) RecordType() RecordType { return KeyClearELR }

func (r *ClearELRRecord) fields(c *wire.Codec) {
	c.String(&r.TopicName)
	c.Tags()
}

// RestoreEpochGap is how many leader epochs a restore from a backup skips at least.
const RestoreEpochGap = 1_000_000

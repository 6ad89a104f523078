package share

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/internal/wire"
)

// The record types of __share_group_state; see docs/internals/format/share-records.md.
const (
	keySnapshot = 0
	keyUpdate   = 1
)

const tagDeliveryCompleteCount = 0

func encodeRecordKey(recordType int16, k PartitionKey) []byte {
	return kbin.AppendInt32(kbin.AppendUuid(coordinator.Key(recordType, k.Group), k.TopicID), k.Partition)
}

func encodeTombstone(k PartitionKey) coordinator.Record {
	return coordinator.Record{Key: encodeRecordKey(keySnapshot, k)}
}

func encodeSnapshotRecord(k PartitionKey, stored storedPartitionState) coordinator.Record {
	return coordinator.NewRecord(encodeRecordKey(keySnapshot, k), stored.snapshotFields)
}

func encodeUpdateRecord(k PartitionKey, snapshotEpoch int32, change PartitionState) coordinator.Record {
	return coordinator.NewRecord(encodeRecordKey(keyUpdate, k), func(c *wire.Codec) { change.updateFields(c, &snapshotEpoch) })
}

func (stored *storedPartitionState) snapshotFields(c *wire.Codec) {
	c.Int32(&stored.snapshotEpoch)
	c.Int32(&stored.StateEpoch)
	c.Int32(&stored.LeaderEpoch)
	c.Int64(&stored.StartOffset)
	c.Int64(&stored.createdMs)
	c.Int64(&stored.writtenMs)
	stored.lastFields(c, c.TaggedInt64(tagged.ShareInitOffset, &stored.InitOffset))
}

func (state *PartitionState) updateFields(c *wire.Codec, snapshotEpoch *int32) {
	c.Int32(snapshotEpoch)
	c.Int32(&state.LeaderEpoch)
	c.Int64(&state.StartOffset)
	state.lastFields(c)
}

// lastFields ends both snapshot and update records.
func (state *PartitionState) lastFields(c *wire.Codec, moreTags ...wire.TaggedField) {
	wire.Array(c, &state.Batches, 8+8+1+2+1, func(b *StateBatch) {
		c.Int64(&b.First)
		c.Int64(&b.Last)
		c.Int8(&b.DeliveryState)
		c.Int16(&b.DeliveryCount)
		c.Tags()
	})
	if c.Reading() {
		state.DeliveryCompleteCount = Unknown
	}
	count := wire.Tag(tagDeliveryCompleteCount, state.DeliveryCompleteCount != Unknown, func() { c.Int32(&state.DeliveryCompleteCount) })
	c.Tags(append([]wire.TaggedField{count}, moreTags...)...)
}

func (stored *storedPartitionState) applySnapshot(c *wire.Codec) {
	stored.snapshotFields(c)
	stored.updates = 0
	stored.Batches = mergeBatches(nil, sortAndMergeBatches(stored.Batches, stored.StartOffset), stored.StartOffset)
}

// applyUpdate keeps the leader epoch and the start offset if the record has -1 for them.
func (stored *storedPartitionState) applyUpdate(c *wire.Codec) {
	var change PartitionState
	change.updateFields(c, &stored.snapshotEpoch)
	stored.updates++
	if change.LeaderEpoch != Unknown {
		stored.LeaderEpoch = change.LeaderEpoch
	}
	if change.StartOffset != Unknown {
		stored.StartOffset = change.StartOffset
	}
	stored.Batches = mergeBatches(stored.Batches, sortAndMergeBatches(change.Batches, stored.StartOffset), stored.StartOffset)
	stored.DeliveryCompleteCount = change.DeliveryCompleteCount
}

// Replay implements coordinator.Shard. It skips unknown record types, because a newer release may
// have written them before a downgrade.
func (s *Shard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	key := kbin.Reader{Src: r.Key}
	recordType := key.Int16()
	if recordType != keySnapshot && recordType != keyUpdate {
		return nil
	}
	k := PartitionKey{Group: key.String(), TopicID: key.Uuid(), Partition: key.Int32()}
	if err := key.Complete(); err != nil {
		return fmt.Errorf("key of a share partition's record: %w", err)
	}
	if r.Value == nil && recordType == keySnapshot {
		delete(s.states, k)
		return nil
	}
	stored := s.states[k]
	if stored == nil { // In a pruned log, updates may come before the first snapshot of their state.
		stored = &storedPartitionState{StartOffset: Unknown, snapshotOffset: at.Offset}
		s.states[k] = stored
	}
	read := stored.applyUpdate
	if recordType == keySnapshot {
		read, stored.snapshotOffset = stored.applySnapshot, at.Offset
	}
	if err := r.ReadValue(read); err != nil {
		return fmt.Errorf("record of share partition %s: %w", k, err)
	}
	stored.highestLeaderEpoch = max(stored.highestLeaderEpoch, stored.LeaderEpoch)
	return nil
}

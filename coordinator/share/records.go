package share

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// The record types of __share_group_state; see docs/internals/format/share-records.md.
const (
	keySnapshot = 0
	keyUpdate   = 1
)

const tagDeliveryCompleteCount = 0

func encodeRecordKey(recordType int16, k PartitionKey) []byte {
	return kbin.AppendInt32(kbin.AppendUuid(flex.EncodeRecordKey(recordType, k.Group), k.TopicID), k.Partition)
}

func encodeTombstone(k PartitionKey) coordinator.Record {
	return coordinator.Record{Key: encodeRecordKey(keySnapshot, k)}
}

func encodeSnapshotRecord(k PartitionKey, stored storedPartitionState) coordinator.Record {
	v := kbin.AppendInt32(flex.NewRecordValue(), stored.snapshotEpoch)
	v = kbin.AppendInt32(v, stored.StateEpoch)
	v = kbin.AppendInt32(v, stored.LeaderEpoch)
	v = kbin.AppendInt64(v, stored.StartOffset)
	v = kbin.AppendInt64(v, stored.createdMs)
	v = kbin.AppendInt64(v, stored.writtenMs)
	return coordinator.Record{Key: encodeRecordKey(keySnapshot, k), Value: appendBatchesAndCompleteCount(v, stored.PartitionState)}
}

func encodeUpdateRecord(k PartitionKey, snapshotEpoch int32, change PartitionState) coordinator.Record {
	v := kbin.AppendInt32(flex.NewRecordValue(), snapshotEpoch)
	v = kbin.AppendInt32(v, change.LeaderEpoch)
	v = kbin.AppendInt64(v, change.StartOffset)
	return coordinator.Record{Key: encodeRecordKey(keyUpdate, k), Value: appendBatchesAndCompleteCount(v, change)}
}

// appendBatchesAndCompleteCount appends the state batches and DeliveryCompleteCount. These are the last
// fields of both snapshot and update records.
func appendBatchesAndCompleteCount(v []byte, state PartitionState) []byte {
	v = kbin.AppendCompactArrayLen(v, len(state.Batches))
	for _, b := range state.Batches {
		v = kbin.AppendInt64(kbin.AppendInt64(v, b.First), b.Last)
		v = flex.AppendTaggedFields(kbin.AppendInt16(kbin.AppendInt8(v, b.DeliveryState), b.DeliveryCount))
	}
	if state.DeliveryCompleteCount == Unknown {
		return flex.AppendTaggedFields(v)
	}
	return flex.AppendTaggedFields(v, flex.TaggedField{Tag: tagDeliveryCompleteCount, Value: kbin.AppendInt32(nil, state.DeliveryCompleteCount)})
}

// readBatchesAndCompleteCount reads the last fields of a snapshot or update record: the batches and
// DeliveryCompleteCount. It merges the batches into state.Batches.
func (state *PartitionState) readBatchesAndCompleteCount(v *flex.Reader) {
	var batches []StateBatch
	v.ReadArray(func() {
		batches = append(batches, StateBatch{First: v.Int64(), Last: v.Int64(), DeliveryState: v.Int8(), DeliveryCount: v.Int16()})
		v.ReadTaggedFields(nil)
	})
	state.Batches = mergeBatches(state.Batches, sortAndMergeBatches(batches, state.StartOffset), state.StartOffset)
	state.DeliveryCompleteCount = Unknown
	v.ReadTaggedFields(func(tag uint32, field *flex.Reader) {
		if tag == tagDeliveryCompleteCount {
			state.DeliveryCompleteCount = field.Int32()
		}
	})
}

func (stored *storedPartitionState) readSnapshotRecord(v *flex.Reader) {
	stored.snapshotEpoch, stored.updates = v.Int32(), 0
	stored.PartitionState = PartitionState{StateEpoch: v.Int32(), LeaderEpoch: v.Int32(), StartOffset: v.Int64()}
	stored.createdMs, stored.writtenMs = v.Int64(), v.Int64()
	stored.readBatchesAndCompleteCount(v)
}

// applyUpdateRecord decodes an update record and applies it to the state. If the record's leader epoch or
// start offset is -1, that field keeps its value.
func (stored *storedPartitionState) applyUpdateRecord(v *flex.Reader) {
	stored.snapshotEpoch = v.Int32()
	stored.updates++
	if epoch := v.Int32(); epoch != Unknown {
		stored.LeaderEpoch = epoch
	}
	if start := v.Int64(); start != Unknown {
		stored.StartOffset = start
	}
	stored.readBatchesAndCompleteCount(v)
}

// Replay implements coordinator.Shard. It skips unknown record types, because a newer release may
// have written them before a downgrade.
func (s *Shard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	key := flex.NewReader(r.Key)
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
		stored = &storedPartitionState{PartitionState: PartitionState{StartOffset: Unknown}, snapshotOffset: at.Offset}
		s.states[k] = stored
	}
	read := stored.applyUpdateRecord
	if recordType == keySnapshot {
		read, stored.snapshotOffset = stored.readSnapshotRecord, at.Offset
	}
	if err := flex.ReadRecordValue(r.Value, read); err != nil {
		return fmt.Errorf("record of share partition %s: %w", k, err)
	}
	stored.highestLeaderEpoch = max(stored.highestLeaderEpoch, stored.LeaderEpoch)
	return nil
}

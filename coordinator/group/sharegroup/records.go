package sharegroup

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// The record types of share groups in __consumer_offsets; see docs/internals/format/share-records.md.
const (
	keyMember            = 10
	keyGroupEpoch        = 11
	keyAssignmentEpoch   = 12
	keyTargetAssignment  = 13
	keyCurrentAssignment = 14
	keyStatePartitions   = 15
)

const (
	tagAssignmentTime = 0
	memberStateStable = 0 // Members of a share group have no other state.
)

func encodeMemberRecord(groupID, memberID string, m member) coordinator.Record {
	v := kbin.AppendCompactNullableString(flex.NewRecordValue(), m.rack)
	v = kbin.AppendCompactString(kbin.AppendCompactString(v, m.clientID), m.clientHost)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyMember, groupID, memberID), Value: flex.AppendTaggedFields(flex.AppendStrings(v, m.topics))}
}

func encodeGroupEpochRecord(groupID string, epoch int32, topicsHash int64) coordinator.Record {
	v := kbin.AppendInt64(kbin.AppendInt32(flex.NewRecordValue(), epoch), topicsHash)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyGroupEpoch, groupID), Value: flex.AppendTaggedFields(v)}
}

func encodeAssignmentEpochRecord(groupID string, epoch int32, atMs int64) coordinator.Record {
	v := flex.AppendTaggedFields(kbin.AppendInt32(flex.NewRecordValue(), epoch), flex.NewTaggedInt64(tagAssignmentTime, atMs))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyAssignmentEpoch, groupID), Value: v}
}

func encodeTargetAssignmentRecord(groupID, memberID string, target assign.PartitionSet) coordinator.Record {
	v := flex.AppendPartitions(flex.NewRecordValue(), target)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyTargetAssignment, groupID, memberID), Value: flex.AppendTaggedFields(v)}
}

func encodeCurrentAssignmentRecord(groupID, memberID string, m member) coordinator.Record {
	v := kbin.AppendInt32(kbin.AppendInt32(flex.NewRecordValue(), m.epoch), m.previousEpoch)
	v = flex.AppendPartitions(kbin.AppendInt8(v, memberStateStable), m.assigned)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyCurrentAssignment, groupID, memberID), Value: flex.AppendTaggedFields(v)}
}

func encodeStatePartitionMetadataRecord(groupID string, p statePartitionMetadata) coordinator.Record {
	v := flex.NewRecordValue()
	appendTopics := func(wanted func(topicInitializationStatus) bool, appendRest func(topicInitializationStatus)) {
		ids := p.sortedTopicIDs(wanted)
		v = kbin.AppendCompactArrayLen(v, len(ids))
		for _, id := range ids {
			v = kbin.AppendCompactString(kbin.AppendUuid(v, id), p[id].name)
			appendRest(p[id])
			v = flex.AppendTaggedFields(v)
		}
	}
	appendTopics(func(t topicInitializationStatus) bool { return len(t.initializing) > 0 }, func(t topicInitializationStatus) { v = flex.AppendInt32s(v, t.initializing) })
	appendTopics(func(t topicInitializationStatus) bool { return len(t.initialized) > 0 }, func(t topicInitializationStatus) { v = flex.AppendInt32s(v, t.initialized) })
	appendTopics(func(t topicInitializationStatus) bool { return t.deleting }, func(topicInitializationStatus) {})
	return coordinator.Record{Key: flex.EncodeRecordKey(keyStatePartitions, groupID), Value: flex.AppendTaggedFields(v)}
}

func readStatePartitionMetadata(v *flex.Reader) statePartitionMetadata {
	p := statePartitionMetadata{}
	readTopics := func(readRest func(*topicInitializationStatus)) {
		v.ReadArray(func() {
			id := v.Uuid()
			topic := p[id]
			topic.name = v.CompactString()
			readRest(&topic)
			v.ReadTaggedFields(nil)
			p[id] = topic
		})
	}
	readNumbers := func() (list []int32) {
		v.ReadArray(func() { list = append(list, v.Int32()) })
		return sortedUnion(list, nil)
	}
	readTopics(func(t *topicInitializationStatus) { t.initializing = readNumbers() })
	readTopics(func(t *topicInitializationStatus) { t.initialized = readNumbers() })
	readTopics(func(t *topicInitializationStatus) { t.deleting = true })
	return p
}

// memberTombstones returns the records that delete a member. Kafka accepts them only in this order.
func memberTombstones(groupID, memberID string) []coordinator.Record {
	return []coordinator.Record{
		flex.NewTombstone(keyCurrentAssignment, groupID, memberID),
		flex.NewTombstone(keyTargetAssignment, groupID, memberID),
		flex.NewTombstone(keyMember, groupID, memberID),
	}
}

// Tombstones implements group.PluginGroup. The last tombstone removes the group.
func (g *shareGroup) Tombstones() []coordinator.Record {
	return []coordinator.Record{
		flex.NewTombstone(keyAssignmentEpoch, g.id), flex.NewTombstone(keyStatePartitions, g.id), flex.NewTombstone(keyGroupEpoch, g.id),
	}
}

// OwnsRecordType implements group.ProtocolPlugin.
func (*Manager) OwnsRecordType(recordType int16) bool {
	return recordType >= keyMember && recordType <= keyStatePartitions
}

// Replay implements group.ProtocolPlugin. Any record may create its group or member, because log
// compaction may have removed the earlier records.
func (gs *Manager) Replay(_ coordinator.RecordMetadata, recordType int16, r coordinator.Record) (string, error) {
	key := flex.NewReader(r.Key[2:])
	groupID, memberID := key.String(), ""
	if slices.Contains([]int16{keyMember, keyTargetAssignment, keyCurrentAssignment}, recordType) {
		memberID = key.String()
	}
	if err := key.Complete(); err != nil {
		return groupID, err
	}
	if r.Value == nil {
		gs.replayTombstone(recordType, groupID, memberID)
		return groupID, nil
	}
	if gs.groups[groupID] == nil {
		gs.groups[groupID] = newShareGroup(groupID)
	}
	return groupID, flex.ReadRecordValue(r.Value, func(v *flex.Reader) { gs.groups[groupID].replayRecordValue(recordType, memberID, v) })
}

func (g *shareGroup) replayRecordValue(recordType int16, memberID string, v *flex.Reader) {
	g.settledMetadataVersion = 0
	switch m := g.members[memberID]; recordType {
	case keyMember:
		m.rack, m.clientID, m.clientHost = v.CompactNullableString(), v.CompactString(), v.CompactString()
		m.topics = v.ReadSortedStrings()
		g.members[memberID] = m
	case keyGroupEpoch:
		g.epoch, g.topicsHash = v.Int32(), v.Int64()
	case keyAssignmentEpoch:
		g.assignmentEpoch, g.assignedAtMs = v.Int32(), v.ReadTaggedInt64(tagAssignmentTime)
		return
	case keyTargetAssignment:
		g.target[memberID] = v.ReadPartitions()
	case keyCurrentAssignment:
		m.epoch, m.previousEpoch, _, m.assigned = v.Int32(), v.Int32(), v.Int8(), v.ReadPartitions()
		g.members[memberID] = m
	case keyStatePartitions:
		g.partitions = readStatePartitionMetadata(v)
		maps.DeleteFunc(g.calls, func(id assign.TopicID, _ shareCoordinatorCall) bool {
			_, known := g.partitions[id]
			return !known
		})
	}
	v.ReadTaggedFields(nil)
}

// replayTombstone applies a tombstone. It must not rely on other tombstones being in the log: if a
// member or group was deleted and created again, log compaction may have removed some of them.
func (gs *Manager) replayTombstone(recordType int16, groupID, memberID string) {
	g := gs.groups[groupID]
	if g == nil {
		return
	}
	g.settledMetadataVersion = 0
	switch recordType {
	case keyMember:
		delete(g.members, memberID)
	case keyGroupEpoch:
		delete(gs.groups, groupID)
	case keyAssignmentEpoch:
		g.assignmentEpoch, g.assignedAtMs = 1, 0
	case keyTargetAssignment:
		delete(g.target, memberID)
	case keyCurrentAssignment: // Nothing to do: the member's tombstone or a new assignment follows.
	case keyStatePartitions:
		g.partitions = statePartitionMetadata{}
	}
}

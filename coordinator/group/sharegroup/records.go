package sharegroup

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// The record types of share groups in __consumer_offsets; see docs/format/share-records.md.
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

func memberRecord(groupID, memberID string, m member) coordinator.Record {
	v := kbin.AppendCompactNullableString(flex.NewValue(), m.rack)
	v = kbin.AppendCompactString(kbin.AppendCompactString(v, m.clientID), m.clientHost)
	return coordinator.Record{Key: flex.Key(keyMember, groupID, memberID), Value: flex.EndStruct(flex.AppendStrings(v, m.topics))}
}

func groupEpochRecord(groupID string, epoch int32, topicsHash int64) coordinator.Record {
	v := kbin.AppendInt64(kbin.AppendInt32(flex.NewValue(), epoch), topicsHash)
	return coordinator.Record{Key: flex.Key(keyGroupEpoch, groupID), Value: flex.EndStruct(v)}
}

func assignmentEpochRecord(groupID string, epoch int32, atMs int64) coordinator.Record {
	v := flex.EndStruct(kbin.AppendInt32(flex.NewValue(), epoch), flex.TaggedInt64(tagAssignmentTime, atMs))
	return coordinator.Record{Key: flex.Key(keyAssignmentEpoch, groupID), Value: v}
}

func targetAssignmentRecord(groupID, memberID string, target assign.PartitionSet) coordinator.Record {
	v := flex.AppendPartitions(flex.NewValue(), target)
	return coordinator.Record{Key: flex.Key(keyTargetAssignment, groupID, memberID), Value: flex.EndStruct(v)}
}

func currentAssignmentRecord(groupID, memberID string, m member) coordinator.Record {
	v := kbin.AppendInt32(kbin.AppendInt32(flex.NewValue(), m.epoch), m.previousEpoch)
	v = flex.AppendPartitions(kbin.AppendInt8(v, memberStateStable), m.assigned)
	return coordinator.Record{Key: flex.Key(keyCurrentAssignment, groupID, memberID), Value: flex.EndStruct(v)}
}

func statePartitionsRecord(groupID string, p partitionsWithState) coordinator.Record {
	v := flex.NewValue()
	appendTopics := func(wanted func(topicInitState) bool, appendRest func(topicInitState)) {
		ids := p.sortedTopicIDs(wanted)
		v = kbin.AppendCompactArrayLen(v, len(ids))
		for _, id := range ids {
			v = kbin.AppendCompactString(kbin.AppendUuid(v, id), p[id].name)
			appendRest(p[id])
			v = flex.EndStruct(v)
		}
	}
	appendTopics(func(t topicInitState) bool { return len(t.initializing) > 0 }, func(t topicInitState) { v = flex.AppendInt32s(v, t.initializing) })
	appendTopics(func(t topicInitState) bool { return len(t.initialized) > 0 }, func(t topicInitState) { v = flex.AppendInt32s(v, t.initialized) })
	appendTopics(func(t topicInitState) bool { return t.deleting }, func(topicInitState) {})
	return coordinator.Record{Key: flex.Key(keyStatePartitions, groupID), Value: flex.EndStruct(v)}
}

func readStatePartitions(v *flex.Reader) partitionsWithState {
	p := partitionsWithState{}
	readTopics := func(readRest func(*topicInitState)) {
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
	readTopics(func(t *topicInitState) { t.initializing = readNumbers() })
	readTopics(func(t *topicInitState) { t.initialized = readNumbers() })
	readTopics(func(t *topicInitState) { t.deleting = true })
	return p
}

// memberTombstones returns the records that delete a member. Kafka accepts them only in this order.
func memberTombstones(groupID, memberID string) []coordinator.Record {
	return []coordinator.Record{
		flex.Tombstone(keyCurrentAssignment, groupID, memberID),
		flex.Tombstone(keyTargetAssignment, groupID, memberID),
		flex.Tombstone(keyMember, groupID, memberID),
	}
}

// Tombstones implements group.TypedGroup. The last tombstone removes the group.
func (g *shareGroup) Tombstones() []coordinator.Record {
	return []coordinator.Record{
		flex.Tombstone(keyAssignmentEpoch, g.id), flex.Tombstone(keyStatePartitions, g.id), flex.Tombstone(keyGroupEpoch, g.id),
	}
}

// OwnsRecordType implements group.Type.
func (*Groups) OwnsRecordType(recordType int16) bool {
	return recordType >= keyMember && recordType <= keyStatePartitions
}

// Replay implements group.Type. After compaction, any record can be the first of its group or member.
func (gs *Groups) Replay(_ coordinator.RecordMetadata, recordType int16, r coordinator.Record) (string, error) {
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
	return groupID, flex.ReadValue(r.Value, func(v *flex.Reader) { gs.groups[groupID].replayValue(recordType, memberID, v) })
}

func (g *shareGroup) replayValue(recordType int16, memberID string, v *flex.Reader) {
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
		g.partitions = readStatePartitions(v)
		maps.DeleteFunc(g.calls, func(id assign.TopicID, _ shareCoordinatorCall) bool {
			_, known := g.partitions[id]
			return !known
		})
	}
	v.ReadTaggedFields(nil)
}

// replayTombstone applies a tombstone. A member or group that was deleted and created again may lack
// some of its tombstones, because compaction has removed them.
func (gs *Groups) replayTombstone(recordType int16, groupID, memberID string) {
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
	case keyCurrentAssignment: // The member's tombstone follows, or a new assignment.
	case keyStatePartitions:
		g.partitions = partitionsWithState{}
	}
}

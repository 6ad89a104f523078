package sharegroup

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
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

const memberStateStable = 0 // Members of a share group have no other state.

func encodeMemberRecord(groupID, memberID string, m member) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyMember, groupID, memberID), m.metadataFields)
}

func (m *member) metadataFields(c *wire.Codec) {
	c.NullableString(&m.rack)
	c.String(&m.clientID)
	c.String(&m.clientHost)
	c.StringSet(&m.topics)
	c.Tags()
}

func encodeGroupEpochRecord(groupID string, epoch int32, topicsHash int64) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyGroupEpoch, groupID), func(c *wire.Codec) { groupEpochFields(c, &epoch, &topicsHash) })
}

func groupEpochFields(c *wire.Codec, epoch *int32, topicsHash *int64) {
	c.Int32(epoch)
	c.Int64(topicsHash)
	c.Tags()
}

func encodeAssignmentEpochRecord(groupID string, epoch int32, atMs int64) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyAssignmentEpoch, groupID), assign.EpochFields(&epoch, &atMs))
}

func encodeTargetAssignmentRecord(groupID, memberID string, target assign.PartitionSet) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTargetAssignment, groupID, memberID), target.TargetFields)
}

func encodeCurrentAssignmentRecord(groupID, memberID string, m member) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyCurrentAssignment, groupID, memberID), m.assignmentFields)
}

func (m *member) assignmentFields(c *wire.Codec) {
	c.Int32(&m.epoch)
	c.Int32(&m.previousEpoch)
	c.Int8(new(int8(memberStateStable)))
	m.assigned.Fields(c, nil)
	c.Tags()
}

func encodeStatePartitionMetadataRecord(groupID string, p statePartitionMetadata) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyStatePartitions, groupID), p.fields)
}

// fields are three arrays of topics: initializing, initialized and deleting. A reader adds to p.
func (p statePartitionMetadata) fields(c *wire.Codec) {
	type status = topicInitializationStatus
	topics := func(listed func(status) bool, rest func(*status)) {
		ids := p.sortedTopicIDs(listed)
		wire.Array(c, &ids, 16+1+1, func(id *kafkaid.ID) {
			c.UUID(id)
			t := p[*id]
			c.String(&t.name)
			rest(&t)
			if c.Tags(); c.Reading() {
				t.initializing, t.initialized = sortedUnion(t.initializing, nil), sortedUnion(t.initialized, nil)
				p[*id] = t
			}
		})
	}
	topics(func(t status) bool { return len(t.initializing) > 0 }, func(t *status) { c.Int32s(&t.initializing) })
	topics(func(t status) bool { return len(t.initialized) > 0 }, func(t *status) { c.Int32s(&t.initialized) })
	topics(func(t status) bool { return t.deleting }, func(t *status) { t.deleting = true })
	c.Tags()
}

// memberTombstones returns the records that delete a member. Kafka accepts them only in this order.
func memberTombstones(groupID, memberID string) []coordinator.Record {
	return []coordinator.Record{
		coordinator.Tombstone(keyCurrentAssignment, groupID, memberID),
		coordinator.Tombstone(keyTargetAssignment, groupID, memberID),
		coordinator.Tombstone(keyMember, groupID, memberID),
	}
}

// Tombstones implements group.PluginGroup. The last tombstone removes the group.
func (g *shareGroup) Tombstones() []coordinator.Record {
	return []coordinator.Record{
		coordinator.Tombstone(keyAssignmentEpoch, g.id), coordinator.Tombstone(keyStatePartitions, g.id), coordinator.Tombstone(keyGroupEpoch, g.id),
	}
}

// OwnsRecordType implements group.ProtocolPlugin.
func (*Manager) OwnsRecordType(recordType int16) bool {
	return recordType >= keyMember && recordType <= keyStatePartitions
}

// Replay implements group.ProtocolPlugin. Any record may create its group or member, because log
// compaction may have removed the earlier records.
func (gs *Manager) Replay(_ coordinator.RecordMetadata, recordType int16, r coordinator.Record) (string, error) {
	key := kbin.Reader{Src: r.Key[2:]}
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
	return groupID, r.ReadValue(func(c *wire.Codec) { gs.groups[groupID].replayRecordValue(recordType, memberID, c) })
}

func (g *shareGroup) replayRecordValue(recordType int16, memberID string, c *wire.Codec) {
	g.settledMetadataVersion = 0
	switch m := g.members[memberID]; recordType {
	case keyMember:
		m.metadataFields(c)
		g.members[memberID] = m
	case keyGroupEpoch:
		groupEpochFields(c, &g.epoch, &g.topicsHash)
	case keyAssignmentEpoch:
		assign.EpochFields(&g.assignmentEpoch, &g.assignedAtMs)(c)
	case keyTargetAssignment:
		var target assign.PartitionSet
		target.TargetFields(c)
		g.target[memberID] = target
	case keyCurrentAssignment:
		m.assignmentFields(c)
		g.members[memberID] = m
	case keyStatePartitions:
		g.partitions = statePartitionMetadata{}
		g.partitions.fields(c)
		maps.DeleteFunc(g.calls, func(id kafkaid.ID, _ shareCoordinatorCall) bool {
			_, known := g.partitions[id]
			return !known
		})
	}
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

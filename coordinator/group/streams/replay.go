package streams

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// OwnsRecordType implements group.ProtocolPlugin.
func (*Coordinator) OwnsRecordType(recordType int16) bool {
	return recordType == keyGroup || keyMember <= recordType && recordType <= keyTopology
}

// Replay implements group.ProtocolPlugin. Any record may create its group or member, because log
// compaction may have removed the earlier records.
func (c *Coordinator) Replay(_ coordinator.RecordMetadata, recordType int16, r coordinator.Record) (string, error) {
	key := flex.NewReader(r.Key[2:])
	id, memberID := key.String(), ""
	if recordType == keyMember || recordType == keyTarget || recordType == keyCurrentAssignment {
		memberID = key.String()
	}
	if err := key.Complete(); err != nil {
		return id, err
	}
	g := c.groups[id]
	switch {
	case r.Value != nil:
		if g == nil {
			g = newStreamsGroup(id)
			c.groups[id] = g
		}
		return id, flex.ReadRecordValue(r.Value, func(v *flex.Reader) { g.replayRecordValue(recordType, memberID, v) })
	case recordType == keyGroup:
		delete(c.groups, id)
	case g != nil:
		g.replayTombstone(recordType, memberID)
	}
	return id, nil
}

func (g *streamsGroup) replayRecordValue(recordType int16, memberID string, r *flex.Reader) {
	switch recordType {
	case keyGroup:
		g.readGroupMetadataRecord(r)
	case keyMember:
		m := g.getMemberOrDefault(memberID)
		m.memberMetadata = readStructSkippingTags(r, readMemberMetadata)
		g.members[memberID] = m
	case keyTargetEpoch:
		g.targetEpoch, g.targetTimeMs = r.Int32(), r.ReadTaggedInt64(tagTargetTime)
	case keyTarget:
		g.targets[memberID] = readTasks(r, 0)
		r.ReadTaggedFields(nil)
	case keyCurrentAssignment:
		m := g.getMemberOrDefault(memberID)
		m.currentAssignment = readStructSkippingTags(r, readCurrentAssignment)
		g.members[memberID] = m
	case keyTopology:
		g.topology = buildTopologyLookupMaps(readStructSkippingTags(r, readTopology))
	}
}

func (g *streamsGroup) replayTombstone(recordType int16, memberID string) {
	switch recordType {
	case keyMember:
		delete(g.members, memberID)
		delete(g.reportedOffsets, memberID)
	case keyTargetEpoch:
		g.targetEpoch, g.targetTimeMs = firstGroupEpoch, 0
	case keyTarget:
		delete(g.targets, memberID)
	case keyCurrentAssignment:
		if m, ok := g.members[memberID]; ok {
			m.currentAssignment = currentAssignment{epoch: epochLeave, previousEpoch: epochLeave, state: stable}
			g.members[memberID] = m
		}
	case keyTopology:
		g.topology = newEmptyTopology()
	}
}

func (g *streamsGroup) readGroupMetadataRecord(r *flex.Reader) {
	g.epoch, g.topicsHash, g.assignmentConfigs = r.Int32(), r.Int64(), nil
	g.validatedTopologyEpoch, g.storedDescriptionEpoch, g.failedDescriptionEpoch = unset, unset, unset
	r.ReadTaggedFields(func(tag uint32, field *flex.Reader) {
		switch tag {
		case tagValidatedTopologyEpoch:
			g.validatedTopologyEpoch = field.Int32()
		case tagAssignmentConfigs:
			g.assignmentConfigs = readStringMap(field)
		case tagStoredDescriptionEpoch:
			g.storedDescriptionEpoch = field.Int32()
		case tagFailedDescriptionEpoch:
			g.failedDescriptionEpoch = field.Int32()
		}
	})
}

func readMemberMetadata(r *flex.Reader) (m memberMetadata) {
	m.instanceID, m.rackID = r.CompactNullableString(), r.CompactNullableString()
	m.clientID, m.clientHost = r.CompactString(), r.CompactString()
	m.rebalanceTimeoutMs, m.topologyEpoch, m.processID = r.Int32(), r.Int32(), r.CompactString()
	if r.Int8() != structIsNull {
		m.endpoint = &kmsg.Endpoint{Host: r.CompactString(), Port: r.Uint16()}
		r.ReadTaggedFields(nil)
	}
	m.tags = readStringMap(r)
	return m
}

func readCurrentAssignment(r *flex.Reader) currentAssignment {
	a := currentAssignment{epoch: r.Int32(), previousEpoch: r.Int32(), state: memberState(r.Int8())}
	a.assigned, a.revoking = readTasks(r, a.epoch), readTasks(r, a.epoch)
	return a
}

// readTasks reads one array of tasks for each role. Active tasks without a stored epoch get defaultEpoch.
func readTasks(r *flex.Reader, defaultEpoch int32) taskSet {
	tasks := make(taskSet)
	for taskRole := range roleCount {
		r.ReadArray(func() {
			subtopology, partitions := r.CompactString(), readArray(r, r.Int32)
			var epochs []int32
			r.ReadTaggedFields(func(tag uint32, field *flex.Reader) {
				if tag == tagTaskEpochs {
					epochs = readArray(field, field.Int32)
				}
			})
			for i, n := range partitions {
				switch task := newTaskWithRole(subtopology, n, taskRole); {
				case taskRole != active:
					tasks[task] = 0
				case len(epochs) == len(partitions):
					tasks[task] = epochs[i]
				default:
					tasks[task] = defaultEpoch
				}
			}
		})
	}
	return tasks
}

func readTopology(r *flex.Reader) *topology.Topology {
	return &topology.Topology{Epoch: r.Int32(), Subtopologies: readStructArray(r, readSubtopology)}
}

func readSubtopology(r *flex.Reader) topology.Subtopology {
	return topology.Subtopology{
		SubtopologyID:           r.CompactString(),
		SourceTopics:            readArray(r, r.CompactString),
		SourceTopicRegex:        readArray(r, r.CompactString),
		StateChangelogTopics:    readStructArray(r, readTopicInfo),
		RepartitionSinkTopics:   readArray(r, r.CompactString),
		RepartitionSourceTopics: readStructArray(r, readTopicInfo),
		CopartitionGroups:       readStructArray(r, readCopartitionGroup),
	}
}

func readCopartitionGroup(r *flex.Reader) topology.CopartitionGroup {
	return topology.CopartitionGroup{
		SourceTopics: readArray(r, r.Int16), SourceTopicRegex: readArray(r, r.Int16), RepartitionSourceTopics: readArray(r, r.Int16),
	}
}

func readTopicInfo(r *flex.Reader) kmsg.TopicInfo {
	return kmsg.TopicInfo{Topic: r.CompactString(), NumPartitions: r.Int32(), ReplicationFactor: r.Int16(), Configs: readStructArray(r, readKeyValue)}
}

func readKeyValue(r *flex.Reader) kmsg.TopicInfoConfig {
	return kmsg.TopicInfoConfig{Key: r.CompactString(), Value: r.CompactString()}
}

func readStringMap(r *flex.Reader) map[string]string {
	m := make(map[string]string)
	for _, pair := range readStructArray(r, readKeyValue) {
		m[pair.Key] = pair.Value
	}
	return m
}

// readStructSkippingTags reads the fields of a struct and skips its tagged fields.
func readStructSkippingTags[T any](r *flex.Reader, readFields func(*flex.Reader) T) T {
	v := readFields(r)
	r.ReadTaggedFields(nil)
	return v
}

func readStructArray[T any](r *flex.Reader, readFields func(*flex.Reader) T) []T {
	return readArray(r, func() T { return readStructSkippingTags(r, readFields) })
}

func readArray[T any](r *flex.Reader, readElement func() T) (list []T) {
	r.ReadArray(func() { list = append(list, readElement()) })
	return list
}

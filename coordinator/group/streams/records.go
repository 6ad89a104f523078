package streams

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// The record types of streams groups in __consumer_offsets, with Kafka's names.
const (
	keyGroup             = 17 // StreamsGroupMetadata.
	keyMember            = 19 // StreamsGroupMemberMetadata.
	keyTargetEpoch       = 20 // StreamsGroupTargetAssignmentMetadata.
	keyTarget            = 21 // StreamsGroupTargetAssignmentMember.
	keyCurrentAssignment = 22 // StreamsGroupCurrentMemberAssignment.
	keyTopology          = 23 // StreamsGroupTopology.
)

// The tag numbers of the tagged fields in streams group records.
const (
	tagValidatedTopologyEpoch = 0 // This tag and the next three are in keyGroup.
	tagAssignmentConfigs      = 1
	tagStoredDescriptionEpoch = 2
	tagFailedDescriptionEpoch = 3
	tagTargetTime             = 0 // In keyTargetEpoch.
	tagTaskEpochs             = 0 // In the tasks of keyCurrentAssignment.
)

// The values of the marker byte that precedes a nullable struct.
const structIsNull, structFollows = -1, 1

func (g *streamsGroup) encodeGroupMetadataRecord() coordinator.Record {
	optionalEpoch := func(tag uint32, epoch int32) flex.TaggedField {
		if epoch == unset {
			return flex.TaggedField{}
		}
		return flex.TaggedField{Tag: tag, Value: kbin.AppendInt32(nil, epoch)}
	}
	v := kbin.AppendInt64(kbin.AppendInt32(flex.NewRecordValue(), g.epoch), g.topicsHash)
	v = flex.AppendTaggedFields(v,
		optionalEpoch(tagValidatedTopologyEpoch, g.validatedTopologyEpoch),
		flex.TaggedField{Tag: tagAssignmentConfigs, Value: appendStringMap(nil, g.assignmentConfigs)},
		optionalEpoch(tagStoredDescriptionEpoch, g.storedDescriptionEpoch),
		optionalEpoch(tagFailedDescriptionEpoch, g.failedDescriptionEpoch))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyGroup, g.id), Value: v}
}

func (g *streamsGroup) encodeAssignmentEpochRecord() coordinator.Record {
	v := flex.AppendTaggedFields(kbin.AppendInt32(flex.NewRecordValue(), g.targetEpoch), flex.NewTaggedInt64(tagTargetTime, g.targetTimeMs))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyTargetEpoch, g.id), Value: v}
}

func encodeMemberRecord(groupID string, m member) coordinator.Record {
	v := kbin.AppendCompactNullableString(flex.NewRecordValue(), m.instanceID)
	v = kbin.AppendCompactNullableString(v, m.rackID)
	v = kbin.AppendCompactString(v, m.clientID)
	v = kbin.AppendCompactString(v, m.clientHost)
	v = kbin.AppendInt32(v, m.rebalanceTimeoutMs)
	v = kbin.AppendInt32(v, m.topologyEpoch)
	v = kbin.AppendCompactString(v, m.processID)
	if m.endpoint == nil {
		v = kbin.AppendInt8(v, structIsNull)
	} else {
		v = kbin.AppendCompactString(kbin.AppendInt8(v, structFollows), m.endpoint.Host)
		v = flex.AppendTaggedFields(kbin.AppendUint16(v, m.endpoint.Port))
	}
	return coordinator.Record{Key: flex.EncodeRecordKey(keyMember, groupID, m.id), Value: flex.AppendTaggedFields(appendStringMap(v, m.tags))}
}

func encodeTargetAssignmentRecord(groupID, memberID string, tasks taskSet) coordinator.Record {
	return coordinator.Record{Key: flex.EncodeRecordKey(keyTarget, groupID, memberID), Value: flex.AppendTaggedFields(appendTasks(flex.NewRecordValue(), tasks, keyTarget))}
}

func encodeCurrentAssignmentRecord(groupID string, m member) coordinator.Record {
	v := kbin.AppendInt32(flex.NewRecordValue(), m.epoch)
	v = kbin.AppendInt32(v, m.previousEpoch)
	v = kbin.AppendInt8(v, int8(m.state))
	v = appendTasks(v, m.assigned, keyCurrentAssignment)
	v = appendTasks(v, m.revoking, keyCurrentAssignment)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyCurrentAssignment, groupID, m.id), Value: flex.AppendTaggedFields(v)}
}

// appendTasks encodes the tasks as three arrays: active, standby and warm-up.
func appendTasks(b []byte, tasks taskSet, recordType int16) []byte {
	for r := range roleCount {
		b = appendArray(b, tasks.toTaskIDs(r), func(b []byte, ids kmsg.TaskIDs) []byte {
			b = flex.AppendInt32s(kbin.AppendCompactString(b, ids.SubtopologyID), ids.Partitions)
			if recordType == keyTarget || r != active {
				return flex.AppendTaggedFields(b)
			}
			epochs := appendArray(nil, ids.Partitions, func(b []byte, n int32) []byte {
				return kbin.AppendInt32(b, tasks[newTaskWithRole(ids.SubtopologyID, n, r)])
			})
			return flex.AppendTaggedFields(b, flex.TaggedField{Tag: tagTaskEpochs, Value: epochs})
		})
	}
	return b
}

func encodeTopologyRecord(groupID string, t *topology.Topology) coordinator.Record {
	v := appendArray(kbin.AppendInt32(flex.NewRecordValue(), t.Epoch), t.Subtopologies, appendSubtopology)
	return coordinator.Record{Key: flex.EncodeRecordKey(keyTopology, groupID), Value: flex.AppendTaggedFields(v)}
}

func appendSubtopology(b []byte, s topology.Subtopology) []byte {
	b = kbin.AppendCompactString(b, s.SubtopologyID)
	b = flex.AppendStrings(b, s.SourceTopics)
	b = flex.AppendStrings(b, s.SourceTopicRegex)
	b = appendArray(b, s.StateChangelogTopics, appendTopicInfo)
	b = flex.AppendStrings(b, s.RepartitionSinkTopics)
	b = appendArray(b, s.RepartitionSourceTopics, appendTopicInfo)
	return flex.AppendTaggedFields(appendArray(b, s.CopartitionGroups, func(b []byte, g topology.CopartitionGroup) []byte {
		b = appendArray(b, g.SourceTopics, kbin.AppendInt16)
		b = appendArray(b, g.SourceTopicRegex, kbin.AppendInt16)
		return flex.AppendTaggedFields(appendArray(b, g.RepartitionSourceTopics, kbin.AppendInt16))
	}))
}

func appendTopicInfo(b []byte, t kmsg.TopicInfo) []byte {
	b = kbin.AppendCompactString(b, t.Topic)
	b = kbin.AppendInt32(b, t.NumPartitions)
	b = kbin.AppendInt16(b, t.ReplicationFactor)
	return flex.AppendTaggedFields(appendArray(b, t.Configs, func(b []byte, c kmsg.TopicInfoConfig) []byte { return appendKeyValue(b, c.Key, c.Value) }))
}

func appendStringMap(b []byte, m map[string]string) []byte {
	return appendArray(b, sortedKeys(m), func(b []byte, key string) []byte { return appendKeyValue(b, key, m[key]) })
}

func appendKeyValue(b []byte, key, value string) []byte {
	return flex.AppendTaggedFields(kbin.AppendCompactString(kbin.AppendCompactString(b, key), value))
}

func appendArray[T any](b []byte, list []T, appendElement func([]byte, T) []byte) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, element := range list {
		b = appendElement(b, element)
	}
	return b
}

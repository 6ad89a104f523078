package streams

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
	"github.com/moldau-broker/moldau/internal/wire"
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
	tagTaskEpochs             = 0 // In the tasks of keyCurrentAssignment.
)

func (g *streamsGroup) encodeGroupMetadataRecord() coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyGroup, g.id), g.metadataFields)
}

func (g *streamsGroup) metadataFields(c *wire.Codec) {
	optionalEpoch := func(tag uint32, epoch *int32) wire.TaggedField {
		if c.Reading() {
			*epoch = unset
		}
		return wire.Tag(tag, *epoch != unset, func() { c.Int32(epoch) })
	}
	c.Int32(&g.epoch)
	if c.Int64(&g.topicsHash); c.Reading() {
		g.assignmentConfigs = nil
	}
	c.Tags(
		optionalEpoch(tagValidatedTopologyEpoch, &g.validatedTopologyEpoch),
		wire.Tag(tagAssignmentConfigs, true, func() { stringMapField(c, &g.assignmentConfigs) }),
		optionalEpoch(tagStoredDescriptionEpoch, &g.storedDescriptionEpoch),
		optionalEpoch(tagFailedDescriptionEpoch, &g.failedDescriptionEpoch),
	)
}

func (g *streamsGroup) encodeAssignmentEpochRecord() coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTargetEpoch, g.id), assign.EpochFields(&g.targetEpoch, &g.targetTimeMs))
}

func encodeMemberRecord(groupID string, m member) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyMember, groupID, m.id), m.memberMetadata.fields)
}

func (m *memberMetadata) fields(c *wire.Codec) {
	c.NullableString(&m.instanceID)
	c.NullableString(&m.rackID)
	c.String(&m.clientID)
	c.String(&m.clientHost)
	c.Int32(&m.rebalanceTimeoutMs)
	c.Int32(&m.topologyEpoch)
	c.String(&m.processID)
	wire.NullableStruct(c, &m.endpoint, -1, func(e *kmsg.Endpoint) {
		c.String(&e.Host)
		c.Uint16(&e.Port)
		c.Tags()
	})
	stringMapField(c, &m.tags)
	c.Tags()
}

func encodeTargetAssignmentRecord(groupID, memberID string, tasks taskSet) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTarget, groupID, memberID), func(c *wire.Codec) { targetFields(c, &tasks) })
}

func targetFields(c *wire.Codec, tasks *taskSet) {
	taskFields(c, tasks, false, 0)
	c.Tags()
}

func encodeCurrentAssignmentRecord(groupID string, m member) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyCurrentAssignment, groupID, m.id), m.currentAssignment.fields)
}

func (a *currentAssignment) fields(c *wire.Codec) {
	c.Int32(&a.epoch)
	c.Int32(&a.previousEpoch)
	c.Int8((*int8)(&a.state))
	taskFields(c, &a.assigned, true, a.epoch)
	taskFields(c, &a.revoking, true, a.epoch)
	c.Tags()
}

// taskFields are three arrays: active, standby and warm-up tasks. If withEpochs is set, a writer adds the
// epoch of each active task. A reader gives defaultEpoch to active tasks that have none.
func taskFields(c *wire.Codec, tasks *taskSet, withEpochs bool, defaultEpoch int32) {
	if c.Reading() {
		*tasks = make(taskSet)
	}
	for role := range roleCount {
		list := tasks.toTaskIDs(role)
		wire.Array(c, &list, 3, func(ids *kmsg.TaskIDs) {
			c.String(&ids.SubtopologyID)
			c.Int32s(&ids.Partitions)
			var epochs []int32
			c.Tags(wire.Tag(tagTaskEpochs, withEpochs && role == active, func() {
				for _, n := range ids.Partitions {
					epochs = append(epochs, (*tasks)[newTaskWithRole(ids.SubtopologyID, n, role)])
				}
				c.NullableInt32s(&epochs)
			}))
			if !c.Reading() {
				return
			}
			for i, n := range ids.Partitions {
				switch task := newTaskWithRole(ids.SubtopologyID, n, role); {
				case role != active:
					(*tasks)[task] = 0
				case len(epochs) == len(ids.Partitions):
					(*tasks)[task] = epochs[i]
				default:
					(*tasks)[task] = defaultEpoch
				}
			}
		})
	}
}

func encodeTopologyRecord(groupID string, t *topology.Topology) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTopology, groupID), func(c *wire.Codec) { topologyFields(c, t) })
}

func topologyFields(c *wire.Codec, t *topology.Topology) {
	c.Int32(&t.Epoch)
	wire.Array(c, &t.Subtopologies, 8, func(s *topology.Subtopology) { subtopologyFields(c, s) })
	c.Tags()
}

func subtopologyFields(c *wire.Codec, s *topology.Subtopology) {
	topicInfo := func(t *kmsg.TopicInfo) {
		c.String(&t.Topic)
		c.Int32(&t.NumPartitions)
		c.Int16(&t.ReplicationFactor)
		wire.Array(c, &t.Configs, 3, keyValueFields(c))
		c.Tags()
	}
	c.String(&s.SubtopologyID)
	c.Strings(&s.SourceTopics)
	c.Strings(&s.SourceTopicRegex)
	wire.Array(c, &s.StateChangelogTopics, 9, topicInfo)
	c.Strings(&s.RepartitionSinkTopics)
	wire.Array(c, &s.RepartitionSourceTopics, 9, topicInfo)
	wire.Array(c, &s.CopartitionGroups, 4, func(g *topology.CopartitionGroup) {
		wire.Array(c, &g.SourceTopics, 2, c.Int16)
		wire.Array(c, &g.SourceTopicRegex, 2, c.Int16)
		wire.Array(c, &g.RepartitionSourceTopics, 2, c.Int16)
		c.Tags()
	})
	c.Tags()
}

func keyValueFields(c *wire.Codec) func(*kmsg.TopicInfoConfig) {
	return func(pair *kmsg.TopicInfoConfig) {
		c.String(&pair.Key)
		c.String(&pair.Value)
		c.Tags()
	}
}

// stringMapField is an array of keys and values, sorted by key. Null reads as an empty map.
func stringMapField(c *wire.Codec, m *map[string]string) {
	pairs := []kmsg.TopicInfoConfig{}
	for _, key := range sortedKeys(*m) {
		pairs = append(pairs, kmsg.TopicInfoConfig{Key: key, Value: (*m)[key]})
	}
	if wire.NullableArray(c, &pairs, 3, keyValueFields(c)); c.Reading() {
		*m = make(map[string]string)
		for _, pair := range pairs {
			(*m)[pair.Key] = pair.Value
		}
	}
}

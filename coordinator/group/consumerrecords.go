package group

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/internal/flex"
)

// Record types of consumer groups. A key holds the type, the group id and, for most
// types, the member id or the regular expression. Values have version 0 and Kafka's
// flexible encoding.
const (
	keyEpoch       = 3  // The group's epoch and the hash of its topics.
	keyOldMetadata = 4  // The group's topics; no longer written, only deleted.
	keyMember      = 5  // A member's metadata and subscription.
	keyTargetEpoch = 6  // The epoch of the target assignment.
	keyTarget      = 7  // A member's target assignment.
	keyCurrent     = 8  // A member's current assignment.
	keyRegex       = 16 // The topics that match a regular expression.
	tagHash        = 0  // Tag of the topics hash in a keyEpoch record.
	tagClassic     = 0  // Tag of the classic member metadata in a keyMember record.
	tagAssignedAt  = 0  // Tag of the time in a keyTargetEpoch record.
	tagEpochs      = 0  // Tag of the assignment epochs of a topic in a keyCurrent record.
)

func groupEpochRecord(group string, epoch int32, hash int64) coordinator.Record {
	v := flex.AppendTaggedFields(kbin.AppendInt32(flex.NewRecordValue(), epoch), flex.NewTaggedInt64(tagHash, hash))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyEpoch, group), Value: v}
}

func memberMetadataRecord(group string, m *consumerMember) coordinator.Record {
	v := kbin.AppendCompactNullableString(flex.NewRecordValue(), m.instance)
	v = kbin.AppendCompactNullableString(v, m.rack)
	v = kbin.AppendCompactString(v, m.clientID)
	v = kbin.AppendCompactString(v, m.clientHost)
	v = flex.AppendStrings(v, m.topics)
	v = kbin.AppendCompactString(v, m.regex)
	v = kbin.AppendInt32(v, m.rebalanceMs)
	v = kbin.AppendCompactNullableString(v, m.assignor)
	if m.classic == nil {
		return coordinator.Record{Key: flex.EncodeRecordKey(keyMember, group, m.id), Value: flex.AppendTaggedFields(v, flex.TaggedField{Tag: tagClassic, Value: []byte{0}})}
	}
	c := kbin.AppendInt32([]byte{1}, m.classic.sessionMs) // The leading 1 marks the struct as not null.
	c = kbin.AppendCompactArrayLen(c, len(m.classic.protocols))
	for _, p := range m.classic.protocols {
		c = kbin.AppendCompactString(c, p.Name)
		c = flex.AppendTaggedFields(kbin.AppendCompactBytes(c, p.Metadata))
	}
	return coordinator.Record{Key: flex.EncodeRecordKey(keyMember, group, m.id), Value: flex.AppendTaggedFields(v, flex.TaggedField{Tag: tagClassic, Value: flex.AppendTaggedFields(c)})}
}

func targetAssignmentEpochRecord(group string, c *consumerGroup) coordinator.Record {
	v := flex.AppendTaggedFields(kbin.AppendInt32(flex.NewRecordValue(), c.assignmentEpoch), flex.NewTaggedInt64(tagAssignedAt, c.assignedAtMs))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyTargetEpoch, group), Value: v}
}

func targetAssignmentRecord(group, member string, p assign.PartitionSet) coordinator.Record {
	return coordinator.Record{
		Key: flex.EncodeRecordKey(keyTarget, group, member), Value: flex.AppendTaggedFields(flex.AppendPartitions(flex.NewRecordValue(), p)),
	}
}

func currentAssignmentRecord(group string, m *consumerMember) coordinator.Record {
	v := kbin.AppendInt32(flex.NewRecordValue(), m.epoch)
	v = kbin.AppendInt32(v, m.previousEpoch)
	v = kbin.AppendInt8(v, int8(m.state))
	v = appendPartitionsAndEpochs(v, m.assigned, m.assignmentEpochs)
	v = flex.AppendTaggedFields(appendPartitionsAndEpochs(v, m.revoking, m.assignmentEpochs))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyCurrent, group, m.id), Value: v}
}

func resolvedRegexRecord(group, regex string, r resolvedRegex) coordinator.Record {
	v := flex.AppendStrings(flex.NewRecordValue(), r.topics)
	v = kbin.AppendInt64(v, r.version)
	v = flex.AppendTaggedFields(kbin.AppendInt64(v, r.atMs))
	return coordinator.Record{Key: flex.EncodeRecordKey(keyRegex, group, regex), Value: v}
}

// appendPartitionsAndEpochs encodes the partitions p and appends them to b. If epochs is not nil, it
// also encodes the member epoch in which each partition was assigned.
func appendPartitionsAndEpochs(b []byte, p assign.PartitionSet, epochs map[topicPartition]int32) []byte {
	if epochs == nil {
		return flex.AppendPartitions(b, p)
	}
	b = kbin.AppendCompactArrayLen(b, len(p))
	for _, topic := range p.Topics() {
		b = flex.AppendInt32s(append(b, topic[:]...), p[topic])
		field := kbin.AppendCompactArrayLen(nil, len(p[topic]))
		for _, n := range p[topic] {
			field = kbin.AppendInt32(field, epochs[topicPartition{topic, n}])
		}
		b = flex.AppendTaggedFields(b, flex.TaggedField{Tag: tagEpochs, Value: field})
	}
	return b
}

// readPartitionsAndEpochs decodes a set of partitions. If the record also holds the member epoch in
// which each partition was assigned, it stores those values in the map epochs.
func readPartitionsAndEpochs(r *flex.Reader, epochs map[topicPartition]int32) assign.PartitionSet {
	p := make(assign.PartitionSet)
	r.ReadArray(func() {
		topic := r.Uuid()
		var numbers []int32 // In the order of the record, which may not be sorted.
		r.ReadArray(func() { numbers = append(numbers, r.Int32()) })
		for _, n := range numbers {
			p.Add(topic, n)
		}
		r.ReadTaggedFields(func(tag uint32, field *flex.Reader) {
			if tag == tagEpochs && int(field.CompactArrayLen()) == len(numbers) {
				for _, n := range numbers {
					epochs[topicPartition{topic, n}] = field.Int32()
				}
			}
		})
	})
	return p
}

func readClassicMemberMetadata(r *flex.Reader) *classicMemberMetadata {
	if r.Int8() <= 0 {
		return nil
	}
	c := &classicMemberMetadata{sessionMs: r.Int32()}
	r.ReadArray(func() {
		p := kmsg.JoinGroupRequestProtocol{Name: r.CompactString(), Metadata: r.CompactBytes()}
		r.ReadTaggedFields(nil)
		c.protocols = append(c.protocols, p)
	})
	r.ReadTaggedFields(nil)
	return c
}

// readMemberMetadata decodes a member metadata record into m.
func readMemberMetadata(r *flex.Reader, m *consumerMember) {
	m.instance, m.rack = r.CompactNullableString(), r.CompactNullableString()
	m.clientID, m.clientHost = r.CompactString(), r.CompactString()
	m.topics, m.regex = r.ReadSortedStrings(), ""
	if regex := r.CompactNullableString(); regex != nil {
		m.regex = *regex
	}
	m.rebalanceMs, m.assignor, m.classic = r.Int32(), r.CompactNullableString(), nil
	r.ReadTaggedFields(func(tag uint32, field *flex.Reader) {
		if tag == tagClassic {
			m.classic = readClassicMemberMetadata(field)
		}
	})
}

// readCurrentAssignment decodes a current-assignment record into m.
func readCurrentAssignment(r *flex.Reader, m *consumerMember) {
	m.epoch, m.previousEpoch, m.state = r.Int32(), r.Int32(), memberReconciliationState(r.Int8())
	if m.state < settled || m.state > unreleased {
		m.state = unknown // A newer release wrote a state that this one does not know.
	}
	m.assignmentEpochs = make(map[topicPartition]int32)
	m.assigned, m.revoking = readPartitionsAndEpochs(r, m.assignmentEpochs), readPartitionsAndEpochs(r, m.assignmentEpochs)
	if len(m.assignmentEpochs) == 0 {
		m.assignmentEpochs = nil
	}
	r.ReadTaggedFields(nil)
}

// replayConsumerGroupRecord applies a record of a consumer group.
func (s *Shard) replayConsumerGroupRecord(at coordinator.RecordMetadata, typ int16, r coordinator.Record) error {
	key := flex.NewReader(r.Key[2:])
	id, about := key.String(), ""
	if typ == keyMember || typ == keyTarget || typ == keyCurrent || typ == keyRegex {
		about = key.String()
	}
	if err := key.Complete(); err != nil {
		return fmt.Errorf("consumer group key of type %d at offset %d: %w", typ, at.Offset, err)
	}
	g := s.groups[id]
	if r.Value == nil {
		if g != nil && g.consumers != nil {
			s.replayConsumerGroupTombstone(g, typ, about)
		}
		return nil
	}
	if g == nil {
		g = newGroup(id, at.TimestampMs)
		s.groups[id] = g
	}
	if g.consumers == nil {
		g.consumers = newConsumerGroup()
	}
	if err := flex.ReadRecordValue(r.Value, func(v *flex.Reader) { g.consumers.replayRecord(typ, about, v) }); err != nil {
		return fmt.Errorf("record of type %d of consumer group %q at offset %d: %w", typ, id, at.Offset, err)
	}
	return nil
}

func (c *consumerGroup) replayRecord(typ int16, about string, v *flex.Reader) {
	switch typ {
	case keyEpoch:
		c.epoch, c.hash = v.Int32(), v.ReadTaggedInt64(tagHash)
	case keyOldMetadata:
		c.oldMetadata = true
		v.Src = nil // The content is not needed.
	case keyMember, keyCurrent:
		m := newConsumerMember(about)
		if old := c.members[about]; old != nil {
			*m = *old
		}
		if typ == keyMember {
			readMemberMetadata(v, m)
		} else {
			readCurrentAssignment(v, m)
		}
		c.putMember(m)
	case keyTargetEpoch:
		c.assignmentEpoch, c.assignedAtMs = v.Int32(), v.ReadTaggedInt64(tagAssignedAt)
	case keyTarget:
		c.target[about] = v.ReadPartitions()
		v.ReadTaggedFields(nil)
	case keyRegex:
		c.regexes[about] = resolvedRegex{topics: v.ReadSortedStrings(), version: v.Int64(), atMs: v.Int64()}
		v.ReadTaggedFields(nil)
	}
}

// replayConsumerGroupTombstone applies the tombstone of a consumer group record. When a whole group
// is deleted, the tombstone of its epoch record comes last.
func (s *Shard) replayConsumerGroupTombstone(g *group, typ int16, about string) {
	c := g.consumers
	switch typ {
	case keyEpoch:
		g.consumers, g.memory = nil, consumerGroupTransientState{}
		s.removeTombstonedGroupIfUnused(g)
	case keyOldMetadata:
		c.oldMetadata = false
	case keyMember:
		c.removeMember(about)
	case keyTargetEpoch:
		c.assignmentEpoch, c.assignedAtMs = 0, 0
	case keyTarget:
		delete(c.target, about)
	case keyCurrent:
		if old := c.members[about]; old != nil {
			m := *old
			m.epoch, m.previousEpoch, m.state, m.assigned, m.revoking = epochLeaves, epochLeaves, settled, nil, nil
			c.putMember(&m)
		}
	case keyRegex:
		delete(c.regexes, about)
	}
}

package group

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
)

// Record types of consumer groups. A key holds the type, the group id and, for most
// types, the member id or the regular expression. Values have version 0 and Kafka's
// flexible encoding.
const (
	keyEpoch          = 3  // The group's epoch and the hash of its topics.
	keyOldMetadata    = 4  // The group's topics; no longer written, only deleted.
	keyMember         = 5  // A member's metadata and subscription.
	keyTargetEpoch    = 6  // The epoch of the target assignment.
	keyTarget         = 7  // A member's target assignment.
	keyCurrent        = 8  // A member's current assignment.
	keyRegex          = 16 // The topics that match a regular expression.
	tagHash           = 0  // Tag of the topics hash in a keyEpoch record.
	tagClassic        = 0  // Tag of the classic member metadata in a keyMember record.
	tagAssignedAt     = 0  // Tag of the time in a keyTargetEpoch record.
	tagEpochs         = 0  // Tag of the assignment epochs of a topic in a keyCurrent record.
	consumerValue     = 0  // The schema version of all record values.
	consumerKeyFields = 2  // The maximum number of strings in a record key.
)

// consumerGroupRecordKey encodes a record key: the record type, the group id and, for most types, a
// member id or a regex.
func consumerGroupRecordKey(typ int16, parts ...string) []byte {
	key := binary.BigEndian.AppendUint16(nil, uint16(typ))
	for _, p := range parts {
		key = kbin.AppendString(key, p)
	}
	return key
}

func consumerGroupTombstone(typ int16, parts ...string) coordinator.Record {
	return coordinator.Record{Key: consumerGroupRecordKey(typ, parts...)}
}

// newRecordValue returns a new record value that holds only the version prefix.
func newRecordValue() []byte { return binary.BigEndian.AppendUint16(nil, consumerValue) }

// appendEmptyTaggedFields appends an empty tagged-fields section, which ends a struct in the flexible
// encoding.
func appendEmptyTaggedFields(b []byte) []byte { return append(b, 0) }

// appendSingleTaggedField appends a tagged-fields section with one field, which ends a struct in the
// flexible encoding.
func appendSingleTaggedField(b []byte, tag uint32, field []byte) []byte {
	b = kbin.AppendUvarint(append(b, 1), tag)
	b = kbin.AppendUvarint(b, uint32(len(field)))
	return append(b, field...)
}

// appendTaggedInt64 appends a tagged-fields section with one number, which is left out if it is 0.
func appendTaggedInt64(b []byte, tag uint32, n int64) []byte {
	if n == 0 {
		return appendEmptyTaggedFields(b)
	}
	return appendSingleTaggedField(b, tag, kbin.AppendInt64(nil, n))
}

func groupEpochRecord(group string, epoch int32, hash int64) coordinator.Record {
	v := appendTaggedInt64(kbin.AppendInt32(newRecordValue(), epoch), tagHash, hash)
	return coordinator.Record{Key: consumerGroupRecordKey(keyEpoch, group), Value: v}
}

func memberRecord(group string, m *consumerMember) coordinator.Record {
	v := kbin.AppendCompactNullableString(newRecordValue(), m.instance)
	v = kbin.AppendCompactNullableString(v, m.rack)
	v = kbin.AppendCompactString(v, m.clientID)
	v = kbin.AppendCompactString(v, m.clientHost)
	v = appendStrings(v, m.topics)
	v = kbin.AppendCompactString(v, m.regex)
	v = kbin.AppendInt32(v, m.rebalanceMs)
	v = kbin.AppendCompactNullableString(v, m.assignor)
	if m.classic == nil {
		return coordinator.Record{Key: consumerGroupRecordKey(keyMember, group, m.id), Value: appendSingleTaggedField(v, tagClassic, []byte{0})}
	}
	c := kbin.AppendInt32([]byte{1}, m.classic.sessionMs) // The leading 1 marks the struct as not null.
	c = kbin.AppendCompactArrayLen(c, len(m.classic.protocols))
	for _, p := range m.classic.protocols {
		c = kbin.AppendCompactString(c, p.Name)
		c = appendEmptyTaggedFields(kbin.AppendCompactBytes(c, p.Metadata))
	}
	return coordinator.Record{Key: consumerGroupRecordKey(keyMember, group, m.id), Value: appendSingleTaggedField(v, tagClassic, appendEmptyTaggedFields(c))}
}

func targetAssignmentEpochRecord(group string, c *consumerGroup) coordinator.Record {
	v := appendTaggedInt64(kbin.AppendInt32(newRecordValue(), c.assignmentEpoch), tagAssignedAt, c.assignedAtMs)
	return coordinator.Record{Key: consumerGroupRecordKey(keyTargetEpoch, group), Value: v}
}

func targetAssignmentRecord(group, member string, p assign.PartitionSet) coordinator.Record {
	return coordinator.Record{
		Key: consumerGroupRecordKey(keyTarget, group, member), Value: appendEmptyTaggedFields(appendPartitions(newRecordValue(), p, nil)),
	}
}

func currentAssignmentRecord(group string, m *consumerMember) coordinator.Record {
	v := kbin.AppendInt32(newRecordValue(), m.epoch)
	v = kbin.AppendInt32(v, m.previousEpoch)
	v = kbin.AppendInt8(v, int8(m.state))
	v = appendPartitions(v, m.assigned, m.assignmentEpochs)
	v = appendEmptyTaggedFields(appendPartitions(v, m.revoking, m.assignmentEpochs))
	return coordinator.Record{Key: consumerGroupRecordKey(keyCurrent, group, m.id), Value: v}
}

func resolvedRegexRecord(group, regex string, r resolvedRegex) coordinator.Record {
	v := appendStrings(newRecordValue(), r.topics)
	v = kbin.AppendInt64(v, r.version)
	v = appendEmptyTaggedFields(kbin.AppendInt64(v, r.atMs))
	return coordinator.Record{Key: consumerGroupRecordKey(keyRegex, group, regex), Value: v}
}

func appendStrings(b []byte, list []string) []byte {
	b = kbin.AppendCompactArrayLen(b, len(list))
	for _, s := range list {
		b = kbin.AppendCompactString(b, s)
	}
	return b
}

// appendPartitions appends a set of partitions, with their assignment epochs unless epochs is nil.
func appendPartitions(b []byte, p assign.PartitionSet, epochs map[topicPartition]int32) []byte {
	b = kbin.AppendCompactArrayLen(b, len(p))
	for _, topic := range p.Topics() {
		b = append(b, topic[:]...)
		b = kbin.AppendCompactArrayLen(b, len(p[topic]))
		for _, n := range p[topic] {
			b = kbin.AppendInt32(b, n)
		}
		if epochs == nil {
			b = appendEmptyTaggedFields(b)
			continue
		}
		field := kbin.AppendCompactArrayLen(nil, len(p[topic]))
		for _, n := range p[topic] {
			field = kbin.AppendInt32(field, epochs[topicPartition{topic, n}])
		}
		b = appendSingleTaggedField(b, tagEpochs, field)
	}
	return b
}

// recordValueReader decodes a record value. After a decoding error, all further reads return zero values.
type recordValueReader struct{ kbin.Reader }

// readTaggedFields reads the tagged fields of a struct and passes each field to the callback, if the
// callback is not nil.
func (r *recordValueReader) readTaggedFields(known func(tag uint32, field *recordValueReader)) {
	for range r.Uvarint() {
		tag, size := r.Uvarint(), r.Uvarint()
		field := recordValueReader{kbin.Reader{Src: r.Span(int(size))}}
		if !r.Ok() {
			return
		}
		if known != nil {
			known(tag, &field)
		}
	}
}

// readArray reads the length of a compact array, and calls the callback once per element to decode
// it.
func (r *recordValueReader) readArray(each func()) {
	for range max(0, r.CompactArrayLen()) {
		if each(); !r.Ok() {
			return
		}
	}
}

func (r *recordValueReader) readSortedStrings() (out []string) {
	r.readArray(func() { out = append(out, r.CompactString()) })
	slices.Sort(out)
	return slices.Compact(out)
}

// readTaggedInt64 reads a tagged-fields section and returns the number with the given tag, or 0.
func (r *recordValueReader) readTaggedInt64(wanted uint32) (n int64) {
	r.readTaggedFields(func(tag uint32, field *recordValueReader) {
		if tag == wanted {
			n = field.Int64()
		}
	})
	return n
}

// readPartitions reads a set of partitions. It adds their assignment epochs to epochs, unless that is nil.
func (r *recordValueReader) readPartitions(epochs map[topicPartition]int32) assign.PartitionSet {
	p := make(assign.PartitionSet)
	r.readArray(func() {
		topic := r.Uuid()
		var numbers []int32 // In the order of the record, which may not be sorted.
		r.readArray(func() { numbers = append(numbers, r.Int32()) })
		for _, n := range numbers {
			p.Add(topic, n)
		}
		r.readTaggedFields(func(tag uint32, field *recordValueReader) {
			if tag == tagEpochs && epochs != nil && int(field.CompactArrayLen()) == len(numbers) {
				for _, n := range numbers {
					epochs[topicPartition{topic, n}] = field.Int32()
				}
			}
		})
	})
	return p
}

func (r *recordValueReader) readClassicMemberMetadata() *classicMemberMetadata {
	if r.Int8() <= 0 {
		return nil
	}
	c := &classicMemberMetadata{sessionMs: r.Int32()}
	r.readArray(func() {
		p := kmsg.JoinGroupRequestProtocol{Name: r.CompactString(), Metadata: r.CompactBytes()}
		r.readTaggedFields(nil)
		c.protocols = append(c.protocols, p)
	})
	r.readTaggedFields(nil)
	return c
}

// readMember decodes a member metadata record into m.
func (r *recordValueReader) readMember(m *consumerMember) {
	m.instance, m.rack = r.CompactNullableString(), r.CompactNullableString()
	m.clientID, m.clientHost = r.CompactString(), r.CompactString()
	m.topics, m.regex = r.readSortedStrings(), ""
	if regex := r.CompactNullableString(); regex != nil {
		m.regex = *regex
	}
	m.rebalanceMs, m.assignor, m.classic = r.Int32(), r.CompactNullableString(), nil
	r.readTaggedFields(func(tag uint32, field *recordValueReader) {
		if tag == tagClassic {
			m.classic = field.readClassicMemberMetadata()
		}
	})
}

// readCurrentAssignment decodes a current-assignment record into m.
func (r *recordValueReader) readCurrentAssignment(m *consumerMember) {
	m.epoch, m.previousEpoch, m.state = r.Int32(), r.Int32(), memberReconciliationState(r.Int8())
	if m.state < settled || m.state > unreleased {
		m.state = unknown // A newer release wrote a state that this one does not know.
	}
	m.assignmentEpochs = make(map[topicPartition]int32)
	m.assigned, m.revoking = r.readPartitions(m.assignmentEpochs), r.readPartitions(m.assignmentEpochs)
	if len(m.assignmentEpochs) == 0 {
		m.assignmentEpochs = nil
	}
	r.readTaggedFields(nil)
}

// replayConsumerGroupRecord applies a record of a consumer group.
func (s *Shard) replayConsumerGroupRecord(at coordinator.RecordMetadata, typ int16, r coordinator.Record) error {
	key := recordValueReader{kbin.Reader{Src: r.Key[2:]}}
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
	v := &recordValueReader{kbin.Reader{Src: r.Value}}
	if version := v.Int16(); version != consumerValue {
		return fmt.Errorf("record of type %d of consumer group %q at offset %d has version %d; a newer release wrote it", typ, id, at.Offset, version)
	}
	g.consumers.replayRecord(typ, about, v)
	if !v.Ok() || len(v.Src) > 0 {
		return fmt.Errorf("record of type %d of consumer group %q at offset %d has the wrong length", typ, id, at.Offset)
	}
	return nil
}

func (c *consumerGroup) replayRecord(typ int16, about string, v *recordValueReader) {
	switch typ {
	case keyEpoch:
		c.epoch, c.hash = v.Int32(), v.readTaggedInt64(tagHash)
	case keyOldMetadata:
		c.oldMetadata = true
		v.Src = nil // The content is not needed.
	case keyMember, keyCurrent:
		m := newConsumerMember(about)
		if old := c.members[about]; old != nil {
			*m = *old
		}
		if typ == keyMember {
			v.readMember(m)
		} else {
			v.readCurrentAssignment(m)
		}
		c.putMember(m)
	case keyTargetEpoch:
		c.assignmentEpoch, c.assignedAtMs = v.Int32(), v.readTaggedInt64(tagAssignedAt)
	case keyTarget:
		c.target[about] = v.readPartitions(nil)
		v.readTaggedFields(nil)
	case keyRegex:
		c.regexes[about] = resolvedRegex{topics: v.readSortedStrings(), version: v.Int64(), atMs: v.Int64()}
		v.readTaggedFields(nil)
	}
}

// replayConsumerGroupTombstone applies the tombstone of a consumer group record. When a whole group
// is deleted, the tombstone of its epoch record comes last.
func (s *Shard) replayConsumerGroupTombstone(g *group, typ int16, about string) {
	c := g.consumers
	switch typ {
	case keyEpoch:
		g.consumers, g.memory = nil, consumerGroupTransientState{}
		s.removeGroupIfStateless(g)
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

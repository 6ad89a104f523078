package group

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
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
	tagEpochs      = 0  // Tag of the assignment epochs of a topic in a keyCurrent record.
)

func groupEpochRecord(group string, epoch int32, hash int64) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyEpoch, group), func(c *wire.Codec) { groupEpochFields(c, &epoch, &hash) })
}

func groupEpochFields(c *wire.Codec, epoch *int32, hash *int64) {
	c.Int32(epoch)
	c.Tags(c.TaggedInt64(tagHash, hash))
}

func memberMetadataRecord(group string, m *consumerMember) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyMember, group, m.id), m.metadataFields)
}

func (m *consumerMember) metadataFields(c *wire.Codec) {
	c.NullableString(&m.instance)
	c.NullableString(&m.rack)
	c.String(&m.clientID)
	c.String(&m.clientHost)
	c.StringSet(&m.topics)
	regex := &m.regex
	if c.NullableString(&regex); c.Reading() {
		m.regex, m.classic = *cmp.Or(regex, new("")), nil
	}
	c.Int32(&m.rebalanceMs)
	c.NullableString(&m.assignor)
	c.Tags(wire.Tag(tagClassic, true, func() { // Kafka writes this tag even if it is null.
		wire.NullableStruct(c, &m.classic, 0, func(classic *classicMemberMetadata) {
			c.Int32(&classic.sessionMs)
			wire.Array(c, &classic.protocols, 3, func(p *kmsg.JoinGroupRequestProtocol) {
				c.String(&p.Name)
				c.Bytes(&p.Metadata)
				c.Tags()
			})
			c.Tags()
		})
	}))
}

func targetAssignmentEpochRecord(group string, c *consumerGroup) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTargetEpoch, group), assign.EpochFields(&c.assignmentEpoch, &c.assignedAtMs))
}

func targetAssignmentRecord(group, member string, p assign.PartitionSet) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyTarget, group, member), p.TargetFields)
}

func currentAssignmentRecord(group string, m *consumerMember) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyCurrent, group, m.id), m.assignmentFields)
}

func (m *consumerMember) assignmentFields(c *wire.Codec) {
	c.Int32(&m.epoch)
	c.Int32(&m.previousEpoch)
	if c.Int8((*int8)(&m.state)); c.Reading() {
		m.assignmentEpochs = nil // The old map belongs to the member that m replaces.
		if m.state < settled || m.state > unreleased {
			m.state = unknown // A newer release wrote a state that this one does not know.
		}
	}
	// A topic may have a tag with the member epoch in which each of its partitions was assigned.
	tags := func(topic kafkaid.ID, partitions []int32) {
		c.Tags(wire.Tag(tagEpochs, m.assignmentEpochs != nil, func() {
			epochs := make([]int32, len(partitions))
			for i, n := range partitions {
				epochs[i] = m.assignmentEpochs[topicPartition{topic, n}]
			}
			if c.NullableInt32s(&epochs); !c.Reading() || len(epochs) != len(partitions) {
				return
			}
			for i, n := range partitions {
				if m.assignmentEpochs == nil {
					m.assignmentEpochs = make(map[topicPartition]int32)
				}
				m.assignmentEpochs[topicPartition{topic, n}] = epochs[i]
			}
		}))
	}
	m.assigned.Fields(c, tags)
	m.revoking.Fields(c, tags)
	c.Tags()
}

func resolvedRegexRecord(group, regex string, r resolvedRegex) coordinator.Record {
	return coordinator.NewRecord(coordinator.Key(keyRegex, group, regex), r.fields)
}

func (r *resolvedRegex) fields(c *wire.Codec) {
	c.StringSet(&r.topics)
	c.Int64(&r.version)
	c.Int64(&r.atMs)
	c.Tags()
}

// replayConsumerGroupRecord applies a record of a consumer group.
func (s *Shard) replayConsumerGroupRecord(at coordinator.RecordMetadata, typ int16, r coordinator.Record) error {
	key := kbin.Reader{Src: r.Key[2:]}
	id, about := key.String(), ""
	if typ == keyMember || typ == keyTarget || typ == keyCurrent || typ == keyRegex {
		about = key.String()
	}
	if err := key.Complete(); err != nil {
		return fmt.Errorf("consumer group key of type %d at offset %d: %w", typ, at.Offset, err)
	}
	s.markChanged(id)
	g := s.groups[id]
	if r.Value == nil {
		if g != nil && g.consumers != nil {
			s.replayConsumerGroupTombstone(g, typ, about)
		}
		return nil
	}
	if g == nil {
		g = s.addGroup(newGroup(id, at.TimestampMs))
	}
	if g.consumers == nil {
		g.consumers = newConsumerGroup()
	}
	if err := r.ReadValue(func(v *wire.Codec) { g.consumers.replayRecord(typ, about, v) }); err != nil {
		return fmt.Errorf("record of type %d of consumer group %q at offset %d: %w", typ, id, at.Offset, err)
	}
	return nil
}

func (c *consumerGroup) replayRecord(typ int16, about string, v *wire.Codec) {
	switch typ {
	case keyEpoch:
		groupEpochFields(v, &c.epoch, &c.hash)
	case keyOldMetadata:
		c.oldMetadata = true
		v.SkipRest() // The content is not needed.
	case keyMember, keyCurrent:
		m := newConsumerMember(about)
		if old := c.members[about]; old != nil {
			*m = *old
		}
		if typ == keyMember {
			m.metadataFields(v)
		} else {
			m.assignmentFields(v)
		}
		c.putMember(m)
	case keyTargetEpoch:
		assign.EpochFields(&c.assignmentEpoch, &c.assignedAtMs)(v)
	case keyTarget:
		var target assign.PartitionSet
		target.TargetFields(v)
		c.target[about] = target
	case keyRegex:
		var r resolvedRegex
		r.fields(v)
		c.regexes[about] = r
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
	if len(c.members)+len(c.target)+len(c.regexes) == 0 { // Maps keep their memory, and most groups that end are never used again.
		emptied := newConsumerGroup()
		emptied.epoch, emptied.hash, emptied.oldMetadata = c.epoch, c.hash, c.oldMetadata
		emptied.assignmentEpoch, emptied.assignedAtMs = c.assignmentEpoch, c.assignedAtMs
		*c = *emptied
	}
}

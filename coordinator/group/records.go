package group

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
)

// Types of the __consumer_offsets records that store committed offsets and classic groups. Each
// record key starts with its type. Kafka writes committed offsets with type 1. Type 0 has the same
// format as type 1.
const (
	keyOffsetV0      = 0
	keyOffset        = 1
	keyGroupMetadata = 2
)

// Versions of the record values that Kafka 4.2 writes. The coordinator can also read older
// versions.
const (
	offsetVersion       = 4 // The first version with a topic id.
	offsetExpireVersion = 1 // The only version with an expiration time.
	groupVersion        = 3 // The first version with instance ids. Version 4 only changes the encoding.
)

func offsetRecordKey(k offsetKey) []byte {
	key := kmsg.OffsetCommitKey{Version: keyOffset, Group: k.group, Topic: k.topic, Partition: k.partition}
	return key.AppendTo(nil)
}

func offsetRecord(k offsetKey, c committedOffset) coordinator.Record {
	v := kmsg.OffsetCommitValue{
		Version:         offsetVersion,
		Offset:          c.offset,
		LeaderEpoch:     c.leaderEpoch,
		Metadata:        c.metadata,
		CommitTimestamp: c.commitMs,
		ExpireTimestamp: c.expireMs,
		TopicID:         c.topicID,
	}
	if c.isCopy {
		offsetcopy.IsCopy.Put(&v.UnknownTags, true)
	}
	if c.expireMs >= 0 {
		v.Version = offsetExpireVersion
	}
	return coordinator.Record{Key: offsetRecordKey(k), Value: v.AppendTo(nil)}
}

func offsetTombstone(k offsetKey) coordinator.Record {
	return coordinator.Record{Key: offsetRecordKey(k)}
}

func groupRecordKey(id string) []byte {
	key := kmsg.GroupMetadataKey{Version: keyGroupMetadata, Group: id}
	return key.AppendTo(nil)
}

func groupTombstone(id string) coordinator.Record {
	return coordinator.Record{Key: groupRecordKey(id)}
}

// metadataRecord returns the GroupMetadata record of the group's current state.
func (g *group) metadataRecord() coordinator.Record {
	v := kmsg.GroupMetadataValue{
		Version:               groupVersion,
		ProtocolType:          g.protocolType,
		Generation:            g.generation,
		Protocol:              g.protocol,
		CurrentStateTimestamp: g.sinceMs,
	}
	if g.leader != "" {
		v.Leader = &g.leader
	}
	for _, m := range g.members {
		v.Members = append(v.Members, kmsg.GroupMetadataValueMember{
			MemberID:               m.id,
			InstanceID:             m.instance,
			ClientID:               m.clientID,
			ClientHost:             m.clientHost,
			RebalanceTimeoutMillis: m.rebalanceMs,
			SessionTimeoutMillis:   m.sessionMs,
			Subscription:           g.memberProtocolMetadata(m),
			Assignment:             m.assignment,
		})
	}
	return coordinator.Record{Key: groupRecordKey(g.id), Value: v.AppendTo(nil)}
}

// emptyGroupRecord returns the record of a new group without members.
func (g *group) emptyGroupRecord() coordinator.Record {
	v := kmsg.GroupMetadataValue{Version: groupVersion, CurrentStateTimestamp: g.sinceMs}
	return coordinator.Record{Key: groupRecordKey(g.id), Value: v.AppendTo(nil)}
}

// Replay implements coordinator.Shard. It skips unknown record types, because a newer
// release may have written them before a downgrade.
func (s *Shard) Replay(at coordinator.RecordMetadata, r coordinator.Record) error {
	s.replayed++
	if len(r.Key) < 2 {
		return fmt.Errorf("record at offset %d has a key of %d bytes, too short for a record type", at.Offset, len(r.Key))
	}
	switch typ := binary.BigEndian.Uint16(r.Key); typ {
	case keyOffsetV0, keyOffset:
		var key kmsg.OffsetCommitKey
		if err := key.ReadFrom(r.Key); err != nil {
			return fmt.Errorf("offset key at offset %d: %w", at.Offset, err)
		}
		return s.replayOffsetCommit(at, offsetKey{key.Group, key.Topic, key.Partition}, r.Value)
	case keyGroupMetadata:
		var key kmsg.GroupMetadataKey
		if err := key.ReadFrom(r.Key); err != nil {
			return fmt.Errorf("group key at offset %d: %w", at.Offset, err)
		}
		return s.replayGroupMetadata(at, key.Group, r.Value)
	case keyEpoch, keyOldMetadata, keyMember, keyTargetEpoch, keyTarget, keyCurrent, keyRegex:
		return s.replayConsumerGroupRecord(at, int16(typ), r)
	default:
		for _, owner := range s.types {
			if owner.OwnsRecordType(int16(typ)) {
				return s.replayPluginRecord(owner, at, int16(typ), r)
			}
		}
		s.skipUnknownRecord(at, typ)
		return nil
	}
}

// replayGroupMetadata applies a GroupMetadata record. While the coordinator is loading its partition, it
// also restores the classic group's members and state from the record. After loading this is
// unnecessary, because the code that wrote the record has already updated the group.
func (s *Shard) replayGroupMetadata(at coordinator.RecordMetadata, id string, value []byte) error {
	if value == nil {
		if g := s.groups[id]; g != nil {
			s.clearClassicGroupMetadata(g, at.TimestampMs)
		}
		return nil
	}
	v := kmsg.NewGroupMetadataValue()
	if err := v.ReadFrom(value); err != nil {
		return fmt.Errorf("group %q at offset %d: %w", id, at.Offset, err)
	}
	if v.Version < 2 {
		v.CurrentStateTimestamp = -1
	}
	g := s.groups[id]
	if g == nil {
		g = s.addGroup(newGroup(id, at.TimestampMs))
	}
	g.stored, g.storedBytes = &v, storedBytes+storedMemberBytes*len(v.Members)+2*len(value) // The members have a copy.
	s.markChanged(id)
	if !s.loaded {
		g.classicGroup = classicGroupFromRecord(&v)
	}
	return nil
}

// clearClassicGroupMetadata clears a group's classic metadata when its tombstone is replayed. If the group has
// offsets, it stays as a group that only stores offsets.
func (s *Shard) clearClassicGroupMetadata(g *group, nowMs int64) {
	g.stored, g.storedBytes = nil, 0
	s.markChanged(g.id)
	g.classicGroup = classicGroup{sinceMs: nowMs}
	if len(g.offsets) == 0 && len(g.open) == 0 && g.typed == nil {
		s.removeGroup(g)
	}
}

// decodeSubscribedTopics returns the topics in a consumer's encoded subscription. It works for every
// version of the format, because all versions start with the version number and the topic
// list.
func decodeSubscribedTopics(metadata []byte) (topics []string, ok bool) {
	if len(metadata) < 6 {
		return nil, false
	}
	n, rest := int32(binary.BigEndian.Uint32(metadata[2:])), metadata[6:]
	for range n {
		if len(rest) < 2 {
			return nil, false
		}
		size := int(binary.BigEndian.Uint16(rest))
		if rest = rest[2:]; len(rest) < size {
			return nil, false
		}
		topics = append(topics, string(rest[:size]))
		rest = rest[size:]
	}
	return topics, true
}

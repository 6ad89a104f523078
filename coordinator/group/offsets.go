package group

import (
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// committedOffset is one committed offset.
type committedOffset struct {
	offset      int64
	leaderEpoch int32 // -1 if the client did not send it.
	isCopy      bool  // It was committed with offsetcopy.IfOffset.
	metadata    string
	commitMs    int64
	expireMs    int64      // The expiration time; -1 if Config.OffsetsRetention applies.
	topicID     kafkaid.ID // Zero if the client did not send it.
	at          int64      // The offset of this commit's record in __consumer_offsets.
}

// replayOffsetCommit applies the record of a committed offset, or its tombstone.
func (s *Shard) replayOffsetCommit(at coordinator.RecordMetadata, k offsetKey, value []byte) error {
	if value == nil {
		s.dropOffset(k)
		return nil
	}
	v := kmsg.NewOffsetCommitValue()
	if err := v.ReadFrom(value); err != nil {
		return fmt.Errorf("offset of group %q topic %q partition %d at offset %d: %w", k.group, k.topic, k.partition, at.Offset, err)
	}
	c := committedOffset{
		offset:      v.Offset,
		leaderEpoch: -1,
		metadata:    v.Metadata,
		commitMs:    v.CommitTimestamp,
		expireMs:    -1,
		topicID:     v.TopicID,
		at:          at.Offset,
	}
	if v.Version >= 3 {
		c.leaderEpoch = v.LeaderEpoch
	}
	c.isCopy, _ = offsetcopy.IsCopy.Get(&v.UnknownTags)
	if v.Version == offsetExpireVersion {
		c.expireMs = v.ExpireTimestamp
	}
	g := s.groups[k.group]
	if g == nil {
		g = s.addGroup(newGroup(k.group, at.TimestampMs))
	}
	if at.ProducerID < 0 {
		s.putOffset(g, k, c)
		return nil
	}
	s.dropPendingOffset(at.ProducerID, k)
	if s.pending[at.ProducerID] == nil {
		s.pending[at.ProducerID] = make(map[offsetKey]committedOffset)
	}
	s.pending[at.ProducerID][k] = c
	s.memoryBytes += int64(pendingOffsetBytes + len(c.metadata))
	g.addPendingTxnOffset(k, at.ProducerID)
	return nil
}

// dropPendingOffset removes an offset from Shard.pending, if it is there.
func (s *Shard) dropPendingOffset(producer int64, k offsetKey) {
	c, ok := s.pending[producer][k]
	if !ok {
		return
	}
	s.memoryBytes -= int64(pendingOffsetBytes + len(c.metadata))
	if delete(s.pending[producer], k); len(s.pending[producer]) == 0 {
		delete(s.pending, producer)
	}
	s.groups[k.group].removePendingTxnOffset(k, producer)
}

// ReplayTxnMarker implements coordinator.Shard. When a transaction commits, its offsets take effect.
func (s *Shard) ReplayTxnMarker(producerID int64, _ int16, commit bool) {
	s.replayed++
	for k, c := range s.pending[producerID] {
		g := s.groups[k.group]
		s.dropPendingOffset(producerID, k)
		// The later record wins, not the later marker, because compaction keeps the later record
		// (Kafka's OffsetMetadataManager.replayEndTransactionMarker).
		if old, ok := g.offsets.get(k.topic, k.partition); commit && (!ok || old.at < c.at) {
			s.putOffset(g, k, c)
		}
		s.removeUnusedGroupDuringLoad(g)
	}
}

// dropOffset removes a committed offset, and any commits for the same key that are pending in
// open transactions.
func (s *Shard) dropOffset(k offsetKey) {
	g := s.groups[k.group]
	if g == nil {
		return
	}
	s.memoryBytes -= int64(g.offsets.remove(k.topic, k.partition))
	for producer := range g.open[k.topic][k.partition] {
		s.dropPendingOffset(producer, k)
	}
	s.removeUnusedGroupDuringLoad(g)
}

// removeUnusedGroupDuringLoad removes a group that has no metadata and no offsets left, but only while the
// shard is loading. After loading, such a group stays until the next cleanup, as in Kafka.
func (s *Shard) removeUnusedGroupDuringLoad(g *group) {
	if !s.loaded && g.stored == nil && g.isClassic() && len(g.offsets) == 0 && len(g.open) == 0 {
		s.removeGroup(g)
	}
}

func (s *Shard) putOffset(g *group, k offsetKey, c committedOffset) {
	s.memoryBytes += int64(g.offsets.put(k.topic, k.partition, c))
}

// addPendingTxnOffset records that an open transaction contains an offset for a partition.
func (g *group) addPendingTxnOffset(k offsetKey, producer int64) {
	if g.open == nil {
		g.open = make(map[string]map[int32]map[int64]struct{})
	}
	if g.open[k.topic] == nil {
		g.open[k.topic] = make(map[int32]map[int64]struct{})
	}
	if g.open[k.topic][k.partition] == nil {
		g.open[k.topic][k.partition] = make(map[int64]struct{})
	}
	g.open[k.topic][k.partition][producer] = struct{}{}
}

func (g *group) removePendingTxnOffset(k offsetKey, producer int64) {
	producers := g.open[k.topic][k.partition]
	if delete(producers, producer); len(producers) > 0 {
		return
	}
	if delete(g.open[k.topic], k.partition); len(g.open[k.topic]) == 0 {
		delete(g.open, k.topic)
	}
	if len(g.open) == 0 {
		g.open = nil
	}
}

func (g *group) hasPendingTxnOffset(topic string, partition int32) bool {
	return len(g.open[topic][partition]) > 0
}

// skipUnknownRecord ignores a record of an unknown type. It logs the first record of each type.
func (s *Shard) skipUnknownRecord(at coordinator.RecordMetadata, typ uint16) {
	if s.skipped[typ] {
		return
	}
	if s.skipped == nil {
		s.skipped = make(map[uint16]bool)
	}
	s.skipped[typ] = true
	s.cfg.Logger.Warn("skipped group records of an unknown type, which another release may have written",
		slog.Int("type", int(typ)), slog.Int64("first_offset", at.Offset))
}

package group

import (
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
)

// committedOffset is one committed offset.
type committedOffset struct {
	offset      int64
	leaderEpoch int32 // -1 if the client did not send it.
	isCopy      bool  // It was committed with offsetcopy.IfOffset.
	metadata    string
	commitMs    int64
	expireMs    int64    // The expiration time; -1 if Config.OffsetsRetention applies.
	topicID     [16]byte // Zero if the client did not send it.
	at          int64    // The offset of this commit's record in __consumer_offsets.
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
	if s.groups[k.group] == nil {
		s.groups[k.group] = newGroup(k.group, at.TimestampMs)
	}
	if at.ProducerID < 0 {
		s.groups[k.group].putOffset(k, c)
		return nil
	}
	if s.pending[at.ProducerID] == nil {
		s.pending[at.ProducerID] = make(map[offsetKey]committedOffset)
	}
	s.pending[at.ProducerID][k] = c
	s.groups[k.group].addPendingTxnOffset(k, at.ProducerID)
	return nil
}

// ReplayTxnMarker implements coordinator.Shard. When a transaction commits, its offsets take effect.
func (s *Shard) ReplayTxnMarker(producerID int64, _ int16, commit bool) {
	s.replayed++
	for k, c := range s.pending[producerID] {
		g := s.groups[k.group]
		g.removePendingTxnOffset(k, producerID)
		// The later record wins, not the later marker, because compaction keeps the later record
		// (Kafka's OffsetMetadataManager.replayEndTransactionMarker).
		if old, ok := g.offsets[k.topic][k.partition]; commit && (!ok || old.at < c.at) {
			g.putOffset(k, c)
		}
		s.removeUnusedGroupDuringLoad(g)
	}
	delete(s.pending, producerID)
}

// dropOffset removes a committed offset, and any commits for the same key that are pending in
// open transactions.
func (s *Shard) dropOffset(k offsetKey) {
	g := s.groups[k.group]
	if g == nil {
		return
	}
	if parts := g.offsets[k.topic]; parts != nil {
		if delete(parts, k.partition); len(parts) == 0 {
			delete(g.offsets, k.topic)
		}
	}
	for producer := range g.open[k.topic][k.partition] {
		if delete(s.pending[producer], k); len(s.pending[producer]) == 0 {
			delete(s.pending, producer)
		}
	}
	if parts := g.open[k.topic]; parts != nil {
		if delete(parts, k.partition); len(parts) == 0 {
			delete(g.open, k.topic)
		}
	}
	s.removeUnusedGroupDuringLoad(g)
}

// removeUnusedGroupDuringLoad removes a group that has no metadata and no offsets left, but only while the
// shard is loading. After loading, such a group stays until the next cleanup, as in Kafka.
func (s *Shard) removeUnusedGroupDuringLoad(g *group) {
	if !s.loaded && g.stored == nil && g.isClassic() && len(g.offsets) == 0 && len(g.open) == 0 {
		delete(s.groups, g.id)
	}
}

func (g *group) putOffset(k offsetKey, c committedOffset) {
	if g.offsets == nil {
		g.offsets = make(map[string]map[int32]committedOffset)
	}
	if g.offsets[k.topic] == nil {
		g.offsets[k.topic] = make(map[int32]committedOffset)
	}
	g.offsets[k.topic][k.partition] = c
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

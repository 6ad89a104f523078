package group

import (
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// cleanupBytes limits the total key size of the tombstones in one cleanup batch. The limit
// keeps the batch far below any sensible max.message.bytes, and lets other requests run
// between batches. Kafka also splits the records of a cleanup into several batches.
const cleanupBytes = 128 << 10

// offsetCleanupProgress tracks the progress of deleting expired offsets and the offsets of deleted topics.
// It is not persisted. After a failover, the next cleanup starts from the beginning, and the
// broker resends TopicsDeletedEvent if it got no reply.
type offsetCleanupProgress struct {
	expired string // The last group that the current cleanup has finished.
	topics  []topicOffsetCleanupTask

	// A cleanup has two passes if it finds overdue offsets. The first collects their partitions in wanted, and the
	// second has their logStarts.
	wanted       map[TopicPartition]struct{}
	logStarts    map[TopicPartition]int64
	nextEviction time.Time // See startEvictionIfScarce.
}

// topicOffsetCleanupTask tracks the unfinished deletion of committed offsets for one
// TopicsDeletedEvent.
type topicOffsetCleanupTask struct {
	TopicsDeletedEvent
	ticket coordinator.RequestID
	after  string
}

// onTopicsDeleted deletes the offsets of deleted topics.
func (s *Shard) onTopicsDeleted(t coordinator.RequestID, in TopicsDeletedEvent) {
	s.cleanup.topics = append(s.cleanup.topics, topicOffsetCleanupTask{TopicsDeletedEvent: in, ticket: t})
	if len(s.cleanup.topics) == 1 {
		s.cleanUpDeletedTopicOffsets()
	}
}

// cleanUpDeletedTopicOffsets writes one batch of tombstones for the offsets of deleted topics. If more
// offsets remain, it schedules the next batch immediately.
func (s *Shard) cleanUpDeletedTopicOffsets() {
	if len(s.cleanup.topics) == 0 {
		return
	}
	d := &s.cleanup.topics[0]
	ticket := d.ticket
	done := s.forEachGroupAfterID(&d.after, func(g *group) bool { return s.dropOffsetsOfDeletedTopics(g, d.TopicsDeletedEvent) })
	if done {
		s.queueReply(ticket, nil)
		s.cleanup.topics = s.cleanup.topics[1:]
	}
	if len(s.cleanup.topics) > 0 {
		s.setTimer(timerKey{kind: topicsTimer}, 0)
	}
	s.undo = func(_ int16, err error) {
		if !done {
			s.cleanup.topics = s.cleanup.topics[1:]
		}
		s.eff.Replies = append(s.eff.Replies, coordinator.Reply{To: ticket, Err: err})
		if len(s.cleanup.topics) > 0 {
			s.setTimer(timerKey{kind: topicsTimer}, 0)
		}
	}
}

// cleanUpExpiredOffsets writes one batch of tombstones for expired offsets and unused groups. If more remain,
// it schedules the next batch immediately. After the last batch, or if the append fails, the
// next cleanup runs after RetentionCheckInterval.
func (s *Shard) cleanUpExpiredOffsets() {
	pause := func(d time.Duration) { s.setTimer(timerKey{kind: cleanupTimer}, d) }
	visit := func(g *group) bool { return s.expireGroupOffsets(g, s.mayBeInLog) }
	if s.forEachGroupAfterID(&s.cleanup.expired, visit) {
		s.cleanup.expired = ""
		s.requestLogStarts()
		s.startEvictionIfScarce()
		pause(s.cfg.RetentionCheckInterval)
	} else {
		pause(0)
	}
	s.undo = func(int16, error) {
		s.cleanup.logStarts = nil
		pause(s.cfg.RetentionCheckInterval)
	}
}

// forEachGroupAfterID calls visit for each group whose id sorts after *after, in id order. It stores
// the id of each finished group in *after. If visit returns false, the iteration stops, and the next
// call resumes at the same group. The result is true if all groups are finished.
func (s *Shard) forEachGroupAfterID(after *string, visit func(*group) (done bool)) (done bool) {
	ids := sortedKeys(s.groups)
	first, found := slices.BinarySearch(ids, *after)
	if found && *after != "" {
		first++
	}
	for _, id := range ids[first:] {
		if !visit(s.groups[id]) {
			return false
		}
		*after = id
	}
	return true
}

// queueTombstonesIfUnderLimit queues tombstones for the next append to the log. If the queued records have
// already reached the size limit cleanupBytes, it queues nothing and returns false.
func (s *Shard) queueTombstonesIfUnderLimit(tombstones ...coordinator.Record) (wrote bool) {
	if s.written >= cleanupBytes {
		return false
	}
	s.queueRecords(tombstones...)
	return true
}

// dropOffsetsOfDeletedTopics deletes a group's offsets for deleted topics. It returns false if some of these
// offsets did not fit into the batch. An offset with a different topic id is kept, because it
// belongs to a new topic with the same name.
func (s *Shard) dropOffsetsOfDeletedTopics(g *group, d TopicsDeletedEvent) (done bool) {
	if tracker, ok := g.typed.(TopicDeletionHandler); ok && !s.queueTombstonesIfUnderLimit(tracker.RecordsForDeletedTopics(d.IDs)...) {
		return false
	}
	for i, topic := range d.Names {
		for _, p := range g.partitionsWithOffsets(topic) {
			k := offsetKey{g.id, topic, p}
			if d.IDs != nil && s.hasOffsetOfOtherTopic(g, k, d.IDs[i]) {
				continue
			}
			if !s.queueTombstonesIfUnderLimit(offsetTombstone(k)) {
				return false
			}
		}
	}
	return true
}

// hasOffsetOfOtherTopic also looks at the offsets of open transactions, because a tombstone would remove them, too.
func (s *Shard) hasOffsetOfOtherTopic(g *group, k offsetKey, id kafkaid.ID) bool {
	isOther := func(c committedOffset) bool { return c.topicID != (kafkaid.ID{}) && c.topicID != id }
	for producerID := range g.open[k.topic][k.partition] {
		if isOther(s.pending[producerID][k]) {
			return true
		}
	}
	c, _ := g.offsets.get(k.topic, k.partition)
	return isOther(c)
}

// expireGroupOffsets deletes a group's expired offsets, except those that keep returns true for. It also deletes the
// group if it has no members and no offsets left. It returns false if the deletions did not all fit into the current batch.
func (s *Shard) expireGroupOffsets(g *group, keep func(TopicPartition, committedOffset) bool) (done bool) {
	left := 0
	for p, c := range g.offsets.all() {
		if k := (offsetKey{g.id, p.Topic, p.Partition}); !s.isOffsetExpired(g, k, c) || keep(p, c) {
			left++
		} else if !s.queueTombstonesIfUnderLimit(offsetTombstone(k)) {
			return false
		}
	}
	if left == 0 && g.endsWithItsOffsets() {
		return s.queueTombstonesIfUnderLimit(g.tombstones()...)
	}
	return true
}

// endsWithItsOffsets reports whether only committed offsets can keep the group from being deleted.
func (g *group) endsWithItsOffsets() bool {
	return len(g.open) == 0 && g.isEmpty() && g.supportsOffsetCommits()
}

// isOffsetExpired reports whether Kafka would delete a committed offset. An offset never expires while a
// member subscribes to its topic. For an empty classic group, the retention period starts when
// the last member left; otherwise it starts at the time of the commit.
func (s *Shard) isOffsetExpired(g *group, k offsetKey, c committedOffset) bool {
	if g.hasPendingTxnOffset(k.topic, k.partition) || g.subscribesToTopic(k.topic) {
		return false
	}
	sinceMs := c.commitMs
	switch {
	case !g.isClassic(), g.protocolType == "":
	case g.state == empty:
		if g.sinceMs >= 0 {
			sinceMs = g.sinceMs
		}
		// The members of a copy work in another cluster. Only copies keep a group beyond its time, and Kafka would have made a new one.
		if c.isCopy || c.commitMs-sinceMs >= s.cfg.OffsetsRetention.Milliseconds() {
			sinceMs = max(sinceMs, c.commitMs)
		}
	case g.state == stable && g.usesConsumerProtocol() && g.subscribed != nil:
	default:
		return false
	}
	if c.expireMs >= 0 {
		return s.nowMs() >= c.expireMs
	}
	return s.nowMs()-sinceMs >= s.cfg.OffsetsRetention.Milliseconds()
}

// subscribesToTopic reports whether any member may be subscribed to the topic. The offsets of such a topic
// must not be deleted.
func (g *group) subscribesToTopic(topic string) bool {
	if owner, ok := g.typed.(OffsetCommittingGroup); ok {
		return owner.SubscribesToTopic(topic)
	}
	if g.consumers != nil {
		return g.consumers.isAnyMemberSubscribed(topic)
	}
	return g.isAnyMemberSubscribed(topic)
}

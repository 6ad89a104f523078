package group

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
)

// cleanupBytes bounds the keys of the tombstones that one cleanup step writes. Their
// batch then stays far below any sensible max.message.bytes, and other requests are
// handled between the steps. Kafka also splits the records of a cleanup into several
// batches.
const cleanupBytes = 128 << 10

// cleanup is the progress of cleanups. It is only in memory. After a failover, the next
// cleanup starts again, and the broker repeats TopicsDeleted if it got no reply.
type cleanup struct {
	expired string // The last group that the current cleanup has finished.
	topics  []deletedTopics
}

// deletedTopics is a TopicsDeleted in progress.
type deletedTopics struct {
	TopicsDeleted
	ticket coordinator.Ticket
	after  string
}

// topicsDeleted deletes the offsets of deleted topics.
func (s *Shard) topicsDeleted(t coordinator.Ticket, in TopicsDeleted) {
	s.cleanup.topics = append(s.cleanup.topics, deletedTopics{TopicsDeleted: in, ticket: t})
	if len(s.cleanup.topics) == 1 {
		s.cleanTopics()
	}
}

// cleanTopics runs one step of deleting offsets of deleted topics. If more is left, the
// next step follows at once.
func (s *Shard) cleanTopics() {
	if len(s.cleanup.topics) == 0 {
		return
	}
	d := &s.cleanup.topics[0]
	ticket := d.ticket
	done := s.walk(&d.after, func(g *group) bool { return s.cleanGroup(g, d.TopicsDeleted) })
	if done {
		s.reply(ticket, nil)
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

// clean runs one step of deleting expired offsets and unused groups. If more is left, the
// next step follows at once. After the last one, or if the log refused the records, the
// next cleanup waits for its time.
func (s *Shard) clean() {
	pause := func(d time.Duration) { s.setTimer(timerKey{kind: cleanupTimer}, d) }
	if s.walk(&s.cleanup.expired, s.expire) {
		s.cleanup.expired = ""
		pause(s.cfg.RetentionCheckInterval)
	} else {
		pause(0)
	}
	s.undo = func(int16, error) { pause(s.cfg.RetentionCheckInterval) }
}

// walk visits the groups after *after in order, and reports whether it reached the last
// one. visit returns false if the step has written enough; the next step then visits that
// group again.
func (s *Shard) walk(after *string, visit func(*group) (done bool)) (done bool) {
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

// remove writes tombstones, or returns false if the step has written enough.
func (s *Shard) remove(tombstones ...coordinator.Record) (wrote bool) {
	if s.written >= cleanupBytes {
		return false
	}
	s.write(tombstones...)
	return true
}

// cleanGroup deletes a group's offsets of deleted topics. It returns false if some are
// left. An offset with another topic id belongs to a new topic of the same name.
func (s *Shard) cleanGroup(g *group, d TopicsDeleted) (done bool) {
	var none [16]byte
	for i, topic := range d.Names {
		for _, p := range g.partitions(topic) {
			c := g.offsets[topic][p]
			if d.IDs != nil && c.topicID != none && c.topicID != d.IDs[i] {
				continue
			}
			if !s.remove(offsetTombstone(offsetKey{g.id, topic, p})) {
				return false
			}
		}
	}
	return true
}

// expire deletes a group's expired offsets, and the group if it is empty and has none
// left. It returns false if there is more to do.
func (s *Shard) expire(g *group) (done bool) {
	var gone []offsetKey
	left := 0
	for topic, parts := range g.offsets {
		for p, c := range parts {
			if k := (offsetKey{g.id, topic, p}); s.expired(g, k, c) {
				gone = append(gone, k)
			} else {
				left++
			}
		}
	}
	slices.SortFunc(gone, func(a, b offsetKey) int {
		return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
	for _, k := range gone {
		if !s.remove(offsetTombstone(k)) {
			return false
		}
	}
	if left == 0 && len(g.open) == 0 && g.isEmpty() {
		return s.remove(g.tombstones()...)
	}
	return true
}

// expired reports whether an offset can be deleted. That requires that no member
// subscribes to its topic. For an empty classic group, the retention time starts when the
// last member left, otherwise with the commit.
func (s *Shard) expired(g *group, k offsetKey, c committedOffset) bool {
	if g.isOpen(k.topic, k.partition) || g.reads(k.topic) {
		return false
	}
	sinceMs := c.commitMs
	switch {
	case g.consumers != nil, g.protocolType == "":
	case g.state == empty:
		if g.sinceMs >= 0 {
			sinceMs = g.sinceMs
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

// reads reports whether a member may read the topic, whose offsets must then be kept.
func (g *group) reads(topic string) bool {
	if g.consumers != nil {
		return g.consumers.subscribes(topic)
	}
	return g.isSubscribed(topic)
}

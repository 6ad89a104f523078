package group

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/runbook"
)

// This file has the rules of Config.KeepsOffsetsInLog. An offset is overdue if Kafka would have deleted it. A group
// without an offset skips records or repeats them, so an overdue offset stays until one of two things happens: its
// partition starts beyond it, which makes it useless, or memory is scarce.

// LogStartsRequest asks the broker for the log start offsets of partitions. The broker answers with a LogStartsResult,
// or not at all.
type LogStartsRequest struct{ Partitions []TopicPartition }

// LogStartsResult has the log start offsets that the broker could find out. The coordinator replies with nil.
type LogStartsResult struct{ Starts map[TopicPartition]int64 }

// NoLog is the log start offset of a partition that does not exist.
const NoLog = math.MaxInt64

// mayBeInLog reports whether an overdue offset must stay. An offset at the end of an empty log stays too, because the
// group has not read the records that arrive next.
func (s *Shard) mayBeInLog(p TopicPartition, c committedOffset) bool {
	if !s.cfg.KeepsOffsetsInLog || c.expireMs >= 0 { // A client that sets a retention time gets it.
		return false
	}
	if s.cleanup.logStarts == nil {
		if s.cleanup.wanted == nil {
			s.cleanup.wanted = map[TopicPartition]struct{}{}
		}
		s.cleanup.wanted[p] = struct{}{}
	}
	start, isKnown := s.cleanup.logStarts[p]
	return !isKnown || c.offset >= start
}

// requestLogStarts ends a pass of the cleanup. After a first pass, it asks for what the second one needs.
func (s *Shard) requestLogStarts() {
	if len(s.cleanup.wanted) > 0 {
		s.eff.Sends = append(s.eff.Sends, LogStartsRequest{slices.SortedFunc(maps.Keys(s.cleanup.wanted), func(a, b TopicPartition) int {
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
		})})
	}
	s.cleanup.wanted, s.cleanup.logStarts = nil, nil
}

// onLogStarts starts the second pass of the cleanup.
func (s *Shard) onLogStarts(t coordinator.RequestID, in LogStartsResult) {
	if len(in.Starts) > 0 {
		s.cleanup.expired, s.cleanup.wanted, s.cleanup.logStarts = "", nil, in.Starts
		s.setTimer(timerKey{kind: cleanupTimer}, 0)
	}
	s.queueReply(t, nil)
}

const (
	// evictionPause lets the other shards delete their oldest offsets too, before a shard turns to newer ones.
	evictionPause = time.Second
	// evictionRetry is the time after which a shard that has found nothing to delete looks again.
	evictionRetry = time.Minute
	// evictionShare limits one eviction to about this part of a shard's groups.
	evictionShare = 16
)

func (s *Shard) startEvictionIfScarce() {
	if s.memory.IsScarce() && !s.now.Before(s.cleanup.nextEviction) {
		s.cleanup.nextEviction = s.now.Add(evictionRetry)
		s.setTimer(timerKey{kind: evictTimer}, 0)
	}
}

// evictOverdueOffsets writes one batch of tombstones for what Kafka would have deleted, the longest unused groups first.
// It repeats until memory is no longer scarce.
func (s *Shard) evictOverdueOffsets() {
	if !s.memory.IsScarce() {
		s.cleanup.nextEviction = time.Time{}
		return
	}
	s.cleanup.nextEviction = s.now.Add(evictionRetry)
	overdue := s.findOverdueGroups()
	if len(overdue) == 0 {
		return
	}
	overdue = overdue[:min(len(overdue), 1+len(s.groups)/evictionShare)]
	for i, o := range overdue {
		if !s.expireGroupOffsets(o.group, func(TopicPartition, committedOffset) bool { return false }) {
			overdue = overdue[:i+1]
			break
		}
	}
	s.setTimer(timerKey{kind: evictTimer}, evictionPause)
	s.undo = func(int16, error) {} // If the append fails, only startEvictionIfScarce sets the timer again.
	if newest := overdue[len(overdue)-1]; s.cfg.KeepsOffsetsInLog && newest.lastCommitMs > 0 {
		s.cfg.Logger.Warn("offsets older than offsets.retention.minutes were deleted, because the coordinator's memory is running out",
			slog.Int("groups", len(overdue)), slog.String("newest_group", newest.id), runbook.TooManyGroups.Attr())
	}
}

type overdueGroup struct {
	*group

	lastCommitMs int64 // Of its overdue offsets; 0 if it has no offsets.
}

// findOverdueGroups returns the groups of which Kafka would have deleted something, the longest unused first.
func (s *Shard) findOverdueGroups() (found []overdueGroup) {
	for _, g := range s.groups {
		isOverdue, lastCommitMs := len(g.offsets)+len(g.pendingJoin) == 0 && g.endsWithItsOffsets(), int64(0)
		for p, c := range g.offsets.all() {
			if s.isOffsetExpired(g, offsetKey{g.id, p.Topic, p.Partition}, c) {
				isOverdue, lastCommitMs = true, max(lastCommitMs, c.commitMs)
			}
		}
		if isOverdue {
			found = append(found, overdueGroup{g, lastCommitMs})
		}
	}
	slices.SortFunc(found, func(a, b overdueGroup) int {
		return cmp.Or(cmp.Compare(a.lastCommitMs, b.lastCommitMs), cmp.Compare(a.id, b.id))
	})
	return found
}

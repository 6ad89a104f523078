package txn

import (
	"time"

	"github.com/moldau-broker/moldau/coordinator"
)

// The memory of a transactional id and of its parts, without their names.
const (
	idBytes, outcomeBytes      = 260, 64
	topicBytes, partitionBytes = 64, 6
)

// scarceExpirePause is the shortest time between two searches for expired ids that a lack of memory causes.
const scarceExpirePause = time.Minute

var _ coordinator.MemoryUser = (*Shard)(nil)

// MemoryBytes implements coordinator.MemoryUser.
func (s *Shard) MemoryBytes() int64 { return s.memoryBytes }

// memoryBytes is 0 for nil.
func (e *transactionalIDState) memoryBytes() int64 {
	if e == nil {
		return 0
	}
	n := idBytes + len(e.id) + partitionListBytes(e.topics)
	for _, o := range e.history {
		n += outcomeBytes + partitionListBytes(o.committed)
	}
	return int64(n)
}

func partitionListBytes(topics []TopicPartitions) (n int) {
	for _, t := range topics {
		n += topicBytes + len(t.Name) + partitionBytes*len(t.Partitions)
	}
	return n
}

// admitNewID reports whether there is memory for another transactional id. If memory is scarce, the expired ids do
// not wait for the next periodic cleanup.
func (s *Shard) admitNewID(id string) bool {
	if s.memory.IsScarce() && !s.now.Before(s.nextScarceExpire) {
		s.nextScarceExpire = s.now.Add(scarceExpirePause)
		s.setTimer(timerKey{kind: expireTimer}, 0)
	}
	if s.memory.IsFull() {
		s.eff.OverLimit = id
	}
	return !s.memory.IsFull()
}

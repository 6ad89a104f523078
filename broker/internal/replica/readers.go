package replica

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// A ReaderPosition returns the first offset of a partition that a reader has yet to read, or math.MaxInt64 if the reader
// does not need the partition. The log store calls it without a lock, for followers as well as for leaders, because each
// replica deletes by itself and may be the next leader. It must return at once. A result that is too low is safe.
type ReaderPosition func(topic string, partition int32) int64

// Readers lists the readers in this process that need every record of a topic. Compaction and retention
// wait for them, for at most moldau.compaction.hold.ms. The zero value is empty. Any goroutine
// may use it.
type Readers struct {
	mu struct {
		sync.Mutex

		positions []ReaderPosition
	}
}

// Add registers a reader for the life of the process. To be safe across a restart, call it before the log cleaner starts.
func (r *Readers) Add(position ReaderPosition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.positions = append(r.mu.positions, position)
}

func (r *Readers) firstUnread(topic string, partition int32) int64 {
	r.mu.Lock()
	positions := r.mu.positions
	r.mu.Unlock()
	first := int64(math.MaxInt64)
	for _, position := range positions {
		first = min(first, position(topic, partition))
	}
	return first
}

// DeletionHold has the times for which others need the tombstones and markers of a log. Any goroutine may use it.
type DeletionHold struct {
	untilMs        atomic.Int64
	lastCopyReadMs atomic.Int64
}

// KeepUntil makes the cleaner keep them as for an absent replica, and returns the previous time. The backup calls it
// while it catches up.
func (h *DeletionHold) KeepUntil(t time.Time) (previous time.Time) {
	return time.UnixMilli(h.untilMs.Swap(t.UnixMilli()))
}

// KeepForRebuild says that the rebuild of a follower has just got records from this leader.
func (h *DeletionHold) KeepForRebuild(now time.Time) { h.lastCopyReadMs.Store(now.UnixMilli()) }

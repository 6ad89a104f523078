package replica

import (
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/logstore"
)

// IsolationLevel limits what a reader sees.
type IsolationLevel int8

const (
	// Uncommitted readers see records below the high watermark. Kafka's read_uncommitted.
	Uncommitted IsolationLevel = iota
	// Committed readers see records below the last stable offset. Kafka's read_committed.
	Committed
	// LogEnd lets a reader see all records up to the log end offset. Followers use this isolation
	// level.
	LogEnd
	// LogEndAndWatermark is only for Partition.Watch. It is LogEnd for a follower that serves consumers,
	// and so also waits for a new high watermark.
	LogEndAndWatermark
	// OnlyBucket is only for Partition.Watch. It waits for what a reader has asked of the bucket.
	OnlyBucket
)

// FetchWaiter lets one fetch session wait for changes in any number of partitions. Partition.Watch
// registers it with a partition. When that partition changes, its PartitionWatch is added to the
// FetchWaiter's list of changes. Methods may be called concurrently, but only one goroutine may
// receive from WakeupChan.
type FetchWaiter struct {
	wake chan struct{}

	mu struct {
		sync.Mutex
		changed []*PartitionWatch // Without duplicates.
	}
}

// NewFetchWaiter returns a FetchWaiter that does not watch any partition yet.
func NewFetchWaiter() *FetchWaiter { return &FetchWaiter{wake: make(chan struct{}, 1)} }

// WakeupChan returns a channel that is signaled when a watched partition has new readable records or a
// new leader. Spurious wakeups are possible.
func (w *FetchWaiter) WakeupChan() <-chan struct{} { return w.wake }

// DrainChangedPartitions appends to dst the watches whose partitions changed since the last call, and
// resets them to unchanged.
//
// The result may include changes that did not signal WakeupChan. For example, a new log start
// offset belongs in the next fetch response, but does not wake a waiting fetch.
func (w *FetchWaiter) DrainChangedPartitions(dst []*PartitionWatch) []*PartitionWatch {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.mu.changed {
		c.mark.Store(unmarked)
	}
	dst = append(dst, w.mu.changed...)
	clear(w.mu.changed)
	w.mu.changed = w.mu.changed[:0]
	return dst
}

// markPartitionChanged adds c to the list of changed watches, and signals WakeupChan if wake is true. While c
// is in the list, a repeated call returns without taking a lock. This matters for abandoned fetch
// sessions, whose watches stay in the list and are marked again on every change.
func (w *FetchWaiter) markPartitionChanged(c *PartitionWatch, wake bool) {
	want := marked
	if wake {
		want = woken
	}
	if c.mark.Load() >= want {
		return // Already marked, so the next DrainChangedPartitions will report this change.
	}
	w.mu.Lock()
	if c.mark.Load() == unmarked {
		w.mu.changed = append(w.mu.changed, c)
	}
	c.mark.Store(max(want, c.mark.Load()))
	w.mu.Unlock()
	if wake {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// PartitionWatch is the subscription of a waiting fetch (FetchWaiter) to changes of one partition.
type PartitionWatch struct {
	// Tag is the value passed to Partition.Watch.
	Tag any

	waiter    *FetchWaiter
	isolation IsolationLevel
	mark      atomic.Int32 // Written with waiter.mu held.

	in         *partitionWatchList
	prev, next *PartitionWatch // List links; guarded by the mutex of the partitionWatchList.
}

// These values of PartitionWatch.mark record whether the FetchWaiter has been notified of a change.
const (
	unmarked int32 = iota
	marked         // The watch is in waiter.mu.changed.
	woken          // Marked, and FetchWaiter.WakeupChan was also signaled.
)

// partitionWatchList is a linked list of a partition's watches, the oldest first.
type partitionWatchList struct {
	sync.Mutex
	first, last *PartitionWatch
	ended       bool // This broker no longer has the partition.
}

// Stop ends the watch. It may be called repeatedly.
func (c *PartitionWatch) Stop() {
	if c.in == nil {
		return
	}
	c.in.Lock()
	defer c.in.Unlock()
	if link := c.in.linkAfter(c.prev); *link == c {
		*link, *c.in.linkBefore(c.next) = c.next, c.prev
		c.prev, c.next = nil, nil
	}
}

// linkAfter returns the pointer to the watch after c. nil stands for both ends of the list.
func (ws *partitionWatchList) linkAfter(c *PartitionWatch) **PartitionWatch {
	if c == nil {
		return &ws.first
	}
	return &c.next
}

func (ws *partitionWatchList) linkBefore(c *PartitionWatch) **PartitionWatch {
	if c == nil {
		return &ws.last
	}
	return &c.prev
}

// partitionChangeFlags is a bit set that describes which properties of a partition have changed.
type partitionChangeFlags uint8

const (
	changedEnd partitionChangeFlags = 1 << iota
	changedWatermark
	changedStable
	changedStart
	changedISR
	changedRole   // The leader, leader epoch or offline status changed.
	changedBucket // Something that a reader has waited for has come from the bucket.
)

// wakingChanges maps each IsolationLevel to the partition changes that wake a waiting fetch.
var wakingChanges = [...]partitionChangeFlags{
	Uncommitted: changedWatermark | changedRole | changedBucket,
	Committed:   changedStable | changedRole | changedBucket,
	LogEnd:      changedEnd | changedRole,

	LogEndAndWatermark: changedEnd | changedWatermark | changedRole,
	OnlyBucket:         changedBucket | changedRole,
}

// rereadChanges lists the changes after which a fetch session must read the partition again. A new
// high watermark, log start offset or leader must appear in the next fetch response. An ISR change is
// included because a removed follower can rejoin the ISR only when its fetch reads the partition.
const rereadChanges = changedWatermark | changedStart | changedRole | changedISR

func (ws *partitionWatchList) notifyPartitionChanged(what partitionChangeFlags) {
	ws.Lock()
	defer ws.Unlock()
	for c := ws.first; c != nil; c = c.next {
		if wake := what&wakingChanges[c.isolation] != 0; wake || what&rereadChanges != 0 {
			c.waiter.markPartitionChanged(c, wake)
		}
	}
}

// notifyPartitionRemoved tells all fetches that watch the partition that it was removed from this broker.
func (ws *partitionWatchList) notifyPartitionRemoved() {
	ws.notifyPartitionChanged(changedRole)
	ws.Lock()
	ws.ended = true
	ws.Unlock()
}

// watchedOffsets holds the offsets of a log as its watches know them.
type watchedOffsets struct{ start, end, watermark, stable int64 }

// update adopts the present offsets, and returns which have changed.
func (w *watchedOffsets) update(log *logstore.Log) (what partitionChangeFlags) {
	m, was := watchedOffsets{log.StartOffset(), log.EndOffset(), log.HighWatermark(), log.LastStableOffset()}, *w
	*w = m
	if m.end != was.end {
		what |= changedEnd
	}
	if m.watermark != was.watermark {
		what |= changedWatermark
	}
	if m.stable != was.stable {
		what |= changedStable
	}
	if m.start != was.start {
		what |= changedStart
	}
	return what
}

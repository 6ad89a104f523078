package replica

import (
	"math"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/logdir"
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

// readerWaitOnFullDisk limits the wait for readers while producers are rejected. It is not 0, because a reader that keeps
// up must not lose records when another program fills the disk for a moment.
const readerWaitOnFullDisk = time.Hour

// readerHold returns the first offset that the readers lack of a partition in a directory, and how long it waits for them.
func (o *Options) readerHold(d *logdir.Dir, topic string, partition int32) (unread int64, wait time.Duration) {
	if o.Readers == nil {
		return math.MaxInt64, 0
	}
	wait = o.Timing.CompactionHold
	if d.Usage().Full {
		wait = min(wait, readerWaitOnFullDisk)
	}
	return o.Readers.firstUnread(topic, partition), wait
}

package coordinator

import (
	"log/slog"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
)

// MemoryUser is an optional interface of a Shard whose state clients can grow. The Runtime adds up the memory of its
// shards, and passes the result in CallContext.Memory. The shard decides what to delete and what to refuse.
type MemoryUser interface {
	// MemoryBytes estimates the memory of the shard's state. The Runtime calls it after each input.
	MemoryBytes() int64
}

// MemoryFill is the used share of a memory limit: 0 is none of it, and 1 is all. It is 0 if there is no limit.
type MemoryFill float64

// The levels of a MemoryFill. The alert MoldauCoordinatorMemoryHigh has the first one too.
const (
	memoryHigh      MemoryFill = 0.7
	memoryScarce    MemoryFill = 0.9
	memoryFull      MemoryFill = 1
	memoryExhausted MemoryFill = 1.5
)

// IsScarce reports whether a shard should delete at once what Apache Kafka would let expire.
func (f MemoryFill) IsScarce() bool { return f >= memoryScarce }

// IsFull reports whether a shard must refuse new groups and transactional ids.
func (f MemoryFill) IsFull() bool { return f >= memoryFull }

// IsExhausted reports whether a shard must also refuse to store more offsets for the groups that it has.
func (f MemoryFill) IsExhausted() bool { return f >= memoryExhausted }

// The shortest times between two warnings of one kind.
const (
	highMemoryWarningPause = 10 * time.Minute
	refusalWarningPause    = 10 * time.Second
)

// memoryAccount pools the memory of the shards of a Runtime, so that a shard with one large group can use what the
// others leave. Any goroutine may use it.
type memoryAccount struct {
	opts *Options

	mu struct {
		sync.Mutex

		used, limit                         int64
		nextHighWarning, nextRefusalWarning time.Time
	}
}

// add changes the used bytes and their limit.
func (m *memoryAccount) add(used, limit int64) {
	m.mu.Lock()
	m.mu.used += used
	m.mu.limit += limit
	m.opts.Metrics.MemoryBytes.Set(float64(m.mu.used))
	m.opts.Metrics.MemoryLimit.Set(float64(m.mu.limit))
	warns := used > 0 && m.fillLocked() >= memoryHigh && isDue(&m.mu.nextHighWarning, highMemoryWarningPause)
	used, limit = m.mu.used, m.mu.limit
	m.mu.Unlock()
	if warns {
		m.opts.Logger.Warn("the coordinator's memory is running out; at its limit, new groups or transactional ids are refused",
			slog.Int64("used_bytes", used), slog.Int64("limit_bytes", limit), runbook.TooManyGroups.Attr())
	}
}

func (m *memoryAccount) fill() MemoryFill {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.fillLocked()
}

func (m *memoryAccount) fillLocked() MemoryFill {
	if m.mu.limit == 0 {
		return 0
	}
	return MemoryFill(m.mu.used) / MemoryFill(m.mu.limit)
}

// reportRefusal handles Effects.OverLimit.
func (m *memoryAccount) reportRefusal(id string) {
	m.opts.Metrics.OverLimit.Inc()
	m.mu.Lock()
	warns := isDue(&m.mu.nextRefusalWarning, refusalWarningPause)
	m.mu.Unlock()
	if warns {
		m.opts.Logger.Warn("a new group, offset or transactional id was refused, because the coordinator has reached its memory limit (moldau.coordinator.memory.bytes)",
			slog.String("id", id), runbook.TooManyGroups.Attr())
	}
}

// isDue reports whether the time next has come. If so, it moves that time to the end of a new pause.
func isDue(next *time.Time, pause time.Duration) bool {
	now := time.Now()
	if now.Before(*next) {
		return false
	}
	*next = now.Add(pause)
	return true
}

// reportMemory brings the Runtime's account up to date with the actor's shard, which may be nil.
func (a *shardActor) reportMemory() {
	var bytes int64
	if user, ok := a.shard.(MemoryUser); ok {
		bytes = user.MemoryBytes()
	}
	if bytes != a.memoryBytes {
		a.rt.memory.add(bytes-a.memoryBytes, 0)
		a.memoryBytes = bytes
	}
}

package registry

import (
	"context"
	"sync"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// generationBytes is half of the memory of a memo.
const generationBytes = 16 << 20

// parseCache keeps parsed schemas, their summaries, and the indexes of those. Any goroutine may use it, and the zero value is ready.
type parseCache struct {
	schemas   memo[state.ParseKey, *schema.Schema]
	summaries memo[state.ParseKey, *state.Summary]
	indexes   memo[state.IndexKey, *state.Index]
}

// until returns the cache for one request. It ends that request when ctx is done, which bounds the time that
// the request can spend on a subject with many versions.
func (c *parseCache) until(ctx context.Context) state.Cache {
	return state.Cache{Schemas: c.schemas.until(ctx), Summaries: c.summaries.until(ctx), Indexes: c.indexes.until(ctx)}
}

// memo keeps the values that were used last. When the young generation is full, it becomes the old one.
type memo[K comparable, T interface{ Size() int }] struct {
	mu struct {
		sync.Mutex

		young, old map[K]T
		youngBytes int
	}
}

func (m *memo[K, T]) until(ctx context.Context) state.Memo[K, T] {
	return func(key K, compute func() (T, error)) (value T, err error) {
		if ctx.Err() != nil {
			return value, state.Errorf(state.TimedOut, "The time was up before all versions of the subject were compared.")
		}
		value, found := m.get(key)
		if !found {
			if value, err = compute(); err == nil {
				m.put(key, value)
			}
		}
		return value, err
	}
}

func (m *memo[K, T]) get(key K) (value T, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value, found = m.mu.young[key]; !found {
		if value, found = m.mu.old[key]; found {
			m.putLocked(key, value)
		}
	}
	return value, found
}

func (m *memo[K, T]) put(key K, value T) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value.Size() <= generationBytes {
		m.putLocked(key, value)
	}
}

func (m *memo[K, T]) putLocked(key K, value T) {
	if m.mu.youngBytes += value.Size(); m.mu.young == nil || m.mu.youngBytes > generationBytes {
		m.mu.old, m.mu.young, m.mu.youngBytes = m.mu.young, map[K]T{}, value.Size()
	}
	m.mu.young[key] = value
}

package registry

import (
	"context"
	"sync"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// generationBytes is half of the memory of a memo.
const generationBytes = 16 << 20

// parseCache keeps parsed schemas, and their summaries. Any goroutine may use it, and the zero value is ready.
type parseCache struct {
	schemas   memo[*schema.Schema]
	summaries memo[*state.Summary]
}

// until returns the cache for one request. It ends that request when ctx is done, which bounds the time that
// the request can spend on a subject with many versions.
func (c *parseCache) until(ctx context.Context) state.Cache {
	return state.Cache{Schemas: c.schemas.until(ctx), Summaries: c.summaries.until(ctx)}
}

// memo keeps the values that were used last. When the young generation is full, it becomes the old one.
type memo[T interface{ Size() int }] struct {
	mu struct {
		sync.Mutex

		young, old map[state.ParseKey]T
		youngBytes int
	}
}

func (m *memo[T]) until(ctx context.Context) state.Memo[T] {
	return func(key state.ParseKey, compute func() (T, error)) (value T, err error) {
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

func (m *memo[T]) get(key state.ParseKey) (value T, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value, found = m.mu.young[key]; !found {
		if value, found = m.mu.old[key]; found {
			m.putLocked(key, value)
		}
	}
	return value, found
}

func (m *memo[T]) put(key state.ParseKey, value T) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value.Size() <= generationBytes {
		m.putLocked(key, value)
	}
}

func (m *memo[T]) putLocked(key state.ParseKey, value T) {
	if m.mu.youngBytes += value.Size(); m.mu.young == nil || m.mu.youngBytes > generationBytes {
		m.mu.old, m.mu.young, m.mu.youngBytes = m.mu.young, map[state.ParseKey]T{}, value.Size()
	}
	m.mu.young[key] = value
}

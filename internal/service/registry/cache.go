package registry

import (
	"context"
	"sync"

	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/service/registry/state"
)

// generationBytes is half of the memory of the parsed schemas.
const generationBytes = 16 << 20

// parseCache keeps the parsed schemas that were used last. When the young generation is full, it becomes the old
// one. Any goroutine may use it, and the zero value is ready.
type parseCache struct {
	mu struct {
		sync.Mutex

		young, old map[state.ParseKey]*schema.Schema
		youngBytes int
	}
}

// until returns the cache for one request. It ends that request when ctx is done, which bounds the time that
// the request can spend on a subject with many versions.
func (c *parseCache) until(ctx context.Context) state.Cache {
	return func(key state.ParseKey, parse func() (*schema.Schema, error)) (_ *schema.Schema, err error) {
		if ctx.Err() != nil {
			return nil, state.Errorf(state.TimedOut, "The time was up before all versions of the subject were compared.")
		}
		c.mu.Lock()
		young, old := c.mu.young[key], c.mu.old[key]
		c.mu.Unlock()
		if young != nil {
			return young, nil
		}
		if old == nil {
			if old, err = parse(); err != nil {
				return nil, err
			}
		}
		c.put(key, old)
		return old, nil
	}
}

func (c *parseCache) put(key state.ParseKey, s *schema.Schema) {
	size := s.Size()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.youngBytes += size; c.mu.young == nil || c.mu.youngBytes > generationBytes {
		c.mu.old, c.mu.young, c.mu.youngBytes = c.mu.young, map[state.ParseKey]*schema.Schema{}, size
	}
	c.mu.young[key] = s
}

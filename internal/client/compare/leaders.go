package compare

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// sharedMetadataAge is how long a cached response is used. It is short, because a deposed leader may still answer.
const sharedMetadataAge = time.Second

// sharedMetadata caches the last Metadata response for the cursors of one cluster. Each response lists all partitions of a topic, so
// one request per partition would have quadratic cost. It is safe for concurrent use.
type sharedMetadata struct {
	mu struct {
		sync.Mutex

		topic  string
		answer *kmsg.MetadataResponse
		at     time.Time
	}
}

// read returns the metadata of a topic, which the caller must not change. mustAsk bypasses the cache.
func (s *sharedMetadata) read(ctx context.Context, cl *client.Client, topic string, mustAsk bool) (*kmsg.MetadataResponse, error) {
	s.mu.Lock()
	answer, isFresh := s.mu.answer, s.mu.topic == topic && time.Since(s.mu.at) < sharedMetadataAge
	s.mu.Unlock()
	if isFresh && !mustAsk {
		return answer, nil
	}
	asked := time.Now()
	answer, err := cl.ReadMetadata(ctx, client.AnyBroker, []string{topic})
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.topic, s.mu.answer, s.mu.at = topic, answer, asked
	}
	return answer, err
}

package compare

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// sharedMetadataAge is short, because a leader that was replaced may still answer.
const sharedMetadataAge = time.Second

// sharedMetadata lets the cursors of one cluster share the last answer about a topic. An answer has all partitions, so one
// for each cursor would cost the square of their number. Any goroutine may call it.
type sharedMetadata struct {
	mu struct {
		sync.Mutex

		topic  string
		answer *kmsg.MetadataResponse
		at     time.Time
	}
}

// read returns an answer that the caller must not change. With mustAsk, it is a new one.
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

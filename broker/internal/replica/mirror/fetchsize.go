package mirror

import (
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/mirror/follow"
)

// fetchSize fits the fetches of a lane to its link. A fetch that times out loses all that it has received. The owner only, one at a time.
type fetchSize struct {
	of    *buffers
	bytes int           // The limit of the next fetch.
	slow  time.Duration // A fetch should not take longer.
	// isBlind is true if a single batch takes over follow.MaxBlindTime. Without topic ids, only the records behind an anchor count then.
	isBlind bool
}

func newFetchSize(of *buffers, byID bool) fetchSize {
	s := fetchSize{of: of, bytes: of.fetchBytes, slow: fetchTimeout / 4}
	if !byID { // Each longer gap between two fetches costs an anchor for each partition.
		s.slow = follow.MaxBlindTime / 2
	}
	if of.isLinkSlow.Load() {
		s.bytes = smallBufferBytes
	}
	return s
}

func (s *fetchSize) onAnswered(took time.Duration, sizeBytes int) {
	s.isBlind = s.bytes == smallBufferBytes && took > follow.MaxBlindTime
	switch {
	case took > s.slow:
		s.bytes = max(min(s.bytes, sizeBytes)/2, smallBufferBytes)
	case took < s.slow/3 && sizeBytes >= s.bytes/2:
		s.bytes = min(2*s.bytes, s.of.fetchBytes)
	}
}

func (s *fetchSize) onFailed(took time.Duration) {
	if took > s.slow {
		s.bytes, s.isBlind = smallBufferBytes, false
		s.of.isLinkSlow.Store(true)
	}
}

package mirror

import "time"

// slowFetch is how long a fetch should take at most.
const slowFetch = fetchTimeout / 4

// fetchSize fits the fetches of a lane to its link. A fetch that times out loses all that it has received. The owner only, one at a time.
type fetchSize struct {
	of    *buffers
	bytes int // The limit of the next fetch.
}

func newFetchSize(of *buffers) fetchSize {
	s := fetchSize{of: of, bytes: of.fetchBytes}
	if of.isLinkSlow.Load() {
		s.bytes = smallBufferBytes
	}
	return s
}

func (s *fetchSize) onAnswered(took time.Duration, sizeBytes int) {
	switch {
	case took > slowFetch:
		s.bytes = max(min(s.bytes, sizeBytes)/2, smallBufferBytes)
	case took < slowFetch/3 && sizeBytes >= s.bytes/2:
		s.bytes = min(2*s.bytes, s.of.fetchBytes)
	}
}

func (s *fetchSize) onFailed(took time.Duration) {
	if took > slowFetch {
		s.bytes = smallBufferBytes
		s.of.isLinkSlow.Store(true)
	}
}

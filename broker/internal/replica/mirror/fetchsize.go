package mirror

import "time"

// slowFetch is the duration of a fetch above which the following fetches on that connection ask for fewer bytes.
const slowFetch = fetchTimeout / 4

// fetchSize adapts the size of one connection's fetches to the speed of the network, because a fetch that times out loses all that it
// has received. It is not safe for concurrent use.
type fetchSize struct {
	of    *buffers
	bytes int // The most bytes that the next fetch asks for.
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

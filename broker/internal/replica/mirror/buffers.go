package mirror

import (
	"context"
	"sync"
	"sync/atomic"
)

const (
	// largeBuffers is how many responses with records can arrive from a source at a time.
	largeBuffers = 8
	// smallBufferBytes is what each lane has for itself.
	smallBufferBytes = 64 << 10
	// maxFetchBytes fills a link with 100 ms of round trip, if all buffers are in use.
	maxFetchBytes = 8 << 20
)

// buffers bounds the memory for the responses of one source, however many brokers it claims to have. Any goroutine may use it.
type buffers struct {
	fetchBytes int           // The limit of a fetch.
	large      chan struct{} // Holds a value for each buffer in use.
	huge       chan struct{} // The same for the one response that may be larger, because a batch is.
	free       sync.Pool
	isLinkSlow atomic.Bool // A large fetch has timed out, so a new lane begins with small ones.
}

func newBuffers(maxResponseBytes int) *buffers {
	return &buffers{fetchBytes: max(min(maxFetchBytes, maxResponseBytes/12), smallBufferBytes), large: make(chan struct{}, largeBuffers), huge: make(chan struct{}, 1)}
}

// A lease is the memory of one connection. The owner only, one at a time.
type lease struct {
	from  *buffers
	small []byte
	large *[]byte
	slot  chan struct{} // Nil if it holds none.
}

// take is peer.Options.Buffer. The memory of the last call becomes invalid.
func (l *lease) take(ctx context.Context, sizeBytes int) ([]byte, error) {
	l.release()
	if sizeBytes <= smallBufferBytes {
		if cap(l.small) < sizeBytes {
			l.small = make([]byte, 0, min(2*sizeBytes, smallBufferBytes))
		}
		return l.small, nil
	}
	largeBytes, slot := l.from.fetchBytes+l.from.fetchBytes/8, l.from.large
	if sizeBytes > largeBytes {
		slot = l.from.huge
	}
	select {
	case slot <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if l.slot = slot; sizeBytes > largeBytes {
		return nil, nil // The reader grows it as the bytes arrive.
	}
	if l.large, _ = l.from.free.Get().(*[]byte); l.large == nil {
		l.large = new(make([]byte, 0, largeBytes))
	}
	return *l.large, nil
}

func (l *lease) release() {
	if l.large != nil {
		l.from.free.Put(l.large)
	}
	if l.slot != nil {
		<-l.slot
	}
	l.large, l.slot = nil, nil
}

package mirror

import (
	"context"
	"sync"
	"sync/atomic"
)

const (
	// largeBuffers is how many large responses of one source can be in memory at a time.
	largeBuffers = 8
	// smallBufferBytes is the largest response that a connection reads into its own buffer, without waiting for a shared one.
	smallBufferBytes = 64 << 10
	// maxFetchBytes limits one fetch. largeBuffers parallel fetches of this size saturate a network with a round trip of 100 ms.
	maxFetchBytes = 8 << 20
)

// buffers bounds the memory for the responses of one source, however many brokers it claims to have. Any goroutine may use it.
type buffers struct {
	fetchBytes int           // The most bytes that one fetch asks for.
	large      chan struct{} // A semaphore that limits the large buffers in use.
	huge       chan struct{} // A semaphore that admits one response at a time which exceeds a large buffer.
	free       sync.Pool
	isLinkSlow atomic.Bool // A large fetch has timed out, so new connections to this source begin with small fetches.
}

func newBuffers(maxResponseBytes int) *buffers {
	return &buffers{fetchBytes: max(min(maxFetchBytes, maxResponseBytes/12), smallBufferBytes), large: make(chan struct{}, largeBuffers), huge: make(chan struct{}, 1)}
}

// A lease holds the buffer for the current response of one connection. It is not safe for concurrent use.
type lease struct {
	from  *buffers
	small []byte
	large *[]byte
	slot  chan struct{} // The semaphore in which the lease holds a place: buffers.large, buffers.huge, or nil for neither.
}

// take implements peer.Options.Buffer. It returns a buffer for a response, and waits if none is free. The previous buffer becomes invalid.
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
		return nil, nil // Allocate nothing in advance: the reader grows the buffer as bytes arrive.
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

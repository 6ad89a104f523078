package protocol

import "sync"

// PooledBuffer is a buffer from a BufferPool. After Put, the caller must no longer use B or any slice of
// it.
type PooledBuffer struct {
	B     []byte
	class int8 // Index into BufferPool.classes; -1 if the buffer is too large for the pool.
}

// Pooled buffers come in six sizes, from 4 KiB to 4 MiB. Each size is four times the previous one.
// Larger buffers are rare and are not pooled, so that the memory of one huge request does not stay
// allocated.
const (
	minClassBits = 12
	classes      = 6
	classStep    = 2 // Each size class is 1<<classStep times as large as the previous one.
)

// The smallest and the largest pooled buffer, in bytes.
const (
	SmallBuffer = 1 << minClassBits
	LargeBuffer = SmallBuffer << ((classes - 1) * classStep)
)

// BufferPool reuses buffers of a few fixed sizes. Reusing a buffer takes 30 ns, while new memory
// costs 0.5 ms per MiB in page faults. The garbage collector frees pooled buffers that stay unused.
// The zero value is ready to use, and is safe for concurrent use.
type BufferPool struct {
	classes [classes]sync.Pool
}

// Get returns a buffer of at least n bytes. The buffer is not zeroed and may contain old data.
func (p *BufferPool) Get(n int) *PooledBuffer {
	for c := range p.classes {
		size := SmallBuffer << (c * classStep)
		if n > size {
			continue
		}
		if b, _ := p.classes[c].Get().(*PooledBuffer); b != nil {
			return b
		}
		return &PooledBuffer{B: make([]byte, size), class: int8(c)}
	}
	return &PooledBuffer{B: make([]byte, n), class: -1}
}

// bufferSize returns the size of the buffer that Get returns for n bytes.
func bufferSize(n int) int {
	size := SmallBuffer
	for size < min(n, LargeBuffer) {
		size <<= classStep
	}
	return max(size, n)
}

// Put returns a buffer to the pool. A nil buffer is allowed.
func (p *BufferPool) Put(b *PooledBuffer) {
	if b == nil || b.class < 0 {
		return
	}
	b.B = b.B[:cap(b.B)]
	if len(b.B) != SmallBuffer<<(int(b.class)*classStep) {
		return // The caller has replaced b.B, so it no longer fits its size class.
	}
	poisonFreedBuffer(b.B)
	p.classes[b.class].Put(b)
}

package segment

import "sync"

// bufferBytes is the size of the read buffers for batch headers and index entries. It equals the
// default of index.interval.bytes.
const bufferBytes = 4096

var buffers = sync.Pool{New: func() any { return new([bufferBytes]byte) }}

func getBuffer() *[bufferBytes]byte  { return buffers.Get().(*[bufferBytes]byte) }
func putBuffer(b *[bufferBytes]byte) { buffers.Put(b) }

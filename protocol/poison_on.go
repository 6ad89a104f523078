//go:build invariants

package protocol

// poisonFreedBuffer fills a buffer with garbage when the buffer returns to its pool. Code that
// wrongly continues to use the buffer then fails visibly.
func poisonFreedBuffer(b []byte) {
	for i := range b {
		b[i] = 0xDB
	}
}

//go:build invariants

package protocol

// poisonFreedBuffer overwrites a buffer that is returned to its pool, so that a reader that still
// uses it fails visibly.
func poisonFreedBuffer(b []byte) {
	for i := range b {
		b[i] = 0xDB
	}
}

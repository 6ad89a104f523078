package mmap

// AllocateOffHeap returns zeroed memory from outside the Go heap, and a function that frees it. Use
// it for large, short-lived tables, because a larger heap makes the garbage collector run later. If
// the system cannot map memory, AllocateOffHeap uses the heap.
func AllocateOffHeap(sizeBytes int) (bytes []byte, free func()) {
	bytes, err := mapMemory(sizeBytes)
	if err != nil {
		return make([]byte, sizeBytes), func() {}
	}
	return bytes, func() { _ = unmap(bytes) } // Unmapping a valid mapping cannot fail.
}

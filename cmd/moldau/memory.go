package main

import (
	"os"
	"runtime/debug"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// limitMemory tells Go's garbage collector how much memory the container or the machine has. Otherwise it would let the heap
// double, and the kernel would end the process first. A quarter stays for sockets, unwritten pages and the map of compaction.
func limitMemory() {
	if bytes := vfs.ResourcesAt(vfs.OS, ".").MemoryBytes; bytes > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(bytes / 4 * 3)
	}
}

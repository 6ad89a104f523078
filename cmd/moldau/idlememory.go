package main

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// Go keeps room for as much garbage as there is live memory, also when nothing makes garbage. For an idle node with many
// partitions that is hundreds of megabytes, which the page cache can use better.

const (
	idlePeriod = 10 * time.Second
	// idleBytes is the most that a small idle node allocates in an idlePeriod. A large one may allocate a sixteenth of
	// its live memory, because it has more fetchers, and timers that go through its partitions.
	idleBytes = 4 << 20
	// minSpareBytes keeps small nodes from collecting for little gain.
	minSpareBytes = 32 << 20
)

// heapUsage has the figures of the runtime at one moment, in bytes.
type heapUsage struct {
	allocated int64 // Since the start.
	live      int64 // At the last collection.
	held      int64 // All that the runtime has not given back.
}

func readHeapUsage() heapUsage {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	return heapUsage{int64(s[0].Value.Uint64()), int64(s[1].Value.Uint64()), int64(s[2].Value.Uint64() - s[3].Value.Uint64())}
}

// isReleaseDue reports whether the node was idle between two moments, and holds much memory that it could give back.
// released is the usage after the last release. It shows how much a release cannot give back, such as stacks.
func isReleaseDue(released, before, now heapUsage) bool {
	spare := (now.held - now.live) - (released.held - released.live)
	return now.allocated-before.allocated <= max(idleBytes, now.live/16) && spare > max(minSpareBytes, now.live/8)
}

// releaseMemoryWhenIdle runs until ctx ends.
func releaseMemoryWhenIdle(ctx context.Context) {
	var released, before heapUsage
	for retry.Sleep(ctx, idlePeriod) == nil {
		now := readHeapUsage()
		if isReleaseDue(released, before, now) {
			debug.FreeOSMemory()
			released = readHeapUsage()
		}
		before = now
	}
}

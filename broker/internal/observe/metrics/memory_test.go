// The race detector makes sync.Pool drop items at random, so a scrape allocates about twice as much.

//go:build !race

package metrics_test

import (
	"io"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
)

// TestScrapeMemory checks that a scrape of 1,000 partitions allocates at most 2 MiB besides one copy of
// its page. This corresponds to the budget of 20 MiB for 10,000 partitions. The admin listener keeps that
// copy so that a slow client holds no slot, and has its own limit for it.
func TestScrapeMemory(t *testing.T) {
	// A scrape reads logs through a pooled buffer of 1 MiB. A pool loses its buffers in a garbage collection,
	// and keeps one for each processor, so both would add a random number of buffers to the count.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const budget = 2 << 20
		c := startLargeNode(t, 1000)
		for _, page := range allPages {
			var before, after runtime.MemStats
			synctest.Wait()
			runtime.ReadMemStats(&before)
			size := c.download(io.Discard, 1, page)
			runtime.ReadMemStats(&after)
			allocated := int64(after.TotalAlloc-before.TotalAlloc) - 2*size // The in-memory network copies the page, too.
			t.Logf("%s has %d bytes and allocates %d", page, size, allocated)
			if allocated > budget || size > budget {
				t.Errorf("%s exceeds the budget of %d bytes", page, budget)
			}
		}
	})
}

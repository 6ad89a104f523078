// The race detector makes sync.Pool drop items at random, so a scrape allocates about twice as much.

//go:build !race

package metrics_test

import (
	"io"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
)

// TestScrapeMemory checks that a scrape of 1,000 partitions allocates at most 2 MiB besides one copy of
// its page. This corresponds to the budget of 20 MiB for 10,000 partitions. The admin listener keeps that
// copy so that a slow client holds no slot, and has its own limit for it.
func TestScrapeMemory(t *testing.T) {
	// A scrape reads logs through pooled buffers of 1 MiB. How many of them the pool has to allocate depends on
	// the scheduler and on the garbage collector. So the collector is off, and the cheapest of several scrapes counts.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		const budget, scrapes = 2 << 20, 5
		c := startLargeNode(t, 1000)
		for _, page := range allPages {
			size, allocated := int64(0), int64(math.MaxInt64)
			for i := 0; i < scrapes && allocated > budget; i++ {
				var before, after runtime.MemStats
				synctest.Wait()
				runtime.ReadMemStats(&before)
				size = c.download(io.Discard, 1, page)
				runtime.ReadMemStats(&after)
				allocated = int64(after.TotalAlloc-before.TotalAlloc) - 2*size // The in-memory network copies the page, too.
			}
			t.Logf("%s has %d bytes and allocates %d", page, size, allocated)
			if allocated > budget || size > budget {
				t.Errorf("%s exceeds the budget of %d bytes", page, budget)
			}
		}
	})
}

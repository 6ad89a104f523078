// The race detector makes sync.Pool drop items at random, so a scrape allocates about twice as much.

//go:build !race

package metrics_test

import (
	"io"
	"runtime"
	"testing"
	"testing/synctest"
)

// TestScrapeMemory checks that a scrape of 1,000 partitions allocates at most 2 MiB besides one copy of
// its page. This corresponds to the budget of 20 MiB for 10,000 partitions. The admin listener keeps that
// copy so that a slow client holds no slot, and has its own limit for it.
func TestScrapeMemory(t *testing.T) {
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

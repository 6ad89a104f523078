// Package parallel makes a bounded number of calls at the same time.
package parallel

import "sync"

// Map calls do for each item, with at most limit calls at a time. It waits for all calls, and returns their results in the
// order of the items.
func Map[T, R any](items []T, limit int, do func(T) R) []R {
	var running sync.WaitGroup
	results, slots := make([]R, len(items)), make(chan struct{}, limit)
	for i, item := range items {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			results[i] = do(item)
		})
	}
	running.Wait()
	return results
}

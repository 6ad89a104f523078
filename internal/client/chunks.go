package client

import "iter"

// MaxRequestBytes bounds a request that grows with the number of partitions. A Moldau broker closes the connection if a request exceeds
// 1/180 of queued.max.request.bytes. That limit is 1.4 MiB by default, and 182 KiB on a node with 128 MiB of memory.
const MaxRequestBytes = 128 << 10

// ChunkBySize splits a list into parts of at most MaxRequestBytes. An item that alone exceeds that size is a part of its own.
func ChunkBySize[T any](items []T, sizeBytes func(T) int) iter.Seq[[]T] {
	return func(yield func([]T) bool) {
		for len(items) > 0 {
			n, sum := 1, sizeBytes(items[0])
			for ; n < len(items); n++ {
				if sum += sizeBytes(items[n]); sum > MaxRequestBytes {
					break
				}
			}
			if !yield(items[:n:n]) {
				return
			}
			items = items[n:]
		}
	}
}

package client

import (
	"cmp"
	"sort"
)

// SortBy sorts items by a key. Items with equal keys keep their order.
func SortBy[T any, K cmp.Ordered](items []T, key func(T) K) {
	// Not slices.SortFunc, which adds 15 kB to the binary for each type that it sorts.
	sort.SliceStable(items, func(i, j int) bool { return key(items[i]) < key(items[j]) })
}

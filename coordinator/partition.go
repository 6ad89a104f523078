package coordinator

import (
	"math"
	"unicode/utf16"
)

// PartitionForKey maps a group id or transactional id to one of n coordinator partitions. Like
// Kafka, it computes abs(hash) % n with Java's String.hashCode, and uses 0 for math.MinInt32,
// which has no absolute value. Clearing the sign bit instead would map half of all keys to a
// different partition than Kafka does.
func PartitionForKey(key string, n int32) int32 {
	var h int32
	for _, u := range utf16.Encode([]rune(key)) {
		h = 31*h + int32(u)
	}
	switch {
	case h == math.MinInt32:
		h = 0
	case h < 0:
		h = -h
	}
	return h % n
}

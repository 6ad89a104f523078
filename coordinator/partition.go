package coordinator

import (
	"math"
	"unicode/utf16"
)

// PartitionForKey maps a group id or transactional id to one of n coordinator partitions. Like Kafka,
// it computes abs(hash) % n, where hash is Java's String.hashCode. The hash math.MinInt32 counts as
// 0, because its absolute value does not fit into an int32.
//
// Do not replace abs by clearing the sign bit. Half of all keys would then get a different partition
// than in Kafka.
func PartitionForKey(key string, n int32) int32 {
	var h int32
	for _, r := range key {
		if utf16.RuneLen(r) == 2 {
			high, low := utf16.EncodeRune(r)
			h, r = 31*h+high, low
		}
		h = 31*h + r
	}
	switch {
	case h == math.MinInt32:
		h = 0
	case h < 0:
		h = -h
	}
	return h % n
}

package testcluster

import (
	"encoding/binary"
	"math"
)

// PartitionByKey stands for the partition that Java's producer chooses for the key of a record to write.
const PartitionByKey = -1

// partitionForKey returns the partition that Java's producer chooses for a key. A record without a key goes to partition 0.
func partitionForKey(key []byte, partitions int) int32 {
	if key == nil {
		return 0
	}
	return int32(murmur2(key)&math.MaxInt32) % int32(partitions)
}

// murmur2 is the 32-bit MurmurHash2 with Kafka's seed.
func murmur2(data []byte) uint32 {
	const seed, multiplier = 0x9747b28c, 0x5bd1e995
	hash := seed ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		word := binary.LittleEndian.Uint32(data) * multiplier
		hash = hash*multiplier ^ (word^word>>24)*multiplier
	}
	if len(data) > 0 {
		var last [4]byte
		copy(last[:], data)
		hash = (hash ^ binary.LittleEndian.Uint32(last[:])) * multiplier
	}
	hash = (hash ^ hash>>13) * multiplier
	return hash ^ hash>>15
}

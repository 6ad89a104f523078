package group

import (
	"encoding/binary"
	"slices"
	"unicode/utf16"

	"github.com/zeebo/xxh3"
)

// combinedTopicMetadataHash returns a hash of everything about a group's topics that matters to its
// assignment: ids, names, numbers of partitions and the racks of their replicas. Kafka's
// coordinator computes the same hash (KIP-1101), so a group that moves between Kafka and
// Moldau needs no new assignment.
func (s *Shard) combinedTopicMetadataHash(names []string) int64 {
	var all []byte
	for _, name := range names {
		hash, ok := s.topicHashes[name]
		if !ok {
			t, exists := s.cluster.Topic(name)
			if !exists {
				continue
			}
			hash = hashTopicMetadata(t)
			s.topicHashes[name] = hash
		}
		all = binary.LittleEndian.AppendUint64(all, hash)
	}
	if len(all) == 0 {
		return 0
	}
	return int64(xxh3.Hash(all))
}

// hashTopicMetadata returns the hash of one topic.
func hashTopicMetadata(t Topic) uint64 {
	b := []byte{0} // The version of the hashed format.
	b = binary.LittleEndian.AppendUint64(b, binary.BigEndian.Uint64(t.ID[:8]))
	b = binary.LittleEndian.AppendUint64(b, binary.BigEndian.Uint64(t.ID[8:]))
	b = appendUTF16AndLength(b, t.Name)
	b = binary.LittleEndian.AppendUint32(b, uint32(t.Partitions))
	for n := range t.Partitions {
		b = binary.LittleEndian.AppendUint32(b, uint32(n))
		if t.Racks == nil {
			continue
		}
		for _, rack := range slices.Sorted(slices.Values(t.Racks(n))) {
			b = binary.LittleEndian.AppendUint32(b, uint32(utf16Len(rack)))
			b = appendUTF16AndLength(b, rack)
		}
	}
	return xxh3.Hash(b)
}

// appendUTF16AndLength appends the UTF-16 code units of s to b, followed by their count.
func appendUTF16AndLength(b []byte, s string) []byte {
	units := utf16.Encode([]rune(s))
	for _, u := range units {
		b = binary.LittleEndian.AppendUint16(b, u)
	}
	return binary.LittleEndian.AppendUint32(b, uint32(len(units)))
}

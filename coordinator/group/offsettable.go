package group

import (
	"cmp"
	"iter"
	"slices"
	"sort"
)

// TopicPartition names a partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// offsetTable holds the committed offsets of a group, sorted by topic and partition. It has no topic without offsets.
// It uses slices because most groups have few offsets, for which maps need three times the memory.
type offsetTable []topicOffsets

type topicOffsets struct {
	name       string
	partitions []partitionOffset
}

type partitionOffset struct {
	committedOffset

	partition int32
}

func (t offsetTable) findTopic(name string) (int, bool) {
	return sort.Find(len(t), func(i int) int { return cmp.Compare(name, t[i].name) })
}

func findPartition(offsets []partitionOffset, partition int32) (int, bool) {
	return sort.Find(len(offsets), func(i int) int { return cmp.Compare(partition, offsets[i].partition) })
}

// ofTopic returns the offsets of one topic.
func (t offsetTable) ofTopic(name string) []partitionOffset {
	if i, ok := t.findTopic(name); ok {
		return t[i].partitions
	}
	return nil
}

func (t offsetTable) get(topic string, partition int32) (committedOffset, bool) {
	offsets := t.ofTopic(topic)
	if i, ok := findPartition(offsets, partition); ok {
		return offsets[i].committedOffset, true
	}
	return committedOffset{}, false
}

// all yields the offsets in order.
func (t offsetTable) all() iter.Seq2[TopicPartition, committedOffset] {
	return func(yield func(TopicPartition, committedOffset) bool) {
		for _, topic := range t {
			for _, p := range topic.partitions {
				if !yield(TopicPartition{topic.name, p.partition}, p.committedOffset) {
					return
				}
			}
		}
	}
}

// put adds or replaces an offset, and returns by how many bytes the table's memory has grown.
func (t *offsetTable) put(topic string, partition int32, c committedOffset) (grown int) {
	i, ok := t.findTopic(topic)
	if !ok {
		*t, grown = slices.Insert(*t, i, topicOffsets{name: topic}), topicBytes+len(topic)
	}
	offsets := &(*t)[i].partitions
	j, ok := findPartition(*offsets, partition)
	if !ok {
		*offsets, grown = slices.Insert(*offsets, j, partitionOffset{partition: partition}), grown+offsetBytes
	}
	grown += len(c.metadata) - len((*offsets)[j].metadata)
	(*offsets)[j].committedOffset = c
	return grown
}

// remove removes an offset if it exists, and returns by how many bytes the table's memory has shrunk.
func (t *offsetTable) remove(topic string, partition int32) (freed int) {
	j, ok := findPartition(t.ofTopic(topic), partition)
	if !ok {
		return 0
	}
	i, _ := t.findTopic(topic)
	offsets := &(*t)[i].partitions
	freed = offsetBytes + len((*offsets)[j].metadata)
	if *offsets = deleteAndTrim(*offsets, j); len(*offsets) == 0 {
		*t, freed = deleteAndTrim(*t, i), freed+topicBytes+len(topic)
	}
	return freed
}

// deleteAndTrim deletes an element, and lets go of the array if most of it is unused.
func deleteAndTrim[E any](s []E, i int) []E {
	if s = slices.Delete(s, i, i+1); len(s) <= cap(s)/4 {
		return append([]E(nil), s...)
	}
	return s
}

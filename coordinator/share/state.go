package share

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// PartitionKey identifies a share partition: the combination of a share group and a topic partition.
type PartitionKey struct {
	Group     string
	TopicID   kafkaid.ID
	Partition int32
}

// String formats the key for FindCoordinator, as "group:topicID:partition". The hash of this string
// selects the partition of __share_group_state.
func (k PartitionKey) String() string {
	return k.Group + ":" + k.TopicID.String() + ":" + strconv.Itoa(int(k.Partition))
}

// ParsePartitionKey parses the result of PartitionKey.String. The group id may contain colons.
func ParsePartitionKey(text string) (k PartitionKey, ok bool) {
	rest, number := cutAtLastColon(text)
	group, topic := cutAtLastColon(rest)
	id, ok := kafkaid.Parse(strings.TrimSuffix(topic, "=="))
	if !ok || strings.TrimSpace(group) == "" {
		return k, false
	}
	partition, err := strconv.ParseInt(number, 10, 32)
	return PartitionKey{group, id, int32(partition)}, err == nil
}

func cutAtLastColon(text string) (before, after string) {
	i := strings.LastIndexByte(text, ':')
	return text[:max(i, 0)], text[i+1:]
}

// Unknown is the value of a start offset or a count that no partition leader has written yet.
const Unknown = -1

// PartitionState is the stored state of a share partition.
type PartitionState struct {
	StateEpoch, LeaderEpoch int32
	// InitOffset is the offset in __share_group_state of the record that initialized the state, or 0 if Apache Kafka
	// stored the state. It changes with every reset. StateEpoch does not, because a group that is deleted and
	// created again repeats its epochs.
	InitOffset int64
	// StartOffset is the first offset that may still be delivered. If it is Unknown, the partition's
	// leader applies share.auto.offset.reset.
	StartOffset int64
	// DeliveryCompleteCount is the number of records after StartOffset that need no further delivery
	// (KIP-1226).
	DeliveryCompleteCount int32
	// Batches is never modified in place, so the coordinator can put it into replies without copying
	// it.
	Batches []StateBatch
}

// StateBatch is a range of offsets with the same delivery state and count.
type StateBatch struct {
	First, Last int64
	// DeliveryState is 0 (available), 2 (acknowledged), 3 (being copied to the dead-letter topic) or
	// 4 (archived). The coordinator only compares these numbers.
	DeliveryState int8
	DeliveryCount int16
}

// compareDeliveryCountAndState compares two batches by delivery count, and then by delivery state. The
// greater batch is the one whose delivery is further advanced.
func compareDeliveryCountAndState(a, b StateBatch) int {
	return cmp.Or(cmp.Compare(a.DeliveryCount, b.DeliveryCount), cmp.Compare(a.DeliveryState, b.DeliveryState))
}

// sortAndMergeBatches sorts the batches, merges overlapping batches, and drops the offsets below
// start. The input may be in any order.
func sortAndMergeBatches(batches []StateBatch, start int64) []StateBatch {
	for i := 1; i < len(batches); i++ {
		if before := batches[i-1]; batches[i].First <= before.Last || before.First > before.Last {
			half := len(batches) / 2
			return mergeBatches(sortAndMergeBatches(batches[:half], start), sortAndMergeBatches(batches[half:], start), start)
		}
	}
	return mergeBatches(batches, nil, start)
}

// mergeBatches merges two lists of batches, dropping offsets below the start offset. Each list must
// be sorted and free of overlaps. If an offset is in both lists, the batch whose delivery is
// further advanced wins. Adjacent batches with the same state and count are joined.
func mergeBatches(a, b []StateBatch, start int64) (merged []StateBatch) {
	done := max(start, 0) - 1 // The last offset that needs no more work.
	for {
		a, b = dropBatchesThroughOffset(a, done), dropBatchesThroughOffset(b, done)
		if len(a) == 0 || len(b) > 0 && b[0].First < a[0].First {
			a, b = b, a
		}
		if len(a) == 0 {
			return merged
		}
		next := a[0]
		next.First = max(next.First, done+1)
		switch {
		case len(b) == 0:
		case b[0].First > next.First:
			next.Last = min(next.Last, b[0].First-1)
		default:
			next.Last = min(next.Last, b[0].Last)
			if compareDeliveryCountAndState(b[0], next) > 0 {
				next.DeliveryState, next.DeliveryCount = b[0].DeliveryState, b[0].DeliveryCount
			}
		}
		if n := len(merged); n > 0 && next.First == done+1 && compareDeliveryCountAndState(merged[n-1], next) == 0 {
			merged[n-1].Last = next.Last
		} else {
			merged = append(merged, next)
		}
		done = next.Last
	}
}

// dropBatchesThroughOffset drops batches from the front of the list while they are empty or end at or before
// the given offset.
func dropBatchesThroughOffset(batches []StateBatch, last int64) []StateBatch {
	for len(batches) > 0 && (batches[0].Last <= last || batches[0].Last < batches[0].First) {
		batches = batches[1:]
	}
	return batches
}

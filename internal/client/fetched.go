package client

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// ErrRedirected stands for a Fetch response that names a preferred read replica (KIP-392). It has no records, so it looks like a gap.
// A selector of Apache Kafka may also choose a follower for a client without a rack.
var ErrRedirected = errors.New("the leader sends this client to a follower; let its replica.selector.class choose the leader for a client without a rack")

// CloneRecord returns a record for a producer that shares no memory with from.
func CloneRecord(timestampMs int64, from *batch.Record) *kgo.Record {
	record := &kgo.Record{Timestamp: time.UnixMilli(timestampMs), Key: bytes.Clone(from.Key), Value: bytes.Clone(from.Value)}
	for _, h := range from.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(h.Key), Value: bytes.Clone(h.Value)})
	}
	return record
}

// FetchedBatch is a batch of a Fetch response.
type FetchedBatch struct {
	batch.Batch

	// IsAborted is true if the response lists the batch's transaction as aborted. Only a response for read_committed does.
	IsAborted bool
}

// HasWrongOffsets reports whether the batch is uncompressed, and has a committed record with an offset that NewOffsetCorrector changes. Compaction can
// change the corrected offsets, so a reader must not store a position within such a batch.
func (b FetchedBatch) HasWrongOffsets() bool {
	if b.IsAborted || b.IsControl() || b.Codec() != codec.None { // Apache Kafka corrects a compressed one, which may be of any size.
		return false
	}
	it := b.Records(0)
	defer it.Close()
	it.LimitHeaders(0)
	for correct := b.NewOffsetCorrector(); it.Next(); {
		if correct(it.Offset()) != it.Offset() {
			return true
		}
	}
	return false
}

// SplitFetched returns the batches of a partition in a Fetch response, without those that end before the offset, and
// without a last one that is cut off. It does not check their CRCs.
func SplitFetched(got *kmsg.FetchResponseTopicPartition, offset int64) (batches []FetchedBatch, _ error) {
	aborted := got.AbortedTransactions
	slices.SortFunc(aborted, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	abortingProducers := map[int64]bool{}
	for data := got.RecordBatches; len(data) > 0; {
		b, rest, err := batch.ParseStored(data)
		if err != nil && len(batches) == 0 {
			return nil, err
		} else if err != nil {
			break // A response may end in the middle of a batch.
		}
		for ; len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset(); aborted = aborted[1:] {
			abortingProducers[aborted[0].ProducerID] = true
		}
		if b.IsControl() {
			delete(abortingProducers, b.ProducerID())
		}
		if b.NextOffset() > offset {
			batches = append(batches, FetchedBatch{b, b.IsTransactional() && abortingProducers[b.ProducerID()]})
		}
		data = rest
	}
	return batches, nil
}

// LostBefore returns the end of the offsets from an offset on that the broker has lost, or that offset. b is the first
// batch of the response that reaches it. Only the response to tagged.WantLosses tells a loss from compaction.
func LostBefore(got *kmsg.FetchResponseTopicPartition, offset int64, b FetchedBatch) (end int64) {
	end = offset
	for from, to := range taggedRanges(got, tagged.Losses) {
		upTo := b.BaseOffset()
		// An empty batch stands in for the last record of a log. If the metadata has missed that, only the gap before it shows it.
		if b.RecordCount() == 0 && (to == b.NextOffset() || to > b.NextOffset() && offset < upTo && from < upTo && b.LastOffset() == upTo) {
			upTo = b.NextOffset()
		}
		// A marker that was written again may have the offset of a lost record.
		if b.IsControl() && from <= upTo && upTo < to && to-from > 1 && to < math.MaxInt64 {
			upTo = b.NextOffset()
		}
		if from < upTo && offset < to {
			end = max(end, upTo)
		}
	}
	return end
}

// CompactedEnd returns the offset up to which the broker has compacted the partition, or 0. Only the response to a
// tagged.WantLosses tells it.
func CompactedEnd(got *kmsg.FetchResponseTopicPartition) (end int64) {
	for _, to := range taggedRanges(got, tagged.Compacted) {
		end = max(end, to)
	}
	return end
}

// taggedRanges returns the pairs of offsets in a tagged field.
func taggedRanges(got *kmsg.FetchResponseTopicPartition, number uint32) iter.Seq2[int64, int64] {
	pairs := tagged.Bytes(&got.UnknownTags, number)
	return tagged.Ranges(pairs)
}

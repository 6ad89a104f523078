package topicrestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client/recordtext"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file makes sure that a copy goes on only in a topic that an earlier run has begun, and that nobody else has written to.

// sourceMark is the message.timestamp.before.max.ms of an unfinished copy. It is so high that it limits nothing, and its low
// bits name the topic and the restore point. Kafka has no setting for a free text.
func (r *Restore) sourceMark() string {
	sum := fnv.New64a()
	fmt.Fprint(sum, r.ID[:], r.RestorePoint)
	return strconv.FormatInt(math.MaxInt64-1-int64(sum.Sum64()&(1<<48-1)), 10)
}

// checkLastRecord compares the last record of a partition of the copy with the backup. A run stops at the first foreign
// record, so the earlier ones need no check.
func (r *Restore) checkLastRecord(ctx context.Context, partition int32, end int64) error {
	if start, _ := r.Range(partition); end == 0 || r.KeepsOffsets && end == start { // The copy deletes all below its start.
		return nil
	}
	b, err := r.newOffsetWriter(partition, end).fetchBatch(ctx, end-1)
	if err != nil {
		return fmt.Errorf("the end of partition %d of %s cannot be read: %w", partition, r.Name, err)
	}
	if b.RecordCount() == 0 {
		return nil // It skips offsets, as no producer does.
	}
	last := b.Records(largestBatch)
	defer last.Close()
	for last.Next() && last.Offset() < end-1 {
	}
	errFound, count, isSame := errors.New("found"), int64(0), false
	err = r.ForEachRecord(ctx, partition, func(offset, timestampMs int64, want *batch.Record) error {
		if count++; !r.KeepsOffsets {
			offset = count - 1
		}
		if offset < end-1 {
			return nil
		}
		got := last.Record()
		isSame = offset == end-1 && bytes.Equal(got.Key, want.Key) && bytes.Equal(got.Value, want.Value) &&
			(timestampMs == last.Timestamp() || timestampMs < 0 || timestampMs > recordtext.LastTimestampMs)
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	if err = cmp.Or(err, last.Err()); err == nil && !isSame {
		return fmt.Errorf("%w: offset %d of partition %d of %s is not from the backup; begin again with another name in --as", ErrOtherWriter, end-1, partition, r.Name)
	}
	return err
}

// fetchBatch returns the batch that has an offset. A consumer would not show a batch without records.
func (w *offsetWriter) fetchBatch(ctx context.Context, offset int64) (b batch.Batch, err error) {
	err = w.repeat(ctx, func(ctx context.Context) error {
		if err := w.findLeader(ctx); err != nil {
			return err
		}
		req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = w.partition, offset, 1
		req.Topics = []kmsg.FetchRequestTopic{{Topic: w.Name, TopicID: w.topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		resp, err := req.RequestWith(ctx, w.Client.Raw.Broker(int(w.leader)))
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errors.New("the leader's response lacks the partition")
		}
		got := resp.Topics[0].Partitions[0]
		b, _, err = batch.ParseFirstBatch(got.RecordBatches)
		return cmp.Or(kerr.ErrorForCode(got.ErrorCode), err)
	})
	return b, err
}

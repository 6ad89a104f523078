package topicrestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// This file copies a topic with its offsets. Each batch names its offset, and may skip some (batch.Batch.SkipsOffsets).
// Only Moldau accepts such batches. A batch that is sent twice is appended once, so the copy needs no producer id.

// copyBatchBytes is the size at which a batch of the copy is sent, before compression.
const copyBatchBytes = 1 << 20

// offsetWriter writes to one partition, one batch at a time.
type offsetWriter struct {
	*Restore
	partition int32
	leader    int32 // -1 if it is not known.

	// The open batch has the offsets from sent to next. It is nil if they are equal.
	open       *batch.Builder
	sent, next int64
}

func (r *Restore) newOffsetWriter(partition int32, end int64) *offsetWriter {
	return &offsetWriter{Restore: r, partition: partition, leader: -1, sent: end, next: end}
}

// canKeepOffsets sends each leader a batch whose condition cannot be true.
func (r *Restore) canKeepOffsets(ctx context.Context) (bool, error) {
	for partition := range r.Partitions {
		if _, end := r.Range(partition); end >= batch.MaxConditionOffset {
			return false, nil
		}
		w, refused := r.newOffsetWriter(partition, 0), false
		err := w.repeat(ctx, func(ctx context.Context) error {
			err := w.produce(ctx, emptyBatch(1), batch.MaxConditionOffset)
			if refused = errors.Is(err, kerr.InvalidRecord); refused || errors.Is(err, kerr.OffsetOutOfRange) {
				return nil
			}
			return cmp.Or(err, errors.New("the cluster has appended a batch that it must reject"))
		})
		if err != nil || refused {
			return false, err
		}
	}
	return true, nil
}

func emptyBatch(offsets int64) batch.Batch {
	return batch.NewEmptyBatch(batch.DefaultHeaderFields(0, batch.NoLeaderEpoch), int32(offsets-1), batch.NoTimestamp)
}

// copyWithOffsets writes the records of a partition from an offset on.
func (r *Restore) copyWithOffsets(ctx context.Context, partition int32, have int64) error {
	w := r.newOffsetWriter(partition, have)
	start, end := r.Range(partition)
	if have > end {
		return fmt.Errorf("partition %d ends at offset %d, and in the backup at %d", partition, have, end)
	}
	if err := w.skipTo(ctx, start); err != nil {
		return err
	}
	err := r.ForEachRecord(ctx, partition, func(offset, timestampMs int64, record *batch.Record) error {
		if r.Records++; offset < have {
			return nil
		}
		return w.add(ctx, offset, timestampMs, record)
	})
	if err == nil {
		err = w.skipTo(ctx, end) // A group may have committed the offset after the last marker.
	}
	if err != nil || start == 0 {
		return err
	}
	return w.repeat(ctx, func(ctx context.Context) error {
		var below kadm.Offsets
		below.AddOffset(r.Name, partition, start, -1)
		deleted, err := r.Client.DeleteRecords(ctx, below)
		if err = cmp.Or(err, deleted.Error()); errors.Is(err, kerr.TopicAuthorizationFailed) {
			fmt.Fprintf(r.Log, "WARNING: without Delete permission, partition %d begins at offset 0, and has no record below %d.\n", partition, start)
			return nil
		}
		return err
	})
}

func (w *offsetWriter) add(ctx context.Context, offset, timestampMs int64, record *batch.Record) error {
	if offset-w.sent >= batch.MaxSkippingDelta {
		if err := w.skipTo(ctx, offset); err != nil {
			return err
		}
	}
	if w.open == nil {
		fields := batch.DefaultHeaderFields(0, batch.NoLeaderEpoch)
		fields.Codec = codec.Snappy
		w.open = batch.NewBuilder(fields)
	}
	w.open.Skip(int32(offset - w.next))
	w.open.Append(timestampMs, record.Key, record.Value, record.Headers...)
	if w.next = offset + 1; w.open.UncompressedSize() < copyBatchBytes {
		return nil
	}
	return w.skipTo(ctx, w.next)
}

// skipTo sends the open batch, and then empty ones up to an offset.
func (w *offsetWriter) skipTo(ctx context.Context, offset int64) (err error) {
	if open := w.open; open != nil {
		w.open, err = nil, w.send(ctx, open.Build())
	}
	for err == nil && w.sent < offset {
		err = w.send(ctx, emptyBatch(min(offset-w.sent, batch.MaxSkippingDelta)))
	}
	w.next = w.sent
	return err
}

// send returns when a batch is committed.
func (w *offsetWriter) send(ctx context.Context, b batch.Batch) error {
	end, tried := w.sent+int64(b.LastOffsetDelta())+1, false
	err := w.repeat(ctx, func(ctx context.Context) error {
		err, isFirst := w.produce(ctx, b, w.sent), !tried
		if tried = true; !errors.Is(err, kerr.OffsetOutOfRange) {
			return err
		}
		// An earlier try may have been appended. It counts only when it is committed.
		ends, err := w.Client.ListEndOffsets(ctx, w.Name)
		switch got, _ := ends.Lookup(w.Name, w.partition); {
		case err != nil || got.Err != nil:
			return cmp.Or(err, got.Err)
		case got.Offset == end && !isFirst:
			return nil
		case got.Offset != w.sent:
			return fmt.Errorf("%w: partition %d ends at offset %d instead of %d; delete the topic and begin again", ErrOtherWriter, w.partition, got.Offset, w.sent)
		}
		return kerr.RequestTimedOut
	})
	if err == nil {
		w.sent = end
		w.printProgress(w.Records)
	}
	return err
}

// repeat makes a call until it works, fails for good, or has failed for the time of Restore.patience.
func (w *offsetWriter) repeat(ctx context.Context, call func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, w.patience())
	defer cancel()
	for {
		err := call(limited)
		if refusal, ok := errors.AsType[*kerr.Error](err); err == nil || ok && !refusal.Retriable || errors.Is(err, ErrOtherWriter) {
			return err
		}
		if w.leader = -1; retry.Sleep(limited, 100*time.Millisecond) != nil {
			return cmp.Or(ctx.Err(), fmt.Errorf("%w, for %v now: %w", ErrStalled, w.patience(), err))
		}
	}
}

// findLeader asks for the partition's leader, unless that is known.
func (w *offsetWriter) findLeader(ctx context.Context) error {
	if w.leader >= 0 {
		return nil
	}
	ask := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &w.Name}}}
	resp, err := ask.RequestWith(ctx, w.Client.Raw)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if i := slices.IndexFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == w.partition }); i >= 0 {
			w.topicID, w.leader = t.TopicID, t.Partitions[i].Leader
		}
	}
	if w.leader < 0 {
		return kerr.LeaderNotAvailable
	}
	return nil
}

// produce sends a batch for an offset to the partition's leader, and waits for all in-sync replicas.
func (w *offsetWriter) produce(ctx context.Context, b batch.Batch, offset int64) error {
	if err := w.findLeader(ctx); err != nil {
		return err
	}
	b.SetAppendCondition(offset)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(w.patience().Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: w.Name, TopicID: w.topicID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: w.partition, Records: b}},
	}}
	resp, err := req.RequestWith(ctx, w.Client.Raw.Broker(int(w.leader)))
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the leader's response lacks the partition")
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

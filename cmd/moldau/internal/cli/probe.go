package cli

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// checkForUnreadRecords fetches once from each partition in next, to check whether it still has
// unread records. The check is needed because compaction or deletion may have removed the last
// records, and the reader would wait for them in vain. If records were removed, the function moves
// the read position past them.
//
// It returns true if it found unread records or moved a read position.
func (r *topicReader) checkForUnreadRecords(ctx context.Context, cl *kgo.Client, next map[int32]int64, patience time.Duration) (hasRecords bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	adm := kadm.NewClient(cl)
	topics, err := adm.ListTopics(ctx, r.topic)
	if err != nil {
		return false
	}
	topic := topics[r.topic]
	for p, offset := range next {
		at, waiting, err := r.checkPartitionForUnreadRecords(ctx, cl.Broker(int(topic.Partitions[p].Leader)), kafkaid.ID(topic.ID), p, offset)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			if at, err = logStartOffset(ctx, adm, r.topic, p); err == nil {
				r.addGap(p, offset, at)
			}
		}
		if err == nil && at > offset {
			r.setNextOffset(p, at)
			waiting = true
		}
		hasRecords = hasRecords || waiting
	}
	return hasRecords
}

// checkPartitionForUnreadRecords checks whether a partition has records at or after offset. It sends one Fetch
// request with a wait time of zero. If there are such records, the result "waiting" is true.
// Otherwise the result "at" is the offset to which the reader can skip.
func (r *topicReader) checkPartitionForUnreadRecords(ctx context.Context, leader *kgo.Broker, id kafkaid.ID, partition int32, offset int64) (at int64, waiting bool, err error) {
	fetch := client.SingleFetch{Topic: r.topic, Partition: partition, TopicID: id, Offset: offset, IsCommitted: r.committed}
	got, isThrottled, err := fetch.Send(ctx, leader)
	if err != nil {
		return 0, false, err
	}
	end, level := got.HighWatermark, kgo.ReadUncommitted()
	if r.committed {
		end, level = got.LastStableOffset, kgo.ReadCommitted()
	}
	if len(got.RecordBatches) == 0 {
		if isThrottled && offset < end { // A quota has held the records back.
			return offset, true, nil
		}
		if got.PreferredReadReplica >= 0 || client.MayBeTiered(ctx, leader, r.topic, partition, offset) {
			return offset, false, nil
		}
		return max(offset, end), false, nil // No records from here to the end.
	}
	found, after := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		KeepControlRecords: true, Offset: offset, IsolationLevel: level, Topic: r.topic, Partition: partition,
	}, got, kgo.DefaultDecompressor(), nil)
	if len(found.Records) > 0 {
		return offset, true, found.Err
	}
	return after, false, found.Err
}

// logStartOffset returns the first offset of a partition.
func logStartOffset(ctx context.Context, adm *kadm.Client, topic string, partition int32) (int64, error) {
	starts, err := adm.ListStartOffsets(ctx, topic)
	if err != nil {
		return 0, err
	}
	found, _ := starts.Lookup(topic, partition)
	return found.Offset, found.Err
}

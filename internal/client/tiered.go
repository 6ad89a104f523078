package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TieredOffsets says which records of a tiered partition are where.
type TieredOffsets struct {
	TopicPartition

	TopicID             kafkaid.ID
	Leader, LeaderEpoch int32
	// Start is the log start offset. RemoteEnd is the offset below which a live replica has no records on its disk, or may
	// begin without them.
	Start, RemoteEnd, LastStable, HighWatermark int64
}

// The special timestamps of ListOffsets, and the replica id with which a follower answers it.
const (
	latestOffset, earliestOffset, earliestLocalOffset, latestTieredOffset = -1, -2, -4, -5

	anyReplica = -2
)

// ReadTieredOffsets asks the replicas of the partitions in m for which want is true. The result is sorted.
func (cl *Client) ReadTieredOffsets(ctx context.Context, m *kmsg.MetadataResponse, want func(TopicPartition) bool) ([]*TieredOffsets, error) {
	var list []*TieredOffsets
	leaders, replicas := map[int32][]*TieredOffsets{}, map[int32][]*TieredOffsets{}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			o := &TieredOffsets{TopicPartition: TopicPartition{*t.Topic, p.Partition}, TopicID: t.TopicID, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch}
			if !want(o.TopicPartition) {
				continue
			}
			if p.Leader < 0 {
				return nil, fmt.Errorf("%s: %w", o.TopicPartition, kerr.LeaderNotAvailable)
			}
			list, leaders[p.Leader] = append(list, o), append(leaders[p.Leader], o)
			for _, b := range m.Brokers {
				if slices.Contains(p.Replicas, b.NodeID) && !slices.Contains(p.OfflineReplicas, b.NodeID) {
					replicas[b.NodeID] = append(replicas[b.NodeID], o)
				}
			}
		}
	}
	// The order keeps each offset at or above those that were read before it.
	for _, q := range []offsetQuestion{
		{asked: replicas, replica: anyReplica, timestamp: earliestLocalOffset, set: func(o *TieredOffsets, n int64) { o.RemoteEnd = max(o.RemoteEnd, n) }},
		{asked: leaders, replica: -1, timestamp: latestTieredOffset, set: func(o *TieredOffsets, n int64) { o.RemoteEnd = max(o.RemoteEnd, n+1) }},
		{asked: leaders, replica: -1, timestamp: earliestOffset, set: func(o *TieredOffsets, n int64) { o.Start = n }},
		{asked: leaders, replica: -1, timestamp: latestOffset, isolation: 1, set: func(o *TieredOffsets, n int64) { o.LastStable = n }},
		{asked: leaders, replica: -1, timestamp: latestOffset, set: func(o *TieredOffsets, n int64) { o.HighWatermark = n }},
	} {
		for _, broker := range slices.Sorted(maps.Keys(q.asked)) {
			if err := cl.askOffsets(ctx, broker, q); err != nil {
				return nil, err
			}
		}
	}
	slices.SortFunc(list, func(a, b *TieredOffsets) int { return a.Compare(b.TopicPartition) })
	return list, nil
}

type offsetQuestion struct {
	asked     map[int32][]*TieredOffsets // By broker.
	replica   int32
	isolation int8
	timestamp int64
	set       func(*TieredOffsets, int64)
}

func (cl *Client) askOffsets(ctx context.Context, broker int32, q offsetQuestion) error {
	req, unanswered := kmsg.NewPtrListOffsetsRequest(), map[TopicPartition]*TieredOffsets{}
	req.ReplicaID, req.IsolationLevel, req.TimeoutMillis = q.replica, q.isolation, int32(brokerPatience.Milliseconds()/2)
	for _, o := range q.asked[broker] {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != o.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: o.Topic})
		}
		t, p := &req.Topics[len(req.Topics)-1], kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp, p.CurrentLeaderEpoch = o.Partition, q.timestamp, o.LeaderEpoch
		t.Partitions, unanswered[o.TopicPartition] = append(t.Partitions, p), o
	}
	resp, err := SendToBroker[*kmsg.ListOffsetsResponse](ctx, cl, broker, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			name := TopicPartition{t.Topic, p.Partition}
			switch o, err := unanswered[name], kerr.ErrorForCode(p.ErrorCode); {
			case err == nil && o != nil:
				q.set(o, p.Offset)
			case err != nil && q.timestamp != latestTieredOffset: // A leader need not know that offset, and the disks tell more.
				return fmt.Errorf("listing the offsets of %s on broker %d: %w", name, broker, err)
			}
			delete(unanswered, name)
		}
	}
	for name := range unanswered {
		return fmt.Errorf("broker %d has not listed the offsets of %s", broker, name)
	}
	return nil
}

// fetchBytes is large, because each fetch of remote records opens an object.
const fetchBytes = 8 << 20

// ErrNoRecords means that a broker has sent no records for too long, although it has some.
var ErrNoRecords = errors.New("the broker sends no records; its log may say why it cannot read its remote storage")

// FetchBatches returns the stored bytes of a partition from the batch that holds the offset on, which must be below the high
// watermark. It fails if the leader's epoch has changed.
func (cl *Client) FetchBatches(ctx context.Context, o *TieredOffsets, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, cl.Timeout, ErrNoRecords)
	defer cancel()
	for {
		req, asked := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		asked.Partition, asked.CurrentLeaderEpoch, asked.FetchOffset, asked.PartitionMaxBytes = o.Partition, o.LeaderEpoch, offset, fetchBytes
		req.MaxBytes, req.MinBytes, req.MaxWaitMillis = fetchBytes, 1, 500
		req.Topics = []kmsg.FetchRequestTopic{{Topic: o.Topic, TopicID: o.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
		resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(o.Leader)))
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err == nil {
			err = kerr.ErrorForCode(resp.ErrorCode)
		}
		if err != nil {
			return nil, err
		}
		// A quota, or a slow remote read, leaves the response empty.
		if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			if p := &resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
				return p.RecordBatches, kerr.ErrorForCode(p.ErrorCode)
			}
		}
	}
}

// EpochEnd returns the newest leader epoch of a partition that is not above the given one, and its end offset.
func (cl *Client) EpochEnd(ctx context.Context, o *TieredOffsets, epoch int32) (found int32, end int64, err error) {
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID, req.Topics = -1, []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: o.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: o.Partition, CurrentLeaderEpoch: o.LeaderEpoch, LeaderEpoch: epoch}},
	}}
	resp, err := SendToBroker[*kmsg.OffsetForLeaderEpochResponse](ctx, cl, o.Leader, req)
	if err != nil {
		return 0, 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, 0, fmt.Errorf("broker %d has not responded about %s", o.Leader, o.TopicPartition)
	}
	p := resp.Topics[0].Partitions[0]
	return p.LeaderEpoch, p.EndOffset, kerr.ErrorForCode(p.ErrorCode)
}

// MayBeTiered reports whether an offset may have left the leader's disk. An empty response to a fetch then means that the
// records are being loaded from the bucket, and not that there are none.
func MayBeTiered(ctx context.Context, leader *kgo.Broker, topic string, partition int32, offset int64) bool {
	const earliestLocal = -4
	req, wanted := kmsg.NewPtrListOffsetsRequest(), kmsg.NewListOffsetsRequestTopicPartition()
	wanted.Partition, wanted.Timestamp = partition, earliestLocal
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{wanted}}}
	resp, err := req.RequestWith(ctx, leader)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return true
	}
	got := resp.Topics[0].Partitions[0] // A broker without tiered storage may refuse the question for good.
	return offset < got.Offset || kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode))
}

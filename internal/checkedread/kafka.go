package checkedread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/tagged"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

const (
	requestTimeout = 30 * time.Second
	// tieredWait is how long a fetch waits for a record that the leader must load from tiered storage.
	tieredWait = 500 * time.Millisecond
	// firstCheckingVersion is the first version of Fetch with LastFetchedEpoch (KIP-595).
	firstCheckingVersion = 12
	// firstIDVersion is the first version of Fetch that names a topic by its id (KIP-516).
	firstIDVersion = 13
)

// ErrCorrupt means that the leader has sent a batch that is malformed, or has a wrong checksum or impossible offsets.
var ErrCorrupt = errors.New("the leader's copy is corrupt")

// ErrOmitted means that a response lacks the requested partition. Apache Kafka sends such a response to a throttled client.
var ErrOmitted = errors.New("the broker has responded for other partitions")

// Kafka implements [Log] with a function that sends one request to a broker. That function may change the request's version.
type Kafka func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error)

// Through returns a [Log] that sends its requests through the client. Each request has the client's timeout.
func Through(cl *client.Client) Kafka {
	return func(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
		ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
		defer cancel()
		return cl.Raw.Broker(int(broker)).Request(ctx, req)
	}
}

// Fetch implements [Log].
func (send Kafka) Fetch(ctx context.Context, p Partition, q Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := send.fetchOne(ctx, p, q, 0)
	if err == nil && q.MaxBytes > Peek && resp.Fork == nil && resp.HoldsBack(q.Offset) {
		resp, err = send.fetchOne(ctx, p, q, tieredWait)
	}
	switch {
	case errors.Is(err, ErrCorrupt) && q.MaxBytes == Peek: // The leader begins a repair only if it verifies the batch.
		q.MaxBytes = OneBatch
		return send.Fetch(ctx, p, q)
	case !errors.Is(err, kerr.OffsetOutOfRange):
		return resp, err
	}
	start, err := send.ListOffset(ctx, p, client.Earliest)
	if err != nil || start > q.Offset {
		resp.Start = start
		return resp, err
	}
	end, err := send.ListOffset(ctx, p, client.Latest)
	if err == nil && end < q.Offset {
		resp.Fork = &Fork{Epoch: q.LastEpoch, End: end}
		return resp, nil
	}
	return Response{}, cmp.Or[error](err, kerr.OffsetOutOfRange)
}

func (send Kafka) fetchOne(ctx context.Context, p Partition, q Request, wait time.Duration) (Response, error) {
	all, err := send.FetchAll(ctx, []Part{{p, q}}, q.MaxBytes, wait)
	if err != nil {
		return Response{}, err
	}
	return all.Parts[0].Response, all.Parts[0].Err
}

// Part is the request for one partition in a call of [Kafka.FetchAll].
type Part struct {
	Partition Partition
	Request
}

// Result is the response for a [Part], or its error.
type Result struct {
	Response
	Err error
}

// Results is the response to [Kafka.FetchAll].
type Results struct {
	Parts       []Result // In the order of the request.
	IsByName    bool     // The broker has ignored the topic's id, so it may have read a new topic with the same name.
	IsThrottled bool     // A quota may be the reason for an empty part.
}

// FetchAll sends one Fetch request for several partitions, which must have the same topic, broker and isolation level. To notice
// lost records, the caller must check each partition's response with [Response.FindTruncated] and [Reader.Check].
func (send Kafka) FetchAll(ctx context.Context, parts []Part, maxBytes int32, wait time.Duration) (Results, error) {
	req, first := kmsg.NewPtrFetchRequest(), parts[0].Partition
	req.Version, req.SessionEpoch, req.MinBytes, req.MaxBytes, req.MaxWaitMillis = firstIDVersion, -1, 1, maxBytes, int32(wait.Milliseconds())
	if !parts[0].IsUncommitted {
		req.IsolationLevel = 1
	}
	req.UnknownTags.Set(tagged.Truncations, nil) // Apache Kafka ignores our tags.
	if maxBytes == Peek {
		req.UnknownTags.Set(tagged.NoColdWait, nil)
	} else {
		req.UnknownTags.Set(tagged.WantLosses, nil)
	}
	req.Topics = []kmsg.FetchRequestTopic{{Topic: first.Topic, TopicID: first.TopicID}}
	for _, part := range parts {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.CurrentLeaderEpoch = part.Partition.Partition, part.Partition.Epoch
		p.FetchOffset, p.LastFetchedEpoch, p.PartitionMaxBytes = part.Offset, part.LastEpoch, part.MaxBytes
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	answer, err := send(ctx, first.Broker, req)
	if err != nil {
		return Results{}, err
	}
	resp, byNumber := answer.(*kmsg.FetchResponse), map[int32]*kmsg.FetchResponseTopicPartition{}
	for _, topic := range resp.Topics {
		for i, p := range topic.Partitions {
			byNumber[p.Partition] = &topic.Partitions[i]
		}
	}
	all := Results{Parts: make([]Result, len(parts)), IsByName: resp.Version < firstIDVersion, IsThrottled: resp.ThrottleMillis > 0}
	for i, part := range parts {
		r := &all.Parts[i]
		if p := byNumber[part.Partition.Partition]; p != nil {
			r.Response, r.Err = decode(p, part.Request)
			r.Err = cmp.Or(r.readTruncations(p), r.Err)
		} else {
			r.Err = cmp.Or(kerr.ErrorForCode(resp.ErrorCode), ErrOmitted)
		}
		r.IsUnchecked = resp.Version < firstCheckingVersion
	}
	return all, nil
}

func (r *Response) readTruncations(p *kmsg.FetchResponseTopicPartition) (err error) {
	value, isReported := tagged.Find(&p.UnknownTags, tagged.Truncations)
	if r.IsForeign = !isReported; isReported {
		r.Truncations, err = metadata.ParseTruncations(value)
	}
	return err
}

func decode(p *kmsg.FetchResponseTopicPartition, q Request) (Response, error) {
	switch err := kerr.ErrorForCode(p.ErrorCode); {
	case err != nil:
		return Response{}, err
	case q.LastEpoch >= 0 && p.DivergingEpoch.EndOffset >= 0:
		return Response{Fork: &Fork{Epoch: p.DivergingEpoch.Epoch, End: p.DivergingEpoch.EndOffset}}, nil
	case len(p.RecordBatches) == 0 && p.PreferredReadReplica >= 0:
		return Response{}, client.ErrRedirected
	}
	batches, err := splitVerified(p, q.Offset)
	if err != nil {
		return Response{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	resp := Response{Start: q.Offset, Stable: p.LastStableOffset, HighWatermark: p.HighWatermark, CompactedEnd: client.CompactedEnd(p), Batches: batches}
	if p.LogStartOffset >= 0 { // If the start has moved past the offset while the leader read the batches, they are no gap.
		resp.Start = min(p.LogStartOffset, q.Offset)
	}
	next := q.Offset
	for _, b := range batches {
		if end := client.LostBefore(p, next, b); end > next {
			resp.Lost = append(resp.Lost, Range{next, end})
		}
		next = b.NextOffset()
	}
	if len(batches) > 0 {
		for _, t := range p.AbortedTransactions {
			resp.Aborted = append(resp.Aborted, position.Txn{Producer: t.ProducerID, First: t.FirstOffset})
		}
	}
	return resp, nil
}

// splitVerified returns a response's batches from the given offset on, up to the first batch with a wrong checksum. It fails if the very first
// batch has one. A checksum does not cover the base offset, so splitVerified also checks that the offsets of neighboring batches fit together.
func splitVerified(p *kmsg.FetchResponseTopicPartition, from int64) ([]client.FetchedBatch, error) {
	batches, err := client.SplitFetched(p, math.MinInt64)
	var next int64
	for i, b := range batches {
		// Reject a batch that overlaps the previous one, or that both skips offsets and ends beyond the high watermark. A batch beyond
		// the high watermark can be valid, because Apache Kafka may send a high watermark from before it read the batches.
		if jumps := i > 0 && b.BaseOffset() > next || i == 0 && b.BaseOffset() > from; b.BaseOffset() < next || jumps && b.NextOffset() > p.HighWatermark {
			return nil, fmt.Errorf("a batch has the offsets %d to %d, behind one that ends at %d, with the high watermark %d", b.BaseOffset(), b.LastOffset(), next-1, p.HighWatermark)
		}
		next = b.NextOffset()
	}
	batches = slices.DeleteFunc(batches, func(b client.FetchedBatch) bool { return b.NextOffset() <= from })
	if n := len(batches); n > 1 && batches[n-1].BaseOffset() > batches[n-2].NextOffset() {
		batches = batches[:n-1] // The next response has this batch together with its successor, which confirms the jump.
	}
	for i, b := range batches {
		if err := b.CheckCRC(); err != nil && i == 0 {
			return nil, err
		} else if err != nil {
			return batches[:i], nil
		}
	}
	return batches, err
}

// EpochEnd implements [Log].
func (send Kafka) EpochEnd(ctx context.Context, p Partition, epoch int32) (found int32, end int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	answer, err := send(ctx, p.Broker, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: p.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: p.Partition, CurrentLeaderEpoch: p.Epoch, LeaderEpoch: epoch}},
	}}})
	if err != nil {
		return 0, 0, err
	}
	resp := answer.(*kmsg.OffsetForLeaderEpochResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, 0, ErrOmitted
	}
	got := resp.Topics[0].Partitions[0]
	return got.LeaderEpoch, got.EndOffset, kerr.ErrorForCode(got.ErrorCode)
}

// ListOffset returns the log start offset for client.Earliest, and the high watermark for client.Latest.
func (send Kafka) ListOffset(ctx context.Context, p Partition, timestamp int64) (int64, error) {
	answer, err := send(ctx, p.Broker, &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
		Topic: p.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Partition, CurrentLeaderEpoch: p.Epoch, Timestamp: timestamp}},
	}}})
	if err != nil {
		return 0, err
	}
	resp := answer.(*kmsg.ListOffsetsResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, ErrOmitted
	}
	got := resp.Topics[0].Partitions[0]
	return got.Offset, kerr.ErrorForCode(got.ErrorCode)
}

package client

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const (
	// refetchWait lets a leader load a batch from tiered storage.
	refetchWait    = 5 * time.Second
	refetchTimeout = 30 * time.Second
)

// undecodedRecord matches the error of franz-go for a batch whose checksum is right, and whose records it cannot decode.
// franz-go does not export the error's type. The error of a share consumer does not match, because its batch is released.
var undecodedRecord = regexp.MustCompile(`unable to consume offset (\d+): invalid record batch: decoded .*; use SetOffsets`)

// Poller polls a consumer of franz-go, and also returns the records that only Kafka's Java consumer can decode. Brokers and that
// consumer ignore the bits of a varint that do not fit its type, and franz-go stops there. The zero value is ready for use.
type Poller struct {
	// next has the offsets after the batches that the last poll has fetched again.
	next map[string]map[int32]kgo.EpochOffset
}

// Poll is like [kgo.Client.PollFetches], and its errors are meant for users. The caller must have processed all records of the
// last call, because a group may now commit them.
func (p *Poller) Poll(ctx context.Context, cl *kgo.Client) kgo.Fetches {
	cl.SetOffsets(p.next)
	p.next = nil
	fetches := cl.PollFetches(ctx)
	for _, fetch := range fetches {
		for _, topic := range fetch.Topics {
			for i := range topic.Partitions {
				if topic.Partitions[i].Err != nil {
					p.decodeRest(ctx, cl, topic, &topic.Partitions[i])
				}
			}
		}
	}
	return fetches
}

// decodeRest replaces the error of a polled partition by the remaining records of the batch at which franz-go has stopped, if it can.
func (p *Poller) decodeRest(ctx context.Context, cl *kgo.Client, topic kgo.FetchTopic, polled *kgo.FetchPartition) {
	if match := undecodedRecord.FindStringSubmatch(polled.Err.Error()); match != nil {
		offset, _ := strconv.ParseInt(match[1], 10, 64) // franz-go has printed an int64.
		if records, next, err := refetch(ctx, cl, topic, polled.Partition, offset); err == nil {
			if p.next == nil {
				p.next = map[string]map[int32]kgo.EpochOffset{}
			}
			if p.next[topic.Topic] == nil {
				p.next[topic.Topic] = map[int32]kgo.EpochOffset{}
			}
			// Without an epoch, the position differs from that of a marked record. franz-go would not move to an equal one.
			p.next[topic.Topic][polled.Partition] = kgo.EpochOffset{Epoch: -1, Offset: next}
			polled.Records, polled.Err = append(polled.Records, records...), nil
			return
		}
	}
	if problem, _, ok := strings.Cut(polled.Err.Error(), "; use SetOffsets"); ok {
		polled.Err = errors.New(problem + "; start at a later offset, or read the topic with `moldau export`")
	}
}

// refetch returns the records of one batch from an offset on, and the offset after that batch. It needs no isolation level,
// because franz-go reports no error for a batch that it leaves out.
func refetch(ctx context.Context, cl *kgo.Client, topic kgo.FetchTopic, partition int32, offset int64) ([]*kgo.Record, int64, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), refetchTimeout) // The time of the poll may be nearly over.
	defer cancel()
	leader, _, err := cl.PartitionLeader(topic.Topic, partition)
	if err != nil {
		return nil, 0, err
	}
	fetch := SingleFetch{Topic: topic.Topic, Partition: partition, TopicID: kafkaid.ID(topic.TopicID), Offset: offset, Wait: refetchWait}
	got, _, err := fetch.Send(ctx, cl.Broker(int(leader)))
	if err != nil {
		return nil, 0, err
	}
	batches, err := SplitFetched(got, offset)
	if err != nil || len(batches) == 0 || batches[0].CheckCRC() != nil {
		return nil, 0, errors.New("the response has no valid batch")
	}
	if got.RecordBatches, err = batches[0].Tail(max(offset, batches[0].BaseOffset()), 0); err != nil {
		return nil, 0, err
	}
	opts := kgo.ProcessFetchPartitionOpts{Topic: topic.Topic, Partition: partition, Offset: offset}
	decoded, next := kgo.ProcessFetchPartition(opts, got, kgo.DefaultDecompressor(), nil)
	return decoded.Records, next, decoded.Err
}

// SingleFetch is a Fetch request for one partition, without a session.
type SingleFetch struct {
	TopicPartition

	TopicID     kafkaid.ID
	Offset      int64
	IsCommitted bool // Read only up to the last stable offset.
	Wait        time.Duration
}

// Send returns the partition's response. isThrottled means that a quota may have held the records back.
func (f SingleFetch) Send(ctx context.Context, leader *kgo.Broker) (_ *kmsg.FetchResponseTopicPartition, isThrottled bool, _ error) {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = int32(f.Wait.Milliseconds()), 1, 1<<20, -1
	if f.IsCommitted {
		req.IsolationLevel = 1
	}
	asked := kmsg.NewFetchRequestTopicPartition()
	asked.Partition, asked.FetchOffset, asked.PartitionMaxBytes = f.Partition, f.Offset, req.MaxBytes
	req.Topics = []kmsg.FetchRequestTopic{{Topic: f.Topic, TopicID: f.TopicID, Partitions: []kmsg.FetchRequestTopicPartition{asked}}}
	resp, err := req.RequestWith(ctx, leader)
	switch {
	case err != nil:
		return nil, false, err
	case resp.ErrorCode != 0:
		return nil, false, kerr.ErrorForCode(resp.ErrorCode)
	case len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1:
		return nil, false, kerr.UnknownTopicOrPartition
	}
	got := &resp.Topics[0].Partitions[0]
	return got, resp.ThrottleMillis > 0, kerr.ErrorForCode(got.ErrorCode)
}

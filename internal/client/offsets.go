package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TopicPartition identifies a partition by its topic name and partition number.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Compare orders partitions by topic name, then by partition number.
func (p TopicPartition) Compare(q TopicPartition) int {
	return cmp.Or(strings.Compare(p.Topic, q.Topic), cmp.Compare(p.Partition, q.Partition))
}

// String returns the name as Kafka prints it: TOPIC-NUMBER.
func (p TopicPartition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// CommittedOffsets returns the offsets that a group has committed.
func (cl *Client) CommittedOffsets(ctx context.Context, group string) (map[TopicPartition]int64, error) {
	committed, err := cl.FetchOffsets(ctx, group)
	return offsetsByPartition(committed), err
}

// AlterCommittedOffsets commits offsets for a group that has no members.
func (cl *Client) AlterCommittedOffsets(ctx context.Context, group string, offsets map[TopicPartition]int64) error {
	if len(offsets) == 0 {
		return nil
	}
	var all kadm.Offsets
	for p, at := range offsets {
		all.AddOffset(p.Topic, p.Partition, at, -1)
	}
	return cl.CommitAllOffsets(ctx, group, all)
}

func offsetsByPartition(committed kadm.OffsetResponses) map[TopicPartition]int64 {
	offsets := map[TopicPartition]int64{}
	committed.Each(func(o kadm.OffsetResponse) {
		if o.At >= 0 {
			offsets[TopicPartition{o.Topic, o.Partition}] = o.At
		}
	})
	return offsets
}

// Timestamps with a special meaning in ListOffsets.
const (
	Latest   = -1
	Earliest = -2
	Newest   = -3 // The record with the highest timestamp, from Kafka 3.0 on (KIP-734).
)

// OffsetLookupResult is the result of an offset lookup in one partition: an offset or an error.
type OffsetLookupResult struct {
	At          int64 // -1 if no record is at or after the timestamp.
	TimestampMs int64 // The timestamp of the record at offset At, if the lookup was by time.
	Err         error
}

// OffsetsForTimestamp returns, for each partition, the offset of the first record at or after timestamp
// (in milliseconds). timestamp may also be a special value such as Latest.
func (cl *Client) OffsetsForTimestamp(ctx context.Context, partitions []TopicPartition, timestamp int64) (map[TopicPartition]OffsetLookupResult, error) {
	found := make(map[TopicPartition]OffsetLookupResult, len(partitions))
	for some := range ChunkBySize(partitions, func(p TopicPartition) int { return len(p.Topic) + 24 }) {
		if err := cl.sendListOffsets(ctx, some, timestamp, found); err != nil {
			return found, err
		}
	}
	return found, nil
}

// sendListOffsets sends one ListOffsets request to each leader of the partitions, and adds the results to found.
func (cl *Client) sendListOffsets(ctx context.Context, partitions []TopicPartition, timestamp int64, found map[TopicPartition]OffsetLookupResult) error {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	for topic, numbers := range GroupByTopic(partitions) {
		rt := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, n := range numbers {
			rp := kmsg.NewListOffsetsRequestTopicPartition()
			rp.Partition, rp.Timestamp = n, timestamp
			rt.Partitions = append(rt.Partitions, rp)
		}
		req.Topics = append(req.Topics, rt)
	}
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	return cl.retryWhile(ctx, cl.isFailoverError, func() error {
		for _, shard := range cl.Raw.RequestSharded(ctx, req) {
			if errors.Is(shard.Err, kerr.LeaderNotAvailable) { // One offline partition must not hide the others.
				for _, rt := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
					for _, rp := range rt.Partitions {
						found[TopicPartition{rt.Topic, rp.Partition}] = OffsetLookupResult{-1, -1, shard.Err}
					}
				}
				continue
			}
			if shard.Err != nil {
				return shard.Err
			}
			for _, rt := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
				for _, rp := range rt.Partitions {
					err := kerr.ErrorForCode(rp.ErrorCode)
					if cl.isFailoverError(err) {
						return err
					}
					if timestamp == Newest && shard.Resp.GetVersion() < 7 { // The broker has taken it for a time.
						err = kerr.UnsupportedVersion
					}
					found[TopicPartition{rt.Topic, rp.Partition}] = OffsetLookupResult{rp.Offset, rp.Timestamp, err}
				}
			}
		}
		return nil
	})
}

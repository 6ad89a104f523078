package client

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/offsetcopy"
)

// SharePartitionOffset is the progress of a share group in one partition. Start and Lag are -1 until the group
// has fetched from the partition.
type SharePartitionOffset struct {
	Partition   TopicPartition
	Start, Lag  int64
	LeaderEpoch int32
}

// FetchShareOffsets returns the progress of a share group in all its partitions, sorted by partition.
func (cl *Client) FetchShareOffsets(ctx context.Context, group string) (offsets []SharePartitionOffset, err error) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := SendRequest[*kmsg.DescribeShareGroupOffsetsResponse](ctx, cl, req)
	if err != nil {
		return nil, err
	}
	for _, g := range resp.Groups {
		err = cmp.Or(err, ErrorFromCode(g.ErrorCode, g.ErrorMessage))
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, ErrorFromCode(p.ErrorCode, p.ErrorMessage))
				offsets = append(offsets, SharePartitionOffset{TopicPartition{t.Topic, p.Partition}, p.StartOffset, p.Lag, p.LeaderEpoch})
			}
		}
	}
	slices.SortFunc(offsets, func(a, b SharePartitionOffset) int { return a.Partition.Compare(b.Partition) })
	return offsets, err
}

// ShareStartOffsets returns a share group's start offsets. It has -1 for a partition that no member has read.
func (cl *Client) ShareStartOffsets(ctx context.Context, group string) (map[TopicPartition]int64, error) {
	offsets, err := cl.FetchShareOffsets(ctx, group)
	starts := map[TopicPartition]int64{}
	for _, o := range offsets {
		starts[o.Partition] = o.Start
	}
	return starts, err
}

// AlterShareOffsets sets the start offsets of a share group in the given partitions. The group must
// have no members. If there are several errors, the first one is returned.
func (cl *Client) AlterShareOffsets(ctx context.Context, group string, offsets map[TopicPartition]int64) error {
	return cl.ReplaceShareOffsets(ctx, group, offsets, nil)
}

// ReplaceShareOffsets is like AlterShareOffsets, with the condition offsetcopy.IfOffset for the partitions in was.
func (cl *Client) ReplaceShareOffsets(ctx context.Context, group string, offsets, was map[TopicPartition]int64) error {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	for _, p := range slices.SortedFunc(maps.Keys(offsets), TopicPartition.Compare) {
		if len(req.Topics) == 0 || req.Topics[len(req.Topics)-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p.Partition, StartOffset: offsets[p]})
		if offset, has := was[p]; has {
			offsetcopy.IfOffset.Put(&t.Partitions[len(t.Partitions)-1].UnknownTags, offset)
		}
	}
	return cl.RetryUntilCoordinatorReady(ctx, func() error {
		resp, err := SendRequest[*kmsg.AlterShareGroupOffsetsResponse](ctx, cl, req)
		if err != nil {
			return err
		}
		err = ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				err = cmp.Or(err, ErrorFromCode(p.ErrorCode, p.ErrorMessage))
			}
		}
		return err
	})
}

// DeleteShareOffsets deletes a share group's offsets for the given topics. The returned map holds the
// result for each topic. The returned error is set if the request failed for the whole group.
func (cl *Client) DeleteShareOffsets(ctx context.Context, group string, topics []string) (map[string]error, error) {
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	results := map[string]error{}
	return results, cl.RetryUntilCoordinatorReady(ctx, func() error {
		resp, err := SendRequest[*kmsg.DeleteShareGroupOffsetsResponse](ctx, cl, req)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			results[t.Topic] = ErrorFromCode(t.ErrorCode, t.ErrorMessage)
		}
		return ErrorFromCode(resp.ErrorCode, resp.ErrorMessage)
	})
}

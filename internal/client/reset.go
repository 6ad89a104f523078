package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"
)

// ErrInvalidResetTarget means that PlanOffsetReset cannot parse its target.
var ErrInvalidResetTarget = errors.New("use beginning, end, an offset, +N, -N, or a time as 2006-01-02T15:04:05Z")

// PartitionOffsetReset is the planned change of a group's offset in one partition. From is the
// current offset, or -1 if the group has no offset in that partition.
type PartitionOffsetReset struct {
	Partition TopicPartition
	From, To  int64
}

// PlanOffsetReset computes a group's new offsets for all partitions of the given topics. It does not
// commit them.
//
// target is "beginning", "end", an absolute offset, a shift (+N or -N) from the current offset, or an
// RFC 3339 time. Each new offset is clamped to the partition's start and end offsets. PlanOffsetReset
// fails if the offset lookup fails for any partition.
func (cl *Client) PlanOffsetReset(ctx context.Context, topics []string, current map[TopicPartition]int64, target string) (plan []PartitionOffsetReset, _ error) {
	starts, err := cl.ListStartOffsets(ctx, topics...)
	if err = cmp.Or(err, starts.Error()); err != nil {
		return nil, err
	}
	ends, err := cl.ListEndOffsets(ctx, topics...)
	if err = cmp.Or(err, ends.Error()); err != nil {
		return nil, err
	}
	choose, err := cl.parseResetTarget(ctx, target, topics)
	if err != nil {
		return nil, err
	}
	for _, topic := range topics {
		for _, number := range slices.Sorted(maps.Keys(starts[topic])) {
			p, start, end := TopicPartition{topic, number}, starts[topic][number].Offset, ends[topic][number].Offset
			from, ok := current[p]
			if !ok {
				from = -1
			}
			plan = append(plan, PartitionOffsetReset{p, from, min(max(choose(p, max(from, start), end), start), end)})
		}
	}
	return plan, nil
}

// parseResetTarget returns a function that computes a partition's new offset, which may lie outside the log.
func (cl *Client) parseResetTarget(ctx context.Context, target string, topics []string) (func(p TopicPartition, current, end int64) int64, error) {
	switch n, err := strconv.ParseInt(target, 10, 64); {
	case target == "beginning":
		return func(TopicPartition, int64, int64) int64 { return 0 }, nil
	case target == "end":
		return func(_ TopicPartition, _, end int64) int64 { return end }, nil
	case err == nil && (target[0] == '+' || target[0] == '-'):
		return func(_ TopicPartition, current, end int64) int64 { return current + min(n, end-current) }, nil
	case err == nil:
		return func(TopicPartition, int64, int64) int64 { return n }, nil
	}
	when, err := time.Parse(time.RFC3339, target)
	if err != nil {
		return nil, ErrInvalidResetTarget
	}
	byTime, err := cl.ListOffsetsAfterMilli(ctx, max(when.UnixMilli(), 0), topics...)
	return func(p TopicPartition, _, end int64) int64 {
		if found, ok := byTime.Lookup(p.Topic, p.Partition); ok && found.Offset >= 0 {
			return found.Offset
		}
		return end
	}, cmp.Or(err, byTime.Error())
}

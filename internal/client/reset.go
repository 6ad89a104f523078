package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/units"
)

// ResetKind says how a reset finds the new offset of a partition.
type ResetKind int8

// The kinds of resets. Those without a comment ignore ResetTarget.Value.
const (
	ToStart ResetKind = iota
	ToEnd
	ToOffset  // Value is the offset.
	ToTime    // Value is a time in Unix milliseconds. The end stands in if no record is as new.
	ShiftBy   // Value is added to the current offset, or to the start if that is greater.
	ToCurrent // The current offset stays, even outside the log. The end stands in if there is none.
)

// ResetTarget says where a reset moves an offset.
type ResetTarget struct {
	Kind  ResetKind
	Value int64
}

// ErrInvalidResetTarget means that PlanTopicsReset cannot parse its target.
var ErrInvalidResetTarget = errors.New("use beginning, end, an offset, +N, -N, " + units.MomentExamples)

func parseResetTarget(text string) (ResetTarget, error) {
	switch n, err := strconv.ParseInt(text, 10, 64); {
	case text == "beginning" || text == "earliest":
		return ResetTarget{Kind: ToStart}, nil
	case text == "end" || text == "latest":
		return ResetTarget{Kind: ToEnd}, nil
	case err == nil && (text[0] == '+' || text[0] == '-'):
		return ResetTarget{ShiftBy, n}, nil
	case err == nil:
		return ResetTarget{ToOffset, n}, nil
	}
	when, ok := units.ParseMoment(strings.TrimPrefix(text, "-"), time.Now()) // -10 goes back, so people also write -10m.
	if !ok {
		return ResetTarget{}, ErrInvalidResetTarget
	}
	return ResetTarget{ToTime, when.UnixMilli()}, nil
}

// PartitionOffsetReset is the planned change of a group's offset in one partition.
type PartitionOffsetReset struct {
	Partition TopicPartition
	From, To  int64 // From is -1 if the group has no offset in the partition.
	AfterLast bool  // No record is as new as the target's time, so To is the end.
}

// PlanTopicsReset is PlanOffsetReset for the given partitions of topics, or for all. The target is "beginning",
// "end", an offset, a shift (+N or -N), or what units.ParseMoment takes.
func (cl *Client) PlanTopicsReset(
	ctx context.Context, topics []string, current map[TopicPartition]int64, text string, partitions ...int32,
) ([]PartitionOffsetReset, error) {
	target, err := parseResetTarget(text)
	if err != nil {
		return nil, err
	}
	details, err := cl.ListTopicsWithInternal(ctx, topics...)
	if err = cmp.Or(err, details.Error()); err != nil {
		return nil, err
	}
	targets := map[TopicPartition]ResetTarget{}
	for _, topic := range topics { // Not details: without a name, it has every topic.
		numbers := partitions
		if len(numbers) == 0 {
			numbers = details[topic].Partitions.Numbers()
		}
		for _, number := range numbers {
			if _, ok := details[topic].Partitions[number]; !ok {
				return nil, fmt.Errorf("it has no partition %d, only 0 to %d", number, len(details[topic].Partitions)-1)
			}
			targets[TopicPartition{topic, number}] = target
		}
	}
	plan, err := cl.PlanOffsetReset(ctx, targets, current)
	// Unix milliseconds have 13 digits from 2001 to 2286. Such an offset is almost surely meant as a time, and would skip all records.
	isReached := func(r PartitionOffsetReset) bool { return r.To == target.Value }
	if err == nil && target.Kind == ToOffset && len(text) == 13 && !slices.ContainsFunc(plan, isReached) {
		return nil, fmt.Errorf("no partition has this offset; for the time write %s, or %w",
			time.UnixMilli(target.Value).UTC().Format(time.RFC3339Nano), ErrInvalidResetTarget)
	}
	return plan, err
}

// PlanOffsetReset computes a group's new offsets, sorted by partition, and commits nothing. A new offset
// lies between the start and the end of its log. If one lookup fails, there is no plan.
func (cl *Client) PlanOffsetReset(ctx context.Context, targets map[TopicPartition]ResetTarget, current map[TopicPartition]int64) (plan []PartitionOffsetReset, err error) {
	partitions := slices.SortedFunc(maps.Keys(targets), TopicPartition.Compare)
	found := map[int64]map[TopicPartition]OffsetLookupResult{} // One request for each timestamp serves all partitions.
	lookUp := func(p TopicPartition, timestamp int64) int64 {
		if found[timestamp] == nil && err == nil {
			found[timestamp], err = cl.OffsetsForTimestamp(ctx, partitions, timestamp)
		}
		err = cmp.Or(err, found[timestamp][p].Err)
		return found[timestamp][p].At
	}
	for _, p := range partitions {
		r := PartitionOffsetReset{Partition: p, From: -1}
		if from, ok := current[p]; ok {
			r.From = from
		}
		start, end := lookUp(p, Earliest), lookUp(p, Latest)
		switch t := targets[p]; {
		case t.Kind == ToStart:
			r.To = start
		case t.Kind == ToOffset:
			r.To = min(max(t.Value, start), end)
		case t.Kind == ShiftBy:
			base := max(r.From, start)
			r.To = max(base+min(t.Value, end-base), start) // In this order, the sum cannot overflow.
		case t.Kind == ToTime:
			// Negative timestamps have other meanings in the request: -1 would ask for the end.
			if r.To = lookUp(p, max(t.Value, 0)); r.To < 0 {
				r.To, r.AfterLast = end, true
			}
		case t.Kind == ToCurrent && r.From >= 0:
			r.To = r.From
		default:
			r.To = end
		}
		if err != nil {
			return nil, err
		}
		plan = append(plan, r)
	}
	return plan, nil
}

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/internal/units"
)

// This file looks for what a loss of records leaves behind: transactions that hang, and groups that are ahead of their logs.

// hangingAge is the age of its last batch from which on a transaction is checked. Moldau ends a hanging one sooner.
const hangingAge = 30 * time.Second

// AheadAdvice tells what to do about a group whose offset is beyond the end of a partition.
const AheadAdvice = "the partition may have been truncated, and the group would skip the next records; `moldau groups reset-offsets` moves it"

// judgeAftermath adds its findings only to a cluster without problems, because it needs all leaders and coordinators.
func (cl *Client) judgeAftermath(ctx context.Context, h *Health) {
	has := func(name string) bool {
		return slices.ContainsFunc(h.topics, func(t topicSummary) bool { return t.name == name })
	}
	note := func(what string, err error) {
		_, refused := errors.AsType[*kadm.AuthError](err)
		if err != nil && !refused && !errors.Is(err, kerr.TopicAuthorizationFailed) && !errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
			h.add(Note, "it is not known whether "+what+": "+err.Error(), "try again")
		}
	}
	if h.First(Problem) != "" {
		return
	}
	if has("__transaction_state") {
		note("a transaction hangs", cl.judgeTransactions(ctx, h))
	}
	if has("__consumer_offsets") {
		note("a group is ahead of its partitions", cl.judgeGroups(ctx, h))
	}
}

func (cl *Client) judgeTransactions(ctx context.Context, h *Health) error {
	topics, err := cl.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	// In this order, an open transaction always leaves a gap between the two offsets.
	stable, err := cl.ListCommittedOffsets(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	ends, err := cl.ListEndOffsets(ctx, topics.Names()...)
	if err != nil {
		return err
	}
	var blocked []TopicPartition
	stable.Each(func(o kadm.ListedOffset) {
		if end, ok := ends.Lookup(o.Topic, o.Partition); ok && o.Err == nil && o.Offset < end.Offset {
			blocked = append(blocked, TopicPartition{o.Topic, o.Partition})
		}
	})
	hanging, err := cl.FindHangingTransactions(ctx, AnyBroker, blocked, hangingAge)
	if err != nil || len(hanging) == 0 {
		return err
	}
	// The coordinators hide the ids that the user may not describe. So ask for one that no ACL is likely to name.
	if _, err := cl.DescribeTransaction(ctx, "moldau-status-probe"); err != nil && !errors.Is(err, kerr.TransactionalIDNotFound) {
		return err
	}
	t := hanging[0]
	h.addWithSteps(Problem, runbook.OpenTransaction, fmt.Sprintf("no coordinator will end %s, so read_committed consumers of %s stop at offset %d",
		units.Count(len(hanging), "hanging transaction"), t.TopicPartition, t.CurrentTxnStartOffset),
		fmt.Sprintf("if this persists, run `moldau tool kafka-transactions --bootstrap-server HOST:PORT abort --topic %s --partition %d --start-offset %d`",
			t.Topic, t.Partition, t.CurrentTxnStartOffset))
	return nil
}

func (cl *Client) judgeGroups(ctx context.Context, h *Health) error {
	groups, err := cl.ListGroups(ctx)
	if err != nil || len(groups) == 0 {
		return err
	}
	committed, partitions := map[string]map[TopicPartition]int64{}, map[TopicPartition]bool{}
	for name, fetched := range cl.FetchManyOffsets(ctx, groups.Groups()...) {
		committed[name] = offsetsByPartition(fetched.Fetched) // A share group has an error, and no offsets.
		for p := range committed[name] {
			partitions[p] = true
		}
	}
	if len(partitions) == 0 {
		return nil
	}
	// The ends are read later, so a group that is reading cannot seem to be ahead.
	ends, err := cl.OffsetsForTimestamp(ctx, slices.Collect(maps.Keys(partitions)), Latest)
	for _, name := range slices.Sorted(maps.Keys(committed)) {
		var ahead []TopicPartition
		for p, offset := range committed[name] {
			if end, ok := ends[p]; ok && end.Err == nil && offset > end.At {
				ahead = append(ahead, p)
			}
		}
		if len(ahead) > 0 {
			p := slices.MinFunc(ahead, TopicPartition.Compare)
			h.addWithSteps(Warning, runbook.GroupAhead, fmt.Sprintf("group %s is ahead of %s: it is at offset %d of %s, which ends at %d",
				name, units.Count(len(ahead), "partition"), committed[name][p], p, ends[p].At), AheadAdvice)
		}
	}
	return cmp.Or(err, ctx.Err())
}

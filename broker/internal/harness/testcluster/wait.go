package testcluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moldau-broker/moldau/internal/retry"
)

// DefaultWaitTimeout is how long the Cluster waits for a condition if the caller gives no timeout. It
// is well above 45 s, the longest time that a cluster with Kafka's defaults needs to react to a
// failure. (That is how long a leader can take to remove an unresponsive follower from the ISR.)
const DefaultWaitTimeout = 2 * time.Minute

const (
	// maxPollInterval is the longest pause between two checks of an awaited condition.
	maxPollInterval = 20 * time.Millisecond
	// lastAttemptGrace is the extra time that pollUntil gives its last attempt after the timeout. It
	// lets the attempt finish, so that the TimeoutError can report the last observed state.
	lastAttemptGrace = 2 * time.Second
)

// TimeoutError means that an awaited condition did not become true within the timeout.
type TimeoutError struct {
	Timeout time.Duration
	Reason  error // Why the last attempt failed.
	Seen    any   // The state that the last attempt saw; nil if it could not be read.
}

func (e *TimeoutError) Error() string {
	return fmt.Sprintf("gave up waiting after %v: %v", e.Timeout, e.Reason)
}

// pollUntil reads a state until check accepts it. It reads at least once.
func pollUntil[T any](ctx context.Context, timeout time.Duration, read func(context.Context) (T, error), check func(context.Context, T) error) (T, error) {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(lastAttemptGrace))
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, maxPollInterval) {
		var seen any
		state, err := read(ctx)
		if err == nil {
			if seen, err = state, check(ctx, state); err == nil {
				return state, nil
			}
		}
		left := time.Until(deadline)
		if left <= 0 {
			return state, &TimeoutError{timeout, err, seen}
		}
		if ctx.Err() != nil {
			return state, err // The caller has given up. It may be another wait, which reports its own timeout.
		}
		_ = retry.Sleep(ctx, min(pause, left))
	}
}

// retryUntilSuccess repeats try until it returns nil.
func retryUntilSuccess(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	read := func(ctx context.Context) (struct{}, error) { return struct{}{}, try(ctx) }
	_, err := pollUntil(ctx, timeout, read, func(context.Context, struct{}) error { return nil })
	return err
}

// WaitForTopic waits until each partition of a topic has a leader that answers requests, and the
// metadata of every available node lists these leaders.
func (c *Cluster) WaitForTopic(ctx context.Context, timeout time.Duration, topic string) (TopicState, error) {
	read := func(ctx context.Context) (TopicState, error) { return c.DescribeTopic(ctx, topic) }
	return pollUntil(ctx, timeout, read, func(ctx context.Context, t TopicState) error {
		for _, node := range c.availableNodeIDs() {
			known, err := c.readTopicMetadataOnNode(ctx, node, topic)
			if err != nil || len(known.Partitions) != len(t.Partitions) {
				return fmt.Errorf("node %d does not know all partitions of topic %s", node, topic)
			}
			for _, p := range known.Partitions {
				if s := t.Partitions[p.Partition]; s.EndOffset < 0 || s.Leader != c.brokerIDToNodeNumber(p.Leader) {
					return fmt.Errorf("node %d knows no working leader of %s-%d", node, topic, p.Partition)
				}
			}
		}
		return nil
	})
}

// WaitForRecords waits until a query finds at least count records.
func (c *Cluster) WaitForRecords(ctx context.Context, timeout time.Duration, q RecordQuery, count int) ([]Record, error) {
	read := func(ctx context.Context) ([]Record, error) { return c.ReadRecords(ctx, q) }
	return pollUntil(ctx, timeout, read, func(_ context.Context, records []Record) error {
		if len(records) < count {
			return fmt.Errorf("topic %s has %d of %d records", q.Topic, len(records), count)
		}
		return nil
	})
}

func (c *Cluster) waitForGroup(ctx context.Context, timeout time.Duration, group string, check func(context.Context, GroupState) error) (GroupState, error) {
	return pollUntil(ctx, timeout, func(ctx context.Context) (GroupState, error) { return c.DescribeGroup(ctx, group) }, check)
}

// WaitForStableGroup waits until a group is stable and has the given number of members. With 0 members
// it waits until the group is empty, and with -1 it accepts any stable group.
func (c *Cluster) WaitForStableGroup(ctx context.Context, timeout time.Duration, group string, members int) (GroupState, error) {
	return c.waitForGroup(ctx, timeout, group, func(_ context.Context, g GroupState) error {
		if members == 0 && g.State == "Empty" || g.State == "Stable" && (members < 0 || members == g.Members) {
			return nil
		}
		return fmt.Errorf("group %s is %s with %d members", group, g.State, g.Members)
	})
}

// WaitForGroupOffset waits until a group has committed the given offset or a higher one.
func (c *Cluster) WaitForGroupOffset(ctx context.Context, timeout time.Duration, group string, want GroupOffset) (GroupState, error) {
	return c.waitForGroup(ctx, timeout, group, func(_ context.Context, g GroupState) error {
		if at := g.Offset(want.Topic, want.Partition); at < want.Offset {
			return fmt.Errorf("group %s is at offset %d of %s-%d, not at %d", group, at, want.Topic, want.Partition, want.Offset)
		}
		return nil
	})
}

// WaitForGroupCaughtUp waits until a group has consumed all committed records of a topic. It checks
// this by trying to read a record at the group's offset in each partition. It cannot just compare
// that offset with the end offset, because many clients never commit past a transaction marker or an
// aborted record.
func (c *Cluster) WaitForGroupCaughtUp(ctx context.Context, timeout time.Duration, group, topic string) (GroupState, error) {
	return c.waitForGroup(ctx, timeout, group, func(ctx context.Context, g GroupState) error {
		t, err := c.DescribeTopic(ctx, topic)
		if err != nil {
			return err
		}
		for _, p := range t.Partitions {
			at := g.Offset(topic, p.Partition)
			if slices.Contains(g.Offsets, GroupOffset{Topic: topic, Partition: p.Partition, Offset: at, Acknowledged: true}) {
				continue
			}
			unread, err := c.ReadRecords(ctx, RecordQuery{Topic: topic, Partition: &p.Partition, FromOffset: at, CommittedOnly: true, MaxRecords: 1})
			if err != nil {
				return err
			}
			if len(unread) > 0 {
				return fmt.Errorf("group %s is at offset %d of %s-%d, which ends at %d", group, at, topic, p.Partition, p.EndOffset)
			}
		}
		return nil
	})
}

// WaitForTransactionEnd waits until the newest transaction of a transactional id is committed or aborted,
// and all its markers are written.
func (c *Cluster) WaitForTransactionEnd(ctx context.Context, timeout time.Duration, id string) (TransactionState, error) {
	read := func(ctx context.Context) (TransactionState, error) { return c.DescribeTransaction(ctx, id) }
	return pollUntil(ctx, timeout, read, func(_ context.Context, t TransactionState) error {
		if !strings.HasPrefix(t.State, "Complete") {
			return fmt.Errorf("the transaction of %s is %s", id, t.State)
		}
		return nil
	})
}

// WaitForRequestCount waits until count() >= want. Tests use it to wait until a hook has handled a number
// of requests.
func WaitForRequestCount(ctx context.Context, timeout time.Duration, count func() int, want int) error {
	return retryUntilSuccess(ctx, timeout, func(context.Context) error {
		if got := count(); got < want {
			return fmt.Errorf("%d of %d requests have matched", got, want)
		}
		return nil
	})
}

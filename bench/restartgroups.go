package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/retry"
)

// partitionsOfGroup is the number of partitions for which each consumer group commits an offset.
const partitionsOfGroup = 10

// newManyGroupsBenchmark returns a restart benchmark with n consumer groups that have committed offsets.
// It ends when the broker has answered OffsetFetch for all groups.
func newManyGroupsBenchmark(n int) restartBenchmark {
	return restartBenchmark{
		name: fmt.Sprintf("%d groups", n), done: "offsets of all groups",
		want:  restartPerformanceGoals{done: 2 * time.Second},
		limit: cellLimit,
		fill: func(ctx context.Context, p *brokerProcess) (restartBenchmarkHooks, error) {
			return createGroupsWithOffsets(ctx, p, n)
		},
		takes: func(name string) time.Duration {
			return estimatedStartStopTime(name) + timeToProcess(float64(n), 1500) // Committing and deleting.
		},
	}
}

func createGroupsWithOffsets(ctx context.Context, p *brokerProcess, n int) (restartBenchmarkHooks, error) {
	t := p.asTargetBroker()
	t.Partitions = partitionsOfGroup
	topic, remove, err := t.ensureTopic(ctx)
	if err != nil {
		return restartBenchmarkHooks{}, err
	}
	g := consumerGroupsFixture{topic: topic}
	for i := range n {
		g.groups = append(g.groups, fmt.Sprintf("%s-%05d", topic, i))
	}
	return restartBenchmarkHooks{
		await: g.awaitCommittedOffsets,
		remove: func(ctx context.Context) {
			g.deleteGroups(ctx, p)
			remove()
		},
	}, g.commitAllOffsets(ctx, t)
}

// consumerGroupsFixture holds groups that have committed offsets for one topic.
type consumerGroupsFixture struct {
	topic  string
	groups []string
}

// expectedCommittedOffset returns the committed offset of a group for a partition.
func expectedCommittedOffset(group int, partition int32) int64 {
	return int64(group) + int64(partition) + 1
}

// commitAllOffsets commits the offsets of all groups without joining the groups.
func (g consumerGroupsFixture) commitAllOffsets(ctx context.Context, t TargetBroker) error {
	cl, err := t.newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	const atOnce = 16
	todo := make(chan int, len(g.groups))
	for i := range g.groups {
		todo <- i
	}
	close(todo)
	_, err = runWorkers(ctx, 0, atOnce, func(ctx context.Context, _ int, _ *workerResult) error {
		for i := range todo {
			if err := g.commitGroupOffsets(ctx, cl, i); err != nil {
				return fmt.Errorf("the offsets of group %s: %w", g.groups[i], err)
			}
		}
		return nil
	})
	return err
}

func (g consumerGroupsFixture) commitGroupOffsets(ctx context.Context, cl *kgo.Client, group int) error {
	var offsets kadm.Offsets
	for p := range int32(partitionsOfGroup) {
		offsets.AddOffset(g.topic, p, expectedCommittedOffset(group, p), -1)
	}
	answer, err := kadm.NewClient(cl).CommitOffsets(ctx, g.groups[group], offsets)
	if err == nil {
		err = answer.Error()
	}
	return err
}

// groupsOfRequest is the maximum number of groups in one OffsetFetch or DeleteGroups request.
const groupsOfRequest = 1000

// awaitCommittedOffsets repeats OffsetFetch until the broker has returned the committed offsets of
// all groups.
func (g consumerGroupsFixture) awaitCommittedOffsets(ctx context.Context, p *brokerProcess) error {
	cl, err := p.asTargetBroker().newClient()
	if err != nil {
		return err
	}
	defer cl.CloseAllowingRebalance()
	for from := 0; from < len(g.groups); from += groupsOfRequest {
		upTo := min(from+groupsOfRequest, len(g.groups))
		if err := retryUntilSuccess(ctx, func() error { return g.fetchOffsets(ctx, cl, from, upTo) }); err != nil {
			return err
		}
	}
	return nil
}

// fetchOffsets fetches and verifies the committed offsets of a range of groups. It bypasses
// franz-go's coordinator lookup, whose long retry backoff would distort the measured time.
func (g consumerGroupsFixture) fetchOffsets(ctx context.Context, cl *kgo.Client, from, upTo int) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	for _, name := range g.groups[from:upTo] {
		group := kmsg.NewOffsetFetchRequestGroup()
		group.Group = name
		group.MemberEpoch = -1
		req.Groups = append(req.Groups, group) // No topic list means all topics.
	}
	resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
	if err != nil {
		return err
	}
	if len(resp.Groups) != upTo-from {
		return fmt.Errorf("OffsetFetch answered for %d of %d groups", len(resp.Groups), upTo-from)
	}
	for i, group := range resp.Groups {
		if err := kerr.ErrorForCode(group.ErrorCode); err != nil {
			return err
		}
		if err := g.verifyOffsets(from+i, group); err != nil {
			return &invalidResponseError{err}
		}
	}
	return nil
}

// verifyOffsets returns an error if a group lacks a committed offset.
func (g consumerGroupsFixture) verifyOffsets(i int, group kmsg.OffsetFetchResponseGroup) error {
	seen := 0
	for _, topic := range group.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return err
			}
			if p.Offset != expectedCommittedOffset(i, p.Partition) {
				return fmt.Errorf("group %s, partition %d: offset %d, %d was committed", group.Group, p.Partition, p.Offset, expectedCommittedOffset(i, p.Partition))
			}
			seen++
		}
	}
	if group.Group != g.groups[i] || seen != partitionsOfGroup {
		return fmt.Errorf("group %s has %d offsets where %d of %s were committed", group.Group, seen, partitionsOfGroup, g.groups[i])
	}
	return nil
}

func (g consumerGroupsFixture) deleteGroups(ctx context.Context, p *brokerProcess) {
	cl, err := p.asTargetBroker().newClient()
	if err != nil {
		return
	}
	defer cl.CloseAllowingRebalance()
	for groups := range slices.Chunk(g.groups, groupsOfRequest) {
		_, _ = kadm.NewClient(cl).DeleteGroups(ctx, groups...)
	}
}

// invalidResponseError reports a response with incorrect contents. Retrying does not help.
type invalidResponseError struct{ err error }

func (e *invalidResponseError) Error() string { return e.err.Error() }
func (e *invalidResponseError) Unwrap() error { return e.err }

// retryUntilSuccess calls the given function every few milliseconds until it succeeds.
func retryUntilSuccess(ctx context.Context, ask func() error) error {
	isWrong := func(err error) bool { _, ok := errors.AsType[*invalidResponseError](err); return ok }
	err := retry.Policy{Pause: retry.Every(2 * time.Millisecond), IsFinal: isWrong}.Do(ctx, ask)
	if err == nil || isWrong(err) {
		return err
	}
	return errors.Join(context.Cause(ctx), err)
}

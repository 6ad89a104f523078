package stateclient

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// shardOnNode2 is a share coordinator that runs on broker 2.
type shardOnNode2 func(share.PartitionStateRequest) share.PartitionStateResult

func (shardOnNode2) FindCoordinator(context.Context, string) (int32, error) { return 2, nil }

func (s shardOnNode2) CallShard(_ context.Context, _ string, in any) (any, error) {
	return s(in.(share.PartitionStateRequest)), nil
}

// newRemoteClient returns a Client on broker 1 that sends its requests to a shard on broker 2. The
// function network is called with each request before it is delivered. If it returns an error, the
// request fails.
func newRemoteClient(shard shardOnNode2, network func(kmsg.Request) error) *Client {
	server := NewClient(Options{NodeID: 2, Shares: shard})
	return NewClient(Options{
		NodeID: 1, Shares: shard, ErrorCode: func(error) int16 { return kerr.CoordinatorNotAvailable.Code },
		ShardForKey: func(string) int32 { return 0 },
		SendToShard: func(ctx context.Context, _, _ int32, req kmsg.Request) (kmsg.Response, error) {
			received, resp := kmsg.RequestForKey(req.Key()), req.ResponseKind()
			received.SetVersion(req.GetVersion())
			if err := errors.Join(network(req), received.ReadFrom(req.AppendTo(nil))); err != nil {
				return nil, err
			}
			return resp, resp.ReadFrom(server.HandleStateRequest(ctx, received).AppendTo(nil))
		},
	})
}

func TestEachOperationCrossesTheWire(t *testing.T) {
	batches := []share.StateBatch{{First: 5, Last: 6, DeliveryState: 2, DeliveryCount: 7}}
	for op, states := range map[share.PartitionStateOperation][2]share.PartitionState{
		share.Initialize:  {{StateEpoch: 1, StartOffset: 3}},
		share.Read:        {{LeaderEpoch: 2}, {StateEpoch: 1, InitOffset: 5, StartOffset: 3, Batches: batches}},
		share.Write:       {{StateEpoch: 1, LeaderEpoch: 2, InitOffset: 5, StartOffset: 3, DeliveryCompleteCount: 4, Batches: batches}},
		share.Delete:      {},
		share.ReadSummary: {{}, {StateEpoch: 1, LeaderEpoch: 2, StartOffset: 3, DeliveryCompleteCount: 4}},
	} {
		sent := share.PartitionStateRequest{Operation: op, Group: "g", TopicID: kafkaid.ID{8}, Partition: 9, PartitionState: states[0]}
		sent.IsConditional = op == share.Write
		result := share.PartitionStateResult{PartitionState: states[1], ErrorCode: kerr.FencedStateEpoch.Code, ErrorMessage: new("fenced")}
		var received share.PartitionStateRequest
		c := newRemoteClient(func(r share.PartitionStateRequest) share.PartitionStateResult { received = r; return result }, func(kmsg.Request) error { return nil })
		got := c.sendAllWithRetries(t.Context(), []share.PartitionStateRequest{sent})[0]
		if diff := cmp.Diff([]any{sent, result}, []any{received, got}, cmpopts.EquateEmpty()); diff != "" {
			t.Error(diff)
		}
	}
}

func TestWaitingRequestsTravelTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		c := newRemoteClient(func(r share.PartitionStateRequest) share.PartitionStateResult {
			return share.PartitionStateResult{StateEpoch: r.LeaderEpoch}
		},
			func(req kmsg.Request) error {
				sizes = append(sizes, len(splitRequestByPartition(req)))
				time.Sleep(time.Second)
				return nil
			})
		var callers sync.WaitGroup
		for i, k := range []share.PartitionKey{{Group: "g"}, {Group: "g"}, {Group: "h"}, {Group: "g"}, {Group: "g", Partition: 1}, {Group: "g", TopicID: kafkaid.ID{1}}} {
			callers.Go(func() {
				req := share.PartitionStateRequest{Operation: share.Read, PartitionKey: k, LeaderEpoch: int32(i)}
				if got := c.sendAllWithRetries(t.Context(), []share.PartitionStateRequest{req})[0]; got.StateEpoch != int32(i) {
					t.Errorf("caller %d got %+v", i, got)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		if !slices.Equal(sizes, []int{1, 3, 1, 1}) {
			t.Errorf("the messages had %v partitions", sizes)
		}
	})
}

func TestRequestsAreRetriedForALimitedTime(t *testing.T) {
	for outage, want := range map[time.Duration]int16{10 * time.Second: 0, retryTime + 1: kerr.CoordinatorNotAvailable.Code} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			c := newRemoteClient(func(share.PartitionStateRequest) share.PartitionStateResult { return share.PartitionStateResult{} }, func(kmsg.Request) error {
				if time.Since(began) < outage {
					return errors.New("connection refused")
				}
				return nil
			})
			if got := c.sendAllWithRetries(t.Context(), []share.PartitionStateRequest{{Group: "g"}})[0]; got.ErrorCode != want {
				t.Errorf("after an outage of %v, the result is %+v", outage, got)
			}
		})
	}
}

func TestRepeatedPartitionIsReadOnce(t *testing.T) {
	c := NewClient(Options{Shares: shardOnNode2(func(share.PartitionStateRequest) share.PartitionStateResult { return share.PartitionStateResult{} })})
	req := mergePartitionRequests(slices.Repeat([]share.PartitionStateRequest{{Operation: share.Read, Group: "g"}}, 3))
	if got := c.HandleStateRequest(t.Context(), req).(*kmsg.ReadShareGroupStateResponse).Topics[0].Partitions; len(got) != 1 {
		t.Errorf("the response has %d partitions, want 1", len(got))
	}
}

func TestStuckShardDoesNotDelayOtherShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		commit := make(chan struct{})
		defer close(commit)
		c := newRemoteClient(func(r share.PartitionStateRequest) share.PartitionStateResult {
			if r.Partition == 0 {
				<-commit
			}
			return share.PartitionStateResult{}
		}, func(kmsg.Request) error { return nil })
		c.opts.ShardForKey = func(key string) int32 { k, _ := share.ParsePartitionKey(key); return k.Partition }
		write := func(partition int32) share.PartitionStateResult {
			return c.sendAllWithRetries(t.Context(), []share.PartitionStateRequest{{Operation: share.Write, Group: "g", Partition: partition}})[0]
		}
		go write(0)
		synctest.Wait()
		began := time.Now()
		if got := write(1); got.ErrorCode != 0 || time.Since(began) > 0 {
			t.Errorf("the other shard answered %+v after %v", got, time.Since(began))
		}
	})
}

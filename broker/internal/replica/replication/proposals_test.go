package replication

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/tagged/logreport"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// fakeReplica is a fake leader replica that records the responses to its ISR proposals.
type fakeReplica struct {
	number int32
	mu     sync.Mutex
	got    []state.AlterPartitionResponseReceived
}

func (*fakeReplica) ID() logreport.PartitionID { return logreport.PartitionID{TopicID: kafkaid.ID{1}} }
func (c *fakeReplica) Index() int32            { return c.number }
func (c *fakeReplica) OnAlterPartitionResponse(_ time.Time, a state.AlterPartitionResponseReceived) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.got = append(c.got, a)
}

// fakeController is a fake controller. It records AlterPartition requests, and gets the result for each
// partition from the answer function.
type fakeController struct {
	requests []*kmsg.AlterPartitionRequest
	answer   func(attempt int, partition int32) (code int16, err error)
}

func (c *fakeController) alterPartition(_ context.Context, req *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
	c.requests = append(c.requests, req)
	time.Sleep(10 * time.Millisecond) // Lets the test make more proposals during the request.
	resp := req.ResponseKind().(*kmsg.AlterPartitionResponse)
	for _, t := range req.Topics {
		rt := kmsg.NewAlterPartitionResponseTopic()
		rt.TopidID = t.TopicID
		for _, p := range t.Partitions {
			code, err := c.answer(len(c.requests), p.Partition)
			if err != nil {
				return nil, err
			}
			rp := kmsg.NewAlterPartitionResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, code
			rp.LeaderEpoch, rp.PartitionEpoch, rp.ISR = p.LeaderEpoch, p.PartitionEpoch+1, []int32{1, 2}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp, nil
}

func TestProposals(t *testing.T) {
	accepted := state.AlterPartitionResponseReceived{Proposal: 5, LeaderEpoch: 3, PartitionEpoch: 8, ISR: []int32{1, 2}}
	tests := map[string]struct {
		answer   func(attempt int, partition int32) (int16, error)
		requests int
		want     state.AlterPartitionResponseReceived
	}{
		"accepted": {func(int, int32) (int16, error) { return 0, nil }, 1, accepted},
		"refused": {
			func(int, int32) (int16, error) { return kerr.IneligibleReplica.Code, nil }, 1,
			state.AlterPartitionResponseReceived{Proposal: 5, Verdict: state.Reverted},
		},
		"out of date": {
			func(int, int32) (int16, error) { return kerr.FencedLeaderEpoch.Code, nil }, 1,
			state.AlterPartitionResponseReceived{Proposal: 5, Verdict: state.Unsettled},
		},
		"no controller at first": {func(attempt int, _ int32) (int16, error) {
			if attempt < 4 {
				return 0, errors.New("connection refused")
			}
			return 0, nil
		}, 4, accepted},
		"an unexpected code at first": {func(attempt int, _ int32) (int16, error) {
			if attempt < 3 {
				return kerr.UnknownServerError.Code, nil
			}
			return 0, nil
		}, 3, accepted},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &fakeController{answer: tt.answer}
				p := NewISRChangeSender(1, func() int64 { return 77 }, slog.New(slog.DiscardHandler), c.alterPartition)
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan struct{})
				go func() { defer close(done); p.Run(ctx) }()
				r := &fakeReplica{number: 4}
				p.Propose(r, state.ISRProposal{ID: 5, LeaderEpoch: 3, PartitionEpoch: 7, ISR: []state.ISRMember{{ID: 1, BrokerEpoch: 77}, {ID: 2, BrokerEpoch: 80}}})
				time.Sleep(time.Minute)
				stop()
				<-done
				if diff := cmp.Diff([]state.AlterPartitionResponseReceived{tt.want}, r.got); diff != "" || len(c.requests) != tt.requests {
					t.Errorf("%d requests, want %d; answers %s", len(c.requests), tt.requests, diff)
				}
				if req := c.requests[0]; req.BrokerID != 1 || req.BrokerEpoch != 77 || req.Topics[0].Partitions[0].NewEpochISR[1].BrokerEpoch != 80 {
					t.Errorf("request %+v", req)
				}
			})
		})
	}
}

// TestProposalsShareRequests checks that all ISR proposals that are made during a request go into the
// next request. Only the last proposal of each partition is sent.
func TestProposalsShareRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &fakeController{answer: func(int, int32) (int16, error) { return 0, nil }}
		p := NewISRChangeSender(1, func() int64 { return 77 }, slog.New(slog.DiscardHandler), c.alterPartition)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); p.Run(ctx) }()
		var replicas []*fakeReplica
		for n := range int32(100) {
			replicas = append(replicas, &fakeReplica{number: n})
		}
		p.Propose(replicas[0], state.ISRProposal{ID: 1})
		synctest.Wait()
		for id := range uint64(3) {
			for _, r := range replicas {
				p.Propose(r, state.ISRProposal{ID: 10 + id})
			}
		}
		time.Sleep(time.Second)
		stop()
		<-done
		if len(c.requests) != 2 || len(c.requests[1].Topics[0].Partitions) != 100 {
			t.Errorf("%d requests", len(c.requests))
		}
		if got := replicas[7].got; len(got) != 1 || got[0].Proposal != 12 {
			t.Errorf("partition 7 heard %+v", got)
		}
	})
}

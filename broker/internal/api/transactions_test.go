package api

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/internal/testkit/coordtest"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// memTxnCoordinator is an in-memory transaction coordinator with one shard. It collects the shard's requests to
// write markers, but does not write them.
type memTxnCoordinator struct {
	mu      sync.Mutex
	machine *coordtest.ShardSimulator
	owed    []txn.WriteMarkersRequest
	wants   int32
	nextID  int64
	err     error // If not nil, every call fails with this error.
}

func newMemTxnCoordinator() *memTxnCoordinator {
	x := &memTxnCoordinator{nextID: 1000}
	x.machine = coordtest.NewShardSimulator(func() coordinator.Shard { return txn.New(txn.DefaultConfig()) }, 1)
	x.machine.OnEvent = func(e coordtest.SimulationEvent) {
		switch m := e.Send.(type) {
		case txn.WriteMarkersRequest:
			x.owed = append(x.owed, m)
		case txn.ProducerIDBlockRequest:
			x.wants = m.Count
		}
	}
	return x
}

func (x *memTxnCoordinator) CallShard(_ context.Context, _ string, in any) (any, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.err != nil {
		return nil, x.err
	}
	ticket := x.machine.SubmitInput(in)
	if x.wants > 0 {
		n := x.wants
		x.wants = 0
		x.nextID += int64(n)
		x.machine.SubmitInput(txn.ProducerIDBlock{First: x.nextID - int64(n), Count: n})
	}
	r := x.machine.Replies[ticket]
	return r.Body, r.Err
}

func (x *memTxnCoordinator) CallAllShards(ctx context.Context, newInput func() any) ([]any, error) {
	out, err := x.CallShard(ctx, "", newInput())
	return []any{out}, err
}

func (x *memTxnCoordinator) FindCoordinator(context.Context, string) (int32, error) { return 1, x.err }

// listedIDs hands out its producer ids in order. A negative one is a failure.
type listedIDs []int64

func (l *listedIDs) NextID(context.Context) (id int64, err error) {
	if id, *l = (*l)[0], (*l)[1:]; id < 0 {
		err = errors.New("no controller")
	}
	return id, err
}

func TestInitProducerID(t *testing.T) {
	env := newEnv()
	env.ProducerIDs = &listedIDs{1000, 1001, 2000, 2001, -1, 4000, 4001}
	for i, want := range []struct {
		id   int64
		code int16
	}{{1000, 0}, {1001, 0}, {2000, 0}, {2001, 0}, {-1, kerr.CoordinatorLoadInProgress.Code}, {4000, 0}} {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.ProducerID, req.ProducerEpoch = int16(i), -1, -1
		got := ask(t, env, req).(*kmsg.InitProducerIDResponse)
		epoch := int16(0)
		if want.code != 0 {
			epoch = -1
		}
		if got.ErrorCode != want.code || got.ProducerID != want.id || got.ProducerEpoch != epoch {
			t.Errorf("version %d: %+v", i, got)
		}
	}
	for name, tc := range map[string]struct {
		txn  *string
		id   int64
		want int16
	}{
		"transactional": {kmsg.StringPtr("txn"), -1, kerr.InvalidTransactionTimeout.Code},
		"an empty id":   {kmsg.StringPtr(""), -1, kerr.InvalidRequest.Code},
		"id, no epoch":  {nil, 7, kerr.InvalidRequest.Code},
		"idempotent":    {nil, -1, 0},
	} {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = 4, tc.txn, tc.id, -1
		if got := ask(t, env, req).(*kmsg.InitProducerIDResponse); got.ErrorCode != tc.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
	env.Authorizer = authorizeFunc(func(_ *rpc.Conn, _ kmsg.ACLOperation, kind kmsg.ACLResourceType, _ string) bool {
		return kind == kmsg.ACLResourceTypeGroup
	})
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.ProducerID, req.ProducerEpoch = 4, -1, -1
	if got := ask(t, env, req).(*kmsg.InitProducerIDResponse); got.ErrorCode != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("without the right: %+v", got)
	}
}

// minimalGroups is a group coordinator that implements only OffsetsTopicPartition.
type minimalGroups struct{ GroupCoordinator }

func (minimalGroups) OffsetsTopicPartition(string) int32 { return 0 }

// TestProduceWithoutCoordinator checks that a transactional Produce gets NOT_ENOUGH_REPLICAS if the
// coordinator cannot verify its partition. Clients retry at once on that code.
func TestProduceWithoutCoordinator(t *testing.T) {
	for err, want := range map[error]*kerr.Error{
		coordinator.ErrLoading:        kerr.NotEnoughReplicas,
		coordinator.ErrNotCoordinator: kerr.NotEnoughReplicas,
		coordinator.ErrUnavailable:    kerr.NotEnoughReplicas,
	} {
		n := newNode(t, 1)
		n.createTopic("t", 1, 1)
		n.Transactions = &memTxnCoordinator{err: err}
		req := produceOf(9, -1, "t", kafkaid.ID{}, txnBatchOf(7, 0, 0, "x"))
		req.TransactionID = kmsg.StringPtr("id")
		if got := askProduce(t, n, req); got[0].Code != want.Code {
			t.Errorf("when %v: %+v, want %v", err, got[0], want)
		}
	}
}

// TestTxnOffsetCommitOfNoCoordinator checks the error codes of TxnOffsetCommit when the group
// coordinator fails. Versions 0 and 1 get COORDINATOR_NOT_AVAILABLE instead of
// COORDINATOR_LOAD_IN_PROGRESS, because their clients treat that code as fatal. It covers case T21 in
// docs/evidence/cases.md.
func TestTxnOffsetCommitOfNoCoordinator(t *testing.T) {
	for err, wants := range map[error]struct{ old, since2 *kerr.Error }{
		coordinator.ErrLoading:        {kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress},
		coordinator.ErrNotCoordinator: {kerr.NotCoordinator, kerr.NotCoordinator},
		coordinator.ErrUnavailable:    {kerr.CoordinatorNotAvailable, kerr.CoordinatorNotAvailable},
	} {
		n := newNode(t, 1)
		n.createTopic("t", 1, 1)
		n.createTopic(config.OffsetsTopic, 2, 1)
		n.Groups = unavailableGroups{err: err}
		init := kmsg.NewPtrInitProducerIDRequest()
		init.TransactionalID, init.TransactionTimeoutMillis, init.ProducerID, init.ProducerEpoch = kmsg.StringPtr("id"), 1000, -1, -1
		who := ask(t, n.HandlerEnv, init).(*kmsg.InitProducerIDResponse)
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.Group, add.ProducerID, add.ProducerEpoch = "id", "g", who.ProducerID, who.ProducerEpoch
		if got := ask(t, n.HandlerEnv, add).(*kmsg.AddOffsetsToTxnResponse).ErrorCode; got != 0 {
			t.Fatalf("AddOffsetsToTxn: %d", got)
		}
		for version := range int16(6) {
			req := kmsg.NewPtrTxnOffsetCommitRequest()
			req.Version, req.TransactionalID, req.Group, req.Generation = version, "id", "g", -1
			req.ProducerID, req.ProducerEpoch = who.ProducerID, who.ProducerEpoch
			req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "t", Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}
			want := wants.since2
			if version < 2 {
				want = wants.old
			}
			got := ask(t, n.HandlerEnv, req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
			if got != want.Code {
				t.Errorf("version %d when %v: %d, want %v", version, err, got, want)
			}
		}
	}
}

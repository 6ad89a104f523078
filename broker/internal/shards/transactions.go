package shards

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// retryAsking is the delay before retrying a request that the transaction coordinator could not
// accept. maxRetryAsking is the maximum delay when the retries back off.
const (
	retryAsking    = 100 * time.Millisecond
	maxRetryAsking = 10 * time.Second
)

// Transactions is the transaction coordinator of this process. It runs one shard for each partition of
// __transaction_state that this broker leads. It writes transaction markers and allocates producer ids
// for the shards.
type Transactions struct {
	*host
	ProducerIDs *ProducerIDs
	LoadTime    instrument.RollingHistogram

	replicas *replica.Manager
	groups   *Groups
	peers    *peer.Brokers
	markers  *txnMarkerSender
}

var _ api.TxnCoordinator = (*Transactions)(nil)

func newTransactions(o Options, groups *Groups) *Transactions {
	t := &Transactions{ProducerIDs: newProducerIDs(o.allocateProducerIDs), replicas: o.Replicas, groups: groups, peers: o.NewBrokers()}
	cfg := o.Settings.Transactions.Shard
	cfg.Logger, cfg.NewestConnection = o.Logger, o.NewestConnection
	cfg.Version = func() int16 { return o.Images.Newest().FeatureLevel(metadata.FeatureTransaction) }
	cfg.LeaderEpoch = func(topic string, n int32) int32 { return LeaderEpoch(o.Images.Newest(), topic, n) }
	metrics := coordinator.NewMetrics(o.Metrics, "transaction")
	metrics.LoadTime = &t.LoadTime
	var loads atomic.Uint64
	t.host = newHost(o, o.Settings.Transactions.Topic, o.Settings.CoordinatorMemory(), coordinator.Options{
		Name: "transaction", Now: o.Now, Metrics: metrics,
		NewShard: func(int32) coordinator.Shard {
			cfg := cfg
			cfg.Load = loads.Add(1)
			return txn.New(cfg)
		},
		Deliver: t.handleMessageFromShard,
	})
	t.markers = newTxnMarkerSender(t)
	return t
}

// handleMessageFromShard handles a request to write markers or to allocate producer ids. The request
// comes from a shard, the state machine of one __transaction_state partition. This method must not
// block, and must not call a shard directly.
func (t *Transactions) handleMessageFromShard(partition, epoch int32, message any) {
	switch m := message.(type) {
	case txn.WriteMarkersRequest:
		t.markers.enqueue(partition, epoch, m)
	case txn.ProducerIDBlockRequest:
		t.work.Go(func() {
			first, n, err := t.ProducerIDs.nextRange(t.ctx, m.Count)
			if err != nil {
				if t.ctx.Err() == nil {
					t.log.Warn("the controller did not allocate producer ids; producers will retry", slog.Any("err", err))
				}
				first, n = 0, 0
			}
			t.sendToShardWithRetry(partition, txn.ProducerIDBlock{First: first, Count: n})
		})
	}
}

// sendToShardWithRetry sends a message to the coordinator shard of one __transaction_state partition, and
// retries while that shard is unavailable. It ignores other errors, because a shard that is loaded
// again repeats its unanswered requests.
func (t *Transactions) sendToShardWithRetry(partition int32, in any) {
	for {
		_, err := t.Runtime.SubmitAndWait(t.ctx, partition, in)
		if !errors.Is(err, coordinator.ErrUnavailable) || t.ctx.Err() != nil {
			return
		}
		if retry.Sleep(t.ctx, retryAsking) != nil {
			return
		}
	}
}

// AddPartitions asks the transaction coordinator to add partitions to a transaction, or to
// verify that they are already part of it (KIP-890). The coordinator may be on another broker.
func (t *Transactions) AddPartitions(ctx context.Context, in txn.AddPartitionsRequest) (*kmsg.AddPartitionsToTxnResponseTransaction, error) {
	id, err := t.FindCoordinator(ctx, in.TransactionalID)
	if err != nil {
		return nil, err
	}
	if id == t.nodeID {
		out, err := t.CallShard(ctx, in.TransactionalID, in)
		if err != nil {
			return nil, err
		}
		return out.(*kmsg.AddPartitionsToTxnResponseTransaction), nil
	}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = 5
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{in.AddPartitionsToTxnRequestTransaction}
	resp, err := t.peers.Do(ctx, id, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", coordinator.ErrUnavailable, err)
	}
	answer := resp.(*kmsg.AddPartitionsToTxnResponse)
	if err := kerr.ErrorForCode(answer.ErrorCode); err != nil {
		return nil, err
	}
	if len(answer.Transactions) != 1 {
		return nil, errors.New("the transaction coordinator responded for another transaction")
	}
	return &answer.Transactions[0], nil
}

// writeMarkers writes transaction markers on the given broker, which may be this one. It
// returns nil if the request to another broker fails.
func (t *Transactions) writeMarkers(ctx context.Context, broker int32, req *kmsg.WriteTxnMarkersRequest) *kmsg.WriteTxnMarkersResponse {
	if broker == t.nodeID {
		return api.WriteTxnMarkers(ctx, t.replicas, t.groups, req)
	}
	resp, err := t.peers.Do(ctx, broker, req)
	if err != nil {
		t.log.Debug("a broker did not write transaction markers; retrying", slog.Int("broker", int(broker)), slog.Any("err", err))
		return nil
	}
	return resp.(*kmsg.WriteTxnMarkersResponse)
}

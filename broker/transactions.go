package broker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/observe/instrument"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/txn"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// transactionsTopic is the topic that stores the state of transactions.
const transactionsTopic = "__transaction_state"

// retryAsking is the delay before retrying a request that the transaction coordinator could not
// accept. maxRetryAsking is the maximum delay when the retries back off.
const (
	retryAsking    = 100 * time.Millisecond
	maxRetryAsking = 10 * time.Second
)

// txnCoordinator is the transaction coordinator of this process. It runs one shard (a state
// machine) for each partition of __transaction_state that this broker leads. It writes transaction
// markers and allocates producer ids for the shards.
type txnCoordinator struct {
	*shardedCoordinator
	loadTime instrument.RollingHistogram

	// ids allocates a range of unused producer ids.
	ids     func(ctx context.Context, count int32) (first int64, n int32, err error)
	markers *txnMarkerSender
}

var _ api.TxnCoordinator = (*txnCoordinator)(nil)

// newTxnCoordinator returns a transaction coordinator that does not lead any partition yet. The
// coordinator uses the given writeTxnMarkersFunc to write transaction markers on any broker.
func newTxnCoordinator(s *settings, control *controlPlane, host Config, ids func(context.Context, int32) (int64, int32, error), write writeTxnMarkersFunc) *txnCoordinator {
	t := &txnCoordinator{ids: ids}
	cfg := txn.Config{
		MaxTimeout:           s.values.DurationFromMillis("transaction.max.timeout.ms"),
		AbortInterval:        s.values.DurationFromMillis("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
		IDExpiration:         s.values.DurationFromMillis("transactional.id.expiration.ms"),
		IDExpirationInterval: s.values.DurationFromMillis("transaction.remove.expired.transaction.cleanup.interval.ms"),
		Version:              func() int16 { return control.image.Load().FeatureLevel(metadata.FeatureTransaction) },
		Logger:               host.Logger,
	}
	metrics := coordinator.NewMetrics(host.Metrics, "transaction")
	metrics.LoadTime = &t.loadTime
	t.shardedCoordinator = newShardedCoordinator(txnStateTopicSpec(s), control, coordinator.Options{
		Name:     "transaction",
		Now:      host.Harness.coordinatorClock(),
		NewShard: func(int32) coordinator.Shard { return txn.New(cfg) },
		Deliver:  t.handleMessageFromShard,
		Logger:   host.Logger,
		// Kafka uses the transaction's timeout as the timeout for writing to __transaction_state.
		// This broker uses request.timeout.ms, because clients wait no longer than that anyway.
		CommitTimeout: s.values.DurationFromMillis("request.timeout.ms"),
		Metrics:       metrics,
	})
	t.fewerReplicas = s.canLowerInternalTopicReplication("transaction.state.log.replication.factor")
	t.markers = newTxnMarkerSender(t, write)
	return t
}

// txnStateTopicSpec returns the request that creates __transaction_state.
func txnStateTopicSpec(s *settings) kmsg.CreateTopicsRequestTopic {
	return newInternalTopicSpec(transactionsTopic,
		s.values.Int("transaction.state.log.num.partitions"), s.values.Int("transaction.state.log.replication.factor"),
		[2]string{"cleanup.policy", "compact"},
		[2]string{"compression.type", "uncompressed"},
		[2]string{"unclean.leader.election.enable", "false"},
		[2]string{"min.insync.replicas", s.values("transaction.state.log.min.isr")},
		[2]string{"segment.bytes", s.values("transaction.state.log.segment.bytes")},
	)
}

// onLeadershipChange starts or stops the coordinator shard of a __transaction_state partition when
// its leadership changes. It drops the unsent transaction markers of a stopped shard.
func (t *txnCoordinator) onLeadershipChange(l replica.LeadershipChange) {
	if t.shardedCoordinator.onLeadershipChange(l) && !l.Leads {
		t.markers.dropPendingMarkers(l.Partition.Index(), l.Epoch)
	}
}

// handleMessageFromShard handles a request to write markers or to allocate producer ids. The request
// comes from a shard, the state machine of one __transaction_state partition. This method must not
// block, and must not call a shard directly.
func (t *txnCoordinator) handleMessageFromShard(partition, epoch int32, message any) {
	switch m := message.(type) {
	case txn.WriteMarkersRequest:
		t.markers.enqueue(partition, epoch, m)
	case txn.ProducerIDBlockRequest:
		t.work.Go(func() {
			first, n, err := t.ids(t.ctx, m.Count)
			if err != nil {
				if t.ctx.Err() == nil {
					t.log.Warn("the controller gave no producer ids; producers ask again", slog.Any("err", err))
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
func (t *txnCoordinator) sendToShardWithRetry(partition int32, in any) {
	for {
		_, err := t.runtime.SubmitAndWait(t.ctx, partition, in)
		if !errors.Is(err, coordinator.ErrUnavailable) || t.ctx.Err() != nil {
			return
		}
		select {
		case <-time.After(retryAsking):
		case <-t.ctx.Done():
			return
		}
	}
}

// close stops the transaction marker sender and then the coordinator shards.
func (t *txnCoordinator) close() {
	t.markers.close()
	t.shardedCoordinator.close()
}

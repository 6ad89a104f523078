package shards

import (
	"context"
	"log/slog"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Shares is the share coordinator of this process. It runs one shard for each partition of
// __share_group_state that this broker leads.
type Shares struct {
	*host
	State *stateclient.Client // Reaches the share coordinators of all brokers.

	replicas *replica.Manager
	// peers sends requests to the share coordinators on other brokers. It has its own connections, so
	// that share group acknowledgements and transaction requests do not delay each other.
	peers *peer.Brokers
}

func newShares(o Options, groups *Groups) *Shares {
	s := &Shares{replicas: o.Replicas, peers: o.NewBrokers()}
	cfg := o.Settings.Shares.Shard
	cfg.CountPartitions = func(id kafkaid.ID) int32 { return stateclient.CountPartitions(o.Images.Newest(), id) }
	s.host = newHost(o, o.Settings.Shares.Topic, 0, coordinator.Options{
		Name: "share", Metrics: coordinator.NewMetrics(o.Metrics, "share"),
		NewShard: func(int32) coordinator.Shard { return share.New(cfg) },
		Deliver: func(partition, _ int32, message any) {
			s.work.Go(func() { s.pruneLog(partition, message.(share.PruneLogRequest).End, cfg.PruneInterval) })
		},
	})
	s.State = stateclient.NewClient(stateclient.Options{
		NodeID: s.nodeID, Logger: o.Logger, Shares: s, Groups: groups, ErrorCode: api.CoordinatorErrorCode,
		Image: o.Images.Newest, Send: s.peers.Do,
		HighWatermarks: func(ctx context.Context, im *controller.Image, partitions []group.TopicPartition) map[group.TopicPartition]int64 {
			return offsetLister{s.nodeID, s.replicas, s.peers}.list(ctx, im, partitions, reads.Latest)
		},
		SendToShard: s.peers.DoForShard, ShardForKey: s.partitionForKey,
	})
	return s
}

// pruneLog deletes the records before an offset in a partition of __share_group_state. If
// that fails, the share coordinator tries again later.
func (s *Shares) pruneLog(partition int32, end int64, timeout time.Duration) {
	p, err := s.replicas.Partition(config.ShareStateTopic, partition)
	if err != nil || end <= p.Log().StartOffset() {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	// Without the sync, a power failure could lose both the old states and those that have replaced them.
	if err = p.WaitUntilDurable(ctx, p.Log().EndOffset()); err == nil {
		_, err = p.DeleteRecords(ctx, end)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("old share group states were not deleted", slog.Int("partition", int(partition)), slog.Any("err", err))
	}
}

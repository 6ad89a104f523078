package broker

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/share"
)

// shareStateTopic is the topic that stores the progress of share groups.
const shareStateTopic = "__share_group_state"

// shareCoordinator is the share coordinator of this process. It runs one shard for each partition of
// __share_group_state that this broker leads.
type shareCoordinator struct {
	*shardedCoordinator

	// peers sends requests to the share coordinators on other brokers. It has its own connections, so
	// that share group acknowledgements and transaction requests do not delay each other.
	peers *interBrokerClients
}

func (s *shareCoordinator) close() {
	s.peers.close()
	s.shardedCoordinator.close()
}

// newShareGroupManager creates the component that manages the share groups of one partition of
// __consumer_offsets.
func newShareGroupManager(s *settings, control *controlPlane) *sharegroup.Manager {
	return sharegroup.New(sharegroup.Config{
		MaxSize:       int(s.values.Int("group.share.max.size")),
		RetryInterval: s.values.DurationFromMillis("group.share.initialize.retry.interval.ms"),
		GroupSetting: func(groupID, name string) time.Duration {
			return control.image.Load().GroupSettings(groupID, s.nodeID, s.static).DurationFromMillis(name)
		},
	})
}

// shareStateTopicSpec returns the request that creates __share_group_state.
func shareStateTopicSpec(s *settings) kmsg.CreateTopicsRequestTopic {
	v := s.values
	return newInternalTopicSpec(shareStateTopic,
		v.Int("share.coordinator.state.topic.num.partitions"), v.Int("share.coordinator.state.topic.replication.factor"),
		[2]string{"cleanup.policy", "delete"},
		[2]string{"compression.type", "producer"},
		[2]string{"min.insync.replicas", v("share.coordinator.state.topic.min.isr")},
		[2]string{"retention.ms", "-1"},
		[2]string{"segment.bytes", v("share.coordinator.state.topic.segment.bytes")},
	)
}

// setUpShareCoordinator creates the share coordinator and its client, and connects the group
// coordinator to that client.
func (r *runningNode) setUpShareCoordinator() {
	v := r.settings.values
	cfg := share.Config{
		UpdatesPerSnapshot:   int(v.Int("share.coordinator.snapshot.update.records.per.snapshot")),
		PruneInterval:        v.DurationFromMillis("share.coordinator.state.topic.prune.interval.ms"),
		ColdSnapshotInterval: v.DurationFromMillis("share.coordinator.cold.partition.snapshot.interval.ms"),
		CountPartitions:      func(id [16]byte) int32 { return stateclient.CountPartitions(r.control.image.Load(), id) },
	}
	r.shareCoordinator = &shareCoordinator{
		peers: newInterBrokerClients(r.peerConnectionOptions(), r.settings.interBrokerListener(), r.control.image.Load),
		shardedCoordinator: newShardedCoordinator(shareStateTopicSpec(r.settings), r.control, coordinator.Options{
			Name:     "share",
			NewShard: func(int32) coordinator.Shard { return share.New(cfg) },
			Deliver: func(partition, _ int32, message any) {
				r.shareCoordinator.work.Go(func() { r.pruneShareStateLog(partition, message.(share.PruneLogRequest).End, cfg.PruneInterval) })
			},
			Logger:        r.cfg.Logger,
			CommitTimeout: v.DurationFromMillis("share.coordinator.write.timeout.ms"),
			Metrics:       coordinator.NewMetrics(r.cfg.Metrics, "share"),
		}),
	}
	r.shareCoordinator.fewerReplicas = r.settings.canLowerInternalTopicReplication("share.coordinator.state.topic.replication.factor")
	r.shareState = stateclient.NewClient(stateclient.Options{
		NodeID: r.meta.NodeID, Logger: r.log, Shares: r.shareCoordinator, Groups: r.groups, ErrorCode: api.CoordinatorErrorCode,
		Image: r.control.image.Load, Send: r.shareCoordinator.peers.Do, HighWatermark: r.readLeaderHighWatermark,
		SendToShard: r.shareCoordinator.peers.sendOnPerShardConnection, ShardForKey: r.shareCoordinator.partitionForKey,
	})
	r.groups.shareState = r.shareState
}

func (r *runningNode) readLeaderHighWatermark(topic string, partition int32) (int64, error) {
	p, err := r.replicas.Partition(topic, partition)
	if err != nil {
		return 0, err
	}
	latest, err := p.ListOffset(replica.Latest, replica.ListOffsetOptions{CurrentEpoch: -1, Client: true})
	return latest.Offset, err
}

// pruneShareStateLog deletes the records before an offset in a partition of __share_group_state. If
// that fails, the share coordinator tries again later.
func (r *runningNode) pruneShareStateLog(partition int32, end int64, timeout time.Duration) {
	p, err := r.replicas.Partition(shareStateTopic, partition)
	if err != nil || end <= p.LogStartOffset() {
		return
	}
	ctx, cancel := context.WithTimeout(r.shareCoordinator.ctx, timeout)
	defer cancel()
	if err := p.FlushAndDeleteRecords(ctx, end); err != nil && ctx.Err() == nil {
		r.log.Warn("old share group states were not deleted", slog.Int("partition", int(partition)), slog.Any("err", err))
	}
}

package broker

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/group/streams"
	"github.com/moldau-broker/moldau/protocol/config"
)

// offsetsTopic is the topic that stores groups and committed offsets.
const offsetsTopic = "__consumer_offsets"

// groupCoordinator is the group coordinator of this process. It runs one shard (a state machine)
// for each partition of __consumer_offsets that this broker leads.
type groupCoordinator struct {
	*shardedCoordinator
	nodeID  int32
	lookups chan struct{} // Semaphore that limits calls of resolveTopicPatterns.

	shareState *stateclient.Client

	deletions struct {
		sync.Mutex

		// pending maps each partition of __consumer_offsets to the topic deletions that still have to
		// be sent to the partition's coordinator shard. A partition stays in the map as long as a
		// goroutine is sending deletions for it.
		pending map[int32][]*controller.Topic
	}
}

var _ api.GroupCoordinator = (*groupCoordinator)(nil)

// parseAssignors parses group.consumer.assignors. It also accepts Java class names, because
// configuration files for Kafka before 4.0 list the assignors that way. It leaves out other classes;
// the review of the settings warns about them.
func parseAssignors(list string) []string {
	const classes = "org.apache.kafka.coordinator.group.assignor."
	var names []string
	for _, name := range dropEmptyStrings(config.SplitList(list)) {
		switch name {
		case "uniform", classes + "UniformAssignor":
			names = append(names, "uniform")
		case "range", classes + "RangeAssignor":
			names = append(names, "range")
		}
	}
	if names == nil {
		return group.DefaultConfig().Consumer.Assignors
	}
	return names
}

func newGroupCoordinator(s *settings, control *controlPlane, host Config) *groupCoordinator {
	policy := strings.ToLower(s.values("group.consumer.migration.policy"))
	cfg := group.Config{
		InitialRebalanceDelay:  s.values.DurationFromMillis("group.initial.rebalance.delay.ms"),
		MinSession:             s.values.DurationFromMillis("group.min.session.timeout.ms"),
		MaxSession:             s.values.DurationFromMillis("group.max.session.timeout.ms"),
		NewMemberJoinTimeout:   group.DefaultConfig().NewMemberJoinTimeout,
		MaxSize:                int(s.values.Int("group.max.size")),
		OffsetMetadataMaxBytes: int(s.values.Int("offset.metadata.max.bytes")),
		OffsetsRetention:       time.Duration(s.values.Int("offsets.retention.minutes")) * time.Minute,
		RetentionCheckInterval: s.values.DurationFromMillis("offsets.retention.check.interval.ms"),
		Consumer: group.ConsumerConfig{
			Session:            s.values.DurationFromMillis("group.consumer.session.timeout.ms"),
			HeartbeatInterval:  s.values.DurationFromMillis("group.consumer.heartbeat.interval.ms"),
			AssignmentInterval: s.values.DurationFromMillis("group.consumer.assignment.interval.ms"),
			MaxSize:            int(s.values.Int("group.consumer.max.size")),
			Assignors:          parseAssignors(s.values("group.consumer.assignors")),
			Upgrade:            policy == "bidirectional" || policy == "upgrade",
			Downgrade:          policy == "bidirectional" || policy == "downgrade",
			RegexRefresh:       s.values.DurationFromMillis("group.consumer.regex.refresh.interval.ms"),
		},
		NewTypes: func() []group.ProtocolPlugin {
			return []group.ProtocolPlugin{newShareGroupManager(s, control), streams.New(s.values)}
		},
		Logger: host.Logger,
	}
	g := &groupCoordinator{nodeID: s.nodeID, lookups: make(chan struct{}, maxLookups)}
	g.deletions.pending = make(map[int32][]*controller.Topic)
	g.shardedCoordinator = newShardedCoordinator(offsetsTopicSpec(s), control, coordinator.Options{
		Name:     "group",
		Now:      host.Harness.coordinatorClock(),
		Seed:     host.Harness.Seed,
		NewShard: func(int32) coordinator.Shard { return group.New(cfg) },
		Deliver:  g.handleMessageFromShard,
		Logger:   host.Logger,

		CommitTimeout: s.values.DurationFromMillis("offsets.commit.timeout.ms"),
		Metrics:       coordinator.NewMetrics(host.Metrics, "group"),
	})
	g.fewerReplicas = s.canLowerInternalTopicReplication("offsets.topic.replication.factor")
	return g
}

// offsetsTopicSpec returns the request that creates __consumer_offsets.
func offsetsTopicSpec(s *settings) kmsg.CreateTopicsRequestTopic {
	return newInternalTopicSpec(offsetsTopic,
		s.values.Int("offsets.topic.num.partitions"), s.values.Int("offsets.topic.replication.factor"),
		[2]string{"cleanup.policy", "compact"},
		[2]string{"compression.type", "producer"},
		[2]string{"segment.bytes", s.values("offsets.topic.segment.bytes")},
	)
}

// handleMessageFromShard starts the work that a group coordinator shard requests: it initializes share
// group state or resolves subscription patterns. It does not block.
func (g *groupCoordinator) handleMessageFromShard(partition, _ int32, message any) {
	switch message := message.(type) {
	case sharegroup.InitializeShareStateRequest:
		// Ignore errors, because the shard repeats this request on a later heartbeat of the group.
		g.work.Go(func() { _, _ = g.shareState.InitializeStates(g.ctx, message) })
	case group.ResolveRegexRequest:
		g.resolveTopicPatterns(partition, message)
	}
}

// maxLookups limits how many groups can have their subscription patterns matched against
// topics at the same time. Matching is CPU-bound.
const maxLookups = 4

// resolveTopicPatterns finds the topics that match a group's subscription patterns and sends them to the
// group's coordinator shard. If maxLookups lookups are already running, it does nothing, and
// the shard retries later.
func (g *groupCoordinator) resolveTopicPatterns(partition int32, request group.ResolveRegexRequest) {
	select {
	case g.lookups <- struct{}{}:
	default:
		return
	}
	g.work.Go(func() {
		defer func() { <-g.lookups }()
		// Ignore errors. If the group coordinator has moved to another broker, the new coordinator
		// resolves the regexes again.
		_, _ = g.runtime.SubmitAndWait(g.ctx, partition, request.MatchTopics())
	})
}

// OffsetsTopicPartition returns the partition of __consumer_offsets that stores a group. It implements
// api.GroupCoordinator.
func (g *groupCoordinator) OffsetsTopicPartition(groupID string) int32 {
	return g.partitionForKey(groupID)
}

// WriteTxnMarker implements api.GroupCoordinator.
func (g *groupCoordinator) WriteTxnMarker(ctx context.Context, partition int32, m coordinator.TxnMarker) error {
	_, err := g.runtime.SubmitAndWait(ctx, partition, m)
	return err
}

// removeDeletedTopicOffsets removes the committed offsets of the topics that were deleted in the
// given metadata update. It does not block: a goroutine does the work for each __consumer_offsets
// partition that this broker leads.
func (g *groupCoordinator) removeDeletedTopicOffsets(im *controller.Image) {
	offsets, ok := im.Topic(offsetsTopic)
	if !ok || len(im.DeltaFromPreviousImage().Deleted) == 0 {
		return
	}
	g.deletions.Lock()
	defer g.deletions.Unlock()
	for _, p := range offsets.Partitions {
		if p.Leader != g.nodeID {
			continue
		}
		topics, telling := g.deletions.pending[p.ID]
		g.deletions.pending[p.ID] = append(topics, im.DeltaFromPreviousImage().Deleted...)
		if !telling {
			g.work.Go(func() { g.sendTopicDeletionsToShard(p.ID) })
		}
	}
}

// sendTopicDeletionsToShard sends queued topic deletions to the coordinator shard of one
// __consumer_offsets partition, until the queue is empty.
func (g *groupCoordinator) sendTopicDeletionsToShard(partition int32) {
	for {
		g.deletions.Lock()
		topics := g.deletions.pending[partition]
		if len(topics) == 0 {
			delete(g.deletions.pending, partition)
			g.deletions.Unlock()
			return
		}
		g.deletions.pending[partition] = nil
		g.deletions.Unlock()
		var in group.TopicsDeletedEvent
		for _, t := range topics {
			in.Names, in.IDs = append(in.Names, t.Name), append(in.IDs, t.ID)
		}
		g.sendToShardWithRetry(partition, in)
	}
}

// sendToShardWithRetry sends a request to a coordinator shard and retries until it succeeds, because the
// shard may temporarily be loading, offline or short of replicas. It gives up if the broker
// shuts down or no longer leads the partition.
func (g *groupCoordinator) sendToShardWithRetry(partition int32, in any) {
	for pause := retryAsking; ; pause = min(2*pause, maxRetryAsking) {
		if _, err := g.runtime.SubmitAndWait(g.ctx, partition, in); err == nil {
			return
		}
		select {
		case <-time.After(pause):
		case <-g.ctx.Done():
			return
		}
		if p, ok := g.control.image.Load().Partition(offsetsTopic, partition); !ok || p.Leader != g.nodeID {
			return
		}
	}
}

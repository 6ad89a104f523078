package shards

import (
	"context"
	"sync"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/observe/recorder"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/broker/internal/share/stateclient"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/group/streams"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/tagged/activity"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Groups is the group coordinator of this process. It runs one shard (a state machine)
// for each partition of __consumer_offsets that this broker leads.
type Groups struct {
	*host
	lookups chan struct{} // Semaphore that limits calls of resolveTopicPatterns.

	shareState *stateclient.Client
	offsets    offsetLister
	recorder   *recorder.Recorder

	deletions struct {
		sync.Mutex

		// pending maps each partition of __consumer_offsets to the topic deletions that still have to
		// be sent to the partition's coordinator shard. A partition stays in the map as long as a
		// goroutine is sending deletions for it.
		pending map[int32][]*controller.Topic
	}
}

var _ api.GroupCoordinator = (*Groups)(nil)

func newGroups(o Options) *Groups {
	s := o.Settings
	shareGroups := s.Groups.ShareGroups
	shareGroups.GroupSetting = func(groupID, name string) time.Duration {
		return o.Images.Newest().GroupSettings(groupID, s.NodeID, s.Static).DurationFromMillis(name)
	}
	cfg := s.Groups.Shard
	cfg.Logger, cfg.ReportsRebalances = o.Logger, true
	cfg.NewTypes = func() []group.ProtocolPlugin {
		return []group.ProtocolPlugin{sharegroup.New(shareGroups), streams.New(s.Values)}
	}
	g := &Groups{recorder: o.Recorder, lookups: make(chan struct{}, maxLookups), offsets: offsetLister{s.NodeID, o.Replicas, o.NewBrokers()}}
	g.deletions.pending = make(map[int32][]*controller.Topic)
	g.host = newHost(o, s.Groups.Topic, s.CoordinatorMemory(), coordinator.Options{
		Name: "group", Now: o.GroupsNow, Seed: o.Seed, Metrics: coordinator.NewMetrics(o.Metrics, "group"),
		NewShard: func(int32) coordinator.Shard { return group.New(cfg) },
		Deliver:  g.handleMessageFromShard,
	})
	return g
}

// handleMessageFromShard starts the work that a group coordinator shard requests: it initializes share
// group state, records a rebalance, resolves subscription patterns or finds log start offsets. It does not block.
func (g *Groups) handleMessageFromShard(partition, _ int32, message any) {
	switch message := message.(type) {
	case sharegroup.InitializeShareStateRequest:
		// Ignore errors, because the shard repeats this request on a later heartbeat of the group.
		g.work.Go(func() { _, _ = g.shareState.InitializeStates(g.ctx, message) })
	case activity.Event:
		g.recorder.RecordRebalance(message)
	case group.ResolveRegexRequest:
		g.resolveTopicPatterns(partition, message)
	case group.LogStartsRequest:
		// Ignore errors, because the shard keeps the offsets, and asks again at its next cleanup.
		g.work.Go(func() { _, _ = g.Runtime.SubmitAndWait(g.ctx, partition, g.findLogStarts(message)) })
	}
}

func (g *Groups) findLogStarts(request group.LogStartsRequest) group.LogStartsResult {
	im := g.images.Newest()
	starts := g.offsets.list(g.ctx, im, request.Partitions, reads.Earliest)
	for _, p := range request.Partitions {
		// The image is newer than the offsets, because it has made this broker their coordinator or has admitted them.
		if _, exists := im.Partition(p.Topic, p.Partition); !exists {
			starts[p] = group.NoLog
		}
	}
	return group.LogStartsResult{Starts: starts}
}

// maxLookups limits how many groups can have their subscription patterns matched against
// topics at the same time. Matching is CPU-bound.
const maxLookups = 4

// resolveTopicPatterns finds the topics that match a group's subscription patterns and sends them to the
// group's coordinator shard. If maxLookups lookups are already running, it does nothing, and
// the shard retries later.
func (g *Groups) resolveTopicPatterns(partition int32, request group.ResolveRegexRequest) {
	select {
	case g.lookups <- struct{}{}:
	default:
		return
	}
	g.work.Go(func() {
		defer func() { <-g.lookups }()
		// Ignore errors. If the group coordinator has moved to another broker, the new coordinator
		// resolves the regexes again.
		_, _ = g.Runtime.SubmitAndWait(g.ctx, partition, request.MatchTopics())
	})
}

// OffsetsTopicPartition returns the partition of __consumer_offsets that stores a group. It implements
// api.GroupCoordinator.
func (g *Groups) OffsetsTopicPartition(groupID string) int32 {
	return g.partitionForKey(groupID)
}

// WriteTxnMarker implements api.GroupCoordinator.
func (g *Groups) WriteTxnMarker(ctx context.Context, partition int32, m coordinator.TxnMarker) error {
	_, err := g.Runtime.SubmitAndWait(ctx, partition, m)
	return err
}

// removeDeletedTopicOffsets removes the committed offsets of the topics that were deleted in the
// given metadata update. It does not block: a goroutine does the work for each __consumer_offsets
// partition that this broker leads.
func (g *Groups) removeDeletedTopicOffsets(im *controller.Image) {
	offsets, ok := im.Topic(config.OffsetsTopic)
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
func (g *Groups) sendTopicDeletionsToShard(partition int32) {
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
func (g *Groups) sendToShardWithRetry(partition int32, in any) {
	for pause := retryAsking; ; pause = min(2*pause, maxRetryAsking) {
		if _, err := g.Runtime.SubmitAndWait(g.ctx, partition, in); err == nil {
			return
		}
		if retry.Sleep(g.ctx, pause) != nil {
			return
		}
		if p, ok := g.images.Newest().Partition(config.OffsetsTopic, partition); !ok || p.Leader != g.nodeID {
			return
		}
	}
}

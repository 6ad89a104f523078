package shards

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/moldau-broker/moldau/broker/internal/control"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// host is the common part of the group, transaction and share coordinators. It runs one shard (a
// coordinator state machine) for each partition of an internal topic that this broker leads. Its methods
// may be called concurrently.
type host struct {
	Runtime *coordinator.Runtime

	topic      settings.InternalTopic
	nodeID     int32
	images     *control.Images
	controller *control.Controller
	log        *slog.Logger
	count      atomic.Pointer[cachedPartitionCount] // Nil until the topic is first seen.

	ctx  context.Context // Ends when the broker stops.
	stop context.CancelFunc
	work sync.WaitGroup // Goroutines that send requests to shards.
}

// cachedPartitionCount records how many partitions a coordinator's internal topic had when this broker
// first saw the topic.
type cachedPartitionCount struct {
	topic kafkaid.ID
	n     int32
	seen  int64 // Offset of the metadata image from which n was read.
}

// newHost returns a host that does not lead any partition yet. memoryBytes limits the state in the whole topic, so
// that it fits on this broker whichever partitions it comes to lead. 0 means no limit.
func newHost(o Options, topic settings.InternalTopic, memoryBytes int64, run coordinator.Options) *host {
	run.Logger, run.CommitTimeout = o.Logger, topic.CommitTimeout
	h := &host{topic: topic, nodeID: o.Settings.NodeID, images: o.Images, controller: o.Controller, log: o.Logger}
	if memoryBytes > 0 {
		run.ShardMemory = func() int64 { return max(memoryBytes/int64(h.countPartitions(h.images.Newest())), 1) }
	}
	h.Runtime = coordinator.New(run)
	h.ctx, h.stop = context.WithCancel(context.Background())
	return h
}

// countPartitions returns the number of partitions over which keys (group ids or transactional
// ids) are distributed. As in Kafka, partitions added while the broker is running are ignored,
// so that each key stays in its partition.
func (h *host) countPartitions(im *controller.Image) int32 {
	t, ok := im.Topic(h.topic.Topic)
	if !ok {
		return h.topic.NumPartitions
	}
	for {
		known := h.count.Load()
		if known != nil && (known.topic == t.ID || known.seen >= im.Offset) {
			return known.n
		}
		h.count.CompareAndSwap(known, &cachedPartitionCount{topic: t.ID, n: int32(len(t.Partitions)), seen: im.Offset})
	}
}

// partitionForKey returns the partition of the internal topic that stores a group id or
// transactional id.
func (h *host) partitionForKey(key string) int32 {
	return coordinator.PartitionForKey(key, h.countPartitions(h.images.Newest()))
}

// CallShard sends a request to the shard responsible for the key, and waits for the reply. A shard
// is the state machine for one partition of the coordinator's internal topic.
func (h *host) CallShard(ctx context.Context, key string, in any) (any, error) {
	return h.Runtime.SubmitAndWait(ctx, h.partitionForKey(key), in)
}

// CallAllShards sends a request to every coordinator shard on this broker and returns the replies.
func (h *host) CallAllShards(ctx context.Context, newInput func() any) ([]any, error) {
	return h.Runtime.SubmitToAllShards(ctx, newInput)
}

// FindCoordinator returns the broker that coordinates a group id or transactional id. It creates
// the internal topic if that topic does not exist.
func (h *host) FindCoordinator(ctx context.Context, key string) (int32, error) {
	if _, ok := h.images.Newest().Topic(h.topic.Topic); !ok {
		if err := h.controller.CreateTopic(ctx, h.topic.CreateTopicsRequestTopic); err != nil {
			return -1, err
		}
		// Kafka does not wait for the shards: it answers COORDINATOR_NOT_AVAILABLE, and clients retry.
		if err := h.Runtime.WaitUntilLoaded(ctx); err != nil {
			return -1, err
		}
	}
	at, ok := h.images.Newest().Partition(h.topic.Topic, h.partitionForKey(key))
	if !ok || at.Leader < 0 {
		return -1, coordinator.ErrUnavailable
	}
	return at.Leader, nil
}

// onLeadershipChange starts coordinating a partition when this broker becomes its leader, and stops
// when this broker loses the leadership. It returns false if the partition is not in this
// coordinator's internal topic.
func (h *host) onLeadershipChange(l replica.LeadershipChange) bool {
	if l.Partition.Topic() != h.topic.Topic {
		return false
	}
	switch n := l.Partition.Index(); {
	case l.Leads:
		h.Runtime.BecomeLeader(n, l.Epoch, l.Partition.AsCoordinatorLog(l.Epoch))
	case l.Gone:
		h.Runtime.ResignLeadership(n, -1) // A recreated topic starts again at epoch 0.
	default:
		h.Runtime.ResignLeadership(n, l.Epoch)
	}
	return true
}

// close stops the coordinator shards and the goroutines that use them. It writes no records to the
// internal topic.
func (h *host) close() {
	h.stop()
	h.Runtime.Close()
	h.work.Wait()
}

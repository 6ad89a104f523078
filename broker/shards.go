package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/coordinator/controller"
)

// shardedCoordinator is the common part of the group, transaction and share coordinators. It
// manages an internal topic and runs one shard (a coordinator state machine) for each
// partition of the topic that this broker leads. Its methods may be called concurrently.
type shardedCoordinator struct {
	// topic is the CreateTopics entry that is used to create the coordinator's internal topic if it is
	// missing.
	topic kmsg.CreateTopicsRequestTopic
	// fewerReplicas allows the internal topic to be created with a lower replication factor than
	// configured, if there are too few brokers.
	fewerReplicas bool

	control *controlPlane
	runtime *coordinator.Runtime
	log     *slog.Logger
	count   atomic.Pointer[cachedPartitionCount] // Nil until the topic is first seen.

	ctx  context.Context // Ends when the broker stops.
	stop context.CancelFunc
	work sync.WaitGroup // Goroutines that send requests to shards.
}

// cachedPartitionCount records how many partitions a coordinator's internal topic had when this broker
// first saw the topic.
type cachedPartitionCount struct {
	topic [16]byte
	n     int32
	seen  int64 // Offset of the metadata image from which n was read.
}

// newShardedCoordinator returns a shardedCoordinator that does not lead any partition yet.
func newShardedCoordinator(topic kmsg.CreateTopicsRequestTopic, control *controlPlane, opts coordinator.Options) *shardedCoordinator {
	p := &shardedCoordinator{topic: topic, control: control, log: opts.Logger, runtime: coordinator.New(opts)}
	p.ctx, p.stop = context.WithCancel(context.Background())
	return p
}

// countPartitions returns the number of partitions over which keys (group ids or transactional
// ids) are distributed. As in Kafka, partitions added while the broker is running are ignored,
// so that each key stays in its partition.
func (p *shardedCoordinator) countPartitions(im *controller.Image) int32 {
	t, ok := im.Topic(p.topic.Topic)
	if !ok {
		return p.topic.NumPartitions
	}
	for {
		known := p.count.Load()
		if known != nil && (known.topic == t.ID || known.seen >= im.Offset) {
			return known.n
		}
		p.count.CompareAndSwap(known, &cachedPartitionCount{topic: t.ID, n: int32(len(t.Partitions)), seen: im.Offset})
	}
}

// partitionForKey returns the partition of the internal topic that stores a group id or
// transactional id.
func (p *shardedCoordinator) partitionForKey(key string) int32 {
	return coordinator.PartitionForKey(key, p.countPartitions(p.control.image.Load()))
}

// CallShard sends a request to the shard responsible for the key, and waits for the reply. A shard
// is the state machine for one partition of the coordinator's internal topic.
func (p *shardedCoordinator) CallShard(ctx context.Context, key string, in any) (any, error) {
	return p.runtime.SubmitAndWait(ctx, p.partitionForKey(key), in)
}

// CallAllShards sends a request to every coordinator shard on this broker and returns the replies.
func (p *shardedCoordinator) CallAllShards(ctx context.Context, newInput func() any) ([]any, error) {
	return p.runtime.SubmitToAllShards(ctx, newInput)
}

// FindCoordinator returns the broker that coordinates a group id or transactional id. It creates
// the internal topic if that topic does not exist.
func (p *shardedCoordinator) FindCoordinator(ctx context.Context, key string) (int32, error) {
	if _, ok := p.control.image.Load().Topic(p.topic.Topic); !ok {
		if err := p.createInternalTopic(ctx); err != nil {
			return -1, err
		}
	}
	at, ok := p.control.image.Load().Partition(p.topic.Topic, p.partitionForKey(key))
	if !ok || at.Leader < 0 {
		return -1, coordinator.ErrUnavailable
	}
	return at.Leader, nil
}

// internalTopicSpec returns the CreateTopics entry for the coordinator's internal topic. If
// p.fewerReplicas is set, it limits the replication factor to the number of live brokers.
func (p *shardedCoordinator) internalTopicSpec() kmsg.CreateTopicsRequestTopic {
	t := p.topic
	if p.fewerReplicas {
		t.ReplicationFactor = min(t.ReplicationFactor, max(p.control.countLiveBrokers(), 1))
	}
	return t
}

// createInternalTopic creates the coordinator's internal topic and waits until the coordinator
// shards have loaded it. Kafka does not wait: it answers COORDINATOR_NOT_AVAILABLE, and clients
// retry.
func (p *shardedCoordinator) createInternalTopic(ctx context.Context) error {
	if err := createTopic(ctx, p.control, p.internalTopicSpec()); err != nil {
		return err
	}
	return p.runtime.WaitUntilLoaded(ctx)
}

// onLeadershipChange starts coordinating a partition when this broker becomes its leader, and stops
// when this broker loses the leadership. It returns false if the partition is not in this
// coordinator's internal topic.
func (p *shardedCoordinator) onLeadershipChange(l replica.LeadershipChange) bool {
	if l.Partition.Topic() != p.topic.Topic {
		return false
	}
	switch n := l.Partition.Index(); {
	case l.Leads:
		p.runtime.BecomeLeader(n, l.Epoch, l.Partition.AsCoordinatorLog(l.Epoch))
	case l.Gone:
		p.runtime.ResignLeadership(n, -1) // A recreated topic starts again at epoch 0.
	default:
		p.runtime.ResignLeadership(n, l.Epoch)
	}
	return true
}

// close stops the coordinator shards and the goroutines that use them. It writes no records to the
// internal topic.
func (p *shardedCoordinator) close() {
	p.stop()
	p.runtime.Close()
	p.work.Wait()
}

// newInternalTopicSpec returns the request that creates a coordinator's topic.
func newInternalTopicSpec(name string, partitions, replicas int64, configs ...[2]string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, int32(partitions), int16(replicas)
	for _, pair := range configs {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = pair[0], &pair[1]
		t.Configs = append(t.Configs, c)
	}
	return t
}

// canLowerInternalTopicReplication reports whether an internal topic may be created with fewer replicas than
// the given setting requires. It returns true only in a single-node cluster where the user has not
// configured the setting. There, the default of three replicas would make consumer groups unusable.
//
// In all other cases, as in Kafka, the topic is not created until there are enough brokers. If the
// topic existed only on the first node that starts, it would be lost when that node is lost.
func (s *settings) canLowerInternalTopicReplication(setting string) bool {
	return s.isSingleNode() && s.static[setting] == ""
}

// countLiveBrokers counts the brokers that are not fenced.
func (c *controlPlane) countLiveBrokers() int16 {
	alive := int16(0)
	for b := range c.image.Load().Brokers() {
		if !b.Fenced {
			alive++
		}
	}
	return alive
}

// createTopic creates a topic and waits until this broker serves it. It is no error if the
// topic exists.
func createTopic(ctx context.Context, control *controlPlane, t kmsg.CreateTopicsRequestTopic) error {
	return createTopicUsingSender(ctx, control, t, control.sendToController)
}

// createTopicUsingSender is like createTopic, but the caller chooses how the request reaches the controller.
func createTopicUsingSender(ctx context.Context, control *controlPlane, t kmsg.CreateTopicsRequestTopic, send api.ControllerSender) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.Topics = []kmsg.CreateTopicsRequestTopic{t}
	resp, err := send(ctx, req)
	if err != nil {
		return err
	}
	rt := resp.(*kmsg.CreateTopicsResponse).Topics[0]
	err = kerr.ErrorForCode(rt.ErrorCode)
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		control.awaitTopic(ctx, t.Topic)
		return nil
	}
	if rt.ErrorMessage != nil {
		return fmt.Errorf("topic %s was not created: %w: %s", t.Topic, err, *rt.ErrorMessage)
	}
	return fmt.Errorf("topic %s was not created: %w", t.Topic, err)
}

// awaitTopic waits until this broker serves a topic. It gives up after the timeout appliedWait.
func (c *controlPlane) awaitTopic(ctx context.Context, topic string) {
	c.awaitMetadataImage(ctx, func(im *controller.Image) bool {
		_, ok := im.Topic(topic)
		return ok
	})
}

// awaitMetadataImage waits until this broker has applied a metadata image that satisfies the given
// condition. It gives up after the timeout appliedWait.
func (c *controlPlane) awaitMetadataImage(ctx context.Context, wanted func(*controller.Image) bool) {
	ctx, cancel := context.WithTimeout(ctx, appliedWait)
	defer cancel()
	for {
		applied, moved := c.appliedOffset()
		im := c.image.Load()
		if wanted(im) && applied >= im.Offset {
			return
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return
		}
	}
}

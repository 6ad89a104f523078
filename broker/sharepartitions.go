package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/share"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/config"
)

// deadLetterTimeout is how long a write to a dead-letter topic waits for replication. It
// corresponds to Kafka's request.timeout.ms.
const deadLetterTimeout = 30 * time.Second

// setUpSharePartitionManager creates the component that delivers records to share groups.
func (r *runningNode) setUpSharePartitionManager() {
	r.deadLetterClients = newInterBrokerClients(r.peerConnectionOptions(), r.settings.interBrokerListener(), r.control.image.Load)
	r.sharePartitions = share.NewManager(share.Config{
		Now:         r.cfg.Harness.coordinatorClock(),
		MaxSessions: int(r.settings.values.Int("group.share.max.share.sessions")),
		Store:       r.shareState, Image: r.control.image.Load, Logger: r.log, Metrics: r.cfg.Metrics,
		Layers: func(im *controller.Image) config.LayeredSettings {
			return staticAndDynamicSettings(r.settings.static, im, r.meta.NodeID)
		},
		CreateTopic: func(ctx context.Context, t kmsg.CreateTopicsRequestTopic) error {
			return createTopic(ctx, r.control, t)
		},
		Produce: r.produceToDeadLetterTopic,
	})
}

// produceToDeadLetterTopic writes a batch to a partition of a share group's dead-letter topic, and
// waits until the batch is committed. The partition's leader may be another broker.
func (r *runningNode) produceToDeadLetterTopic(ctx context.Context, topic *controller.Topic, partition int32, records batch.Batch) error {
	ctx, cancel := context.WithTimeout(ctx, deadLetterTimeout)
	defer cancel()
	leader := topic.Partitions[partition].Leader
	switch leader {
	case -1:
		return kerr.LeaderNotAvailable
	case r.meta.NodeID:
		return api.ProduceToLocalLeader(ctx, r.replicas, topic.Name, partition, records)
	}
	req := &kmsg.ProduceRequest{Version: 13, Acks: -1, TimeoutMillis: int32(deadLetterTimeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}}},
	}}
	resp, err := r.deadLetterClients.Do(ctx, leader, req)
	if err != nil {
		// Put NetworkException first in the error chain, because the caller uses the first Kafka
		// error to decide whether to retry. Otherwise a failed authentication with the leader would
		// look like a permanent error of the dead-letter topic.
		return fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	topics := resp.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return fmt.Errorf("broker %d answered for other partitions", leader)
	}
	return kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
}

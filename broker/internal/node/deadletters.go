package node

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// deadLetterTimeout is how long a write to a dead-letter topic waits for replication. It
// corresponds to Kafka's request.timeout.ms.
const deadLetterTimeout = 30 * time.Second

// deadLetterWriter writes the records that share groups give up. Any goroutine may use it.
type deadLetterWriter struct {
	nodeID   int32
	replicas *replica.Manager
	peers    *peer.Brokers
}

// produce writes a batch to a partition of a share group's dead-letter topic, and
// waits until the batch is committed. The partition's leader may be another broker.
func (w deadLetterWriter) produce(ctx context.Context, topic *controller.Topic, partition int32, records batch.Batch) error {
	ctx, cancel := context.WithTimeout(ctx, deadLetterTimeout)
	defer cancel()
	leader := topic.Partitions[partition].Leader
	switch leader {
	case -1:
		return kerr.LeaderNotAvailable
	case w.nodeID:
		return api.ProduceToLocalLeader(ctx, w.replicas, topic.Name, partition, records)
	}
	req := &kmsg.ProduceRequest{Version: 13, Acks: -1, TimeoutMillis: int32(deadLetterTimeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: records}}},
	}}
	resp, err := w.peers.Do(ctx, leader, req)
	if err != nil {
		// Put NetworkException first in the error chain, because the caller uses the first Kafka
		// error to decide whether to report a misconfiguration. Otherwise a failed authentication with
		// the leader would look like an error of the dead-letter topic.
		return fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	topics := resp.(*kmsg.ProduceResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return fmt.Errorf("broker %d responded for other partitions", leader)
	}
	return kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
}

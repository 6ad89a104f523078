package shards

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica"
	"github.com/moldau-broker/moldau/broker/internal/replica/reads"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
)

const (
	// listOffsetsTimeout limits the wait for one response.
	listOffsetsTimeout = 10 * time.Second
	// maxListedPartitions keeps a request below the size limit of a node with little memory.
	maxListedPartitions = 500
)

// offsetLister asks the leaders of partitions for an offset. Any goroutine may use it.
type offsetLister struct {
	nodeID   int32
	replicas *replica.Manager
	peers    *peer.Brokers
}

// list returns the offsets for a timestamp of ListOffsets, such as that for the earliest offset. It omits the
// partitions that do not exist, and those whose leader gives no offset.
func (l offsetLister) list(ctx context.Context, im *controller.Image, partitions []group.TopicPartition, timestamp int64) map[group.TopicPartition]int64 {
	offsets, byLeader := map[group.TopicPartition]int64{}, map[int32][]group.TopicPartition{}
	for _, tp := range partitions {
		switch p, ok := im.Partition(tp.Topic, tp.Partition); {
		case !ok:
		case p.Leader != l.nodeID:
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		default:
			if offset, err := l.askLocalLeader(tp, timestamp); err == nil {
				offsets[tp] = offset
			}
		}
	}
	for leader, led := range byLeader {
		for chunk := range slices.Chunk(led, maxListedPartitions) {
			if l.askRemoteLeader(ctx, leader, chunk, timestamp, offsets) != nil {
				break
			}
		}
	}
	return offsets
}

func (l offsetLister) askLocalLeader(tp group.TopicPartition, timestamp int64) (int64, error) {
	p, err := l.replicas.Partition(tp.Topic, tp.Partition)
	if err != nil {
		return 0, err
	}
	found, err := reads.ListOffset(p, timestamp, reads.ListOffsetOptions{CurrentEpoch: -1, Client: true})
	return found.Offset, err
}

func (l offsetLister) askRemoteLeader(ctx context.Context, leader int32, partitions []group.TopicPartition, timestamp int64, into map[group.TopicPartition]int64) error {
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1}
	for i, tp := range partitions {
		if i == 0 || partitions[i-1].Topic != tp.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.Topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: tp.Partition, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	ctx, cancel := context.WithTimeout(ctx, listOffsetsTimeout)
	defer cancel()
	resp, err := l.peers.Do(ctx, leader, req)
	if err != nil {
		return err
	}
	for _, topic := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode == 0 {
				into[group.TopicPartition{Topic: topic.Topic, Partition: p.Partition}] = p.Offset
			}
		}
	}
	return nil
}

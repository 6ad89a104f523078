package stateclient

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group/assign"
	"github.com/moldau-broker/moldau/coordinator/group/sharegroup"
	"github.com/moldau-broker/moldau/coordinator/share"
)

type (
	requestedTopic     = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	describedTopic     = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	describedPartition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

// ListGroupTopics returns the topics and partitions for which a share group has initialized state.
// This broker must be the group's coordinator.
func (c *Client) ListGroupTopics(ctx context.Context, groupID string) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic, err error) {
	reply, err := c.opts.Groups.CallShard(ctx, groupID, sharegroup.ListInitializedPartitionsRequest{Group: groupID})
	if err != nil {
		return nil, err
	}
	im, partitions := c.opts.Image(), reply.(assign.PartitionSet)
	for _, id := range partitions.Topics() {
		if topic, ok := im.TopicByID(id); ok {
			topics = append(topics, requestedTopic{Topic: topic.Name, Partitions: partitions[id]})
		}
	}
	return topics, nil
}

// DescribeOffsets returns a group's start offsets and lags. Both are -1 for a partition that does not
// exist or has no state. As in Kafka, topics that do not exist come last.
func (c *Client) DescribeOffsets(ctx context.Context, groupID string, topics []requestedTopic) []kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	im := c.opts.Image()
	described := c.describeOffsetsOfKnownPartitions(ctx, im, groupID, topics)
	var existing, missing []describedTopic
	for _, rt := range topics {
		result := describedTopic{Topic: rt.Topic}
		for _, n := range rt.Partitions {
			p, ok := described[topicPartition{rt.Topic, n}]
			if !ok {
				p = describedPartition{Partition: n, StartOffset: share.Unknown, Lag: share.Unknown}
			}
			result.Partitions = append(result.Partitions, p)
		}
		if topic, ok := im.Topic(rt.Topic); ok {
			result.TopicID = topic.ID
			existing = append(existing, result)
		} else {
			missing = append(missing, result)
		}
	}
	return append(existing, missing...)
}

type topicPartition struct {
	topic     string
	partition int32
}

func (c *Client) describeOffsetsOfKnownPartitions(ctx context.Context, im *controller.Image, groupID string, topics []requestedTopic) map[topicPartition]describedPartition {
	described := map[topicPartition]describedPartition{}
	var partitions []topicPartition
	var requests []share.PartitionStateRequest
	for _, rt := range topics {
		topic, exists := im.Topic(rt.Topic)
		for _, n := range rt.Partitions {
			tp := topicPartition{rt.Topic, n}
			if _, repeated := described[tp]; exists && !repeated && n >= 0 && int(n) < len(topic.Partitions) && groupID != "" {
				described[tp], partitions = describedPartition{}, append(partitions, tp)
				requests = append(requests, share.PartitionStateRequest{Operation: share.ReadSummary, Group: groupID, TopicID: topic.ID, Partition: n})
			}
		}
	}
	states := c.sendAllWithRetries(ctx, requests)
	ends := c.listHighWatermarks(ctx, im, partitions) // They are read later, so they are not older than the states.
	for i, state := range states {
		tp := partitions[i]
		p := describedPartition{Partition: tp.partition, StartOffset: state.StartOffset, LeaderEpoch: state.LeaderEpoch, Lag: share.Unknown}
		switch end, hasEnd := ends[tp]; {
		case state.ErrorCode != 0:
			p.StartOffset, p.ErrorCode, p.ErrorMessage = share.Unknown, state.ErrorCode, state.ErrorMessage
		case state.StartOffset == share.Unknown || state.DeliveryCompleteCount == share.Unknown:
		case !hasEnd:
			p.ErrorCode, p.ErrorMessage = kerr.LeaderNotAvailable.Code, errorMessageForCode(kerr.LeaderNotAvailable.Code)
		default:
			p.Lag = end - state.StartOffset - int64(state.DeliveryCompleteCount)
		}
		described[tp] = p
	}
	return described
}

// listHighWatermarks asks each partition's leader for the high watermark, and omits partitions for
// which that fails. All given partitions must exist.
func (c *Client) listHighWatermarks(ctx context.Context, im *controller.Image, partitions []topicPartition) map[topicPartition]int64 {
	ends, byLeader := map[topicPartition]int64{}, map[int32][]topicPartition{}
	for _, tp := range partitions {
		if p, _ := im.Partition(tp.topic, tp.partition); p.Leader != c.opts.NodeID {
			byLeader[p.Leader] = append(byLeader[p.Leader], tp)
		} else if end, err := c.opts.HighWatermark(tp.topic, tp.partition); err == nil {
			ends[tp] = end
		}
	}
	for leader, led := range byLeader {
		sendCtx, cancel := context.WithTimeout(ctx, sendTimeout)
		resp, err := c.opts.Send(sendCtx, leader, newLatestOffsetsRequest(led))
		if cancel(); err != nil {
			continue
		}
		for _, topic := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				if p.ErrorCode == 0 {
					ends[topicPartition{topic.Topic, p.Partition}] = p.Offset
				}
			}
		}
	}
	return ends
}

func newLatestOffsetsRequest(partitions []topicPartition) *kmsg.ListOffsetsRequest {
	req := &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1}
	for i, tp := range partitions {
		if i == 0 || partitions[i-1].topic != tp.topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: tp.topic})
		}
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: tp.partition, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	return req
}

package stateclient

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/coordinator/group"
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
			p, ok := described[group.TopicPartition{Topic: rt.Topic, Partition: n}]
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

func (c *Client) describeOffsetsOfKnownPartitions(ctx context.Context, im *controller.Image, groupID string, topics []requestedTopic) map[group.TopicPartition]describedPartition {
	described := map[group.TopicPartition]describedPartition{}
	var partitions []group.TopicPartition
	var requests []share.PartitionStateRequest
	for _, rt := range topics {
		topic, exists := im.Topic(rt.Topic)
		for _, n := range rt.Partitions {
			tp := group.TopicPartition{Topic: rt.Topic, Partition: n}
			if _, repeated := described[tp]; exists && !repeated && n >= 0 && int(n) < len(topic.Partitions) && groupID != "" {
				described[tp], partitions = describedPartition{}, append(partitions, tp)
				requests = append(requests, share.PartitionStateRequest{Operation: share.ReadSummary, Group: groupID, TopicID: topic.ID, Partition: n})
			}
		}
	}
	states := c.sendAllWithRetries(ctx, requests)
	ends := c.opts.HighWatermarks(ctx, im, partitions) // They are read later, so they are not older than the states.
	for i, state := range states {
		tp := partitions[i]
		p := describedPartition{Partition: tp.Partition, StartOffset: state.StartOffset, LeaderEpoch: state.LeaderEpoch, Lag: share.Unknown}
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

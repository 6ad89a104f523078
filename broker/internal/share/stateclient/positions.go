package stateclient

import (
	"context"

	"github.com/moldau-broker/moldau/broker/internal/observe/lag"
	"github.com/moldau-broker/moldau/coordinator/share"
)

// ReadGroupStartOffsets returns the start offsets of share groups, so that the caller can compute
// their lag. This broker must coordinate the groups. A group is omitted if its partitions cannot be
// listed, or if it would raise the total number of partitions above maxPositions.
func (c *Client) ReadGroupStartOffsets(ctx context.Context, groupIDs []string, maxPositions int) map[string][]lag.GroupPartitionLag {
	im := c.opts.Image()
	positions := map[string][]lag.GroupPartitionLag{}
	var requests []share.PartitionStateRequest
	for _, id := range groupIDs {
		topics, err := c.ListGroupTopics(ctx, id)
		extended := requests
		for _, t := range topics {
			topic, exists := im.Topic(t.Topic)
			for _, n := range t.Partitions {
				if exists && int(n) < len(topic.Partitions) {
					extended = append(extended, share.PartitionStateRequest{Operation: share.ReadSummary, Group: id, TopicID: topic.ID, Partition: n})
				}
			}
		}
		if err == nil && len(extended) <= maxPositions {
			requests, positions[id] = extended, nil
		}
	}
	for i, state := range c.sendAllWithRetries(ctx, requests) {
		key := requests[i].PartitionKey
		topic, _ := im.TopicByID(key.TopicID)
		p := lag.NewGroupPartitionLag(topic, key.Partition, lag.UnknownOffset)
		if state.ErrorCode == 0 {
			if state.StartOffset == share.Unknown {
				continue // The group has not fetched from the partition yet.
			}
			p.Offset, p.Completed = state.StartOffset, max(state.DeliveryCompleteCount, 0)
		}
		positions[key.Group] = append(positions[key.Group], p)
	}
	return positions
}

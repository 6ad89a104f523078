package sharestate

import (
	"context"

	"github.com/moldau-broker/moldau/broker/internal/lag"
	"github.com/moldau-broker/moldau/coordinator/share"
)

// ReadPositions returns the start offsets of share groups that this broker coordinates, so that their lag
// can be measured. It leaves out a group if its partitions are unknown or would exceed maxPositions.
func (c *Client) ReadPositions(ctx context.Context, groupIDs []string, maxPositions int) map[string][]lag.Position {
	im := c.opts.Image()
	positions := map[string][]lag.Position{}
	var requests []share.Request
	for _, id := range groupIDs {
		topics, err := c.ListGroupTopics(ctx, id)
		extended := requests
		for _, t := range topics {
			topic, exists := im.Topic(t.Topic)
			for _, n := range t.Partitions {
				if exists && int(n) < len(topic.Partitions) {
					extended = append(extended, share.Request{Operation: share.ReadSummary, Key: share.Key{Group: id, TopicID: topic.ID, Partition: n}})
				}
			}
		}
		if err == nil && len(extended) <= maxPositions {
			requests, positions[id] = extended, nil
		}
	}
	for i, state := range c.executeAll(ctx, requests) {
		key := requests[i].Key
		topic, _ := im.TopicByID(key.TopicID)
		p := lag.NewPosition(topic, key.Partition, lag.UnknownOffset)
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

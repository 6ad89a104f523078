package stateclient

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/share"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// A share partition depends on three logs: its records, its state, and the group's list of initialized partitions. This
// file makes them agree again after one of them has lost its end.

// RewindState makes a stored state forget the offsets that its partition has lost, so that the group gets the records
// that have these offsets now. The partition's leader calls it before it reads the state, with its last loss and
// the method EndOffsetForEpoch of its log.
func (c *Client) RewindState(ctx context.Context, key share.PartitionKey, leaderEpoch int32, loss share.LogLoss, endOfEpoch func(int32) (int32, int64)) error {
	send := func(op share.PartitionStateOperation, state share.PartitionState) share.PartitionStateResult {
		return c.sendAllWithRetries(ctx, []share.PartitionStateRequest{{Operation: op, PartitionKey: key, PartitionState: state}})[0]
	}
	summary := send(share.ReadSummary, share.PartitionState{})
	if summary.ErrorCode != 0 || summary.StartOffset == share.Unknown || summary.LeaderEpoch >= loss.Epoch {
		return kerr.ErrorForCode(summary.ErrorCode)
	}
	if _, end := endOfEpoch(summary.LeaderEpoch); end >= 0 { // The group has not fetched since, so it may have missed earlier losses, too.
		loss.End = min(loss.End, end)
	}
	// With the old leader epoch, the read changes nothing. So the next attempt still sees that the state is old.
	stored := send(share.Read, share.PartitionState{LeaderEpoch: summary.LeaderEpoch})
	if stored.ErrorCode == kerr.FencedLeaderEpoch.Code {
		return nil // An administrator has set the offset, or there is a newer leader.
	}
	stored.LeaderEpoch = summary.LeaderEpoch
	rewound, changed := stored.After(loss)
	if stored.ErrorCode != 0 || !changed {
		return kerr.ErrorForCode(stored.ErrorCode)
	}
	code := send(share.Initialize, rewound).ErrorCode
	if rewound.LeaderEpoch = leaderEpoch; code == 0 && len(rewound.Batches) > 0 {
		code = send(share.Write, rewound).ErrorCode
	}
	if code == 0 {
		c.opts.Logger.Warn("a share group was ahead of its partition, which has lost its end; it gets the records that have these offsets now",
			slog.String("share_partition", key.String()), slog.Int64("first_lost_offset", loss.End))
	}
	return kerr.ErrorForCode(code)
}

// markLeaderEpochs stores the present leader epochs in states that an administrator has just set. So RewindState can tell
// an offset that was set after a loss from one that was set before it. It adds its failures to codes.
func (c *Client) markLeaderEpochs(ctx context.Context, set []share.PartitionStateRequest, codes map[kafkaid.ID]int16) {
	var reads []share.PartitionStateRequest
	for _, r := range set {
		if topic, ok := c.opts.Image().TopicByID(r.TopicID); ok && codes[r.TopicID] == 0 {
			if p, ok := topic.Partition(r.Partition); ok && p.LeaderEpoch > 0 {
				reads = append(reads, share.PartitionStateRequest{Operation: share.Read, PartitionKey: r.PartitionKey, PartitionState: share.PartitionState{LeaderEpoch: p.LeaderEpoch}})
			}
		}
	}
	maps.Copy(codes, c.sendAndCollectTopicErrors(ctx, reads, kerr.FencedLeaderEpoch.Code))
}

// dropStartedPartitions returns the initializations whose state has no start offset yet, and an error code for each topic
// where that is unknown. A group whose log has lost records takes its partitions for new, and would overwrite their states.
func (c *Client) dropStartedPartitions(ctx context.Context, all []share.PartitionStateRequest) (fresh []share.PartitionStateRequest, codes map[kafkaid.ID]int16) {
	summaries := make([]share.PartitionStateRequest, len(all))
	for i, r := range all {
		summaries[i] = share.PartitionStateRequest{Operation: share.ReadSummary, PartitionKey: r.PartitionKey}
	}
	codes = map[kafkaid.ID]int16{}
	for i, summary := range c.sendAllWithRetries(ctx, summaries) {
		switch {
		case summary.ErrorCode != 0:
			c.noteTopicError(ctx, codes, all[i], summary)
		case summary.StartOffset == share.Unknown:
			fresh = append(fresh, all[i])
		}
	}
	return fresh, codes
}

// recreateLostStates creates the missing states that a group lists as initialized. It reports whether there was one.
func (c *Client) recreateLostStates(ctx context.Context, req *kmsg.ReadShareGroupStateRequest, resp *kmsg.ReadShareGroupStateResponse) bool {
	var missing []share.PartitionStateRequest
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == kerr.InvalidRequest.Code {
				// With state epoch 0, it cannot replace a state that the group coordinator has created meanwhile.
				missing = append(missing, share.PartitionStateRequest{
					Operation: share.Initialize, PartitionKey: share.PartitionKey{Group: req.GroupID, TopicID: t.TopicID, Partition: p.Partition},
					PartitionState: share.PartitionState{StartOffset: share.Unknown},
				})
			}
		}
	}
	if len(missing) == 0 {
		return false
	}
	initialized := c.askGroupForPartitions(ctx, req.GroupID)
	missing = slices.DeleteFunc(missing, func(r share.PartitionStateRequest) bool {
		topic, ok := c.opts.Image().TopicByID(r.TopicID)
		return !ok || !slices.Contains(initialized[topic.Name], r.Partition)
	})
	if len(missing) == 0 {
		return false
	}
	c.opts.Logger.Warn("the state of share partitions is lost, so the group begins there as share.auto.offset.reset says",
		slog.String("share_partition", missing[0].String()), slog.Int("count", len(missing)))
	c.sendAllWithRetries(ctx, missing) // The next read shows the result.
	return true
}

// askGroupForPartitions returns the initialized partitions of a group by topic name, or none after an error.
func (c *Client) askGroupForPartitions(ctx context.Context, groupID string) map[string][]int32 {
	partitions := map[string][]int32{}
	nodeID, err := c.opts.Groups.FindCoordinator(ctx, groupID)
	if err != nil {
		return nil
	}
	if nodeID == c.opts.NodeID {
		topics, _ := c.ListGroupTopics(ctx, groupID)
		for _, t := range topics {
			partitions[t.Topic] = t.Partitions
		}
		return partitions
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	resp, err := c.opts.Send(ctx, nodeID, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: groupID}}})
	if err != nil {
		return nil
	}
	for _, g := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				partitions[t.Topic] = append(partitions[t.Topic], p.Partition)
			}
		}
	}
	return partitions
}

package replication

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/peer"
	"github.com/moldau-broker/moldau/broker/internal/replica/tiering"
)

// tieredTimeout is how long a follower waits for its leader's offsets. It asks again afterwards.
const tieredTimeout = 10 * time.Second

// NewLeaderAsker returns the function with which the followers of the broker nodeID ask about tiered storage.
func NewLeaderAsker(nodeID int32, brokers *peer.Brokers) tiering.AskLeader {
	return func(ctx context.Context, leader int32, questions []tiering.Question) map[*tiering.Partition]int64 {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Version, req.ReplicaID = 11, nodeID // Version 11 knows EarliestPending.
		asked := map[string]map[int32]*tiering.Partition{}
		for _, q := range questions {
			topic, rp := q.Partition.Topic(), kmsg.NewListOffsetsRequestTopicPartition()
			rp.Partition, rp.CurrentLeaderEpoch, rp.Timestamp = q.Partition.Index(), q.LeaderEpoch, q.Timestamp
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			if t.Partitions = append(t.Partitions, rp); asked[topic] == nil {
				asked[topic] = map[int32]*tiering.Partition{}
			}
			asked[topic][rp.Partition] = q.Partition
		}
		ctx, cancel := context.WithTimeout(ctx, tieredTimeout)
		defer cancel()
		resp, err := brokers.Do(ctx, leader, req)
		if err != nil {
			return nil // The fetcher reports a leader that cannot be reached.
		}
		answers := map[*tiering.Partition]int64{}
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, rp := range t.Partitions {
				if p := asked[t.Topic][rp.Partition]; p != nil && rp.ErrorCode == 0 {
					answers[p] = rp.Offset
				}
			}
		}
		return answers
	}
}

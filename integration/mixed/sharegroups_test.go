//go:build mixed

package mixed

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestShareStateMoves checks that a share group keeps its delivery state when three roles move
// between Moldau and Apache Kafka: the group coordinator, the share coordinator and the partition
// leader. It covers all eight combinations. The settings make the share coordinators write snapshots
// and prune their log often.
func TestShareStateMoves(t *testing.T) {
	const rounds, perRound = 9, 4
	c := newCluster(t, staticVoters, `offsets.topic.num.partitions=1
offsets.topic.replication.factor=2
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=2
share.coordinator.snapshot.update.records.per.snapshot=3
share.coordinator.state.topic.prune.interval.ms=200
group.share.delivery.count.limit=10
`, &node{product: moldau, roles: combined}, &node{product: apache, roles: broker})
	c.formatAndStart()
	c.createTopic("jobs", 1, 2)
	producer := c.newClient(kgo.DefaultProduceTopic("jobs"))
	c.setShareStartOffset(0)
	for round := range int64(rounds) {
		placement := round % 8
		placement ^= placement >> 1 // A Gray code, so each round moves only one role.
		for bit, topic := range []string{"__share_group_state", "__consumer_offsets", "jobs"} {
			c.moveLeader(topic, 1+int32(placement>>bit&1))
		}
		// Offset 0 is released in every round, so the start offset never advances. The share state
		// must therefore keep all later records.
		deliveries := map[int64]int32{0: int32(round) + 1}
		for offset := round * perRound; offset < (round+1)*perRound; offset++ {
			must(t, producer.ProduceSync(c.timeoutContext(), kgo.StringRecord("job")).FirstErr())
			deliveries[offset] = 1
		}
		c.expectShareDeliveries(deliveries)
		c.awaitShareLag(producer, 1)
	}
	eventually(t, func() error {
		starts, err := c.admin.ListStartOffsets(c.timeoutContext(), "__share_group_state")
		if err == nil && starts["__share_group_state"][0].Offset <= 0 {
			err = fmt.Errorf("the log is not pruned: %v", starts)
		}
		return err
	})
	for coordinator := range int32(2) { // Each group coordinator initializes and deletes state in the other product's share coordinator.
		c.moveLeader("__consumer_offsets", 1+coordinator)
		c.moveLeader("__share_group_state", 2-coordinator)
		c.setShareStartOffset(1)
		c.awaitShareLag(producer, rounds*perRound-1)
		_, err := c.admin.DeleteGroup(c.timeoutContext(), "workers")
		must(t, err)
		c.awaitShareLag(producer, -1)
	}
}

// expectShareDeliveries checks that a new member of the share group gets exactly the offsets in deliveries,
// each with the given delivery count. The member releases offset 0, accepts the other records, and
// leaves the group.
func (c *cluster) expectShareDeliveries(deliveries map[int64]int32) {
	cl, memberID := c.newClient(), fmt.Sprint("member-", deliveries[0])
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{GroupID: "workers", MemberID: memberID, SubscribedTopicNames: []string{"jobs"}}
	var topicID [16]byte
	eventually(c.T, func() error {
		resp, err := heartbeat.RequestWith(c.timeoutContext(), cl)
		if err != nil || resp.Assignment == nil || len(resp.Assignment.TopicPartitions) == 0 {
			return fmt.Errorf("no assignment: %+v, %w", resp, err)
		}
		topicID = resp.Assignment.TopicPartitions[0].TopicID
		return nil
	})
	leader := dial(c.T, c.nodes[c.awaitISR("jobs", 1, 2)-1].addr, nil)
	partition := []kmsg.ShareFetchRequestTopicPartition{{}}
	fetch := &kmsg.ShareFetchRequest{
		Version: 1, GroupID: new("workers"), MemberID: &memberID, MaxWaitMillis: 200, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 100, BatchSize: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: topicID, Partitions: partition}},
	}
	var acknowledgements []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	eventually(c.T, func() error {
		resp, err := leader.roundTrip(fetch)
		must(c.T, err)
		fetch.ShareSessionEpoch++
		for _, topic := range resp.(*kmsg.ShareFetchResponse).Topics {
			for _, r := range topic.Partitions[0].AcquiredRecords {
				for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
					if deliveries[offset] != int32(r.DeliveryCount) {
						c.Fatalf("%s got delivery %d of offset %d, want %v", memberID, r.DeliveryCount, offset, deliveries)
					}
					delete(deliveries, offset)
					acknowledgements = append(acknowledgements, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
						FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{int8(kgo.AckAccept)},
					})
				}
			}
		}
		if len(deliveries) > 0 {
			return fmt.Errorf("%v were not delivered: %+v", deliveries, resp)
		}
		return nil
	})
	acknowledgements[0].AcknowledgeTypes[0] = int8(kgo.AckRelease)
	fetch.ShareSessionEpoch, partition[0].AcknowledgementBatches, heartbeat.MemberEpoch = -1, acknowledgements, -1
	_, err := leader.roundTrip(fetch)
	must(c.T, err)
	_, err = heartbeat.RequestWith(c.timeoutContext(), cl)
	must(c.T, err)
}

func (c *cluster) setShareStartOffset(offset int64) {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "jobs", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}},
	}}}
	eventually(c.T, func() error {
		cl := c.newClient() // For this request, franz-go never forgets a coordinator that has moved.
		defer cl.Close()
		if resp, err := req.RequestWith(c.timeoutContext(), cl); err != nil || resp.ErrorCode != 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			return fmt.Errorf("the offset was not altered: %+v, %w", resp, err)
		}
		return nil
	})
}

// awaitShareLag waits until both brokers report the wanted lag of the share group. One of the brokers
// must get the data from the other.
func (c *cluster) awaitShareLag(cl *kgo.Client, want int64) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: "workers", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "jobs", Partitions: []int32{0}}},
	}}}
	for _, n := range c.nodes {
		eventually(c.T, func() error {
			resp, err := req.RequestWith(c.timeoutContext(), cl.Broker(int(n.id)))
			if err != nil || len(resp.Groups[0].Topics) == 0 || resp.Groups[0].Topics[0].Partitions[0].Lag != want {
				return fmt.Errorf("%v does not report the lag %d: %+v, %w", n, want, resp, err)
			}
			return nil
		})
	}
}

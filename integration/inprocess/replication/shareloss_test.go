package replication

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const shareTopic = "__share_group_state"

// onShareClusters runs a test on one node and on three, with a share group "workers" that has not begun. All logs are
// synced but the given one.
func onShareClusters(t *testing.T, unsynced string, test func(cluster)) {
	t.Helper()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			runOnCluster(t, nodes, func(c cluster) {
				c.shareFromStart("workers")
				c.wantShared("others") // It creates the internal topics.
				c.setFlush(true, topic, offsetsTopic, shareTopic)
				c.write("tea")
				c.setFlush(false, unsynced)
				test(c)
			}, noSync, fewShards, plainTopic)
		})
	}
}

func (c cluster) resetShared(group string, offset int64) {
	c.Helper()
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: offset}},
	}}}
	resp, err := req.RequestWith(c.Context(), c.newClient())
	c.must(err)
	c.must(kerr.ErrorForCode(resp.ErrorCode))
	c.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

func TestShareGroupThatIsAheadOfItsPartitionSkipsNothing(t *testing.T) {
	onShareClusters(t, topic, func(c cluster) {
		c.write("lost")
		c.wantShared("workers", "tea", "lost")
		c.loseEnds(topic)
		c.write("milk")
		c.write("sugar")
		c.wantShared("workers", "milk", "sugar")
		c.wantShared("workers")
	})
}

func TestShareGroupWithoutAcknowledgementsIsMovedBackUnlessResetAfterTheLoss(t *testing.T) {
	onShareClusters(t, topic, func(c cluster) {
		c.write("lost")
		c.wantShared("latest")
		c.resetShared("before", 2)
		c.loseEnds(topic)
		c.write("milk")
		c.write("sugar")
		c.resetShared("after", 2)
		c.wantShared("after", "sugar")
		c.wantShared("latest", "milk", "sugar")
		c.wantShared("before", "milk", "sugar")
	})
}

func TestShareGroupWhoseStateIsLostBeginsAgain(t *testing.T) {
	onShareClusters(t, shareTopic, func(c cluster) {
		c.wantShared("workers", "tea")
		c.loseEnds(shareTopic)
		c.wantShared("workers", "tea")
	})
}

func TestShareGroupWhoseEpochIsLostGoesOn(t *testing.T) {
	onShareClusters(t, offsetsTopic, func(c cluster) {
		send := func(req kmsg.Request) kmsg.Response {
			resp, err := c.DoAt(c.Context(), c.Leader(offsetsTopic, 0), req)
			c.must(err)
			return resp
		}
		for i := range int32(100) { // A member joins and leaves, which raises the epoch of the group.
			beat := &kmsg.ShareGroupHeartbeatRequest{GroupID: "workers", MemberID: "visitor", MemberEpoch: -(i % 2), SubscribedTopicNames: []string{"none"}}
			c.must(kerr.ErrorForCode(send(beat).(*kmsg.ShareGroupHeartbeatResponse).ErrorCode))
		}
		c.resetShared("workers", 1)
		c.loseEnds(offsetsTopic)
		c.write("milk")
		c.wantShared("workers", "milk")
	})
}

func TestShareGroupThatIsLostKeepsItsBacklog(t *testing.T) {
	onShareClusters(t, offsetsTopic, func(c cluster) {
		c.wantShared("latest")
		c.write("backlog")
		c.loseEnds(offsetsTopic)
		c.wantShared("latest", "backlog")
	})
}

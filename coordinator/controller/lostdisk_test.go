package controller

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var newDisk = kafkaid.ID{0xd9}

func (c *cluster) stopBroker(id int32) {
	c.heartbeat(id, func(r *kmsg.BrokerHeartbeatRequest) { r.WantFence, r.WantShutdown = true, true })
}

// replaceDisk restarts a broker with the directory newDisk.
func (c *cluster) replaceDisk(id int32) {
	c.stopBroker(id)
	req := registrationRequest(id, 2)
	req.LogDirs = [][16]byte{newDisk}
	c.epochs[id] = mustSend[*kmsg.BrokerRegistrationResponse](c, req).BrokerEpoch
	if c.heartbeat(id).IsFenced {
		c.t.Fatalf("broker %d has not returned", id)
	}
}

// assignDirectory reports the directory of a broker's replica of t-0.
func (c *cluster) assignDirectory(id int32, dir kafkaid.ID) {
	topic, _ := c.image().Topic("t")
	mustSend[*kmsg.AssignReplicasToDirsResponse](c, &kmsg.AssignReplicasToDirsRequest{
		BrokerID: id, BrokerEpoch: c.epochs[id], Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
			ID: dir, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
				TopicID: topic.ID, Partitions: []kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition{{}},
			}},
		}},
	})
}

func TestReplicaJoinsAfterItHasClaimedItsDirectory(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.replaceDisk(2)
	if got := c.proposeISR(1, []int32{1, 2}); got.ErrorCode != kerr.IneligibleReplica.Code {
		t.Errorf("before the claim: %+v", got)
	}
	c.assignDirectory(2, newDisk)
	if got := c.proposeISR(1, []int32{1, 2}); got.ErrorCode != 0 {
		t.Errorf("after the claim: %+v", got)
	}
}

func TestLostReplicaIsNotEligible(t *testing.T) {
	c := newCluster(t, 2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.alterConfigs(KindTopic, "t", configEdit{key: minInsyncReplicas, value: "2"})
	c.assignDirectory(1, LostDirID())
	if p := c.partition("t", 0); p.Leader != 2 || !slices.Equal(p.ISR, []int32{2}) || len(p.ELR) > 0 {
		t.Errorf("%+v", p)
	}
}

func TestClaimElectsTheOnlyReplica(t *testing.T) {
	c := newCluster(t, 1)
	c.createTopics(newTopic("t", 1, 1))
	c.replaceDisk(1)
	before := c.partition("t", 0).Leader
	c.assignDirectory(1, newDisk)
	if after := c.partition("t", 0).Leader; before != -1 || after != 1 {
		t.Errorf("the leader is %d before the claim and %d after it", before, after)
	}
}

// TestReassignmentKeepsTheOnlyCopy runs without eligible leader replicas, where the last member of an
// ISR stays in it.
func TestReassignmentKeepsTheOnlyCopy(t *testing.T) {
	c := newClusterAtLevel(t, metadata.Level37IV2)
	c.startBroker(1)
	c.startBroker(2)
	c.createTopics(newAssignedTopic("t", map[int32][]int32{0: {1, 2}}, 0))
	c.stopBroker(2)
	c.replaceDisk(1)
	c.reassign("t", 0, []int32{1})
	if p := c.partition("t", 0); p.Leader != -1 || !slices.Equal(p.ISR, []int32{1}) || !slices.Equal(p.Removing, []int32{2}) {
		t.Errorf("%+v", p)
	}
}

package replication

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestPreferredLeaderReturns(t *testing.T) {
	for enabled, want := range map[string]int32{"true": 1, "false": 2} {
		t.Run("balancing is "+enabled, func(t *testing.T) {
			runOnCluster(t, 3, func(c cluster) {
				c.createTopic([]int32{1, 2, 3})
				c.Restart(1)
				c.Settle()
				c.wantLeader(2)
				wait(30 * time.Second)
				c.wantLeader(want)
			}, brokertest.Config("leader.imbalance.check.interval.seconds=30", "auto.leader.rebalance.enable="+enabled))
		})
	}
}

func TestElectPreferredLeader(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1, 2, 3})
		if err := c.electLeader(preferred); !errors.Is(err, kerr.ElectionNotNeeded) {
			c.Errorf("while it leads: %v", err)
		}
		c.Stop(1)
		c.write("a")
		if err := c.electLeader(preferred); !errors.Is(err, kerr.PreferredLeaderNotAvailable) {
			c.Errorf("while it is down: %v", err)
		}
		c.Restart(1)
		c.Settle()
		c.must(c.electLeader(preferred))
		c.wantLeader(1)
		c.wantValues("a")
	})
}

// leaveStaleReplica leaves node 2, which lacks the record "b", as the only running replica.
func (c cluster) leaveStaleReplica(configs ...string) {
	c.createTopic([]int32{1, 2}, append(configs, "min.insync.replicas=1")...)
	c.write("a")
	c.Stop(2)
	c.write("b")
	c.Kill(1)
	c.Restart(2)
	c.Settle()
}

func TestStaleReplicaDoesNotLead(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.leaveStaleReplica()
		wait(6 * time.Minute) // The controller looks for unclean elections every five minutes.
		c.wantLeader(-1)
		c.Restart(1)
		c.wantValues("a", "b")
	})
}

func TestUncleanElection(t *testing.T) {
	for name, elect := range map[string]func(cluster){
		"the topic allows it":     func(c cluster) { c.leaveStaleReplica("unclean.leader.election.enable=true") },
		"an operator asks for it": func(c cluster) { c.leaveStaleReplica(); c.must(c.electLeader(unclean)) },
	} {
		t.Run(name, func(t *testing.T) {
			runOnCluster(t, 3, func(c cluster) {
				elect(c)
				c.wantLeader(2)
				c.write("c")
				c.Restart(1)
				c.Settle()
				c.Stop(2)
				c.wantValues("a", "c") // Node 1 has truncated "b".
			})
		})
	}
}

// TestEligibleReplicaLeadsAfterPowerCut checks that the last in-sync replica does not become leader
// after it has lost records in a power failure. An eligible leader replica has all acknowledged
// records and must become leader instead (KIP-966).
func TestEligibleReplicaLeadsAfterPowerCut(t *testing.T) {
	runOnCluster(t, 5, func(c cluster) {
		c.createTopic([]int32{1, 2}, "min.insync.replicas=2")
		c.write("a")
		c.Isolate(2)
		c.Settle()
		if p := c.describeTopic().Partitions[0]; !slices.Equal(p.EligibleLeaderReplicas, []int32{2}) {
			c.Errorf("node 2 is not eligible: %+v", p)
		}
		c.Crash(1)
		c.Restart(1)
		c.Settle()
		c.wantLeader(-1)
		c.Heal()
		c.Settle()
		c.wantLeader(2)
		c.wantValues("a")
	}, noSync)
}

// TestAdminRequestsDuringControllerChange checks that admin requests succeed right after the active
// controller stops, even on the node that takes over.
func TestAdminRequestsDuringControllerChange(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		for range 10 {
			old := c.Controller()
			c.Stop(old)
			resp := c.sendToController(kmsg.NewPtrListPartitionReassignmentsRequest())
			c.must(kerr.ErrorForCode(resp.(*kmsg.ListPartitionReassignmentsResponse).ErrorCode))
			c.Restart(old)
		}
	})
}

package replication

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// TestSyncedRecordsSurviveThePowerCutOfTheOthers stops node 1 cleanly, so that only its disk has the record.
func TestSyncedRecordsSurviveThePowerCutOfTheOthers(t *testing.T) {
	for name, tc := range map[string]struct {
		minISR string
		isLate bool
		noELR  bool
	}{
		"all nodes return at once":         {minISR: "2"},
		"that node returns an hour later":  {minISR: "2", isLate: true},
		"one replica may acknowledge":      {minISR: "1"},
		"without eligible leader replicas": {minISR: "2", noELR: true},
	} {
		t.Run(name, func(t *testing.T) {
			log := new(logText)
			runOnCluster(t, 3, func(c cluster) {
				if tc.noELR {
					c.switchOffELR()
				}
				c.createTopic([]int32{1, 2, 3}, "min.insync.replicas="+tc.minISR)
				c.write("a")
				c.Stop(1)
				c.Crash(2, 3)
				if tc.isLate {
					c.Restart(2, 3)
					wait(time.Hour)
					if c.wantLeader(-1); log.count("moldau cluster recover") != 1 {
						c.Errorf("the controller must name the command once")
					}
					c.Restart(1)
				} else {
					c.Restart()
				}
				c.Settle()
				c.wantLeader(1) // The others have lost the record, or the last leader would lead.
				c.Stop(1)
				c.wantValues("a")
			}, noSync, log.option())
		})
	}
}

// TestMovedRecordsSurviveAPowerCut cuts the power of the only replica just after it has replaced one that had synced the record.
func TestMovedRecordsSurviveAPowerCut(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1})
		c.write("a")
		c.Restart(1)
		c.Settle()
		c.reassign(2)
		wait(5 * time.Second)
		c.wantLeader(2)
		c.Crash(2)
		c.Restart(2)
		c.Settle()
		c.wantValues("a")
	}, noSync)
}

func (c cluster) switchOffELR() {
	c.Helper()
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "eligible.leader.replicas.version", UpgradeType: 2}}
	c.must(kerr.ErrorForCode(c.sendToController(req).(*kmsg.UpdateFeaturesResponse).ErrorCode))
}

// TestKilledNodesDoNotWaitForALongAbsentOne checks that the wait for a replica is only for a loss that can have happened.
func TestKilledNodesDoNotWaitForALongAbsentOne(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2, 3}, "min.insync.replicas=2")
		c.Stop(1)
		c.write("a")
		c.Kill(2, 3)
		c.Restart(2, 3)
		wait(15 * time.Second)
		c.wantValues("a")
	})
}

// TestCorruptFollowerTakesOver lets both followers find corruption after their leader has gone silent.
func TestCorruptFollowerTakesOver(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		active := int32(c.Controller())
		leader, other := active%3+1, (active+1)%3+1
		c.createTopic([]int32{leader, other, active}, "min.insync.replicas=2")
		for _, v := range []string{"first", "second", "third"} {
			c.write(v)
		}
		c.changeSegment(int(other), flipBitIn("first"))
		c.changeSegment(int(active), flipBitIn("second"))
		c.Pause(int(leader))
		wait(50 * time.Second)
		c.wantLeader(leader)
		if n := c.log.count("a segment is damaged"); n < 2 {
			c.Fatalf("%d followers have found their damage", n)
		}
		wait(time.Minute)
		if p := c.describeTopic().Partitions[0]; p.LeaderID < 0 || len(p.ISR) != 2 {
			c.Fatalf("the followers have not taken over: %+v", p)
		}
		c.Resume(int(leader))
		c.wantValues("first", "second", "third")
	}, brokertest.Config("broker.session.timeout.ms=60000", "moldau.scrub.interval.ms=10000"))
}

package nodetest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// runNodeAlone runs node 1 as a cluster of its own, creates the topic "old" and stops the node.
func (n *testCluster) runNodeAlone() {
	n.t.Helper()
	n.extra["controller.quorum.voters"] = ""
	n.launch(1, "broker,controller")
	n.awaitReady(1)
	n.createTopic(1, "old", 1, 1)
	n.stopNode(1)
	clear(n.extra)
}

// TestEmptyMajorityWaitsForTheNodeWithData starts two empty voters while the third is down. They must
// not form a cluster, and the data of the third must survive.
func TestEmptyMajorityWaitsForTheNodeWithData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["min.insync.replicas"] = "3"
		n.runNodeAlone()
		n.extra["min.insync.replicas"] = "2"
		n.launch(2, "broker,controller")
		empty := n.launch(3, "broker,controller")
		time.Sleep(time.Minute)
		if empty.Waiting() == "" || !strings.Contains(empty.log.String(), "node-1:9093") {
			t.Fatalf("the empty nodes serve, or do not say for which node they wait:\n%s", empty.log)
		}
		grown := n.launch(1, "broker,controller")
		n.awaitReady(1, 2, 3)
		time.Sleep(time.Minute) // Node 1 must not mistake the others for a second cluster.
		if topics, err := n.admin(3).ListTopics(t.Context()); err != nil || !topics.Has("old") {
			t.Errorf("node 3 has the topics %v, %v", topics.Names(), err)
		}
		for _, want := range []string{"controller.quorum.voters has no effect", "--add-config min.insync.replicas=2"} {
			if !strings.Contains(grown.log.String(), want) {
				t.Errorf("the log lacks %q:\n%s", want, grown.log)
			}
		}
	})
}

// TestEmptyMajorityWithAClusterIDWaits replaces the disks of two voters while the third is down.
func TestEmptyMajorityWithAClusterIDWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.cluster = givenClusterID
		n.launchThreeNodes("broker,controller")
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
		}
		n.disks[2], n.disks[3] = nil, nil
		n.launch(2, "broker,controller")
		empty := n.launch(3, "broker,controller")
		time.Sleep(10 * time.Second)
		if empty.Waiting() == "" || !strings.Contains(empty.log.String(), "needs all of its controllers") {
			t.Fatalf("the empty nodes serve, or do not say why they wait:\n%s", empty.log)
		}
	})
}

// TestBrokerStopsANewCluster starts the only controller on an empty disk, beside a broker with intact data.
func TestBrokerStopsANewCluster(t *testing.T) {
	for name, tc := range map[string]struct {
		cluster     string
		startsLater time.Duration // The broker keeps running if it is 0.
		isStopped   bool
	}{
		"the broker runs":         {givenClusterID, 0, true},
		"the broker starts later": {givenClusterID, time.Minute, true},
		"no cluster id is set":    {"", time.Minute, true},
		"the cluster is not new":  {givenClusterID, 25 * time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			if !tc.isStopped {
				slow.Test(t)
			}
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.cluster, n.extra["controller.quorum.voters"] = tc.cluster, "1@node-1:9093"
				n.launch(1, "controller")
				n.launch(2, "broker")
				n.awaitReady(1, 2)
				n.createTopic(2, "a", 1, 1)
				produce(t, n.client(2), "a", 0, 20)
				if tc.startsLater > 0 {
					n.stopNode(2)
				}
				n.stopNode(1)
				time.Sleep(time.Second)
				disk := n.disks[1]
				n.disks[1] = nil
				n.launch(1, "controller")
				if time.Sleep(tc.startsLater); tc.startsLater > 0 {
					n.launch(2, "broker")
				}
				if !tc.isStopped {
					n.expectExitError(2, "the logs cannot belong to the same quorum")
					return
				}
				n.expectExitError(1, "began on empty disks", "node 2", "earlier disks")
				n.launch(1, "controller")
				n.expectExitError(1, "began on empty disks", "quorum-conflict")
				n.disks[1] = disk
				n.launch(1, "controller")
				n.awaitReady(1, 2)
				n.createTopic(2, "b", 1, 1)
				cl := n.client(2)
				cl.AddConsumeTopics("a")
				consume(t, cl, 20)
			})
		})
	}
}

// TestSecondClusterStopsTheOnlyVoter gives the new nodes a list of voters without node 1.
func TestSecondClusterStopsTheOnlyVoter(t *testing.T) {
	for name, tc := range map[string]struct {
		others   string
		oldFirst bool
	}{
		"another cluster id":                  {others: "otherClusterId00000000"},
		"the same cluster id":                 {others: givenClusterID},
		"another cluster id, after the start": {others: "otherClusterId00000000", oldFirst: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.cluster = givenClusterID
				n.runNodeAlone()
				if tc.oldFirst {
					n.launch(1, "broker,controller")
					n.awaitReady(1)
				}
				n.cluster, n.extra["controller.quorum.voters"] = tc.others, "2@node-2:9093,3@node-3:9093"
				n.launch(2, "broker,controller")
				n.launch(3, "broker,controller")
				clear(n.extra)
				if !tc.oldFirst {
					n.awaitReady(2, 3)
					n.cluster = givenClusterID
					n.launch(1, "broker,controller")
				}
				n.expectExitError(1, "there are two clusters")
			})
		})
	}
}

func TestAloneByMistake(t *testing.T) {
	for name, tc := range map[string]struct {
		settings map[string]string
		warns    bool
	}{
		"a file from the time of ZooKeeper": {map[string]string{"zookeeper.connect": "zk:2181", "broker.id": "2"}, true},
		"three replicas without voters":     {map[string]string{"default.replication.factor": "3"}, true},
		"one replica":                       {map[string]string{"default.replication.factor": "1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := startBroker(t, vfs.NewMemFS(), tc.settings)
				if strings.Contains(w.log.String(), "a cluster of its own") != tc.warns {
					t.Errorf("want a warning: %v\n%s", tc.warns, w.log)
				}
			})
		})
	}
}

// TestAutoCreateUsesControllerDefaults checks that the controller's defaults apply, unless the broker has its own.
func TestAutoCreateUsesControllerDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["num.partitions"], n.extra["default.replication.factor"] = "5", "2"
		n.launchThreeNodes("controller")
		clear(n.extra)
		n.launch(4, "broker")
		n.extra["num.partitions"] = "3"
		n.launch(5, "broker")
		n.awaitReady(4, 5)
		n.expectTopicLayout(4, "tttt", 5, 2)
		n.expectTopicLayout(5, "ttttt", 3, 2)
	})
}

// TestOnlyControllerWantsReplicas covers a file for one node that was copied to three machines.
func TestOnlyControllerWantsReplicas(t *testing.T) {
	for name, tc := range map[string]struct{ voters, servers, factor string }{
		"no quorum":           {factor: "3"},
		"the only voter":      {voters: "1@node-1:9093", factor: "3"},
		"Kafka's sample file": {servers: "node-1:9093", factor: "3"},
		"one replica":         {voters: "1@node-1:9093", factor: "1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra["controller.quorum.voters"], n.extra["controller.quorum.bootstrap.servers"] = tc.voters, tc.servers
				n.extra["default.replication.factor"] = tc.factor
				node := n.launch(1, "broker,controller")
				n.awaitReady(1)
				if want := tc.factor != "1"; strings.Contains(node.log.String(), "a cluster of its own") != want {
					t.Errorf("want a warning: %v\n%s", want, node.log)
				}
			})
		})
	}
}

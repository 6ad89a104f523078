package nodetest

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// launchThreeNodes starts nodes 1 to 3 and waits until they serve.
func (n *testCluster) launchThreeNodes(roles string) {
	n.t.Helper()
	for id := 1; id <= 3; id++ {
		n.launch(id, roles)
	}
	n.awaitReady(1, 2, 3)
}

// useBootstrapServers makes the nodes that start later use controller.quorum.bootstrap.servers
// instead of static voters, as Kafka's own server.properties does.
func (n *testCluster) useBootstrapServers() {
	n.extra["controller.quorum.voters"] = ""
	n.extra["controller.quorum.bootstrap.servers"] = "node-1:9093,node-2:9093,node-3:9093"
}

// expectExitError waits until a node exits. It checks that the node's error is a single line that contains
// all the given parts.
func (n *testCluster) expectExitError(id int, parts ...string) {
	n.t.Helper()
	m := n.all[id]
	select {
	case <-m.Done():
		err := m.Wait()
		delete(n.all, id)
		for _, part := range parts {
			if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), part) {
				n.t.Errorf("node %d ended with %v, want one line with %q", id, err, part)
			}
		}
	case <-time.After(5 * time.Minute):
		n.t.Errorf("node %d runs\n%s", id, m.log)
	}
}

// describeQuorum asks a node for the state of the metadata partition.
func (n *testCluster) describeQuorum(of int) *kmsg.DescribeQuorumResponse {
	n.t.Helper()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	return mustRequest[*kmsg.DescribeQuorumResponse](n.t, n.client(of), req)
}

func TestBootstrapServersFormACluster(t *testing.T) {
	for name, pause := range map[string]time.Duration{"together": 0, "one after the other": 7 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.useBootstrapServers()
				n.launch(7, "broker")
				for _, id := range []int{3, 1, 2} {
					time.Sleep(pause)
					n.launch(id, "broker,controller")
				}
				began := time.Now()
				n.awaitReady(1, 2, 3, 7)
				if took := time.Since(began); pause == 0 && took >= time.Second {
					t.Errorf("they served after %v", took)
				}
				n.stopNode(n.quorumLeader(7))
				if _, err := n.admin(7).CreateTopic(t.Context(), 1, 3, nil, "t"); err != nil {
					t.Errorf("after the leader has stopped: %v", err)
				}
			})
		})
	}
}

// TestReplaceVoter checks that a controller with a new disk stays an observer until the operator
// removes the old voter and adds the new one.
func TestReplaceVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.useBootstrapServers()
		n.launchThreeNodes("broker,controller")
		remove := func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState, want error) {
			t.Helper()
			req := &kmsg.RemoveRaftVoterRequest{VoterID: v.ReplicaID, VoterDirectoryID: v.ReplicaDirectoryID}
			if resp, err := req.RequestWith(t.Context(), n.client(1).SeedBrokers()[0]); err != nil || !errors.Is(kerr.ErrorForCode(resp.ErrorCode), want) {
				t.Fatalf("removing %d: %+v, %v, want %v", v.ReplicaID, resp, err, want)
			}
		}
		add := func(directory kafkaid.ID, want error) {
			t.Helper()
			req := &kmsg.AddRaftVoterRequest{
				TimeoutMillis: 10_000, AckWhenCommitted: true, VoterID: 3, VoterDirectoryID: directory,
				Listeners: []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "node-3", Port: 9093}},
			}
			if resp, err := req.RequestWith(t.Context(), n.client(1).SeedBrokers()[0]); err != nil || !errors.Is(kerr.ErrorForCode(resp.ErrorCode), want) {
				t.Fatalf("adding: %+v, %v, want %v", resp, err, want)
			}
		}
		n.stopNode(3)
		n.disks[3] = nil
		m := n.launch(3, "broker,controller")
		n.awaitReady(3)
		if !strings.Contains(m.log.String(), "remove-controller") {
			t.Errorf("the log does not say what to do:\n%s", m.log)
		}
		time.Sleep(5 * time.Second)
		q := n.describeQuorum(1).Topics[0].Partitions[0]
		old, fresh := q.CurrentVoters[2], q.Observers[0]
		add(fresh.ReplicaDirectoryID, kerr.DuplicateVoter)
		remove(fresh, kerr.VoterNotFound)
		remove(old, nil)
		add(old.ReplicaDirectoryID, kerr.RequestTimedOut)
		add(fresh.ReplicaDirectoryID, nil)

		// After the leader is removed, two voters remain, so every majority needs the new voter.
		remove(q.CurrentVoters[q.LeaderID-1], nil)
		time.Sleep(10 * time.Second)
		if now := n.describeQuorum(1).Topics[0].Partitions[0]; now.LeaderID == q.LeaderID || len(now.CurrentVoters) != 2 {
			t.Errorf("after leader %d was removed: %+v", q.LeaderID, now)
		}
		if _, err := n.admin(int(q.LeaderID)).CreateTopic(t.Context(), 1, 3, nil, "t"); err != nil {
			t.Error(err)
		}
	})
}

// TestVoterChangesItsAddress checks that a voter that restarts with another address reports it to the
// leader, so that the other voters can reach it.
func TestVoterChangesItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.useBootstrapServers()
		n.launchThreeNodes("broker,controller")
		leader := n.quorumLeader(1)
		moved := leader%3 + 1
		n.stopNode(moved)
		n.extra["listeners"] = "PLAINTEXT://moved:9092,CONTROLLER://moved:9093"
		n.launch(moved, "broker,controller")
		n.awaitReady(moved)
		time.Sleep(10 * time.Second)
		if q := n.describeQuorum(leader); q.Nodes[moved-1].Listeners[0].Host != "moved" {
			t.Fatalf("the quorum is %+v", q)
		}
		n.stopNode(leader)
		if _, err := n.admin(moved%3+1).CreateTopic(t.Context(), 1, 2, nil, "t"); err != nil {
			t.Errorf("without the old leader: %v", err)
		}
	})
}

// TestWipedControllerDoesNotVote checks that a controller does not vote after it has lost its disk.
// Only nodes 1 and 2 have a committed topic, so the wiped node 2 must not elect node 3.
func TestWipedControllerDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.stopNode(3)
		n.createTopic(1, "committed", 1, 1)
		n.stopNode(1)
		n.stopNode(2)
		n.disks[2] = nil
		wiped := n.launch(2, "broker,controller")
		n.launch(3, "broker,controller")
		time.Sleep(30 * time.Second)
		if wiped.Waiting() == "" || !strings.Contains(wiped.log.String(), "cannot vote") {
			t.Fatalf("the wiped node serves, or does not say why it waits:\n%s", wiped.log)
		}
		n.launch(1, "broker,controller")
		n.awaitReady(1, 2, 3)
		n.stopNode(1) // Node 2 has caught up, and votes again.
		if _, err := n.admin(2).CreateTopic(t.Context(), 1, 1, nil, "committed"); !errors.Is(err, kerr.TopicAlreadyExists) {
			t.Errorf("creating the topic again: %v", err)
		}
	})
}

func TestVoterListsDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.stopNode(3)
		n.extra["controller.quorum.voters"] = "1@node-1:9093,2@node-2:9093,3@node-3:9093,4@node-4:9093"
		time.Sleep(5 * time.Second)
		n.launch(3, "controller")
		n.expectExitError(3, "controller.quorum.voters", "[1 2 3]", "the same list")
	})
}

func TestDuplicateBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.launch(7, "broker")
		n.awaitReady(7)
		n.extra["node.id"] = "7"
		n.launch(8, "broker")
		n.expectExitError(8, "another running broker has node.id 7")
		if m, err := n.admin(7).BrokerMetadata(t.Context()); err != nil || len(m.Brokers) != 1 || m.Brokers[0].Host != "node-7" {
			t.Errorf("brokers %+v, %v", m.Brokers, err)
		}
	})
}

// TestInterruptedStartKeepsCleanShutdown checks that the clean shutdown file is kept if the broker
// stops before it has loaded its logs. Without the file, the controller would assume that the
// broker's replicas are incomplete.
func TestInterruptedStartKeepsCleanShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
		}
		before, err := vfs.ReadFile(n.disks[1], "/data/.kafka_cleanshutdown")
		mustSucceed(t, err)
		n.launch(1, "broker,controller")
		time.Sleep(10 * time.Second)
		n.stopNode(1)
		if after, err := vfs.ReadFile(n.disks[1], "/data/.kafka_cleanshutdown"); err != nil || !bytes.Equal(before, after) {
			t.Errorf("the mark was %s and is %s, %v", before, after, err)
		}
	})
}

// TestDirectoryWithoutID checks that a node starts if meta.properties has no directory.id. Kafka
// before 3.7 did not write one.
func TestDirectoryWithoutID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.stopNode(3)
		mustSucceed(t, editFile(n.disks[3], "/data/meta.properties", func(text []byte) []byte {
			return regexp.MustCompile(`directory\.id=.*\n`).ReplaceAll(text, nil)
		}))
		n.launch(3, "broker,controller")
		n.awaitReady(3)
	})
}

// TestInternalTopicWaitsForItsReplicas checks that the first two nodes of a three-node cluster do not
// create __consumer_offsets, if it would have fewer replicas than the user has set.
func TestInternalTopicWaitsForItsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["controller.quorum.voters"] = "1@node-1:9093,2@node-2:9093"
		n.extra["offsets.topic.replication.factor"] = "3"
		n.launch(1, "broker,controller")
		n.launch(2, "broker,controller")
		n.awaitReady(1, 2)
		find := func() error {
			req := &kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}
			resp, err := req.RequestWith(t.Context(), n.client(1).SeedBrokers()[0])
			mustSucceed(t, err)
			return kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
		}
		if err := find(); !errors.Is(err, kerr.CoordinatorNotAvailable) {
			t.Errorf("with two brokers: %v", err)
		}
		n.launch(3, "broker")
		n.awaitReady(3)
		if err := find(); err != nil {
			t.Errorf("with three brokers: %v", err)
		}
	})
}

// TestControllerWithoutItsVoters checks that a controller refuses to start if its settings no longer
// name the other voters. It must not become a cluster of its own.
func TestControllerWithoutItsVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.stopNode(3)
		for _, voters := range []string{"", "3@node-3:9093"} {
			n.extra["controller.quorum.voters"] = voters
			n.launch(3, "broker,controller")
			n.expectExitError(3, "voters [1 2 3]", "its own settings")
		}
		clear(n.extra)
		n.launch(3, "broker,controller")
		n.awaitReady(3)
	})
}

// TestEmptyMajorityWaits checks that two controllers with empty disks do not elect a leader. They are
// a majority, but they must not replace the log of the third controller.
func TestEmptyMajorityWaits(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.stopNode(2)
		n.stopNode(3)
		time.Sleep(10 * time.Second)
		n.disks[2], n.disks[3] = nil, nil
		n.launch(2, "controller")
		wiped := n.launch(3, "controller")
		time.Sleep(30 * time.Second)
		if wiped.Waiting() == "" {
			t.Errorf("the empty nodes have elected a leader:\n%s", wiped.log)
		}
	})
}

// TestConflictOutlivesRestart checks that controllers that have restarted without their logs lose their majority when a
// broker shows them the earlier log, and that they then refuse to start again.
func TestConflictOutlivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.launch(7, "broker")
		n.awaitReady(7)
		n.createTopic(7, "t", 50, 1)
		time.Sleep(time.Second)
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
			corruptMetadataFiles(t, n.disks[id], "deleted", "*.log")
			mustSucceed(t, n.disks[id].Remove(syncedEndPath)) // With this file, they would not begin a new log.
		}
		for id := 1; id <= 3; id++ {
			n.launch(id, "controller")
		}
		time.Sleep(30 * time.Second)
		stopped := 0
		for id := 1; id <= 3; id++ {
			select {
			case <-n.all[id].Done():
				stopped++
				n.expectExitError(id, "began on empty disks")
				n.launch(id, "controller")
				n.expectExitError(id, "began on empty disks", "quorum-conflict")
			default:
			}
		}
		if stopped < 2 {
			t.Errorf("%d controllers have stopped", stopped)
		}
	})
}

// TestDuplicateStaticVoter checks that a second process with the node.id of a static voter refuses to
// start. Static voters are identified only by their ids, so that process would count towards the
// majority for commits.
func TestDuplicateStaticVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.extra["node.id"] = "2"
		n.launch(8, "controller")
		n.expectExitError(8, "node.id", "node-2:9093")
		if files, _ := n.disks[8].ReadDir("/data"); len(files) > 0 {
			t.Errorf("the data directory has %v", files)
		}
	})
}

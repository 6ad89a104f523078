package nodetest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/api"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// testCluster is a cluster whose network and disks are in memory. It runs in a synctest bubble. Node ids
// begin at 1.
type testCluster struct {
	t     *testing.T
	net   *memnet.Network
	dial  func(ctx context.Context, network, address string) (net.Conn, error) // Used by the nodes that start later.
	disks map[int]*vfs.MemFS
	// faults, if it has an entry for a node, wraps its disk.
	faults map[int]vfs.FS
	all    map[int]*testNode
	extra  map[string]string // Settings of every node.
	// cluster is the cluster id of the nodes that start later. It is empty if they get none.
	cluster string
	topics  []broker.Topic // Config.Topics of the nodes that start later.
}

// givenClusterID lets a node format its directory without asking the others.
const givenClusterID = "firstClusterId00000000"

// testNode is one running node of a test cluster.
type testNode struct {
	*testBroker
	env *api.HandlerEnv // Nil on a node that is only a controller.
}

func newTestCluster(t *testing.T) *testCluster {
	network := memnet.New()
	return &testCluster{t: t, net: network, dial: network.Dial, disks: map[int]*vfs.MemFS{}, all: map[int]*testNode{}, extra: map[string]string{}}
}

// launch starts a node with the given roles and does not wait for it.
func (n *testCluster) launch(id int, roles string) *testNode {
	n.t.Helper()
	if n.disks[id] == nil {
		n.disks[id] = vfs.NewMemFS()
	}
	listeners := []string{}
	if strings.Contains(roles, "broker") {
		listeners = append(listeners, fmt.Sprintf("PLAINTEXT://node-%d:9092", id))
	}
	if strings.Contains(roles, "controller") {
		listeners = append(listeners, fmt.Sprintf("CONTROLLER://node-%d:9093", id))
	}
	settings := map[string]string{
		"node.id": fmt.Sprint(id), "process.roles": roles, "listeners": strings.Join(listeners, ","),
		"controller.quorum.voters": "1@node-1:9093,2@node-2:9093,3@node-3:9093",
	}
	maps.Copy(settings, n.extra)
	m := &testNode{}
	m.testBroker = launchBroker(n.t, n.net, broker.Config{
		ClusterID: n.cluster, Settings: settings, FS: cmp.Or(n.faults[id], vfs.FS(n.disks[id])), DialFunc: n.dial, Topics: n.topics, Plugins: []broker.Plugin{captureEnv(&m.env)},
	})
	n.all[id] = m
	n.t.Cleanup(func() { n.stopNode(id) })
	return m
}

// awaitReady waits until the given nodes are ready. It fails the test if a node exits or takes more than a
// minute.
func (n *testCluster) awaitReady(ids ...int) {
	n.t.Helper()
	for _, id := range ids {
		m := n.all[id]
		if err := m.AwaitReady(time.Minute); err != nil {
			n.t.Fatalf("node %d: %v\n%s", id, err, m.log)
		}
	}
}

// stopNode stops a node cleanly.
func (n *testCluster) stopNode(id int) {
	m := n.all[id]
	if m == nil {
		return
	}
	delete(n.all, id)
	if err := m.Stop(nil); err != nil {
		n.t.Errorf("node %d: %v", id, err)
	}
}

func (n *testCluster) admin(id int) *kadm.Client { return kadm.NewClient(n.client(id)) }

// createTopic creates a topic through the node with id at.
func (n *testCluster) createTopic(at int, topic string, partitions int32, replicas int16) {
	n.t.Helper()
	_, err := n.admin(at).CreateTopic(n.t.Context(), partitions, replicas, nil, topic)
	mustSucceed(n.t, err)
}

// client returns a new client whose seed broker is the given node.
func (n *testCluster) client(id int) *kgo.Client {
	n.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("node-%d:9092", id)), kgo.Dialer(n.net.Dial))
	mustSucceed(n.t, err)
	n.t.Cleanup(cl.Close)
	return cl
}

// quorumLeader asks a node for the id of the quorum's leader.
func (n *testCluster) quorumLeader(of int) int {
	n.t.Helper()
	p := n.describeQuorum(of).Topics[0].Partitions[0]
	if p.ErrorCode != 0 || p.LeaderID <= 0 || len(p.CurrentVoters) != 3 {
		n.t.Fatalf("node %d describes the quorum as %+v", of, p)
	}
	return int(p.LeaderID)
}

// TestEmptyNodesServeSoon checks that three empty nodes that start together are ready before the
// election timeout of 1 s.
func TestEmptyNodesServeSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		began := time.Now()
		n.launchThreeNodes("broker,controller")
		if took := time.Since(began); took >= time.Second {
			t.Errorf("they served after %v", took)
		}
	})
}

// TestThreeNodesAndABroker checks that three empty controllers and a broker form one cluster,
// although they start at different times. Every broker must accept requests for the controller, also
// after the active controller has stopped.
func TestThreeNodesAndABroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launch(7, "broker")
		n.launch(3, "broker,controller")
		time.Sleep(10 * time.Second)
		if w := n.all[3].Waiting(); w == "" {
			t.Error("one of three controllers serves alone")
		}
		n.launch(1, "controller")
		n.launch(2, "broker,controller")
		n.awaitReady(1, 2, 3, 7)

		for i, id := range []int{2, 3, 7} {
			topic := fmt.Sprintf("by-%d", id)
			if _, err := n.admin(id).CreateTopic(t.Context(), 3, 1, nil, topic); err != nil {
				t.Fatalf("node %d: %v", id, err)
			}
			for _, other := range []int{2, 3, 7} {
				time.Sleep(time.Second)
				topics, err := n.admin(other).ListTopics(t.Context())
				if err != nil || !topics.Has(topic) || len(topics) != i+1 {
					t.Errorf("node %d after %s was created: %v, %v", other, topic, topics.Names(), err)
				}
			}
		}
		meta, err := n.admin(7).BrokerMetadata(t.Context())
		if err != nil || len(meta.Brokers) != 3 || len(meta.Cluster) != 22 {
			t.Errorf("brokers %v of cluster %q, %v", meta.Brokers.NodeIDs(), meta.Cluster, err)
		}

		// After the leader stops, every other broker accepts requests at once, including the node
		// that becomes the next leader.
		leader := n.quorumLeader(7)
		n.stopNode(leader)
		began := time.Now()
		for id := range n.all {
			if id == 1 {
				continue // Node 1 is only a controller and serves no clients.
			}
			if _, err := n.admin(id).CreateTopic(t.Context(), 1, 1, nil, fmt.Sprint("after-", id)); err != nil {
				t.Errorf("node %d without controller %d: %v", id, leader, err)
			}
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// TestNodeOfAnotherCluster checks that a node exits with a one-line error if all its controllers
// belong to another cluster.
func TestNodeOfAnotherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		n.cluster = "ofSomebodyElse00000000"
		n.launch(7, "broker")
		n.expectExitError(7, n.cluster, "correct controller.quorum.voters")
	})
}

// describeControllers sends DescribeCluster to the controller listener of a node. The response lists all
// controllers.
func (n *testCluster) describeControllers(id int) *kmsg.DescribeClusterResponse {
	n.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("node-%d:9093", id)), kgo.Dialer(n.net.Dial))
	mustSucceed(n.t, err)
	defer cl.Close()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.EndpointType = 2
	return mustRequest[*kmsg.DescribeClusterResponse](n.t, cl.SeedBrokers()[0], req)
}

// TestControllersRegister checks that all controllers register themselves. Feature levels can then be
// changed, and every controller lists all three.
func TestControllersRegister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		time.Sleep(time.Second)
		features := kmsg.NewPtrUpdateFeaturesRequest()
		features.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "transaction.version", MaxVersionLevel: 1, UpgradeType: 2}}
		updated, err := features.RequestWith(t.Context(), n.client(1))
		if err != nil || updated.ErrorCode != 0 {
			t.Errorf("features: %+v, %v", updated, err)
		}
		for id := 1; id <= 3; id++ {
			got := n.describeControllers(id)
			if len(got.Brokers) != 3 || got.Brokers[2].Host != "node-3" || got.Brokers[2].Port != 9093 || got.ControllerID < 1 {
				t.Errorf("controller %d lists %+v", id, got)
			}
		}
	})
}

// TestDuplicateController checks that a controller logs exactly once that another controller runs
// with its node.id. The two must not fill the metadata log with registrations: in the first 30 s, only
// the new controller registers, and only once.
func TestDuplicateController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.useBootstrapServers() // A duplicate of a static voter would refuse to start.
		n.launchThreeNodes("controller")
		time.Sleep(time.Second)
		id := 2
		if n.describeControllers(1).ControllerID == 2 {
			id = 3 // A second node with the leader's id would find no leader.
		}
		// A registration contains the controller's host name, so count both names in the log of node 1.
		countRegistrations := func() int {
			log, err := vfs.ReadFile(n.disks[1], firstSegment)
			mustSucceed(t, err)
			return strings.Count(string(log), fmt.Sprint("node-", id)) + strings.Count(string(log), "elsewhere")
		}
		before := countRegistrations()
		first := n.all[id]
		n.all[12], n.disks[id] = first, nil
		t.Cleanup(func() { n.stopNode(12) })
		n.extra["listeners"] = "CONTROLLER://elsewhere:9093"
		n.launch(id, "controller")
		n.awaitReady(id)
		time.Sleep(30 * time.Second)
		if count := strings.Count(first.log.String(), "another controller runs with the node.id"); count != 1 {
			t.Errorf("node %d has reported it %d times\n%s", id, count, first.log)
		}
		if count := countRegistrations() - before; count != 1 {
			t.Errorf("the metadata log has %d new registrations of node %d, want 1", count, id)
		}
	})
}

// TestDescribeQuorum checks that every node answers DescribeQuorum with the leader's view, in which
// all voters and observers have caught up.
func TestDescribeQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		for id := 1; id <= 3; id++ {
			n.launch(id, "broker,controller")
		}
		n.launch(7, "broker")
		n.awaitReady(1, 2, 3, 7)
		time.Sleep(time.Minute)
		for _, id := range []int{1, 2, 3, 7} {
			p := n.describeQuorum(id).Topics[0].Partitions[0]
			if len(p.CurrentVoters) != 3 || len(p.Observers) != 1 || p.Observers[0].ReplicaID != 7 {
				t.Fatalf("node %d describes %+v", id, p)
			}
			for _, r := range append(p.CurrentVoters, p.Observers...) {
				fetched, caughtUp := time.Since(time.UnixMilli(r.LastFetchTimestamp)), time.Since(time.UnixMilli(r.LastCaughtUpTimestamp))
				if r.LogEndOffset != p.HighWatermark || fetched > time.Second || caughtUp > time.Second {
					t.Errorf("node %d: replica %d ends at %d of %d, fetched %v ago and was caught up %v ago",
						id, r.ReplicaID, r.LogEndOffset, p.HighWatermark, fetched, caughtUp)
				}
			}
		}
	})
}

// TestReplicasTakeOver checks that a partition with three replicas keeps all records if its leader is
// stopped and restarted after each record.
func TestReplicasTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["min.insync.replicas"] = "2"
		n.launchThreeNodes("broker,controller")
		n.createTopic(1, "t", 1, 3)
		cl, err := kgo.NewClient(kgo.SeedBrokers("node-1:9092", "node-2:9092", "node-3:9092"), kgo.Dialer(n.net.Dial),
			kgo.DefaultProduceTopic("t"), kgo.ConsumeTopics("t"))
		mustSucceed(t, err)
		defer cl.Close()
		for i := range 6 {
			began := time.Now()
			mustSucceed(t, cl.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr())
			t.Logf("record %d took %v", i, time.Since(began))
			topics, err := kadm.NewClient(cl).ListTopics(t.Context(), "t")
			mustSucceed(t, err)
			leader := int(topics["t"].Partitions[0].Leader)
			n.stopNode(leader)
			time.Sleep(time.Second)
			n.launch(leader, "broker,controller")
			n.awaitReady(leader)
		}
		for i := 0; i < 6; {
			for r := range cl.PollFetches(t.Context()).RecordsAll() {
				if string(r.Value) != fmt.Sprint(i) {
					t.Fatalf("record %d is %q", i, r.Value)
				}
				i++
			}
		}
	})
}

// TestEmptyNodesJoinAnExistingCluster checks that nodes with empty directories learn the cluster id
// from the controllers. It uses a new broker and a controller that has lost its disk.
func TestEmptyNodesJoinAnExistingCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launch(7, "broker")
		time.Sleep(time.Minute) // No controller runs yet.
		n.cluster = "4L6g3nShT-eMCtK--X86sw"
		for id := 1; id <= 3; id++ {
			n.launch(id, "broker,controller")
		}
		n.awaitReady(1, 2, 3, 7)
		n.stopNode(3)
		n.cluster, n.disks[3] = "", nil
		n.launch(3, "broker,controller")
		n.awaitReady(3)
		time.Sleep(time.Second) // Wait until all nodes know that node 3 is back.
		meta, err := n.admin(7).BrokerMetadata(t.Context())
		if err != nil || meta.Cluster != "4L6g3nShT-eMCtK--X86sw" || len(meta.Brokers) != 4 {
			t.Errorf("brokers %v of cluster %q, %v", meta.Brokers.NodeIDs(), meta.Cluster, err)
		}
	})
}

// TestWaitingStartKeepsWarning checks that a node says again and again why it does not start, both with an
// empty and with a formatted directory, and that it stops saying so once it runs.
func TestWaitingStartKeepsWarning(t *testing.T) {
	const quorumPatience = 5 * time.Second // The time between two warnings.
	for cluster, warning := range map[string]string{"": "is waiting for the controllers", givenClusterID: "no leader of the metadata quorum"} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t)
			n.cluster = cluster
			log := n.launch(1, "controller").log
			time.Sleep(4 * quorumPatience)
			n.launch(2, "controller")
			n.launch(3, "controller")
			n.awaitReady(1, 2, 3)
			warnings := strings.Count(log.String(), warning)
			time.Sleep(4 * quorumPatience)
			if later := strings.Count(log.String(), warning); warnings < 3 || later != warnings {
				t.Errorf("%d times %q before the start, %d in all:\n%s", warnings, warning, later, log)
			}
		})
	}
}

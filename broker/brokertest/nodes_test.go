package brokertest_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// inSyncReplicas returns the sorted in-sync replicas of the only partition, as its leader knows them.
func inSyncReplicas(t *testing.T, mb *brokertest.Cluster) []int32 {
	t.Helper()
	resp, err := mb.DoAt(t.Context(), mb.Leader("orders", 0), kmsg.NewPtrMetadataRequest())
	failOnError(t, err)
	return slices.Sorted(slices.Values(resp.(*kmsg.MetadataResponse).Topics[0].Partitions[0].ISR))
}

func TestRecordSurvivesItsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 1))
		mb.Produce("orders", brokertest.Record{Value: []byte("tea")})
		old := mb.Leader("orders", 0)
		mb.Crash(old)
		if records := mb.Records("orders"); len(records) != 1 {
			t.Errorf("the new leader has %v", records)
		}
		mb.Restart(old)
		mb.Settle()
		if isr := inSyncReplicas(t, mb); len(isr) != 3 || mb.Leader("orders", 0) == old {
			t.Errorf("node %d crashed; then node %d leads %v", old, mb.Leader("orders", 0), isr)
		}
	})
}

func TestNodesOnSocketsAndDisks(t *testing.T) {
	t.Parallel()
	mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Disk(), brokertest.Topic("orders", 1))
	produce(t, client(t, mb), "orders", "a")
	mb.Restart(mb.Leader("orders", 0))
	mb.Settle()
	produce(t, client(t, mb), "orders", "b")
	if got := topicValues(mb, "orders"); got != "a b" {
		t.Errorf("the topic has %q", got)
	}
}

func TestIsolateBetweenNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 1))
		for mb.Leader("orders", 0) == mb.Controller() {
			mb.Restart(mb.Controller())
			mb.Settle()
		}
		leader, controller := mb.Leader("orders", 0), mb.Controller()
		third := 1 + 2 + 3 - leader - controller
		mb.Isolate(leader, third)
		mb.Produce("orders", brokertest.Record{Value: []byte("a")})
		time.Sleep(time.Second)
		if isr := inSyncReplicas(t, mb); len(isr) != 2 || slices.Contains(isr, int32(third)) {
			t.Errorf("node %d does not reach the leader, and %v are in sync", third, isr)
		}
		mb.Heal()
		mb.Settle()

		mb.Isolate(controller)
		mb.Settle()
		if isr := inSyncReplicas(t, mb); mb.Controller() == controller || slices.Contains(isr, int32(controller)) {
			t.Errorf("node %d is cut off; the controller is %d, and %v are in sync", controller, mb.Controller(), isr)
		}
		mb.Reset()
		if isr, got := inSyncReplicas(t, mb), topicValues(mb, "orders"); len(isr) != 3 || got != "" {
			t.Errorf("after Reset %v are in sync and have %q", isr, got)
		}
	})
}

// TestAllNodesReturnOneByOne checks that the nodes of a stopped cluster can be restarted one at a
// time. The first node has no majority, so Restart must not wait until it is ready.
func TestAllNodesReturnOneByOne(t *testing.T) {
	for name, end := range map[string]func(*brokertest.Cluster, ...int){
		"stop": (*brokertest.Cluster).Stop, "kill -9": (*brokertest.Cluster).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Records("orders", brokertest.Record{Value: []byte("a")}))
				end(mb)
				for id := 1; id <= 3; id++ {
					mb.Restart(id)
				}
				if got := topicValues(mb, "orders"); got != "a" {
					t.Errorf("the topic has %q", got)
				}
			})
		})
	}
}

func TestHooksOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("orders", 1))
		leader := mb.Leader("orders", 0)
		fetches := mb.On(kmsg.Fetch).Optional().Drop()
		elsewhere := mb.On(kmsg.Produce).Node(leader%3 + 1).Optional().Drop()
		atLeader := mb.On(kmsg.Produce).Node(leader).Delay(time.Second)
		produce(t, client(t, mb), "orders", "a")
		if fetches.Count() != 0 || elsewhere.Count() != 0 || atLeader.Count() != 1 {
			t.Errorf("hooks saw %d fetches of followers, %d produces at a follower, %d at the leader",
				fetches.Count(), elsewhere.Count(), atLeader.Count())
		}
	})
}

func TestUnknownNodeFailsTheTest(t *testing.T) {
	for want, f := range map[string]func(testing.TB){
		"nodes, not 0": func(t testing.TB) { brokertest.Start(t, brokertest.Nodes(0)) },
		"no node 2":    func(t testing.TB) { brokertest.Start(t, brokertest.NodeConfig(2, "broker.rack=a")) },
		"no node 0":    func(t testing.TB) { brokertest.Start(t).Restart(0) },
		"no node 3":    func(t testing.TB) { brokertest.Start(t).Isolate(1, 3) },
	} {
		if r := runWithFakeTB(t, f); !r.Failed() || !strings.Contains(r.output(), want) {
			t.Errorf("got %q, want %q", r.output(), want)
		}
	}
}

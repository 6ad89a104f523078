package restore_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/restore"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// These tests check that a cluster starts on the nodes that an operator has.

// newClusterWithOneVoter returns three nodes, of which the first is the only controller.
func newClusterWithOneVoter(t *testing.T, store *objectstore.Mem, roles string, findsVoter ...string) *cluster {
	c := newCluster(t, store, 3, "default.replication.factor=2", "offsets.topic.replication.factor=2", "controller.listener.names=CONTROLLER",
		"controller.quorum.voters=1@n1:9093")
	if c.nodes[0].Settings["process.roles"] = roles; roles == "controller" {
		c.nodes[0].Settings["listeners"] = "CONTROLLER://n1:9093"
	}
	for i, n := range c.nodes[1:] {
		n.Settings["process.roles"], n.Settings["listeners"] = "broker", fmt.Sprintf("PLAINTEXT://n%d:9092", i+2)
		for _, servers := range findsVoter {
			n.Settings["controller.quorum.bootstrap.servers"] = servers
			delete(n.Settings, "controller.quorum.voters")
		}
	}
	return c
}

func TestClusterWithOneControllerComesBack(t *testing.T) {
	slow.Test(t)
	for _, roles := range []string{"controller", "broker,controller"} {
		for _, servers := range [][]string{nil, {"n1:9093"}} {
			for _, order := range [][]int{{1, 2, 3}, {3, 2, 1}} {
				t.Run(fmt.Sprint(roles, servers, order), func(t *testing.T) {
					inBubble(t, func(t *testing.T, store *objectstore.Mem) {
						old := newClusterWithOneVoter(t, store, roles, servers...).start()
						old.createTopic("t", 3)
						tier(old, "k=0")
						old.stop(broker.ErrAbort)
						c := newClusterWithOneVoter(t, store, roles, servers...)
						expectText(t, c.tryRestore(1, restore.Options{}), "all nodes must use the same restore point")
						o := restore.Options{RestorePoint: c.preview(restore.Options{})}
						for _, id := range order {
							must(t, c.tryRestore(id, o))
						}
						tier(c.start(), "k=1")
						c.expect("t", "0:k=0 1:k=1")
						expectCopy(t, store, restore.Choice{}, "0 1")
					})
				})
			}
		}
	}
}

func TestBrokerWithAnOnlyReplicaWaitsForItsRestore(t *testing.T) {
	slow.Test(t)
	for name, id := range map[string]int{"a voter": 3, "only a broker": 4} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, store *objectstore.Mem) {
				old := newCluster(t, store, 4).start()
				req := kmsg.NewPtrCreateTopicsRequest()
				req.TimeoutMillis, req.Topics = 10_000, []kmsg.CreateTopicsRequestTopic{{
					Topic: "t", NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(id)}}},
				}}
				_, err := req.RequestWith(t.Context(), old.kafka)
				must(t, err)
				tier(old, "k=0")
				old.stop(broker.ErrAbort)

				c := newCluster(t, store, 4)
				o := restore.Options{RestorePoint: c.preview(restore.Options{})}
				for other := 1; other <= 4; other++ {
					if other != id {
						must(t, c.tryRestore(other, o))
					}
				}
				for other := 1; other <= 4; other++ {
					if other != id {
						c.startNode(other)
					}
				}
				expectText(t, c.refusal(id), "run moldau restore")
				waitForRestorePoint()
				c.loseNode(id)
				must(t, c.tryRestore(id, o))
				if _, err := c.nodes[id-1].FS.Stat("/data/__cluster_metadata-0"); errors.Is(err, fs.ErrNotExist) != (id == 3) {
					t.Errorf("only a node that may have voted must lack its metadata log: %v", err)
				}
				c.start().expect("t", "0:k=0")

				c.loseNode(id) // From now on, a lost disk is what it is in each cluster.
				c.start().expect("t", "")
			})
		})
	}
}

func TestListenersOfTheOldMachineAreLeftOut(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newCluster(t, store, 1).start()
		old.createTopic("t", 1)
		results, err := old.admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
			{Name: "listeners", Value: new("PLAINTEXT://n1:9092,EXT://n1:9094")},
			{Name: "log.retention.ms", Value: new("-1")},
			{Name: "listener.security.protocol.map", Value: new("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,EXT:PLAINTEXT")},
		}, 1)
		must(t, err)
		must(t, results[0].Err)
		tier(old, "k=0")
		old.stop(broker.ErrAbort)

		c := newCluster(t, store, 1)
		c.nodes[0].Settings["listeners"] = "PLAINTEXT://n1:9092,CONTROLLER://elsewhere:9093"
		expectText(t, c.restore(restore.Options{}), "listener.security.protocol.map, listeners")
		c.start().expect("t", "0:k=0")
		configs, err := c.admin.DescribeBrokerConfigs(t.Context(), 1)
		must(t, err)
		for _, s := range configs[0].Configs {
			if s.Key == "log.retention.ms" && s.MaybeValue() != "-1" || s.Key == "listeners" && strings.Contains(s.MaybeValue(), ",EXT") {
				t.Errorf("%s is %s", s.Key, s.MaybeValue())
			}
		}
	})
}

func TestPreviewNamesTheTopicsThatRetentionEmpties(t *testing.T) {
	slow.Test(t)
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		old := newTieringNode(t, store).start()
		for _, age := range []string{"old", "young"} {
			old.createTopic(age, 1, "retention.ms=3600000")
			old.createTopic(age+"-tiered", 1, "retention.ms=3600000", "remote.storage.enable=true", "local.retention.ms=1000")
			for _, topic := range []string{age, age + "-tiered"} {
				old.produce(old.kafka, topic, "k=0")
			}
			letPass(20 * time.Minute)
		}
		old.createTopic("empty", 1, "retention.ms=1000")
		old.stop(nil)
		letPass(30 * time.Minute)
		c := newTieringNode(t, store)
		expectText(t, c.restore(restore.Options{}), "past their retention: old, old-tiered.")
		c.start()
		waitForRestorePoint()
		for topic, want := range map[string]string{"old": "", "old-tiered": "", "young": "0:k=0", "young-tiered": "0:k=0"} {
			c.expect(topic, want)
		}
	})
}

func TestNewBrokerOfARestoredNodeSurvivesAPowerCut(t *testing.T) {
	inBubble(t, func(t *testing.T, store *objectstore.Mem) {
		const voters, listeners = "controller.quorum.voters=1@n1:9093", "PLAINTEXT://n1:9092,CONTROLLER://n1:9093"
		old := newCluster(t, store, 1).start()
		waitForRestorePoint()
		old.stop(nil)
		c := newCluster(t, store, 1, voters)
		c.nodes[0].Settings["listeners"] = listeners
		c.restore(restore.Options{})
		second := c.nodes[0]
		second.Settings, second.FS = maps.Clone(second.Settings), vfs.NewMemFS()
		maps.Copy(second.Settings, map[string]string{"node.id": "2", "listeners": "PLAINTEXT://n2:9092", "process.roles": "broker", "controller.listener.names": "CONTROLLER"})
		c.nodes, c.runs = append(c.nodes, second), append(c.runs, nil)
		c.start()
		c.nodes[1].FS = second.FS.(*vfs.MemFS).SimulateCrash(nil, vfs.CrashLoseAll)
		c.stopNode(2, broker.ErrAbort)
		c.start()
	})
}

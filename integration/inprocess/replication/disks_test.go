package replication

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// logText collects the log lines of all nodes.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logText) option() brokertest.Option {
	return brokertest.Logger(slog.New(slog.NewTextHandler(l, nil)))
}

func (l *logText) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// diskCluster is a cluster whose data directories the test can change.
type diskCluster struct {
	cluster

	root string
	log  *logText
}

func runOnDisks(t *testing.T, nodes int, test func(diskCluster), opts ...brokertest.Option) {
	t.Helper()
	root, log := t.TempDir(), new(logText)
	runOnCluster(t, nodes, func(c cluster) { test(diskCluster{c, root, log}) }, append(opts, brokertest.Dir(root), log.option())...)
}

func (c diskCluster) dir(node int) string { return filepath.Join(c.root, "node-"+strconv.Itoa(node)) }

// remove removes a file or directory, which must exist.
func (c diskCluster) remove(path string) {
	c.Helper()
	_, err := os.Stat(path)
	c.must(err)
	c.must(os.RemoveAll(path))
}

func (c diskCluster) wantLogged(text string) {
	c.Helper()
	if c.log.count(text) == 0 {
		c.Errorf("no node has logged %q", text)
	}
}

// wantEveryReplicaLeads makes each of the three nodes the leader, and reads the values from it.
func (c cluster) wantEveryReplicaLeads(values ...string) {
	c.Helper()
	c.Settle()
	for id := int32(1); id <= 3; id++ {
		c.reassign(id, id%3+1, (id+1)%3+1)
		_ = c.electLeader(preferred) // The node may lead already.
		c.wantLeader(id)
		c.wantValues(values...)
	}
}

func TestReplicaAddedAgainJoinsOnlyAfterAFetch(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		active := int32(c.Controller())
		leader, follower := active%3+1, (active+1)%3+1
		c.createTopic([]int32{leader, follower, active})
		c.write("a")
		c.Pause(int(leader)) // It then sees both reassignments in one image.
		c.reassign(leader, active)
		c.reassign(leader, follower, active)
		c.Pause(int(follower))
		c.Resume(int(leader))
		wait(20 * time.Second)
		if p := c.describeTopic().Partitions[0]; p.LeaderID != leader || p.LeaderEpoch != 1 || slices.Contains(p.ISR, follower) {
			c.Fatalf("node %d must lead in epoch 1, without node %d in the ISR: %+v", leader, follower, p)
		}
		c.Resume(int(follower))
		c.wantEveryReplicaLeads("a")
	}, brokertest.Config("broker.session.timeout.ms=60000"))
}

func TestAllDisksAreReplacedInTurn(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2, 3}, "min.insync.replicas=2")
		c.write("a")
		for node := 1; node <= 3; node++ {
			c.Stop(node)
			c.remove(c.dir(node))
			c.Restart(node)
			c.Settle()
		}
		c.wantEveryReplicaLeads("a")
	})
}

// TestLastLeaderWithLostRecordsDoesNotLead takes records from the only replica that the controller
// would elect.
func TestLastLeaderWithLostRecordsDoesNotLead(t *testing.T) {
	for name, lose := range map[string]func(c diskCluster, older string){
		"its disk is new":                   func(c diskCluster, _ string) { c.remove(c.dir(1)) },
		"the partition's directory is gone": func(c diskCluster, _ string) { c.remove(filepath.Join(c.dir(1), topic+"-0")) },
		"its disk is restored from a copy":  func(c diskCluster, older string) { c.remove(c.dir(1)); c.must(os.CopyFS(c.dir(1), os.DirFS(older))) },
	} {
		t.Run(name, func(t *testing.T) {
			runOnDisks(t, 3, func(c diskCluster) {
				c.createTopic([]int32{1, 2, 3}, "min.insync.replicas=1")
				c.write("a")
				c.Stop(1)
				older := filepath.Join(c.root, "copy")
				c.must(os.CopyFS(older, os.DirFS(c.dir(1))))
				c.Restart(1)
				c.Settle()
				c.must(c.electLeader(preferred))
				c.write("b")
				c.Stop(2)
				c.Stop(3)
				c.Stop(1) // It is the last member of the ISR.
				lose(c, older)
				c.Restart(2, 3)
				c.Restart(1)
				wait(time.Minute)
				if !strings.Contains(name, "copy") { // Only the operator knows whether a vanished log can come back.
					c.wantLeader(-1)
					c.Restart(1) // The second start finds nothing wrong on the disk.
					wait(time.Minute)
					c.wantLeader(-1)
					c.wantLogged("moldau cluster recover")
					c.must(c.electLeader(unclean))
				}
				c.wantLeader(2)
				c.wantEveryReplicaLeads("a", "b")
			})
		})
	}
}

// TestOldDiskReturnsToAnIdlePartition lets a replica that counts as incomplete cut its log off at the leader's end.
func TestOldDiskReturnsToAnIdlePartition(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2}, "min.insync.replicas=1")
		c.write("a")
		c.Stop(2)
		c.write("b")
		c.Stop(1)
		older := filepath.Join(c.root, "unmounted")
		c.must(os.Rename(c.dir(1), older))
		c.Restart(1, 2)
		wait(time.Minute)
		c.must(c.electLeader(unclean))
		c.Settle()
		c.Stop(1)
		c.remove(c.dir(1))
		c.must(os.Rename(older, c.dir(1)))
		c.Restart(1)
		c.wantEveryReplicaLeads("a")
		c.wantLogged("kept aside")
	})
}

func TestOnlyReplicaWaitsForItsDiskOrAnOperator(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1})
		c.write("a")
		c.Stop(1)
		c.remove(c.dir(1))
		c.Restart(1)
		wait(time.Minute)
		c.wantLeader(-1)
		c.wantLogged("lacks their only copy")
		c.must(c.electLeader(unclean))
		c.write("b")
		c.wantValues("b")
	})
}

func TestOperatorAcceptsTheLossOfAllReplicas(t *testing.T) {
	runOnDisks(t, 5, func(c diskCluster) {
		c.createTopic([]int32{1, 2}, "min.insync.replicas=1")
		c.write("a")
		c.Stop(1, 2)
		c.remove(c.dir(1))
		c.remove(c.dir(2))
		c.Restart(1, 2)
		wait(time.Minute)
		c.wantLeader(-1)
		c.must(c.electLeader(unclean))
		c.write("b")
		c.Settle()
		c.Stop(1)
		c.wantValues("b")
	})
}

// TestOffsetsOfAnEarlierTopicAreHidden deletes a topic while the coordinator of a group is down.
func TestOffsetsOfAnEarlierTopicAreHidden(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1, 2, 3})
		byName := kversion.Stable()
		byName.SetMaxKeyVersion(int16(kmsg.OffsetFetch), 7)
		admin := c.newClient(kgo.MaxVersions(byName))
		commit := &kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: topic, TopicID: c.describeTopic().TopicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}},
		}}}
		_, err := commit.RequestWith(c.Context(), admin)
		c.must(err)
		coordinator := c.Leader("__consumer_offsets", 0)
		wantOffset := func(want int64) {
			c.Helper()
			resp, err := admin.Request(c.Context(), &kmsg.OffsetFetchRequest{
				Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}},
			})
			c.must(err)
			if got := resp.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]; got.Offset != want || got.ErrorCode != 0 {
				c.Fatalf("got %+v, want the offset %d", got, want)
			}
		}
		wantOffset(7)
		c.Stop(coordinator)
		c.DeleteTopic(topic)
		c.createTopic([]int32{1, 2, 3})
		c.Restart(coordinator)
		wantOffset(-1)
	}, brokertest.Config("offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1"))
}

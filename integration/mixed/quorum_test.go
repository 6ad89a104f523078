//go:build mixed

package mixed

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var maxKills = flag.Int("kills", 100, "how often TestKilledLeaders kills the leader of a quorum at most")

// TestKilledLeaders checks that no acknowledged change is lost when the active controller is killed
// repeatedly while topics are created and deleted. At the end, all nodes must have the same metadata
// snapshot.
func TestKilledLeaders(t *testing.T) {
	for name, tc := range map[string]struct {
		voters [3]product
		kills  int
	}{
		"three of Moldau": {[3]product{moldau, moldau, moldau}, 100},
		"one of Apache":   {[3]product{moldau, apache, moldau}, 30},
		"two of Apache":   {[3]product{apache, moldau, apache}, 30},
		"three of Apache": {[3]product{apache, apache, apache}, 10}, // A reference for the failover times.
	} {
		t.Run(name, func(t *testing.T) {
			var nodes []*node
			for _, p := range tc.voters {
				nodes = append(nodes, &node{product: p, roles: controller})
			}
			c := newCluster(t, staticVoters, "metadata.log.max.snapshot.interval.ms=2000\n", append(nodes, &node{product: moldau, roles: broker})...)
			c.formatAndStart()
			q := c.newQuorumClient()
			stop := c.churnTopics()
			var took []time.Duration
			killed := map[product]int{}
			for range min(tc.kills, *maxKills) {
				leader := q.awaitFollowers()
				began := time.Now()
				leader.kill()
				q.awaitLeader()
				took = append(took, time.Since(began).Round(time.Millisecond))
				killed[leader.product]++
				c.start(leader)
			}
			topics, changes := stop()
			records := c.compareSnapshots(topics)
			slices.Sort(took)
			t.Logf("killed %v; a new leader after %v to %v, median %v; %d topics created or deleted; snapshots of %d records",
				killed, took[0], took[len(took)-1], took[len(took)/2], changes, records)
		})
	}
}

// quorumClient sends DescribeQuorum directly to the controllers. Through a broker, the broker's
// retries would add to the measured failover times.
type quorumClient struct {
	*cluster
	controllers map[*node]*kgo.Broker
}

func (c *cluster) newQuorumClient() quorumClient {
	q := quorumClient{c, map[*node]*kgo.Broker{}}
	for _, n := range c.nodes {
		if n.hasRole(controller) {
			q.controllers[n] = c.newClient(kgo.SeedBrokers(n.controllerAddr)).SeedBrokers()[0]
		}
	}
	return q
}

// awaitLeader waits until a running controller leads the quorum, and returns its DescribeQuorum
// response for the metadata partition.
func (q quorumClient) awaitLeader() (state kmsg.DescribeQuorumResponseTopicPartition) {
	q.Helper()
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	eventually(q.T, func() error {
		ctx, cancel := context.WithTimeout(q.Context(), 5*time.Second)
		defer cancel()
		for n, conn := range q.controllers {
			if n.process == nil {
				continue
			}
			if resp, err := req.RequestWith(ctx, conn); err == nil && len(resp.Topics) == 1 {
				if state = resp.Topics[0].Partitions[0]; state.ErrorCode == 0 && state.LeaderID == n.id && state.HighWatermark > 0 {
					return nil
				}
			}
		}
		return errors.New("the quorum has no leader")
	})
	return state
}

// awaitFollowers waits until every voter has replicated five records beyond the current high
// watermark. It returns the leader.
func (q quorumClient) awaitFollowers() (leader *node) {
	q.Helper()
	want := q.awaitLeader().HighWatermark + 5
	eventually(q.T, func() error {
		state := q.awaitLeader()
		leader = q.nodes[state.LeaderID-1]
		for _, v := range state.CurrentVoters {
			if v.LogEndOffset < want {
				return fmt.Errorf("voter %d is at offset %d, want %d", v.ReplicaID, v.LogEndOffset, want)
			}
		}
		return nil
	})
	return leader
}

// createdTopic identifies a topic by name and id. The name is not enough, because a CreateTopics
// request that timed out and was retried may still be executed after the deletion. That creates a new
// topic with the same name.
type createdTopic struct{ name, id string }

// churnTopics creates topics in the background and deletes every second one. The returned function
// stops this work. It returns whether each topic must exist, and the number of acknowledged changes.
// It omits topics whose creation or deletion has an unknown outcome.
func (c *cluster) churnTopics() (stop func() (exists map[createdTopic]bool, changes int)) {
	exists, changes := map[createdTopic]bool{}, 0
	// A controller of Apache Kafka looks a name up even if it is not active or has not caught up (QuorumController.findTopicIds).
	// So only Moldau's UNKNOWN_TOPIC_OR_PARTITION proves that an earlier attempt has deleted the topic.
	isUnknownGone := !slices.ContainsFunc(c.nodes, func(n *node) bool { return n.product == apache })
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.Tick(200 * time.Millisecond)
		for i := 0; !stopped.Load() && c.Context().Err() == nil; i++ {
			<-tick
			topic := fmt.Sprint("t", i)
			// Topics that will be deleted get no configs. If Apache Kafka 4.2 reads the creation and
			// the deletion together, it keeps the configs in its metadata image
			// (ConfigurationsDelta.java).
			var settings map[string]*string
			if i%2 == 0 {
				settings = map[string]*string{"retention.ms": new("1000")}
			}
			resp, err := c.admin.CreateTopic(c.Context(), 1, 1, settings, topic)
			if err != nil {
				continue
			}
			created := createdTopic{topic, base64URL(resp.ID[:])}
			if changes++; i%2 == 0 {
				exists[created] = true
			} else if _, err := c.admin.DeleteTopic(c.Context(), topic); err == nil || isUnknownGone && errors.Is(err, kerr.UnknownTopicOrPartition) {
				exists[created] = false
				changes++
			}
		}
	})
	return func() (map[createdTopic]bool, int) {
		stopped.Store(true)
		running.Wait()
		return exists, changes
	}
}

// compareSnapshots waits until every node has a metadata snapshot of the final state. It checks that
// the snapshots are equal, and that they agree with exists about each topic. It returns the number of
// records in a snapshot.
func (c *cluster) compareSnapshots(exists map[createdTopic]bool) int {
	c.Helper()
	var snapshots [][]string
	mark := 123456789
	// The controller that was started last may register between the snapshots of two nodes. New snapshots are equal then,
	// but they never are if the nodes have diverged.
	eventually(c.T, func() error {
		mark++
		snapshots = c.awaitSnapshots(fmt.Sprint(mark))
		for i, other := range snapshots[1:] {
			if diff := cmp.Diff(snapshots[0], other); diff != "" {
				return fmt.Errorf("snapshots (-%v +%v):\n%.3000s", c.nodes[0], c.nodes[i+1], diff)
			}
		}
		return nil
	})
	all := strings.Join(snapshots[0], "")
	for topic, want := range exists {
		named := `{"name":"` + topic.name + `","topicId":"`
		switch got := strings.Contains(all, named+topic.id); {
		case got != want:
			c.Errorf("topic %v exists: %v, want %v", topic, got, want)
		case !got && strings.Contains(all, named):
			c.Logf("topic %v was deleted, and a late request created it again with another id", topic)
		}
	}
	if len(exists) == 0 {
		c.Error("no topic was created")
	}
	return len(snapshots[0])
}

// awaitSnapshots sets a config to the number mark. It returns the records of a snapshot of each node that has the mark.
func (c *cluster) awaitSnapshots(mark string) (snapshots [][]string) {
	c.Helper()
	for _, n := range c.nodes {
		var content []byte
		var name string
		eventually(c.T, func() error {
			// Apache Kafka decides whether to write a snapshot only after a new record. So each
			// attempt sets the same config again; only the first one changes the state.
			if _, err := c.admin.AlterBrokerConfigs(c.timeoutContext(), []kadm.AlterConfig{{Name: "log.retention.bytes", Value: new(mark)}}); err != nil {
				return err
			}
			if files, _ := filepath.Glob(filepath.Join(n.dataDir(), "__cluster_metadata-0", "*.checkpoint")); len(files) > 0 {
				name = files[len(files)-1]
				content, _ = os.ReadFile(name) // The node may have replaced the file; then try again.
			}
			if !strings.Contains(string(content), mark) {
				return fmt.Errorf("%v has no snapshot of the final state", n)
			}
			return nil
		})
		snapshots = append(snapshots, c.decodeSnapshot(filepath.Base(name), content))
	}
	return snapshots
}

// decodeSnapshot returns the metadata records of a snapshot as kafka-dump-log prints them. It sorts
// the records and their lists of features, because Apache Kafka writes them in hash map order.
func (c *cluster) decodeSnapshot(name string, content []byte) (records []string) {
	c.Helper()
	path := filepath.Join(c.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		c.Fatal(err)
	}
	for line := range strings.Lines(apache.runTool(c.T, "", "kafka-dump-log", "--cluster-metadata-decoder", "--files", path)) {
		_, record, ok := strings.Cut(line, " payload: ")
		if !ok {
			continue
		}
		if _, rest, ok := strings.Cut(record, `"features":[{`); ok {
			list, _, _ := strings.Cut(rest, "}]")
			record = strings.Replace(record, list, strings.Join(slices.Sorted(strings.SplitSeq(list, "},{")), "},{"), 1)
		}
		records = append(records, record)
	}
	slices.Sort(records)
	return records
}

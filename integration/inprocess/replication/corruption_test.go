package replication

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// changeSegment changes the first segment of the test topic on a node that is down. The file keeps its
// modification time, as after a fault of the disk.
func (c diskCluster) changeSegment(node int, change func([]byte)) {
	c.Helper()
	path := filepath.Join(c.dir(node), topic+"-0", "00000000000000000000.log")
	info, err := os.Stat(path)
	c.must(err)
	content, err := os.ReadFile(path)
	c.must(err)
	changed := bytes.Clone(content)
	if change(changed); bytes.Equal(changed, content) {
		c.Fatal("the change has changed nothing")
	}
	c.must(os.WriteFile(path, changed, 0o644))
	c.must(os.Chtimes(path, info.ModTime(), info.ModTime()))
}

// killAfterCheckpoint kills nodes whose write-ahead logs are empty. Otherwise their next start would undo a corruption.
func (c diskCluster) killAfterCheckpoint(nodes ...int) {
	c.Helper()
	wait(time.Minute)
	c.Kill(nodes...)
}

func flipBitIn(value string) func([]byte) {
	return func(b []byte) { b[bytes.Index(b, []byte(value))] ^= 1 }
}

// writeAbortedThenCommitted writes two transactions of one producer. The second batch of the log is the abort marker.
func (c cluster) writeAbortedThenCommitted() {
	c.Helper()
	cl := c.newClient(kgo.TransactionalID("writer"))
	for _, value := range []string{"aborted", "committed"} {
		c.must(cl.BeginTransaction())
		c.must(cl.ProduceSync(c.Context(), kgo.StringRecord(value)).FirstErr())
		c.must(cl.EndTransaction(c.Context(), value == "committed"))
	}
	cl.Close()
	c.WaitForTransactionEnd("writer") // The commit is acknowledged before its marker is written.
	c.Settle()
}

// zeroSecondBatch leaves nothing of the second batch of a segment.
func zeroSecondBatch(b []byte) {
	at := 12 + int(b[11])
	clear(b[at : at+12+int(b[at+11])])
}

func (c cluster) wantCommitted(want ...string) {
	c.Helper()
	var got []string
	for _, r := range c.CommittedRecords(topic) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		c.Fatalf("a read_committed consumer gets %q, want %q", got, want)
	}
}

// fetchAt returns the error of a fetch from a node.
func (c cluster) fetchAt(node int, offset int64) error {
	c.Helper()
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, TopicID: c.describeTopic().TopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := c.DoAt(c.Context(), node, req)
	c.must(err)
	return kerr.ErrorForCode(resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode)
}

// salvage does what moldau cluster salvage --apply does, once a reader has met the corrupt records.
func (c diskCluster) salvage() {
	c.Helper()
	leader := int(c.describeTopic().Partitions[0].LeaderID)
	if c.log.count("records lost") > 0 {
		c.Fatal("records were given up without the operator")
	}
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.UnknownTags.Set(0x4d53, []byte(`{"accept_losses":[{"topic":"`+topic+`","last_offset":100}]}`))
	_, err := c.DoAt(c.Context(), leader, req)
	c.must(err)
	wait(10 * time.Second)
	c.wantLogged("records lost")
}

// wantRepaired makes each node the leader until it serves the offsets below end, and then checks that no
// corruption is left.
func (c diskCluster) wantRepaired(end int64, check func()) {
	c.Helper()
	for id := int32(1); id <= 3; id++ {
		for try := 0; ; try++ { // A replica that finds corruption only now must first hand over.
			wait(5 * time.Second)
			c.reassign(id, id%3+1, (id+1)%3+1)
			_ = c.electLeader(preferred)
			served := int64(0)
			for served < end && c.fetchAt(int(id), served) == nil {
				served++
			}
			if served == end {
				break
			}
			if try == 3 {
				c.Fatalf("node %d does not serve offset %d: %+v", id, served, c.describeTopic().Partitions[0])
			}
		}
		check()
	}
	wait(5 * time.Second)
	c.wantLogged("a segment is damaged")
	if left, _ := filepath.Glob(filepath.Join(c.root, "*", "*", "*repair*")); len(left) > 0 || c.log.count("records lost") > 0 {
		c.Errorf("records were given up, or files are left: %v", left)
	}
}

func TestCorruptReplicasAreRepaired(t *testing.T) {
	for name, corrupt := range map[string]map[int]string{
		"the leader":                          {1: "second"},
		"a follower":                          {2: "second"},
		"the leader's newest record":          {1: "fourth"},
		"two replicas in one place":           {1: "second", 2: "second"},
		"all replicas, each in another place": {1: "first", 2: "second", 3: "third"},
	} {
		for how, end := range map[string]func(diskCluster, ...int){"stop": diskCluster.Stop, "kill": diskCluster.killAfterCheckpoint} {
			t.Run(name+"/"+how, func(t *testing.T) {
				runOnDisks(t, 3, func(c diskCluster) {
					values := []string{"first", "second", "third", "fourth"}
					c.createTopic([]int32{1, 2, 3}, "min.insync.replicas=2")
					for _, v := range values {
						c.write(v)
					}
					var nodes []int
					for node := 1; node <= 3; node++ {
						if corrupt[node] != "" {
							nodes = append(nodes, node)
						}
					}
					end(c, nodes...)
					for _, node := range nodes {
						c.changeSegment(node, flipBitIn(corrupt[node]))
					}
					c.Restart(nodes...)
					c.wantRepaired(int64(len(values)), func() { c.wantValues(values...) })
				})
			})
		}
	}
}

func TestCorruptAbortMarkerIsCopiedAgain(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2, 3})
		c.writeAbortedThenCommitted()
		c.killAfterCheckpoint(1)
		c.changeSegment(1, zeroSecondBatch)
		c.Restart(1)
		c.wantRepaired(4, func() { c.wantCommitted("committed") })
	})
}

// TestOnlyReplicaKeepsAbortedRecordsHidden also checks the replicas that copy the corrupt log later.
func TestOnlyReplicaKeepsAbortedRecordsHidden(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1})
		c.writeAbortedThenCommitted()
		c.Kill(1) // Without syncs, so that the harm is in batches that no seal and no write-ahead log covers.
		c.changeSegment(1, zeroSecondBatch)
		c.Restart(1)
		wait(time.Minute)
		c.salvage()
		c.wantCommitted("committed")
		c.reassign(2)
		c.Settle()
		c.wantLeader(2)
		c.wantCommitted("committed")
	}, noSync)
}

// TestCorruptLastLeaderWaitsForOtherCopies corrupts the only replica that runs. It must not skip records
// that a stopped replica has, and waits for the operator even if that replica lacks them.
func TestCorruptLastLeaderWaitsForOtherCopies(t *testing.T) {
	for name, otherIsEmpty := range map[string]bool{"the other replica has the records": false, "it has a new disk": true} {
		t.Run(name, func(t *testing.T) {
			runOnDisks(t, 5, func(c diskCluster) {
				c.createTopic([]int32{1, 2}, "min.insync.replicas=1")
				c.write("first")
				c.write("second")
				c.Stop(2)
				c.write("third")
				c.Stop(1)
				c.changeSegment(1, flipBitIn("second"))
				c.Restart(1)
				for range 2 {
					if before, at, after := c.fetchAt(1, 0), c.fetchAt(1, 1), c.fetchAt(1, 2); before != nil || at != kerr.KafkaStorageError || after != nil { //nolint:errorlint // It is not wrapped.
						c.Fatalf("before the damage: %v, at it: %v, after it: %v", before, at, after)
					}
					wait(2 * time.Minute)
				}
				want := []string{"first", "second", "third"}
				if otherIsEmpty {
					c.remove(c.dir(2))
					want = []string{"first", "third"}
				}
				c.Restart(2)
				if wait(2 * time.Minute); otherIsEmpty {
					c.salvage()
				}
				c.Settle()
				c.wantValues(want...)
				if lost := c.log.count("records lost") > 0; lost != otherIsEmpty {
					c.Errorf("the log says that records are lost: %t", lost)
				}
			})
		})
	}
}

func TestFollowersReturnAfterRecordsAreLost(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2, 3}, "min.insync.replicas=2")
		for _, v := range []string{"first", "second", "third"} {
			c.write(v)
		}
		c.killAfterCheckpoint(1, 2, 3)
		for node := 1; node <= 3; node++ {
			c.changeSegment(node, flipBitIn("second"))
		}
		c.Restart(1, 2, 3)
		wait(3 * time.Minute)
		for _, value := range []string{"before the salvage", "after it"} {
			if p := c.describeTopic().Partitions[0]; len(p.ISR) != 3 {
				c.Fatalf("%s, not all replicas are in sync: %+v", value, p)
			}
			if c.write(value); c.log.count("records lost") == 0 {
				c.salvage()
				wait(time.Minute)
			}
		}
		for id := int32(1); id <= 3; id++ {
			c.reassign(id, id%3+1, (id+1)%3+1)
			_ = c.electLeader(preferred)
			c.wantValues("first", "third", "before the salvage", "after it")
		}
	})
}

// TestConsumerFindsATruncatedFile cuts records that the leader has already checked once.
func TestConsumerFindsATruncatedFile(t *testing.T) {
	runOnDisks(t, 3, func(c diskCluster) {
		c.createTopic([]int32{1, 2, 3})
		values := []string{"first", strings.Repeat("x", 200_000)}
		for _, v := range values {
			c.write(v)
		}
		c.wantValues(values...)
		c.must(os.Truncate(filepath.Join(c.dir(1), topic+"-0", "00000000000000000000.log"), 100_000))
		consumer := c.newClient(kgo.ConsumeTopics(topic)) // It tries again after a lost connection.
		for _, v := range values {
			c.wantNextRecord(consumer, v)
		}
		wait(time.Minute) // The consumer has gone on at another replica, and the first one repairs its file in the background.
		c.wantLogged("a segment is damaged")
		c.wantEveryReplicaLeads(values...)
	})
}

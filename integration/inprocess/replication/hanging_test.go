package replication

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// These tests choose what a power cut takes: with noSync, a log loses all that is appended after its flush.messages was raised.

var noSync = brokertest.Config("moldau.log.sync=false")

// prepareLoss makes all logs durable, and returns a producer that has committed nothing yet.
func (c cluster) prepareLoss(protocol []kgo.Opt) transactor {
	c.Helper()
	c.commitOffset("readers", 0)
	p := c.newTransactor("writer", protocol...)
	_, _, err := p.ProducerID(c.Context())
	c.must(err)
	c.setFlush(true, topic, txnTopic, offsetsTopic)
	return p
}

// loseEnds cuts the power, and checks that this has shortened the topics.
func (c cluster) loseEnds(topics ...string) {
	c.Helper()
	c.Settle()
	before := map[string]int64{}
	for _, name := range topics {
		before[name] = c.epochEnd(name, 0)
	}
	c.cutPower()
	for _, name := range topics {
		if after := c.epochEnd(name, 0); after >= before[name] {
			c.Fatalf("%s had %d records, and has kept %d", name, before[name], after)
		}
	}
}

// epochEnd returns how many records of a topic have at most the given leader epoch, so it ignores repairs after a restart.
func (c cluster) epochEnd(name string, epoch int32) (sum int64) {
	c.Helper()
	for n := range int32(len(c.WaitForTopic(name).Partitions)) {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: n, CurrentLeaderEpoch: -1, LeaderEpoch: epoch}},
		}}
		resp, err := c.DoAt(c.Context(), c.Leader(name, n), req)
		c.must(err)
		sum += max(resp.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0].EndOffset, 0)
	}
	return sum
}

var plainTopic = brokertest.Topic(topic, 1)

func TestLostMarkerIsWrittenAgain(t *testing.T) {
	for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		for _, mayAllLose := range []bool{false, true} {
			t.Run(fmt.Sprintf("commit %v, coordinator unsure %v", commit, mayAllLose), func(t *testing.T) {
				onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
					p := c.prepareLoss(protocol)
					p.begin("tea")
					c.setFlush(false, topic)
					p.end(commit)
					p.Close()
					c.setFlush(!mayAllLose, txnTopic)
					c.loseEnds(topic)
					// The next producer's marker must not decide about the old record, so it gets the other one.
					next := c.newTransactor("writer", protocol...)
					next.begin("milk")
					next.end(!commit)
					c.wantCommitted(map[kgo.TransactionEndTry]string{kgo.TryCommit: "tea", kgo.TryAbort: "milk"}[commit])
				}, noSync, plainTopic)
			})
		}
	}
}

// The producer lives through the power cut, and its next transaction has begun before it.
func TestLaterCommitDoesNotReviveAbortedRecords(t *testing.T) {
	onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
		p := c.prepareLoss(protocol)
		p.begin("aborted")
		c.setFlush(false, topic)
		p.end(kgo.TryAbort)
		p.begin("lost")
		c.loseEnds(topic)
		_ = p.EndTransaction(c.Context(), kgo.TryCommit) // It may be fenced.
		c.write("later")
		wait(5 * time.Second)
		c.wantCommitted("later")
	}, noSync, plainTopic)
}

// Each node is stopped once more while the partitions wait for all their replicas. So no leader has just had a power cut.
func TestRestartsDoNotForgetAPowerCut(t *testing.T) {
	runOnCluster(t, 3, func(c cluster) {
		p := c.prepareLoss(protocols["one epoch for all"])
		p.begin("aborted")
		c.setFlush(false, topic, txnTopic)
		p.end(kgo.TryAbort)
		c.Crash()
		for _, pair := range [][]int{{1, 2}, {2, 3}} {
			c.Restart(pair...)
			wait(20 * time.Second)
			c.Stop(pair...)
		}
		c.Restart()
		c.Settle()
		if end := c.epochEnd(topic, 0); end != 1 {
			c.Fatalf("the power cut has left %d records and markers, want 1", end)
		}
		if p.tryBegin("next") == nil && p.EndTransaction(c.Context(), kgo.TryCommit) == nil {
			c.Error("the producer was not fenced")
		}
		wait(txnTimeout)
		next := c.newTransactor("writer", protocols["one epoch for all"]...)
		next.commit("later")
		c.Stop() // Now the power cut is history.
		c.Restart()
		c.Settle()
		next.commit("last")
		c.wantCommitted("later", "last")
	}, noSync, plainTopic, fewShards)
}

// The transaction coordinator keeps its power. After a loss of its own, it could not prove the commit of a producer with one epoch.
func TestLostMarkerOfOffsetsIsWrittenAgain(t *testing.T) {
	for commit, want := range map[kgo.TransactionEndTry]int64{kgo.TryCommit: 1, kgo.TryAbort: 0} {
		for name, protocol := range protocols {
			for _, replicas := range [][]int32{{1}, {1, 2}} {
				t.Run(fmt.Sprintf("commit %v, %s on %d", commit, name, len(replicas)), func(t *testing.T) {
					runOnCluster(t, 5, func(c cluster) {
						c.createTopic([]int32{5})
						p := c.prepareLoss(protocol)
						moved, err := kadm.NewClient(p.Client).AlterPartitionAssignments(c.Context(),
							kadm.AlterPartitionAssignmentsReq{txnTopic: {0: {5}, 1: {5}}, offsetsTopic: {0: replicas}})
						c.must(errors.Join(err, moved.Error()))
						wait(10 * time.Second)
						p.begin("tea")
						p.addOffset("writer", "readers", 1)
						c.setFlush(false, offsetsTopic)
						p.end(commit)
						meta, err := kadm.NewClient(p.Client).Metadata(c.Context(), offsetsTopic)
						c.must(err)
						before, epoch := c.endOffset(offsetsTopic), meta.Topics[offsetsTopic].Partitions[0].LeaderEpoch
						c.Crash(1, 2)
						c.Restart(1, 2)
						c.Settle()
						wait(5 * time.Second)
						if kept := c.epochEnd(offsetsTopic, epoch); kept >= before {
							c.Fatalf("the power cut has left all %d records", kept)
						}
						if got := c.stableOffset("readers"); got != want {
							c.Errorf("the group is at %d, want %d", got, want)
						}
					}, noSync, fewShards)
				})
			}
		}
	}
}

// The coordinator forgets an open transaction, many epochs of its producer, and another producer altogether.
func TestTransactionsThatTheCoordinatorHasLost(t *testing.T) {
	for _, lostEpochs := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(lostEpochs, " epochs"), func(t *testing.T) {
			onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
				p := c.prepareLoss(protocol)
				p.commit("first")
				c.setFlush(false, txnTopic)
				for range lostEpochs {
					p.Close()
					p = c.newTransactor("writer", protocol...)
					_, _, err := p.ProducerID(c.Context())
					c.must(err)
				}
				p.begin("uncommitted")
				p.Close()
				unknown := c.newTransactor("unknown", protocol...)
				unknown.begin("abandoned")
				unknown.Close()
				c.loseEnds(txnTopic)
				c.newTransactor("writer", protocol...).commit("new")
				c.write("later")
				wait(txnTimeout)
				c.wantCommitted("first", "new", "later")
			}, noSync, plainTopic)
		})
	}
}

// The coordinator has forgotten the first record of a transaction, so its producer must not commit the rest.
func TestProducerIsFencedIfItsCoordinatorHasLostRecords(t *testing.T) {
	onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
		c.CreateTopic("other", 1)
		p := c.prepareLoss(protocol)
		p.begin("known")
		c.setFlush(false, txnTopic)
		c.must(p.ProduceSync(c.Context(), &kgo.Record{Topic: "other"}).FirstErr())
		c.loseEnds(txnTopic)
		if err := p.EndTransaction(c.Context(), kgo.TryCommit); err == nil {
			c.Error("a part of the transaction was committed")
		}
		c.write("later")
		wait(time.Second)
		c.wantCommitted("later")
	}, noSync, plainTopic)
}

// The checks of open transactions must leave a sound one alone, also across a kill of all nodes.
func TestLongTransactionIsLeftAlone(t *testing.T) {
	onOneAndThreeNodes(t, func(c cluster, protocol []kgo.Opt) {
		p := c.newTransactor("writer", append([]kgo.Opt{kgo.TransactionTimeout(10 * time.Minute)}, protocol...)...)
		p.begin("tea")
		before := c.endOffset(txnTopic)
		wait(time.Minute)
		c.Kill()
		c.Restart()
		c.Settle()
		wait(time.Minute)
		if after := c.endOffset(txnTopic); after != before {
			c.Errorf("the coordinators have written %d records", after-before)
		}
		p.end(kgo.TryCommit)
		c.wantCommitted("tea")
	}, noSync, plainTopic)
}

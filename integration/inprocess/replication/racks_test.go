package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

// runInRacks runs a test on three nodes in the racks r1, r2 and r3. Node 1 leads the test topic.
func runInRacks(t *testing.T, test func(cluster)) {
	t.Helper()
	opts := []brokertest.Option{brokertest.Config("replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector")}
	for node := 1; node <= 3; node++ {
		opts = append(opts, brokertest.NodeConfig(node, fmt.Sprint("broker.rack=r", node)))
	}
	runOnCluster(t, 3, func(c cluster) {
		c.createTopic([]int32{1, 2, 3})
		c.write("a")
		wait(time.Second)
		test(c)
	}, opts...)
}

// newFetch returns a consumer's request for the test topic that waits up to a minute.
func (c cluster) newFetch(rack string, offset int64) *kmsg.FetchRequest {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
	req.Rack, req.MinBytes, req.MaxWaitMillis = rack, 1, 60_000
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: c.describeTopic().TopicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func (c cluster) sendFetch(node int, req *kmsg.FetchRequest) (kmsg.FetchResponseTopicPartition, *kmsg.FetchResponse) {
	c.Helper()
	resp, err := c.DoAt(c.Context(), node, req)
	c.must(err)
	r := resp.(*kmsg.FetchResponse)
	if len(r.Topics) == 0 {
		c.Fatalf("the response has no partition: %+v", r)
	}
	return r.Topics[0].Partitions[0], r
}

func TestLeaderNamesTheReplicaInTheRack(t *testing.T) {
	runInRacks(t, func(c cluster) {
		want := func(node int, rack string, preferred int32) {
			c.Helper()
			req := c.newFetch(rack, 0)
			began := time.Now()
			p, _ := c.sendFetch(node, req)
			if p.ErrorCode != 0 || p.PreferredReadReplica != preferred || p.HighWatermark != 1 || (len(p.RecordBatches) > 0) != (preferred < 0) || time.Since(began) > time.Second {
				c.Errorf("node %d answers rack %q after %v with %+v", node, rack, time.Since(began), p)
			}
		}
		want(1, "r2", 2)
		want(1, "r1", -1)
		want(1, "elsewhere", -1)
		want(1, "", -1)
		want(3, "r2", -1) // Only the leader sends consumers on.
		stale := c.newFetch("r2", 0)
		stale.Topics[0].Partitions[0].CurrentLeaderEpoch = 5
		if p, _ := c.sendFetch(1, stale); p.ErrorCode != kerr.UnknownLeaderEpoch.Code || p.PreferredReadReplica != -1 {
			c.Errorf("with a wrong leader epoch: %+v", p)
		}
		c.Stop(2)
		want(1, "r2", -1)
	})
}

func TestIdleSessionLearnsOfAFollowerThatReturns(t *testing.T) {
	runInRacks(t, func(c cluster) {
		c.Stop(2)
		req := c.newFetch("r2", 1)
		req.SessionEpoch, req.MaxWaitMillis = 0, 100
		_, first := c.sendFetch(1, req)
		c.Restart(2)
		c.Settle()
		req.SessionID, req.SessionEpoch, req.Topics = first.SessionID, 1, nil
		if p, _ := c.sendFetch(1, req); p.PreferredReadReplica != 2 {
			c.Errorf("%+v", p)
		}
	})
}

func TestFollowerServesCommittedRecordsAtOnce(t *testing.T) {
	runInRacks(t, func(c cluster) {
		cl := c.newClient(kgo.TransactionalID("writer"))
		consumer := c.newClient(kgo.ConsumeTopics(topic), kgo.Rack("r3"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		c.wantNextRecord(consumer, "a")
		atLeader := c.On(kmsg.Fetch).Node(1).If(func(r *brokertest.Request) bool { return r.Body.(*kmsg.FetchRequest).Rack == "r3" }).Observe(func(*brokertest.Request) {})
		for round := range 3 {
			for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
				c.must(cl.BeginTransaction())
				c.must(cl.ProduceSync(c.Context(), kgo.StringRecord(fmt.Sprint(round, end))).FirstErr())
				wait(100 * time.Millisecond)
				c.must(cl.EndTransaction(c.Context(), end))
			}
			began := time.Now()
			if c.wantNextRecord(consumer, fmt.Sprint(round, kgo.TryCommit)); time.Since(began) > 50*time.Millisecond {
				c.Errorf("the consumer got the record %v after its commit", time.Since(began))
			}
		}
		if n := atLeader.Count(); n > 0 {
			c.Errorf("the consumer has fetched %d times from the leader", n)
		}
	})
}

func TestOffsetBeyondTheEndOfAFollower(t *testing.T) {
	runInRacks(t, func(c cluster) {
		if p, _ := c.sendFetch(2, c.newFetch("r2", 2)); p.ErrorCode != kerr.OffsetOutOfRange.Code {
			c.Errorf("no replica has the offset: %+v", p)
		}
		c.set(kmsg.ConfigResourceTypeTopic, "follower.replication.throttled.replicas=*")
		c.set(kmsg.ConfigResourceTypeBroker, "follower.replication.throttled.rate=0")
		c.Stop(2)
		c.write("b")
		c.Restart(2)
		wait(3 * time.Second)
		if p, _ := c.sendFetch(2, c.newFetch("r2", 2)); p.ErrorCode != kerr.OffsetNotAvailable.Code {
			c.Errorf("the leader has the offset: %+v", p)
		}
	})
}

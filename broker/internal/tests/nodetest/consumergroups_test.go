package nodetest

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// regexConsumer returns a client that joins group "g" with the consumer protocol (KIP-848). topics is a
// regular expression. The client blocks rebalances between a poll and its commit, because the commit
// would fail if the client gave up a partition in between.
func (w *testBroker) regexConsumer(topics string) *kgo.Client {
	return w.client(kgo.ConsumeRegex(), kgo.ConsumeTopics(topics), kgo.ConsumerGroup("g"),
		kgo.ServerSideBalancer(), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
}

// pollAndCommit consumes for the duration long and commits what it has read. It counts in into how often it
// has read each record value.
func pollAndCommit(t *testing.T, cl *kgo.Client, long time.Duration, into map[int]int) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), long)
	defer stop()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			n, err := strconv.Atoi(string(r.Value))
			mustSucceed(t, err)
			into[n]++
		})
		mustSucceed(t, cl.CommitUncommittedOffsets(t.Context()))
		cl.AllowRebalance()
	}
}

func createTopics(t *testing.T, cl *kgo.Client, partitions int32, names ...string) {
	t.Helper()
	created, err := kadm.NewClient(cl).CreateTopics(t.Context(), partitions, 1, nil, names...)
	mustSucceed(t, err, created.Error())
}

func deleteTopic(t *testing.T, cl *kgo.Client, topic string) {
	t.Helper()
	_, err := kadm.NewClient(cl).DeleteTopic(t.Context(), topic)
	mustSucceed(t, err)
}

func describeGroup(t *testing.T, cl *kgo.Client) kmsg.ConsumerGroupDescribeResponseGroup {
	t.Helper()
	req := kmsg.NewPtrConsumerGroupDescribeRequest()
	req.Groups = []string{"g"}
	resp, err := req.RequestWith(t.Context(), cl)
	mustSucceed(t, err)
	return resp.Groups[0]
}

func sortedMemberIDs(g kmsg.ConsumerGroupDescribeResponseGroup) []string {
	var ids []string
	for _, m := range g.Members {
		ids = append(ids, m.MemberID)
	}
	slices.Sort(ids)
	return ids
}

// TestConsumerGroup checks that two members of a KIP-848 group share the partitions of the topics
// that match their pattern. After the broker is killed and restarted, the group must be stable again
// with the same member ids, and each record must have been read exactly once.
func TestConsumerGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, nil)
		p := w.client()
		createTopics(t, p, 2, "lines-a", "lines-b", "other")
		produce(t, p, "lines-a", 0, 20)
		produce(t, p, "lines-b", 20, 40)
		produce(t, p, "other", 99, 100)
		got := make(map[int]int)
		one, two := w.regexConsumer("lines-.*"), w.regexConsumer("lines-.*")
		for range 6 {
			pollAndCommit(t, one, 5*time.Second, got)
			pollAndCommit(t, two, 5*time.Second, got)
		}
		g := describeGroup(t, p)
		if g.State != "Stable" || len(g.Members) != 2 {
			t.Fatalf("the group is %+v", g)
		}
		var shares []int
		for _, m := range g.Members {
			n := 0
			for _, a := range m.Assignment.TopicPartitions {
				n += len(a.Partitions)
			}
			shares = append(shares, n)
		}
		if !slices.Equal(shares, []int{2, 2}) {
			t.Errorf("of four partitions the members have %v", shares)
		}

		after := disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashKeepAll)
		w.shutdown()
		again := startOnNetwork(t, w.net, memConfig(after, nil))
		produce(t, p, "lines-b", 40, 60)
		for range 6 {
			pollAndCommit(t, one, 5*time.Second, got)
			pollAndCommit(t, two, 5*time.Second, got)
		}
		ids := sortedMemberIDs(g)
		if g := describeGroup(t, p); g.State != "Stable" || !slices.Equal(sortedMemberIDs(g), ids) {
			t.Errorf("after the kill the group is %+v, want a stable group with the members %q", g, ids)
		}
		for n := range 60 {
			if got[n] != 1 {
				t.Errorf("record %d was read %d times", n, got[n])
			}
		}
		if got[99] != 0 {
			t.Error("a topic that the pattern does not match was read")
		}
		for _, cl := range []*kgo.Client{one, two, p} {
			cl.Close()
		}
		again.shutdown()
	})
}

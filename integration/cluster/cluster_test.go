package cluster

import (
	"cmp"
	"context"
	"flag"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/integration"
)

var clusterFaults = flag.Int("cluster-faults", 4, "how many times TestCluster disturbs a node")

const clusterGroup = "readers"

// newCluster starts a cluster of three nodes.
func newCluster(t *testing.T) *Cluster {
	t.Helper()
	c := NewStopped(t, []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)}, []string{integration.FindFreeAddr(t), integration.FindFreeAddr(t), integration.FindFreeAddr(t)})
	c.Start(t)
	return c
}

// TestCluster checks that a cluster neither loses nor duplicates an acknowledged record, and keeps each acknowledged
// offset. It kills, pauses and stops nodes while clients produce, consume and commit offsets.
func TestCluster(t *testing.T) {
	integration.SkipUnlessMoldau(t)
	c := newCluster(t)
	load := c.NewWorkload(t, 1, 20*time.Millisecond)
	c.AwaitFullISR(t)
	group := &committingGroup{load: load, committed: map[int32]int64{}}
	load.RunClientsDuring(func() {
		defer group.start(t)()
		group.AwaitProgress(t)
		for n := range *clusterFaults {
			c.InjectFault(t, Disturbances[n%len(Disturbances)], (n+n/len(Disturbances))%len(c.Nodes), group)
			load.UseAddrs(c.Addrs()) // Some nodes have a new port.
		}
	})
	t.Logf("%+v, and %d commits of offsets outside transactions", load.CheckHistory(), group.commits.Load())
	group.checkOffsets(t)
	c.CheckReplicas(t)
}

// committingGroup reads the input topic of a Workload, and commits its offsets outside transactions, which the
// workload's own groups never do.
type committingGroup struct {
	load    *Workload
	commits atomic.Int64 // Acknowledged commits of offsets.

	mu        sync.Mutex
	committed map[int32]int64 // The newest acknowledged offsets.
}

// start runs two members, and returns a function that stops them.
func (l *committingGroup) start(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var members sync.WaitGroup
	for range 2 {
		members.Go(func() {
			if err := l.consume(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	return func() { cancel(); members.Wait() }
}

// AwaitProgress waits until the workload has made progress, and the group has committed new offsets.
func (l *committingGroup) AwaitProgress(t *testing.T) {
	t.Helper()
	before := l.commits.Load()
	l.load.AwaitProgress()
	integration.WaitUntil(t, HealIn, "the group commits offsets", func() bool { return l.commits.Load() > before+historyPartitions })
}

// consume reads records as a member of a consumer group until ctx ends. It commits offsets after each
// poll that returns records.
func (l *committingGroup) consume(ctx context.Context) error {
	client, err := kgo.NewClient(l.load.ClientOptions(kgo.ConsumeTopics(historyIn), kgo.ConsumerGroup(clusterGroup), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.BlockRebalanceOnPoll(), kgo.FetchMaxWait(250*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(poll)
		cancel()
		if fetches.NumRecords() > 0 {
			commit, cancel := context.WithTimeout(ctx, 2**SessionTimeout)
			client.CommitOffsetsSync(commit, client.UncommittedOffsets(), l.onCommit)
			cancel()
		}
		client.AllowRebalance()
	}
	return nil
}

// onCommit records the offsets that the group coordinator has accepted.
func (l *committingGroup) onCommit(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
	if err != nil {
		return // The next poll commits again.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	accepted := map[int32]bool{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			accepted[p.Partition] = p.ErrorCode == 0
		}
	}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if accepted[p.Partition] {
				l.committed[p.Partition] = max(l.committed[p.Partition], p.Offset)
				l.commits.Add(1)
			}
		}
	}
}

// checkOffsets checks that the group's offsets in __consumer_offsets never decrease, and that no
// acknowledged commit is lost.
func (l *committingGroup) checkOffsets(t *testing.T) {
	t.Helper()
	newest := map[int32]int64{}
	for _, r := range l.readAll(t, "__consumer_offsets") {
		key, value := kmsg.NewOffsetCommitKey(), kmsg.NewOffsetCommitValue()
		if r.Attrs.IsControl() || key.ReadFrom(r.Key) != nil || key.Version > 1 || key.Group != clusterGroup {
			continue
		}
		if err := value.ReadFrom(r.Value); err != nil {
			t.Errorf("offset %d of __consumer_offsets: %v", r.Offset, err)
			continue
		}
		if value.Offset < newest[key.Partition] {
			t.Errorf("the committed offset of partition %d goes back from %d to %d", key.Partition, newest[key.Partition], value.Offset)
		}
		newest[key.Partition] = value.Offset
	}
	for partition, offset := range l.committed {
		if newest[partition] < offset {
			t.Errorf("partition %d: offset %d was committed, but the log ends with %d", partition, offset, newest[partition])
		}
	}
}

// readAll returns all committed records of a topic, with its transaction markers.
func (l *committingGroup) readAll(t *testing.T, topic string) []*kgo.Record {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), HealIn)
	defer cancel()
	client, err := kgo.NewClient(l.load.ClientOptions(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topic)
	if err := cmp.Or(err, ends.Error()); err != nil {
		t.Fatal(err)
	}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	var out []*kgo.Record
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("topic %s cannot be read up to its end: partitions and ends %v remain", topic, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			out = append(out, r)
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
		})
	}
	return out
}

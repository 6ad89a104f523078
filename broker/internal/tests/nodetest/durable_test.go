package nodetest

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// withoutSync returns settings with moldau.log.sync=false added.
func withoutSync(settings map[string]string) map[string]string {
	all := map[string]string{"moldau.log.sync": "false"}
	maps.Copy(all, settings)
	return all
}

// cutPower takes from all nodes what they have not synced, and starts the given ones again.
func (n *testCluster) cutPower(mode vfs.CrashMode, returning ...int) {
	n.t.Helper()
	synctest.Wait()
	for id, disk := range n.disks {
		n.disks[id] = disk.SimulateCrash(rand.New(rand.NewPCG(uint64(id), 2)), mode)
	}
	for id, node := range n.all {
		delete(n.all, id)
		_ = node.Stop(broker.ErrAbort)
	}
	for _, id := range returning {
		n.launch(id, "broker,controller")
	}
	n.awaitReady(returning...)
}

func (n *testCluster) clientOfAll(opts ...kgo.Opt) *kgo.Client {
	n.t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers("node-1:9092", "node-2:9092", "node-3:9092"), kgo.Dialer(n.net.Dial))...)
	mustSucceed(n.t, err)
	n.t.Cleanup(cl.Close)
	return cl
}

// The power fails in the middle of a transaction, and again just after its commit. The producer lives through both cuts.
func TestPowerCutOfAllNodesLosesNothingByDefault(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		nodes, returning []int
		mode             vfs.CrashMode
		versions         *kversion.Versions
	}{
		"one node":                          {[]int{1}, []int{1}, vfs.CrashLoseAll, kversion.Stable()},
		"one node with torn writes":         {[]int{1}, []int{1}, vfs.CrashPrefix, kversion.V3_7_0()},
		"three nodes":                       {[]int{1, 2, 3}, []int{1, 2, 3}, vfs.CrashLoseAll, kversion.V3_7_0()},
		"three nodes, of which two return":  {[]int{1, 2, 3}, []int{2, 3}, vfs.CrashLoseAll, kversion.Stable()},
		"three nodes, all with torn writes": {[]int{1, 2, 3}, []int{1, 2, 3}, vfs.CrashPrefix, kversion.Stable()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra = map[string]string{"transaction.state.log.num.partitions": "3", "offsets.topic.num.partitions": "3"}
				if len(tc.nodes) == 1 {
					n.extra["controller.quorum.voters"] = "1@node-1:9093"
				}
				for _, id := range tc.nodes {
					n.launch(id, "broker,controller")
				}
				n.awaitReady(tc.nodes...)
				n.createTopic(1, "lines", 3, int16(len(tc.nodes)))
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
				defer cancel()
				p := n.clientOfAll(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute), kgo.MaxVersions(tc.versions),
					kgo.RecordPartitioner(kgo.ManualPartitioner()))
				write := func(partition int32, value string) {
					mustSucceed(t, p.ProduceSync(ctx, &kgo.Record{Topic: "lines", Partition: partition, Value: []byte(value)}).FirstErr())
				}
				mustSucceed(t, p.BeginTransaction())
				write(0, "deleted")
				mustSucceed(t, p.EndTransaction(ctx, kgo.TryCommit), p.BeginTransaction())
				write(1, "aborted")
				mustSucceed(t, p.EndTransaction(ctx, kgo.TryAbort), p.BeginTransaction())
				write(0, "a")
				write(1, "b")
				admin, at := kadm.NewClient(n.clientOfAll()), kadm.Offsets{"lines": {0: {Topic: "lines", At: 1, LeaderEpoch: -1}}}
				mustSucceed(t, admin.CommitAllOffsets(ctx, "readers", at))
				deleted, err := admin.DeleteRecords(ctx, at)
				mustSucceed(t, err, deleted.Error())

				n.cutPower(tc.mode, tc.returning...)
				write(2, "c")
				mustSucceed(t, p.EndTransaction(ctx, kgo.TryCommit))
				n.cutPower(tc.mode, tc.returning...)
				mustSucceed(t, p.BeginTransaction())
				write(2, "d")
				mustSucceed(t, p.EndTransaction(ctx, kgo.TryCommit))

				reader := n.clientOfAll(kgo.ConsumeTopics("lines"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
				var got []string
				reading, stop := context.WithTimeout(ctx, time.Minute)
				defer stop()
				for reading.Err() == nil {
					reader.PollFetches(reading).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
				}
				slices.Sort(got)
				wantValues(t, got, "a", "b", "c", "d")
				if offsets, err := admin.FetchOffsets(ctx, "readers"); err != nil || offsets["lines"][0].At != 1 {
					t.Errorf("the group is at %+v: %v", offsets, err)
				}
			})
		})
	}
}

// delaySyncs makes each sync of records take the time that the result holds. The metadata log is not affected.
func delaySyncs(disk *vfs.FaultFS) *atomic.Int64 {
	delay := new(atomic.Int64)
	disk.SetBeforeSyncHook(func(c vfs.FileSystemCall) {
		if strings.Contains(c.Path, "moldau-wal") || strings.HasSuffix(c.Path, ".log") && !strings.Contains(c.Path, "__cluster_metadata") {
			<-time.After(time.Duration(delay.Load()))
		}
	})
	return delay
}

// Kafka makes the record of an only replica readable before it handles the client's next request, whatever the acks.
func TestOnlyReplicaAnswersAfterTheSync(t *testing.T) {
	const syncTime = 100 * time.Millisecond
	for name, tc := range map[string]struct {
		settings map[string]string
		waits    bool
	}{
		"by default":            {nil, true},
		"without syncs":         {withoutSync(nil), false},
		"with flush.messages=1": {withoutSync(map[string]string{"log.flush.interval.messages": "1"}), true},
	} {
		for _, acks := range []int16{0, 1, -1} {
			t.Run(fmt.Sprintf("acks=%d %s", acks, name), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := vfs.NewFaultFS(vfs.NewMemFS())
					delay := delaySyncs(disk)
					w := startBroker(t, disk, tc.settings)
					defer w.shutdown()
					cl := w.client()
					defer cl.Close()
					produce(t, cl, "lines", 0, 1)
					conn, err := w.net.Dial(t.Context(), "tcp", cl.OptValue(kgo.SeedBrokers).([]string)[0])
					mustSucceed(t, err)
					defer conn.Close()
					send := func(req kmsg.Request) {
						_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
						mustSucceed(t, err)
					}
					receive := func(resp kmsg.Response) {
						var size int32
						mustSucceed(t, binary.Read(conn, binary.BigEndian, &size))
						frame := make([]byte, size)
						_, err := io.ReadFull(conn, frame)
						mustSucceed(t, err, resp.ReadFrom(frame[4:]))
					}
					b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
					b.Append(time.Now().UnixMilli(), nil, nil)
					delay.Store(int64(syncTime))
					defer delay.Store(0)
					began := time.Now()
					// The timeout is 0, because it must not apply to the sync.
					send(&kmsg.ProduceRequest{Version: 7, Acks: acks, Topics: []kmsg.ProduceRequestTopic{{
						Topic: "lines", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}},
					}}})
					if acks != 0 {
						resp := &kmsg.ProduceResponse{Version: 7}
						receive(resp)
						if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 || (time.Since(began) >= syncTime) != tc.waits {
							t.Errorf("the response has the code %d after %v", code, time.Since(began))
						}
					}
					send(&kmsg.ListOffsetsRequest{Version: 1, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
						Topic: "lines", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1}},
					}}})
					resp := &kmsg.ListOffsetsResponse{Version: 1}
					receive(resp)
					if end := resp.Topics[0].Partitions[0].Offset; end != 2 || (time.Since(began) >= syncTime) != tc.waits {
						t.Errorf("the partition ends at %d after %v", end, time.Since(began))
					}
				})
			})
		}
	}
}

// startWithDelayedSyncs starts three nodes with the topic "lines", which node 1 leads. write returns how long a record took.
func startWithDelayedSyncs(t *testing.T, opts ...kgo.Opt) (n *testCluster, delays map[int]*atomic.Int64, write func() time.Duration) {
	n, delays = newTestCluster(t), map[int]*atomic.Int64{}
	for id, disk := range n.addHangingDisks(1, 2, 3) {
		delays[id] = delaySyncs(disk.FaultFS)
	}
	n.launchThreeNodes("broker,controller")
	n.createTopicOn("lines", 1, 2, 3)
	cl := n.clientOfAll(append(opts, kgo.DefaultProduceTopic("lines"), kgo.ProducerLinger(0), kgo.MetadataMinAge(100*time.Millisecond))...)
	write = func() time.Duration {
		began := time.Now()
		mustSucceed(t, cl.ProduceSync(t.Context(), kgo.StringRecord("tea")).FirstErr())
		return time.Since(began)
	}
	write()
	time.Sleep(2 * time.Second)
	t.Cleanup(func() {
		for _, delay := range delays {
			delay.Store(0)
		}
	})
	return n, delays, write
}

// The replicas sync at the same time, and no follower leaves a fetch waiting at the leader meanwhile.
func TestCommitTakesTheTimeOfTheSlowestSync(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		syncs         [3]time.Duration
		acks          kgo.Acks
		least, atMost time.Duration
	}{
		"all disks are equal":         {[3]time.Duration{10 * ms, 10 * ms, 10 * ms}, kgo.AllISRAcks(), 10 * ms, 10 * ms},
		"the leader is slower":        {[3]time.Duration{30 * ms, ms, ms}, kgo.AllISRAcks(), 30 * ms, 30 * ms},
		"a follower is slower":        {[3]time.Duration{ms, ms, 30 * ms}, kgo.AllISRAcks(), 30 * ms, 30 * ms},
		"a follower is much slower":   {[3]time.Duration{ms, 200 * ms, ms}, kgo.AllISRAcks(), 200 * ms, 250 * ms},
		"acks=1 waits for no replica": {[3]time.Duration{10 * ms, 10 * ms, 10 * ms}, kgo.LeaderAck(), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, delays, write := startWithDelayedSyncs(t, kgo.RequiredAcks(tc.acks), kgo.DisableIdempotentWrite())
				for i, d := range tc.syncs {
					delays[i+1].Store(int64(d))
				}
				for i := range 5 {
					if took := write(); took < tc.least || took > tc.atMost {
						t.Errorf("record %d took %v, want %v to %v", i, took, tc.least, tc.atMost)
					}
				}
			})
		})
	}
}

func TestSlowDiskStepsAside(t *testing.T) {
	slow.Test(t)
	for name, id := range map[string]int{"the leader": 1, "a follower": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, delays, write := startWithDelayedSyncs(t)
				isInSync := func() bool {
					topics, err := n.admin(3).ListTopics(t.Context(), "lines")
					mustSucceed(t, err)
					return slices.Contains(topics["lines"].Partitions[0].ISR, int32(id))
				}
				delays[id].Store(int64(8 * time.Second))
				if took := write(); took > 6*time.Second {
					t.Errorf("the first record took %v", took)
				}
				for range 20 {
					time.Sleep(time.Second)
					if took := write(); took > time.Second || isInSync() {
						t.Fatalf("a later record took %v, and the slow replica is in sync: %v", took, isInSync())
					}
				}
				delays[id].Store(0)
				if time.Sleep(25 * time.Second); !isInSync() {
					t.Error("the replica has not returned")
				}
			})
		})
	}
}

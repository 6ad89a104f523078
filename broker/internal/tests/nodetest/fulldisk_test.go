package nodetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
)

// TestStartOnFullDisk starts a broker on a disk that is full, or that becomes full after a few
// writes. It checks that the error names the file and that no data is lost: the next start, with free
// space, must serve all records and offsets.
func TestStartOnFullDisk(t *testing.T) {
	for n := range 8 { // A start writes five times before clients are served.
		t.Run(fmt.Sprintf("after %d writes", n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, disk, nil)
				cl := w.client()
				produce(t, cl, "lines", 0, 20)
				mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsetAt("lines", 7)))
				cl.Close()
				w.shutdown()

				before := readSegmentFiles(t, disk, "/data")
				fault := vfs.NewFaultFS(disk)
				fault.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Skip: n, Times: -1, Err: syscall.ENOSPC})
				fault.AddRule(vfs.FaultRule{Op: vfs.OpAllocate, Skip: n, Times: -1, Err: syscall.ENOSPC})
				startOnFullDisk(t, fault)
				after := readSegmentFiles(t, disk, "/data")
				for name, content := range before {
					if !strings.HasPrefix(after[name], content) {
						t.Errorf("%s does not begin with what it held", name)
					}
				}

				w = startBroker(t, disk, nil)
				cl = w.client(kgo.ConsumeTopics("lines"))
				consume(t, cl, 20)
				got, err := kadm.NewClient(cl).FetchOffsets(t.Context(), "g")
				mustSucceed(t, err)
				if o, ok := got.Lookup("lines", 0); !ok || o.At != 7 {
					t.Errorf("the group has committed %v", got)
				}
				produce(t, cl, "lines", 20, 21)
				cl.Close()
				w.shutdown()
			})
		})
	}
}

// startOnFullDisk starts a broker on a full disk that gets space after 20 s, and stops it if it becomes ready. If the
// broker fails, the error must be ENOSPC and must name a file.
func startOnFullDisk(t *testing.T, fsys *vfs.FaultFS) {
	t.Helper()
	defer time.AfterFunc(20*time.Second, fsys.ClearRules).Stop()
	w := launchBroker(t, memnet.New(), broker.Config{FS: fsys, Listen: memAddr})
	defer w.Cancel(nil)
	var err error
	served := false
	select {
	case <-w.Ready():
		served = true
		err = w.Stop(nil)
	case <-w.Done():
		err = w.Wait()
	}
	switch {
	case err == nil && served:
	case !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "/data/"):
		t.Errorf("served %v, and ended with %v; want the file that has no space", served, err)
	}
}

// readSegmentFiles returns the contents of the segments below dir, by name.
func readSegmentFiles(t *testing.T, disk vfs.FS, dir string) map[string]string {
	t.Helper()
	found := readTree(t, disk, dir)
	maps.DeleteFunc(found, func(name, _ string) bool { return !strings.HasSuffix(name, ".log") })
	if len(found) == 0 {
		t.Fatal("no segments below " + dir)
	}
	return found
}

// untilSuccess repeats a call that may fail while a disk is full.
func untilSuccess(t *testing.T, what string, call func() error) {
	t.Helper()
	if err := testkit.Poll(2*time.Minute, time.Second, call); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// playOrdinaryWork creates a flushed topic, aborts and commits a transaction, and commits an offset.
func playOrdinaryWork(t *testing.T, connect func(...kgo.Opt) *kgo.Client, replicas int16) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	admin := kadm.NewClient(connect())
	defer admin.Close()
	untilSuccess(t, "create a topic", func() error {
		_, err := admin.CreateTopic(ctx, 1, replicas, map[string]*string{"flush.messages": new("1")}, "orders")
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
	for _, value := range []string{"aborted", "committed"} {
		untilSuccess(t, "transaction with "+value, func() error {
			cl := connect(kgo.TransactionalID("txn"), kgo.TransactionTimeout(5*time.Minute))
			defer cl.Close()
			if err := cl.BeginTransaction(); err != nil {
				return err
			}
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr(); err != nil {
				return err
			}
			return cl.EndTransaction(ctx, value == "committed")
		})
	}
	untilSuccess(t, "commit an offset", func() error { return admin.CommitAllOffsets(ctx, "g", offsetAt("orders", 1)) })
	reader := connect(kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer reader.Close()
	if records := reader.PollFetches(ctx).Records(); len(records) == 0 || string(records[0].Value) != "committed" {
		t.Fatalf("a reader gets %v", records)
	}
}

// freeWhenFull gives a disk space again 10 s after its first failed call. The result stops that, and reports whether a
// call has failed.
func freeWhenFull(disk *vfstest.FillingDisk) (stop func() bool) {
	done, wasFull := make(chan struct{}), make(chan bool, 1)
	go func() {
		for !disk.HasRejected() {
			select {
			case <-done:
				wasFull <- false
				return
			case <-time.After(time.Second):
			}
		}
		time.Sleep(10 * time.Second)
		disk.Free()
		wasFull <- true
	}()
	return sync.OnceValue(func() bool {
		close(done)
		defer disk.Free()
		return <-wasFull
	})
}

var smallInternalTopics = map[string]string{"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}

// TestNodeGoesOnAfterAFullDisk lets another program fill the disk at each call that needs space.
func TestNodeGoesOnAfterAFullDisk(t *testing.T) {
	slow.Test(t)
	for calls, wasFull := 0, true; wasFull && !t.Failed(); calls++ {
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewFillingDisk(vfs.NewMemFS())
			w := startBroker(t, disk, smallInternalTopics)
			defer func() {
				if t.Failed() {
					t.Logf("full after %d calls:\n%s", calls, w.log)
				}
			}()
			disk.FillAfter(calls)
			stop := freeWhenFull(disk)
			defer stop()
			playOrdinaryWork(t, w.client, 1)
			wasFull = stop()
			w.shutdown()
		})
	}
}

// TestClusterGoesOnAfterAFullDisk fills the disk of the quorum's leader or of a follower while the metadata changes.
func TestClusterGoesOnAfterAFullDisk(t *testing.T) {
	for name, afterLeader := range map[string]int{"the leader": 0, "a follower": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, disks := startWithFillingDisks(t)
				full := (n.quorumLeader(1)+afterLeader-1)%3 + 1
				healthy := full%3 + 1
				disks[full].FillAfter(0)
				n.createTopic(healthy, "meanwhile", 3, 2)
				time.Sleep(time.Minute)
				n.expectAdminResponse(full, "/readyz", 503, "full")
				n.expectAdminResponse(healthy, "/readyz", 200, "ok")
				expectOutOfCluster(t, n, full, healthy)
				disks[full].Free()
				time.Sleep(time.Minute)
				n.expectAdminResponse(full, "/readyz", 200, "ok")
				n.expectTopics(full, 1)
				playOrdinaryWork(t, func(opts ...kgo.Opt) *kgo.Client {
					cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(fmt.Sprintf("node-%d:9092", full)), kgo.Dialer(n.net.Dial))...)
					mustSucceed(t, err)
					return cl
				}, 3)
			})
		})
	}
}

// expectOutOfCluster checks that a node is fenced and gives clients no metadata, which would be out of date.
func expectOutOfCluster(t *testing.T, n *testCluster, out, healthy int) {
	t.Helper()
	ask := func(id int) (kadm.Metadata, error) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprintf("node-%d:9092", id)), kgo.Dialer(n.net.Dial))
		mustSucceed(t, err)
		defer cl.Close()
		return kadm.NewClient(cl).BrokerMetadata(t.Context())
	}
	if m, err := ask(out); err == nil {
		t.Errorf("node %d serves frozen metadata: %v", out, m.Brokers)
	}
	m, err := ask(healthy)
	mustSucceed(t, err)
	if len(m.Brokers) != 2 {
		t.Errorf("node %d is not fenced: %v", out, m.Brokers)
	}
}

func TestNodeStopsWhileItsMetadataWaitsForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, disks := startWithFillingDisks(t)
		leader := n.quorumLeader(1)
		full := leader%3 + 1
		disks[full].FillAfter(0)
		n.createTopic(leader, "meanwhile", 1, 3)
		time.Sleep(10 * time.Second)
		n.expectInLog(full, "until space is freed")
		node := n.all[full]
		delete(n.all, full)
		node.Cancel(nil)
		select {
		case <-node.Done(): // It may report that it could not stop cleanly.
		case <-time.After(30 * time.Second):
			t.Errorf("the node does not stop:\n%s", node.log)
		}
		disks[full].Free()
	})
}

func TestNodeWithAFailedLogIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		disks := n.addHangingDisks(1)
		for id := 1; id <= 3; id++ {
			n.launchWithAdmin(id, "broker,controller")
		}
		n.awaitReady(1, 2, 3)
		n.createTopicOn("orders", 1)
		disks[1].AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "orders-0/*", Err: syscall.EIO})
		produce(t, n.client(1), "orders", 0, 1)
		time.Sleep(time.Minute) // A checkpoint syncs the log's own files.
		n.expectAdminResponse(1, "/readyz", 503, "rejects writes")
		node := n.all[1]
		delete(n.all, 1)
		node.shutdownExpectingError()
	})
}

func startWithFillingDisks(t *testing.T) (*testCluster, map[int]*vfstest.FillingDisk) {
	n, disks := newTestCluster(t), map[int]*vfstest.FillingDisk{}
	n.faults = map[int]vfs.FS{}
	maps.Copy(n.extra, smallInternalTopics)
	for id := 1; id <= 3; id++ {
		disks[id] = vfstest.NewFillingDisk(vfs.NewMemFS())
		n.faults[id] = disks[id]
		n.launchWithAdmin(id, "broker,controller")
	}
	n.awaitReady(1, 2, 3)
	return n, disks
}

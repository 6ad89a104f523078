package nodetest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// flipTextInPlace flips a bit of a text in each file of the metadata log that has it. An open file sees that, too.
func flipTextInPlace(t *testing.T, disk *vfs.MemFS, suffix, text string) {
	t.Helper()
	found := false
	for name, content := range readTree(t, disk, metadataPath) {
		if at := strings.Index(content, text); at >= 0 && strings.HasSuffix(name, suffix) {
			f, err := disk.OpenFile(metadataPath+"/"+name, os.O_WRONLY, 0)
			mustSucceed(t, err)
			_, err = f.WriteAt([]byte{content[at] ^ 1}, int64(at))
			mustSucceed(t, err, f.Sync(), f.Close())
			found = true
		}
	}
	if !found {
		t.Fatalf("no file *%s has %q", suffix, text)
	}
}

func (n *testCluster) expectTopics(id, want int) {
	n.t.Helper()
	if got, err := n.admin(id).ListTopics(n.t.Context()); err != nil || len(got) != want {
		n.t.Errorf("node %d has the topics %v, want %d: %v\n%s", id, got.Names(), want, err, n.all[id].log)
	}
}

func (n *testCluster) expectInLog(id int, text string) {
	n.t.Helper()
	if log := n.all[id].log.String(); !strings.Contains(log, text) {
		n.t.Errorf("the log of node %d lacks %q:\n%s", id, text, log)
	}
}

// startWithThreeTopics returns three voters that all have the topics topic-1 to topic-3.
func startWithThreeTopics(t *testing.T) *testCluster {
	n := newTestCluster(t)
	n.launchThreeNodes("broker,controller")
	for id := 1; id <= 3; id++ {
		n.createTopic(1, fmt.Sprint("topic-", id), 1, 1)
	}
	time.Sleep(time.Second)
	return n
}

// restartAll stops the three voters, calls whileDown for each, and starts them again.
func (n *testCluster) restartAll(whileDown func(id int)) {
	for id := 1; id <= 3; id++ {
		n.stopNode(id)
	}
	for id := 1; id <= 3; id++ {
		whileDown(id)
		n.launch(id, "broker,controller")
	}
}

// TestAllVotersAreCorruptInDifferentPlaces leaves no voter that could be elected before it has asked the others.
func TestAllVotersAreCorruptInDifferentPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithThreeTopics(t)
		n.restartAll(func(id int) { flipTextInPlace(t, n.disks[id], ".log", fmt.Sprint("topic-", id)) })
		n.awaitReady(1, 2, 3)
		for id := 1; id <= 3; id++ {
			n.expectTopics(id, 3)
			n.expectInLog(id, "metadata log repaired")
		}
	})
}

// TestRecordThatNoVoterHas checks that the quorum does not go on without a committed record, and names it.
// The log of a broker then helps.
func TestRecordThatNoVoterHas(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n := startWithThreeTopics(t)
		n.launch(4, "broker")
		n.awaitReady(4)
		n.restartAll(func(id int) { flipTextInPlace(t, n.disks[id], ".log", "topic-2") })
		time.Sleep(time.Minute)
		if n.all[1].Waiting() == "" {
			t.Error("node 1 serves")
		}
		n.expectInLog(1, "no reachable controller has them")

		n.stopNode(4) // As the guide says.
		n.stopNode(1)
		files := readTree(t, n.disks[4], metadataPath)
		writeTree(t, n.disks[1], metadataPath, files)
		n.launch(1, "broker,controller")
		n.awaitReady(1, 2, 3)
		n.expectTopics(2, 3)
	})
}

// TestSnapshotComesFromACorruptVoter takes from two voters the only snapshot, and from the third a later record.
func TestSnapshotComesFromACorruptVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["metadata.log.max.snapshot.interval.ms"], n.extra["metadata.max.retention.bytes"] = "30000", "1"
		n.launchThreeNodes("broker,controller")
		n.createTopic(1, "early", 1, 1)
		time.Sleep(45 * time.Second)
		n.createTopic(1, "later", 1, 1)
		n.restartAll(func(id int) {
			if id == 3 {
				flipTextInPlace(t, n.disks[id], ".log", "later")
			} else {
				flipTextInPlace(t, n.disks[id], ".log", "early")
				flipTextInPlace(t, n.disks[id], ".checkpoint", "early")
			}
		})
		n.awaitReady(1, 2, 3)
		n.expectTopics(1, 2)
	})
}

// TestTailIsTruncatedAfterPowerFailure cuts the log between two batches, so that only the stored end shows the loss.
func TestTailIsTruncatedAfterPowerFailure(t *testing.T) {
	cut := func(t *testing.T, disk *vfs.MemFS) {
		mustSucceed(t, editFile(disk, firstSegment, func(b []byte) []byte { return b[:len(b)-len(batchWith(b, "committed"))] }))
	}
	loseUnsynced := func(disk *vfs.MemFS) *vfs.MemFS {
		return disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashModes()[0])
	}
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, nil)
		w.addRecords("committed", 0, 1)
		disk = loseUnsynced(disk)
		w.shutdown()
		cut(t, disk)
		expectRefusal(t, disk, nil, "moldau repair-metadata")
	})
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.stopNode(3)
		n.createTopic(1, "committed", 1, 1)
		disk := loseUnsynced(n.disks[2])
		n.stopNode(1)
		n.stopNode(2)
		n.disks[2] = disk
		cut(t, disk)
		n.launch(2, "broker,controller")
		n.launch(3, "broker,controller")
		time.Sleep(30 * time.Second)
		if n.all[2].Waiting() == "" {
			t.Fatal("nodes 2 and 3 serve without the topic")
		}
		n.stopNode(3) // Node 2 votes for a node that has all its records.
		n.launch(1, "broker,controller")
		time.Sleep(10 * time.Second)
		n.expectInLog(2, "metadata log repaired")
		n.launch(3, "broker,controller")
		n.awaitReady(1, 2, 3)
		n.expectTopics(2, 1)
	})
}

// TestScrubRepairsTheOnlyVoter corrupts each kind of file while the node runs. The next start must find no corruption.
func TestScrubRepairsTheOnlyVoter(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, map[string]string{"metadata.log.max.snapshot.interval.ms": "0"})
		for i, harm := range []func(){
			func() { flipTextInPlace(t, disk, ".log", "topic-0") },
			func() { flipTextInPlace(t, disk, ".checkpoint", "topic-0") },
			func() { corruptMetadataFiles(t, disk, "deleted", "*.checkpoint") },
			func() { corruptMetadataFiles(t, disk, "deleted", "*.log") },
			func() { corruptMetadataFiles(t, disk, "garbage", "quorum-state") },
		} {
			w.addRecords(fmt.Sprint("topic-", i), 0, 1)
			harm()
			time.Sleep(time.Hour + time.Minute)
			log := w.log.String()
			if strings.Count(log, "metadata log repaired")+strings.Count(log, "has been rewritten") != i+1 {
				t.Fatalf("harm %d was not repaired:\n%s", i, log)
			}
		}
		w.shutdown()
		w = startBroker(t, disk, nil)
		w.expectRecords("topic-0", 1)
		w.expectRecords("topic-4", 1)
		if strings.Contains(w.log.String(), "corrupt") {
			t.Errorf("the start has found damage:\n%s", w.log)
		}
	})
}

// TestLeaderFindsCorruptionWhenItSends corrupts the same record on all voters. A new broker then asks for it.
func TestLeaderFindsCorruptionWhenItSends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startWithThreeTopics(t)
		leader := n.quorumLeader(1)
		for id := 1; id <= 3; id++ {
			flipTextInPlace(t, n.disks[id], ".log", "topic-2")
		}
		n.launch(4, "broker")
		n.awaitReady(4)
		n.expectTopics(4, 3)
		time.Sleep(30 * time.Second)
		if n.expectInLog(leader, "metadata log repaired"); n.quorumLeader(1) != leader {
			t.Error("the repair has caused an election")
		}
	})
}

// rottingFS flips a bit in the first write of a text to the metadata log, once it is armed.
type rottingFS struct {
	vfs.FS

	armed *atomic.Bool
}

type rottingFile struct {
	vfs.File

	armed *atomic.Bool
}

func (f rottingFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err == nil && strings.HasPrefix(name, metadataPath+"/") {
		file = rottingFile{file, f.armed}
	}
	return file, err
}

func (f rottingFile) WriteAt(p []byte, at int64) (int, error) {
	if strings.Contains(string(p), "rotten") && f.armed.Swap(false) {
		p = []byte(strings.Replace(string(p), "rotten", "rottem", 1))
	}
	return f.File.WriteAt(p, at)
}

// TestRecordIsCorruptBeforeItIsApplied lets the disk of each node in turn, also of the leader and of a broker
// without a vote, write a wrong bit. Memory has no copy of that record.
func TestRecordIsCorruptBeforeItIsApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.faults = map[int]vfs.FS{}
		var armed [5]atomic.Bool
		for id := 1; id <= 4; id++ {
			n.disks[id] = vfs.NewMemFS()
			n.faults[id] = rottingFS{n.disks[id], &armed[id]}
		}
		n.launchThreeNodes("broker,controller")
		n.launch(4, "broker")
		n.awaitReady(4)
		leader := n.quorumLeader(1)
		for i, id := range []int{leader%3 + 1, 4, leader} {
			armed[id].Store(true)
			topic := fmt.Sprint("rotten-", i)
			_, _ = n.admin(4).CreateTopic(t.Context(), 1, 1, nil, topic) // It fails if only the leader had the record.
			time.Sleep(10 * time.Second)
			_, _ = n.admin(4).CreateTopic(t.Context(), 1, 1, nil, topic)
			time.Sleep(time.Second)
			n.expectInLog(id, "copying it from the other controllers")
			n.expectTopics(id, i+1)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		var armed atomic.Bool
		n := newTestCluster(t)
		n.extra["controller.quorum.voters"] = "1@node-1:9093"
		n.faults = map[int]vfs.FS{1: rottingFS{vfs.NewMemFS(), &armed}}
		m := n.launch(1, "broker,controller")
		n.awaitReady(1)
		armed.Store(true)
		_, _ = n.admin(1).CreateTopic(t.Context(), 1, 1, nil, "rotten")
		delete(n.all, 1)
		if err := m.Wait(); err == nil || !strings.Contains(err.Error(), "moldau repair-metadata") {
			t.Errorf("the only voter ended with: %v", err)
		}
	})
}

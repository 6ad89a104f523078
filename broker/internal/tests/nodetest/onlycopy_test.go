package nodetest

import (
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// leaderOf returns the leader of partition 0.
func leaderOf(t *testing.T, admin *kadm.Client, topic string) int32 {
	t.Helper()
	topics, err := admin.ListTopics(t.Context(), topic)
	mustSucceed(t, err)
	return topics[topic].Partitions[0].Leader
}

func TestSingleNodeWaitsForAMissingPartition(t *testing.T) {
	for name, returns := range map[string]bool{"the directory returns": true, "an operator accepts the loss": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, settings := vfs.NewMemFS(), withDirs("/one")
				w := startBroker(t, disk, settings)
				w.addRecords("a", 0, 20)
				w.addRecords("b", 0, 20)
				w.shutdown()
				mustSucceed(t, disk.Rename("/one/a-0", "/away"))
				for range 2 { // A restart must not forget the loss.
					w = startBroker(t, disk, settings)
					time.Sleep(time.Minute)
					w.expectRecords("b", 20)
					cl := w.client()
					if leader := leaderOf(t, kadm.NewClient(cl), "a"); leader != -1 || !strings.Contains(w.log.String(), "moldau cluster recover") {
						t.Fatalf("the leader is %d, and the log says:\n%s", leader, w.log)
					}
					cl.Close()
					w.shutdown()
				}
				if returns {
					mustSucceed(t, disk.Rename("/away", "/one/a-0"))
					startBroker(t, disk, settings).expectRecords("a", 20)
					return
				}
				w = startBroker(t, disk, settings)
				w.acceptLoss("a")
				w.addRecords("a", 0, 5)
				w.shutdown()
				startBroker(t, disk, settings).expectRecords("a", 5)
			})
		})
	}
}

// acceptLoss runs an unclean election for partition 0.
func (w *testBroker) acceptLoss(topic string) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	got, err := kadm.NewClient(cl).ElectLeaders(w.t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{topic: {0: {}}})
	mustSucceed(w.t, err)
	mustSucceed(w.t, got[topic][0].Err)
}

func TestOnlyCopyReturnsWithItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.createTopic(1, "a", 1, 1)
		produce(t, n.client(1), "a", 0, 20)
		owner := int(leaderOf(t, n.admin(1), "a"))
		disk, other := n.disks[owner], owner%3+1
		restartOn := func(disk *vfs.MemFS) {
			n.stopNode(owner)
			n.disks[owner] = disk
			n.launch(owner, "broker,controller")
			n.awaitReady(owner)
			time.Sleep(time.Minute)
		}
		restartOn(vfs.NewMemFS())
		if leader := leaderOf(t, n.admin(other), "a"); leader != -1 {
			t.Fatalf("broker %d leads without the records", leader)
		}
		restartOn(disk)
		cl := n.client(other)
		cl.AddConsumeTopics("a")
		consume(t, cl, 20)
	})
}

// TestNewOnlyCopyWaitsForItsDirectory removes the directory of a partition that no checkpoint knows yet.
func TestNewOnlyCopyWaitsForItsDirectory(t *testing.T) {
	for name, returns := range map[string]bool{"the directory returns": true, "an operator accepts the loss": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, settings := vfs.NewMemFS(), withDirs("/one")
				settings["moldau.log.sync"] = "false" // The write-ahead log would bring the records back.
				kill := func(w *testBroker) {
					disk = disk.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashKeepAll)
					w.shutdown()
				}
				w := startBroker(t, onBoot{disk, "same"}, settings)
				w.addRecords("a", 0, 20)
				kill(w)
				mustSucceed(t, disk.Rename("/one/a-0", "/away"))
				w = startBroker(t, onBoot{disk, "same"}, settings)
				time.Sleep(2 * time.Second)
				cl := w.client()
				leader := leaderOf(t, kadm.NewClient(cl), "a")
				if cl.Close(); leader != -1 {
					t.Fatalf("broker %d leads without the records", leader)
				}
				want := 0
				if !returns {
					w.acceptLoss("a")
				}
				kill(w)
				if returns {
					want = 20
					mustSucceed(t, disk.Rename("/away", "/one/a-0"))
				}
				w = startBroker(t, onBoot{disk, "same"}, settings)
				w.addRecords("a", want, want+5)
				w.expectRecords("a", want+5)
			})
		})
	}
}

package nodetest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// editFile replaces the content of a file with the result of edit.
func editFile(disk vfs.FS, path string, edit func([]byte) []byte) error {
	content, err := vfs.ReadFile(disk, path)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(disk, path, edit(content))
}

// TestCorruptReplicaDoesNotLead checks that no record is lost if one of two replicas is corrupt after
// a clean shutdown and then starts first. If the corrupt replica became the leader, the intact
// replica would delete its records.
func TestCorruptReplicaDoesNotLead(t *testing.T) {
	slow.Test(t)
	const dir, segment = "/data/lines-0", "/data/lines-0/00000000000000000000.log"
	for name, corruption := range map[string]func(vfs.FS) error{
		"the directory is deleted": func(disk vfs.FS) error { return disk.RemoveAll(dir) },
		"the segment is deleted":   func(disk vfs.FS) error { return disk.Remove(segment) },
		"the segment is shortened": func(disk vfs.FS) error {
			return editFile(disk, segment, func(b []byte) []byte { return b[:len(b)-1] })
		},
		"a bit is flipped": func(disk vfs.FS) error {
			return editFile(disk, segment, func(b []byte) []byte { b[len(b)-1] ^= 1; return b })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newTestCluster(t)
				n.extra["min.insync.replicas"] = "2"
				n.launchThreeNodes("controller")
				for _, id := range []int{4, 5} {
					n.launch(id, "broker")
					n.awaitReady(id)
				}
				n.createTopic(4, "lines", 1, 2)
				mustSucceed(t, n.client(4).ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Value: []byte("acknowledged")}).FirstErr())
				n.stopNode(5)
				n.stopNode(4)
				time.Sleep(time.Minute)
				mustSucceed(t, corruption(n.disks[4]))
				for _, id := range []int{4, 5} {
					n.launch(id, "broker")
					n.awaitReady(id)
				}
				time.Sleep(time.Minute)
				for _, id := range []int{4, 5} {
					if log, err := vfs.ReadFile(n.disks[id], segment); !strings.Contains(string(log), "acknowledged") {
						t.Errorf("node %d has lost the record: %q, %v", id, log, err)
					}
				}
			})
		})
	}
}

// TestLogOfDeletedTopicIsNotAdopted makes a topic again while one replica is away, and loses that replica's topic id.
// Offsets and leader epochs of the two topics fit.
func TestLogOfDeletedTopicIsNotAdopted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		createWith := func(value string) {
			n.createTopicOn("lines", 1, 2, 3)
			mustSucceed(t, n.client(1).ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Value: []byte(value)}).FirstErr())
		}
		createWith("deleted")
		n.stopNode(3)
		_, err := n.admin(1).DeleteTopic(t.Context(), "lines")
		mustSucceed(t, err)
		time.Sleep(time.Second)
		createWith("current")
		mustSucceed(t, errors.Join(n.disks[3].Remove("/data/lines-0/partition.metadata"), n.disks[3].Remove("/data/.kafka_cleanshutdown")))
		n.launch(3, "broker,controller")
		n.awaitReady(3)
		time.Sleep(time.Minute)
		if log, err := vfs.ReadFile(n.disks[3], "/data/lines-0/00000000000000000000.log"); !strings.Contains(string(log), "current") {
			t.Errorf("the replica has %q, %v", log, err)
		}
	})
}

// TestWrongListOfEpochsTruncatesNoFollower flips a bit in the leader's leader-epoch-checkpoint, and gives its follower a new disk.
func TestWrongListOfEpochsTruncatesNoFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra["log.roll.ms"], n.extra["replica.fetch.max.bytes"], n.extra["min.insync.replicas"] = "1000", "100", "1"
		n.launchThreeNodes("controller")
		restart := func(id int, whileDown func()) {
			n.stopNode(id)
			whileDown()
			n.launch(id, "broker")
			n.awaitReady(id)
		}
		restart(4, func() {})
		restart(5, func() {})
		n.createTopicOn("lines", 4, 5)
		produceSegments := func() {
			client := n.client(4)
			for i := range 6 {
				time.Sleep(time.Duration(i%2) * 5 * time.Second)
				mustSucceed(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Value: []byte("acknowledged")}).FirstErr())
			}
		}
		produceSegments()
		n.stopNode(5)
		restart(4, func() {})
		produceSegments()
		restart(4, func() {
			mustSucceed(t, n.disks[4].Remove("/data/moldau-journal"))
			mustSucceed(t, editFile(n.disks[4], "/data/lines-0/leader-epoch-checkpoint", func(b []byte) []byte {
				b[4] ^= 1
				return b
			}))
		})
		restart(5, func() { n.disks[5] = nil })
		time.Sleep(time.Minute)
		topics, err := n.admin(4).ListTopics(t.Context(), "lines")
		mustSucceed(t, err)
		isr, log := topics["lines"].Partitions[0].ISR, n.all[5].log.String()
		if len(isr) != 2 || strings.Contains(log, "records were truncated") || strings.Contains(log, "cut off") {
			t.Errorf("the ISR is %v; the follower has logged:\n%.3000s", isr, n.all[5].log)
		}
	})
}

// TestControllerWithShortenedLogDoesNotVote checks that a controller does not vote after it has lost
// the end of its log. Only nodes 1 and 2 have a committed topic, so the corrupt node 2 must not elect
// node 3.
func TestControllerWithShortenedLogDoesNotVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.stopNode(3)
		n.createTopic(1, "committed", 1, 1)
		n.stopNode(1)
		n.stopNode(2)
		err := editFile(n.disks[2], firstSegment, func(b []byte) []byte {
			return b[:strings.Index(string(b), "committed")]
		})
		mustSucceed(t, err)
		n.launch(3, "broker,controller")
		for range 2 { // The node must remember the loss after a restart.
			n.stopNode(2)
			corrupt := n.launch(2, "broker,controller")
			time.Sleep(30 * time.Second)
			if corrupt.Waiting() == "" || !strings.Contains(corrupt.log.String(), "cannot vote") {
				t.Fatalf("the damaged node serves, or does not say why it waits:\n%s", corrupt.log)
			}
		}
		n.launch(1, "broker,controller")
		n.awaitReady(1, 2, 3)
		if _, err := n.admin(2).CreateTopic(t.Context(), 1, 1, nil, "committed"); !errors.Is(err, kerr.TopicAlreadyExists) {
			t.Errorf("creating the topic again: %v", err)
		}
	})
}

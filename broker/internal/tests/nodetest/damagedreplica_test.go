package nodetest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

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

// TestDamagedReplicaDoesNotLead checks that no record is lost if one of two replicas is damaged after
// a clean shutdown and then starts first. If the damaged replica became the leader, the intact
// replica would delete its records.
func TestDamagedReplicaDoesNotLead(t *testing.T) {
	const dir, segment = "/data/lines-0", "/data/lines-0/00000000000000000000.log"
	for name, damage := range map[string]func(vfs.FS) error{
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
				mustSucceed(t, damage(n.disks[4]))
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

// TestControllerWithShortenedLogDoesNotVote checks that a controller does not vote after it has lost
// the end of its log. Only nodes 1 and 2 have a committed topic, so the damaged node 2 must not elect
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
			damaged := n.launch(2, "broker,controller")
			time.Sleep(30 * time.Second)
			if damaged.Waiting() == "" || !strings.Contains(damaged.log.String(), "cannot vote") {
				t.Fatalf("the damaged node serves, or does not say why it waits:\n%s", damaged.log)
			}
		}
		n.launch(1, "broker,controller")
		n.awaitReady(1, 2, 3)
		if _, err := n.admin(2).CreateTopic(t.Context(), 1, 1, nil, "committed"); !errors.Is(err, kerr.TopicAlreadyExists) {
			t.Errorf("creating the topic again: %v", err)
		}
	})
}

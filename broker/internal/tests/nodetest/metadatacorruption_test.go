package nodetest

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// fileHarms are the ways in which a test can corrupt a file, by name. A nil function means that the
// file is deleted.
var fileHarms = map[string]func([]byte) []byte{
	"shortened":    func(b []byte) []byte { return b[:max(0, len(b)-10)] },
	"emptied":      func([]byte) []byte { return nil },
	"longer":       func(b []byte) []byte { return append(b, bytes.Repeat([]byte{0xab}, 100)...) },
	"bits flipped": func(b []byte) []byte { b[len(b)/2] ^= 0x10; return b },
	"garbage":      func(b []byte) []byte { return bytes.Repeat([]byte{0xab}, len(b)) },
	"deleted":      nil,
}

// corruptMetadataFiles applies fileHarms[harm] to each file in the metadata directory whose name matches one of the
// patterns. It reports whether any file matched.
func corruptMetadataFiles(t *testing.T, disk *vfs.MemFS, harm string, patterns ...string) (found bool) {
	t.Helper()
	dir := "/data/" + metadataDir
	files, err := disk.ReadDir(dir)
	mustSucceed(t, err)
	for _, f := range files {
		if !slices.ContainsFunc(patterns, func(p string) bool { ok, _ := filepath.Match(p, f.Name()); return ok }) {
			continue
		}
		found = true
		path := filepath.Join(dir, f.Name())
		if change := fileHarms[harm]; change == nil {
			mustSucceed(t, disk.Remove(path))
		} else {
			mustSucceed(t, editFile(disk, path, change))
		}
	}
	return found
}

// TestCorruptMetadataFiles checks that a cluster of one node serves all topics, whatever happens
// to the files of its metadata log. If records are lost, it must refuse to start until it is repaired.
func TestCorruptMetadataFiles(t *testing.T) {
	slow.Test(t)
	for name, settings := range map[string]map[string]string{
		"whole log":          nil,
		"log after snapshot": {"metadata.log.max.record.bytes.between.snapshots": "1", "metadata.max.retention.bytes": "1", "metadata.log.segment.ms": "1000"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				whole := vfs.NewMemFS()
				for i := range 3 {
					w := startBroker(t, whole, settings)
					cl := w.client()
					produce(t, cl, "first", 3*i, 3*i+3)
					produce(t, cl, fmt.Sprint("t", i), 0, 3)
					cl.Close()
					time.Sleep(time.Minute)
					w.shutdown()
				}
				for _, files := range [][]string{{"*.log"}, {"*.checkpoint"}, {"quorum-state"}, {"*.log", "*.checkpoint"}, {"*.log", "*.checkpoint", "quorum-state"}} {
					for _, harm := range slices.Sorted(maps.Keys(fileHarms)) {
						disk := whole.SimulateCrash(nil, vfs.CrashKeepAll)
						if !corruptMetadataFiles(t, disk, harm, files...) {
							t.Fatalf("there is no file %s", files)
						}
						// The snapshot can replace the log and the log the bootstrap snapshot, but not the other way round.
						if lost := map[string]string{"whole log": "*.log", "log after snapshot": "*.checkpoint"}[name]; slices.Contains(files, lost) && harm+lost != "longer*.log" {
							expectRefusal(t, disk, settings, "moldau repair-metadata")
						}
						if _, err := repairMetadata(disk, true); err != nil {
							t.Fatal(err)
						}
						if problem := checkTwoStarts(t, disk, settings); problem != "" {
							t.Errorf("%s %s: %s", files, harm, problem)
						}
					}
				}
			})
		})
	}
}

// checkTwoStarts starts a broker twice on the disk of TestCorruptMetadataFiles. Both starts must serve
// all topics, and the second must repair nothing. It returns a description of the first problem, or
// "".
func checkTwoStarts(t *testing.T, disk *vfs.MemFS, settings map[string]string) (problem string) {
	t.Helper()
	for life := range 2 {
		w, err := tryStartBroker(t, disk, settings)
		if err != nil {
			return err.Error()
		}
		cl := w.client()
		produce(t, cl, "first", 9+life, 10+life)
		cl.AddConsumeTopics("first")
		consume(t, cl, 10+life)
		topics, err := kadm.NewClient(cl).ListTopics(t.Context())
		if err != nil || !topics.Has("t0") || !topics.Has("t1") || !topics.Has("t2") {
			return fmt.Sprintf("topics %v, %v\n%s", topics.Names(), err, w.log)
		}
		cl.Close()
		w.shutdown()
		if log := w.log.String(); life == 1 && (strings.Contains(log, "corrupt") || strings.Contains(log, "lost")) {
			return "the second start repairs again:\n" + log
		}
	}
	return ""
}

// TestCorruptMetadataInCluster checks that a controller with corrupt metadata files gets the log
// from the other controllers.
func TestCorruptMetadataInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		topics := 0
		for _, files := range [][]string{{"*.log"}, {"*.checkpoint"}, {"*.log", "*.checkpoint"}} {
			for _, harm := range slices.Sorted(maps.Keys(fileHarms)) {
				n.createTopic(1, fmt.Sprint("t", topics), 1, 3)
				topics++
				n.stopNode(2)
				corruptMetadataFiles(t, n.disks[2], harm, files...)
				n.launch(2, "broker,controller")
				n.awaitReady(2)
				got, err := n.admin(2).ListTopics(t.Context())
				if err != nil || len(got) != topics {
					t.Errorf("%s %s: %d of %d topics, %v\n%s", files, harm, len(got), topics, err, n.all[2].log)
				}
			}
		}
		// A controller that has lost its recorded vote must not start, because it could help to elect
		// a second leader.
		n.stopNode(2)
		corruptMetadataFiles(t, n.disks[2], "garbage", "quorum-state")
		m := n.launch(2, "broker,controller")
		delete(n.all, 2)
		if err := m.Wait(); err == nil || !strings.Contains(err.Error(), "quorum-state is corrupt") {
			t.Errorf("a controller without its vote started: %v", err)
		}
	})
}

// TestGapInMetadataLogOfVoter deletes a middle segment of a voter's log, or flips a bit after a kill.
// The voter must not help to elect a leader until it has copied the records again.
func TestGapInMetadataLogOfVoter(t *testing.T) {
	for _, killed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestCluster(t)
			n.extra["metadata.log.segment.ms"] = "1000"
			n.launchThreeNodes("broker,controller")
			n.stopNode(3)
			for _, topic := range []string{"before", "in-the-hole", "after"} {
				time.Sleep(2 * time.Second)
				n.createTopic(2, topic, 1, 1)
			}
			time.Sleep(time.Second)
			atKill := n.disks[2].SimulateCrash(nil, vfs.CrashKeepAll)
			n.stopNode(2)
			n.stopNode(1)
			if killed {
				n.disks[2] = atKill
			}
			for name, content := range readTree(t, n.disks[2], metadataPath) {
				switch at := strings.Index(content, "in-the-hole"); {
				case at >= 0 && killed:
					mustSucceed(t, editFile(n.disks[2], metadataPath+"/"+name, func(b []byte) []byte { b[at] ^= 1; return b }))
				case at >= 0:
					mustSucceed(t, n.disks[2].Remove(metadataPath+"/"+name))
				}
			}
			withGap := n.launch(2, "broker,controller")
			n.launch(3, "broker,controller")
			time.Sleep(30 * time.Second)
			if withGap.Waiting() == "" || !strings.Contains(withGap.log.String(), "cannot vote") {
				t.Fatalf("killed %v: the node serves, or does not say why it waits:\n%s", killed, withGap.log)
			}
			n.launch(1, "broker,controller")
			n.awaitReady(1, 2, 3)
			if topics, err := n.admin(2).ListTopics(t.Context()); err != nil || len(topics) != 3 {
				t.Errorf("killed %v: topics %v, %v", killed, topics.Names(), err)
			}
		})
	}
}

// TestAllVotersLoseTheirLogs checks that the voters do not begin a new log, which would have no ACLs.
func TestAllVotersLoseTheirLogs(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("controller")
		for life := range 2 {
			for id := 1; id <= 3; id++ {
				n.stopNode(id)
				mustSucceed(t, n.disks[id].RemoveAll(metadataPath))
			}
			for id := 1; id <= 3; id++ {
				n.launch(id, "controller")
			}
			time.Sleep(time.Minute)
			if m := n.all[1]; m.Waiting() == "" || !strings.Contains(m.log.String(), "cannot vote") {
				t.Fatalf("start %d: the node serves, or does not say why it waits:\n%s", life, m.log)
			}
		}
	})
}

// TestCorruptMetadataBatchHeader checks that a controller recovers from a flipped bit in each byte of
// a batch's offset, length, leader epoch and magic. The checksum does not cover these fields.
func TestCorruptMetadataBatchHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		for at := range 17 {
			topic := fmt.Sprintf("topic-%02d", at)
			for _, name := range []string{topic, topic + "-next"} { // Only a following batch reveals a corrupt epoch.
				n.createTopic(2, name, 1, 1)
			}
			time.Sleep(time.Second) // Node 2 copies the records.
			n.stopNode(2)
			var intact []byte
			mustSucceed(t, editFile(n.disks[2], firstSegment, func(log []byte) []byte {
				b := batchWith(log, topic)
				intact = bytes.Clone(b[:b.Size()])
				b[at] ^= 0x10
				return log
			}))
			n.launch(2, "broker,controller")
			n.awaitReady(2)
			if log, err := vfs.ReadFile(n.disks[2], firstSegment); !bytes.Contains(log, intact) {
				t.Fatalf("byte %d of the header was not repaired: %v\n%s", at, err, n.all[2].log)
			}
		}
	})
}

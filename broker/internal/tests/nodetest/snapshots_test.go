package nodetest

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestFailedSnapshotIsTriedAgain checks that the broker retries a metadata snapshot that it could not
// write, even if the metadata log gets no new records.
func TestFailedSnapshotIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		fault := vfs.NewFaultFS(disk)
		w := startBroker(t, fault, map[string]string{
			"metadata.log.max.record.bytes.between.snapshots": "1",
		})
		wait := func(ticks time.Duration) {
			synctest.Sleep(ticks * 10 * time.Second)
		}
		wait(1)
		cl := w.client()
		defer cl.Close()
		createTopics(t, cl, 1, "lines")
		fault.AddRule(vfs.FaultRule{Op: vfs.OpSync, Path: "*.checkpoint.part", Times: 2, Err: syscall.ENOSPC})
		before := countSnapshots(t, disk)
		wait(2)
		if n := strings.Count(w.log.String(), "metadata snapshot failed"); n != 1 {
			t.Errorf("the failure is said %d times, want once:\n%s", n, w.log)
		}
		if got := countSnapshots(t, disk); got != before {
			t.Errorf("%d snapshots, %d before the disk was full", got, before)
		}
		wait(1)
		if got := countSnapshots(t, disk); got != before+1 {
			t.Errorf("%d snapshots once the disk has room, want %d:\n%s", got, before+1, w.log)
		}
		// No further snapshot is written while the metadata does not change.
		wait(3)
		if got := countSnapshots(t, disk); got != before+1 {
			t.Errorf("%d snapshots when nothing more was written, want %d", got, before+1)
		}
		w.shutdown()
	})
}

// TestSnapshotsOfShortLives checks that a broker writes metadata snapshots even if it is always
// restarted after a short time.
func TestSnapshotsOfShortLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		before := 0
		for life := range 5 {
			w := startBroker(t, disk, map[string]string{"metadata.log.max.record.bytes.between.snapshots": "3000"})
			if life == 0 {
				before = countSnapshots(t, disk)
			}
			cl := w.client()
			time.Sleep(15 * time.Second) // The snapshot loop checks every 10 s, so it runs once.
			for i := range 5 {
				createTopics(t, cl, 1, fmt.Sprintf("t%d.%d", life, i))
			}
			cl.Close()
			w.shutdown()
		}
		if n := countSnapshots(t, disk); n == before {
			t.Error("no snapshot was written")
		}
	})
}

// countSnapshots counts the snapshots of the metadata log.
func countSnapshots(t *testing.T, disk *vfs.MemFS) int {
	t.Helper()
	files, err := disk.ReadDir("/data/" + metadataDir)
	mustSucceed(t, err)
	n := 0
	for _, f := range files {
		if strings.HasSuffix(f.Name(), ".checkpoint") {
			n++
		}
	}
	return n
}

// TestEveryRoleDeletesOldMetadata checks that the files of the metadata log stay few while topics come and go.
func TestEveryRoleDeletesOldMetadata(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.extra = map[string]string{
			"metadata.log.segment.ms": "1000", "metadata.max.retention.bytes": "2048",
			"metadata.log.max.record.bytes.between.snapshots": "2048", "log.retention.check.interval.ms": "1000",
		}
		roles := map[int]string{1: "controller", 2: "controller", 3: "broker,controller", 4: "broker"}
		for id, role := range roles {
			n.launch(id, role)
		}
		n.awaitReady(1, 2, 3, 4)
		for i := range 20 {
			n.createTopic(4, fmt.Sprint("t", i), 30, 1)
			time.Sleep(11 * time.Second)
		}
		time.Sleep(2 * time.Minute)
		for id, role := range roles {
			files, err := n.disks[id].ReadDir("/data/" + metadataDir)
			mustSucceed(t, err)
			if len(files) > 20 || strings.HasPrefix(files[0].Name(), "00000000000000000000.") {
				t.Errorf("node %d (%s) has %d files, and the first is %s", id, role, len(files), files[0].Name())
			}
		}
	})
}

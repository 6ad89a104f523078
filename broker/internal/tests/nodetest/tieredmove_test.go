package nodetest

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestTieredReplicaMovesUnderLoad moves a replica to another directory while records come, are uploaded and leave the
// disk. It kills the node at each step on either disk. Neither start offset may be lost (kafka#15557, kafka#15947).
func TestTieredReplicaMovesUnderLoad(t *testing.T) {
	slow.Test(t)
	const before, during, deleted = 40, 30, 3
	settings := withDirs("/one,/two")
	settings["moldau.remote.url"], settings["log.retention.check.interval.ms"], settings["log.initial.task.delay.ms"] = "file:///bucket", "1000", "0"
	type kill struct {
		disk  *vfs.MemFS
		acked int
	}
	var mu sync.Mutex
	var kills []kill
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		mustSucceed(t, disk.MkdirAll("/bucket", 0o755))
		w := startBroker(t, faults, settings)
		cl := w.client()
		defer cl.Close()
		admin := kadm.NewClient(cl)
		_, err := admin.CreateTopic(t.Context(), 1, 1, map[string]*string{
			"remote.storage.enable": new("true"), "internal.segment.bytes": new("1024"), "local.retention.bytes": new("500"),
		}, "a")
		mustSucceed(t, err)
		produce(t, cl, "a", 0, before)
		time.Sleep(5 * time.Second)
		_, err = admin.DeleteRecords(t.Context(), offsetAt("a", deleted))
		mustSucceed(t, err)
		w.setBrokerConfig(moveThrottle, "1000")

		acked := before
		faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if c.Op == vfs.OpRename && strings.Contains(c.Path, "a-0") || c.Op == vfs.OpSyncDir && (c.Path == "/one" || c.Path == "/two") {
				mu.Lock()
				defer mu.Unlock()
				kills = append(kills, kill{disk.SimulateCrash(nil, vfs.CrashKeepAll), acked})
			}
		})
		mustSucceed(t, w.askForMove("a", "/two"))
		for i := range during {
			produceValue(t, cl, "a", fmt.Sprint(before+i))
			mu.Lock()
			acked++
			mu.Unlock()
			time.Sleep(150 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		faults.SetBeforeCallHook(nil)
		w.expectDirs(map[string]string{"/one": "", "/two": "a-0"})
		w.expectAllTiered(deleted, acked)
	})
	if len(kills) < 5 {
		t.Fatalf("the move has only %d steps", len(kills))
	}
	for _, k := range kills {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Minute) // Each bubble begins at the same time.
			w := startBroker(t, k.disk, settings)
			time.Sleep(10 * time.Second)
			w.expectAllTiered(deleted, k.acked)
		})
	}
}

// expectAllTiered checks that the topic a has the records from start to at least end, and the oldest only in the bucket.
func (w *testBroker) expectAllTiered(start, end int) {
	w.t.Helper()
	cl := w.client(kgo.ConsumeTopics("a"))
	defer cl.Close()
	defer time.AfterFunc(time.Minute, cl.Close).Stop()
	local, err := kadm.NewClient(cl).ListLocalLogStartOffsets(w.t.Context(), "a")
	if got := int(local["a"][0].Offset); err != nil || got < end-25 {
		w.t.Fatalf("the disk has the offsets from %d to %d: %v\n%s", got, end, err, w.log)
	}
	for next := start; next < end; {
		fetches := cl.PollFetches(w.t.Context())
		mustSucceed(w.t, fetches.Err0())
		for _, r := range fetches.Records() {
			if string(r.Value) != fmt.Sprint(next) {
				w.t.Fatalf("got record %s, want %d\n%s", r.Value, next, w.log)
			}
			next++
		}
	}
}

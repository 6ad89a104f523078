package nodetest

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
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

// startOnFullDisk starts a broker on a full disk, and stops it if it becomes ready. If the broker fails,
// the error must be ENOSPC and must name a file.
func startOnFullDisk(t *testing.T, fsys vfs.FS) {
	t.Helper()
	w := launchBroker(t, memnet.New(), broker.Config{FS: fsys, Listen: memAddr})
	defer w.stop()
	var err error
	served := false
	select {
	case <-w.Ready():
		served = true
		w.stop()
		err = <-w.done
	case err = <-w.done:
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

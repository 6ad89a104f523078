package nodetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/moldau-broker/moldau/broker/internal/harness/memnet"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// crashDuringCommit lets a producer with one epoch for all its transactions abort one in two partitions, and commit the next.
// It returns the disk as a crash leaves it just before each commit marker.
func crashDuringCommit(t *testing.T, mode vfs.CrashMode) (disks []*vfs.MemFS) {
	mem := vfs.NewMemFS()
	disk := vfs.NewFaultFS(onBoot{mem, "first"})
	w := startBroker(t, disk, txnSettings)
	defer w.shutdown()
	p := w.client(kgo.TransactionalID("t"), kgo.MaxVersions(kversion.V3_7_0()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer p.Close()
	write := func(value string) {
		mustSucceed(t, p.BeginTransaction())
		for n := range int32(2) {
			mustSucceed(t, p.ProduceSync(t.Context(), &kgo.Record{Topic: "lines", Partition: n, Value: []byte(value)}).FirstErr())
		}
	}
	write("aborted")
	mustSucceed(t, p.EndTransaction(t.Context(), kgo.TryAbort))
	write("committed")

	var mu sync.Mutex
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.Op == vfs.OpWrite && strings.Contains(c.Path, "lines-") && strings.HasSuffix(c.Path, ".log") {
			mu.Lock()
			defer mu.Unlock()
			disks = append(disks, mem.SimulateCrash(rand.New(rand.NewPCG(1, 2)), mode))
		}
	})
	mustSucceed(t, p.EndTransaction(t.Context(), kgo.TryCommit))
	synctest.Wait()
	if len(disks) != 2 {
		t.Fatalf("%d commit markers were written", len(disks))
	}
	return disks
}

func TestCommitAfterAnAbortSurvivesAReboot(t *testing.T) {
	for _, mode := range []vfs.CrashMode{vfs.CrashKeepAll, vfs.CrashLoseAll} {
		t.Run(fmt.Sprint(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, disk := range crashDuringCommit(t, mode) {
					w := startBroker(t, onBoot{disk, "second"}, txnSettings)
					wantValues(t, readCommittedValues(t, w, "lines"), "committed", "committed")
					w.shutdown()
				}
			})
		})
	}
}

// TestCopyWithoutHiddenFiles starts a node on what "cp -r old/* new" makes of its directory.
func TestCopyWithoutHiddenFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		isRunning bool
		omits     string
		isFenced  bool
	}{
		"a complete copy fences nobody":                  {},
		"a copy of a running node may lack records":      {isRunning: true, isFenced: true},
		"a copy without one segment is no complete copy": {omits: "lines-0/00000000000000000000.log", isFenced: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				w := startBroker(t, onBoot{disk, "first"}, withoutSync(txnSettings)) // A write-ahead log would vouch for the copy.
				var network atomic.Pointer[memnet.Network]
				network.Store(w.net)
				p := w.client(kgo.TransactionalID("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()),
					kgo.Dialer(func(ctx context.Context, proto, host string) (net.Conn, error) {
						return network.Load().Dial(ctx, proto, host)
					}))
				defer p.Close()
				produceInTxn(t, p, "lines", true, "a")
				if synctest.Wait(); !tc.isRunning {
					w.shutdown()
				}
				copied := copyVisibleFiles(t, disk, tc.omits)
				w.shutdown()
				w = startBroker(t, onBoot{copied, "first"}, txnSettings)
				defer w.shutdown()
				network.Store(w.net)
				mustSucceed(t, p.BeginTransaction())
				err := p.ProduceSync(t.Context(), &kgo.Record{Topic: "lines"}).FirstErr()
				if (err != nil) != tc.isFenced || !tc.isFenced && strings.Contains(w.log.String(), "unclean") {
					t.Errorf("the next transaction begins with the error %v:\n%s", err, w.log)
				}
			})
		})
	}
}

// copyVisibleFiles copies /data without the hidden files at its top, and without the given one. The files get new times.
func copyVisibleFiles(t *testing.T, from *vfs.MemFS, omits string) *vfs.MemFS {
	time.Sleep(time.Second)
	to := vfs.NewMemFS()
	for dirs := []string{"/data"}; len(dirs) > 0; dirs = slices.Delete(dirs, 0, 1) {
		entries, err := from.ReadDir(dirs[0])
		mustSucceed(t, err, to.MkdirAll(dirs[0], 0o755))
		for _, e := range entries {
			switch path := dirs[0] + "/" + e.Name(); {
			case strings.HasPrefix(path, "/data/."), path == "/data/"+omits:
			case e.IsDir():
				dirs = append(dirs, path)
			default:
				content, err := vfs.ReadFile(from, path)
				mustSucceed(t, err, vfs.WriteFileAtomic(to, path, content))
			}
		}
	}
	return to
}

package nodetest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

const (
	metadataPath  = "/data/" + metadataDir
	firstSegment  = metadataPath + "/00000000000000000000.log"
	syncedEndPath = "/data/.moldau_metadata_end"
)

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// readTree returns the content of all files below dir, by their path within dir.
func readTree(t *testing.T, disk vfs.FS, dir string) map[string]string {
	t.Helper()
	entries, err := disk.ReadDir(dir)
	mustSucceed(t, err)
	files := make(map[string]string)
	for _, e := range entries {
		if e.IsDir() {
			for name, content := range readTree(t, disk, path.Join(dir, e.Name())) {
				files[path.Join(e.Name(), name)] = content
			}
			continue
		}
		content, err := vfs.ReadFile(disk, path.Join(dir, e.Name()))
		mustSucceed(t, err)
		files[e.Name()] = string(content)
	}
	return files
}

// writeTree replaces dir by the result of readTree.
func writeTree(t *testing.T, disk vfs.FS, dir string, files map[string]string) {
	t.Helper()
	mustSucceed(t, disk.RemoveAll(dir))
	for name, content := range files {
		mustSucceed(t, disk.MkdirAll(path.Dir(path.Join(dir, name)), 0o755), vfs.WriteFileAtomic(disk, path.Join(dir, name), []byte(content)))
	}
}

// expectRefusal checks that a start fails with all the given parts in its error, and changes no byte.
func expectRefusal(t *testing.T, disk *vfs.MemFS, settings map[string]string, parts ...string) {
	t.Helper()
	before := readTree(t, disk, "/data")
	_, err := tryStartBroker(t, disk, settings)
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("the start returned %v, want an error with %q", err, part)
		}
	}
	if diff := cmp.Diff(before, readTree(t, disk, "/data")); diff != "" {
		t.Errorf("the refused start changed files:\n%s", diff)
	}
}

func repairMetadata(fsys vfs.FS, apply bool) (string, error) {
	var out strings.Builder
	err := offline.RepairMetadata(broker.Config{Dir: "/data", FS: fsys, Settings: map[string]string{"offsets.topic.num.partitions": "3"}}, apply, &out)
	return out.String(), err
}

// filledNode is the disk of a single node with the topics first and last, a deleted topic, a
// committed offset, and the SCRAM users early and late.
type filledNode struct {
	stopped, killed *vfs.MemFS
	olderLog        map[string]string // The directory of the metadata log before the node's last run.
}

func fillNode(t *testing.T) (n filledNode) {
	t.Helper()
	n.stopped = vfs.NewMemFS()
	addUser := func(adm *kadm.Client, name string) {
		_, err := adm.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "x"}})
		mustSucceed(t, err)
	}
	w := startBroker(t, n.stopped, nil)
	cl := w.client()
	produce(t, cl, "first", 0, 2)
	addUser(kadm.NewClient(cl), "early")
	cl.Close()
	w.shutdown()
	n.olderLog = readTree(t, n.stopped, metadataPath)

	w = startBroker(t, n.stopped, nil)
	cl = w.client()
	adm := kadm.NewClient(cl)
	produce(t, cl, "first", 2, 3)
	produce(t, cl, "deleted", 0, 3)
	mustSucceed(t, adm.CommitAllOffsets(t.Context(), "g", offsetAt("first", 2)))
	cl.PurgeTopicsFromClient("deleted") // The client would create the topic again.
	deleteTopic(t, cl, "deleted")
	produce(t, cl, "last", 0, 3)
	addUser(adm, "late")
	n.killed = n.stopped.SimulateCrash(nil, vfs.CrashKeepAll)
	cl.Close()
	w.shutdown()
	return n
}

// checkFilledNode starts a broker on the disk of a filledNode, checks its topics and its group, and
// appends the record number next to the topic first. It returns the SCRAM users and the log.
func checkFilledNode(t *testing.T, disk *vfs.MemFS, next int) (users []string, log string) {
	t.Helper()
	w := startBroker(t, disk, nil)
	defer w.shutdown()
	cl := w.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	topics, err := adm.ListTopics(t.Context())
	if err != nil || !slices.Equal(topics.Names(), []string{"first", "last"}) || len(topics["first"].Partitions) != 1 {
		t.Fatalf("topics %v with %d partitions of first, %v\n%s", topics.Names(), len(topics["first"].Partitions), err, w.log)
	}
	produce(t, cl, "first", next, next+1) // A producer id that is used again would lose this record.
	for topic, records := range map[string]int{"first": next + 1, "last": 3} {
		consumer := w.client()
		consumer.AddConsumeTopics(topic)
		consume(t, consumer, records)
		consumer.Close()
	}
	got, err := adm.FetchOffsets(t.Context(), "g")
	if o, ok := got.Lookup("first", 0); err != nil || !ok || o.At != 2 {
		t.Errorf("committed offset %v %+v, %v", ok, o, err)
	}
	described, err := adm.DescribeUserSCRAMs(t.Context())
	mustSucceed(t, err)
	return slices.Sorted(maps.Keys(described)), w.log.String()
}

// batchWith returns the rest of a segment from the first batch that contains the text.
func batchWith(segment []byte, text string) batch.Batch {
	b := batch.Batch(segment)
	for !bytes.Contains(b[:b.Size()], []byte(text)) {
		b = b[b.Size():]
	}
	return b
}

// TestRepairMetadata corrupts the metadata log of a single node. The start must be refused, and the
// repair must bring back all topics and every user whose record is readable.
func TestRepairMetadata(t *testing.T) {
	slow.Test(t)
	edit := func(change func([]byte) []byte) func(*testing.T, *vfs.MemFS, filledNode) {
		return func(t *testing.T, disk *vfs.MemFS, _ filledNode) {
			mustSucceed(t, editFile(disk, firstSegment, change))
		}
	}
	flip := func(text string, at int) func(*testing.T, *vfs.MemFS, filledNode) {
		return edit(func(b []byte) []byte { batchWith(b, text)[at] ^= 1; return b })
	}
	both := []string{"early", "late"}
	for name, tc := range map[string]struct {
		harm     func(*testing.T, *vfs.MemFS, filledNode)
		users    []string
		lossless bool
	}{
		"a flipped bit in the first records": {harm: flip("metadata.version", 70), users: both},
		"a flipped bit in a topic":           {harm: flip("first", 70), users: both},
		"a flipped bit in the last user":     {harm: flip("late", 70), users: []string{"early"}},
		"a flipped bit in an offset":         {harm: flip("early", 6), users: both, lossless: true},
		"cut between two batches":            {harm: edit(func(b []byte) []byte { return b[:len(b)-len(batchWith(b, "late"))] }), users: []string{"early"}},
		"emptied":                            {harm: edit(func([]byte) []byte { return nil })},
		"the directory is deleted": {harm: func(t *testing.T, disk *vfs.MemFS, _ filledNode) {
			mustSucceed(t, disk.RemoveAll(metadataPath))
		}},
		"the directory and the synced end are deleted": {harm: func(t *testing.T, disk *vfs.MemFS, _ filledNode) {
			mustSucceed(t, disk.RemoveAll(metadataPath), disk.Remove(syncedEndPath))
		}},
		"an older copy": {users: []string{"early"}, harm: func(t *testing.T, disk *vfs.MemFS, n filledNode) {
			writeTree(t, disk, metadataPath, n.olderLog)
		}},
		"an older copy without the synced end": {users: []string{"early"}, harm: func(t *testing.T, disk *vfs.MemFS, n filledNode) {
			writeTree(t, disk, metadataPath, n.olderLog)
			mustSucceed(t, disk.Remove(syncedEndPath))
		}},
		"a flipped bit without the synced end": {users: []string{"late"}, harm: func(t *testing.T, disk *vfs.MemFS, n filledNode) {
			flip("early", 70)(t, disk, n)
			mustSucceed(t, disk.Remove(syncedEndPath))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := fillNode(t)
				for _, disk := range []*vfs.MemFS{n.stopped, n.killed} {
					tc.harm(t, disk, n)
					for _, name := range []string{"first-backup-0", "first-2026", "first-20261225"} {
						writeTree(t, disk, "/data/"+name, readTree(t, disk, "/data/first-0"))
					}
					expectRefusal(t, disk, nil, "moldau repair-metadata --data-dir /data")
					before := readTree(t, disk, "/data")
					preview, err := repairMetadata(disk, false)
					if err != nil || strings.Contains(preview, "LOST") == tc.lossless || !maps.Equal(before, readTree(t, disk, "/data")) {
						t.Fatalf("the preview is wrong or changed files: %v\n%s", err, preview)
					}
					out, err := repairMetadata(disk, true)
					mustSucceed(t, err)
					if _, kept, ok := strings.Cut(out, "The old files are in "); ok {
						if readTree(t, disk, strings.TrimSuffix(kept, ".\n"))[path.Base(firstSegment)] != before[strings.TrimPrefix(firstSegment, "/data/")] {
							t.Errorf("the old segment was not kept:\n%s", out)
						}
					} else if !strings.Contains(name, "deleted") {
						t.Errorf("no files were kept:\n%s", out)
					}
					for life := range 2 {
						if users, _ := checkFilledNode(t, disk, 3+life); !slices.Equal(users, tc.users) {
							t.Errorf("users %v, want %v\n%s", users, tc.users, out)
						}
					}
					if out, err := repairMetadata(disk, true); err != nil || !strings.Contains(out, "nothing to repair") {
						t.Errorf("second repair: %v\n%s", err, out)
					}
				}
			})
		})
	}
}

func TestRepairLeavesNoSettingThatDeletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const purge = "remote.log.delete.on.disable"
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, nil)
		cl := w.client()
		_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 1, 1, map[string]*string{purge: new("true")}, "known")
		mustSucceed(t, err)
		older, err := vfs.ReadFile(disk, firstSegment)
		mustSucceed(t, err)
		produce(t, cl, "lost", 0, 1)
		cl.Close()
		w.shutdown()
		mustSucceed(t, vfs.WriteFileAtomic(disk, firstSegment, older))
		_, err = repairMetadata(disk, true)
		mustSucceed(t, err)

		w = startBroker(t, disk, map[string]string{"log.cleanup.policy": "compact"})
		defer w.shutdown()
		cl = w.client()
		defer cl.Close()
		for topic, want := range map[string]string{"known": purge + "=false", "lost": "cleanup.policy=delete"} {
			got, err := kadm.NewClient(cl).DescribeTopicConfigs(t.Context(), topic)
			if mustSucceed(t, err); !slices.ContainsFunc(got[0].Configs, func(c kadm.Config) bool { return c.Key+"="+c.MaybeValue() == want }) {
				t.Errorf("%s lacks %s", topic, want)
			}
		}
	})
}

// TestUnsyncedEndIsNoCorruption appends what a power failure can leave after the synced end of the log.
func TestUnsyncedEndIsNoCorruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := fillNode(t)
		for _, tail := range []func(last batch.Batch) []byte{
			func(last batch.Batch) []byte { return last[:len(last)/2] },
			func(last batch.Batch) []byte { // The disk wrote a later page, but not an earlier one.
				last.SetBaseOffset(last.NextOffset() + 5)
				return append(make([]byte, 4096), last...)
			},
		} {
			disk := n.killed.SimulateCrash(nil, vfs.CrashKeepAll)
			mustSucceed(t, editFile(disk, firstSegment, func(b []byte) []byte { return append(b, tail(bytes.Clone(batchWith(b, "late")))...) }))
			if users, _ := checkFilledNode(t, disk, 3); len(users) != 2 {
				t.Errorf("users %v", users)
			}
		}
	})
}

// TestInterruptedRepair fails the repair at each of its changes to the disk, and then cuts the power.
// A second repair must give the same result as one that was not interrupted.
func TestInterruptedRepair(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		n := fillNode(t)
		mustSucceed(t, editFile(n.stopped, firstSegment, func(b []byte) []byte { batchWith(b, "first")[70] ^= 1; return b }))
		for steps := 0; ; steps++ {
			disk := n.stopped.SimulateCrash(nil, vfs.CrashKeepAll)
			left := steps
			_, err := repairMetadata(hookedFS{disk, func() error {
				if left--; left < 0 {
					return io.ErrClosedPipe
				}
				return nil
			}}, true)
			if err == nil {
				if steps < 10 {
					t.Errorf("the repair was interrupted at only %d places", steps)
				}
				return
			}
			modes := vfs.CrashModes()
			disk = disk.SimulateCrash(rand.New(rand.NewPCG(1, uint64(steps))), modes[steps%len(modes)])
			_, err = repairMetadata(disk, true)
			mustSucceed(t, err)
			if users, _ := checkFilledNode(t, disk, 3); len(users) != 2 {
				t.Errorf("interrupted after %d steps: users %v", steps, users)
			}
		}
	})
}

// hookedFS calls before ahead of each rename, removal and directory sync. An error fails the call.
type hookedFS struct {
	vfs.FS

	before func() error
}

func (f hookedFS) step(do func() error) error {
	if err := f.before(); err != nil {
		return err
	}
	return do()
}

func (f hookedFS) Rename(from, to string) error {
	return f.step(func() error { return f.FS.Rename(from, to) })
}

func (f hookedFS) Remove(name string) error {
	return f.step(func() error { return f.FS.Remove(name) })
}

func (f hookedFS) SyncDir(name string) error {
	return f.step(func() error { return f.FS.SyncDir(name) })
}

// TestCrashIsNoCorruption crashes a single node at each change of a directory, while the node formats,
// rolls its metadata log, takes snapshots and deletes old segments. No start may be refused.
func TestCrashIsNoCorruption(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		settings := map[string]string{"metadata.log.max.record.bytes.between.snapshots": "1", "metadata.max.retention.bytes": "1", "metadata.log.segment.ms": "1000"}
		disk, random := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex
		var crashed []*vfs.MemFS
		fsys := hookedFS{disk, func() error {
			mu.Lock()
			defer mu.Unlock()
			modes := vfs.CrashModes()
			crashed = append(crashed, disk.SimulateCrash(random, modes[len(crashed)%len(modes)]))
			return nil
		}}
		for life := range 2 {
			w := startBroker(t, fsys, settings)
			cl := w.client()
			for i := range 4 {
				produce(t, cl, fmt.Sprint("t", 4*life+i), 0, 1)
				time.Sleep(4 * time.Second)
			}
			cl.Close()
			time.Sleep(2 * time.Minute) // Old segments are deleted.
			w.shutdown()
		}
		if _, err := disk.Stat(firstSegment); err == nil {
			t.Fatal("no segment was deleted")
		}
		for i, disk := range crashed {
			w, err := tryStartBroker(t, disk, settings)
			if err != nil {
				t.Errorf("crash %d of %d: %v", i, len(crashed), err)
				continue
			}
			w.shutdown()
		}
	})
}

func TestRepairRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		if _, err := repairMetadata(n.disks[1], true); !strings.Contains(fmt.Sprint(err), "stop it") {
			t.Errorf("on a running node: %v", err)
		}
		n.stopNode(1)
		corruptMetadataFiles(t, n.disks[1], "garbage", "*.log")
		if _, err := repairMetadata(n.disks[1], true); !strings.Contains(fmt.Sprint(err), "not the only voter") {
			t.Errorf("on a node of a cluster: %v", err)
		}
	})
}

// The start is killed before each of its changes in turn. Afterwards the files must still show the loss, or the node would vote.
func TestKilledStartRemembersLostMetadata(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.launchThreeNodes("broker,controller")
		n.createTopic(1, "last", 1, 3)
		for id := 3; id > 0; id-- {
			n.stopNode(id)
		}
		disk := n.disks[3]
		segment, err := vfs.ReadFile(disk, firstSegment)
		segment[len(segment)-1] ^= 1
		mustSucceed(t, err, vfs.WriteFileAtomic(disk, firstSegment, segment), disk.Remove(syncedEndPath))

		var forgotten, remembered atomic.Int32
		watched := vfs.NewFaultFS(disk)
		watched.SetBeforeCallHook(func(vfs.FileSystemCall) {
			left := disk.SimulateCrash(nil, vfs.CrashKeepAll)
			_, unclean := left.Stat("/data/.kafka_cleanshutdown")
			switch scan, err := quorum.ScanLog(left, metadataPath, unclean == nil, func(batch.Batch, bool) {}); {
			case scan.CatchingUp:
				remembered.Add(1)
			case err != nil || scan.Corruption == "":
				forgotten.Add(1)
			}
		})
		n.faults = map[int]vfs.FS{3: watched}
		n.launch(3, "broker,controller")
		time.Sleep(time.Second)
		if watched.SetBeforeCallHook(nil); forgotten.Load() > 0 || remembered.Load() == 0 {
			t.Errorf("%d kills leave no sign of the loss, and %d leave it in quorum-state", forgotten.Load(), remembered.Load())
		}
		n.launch(1, "broker,controller")
		n.launch(2, "broker,controller")
		n.awaitReady(1, 2, 3)
	})
}

package nodetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/offline"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// withDirs returns the settings of a node whose metadata log is in /meta.
func withDirs(dirs string) map[string]string {
	return map[string]string{"log.dirs": dirs, "metadata.log.dir": "/meta"}
}

// describeDirs returns what each directory of a broker has, such as "a-0 b-0(future)" or "offline".
func describeDirs(t *testing.T, cl *kgo.Client, node int32) map[string]string {
	t.Helper()
	dirs, err := kadm.NewClient(cl).DescribeBrokerLogDirs(t.Context(), node, nil)
	mustSucceed(t, err)
	got := map[string]string{}
	for path, d := range dirs {
		var names []string
		for _, p := range d.Topics.Sorted() {
			names = append(names, fmt.Sprintf("%s-%d%s", p.Topic, p.Partition, map[bool]string{true: "(future)"}[p.IsFuture]))
		}
		if got[path] = strings.Join(names, " "); errors.Is(d.Err, kerr.KafkaStorageError) {
			got[path] = "offline"
		}
	}
	return got
}

func (w *testBroker) expectDirs(want map[string]string) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	if diff := cmp.Diff(want, describeDirs(w.t, cl, 1)); diff != "" {
		w.t.Fatalf("the directories differ (-want +got):\n%s\n%s", diff, w.log)
	}
}

func (w *testBroker) expectRecords(topic string, n int) {
	w.t.Helper()
	cl := w.client(kgo.ConsumeTopics(topic))
	defer cl.Close()
	defer time.AfterFunc(time.Minute, cl.Close).Stop()
	consume(w.t, cl, n)
}

func (w *testBroker) addRecords(topic string, from, to int) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	produce(w.t, cl, topic, from, to)
}

func (w *testBroker) askForMove(topic, dir string) error {
	cl := w.client()
	defer cl.Close()
	got, err := kadm.NewClient(cl).AlterBrokerReplicaLogDirs(w.t.Context(), 1, kadm.AlterReplicaLogDirsReq{dir: {topic: {0: {}}}})
	mustSucceed(w.t, err)
	return got[topic][0].Err
}

func (w *testBroker) setBrokerConfig(name, value string) {
	w.t.Helper()
	cl := w.client()
	defer cl.Close()
	got, err := kadm.NewClient(cl).AlterBrokerConfigs(w.t.Context(), []kadm.AlterConfig{{Name: name, Value: &value}}, 1)
	mustSucceed(w.t, err)
	mustSucceed(w.t, got[0].Err)
}

// startWithTwoTopics starts a node that has 20 records of a in /one, and 20 of b in /two.
func startWithTwoTopics(t *testing.T, disk vfs.FS) *testBroker {
	t.Helper()
	w := startBroker(t, disk, withDirs("/one,/two"))
	w.addRecords("a", 0, 20)
	w.addRecords("b", 0, 20)
	time.Sleep(time.Second) // The controller learns where they are.
	w.expectDirs(map[string]string{"/one": "a-0", "/two": "b-0"})
	return w
}

func formatRest(t *testing.T, disk vfs.FS, settings map[string]string) {
	t.Helper()
	_, err := offline.Format(memConfig(disk, settings), offline.FirstVoters{})
	mustSucceed(t, err)
}

func TestMissingDiskIsNotFormatted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startWithTwoTopics(t, disk).shutdown()
		mustSucceed(t, disk.Rename("/two", "/unmounted"), disk.MkdirAll("/two", 0o755))

		w := startBroker(t, disk, withDirs("/one,/two"))
		w.addRecords("a", 20, 25)
		w.addRecords("c", 0, 5)
		w.expectDirs(map[string]string{"/one": "a-0 c-0", "/two": "offline"})
		w.shutdown()
		if files := readTree(t, disk, "/two"); len(files) > 0 || !strings.Contains(w.log.String(), "format --ignore-formatted") {
			t.Fatalf("the mount point has %v, and the log says:\n%s", files, w.log)
		}

		mustSucceed(t, disk.Remove("/two"), disk.Rename("/unmounted", "/two"))
		w = startBroker(t, disk, withDirs("/one,/two"))
		w.expectRecords("a", 25)
		w.expectRecords("b", 20)
		if strings.Contains(w.log.String(), "level=ERROR") {
			t.Errorf("the log has an error:\n%s", w.log)
		}
	})
}

// TestOnlyNodeNoticesOlderDisk restores one disk from a backup. No other replica could show the loss.
func TestOnlyNodeNoticesOlderDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startWithTwoTopics(t, disk).shutdown()
		backup := readTree(t, disk, "/two")
		w := startBroker(t, disk, withDirs("/one,/two"))
		w.addRecords("b", 20, 25)
		w.shutdown()
		mustSucceed(t, disk.RemoveAll("/two"))
		writeTree(t, disk, "/two", backup)

		for _, reports := range []int{1, 0} {
			w = startBroker(t, disk, withDirs("/one,/two"))
			w.expectRecords("b", 20)
			w.shutdown()
			if log := w.log.String(); strings.Count(log, "records are lost") != reports || strings.Count(log, `what is left" count=1 partitions=[b-0]`) != reports {
				t.Errorf("the log must report the loss of b-0 %d times:\n%s", reports, log)
			}
		}
	})
}

// TestNewMetadataDisksFoundNoCluster replaces the metadata disks of a majority. Those two nodes would elect each
// other with an empty log, and serve without topics and ACLs.
func TestNewMetadataDisksFoundNoCluster(t *testing.T) {
	t.Run("with records", func(t *testing.T) { replaceMetadataDisks(t, 5) })
	t.Run("without records", func(t *testing.T) { replaceMetadataDisks(t, 0) }) // No partition has a directory.
}

func replaceMetadataDisks(t *testing.T, records int) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		n.cluster = givenClusterID
		maps.Copy(n.extra, withDirs("/one,/two"))
		n.launchThreeNodes("broker,controller")
		n.createTopic(1, "a", 1, 3)
		produce(t, n.client(1), "a", 0, records)
		time.Sleep(time.Second)
		for id := 1; id <= 3; id++ {
			n.stopNode(id)
		}
		for id := 1; id <= 2; id++ {
			settings := withDirs("/one,/two")
			maps.Copy(settings, map[string]string{
				"node.id": fmt.Sprint(id), "process.roles": "broker,controller", "listeners": "PLAINTEXT://node:9092,CONTROLLER://node:9093",
				"controller.quorum.voters": "1@node-1:9093,2@node-2:9093,3@node-3:9093",
			})
			mustSucceed(t, n.disks[id].RemoveAll("/meta"))
			_, err := offline.Format(broker.Config{ClusterID: n.cluster, Settings: settings, FS: n.disks[id]}, offline.FirstVoters{})
			mustSucceed(t, err)
			n.launch(id, "broker,controller")
		}
		time.Sleep(time.Minute)
		if m := n.all[1]; m.Waiting() == "" || !strings.Contains(m.log.String(), "cannot vote until it has copied the log") {
			t.Errorf("node 1 does not wait for the metadata log:\n%s", m.log)
		}
	})
}

func TestCordonOfRemovedDirectoryBlocksNoSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startBroker(t, disk, withDirs("/one,/two"))
		w.setBrokerConfig("cordoned.log.dirs", "/two")
		w.shutdown()
		startBroker(t, disk, withDirs("/one")).setBrokerConfig(moveThrottle, "100")
	})
}

func TestWrongDirectoriesAreRefused(t *testing.T) {
	for want, change := range map[string]func(*testing.T, *vfs.MemFS) map[string]string{
		"/meta is not formatted": func(t *testing.T, disk *vfs.MemFS) map[string]string {
			mustSucceed(t, disk.RemoveAll("/meta"))
			return withDirs("/one,/two")
		},
		"is damaged: it has no records, but there are partitions": func(t *testing.T, disk *vfs.MemFS) map[string]string {
			mustSucceed(t, disk.RemoveAll("/meta"))
			formatRest(t, disk, withDirs("/one,/two"))
			return withDirs("/one,/two")
		},
		"its directory is missing|it has no records": func(*testing.T, *vfs.MemFS) map[string]string {
			return map[string]string{"log.dirs": "/one,/two"}
		},
		"/meta has a metadata log": func(*testing.T, *vfs.MemFS) map[string]string {
			return map[string]string{"log.dirs": "/one,/two,/meta"}
		},
		"lacks the partition b-0": func(*testing.T, *vfs.MemFS) map[string]string { return withDirs("/one") },
		"/copy has the same directory.id as /two": func(t *testing.T, disk *vfs.MemFS) map[string]string {
			writeTree(t, disk, "/copy", readTree(t, disk, "/two"))
			return withDirs("/one,/two,/copy")
		},
		"/foreign has the cluster id": func(t *testing.T, disk *vfs.MemFS) map[string]string {
			formatRest(t, disk, map[string]string{"log.dirs": "/foreign"})
			return withDirs("/one,/two,/foreign")
		},
		"/three is not formatted": func(*testing.T, *vfs.MemFS) map[string]string { return withDirs("/three") },
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.NewMemFS()
				startWithTwoTopics(t, disk).shutdown()
				settings := change(t, disk)
				before := readTree(t, disk, "/")
				_, err := tryStartBroker(t, disk, settings)
				if err == nil || !slices.ContainsFunc(strings.Split(want, "|"), func(part string) bool { return strings.Contains(err.Error(), part) }) {
					t.Errorf("the start returned %v", err)
				}
				if diff := cmp.Diff(before, readTree(t, disk, "/")); diff != "" {
					t.Errorf("the refused start changed files:\n%s", diff)
				}
			})
		})
	}
}

func TestDirectoriesAreAddedAndMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startWithTwoTopics(t, disk).shutdown()
		formatRest(t, disk, withDirs("/one,/two,/three"))
		w := startBroker(t, disk, withDirs("/one,/two,/three"))
		w.addRecords("c", 0, 5)
		w.setBrokerConfig("cordoned.log.dirs", "/one,/three")
		cl := w.client()
		_, err := kadm.NewClient(cl).CreateTopic(t.Context(), 2, 1, nil, "empty")
		mustSucceed(t, err, w.askForMove("a", "/two"))
		cl.Close()
		if err := w.askForMove("b", "/one"); !errors.Is(err, kerr.InvalidReplicaAssignment) {
			t.Errorf("a move to a cordoned directory: %v", err)
		}
		time.Sleep(time.Second)
		w.expectDirs(map[string]string{"/one": "", "/two": "a-0 b-0 empty-0 empty-1", "/three": "c-0"})
		w.setBrokerConfig("cordoned.log.dirs", "")
		w.shutdown()

		for _, name := range []string{"a-0", "b-0", "empty-0", "empty-1"} {
			mustSucceed(t, disk.Rename("/two/"+name, "/three/"+name))
		}
		w = startBroker(t, disk, withDirs("/three"))
		w.addRecords("b", 20, 22)
		w.expectRecords("a", 20)
		w.expectRecords("b", 22)
		if strings.Contains(w.log.String(), "level=ERROR") {
			t.Errorf("the log has an error:\n%s", w.log)
		}
	})
}

func TestRepairReadsAllDirectories(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		startWithTwoTopics(t, disk).shutdown()
		mustSucceed(t, disk.RemoveAll("/meta/"+metadataDir))
		if _, err := tryStartBroker(t, disk, withDirs("/one,/two")); err == nil || !strings.Contains(err.Error(), "repair-metadata --config") {
			t.Fatalf("the start returned %v", err)
		}
		mustSucceed(t, offline.RepairMetadata(memConfig(disk, withDirs("/one,/two")), true, new(strings.Builder)))
		w := startBroker(t, disk, withDirs("/one,/two"))
		w.expectRecords("a", 20)
		w.expectRecords("b", 20)
	})
}

const moveThrottle = "replica.alter.log.dirs.io.max.bytes.per.second"

func TestThrottledMoveSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startWithTwoTopics(t, disk)
		w.setBrokerConfig(moveThrottle, "100") // The log has about 1,400 bytes.
		mustSucceed(t, w.askForMove("a", "/two"), w.askForMove("b", "/one"))
		time.Sleep(5 * time.Second)
		mustSucceed(t, w.askForMove("b", "/two")) // This cancels its move.
		time.Sleep(time.Second)
		w.shutdown()

		w = startBroker(t, disk, withDirs("/one,/two"))
		time.Sleep(10 * time.Second)
		w.addRecords("a", 20, 22)
		w.expectDirs(map[string]string{"/one": "a-0", "/two": "a-0(future) b-0"})
		time.Sleep(2 * time.Minute)
		w.expectDirs(map[string]string{"/one": "", "/two": "a-0 b-0"})
		w.addRecords("a", 22, 25)
		w.expectRecords("a", 25)
		for name := range readTree(t, disk, "/one") {
			if strings.Contains(name, "/") && !strings.HasPrefix(name, logstore.WALFolder) {
				t.Errorf("/one still has %s", name)
			}
		}
	})
}

// TestQueuedMoveSurvivesRestart restarts the broker while the second move still waits for the first one.
func TestQueuedMoveSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		w := startWithTwoTopics(t, disk)
		w.setBrokerConfig(moveThrottle, "100")
		mustSucceed(t, w.askForMove("a", "/two"), w.askForMove("b", "/one"))
		time.Sleep(5 * time.Second)
		w.shutdown()

		w = startBroker(t, disk, withDirs("/one,/two"))
		time.Sleep(2 * time.Minute)
		w.expectDirs(map[string]string{"/one": "b-0", "/two": "a-0"})
		w.expectRecords("a", 20)
	})
}

// powerCuts collects what a disk would hold after a power cut at several moments.
type powerCuts struct {
	mu    sync.Mutex // A hook runs on each goroutine of the broker that uses the disk.
	disks []*vfs.MemFS
}

func (c *powerCuts) add(disk *vfs.MemFS) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.disks = append(c.disks, disk.SimulateCrash(nil, vfs.CrashLoseAll))
}

// TestPowerCutDuringMove cuts the power before each change that a move makes to a disk. The next start must serve
// all synced records and no deleted one. If a disk is missing, it must not serve the partition as shorter.
func TestPowerCutDuringMove(t *testing.T) {
	slow.Test(t)
	var cuts powerCuts
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		w := startWithTwoTopics(t, faults)
		cl := w.client()
		_, err := kadm.NewClient(cl).DeleteRecords(t.Context(), offsetAt("a", 5))
		mustSucceed(t, err)
		cl.Close()
		w.shutdown()
		w = startBroker(t, faults, withDirs("/one,/two"))
		faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if (c.Op == vfs.OpRename || c.Op == vfs.OpSyncDir || c.Op == vfs.OpSync) && !strings.Contains(c.Path, "probe") {
				cuts.add(disk)
			}
		})
		mustSucceed(t, w.askForMove("a", "/two"))
		time.Sleep(900 * time.Millisecond)
		faults.SetBeforeCallHook(nil)
		cuts.add(disk)
		w.expectDirs(map[string]string{"/one": "", "/two": "a-0 b-0"})
	})
	expectWholeOrOffline(t, cuts.disks, 5)
}

// expectWholeOrOffline starts a node on each of the disks, also without one of its directories. Topic a must have the
// offsets from "first" to 20, or be offline while a directory is missing.
func expectWholeOrOffline(t *testing.T, cuts []*vfs.MemFS, first int64) {
	t.Helper()
	for i, cut := range cuts {
		for _, missing := range []string{"", "/one", "/two"} {
			synctest.Test(t, func(t *testing.T) {
				disk := vfs.CloneMemFileSystems(cut)[0]
				if missing != "" {
					mustSucceed(t, disk.RemoveAll(missing))
				}
				w := startBroker(t, disk, withDirs("/one,/two"))
				time.Sleep(time.Second)
				cl := w.client(kgo.RequestRetries(0))
				defer cl.Close()
				starts, _ := kadm.NewClient(cl).ListStartOffsets(t.Context(), "a")
				ends, _ := kadm.NewClient(cl).ListEndOffsets(t.Context(), "a")
				start, _ := starts.Lookup("a", 0)
				end, served := ends.Lookup("a", 0)
				if (missing == "" || served && end.Err == nil) && (start.Offset != first || end.Offset != 20) {
					t.Fatalf("after cut %d of %d, without %q, a has the offsets %+v to %+v:\n%s", i, len(cuts), missing, start, end, w.log)
				}
			})
		}
	}
}

// TestStopDuringAnnouncedMove stops a node before it hears that the metadata names the new directory. It then cuts the
// power before each change of the next start, which has to correct the metadata.
func TestStopDuringAnnouncedMove(t *testing.T) {
	slow.Test(t)
	var cuts powerCuts
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		faults := vfs.NewFaultFS(disk)
		startWithTwoTopics(t, disk).shutdown()
		settings := withDirs("/one,/two")
		settings["controlled.shutdown.enable"] = "false"
		w := startBroker(t, faults, settings)
		faults.SetBeforeSyncHook(func(c vfs.FileSystemCall) {
			if strings.HasPrefix(c.Path, "/meta/") && strings.HasSuffix(c.Path, ".log") {
				time.Sleep(time.Second)
			}
		})
		mustSucceed(t, w.askForMove("a", "/two"))
		time.Sleep(500 * time.Millisecond)
		w.shutdown()
		if _, err := disk.Stat("/one/a-0"); err != nil {
			t.Fatalf("the move has ended: %v", err)
		}
		cuts.add(disk)
		faults.SetBeforeSyncHook(func(vfs.FileSystemCall) { cuts.add(disk) })
		w = startBroker(t, faults, settings)
		time.Sleep(time.Second)
		faults.SetBeforeCallHook(nil)
		w.shutdown()

		w = startBroker(t, disk, settings)
		w.expectDirs(map[string]string{"/one": "a-0", "/two": "b-0"})
		two, err := logstore.Open(logstore.Options{Dir: "/two", FS: disk.SimulateCrash(nil, vfs.CrashKeepAll)})
		mustSucceed(t, err)
		defer two.CloseWithoutFlush()
		if _, awaits := two.Fact(logstore.AwaitsLogs); awaits {
			t.Error("/two still awaits a log")
		}
	})
	expectWholeOrOffline(t, cuts.disks, 0)
}

// measuredDisk reports a volume of 100 MiB, and the free space that a test sets for /two.
type measuredDisk struct {
	vfs.FS

	free *atomic.Int64
}

func (d measuredDisk) Usage(path string) (total, usable int64, err error) {
	if path == "/two" {
		return 100 << 20, d.free.Load(), nil
	}
	return 100 << 20, 50 << 20, nil
}

func TestFullDiskRefusesOnlyProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := measuredDisk{vfs.NewMemFS(), new(atomic.Int64)}
		disk.free.Store(50 << 20)
		w := startWithTwoTopics(t, disk)
		cl := w.client()
		defer cl.Close()
		mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsetAt("b", 1)))
		for n := range int32(3) {
			_, err := kadm.NewClient(cl).AlterBrokerReplicaLogDirs(t.Context(), 1, kadm.AlterReplicaLogDirsReq{"/two": {offsetsTopic: {n: {}}}})
			mustSucceed(t, err)
		}
		time.Sleep(time.Second)
		disk.free.Store(5 << 20)
		time.Sleep(2 * time.Second)

		b := batch.NewBuilder(batch.DefaultHeaderFields(0, -1))
		b.Append(time.Now().UnixMilli(), nil, []byte("refused"))
		got := sendAndValidate(t, w, &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "b", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b.Build()}}},
		}}).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if got.ErrorCode != kerr.KafkaStorageError.Code || got.ErrorMessage == nil || !strings.Contains(*got.ErrorMessage, "the disk is full: log directory /two") {
			t.Errorf("a produce got %+v", got)
		}
		mustSucceed(t, kadm.NewClient(cl).CommitAllOffsets(t.Context(), "g", offsetAt("b", 2)))
		w.addRecords("a", 20, 21)
		w.expectRecords("b", 20)

		disk.free.Store(7 << 20)
		w.addRecords("b", 20, 21)
		w.expectRecords("b", 21)
	})
}

func TestMoveThatCannotFitIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := measuredDisk{vfs.NewMemFS(), new(atomic.Int64)}
		disk.free.Store(50 << 20)
		w := startWithTwoTopics(t, disk)
		mustSucceed(t, w.askForMove("b", "/one"))
		time.Sleep(time.Second)
		w.setBrokerConfig(moveThrottle, "1")
		disk.free.Store(5<<20 + 2000) // Beside the reserve, one log of about 1,400 bytes fits.
		time.Sleep(2 * time.Second)
		mustSucceed(t, w.askForMove("a", "/two"), w.askForMove("a", "/two"))
		if err := w.askForMove("b", "/two"); !errors.Is(err, kerr.KafkaStorageError) || !strings.Contains(w.log.String(), "does not fit") {
			t.Errorf("the second move got %v:\n%s", err, w.log)
		}
		w.expectDirs(map[string]string{"/one": "a-0 b-0", "/two": "a-0(future)"})
	})
}

// TestFollowerWithoutItsDiskDelaysNoProducer takes the disk of an idle follower. Its leader must not wait for it,
// although it has all records and its broker runs.
func TestFollowerWithoutItsDiskDelaysNoProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestCluster(t)
		maps.Copy(n.extra, withDirs("/one,/two"))
		n.launchThreeNodes("broker,controller")
		cl := n.client(2)
		for _, topic := range []string{"a", "b"} {
			_, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
				Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
				ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2, 3, 1}}},
			}}}).RequestWith(t.Context(), cl)
			mustSucceed(t, err)
			produce(t, cl, topic, 0, 10)
		}
		time.Sleep(time.Second)
		topic := "b" // Each disk gets one of the two.
		if _, err := n.disks[1].Stat("/two/a-0"); err == nil {
			topic = "a"
		}
		mustSucceed(t, n.disks[1].Remove("/two/meta.properties"))
		time.Sleep(6 * time.Second)
		began := time.Now()
		produce(t, cl, topic, 10, 11)
		took := time.Since(began)
		topics, err := n.admin(3).ListTopics(t.Context())
		if p := topics[topic].Partitions[0]; err != nil || len(p.ISR) != 2 || took > time.Second {
			t.Errorf("a produce took %v, and the partition is %+v: %v", took, p, err)
		}
	})
}

// TestDiskFaultMovesOnlyItsLeaders harms the second disk of node 1, which leads partitions on both disks.
func TestDiskFaultMovesOnlyItsLeaders(t *testing.T) {
	for name, tc := range map[string]struct {
		harm   func(*vfs.FaultFS, *atomic.Int64, <-chan struct{})
		within time.Duration
	}{
		"it becomes read-only": {func(f *vfs.FaultFS, _ *atomic.Int64, _ <-chan struct{}) {
			f.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "two/*", Times: -1, Err: syscall.EROFS})
		}, 5 * time.Second},
		// Only the probe hangs, because the clock of synctest stands still while a goroutine waits for a mutex.
		"it hangs": {func(f *vfs.FaultFS, _ *atomic.Int64, end <-chan struct{}) {
			f.SetBeforeSyncHook(func(c vfs.FileSystemCall) {
				if c.Path == "/two/.moldau_probe" {
					<-end
				}
			})
		}, 35 * time.Second},
		"it fills": {func(_ *vfs.FaultFS, free *atomic.Int64, _ <-chan struct{}) { free.Store(1) }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end, free := make(chan struct{}), new(atomic.Int64)
				t.Cleanup(func() { close(end) })
				free.Store(50 << 20)
				n := newTestCluster(t)
				n.disks[1] = vfs.NewMemFS()
				faults := vfs.NewFaultFS(measuredDisk{n.disks[1], free})
				n.faults = map[int]vfs.FS{1: faults}
				maps.Copy(n.extra, withDirs("/one,/two"))
				n.launchThreeNodes("broker,controller")
				cl := n.client(2)
				for _, topic := range []string{"a", "b"} {
					_, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
						Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
						ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}},
					}}}).RequestWith(t.Context(), cl)
					mustSucceed(t, err)
					produce(t, cl, topic, 0, 10)
				}
				time.Sleep(time.Second)
				if got := describeDirs(t, cl, 1); got["/two"] != "b-0" {
					t.Fatalf("node 1 has %v", got)
				}

				tc.harm(faults, free, end)
				time.Sleep(time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				written := make(chan error, 1)
				n.client(2).Produce(ctx, &kgo.Record{Topic: "b", Value: []byte("10")}, func(_ *kgo.Record, err error) { written <- err })
				time.Sleep(tc.within - time.Second)
				topics, err := n.admin(3).ListTopics(t.Context())
				mustSucceed(t, err, <-written)
				a, b := topics["a"].Partitions[0], topics["b"].Partitions[0]
				if a.Leader != 1 || len(a.ISR) != 3 || b.Leader != 2 || slices.Contains(b.ISR, 1) {
					t.Fatalf("after %v, a has %+v and b has %+v:\n%s", tc.within, a, b, n.all[1].log)
				}
				produce(t, cl, "a", 10, 12)

				n.stopNode(1)
				n.faults = nil
				n.launch(1, "broker,controller")
				n.awaitReady(1)
				time.Sleep(10 * time.Second)
				topics, err = n.admin(3).ListTopics(t.Context())
				if b := topics["b"].Partitions[0]; err != nil || len(b.ISR) != 3 {
					t.Errorf("after a restart b has %+v: %v", b, err)
				}
			})
		})
	}
}

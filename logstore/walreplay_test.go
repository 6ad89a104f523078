package logstore

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const firstSegment = dataDir + "/t-0/00000000000000000000.log"

// confirmLastFrame does what a store does when it becomes idle.
func confirmLastFrame(s *Store) {
	s.syncer.mu.Lock()
	s.syncer.mu.lastEntries = t0
	s.syncer.confirmIfIdleLocked()
	s.syncer.mu.Unlock()
	s.RunRound()
}

func runCheckpoint(t *testing.T, s *Store) {
	t.Helper()
	mustSucceed(t, s.syncer.checkpoint())
}

// The power cut takes all that only the write-ahead log has, and that has ranges, a mark, a fence and a released file.
func TestEachFlippedBitOfTheWAL(t *testing.T) {
	slow.Test(t)
	disk := vfs.NewMemFS()
	s := openSynced(t, disk, tinyWAL)
	logs := createLogs(t, s, 2)
	appendDurably(t, "released", logs...)
	runCheckpoint(t, s)
	s.syncer.opt.CheckpointBytes = 1 << 20
	appendDurably(t, "fenced", logs[0])
	mustSucceed(t, logs[0].Truncate(0))
	appendDurably(t, strings.Repeat("direct", 30), logs[1])
	appendDurably(t, "logged", logs...)
	confirmLastFrame(s)
	want, err := storedBatches(s)
	mustSucceed(t, err)

	disk, losses := disk.SimulateCrash(nil, vfs.CrashLoseAll), 0
	for _, name := range []string{"0", "1"} {
		path := dataDir + "/" + WALFolder + "/" + name
		content, err := vfs.ReadFile(disk, path)
		mustSucceed(t, err)
		for position := range content {
			// Package wal flips all eight bits. No checksum covers the zeros at the end of a block.
			if len(bytes.TrimRight(content[position:(position/4096+1)*4096], "\x00")) == 0 {
				continue
			}
			harmed := disk.SimulateCrash(nil, vfs.CrashKeepAll)
			corruptFile(t, harmed, path, func(b []byte) []byte { b[position] ^= 1 << (position % 8); return b })
			after := openSynced(t, harmed, manualWAL)
			var got []string
			for _, l := range after.Logs() {
				for b, err := range l.Batches(0, l.EndOffset()) {
					if err == nil {
						got = append(got, string(b))
					}
				}
			}
			isRevived := slices.ContainsFunc(got, func(b string) bool { return !slices.Contains(want, b) })
			if isRevived || !slices.Equal(got, want) && !after.MayHaveLostCommits() {
				t.Fatalf("byte %d of file %s leaves %d of %d batches; one has come back: %v", position, name, len(got), len(want), isRevived)
			} else if after.MayHaveLostCommits() {
				losses++
			}
		}
	}
	if losses == 0 {
		t.Error("no flipped bit counts as a loss")
	}
}

// A corruption of an acknowledged batch must not pass for a torn write, which would take the later batches with it.
func TestCorruptionAfterPowerCutIsNoTornWrite(t *testing.T) {
	for name, c := range map[string]struct {
		sync      func(*Store, *Log)
		isCorrupt bool
	}{
		"the write-ahead log has the batch, and repairs it": {func(_ *Store, l *Log) { appendDurably(t, "value", l) }, false},
		"a later range shows that the batch was synced": {func(_ *Store, l *Log) {
			mustSucceed(t, l.Flush())
			appendDurably(t, "value", l)
		}, true},
		"the mark of a direct sync shows it": {func(s *Store, l *Log) {
			appendDurably(t, strings.Repeat("x", 200), l)
			confirmLastFrame(s)
		}, true},
		"the seal of a checkpoint shows it": {func(s *Store, l *Log) {
			appendDurably(t, "value", l)
			runCheckpoint(t, s)
		}, true},
	} {
		disk := vfs.NewMemFS()
		s := openSynced(t, disk, tinyWAL)
		l := createLogs(t, s, 1)[0]
		mustAppend(t, l, plainBatch(1, t0, "value"))
		c.sync(s, l)
		after := disk.SimulateCrash(nil, vfs.CrashKeepAll)
		corruptFile(t, after, firstSegment, func(b []byte) []byte { b[65] ^= 1; return b })
		if l, _ = openSynced(t, after, manualWAL).Log("t", 0); l.EndOffset() != 2 || (l.Corruption() != nil) != c.isCorrupt {
			t.Errorf("%s: the log ends at %d, and its corruption is %v", name, l.EndOffset(), l.Corruption())
		}
	}
}

func TestReplayOverwritesNoOtherRecords(t *testing.T) {
	other := plainBatch(1, t0, "another value")
	for name, c := range map[string]struct {
		change func(vfs.FS) error
		want   []byte // The content of the segment afterwards.
	}{
		"the segment has another batch": {func(disk vfs.FS) error { return vfs.WriteFileAtomic(disk, firstSegment, other) }, other},
		"the directory has another topic": {func(disk vfs.FS) error {
			id := checkpoint.EncodeTopicID(kafkaid.ID{255, 255, 255})
			return errors.Join(vfs.WriteFileAtomic(disk, firstSegment, nil), vfs.WriteFileAtomic(disk, dataDir+"/t-0/partition.metadata", id))
		}, nil},
		"Apache Kafka has run": {func(disk vfs.FS) error {
			return errors.Join(vfs.WriteFileAtomic(disk, firstSegment, nil), vfs.WriteFileAtomic(disk, dataDir+"/"+checkpoint.HighWatermarks, []byte("0\n1\nt 0 0\n")))
		}, nil},
		"a file of the write-ahead log is missing": {func(disk vfs.FS) error {
			return errors.Join(vfs.WriteFileAtomic(disk, firstSegment, nil), disk.Remove(dataDir+"/"+WALFolder+"/1"))
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			l := createLogs(t, openSynced(t, disk, manualWAL), 1)[0]
			appendDurably(t, "value", l, l)
			disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
			mustSucceed(t, c.change(disk))
			for start := range 2 { // The first start ends before the broker has noted the loss.
				s := mustOpen(t, Options{Dir: dataDir, FS: disk, Sync: manualWAL})
				got, err := vfs.ReadFile(disk, firstSegment)
				if mustSucceed(t, err); !bytes.Equal(got, c.want) || !s.MayHaveLostCommits() {
					t.Errorf("start %d: the segment has %d bytes, want %d; a loss: %v", start, len(got), len(c.want), s.MayHaveLostCommits())
				}
				closeWithoutFlush(t, s)
			}
			if _, err := disk.Stat(dataDir + "/" + wal.KeptPrefix + "0"); err != nil {
				t.Errorf("the entries are not kept: %v", err)
			}
		})
	}
}

func TestPowerCutRightAfterAMigrationLosesNothing(t *testing.T) {
	disk := vfs.NewMemFS()
	s := openSynced(t, disk, manualWAL)
	appendDurably(t, "old", createLog(t, s, "old", 0, kafkaid.ID{7, 7, 7}, Config{}))
	mustSucceed(t, s.Close(1))
	mustSucceed(t, vfs.WriteFileAtomic(disk, dataDir+"/"+checkpoint.HighWatermarks, []byte("0\n1\nold 0 1\n"))) // As Apache Kafka writes it.
	appendDurably(t, "new", createLogs(t, openSynced(t, disk, manualWAL), 1)...)
	if end := endAfterPowerCut(t, disk); end != 1 {
		t.Errorf("the log ends at %d", end)
	}
}

func TestReplayRevivesNothingThatExpiredOnAFullDisk(t *testing.T) {
	config := Config{SegmentBytes: 200, Delete: true, RetentionBytes: 1, RetentionAge: -1}
	mem := vfs.NewMemFS()
	disk := vfstest.NewFillingDisk(mem)
	s, err := tryOpenStoreWith(Options{Dir: dataDir, FS: disk, Sync: manualWAL}, config)
	mustSucceed(t, err)
	l := createLog(t, s, "t", 0, testID, config)
	for l.SegmentCount() < 4 {
		appendDurably(t, "value", l)
	}
	commitAll(l)
	mustSucceed(t, l.Flush())
	recordSeals(l)
	mustSucceed(t, s.journal.Sync())
	disk.FillAfter(0)
	if err := s.ApplyRetention(t0); !vfs.IsNoSpace(err) || l.SegmentCount() != 1 {
		t.Fatalf("retention leaves %d segments, and returns %v", l.SegmentCount(), err)
	}
	s.runDueDeletions(time.Now().Add(time.Hour))
	start := l.StartOffset()
	s, err = tryOpenStoreWith(Options{Dir: dataDir, FS: mem.SimulateCrash(nil, vfs.CrashKeepAll), Sync: manualWAL}, config)
	mustSucceed(t, err)
	if l, _ = s.Log("t", 0); l.Corruption() != nil || l.StartOffset() < start {
		t.Errorf("after a kill, the log begins at %d, want %d; the corruption is %v", l.StartOffset(), start, l.Corruption())
	}
}

func TestReplayNeedsNoJournal(t *testing.T) {
	disk := vfs.NewMemFS()
	l := createLogs(t, openSynced(t, disk, manualWAL), 1)[0]
	appendDurably(t, "value", l, l)
	disk = disk.SimulateCrash(nil, vfs.CrashLoseAll)
	mustSucceed(t, disk.Remove(dataDir+"/"+JournalFile))
	if l, ok := openSynced(t, disk, manualWAL).Log("t", 0); !ok || l.EndOffset() != 2 || l.TopicID() != testID {
		t.Error("the log has not come back with its records and its topic id")
	}
}

func TestVerifyReadsTheWAL(t *testing.T) {
	verify := func(disk vfs.FS) (worst Severity) {
		r := NewUnlockedDirReader(disk, dataDir)
		v := NewDirVerifier(r)
		dirs, err := r.ListPartitionDirs()
		mustSucceed(t, err)
		for _, d := range dirs {
			mustSucceed(t, v.Verify(d, false, func(int) error { return nil }))
		}
		for _, f := range v.Findings {
			if worst == "" || worst == Note {
				worst = f.Severity
			}
		}
		return worst
	}
	disk, rng := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 2))
	s := openSynced(t, disk, manualWAL)
	l := createLogs(t, s, 1)[0]
	mustSucceed(t, l.CreateFiles())
	for range 30 {
		appendDurably(t, "value", l)
	}
	l.SetHighWatermark(30)
	mustSucceed(t, s.writeHighWatermarks())
	for _, mode := range slices.Repeat(vfs.CrashModes(), 5) {
		if got := verify(disk.SimulateCrash(rng, mode)); got != Note {
			t.Fatalf("%v: the worst finding is %q, want a note", mode, got)
		}
	}
	corruptFile(t, disk, dataDir+"/"+WALFolder+"/0", func(b []byte) []byte { b[4096+100] ^= 1; return b })
	if got := verify(disk); got != Corrupt {
		t.Errorf("with a corrupt frame, the worst finding is %q", got)
	}
}

// A checkpoint and a replay of so many logs sync the whole file system, if the real one allows that.
func TestCheckpointAndReplayOfManyLogs(t *testing.T) {
	slow.Test(t)
	o := Options{Dir: t.TempDir(), Sync: SyncOptions{Mode: SyncAlways, CheckpointInterval: time.Millisecond}}
	s, err := tryOpenStoreWith(o, Config{})
	mustSucceed(t, err)
	logs := createLogs(t, s, manyLogs)
	appendDurably(t, "synced in place", logs...)
	runCheckpoint(t, s)
	syncedBytes := logs[0].Size()
	appendDurably(t, "logged", logs...)
	closeWithoutFlush(t, s)
	for _, l := range logs {
		seg := l.state.Load().activeSegment()
		if synced, _, _ := seg.Marks(); synced.Position != syncedBytes || l.sync.isNew.Load() {
			t.Fatalf("the checkpoint has synced %d bytes of %s, want %d and its creation", synced.Position, l.name(), syncedBytes)
		}
		mustSucceed(t, os.Truncate(seg.DataFilePath(), syncedBytes))
	}
	s, err = tryOpenStoreWith(o, Config{})
	mustSucceed(t, err)
	defer closeWithoutFlush(t, s)
	if got, err := storedBatches(s); err != nil || len(got) != 2*manyLogs {
		t.Errorf("the logs have %d batches, want %d: %v", len(got), 2*manyLogs, err)
	}
}

// appendingVolume is a file system that can be synced at once. The logs get more records during that sync.
type appendingVolume struct {
	io.Closer

	duringSync func()
}

func (appendingVolume) ContainsDir(string) bool { return true }
func (v appendingVolume) SyncAll() error        { v.duringSync(); return nil }

func TestCheckpointOfManyBusyLogsSyncsNoSingleLog(t *testing.T) {
	faults := vfs.NewFaultFS(vfs.NewMemFS())
	s := openSynced(t, faults, manualWAL)
	logs := createLogs(t, s, manyLogs)
	appendDurably(t, "value", logs...)
	s.lock = appendingVolume{s.lock, func() { appendDurably(t, "value", logs...) }}
	syncs := countSyncs(faults)
	if runCheckpoint(t, s); syncs.Load() > 4 { // Those of one round, of the seals, and of the two frames that release the file.
		t.Errorf("the checkpoint has made %d syncs besides that of the file system", syncs.Load())
	}
}

// Only the journal has a leader epoch that begins in a gap. So the round must sync the journal, too.
func TestGapAndItsEpochsSurvivePowerCut(t *testing.T) {
	disk := vfs.NewMemFS()
	l := createLogs(t, openSynced(t, disk, manualWAL), 1)[0]
	appendDurably(t, "value", l)
	b := plainBatch(1, t0, "after a gap")
	b.SetBaseOffset(10)
	b.SetLeaderEpoch(5)
	mustSucceed(t, l.AppendAsFollower(t0, b, EpochEntry{Epoch: 3, Start: 4}, EpochEntry{Epoch: 5, Start: 8}))
	mustSucceed(t, l.WaitDurable(t.Context(), 11))
	after, _ := openSynced(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), manualWAL).Log("t", 0)
	if after.EndOffset() != 11 || len(l.Epochs()) != 3 || !slices.Equal(after.Epochs(), l.Epochs()) {
		t.Errorf("a power cut leaves the end %d and the epochs %v, want 11 and %v", after.EndOffset(), after.Epochs(), l.Epochs())
	}
}

// The frames that are left look like a whole write-ahead log, as after an interrupted copy of the directory.
func TestLostEndOfTheWALIsReported(t *testing.T) {
	disk := vfs.NewMemFS()
	s := openSynced(t, disk, manualWAL)
	l := createLogs(t, s, 1)[0]
	for range 6 {
		appendDurably(t, "value", l)
	}
	mustSucceed(t, s.RunMaintenance(time.Now()))
	change := func(how func([]byte) []byte) func(*vfs.MemFS) {
		return func(disk *vfs.MemFS) { corruptFile(t, disk, dataDir+"/"+WALFolder+"/0", how) }
	}
	for name, harm := range map[string]func(*vfs.MemFS){
		"intact":     func(*vfs.MemFS) {},
		"truncated":  change(func(b []byte) []byte { return b[:3*4096] }),
		"last frame": change(func(b []byte) []byte { clear(b[6*4096:]); return b }),
		"missing":    func(disk *vfs.MemFS) { mustSucceed(t, disk.RemoveAll(dataDir+"/"+WALFolder)) },
	} {
		after := disk.SimulateCrash(nil, vfs.CrashLoseAll)
		harm(after)
		findings := NewDirVerifier(NewUnlockedDirReader(after, dataDir)).Findings
		isFound := slices.ContainsFunc(findings, func(f Finding) bool { return f.Severity == Corrupt })
		if isReported, want := openSynced(t, after, manualWAL).MayHaveLostCommits(), name != "intact"; isFound != want || isReported != want {
			t.Errorf("%s: the startup reports a loss: %v; the findings are %v", name, isReported, findings)
		}
	}
}

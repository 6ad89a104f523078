package logstore

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestJournalTellsTheSame checks that a log opens with the same state whether the journal is valid, missing, corrupt or out of date.
func TestJournalTellsTheSame(t *testing.T) {
	disk := vfs.NewMemFS()
	cfg := Config{SegmentBytes: 300, ProducerIDExpiry: 1 << 62}
	s, l := openLog(t, disk, cfg)
	l.AssignEpoch(3)
	for i := range int32(10) {
		mustAppend(t, l, producerBatch(1, 0, i*2, 2, i > 5, t0))
	}
	mustAppend(t, l, markerBatch(1, 0, false, t0))
	l.SetHighWatermark(15)
	if err := l.AdvanceStartOffset(5); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)

	open := func(fs vfs.FS, wantReads bool) [6]any {
		t.Helper()
		fault := vfs.NewFaultFS(fs)
		fault.StartTrace(dataDir, vfs.OpOpen)
		s, l := openLog(t, fault, cfg)
		if read := strings.Contains(fault.DrainTrace(), "t-0/"+checkpoint.LeaderEpochs); read != wantReads {
			t.Errorf("files of the log read: %v", read)
		}
		list, err := abortedTxns(l, 0, 100)
		if err != nil {
			t.Fatal(err)
		}
		got := [6]any{l.LocalStartOffset(), [2]logPosition{l.state.Load().hw, l.state.Load().end}, l.mu.epochs, l.ProducerStates(), list, readToEnd(t, l, l.LocalStartOffset(), 1000)}
		mustAppend(t, l, plainBatch(1, t0, "after"))
		closeStore(t, s)
		if err := logstoretest.VerifyPartitionDir(fs, l.Dir(), true); err != nil {
			t.Error(err)
		}
		return got
	}
	without := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	if err := without.Remove(dataDir + "/" + JournalFile); err != nil {
		t.Fatal(err)
	}
	corrupt := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	corruptFile(t, corrupt, dataDir+"/"+JournalFile, func(b []byte) []byte { b[100]++; return b })
	changed := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	changed.SetClock(func() time.Time { return t0.Add(1000 * time.Hour) })
	if err := changed.Remove(l.Dir() + "/00000000000000000000.index"); err != nil {
		t.Fatal(err)
	}
	want := open(without, true)
	for name, fs := range map[string]struct {
		*vfs.MemFS
		listed bool
	}{"with": {disk, false}, "damaged": {corrupt, true}, "directory changed": {changed, true}} {
		if diff := cmp.Diff(want, open(fs.MemFS, fs.listed)); diff != "" {
			t.Errorf("%s: (-without the journal +with)\n%s", name, diff)
		}
	}
}

// TestEpochWithoutBatchComesBack checks a leader epoch that has no batch yet, so that no
// file has it. After a restart, the first batch of that epoch
// must add it to the file.
func TestEpochWithoutBatchComesBack(t *testing.T) {
	fs := vfs.NewMemFS()
	s, l := openLog(t, fs, Config{})
	appendAt := func(epoch int32) {
		t.Helper()
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), epoch, 0); err != nil {
			t.Fatal(err)
		}
	}
	appendAt(0)
	if err := l.Flush(); err != nil { // Writes the leader epoch file before epoch 1 exists.
		t.Fatal(err)
	}
	l.AssignEpoch(1)
	closeStore(t, s)

	s, l = openLog(t, fs, Config{})
	appendAt(1)
	if epoch, end := l.EndOffsetForEpoch(0); l.LastEpoch() != 1 || epoch != 0 || end != 1 {
		t.Errorf("the epochs are %v", l.Epochs())
	}
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(fs, l.Dir(), true); err != nil {
		t.Error(err)
	}
}

// TestStartRemovesBothSignsOfACleanStop checks that durably. Otherwise a copy of the directory after a power cut would count as complete.
func TestStartRemovesBothSignsOfACleanStop(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	mustAppend(t, l, plainBatch(1, t0, "value"))
	closeStore(t, s)
	s = openStore(t, disk, Config{})
	closeWithoutFlush(t, s)
	for _, mode := range []vfs.CrashMode{vfs.CrashLoseAll, vfs.CrashKeepAll} {
		after := disk.SimulateCrash(nil, mode)
		_ = after.Remove(s.pathInDataDir(lockName))
		if _, clean := openStore(t, after, Config{}).WasCleanShutdown(); clean {
			t.Errorf("after a power cut, %v, the directory counts as stopped cleanly", mode)
		}
	}
}

// With many partitions, these files would be most of the time of the startup.
func TestStartAfterACrashCreatesNoFileInALog(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	mustAppend(t, l, plainBatch(1, t0, "value"))
	closeWithoutFlush(t, s)
	before, _ := disk.ReadDir(l.Dir())
	s = openStore(t, disk, Config{})
	if after, err := disk.ReadDir(l.Dir()); err != nil || len(after) != len(before) {
		t.Errorf("the log had the files %v, and has %v: %v", before, after, err)
	}
	closeStore(t, s)
	if after, err := disk.ReadDir(l.Dir()); err != nil || len(after) < len(before)+3 {
		t.Errorf("the clean shutdown has not written both indexes and a producer snapshot, but left %v: %v", after, err)
	}
}

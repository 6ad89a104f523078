package logstore

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestManifestTellsTheSame checks that a log opens with the same state whether the shutdown manifest
// is valid, missing, damaged or out of date.
func TestManifestTellsTheSame(t *testing.T) {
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
		got := [6]any{l.LocalStartOffset(), [3]logPosition{l.state.Load().stable, l.state.Load().hw, l.state.Load().end}, l.mu.epochs, l.ProducerStates(), list, readToEnd(t, l, l.LocalStartOffset(), 1000)}
		mustAppend(t, l, plainBatch(1, t0, "after"))
		closeStore(t, s)
		if err := logstoretest.VerifyPartitionDir(fs, l.Dir(), true); err != nil {
			t.Error(err)
		}
		return got
	}
	without := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	if err := without.Remove(dataDir + "/" + manifestName); err != nil {
		t.Fatal(err)
	}
	damaged := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	damageFile(t, damaged, dataDir+"/"+manifestName, func(b []byte) []byte { b[len(b)/2]++; return b })
	changed := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	changed.SetClock(func() time.Time { return t0.Add(1000 * time.Hour) })
	if err := changed.Remove(l.Dir() + "/00000000000000000000.index"); err != nil {
		t.Fatal(err)
	}
	want := open(without, true)
	for name, fs := range map[string]struct {
		*vfs.MemFS
		listed bool
	}{"with": {disk, false}, "damaged": {damaged, true}, "directory changed": {changed, true}} {
		if diff := cmp.Diff(want, open(fs.MemFS, fs.listed)); diff != "" {
			t.Errorf("%s: (-without manifest +with)\n%s", name, diff)
		}
	}
}

// FuzzManifest checks that the shutdown manifest decoder accepts or rejects any bytes without a
// panic, and that an accepted manifest survives a round trip.
func FuzzManifest(f *testing.F) {
	f.Add(encodeShutdownManifest(nil))
	f.Add(encodeShutdownManifest(map[partitionKey]shutdownManifestEntry{{"t", 3}: {
		topicID: testID, start: 1, hw: 6, end: 7, producers: true, epochs: checkpoint.LeaderEpochList{{Epoch: 1, Start: 2}},
		files: fileStatsByName{"00000000000000000000.log": {1, 2}, "partition.metadata": {3, 4}, "notes": {5, 6}},
	}}))
	f.Fuzz(func(t *testing.T, in []byte) {
		if len(in) >= 8 {
			setShutdownManifestChecksum(in)
		}
		all, err := decodeShutdownManifest(in)
		if err != nil {
			return
		}
		again, err := decodeShutdownManifest(encodeShutdownManifest(all))
		if diff := cmp.Diff(all, again, cmp.AllowUnexported(shutdownManifestEntry{}, partitionKey{}, fileSizeAndModTime{})); err != nil || diff != "" {
			t.Fatalf("%v\n%s", err, diff)
		}
	})
}

// TestEpochWithoutBatchComesBack checks a leader epoch that has no batch yet, so that it is in the
// shutdown manifest but not in the leader epoch file. After a restart, the first batch of that epoch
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
	if got := l.LastEpoch(); got != 1 {
		t.Errorf("newest epoch %d after a restart, want 1", got)
	}
	appendAt(1)
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(fs, l.Dir(), true); err != nil {
		t.Error(err)
	}
}

// TestManifestGoesWithMark checks that a start durably removes both the shutdown manifest and the
// clean shutdown file. A leftover manifest would be trusted wrongly if Apache Kafka used the
// directory next and shut down cleanly.
func TestManifestGoesWithMark(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	mustAppend(t, l, plainBatch(1, t0, "value"))
	closeStore(t, s)
	s = openStore(t, disk, Config{})
	closeWithoutFlush(t, s)
	for _, mode := range []vfs.CrashMode{vfs.CrashLoseAll, vfs.CrashKeepAll} {
		after := disk.SimulateCrash(nil, mode)
		for _, name := range []string{manifestName, checkpoint.CleanShutdown} {
			if _, err := after.Stat(s.pathInDataDir(name)); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s after a power cut, %v: %v", name, mode, err)
			}
		}
	}
}

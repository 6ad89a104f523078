package logstore

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestPausedLogKeepsTheFilesOfKafka checks that Apache Kafka could take the log after any crash, and that these files
// never look like a lost segment to us.
func TestPausedLogKeepsTheFilesOfKafka(t *testing.T) {
	paused := tieredConfig
	paused.CopyDisabled = true
	disk := vfs.NewMemFS()
	s, l := newTieredLog(t, disk)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.ApplyRetention(time.Now()))
	must(l.AdvanceStartOffset(2))
	dir, found := filepath.Dir(l.Dir()), FoundDir{PartitionDir: PartitionDir{l.topic, l.partition}, Name: filepath.Base(l.Dir())}
	closeStore(t, s)
	read := func(disk vfs.FS) KafkaTieredLog {
		r := NewUnlockedDirReader(disk, dir)
		starts, _ := r.LogStarts()
		k, err := r.KafkaTieredLog(found, starts[found.PartitionDir])
		must(err)
		return k
	}
	write := func(path, text string) { must(vfs.WriteFileAtomic(disk, filepath.Join(dir, path), []byte(text))) }
	write("log-start-offset-checkpoint", fmt.Sprintf("0\n1\n%s %d 2\n", l.topic, l.partition))
	write(found.Name+"/leader-epoch-checkpoint", "0\n3\n0 2\n1 3\n2 6\n")
	must(disk.Remove(filepath.Join(dir, JournalFile)))
	must(TakeOverTiered([]KafkaTieredLog{read(disk)}))
	must(disk.SyncDir(dir))

	faults := vfs.NewFaultFS(disk)
	crashed := crashAtEachChange(disk, faults, func() {
		s, l := openLog(t, faults, paused)
		b := plainBatch(1, time.Now(), "value")
		b.SetBaseOffset(9)
		b.SetLeaderEpoch(3)
		mustReplicate(t, l, b)
		closeStore(t, s)
	})
	for i, after := range crashed {
		if k := read(after); k.Start != 2 || k.LocalStart != 6 || !slices.Equal(k.Epochs, []EpochEntry{{Epoch: 0, Start: 2}, {Epoch: 1, Start: 3}}) {
			t.Fatalf("crash %d: Apache Kafka would find the log start %d, the local start %d and the epochs %v", i, k.Start, k.LocalStart, k.Epochs)
		}
		s, l := openLog(t, after, []Config{paused, tieredConfig}[i%2])
		if start, local := l.StartOffsets(); start != 2 || local != 6 || l.IsStartGuess() || l.Corruption() != nil || l.EpochForOffset(4) != 1 {
			t.Fatalf("crash %d: log start %d, local start %d, epochs %v, %v", i, start, local, l.Epochs(), l.Corruption())
		}
		closeWithoutFlush(t, s)
	}
}

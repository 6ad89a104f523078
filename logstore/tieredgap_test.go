package logstore

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// diskWithOlderFolder has a log with the offsets 6 to 8 on disk, and a checkpoint which says that the disk begins at 20.
func diskWithOlderFolder(t *testing.T) *vfs.MemFS {
	disk := vfs.NewMemFS()
	s, _ := newTieredLog(t, disk)
	if err := s.ApplyRetention(time.Now()); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s) // Only now are the files of the removed segments gone.
	s, l := openLog(t, disk, tieredConfig)
	closeWithoutFlush(t, s)
	if err := vfs.WriteFileAtomic(disk, filepath.Join(filepath.Dir(l.Dir()), checkpoint.LogStarts), []byte("0\n1\n"+l.topic+" 0 20\n")); err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestEpochGapLastsUntilALedgerFillsIt(t *testing.T) {
	disk := diskWithOlderFolder(t)
	faults := vfs.NewFaultFS(disk)
	withGap := []EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 3}, {Epoch: -1, Start: 6}, {Epoch: 5, Start: 20}}
	filled := []EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 3}, {Epoch: 4, Start: 7}}
	for i, after := range crashAtEachChange(disk, faults, func() { openLog(t, faults, tieredConfig) }) {
		s, l := openLog(t, after, tieredConfig)
		l.AssignEpoch(5)
		if diff := cmp.Diff(withGap, l.KnownEpochs()); diff != "" {
			t.Fatalf("crash %d: %s", i, diff)
		}
		l.AdoptLedger(0, filled)
		closeStore(t, s)
		s, l = openLog(t, after, tieredConfig)
		l.AssignEpoch(6)
		if diff := cmp.Diff(append(filled, EpochEntry{Epoch: 6, Start: 20}), l.KnownEpochs()); diff != "" {
			t.Fatalf("crash %d, with the ledger: %s", i, diff)
		}
		if data, err := l.dir.ReadFile(tieredName); err != nil || !strings.HasPrefix(string(data), "1 0 0 0 ") {
			t.Fatalf("the file must have no gap: %q, %v", data, err)
		}
		closeWithoutFlush(t, s)
	}
}

func TestEpochOnBothSidesClosesTheGap(t *testing.T) {
	_, l := openLog(t, diskWithOlderFolder(t), tieredConfig)
	b := plainBatch(1, time.Now(), "v")
	b.SetBaseOffset(20)
	b.SetLeaderEpoch(1)
	mustReplicate(t, l, b)
	if diff := cmp.Diff([]EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 3}}, l.KnownEpochs()); diff != "" {
		t.Error(diff)
	}
}

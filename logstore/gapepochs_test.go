package logstore

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// epochList takes pairs of an epoch and an offset.
func epochList(pairs ...int64) (list []EpochEntry) {
	for ; len(pairs) > 0; pairs = pairs[2:] {
		list = append(list, EpochEntry{Epoch: int32(pairs[0]), Start: pairs[1]})
	}
	return list
}

// batchesInEpochs returns a batch with one record for each pair of an epoch and an offset.
func batchesInEpochs(pairs ...int64) (batches []byte) {
	for _, e := range epochList(pairs...) {
		b := plainBatch(1, t0, "v")
		b.SetBaseOffset(e.Start)
		b.SetLeaderEpoch(e.Epoch)
		batches = append(batches, b...)
	}
	return batches
}

func TestFollowerTakesTheEpochsInGaps(t *testing.T) {
	for name, c := range map[string]struct {
		sent []EpochEntry
		want string
	}{
		"none are sent":         {nil, "[{1 0} {4 10} {6 20}]"},
		"begun and emptied":     {epochList(2, 1, 4, 5, 5, 12, 6, 20, 7, 21), "[{1 0} {2 1} {4 5} {5 12} {6 20}]"},
		"older than our last":   {epochList(0, 3), "[{1 0} {4 10} {6 20}]"},
		"newer than next batch": {epochList(5, 3), "[{1 0} {4 10} {6 20}]"},
		"before our last batch": {epochList(2, 0), "[{1 0} {2 1} {4 10} {6 20}]"},
	} {
		_, l := openLog(t, vfs.NewMemFS(), Config{Compact: true})
		mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(1, 0)))
		mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(4, 10, 6, 20), c.sent...))
		if got := fmt.Sprint(l.Epochs()); got != c.want {
			t.Errorf("%s: the epochs are %s, want %s", name, got, c.want)
		}
		if got := fmt.Sprint(l.EpochsAfter(-1, 20), l.EpochsAfter(6, 20)); got != "[{6 20}] []" {
			t.Errorf("%s: it would send %s", name, got)
		}
	}
}

func TestCrashKeepsTheEpochsInGaps(t *testing.T) {
	disk, config := vfs.NewMemFS(), Config{Compact: true}
	faults := vfs.NewFaultFS(disk)
	_, l := openLog(t, faults, config)
	sent, withBatches := epochList(1, 0, 2, 1, 4, 5, 5, 12, 6, 20), 0
	for i, after := range crashAtEachChange(disk, faults, func() { mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(4, 10, 6, 20), sent...)) }) {
		s, l := openLog(t, after, config)
		want := checkpoint.LeaderEpochList(sent)
		if want.TruncateFromEnd(l.EndOffset()); fmt.Sprint(l.Epochs()) != fmt.Sprint(want) || l.Corruption() != nil {
			t.Errorf("after crash %d the log ends at %d with the epochs %v: %v", i, l.EndOffset(), l.Epochs(), l.Corruption())
		}
		withBatches += min(len(want), 1)
		closeWithoutFlush(t, s)
	}
	if withBatches == 0 {
		t.Error("no crash has left a batch")
	}
}

func TestFailedAppendLeavesNoEpochsOfItsGap(t *testing.T) {
	faults := vfs.NewFaultFS(vfs.NewMemFS())
	s, l := openLog(t, faults, Config{Compact: true})
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(1, 0)))
	faults.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Times: 1, Err: syscall.ENOSPC})
	if l.AppendAsFollower(t0, batchesInEpochs(4, 10), epochList(2, 1)...) == nil {
		t.Fatal("the append has not failed")
	}
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(1, 1, 1, 2)))
	closeStore(t, s)
	if got := fmt.Sprint(ReadLeaderEpochs(faults, l.Dir())); got != "[{1 0}]" {
		t.Errorf("the file has the epochs %s", got)
	}
}

func TestCrashBringsNoTruncatedEpochIntoAGap(t *testing.T) {
	disk, config := vfs.NewMemFS(), Config{Compact: true}
	_, l := openLog(t, disk, config)
	mustSucceed(t, errors.Join(l.AppendAsFollower(t0, batchesInEpochs(1, 0, 2, 1)), l.Flush(), l.Truncate(1)))
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(3, 10), epochList(3, 10)...))
	if _, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashKeepAll), config); fmt.Sprint(l.Epochs()) != "[{1 0} {3 10}]" {
		t.Errorf("the epochs are %v", l.Epochs())
	}
}

func TestRefillKeepsTheEpochsInLaterGaps(t *testing.T) {
	disk, batches := vfs.NewMemFS(), batchesInEpochs(1, 0, 2, 10, 4, 30)
	_, l := openLog(t, disk, Config{Compact: true})
	mustSucceed(t, l.AppendAsFollower(t0, batches, epochList(3, 20, 4, 25)...))
	overwrite(t, disk, dataFileOf(l, 0), 0, make([]byte, len(batches)))
	if scrubAll(t, l); l.Corruption() == nil {
		t.Fatal("the log has no hole")
	}
	if err := refillFrom(l, batches); err != nil || l.Corruption() != nil || fmt.Sprint(l.Epochs()) != "[{1 0} {2 10} {3 20} {4 25}]" {
		t.Errorf("the epochs are %v, and the holes %v: %v", l.Epochs(), l.CorruptRanges(), err)
	}
}

func TestRecordsThatACrashBringsBackHaveTheirEpochs(t *testing.T) {
	for _, config := range []Config{{Compact: true}, {Compact: true, SegmentBytes: 100}} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, config)
		for i := range int64(4) {
			mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(min(i, 2), i)))
		}
		l.SetHighWatermark(4)
		closeStore(t, s)
		_, l = openLog(t, disk, config)
		mustSucceed(t, errors.Join(l.AdvanceStartOffset(3), l.AppendAsFollower(t0, batchesInEpochs(9, 10), epochList(5, 6)...), l.writeEpochs()))
		disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
		mustSucceed(t, disk.Remove(s.pathInDataDir(JournalFile))) // It has the new start offset.
		if _, l = openLog(t, disk, config); fmt.Sprint(l.Epochs()) != "[{0 0} {1 1} {2 2} {5 6} {9 10}]" {
			t.Errorf("the log starts at %d, and has the epochs %v", l.LocalStartOffset(), l.Epochs())
		}
	}
}

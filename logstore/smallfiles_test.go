package logstore

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// In this file, one of the small files beside the batches is lost or has a flipped bit, and must not be believed.

func mustRoll(t *testing.T, l *Log) {
	t.Helper()
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.rollPastCorruptRangesLocked(); err != nil {
		t.Fatal(err)
	}
}

// The log start lies within the only closed segment, so its first batch is deleted.
func TestLostFileOfEpochsIsMadeAgain(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	for offset, epoch := range []int32{1, 1, 1, 2, 2} {
		if offset == 4 {
			mustRoll(t, l)
		}
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), epoch, 0); err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(math.MaxInt64)
	if err := l.AdvanceStartOffset(1); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	s, _ = openLog(t, disk, Config{})
	closeWithoutFlush(t, s)
	_ = disk.Remove(l.filePath(checkpoint.LeaderEpochs))
	_, l = openLog(t, disk, Config{})
	if epoch, end := l.EndOffsetForEpoch(1); epoch != 1 || end != 3 {
		t.Errorf("the epoch %d ends at %d, want 3", epoch, end)
	}
}

// A stale log with too high a watermark would win the recovery by logs.
func TestRaisedHighWatermarkIsNotBelieved(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, 8, plainBatch(1, t0, "v"))
	l.SetHighWatermark(1)
	closeStore(t, s)
	s, _ = openLog(t, disk, Config{})
	closeWithoutFlush(t, s)
	corruptFile(t, disk, s.pathInDataDir(checkpoint.HighWatermarks), func(b []byte) []byte { return bytes.Replace(b, []byte("t 0 1"), []byte("t 0 5"), 1) })
	if _, l = openLog(t, disk, Config{}); l.HighWatermark() > 1 {
		t.Errorf("the high watermark is %d", l.HighWatermark())
	}
}

func TestJournalStandsInForLostFiles(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, 3, plainBatch(1, t0, "v"))
	l.SetHighWatermark(3)
	if err := l.AdvanceStartOffset(2); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	if err := disk.Remove(s.pathInDataDir(checkpoint.LogStarts)); err != nil {
		t.Fatal(err)
	}
	if _, l = openLog(t, disk, Config{}); l.StartOffset() != 2 {
		t.Errorf("the log begins at %d", l.StartOffset())
	}
}

// The disk was full when the segment was closed. Later its transaction index is lost.
func TestFailedSealIsWrittenLater(t *testing.T) {
	disk := vfs.NewMemFS()
	faulty := vfs.NewFaultFS(disk)
	s, l := openLog(t, faulty, corruptLogConfig)
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	if _, err := l.AppendMarker(t0, markerBatch(1, 0, false, t0), 1, 0); err != nil {
		t.Fatal(err)
	}
	faulty.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: JournalFile + "*", Times: -1, Err: syscall.ENOSPC})
	mustRoll(t, l)
	mustAppend(t, l, plainBatch(1, t0, "v"))
	l.SetHighWatermark(math.MaxInt64)
	if err := s.RunMaintenance(t0); !vfs.IsNoSpace(err) {
		t.Fatalf("the maintenance gives %v", err)
	}
	faulty.ClearRules()
	if err := errors.Join(s.RunMaintenance(t0.Add(time.Hour)), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	_ = disk.Remove(l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)))
	_, l = openLog(t, disk, corruptLogConfig)
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2}) {
		t.Errorf("the batches %v are delivered", deliverAsConsumer(t, l))
	}
}

func TestWrongTimeIndexDoesNotShortenTheLagOfCompaction(t *testing.T) {
	config := Config{Compact: true, MinCompactionLag: time.Hour}
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, config)
	appendCopies(t, l, 2, plainBatch(1, t0, "v"))
	mustRoll(t, l)
	mustAppend(t, l, plainBatch(1, t0, "v"))
	l.SetHighWatermark(math.MaxInt64)
	closeStore(t, s)
	_ = disk.Remove(path.Join(dataDir, JournalFile)) // It would tell.
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.TimeIndexSuffix)), func(b []byte) []byte { b[len(b)-12+3] &= b[len(b)-12+3] - 1; return b })
	_, l = openLog(t, disk, config)
	round, err := l.Store().cleaner.NewPass(t.Context(), CleanerConfig{}).PlanRound(cleanedLog{logAccess{l}}, t0)
	mustSucceed(t, err)
	if round.Plan.DirtyBytes > 0 {
		t.Errorf("the plan is %+v", round.Plan)
	}
}

// The start rebuilds an index that has no checksum, and loses its power at each sync of that work.
func TestInterruptedRebuildOfAnUnsealedIndexIsRepeated(t *testing.T) {
	slow.Test(t)
	stopped := newStoppedStory(t, "ra|p|p", true)
	_ = stopped.disk.Remove(path.Join(dataDir, JournalFile))
	var cuts []*vfs.MemFS
	faulty := vfs.NewFaultFS(stopped.disk)
	rng := rand.New(rand.NewPCG(1, 2))
	faulty.SetBeforeSyncHook(func(vfs.FileSystemCall) {
		for _, mode := range slices.Repeat(vfs.CrashModes(), 40) {
			cuts = append(cuts, stopped.disk.SimulateCrash(rng, mode))
		}
	})
	openLog(t, faulty, corruptLogConfig)
	faulty.SetBeforeSyncHook(nil)
	for i, disk := range cuts {
		_, l := openLog(t, disk, corruptLogConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
			t.Fatalf("after the power cut %d of %d, the batches %v are delivered", i, len(cuts), deliverAsConsumer(t, l))
		}
	}
}

package logstore

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestOlderEpochAfterCrash checks that recovery removes a stale epoch from the leader epoch history,
// and keeps all others. Replicas need this history to find where their logs diverge.
//
// A former leader truncates its own records, and then appends records of an older epoch as a
// follower. It is killed before it writes the epoch file, so that file still has the newer epoch.
func TestOlderEpochAfterCrash(t *testing.T) {
	fs := vfs.NewMemFS()
	s, l := openLog(t, fs, Config{})
	appendAt := func(epoch int32) {
		t.Helper()
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), epoch, 0); err != nil {
			t.Fatal(err)
		}
	}
	appendAt(1)
	appendAt(3)
	appendAt(3)
	appendAt(5)
	if err := l.Flush(); err != nil { // Writes the leader epoch file.
		t.Fatal(err)
	}
	if err := l.Truncate(3); err != nil {
		t.Fatal(err)
	}
	b := plainBatch(1, t0, "of the new leader")
	b.SetBaseOffset(3)
	b.SetLeaderEpoch(3)
	mustReplicate(t, l, b)
	closeWithoutFlush(t, s)

	s, l = openLog(t, fs, Config{})
	defer closeStore(t, s)
	for offset, want := range []int32{1, 3, 3, 3} {
		if got := l.EpochForOffset(int64(offset)); got != want {
			t.Errorf("epoch at offset %d is %d, want %d", offset, got, want)
		}
	}
	if epoch, end := l.EndOffsetForEpoch(2); epoch != 1 || end != 1 {
		t.Errorf("epoch 2 ends at %d, epoch %d; want 1, epoch 1", end, epoch)
	}
}

// TestEpochOfTruncatedTail checks that recovery drops a stale leader epoch whose start offset is now
// in the middle of a batch of an older epoch. Every record must have the epoch of its batch.
func TestEpochOfTruncatedTail(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	for epoch := range int32(2) {
		if _, err := l.Append(t0, plainBatch(1, t0, "cut off"), epoch, producer.Client); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.RunMaintenance(t0); err != nil { // Writes the leader epoch file.
		t.Fatal(err)
	}
	if err := l.Truncate(0); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append(t0, plainBatch(2, t0, "new"), 0, producer.Client); err != nil {
		t.Fatal(err)
	}
	closeWithoutFlush(t, s)
	s, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashKeepAll), Config{})
	defer closeStore(t, s)
	for offset := range int64(2) {
		if got := l.EpochForOffset(offset); got != 0 {
			t.Errorf("record %d is of epoch %d, the batch bears 0", offset, got)
		}
	}
	if epoch, end := l.EndOffsetForEpoch(0); l.LastEpoch() != 0 || epoch != 0 || end != 2 {
		t.Errorf("epoch %d ends at %d, the newest is %d", epoch, end, l.LastEpoch())
	}
}

// TestFreshLogsAreNotSynced checks that maintenance syncs no records and no leader epochs of new
// partitions, and that their leader epochs still survive a kill of the process.
func TestFreshLogsAreNotSynced(t *testing.T) {
	disk := vfs.NewMemFS()
	trace := vfs.NewFaultFS(disk)
	s := openStore(t, trace, Config{})
	if err := s.RunMaintenance(t0); err != nil { // Writes the checkpoints.
		t.Fatal(err)
	}
	for i := range int32(10) {
		l := createLog(t, s, "t", i, testID, Config{})
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), 7, 0); err != nil {
			t.Fatal(err)
		}
	}
	trace.StartTrace(dataDir, vfs.OpSync, vfs.OpSyncDir)
	if err := s.RunMaintenance(t0.Add(time.Second)); err != nil {
		t.Fatal(err)
	}
	if got := trace.DrainTrace(); strings.Contains(got, ".log") || strings.Contains(got, "leader-epoch") {
		t.Errorf("synced:\n%s", got)
	}
	closeWithoutFlush(t, s)
	s = openStore(t, disk.SimulateCrash(nil, vfs.CrashKeepAll), Config{})
	if got := len(s.Logs()); got != 10 {
		t.Errorf("%d logs after the kill, want 10", got)
	}
	for _, l := range s.Logs() {
		if got := l.LastEpoch(); got != 7 {
			t.Errorf("%s: leader epoch %d, want 7", l.Dir(), got)
		}
	}
}

// The epoch file is older than the batches, and these are all below the start offset.
func TestEpochOfTheStartComesFromTheBatchesBelowIt(t *testing.T) {
	for _, first := range []int64{0, 3} { // Where the file begins.
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, Config{})
		mustReplicate(t, l, leaderBatch(first, 0, "replaced"))
		if err := errors.Join(l.Flush(), l.Truncate(0)); err != nil {
			t.Fatal(err)
		}
		mustReplicate(t, l, leaderBatch(0, 1, "deleted"))
		l.SetHighWatermark(3)
		if err := errors.Join(l.AdvanceStartOffset(3), s.writeOffsetCheckpoints()); err != nil {
			t.Fatal(err)
		}
		closeWithoutFlush(t, s)
		if stored := ReadLeaderEpochs(disk, l.Dir()); latestEpoch(stored) != 0 {
			t.Fatalf("the file has %v, want the epoch of the replaced batch", stored)
		}
		s, l = openLog(t, disk, Config{})
		defer closeStore(t, s)
		if got := l.LastEpoch(); got != 1 {
			t.Errorf("the last epoch is %d, want 1", got)
		}
	}
}

// The start after a crash reads only the newest segment, and the other batches have no say.
func TestFlippedBitInTheFileOfEpochs(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	want := []int32{0, 0, 0, 0, 2, 2, 2, 3, 3}
	for offset, epoch := range want {
		if offset == 8 {
			mustRoll(t, l)
		}
		if _, err := l.Append(t0, plainBatch(1, t0, "v"), epoch, 0); err != nil {
			t.Fatal(err)
		}
	}
	closeStore(t, s)
	s, _ = openLog(t, disk, Config{})
	closeWithoutFlush(t, s)
	file := l.filePath(checkpoint.LeaderEpochs)
	whole, _ := vfs.ReadFile(disk, file)
	for bit := range 8 * len(whole) {
		flipped := slices.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		if err := vfs.WriteFileAtomic(disk, file, flipped); err != nil {
			t.Fatal(err)
		}
		s, l = openLog(t, disk, Config{})
		for offset, epoch := range want {
			if got := l.EpochForOffset(int64(offset)); got != epoch {
				t.Fatalf("with the file %q, offset %d has the epoch %d, want %d", flipped, offset, got, epoch)
			}
		}
		closeWithoutFlush(t, s)
	}
}

// Two batches agree against the one between them. They cost their chunk, and change no epoch.
func TestTwoFlippedEpochsCostTheirChunk(t *testing.T) {
	stopped := newStoppedStory(t, "pppp|pp", true)
	_, l := stopped.open(t, 0, func(b []byte) []byte {
		b[stopped.batches[1].position+15] ^= 8
		b[stopped.batches[3].position+15] ^= 8
		return b
	})
	scrubAll(t, l)
	if err := giveUp(l); err != nil {
		t.Fatal(err)
	}
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{4, 5}) || l.LastEpoch() != 1 {
		t.Errorf("the batches %v are delivered, and the last epoch is %d", deliverAsConsumer(t, l), l.LastEpoch())
	}
}

func TestRecordsThatReturnBelowAnEmptiedListHaveEpochs(t *testing.T) {
	disk, config := vfs.NewMemFS(), Config{Compact: true}
	s, l := openLog(t, disk, config)
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(1, 0, 1, 1, 2, 2)))
	mustRoll(t, l)
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(2, 3)))
	l.SetHighWatermark(3)
	mustSucceed(t, errors.Join(l.AdvanceStartOffset(1), l.Flush(), s.writeOffsetCheckpoints()))
	mustSucceed(t, errors.Join(l.AdvanceStartOffset(3), l.Truncate(3), l.writeEpochs()))
	closeWithoutFlush(t, s)
	mustSucceed(t, disk.Remove(s.pathInDataDir(JournalFile))) // Only the checkpoint has a start offset then.
	s, l = openLog(t, disk, config)
	defer closeStore(t, s)
	if got := l.Epochs(); !slices.Equal(got, epochList(1, 1, 2, 2)) {
		t.Errorf("the log starts at %d, with the epochs %v", l.StartOffset(), got)
	}
}

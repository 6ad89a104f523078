package logstore

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/logstore/vfs/vfstest"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// logOperation is a step in the life of a log. It may be repeated after an error.
type logOperation func(*Store, *Log) error

func appendOp(b batch.Batch, epoch int32) logOperation {
	return func(_ *Store, l *Log) (err error) {
		if b.IsControl() {
			_, err = l.AppendMarker(t0, slices.Clone(b), epoch, 0)
		} else {
			_, err = l.Append(t0, slices.Clone(b), epoch, producer.Client)
		}
		return err
	}
}

// fetchOp appends the batches from an offset on. Like a follower, it leaves out those that the log already has.
func fetchOp(offset int64, epoch int32, batches ...batch.Batch) logOperation {
	for _, b := range batches {
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(epoch)
		offset = b.NextOffset()
	}
	return func(_ *Store, l *Log) error {
		var response []byte
		for _, b := range batches {
			if b.NextOffset() > l.EndOffset() {
				response = append(response, b...)
			}
		}
		return l.AppendAsFollower(t0, response)
	}
}

func flushOp(_ *Store, l *Log) error { return l.Flush() }

// checkpointOp commits and flushes all records, and stores that in the checkpoints.
func checkpointOp(s *Store, l *Log) error {
	commitAll(l)
	return errors.Join(l.Flush(), s.RunMaintenance(t0), s.writeHighWatermarks(), s.writeOffsetCheckpoints())
}

func truncateOp(to int64) logOperation { return func(_ *Store, l *Log) error { return l.Truncate(to) } }

func restartOp(at int64) logOperation {
	return func(_ *Store, l *Log) error { return l.TruncateFully(at) }
}

// describeContent returns what readers and producers can see of a log.
func describeContent(t *testing.T, l *Log) string {
	t.Helper()
	aborted, err := abortedTxns(l, l.LocalStartOffset(), l.EndOffset())
	mustSucceed(t, err)
	return fmt.Sprintf("offsets %d, %d, %d; batches %s; aborted %v; open %v; epochs %v", l.StartOffset(), l.LocalStartOffset(),
		l.EndOffset(), formatBatches(batchesOf(t, l)), aborted, l.OpenTransactions(), epochsBelow(l, l.EndOffset()))
}

// TestEachWriteSurvivesAFullDisk fills the disk at each call that needs space. It stays full until an operation fails,
// which is then repeated. After each operation, and after a restart, the log must equal one that always had space.
func TestEachWriteSurvivesAFullDisk(t *testing.T) {
	slow.Test(t)
	plain := func(n int) batch.Batch { return plainBatch(n, t0, "value") }
	inTxn := func(id int64, sequence int32) batch.Batch { return producerBatch(id, 0, sequence, 1, true, t0) }
	abort := func(id int64) batch.Batch { return markerBatch(id, 0, false, t0) }
	keyed := func(keys ...string) logOperation { return appendOp(keyedBatch(t0, 0, "value", keys...), 1) }
	small := Config{SegmentBytes: 400, Delete: true, RetentionBytes: -1, RetentionAge: -1, Preallocate: true}
	for name, life := range map[string]struct {
		config     Config
		operations []logOperation
	}{
		"a leader": {small, []logOperation{
			appendOp(plain(2), 1), appendOp(inTxn(1, 0), 1), appendOp(inTxn(2, 0), 1), appendOp(abort(1), 1), flushOp,
			appendOp(abort(2), 2), appendOp(inTxn(1, 1), 2), appendOp(abort(1), 2), checkpointOp,
			func(s *Store, l *Log) error { return errors.Join(l.AdvanceStartOffset(7), s.writeOffsetCheckpoints()) },
			func(s *Store, _ *Log) error { return s.ApplyRetention(t0) },
			appendOp(plain(1), 3),
		}},
		"a follower": {small, []logOperation{
			fetchOp(0, 1, inTxn(1, 0), abort(1), inTxn(2, 0), abort(2)), fetchOp(4, 2, plain(3), plain(3)), checkpointOp,
			truncateOp(7), fetchOp(7, 3, plain(1)), checkpointOp, truncateOp(3), flushOp, fetchOp(3, 4, abort(2)), checkpointOp,
			restartOp(100), fetchOp(98, 5, plain(4), inTxn(3, 0), abort(3)), checkpointOp,
			restartOp(50), flushOp, fetchOp(50, 6, inTxn(4, 0)), fetchOp(1<<32, 6, abort(4)),
		}},
		"a new follower": {small, []logOperation{restartOp(10), flushOp, fetchOp(10, 1, plain(1))}},
		"an unclean election": {small, []logOperation{
			fetchOp(0, 1, plain(3), plain(3)), fetchOp(6, 1, plain(3), plain(3)), checkpointOp,
			func(_ *Store, l *Log) error { return l.QuarantineAndTruncate(3) }, fetchOp(3, 2, plain(1)),
			func(_ *Store, l *Log) error { return l.QuarantineAndTruncateFully(20) }, fetchOp(20, 2, plain(1)),
		}},
		"a tiered follower": {tieredConfig, []logOperation{
			fetchOp(0, 1, plain(1)), checkpointOp,
			func(_ *Store, l *Log) error {
				return l.ContinueFromBucket(5, 20, epochList(1, 5), producer.EncodeSnapshot(nil))
			},
			fetchOp(20, 1, plain(1)), checkpointOp, restartOp(40), fetchOp(40, 2, plain(1)),
		}},
		"a compacted log": {Config{SegmentBytes: 200, Compact: true}, []logOperation{
			keyed("a", "b"), keyed("a"), keyed("b", "c"), keyed("a"), keyed("c"), keyed("d"), checkpointOp,
			func(s *Store, l *Log) error {
				if compactNow(s); l.cleaning.Compacted() == 0 {
					return fmt.Errorf("the log is not compacted: %w", syscall.ENOSPC) // The cleaner only logs its error.
				}
				return nil
			},
			keyed("e"),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var want []string
			s, l := openLog(t, vfs.NewMemFS(), life.config)
			for _, operation := range life.operations {
				mustSucceed(t, operation(s, l))
				want = append(want, describeContent(t, l))
			}
			calls := 0
			for playOnFillingDisk(t, calls, life.config, life.operations, want) {
				calls++
			}
			if calls < len(life.operations) {
				t.Errorf("only %d calls have needed space", calls)
			}
		})
	}
}

// playOnFillingDisk reports whether the operations have needed more than the given number of calls.
func playOnFillingDisk(t *testing.T, calls int, cfg Config, operations []logOperation, want []string) (wasFull bool) {
	t.Helper()
	mem := vfs.NewMemFS()
	disk := vfstest.NewFillingDisk(mem)
	s, l := openLog(t, disk, cfg)
	disk.FillAfter(calls)
	for i, operation := range operations {
		err := operation(s, l)
		if wasFull = wasFull || disk.HasRejected(); disk.HasRejected() {
			if _, killed := openLog(t, mem.SimulateCrash(nil, vfs.CrashKeepAll), cfg); killed.Corruption() != nil {
				t.Fatalf("full after %d calls, operation %d: a kill leaves %v", calls, i, killed.Corruption())
			}
		}
		if vfs.IsNoSpace(err) {
			describeContent(t, l) // Reads go on.
			disk.Free()
			err = operation(s, l)
		}
		if errors.Is(err, errFlushNeedsSpace) { // A flush does not take the writer's lock, so it leaves the retry to maintenance.
			err = errors.Join(s.RunMaintenance(t0), operation(s, l))
		}
		if err := errors.Join(err, l.Err()); err != nil {
			t.Fatalf("full after %d calls, operation %d: %v", calls, i, err)
		}
		if got := describeContent(t, l); got != want[i] {
			t.Fatalf("full after %d calls, operation %d:\n got %s\nwant %s", calls, i, got, want[i])
		}
	}
	disk.Free()
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(mem, l.Dir(), false); err != nil {
		t.Fatalf("full after %d calls: %v", calls, err)
	}
	_, l = openLog(t, mem, cfg)
	if got := describeContent(t, l); got != want[len(want)-1] {
		t.Fatalf("full after %d calls, and a restart:\n got %s\nwant %s", calls, got, want[len(want)-1])
	}
	return wasFull
}

func TestMaintenanceFinishesWhatAFullDiskHasPostponed(t *testing.T) {
	mem := vfs.NewMemFS()
	disk := vfstest.NewFillingDisk(mem)
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, 3, plainBatch(1, t0, "value"))
	mustSucceed(t, checkpointOp(s, l))
	disk.FillAfter(0)
	if err := l.Truncate(1); !vfs.IsNoSpace(err) || l.Err() != nil || l.EndOffset() != 3 {
		t.Fatalf("without room for the journal, the truncation returns %v", err)
	}
	disk.Free()
	disk.FillAfter(2) // The journal's record, and its sync mark.
	mustSucceed(t, l.Truncate(1))
	if err := s.RunMaintenance(t0); !vfs.IsNoSpace(err) {
		t.Fatalf("maintenance on the full disk returns %v", err)
	}
	disk.Free()
	if mustSucceed(t, s.RunMaintenance(t0.Add(time.Second))); readCheckpointOffset(t, mem, checkpoint.HighWatermarks) != 1 {
		t.Error("the checkpoint is still ahead of the log")
	}
}

func TestRepairSurvivesAFullDisk(t *testing.T) {
	for calls, wasFull := 0, true; wasFull; calls++ {
		stopped := newStoppedLog(t, false)
		corruptFile(t, stopped.disk, stopped.dir+"/"+logfiles.FileName(0, logfiles.LogSuffix), func(b []byte) []byte { b[70] ^= 1; return b })
		disk := vfstest.NewFillingDisk(stopped.disk)
		s, l := openLog(t, disk, corruptLogConfig)
		scrubAll(t, l)
		disk.FillAfter(calls)
		err := stopped.mend(l)
		wasFull = disk.HasRejected()
		if disk.Free(); vfs.IsNoSpace(err) {
			err = stopped.mend(l)
		}
		if err := errors.Join(err, s.RunMaintenance(t0), l.Err()); err != nil {
			t.Fatalf("full after %d calls: %v", calls, err)
		}
		stopped.wantWhole(t, fmt.Sprintf("full after %d calls", calls), l)
	}
}

func TestRetentionOnAFullDiskIsNoCorruption(t *testing.T) {
	config := Config{SegmentBytes: 200, Delete: true, RetentionBytes: 1, RetentionAge: -1}
	mem := vfs.NewMemFS()
	disk := vfstest.NewFillingDisk(mem)
	s, l := openLog(t, disk, config)
	fillSegments(t, l, 4)
	commitAll(l)
	mustSucceed(t, l.Flush())
	recordSeals(l)
	mustSucceed(t, s.journal.Sync())
	disk.FillAfter(0)
	if err := s.ApplyRetention(t0); !vfs.IsNoSpace(err) || l.SegmentCount() != 1 {
		t.Fatalf("retention leaves %d segments, and returns %v", l.SegmentCount(), err)
	}
	_ = s.RunMaintenance(t0.Add(time.Hour)) // It deletes the files.
	start := l.StartOffset()
	for range 2 {
		mem = mem.SimulateCrash(nil, vfs.CrashKeepAll)
		s, l = openLog(t, mem, config)
		if l.Corruption() != nil || l.StartOffset() < start {
			t.Fatalf("after a kill, the log begins at %d, want %d; the corruption is %v", l.StartOffset(), start, l.Corruption())
		}
		mustSucceed(t, s.RunMaintenance(t0))
	}
	if _, err := mem.Stat(l.filePath(logfiles.FileName(start, ".expired"))); err == nil {
		t.Error("the mark of the retention is still there")
	}
}

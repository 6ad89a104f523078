package logstore

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

var tieredConfig = Config{Tiered: true, Delete: true, RetentionAge: -1, LocalRetentionAge: -1, SegmentBytes: 200}

// crashAtEachChange runs do, and returns what a power cut before each of its changes, and after the last, may leave.
func crashAtEachChange(disk *vfs.MemFS, faults *vfs.FaultFS, do func()) (crashed []*vfs.MemFS) {
	rng := rand.New(rand.NewPCG(1, 1))
	crash := func(vfs.FileSystemCall) {
		for _, mode := range vfs.CrashModes() {
			crashed = append(crashed, disk.SimulateCrash(rng, mode))
		}
	}
	faults.SetBeforeCallHook(crash)
	do()
	faults.SetBeforeCallHook(nil)
	crash(vfs.FileSystemCall{})
	return crashed
}

// newTieredLog returns a log with nine offsets in three leader epochs, of which six are uploaded.
func newTieredLog(t *testing.T, fsys vfs.FS) (*Store, *Log) {
	s, l := openLog(t, fsys, tieredConfig)
	for offset := range int64(9) {
		b := plainBatch(1, time.Now(), "a value that fills half of a segment")
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(int32(offset / 3))
		mustReplicate(t, l, b)
	}
	commitAll(l)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	l.SetUploadedEnd(6)
	return s, l
}

func TestLocalRetentionKeepsTheLogStartAndTheEpochs(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	s, l := newTieredLog(t, faults)
	check := func(when string, l *Log) {
		epoch, end := l.EndOffsetForEpoch(0)
		if l.StartOffset() != 0 || l.IsStartGuess() || l.LocalStartOffset() > 6 || l.Corruption() != nil || epoch != 0 || end != 3 || l.EpochForOffset(8) != 2 {
			t.Fatalf("%s: log start %d, local start %d, epochs %v, %v", when, l.StartOffset(), l.LocalStartOffset(), l.Epochs(), l.Corruption())
		}
	}
	crashed := crashAtEachChange(disk, faults, func() {
		if err := s.ApplyRetention(time.Now()); err != nil || l.LocalStartOffset() != 6 {
			t.Fatalf("the local start is %d: %v", l.LocalStartOffset(), err)
		}
	})
	check("after retention", l)
	for i, after := range crashed {
		s, l := openLog(t, after, tieredConfig)
		check(fmt.Sprint("crash ", i), l)
		closeWithoutFlush(t, s)
	}
	closeStore(t, s)
	_, l = openLog(t, disk, tieredConfig)
	check("after a clean stop", l)
}

func TestLogStartNeverFollowsFromTheFiles(t *testing.T) {
	lostSetting := tieredConfig
	lostSetting.Tiered = false
	switchedOff := lostSetting
	switchedOff.DeleteTiered = true
	for name, c := range map[string]struct {
		harm   func(vfs.FS, string) error
		config Config
		want   int64
	}{
		"the journal is intact":  {nil, tieredConfig, 2},
		"the journal is missing": {vfs.FS.Remove, tieredConfig, 0},
		"the journal is corrupt": {func(fsys vfs.FS, path string) error {
			return vfs.WriteFileAtomic(fsys, path, []byte("1 5 00000000\n0\n0\n"))
		}, tieredConfig, 0},
		"the setting is lost":     {nil, lostSetting, 2},
		"tiering is switched off": {nil, switchedOff, 6},
	} {
		disk := vfs.NewMemFS()
		s, l := newTieredLog(t, disk)
		if s.ApplyRetention(time.Now()) != nil || l.AdvanceStartOffset(2) != nil {
			t.Fatal("no retention")
		}
		if closeStore(t, s); c.harm != nil {
			c.harm(disk, s.pathInDataDir(JournalFile))
		}
		for run := range 2 {
			if s, l = openLog(t, disk, c.config); l.StartOffset() != c.want || l.IsStartGuess() != (c.harm != nil) || l.MayBeNewlyTiered() {
				t.Errorf("%s, run %d: the log starts at %d, want %d; it may be newly tiered: %t", name, run, l.StartOffset(), c.want, l.MayBeNewlyTiered())
			}
			closeStore(t, s)
		}
	}
}

func TestContinueFromBucketIsWholeAfterACrash(t *testing.T) {
	disk := vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	_, l := newTieredLog(t, faults)
	epochs := []EpochEntry{{Epoch: 0, Start: 1}, {Epoch: 1, Start: 3}, {Epoch: 2, Start: 6}, {Epoch: 5, Start: 90}}
	producers := []producer.SnapshotEntry{{ProducerID: 7, LastSequence: 4, LastOffset: 80, TimestampMs: time.Now().UnixMilli(), TxnFirst: 70}}
	crashed := crashAtEachChange(disk, faults, func() {
		if err := l.ContinueFromBucket(1, 100, epochs, producer.EncodeSnapshot(producers)); err != nil {
			t.Fatal(err)
		}
	})
	for i, after := range crashed {
		s, l := openLog(t, after, tieredConfig)
		if end := l.EndOffset(); end > 9 || i == len(crashed)-1 {
			if diff := cmp.Diff(producers, l.ProducerStates()) + cmp.Diff(epochs, l.Epochs()); diff != "" || end != 100 || l.StartOffset() != 1 || l.Corruption() != nil {
				t.Fatalf("crash %d: the log goes from %d to %d: %v\n%s", i, l.StartOffset(), end, l.Corruption(), diff)
			}
		}
		closeWithoutFlush(t, s)
	}
}

func TestCorruptSegmentLeavesTheDiskOnlyIfItIsUploaded(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := newTieredLog(t, disk)
	keepAll := tieredConfig
	keepAll.LocalRetentionBytes = -1
	l.SetConfig(keepAll)
	for _, offset := range []int64{3, 7} {
		st := l.state.Load()
		f, _ := disk.OpenFile(st.segments[st.segmentIndexOf(offset)].DataFilePath(), os.O_RDWR, 0)
		f.WriteAt([]byte("damage"), 80)
		f.Close()
		span, _ := readSpan(l, offset, 1000, ToEnd)
		if span.Release(); l.Corruption() == nil {
			t.Fatal("the log has not found the damage")
		}
		if err := l.DropUploadedCorruption(time.Now()); err != nil || l.LocalStartOffset() != 4 || l.StartOffset() != 0 || (l.Corruption() == nil) != (offset < 6) {
			t.Errorf("with damage at offset %d, the disk begins at %d: %v, %v", offset, l.LocalStartOffset(), err, l.Corruption())
		}
	}
}

func TestEmptiedTieredLogKeepsItsStartInACrash(t *testing.T) {
	config := corruptLogConfig
	config.Tiered = true
	s, l := openLog(t, vfs.NewMemFS(), config)
	if _, err := l.Append(t0, producerBatch(1, 0, 0, 1, false, t0), 1, 0); err != nil {
		t.Fatal(err)
	}
	if err := l.TruncateFully(200); err != nil {
		t.Fatal(err)
	}
	if _, l = openLog(t, s.fs.(*vfs.MemFS).SimulateCrash(nil, vfs.CrashKeepAll), config); l.StartOffset() != 200 {
		t.Errorf("the log starts at %d", l.StartOffset())
	}
}

// The scan cannot tell how the transactions have ended. The bucket has their markers.
func TestNoTransactionStaysOpenAtACorruptRangeThatIsUploaded(t *testing.T) {
	config, disk := corruptLogConfig, fixedBootIDFS{vfs.NewMemFS()}
	config.Tiered, config.LocalRetentionAge, config.LocalRetentionBytes = true, -1, -1
	s, l := openLog(t, disk, config)
	for id := range int64(2) {
		mustAppend(t, l, producerBatch(id, 0, 0, 1, true, t0))
	}
	for id := range int64(2) {
		mustAppend(t, l, markerBatch(id, 0, true, t0))
	}
	fillSegments(t, l, 2)
	mustAppend(t, l, producerBatch(1, 0, 1, 1, true, t0))
	at, start, path := readValidBatches(t, l)[2].position, l.ActiveBaseOffset(), l.state.Load().segments[0].DataFilePath()
	closeWithoutFlush(t, s)
	overwrite(t, disk, path, at+markerBytes-1, []byte{9})
	overwrite(t, disk, path, at+2*markerBytes-1, []byte{9})
	mustSucceed(t, disk.Remove(l.filePath(logfiles.FileName(start, logfiles.SnapshotSuffix))))

	s, l = openLog(t, disk, config)
	if open := l.OpenTransactions(); len(open) != 2 {
		t.Fatalf("before, the open transactions are %v", open)
	}
	commitAll(l)
	l.SetUploadedEnd(start)
	if err := l.DropUploadedCorruption(t0); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"at once", "after a crash"} {
		if open := l.OpenTransactions(); len(open) != 1 || open[0].ProducerID != 1 || open[0].TxnFirst < start {
			t.Errorf("%s, the open transactions are %v", when, open)
		}
		if err := errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
			t.Fatal(err)
		}
		s, l = openLog(t, disk, config)
	}
}

// A follower has lost the file, and has stored the epochs of its disk since.
func TestManifestBringsTheOldestEpochsBack(t *testing.T) {
	_, l := openLog(t, vfs.NewMemFS(), Config{Tiered: true})
	if err := l.ContinueFromBucket(1, 20, []EpochEntry{{Epoch: 2, Start: 16}}, producer.EncodeSnapshot(nil)); err != nil {
		t.Fatal(err)
	}
	l.AdoptManifest(1, []EpochEntry{{Epoch: 0, Start: 1}, {Epoch: 2, Start: 5}})
	if _, end := l.EndOffsetForEpoch(0); end != 5 {
		t.Errorf("the first epoch ends at %d", end)
	}
}

// Nobody has met the corrupt commit marker when the producer state is rebuilt.
func TestReplayAcrossACorruptMarkerFindsTheCorruptRange(t *testing.T) {
	config := corruptLogConfig
	config.SegmentBytes = 1 << 20
	for name, replay := range map[string]func(*vfs.MemFS, *Store, *Log) *Log{
		"after a truncation": func(_ *vfs.MemFS, _ *Store, l *Log) *Log {
			if err := l.Truncate(l.EndOffset() - 1); err != nil {
				t.Fatal(err)
			}
			return l
		},
		"for a damaged snapshot": func(disk *vfs.MemFS, s *Store, l *Log) *Log {
			path := l.filePath(logfiles.FileName(l.EndOffset(), logfiles.SnapshotSuffix))
			closeStore(t, s)
			overwrite(t, disk, path, 8, []byte("damage"))
			_, l = openLog(t, disk, config)
			return l
		},
	} {
		for _, harm := range [][]byte{make([]byte, markerBytes), {5: 1, 7: 1}, {7: 0}} { // The last two change only its offset.
			disk := vfs.NewMemFS()
			s, l := openLog(t, disk, config)
			mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
			if err := l.takeProducerSnapshot(l.EndOffset()); err != nil { // A replay from here skips a marker whose offset has fallen.
				t.Fatal(err)
			}
			mustAppend(t, l, markerBatch(1, 0, true, t0))
			appendCopies(t, l, 10, plainBatch(1, t0, "v"))
			overwrite(t, disk, l.state.Load().segments[0].DataFilePath(), readValidBatches(t, l)[1].position, harm)
			if l = replay(disk, s, l); len(l.OpenTransactions()) > 0 && l.Corruption() == nil {
				t.Errorf("%s, with the bytes %v, the committed transaction is open, and no damage is known", name, harm)
			}
		}
	}
}

// The marker of a transaction is corrupt. If the snapshots then had it open, a leader would abort it, in the bucket, too.
func TestSecondCrashDoesNotForgetTheCorruptRangeInAnOpenTransaction(t *testing.T) {
	config, disk := corruptLogConfig, fixedBootIDFS{vfs.NewMemFS()}
	config.Tiered, config.LocalRetentionAge, config.LocalRetentionBytes = true, -1, 0
	s, l := openLog(t, disk, config)
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	mustAppend(t, l, markerBatch(1, 0, true, t0))
	fillSegments(t, l, 3)
	mustAppend(t, l, plainBatch(1, t0, "v"))
	at, start, path := readValidBatches(t, l)[1].position, l.ActiveBaseOffset(), l.state.Load().segments[0].DataFilePath()
	closeWithoutFlush(t, s)
	overwrite(t, disk, path, at, make([]byte, markerBytes))
	s, l = openLog(t, disk, config)
	commitAll(l)
	if err := errors.Join(l.Flush(), s.writeOffsetCheckpoints(), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	_, l = openLog(t, disk, config)
	if len(l.OpenTransactions()) != 0 || l.Corruption() == nil {
		t.Errorf("before, the open transactions are %v, and the damage is %v", l.OpenTransactions(), l.Corruption())
	}
	commitAll(l)
	l.SetUploadedEnd(start)
	if n, err := l.tiering().ApplyLocalRetention(t0); n == 0 || err != nil || len(l.OpenTransactions()) > 0 {
		t.Errorf("%d segments have left the disk, %v, and the open transactions are %v", n, err, l.OpenTransactions())
	}
}

func TestOnlyALogThatWasNotTieredMayBeNew(t *testing.T) {
	for _, wasTiered := range []bool{false, true} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, Config{Tiered: wasTiered})
		if err := l.ContinueFromBucket(0, 20, nil, producer.EncodeSnapshot(nil)); err != nil {
			t.Fatal(err)
		}
		if !wasTiered {
			l.SetConfig(Config{DeleteTiered: true})
		}
		for run := range 2 {
			if closeStore(t, s); wasTiered && run == 0 {
				corruptFile(t, disk, s.pathInDataDir(JournalFile), nil)
			}
			if s, l = openLog(t, disk, Config{Tiered: true}); !l.IsStartGuess() || l.MayBeNewlyTiered() == wasTiered {
				t.Errorf("was tiered: %v; the state is %+v", wasTiered, l.bucket.State())
			}
		}
	}
}

func TestCrashedLogTellsDeletedRecordsFromUploadedOnes(t *testing.T) {
	for name, isUploaded := range map[string]bool{"all that the disk lacks was deleted": false, "later records were uploaded": true} {
		for _, hasNewCheckpoint := range []bool{false, true} {
			disk := vfs.NewMemFS()
			s, l := newTieredLog(t, disk)
			err := errors.Join(l.AdvanceStartOffset(2), s.writeOffsetCheckpoints())
			if isUploaded {
				_, failure := l.tiering().ApplyLocalRetention(time.Now())
				err = errors.Join(err, failure, l.deleteFilesOfRemovedSegments(s, time.Now(), false))
			}
			if hasNewCheckpoint {
				err = errors.Join(err, s.writeOffsetCheckpoints())
			}
			var lose journal.Batch
			lose.Delete(l.journalKey(journal.Tiered, 0))
			if err := errors.Join(err, s.journal.Commit(&lose)); err != nil {
				t.Fatal(err)
			}
			for run := range 2 {
				disk = disk.SimulateCrash(nil, vfs.CrashLoseAll)
				s, l = openLog(t, disk, tieredConfig)
				takesUploadedForDeleted := l.MayBeNewlyTiered() && l.LocalStartOffset() > 2
				if err := s.writeOffsetCheckpoints(); err != nil || !l.IsStartGuess() || takesUploadedForDeleted || !isUploaded && !l.MayBeNewlyTiered() {
					t.Errorf("%s, run %d: the disk begins at %d, and the state is %+v; %v", name, run, l.LocalStartOffset(), l.bucket.State(), err)
				}
			}
		}
	}
}

// The log's folder is an older copy with the offsets 6 to 8, and the disk has begun at offset 20 since.
func TestOlderFolderKeepsTheEpochsOfTheBucket(t *testing.T) {
	disk := vfs.NewMemFS()
	s, _ := newTieredLog(t, disk)
	if err := s.ApplyRetention(time.Now()); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	older := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	s, l := openLog(t, disk, tieredConfig)
	epochs := []EpochEntry{{Epoch: 0, Start: 0}, {Epoch: 1, Start: 3}, {Epoch: 2, Start: 6}, {Epoch: 4, Start: 9}}
	if err := l.ContinueFromBucket(0, 20, epochs, producer.EncodeSnapshot(nil)); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	for _, name := range []string{JournalFile, checkpoint.LogStarts} {
		data, err := vfs.ReadFile(disk, s.pathInDataDir(name))
		if err := errors.Join(err, vfs.WriteFileAtomic(older, s.pathInDataDir(name), data)); err != nil {
			t.Fatal(err)
		}
	}
	faults := vfs.NewFaultFS(older)
	for i, after := range crashAtEachChange(older, faults, func() { openLog(t, faults, tieredConfig) }) {
		s, l := openLog(t, after, tieredConfig)
		if diff := cmp.Diff(epochs, l.Epochs()); diff != "" || l.StartOffset() != 0 || l.LocalStartOffset() != 20 {
			t.Fatalf("crash %d: the log starts at %d, and its disk at %d; %s", i, l.StartOffset(), l.LocalStartOffset(), diff)
		}
		closeWithoutFlush(t, s)
	}
}

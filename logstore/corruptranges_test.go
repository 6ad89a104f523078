package logstore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var corruptLogConfig = Config{SegmentBytes: 700, IndexIntervalBytes: 150, ProducerIDExpiry: 1 << 62, RetentionAge: -1}

// stoppedLog is a log with transactions of two producers that overlap, after its process has ended.
type stoppedLog struct {
	disk    fixedBootIDFS
	dir     string
	batches []fetchedBatch
	aborted map[int64]bool // Base offsets of the aborted batches.
}

func newStoppedLog(t *testing.T, clean bool) stoppedLog {
	t.Helper()
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, corruptLogConfig)
	out := stoppedLog{disk: disk, dir: l.Dir(), aborted: map[int64]bool{}}
	var sequence [2]int32
	for round := range int32(5) {
		commits := [2]bool{round%2 == 1, round%3 == 0}
		for i := range 4 {
			a, err := l.Append(t0, producerBatch(int64(i%2), 0, sequence[i%2], 2, true, t0), 1+round/2, 0)
			if err != nil {
				t.Fatal(err)
			}
			sequence[i%2] += 2
			out.aborted[a.Base] = !commits[i%2]
		}
		for id, commit := range commits {
			if _, err := l.AppendMarker(t0, markerBatch(int64(id), 0, commit, t0), 1+round/2, 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	l.SetHighWatermark(l.EndOffset())
	out.batches = readValidBatches(t, l)
	if clean {
		closeStore(t, s)
	} else if err := errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	return out
}

// open starts a store on a copy of the disk, in which harm has changed the data file of a segment. The
// file keeps its modification time, as after a fault of the disk.
func (s stoppedLog) open(t *testing.T, base int64, harm func([]byte) []byte, deleted ...string) (*Store, *Log) {
	t.Helper()
	disk := fixedBootIDFS{s.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	disk.SetClock(func() time.Time { return t0 })
	if harmed := corruptFile(t, disk, s.dir+"/"+logfiles.FileName(base, logfiles.LogSuffix), harm); harmed[0] >= harmed[1] {
		t.Fatal("the harm has changed nothing")
	}
	for _, suffix := range deleted {
		_ = disk.Remove(s.dir + "/" + logfiles.FileName(base, suffix))
	}
	return openLog(t, disk, corruptLogConfig)
}

// copyLog appends what a follower would fetch from the leader, until the leader's end or an error.
func copyLog(t *testing.T, leader, follower *Log) error {
	t.Helper()
	for {
		span, err := readSpan(leader, follower.EndOffset(), 300, ToEnd)
		if err != nil || span.Len() == 0 {
			return err
		}
		buf := make([]byte, span.Len())
		err = span.CopyTo(buf)
		span.Release()
		if err := errors.Join(err, follower.AppendAsFollower(t0, buf)); err != nil {
			t.Fatal(err)
		}
		follower.SetHighWatermark(follower.EndOffset())
	}
}

// committedBatches returns the base offsets of the batches that a read_committed consumer delivers.
func committedBatches(t *testing.T, l *Log) (bases []int64) {
	t.Helper()
	for _, f := range readValidBatches(t, l) {
		b := batch.Batch(f.bytes)
		aborted, err := abortedTxns(l, b.BaseOffset(), b.NextOffset())
		if err != nil {
			t.Fatal(err)
		}
		if !b.IsControl() && b.RecordCount() > 0 && f.base < l.LastStableOffset() &&
			!slices.ContainsFunc(aborted, func(a producer.AbortedTxn) bool { return a.ProducerID == b.ProducerID() }) {
			bases = append(bases, f.base)
		}
	}
	return bases
}

// TestFlippedLastEpochIsNoticedAfterAnIndexRepair makes the start scan the segment for another reason. Readers
// do not check again what it has read.
func TestFlippedLastEpochIsNoticedAfterAnIndexRepair(t *testing.T) {
	stopped := newStoppedLog(t, true)
	last := stopped.batches[len(stopped.batches)-1]
	_, l := stopped.open(t, last.segment, func(b []byte) []byte { b[last.position+12] ^= 0x40; return b }, logfiles.IndexSuffix)
	if err := l.CheckEnd(); err != nil {
		t.Fatal(err)
	}
	if d := l.Corruption(); d == nil || d.To != last.base+1 || l.LastEpoch() != 3 {
		t.Errorf("the damage is %v, and the last epoch %d", d, l.LastEpoch())
	}
}

// TestNegativeEpochIsNoticedAfterAPowerCut covers the scan that does not compare batches with their neighbors.
func TestNegativeEpochIsNoticedAfterAPowerCut(t *testing.T) {
	stopped := newStoppedLog(t, false)
	last := stopped.batches[len(stopped.batches)-1]
	disk := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
	corruptFile(t, disk, stopped.dir+"/"+logfiles.FileName(last.segment, logfiles.LogSuffix), func(b []byte) []byte { b[last.position+12] ^= 0x80; return b })
	_, l := openLog(t, disk, corruptLogConfig)
	wantCorruptRangeOrKeptEnd(t, "the last batch", l, stopped, last)
}

// wantCorruptRangeOrKeptEnd checks a log after a power cut and corruption of one batch. If a seal knows that batch
// as synced, it is in a corrupt range. Otherwise it ends the log, and a file keeps it with the later batches.
func wantCorruptRangeOrKeptEnd(t *testing.T, when string, l *Log, s stoppedLog, harmed fetchedBatch) {
	t.Helper()
	last, got := s.batches[len(s.batches)-1], readValidBatches(t, l)
	isServed := slices.ContainsFunc(got, func(f fetchedBatch) bool { return f.base == harmed.base })
	isWritten := func(f fetchedBatch) bool {
		return slices.ContainsFunc(s.batches, func(w fetchedBatch) bool { return w.bytes == f.bytes })
	}
	if isServed || len(slices.DeleteFunc(got, isWritten)) > 0 {
		t.Errorf("%s: a reader gets other batches than were written", when)
	}
	if harmed.segment != last.segment {
		if ranges := l.CorruptRanges(); len(ranges) != 1 || ranges[0].From < harmed.segment || l.EndOffset() != last.base+1 || l.LastEpoch() != last.epoch {
			t.Errorf("%s: the log ends at %d in epoch %d, and has the holes %v", when, l.EndOffset(), l.LastEpoch(), ranges)
		}
		return
	}
	kept, err := vfs.ReadFile(l.store.fs, l.filePath(recovery.KeptName(harmed.segment, harmed.position)))
	if wantKept := last.position + int64(len(last.bytes)) - harmed.position; l.EndOffset() != harmed.base || harmed != last && int64(len(kept)) != wantKept {
		t.Errorf("%s: the log ends at %d, and %d bytes are kept: %v", when, l.EndOffset(), len(kept), err)
	}
}

// TestBadSectorAndPowerCut corrupts an old batch of the active segment. It must not pass for a torn write if the log was
// synced there, or if the corrupt range was known. Otherwise the batches after it are cut off, but a file keeps them.
func TestBadSectorAndPowerCut(t *testing.T) {
	const batches = 10
	for name, tc := range map[string]struct {
		before  func(*Store, *Log) error // Runs after the corruption.
		wantEnd int64
	}{
		"a sync and a checkpoint": {func(s *Store, l *Log) error { return errors.Join(l.Flush(), s.writeOffsetCheckpoints()) }, batches},
		"a known hole": {func(s *Store, l *Log) error {
			_, err := l.Scrub(0, ScrubOptions{})
			return errors.Join(err, giveUp(l), s.RunMaintenance(t0))
		}, batches},
		"no sync": {func(*Store, *Log) error { return nil }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			s, l := openLog(t, disk, Config{})
			for i := range int32(batches) {
				if _, err := l.Append(t0, producerBatch(1, 0, i, 1, false, t0), 0, 0); err != nil {
					t.Fatal(err)
				}
			}
			l.SetHighWatermark(batches)
			all := readValidBatches(t, l)
			if err := s.RunMaintenance(t0); err != nil {
				t.Fatal(err)
			}
			f, err := disk.OpenFile(l.Dir()+"/"+logfiles.FileName(0, logfiles.LogSuffix), os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			_, err = f.WriteAt(make([]byte, 40), all[2].position+5)
			if err := errors.Join(err, f.Close(), tc.before(s, l)); err != nil {
				t.Fatal(err)
			}
			disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
			_, l = openLog(t, disk, Config{})
			disk = disk.SimulateCrash(nil, vfs.CrashLoseAll) // The copy must survive another power cut.
			kept, _ := vfs.ReadFile(disk, fmt.Sprintf("%s/%s0-at-%d", l.Dir(), recovery.KeptPrefix, all[2].position))
			if wantKept := tc.wantEnd < batches; l.EndOffset() != tc.wantEnd || (len(kept) == (batches-2)*len(all[3].bytes)) != wantKept {
				t.Errorf("the log ends at %d, want %d; %d bytes are kept", l.EndOffset(), tc.wantEnd, len(kept))
			}
		})
	}
}

func TestPowerCutExplainsNoMissingDirectory(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	if _, err := l.Append(t0, producerBatch(1, 0, 0, 3, false, t0), 0, 0); err != nil {
		t.Fatal(err)
	}
	l.SetHighWatermark(3)
	if err := s.RunMaintenance(t0.Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for want, harm := range map[int64]func(vfs.FS) error{0: func(vfs.FS) error { return nil }, 3: func(d vfs.FS) error { return d.RemoveAll(l.Dir()) }} {
		after := disk.SimulateCrash(nil, vfs.CrashKeepAll)
		if err := harm(after); err != nil {
			t.Fatal(err)
		}
		s, err := Open(Options{Dir: dataDir, FS: after})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.ExpectedLogEnds()[PartitionDir{l.topic, l.partition}]; got != want {
			t.Errorf("the log must reach the offset %d, want %d", got, want)
		}
	}
}

// The start once cut the later segments off, and kept the corrupt range beyond the end of the log, where no repair could reach it.
func TestLostFirstSegmentAndPowerCutKeepLaterSegments(t *testing.T) {
	stopped := newStoppedLog(t, false)
	disk := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
	err := errors.Join(disk.Remove(stopped.dir+"/"+logfiles.FileName(0, logfiles.LogSuffix)), disk.Remove(dataDir+"/recovery-point-offset-checkpoint"))
	if err != nil {
		t.Fatal(err)
	}
	_, l := openLog(t, disk, corruptLogConfig)
	if end := stopped.batches[len(stopped.batches)-1].base + 1; l.EndOffset() != end || l.Corruption() == nil || l.Corruption().From != 0 {
		t.Errorf("the log ends at %d with the hole %+v, want %d and a hole at 0", l.EndOffset(), l.Corruption(), end)
	}
}

// TestFlippedBitAndPowerCutKeepLaterBatches flips a bit above the recovery point, where a start expects torn
// writes. The batches after it are whole, and may be the only copies.
func TestFlippedBitAndPowerCutKeepLaterBatches(t *testing.T) {
	stopped := newStoppedLog(t, false)
	for i, harmed := range stopped.batches[:len(stopped.batches)-1] {
		for n, at := range []int{0, 7, 11, 12, 13, 15, 15, 15, 15, 16, 18, 24, 69} { // Bytes 12 to 15 are the leader epoch.
			disk := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
			bit := byte(1) << ((i + n) % 8)
			corruptFile(t, disk, stopped.dir+"/"+logfiles.FileName(harmed.segment, logfiles.LogSuffix), func(b []byte) []byte { b[int(harmed.position)+at] ^= bit; return b })
			if err := disk.Remove(stopped.dir[:strings.LastIndex(stopped.dir, "/")] + "/recovery-point-offset-checkpoint"); err != nil {
				t.Fatal(err)
			}
			_, l := openLog(t, disk, corruptLogConfig)
			wantCorruptRangeOrKeptEnd(t, fmt.Sprintf("batch %d, byte %d, bit %#x", harmed.base, at, bit), l, stopped, harmed)
		}
	}
}

// TestEveryFlippedBitIsNoticed flips one bit in each byte of a log. No reader may get other batches than
// those that were written, or pass a lost one without an error.
func TestEveryFlippedBitIsNoticed(t *testing.T) {
	slow.Test(t)
	for _, clean := range []bool{true, false} {
		stopped := newStoppedLog(t, clean)
		for i, harmed := range stopped.batches {
			for at := range len(harmed.bytes) {
				if at > batch.HeaderLen && at%8 != i%8 {
					continue // The checksum covers all these bytes alike.
				}
				bit := byte(1) << ((at + i) % 8)
				_, l := stopped.open(t, harmed.segment, func(b []byte) []byte { b[harmed.position+int64(at)] ^= bit; return b })
				if err := l.CheckEnd(); err != nil {
					t.Fatal(err)
				}
				_, follower := openLog(t, vfs.NewMemFS(), corruptLogConfig)
				err := copyLog(t, l, follower)
				got := readValidBatches(t, follower)
				d, _ := errors.AsType[*CorruptRangeError](err)
				switch {
				case d == nil && !l.LostEnd(), d != nil && (d.From > harmed.base || d.To <= harmed.base):
					t.Fatalf("clean %t, batch %d, byte %d, bit %#x: the copy ends with %v", clean, harmed.base, at, bit, err)
				}
				for j, b := range got {
					if b.bytes != stopped.batches[j].bytes {
						t.Fatalf("clean %t, batch %d, byte %d, bit %#x: batch %d of the copy differs", clean, harmed.base, at, bit, j)
					}
				}
			}
		}
	}
}

// TestLostMarkers corrupts each batch of the only replica. Aborted records must stay aborted: after the
// producers' next commit, after a restart, and on a replica that copies the log later.
func TestLostMarkers(t *testing.T) {
	slow.Test(t)
	flip := func(f fetchedBatch) func([]byte) []byte {
		return func(b []byte) []byte { b[f.position+69] ^= 1; return b } // In a marker, this swaps commit and abort.
	}
	zero := func(n int) func(fetchedBatch) func([]byte) []byte {
		return func(f fetchedBatch) func([]byte) []byte {
			return func(b []byte) []byte { clear(b[f.position:min(int(f.position)+n, len(b))]); return b }
		}
	}
	for name, c := range map[string]struct {
		harm    func(fetchedBatch) func([]byte) []byte
		deleted []string
		exact   bool // No committed batch is lost but the corrupt one.
	}{
		"a bit is flipped":                         {harm: flip, exact: true},
		"a bit is flipped and the index deleted":   {harm: flip, deleted: []string{logfiles.TxnIndexSuffix}},
		"several batches are zeroed":               {harm: zero(250)},
		"batches are zeroed and the index deleted": {harm: zero(250), deleted: []string{logfiles.TxnIndexSuffix, logfiles.IndexSuffix}},
		"the file is cut":                          {harm: func(f fetchedBatch) func([]byte) []byte { return func(b []byte) []byte { return b[:f.position] } }},
		"the segment is deleted": {
			harm:    func(fetchedBatch) func([]byte) []byte { return nil },
			deleted: []string{logfiles.TxnIndexSuffix, logfiles.IndexSuffix, logfiles.TimeIndexSuffix},
		},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/clean %t", name, clean), func(t *testing.T) {
				stopped := newStoppedLog(t, clean)
				for _, harmed := range stopped.batches {
					s, l := stopped.open(t, harmed.segment, c.harm(harmed), c.deleted...)
					scrubAll(t, l)
					ranges, end := l.CorruptRanges(), l.EndOffset()
					if unknown, ok := errors.AsType[*UnknownOutcomeError](giveUp(l)); ok && c.deleted != nil { // It stops and names the way out.
						l.SetHighWatermark(math.MaxInt64)
						mustSucceed(t, errors.Join(l.AdvanceStartOffset(unknown.DeleteBefore), giveUp(l), l.RebuildIndexes()))
					}
					if len(ranges) == 0 || l.Corruption() != nil {
						t.Fatalf("damage at offset %d: of the holes %v, %v are left", harmed.base, ranges, l.CorruptRanges())
					}
					// The leader asks the coordinator about these transactions before it appends a commit marker.
					for _, e := range l.OpenTransactions() {
						if e.TxnFirst < ranges[len(ranges)-1].To {
							if _, err := l.AppendMarker(t0, markerBatch(e.ProducerID, 0, !stopped.aborted[e.TxnFirst], t0), 9, 0); err != nil {
								t.Fatal(err)
							}
						}
					}
					for id := range int64(2) {
						if _, err := l.AppendMarker(t0, markerBatch(id, 0, true, t0), 9, 0); err != nil {
							t.Fatal(err)
						}
					}
					check := func(where string, l *Log) {
						t.Helper()
						l.SetHighWatermark(math.MaxInt64)
						got := committedBatches(t, l)
						for _, base := range slices.Sorted(maps.Keys(stopped.aborted)) {
							seen, aborted := slices.Contains(got, base), stopped.aborted[base]
							if seen && aborted || c.exact && !seen && !aborted && base != harmed.base && base < end {
								t.Fatalf("damage at offset %d, %s: batch %d is aborted: %t, delivered: %t", harmed.base, where, base, aborted, seen)
							}
						}
					}
					check("at once", l)
					_, follower := openLog(t, vfs.NewMemFS(), corruptLogConfig)
					if err := errors.Join(follower.TruncateFully(l.LocalStartOffset()), copyLog(t, l, follower)); err != nil {
						t.Fatal(err)
					}
					check("on a follower", follower)
					closeWithoutFlush(t, s)
					_, l = openLog(t, s.fs, corruptLogConfig)
					check("after a restart", l)
				}
			})
		}
	}
}

// TestFlippedMagicIsNoOldFormat checks that readers take a batch whose magic has become 0 for corruption.
func TestFlippedMagicIsNoOldFormat(t *testing.T) {
	stopped := newStoppedLog(t, true)
	for _, harmed := range stopped.batches[:len(stopped.batches)-1] {
		open := func() *Log {
			_, l := stopped.open(t, harmed.segment, func(b []byte) []byte { b[harmed.position+16] = 0; return b })
			return l
		}
		l := open()
		_, read := readSpan(l, harmed.base, 1, ToEnd)
		var replay error
		for _, replay = range open().Batches(0, math.MaxInt64) {
		}
		for _, err := range []error{read, replay} {
			if _, ok := errors.AsType[*CorruptRangeError](err); !ok {
				t.Errorf("batch %d: %v", harmed.base, err)
			}
		}
	}
}

// TestTruncationDoesNotTrustHeaders lets the first batch claim to reach beyond the offset of a truncation.
func TestTruncationDoesNotTrustHeaders(t *testing.T) {
	_, l := newStoppedLog(t, true).open(t, 0, func(b []byte) []byte { b[24] ^= 1; return b })
	if err := l.Truncate(4); err != nil {
		t.Fatal(err)
	}
	if d, left := l.Corruption(), readValidBatches(t, l); d == nil || len(left) != 1 || left[0].base != 2 {
		t.Errorf("the damage is %v, and %d batches are left", d, len(left))
	}
}

// TestFlippedBitAfterReboot checks that recovery does not take a flipped bit for the end of the synced bytes.
func TestFlippedBitAfterReboot(t *testing.T) {
	stopped := newStoppedLog(t, false)
	for _, harmed := range stopped.batches {
		for _, at := range []int64{3, 10, 16, 18, 25, 70} {
			disk := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll) // It has no boot id.
			corruptFile(t, disk, stopped.dir+"/"+logfiles.FileName(harmed.segment, logfiles.LogSuffix), func(b []byte) []byte { b[harmed.position+at] ^= 4; return b })
			_, l := openLog(t, disk, corruptLogConfig)
			if err := l.CheckEnd(); err != nil {
				t.Fatal(err)
			}
			wantCorruptRangeOrKeptEnd(t, fmt.Sprintf("batch %d, byte %d", harmed.base, at), l, stopped, harmed)
		}
	}
}

// TestLostSegmentsAreNoticed deletes each segment. A missing first segment must not raise the log start
// offset, because the followers would then delete their copies.
func TestLostSegmentsAreNoticed(t *testing.T) {
	for _, clean := range []bool{true, false} {
		stopped := newStoppedLog(t, clean)
		for _, first := range stopped.batches {
			if first.position > 0 {
				continue
			}
			_, l := stopped.open(t, first.segment, nil)
			if d := l.Corruption(); l.LocalStartOffset() != 0 || (d == nil || d.From != first.base) && !(l.LostEnd() && l.EndOffset() == first.base) {
				t.Errorf("clean %t, segment %d: the log begins at %d, its damage is %v", clean, first.segment, l.LocalStartOffset(), d)
			}
		}
	}
}

// TestLostSegmentOfCompactedLog checks that a loss does not pass for the work of compaction after a crash.
// The log start tells the bucket and the mirrors what to delete.
func TestRetentionDoesNotPassALostSegmentEarly(t *testing.T) {
	_, l := newStoppedLog(t, true).open(t, 0, nil)
	c := corruptLogConfig
	c.Delete, c.RetentionAge = true, time.Hour
	l.SetHighWatermark(l.EndOffset())
	if l.SetConfig(c); l.Corruption() == nil || giveUp(l) != nil {
		t.Fatal("the first segment is not given up")
	}
	for _, age := range []time.Duration{time.Minute, 2 * time.Hour} {
		if _, err := l.ApplyRetention(t0.Add(age)); err != nil || l.StartOffset() > 0 != (age > time.Hour) {
			t.Errorf("after %v the log begins at %d: %v", age, l.StartOffset(), err)
		}
	}
}

func TestLostSegmentOfCompactedLog(t *testing.T) {
	cfg := Config{Compact: true, SegmentBytes: 300}
	for name, harm := range map[string]func([]byte) []byte{
		"it is deleted":             nil,
		"it loses its last batches": func(b []byte) []byte { return b[:batch.Batch(b).Size()] },
	} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, cfg)
		appendCopies(t, l, 20, plainBatch(1, t0, "value"))
		if err := errors.Join(l.flushSealedSegments(), s.writeOffsetCheckpoints(), s.CloseWithoutFlush()); err != nil {
			t.Fatal(err)
		}
		corruptFile(t, disk, l.state.Load().segments[1].DataFilePath(), harm)
		if _, l = openLog(t, disk, cfg); l.Corruption() == nil {
			t.Errorf("%s: the log has no hole", name)
		}
	}
}

// TestTxnIndexChangesWhileOpen checks that no reader gets the entries of a corrupt transaction index.
func TestTxnIndexChangesWhileOpen(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{})
	mustAppend(t, l, producerBatch(1, 0, 0, 2, true, t0))
	if _, err := l.AppendMarker(t0, markerBatch(1, 0, false, t0), 1, 0); err != nil {
		t.Fatal(err)
	}
	modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), func(f vfs.File) error {
		_, err := f.WriteAt([]byte{3}, 9) // The producer id.
		return err
	})
	if found, err := abortedTxns(l, 0, 3); !errors.Is(err, errAbortSum) || !l.NeedsRewrite() {
		t.Errorf("got %v, %v", found, err)
	}
}

// TestReplayOfCompactedLog checks that the gaps of compaction cost a coordinator no reads, and that corruption
// among them stops it.
func TestReplayOfCompactedLog(t *testing.T) {
	const batches = 200
	disk, cfg := vfs.NewMemFS(), Config{Compact: true}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, cfg)
	for i := range int64(batches) {
		b := plainBatch(1, t0, fmt.Sprintf("<%d>", i))
		b.SetBaseOffset(3 * i)
		mustReplicate(t, l, b)
	}
	closeStore(t, s)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
		b[strings.Index(string(b), "<190>")] ^= 1
		return b
	})
	counted, reads := vfs.NewFaultFS(disk), 0
	_, l = openLog(t, counted, cfg)
	counted.SetBeforeCallHook(func(vfs.FileSystemCall) { reads++ })
	var got int
	var last error
	for _, last = range l.Batches(0, math.MaxInt64) {
		got++
	}
	if d, _ := errors.AsType[*CorruptRangeError](last); d == nil || got != 191 || reads >= batches {
		t.Errorf("%d results with %d calls of the file system, the last is %v", got, reads, last)
	}
}

// TestKillDuringRecoveryFromPowerCut checks that a start that ends early does not make the next one take
// the traces of a power cut for corruption, and keep a log with a corrupt range.
func TestKillDuringRecoveryFromPowerCut(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, 3, plainBatch(1, t0, "unsynced"))
	rebooted := fixedBootIDFS{disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	corruptFile(t, rebooted, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte { clear(b[len(b)/3 : len(b)/2]); return b })
	killed := mustOpen(t, Options{Dir: s.Dir(), FS: rebooted})
	closeWithoutFlush(t, killed)
	if _, l = openLog(t, rebooted, Config{}); l.EndOffset() != 1 {
		t.Errorf("the log ends at %d, its damage is %v", l.EndOffset(), l.Corruption())
	}
}

// TestCorruptRangeStaysKnownAfterATruncationAndARoll truncates to the end of a corrupt range. The next segment must not cover its offsets.
func TestCorruptRangeStaysKnownAfterATruncationAndARoll(t *testing.T) {
	const corrupt = 1
	cfg := Config{SegmentBytes: 700, Delete: true, RetentionAge: -1, RetentionBytes: -1}
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, cfg)
	small, large := plainBatch(1, t0, "v"), plainBatch(1, t0, strings.Repeat("x", 400))
	for _, b := range []batch.Batch{small, large, small} {
		mustAppend(t, l, slices.Clone(b))
	}
	commitAll(l)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte { b[len(small)+70] ^= 0x40; return b })
	l.closeIdleFiles() // corruptFile has made a new file.
	wantCorruption := func(when string) {
		t.Helper()
		span, err := readSpan(l, corrupt, 1000, ToEnd)
		defer span.Release()
		if _, is := errors.AsType[*CorruptRangeError](err); !is {
			t.Errorf("%s: a read of the damaged batch got %d bytes and the error %v", when, span.Len(), err)
		}
	}
	wantCorruption("at first")

	large.SetBaseOffset(corrupt + 1)
	large.SetLeaderEpoch(2)
	if err := errors.Join(l.Truncate(corrupt+1), l.AppendAsFollower(t0, large)); err != nil || len(l.state.Load().segments) != 2 {
		t.Fatalf("no roll, or the error %v", err)
	}
	wantCorruption("after the roll")
	closeStore(t, s)
	_, l = openLog(t, disk, cfg)
	wantCorruption("after a restart")
}

// overwrite changes a file in its place, so that an open log sees it.
func overwrite(t *testing.T, disk vfs.FS, path string, at int64, data []byte) {
	t.Helper()
	f, err := disk.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt(data, at)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// A truncation must not make the log believe whatever its transaction index then has.
func TestTxnIndexChangesAroundATruncation(t *testing.T) {
	for _, isBefore := range []bool{true, false} {
		disk := vfs.NewMemFS()
		_, l := openLog(t, disk, Config{})
		for id := range int64(2) {
			mustAppend(t, l, producerBatch(id+1, 0, 0, 2, true, t0))
			if _, err := l.AppendMarker(t0, markerBatch(id+1, 0, false, t0), 1, 0); err != nil {
				t.Fatal(err)
			}
		}
		flipIf := func(isNow bool) {
			if isNow {
				overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{3}) // The first producer id.
			}
		}
		flipIf(isBefore)
		if err := l.Truncate(3); err != nil {
			t.Fatal(err)
		}
		flipIf(!isBefore)
		if found, err := abortedTxns(l, 0, 3); !errors.Is(err, errAbortSum) || !l.NeedsRewrite() {
			t.Errorf("flipped before: %v; got %v, %v", isBefore, found, err)
		}
	}
}

// A corrupt range without bytes looks like the work of compaction.
func TestCompactedLogKeepsItsCorruptRangeThroughKills(t *testing.T) {
	config := corruptLogConfig
	config.Compact = true
	for _, lost := range []int{0, 1} {
		for _, also := range []string{"nothing", "a later start", "a lost checkpoint", "a truncation"} {
			t.Run(fmt.Sprintf("segment %d and %s", lost, also), func(t *testing.T) {
				disk := fixedBootIDFS{vfs.NewMemFS()}
				s, l := openLog(t, disk, config)
				var err error
				for ; err == nil && len(l.state.Load().segments) < 6; l.SetHighWatermark(math.MaxInt64) {
					b := batch.NewBuilder(batch.DefaultHeaderFields(l.EndOffset(), 1))
					b.Append(t0.UnixMilli(), []byte("k"), []byte("v"))
					err = l.AppendAsFollower(t0, b.Build())
				}
				segs := l.state.Load().segments
				if also == "a later start" {
					err = errors.Join(err, l.AdvanceStartOffset(1))
				}
				if closeStore(t, s); also == "a lost checkpoint" {
					err = errors.Join(err, disk.Remove(s.pathInDataDir("recovery-point-offset-checkpoint")))
				}
				err = errors.Join(err, disk.Remove(segs[lost].DataFilePath()), disk.SyncDir(l.Dir()))
				for kills := range 3 {
					faulty := vfs.NewFaultFS(disk)
					if _, l = openLog(t, faulty, config); err != nil || l.Corruption() == nil {
						t.Fatalf("after %d kills the log has no hole: %v", kills, err)
					}
					if also == "a truncation" {
						for _, after := range crashAtEachChange(disk.MemFS, faulty, func() { err = l.Truncate(segs[4].BaseOffset() + 1) }) {
							if _, l := openLog(t, after, config); l.Corruption() == nil {
								t.Fatal("after a crash during the truncation, the log has no hole")
							}
						}
					}
					disk = fixedBootIDFS{disk.SimulateCrash(nil, vfs.CrashKeepAll)}
				}
			})
		}
	}
}

// The checkpoints know a log only by its name, and may be older than its deletion.
func TestOnlyAVanishedLogIsExpectedAtEachStart(t *testing.T) {
	for want, remove := range map[int64]func(*Store, *Log) error{0: (*Store).DeleteLog, 3: func(s *Store, l *Log) error { return s.fs.RemoveAll(l.Dir()) }} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, Config{})
		s.RecordStart(Start{BrokerEpoch: 1})
		_, err := l.Append(t0, producerBatch(1, 0, 0, 3, false, t0), 0, 0)
		l.SetHighWatermark(3)
		if err := errors.Join(err, s.RunMaintenance(t0.Add(time.Minute)), remove(s, l)); err != nil {
			t.Fatal(err)
		}
		for start := range 2 {
			disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
			s = mustOpen(t, Options{Dir: dataDir, FS: disk})
			if got := s.ExpectedLogEnds()[PartitionDir{l.topic, l.partition}]; got != want {
				t.Errorf("at start %d the log must reach the offset %d, want %d", start, got, want)
			}
			if err := s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return Config{}, KeepLog }); err != nil {
				t.Fatal(err)
			}
		}
	}
}

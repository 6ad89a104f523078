package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// chunkedBatches is the number of batches in a log of newChunkedLog. Four of them make a chunk.
const chunkedBatches = 16

// newChunkedLog returns a stopped log with one segment of four chunks.
func newChunkedLog(t *testing.T, isClean bool) stoppedLog {
	t.Helper()
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, Config{})
	appendCopies(t, l, chunkedBatches, plainBatch(1, t0, strings.Repeat("v", segment.ChunkBytes/4)))
	commitAll(l)
	out := stoppedLog{disk: disk, dir: l.Dir(), batches: readValidBatches(t, l)}
	if isClean {
		closeStore(t, s)
	} else {
		mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
	}
	return out
}

func joinBatches(batches []fetchedBatch) (all []byte) {
	for _, f := range batches {
		all = append(all, f.bytes...)
	}
	return all
}

// A sum covers only the headers, and a batch's own checksum only the rest. A chunk needs both.
func TestCorruptRangeHasExactOffsets(t *testing.T) {
	flip := func(at int64) func([]byte, fetchedBatch) []byte {
		return func(b []byte, f fetchedBatch) []byte { b[f.position+at] ^= 1; return b }
	}
	for name, c := range map[string]struct {
		harm    func([]byte, fetchedBatch) []byte // It gets the batch 5.
		deleted []string
		want    [2]int64
	}{
		"a bit of the records":              {harm: flip(100), want: [2]int64{5, 6}},
		"a bit of the offset":               {harm: flip(7), want: [2]int64{5, 6}},
		"a bit of the length":               {harm: flip(11), want: [2]int64{5, 6}},
		"a bit of the leader epoch":         {harm: flip(15), want: [2]int64{5, 6}},
		"a bit of the checksum":             {harm: flip(20), want: [2]int64{5, 6}},
		"the end of the file":               {harm: func(b []byte, f fetchedBatch) []byte { return b[:f.position] }, want: [2]int64{5, chunkedBatches}},
		"a bit of the records and the sums": {flip(100), []string{logfiles.SumsSuffix}, [2]int64{5, 6}},
		"a bit of the offset and the sums":  {flip(7), []string{logfiles.SumsSuffix}, [2]int64{5, 6}},
	} {
		for _, isClean := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", clean ", isClean), func(t *testing.T) {
				stopped := newChunkedLog(t, isClean)
				s, l := stopped.open(t, 0, func(b []byte) []byte { return c.harm(b, stopped.batches[5]) }, c.deleted...)
				for range 2 { // A reader finds the corrupt range, and the next start knows it.
					got := readValidBatches(t, l)
					if ranges := offsetsOfCorruptRanges(l.CorruptRanges()); len(ranges) != 1 || ranges[0] != c.want || len(got) != chunkedBatches-int(c.want[1]-c.want[0]) {
						t.Fatalf("a reader gets %d batches, and the holes are %v, want %v", len(got), ranges, c.want)
					}
					closeStore(t, s)
					if s, l = openLog(t, s.fs, corruptLogConfig); l.Corruption() == nil {
						t.Fatal("the start has forgotten the hole")
					}
				}
				mustSucceed(t, stopped.mend(l))
				if scrubAll(t, l); l.Corruption() != nil || l.NeedsRewrite() || !bytes.Equal(readToEnd(t, l, 0, 1<<20), joinBatches(stopped.batches)) {
					t.Errorf("after the refill, the holes are %v, and an index is wrong: %t", l.CorruptRanges(), l.NeedsRewrite())
				}
			})
		}
	}
}

func TestRefillTakesOnlyTheSealedBytes(t *testing.T) {
	stopped := newChunkedLog(t, true)
	_, l := stopped.open(t, 0, func(b []byte) []byte { clear(b[stopped.batches[5].position:stopped.batches[10].position]); return b })
	scrubAll(t, l)
	before, _ := vfs.ReadFile(l.store.fs, dataFileOf(l, 0))
	for name, change := range map[string]func(b batch.Batch) []byte{
		"another leader epoch": func(b batch.Batch) []byte { b.SetLeaderEpoch(2); return b },
		"other records":        func(b batch.Batch) []byte { b[100]++; b.UpdateCRC(); return b },
		"corrupt records":      func(b batch.Batch) []byte { b[100]++; return b },
		"a missing batch":      func(batch.Batch) []byte { return nil },
	} {
		other := slices.Clone(stopped.batches)
		other[6].bytes = string(change(batch.Batch(other[6].bytes)))
		err := l.Refill(l.CorruptRanges()[0], func(yield func([]byte, error) bool) { yield(joinBatches(other), nil) })
		if after, _ := vfs.ReadFile(l.store.fs, dataFileOf(l, 0)); !errors.Is(err, ErrMismatch) || !bytes.Equal(before, after) {
			t.Fatalf("with %s, the refill gives %v", name, err)
		}
	}
	// Each of two replicas has only one of the two chunks.
	for i, part := range [][]fetchedBatch{stopped.batches[8:], stopped.batches[:8]} {
		mustSucceed(t, refillFrom(l, joinBatches(part)))
		if got := fmt.Sprint(offsetsOfCorruptRanges(l.CorruptRanges())); got != []string{"[[5 8]]", "[]"}[i] {
			t.Fatalf("after replica %d, the holes are %s", i, got)
		}
	}
}

func TestCorruptSumsAreNoEvidence(t *testing.T) {
	stopped := newChunkedLog(t, true)
	name := path.Join(stopped.dir, logfiles.FileName(0, logfiles.SumsSuffix))
	want, err := vfs.ReadFile(stopped.disk, name)
	if err != nil || len(want) == 0 {
		t.Fatalf("the sums file has %d bytes: %v", len(want), err)
	}
	_, other := openLog(t, vfs.NewMemFS(), Config{})
	appendCopies(t, other, chunkedBatches, plainBatch(1, t0, strings.Repeat("w", segment.ChunkBytes/4)))
	recordSeals(other)
	stale, _ := vfs.ReadFile(other.store.fs, name)
	harms := []func([]byte) []byte{nil, func(b []byte) []byte { return b[:30] }, func([]byte) []byte { return stale }}
	for at := range want {
		harms = append(harms, func(b []byte) []byte { b[at] ^= 1 << (at % 8); return b })
	}
	for i, harm := range harms {
		disk := fixedBootIDFS{stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
		corruptFile(t, disk, name, harm)
		s, l := openLog(t, disk, Config{})
		if got := readValidBatches(t, l); len(got) != chunkedBatches {
			t.Fatalf("harm %d: a reader gets %d batches, and the holes are %v", i, len(got), l.CorruptRanges())
		}
		scrubAll(t, l)
		mustSucceed(t, l.RebuildIndexes())
		closeStore(t, s)
		if got, _ := vfs.ReadFile(disk, name); !bytes.Equal(got, want) || l.Corruption() != nil {
			t.Fatalf("harm %d: the sums are %x, want %x; the holes are %v", i, got, want, l.CorruptRanges())
		}
	}
}

// Otherwise the old seal would make a corrupt range of the removed batches, and a refill would fetch them back.
func TestTruncationGoesIntoTheJournalFirst(t *testing.T) {
	stopped := newStoppedLog(t, true)
	for _, to := range []int64{0, 7, 20, 21, 47} {
		mem := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
		faults := vfs.NewFaultFS(fixedBootIDFS{mem})
		_, l := openLog(t, faults, corruptLogConfig)
		for i, after := range crashAtEachChange(mem, faults, func() { mustSucceed(t, l.Truncate(to)) }) {
			s, l := openLog(t, afterCrash(i, after), corruptLogConfig)
			if scrubAll(t, l); l.Corruption() != nil || l.EndOffset() < to-1 {
				t.Fatalf("truncation to %d, crash %d: the log ends at %d, and has the holes %v", to, i, l.EndOffset(), l.CorruptRanges())
			}
			closeWithoutFlush(t, s)
		}
	}
}

// afterCrash gives the i-th result of crashAtEachChange the old boot id if it has kept all writes.
func afterCrash(i int, disk *vfs.MemFS) vfs.FS {
	if modes := vfs.CrashModes(); modes[i%len(modes)] == vfs.CrashKeepAll {
		return fixedBootIDFS{disk}
	}
	return disk
}

func TestTruncationIntoACorruptRangeLeavesACorruptRange(t *testing.T) {
	stopped := newChunkedLog(t, true)
	s, l := stopped.open(t, 0, func(b []byte) []byte { clear(b[stopped.batches[4].position:stopped.batches[7].position]); return b })
	mustSucceed(t, l.Truncate(6))
	mustAppend(t, l, plainBatch(1, t0, "new"))
	for range 2 {
		mustSucceed(t, stopped.mend(l))
		if got := fmt.Sprint(offsetsOfCorruptRanges(l.CorruptRanges())); got != "[[4 6]]" || len(readValidBatches(t, l)) != 5 {
			t.Fatalf("the holes are %s, and a reader gets %d batches", got, len(readValidBatches(t, l)))
		}
		closeWithoutFlush(t, s)
		s, l = openLog(t, s.fs, corruptLogConfig)
	}
}

// The journal passes its checksums, but is older than the files: its end is truncated, or Apache Kafka has run and left no sign.
func TestStaleJournalDestroysNoBatch(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(s *Store, l *Log)
		isServed bool // The seals contradict no batch.
	}{
		"appends and rolls in a new epoch": {func(_ *Store, l *Log) {
			for range 20 {
				_, err := l.Append(t0, keyedBatch(t0, 0, "v", "later"), 2, 0)
				mustSucceed(t, err)
			}
		}, true},
		"a compaction": {change: func(s *Store, _ *Log) { compactNow(s) }},
		"a truncation and other batches": {change: func(_ *Store, l *Log) {
			mustSucceed(t, l.Truncate(10))
			appendCopies(t, l, 25, keyedBatch(t0, 0, "another value", "later"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			disk := fixedBootIDFS{vfs.NewMemFS()}
			s, l := openLog(t, disk, compacted)
			for i := range 30 {
				mustAppend(t, l, keyedBatch(t0, 0, "v", fmt.Sprint(i/2)))
			}
			commitAll(l)
			closeStore(t, s)
			stale, _ := vfs.ReadFile(disk, s.pathInDataDir(JournalFile))
			s, l = openLog(t, disk, compacted)
			c.change(s, l)
			want := readValidBatches(t, l)
			closeStore(t, s)
			mustSucceed(t, vfs.WriteFileAtomic(disk, s.pathInDataDir(JournalFile), stale))

			s, l = openLog(t, disk, compacted)
			scrubAll(t, l)
			if got := readValidBatches(t, l); c.isServed && len(got) != len(want) || !c.isServed && l.Corruption() == nil {
				t.Errorf("a reader gets %d of %d batches, and the holes are %v", len(got), len(want), l.CorruptRanges())
			}
			compactNow(s)
			closeStore(t, s)
			wantOnDisk(t, disk, l.Dir(), want)
		})
	}
}

// wantOnDisk checks that the files of a directory have each batch.
func wantOnDisk(t *testing.T, disk vfs.FS, dir string, want []fetchedBatch) {
	t.Helper()
	files, _, err := listFiles(disk, dir)
	mustSucceed(t, err)
	var all []byte
	for name := range files {
		data, _ := vfs.ReadFile(disk, path.Join(dir, name))
		all = append(all, data...)
	}
	for _, f := range want {
		if !bytes.Contains(all, []byte(f.bytes)) {
			t.Errorf("no file has the batch %d", f.base)
		}
	}
}

// A start drops a segment only after its replacement has been verified.
func TestCorruptResultOfAnInterruptedCompactionDestroysNothing(t *testing.T) {
	mem := vfs.NewMemFS()
	faults := vfs.NewFaultFS(fixedBootIDFS{mem})
	s, l := openLog(t, faults, compacted)
	for i := range 12 {
		mustAppend(t, l, keyedBatch(t0, 0, "v", fmt.Sprint(i/2)))
	}
	commitAll(l)
	want, swap, hits := readLatestValues(t, l), dataFileOf(l, 0)+logfiles.SwapSuffix, 0
	for i, after := range crashAtEachChange(mem, faults, func() { compactNow(s) }) {
		if _, err := after.Stat(swap); err != nil {
			continue
		}
		_, sourceErr := after.Stat(dataFileOf(l, 0))
		corruptFile(t, after, swap, func(b []byte) []byte { b[70] ^= 1; return b })
		if hits++; hits%2 == 0 && sourceErr == nil {
			mustSucceed(t, after.Remove(s.pathInDataDir(JournalFile)))
		}
		_, l := openLog(t, afterCrash(i, after), compacted)
		if scrubAll(t, l); sourceErr != nil && l.Corruption() == nil || sourceErr == nil && (l.Corruption() != nil || !maps.Equal(readLatestValues(t, l), want)) {
			t.Fatalf("crash %d: the source was there: %t; the holes are %v", i, sourceErr == nil, l.CorruptRanges())
		}
	}
	if hits == 0 {
		t.Error("no crash has left the new segment")
	}
}

// Apache Kafka would delete all segments behind the invalid batch.
func TestAdoptionKeepsTheSegmentsBehindACorruptOne(t *testing.T) {
	stopped := newStoppedLog(t, false)
	harmed := stopped.batches[3]
	for _, isPowerCut := range []bool{false, true} {
		mem := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
		mustSucceed(t, errors.Join(mem.Remove(path.Join(dataDir, JournalFile)), mem.Remove(path.Join(dataDir, checkpoint.RecoveryPoints))))
		overwrite(t, mem, path.Join(stopped.dir, logfiles.FileName(0, logfiles.LogSuffix)), harmed.position+70, []byte("?"))
		_, l := openLog(t, map[bool]vfs.FS{false: fixedBootIDFS{mem}, true: mem}[isPowerCut], corruptLogConfig)
		if got := len(readValidBatches(t, l)); got != map[bool]int{false: len(stopped.batches) - 1, true: 3}[isPowerCut] {
			t.Errorf("power cut %t: a reader gets %d batches", isPowerCut, got)
		}
		wantOnDisk(t, mem.SimulateCrash(nil, vfs.CrashLoseAll), stopped.dir, stopped.batches[4:10])
		wantOnDisk(t, mem, stopped.dir, stopped.batches[4:])
	}
}

func TestAdoptionSealsInTheBackground(t *testing.T) {
	stopped := newChunkedLog(t, true)
	mustSucceed(t, errors.Join(stopped.disk.Remove(path.Join(dataDir, JournalFile)), stopped.disk.Remove(path.Join(dataDir, lockName))))
	faults, readBytes := vfs.NewFaultFS(stopped.disk), 0
	faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.Op == vfs.OpRead {
			readBytes += int(c.Len)
		}
	})
	s, l := openLog(t, faults, Config{})
	mustAppend(t, l, plainBatch(1, t0, "before the seal"))
	if seals := readSeals(s.journal, l.key().journalID(), journal.Seal); len(seals) > 0 || readBytes > 2*segment.ChunkBytes {
		t.Fatalf("the start has read %d bytes, and has the seals %v", readBytes, seals)
	}
	mustSucceed(t, s.RunMaintenance(t0))
	mustAppend(t, l, plainBatch(1, t0, "after the seal"))
	closeStore(t, s)
	_, l = stopped.open(t, 0, func(b []byte) []byte { b[stopped.batches[5].position+15] ^= 2; return b })
	if scrubAll(t, l); fmt.Sprint(offsetsOfCorruptRanges(l.CorruptRanges())) != "[[5 6]]" {
		t.Errorf("the holes are %v", l.CorruptRanges())
	}
}

func TestAppendsDoNotSync(t *testing.T) {
	faults := vfs.NewFaultFS(vfs.NewMemFS())
	_, l := openLog(t, faults, Config{})
	faults.SetBeforeSyncHook(func(c vfs.FileSystemCall) { t.Errorf("an append has synced %s", c.Path) })
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	mustAppend(t, l, markerBatch(1, 0, false, t0))
	mustSucceed(t, l.AppendAsFollower(t0, batchesInEpochs(2, 5, 4, 30), epochList(3, 20)...))
}

// An idle log is not read after a kill, either.
func TestStartOpensNoFileOfAnIdleLog(t *testing.T) {
	disk := fixedBootIDFS{vfs.NewMemFS()}
	s, l := openLog(t, disk, corruptLogConfig)
	fillSegments(t, l, 3)
	commitAll(l)
	closeStore(t, s)
	for range 2 {
		faults := vfs.NewFaultFS(disk)
		faults.StartTrace(dataDir, vfs.OpOpen)
		s, _ := openLog(t, faults, corruptLogConfig)
		mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
		if trace := faults.DrainTrace(); strings.Contains(trace, "t-0/0") && strings.Count(trace, "t-0/") > strings.Count(trace, "index") {
			t.Errorf("the start has opened\n%s", trace)
		}
	}
}

func TestIdleLogKeepsItsProducers(t *testing.T) {
	for producers, wantsRead := range map[int64]bool{1: false, 5: false, 6: true} {
		disk, now := vfs.NewMemFS(), time.Now()
		s, l := openLog(t, disk, Config{})
		for id := range producers {
			mustAppend(t, l, producerBatch(id, 0, 0, 1, true, now))
		}
		commitAll(l)
		for range 2 { // The second stop finds the log unchanged.
			closeStore(t, s)
			faults := vfs.NewFaultFS(disk)
			faults.StartTrace(dataDir, vfs.OpOpen)
			s, l = openLog(t, faults, Config{})
			if isRead := strings.Contains(faults.DrainTrace(), logfiles.SnapshotSuffix); isRead != wantsRead {
				t.Errorf("%d producers: the snapshot was read: %t", producers, isRead)
			}
			if _, isKnown := l.FindDuplicate(producerBatch(producers-1, 0, 0, 1, true, now)); !isKnown || l.LastStableOffset() != 0 {
				t.Errorf("%d producers: the last batch is known: %t; last stable offset %d", producers, isKnown, l.LastStableOffset())
			}
		}
		closeStore(t, s)
	}
}

// TestEachFlippedBitOfADirectory flips each bit of each file of a small data directory, one at a time. A bit of a data file costs at most its
// chunk, which the log names and a refill repairs. No other bit costs or hides a record, or shows an aborted one.
func TestEachFlippedBitOfADirectory(t *testing.T) {
	slow.Test(t)
	for _, isClean := range []bool{true, false} {
		stopped := newStoppedStory(t, "rarc|rap|p", isClean)
		for _, dir := range []string{dataDir, stopped.dir} {
			files, _, err := listFiles(stopped.disk, dir)
			mustSucceed(t, err)
			for _, name := range slices.Sorted(maps.Keys(files)) {
				content, _ := vfs.ReadFile(stopped.disk, path.Join(dir, name))
				if name == JournalFile { // Of its reserved space, the first bytes stand for the rest.
					content = content[:len(bytes.TrimRight(content, "\x00"))+16]
				}
				for bit := range 8 * len(content) {
					if slow.WantsSample() && bit%23 != 0 {
						continue
					}
					disk := fixedBootIDFS{stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
					disk.SetClock(func() time.Time { return t0 })
					overwrite(t, disk, path.Join(dir, name), int64(bit/8), []byte{content[bit/8] ^ 1<<(bit%8)})
					checkFlippedDirectory(t, fmt.Sprintf("clean %t, bit %d of %s", isClean, bit, name), stopped, disk, strings.HasSuffix(name, logfiles.LogSuffix))
				}
			}
		}
	}
}

func checkFlippedDirectory(t *testing.T, when string, stopped stoppedLog, disk vfs.FS, isInData bool) {
	t.Helper()
	s, err := tryOpenStore(disk, corruptLogConfig)
	if isErrorOfType[*FormatTooNewError](err) { // It stops and names the file.
		return
	} else if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	defer closeWithoutFlush(t, s)
	l, _ := s.Log("t", 0)
	l.SetHighWatermark(math.MaxInt64)
	got := readValidBatches(t, l)
	for _, f := range got {
		if !slices.ContainsFunc(stopped.batches, func(w fetchedBatch) bool { return w.bytes == f.bytes && w.epoch == f.epoch }) {
			t.Fatalf("%s: a reader gets another batch at offset %d than was written", when, f.base)
		}
	}
	if (l.Corruption() != nil) != isInData || (len(got) < len(stopped.batches)) != isInData {
		t.Fatalf("%s: a reader gets %d batches, and the holes are %v", when, len(got), l.CorruptRanges())
	}
	if err := stopped.mend(l); err != nil || l.Corruption() != nil || !slices.Equal(deliverAsConsumer(t, l), []int64{2, 6, 7}) {
		t.Fatalf("%s: in the end a consumer gets %v, and the holes are %v: %v", when, deliverAsConsumer(t, l), l.CorruptRanges(), err)
	}
}

// TestPowerCutAtEachCallLeavesNoCorruptRange plays all that writes to the journal. No crash may look like corruption, or lose what was flushed.
func TestPowerCutAtEachCallLeavesNoCorruptRange(t *testing.T) {
	slow.Test(t)
	config := compacted
	config.SegmentBytes, config.Delete = 3*segment.ChunkBytes, true
	mem, random := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 1))
	faults := vfs.NewFaultFS(fixedBootIDFS{mem})
	s, l := openLog(t, faults, config)
	var flushed int64
	now, crashes := t0, 0
	faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if !c.IsMutation() {
			return
		}
		for i, mode := range vfs.CrashModes() {
			s, l := openLog(t, afterCrash(i, mem.SimulateCrash(random, mode)), config)
			if scrubAll(t, l); l.Corruption() != nil || l.NeedsRewrite() || l.EndOffset() < flushed {
				t.Fatalf("%v before %v: the log ends at %d, want %d; the holes are %v; an index is wrong: %t", mode, c, l.EndOffset(), flushed, l.CorruptRanges(), l.NeedsRewrite())
			}
			closeWithoutFlush(t, s)
			crashes++
		}
	})
	write := func(epoch int32, gap int64, n int) {
		for range n {
			b := keyedBatch(t0, 0, strings.Repeat("v", segment.ChunkBytes/2), fmt.Sprint(l.EndOffset()%3))
			b.SetBaseOffset(l.EndOffset() + gap)
			b.SetLeaderEpoch(epoch)
			mustSucceed(t, l.AppendAsFollower(t0, b))
		}
		commitAll(l)
	}
	flush := func() {
		mustSucceed(t, l.Flush())
		flushed = l.EndOffset()
	}
	maintain := func() {
		now = now.Add(10 * time.Second)
		mustSucceed(t, s.RunMaintenance(now))
	}
	write(1, 0, 3)
	maintain()
	write(2, 0, 4)
	flush()
	write(2, 5, 1)
	flush()
	write(3, 0, 5)
	maintain()
	flushed = 4
	mustSucceed(t, l.Truncate(4))
	write(4, 0, 8)
	compactNow(s)
	flush()
	mustSucceed(t, errors.Join(l.AdvanceStartOffset(10), s.ApplyRetention(t0)))
	closeStore(t, s)
	s, l = openLog(t, faults, config)
	write(5, 0, 1)
	flushed = 0
	mustSucceed(t, l.TruncateFully(100))
	write(6, 0, 1)
	faults.SetBeforeCallHook(nil)
	if _, err := mem.Stat(l.filePath(recovery.KeptName(0, 0))); err == nil || crashes < 1000 {
		t.Errorf("%d crashes; bytes were removed from the living log: %t", crashes, err == nil)
	}
}

func TestSealsOfAnUndeletedDirectoryApplyToNoLaterLog(t *testing.T) {
	mem := vfs.NewMemFS()
	faults := vfs.NewFaultFS(fixedBootIDFS{mem})
	s, l := openLog(t, faults, corruptLogConfig)
	fillSegments(t, l, 3)
	faults.AddRule(vfs.FaultRule{Op: vfs.OpRename, Times: 1, Err: syscall.EBUSY})
	if s.DeleteLog(l) == nil {
		t.Fatal("the directory is renamed")
	}
	mustAppend(t, createLog(t, s, "t", 0, testID, corruptLogConfig), plainBatch(1, t0, "new"))
	closeWithoutFlush(t, s)
	if _, l = openLog(t, fixedBootIDFS{mem}, corruptLogConfig); l.EndOffset() != 1 || l.Corruption() != nil {
		t.Errorf("the log ends at %d, and has the holes %v", l.EndOffset(), l.CorruptRanges())
	}
}

// A roll does not visit all segments that wait for their sync, but it records all that a sync has made final.
func TestRollRecordsTheSealsThatHaveChanged(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), corruptLogConfig)
	roll := func() { fillSegments(t, l, l.SegmentCount()+1) }
	few := testing.AllocsPerRun(10, roll)
	fillSegments(t, l, 300)
	checksEachSegment := testing.AllocsPerRun(1, l.checkInvariants) > 0 // With the build tag "invariants".
	if many := testing.AllocsPerRun(10, roll); many > few+100 && !checksEachSegment {
		t.Errorf("a roll allocates %v times behind 300 segments, and %v times behind a few", many, few)
	}
	synced := l.state.Load().segments[:l.SegmentCount()-1]
	mustSucceed(t, l.flushSealedSegments())
	roll()
	seals := readSeals(s.journal, l.key().journalID(), journal.Seal)
	for _, seg := range synced {
		if !seals[seg.BaseOffset()].IsFinal {
			t.Fatalf("the journal has no final seal of segment %d", seg.BaseOffset())
		}
	}
}

// No flush would follow, and a tiered log uploads only flushed segments.
func TestSegmentsWithFinalSealsCountAsFlushed(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, corruptLogConfig)
	mustSucceed(t, s.RunMaintenance(t0)) // It writes the recovery points.
	fillSegments(t, l, 3)
	mustSucceed(t, errors.Join(s.RunMaintenance(t0.Add(10*time.Second)), s.CloseWithoutFlush()))
	if _, l = openLog(t, disk, corruptLogConfig); l.FlushedOffset() != l.ActiveBaseOffset() {
		t.Errorf("the flushed offset is %d, want %d", l.FlushedOffset(), l.ActiveBaseOffset())
	}
}

// The file is rewritten only later, so it still has the epoch that the truncation has removed.
func TestEpochFileFromBeforeATruncationIsNoEvidenceAgainstABatch(t *testing.T) {
	for name, disk := range map[string]vfs.FS{"kill": fixedBootIDFS{vfs.NewMemFS()}, "reboot": vfs.NewMemFS()} {
		t.Run(name, func(t *testing.T) {
			s, l := openLog(t, disk, corruptLogConfig)
			write := func(epoch int32) {
				b := plainBatch(1, t0, "v")
				b.SetBaseOffset(l.EndOffset())
				b.SetLeaderEpoch(epoch)
				mustSucceed(t, l.AppendAsFollower(t0, b))
			}
			write(0)
			mustSucceed(t, l.rollUnlessEmpty(t0))
			write(1)
			closeStore(t, s)
			s, l = openLog(t, disk, corruptLogConfig)
			mustSucceed(t, l.Truncate(1))
			write(0)
			closeWithoutFlush(t, s)
			if _, l = openLog(t, disk, corruptLogConfig); l.EndOffset() != 2 || l.Corruption() != nil || l.EpochForOffset(1) != 0 {
				t.Errorf("the log ends at %d with epoch %d, and has the holes %v", l.EndOffset(), l.EpochForOffset(1), l.CorruptRanges())
			}
		})
	}
}

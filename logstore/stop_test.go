package logstore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestStopIsDurable runs random, mostly unsynced operations on several logs, and then closes the
// store. It checks that a power cut after that changes no file, and that the next start finds the
// same logs without a recovery scan.
func TestStopIsDurable(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newShutdownFixture(t, seed)
			for range 3 {
				w.runRandomOps(30)
				if w.rng.IntN(2) == 0 { // Simulate a kill, so that the next start recovers and rebuilds files.
					w.must(w.store.CloseWithoutFlush())
					w.open()
					w.runRandomOps(w.rng.IntN(12))
				}
				want := w.captureLogs()
				closeStore(t, w.store)
				tree := readTree(t, w.disk, dataDir)
				for _, mode := range vfs.CrashModes() {
					after := w.disk.SimulateCrash(rand.New(rand.NewPCG(seed, 1)), mode)
					if got := readTree(t, after, dataDir); !cmp.Equal(got, tree) {
						t.Fatalf("a power cut after the stop, %v (-stopped +cut)\n%s", mode, cmp.Diff(tree, got))
					}
					w.reopenAndCompare(after, want, nil, true)
				}
				w.open()
			}
			closeStore(t, w.store)
		})
	}
}

// TestRestartIsDurable checks that the result of TruncateFully, and batches flushed after it, survive
// a power cut. The batches have no leader epoch, so that no write of the epoch file syncs the
// directory as a side effect.
func TestRestartIsDurable(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{})
	unled := func() batch.Batch {
		return mustReplicate(t, l, leaderBatch(l.EndOffset(), batch.NoLeaderEpoch, "value"))
	}
	unled()
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := l.TruncateFully(9); err != nil {
		t.Fatal(err)
	}
	_, after := openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
	if after.LocalStartOffset() != 9 || after.EndOffset() != 9 {
		t.Errorf("log [%d, %d) after a power cut, want [9, 9)", after.LocalStartOffset(), after.EndOffset())
	}
	want := unled()
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	_, after = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
	compareBatches(t, after, []batch.Batch{want})
}

// TestInterruptedRestartIsFinished crashes before each change of the disk. A log that ends too early must not lead, so
// a mirror whose replicas all skip ahead at once would have no leader.
func TestInterruptedRestartIsFinished(t *testing.T) {
	mem := vfs.NewMemFS()
	disk := vfs.NewFaultFS(mem)
	s, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
	other := createLog(t, s, "u", 0, kafkaid.ID{9}, quarantineConfig)
	for other.SegmentCount() < 2 {
		mustAppend(t, other, plainBatch(3, t0, "value"))
	}
	if err := errors.Join(other.Flush(), s.writeOffsetCheckpoints(), s.writeHighWatermarks()); err != nil {
		t.Fatal(err)
	}
	before, after := [2]int64{l.StartOffset(), l.EndOffset()}, [2]int64{100, 100}
	var crashes []*vfs.MemFS
	disk.SetBeforeCallHook(func(call vfs.FileSystemCall) {
		if call.IsMutation() {
			crashes = append(crashes, mem.SimulateCrash(nil, vfs.CrashKeepAll), mem.SimulateCrash(nil, vfs.CrashLoseAll))
		}
	})
	if err := l.TruncateFully(100); err != nil {
		t.Fatal(err)
	}
	seen := map[[2]int64]bool{}
	for i, crashed := range crashes {
		for range 2 { // The first start must make its work durable.
			s := mustOpen(t, Options{Dir: dataDir, FS: crashed, LoadThreads: 1})
			if s.ExpectedLogEnds()[PartitionDir{"u", 0}] == 0 {
				t.Fatalf("crash %d: the checkpoint has lost another log", i)
			}
			if err := s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return quarantineConfig, KeepLog }); err != nil {
				t.Fatal(err)
			}
			l, _ := s.Log("t", 0)
			has := [2]int64{l.StartOffset(), l.EndOffset()}
			if seen[has] = true; has != before && has != after || l.LostEnd() {
				t.Fatalf("crash %d: the log has the offsets %v, and a lost end: %v", i, has, l.LostEnd())
			}
			crashed = crashed.SimulateCrash(nil, vfs.CrashLoseAll)
		}
	}
	if len(seen) != 2 {
		t.Errorf("the crashes have left only %v", seen)
	}
}

func TestStartOffsetOfAnotherLogDeletesNothing(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
	id := l.TopicID()
	for name, other := range map[string]struct {
		partition int32
		id        []byte
	}{"another partition": {1, id[:]}, "an earlier topic with this name": {0, []byte("an earlier topic")}} {
		var b journal.Batch
		log := journal.LogID{Topic: "t", Partition: other.partition}
		b.Set(journal.Key{Log: log, Kind: journal.TopicID}, other.id)
		b.Set(journal.Key{Log: log, Kind: journal.StartOffset}, encodeOffset(100))
		if err := errors.Join(l.Flush(), s.journal.Commit(&b)); err != nil {
			t.Fatal(err)
		}
		s := mustOpen(t, Options{Dir: dataDir, FS: disk.SimulateCrash(nil, vfs.CrashKeepAll)})
		if err := s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return quarantineConfig, KeepLog }); err != nil {
			t.Fatal(err)
		}
		if after, _ := s.Log("t", 0); after.StartOffset() != l.StartOffset() || after.EndOffset() != l.EndOffset() {
			t.Errorf("with the entry of %s, the log has the offsets %d to %d", name, after.StartOffset(), after.EndOffset())
		}
	}
}

// TestFlushAfterKill checks that Flush also syncs the directory entry of a segment that a killed
// process created. The flushed batch must survive a power cut.
func TestFlushAfterKill(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{})
	unled := leaderBatch(0, batch.NoLeaderEpoch, "value") // Avoids a write of the leader epoch file.
	fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*.log", Err: syscall.ENOSPC})
	if err := l.AppendAsFollower(t0, unled); err == nil {
		t.Fatal("appended on a full disk")
	}
	closeWithoutFlush(t, s)
	_, l = openLog(t, fs, Config{})
	want := mustReplicate(t, l, unled)
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	_, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
	compareBatches(t, l, []batch.Batch{want})
}

// TestFailedStop fails each disk call of a shutdown, either alone or with all later calls, and then
// simulates a power cut. If the next start reports a clean shutdown, it must find all data. Otherwise
// it must find the flushed data.
func TestFailedStop(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(4) {
		calls := checkShutdownWithFault(t, seed, vfs.FaultRule{Op: vfs.OpLock, Err: syscall.EIO})
		for n := range calls {
			for _, times := range []int{1, -1} {
				t.Run(fmt.Sprintf("seed %d, call %d, %d times", seed, n, times), func(t *testing.T) {
					checkShutdownWithFault(t, seed, vfs.FaultRule{Op: vfs.OpAny, Skip: n, Times: times, Err: syscall.EIO, Discard: true})
				})
			}
		}
	}
}

// checkShutdownWithFault closes a store with the given fault, and checks the next start after a power cut. It
// returns the number of disk calls that Close made.
func checkShutdownWithFault(t *testing.T, seed uint64, rule vfs.FaultRule) (calls int) {
	w := newShutdownFixture(t, seed)
	w.runRandomOps(60)
	want, flushed := w.captureLogs(), w.flushed
	var made atomic.Int64 // Atomic, because logs are closed concurrently.
	w.fs.SetBeforeCallHook(func(vfs.FileSystemCall) { made.Add(1) })
	w.fs.AddRule(rule)
	w.mayLackChecksums = rule.Op == vfs.OpAny
	_ = w.store.Close(7) // Ignore the error: Close may fail even after it wrote the clean shutdown file.
	w.fs.SetBeforeCallHook(nil)
	w.fs.ClearRules()
	for _, mode := range vfs.CrashModes() {
		after := w.disk.SimulateCrash(rand.New(rand.NewPCG(seed, 1)), mode)
		s := openStore(t, after, w.cfg)
		_, clean := s.WasCleanShutdown()
		closeWithoutFlush(t, s)
		after = w.disk.SimulateCrash(rand.New(rand.NewPCG(seed, 1)), mode)
		w.reopenAndCompare(after, want, flushed, clean)
	}
	return int(made.Load())
}

// shutdownFixture is the fixture of the shutdown tests: a store with four partitions and a metadata log.
// The partitions are compacted if the seed is even.
type shutdownFixture struct {
	t       *testing.T
	rng     *rand.Rand
	disk    *vfs.MemFS
	fs      *vfs.FaultFS
	cfg     Config
	store   *Store
	now     time.Time
	flushed map[string]int64 // Flushed offset of each log, by directory.

	// mayLackChecksums says that the stop may have failed to write a list of segments. That does not make it unclean, but the start
	// must then rebuild the transaction indexes.
	mayLackChecksums bool
}

func newShutdownFixture(t *testing.T, seed uint64) *shutdownFixture {
	disk := vfs.NewMemFS()
	w := &shutdownFixture{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), disk: disk, fs: vfs.NewFaultFS(disk), now: t0, flushed: make(map[string]int64),
		cfg: Config{
			SegmentBytes: 700, IndexIntervalBytes: 150, Delete: true, Compact: seed%2 == 0, MinCleanableRatio: -1,
			RetentionAge: -1, RetentionBytes: 6000, ProducerIDExpiry: math.MaxInt64, Preallocate: seed%3 == 0,
		},
	}
	w.open()
	return w
}

func (w *shutdownFixture) open() {
	w.store = openStore(w.t, w.fs, w.cfg)
	if _, err := w.store.OpenMetadataLog(Config{SegmentBytes: 700, ProducerIDExpiry: math.MaxInt64}); err != nil {
		w.t.Fatal(err)
	}
	for p := range int32(4) {
		if _, ok := w.store.Log("t", p); !ok {
			w.createLog(p)
		}
	}
}

func (w *shutdownFixture) createLog(p int32) {
	if _, err := w.store.CreateLog("t", p, testID, w.cfg); err != nil {
		w.t.Fatal(err)
	}
}

func (w *shutdownFixture) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// runRandomOps runs up to n random operations on the logs. It rarely uses the last partition.
func (w *shutdownFixture) runRandomOps(n int) {
	for range n {
		logs := w.store.allLogs()
		slices.SortFunc(logs, func(a, b *Log) int { return strings.Compare(a.Dir(), b.Dir()) })
		l := logs[w.rng.IntN(len(logs))]
		if l.partition == 3 && w.rng.IntN(8) > 0 {
			continue
		}
		switch p := w.rng.IntN(100); {
		case p < 60:
			w.append(l)
		case p < 66:
			w.must(l.Flush())
			w.flushed[l.Dir()] = l.writer.tail.Load() // End of the last batch. After a truncation, it may be below the end offset.
		case p < 72:
			l.SetHighWatermark(l.EndOffset())
		case p < 78:
			to := max(l.LocalStartOffset(), l.EndOffset()-w.rng.Int64N(12))
			if l.topic == metadataTopic { // The quorum truncates only between batches, so its log has no gaps.
				for b, err := range l.Batches(to, to+1) {
					w.must(err)
					to = b.BaseOffset()
				}
			}
			w.must(l.Truncate(to))
			w.flushed[l.Dir()] = min(w.flushed[l.Dir()], l.writer.tail.Load())
		case p < 81:
			w.flushed[l.Dir()] = 0
			w.must(l.TruncateFully(l.LocalStartOffset() + w.rng.Int64N(20)))
		case p < 85 && l.topic != metadataTopic: // The quorum manages the start of the metadata log.
			w.must(l.AdvanceStartOffset(l.LocalStartOffset() + w.rng.Int64N(l.HighWatermark()-l.LocalStartOffset()+1)))
		case p < 89 && p > 84:
			l.AssignEpoch(l.LastEpoch() + 1)
		case p < 93:
			w.now = w.now.Add(time.Duration(w.rng.IntN(400)) * time.Second)
			w.must(w.store.RunMaintenance(w.now))
		case p < 96:
			compactNow(w.store)
		case p < 98 && l.topic != metadataTopic:
			delete(w.flushed, l.Dir())
			w.must(w.store.DeleteLog(l))
			w.createLog(l.partition)
		}
	}
}

// append adds a random batch to l.
func (w *shutdownFixture) append(l *Log) {
	pid, next, open := int64(w.rng.IntN(3)), int32(0), false
	for _, e := range l.ProducerStates() {
		if e.ProducerID == pid {
			next, open = e.LastSequence+1, e.TxnFirst >= 0
		}
	}
	b := keyedBatch(t0, 0, "value", fmt.Sprint("k", w.rng.IntN(5)), "k")
	switch w.rng.IntN(4) {
	case 0:
		b = producerBatch(pid, 0, next, 1+w.rng.IntN(3), open, w.now)
	case 1:
		b = producerBatch(pid, 0, next, 1, true, w.now)
	case 2:
		if open {
			b = markerBatch(pid, 0, w.rng.IntN(2) == 0, w.now)
		}
	}
	if l.config.Load().Compact && !b.IsControl() && b.ProducerID() >= 0 {
		b = keyedBatchWithHeader(batch.HeaderFields{ProducerID: pid, BaseSequence: next, Transactional: open}, w.now, "value", fmt.Sprint("k", w.rng.IntN(5)))
	}
	mustAppendWithEpoch(w.t, l, b, max(l.LastEpoch(), 0))
}

func mustAppendWithEpoch(t *testing.T, l *Log, b batch.Batch, epoch int32) {
	t.Helper()
	b.SetBaseOffset(l.EndOffset())
	b.SetLeaderEpoch(epoch)
	mustReplicate(t, l, b)
}

// capturedLog is the state of a log that must survive a clean shutdown.
type capturedLog struct {
	Start, End, HW int64
	Batches        string
	Epochs         string
	Producers      string
	Aborted        string
}

// captureLogs returns the state of every log that has files, by directory.
func (w *shutdownFixture) captureLogs() map[string]capturedLog {
	all := make(map[string]capturedLog)
	for _, l := range w.store.allLogs() {
		if !l.onDisk.Load() {
			continue
		}
		aborted, err := abortedTxns(l, l.LocalStartOffset(), math.MaxInt64)
		w.must(err)
		producers := ""
		for _, e := range l.ProducerStates() {
			producers += fmt.Sprintf("%+v\n", e)
		}
		// A truncation inside a batch leaves an offset gap at the end, which a restart forgets.
		end := max(l.writer.tail.Load(), l.LocalStartOffset())
		all[l.Dir()] = capturedLog{
			l.LocalStartOffset(), end, min(l.HighWatermark(), end), formatBatches(batchesOf(w.t, l)),
			fmt.Sprint(epochsBelow(l, end)), producers, fmt.Sprint(aborted),
		}
	}
	return all
}

func formatBatches(bs []batch.Batch) string {
	var text strings.Builder
	for _, b := range bs {
		fmt.Fprintf(&text, "%d-%d %d bytes, sum %x\n", b.BaseOffset(), b.LastOffset(), len(b), sha256.Sum256(b))
	}
	return text.String()
}

// epochsBelow returns the leader epochs that start below offset end. Later epochs have no batch, so
// the epoch file need not have them.
func epochsBelow(l *Log, end int64) (list checkpoint.LeaderEpochList) {
	for _, e := range l.mu.epochs {
		if e.Start < end {
			list = append(list, e)
		}
	}
	return list
}

// reopenAndCompare opens the store on disk and compares its logs with want. After a clean shutdown,
// everything must be equal, except the high watermark and start offset of the metadata log, which
// have no checkpoint, and the start must scan no segment for recovery. After an unclean shutdown,
// each log must reach its flushed offset.
func (w *shutdownFixture) reopenAndCompare(disk *vfs.MemFS, want map[string]capturedLog, flushed map[string]int64, clean bool) {
	w.t.Helper()
	var removed sync.Map // The keys are paths. The store loads its logs concurrently.
	fs := vfs.NewFaultFS(disk)
	fs.SetBeforeCallHook(func(e vfs.FileSystemCall) {
		if e.Op == vfs.OpRemove {
			removed.Store(e.Path, true)
		}
	})
	after := *w
	after.fs = fs
	after.open()
	defer func() { w.must(after.store.CloseWithoutFlush()) }()
	if _, got := after.store.WasCleanShutdown(); got != clean {
		w.t.Fatalf("clean stop: %v, want %v", got, clean)
	}
	got := after.captureLogs()
	for dir, is := range got {
		was := want[dir]
		if filepath.Base(dir) == metadataTopic+"-0" {
			was.HW, is.HW, was.Start, is.Start = 0, 0, 0, 0
		}
		if clean {
			if diff := cmp.Diff(was, is); diff != "" {
				w.t.Fatalf("%s after a clean stop (-before +after)\n%s", dir, diff)
			}
			continue
		}
		if is.End < min(flushed[dir], was.End) || is.Start > max(was.Start, is.End) {
			w.t.Fatalf("%s is [%d, %d), was [%d, %d), flushed up to %d", dir, is.Start, is.End, was.Start, was.End, flushed[dir])
		}
	}
	for dir, was := range want {
		if _, ok := got[dir]; !ok && (clean || flushed[dir] > was.Start) {
			w.t.Fatalf("%s is gone, flushed up to %d", dir, flushed[dir])
		}
	}
	// A recovery scan first deletes the indexes of the segment. The reads do not reveal a scan, because
	// the segments are so small that every lookup may read a whole segment.
	for _, l := range after.store.allLogs() {
		for _, seg := range l.state.Load().segments {
			if _, scanned := removed.Load(strings.TrimSuffix(seg.DataFilePath(), ".log") + ".index"); clean && scanned && !(w.mayLackChecksums && seg.HasAbortedTxns()) {
				w.t.Fatalf("the start after a clean stop scanned %s", seg.DataFilePath())
			}
		}
	}
}

// readTree returns the content of all files below dir, by path. It omits the lock file and files that
// wait for deletion.
func readTree(t *testing.T, disk vfs.FS, dir string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	entries, err := disk.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case strings.HasSuffix(path, ".deleted"), strings.HasSuffix(path, deleteSuffix), e.Name() == lockName:
		case e.IsDir():
			for name, content := range readTree(t, disk, path) {
				files[name] = content
			}
		default:
			b, err := vfs.ReadFile(disk, path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
			files[path] = string(b)
		}
	}
	return files
}

package logstore

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/wal"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// For a long run, use: go test -run Crash ./logstore -crash.ops=10000 -crash.seed=...
var (
	crashOps  = flag.Int("crash.ops", 60, "operations in TestCrashAtEverySync")
	crashSeed = flag.Uint64("crash.seed", 1, "seed of TestCrashAtEverySync")
)

// TestCrashAtEverySync runs random operations on a log, and simulates a power cut in every crash mode
// before every sync. After each cut, the log must:
//   - have every acknowledged batch;
//   - have no batch that was truncated or never appended;
//   - have indexes and producer state that match its batches;
//   - accept new appends.
func TestCrashAtEverySync(t *testing.T) {
	slow.Test(t)
	crashRandomOps(t, SyncOptions{})
}

// TestCrashAtEachCallWithWAL is TestCrashAtEverySync for batches that rounds acknowledge. It also cuts the power before each call
// that is no sync. No cut may count as a loss of commits.
func TestCrashAtEachCallWithWAL(t *testing.T) {
	slow.Test(t)
	crashRandomOps(t, tinyWAL)
}

func crashRandomOps(t *testing.T, sync SyncOptions) {
	for seed := *crashSeed; seed < *crashSeed+2; seed++ {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			c := newCrashTester(t, seed, sync)
			for i := range *crashOps {
				c.op = fmt.Sprintf("seed %d, op %d", seed, i)
				c.runRandomOp()
			}
			closeStore(t, c.store)
			if c.cuts == 0 {
				t.Error("the power was never cut")
			}
		})
	}
}

// crashTester runs random operations on a log, and tracks what the log may contain after a crash.
type crashTester struct {
	t     *testing.T
	rng   *rand.Rand
	disk  *vfs.MemFS
	fs    *vfs.FaultFS
	cfg   Config
	sync  SyncOptions
	store *Store
	log   *Log
	now   time.Time

	// After a crash, the log must be a prefix of one of these lists of batches. There are two lists
	// during a truncation, and otherwise one.
	timelines [][]batch.Batch
	acked     int64 // All offsets below this one were acknowledged.
	start     int64 // The highest start offset that the log may have.
	deleted   int64 // The durable start offset.
	opening   bool  // The store is being opened after a clean stop.
	cuts      int
	op        string
}

func newCrashTester(t *testing.T, seed uint64, sync SyncOptions) *crashTester {
	c := &crashTester{
		t: t, sync: sync, rng: rand.New(rand.NewPCG(seed, 0)), disk: vfs.NewMemFS(), now: t0,
		cfg: Config{
			SegmentBytes: 900, IndexIntervalBytes: 150, FlushMessages: 1, Delete: true, RetentionBytes: 4000,
			RetentionAge: -1, ProducerIDExpiry: math.MaxInt64, FileDeleteDelay: 3 * time.Second,
		},
		timelines: [][]batch.Batch{nil},
	}
	c.fs = vfs.NewFaultFS(c.disk)
	c.fs.SetBeforeCallHook(func(e vfs.FileSystemCall) {
		if e.Op == vfs.OpSync || e.Op == vfs.OpSyncDir || sync.Mode == SyncAlways && e.IsMutation() {
			c.checkPowerCuts()
		}
	})
	c.open()
	return c
}

func (c *crashTester) tryOpen(disk vfs.FS) (*Store, error) {
	return tryOpenStoreWith(Options{Dir: dataDir, FS: disk, Sync: c.sync}, c.cfg)
}

func (c *crashTester) open() {
	c.opening = c.store == nil || !wal.Exists(c.disk, dataDir)
	s, err := c.tryOpen(c.fs)
	c.must(err)
	l, ok := s.Log("t", 0)
	if !ok {
		l = createLog(c.t, s, "t", 0, testID, c.cfg)
	}
	c.store, c.log, c.opening = s, l, false
}

// currentBatches returns the batches that the log has when no crash happens.
func (c *crashTester) currentBatches() *[]batch.Batch { return &c.timelines[len(c.timelines)-1] }

func (c *crashTester) runRandomOp() {
	c.now = c.now.Add(time.Duration(c.rng.IntN(900)) * time.Millisecond)
	switch p := c.rng.IntN(100); {
	case p < 70:
		c.append()
	case p < 78:
		c.truncate()
	case p < 84:
		hw := c.log.HighWatermark()
		c.start = max(c.start, c.log.LocalStartOffset()+c.rng.Int64N(hw-c.log.LocalStartOffset()+1))
		c.must(c.log.AdvanceStartOffset(c.start))
	case p < 90:
		// Retention may move the start offset to any point up to the high watermark.
		c.start = c.log.HighWatermark()
		_, err := c.log.ApplyRetention(c.now)
		c.must(err)
		c.start = c.log.LocalStartOffset()
	case p < 98:
		c.start = c.log.HighWatermark() // Maintenance also applies retention.
		c.runMaintenance()
		c.start = c.log.LocalStartOffset()
	default:
		closeStore(c.t, c.store)
		c.open()
	}
}

// runMaintenance runs the store's maintenance. Sometimes it makes one directory sync fail, so that a
// visible change may be lost in a power cut. If the log fails because of that, it reopens the store.
func (c *crashTester) runMaintenance() {
	if c.rng.IntN(2) == 0 {
		c.now = c.now.Add(c.store.opt.PointsInterval)
	}
	if c.rng.IntN(2) == 0 {
		c.fs.AddRule(vfs.FaultRule{Op: vfs.OpSyncDir, Skip: c.rng.IntN(3), Err: syscall.EIO})
	}
	err := c.store.RunMaintenance(c.now)
	c.store.RunRound()
	c.fs.ClearRules()
	if !errors.Is(err, syscall.EIO) {
		c.must(err)
	}
	if c.log.Err() != nil {
		c.must(c.store.CloseWithoutFlush())
		c.open()
	}
}

func (c *crashTester) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%s: %v", c.op, err)
	}
}

// append adds a random batch. In most cases it also flushes and acknowledges the batch.
func (c *crashTester) append() {
	pid := int64(c.rng.IntN(3))
	e := producer.SnapshotEntry{LastSequence: -1, TxnFirst: -1}
	for _, known := range c.log.ProducerStates() {
		if known.ProducerID == pid {
			e = known
		}
	}
	var b batch.Batch
	switch txn := e.TxnFirst >= 0; c.rng.IntN(4) {
	case 0:
		b = plainBatch(1+c.rng.IntN(4), c.now, "plain")
	case 1:
		if txn {
			b = markerBatch(pid, 0, c.rng.IntN(2) == 0, c.now)
			break
		}
		fallthrough
	case 2:
		b = producerBatch(pid, 0, e.LastSequence+1, 1+c.rng.IntN(3), txn, c.now)
	case 3:
		b = producerBatch(pid, 0, e.LastSequence+1, 1+c.rng.IntN(3), true, c.now)
	}
	o := producer.Client
	if b.IsControl() {
		o = producer.Coordinator
	}
	// Record the batch before the append, with the offset and leader epoch that it will get, because
	// a crash during the append may already leave it on disk.
	stamped := bytes.Clone(b)
	batch.Batch(stamped).SetBaseOffset(c.log.EndOffset())
	batch.Batch(stamped).SetLeaderEpoch(int32(len(c.op)))
	*c.currentBatches() = append(*c.currentBatches(), stamped)
	a, err := c.log.Append(c.now, b, int32(len(c.op)), o)
	c.must(err)
	if c.rng.IntN(4) == 0 || !a.FlushDue {
		return
	}
	if c.sync.Mode == SyncAlways {
		c.must(c.log.WaitDurable(c.t.Context(), a.Last+1))
		c.deleted = c.log.DurableStartOffset()
	} else {
		c.must(c.log.Flush())
	}
	c.acked = a.Last + 1
	c.log.SetHighWatermark(c.acked)
}

func (c *crashTester) truncate() {
	end := c.log.EndOffset()
	to := max(end-c.rng.Int64N(8), c.log.LocalStartOffset())
	cut := *c.currentBatches()
	for len(cut) > 0 && cut[len(cut)-1].LastOffset() >= to {
		cut = cut[:len(cut)-1]
	}
	// A crash during the truncation may leave the old log or the truncated one. If the target offset
	// is inside a batch, the whole batch is removed, so a restarted log ends below that offset.
	c.acked = min(c.acked, to)
	if n := len(cut); n > 0 {
		c.acked = min(c.acked, cut[n-1].NextOffset())
	} else {
		c.acked = 0
	}
	c.timelines = append(c.timelines, append([]batch.Batch(nil), cut...))
	c.must(c.log.Truncate(to))
	c.timelines = c.timelines[1:]
}

// checkPowerCuts simulates a power cut at this moment in every crash mode, and checks each resulting log.
func (c *crashTester) checkPowerCuts() {
	for _, mode := range vfs.CrashModes() {
		c.cuts++
		seed := c.rng.Uint64()
		after := c.disk.SimulateCrash(rand.New(rand.NewPCG(seed, 0)), mode)
		where := fmt.Sprintf("%s, power cut %d (%v)", c.op, c.cuts, mode)
		s, err := c.tryOpen(after)
		if err != nil {
			c.t.Fatalf("%s: %v", where, err)
		}
		c.checkRecoveredLog(where, s)
		closeStore(c.t, s)
		if l, ok := s.Log("t", 0); ok && l.onDisk.Load() {
			if err := logstoretest.VerifyPartitionDir(after, l.Dir(), false); err != nil {
				c.t.Fatalf("%s: %v", where, err)
			}
		}
	}
}

// checkRecoveredLog checks the log of a store that was opened after a power cut. It also appends to the log.
func (c *crashTester) checkRecoveredLog(where string, s *Store) {
	if c.sync.Mode == SyncAlways && !c.opening && s.MayHaveLostCommits() {
		c.t.Fatalf("%s: it counts as a loss of commits", where)
	}
	l, ok := s.Log("t", 0)
	if !ok {
		if c.acked > c.start {
			c.t.Fatalf("%s: the log is gone, %d was acknowledged", where, c.acked)
		}
		return
	}
	var got []batch.Batch
	for b, err := range l.Batches(l.LocalStartOffset(), math.MaxInt64) {
		if err != nil {
			c.t.Fatalf("%s: %v", where, err)
		}
		got = append(got, bytes.Clone(b))
	}
	if end := l.EndOffset(); end < c.acked {
		c.t.Fatalf("%s: log ends at %d, %d was acknowledged", where, end, c.acked)
	}
	if l.LocalStartOffset() < c.deleted {
		c.t.Fatalf("%s: log starts at %d, the start offset %d was durable", where, l.LocalStartOffset(), c.deleted)
	}
	if l.LocalStartOffset() > c.start && l.LocalStartOffset() > 0 {
		c.t.Fatalf("%s: log starts at %d, nothing above %d was removed", where, l.LocalStartOffset(), c.start)
	}
	if !c.matchesTimeline(got, l.LocalStartOffset()) {
		c.t.Fatalf("%s: log [%d, %d) of %d batches was never there", where, l.LocalStartOffset(), l.EndOffset(), len(got))
	}
	c.checkProducerState(where, l, got)
	// The log must accept new writes.
	if _, err := l.Append(c.now, plainBatch(2, c.now, "after"), math.MaxInt32, producer.Client); err != nil {
		c.t.Fatalf("%s: append: %v", where, err)
	}
	if err := l.Flush(); err != nil {
		c.t.Fatalf("%s: flush: %v", where, err)
	}
}

// matchesTimeline reports whether got is a gapless sequence of batches from one of c.timelines, beginning at
// offset start.
func (c *crashTester) matchesTimeline(got []batch.Batch, start int64) bool {
	if len(got) == 0 {
		return true
	}
	for _, line := range c.timelines {
		i := 0
		for i < len(line) && line[i].LastOffset() < start {
			i++
		}
		if len(line)-i < len(got) {
			continue
		}
		same := true
		for j, b := range got {
			same = same && bytes.Equal(b, line[i+j])
		}
		if same {
			return true
		}
	}
	return false
}

// checkProducerState compares the log's producer state with a state that it rebuilds from the batches.
func (c *crashTester) checkProducerState(where string, l *Log, got []batch.Batch) {
	p := producer.New(math.MaxInt64)
	var aborted []producer.AbortedTxn
	for _, b := range got {
		m, err := producer.ParseTxnMarker(b)
		c.must(err)
		if done := p.ApplyBatch(b, m); done != nil && done.Aborted {
			aborted = append(aborted, done.ToAbortedTxn())
		}
	}
	if l.LocalStartOffset() == 0 { // Otherwise the log also remembers batches that were deleted.
		if diff := cmp.Diff(p.ListProducers(), l.ProducerStates()); diff != "" {
			c.t.Fatalf("%s: producers (-batches +log)\n%s", where, diff)
		}
		have, err := abortedTxns(l, 0, math.MaxInt64)
		c.must(err)
		if diff := cmp.Diff(aborted, have); diff != "" {
			c.t.Fatalf("%s: aborted transactions (-batches +log)\n%s", where, diff)
		}
	}
	for _, want := range p.ListProducers() {
		found := false
		for _, e := range l.ProducerStates() {
			// If only a marker of the producer is left, the rebuilt state has no sequence to compare.
			known := want.LastOffset < 0 || e.LastSequence == want.LastSequence && e.LastOffset == want.LastOffset
			found = found || e.ProducerID == want.ProducerID && known
		}
		if !found {
			c.t.Fatalf("%s: producer %+v is not in %+v", where, want, l.ProducerStates())
		}
	}
}

// A truncation does not sync the sums file. So a power cut can restore the mark behind a removed batch, and another batch
// may now end before, at or behind that mark.
func TestRestoredMarkIsNoCorruption(t *testing.T) {
	for name, replacement := range map[string]batch.Batch{
		"same size and offsets": plainBatch(2, t0, "new batch"), "shorter": plainBatch(2, t0, "new"), "longer": plainBatch(3, t0, "new batch"),
		"same size, fewer offsets": batchOfSize(1, len(plainBatch(2, t0, "old batch"))), "same size, more offsets": batchOfSize(3, len(plainBatch(2, t0, "old batch"))),
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			s, l := openLog(t, disk, Config{})
			mustAppend(t, l, plainBatch(1, t0, "kept"))
			mustAppend(t, l, plainBatch(2, t0, "old batch"))
			closeStore(t, s)
			s, l = openLog(t, disk, Config{})
			mustAppend(t, l, plainBatch(1, t0, "begins a chunk"))
			closeStore(t, s)

			s, l = openLog(t, disk, Config{})
			if err := l.Truncate(1); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, l, replacement)
			mustAppend(t, l, plainBatch(1, t0, "removed"))
			end := l.EndOffset() - 1
			if err := errors.Join(l.Flush(), l.Truncate(end)); err != nil { // The journal now has the end of the new batch.
				t.Fatal(err)
			}
			after, l := openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
			if l.Corruption() != nil || l.EndOffset() != end {
				t.Errorf("the log ends at %d, want %d; its corruption: %v", l.EndOffset(), end, l.Corruption())
			}
			closeStore(t, after)
			closeStore(t, s)
		})
	}
}

// batchOfSize makes a batch of n records that has the given size.
func batchOfSize(n, sizeBytes int) batch.Batch {
	for padding := 0; ; padding++ {
		b := batch.NewBuilder(plainMeta)
		b.Append(t0.UnixMilli(), nil, make([]byte, padding))
		for range n - 1 {
			b.Append(t0.UnixMilli(), nil, nil)
		}
		if built := b.Build(); len(built) >= sizeBytes {
			return built
		}
	}
}

// TestFlushWhileNamesAreSynced calls Flush while a truncation syncs the directory. It checks that
// Flush returns only when the directory entries of the segments are durable.
func TestFlushWhileNamesAreSynced(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{SegmentBytes: 300})
	mustAppend(t, l, plainBatch(1, t0, "value"))
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	fillSegments(t, l, 4)
	to := l.state.Load().activeSegment().BaseOffset() - 1
	flushes := 0
	fs.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if e.Op != vfs.OpSyncDir || flushes > 0 {
			return
		}
		flushes++
		if err := l.Flush(); err != nil {
			t.Errorf("flush: %v", err)
		}
		_, after := openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{SegmentBytes: 300})
		if got := after.EndOffset(); got < to {
			t.Errorf("a power cut after the flush left a log up to %d, want %d", got, to)
		}
	})
	if err := l.Truncate(to); err != nil { // Syncs the directory after it removes the last segment.
		t.Fatal(err)
	}
	if flushes == 0 {
		t.Error("the truncation synced no directory")
	}
	closeStore(t, s)
}

// TestFlushAndReadDuringTruncateFully lets others open the new segment before its file is made. At offset 0 they
// would find the old file of that name, and keep it open for the next appends. At another they would find none.
func TestFlushAndReadDuringTruncateFully(t *testing.T) {
	for _, start := range []int64{0, 1000} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfs.NewMemFS()
			fs := vfs.NewFaultFS(disk)
			s, l := openLog(t, fs, Config{SegmentBytes: 300})
			fillSegments(t, l, 4)
			end, flushed := l.EndOffset(), make(chan error)
			fs.SetBeforeSyncHook(func(vfs.FileSystemCall) {
				fs.SetBeforeSyncHook(func(vfs.FileSystemCall) {})
				go func() { flushed <- l.flushTo(end, flushAll) }() // It has read the end before the truncation.
				synctest.Wait()
				if f, err := l.state.Load().activeSegment().PinDataFile(); err == nil {
					f.Unpin()
				}
			})
			if err := errors.Join(l.TruncateFully(start), <-flushed); err != nil {
				t.Fatalf("at %d: %v", start, err)
			}
			mustAppend(t, l, plainBatch(1, t0, "value"))
			closeStore(t, s)
			s, l = openLog(t, disk, Config{SegmentBytes: 300})
			if got := l.EndOffset(); got != start+1 {
				t.Errorf("at %d: the log ends at %d after one record and a restart", start, got)
			}
			closeStore(t, s)
		})
	}
}

// TestCrashInRecovery simulates power cuts while recovery truncates a log at a corrupt batch. The
// next start must still find a gapless prefix of the log. The topic is compacted, so recovery would
// accept a gap between segments as normal.
func TestCrashInRecovery(t *testing.T) {
	disk := vfs.NewMemFS()
	cfg := Config{SegmentBytes: 300, Compact: true}
	s, l := openLog(t, disk, cfg)
	fillSegments(t, l, 4)
	closeWithoutFlush(t, s)
	second := l.state.Load().segments[1]
	modifyFile(t, disk, second.DataFilePath(), func(f vfs.File) error {
		_, err := f.WriteAt([]byte{0xff}, second.Size()-1)
		return err
	})
	disk = disk.SimulateCrash(nil, vfs.CrashKeepAll)
	fs, cuts := vfs.NewFaultFS(disk), uint64(0)
	fs.SetBeforeSyncHook(func(vfs.FileSystemCall) {
		for _, mode := range vfs.CrashModes() {
			cuts++
			_, after := openLog(t, disk.SimulateCrash(rand.New(rand.NewPCG(cuts, 0)), mode), cfg)
			next := int64(0)
			for b, err := range after.Batches(0, math.MaxInt64) {
				if err != nil {
					t.Fatal(err)
				}
				if b.BaseOffset() != next {
					t.Fatalf("cut %d, %v: batch at %d follows %d", cuts, mode, b.BaseOffset(), next-1)
				}
				next = b.NextOffset()
			}
		}
	})
	s, l = openLog(t, fs, cfg)
	fs.SetBeforeCallHook(nil)
	if cuts == 0 || l.SegmentCount() != 2 {
		t.Errorf("recovery had %d power cuts and left %d segments, want at least 1 cut and 2 segments", cuts, l.SegmentCount())
	}
	closeStore(t, s)
}

// TestSealedAgainWhileSynced checks that a flush does not mark index entries as durable if they were
// written after its sync. A truncation makes an unsynced segment active again, and the log seals that
// segment a second time while the flush runs.
func TestSealedAgainWhileSynced(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	s, l := openLog(t, fs, Config{SegmentBytes: 600, IndexIntervalBytes: 1})
	add := func() {
		mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(l.EndOffset())*time.Second), "value"))
	}
	for l.SegmentCount() < 2 {
		add()
	}
	if err := l.Truncate(3); err != nil {
		t.Fatal(err)
	}
	add()
	sealedAgain := false
	fs.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
		if strings.HasSuffix(e.Path, ".snapshot") && !sealedAgain { // The flush has already synced the indexes.
			sealedAgain = true
			for l.SegmentCount() < 2 {
				add()
			}
		}
	})
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if !sealedAgain {
		t.Fatal("no snapshot was synced")
	}
	if err := l.flushSealedSegments(); err != nil {
		t.Fatal(err)
	}
	if l.recoveryPoint() == 0 {
		t.Fatal("the recovery point has not passed the segment")
	}
	want := readDirFiles(t, disk, l.Dir())
	got := readDirFiles(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), l.Dir())
	for _, name := range []string{"00000000000000000000.index", "00000000000000000000.timeindex"} {
		if got[name] != want[name] {
			t.Errorf("%s has %d bytes after a power cut, want %d", name, len(got[name]), len(want[name]))
		}
	}
	closeStore(t, s)
}

// TestCrashWhileRecovering simulates a power cut, and then a second one before every disk change of
// the recovery. The next start must find a valid log, and must not report a clean shutdown. It is the
// storage part of case ST03 in docs/evidence/cases.md (KAFKA-10471).
func TestCrashWhileRecovering(t *testing.T) {
	slow.Test(t)
	crashRecoveries(t, SyncOptions{})
}

// TestCrashWhileReplaying is TestCrashWhileRecovering with a write-ahead log.
func TestCrashWhileReplaying(t *testing.T) {
	slow.Test(t)
	crashRecoveries(t, tinyWAL)
}

func crashRecoveries(t *testing.T, sync SyncOptions) {
	c := newCrashTester(t, *crashSeed, sync)
	c.fs.SetBeforeCallHook(nil)
	for i := range *crashOps {
		c.op = fmt.Sprintf("op %d", i)
		if c.runRandomOp(); i%10 != 9 {
			continue
		}
		for _, mode := range vfs.CrashModes() {
			c.crashDuringRecovery(mode)
		}
	}
	closeStore(t, c.store)
	if c.cuts == 0 {
		t.Error("the power was never cut in a recovery")
	}
}

// crashDuringRecovery opens the log after a power cut in the given mode. Before each disk change of that
// recovery, it simulates another power cut and checks the result.
func (c *crashTester) crashDuringRecovery(first vfs.CrashMode) {
	disk := c.disk.SimulateCrash(rand.New(rand.NewPCG(c.rng.Uint64(), 0)), first)
	fs := vfs.NewFaultFS(disk)
	fs.SetBeforeCallHook(func(e vfs.FileSystemCall) {
		if !e.IsMutation() {
			return
		}
		for _, mode := range vfs.CrashModes() {
			c.cuts++
			where := fmt.Sprintf("%s, %v, %v %s in recovery, %v", c.op, first, e.Op, e.Path, mode)
			after := disk.SimulateCrash(rand.New(rand.NewPCG(c.rng.Uint64(), 0)), mode)
			s, err := c.tryOpen(after)
			if err != nil {
				c.t.Fatalf("%s: %v", where, err)
			}
			if _, clean := s.WasCleanShutdown(); clean {
				c.t.Fatalf("%s: taken for a clean stop", where)
			}
			c.checkRecoveredLog(where, s)
			closeStore(c.t, s)
		}
	})
	s, err := c.tryOpen(fs)
	fs.SetBeforeCallHook(nil)
	if err != nil {
		c.t.Fatalf("%s, %v: %v", c.op, first, err)
	}
	c.must(s.CloseWithoutFlush())
}

// TestStopSyncsSealedIndexes checks that a clean shutdown syncs the indexes of sealed segments,
// because the next start trusts them. The log has no records to flush, because it was truncated to
// the start of its active segment.
func TestStopSyncsSealedIndexes(t *testing.T) {
	disk := vfs.NewMemFS()
	cfg := Config{SegmentBytes: 300, IndexIntervalBytes: 1}
	s, l := openLog(t, disk, cfg)
	for l.state.Load().activeSegment().BaseOffset() == 0 {
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(l.EndOffset())), "value"))
	}
	if err := l.Truncate(l.state.Load().activeSegment().BaseOffset()); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)

	want := readDirFiles(t, disk, l.Dir())
	if got := readDirFiles(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), l.Dir()); !cmp.Equal(got, want) {
		t.Errorf("a power cut after the stop changed files (-stopped +cut)\n%s", cmp.Diff(want, got))
	}
}

// TestStopSyncsRepairedIndexes checks that a clean shutdown makes the directory entries of rebuilt
// indexes durable, because the shutdown manifest and the next start trust those indexes.
func TestStopSyncsRepairedIndexes(t *testing.T) {
	disk := vfs.NewMemFS()
	cfg := Config{SegmentBytes: 300, IndexIntervalBytes: 1}
	s, l := openLog(t, disk, cfg)
	for l.SegmentCount() < 3 {
		mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(l.EndOffset())), "value"))
	}
	closeStore(t, s)
	for _, name := range []string{"00000000000000000000.index", "00000000000000000000.timeindex"} {
		if err := disk.Remove(l.Dir() + "/" + name); err != nil {
			t.Fatal(err)
		}
	}
	if err := disk.SyncDir(l.Dir()); err != nil {
		t.Fatal(err)
	}
	s, l = openLog(t, disk, cfg)
	closeStore(t, s)

	want := readDirFiles(t, disk, l.Dir())
	if got := readDirFiles(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), l.Dir()); !cmp.Equal(got, want) {
		t.Errorf("a power cut after the stop changed files (-stopped +cut)\n%s", cmp.Diff(want, got))
	}
}

// readDirFiles returns the content of each file in a directory, by file name.
func readDirFiles(t *testing.T, fs vfs.FS, dir string) map[string]string {
	t.Helper()
	entries, err := fs.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for _, e := range entries {
		b, err := vfs.ReadFile(fs, dir+"/"+e.Name())
		if err != nil {
			t.Fatal(err)
		}
		files[e.Name()] = string(b)
	}
	return files
}

// TestTornBatchAfterGapIsNoCorruption truncates a log within a batch, so that the next batch follows a gap. That batch is
// never synced, and a power cut leaves zeros in its place.
func TestTornBatchAfterGapIsNoCorruption(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{SegmentBytes: 1 << 20})
	mustAppend(t, l, plainBatch(2, t0, "kept"))
	kept := l.Size()
	mustAppend(t, l, plainBatch(5, t0, "cut"))
	l.SetHighWatermark(7)
	if err := errors.Join(l.Flush(), l.Truncate(6)); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, plainBatch(1, t0, "torn"))
	if err := s.writeOffsetCheckpoints(); err != nil {
		t.Fatal(err)
	}
	after := disk.SimulateCrash(nil, vfs.CrashKeepAll)
	modifyFile(t, after, l.state.Load().activeSegment().DataFilePath(), func(f vfs.File) error {
		_, err := f.WriteAt(make([]byte, l.Size()-kept), kept)
		return err
	})
	if _, l := openLog(t, after, Config{SegmentBytes: 1 << 20}); l.LostEnd() || l.EndOffset() != 2 {
		t.Errorf("the log ends at %d, and counts as damaged: %v; want 2 and false", l.EndOffset(), l.LostEnd())
	}
	closeStore(t, s)
}

// A synced segment has a transaction index, but no aborts. So a start rebuilds all its indexes, and deletes that one.
func TestPowerCutKeepsTheReasonOfAScan(t *testing.T) {
	disk, config := vfs.NewMemFS(), Config{SegmentBytes: 900, IndexIntervalBytes: 100}
	s, l := openLog(t, disk, config)
	for i := range 16 {
		mustAppend(t, l, plainBatch(1, t0.Add(time.Duration(i)*time.Second), "v"))
	}
	closeStore(t, s)
	s, l = openLog(t, disk, config)
	closeWithoutFlush(t, s)
	mustSucceed(t, l.dir.ReplaceFile(logfiles.FileName(0, logfiles.TxnIndexSuffix), producer.AppendAbortedTxn(nil, producer.AbortedTxn{ProducerID: 1})))
	timeIndex := l.filePath(logfiles.FileName(0, logfiles.TimeIndexSuffix))
	want, err := vfs.ReadFile(disk, timeIndex)
	mustSucceed(t, err)
	faults, rng, cuts := vfs.NewFaultFS(disk), rand.New(rand.NewPCG(1, 1)), []*vfs.MemFS{}
	faults.SetBeforeSyncHook(func(vfs.FileSystemCall) {
		for _, mode := range slices.Repeat(vfs.CrashModes(), 20) {
			cuts = append(cuts, disk.SimulateCrash(rng, mode))
		}
	})
	openLog(t, faults, config)
	faults.SetBeforeSyncHook(nil)
	for _, after := range cuts {
		s, _ := openLog(t, after, config)
		closeStore(t, s)
		if got, err := vfs.ReadFile(after, timeIndex); !bytes.Equal(got, want) {
			t.Fatalf("the time index is %x, want %x: %v", got, want, err)
		}
	}
	if len(cuts) == 0 {
		t.Error("the power was never cut")
	}
}

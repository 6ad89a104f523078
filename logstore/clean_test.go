package logstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// compacted configures a log that is compacted whenever possible.
var compacted = Config{
	Compact: true, SegmentBytes: 600, IndexIntervalBytes: 150, MinCleanableRatio: -1, RetentionAge: -1,
	ProducerIDExpiry: math.MaxInt64, DeleteRetention: time.Hour,
}

// keyedBatch returns a batch with one record for each key, all with the same value. An empty value makes
// the records tombstones.
func keyedBatch(at time.Time, c codec.Codec, value string, keys ...string) batch.Batch {
	m := plainMeta
	m.Codec = c
	return keyedBatchWithHeader(m, at, value, keys...)
}

func keyedBatchWithHeader(m batch.HeaderFields, at time.Time, value string, keys ...string) batch.Batch {
	bl := batch.NewBuilder(m)
	for _, k := range keys {
		var v []byte
		if value != "" {
			v = []byte(value)
		}
		bl.Append(at.UnixMilli(), []byte(k), v, batch.RecordHeader{Key: []byte("of"), Value: []byte(k + value)})
	}
	return bl.Build()
}

// commitAll moves the high watermark to the end of the log.
func commitAll(l *Log) { l.SetHighWatermark(l.EndOffset()) }

// compactNow runs all compaction rounds that are due.
func compactNow(s *Store) { s.cleaner.NewPass(context.Background(), CleanerConfig{}).Run() }

// readLatestValues reads the whole log as a consumer does, and returns the last value of each key. It omits
// deleted keys and aborted transactions. It fails the test if a record has the header of another
// record.
func readLatestValues(t testing.TB, l *Log) map[string]string {
	t.Helper()
	values := make(map[string]string)
	at := int64(-1)
	for rest := readToEnd(t, l, l.LocalStartOffset(), 300); len(rest) > 0; {
		b, after, err := batch.ParseFirstBatch(rest)
		if err != nil {
			t.Fatal(err)
		}
		rest = after
		if b.BaseOffset() <= at {
			t.Fatalf("batch at %d after offset %d", b.BaseOffset(), at)
		}
		at = b.LastOffset()
		if b.IsControl() || isAborted(t, l, b) {
			continue
		}
		it := b.Records(0)
		for it.Next() {
			r := it.Record()
			if len(r.Headers) > 0 && string(r.Headers[0].Value) != string(r.Key)+string(r.Value) {
				t.Fatalf("record %s=%s at %d has the header of %s", r.Key, r.Value, it.Offset(), r.Headers[0].Value)
			}
			if it.Offset() < l.LocalStartOffset() {
				continue
			}
			if r.Value == nil {
				delete(values, string(r.Key))
			} else {
				values[string(r.Key)] = string(r.Value)
			}
		}
		if err := it.Err(); err != nil {
			t.Fatal(err)
		}
		it.Close()
	}
	return values
}

func isAborted(t testing.TB, l *Log, b batch.Batch) bool {
	t.Helper()
	if !b.IsTransactional() {
		return false
	}
	list, err := abortedTxns(l, b.BaseOffset(), b.NextOffset())
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(list, func(a producer.AbortedTxn) bool {
		return a.ProducerID == b.ProducerID() && a.First <= b.BaseOffset() && b.BaseOffset() < a.Last
	})
}

func TestCompact(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, compacted)
	want := map[string]string{}
	for i := range 60 {
		k, v := fmt.Sprint("key", i%7), fmt.Sprint("value", i)
		mustAppend(t, l, keyedBatch(t0, codec.Codec(i%5), v, k, "common"))
		want[k], want["common"] = v, v
	}
	commitAll(l)
	before, end := l.Size(), l.state.Load().end
	compactNow(s)
	if l.Size() > before/2 || l.state.Load().end != end || l.LocalStartOffset() != 0 {
		t.Errorf("%d of %d bytes, end %v", l.Size(), before, l.state.Load().end)
	}
	if got := readLatestValues(t, l); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	// A second compaction has nothing to do, and must change nothing.
	list, size := l.state.Load().segments, l.Size()
	compactNow(s)
	if !slices.Equal(l.state.Load().segments, list) || l.Size() != size {
		t.Error("compacted again without a reason")
	}
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
		t.Error(err)
	}
	offsets, err := checkpoint.ReadOffsets(disk, dataDir+"/"+checkpoint.Cleaned)
	if err != nil || len(offsets) != 1 || offsets[0].Offset != end.Segment {
		t.Errorf("cleaner checkpoint %v, %v; the open segment begins at %d", offsets, err, end.Segment)
	}
	s, l = openLog(t, disk, compacted)
	defer closeStore(t, s)
	if got := readLatestValues(t, l); !maps.Equal(got, want) || l.cleaning.Compacted() != end.Segment {
		t.Errorf("after a restart %v, cleaned %d", got, l.cleaning.Compacted())
	}
}

// TestCompactSmallMap checks that compaction finishes with the right values if the offset map holds
// only two keys, so that it needs many rounds.
func TestCompactSmallMap(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	defer closeStore(t, s)
	want, segments := map[string]string{}, 0
	for i := range 80 {
		k := fmt.Sprint("key", i*i%11)
		mustAppend(t, l, keyedBatch(t0, 0, fmt.Sprint(i), k))
		want[k] = fmt.Sprint(i)
	}
	commitAll(l)
	segments = l.SegmentCount()
	s.cleaner.NewPass(context.Background(), CleanerConfig{MapBytes: 60}).Run()
	if l.SegmentCount() > segments/2 {
		t.Errorf("%d segments of %d, small ones were not put together", l.SegmentCount(), segments)
	}
	if got := readLatestValues(t, l); !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if got := l.cleaning.Compacted(); got != l.ActiveBaseOffset() {
		t.Errorf("compacted up to %d, the open segment begins at %d", got, l.ActiveBaseOffset())
	}
}

// In its first round, the cleaner reads the keys again that did not fit into the map, and replaces each segment only once.
func TestFirstCompactionTakesOneRound(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	want := map[string]string{}
	for i := range 60 {
		k := fmt.Sprint("key", i%20)
		mustAppend(t, l, keyedBatch(t0, 0, fmt.Sprint(i), k))
		want[k] = fmt.Sprint(i)
	}
	mustSucceed(t, l.roll(t0, l.EndOffset()))
	commitAll(l)
	round, err := s.cleaner.NewPass(t.Context(), CleanerConfig{MapBytes: 6 * 24}).PlanRound(cleanedLog{logAccess{l}}, t0)
	mustSucceed(t, err)
	mustSucceed(t, round.Execute())
	if got, left := readLatestValues(t, l), len(readValidBatches(t, l)); !maps.Equal(got, want) || left != len(want) {
		t.Errorf("%d batches are left with the values %v, want %v", left, got, want)
	}
}

// Apache Kafka stores an uncompressed batch in which two records claim the same offset.
func TestCompactionTellsRecordsAtOneOffsetApart(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	b := keyedBatch(t0, 0, "old", "a", "b")
	records := b.RawRecords()
	records[len(records)/2+3] = 0 // The offset delta of the second record.
	b.UpdateCRC()
	mustReplicate(t, l, b)
	mustAppend(t, l, keyedBatch(t0, 0, "new", "a"))
	mustSucceed(t, l.roll(t0, l.EndOffset()))
	commitAll(l)
	compactNow(s)
	want := map[string]string{"a": "new", "b": "old"}
	if got := readLatestValues(t, l); !maps.Equal(got, want) || l.cleaning.Compacted() != l.EndOffset() {
		t.Errorf("compacted up to %d with the values %v, want %v", l.cleaning.Compacted(), got, want)
	}
}

// TestTombstone checks that a tombstone stays readable for delete.retention.ms after the first
// compaction round that kept it, and is then removed. It is case C03 in docs/evidence/cases.md.
func TestTombstone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := openLog(t, vfs.NewMemFS(), compacted)
		defer closeStore(t, s)
		present := func() bool {
			for rest := readToEnd(t, l, 0, 1000); len(rest) > 0; {
				b, after, _ := batch.ParseFirstBatch(rest)
				rest = after
				it := b.Records(0)
				for it.Next() {
					if string(it.Record().Key) == "gone" {
						return true
					}
				}
			}
			return false
		}
		round := func() {
			appendCopies(t, l, 20, keyedBatch(t0, 0, "filler", "k"))
			commitAll(l)
			compactNow(s)
		}
		mustAppend(t, l, keyedBatch(t0, 0, "v", "gone"))
		mustAppend(t, l, keyedBatch(t0, 0, "", "gone"))
		round()
		time.Sleep(time.Hour - time.Second)
		if round(); !present() {
			t.Error("tombstone went before its time")
		}
		time.Sleep(time.Second)
		if round(); present() {
			t.Error("tombstone stayed beyond its time")
		}
	})
}

// TestCrashRevivesNothing checks that a power cut during compaction never brings back a deleted
// value. The round removes the value together with its expired tombstone, and the new segment has no
// record above them. Any subset of the old files may survive the cut.
func TestCrashRevivesNothing(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(8) {
		disk := vfs.NewMemFS()
		fault := vfs.NewFaultFS(disk)
		cfg := compacted
		cfg.SegmentBytes = 100
		s, l := openLog(t, fault, cfg)
		for i, b := range []batch.Batch{
			keyedBatch(t0, 0, "stays", "other"), keyedBatch(t0, 0, "old", "k"), tombstoneBatch(t0, "k"), keyedBatch(t0, 0, "v", "open"),
		} {
			b.SetBaseOffset(int64(i))
			b.SetLeaderEpoch(0)
			mustReplicate(t, l, b)
		}
		cfg.SegmentBytes = 1 << 20 // Compaction now merges the three closed segments.
		l.SetConfig(cfg)
		commitAll(l)
		if err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		rng := rand.New(rand.NewPCG(seed, 0))
		fault.SetBeforeCallHook(func(e vfs.FileSystemCall) {
			if !e.IsMutation() {
				return
			}
			for _, mode := range vfs.CrashModes() {
				after := disk.SimulateCrash(rand.New(rand.NewPCG(rng.Uint64(), 0)), mode)
				checkCompactedLogAfterCrash(t, fmt.Sprintf("seed %d, %v, before %v %s", seed, mode, e.Op, e.Path), after, cfg, true,
					map[string]string{"other": "stays", "open": "v"}, clearMarkerFields(l.ProducerStates()), 4)
			}
		})
		compactNow(s)
		fault.SetBeforeCallHook(nil)
		if n := l.SegmentCount(); n != 3 { // The remaining record, an empty segment that ends the range, and the active segment.
			t.Errorf("%d segments", n)
		}
		closeStore(t, s)
	}
}

// tombstoneBatch returns a batch with one tombstone whose delete horizon is the time since.
func tombstoneBatch(since time.Time, key string) batch.Batch {
	bl := batch.NewBuilder(plainMeta)
	bl.Append(since.UnixMilli(), []byte(key), nil)
	b, err := bl.Build().FilterRecords(func(int32) bool { return true }, since.UnixMilli())
	if err != nil {
		panic(err)
	}
	return b
}

// TestCompactedByAnother checks that recovery does not mistake the offset gaps of an earlier
// compaction for lost data. The topic is no longer compacted and has no recovery point, which can
// happen if another Kafka broker compacted it.
func TestCompactedByAnother(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, compacted)
	appendCopies(t, l, 60, keyedBatch(t0, 0, "v", "k"))
	commitAll(l)
	compactNow(s)
	end := l.EndOffset()
	closeWithoutFlush(t, s)
	if err := disk.Remove(dataDir + "/" + checkpoint.RecoveryPoints); err != nil {
		t.Fatal(err)
	}
	s, l = openLog(t, disk, Config{SegmentBytes: 600, Delete: true, RetentionAge: -1})
	defer closeStore(t, s)
	if l.EndOffset() != end {
		t.Errorf("log ends at %d, was %d", l.EndOffset(), end)
	}
}

// TestTruncateIntoGap truncates a log to an offset that compaction removed. It checks that the log
// then accepts an append at that offset and a leader's batch after a gap, and keeps both after a
// restart.
func TestTruncateIntoGap(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, compacted)
	for i := range 60 {
		mustAppend(t, l, keyedBatch(t0, 0, fmt.Sprint(i), "k"))
	}
	commitAll(l)
	compactNow(s)
	if err := l.Truncate(20); err != nil {
		t.Fatal(err)
	}
	if at := mustAppend(t, l, keyedBatch(t0, 0, "20", "k")); at.Base != 20 {
		t.Errorf("appended at %d", at.Base)
	}
	far := keyedBatch(t0, 0, "70", "k")
	far.SetBaseOffset(70)
	far.SetLeaderEpoch(firstBatch(t, l, 20).LeaderEpoch())
	mustReplicate(t, l, far)
	for range 2 {
		if b := firstBatch(t, l, 5); b.BaseOffset() != 20 || l.EndOffset() != 71 {
			t.Errorf("batch at %d, end %d", b.BaseOffset(), l.EndOffset())
		}
		if b := firstBatch(t, l, 21); b.BaseOffset() != 70 {
			t.Errorf("batch at %d", b.BaseOffset())
		}
		closeWithoutFlush(t, s)
		s, l = openLog(t, disk, compacted)
	}
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
		t.Error(err)
	}
}

// TestCompactLeavesUndecided checks that compaction changes nothing at or above the last stable
// offset.
func TestCompactLeavesUndecided(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	defer closeStore(t, s)
	appendCopies(t, l, 10, keyedBatch(t0, 0, "old", "k"))
	m := batch.HeaderFields{ProducerID: 1, Transactional: true}
	open := mustAppend(t, l, keyedBatchWithHeader(m, t0, "open", "k")).Base
	appendCopies(t, l, 20, keyedBatch(t0, 0, "new", "k"))
	commitAll(l)
	compactNow(s)
	if got := l.cleaning.Compacted(); got == 0 || got > open {
		t.Errorf("compacted up to %d, the transaction is open from %d", got, open)
	}
	if b := firstBatch(t, l, open); b.BaseOffset() != open {
		t.Errorf("the open batch became %d", b.BaseOffset())
	}
	mustAppend(t, l, markerBatch(1, 0, false, t0))
	appendCopies(t, l, 10, keyedBatch(t0, 0, "newer", "k"))
	commitAll(l)
	compactNow(s)
	// The aborted batch stays as an empty batch, because it is the producer's last one. The
	// transaction index still lists the transaction.
	if b := firstBatch(t, l, open); b.BaseOffset() != open || b.RecordCount() != 0 || b.ProducerID() != 1 {
		t.Errorf("aborted batch: %d at %d", b.RecordCount(), b.BaseOffset())
	}
	if list, err := abortedTxns(l, 0, l.EndOffset()); err != nil || len(list) != 1 || list[0].First != open {
		t.Errorf("aborted %v, %v", list, err)
	}
	if got := readLatestValues(t, l); !maps.Equal(got, map[string]string{"k": "newer"}) {
		t.Error(got)
	}
}

// TestPolicyChanges checks that compaction and retention follow changes of cleanup.policy. The change
// from compact to delete is case C05 in docs/evidence/cases.md.
func TestPolicyChanges(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), Config{SegmentBytes: 600, MinCleanableRatio: -1, RetentionAge: -1})
	defer closeStore(t, s)
	fill := func() {
		appendCopies(t, l, 30, keyedBatch(t0, 0, "v", "k"))
		commitAll(l)
	}
	fill()
	size := l.Size()
	if compactNow(s); l.Size() != size {
		t.Error("compacted with an empty policy")
	}
	l.SetConfig(compacted)
	if compactNow(s); l.Size() >= size {
		t.Error("not compacted after the policy changed")
	}
	both := compacted
	both.Delete, both.RetentionBytes = true, 1
	l.SetConfig(both)
	if _, err := l.ApplyRetention(t0); err != nil || l.LocalStartOffset() == 0 {
		t.Errorf("retention does not run beside compaction: start %d, %v", l.LocalStartOffset(), err)
	}
	l.SetConfig(Config{SegmentBytes: 600, Delete: true, RetentionBytes: 1, RetentionAge: -1, MinCleanableRatio: -1})
	fill()
	before := l.cleaning.Compacted()
	if compactNow(s); l.cleaning.Compacted() != before {
		t.Error("compacted though the policy is delete")
	}
	if n, err := l.ApplyRetention(t0); err != nil || n == 0 {
		t.Errorf("%d segments removed, %v", n, err)
	}
}

// TestStartInOpenSegment checks that compaction still works after the log start offset has moved into
// the active segment (KAFKA-9133, case C11 in docs/evidence/cases.md).
func TestStartInOpenSegment(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	defer closeStore(t, s)
	fill := func() {
		appendCopies(t, l, 30, keyedBatch(t0, 0, "v", "k"))
		commitAll(l)
	}
	fill()
	if err := l.AdvanceStartOffset(l.EndOffset() - 1); err != nil {
		t.Fatal(err)
	}
	compactNow(s)
	fill()
	compactNow(s)
	if got := l.cleaning.Compacted(); got != l.ActiveBaseOffset() || l.cleaning.HasGivenUp() {
		t.Errorf("compacted up to %d, the open segment begins at %d", got, l.ActiveBaseOffset())
	}
	if got := readLatestValues(t, l); got["k"] != "v" {
		t.Error(got)
	}
}

// TestCompactionStops truncates, deletes or reconfigures a log during a compaction round. It checks
// that the round stops and leaves no temporary files.
func TestCompactionStops(t *testing.T) {
	for name, act := range map[string]func(*Store, *Log) error{
		"longer lag": func(_ *Store, l *Log) error {
			c := l.Config()
			c.MinCompactionLag = 1 << 62
			l.SetConfig(c)
			return nil
		},
		"longer tombstones": func(_ *Store, l *Log) error { c := l.Config(); c.DeleteRetention *= 2; l.SetConfig(c); return nil },
		"truncated":         func(_ *Store, l *Log) error { return l.Truncate(25) },
		"emptied":           func(_ *Store, l *Log) error { return l.TruncateFully(100) },
		"deleted":           func(s *Store, l *Log) error { return s.DeleteLog(l) },
		"not compact":       func(_ *Store, l *Log) error { l.SetConfig(Config{SegmentBytes: 600}); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			fault := vfs.NewFaultFS(disk)
			s, l := openLog(t, fault, compacted)
			appendCopies(t, l, 60, keyedBatch(t0, 0, "v", "k"))
			commitAll(l)
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			done := false
			fault.SetBeforeSyncHook(func(e vfs.FileSystemCall) {
				if !done && strings.HasSuffix(e.Path, ".log.cleaned") {
					done = true
					if err := act(s, l); err != nil {
						t.Error(err)
					}
				}
			})
			round, err := s.cleaner.NewPass(t.Context(), CleanerConfig{}).PlanRound(cleanedLog{logAccess{l}}, t0)
			if err != nil {
				t.Fatal(err)
			}
			if err := round.Execute(); !errors.Is(err, ErrStale) || !done {
				t.Errorf("done %v: %v", done, err)
			}
			entries, err := disk.ReadDir(l.Dir())
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if strings.HasSuffix(e.Name(), ".cleaned") || strings.HasSuffix(e.Name(), ".swap") {
					t.Errorf("%s was left", e.Name())
				}
			}
			closeStore(t, s)
		})
	}
}

// TestCompactLoop checks that RunCleaner finds a log that needs compaction as soon as its backoff
// time has passed, and not before.
func TestCompactLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := openLog(t, vfs.NewMemFS(), compacted)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			s.RunCleaner(ctx, func() CleanerConfig { return CleanerConfig{Backoff: time.Minute} })
		}()
		synctest.Wait()
		appendCopies(t, l, 40, keyedBatch(t0, 0, "v", "k"))
		commitAll(l)
		synctest.Sleep(time.Minute - time.Second)
		if l.cleaning.Compacted() != 0 {
			t.Error("the cleaner did not wait")
		}
		synctest.Sleep(2 * time.Second)
		if l.cleaning.Compacted() != l.ActiveBaseOffset() {
			t.Error("the cleaner did not see the log")
		}
		stop()
		<-done
		closeStore(t, s)
	})
}

// TestCompactionTrustsOnlyADurableCommit lets a transaction replace a value, with its marker in the active segment. If a power
// cut took that marker, the transaction would be aborted, and the key would have no value at all.
func TestCompactionTrustsOnlyADurableCommit(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, compacted)
	txn := plainMeta
	txn.ProducerID, txn.ProducerEpoch, txn.BaseSequence, txn.Transactional = 1, 0, 0, true
	mustAppend(t, l, keyedBatch(t0, 0, "old", "k"))
	mustAppend(t, l, keyedBatchWithHeader(txn, t0, "new", "k"))
	l.writer.Lock()
	err := l.rollPastCorruptRangesLocked()
	l.writer.Unlock()
	_, markerErr := l.AppendMarker(t0, markerBatch(1, 0, true, t0), 0, 0)
	if err := errors.Join(err, markerErr); err != nil {
		t.Fatal(err)
	}
	commitAll(l)
	compactNow(s)
	if first := readValidBatches(t, l)[0].base; first != 1 {
		t.Fatalf("the first batch is at offset %d, so the old value was not removed", first)
	}
	if _, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), compacted); len(l.OpenTransactions()) > 0 {
		t.Error("the old value is gone, and the new one is not committed")
	}
}

// A producer snapshot does not say that the marker of a transaction is still above the high watermark.
func TestCompactionWaitsForAnUnreplicatedMarkerAfterARestart(t *testing.T) {
	for _, commit := range []bool{false, true} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, compacted)
		txn := plainMeta
		txn.ProducerID, txn.ProducerEpoch, txn.BaseSequence, txn.Transactional = 1, 0, 0, true
		mustAppend(t, l, keyedBatch(t0, 0, "old", "k"))
		mustAppend(t, l, keyedBatchWithHeader(txn, t0, "new", "k"))
		commitAll(l)
		l.writer.Lock()
		err := l.rollPastCorruptRangesLocked()
		l.writer.Unlock()
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, markerBatch(1, 0, commit, t0))
		closeStore(t, s)
		s, l = openLog(t, disk, compacted)
		size := l.Size()
		if compactNow(s); l.Size() != size {
			t.Errorf("commit %v: a marker above the high watermark has removed a value", commit)
		}
		if b, err := l.BacklogFrom(t0, 0); err != nil || b.Stable > 0 {
			t.Errorf("commit %v: an upload may go up to offset %d, %v", commit, b.Stable, err)
		}
		commitAll(l)
		if compactNow(s); l.Size() == size {
			t.Errorf("commit %v: nothing is removed after the marker is replicated", commit)
		}
		closeStore(t, s)
	}
}

// Without a batch before an open transaction, a consumer with read_committed cannot tell the gap from a slow leader.
func TestCompactionKeepsABatchAtTheLastStableOffset(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), compacted)
	defer closeStore(t, s)
	write := func(producerID int64, sequence int32) {
		txn := plainMeta
		txn.ProducerID, txn.ProducerEpoch, txn.BaseSequence, txn.Transactional = producerID, 0, sequence, true
		mustAppend(t, l, keyedBatchWithHeader(txn, t0, "v", "k"))
	}
	write(1, 0)
	l.writer.Lock()
	err := l.rollPastCorruptRangesLocked()
	l.writer.Unlock()
	write(2, 0)
	write(1, 1)
	_, markerErr := l.AppendMarker(t0, markerBatch(1, 0, false, t0), 0, 0)
	if err := errors.Join(err, markerErr); err != nil {
		t.Fatal(err)
	}
	commitAll(l)
	compactNow(s)
	if first := readValidBatches(t, l)[0].base; first != 0 || l.cleaning.Compacted() != 1 {
		t.Errorf("the first batch is at offset %d, and the log is compacted up to %d", first, l.cleaning.Compacted())
	}
}

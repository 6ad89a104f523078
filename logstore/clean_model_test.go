package logstore

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/codec"
)

// compactionModel is the model of a compacted topic. It holds every record that was ever written.
type compactionModel struct {
	rows    []modelRecord
	aborted map[string]bool // By transaction name.
	txn     map[int64]string
	count   int
}

type modelRecord struct {
	offset     int64
	key, value string
	txn        string // Empty if the record is not in a transaction.
}

// randIntFunc returns a random number in [0, n). It is backed by a seeded generator or by rapid.
type randIntFunc func(n int) int

// newCompactionModel returns a model without records.
func newCompactionModel() *compactionModel {
	return &compactionModel{aborted: map[string]bool{}, txn: map[int64]string{}}
}

// appendRandomBatch adds a random batch to the log and to the model.
func (m *compactionModel) appendRandomBatch(t testing.TB, l *Log, pick randIntFunc) {
	t.Helper()
	m.count++
	value := fmt.Sprint("v", m.count)
	meta := plainMeta
	meta.Codec = codec.Codec(pick(5))
	pid := int64(-1)
	if kind := pick(10); kind < 4 {
		pid = int64(kind % 2) // Producer 0 is idempotent, producer 1 is transactional.
		meta.ProducerID, meta.ProducerEpoch, meta.BaseSequence = pid, 0, 0
		for _, e := range l.ProducerStates() {
			if e.ProducerID == pid {
				meta.BaseSequence = e.LastSequence + 1
			}
		}
		meta.Transactional = pid == 1
		if pid == 1 && m.txn[pid] != "" && pick(2) == 0 {
			commit := pick(2) == 0
			m.aborted[m.txn[pid]] = !commit
			delete(m.txn, pid)
			mustAppend(t, l, markerBatch(pid, 0, commit, t0))
			return
		}
		if pid == 1 && m.txn[pid] == "" {
			m.txn[pid] = value
		}
	}
	bl := batch.NewBuilder(meta)
	for i := range 1 + pick(4) {
		r := modelRecord{l.EndOffset() + int64(i), fmt.Sprint("k", pick(6)), value, ""}
		if pick(4) == 0 {
			r.value = ""
		}
		if meta.Transactional {
			r.txn = m.txn[pid]
		}
		v := []byte(r.value)
		if r.value == "" {
			v = nil
		}
		bl.Append(t0.UnixMilli()+int64(m.count), []byte(r.key), v, batch.RecordHeader{Key: []byte("of"), Value: []byte(r.key + r.value)})
		m.rows = append(m.rows, r)
	}
	mustAppend(t, l, bl.Build())
}

// checkEmptyBatches fails the test if compaction kept an empty batch without need. Some clients give up if
// a fetch response has only empty batches. Call it directly after a compaction round.
func checkEmptyBatches(t testing.TB, l *Log) {
	t.Helper()
	for b, err := range l.Batches(l.LocalStartOffset(), l.cleaning.Compacted()) {
		if err != nil {
			t.Fatal(err)
		}
		if b.RecordCount() > 0 || b.NextOffset() == l.LastStableOffset() {
			continue
		}
		needed := slices.ContainsFunc(l.ProducerStates(), func(e producer.SnapshotEntry) bool {
			marks := e.LastOffset < 0 && b.IsControl() && e.Epoch == b.ProducerEpoch()
			return e.ProducerID == b.ProducerID() && (e.LastOffset == b.LastOffset() || marks)
		})
		if !needed {
			t.Fatalf("batch [%d, %d) of producer %d is there without records; compacted up to %d, high watermark %d",
				b.BaseOffset(), b.NextOffset(), b.ProducerID(), l.cleaning.Compacted(), l.HighWatermark())
		}
	}
}

// latestValues returns the value of each key that a consumer must have after it reads from offset start to
// the end.
func (m *compactionModel) latestValues(start int64) map[string]string {
	values := make(map[string]string)
	for _, r := range m.rows {
		switch {
		case r.offset < start || m.aborted[r.txn]:
		case r.value == "":
			delete(values, r.key)
		default:
			values[r.key] = r.value
		}
	}
	return values
}

// TestCompactModel mixes compaction with random appends, record deletions and restarts. It checks
// that a consumer that reads the whole log sees the latest value of every key, and that restarts keep
// the producer state.
func TestCompactModel(t *testing.T) {
	slow.Test(t)
	rapid.Check(t, func(rt *rapid.T) {
		cfg := compacted
		cfg.DeleteRetention = rapid.SampledFrom([]time.Duration{1, time.Hour}).Draw(rt, "delete retention")
		cfg.SegmentBytes = rapid.Int64Range(400, 1500).Draw(rt, "segment bytes")
		disk, m := vfs.NewMemFS(), newCompactionModel()
		s, l := openLog(t, disk, cfg)
		pick := func(n int) int { return rapid.IntRange(0, n-1).Draw(rt, "pick") }
		check := func() {
			if diff := cmp.Diff(m.latestValues(l.LocalStartOffset()), readLatestValues(t, l)); diff != "" {
				rt.Fatalf("values (-written +read)\n%s", diff)
			}
		}
		rt.Repeat(map[string]func(*rapid.T){
			"append": func(*rapid.T) { m.appendRandomBatch(t, l, pick) },
			"append many": func(*rapid.T) {
				for range 10 {
					m.appendRandomBatch(t, l, pick)
				}
			},
			"commit": func(*rapid.T) { commitAll(l) },
			"compact": func(*rapid.T) {
				before := l.cleaning.Compacted()
				s.cleaner.NewPass(context.Background(), CleanerConfig{MapBytes: int64(24 * (1 + pick(12)))}).Run()
				if l.cleaning.Compacted() != before {
					checkEmptyBatches(t, l)
				}
			},
			"delete records": func(*rapid.T) {
				if hw := l.HighWatermark(); pick(4) == 0 {
					if err := l.AdvanceStartOffset(l.LocalStartOffset() + int64(pick(int(hw-l.LocalStartOffset())+1))); err != nil {
						rt.Fatal(err)
					}
				}
			},
			"maintain": func(*rapid.T) {
				if err := s.RunMaintenance(t0.Add(time.Duration(m.count) * time.Hour)); err != nil {
					rt.Fatal(err)
				}
			},
			"restart": func(*rapid.T) {
				before := clearMarkerFields(l.ProducerStates())
				if pick(2) == 0 {
					closeStore(t, s)
				} else if err := s.CloseWithoutFlush(); err != nil { // kill -9: the page cache survives.
					rt.Fatal(err)
				}
				s, l = openLog(t, disk, cfg)
				if diff := cmp.Diff(before, clearMarkerFields(l.ProducerStates())); diff != "" {
					rt.Fatalf("producers (-before +after)\n%s", diff)
				}
			},
			"": func(*rapid.T) { check() },
		})
		closeStore(t, s)
		if l.onDisk.Load() {
			if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
				rt.Fatal(err)
			}
		}
	})
}

// clearMarkerFields clears the coordinator epoch and the timestamp of each producer, because a log cannot always
// rebuild them from its batches. As in Kafka, compaction may remove a producer's last transaction
// marker, which holds the coordinator epoch, if the producer wrote data after it.
func clearMarkerFields(list []producer.SnapshotEntry) []producer.SnapshotEntry {
	for i := range list {
		list[i].CoordinatorEpoch, list[i].TimestampMs = -1, 0
	}
	return list
}

// TestCrashWhileCompacting simulates a power cut in every crash mode before the disk changes of a
// compaction. After each cut, the log must open with the old segments or the new ones, have every key
// and producer, and finish the compaction.
func TestCrashWhileCompacting(t *testing.T) {
	slow.Test(t)
	for seed := *crashSeed; seed < *crashSeed+1+uint64(*crashOps/100); seed++ {
		rng := rand.New(rand.NewPCG(seed, 9))
		disk, m := vfs.NewMemFS(), newCompactionModel()
		fault := vfs.NewFaultFS(disk)
		cfg := compacted
		cfg.DeleteRetention, cfg.FileDeleteDelay = 1, 1
		s, l := openLog(t, fault, cfg)
		cuts := 0
		for round := range 2 {
			for range 25 {
				m.appendRandomBatch(t, l, rng.IntN)
			}
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			commitAll(l)
			want, producers, end := m.latestValues(0), clearMarkerFields(l.ProducerStates()), l.EndOffset()
			fault.SetBeforeCallHook(func(e vfs.FileSystemCall) {
				// Test only a sample of the many opens and writes, because none of them is synced
				// yet.
				if !e.IsMutation() || (e.Op == vfs.OpWrite || e.Op == vfs.OpOpen) && rng.IntN(8) > 0 {
					return
				}
				for _, mode := range vfs.CrashModes() {
					cuts++
					after := disk.SimulateCrash(rand.New(rand.NewPCG(rng.Uint64(), 0)), mode)
					checkCompactedLogAfterCrash(t, fmt.Sprintf("seed %d, round %d, %v, before %v %s", seed, round, mode, e.Op, e.Path),
						after, cfg, rng.IntN(2) == 0, want, producers, end)
				}
				if strings.HasSuffix(e.To, ".log.deleted") && rng.IntN(3) == 0 {
					crashDuringSwapRecovery(t, rng, disk, cfg, want, producers, end)
				}
			})
			compactNow(s)
			if err := s.RunMaintenance(t0.Add(time.Hour)); err != nil {
				t.Fatal(err)
			}
			fault.SetBeforeCallHook(nil)
			// An open transaction in the first segment leaves nothing to compact.
			if got := l.cleaning.Compacted(); got == 0 && l.state.Load().stable.Segment > 0 || got > l.LastStableOffset() {
				t.Errorf("compacted up to %d of %d", got, l.LastStableOffset())
			}
		}
		closeStore(t, s)
		if cuts < 200 && (seed == *crashSeed || l.cleaning.Compacted() > 0) {
			t.Errorf("the power was cut %d times", cuts)
		}
	}
}

// crashDuringSwapRecovery simulates a crash during a segment swap, and then power cuts while the next start
// completes that swap.
func crashDuringSwapRecovery(t *testing.T, rng *rand.Rand, disk *vfs.MemFS, cfg Config, want map[string]string, producers []producer.SnapshotEntry, end int64) {
	t.Helper()
	first := disk.SimulateCrash(rng, vfs.CrashKeepAll)
	fault := vfs.NewFaultFS(first)
	fault.SetBeforeCallHook(func(e vfs.FileSystemCall) {
		if !e.IsMutation() {
			return
		}
		for _, mode := range vfs.CrashModes() {
			checkCompactedLogAfterCrash(t, fmt.Sprintf("second cut, %v, before %v %s", mode, e.Op, e.Path),
				first.SimulateCrash(rand.New(rand.NewPCG(rng.Uint64(), 0)), mode), cfg, rng.IntN(2) == 0, want, producers, end)
		}
	})
	s, err := tryOpenStore(fault, cfg)
	if err != nil {
		t.Fatal(err)
	}
	fault.SetBeforeCallHook(nil)
	closeWithoutFlush(t, s)
}

// checkCompactedLogAfterCrash opens the log on a disk after a power cut. It checks the keys, the producers and the
// end offset, then compacts the log and checks the keys again.
func checkCompactedLogAfterCrash(t *testing.T, where string, disk *vfs.MemFS, cfg Config, compacts bool, want map[string]string, producers []producer.SnapshotEntry, end int64) {
	t.Helper()
	if !compacts { // Simulate a change of cleanup.policy before the restart.
		cfg.Compact, cfg.Delete = false, true
	}
	s, err := tryOpenStore(disk, cfg)
	if err != nil {
		t.Fatalf("%s: %v", where, err)
	}
	l, ok := s.Log("t", 0)
	if !ok || l.EndOffset() != end || l.LocalStartOffset() != 0 {
		t.Fatalf("%s: log is there: %v, [%d, %d), want [0, %d)", where, ok, l.LocalStartOffset(), l.EndOffset(), end)
	}
	for i, segs := 0, l.state.Load().segments; i+1 < len(segs); i++ {
		// Only this check finds an old segment that exists next to its compacted replacement, because
		// a reader that starts at the beginning skips the old segment.
		if end, err := segs[i].ScanForEndOffset(); err != nil || end > segs[i+1].BaseOffset() {
			t.Fatalf("%s: segment %d ends at %d, the next begins at %d: %v", where, segs[i].BaseOffset(), end, segs[i+1].BaseOffset(), err)
		}
	}
	if diff := cmp.Diff(want, readLatestValues(t, l)); diff != "" {
		t.Fatalf("%s: values (-want +got)\n%s", where, diff)
	}
	if diff := cmp.Diff(producers, clearMarkerFields(l.ProducerStates())); diff != "" {
		t.Fatalf("%s: producers (-want +got)\n%s", where, diff)
	}
	l.SetHighWatermark(math.MaxInt64)
	before := l.cleaning.Compacted()
	compactNow(s) // Repeat the interrupted compaction.
	// Without a new round, an empty batch stays that its producer needed in the last one.
	if l.cleaning.Compacted() != before {
		checkEmptyBatches(t, l)
	}
	if got := readLatestValues(t, l); !maps.Equal(want, got) {
		t.Fatalf("%s: after another round %v, want %v", where, got, want)
	}
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
		t.Fatalf("%s: %v", where, err)
	}
}

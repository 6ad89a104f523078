package logstore

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// deliverAsConsumer is committedBatches for a consumer that fetches whole segments. It knows only where an aborted
// transaction begins, and takes the producer's next marker for its end.
func deliverAsConsumer(t *testing.T, l *Log) (bases []int64) {
	t.Helper()
	var listed []producer.AbortedTxn
	isAborting, st, last := map[int64]bool{}, l.state.Load(), -1
	for _, f := range readValidBatches(t, l) {
		b := batch.Batch(f.bytes)
		if i := st.segmentIndexOf(f.base); i != last {
			var err error
			if listed, err = abortedTxns(l, f.base, l.EndOffset()); err != nil {
				t.Fatal(err)
			}
			isAborting, last = map[int64]bool{}, i
		}
		listed = slices.DeleteFunc(listed, func(a producer.AbortedTxn) bool {
			isAborting[a.ProducerID] = isAborting[a.ProducerID] || a.First < b.NextOffset()
			return a.First < b.NextOffset()
		})
		if b.IsControl() {
			delete(isAborting, b.ProducerID())
		} else if f.base < l.LastStableOffset() && !isAborting[b.ProducerID()] {
			bases = append(bases, f.base)
		}
	}
	return bases
}

// TestLostCommitMarkerBeforeAnAbort zeroes some batches. The producer's later abort must hide only its own transaction.
func TestLostCommitMarkerBeforeAnAbort(t *testing.T) {
	for name, c := range map[string]struct {
		log    string // A batch of records, a commit marker, an abort marker, a new segment, a plain batch; the capitals are damaged.
		wanted []int64
	}{
		"the commit marker":               {"rCra", []int64{0}},
		"and a commit follows":            {"rCrcra", []int64{0, 2}},
		"with the next records":           {"rCRra", []int64{0}},
		"with the next transaction":       {"rCRAra", []int64{0}},
		"the abort is in a later segment": {"rarC|r|a", []int64{2}},
		"an abort marker before that":     {"rarA|r|a", nil},
		"an abort marker":                 {"rAra", nil},
		"records, and the marker is left": {"rRrcra", []int64{0, 2}},
		"records of an aborted one":       {"rRrara", nil},
		"a whole aborted transaction":     {"rcRArrc", []int64{0, 4, 5}},
		"the last marker":                 {"rarC|p", []int64{2, 4}},
		"an abort without records":        {"rCRARarc", []int64{0, 6}},
		"the first transactions":          {"RARArc", []int64{4}},
		"a commit and an aborted one":     {"rarCRArc", []int64{2, 6}},
		"an aborted one goes on":          {"rCRRra|rc", []int64{0, 6}},
		"and ends in a later segment":     {"rarCRRr|arc", []int64{2, 8}},
		"its first records":               {"rRrr|arc", []int64{5}},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/clean %t", name, clean), func(t *testing.T) {
				stopped := newStoppedStory(t, c.log, clean)
				from, to := stopped.batches[strings.IndexFunc(c.log, unicode.IsUpper)].position, stopped.batches[strings.LastIndexFunc(c.log, unicode.IsUpper)+1].position
				if to == 0 {
					to = from + markerBytes
				}
				s, l := stopped.open(t, 0, func(b []byte) []byte { clear(b[from:to]); return b })
				check := func(where string, l *Log) {
					t.Helper()
					l.SetHighWatermark(math.MaxInt64)
					for _, got := range [][]int64{committedBatches(t, l), deliverAsConsumer(t, l)} {
						if !slices.Equal(got, c.wanted) {
							t.Errorf("%s: the batches %v are delivered, want %v", where, got, c.wanted)
						}
					}
				}
				_, err := l.Scrub(0, ScrubOptions{})
				if err != nil || l.Damage() == nil {
					t.Fatalf("no hole is found: %v", err)
				}
				if err := l.SkipDamage(0, l.EndOffset()); err != nil {
					t.Fatal(err)
				}
				check("at once", l)
				_, follower := openLog(t, vfs.NewMemFS(), holesConfig)
				if err := copyLog(t, l, follower); err != nil {
					t.Fatal(err)
				}
				check("on a follower", follower)
				closeWithoutFlush(t, s)
				_, l = openLog(t, s.fs, holesConfig)
				check("after a restart", l)
			})
		}
	}
}

// The repair of the index assumes an abort. Without its marker, followers would commit the records, and readers here would
// drop the next transaction.
func TestLostAbortMarkerAndIndexOfAnOpenLog(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, holesConfig)
	for i, commit := range []bool{false, true} {
		mustAppend(t, l, producerBatch(1, 0, int32(i), 1, true, t0))
		if _, err := l.AppendMarker(t0, markerBatch(1, 0, commit, t0), 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.EndOffset())
	at := readValidBatches(t, l)[1].position
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), at, make([]byte, markerBytes))
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 0, make([]byte, 26))
	_, err := l.Scrub(0, ScrubOptions{})
	_, follower := openLog(t, vfs.NewMemFS(), holesConfig)
	if err := errors.Join(err, l.SkipDamage(0, l.EndOffset()), copyLog(t, l, follower)); err != nil {
		t.Fatal(err)
	}
	if got := deliverAsConsumer(t, follower); !slices.Equal(got, []int64{2}) || len(l.GuessedAborts()) != 1 {
		t.Errorf("the follower delivers the batches %v, and the guesses are %v", got, l.GuessedAborts())
	}
}

// newStoppedStory writes a log by the letters of TestLostCommitMarkerBeforeAnAbort, and ends its process.
func newStoppedStory(t *testing.T, story string, clean bool) stoppedLog {
	t.Helper()
	stopped := stoppedLog{disk: fixedBootIDFS{vfs.NewMemFS()}}
	stopped.disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, stopped.disk, holesConfig)
	var sequence int32
	for _, kind := range story {
		var err error
		switch kind {
		case '|':
			l.writer.Lock()
			err = l.sealActiveSegmentLocked()
			l.writer.Unlock()
		case 'p':
			_, err = l.Append(t0, plainBatch(1, t0, "v"), 1, 0)
		case 'r', 'R':
			_, err = l.Append(t0, producerBatch(1, 0, sequence, 1, true, t0), 1, 0)
			sequence++
		default:
			_, err = l.AppendMarker(t0, markerBatch(1, 0, kind == 'c' || kind == 'C', t0), 1, 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.EndOffset())
	if l.SegmentCount() != 1+strings.Count(story, "|") {
		t.Fatal("the log has rolled")
	}
	if stopped.dir, stopped.batches = l.Dir(), readValidBatches(t, l); clean {
		closeStore(t, s)
	} else if err := errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
		t.Fatal(err)
	}
	return stopped
}

// Other replicas have the damaged batches up to the first one of an aborted transaction, but not the next.
func TestPartialRepairCommitsNoAbortedRecord(t *testing.T) {
	for name, c := range map[string]struct {
		log    string
		harm   func(b []byte, batches []fetchedBatch) []byte
		wanted []int64
	}{
		"the abort is in the next segment": {"rppp|ra|p", func(b []byte, batches []fetchedBatch) []byte { clear(b[:batches[3].position]); return b }, nil},
		"the file and its index are lost":  {"ra|rc|p", nil, []int64{2}},
		"and two repairs bring one each":   {"pra|rc|p", nil, []int64{3}},
	} {
		t.Run(name, func(t *testing.T) {
			stopped := newStoppedStory(t, c.log, c.harm == nil)
			var harm func([]byte) []byte
			if c.harm != nil {
				harm = func(b []byte) []byte { return c.harm(b, stopped.batches) }
				_ = stopped.disk.Remove(path.Join(path.Dir(stopped.dir), checkpoint.RecoveryPoints)) // So the start scans all segments.
			}
			_, l := stopped.open(t, 0, harm)
			all, end := stopped.batches, strings.IndexByte(c.log, 'r')+1
			for i := range end {
				if stopped.batches = all[i : i+1]; stopped.mend(l) != nil {
					t.Fatalf("the repair of offset %d fails", i)
				}
			}
			if err := l.SkipDamage(0, l.EndOffset()); err != nil || len(l.Lost()) != 1 || l.Lost()[0].From != int64(end) {
				t.Fatalf("lost are %v: %v", l.Lost(), err)
			}
			l.SetHighWatermark(math.MaxInt64)
			isPlain := func(base int64) bool { return strings.ReplaceAll(c.log, "|", "")[base] == 'p' }
			if got := slices.DeleteFunc(deliverAsConsumer(t, l), isPlain); !slices.Equal(got, c.wanted) {
				t.Errorf("the batches %v are delivered, want %v", got, c.wanted)
			}
		})
	}
}

// The list of segments is removed while a closed segment changes. It has the only checksums of the transaction indexes.
func TestChecksumsOutliveATruncation(t *testing.T) {
	for _, isInterrupted := range []bool{false, true} {
		stopped := newStoppedStory(t, "ra|pp|p", true)
		s, l := openLog(t, stopped.disk, holesConfig)
		if err := errors.Join(l.Truncate(3), s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
			t.Fatal(err)
		}
		if isInterrupted {
			_ = stopped.disk.Remove(l.filePath(segmentListName))
			s, _ = openLog(t, stopped.disk, holesConfig)
			closeWithoutFlush(t, s)
		}
		overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
		_, l = openLog(t, stopped.disk, holesConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2}) {
			t.Errorf("interrupted %t: the batches %v are delivered", isInterrupted, deliverAsConsumer(t, l))
		}
	}
}

// A flipped bit moves the marker of an aborted transaction behind the end of the log, but only in the index.
func TestDamagedIndexAbortsNoOpenTransaction(t *testing.T) {
	stopped := newStoppedStory(t, "rar", false)
	overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix)), 25, []byte{33})
	_, l := openLog(t, stopped.disk, holesConfig)
	if n, err := l.EndLostTransactions(t0, 2); n != 0 || err != nil || len(l.OpenTransactions()) != 1 {
		t.Errorf("it writes %d markers, and %d transactions are open: %v", n, len(l.OpenTransactions()), err)
	}
}

// A flipped bit moves the start of an aborted transaction into a hole, across a committed one.
func TestDamagedIndexReachesOverNoMarker(t *testing.T) {
	stopped := newStoppedStory(t, "ppp|rc|ra", false)
	overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(5, logfiles.TxnIndexSuffix)), 17, []byte{1})
	_, l := stopped.open(t, 0, func(b []byte) []byte { return b[:stopped.batches[1].position] })
	if err := l.SkipDamage(0, l.EndOffset()); err != nil || len(l.Lost()) != 1 {
		t.Fatalf("lost are %v: %v", l.Lost(), err)
	}
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{0, 3}) {
		t.Errorf("the batches %v are delivered", deliverAsConsumer(t, l))
	}
}

// A start that scans an older segment, and giving up a hole, both write the list of segments.
func TestChecksumOfTheActiveIndexOutlivesAScan(t *testing.T) {
	stopped := newStoppedStory(t, "ppp|p|ra", true)
	s, l := stopped.open(t, 0, func(b []byte) []byte { return b[:stopped.batches[1].position] })
	if err := l.SkipDamage(0, l.EndOffset()); err != nil || len(l.Lost()) != 1 {
		t.Fatalf("lost are %v: %v", l.Lost(), err)
	}
	closeWithoutFlush(t, s)
	if text, _ := vfs.ReadFile(s.fs, l.filePath(segmentListName)); !strings.Contains(string(text), "\n4 ") {
		t.Errorf("the list is %q", text)
	}
}

// The first repair rebuilds the damaged index, and the second brings back the records of an abort that it lacks.
func TestIndexThatAPatchHasRebuiltProvesNoCommit(t *testing.T) {
	stopped := newStoppedStory(t, "rapra|rc|p", true)
	_, l := openLog(t, stopped.disk, holesConfig)
	all := stopped.batches
	overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), all[2].position, make([]byte, all[4].position+markerBytes-all[2].position))
	overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7})
	l.state.Load().segments[0].DoubtTxnIndex()
	scrubAll(t, l)
	for i := 2; i < 4; i++ {
		if stopped.batches = all[i : i+1]; stopped.mend(l) != nil {
			t.Fatalf("the repair of offset %d fails", i)
		}
	}
	if err := l.SkipDamage(0, l.EndOffset()); err != nil || len(l.Lost()) != 1 || l.Lost()[0].From != 4 {
		t.Fatalf("lost are %v: %v", l.Lost(), err)
	}
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 5, 7}) {
		t.Errorf("the batches %v are delivered", deliverAsConsumer(t, l))
	}
}

// Apache Kafka writes no list of segments, and a copy by hand leaves it behind.
func TestCleanStartWritesAMissingListOfSegments(t *testing.T) {
	for _, hasManifest := range []bool{false, true} {
		stopped := newStoppedStory(t, "ra|p|p", true)
		if _ = stopped.disk.Remove(path.Join(stopped.dir, segmentListName)); !hasManifest {
			_ = stopped.disk.Remove(path.Join(path.Dir(stopped.dir), "moldau-manifest"))
		}
		s, l := openLog(t, stopped.disk, holesConfig)
		closeWithoutFlush(t, s)
		overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
		_, l = openLog(t, stopped.disk, holesConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
			t.Errorf("with the manifest %t: the batches %v are delivered", hasManifest, deliverAsConsumer(t, l))
		}
	}
}

// One bit flips in a transaction index, and the line with its checksum is damaged or lost.
func TestIndexWithoutAChecksumIsNotBelieved(t *testing.T) {
	for name, harm := range map[string]func(s stoppedLog, list string){
		"the list is lost":    func(s stoppedLog, list string) { _ = s.disk.Remove(list) },
		"another base offset": func(s stoppedLog, list string) { overwrite(t, s.disk, list, 2, []byte("1")) },
		"another size":        func(s stoppedLog, list string) { overwrite(t, s.disk, list, 4, []byte("9")) },
		"no number":           func(s stoppedLog, list string) { overwrite(t, s.disk, list, 3, []byte("$")) },
	} {
		for _, clean := range []bool{false, true} {
			stopped := newStoppedStory(t, "ra|p|p", clean)
			harm(stopped, path.Join(stopped.dir, segmentListName))
			overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
			_, l := openLog(t, stopped.disk, holesConfig)
			if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
				t.Errorf("%s, clean %t: the batches %v are delivered", name, clean, deliverAsConsumer(t, l))
			}
		}
	}
}

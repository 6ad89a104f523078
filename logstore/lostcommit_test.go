package logstore

import (
	"errors"
	"math"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/journal"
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
		} else if b.RecordCount() > 0 && f.base < l.LastStableOffset() && !isAborting[b.ProducerID()] {
			bases = append(bases, f.base)
		}
	}
	return bases
}

// Nothing says how the first transaction has ended. Without its marker, followers would commit its records.
func TestLostAbortMarkerAndIndexOfAnOpenLog(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, corruptLogConfig)
	for i, commit := range []bool{false, true} {
		mustAppend(t, l, producerBatch(1, 0, int32(i), 1, true, t0))
		if _, err := l.AppendMarker(t0, markerBatch(1, 0, commit, t0), 1, 0); err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.EndOffset())
	at := readValidBatches(t, l)[1].position
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), at+markerBytes-1, []byte{9})
	overwrite(t, disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 0, make([]byte, 26))
	_, err := l.Scrub(0, ScrubOptions{})
	mustSucceed(t, errors.Join(err, l.RebuildIndexes()))
	wantUnknownOutcome(t, l)
}

// wantUnknownOutcome checks that a salvage refuses, and that no reader gets the aborted transactions at the first corrupt range.
func wantUnknownOutcome(t *testing.T, l *Log) {
	t.Helper()
	if err := giveUp(l); !isErrorOfType[*UnknownOutcomeError](err) {
		t.Errorf("the salvage gives %v", err)
	}
	if found, err := abortedTxns(l, l.StartOffset(), l.EndOffset()); !isErrorOfType[*CorruptRangeError](err) {
		t.Errorf("a reader gets the aborts %v: %v", found, err)
	}
}

func isErrorOfType[E error](err error) bool {
	_, is := errors.AsType[E](err)
	return is
}

// newStoppedStory writes a log by the letters of salvageStory, and ends its process.
func newStoppedStory(t *testing.T, story string, clean bool) stoppedLog {
	t.Helper()
	stopped := stoppedLog{disk: fixedBootIDFS{vfs.NewMemFS()}}
	stopped.disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, stopped.disk, corruptLogConfig)
	var sequence int32
	for _, kind := range story {
		var err error
		switch kind {
		case '|':
			l.writer.Lock()
			err = l.rollPastCorruptRangesLocked()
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

// Other replicas have the corrupt batches up to the first one of an aborted transaction, but not the next.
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
			scrubAll(t, l)
			if lost, err := salvageAll(l); err != nil || len(lost) != 1 || lost[0].From != 0 { // A part of a chunk matches no sum.
				t.Fatalf("lost are %v: %v", lost, err)
			}
			l.SetHighWatermark(math.MaxInt64)
			isPlain := func(base int64) bool { return strings.ReplaceAll(c.log, "|", "")[base] == 'p' }
			if got := slices.DeleteFunc(deliverAsConsumer(t, l), isPlain); !slices.Equal(got, c.wanted) {
				t.Errorf("the batches %v are delivered, want %v", got, c.wanted)
			}
		})
	}
}

func TestChecksumsOutliveATruncation(t *testing.T) {
	for _, isInterrupted := range []bool{false, true} {
		stopped := newStoppedStory(t, "ra|pp|p", true)
		s, l := openLog(t, stopped.disk, corruptLogConfig)
		if err := errors.Join(l.Truncate(3), s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
			t.Fatal(err)
		}
		if isInterrupted { // The adoption seals the segments again.
			mustSucceed(t, stopped.disk.Remove(s.pathInDataDir(JournalFile)))
			s, _ = openLog(t, stopped.disk, corruptLogConfig)
			mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
		}
		overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
		_, l = openLog(t, stopped.disk, corruptLogConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2}) {
			t.Errorf("interrupted %t: the batches %v are delivered", isInterrupted, deliverAsConsumer(t, l))
		}
	}
}

// A flipped bit moves the marker of an aborted transaction behind the end of the log, but only in the index.
func TestCorruptIndexAbortsNoOpenTransaction(t *testing.T) {
	stopped := newStoppedStory(t, "rar", false)
	overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix)), 25, []byte{33})
	_, l := openLog(t, stopped.disk, corruptLogConfig)
	if found, err := abortedTxns(l, 2, 3); len(found) != 0 || err != nil || len(l.OpenTransactions()) != 1 {
		t.Errorf("%v are aborted, and %d transactions are open: %v", found, len(l.OpenTransactions()), err)
	}
}

// A flipped bit moves the start of an aborted transaction into a corrupt range, across a committed one.
func TestCorruptIndexReachesOverNoMarker(t *testing.T) {
	stopped := newStoppedStory(t, "ppp|rc|ra", false)
	overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(5, logfiles.TxnIndexSuffix)), 17, []byte{1})
	_, l := stopped.open(t, 0, func(b []byte) []byte { return b[:stopped.batches[1].position] })
	if lost, err := salvageAll(l); err != nil || len(lost) != 1 {
		t.Fatalf("lost are %v: %v", lost, err)
	}
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{3}) {
		t.Errorf("the batches %v are delivered", deliverAsConsumer(t, l))
	}
}

// A start that scans an older segment, and giving up a corrupt range, both write seals.
func TestChecksumOfTheActiveIndexOutlivesAScan(t *testing.T) {
	stopped := newStoppedStory(t, "ppp|p|ra", true)
	s, l := stopped.open(t, 0, func(b []byte) []byte { return b[:stopped.batches[1].position] })
	if lost, err := salvageAll(l); err != nil || len(lost) != 1 {
		t.Fatalf("lost are %v: %v", lost, err)
	}
	closeWithoutFlush(t, s)
	if seal := readSeals(s.journal, l.key().journalID(), journal.Seal)[4]; seal.Txns.SizeBytes != producer.AbortedLen {
		t.Errorf("the seal is %+v", seal)
	}
}

// A repair must not make an index that it has rebuilt across a corrupt range pass for the old one.
func TestRebuiltIndexProvesNoCommit(t *testing.T) {
	stopped := newStoppedStory(t, "rapra|rc|p", true)
	_, l := openLog(t, stopped.disk, corruptLogConfig)
	all := stopped.batches
	for _, f := range []fetchedBatch{all[2], all[4]} {
		overwrite(t, stopped.disk, dataFileOf(l, 0), f.position+int64(len(f.bytes))-1, []byte{9})
	}
	overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7})
	l.state.Load().segments[0].ForgetTxnIndexCheck()
	scrubAll(t, l)
	for i := 2; i < 4; i++ {
		if stopped.batches = all[i : i+1]; stopped.mend(l) != nil {
			t.Fatalf("the repair of offset %d fails", i)
		}
	}
	wantUnknownOutcome(t, l)
}

// Apache Kafka writes no seals.
func TestAdoptionSealsTheTransactionIndexes(t *testing.T) {
	stopped := newStoppedStory(t, "ra|p|p", true)
	mustSucceed(t, stopped.disk.Remove(path.Join(dataDir, JournalFile)))
	s, l := openLog(t, stopped.disk, corruptLogConfig)
	mustSucceed(t, errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()))
	overwrite(t, stopped.disk, l.filePath(logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
	_, l = openLog(t, stopped.disk, corruptLogConfig)
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
		t.Errorf("the batches %v are delivered", deliverAsConsumer(t, l))
	}
}

// One bit flips in a transaction index, and the journal with its checksum is corrupt or lost.
func TestIndexWithoutAChecksumIsNotBelieved(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{"lost": nil, "corrupt": func(b []byte) []byte { b[100] ^= 1; return b }} {
		for _, clean := range []bool{false, true} {
			stopped := newStoppedStory(t, "ra|p|p", clean)
			corruptFile(t, stopped.disk, path.Join(dataDir, JournalFile), harm)
			overwrite(t, stopped.disk, path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix)), 9, []byte{7}) // The producer id.
			_, l := openLog(t, stopped.disk, corruptLogConfig)
			if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
				t.Errorf("%s, clean %t: the batches %v are delivered", name, clean, deliverAsConsumer(t, l))
			}
		}
	}
}

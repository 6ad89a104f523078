package logstore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

const dataDir = "/data"

// t0 is the base time for record timestamps and clocks in the tests.
var t0 = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// testID is the topic id of tests.
var testID = kafkaid.ID{1, 2, 3}

// openStore opens the store in dataDir of fs and loads its logs, all with cfg.
func openStore(t testing.TB, fs vfs.FS, cfg Config) *Store {
	t.Helper()
	s, err := tryOpenStore(fs, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func tryOpenStore(fs vfs.FS, cfg Config) (*Store, error) {
	return tryOpenStoreWith(Options{Dir: dataDir, FS: fs}, cfg)
}

// walsOpened gives each write-ahead log its own salt.
var walsOpened atomic.Uint64

func tryOpenStoreWith(o Options, cfg Config) (*Store, error) {
	o.Rand = rand.New(rand.NewPCG(1, 2))
	if o.Sync.Mode == SyncAlways {
		o.Rand = rand.New(rand.NewPCG(walsOpened.Add(1), 2))
	}
	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	err = s.Load(context.Background(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return cfg, KeepLog })
	return s, err
}

// mustOpen opens a store and loads no logs.
func mustOpen(t testing.TB, o Options) *Store {
	t.Helper()
	s, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func createLog(t testing.TB, s *Store, topic string, partition int32, id kafkaid.ID, cfg Config) *Log {
	t.Helper()
	l, err := s.CreateLog(topic, partition, id, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// openLog opens the store and returns it with the log of partition t-0. It creates that log if
// needed.
func openLog(t testing.TB, fs vfs.FS, cfg Config) (*Store, *Log) {
	t.Helper()
	s := openStore(t, fs, cfg)
	l, ok := s.Log("t", 0)
	if !ok {
		l = createLog(t, s, "t", 0, testID, cfg)
	}
	return s, l
}

// plainBatch makes a batch of n records with the given newest timestamp.
func plainBatch(n int, at time.Time, value string) batch.Batch {
	b := batch.NewBuilder(plainMeta)
	for i := range n {
		b.Append(at.UnixMilli()-int64(n-1-i), fmt.Appendf(nil, "k%d", i), []byte(value))
	}
	return b.Build()
}

var plainMeta = batch.HeaderFields{ProducerID: batch.NoProducerID, ProducerEpoch: batch.NoProducerEpoch, BaseSequence: batch.NoSequence}

// producerBatch makes a batch of an idempotent or transactional producer.
func producerBatch(pid int64, epoch int16, seq int32, n int, txn bool, at time.Time) batch.Batch {
	b := batch.NewBuilder(batch.HeaderFields{ProducerID: pid, ProducerEpoch: epoch, BaseSequence: seq, Transactional: txn})
	for i := range n {
		b.Append(at.UnixMilli(), nil, fmt.Appendf(nil, "%d/%d", pid, seq+int32(i)))
	}
	return b.Build()
}

// markerBatch makes the control batch that ends a transaction.
func markerBatch(pid int64, epoch int16, commit bool, at time.Time) batch.Batch {
	return batch.NewEndTxnMarker(batch.HeaderFields{ProducerID: pid, ProducerEpoch: epoch}, commit, 0, at.UnixMilli())
}

func mustAppend(t testing.TB, l *Log, b batch.Batch) AppendResult {
	t.Helper()
	o := producer.Client
	if b.IsControl() {
		o = producer.Coordinator
	}
	a, err := l.Append(t0, b, 1, o)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// appendCopies appends b n times.
func appendCopies(t testing.TB, l *Log, n int, b batch.Batch) {
	t.Helper()
	for range n {
		mustAppend(t, l, slices.Clone(b))
	}
}

// fillSegments appends small batches until the log has n segments.
func fillSegments(t testing.TB, l *Log, n int) {
	t.Helper()
	for l.SegmentCount() < n {
		mustAppend(t, l, plainBatch(1, t0, "value"))
	}
}

func spanBytes(t testing.TB, span BatchSpan) []byte {
	t.Helper()
	buf := make([]byte, span.Len())
	if err := span.CopyTo(buf); err != nil {
		t.Fatal(err)
	}
	return buf
}

// readToEnd reads the log from offset from to its end, in reads of maxBytes, as a consumer does. It
// checks the CRC of each batch, and returns all batches.
func readToEnd(t testing.TB, l *Log, from int64, maxBytes int) (all []byte) {
	t.Helper()
	for {
		span, err := readSpan(l, from, maxBytes, ToEnd)
		if err != nil {
			t.Fatal(err)
		}
		if span.Len() == 0 {
			return all
		}
		buf := spanBytes(t, span)
		span.Release()
		for rest := buf; ; {
			b, after, err := batch.ParseFirstBatch(rest)
			if err != nil {
				if len(rest) == len(buf) {
					t.Fatalf("first batch at %d is not whole: %v", from, err)
				}
				break
			}
			if err := b.CheckCRC(); err != nil {
				t.Fatal(err)
			}
			if b.NextOffset() <= from {
				t.Fatalf("read at %d gave a batch that ends at %d", from, b.NextOffset())
			}
			all = append(all, b...)
			from, rest = b.NextOffset(), after
		}
	}
}

func closeStore(t testing.TB, s *Store) {
	t.Helper()
	if err := s.Close(7); err != nil {
		t.Fatal(err)
	}
}

func closeWithoutFlush(t testing.TB, s *Store) {
	t.Helper()
	if err := s.CloseWithoutFlush(); err != nil {
		t.Fatal(err)
	}
}

// readSpan reads at least one batch with a view of its own.
func readSpan(l *Log, from int64, maxBytes int, upTo ReadLimit) (BatchSpan, error) {
	return readWithView(l, ReadRequest{From: from, UpTo: upTo, MaxBytes: maxBytes, MinOne: true})
}

func readWithView(l *Log, q ReadRequest) (BatchSpan, error) {
	for {
		v := l.View()
		span, err := v.Read(q)
		if v.Release(); !errors.Is(err, ErrStale) {
			return span, err
		}
	}
}

func abortedTxns(l *Log, from, upTo int64) ([]producer.AbortedTxn, error) {
	v := l.View()
	defer v.Release()
	return v.AbortedTxns(from, upTo)
}

// spanStart returns the offset at which a read began, and the position of its first batch.
func spanStart(span BatchSpan) logPosition {
	if span.r == nil {
		return logPosition{}
	}
	return span.r.at
}

// markerBytes is the size of a transaction marker.
const markerBytes = 78

// giveUp salvages the known corrupt ranges of a log.
func giveUp(l *Log) error {
	_, err := salvageAll(l)
	return err
}

// listFiles returns the files of a directory, and whether it has temporary ones.
func listFiles(disk vfs.FS, dir string) (_ map[string]recovery.FileStat, isUnsettled bool, _ error) {
	found, err := recovery.List(disk, dir)
	return found.Files, found.IsUnsettled, err
}

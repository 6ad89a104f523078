package logstore

import (
	"bytes"
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// openLogOnDisk opens a store with one empty log in a temporary directory of the real file system.
func openLogOnDisk(t testing.TB, o Options, cfg Config) (*Store, *Log) {
	t.Helper()
	o.Dir = t.TempDir()
	s := mustOpen(t, o)
	t.Cleanup(func() { _ = s.CloseWithoutFlush() })
	if err := s.Load(context.Background(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return cfg, KeepLog }); err != nil {
		t.Fatal(err)
	}
	l := createLog(t, s, "t", 0, testID, cfg)
	return s, l
}

// TestSpan checks every way to access the bytes of a BatchSpan: CopyTo, ReadAt and the file descriptor.
func TestSpan(t *testing.T) {
	_, l := openLogOnDisk(t, Options{}, Config{})
	var want []byte
	for range 50 {
		b := plainBatch(2, t0, "value")
		mustAppend(t, l, b)
		want = append(want, b...)
	}
	span, err := readSpan(l, 20, 1000, ToEnd)
	if err != nil {
		t.Fatal(err)
	}
	at := int(spanStart(span).Position)
	size := len(want) / 50
	if spanStart(span).Offset != 20 || span.Len() != 1000/size*size {
		t.Errorf("span of %d bytes at %+v", span.Len(), spanStart(span))
	}
	want = want[at : at+span.Len()]
	got := make([]byte, span.Len())
	if err := span.CopyTo(got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("copy differs, %v", err)
	}
	if n, err := span.ReadAt(got, 900); n != span.Len()-900 || err == nil || !bytes.Equal(got[:n], want[900:]) {
		t.Errorf("read at the end gave %d bytes, %v", n, err)
	}
	if fd, offset, ok := span.File(); !ok || fd == 0 || offset != int64(at) {
		t.Errorf("file %d at %d, %v", fd, offset, ok)
	}
	span.Release()
	span.Release()
	if (BatchSpan{}).Len() != 0 {
		t.Error("an empty span has a length")
	}
	(BatchSpan{}).Release()
}

// TestSpanOutlivesItsSegment checks that a BatchSpan stays readable after its log is truncated, its
// segment is deleted, and the file pool has reached its limit.
func TestSpanOutlivesItsSegment(t *testing.T) {
	s, l := openLogOnDisk(t, Options{MaxFiles: 2}, Config{SegmentBytes: 200, FileDeleteDelay: time.Nanosecond})
	b := plainBatch(2, t0, "first")
	mustAppend(t, l, b)
	span, err := readSpan(l, 0, 1000, ToEnd)
	if err != nil {
		t.Fatal(err)
	}
	appendCopies(t, l, 20, plainBatch(2, t0, "more"))
	for i := range int64(20) { // Opens more files than MaxFiles allows.
		other, err := readSpan(l, i*2, 10, ToEnd)
		if err != nil {
			t.Fatal(err)
		}
		if files := s.pool.CountFiles(); files > 4 {
			t.Fatalf("%d files are open", files)
		}
		other.Release()
	}
	if err := l.TruncateFully(500); err != nil {
		t.Fatal(err)
	}
	if err := s.RunMaintenance(s.now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(l.filePath("00000000000000000000.log.deleted")); !os.IsNotExist(err) {
		t.Errorf("the segment is still there: %v", err)
	}
	got := make([]byte, span.Len())
	if err := span.CopyTo(got); err != nil || !bytes.Equal(got, b) {
		t.Errorf("copy of a removed segment: %v", err)
	}
	span.Release()
}

// TestIdleLogsHoldNothing checks that maintenance closes unused files, and that the log reopens them
// when it needs them.
func TestIdleLogsHoldNothing(t *testing.T) {
	s, l := openLogOnDisk(t, Options{IdleAfter: time.Second}, Config{})
	mustAppend(t, l, plainBatch(2, t0, "x"))
	readToEnd(t, l, 0, 100)
	now := s.now()
	for i := range 3 {
		if err := s.RunMaintenance(now.Add(time.Duration(i*2) * time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if files := s.pool.CountFiles(); files != 0 {
		t.Errorf("%d files are open", files)
	}
	mustAppend(t, l, plainBatch(2, t0, "x"))
	if got := readToEnd(t, l, 0, 100); len(got) == 0 {
		t.Error("nothing read")
	}
}

// TestManyAtOnce is for the race detector. One goroutine appends, rolls, moves the high
// watermark and removes segments, while others read, flush and run maintenance.
func TestManyAtOnce(t *testing.T) {
	slow.Test(t)
	cfg := Config{SegmentBytes: 3000, IndexIntervalBytes: 100, Delete: true, RetentionBytes: 20000, RetentionAge: -1, FlushMessages: 1}
	s, l := openLogOnDisk(t, Options{MaxFiles: 4, RetentionInterval: 1, HighWatermarkInterval: 1, PointsInterval: 1, IdleAfter: 1}, cfg)
	done := make(chan struct{})
	var wg sync.WaitGroup
	around := func(f func() error) {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if err := f(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	around(func() error { return readMiddleOfLog(l) })
	around(func() error { return readMiddleOfLog(l) })
	around(l.Flush)
	around(func() error { return s.RunMaintenance(s.now()) })
	around(func() error {
		_, _, err := l.OffsetByTime(t0.UnixMilli() + l.LocalStartOffset())
		return err
	})
	for i := range 1500 {
		a, err := l.Append(t0, plainBatch(1+i%3, t0.Add(time.Duration(i)*time.Millisecond), "some value"), int32(i/500), producer.Client)
		if err != nil {
			t.Fatal(err)
		}
		l.SetHighWatermark(a.Last - 1)
		if i%400 == 399 {
			if err := l.Truncate(a.Last - 20); err != nil {
				t.Fatal(err)
			}
		}
	}
	close(done)
	wg.Wait()
}

// readMiddleOfLog reads from the middle of the log. It tolerates the concurrent removal of the offsets that
// it reads.
func readMiddleOfLog(l *Log) error {
	from := (l.LocalStartOffset() + l.HighWatermark()) / 2
	span, err := readSpan(l, from, 2000, ToHighWatermark)
	if err != nil {
		if _, removed := err.(*OffsetOutOfRangeError); removed { //nolint:errorlint // As Read returns it.
			return nil
		}
		return err
	}
	defer span.Release()
	buf := make([]byte, span.Len())
	if err := span.CopyTo(buf); err != nil || len(buf) == 0 {
		return nil //nolint:nilerr // Truncated under the reader: an error is right.
	}
	if b, _, err := batch.ParseFirstBatch(buf); err == nil && b.NextOffset() <= from {
		return &OffsetOutOfRangeError{Want: from, Start: b.BaseOffset(), End: b.NextOffset()}
	}
	return nil
}

// TestSpanEndsWithBatch checks that a read returns only whole batches for every size limit below
// 1000. It reads both recent batches, whose positions are cached, and older ones.
func TestSpanEndsWithBatch(t *testing.T) {
	_, l := openLog(t, vfs.NewMemFS(), Config{IndexIntervalBytes: 300})
	for i := range 100 {
		mustAppend(t, l, plainBatch(1+i%3, t0, "value"))
	}
	for _, from := range []int64{0, 60, l.EndOffset() - 12} {
		for limit := range 1000 {
			span, err := readSpan(l, from, limit, ToEnd)
			if err != nil {
				t.Fatal(err)
			}
			buf := spanBytes(t, span)
			span.Release()
			batches, rest := 0, buf
			for ; len(rest) > 0; batches++ {
				if _, rest, err = batch.ParseFirstBatch(rest); err != nil {
					t.Fatalf("from %d, %d bytes: %v", from, limit, err)
				}
			}
			if batches > 1 && len(buf) > limit || from <= 60 && limit-len(buf) > 130 { // No batch is larger than that.
				t.Fatalf("from %d, %d bytes: %d batches of %d bytes", from, limit, batches, len(buf))
			}
		}
	}
}

func TestSpanOfATruncatedSegmentIsStale(t *testing.T) {
	_, l := openLogOnDisk(t, Options{}, Config{})
	appendCopies(t, l, 2, plainBatch(1, t0, "older"))
	span, err := readSpan(l, 0, 1000, ToEnd)
	if err = errors.Join(err, l.Truncate(1)); err != nil {
		t.Fatal(err)
	}
	if span.CheckReadable(); l.TakeUnreadable() {
		t.Error("the disk is blamed for a truncation")
	}
	mustAppend(t, l, plainBatch(1, t0, "newer"))
	if got, err := span.CopyAndRelease(); len(got) > 0 || err != nil {
		t.Errorf("the span has %q, %v", got, err)
	}
}

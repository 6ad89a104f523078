package logstore

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func TestRetainKeepsWhatIsNotCommitted(t *testing.T) {
	_, l := openLog(t, vfs.NewMemFS(), Config{SegmentBytes: 200, Delete: true, RetentionBytes: 1, RetentionAge: -1})
	appendCopies(t, l, 10, plainBatch(2, t0, "x"))
	if n, err := l.ApplyRetention(t0); n != 0 || err != nil {
		t.Errorf("removed %d, %v: nothing was committed", n, err)
	}
	l.SetHighWatermark(11)
	n, err := l.ApplyRetention(t0)
	if err != nil || n == 0 || l.LocalStartOffset() > 11 {
		t.Errorf("removed %d, %v, start %d", n, err, l.LocalStartOffset())
	}
}

// TestRetainWholeLog checks that retention rolls and removes an expired active segment too, and that
// the log continues at its old end offset.
func TestRetainWholeLog(t *testing.T) {
	fs := vfs.NewMemFS()
	cfg := Config{SegmentBytes: 200, Delete: true, RetentionAge: time.Hour}
	s, l := openLog(t, fs, cfg)
	appendCopies(t, l, 10, plainBatch(2, t0, "x"))
	l.SetHighWatermark(20)
	n, err := l.ApplyRetention(t0.Add(time.Hour + time.Millisecond))
	if err != nil || n < 4 || l.LocalStartOffset() != 20 || l.Size() != 0 || l.SegmentCount() != 1 {
		t.Fatalf("removed %d, %v; start %d, %d bytes in %d segments", n, err, l.LocalStartOffset(), l.Size(), l.SegmentCount())
	}
	if n, err := l.ApplyRetention(t0.Add(100 * time.Hour)); n != 0 || err != nil {
		t.Errorf("empty log: removed %d, %v", n, err)
	}
	if err := s.RunMaintenance(s.now()); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	_, l = openLog(t, fs, cfg)
	if a := mustAppend(t, l, plainBatch(1, t0, "x")); a.Base != 20 || l.LocalStartOffset() != 20 {
		t.Errorf("append after retention and restart at %d, start %d", a.Base, l.LocalStartOffset())
	}
}

// TestDeleteAllRecords checks that a log accepts appends and keeps its producer state after
// DeleteRecords has deleted all records.
func TestDeleteAllRecords(t *testing.T) {
	fs := vfs.NewMemFS()
	s, l := openLog(t, fs, Config{})
	mustAppend(t, l, producerBatch(5, 0, 0, 10, false, t0))
	l.SetHighWatermark(10)
	if err := l.AdvanceStartOffset(11); err == nil {
		t.Error("start moved above the high watermark")
	}
	if err := l.AdvanceStartOffset(10); err != nil {
		t.Fatal(err)
	}
	if a := mustAppend(t, l, plainBatch(1, t0, "x")); a.Base != 10 {
		t.Errorf("base offset %d", a.Base)
	}
	closeStore(t, s)
	_, l = openLog(t, fs, Config{ProducerIDExpiry: 1 << 62})
	if l.LocalStartOffset() != 10 || l.EndOffset() != 11 || len(l.ProducerStates()) != 1 {
		t.Errorf("start %d, end %d, producers %v", l.LocalStartOffset(), l.EndOffset(), l.ProducerStates())
	}
}

// TestFirstRetention checks that retention waits for Options.FirstRetention after a start, so that
// already expired records stay readable for that time.
func TestFirstRetention(t *testing.T) {
	s := mustOpen(t, Options{Dir: "/data", FS: vfs.NewMemFS(), RetentionInterval: 5 * time.Minute, FirstRetention: 30 * time.Second})
	t.Cleanup(func() { _ = s.CloseWithoutFlush() })
	if err := s.WriteMetaProperties(MetaProperties{ClusterID: "c", NodeID: 1}); err != nil {
		t.Fatal(err)
	}
	l := createLog(t, s, "t", 0, kafkaid.ID{1}, Config{Delete: true, RetentionAge: time.Hour})
	start := t0.Add(100 * time.Hour)
	mustAppend(t, l, plainBatch(2, t0, "x"))
	l.SetHighWatermark(2)
	for _, step := range []struct {
		after time.Duration
		want  int64
	}{{0, 0}, {time.Second, 0}, {29 * time.Second, 0}, {30 * time.Second, 2}} {
		if err := s.RunMaintenance(start.Add(step.after)); err != nil {
			t.Fatal(err)
		}
		if got := l.LocalStartOffset(); got != step.want {
			t.Errorf("%v after the first Maintain the log begins at %d, want %d", step.after, got, step.want)
		}
	}
}

// TestMetadataRetentionLeavesNoGap checks that a power cut during retention never leaves a missing
// segment between two others in the metadata log. That log has no checkpoint of its start offset, so
// recovery would truncate it at the missing segment.
func TestMetadataRetentionLeavesNoGap(t *testing.T) {
	disk := vfs.NewMemFS()
	fs := vfs.NewFaultFS(disk)
	open := func(fs vfs.FS) (*Store, *Log) {
		t.Helper()
		s := openStore(t, fs, Config{})
		l, err := s.OpenMetadataLog(Config{SegmentBytes: 300})
		if err != nil {
			t.Fatal(err)
		}
		return s, l
	}
	s, l := open(fs)
	for l.SegmentCount() < 6 {
		b := plainBatch(1, t0, "value")
		b.SetBaseOffset(l.EndOffset())
		mustReplicate(t, l, b)
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	end := l.EndOffset()
	l.SetHighWatermark(end)
	if err := l.AdvanceStartOffset(l.state.Load().activeSegment().BaseOffset()); err != nil {
		t.Fatal(err)
	}
	if n, err := l.ApplyRetention(t0); err != nil || n != 5 {
		t.Fatalf("%d segments went: %v", n, err)
	}
	cut := func(vfs.FileSystemCall) {
		for seed := range uint64(20) {
			for _, mode := range vfs.CrashModes() {
				_, after := open(disk.SimulateCrash(rand.New(rand.NewPCG(seed, 0)), mode))
				if got := after.EndOffset(); got != end {
					t.Fatalf("seed %d, %v: the log ends at %d, was flushed up to %d", seed, mode, got, end)
				}
			}
		}
	}
	fs.SetBeforeSyncHook(cut)
	if err := s.RunMaintenance(t0); err != nil {
		t.Fatal(err)
	}
	cut(vfs.FileSystemCall{})
	fs.SetBeforeCallHook(nil)
	closeStore(t, s)
}

func TestOldTimestampExpiresNoLaterRecordWithoutOne(t *testing.T) {
	disk := vfs.NewMemFS()
	disk.SetClock(func() time.Time { return t0 })
	_, l := openLog(t, disk, Config{Delete: true, RetentionAge: time.Hour, RetentionBytes: -1})
	mustAppend(t, l, plainBatch(1, t0.Add(-2*time.Hour), "old"))
	mustAppend(t, l, plainBatch(1, time.UnixMilli(-1), "fresh"))
	commitAll(l)
	for want, after := range []time.Duration{time.Hour, time.Hour + time.Second} {
		if removed, err := l.ApplyRetention(t0.Add(after)); removed != want || err != nil {
			t.Errorf("after %v, %d segments are removed: %v", after, removed, err)
		}
		disk.SetClock(func() time.Time { return t0.Add(after) })
		mustAppend(t, l, plainBatch(1, time.UnixMilli(-1), "it must not keep the others"))
		commitAll(l)
	}
}

package logstore

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// segmentsWithSizes returns segments with the given sizes in bytes and ten records each. The last one is active.
func segmentsWithSizes(bytes ...int64) []segmentRetentionInfo {
	list := make([]segmentRetentionInfo, len(bytes))
	for i, n := range bytes {
		list[i] = segmentRetentionInfo{end: int64(i+1) * 10, bytes: n, active: i == len(bytes)-1}
	}
	return list
}

// segmentsWithAges returns segments of 100 bytes. The newest record of each is the given number of hours older
// than t0.
func segmentsWithAges(hours ...int) []segmentRetentionInfo {
	list := segmentsWithSizes(make([]int64, len(hours))...)
	for i, h := range hours {
		list[i].bytes, list[i].newest = 100, t0.Add(-time.Duration(h)*time.Hour)
	}
	return list
}

func TestRetentionRules(t *testing.T) {
	size := func(limit int64) func([]segmentRetentionInfo) int {
		return func(s []segmentRetentionInfo) int { return countSegmentsOverSizeLimit(s, limit) }
	}
	age := func(s []segmentRetentionInfo) int { return countExpiredSegments(s, 5*time.Hour, t0) }
	for name, tc := range map[string]struct {
		segments []segmentRetentionInfo
		rule     func([]segmentRetentionInfo) int
		want     int
	}{
		"size: what remains would be below the limit":   {segmentsWithSizes(1000, 1000, 1000), size(2500), 0},
		"size: what remains is exactly the limit":       {segmentsWithSizes(1000, 1000, 1000), size(2000), 1},
		"size: several go":                              {segmentsWithSizes(1000, 1000, 1000, 10), size(1005), 2},
		"size: nothing is kept":                         {segmentsWithSizes(1000, 1000), size(0), 2},
		"size: a large one shields the small behind it": {segmentsWithSizes(5000, 1, 1), size(1000), 0},
		"age: exactly at the limit":                     {segmentsWithAges(5, 1), age, 0},
		"age: old prefix goes":                          {segmentsWithAges(9, 8, 1), age, 2},
		"age: young one shields an old":                 {segmentsWithAges(9, 1, 9, 0), age, 1},
		"age: a record from the future pins":            {segmentsWithAges(-1, 9), age, 0},
		"age: the active one too":                       {segmentsWithAges(9), age, 1},
		"start: inside the second":                      {segmentsWithSizes(1, 1, 1), func(s []segmentRetentionInfo) int { return countSegmentsBelowStartOffset(s, 15) }, 1},
		"start: at the beginning of the third":          {segmentsWithSizes(1, 1, 1), func(s []segmentRetentionInfo) int { return countSegmentsBelowStartOffset(s, 20) }, 2},
		"start: the active one stays":                   {segmentsWithSizes(1, 1, 1), func(s []segmentRetentionInfo) int { return countSegmentsBelowStartOffset(s, 30) }, 2},
		"committed: up to the high watermark":           {segmentsWithSizes(1, 1, 1), func(s []segmentRetentionInfo) int { return countSegmentsBelowHighWatermark(s, 25) }, 2},
		"committed: an empty active one stays":          {segmentsWithSizes(1, 1, 0), func(s []segmentRetentionInfo) int { return countSegmentsBelowHighWatermark(s, 30) }, 2},
	} {
		t.Run(name, func(t *testing.T) {
			if got := tc.rule(tc.segments); got != tc.want {
				t.Errorf("%d segments go, want %d", got, tc.want)
			}
		})
	}
}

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
	l := createLog(t, s, "t", 0, [16]byte{1}, Config{Delete: true, RetentionAge: time.Hour})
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

// TestMetadataRetentionLeavesNoHole checks that a power cut during retention never leaves a missing
// segment between two others in the metadata log. That log has no checkpoint of its start offset, so
// recovery would truncate it at the missing segment.
func TestMetadataRetentionLeavesNoHole(t *testing.T) {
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

package logstore

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

func wantStartAfterRetention(t *testing.T, l *Log, want int64) {
	t.Helper()
	l.SetHighWatermark(l.EndOffset())
	if _, err := l.ApplyRetention(time.Now()); err != nil || l.StartOffset() != want {
		t.Fatalf("the log begins at %d, want %d: %v", l.StartOffset(), want, err)
	}
}

func batchOfKey(key string, value []byte, at time.Time) batch.Batch {
	b := batch.NewBuilder(batch.DefaultHeaderFields(0, 0))
	b.Append(at.UnixMilli(), []byte(key), value)
	return b.Build()
}

func TestCompactionKeepsTheTimeOfTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := openLog(t, vfs.NewMemFS(), Config{
			SegmentBytes: 150, Delete: true, Compact: true, MinCleanableRatio: -1, RetentionAge: 10 * time.Hour, RetentionFromWrite: true,
		})
		defer closeStore(t, s)
		for _, key := range []string{"a", "a", "b"} { // Two fill a segment.
			mustAppend(t, l, batchOfKey(key, []byte("v"), time.Unix(1, 0)))
		}
		time.Sleep(9 * time.Hour)
		wantStartAfterRetention(t, l, 0)
		before := l.Size()
		if s.CompactNow(t.Context(), CleanerConfig{}); l.Size() >= before {
			t.Fatal("nothing was compacted")
		}
		time.Sleep(2 * time.Hour)
		wantStartAfterRetention(t, l, 3)
	})
}

func TestMoveKeepsTheTimeOfTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, cfg := vfs.NewMemFS(), Config{SegmentBytes: 100, Delete: true, RetentionAge: 10 * time.Hour, RetentionFromWrite: true}
		s, l := openLog(t, disk, cfg)
		defer closeStore(t, s)
		other := openSibling(t, disk, s, cfg)
		defer closeStore(t, other)
		appendCopies(t, l, 2, batchOfKey("a", nil, time.Unix(1, 0)))
		time.Sleep(9 * time.Hour)
		m := NewMove(l, other, nil)
		if _, _, err := m.Copy(1 << 20); err != nil {
			t.Fatal(err)
		}
		if done, err := m.Finish(); !done || err != nil {
			t.Fatalf("the move has not finished: %v", err)
		}
		wantStartAfterRetention(t, l, 0)
		time.Sleep(2 * time.Hour)
		wantStartAfterRetention(t, l, 2)
	})
}

func TestWriteInTheFutureDoesNotStopRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, Config{SegmentBytes: 100, Delete: true, RetentionAge: time.Hour, RetentionFromWrite: true})
		defer closeStore(t, s)
		disk.SetClock(func() time.Time { return time.Now().AddDate(50, 0, 0) })
		mustAppend(t, l, batchOfKey("a", nil, time.Unix(1, 0)))
		disk.SetClock(time.Now)
		mustAppend(t, l, batchOfKey("b", nil, time.Unix(1, 0)))
		wantStartAfterRetention(t, l, 0)
		time.Sleep(2 * time.Hour)
		wantStartAfterRetention(t, l, 2)
	})
}

func TestRetentionWaitsForReaders(t *testing.T) {
	for name, cfg := range map[string]Config{"by time": {RetentionAge: time.Hour}, "by size": {RetentionAge: -1, RetentionBytes: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg.SegmentBytes, cfg.Delete = 100, true
				s, l := openLog(t, vfs.NewMemFS(), cfg)
				defer closeStore(t, s)
				unread, wait := int64(1), time.Duration(math.MaxInt64)
				s.WaitForReaders(func(string, int32) (int64, time.Duration) { return unread, wait })
				appendCopies(t, l, 4, batchOfKey("a", nil, time.Now()))
				time.Sleep(5 * time.Hour)
				wantStartAfterRetention(t, l, 1)
				unread, wait = 2, 6*time.Hour
				wantStartAfterRetention(t, l, 2)
				time.Sleep(3 * time.Hour)
				mustAppend(t, l, batchOfKey("a", nil, time.Now()))
				wantStartAfterRetention(t, l, 4)
			})
		})
	}
}

// stoppedClock vouches for no time after its own.
type stoppedClock struct{ at time.Time }

func (c *stoppedClock) Trusted(time.Duration) time.Time  { return c.at }
func (*stoppedClock) Latest(reading time.Time) time.Time { return reading }

func TestNothingExpiresByATimeThatIsNotTrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := openLog(t, vfs.NewMemFS(), Config{SegmentBytes: 100, Compact: true, MinCleanableRatio: -1})
		defer closeStore(t, s)
		clock := &stoppedClock{time.Now()}
		s.opt.Clock = clock
		idle := createLog(t, s, "idle", 0, kafkaid.ID{9}, Config{})
		mustAppend(t, idle, producerBatch(5, 0, 0, 1, false, time.Now()))
		mustAppend(t, l, batchOfKey("deleted", nil, time.Now()))
		pass := func() (hasTombstone bool, producers int) {
			time.Sleep(48 * time.Hour)
			appendCopies(t, l, 2, batchOfKey("k", []byte("v"), time.Now()))
			l.SetHighWatermark(l.EndOffset())
			s.CompactNow(t.Context(), CleanerConfig{})
			if err := s.RunMaintenance(time.Now()); err != nil {
				t.Fatal(err)
			}
			return l.Horizon().Deletions == 0, len(idle.ProducerStates())
		}
		pass() // The tombstone gets its delete horizon.
		if hasTombstone, producers := pass(); !hasTombstone || producers != 1 {
			t.Errorf("before the time is trusted: tombstone %t, %d producers", hasTombstone, producers)
		}
		clock.at = time.Now().Add(48 * time.Hour)
		if hasTombstone, producers := pass(); hasTombstone || producers != 0 {
			t.Errorf("afterwards: tombstone %t, %d producers", hasTombstone, producers)
		}
	})
}

func TestProducerWithOldTimestampsOutlivesItsRetries(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		fs := vfs.NewMemFS()
		s, l := openLog(t, fs, Config{})
		mustAppend(t, l, producerBatch(5, 0, 0, 1, false, t0.AddDate(0, -1, 0)))
		if restarts {
			closeStore(t, s)
			s, l = openLog(t, fs, Config{})
		}
		for check, want := range []int{1, 0} {
			if err := s.RunMaintenance(t0.Add(time.Duration(check) * 10 * time.Minute)); err != nil || len(l.ProducerStates()) != want {
				t.Errorf("restart %t: check %d leaves %d producers, want %d: %v", restarts, check, len(l.ProducerStates()), want, err)
			}
		}
		closeStore(t, s)
	}
}

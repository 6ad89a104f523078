package logstore

import (
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

func TestLastStableOffsetOutlivesTheSnapshotOfACleanStop(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{"deleted": nil, "damaged": func(b []byte) []byte { b[20] ^= 1; return b }} {
		disk := fixedBootIDFS{vfs.NewMemFS()}
		disk.SetClock(func() time.Time { return t0 })
		s, l := openLog(t, disk, corruptLogConfig)
		for i := range int32(2) { // The second transaction stays open.
			_, err := l.Append(t0, producerBatch(1, 0, i, 1, true, t0), 1, 0)
			if i == 0 && err == nil {
				_, err = l.AppendMarker(t0, markerBatch(1, 0, true, t0), 1, 0)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		l.SetHighWatermark(l.EndOffset())
		closeStore(t, s)
		corruptFile(t, disk, l.Dir()+"/"+logfiles.FileName(3, logfiles.SnapshotSuffix), harm)
		if _, l = openLog(t, disk, corruptLogConfig); l.LastStableOffset() != 2 {
			t.Errorf("%s: the last stable offset is %d", name, l.LastStableOffset())
		}
	}
}

// The snapshot of a stop is within a segment, so it outlives that segment. The marker of its open transaction does not.
func TestSnapshotFromBeforeTheFirstSegmentIsNotUsed(t *testing.T) {
	disk := fixedBootIDFS{vfs.NewMemFS()}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, corruptLogConfig)
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	closeStore(t, s)
	s, l = openLog(t, disk, corruptLogConfig)
	if _, err := l.AppendMarker(t0, markerBatch(1, 0, true, t0), 0, 0); err != nil {
		t.Fatal(err)
	}
	for l.SegmentCount() == 1 {
		mustAppend(t, l, plainBatch(1, t0, "value"))
	}
	start := l.ActiveBaseOffset()
	l.SetHighWatermark(l.EndOffset())
	if err := errors.Join(l.AdvanceStartOffset(start), l.DeleteSegmentsBelowStart(t0), l.Flush()); err != nil {
		t.Fatal(err)
	}
	closeWithoutFlush(t, s)
	corruptFile(t, disk, l.Dir()+"/"+logfiles.FileName(start, logfiles.SnapshotSuffix), nil)
	if _, l = openLog(t, disk, corruptLogConfig); len(l.OpenTransactions()) > 0 {
		t.Errorf("a committed transaction is open again: %+v", l.OpenTransactions())
	}
}

package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestCorruptionDoesNotRaiseTheLogStart corrupts what retention and a start go by. The other replicas would adopt a false log start.
func TestCorruptionDoesNotRaiseTheLogStart(t *testing.T) {
	const first = "/t-0/00000000000000000000"
	cfg := Config{SegmentBytes: 400, IndexIntervalBytes: 1, Delete: true, RetentionBytes: -1, RetentionAge: time.Hour}
	older := func(index []byte) []byte { // It is still above the entry before it.
		binary.BigEndian.PutUint64(index[len(index)-12:], uint64(t0.Add(-2*time.Hour).UnixMilli()))
		return index
	}
	const young = "a lost segment of a young log" // Its epochs and its recovery point are not stored yet.
	for name, tc := range map[string]struct {
		file string
		harm func([]byte) []byte
	}{
		"an empty segment":              {first + ".log", func([]byte) []byte { return nil }},
		"a lost segment and its epochs": {first + ".log", nil},
		young:                           {first + ".log", nil},
		"the newest batch is cut":       {first + ".log", func(b []byte) []byte { return b[:len(b)/2] }},
		"an older timestamp":            {first + ".timeindex", older},
		"a shorter time index":          {first + ".timeindex", func(b []byte) []byte { return b[:12] }},
		"a higher start offset":         {"/" + checkpoint.LogStarts, func(b []byte) []byte { return bytes.Replace(b, []byte("t 0 1\n"), []byte("t 0 9\n"), 1) }},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			disk.SetClock(func() time.Time { return t0 })
			s, l := openLog(t, fixedBootIDFS{disk}, cfg)
			for _, age := range []time.Duration{5 * time.Hour, 4 * time.Hour, 3 * time.Hour} {
				mustAppend(t, l, plainBatch(1, t0.Add(-age), "expired"))
			}
			fillSegments(t, l, 4)
			l.SetHighWatermark(l.EndOffset())
			if err := errors.Join(l.AdvanceStartOffset(1), l.Flush(), s.writeOffsetCheckpoints(), s.writeHighWatermarks()); err != nil {
				t.Fatal(err)
			}
			closeWithoutFlush(t, s)
			if tc.harm != nil {
				corruptFile(t, disk, dataDir+tc.file, tc.harm)
			} else if err := errors.Join(disk.Remove(dataDir+tc.file), disk.Remove(dataDir+"/t-0/"+checkpoint.LeaderEpochs)); err != nil {
				t.Fatal(err)
			}

			if name == young && disk.Remove(dataDir+"/"+checkpoint.RecoveryPoints) != nil {
				t.Fatal("there is no recovery point")
			}

			_, l = openLog(t, fixedBootIDFS{disk}, cfg)
			if n, err := l.ApplyRetention(t0); n != 0 || err != nil || l.StartOffset() > 1 {
				t.Fatalf("%d segments are removed, and the log starts at %d: %v", n, l.StartOffset(), err)
			}
			if n, err := l.ApplyRetention(t0.Add(2 * time.Hour)); n != 4 || err != nil {
				t.Errorf("after the retention time, %d segments are removed: %v", n, err)
			}
		})
	}
}

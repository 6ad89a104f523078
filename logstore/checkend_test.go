package logstore

import (
	"errors"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// A repair seals the segment with the corrupt range, so an empty one follows. The process is killed before the epoch file is written.
func TestCorruptRangeBeforeAnEmptySegmentIsALostEnd(t *testing.T) {
	for name, harm := range map[string]func(b []byte, at int) []byte{
		"zeros": func(b []byte, at int) []byte { clear(b[at:]); return b },
		"cut":   func(b []byte, at int) []byte { return b[:at] },
		"bit":   func(b []byte, at int) []byte { b[at+69] ^= 1; return b },
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMemFS()
			_, l := openLog(t, fixedBootIDFS{mem}, corruptLogConfig)
			_, err := l.Append(t0, producerBatch(1, 0, 0, 1, true, t0), 1, 0)
			at := int(l.Size())
			_, markerErr := l.AppendMarker(t0, markerBatch(1, 0, false, t0), 2, 0)
			l.writer.Lock()
			err = errors.Join(err, markerErr, l.rollPastCorruptRangesLocked())
			l.writer.Unlock()
			if err != nil {
				t.Fatal(err)
			}
			disk := fixedBootIDFS{mem.SimulateCrash(nil, vfs.CrashKeepAll)}
			corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte { return harm(b, at) })
			if _, l = openLog(t, disk, corruptLogConfig); l.Corruption() == nil || l.LastEpoch() != 2 {
				t.Fatalf("the start has found %v and the last epoch %d, want a hole in epoch 2", l.Corruption(), l.LastEpoch())
			}
			if err := l.CheckEnd(); err != nil || l.EndOffset() > 1 || !l.LostEnd() || l.Corruption() != nil {
				t.Fatalf("the log ends at %d, has lost its end: %v, has the hole %v: %v", l.EndOffset(), l.LostEnd(), l.Corruption(), err)
			}
		})
	}
}

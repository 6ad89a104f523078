package logstore

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// TestMaintenanceWritesAllHighWatermarks compares the file that is made from the changes with one from all logs.
func TestMaintenanceWritesAllHighWatermarks(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		fs := vfs.NewMemFS()
		s, _ := openLog(t, fs, Config{})
		must := func(err error) {
			if err != nil {
				r.Fatal(err)
			}
		}
		drawLog := func() *Log {
			partition := rapid.Int32Range(0, 2).Draw(r, "partition")
			l, ok := s.Log("w", partition)
			if !ok {
				var err error
				l, err = s.CreateLog("w", partition, kafkaid.ID{1}, Config{})
				must(err)
			}
			return l
		}
		now := t0
		maintain := func(after time.Duration) error {
			now = now.Add(after)
			return s.RunMaintenance(now)
		}
		r.Repeat(map[string]func(*rapid.T){
			"append":   func(*rapid.T) { appendCopies(t, drawLog(), 2, plainBatch(1, t0, "value")) },
			"commit":   func(*rapid.T) { drawLog().SetHighWatermark(rapid.Int64Range(0, 9).Draw(r, "offset")) },
			"truncate": func(*rapid.T) { l := drawLog(); must(l.Truncate(l.EndOffset() / 2)) },
			"flush":    func(*rapid.T) { must(drawLog().Flush()) },
			"delete":   func(*rapid.T) { must(s.DeleteLog(drawLog())) },
			"tick":     func(*rapid.T) { must(maintain(0)) },
			"checkpoint": func(*rapid.T) {
				must(maintain(s.opt.HighWatermarkInterval))
				got, _ := checkpoint.ReadOffsets(fs, s.pathInDataDir(checkpoint.HighWatermarks))
				want := s.collectCheckpointOffsets(nil, (*Log).highWatermarkForCheckpoint, nil)
				if !slices.Equal(got, want) {
					r.Fatalf("the file has %v, want %v", got, want)
				}
			},
		})
	})
}

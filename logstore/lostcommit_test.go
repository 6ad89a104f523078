package logstore

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestLostCommitMarkerBeforeAnAbort zeroes some batches. The producer's later abort must hide only its own transaction.
func TestLostCommitMarkerBeforeAnAbort(t *testing.T) {
	for name, c := range map[string]struct {
		log    string // A batch of records, a commit marker, an abort marker, a new segment; the capitals are damaged.
		wanted []int64
	}{
		"the commit marker":               {"rCra", []int64{0}},
		"and a commit follows":            {"rCrcra", []int64{0, 2}},
		"with the next records":           {"rCRra", []int64{0}},
		"with the next transaction":       {"rCRAra", []int64{0}},
		"the abort is in a later segment": {"rarC|r|a", []int64{2}},
		"an abort marker before that":     {"rarA|r|a", nil},
		"an abort marker":                 {"rAra", nil},
		"records, and the marker is left": {"rRrcra", []int64{0, 2}},
		"records of an aborted one":       {"rRrara", nil},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/clean %t", name, clean), func(t *testing.T) {
				stopped := stoppedLog{disk: fixedBootIDFS{vfs.NewMemFS()}}
				stopped.disk.SetClock(func() time.Time { return t0 })
				s, l := openLog(t, stopped.disk, holesConfig)
				var sequence int32
				for _, kind := range c.log {
					var err error
					switch kind {
					case '|':
						l.writer.Lock()
						err = l.sealActiveSegmentLocked()
						l.writer.Unlock()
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
				all := readValidBatches(t, l)
				from, to := all[strings.IndexFunc(c.log, unicode.IsUpper)].position, all[strings.LastIndexFunc(c.log, unicode.IsUpper)+1].position
				if stopped.dir = l.Dir(); to == 0 {
					to = from + markerBytes
				}
				if l.SegmentCount() != 1+strings.Count(c.log, "|") {
					t.Fatal("the log has rolled")
				}
				if clean {
					closeStore(t, s)
				} else if err := errors.Join(s.RunMaintenance(t0), s.CloseWithoutFlush()); err != nil {
					t.Fatal(err)
				}

				s, l = stopped.open(t, 0, func(b []byte) []byte { clear(b[from:to]); return b })
				check := func(where string, l *Log) {
					t.Helper()
					l.SetHighWatermark(math.MaxInt64)
					if got := committedBatches(t, l); !slices.Equal(got, c.wanted) {
						t.Errorf("%s: the batches %v are delivered, want %v", where, got, c.wanted)
					}
				}
				_, err := l.Scrub(0, ScrubOptions{})
				if err != nil || l.Damage() == nil {
					t.Fatalf("no hole is found: %v", err)
				}
				if err := l.SkipDamage(0, l.EndOffset()); err != nil {
					t.Fatal(err)
				}
				check("at once", l)
				_, follower := openLog(t, vfs.NewMemFS(), holesConfig)
				if err := copyLog(t, l, follower); err != nil {
					t.Fatal(err)
				}
				check("on a follower", follower)
				closeWithoutFlush(t, s)
				_, l = openLog(t, s.fs, holesConfig)
				check("after a restart", l)
			})
		}
	}
}

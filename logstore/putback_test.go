package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestSegmentsArePutBack lets a log live with damaged segments, and then puts their intact copies back, at once or one by
// one. A consumer must never get an aborted record, and in the end each committed one.
func TestSegmentsArePutBack(t *testing.T) {
	slow.Test(t)
	var draws harmDraws
	draws.add(2, true, 917, 1467, 9498, 14730) // Each has found a rare fault.
	for _, d := range draws.withFlags() {
		t.Run(fmt.Sprint(d.seed), func(t *testing.T) {
			h := drawLog(t, d.seed, d.kills)
			var copies map[int64][]byte
			h.restart(func() { copies = h.harmClosedSegments(d.extra) })
			for range h.random.IntN(3) {
				h.check()
				if h.random.IntN(2) == 0 {
					h.restart(func() {})
				}
			}
			for id, epoch := range h.producerEpoch { // A coordinator also knows the transactions that the log has forgotten.
				_, err := h.log.AppendMarker(t0, markerBatch(int64(id), epoch+1, false, t0), h.log.LastEpoch(), 0)
				h.must(err)
			}
			h.log.SetHighWatermark(h.log.EndOffset())
			h.guessed = []Hole{{To: h.log.EndOffset()}} // These aborts may hit what has lost its commit marker.
			bases, isWhole := slices.Sorted(maps.Keys(copies)), false
			h.random.Shuffle(len(bases), func(i, j int) { bases[i], bases[j] = bases[j], bases[i] })
			for some := range slices.Chunk(bases, 1+h.random.IntN(3)) {
				h.restart(func() {
					h.disk.SetClock(func() time.Time { return t0.Add(time.Second) })
					for _, base := range some {
						h.tell("put %d back,", base)
						h.must(vfs.WriteFileAtomic(h.disk, h.log.filePath(logfiles.FileName(base, logfiles.LogSuffix)), copies[base]))
					}
					h.disk.SetClock(func() time.Time { return t0 })
				})
				// Nothing tells a gap of compaction from the rest of a hole that has ended a file; see the limits.
				if isWhole = slices.Contains(some, bases[len(bases)-1]) && !h.hasGaps; isWhole {
					h.lost, h.guessed = nil, nil
				}
				h.check()
			}
			for range 2 {
				if end := h.consume(h.log); isWhole && (end != h.log.EndOffset() || len(h.named()) > 0) {
					h.failf("a consumer does not get to the end, or the log names the losses %v", h.named())
				}
				h.restart(func() {})
			}
			closeWithoutFlush(t, h.store)
		})
	}
}

// harmClosedSegments returns the old content of the data files that it has changed, by base offset.
func (h *harmedLog) harmClosedSegments(extra int) map[int64][]byte {
	copies, bases := map[int64][]byte{}, h.bases()
	path := func(base int64) string { return h.log.filePath(logfiles.FileName(base, logfiles.LogSuffix)) }
	for _, base := range bases {
		copies[base], _ = vfs.ReadFile(h.disk, path(base))
	}
	h.harm(extra)
	if h.random.IntN(2) == 0 { // As after a kill that follows the roll at once.
		h.tell("no recovery point,")
		_ = h.disk.Remove(h.store.pathInDataDir("recovery-point-offset-checkpoint"))
	}
	active := bases[len(bases)-1]
	damageFile(h.t, h.disk, path(active), func([]byte) []byte { return copies[active] })
	maps.DeleteFunc(copies, func(base int64, was []byte) bool {
		is, _ := vfs.ReadFile(h.disk, path(base))
		return bytes.Equal(is, was)
	})
	return copies
}

// loseSecondSegment returns a store whose log has given up a file, and a function that closes the store and puts the file back.
func loseSecondSegment(t *testing.T, disk vfs.FS, cfg Config) (*Store, func()) {
	s, l := openLog(t, disk, cfg)
	for _, key := range []string{"a", "b", "b", "b", "c"} {
		if _, err := l.Append(t0, keyedBatchWithHeader(plainMeta, t0, strings.Repeat("v", 120), key), 0, producer.Client); err != nil {
			t.Fatal(err)
		}
	}
	commitAll(l)
	closeStore(t, s)
	path := l.filePath(logfiles.FileName(1, logfiles.LogSuffix))
	data, err := vfs.ReadFile(disk, path)
	err = errors.Join(err, disk.Remove(path))
	s, l = openLog(t, disk, cfg)
	if err := errors.Join(err, l.SkipDamage(0, 5)); err != nil || len(l.Lost()) != 1 {
		t.Fatalf("the losses are %v: %v", l.Lost(), err)
	}
	return s, func() {
		closeStore(t, s)
		if err := vfs.WriteFileAtomic(disk, path, data); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLostFileIsForeignAfterACompaction(t *testing.T) {
	disk, cfg := vfs.NewMemFS(), Config{SegmentBytes: 400, Compact: true, MinCleanableRatio: -1}
	s, putBack := loseSecondSegment(t, disk, cfg)
	compactNow(s)
	putBack()
	_, l := openLog(t, disk, cfg)
	if _, err := disk.Stat(l.filePath(foreignPrefix + logfiles.FileName(1, logfiles.LogSuffix))); err != nil {
		t.Error(err)
	}
}

func TestFileThatIsPutBackWaitsForRoom(t *testing.T) {
	disk, cfg := vfs.NewMemFS(), Config{SegmentBytes: 400}
	_, putBack := loseSecondSegment(t, disk, cfg)
	putBack()
	full := vfs.NewFaultFS(disk)
	full.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*" + logfiles.RepairSuffix, Times: -1, Err: syscall.ENOSPC})
	s := openStore(t, full, cfg)
	if _, err := s.CreateLog("t", 0, testID, cfg); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the log is not offline: %v", err)
	}
	if err := s.RunMaintenance(t0); err != nil {
		t.Error(err)
	}
	closeStore(t, s)
	if _, l := openLog(t, disk, cfg); len(readValidBatches(t, l)) != 5 || l.Damage() != nil || len(l.notedHoles()) > 0 {
		t.Errorf("the log still has the holes %v", l.notedHoles())
	}
}

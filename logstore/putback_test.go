package logstore

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestSegmentsArePutBack lets a log live with corrupt segments, and then puts their intact copies back, at once or one by
// one. They match their seals. A consumer must never get an aborted record, and in the end each committed one.
func TestSegmentsArePutBack(t *testing.T) {
	slow.Test(t)
	var draws harmDraws
	draws.add(2, true, 917, 1467, 9498, 14730) // Each has found a rare fault.
	for _, d := range draws.withFlags() {
		t.Run(fmt.Sprint(d.seed), func(t *testing.T) {
			h := drawLog(t, d.seed, d.kills)
			h.waitsForCopies = true
			var copies map[int64][]byte
			h.restart(func() { copies = h.harmClosedSegments(d.extra) })
			for range h.random.IntN(3) {
				if h.check(); h.random.IntN(2) == 0 {
					h.restart(func() {})
				}
			}
			for id, epoch := range h.producerEpoch {
				_, err := h.log.AppendMarker(t0, markerBatch(int64(id), epoch+1, false, t0), h.log.LastEpoch(), 0)
				h.must(err)
			}
			h.log.SetHighWatermark(h.log.EndOffset())
			bases := slices.Sorted(maps.Keys(copies))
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
				h.check()
			}
			for range 2 {
				if end := h.consume(h.log); end != h.log.EndOffset() {
					h.failf("a consumer gets only to %d; the holes are %v", end, h.log.CorruptRanges())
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
	corruptFile(h.t, h.disk, path(active), func([]byte) []byte { return copies[active] })
	maps.DeleteFunc(copies, func(base int64, was []byte) bool {
		is, _ := vfs.ReadFile(h.disk, path(base))
		return bytes.Equal(is, was)
	})
	return copies
}

// A salvage has accepted the loss, and the other replicas have followed. The old file no longer matches the seal.
func TestFileThatIsPutBackAfterASalvageIsNotServed(t *testing.T) {
	stopped := newStoppedStory(t, "p|ppp|p", true)
	path := stopped.dir + "/" + logfiles.FileName(1, logfiles.LogSuffix)
	old, _ := vfs.ReadFile(stopped.disk, path)
	s, l := stopped.open(t, 1, nil)
	mustSucceed(t, giveUp(l))
	closeStore(t, s)
	mustSucceed(t, vfs.WriteFileAtomic(s.fs, path, old))
	if _, l = openLog(t, s.fs, corruptLogConfig); l.Corruption() == nil || len(readValidBatches(t, l)) != 2 {
		t.Errorf("the log has %d batches, and the holes %v", len(readValidBatches(t, l)), l.CorruptRanges())
	}
}

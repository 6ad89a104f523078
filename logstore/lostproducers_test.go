package logstore

import (
	"testing"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
)

// The write-ahead log brings back the segments that local retention has removed, but not their producer snapshots.
func TestRevivedSegmentsAreNoLossOfProducers(t *testing.T) {
	config := Config{SegmentBytes: 200, Tiered: true, LocalRetentionAge: -1, LocalRetentionBytes: 0}
	mem := vfs.NewMemFS()
	s, err := tryOpenStoreWith(Options{Dir: dataDir, FS: mem, Sync: manualWAL}, config)
	mustSucceed(t, err)
	l := createLog(t, s, "t", 0, testID, config)
	fill := func(segments int) {
		for l.SegmentCount() < segments {
			appendDurably(t, "value", l)
		}
	}
	mustAppend(t, l, producerBatch(1, 0, 0, 1, true, t0))
	fill(2)
	runCheckpoint(t, s) // So the first segment, which has the open transaction, does not come back.
	fill(5)
	commitAll(l)
	mustSucceed(t, l.Flush())
	l.SetUploadedEnd(l.ActiveBaseOffset())
	if n, err := l.tiering().ApplyLocalRetention(t0); n != 4 || err != nil {
		t.Fatalf("local retention removes %d segments, and returns %v", n, err)
	}
	mustSucceed(t, s.RunMaintenance(t0))
	s.runDueDeletions(time.Now().Add(time.Hour))

	s, err = tryOpenStoreWith(Options{Dir: dataDir, FS: mem.SimulateCrash(nil, vfs.CrashKeepAll), Sync: manualWAL}, config)
	mustSucceed(t, err)
	if l, _ = s.Log("t", 0); l.HasLostProducers() || len(l.OpenTransactions()) != 1 {
		t.Errorf("after a kill, the log has lost its producers: %t; the open transactions are %v", l.HasLostProducers(), l.OpenTransactions())
	}
}

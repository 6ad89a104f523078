package logstore

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestRebuildSurvivesACrashAtEachCall expects either the old log or the new one, whole and with its own horizon.
func TestRebuildSurvivesACrashAtEachCall(t *testing.T) {
	slow.Test(t)
	cfg, disk := Config{SegmentBytes: 200, Compact: true}, vfs.NewMemFS()
	faults := vfs.NewFaultFS(disk)
	s, old := openLog(t, faults, cfg)
	appendCopies(t, old, 5, plainBatch(1, t0, "old"))
	commitAll(old)
	mustSucceed(t, old.Flush())
	mustSucceed(t, s.writeOffsetCheckpoints())
	oldBatches, horizon := readToEnd(t, old, 0, 1000), compact.Horizon{Values: 8, Deletions: 7}

	var crashes []*vfs.MemFS
	random := rand.New(rand.NewPCG(1, 1))
	faults.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		if c.IsMutation() {
			for _, mode := range vfs.CrashModes() {
				crashes = append(crashes, disk.SimulateCrash(random, mode))
			}
		}
	})
	r, err := NewRebuild(old, 1)
	mustSucceed(t, err)
	mustSucceed(t, r.Log().InheritHorizon(horizon))
	for _, offset := range []int64{2, 3, 6, 8} {
		b := plainBatch(1, t0, "new")
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(1)
		mustSucceed(t, r.Log().AppendAsFollower(t0, b))
	}
	commitAll(r.Log())
	mustSucceed(t, r.Switch())
	mustSucceed(t, r.Close())
	beforeSwitch, newBatches := len(crashes), readToEnd(t, r.Log(), 1, 1000)
	s.runDueDeletions(time.Now().Add(time.Hour))
	faults.SetBeforeCallHook(nil)

	for i, after := range append(crashes, disk.SimulateCrash(nil, vfs.CrashLoseAll)) {
		s := openStore(t, after, cfg)
		l, ok := s.Log(old.topic, old.partition)
		if !ok {
			t.Fatalf("crash %d: the log is gone", i)
		}
		got := readToEnd(t, l, l.StartOffset(), 1000)
		isOld := i < beforeSwitch && bytes.Equal(got, oldBatches) && l.Horizon() == compact.Horizon{}
		isNew := bytes.Equal(got, newBatches) && l.StartOffset() == 1 && l.Horizon() == horizon
		if !isOld && !isNew || l.Corruption() != nil {
			t.Fatalf("crash %d: the log has [%d, %d) and the horizon %+v: %v", i, l.StartOffset(), l.EndOffset(), l.Horizon(), l.Corruption())
		}
		mustAppend(t, l, plainBatch(1, t0, "more"))
		s.runDueDeletions(time.Now())
		entries, _ := after.ReadDir(s.dir)
		for _, e := range entries {
			if strings.HasSuffix(e.Name(), straySuffix) {
				t.Fatalf("crash %d: %s is left", i, e.Name())
			}
		}
	}
}

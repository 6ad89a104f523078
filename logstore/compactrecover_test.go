package logstore

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// TestPlanSettle checks the recovery plan for each set of files that a crash during compaction can
// leave. In most cases, the compaction replaces segments 0, 10 and 20 with segments 0 and 15.
func TestPlanSettle(t *testing.T) {
	name := logfiles.FileName
	ends := map[int64]int64{0: 15, 15: 30, 40: 44, 50: 50}
	for what, tc := range map[string]struct {
		names []string
		want  compactionRecoveryPlan
	}{
		"still cleaning": {
			[]string{name(0, ".log"), name(0, ".log.cleaned"), name(10, ".log"), name(20, ".log"), name(30, ".log")},
			compactionRecoveryPlan{remove: []string{name(0, ".log.cleaned")}},
		},
		"renaming, from the highest base down": {
			[]string{name(0, ".log"), name(0, ".log.cleaned"), name(10, ".log"), name(15, ".log.swap"), name(20, ".log"), name(30, ".log")},
			compactionRecoveryPlan{undo: []string{name(15, ".log.swap")}, remove: []string{name(0, ".log.cleaned")}},
		},
		"all renamed, sources still there": {
			[]string{name(0, ".index.swap"), name(0, ".log"), name(0, ".log.swap"), name(10, ".log"), name(10, ".timeindex"), name(15, ".log.swap"), name(20, ".log"), name(30, ".log")},
			compactionRecoveryPlan{
				remove: []string{name(0, ".log"), name(10, ".log"), name(10, ".timeindex"), name(20, ".log")},
				adopt:  []string{name(0, ".index.swap"), name(0, ".log.swap"), name(15, ".log.swap")},
			},
		},
		"sources being removed": {
			[]string{name(0, ".log.deleted"), name(0, ".log.swap"), name(10, ".log.deleted"), name(15, ".log.swap"), name(20, ".log"), name(30, ".log")},
			compactionRecoveryPlan{
				remove: []string{name(0, ".log.deleted"), name(10, ".log.deleted"), name(20, ".log")},
				adopt:  []string{name(0, ".log.swap"), name(15, ".log.swap")},
			},
		},
		"a swap of an earlier group is complete though a later group is being cleaned": {
			[]string{name(0, ".log.swap"), name(10, ".log"), name(30, ".log"), name(30, ".log.cleaned")},
			compactionRecoveryPlan{remove: []string{name(30, ".log.cleaned"), name(10, ".log")}, adopt: []string{name(0, ".log.swap")}},
		},
		"an empty segment says how far the sources went": {
			[]string{name(40, ".log.swap"), name(45, ".log"), name(50, ".index"), name(50, ".log"), name(50, ".log.swap"), name(60, ".log")},
			compactionRecoveryPlan{
				remove: []string{name(45, ".log"), name(50, ".index"), name(50, ".log")},
				adopt:  []string{name(40, ".log.swap"), name(50, ".log.swap")},
			},
		},
		"other files are left alone": {
			[]string{"leader-epoch-checkpoint", name(5, ".snapshot"), "x.swap"},
			compactionRecoveryPlan{},
		},
	} {
		t.Run(what, func(t *testing.T) {
			m := vfs.NewMemFS()
			if err := m.MkdirAll("/d", 0o755); err != nil {
				t.Fatal(err)
			}
			for _, n := range tc.names {
				modifyFile(t, m, "/d/"+n, func(vfs.File) error { return nil })
			}
			entries, err := m.ReadDir("/d")
			if err != nil {
				t.Fatal(err)
			}
			got, err := planCompactionRecovery(entries, func(base int64) (int64, error) { return ends[base], nil })
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tc.want, got, cmp.AllowUnexported(compactionRecoveryPlan{})); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// TestSettleCompletesCompaction checks that a start finishes an interrupted compaction whose .swap
// files are complete.
func TestSettleCompletesCompaction(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{SegmentBytes: 200})
	appendCopies(t, l, 6, plainBatch(2, t0, "x"))
	closeStore(t, s)
	dir := l.Dir()
	// Rename the files of segment 0 to .swap, and add two fake old segments for them to replace.
	for _, kind := range []string{".log", ".index", ".timeindex"} {
		from := dir + "/00000000000000000000" + kind
		if err := disk.Rename(from, from+".swap"); err != nil {
			t.Fatal(err)
		}
	}
	for _, extra := range []string{"00000000000000000000.log", "00000000000000000001.log"} {
		if err := vfs.WriteFileAtomic(disk, dir+"/"+extra, []byte("source")); err != nil {
			t.Fatal(err)
		}
	}
	s, l = openLog(t, disk, Config{SegmentBytes: 200})
	if l.LocalStartOffset() != 0 || l.EndOffset() != 12 {
		t.Errorf("log [%d, %d)", l.LocalStartOffset(), l.EndOffset())
	}
	readToEnd(t, l, 0, 100)
	closeStore(t, s)
	if err := logstoretest.VerifyPartitionDir(disk, dir, true); err != nil {
		t.Error(err)
	}
}

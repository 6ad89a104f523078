package logstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// replaceJournal makes a data directory look like one of release 0.2.0. The keys of files are below that directory.
func replaceJournal(t *testing.T, disk vfs.FS, files map[string]string) {
	t.Helper()
	mustSucceed(t, disk.Remove(path.Join(dataDir, JournalFile)))
	for _, name := range slices.Sorted(maps.Keys(files)) {
		mustSucceed(t, vfs.WriteFileAtomic(disk, path.Join(dataDir, name), []byte(files[name])))
	}
}

func oldTieredFile(version int, offsets, epochs string) string {
	return fmt.Sprintf("%d %s %08x\n%s", version, offsets, crc32.Checksum([]byte(offsets+epochs), castagnoli), epochs)
}

// newOldTieredLog leaves a log whose offsets below 6 are in the bucket.
func newOldTieredLog(t *testing.T, files map[string]string) *vfs.MemFS {
	disk := vfs.NewMemFS()
	s, _ := newTieredLog(t, disk)
	mustSucceed(t, errors.Join(s.ApplyRetention(time.Now()), s.Close(7)))
	replaceJournal(t, disk, files)
	return disk
}

func TestUpgradeSurvivesACrashAtEachStep(t *testing.T) {
	disk := newOldTieredLog(t, map[string]string{
		".moldau_last_start": fmt.Sprintf("7 %x\n5 %x\n", [16]byte{1}, [16]byte{2}), ".moldau_flushed": `{"by_default":true}`, ".moldau_power_cut": "",
		".moldau_awaits_logs": "", ".moldau_scrub": "{}", ".moldau_manifest": "any", ".moldau_flushed.tmp": "",
		"t-0/.moldau_tiered": oldTieredFile(1, "2", "0\n2\n0 0\n1 3\n"), "t-0/.moldau_overtaken": "", "t-0/.moldau_gap_end": "3",
	})
	check := func(disk vfs.FS) {
		s, l := openLog(t, disk, tieredConfig)
		start, _ := s.LastStart()
		got := []any{start, l.StartOffset(), l.LocalStartOffset(), l.EndOffset(), l.EpochForOffset(4), l.IsStartGuess(), s.IsUnverified(l)}
		for _, f := range []Fact{FlushedTopics, MayBeShort, AwaitsLogs, ScrubProgress} {
			value, exists := s.Fact(f)
			got = append(got, fmt.Sprint(exists, string(value)))
		}
		want := []any{
			Start{7, kafkaid.ID{1}, map[kafkaid.ID]int64{{2}: 5}},
			int64(2), int64(6), int64(9), int32(1), false, true,
			`true{"by_default":true}`, "true", "true", "true{}",
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatal(diff)
		}
		for _, dir := range []string{dataDir, l.Dir()} {
			entries, _ := disk.ReadDir(dir)
			if names := fmt.Sprint(entries); strings.Contains(names, ".moldau_") {
				t.Fatalf("side files are left: %s", names)
			}
		}
	}
	faults := vfs.NewFaultFS(disk)
	for _, crashed := range crashAtEachChange(disk, faults, func() { openLog(t, faults, tieredConfig) }) {
		check(crashed)
	}
}

func TestUpgradeKeepsTheSideFilesWhileTheJournalCannotBeWritten(t *testing.T) {
	disk := newOldTieredLog(t, map[string]string{"t-0/.moldau_tiered": oldTieredFile(1, "2", "0\n0\n")})
	faults := vfs.NewFaultFS(disk)
	faults.AddRule(vfs.FaultRule{Op: vfs.OpOpen, Path: JournalFile + ".tmp", Times: -1, Err: syscall.ENOSPC})
	for _, fsys := range []vfs.FS{faults, disk.SimulateCrash(nil, vfs.CrashKeepAll)} {
		if _, l := openLog(t, fsys, tieredConfig); l.StartOffset() != 2 {
			t.Errorf("the log starts at %d", l.StartOffset())
		}
		if _, err := disk.Stat(dataDir + "/t-0/.moldau_tiered"); err != nil {
			t.Error(err)
		}
	}
}

// Release 0.3.0 has left the side files in place.
func TestJournalWinsOverSideFiles(t *testing.T) {
	disk := vfs.NewMemFS()
	s, _ := newTieredLog(t, disk)
	mustSucceed(t, errors.Join(s.Close(7), vfs.WriteFileAtomic(disk, dataDir+"/.moldau_awaits_logs", nil), vfs.WriteFileAtomic(disk, dataDir+"/t-0/.moldau_overtaken", nil)))
	s, l := openLog(t, disk, tieredConfig)
	_, err := disk.Stat(dataDir + "/t-0/.moldau_overtaken")
	if _, awaits := s.Fact(AwaitsLogs); awaits || s.IsUnverified(l) || err == nil {
		t.Errorf("awaits logs %t, unverified %t, the file %v", awaits, s.IsUnverified(l), err)
	}
}

func TestUpgradeOfATieredLog(t *testing.T) {
	for name, c := range map[string]struct{ file, content, want string }{
		"the epochs have a gap":       {"t-0/.moldau_tiered", oldTieredFile(2, "2 3 6", "0\n1\n0 0\n"), "2 false false -1"},
		"the file is corrupt":         {"t-0/.moldau_tiered", strings.Replace(oldTieredFile(1, "2", "0\n0\n"), "2", "3", 1), "0 true false -1"},
		"the records were deleted":    {".moldau_deleted", "0\n1\nt 0 6\n", "0 true true -1"},
		"an earlier topic had others": {".moldau_deleted", "0\n1\nt 0 8\n", "0 true false -1"},
	} {
		_, l := openLog(t, newOldTieredLog(t, map[string]string{c.file: c.content}), tieredConfig)
		state := l.bucket.State()
		if got := fmt.Sprint(l.StartOffset(), state.IsGuess, state.MayBeNew, l.EpochForOffset(4)); got != c.want || l.LocalStartOffset() != 6 {
			t.Errorf("%s: got %s and the local start %d, want %s", name, got, l.LocalStartOffset(), c.want)
		}
	}
}

func TestUpgradeOfUnfinishedWork(t *testing.T) {
	compacted := corruptLogConfig
	compacted.Compact = true
	owner := fmt.Sprintf("t 0 %x\n", testID[:])
	for name, c := range map[string]struct {
		file, content           string
		start                   int64
		isUnverified, isLostEnd bool
	}{
		"a restart":                     {file: logfiles.FileName(9, ".moldau_restart"), content: owner, start: 9},
		"a restart of another log":      {file: logfiles.FileName(9, ".moldau_restart"), content: "u" + owner},
		"a restart that the log passed": {file: logfiles.FileName(3, ".moldau_restart"), content: owner},
		"a corrupt end was cut off":     {file: ".moldau_lost_end", isLostEnd: true},
		"a wrong leader epoch":          {file: ".moldau_wrong_epochs", content: "2 7\n", isUnverified: true},
		"a segment lacks its end":       {file: ".moldau_segments", content: "0\n0 -2 00000010\n", isUnverified: true},
		"a segment is missing":          {file: ".moldau_segments", content: "0\n1 70 00000000\n", isUnverified: true},
		"Apache Kafka has compacted":    {file: ".moldau_segments", content: "0\ncheckpoint 1\n1 70 00000000\n"},
		"the active segment is listed":  {file: ".moldau_segments", content: "0\n3 -1 00000000\n"},
	} {
		disk := newStoppedStory(t, "ra|p|p", false).disk
		replaceJournal(t, disk, map[string]string{"t-0/" + c.file: c.content})
		s, l := openLog(t, disk, compacted)
		if l.StartOffset() != c.start || l.EndOffset() != max(c.start, 4) || s.IsUnverified(l) != c.isUnverified || l.LostEnd() != c.isLostEnd {
			t.Errorf("%s: offsets %d to %d, unverified %t, lost end %t", name, l.StartOffset(), l.EndOffset(), s.IsUnverified(l), l.LostEnd())
		}
	}
}

func TestUpgradeBelievesOnlyTheTransactionIndexesThatWereRight(t *testing.T) {
	for name, isRepair := range map[string]bool{"its checksum differs": false, "a repair was interrupted": true} {
		stopped := newStoppedStory(t, "ra|p|p", true)
		index := path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix))
		listLine := func() string {
			content, err := vfs.ReadFile(stopped.disk, index)
			mustSucceed(t, err)
			info, err := stopped.disk.Stat(path.Join(stopped.dir, logfiles.FileName(0, logfiles.LogSuffix)))
			mustSucceed(t, err)
			return fmt.Sprintf("0\n0 %d %08x\n", info.Size(), crc32.Checksum(content, castagnoli))
		}
		files := map[string]string{"t-0/.moldau_segments": listLine()}
		overwrite(t, stopped.disk, index, 9, []byte{7}) // The producer id.
		if isRepair {
			files = map[string]string{"t-0/.moldau_segments": listLine(), "t-0/.moldau_repair": "0"}
		}
		replaceJournal(t, stopped.disk, files)
		_, l := openLog(t, stopped.disk, corruptLogConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 3}) {
			t.Errorf("%s: the batches %v are delivered", name, deliverAsConsumer(t, l))
		}
	}
}

package logstore

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// These tests open logs that no seal describes, because the journal is lost or Apache Kafka has written them.

// withoutSeals stops a store, and returns its disk without the journal.
func withoutSeals(t *testing.T, s *Store, disk fixedBootIDFS, isClean, isFromKafka bool) fixedBootIDFS {
	t.Helper()
	if isClean {
		closeStore(t, s)
	} else {
		disk = fixedBootIDFS{disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	}
	mustSucceed(t, disk.Remove(s.pathInDataDir(JournalFile)))
	if isFromKafka { // It writes no checksum into its checkpoints.
		path := s.pathInDataDir(checkpoint.HighWatermarks)
		list, _, err := checkpoint.ReadCheckedOffsets(disk, path)
		mustSucceed(t, err)
		mustSucceed(t, checkpoint.WriteOffsets(disk, path, list, new([]byte)))
	}
	return disk
}

func forEachStop(t *testing.T, test func(t *testing.T, isClean, isFromKafka bool)) {
	for _, isClean := range []bool{true, false} {
		for _, isFromKafka := range []bool{true, false} {
			t.Run(fmt.Sprintf("clean %t, from Kafka %t", isClean, isFromKafka), func(t *testing.T) { test(t, isClean, isFromKafka) })
		}
	}
}

// logWithLastBatchAt has the offsets 0 to 5, and then a batch with two records. It returns the size of that batch.
func logWithLastBatchAt(t *testing.T, disk vfs.FS, config Config, offset int64, isCheckpointed bool) (*Store, *Log, int) {
	s, l := openLog(t, disk, config)
	appendCopies(t, l, 3, plainBatch(2, t0, "v"))
	mustSucceed(t, checkpointOp(s, l))
	last := plainBatch(2, t0, "last")
	mustSucceed(t, fetchOp(offset, l.LastEpoch(), last)(s, l))
	if isCheckpointed {
		mustSucceed(t, checkpointOp(s, l))
	}
	return s, l, len(last)
}

func TestWrongOffsetOfTheLastBatchIsFoundWithoutSeals(t *testing.T) {
	forEachStop(t, func(t *testing.T, isClean, isFromKafka bool) {
		for _, config := range []Config{{}, {Compact: true}} {
			for _, bit := range []int{0, 3, 20} {
				disk := fixedBootIDFS{vfs.NewMemFS()}
				s, l, size := logWithLastBatchAt(t, disk, config, 6, true)
				disk = withoutSeals(t, s, disk, isClean, isFromKafka)
				corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(b []byte) []byte {
					binary.BigEndian.PutUint64(b[len(b)-size:], 6^1<<bit)
					return b
				})
				if _, l = openLog(t, disk, config); l.EndOffset() != 6 || !l.LostEnd() {
					t.Errorf("compacted %t, bit %d: the log ends at %d; a loss is reported: %t", config.Compact, bit, l.EndOffset(), l.LostEnd())
				}
			}
		}
	})
}

func TestGapBeforeTheLastBatchStaysWithoutSeals(t *testing.T) {
	forEachStop(t, func(t *testing.T, isClean, isFromKafka bool) {
		for _, isCheckpointed := range []bool{true, false} {
			disk, config := fixedBootIDFS{vfs.NewMemFS()}, Config{Compact: true}
			s, _, _ := logWithLastBatchAt(t, disk, config, 14, isCheckpointed)
			// No file confirms the offset then. In a directory that Apache Kafka has just left, that is normal.
			isUnknown := !isCheckpointed && !isClean && !isFromKafka
			if _, l := openLog(t, withoutSeals(t, s, disk, isClean, isFromKafka), config); l.EndOffset() != 16 || l.LostEnd() != isUnknown {
				t.Errorf("checkpointed %t: the log ends at %d; a loss is reported: %t", isCheckpointed, l.EndOffset(), l.LostEnd())
			}
		}
	})
}

// partlyCompactedLog has six segments with unique keys. The cleaner has passed the first four.
func partlyCompactedLog(t *testing.T, disk vfs.FS, config Config) (*Store, *Log) {
	s, l := openLog(t, disk, config)
	for offset := range int64(18) {
		b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 1))
		b.Append(t0.UnixMilli(), fmt.Append(nil, offset), []byte("v"))
		mustSucceed(t, l.AppendAsFollower(t0, b.Build()))
	}
	l.SetHighWatermark(math.MaxInt64)
	l.cleaning.Advance(12)
	mustSucceed(t, checkpointOp(s, l))
	mustSucceed(t, l.allowGaps())
	return s, l
}

func TestMissingSegmentOfACompactedLogIsFoundWithoutSeals(t *testing.T) {
	config := Config{SegmentBytes: 250, Compact: true}
	forEachStop(t, func(t *testing.T, isClean, isFromKafka bool) {
		for name, c := range map[string]struct {
			base              int64
			keepsIndexes, has bool
		}{
			"its indexes are left":          {6, true, true},
			"the cleaner has not got there": {12, false, !isFromKafka}, // A follower of Apache Kafka begins a segment behind a gap.
			"nothing shows it":              {6, false, false},
		} {
			disk := fixedBootIDFS{vfs.NewMemFS()}
			s, l := partlyCompactedLog(t, disk, config)
			disk = withoutSeals(t, s, disk, isClean, isFromKafka)
			if c.keepsIndexes {
				mustSucceed(t, disk.Remove(l.filePath(logfiles.FileName(c.base, logfiles.LogSuffix))))
			} else {
				stoppedLog{disk: disk, dir: l.Dir()}.loseSegment(t, c.base)
			}
			for range 2 {
				s, l = openLog(t, disk, config)
				if ranges := l.CorruptRanges(); c.has != (len(ranges) == 1 && ranges[0].From == c.base && ranges[0].To == c.base+3) || l.EndOffset() != 18 {
					t.Errorf("%s: the log ends at %d, and its corrupt ranges are %v", name, l.EndOffset(), offsetsOfCorruptRanges(ranges))
				}
				closeStore(t, s)
			}
		}
	})
}

// The leftovers of an interrupted compaction must not look like those of a lost segment.
func TestInterruptedCompactionIsNoMissingSegment(t *testing.T) {
	mem := fixedBootIDFS{vfs.NewMemFS()}
	faults := vfs.NewFaultFS(mem)
	s, l := openLog(t, faults, compacted)
	appendCopies(t, l, 60, keyedBatch(t0, 0, "v", "key"))
	mustSucceed(t, checkpointOp(s, l))
	for i, after := range crashAtEachChange(mem.MemFS, faults, func() { compactNow(s) }) {
		path := s.pathInDataDir(checkpoint.HighWatermarks)
		mustSucceed(t, checkpoint.WriteOffsets(after, path, []checkpoint.PartitionOffset{{Topic: l.topic, Offset: 60}}, new([]byte)))
		reopened, l := openLog(t, after, compacted)
		if l.Corruption() != nil || l.LostEnd() {
			t.Fatalf("after crash %d: %v; a lost end: %t", i, l.Corruption(), l.LostEnd())
		}
		closeWithoutFlush(t, reopened)
	}
}

// Two histories leave the same files, apart from the journal. In one, the cleaner has removed a segment. In the other, the disk has.
func TestOnlyTheJournalTellsALostSegmentFromACompactedOne(t *testing.T) {
	filesAfter := func(isLost bool) map[string]string {
		disk := fixedBootIDFS{vfs.NewMemFS()}
		s, l := openLog(t, disk, Config{SegmentBytes: 250, Compact: true, MinCleanableRatio: -1})
		for offset := range int64(18) {
			key := 100 + offset
			if offset/3 == 2 && !isLost { // The next segment replaces these keys.
				key += 3
			}
			b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 1))
			b.Append(t0.UnixMilli(), fmt.Append(nil, key), []byte("v"))
			mustSucceed(t, l.AppendAsFollower(t0, b.Build()))
			if offset == 12 || offset == 17 { // The second round merges an empty segment with the one before it.
				commitAll(l)
				compactNow(s)
			}
		}
		if withoutSeals(t, s, disk, true, false); isLost {
			stoppedLog{disk: disk, dir: l.Dir()}.loseSegment(t, 6)
		}
		files := map[string]string{}
		for _, dir := range []string{dataDir, l.Dir()} {
			entries, err := disk.ReadDir(dir)
			mustSucceed(t, err)
			for _, e := range entries {
				if !e.IsDir() && !strings.HasSuffix(e.Name(), logfiles.DeletedSuffix) { // Those go a minute later.
					data, err := vfs.ReadFile(disk, dir+"/"+e.Name())
					mustSucceed(t, err)
					files[e.Name()] = string(data)
				}
			}
		}
		return files
	}
	if lost, cleaned := filesAfter(true), filesAfter(false); !maps.Equal(lost, cleaned) {
		t.Errorf("the files differ, so a startup could find the loss:\n%q\n%q", lost, cleaned)
	}
}

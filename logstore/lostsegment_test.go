package logstore

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/compact"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// These tests lose all files of a segment. A log that does not notice, or forgets it, makes the other replicas lose the records too.

// newKilledLog returns a log of six segments, and their base offsets. The n-th was written n hours after t0.
func newKilledLog(t *testing.T, config Config, beforeKill func(*Log)) (_ stoppedLog, bases []int64) {
	t.Helper()
	disk, now := fixedBootIDFS{vfs.NewMemFS()}, t0
	disk.SetClock(func() time.Time { return now })
	config.SegmentBytes = 250
	s, l := openLog(t, disk, config)
	for offset := range int64(18) {
		now = t0.Add(time.Duration(offset/3) * time.Hour)
		b := batch.NewBuilder(batch.DefaultHeaderFields(offset, 1))
		b.Append(now.UnixMilli(), fmt.Append(nil, offset), []byte("v"))
		mustSucceed(t, l.AppendAsFollower(now, b.Build()))
	}
	l.SetHighWatermark(math.MaxInt64)
	mustSucceed(t, l.Flush())
	batches := readValidBatches(t, l)
	if mustSucceed(t, s.writeOffsetCheckpoints()); beforeKill != nil {
		beforeKill(l)
	}
	for _, seg := range l.state.Load().segments {
		bases = append(bases, seg.BaseOffset())
	}
	return stoppedLog{disk: fixedBootIDFS{disk.SimulateCrash(nil, vfs.CrashKeepAll)}, dir: l.Dir(), batches: batches}, bases
}

func (s stoppedLog) loseSegment(t *testing.T, base int64) {
	t.Helper()
	mustSucceed(t, s.disk.Remove(s.dir+"/"+logfiles.FileName(base, logfiles.LogSuffix)))
	for _, suffix := range []string{logfiles.IndexSuffix, logfiles.TimeIndexSuffix, logfiles.SnapshotSuffix} {
		_ = s.disk.Remove(s.dir + "/" + logfiles.FileName(base, suffix)) // Not each segment has them.
	}
}

func markCompacted(t *testing.T) func(*Log) {
	return func(l *Log) {
		l.cleaning.Advance(15)
		mustSucceed(t, l.allowGaps())
		recordSeals(l)
	}
}

func TestLostSegmentDoesNotExpireWithTheOneBefore(t *testing.T) {
	config := Config{Delete: true, RetentionAge: 10 * time.Hour, RetentionBytes: -1}
	for _, isGivenUp := range []bool{false, true} { // A mirror may still have it then.
		stopped, bases := newKilledLog(t, config, nil)
		stopped.loseSegment(t, bases[1])
		_, l := openLog(t, stopped.disk, config)
		if l.SetHighWatermark(math.MaxInt64); isGivenUp {
			mustSucceed(t, giveUp(l))
		}
		for i, want := range []int64{bases[1], bases[1], bases[1]} { // Its empty file is new.
			if _, err := l.ApplyRetention(t0.Add(time.Duration(10+i)*time.Hour + time.Minute)); err != nil || l.StartOffset() != want {
				t.Errorf("given up: %t; when segment %d expires, the log begins at %d: %v", isGivenUp, i, l.StartOffset(), err)
			}
		}
	}
}

func TestLostSegmentIsFoundWithAnySettings(t *testing.T) {
	paused := tieredConfig
	paused.CopyDisabled = true
	configs := map[string]Config{"plain": {}, "compacted": {Compact: true}, "tiered": tieredConfig, "paused": paused}
	for was, before := range configs {
		for is, after := range configs {
			for _, lost := range []int{0, 2} {
				t.Run(fmt.Sprintf("segment %d of a %s log that is now %s", lost, was, is), func(t *testing.T) {
					stopped, bases := newKilledLog(t, before, nil)
					stopped.loseSegment(t, bases[lost])
					for kills := range 2 {
						if _, l := openLog(t, stopped.disk, after); l.Corruption() == nil {
							t.Fatalf("after %d more kills the log has no hole", kills)
						}
						stopped.disk = fixedBootIDFS{stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
					}
				})
			}
		}
	}
}

// The cleaner has removed all batches of a segment. Either file shows that.
func TestGapOfTheCleanerIsNoLostSegment(t *testing.T) {
	for _, file := range []string{JournalFile, checkpoint.Cleaned} {
		disk := fixedBootIDFS{vfs.NewMemFS()}
		s, l := openLog(t, disk, compacted)
		appendCopies(t, l, 60, keyedBatch(t0, 0, "v", "key"))
		commitAll(l)
		compactNow(s)
		closeWithoutFlush(t, s)
		mustSucceed(t, disk.Remove(s.pathInDataDir(file)))
		_, l = openLog(t, disk, Config{})
		if scrubAll(t, l); l.Corruption() != nil || len(readValidBatches(t, l)) == 60 {
			t.Errorf("without %s: %v", file, l.Corruption())
		}
	}
}

func TestCrashDuringARepairHidesNoLostSegment(t *testing.T) {
	slow.Test(t)
	config := Config{Compact: true, SegmentBytes: 320}
	for _, wasCompacted := range []bool{true, false} {
		stopped, bases := newKilledLog(t, Config{Compact: wasCompacted}, map[bool]func(*Log){true: markCompacted(t)}[wasCompacted])
		stopped.loseSegment(t, bases[1])
		stopped.loseSegment(t, bases[2])
		faults := vfs.NewFaultFS(stopped.disk)
		_, l := openLog(t, faults, Config{Compact: wasCompacted})
		l.SetConfig(config)
		for i, after := range crashAtEachChange(stopped.disk.MemFS, faults, func() { mustSucceed(t, stopped.mend(l)) }) {
			s, l := openLog(t, after, config)
			if l.Corruption() != nil {
				mustSucceed(t, stopped.mend(l))
			}
			if got := readValidBatches(t, l); len(got) != len(stopped.batches) {
				t.Fatalf("was compacted: %t; after crash %d the log has %d of %d batches", wasCompacted, i, len(got), len(stopped.batches))
			}
			closeWithoutFlush(t, s)
		}
	}
}

func TestLostSegmentIsFoundWithoutTheUsualEvidence(t *testing.T) {
	compacted := Config{Compact: true, SegmentBytes: 250}
	for name, c := range map[string]struct {
		before, after Config
		do            func(*Log)
	}{
		"a clean stop has no journal": {do: func(l *Log) {
			closeStore(t, l.Store())
			mustSucceed(t, l.store.fs.Remove(l.Store().pathInDataDir(JournalFile)))
		}},
		"the first round of the cleaner has only begun": {after: compacted, do: func(l *Log) {
			l.SetConfig(compacted)
			mustSucceed(t, l.allowGaps())
		}},
		"a follower copies a compacted log before that round": {after: compacted, do: func(l *Log) {
			l.SetConfig(compacted)
			mustSucceed(t, l.InheritHorizon(compact.Horizon{Values: 1000}))
		}},
		"only Apache Kafka has compacted it": {compacted, compacted, func(l *Log) {
			markCompacted(t)(l)
			l.cleaning.Confirm(0)
			recordSeals(l)
		}},
	} {
		stopped, bases := newKilledLog(t, c.before, c.do)
		stopped.loseSegment(t, bases[2])
		if _, l := openLog(t, stopped.disk, c.after); l.Corruption() == nil {
			t.Errorf("%s: the log has no hole", name)
		}
	}
}

// The repair fills a corrupt range in the first segment, whose size changes by that. No replica has brought the second one yet.
func TestCrashDuringAPartialRepairHidesNoLostSegment(t *testing.T) {
	slow.Test(t)
	config := Config{Compact: true, SegmentBytes: 250}
	stopped, bases := newKilledLog(t, config, markCompacted(t))
	stopped.loseSegment(t, bases[1])
	corruptFile(t, stopped.disk, stopped.dir+"/"+logfiles.FileName(0, logfiles.LogSuffix), func(b []byte) []byte {
		b[batch.HeaderLen]++
		return append(make([]byte, 100), b...)
	})
	stopped.batches = stopped.batches[:1]
	faults := vfs.NewFaultFS(stopped.disk)
	_, l := openLog(t, faults, config)
	for i, after := range crashAtEachChange(stopped.disk.MemFS, faults, func() { mustSucceed(t, stopped.mend(l)) }) {
		s, l := openLog(t, after, config)
		if ranges := l.CorruptRanges(); len(ranges) == 0 || ranges[len(ranges)-1].To != bases[2] {
			t.Fatalf("after crash %d the holes are %v", i, ranges)
		}
		closeWithoutFlush(t, s)
	}
}

// Maintenance comes between the two steps of DeleteSegmentsBelowStart.
func TestFlushNeedsNoMetadataSegmentBelowTheStart(t *testing.T) {
	for start, mustFail := range map[int64]bool{1: true, 2: false} {
		disk := vfs.NewMemFS()
		l := createLog(t, openStore(t, disk, Config{}), metadataTopic, 0, kafkaid.ID{1}, Config{})
		appendCopies(t, l, 2, plainBatch(1, t0, "v"))
		l.SetHighWatermark(2)
		mustSucceed(t, errors.Join(l.Flush(), l.AdvanceStartOffset(start), l.rollUnlessEmpty(t0)))
		l.closeIdleFiles()
		mustSucceed(t, disk.Remove(l.filePath(logfiles.FileName(0, logfiles.LogSuffix))))
		if err := l.flushSealedSegments(); (err != nil) != mustFail {
			t.Errorf("with the start offset %d, the flush gives %v", start, err)
		}
	}
}

func TestIndexesShowAMissingSegmentOfACompactedLogWithoutAJournal(t *testing.T) {
	disk, config := fixedBootIDFS{vfs.NewMemFS()}, Config{SegmentBytes: 200, Compact: true}
	s, l := openLog(t, disk, config)
	fillSegments(t, l, 5)
	commitAll(l)
	segs := l.state.Load().segments
	closeStore(t, s)
	for _, path := range []string{dataDir + "/" + JournalFile, segs[1].DataFilePath(), segs[2].DataFilePath()} {
		mustSucceed(t, disk.Remove(path))
	}
	for range 2 {
		s, l = openLog(t, disk, config)
		if ranges := l.CorruptRanges(); len(ranges) != 2 || ranges[0].From != segs[1].BaseOffset() || ranges[1].To != segs[3].BaseOffset() {
			t.Fatalf("the corrupt ranges are %v", offsetsOfCorruptRanges(ranges))
		}
		closeStore(t, s)
	}
}

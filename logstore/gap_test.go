package logstore

import (
	"bytes"
	"errors"
	"math"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/logstoretest"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// farOffset is too far from 0 to fit in the same segment, whose relative offsets have 31 bits.
// Compaction on a leader can leave such a wide gap.
const farOffset = 1 << 33

// leaderBatch returns a batch of three records with the offset and leader epoch already set, as a
// follower receives it.
func leaderBatch(offset int64, epoch int32, value string) batch.Batch {
	b := plainBatch(3, t0, value)
	b.SetBaseOffset(offset)
	b.SetLeaderEpoch(epoch)
	return b
}

// batchesOf returns copies of all batches of a log.
func batchesOf(t testing.TB, l *Log) (all []batch.Batch) {
	t.Helper()
	for b, err := range l.Batches(l.LocalStartOffset(), math.MaxInt64) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, bytes.Clone(b))
	}
	return all
}

// TestFailedAppendOverGap fails an append that starts a new segment after a wide offset gap. It
// checks that the log is unchanged and accepts a next batch before or after the end of the gap. The
// log must keep its batches after every kind of shutdown or crash.
func TestFailedAppendOverGap(t *testing.T) {
	next := map[string]func(*testing.T, *Log) batch.Batch{
		"the same batch": func(t *testing.T, l *Log) batch.Batch { return mustReplicate(t, l, leaderBatch(farOffset, 1, "far")) },
		"another leader's": func(t *testing.T, l *Log) batch.Batch {
			return mustReplicate(t, l, leaderBatch(l.EndOffset(), 2, "other"))
		},
		"another leader's, inside the gap": func(t *testing.T, l *Log) batch.Batch {
			return mustReplicate(t, l, leaderBatch(l.EndOffset()+100, 2, "other"))
		},
		"its own as a leader": func(t *testing.T, l *Log) batch.Batch {
			b := producerBatch(7, 0, 1, 2, false, t0)
			if _, err := l.Append(t0, b, 2, producer.Client); err != nil {
				t.Fatal(err)
			}
			return b
		},
		"none": func(*testing.T, *Log) batch.Batch { return nil },
	}
	stops := map[string]func(*testing.T, *vfs.MemFS, *Store) *vfs.MemFS{
		"stop": func(t *testing.T, disk *vfs.MemFS, s *Store) *vfs.MemFS {
			closeStore(t, s)
			return disk
		},
		"stop without a journal": func(t *testing.T, disk *vfs.MemFS, s *Store) *vfs.MemFS {
			closeStore(t, s)
			if err := disk.Remove(dataDir + "/" + JournalFile); err != nil {
				t.Fatal(err)
			}
			return disk
		},
		"kill": func(t *testing.T, disk *vfs.MemFS, s *Store) *vfs.MemFS {
			closeWithoutFlush(t, s)
			return disk.SimulateCrash(nil, vfs.CrashKeepAll)
		},
		"power cut after a flush": func(t *testing.T, disk *vfs.MemFS, s *Store) *vfs.MemFS {
			l, _ := s.Log("t", 0)
			if err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			return disk.SimulateCrash(nil, vfs.CrashLoseAll)
		},
	}
	for _, compacts := range []bool{true, false} {
		for what, appendNext := range next {
			for how, stop := range stops {
				name := what + ", " + how
				if compacts {
					name += ", compacted"
				}
				t.Run(name, func(t *testing.T) {
					disk := vfs.NewMemFS()
					fs := vfs.NewFaultFS(disk)
					cfg := Config{Compact: compacts, IndexIntervalBytes: 1, ProducerIDExpiry: math.MaxInt64}
					s, l := openLog(t, fs, cfg)
					want := []batch.Batch{producerBatch(7, 0, 0, 1, false, t0)}
					mustAppend(t, l, want[0])
					want = append(want, mustReplicate(t, l, leaderBatch(1, 1, "near")))

					fs.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: logfiles.FileName(farOffset, logfiles.LogSuffix), Err: syscall.ENOSPC, PartialBytes: 80})
					if err := l.AppendAsFollower(t0, leaderBatch(farOffset, 1, "far")); !errors.Is(err, syscall.ENOSPC) {
						t.Fatalf("append on a full disk: %v", err)
					}
					if l.EndOffset() != 4 || l.Err() != nil {
						t.Fatalf("end %d, failed: %v", l.EndOffset(), l.Err())
					}
					if err := s.RunMaintenance(t0); err != nil { // Syncs the segments that were rolled.
						t.Fatal(err)
					}
					if l.FlushedOffset() > l.EndOffset() || l.recoveryPoint() > l.EndOffset() {
						t.Errorf("flushed up to %d, recovery point %d, end %d", l.FlushedOffset(), l.recoveryPoint(), l.EndOffset())
					}
					if b := appendNext(t, l); b != nil {
						want = append(want, b)
					}
					compareBatches(t, l, want)
					s, l = openLog(t, stop(t, disk, s), cfg)
					compareBatches(t, l, want)
					if got := l.ProducerStates(); len(got) != 1 || got[0].LastSequence != lastSequence(want) {
						t.Errorf("producers after the restart: %+v", got)
					}
					if _, err := l.Append(t0, producerBatch(7, 0, lastSequence(want)+1, 1, false, t0), 2, producer.Client); err != nil {
						t.Error(err)
					}
					closeStore(t, s)
					if err := logstoretest.VerifyPartitionDir(s.fs, l.Dir(), false); err != nil {
						t.Error(err)
					}
				})
			}
		}
	}
}

func mustReplicate(t *testing.T, l *Log, b batch.Batch) batch.Batch {
	t.Helper()
	if err := l.AppendAsFollower(t0, b); err != nil {
		t.Fatal(err)
	}
	return b
}

// lastSequence returns the last sequence number of the last batch in bs that has a producer id.
func lastSequence(bs []batch.Batch) (seq int32) {
	for _, b := range bs {
		if b.ProducerID() >= 0 {
			seq = b.BaseSequence() + b.LastOffsetDelta()
		}
	}
	return seq
}

// compareBatches checks that the log has exactly the batches in want, and that a read at each base
// offset returns that batch first.
func compareBatches(t *testing.T, l *Log, want []batch.Batch) {
	t.Helper()
	got := batchesOf(t, l)
	if len(got) != len(want) || l.EndOffset() != want[len(want)-1].NextOffset() {
		t.Fatalf("%d batches up to %d, want %d up to %d", len(got), l.EndOffset(), len(want), want[len(want)-1].NextOffset())
	}
	for i, b := range want {
		if !bytes.Equal(got[i], b) {
			t.Fatalf("batch %d at %d is not what was appended at %d", i, got[i].BaseOffset(), b.BaseOffset())
		}
		if rest := readToEnd(t, l, b.BaseOffset(), 1000); !bytes.HasPrefix(rest, b) {
			t.Fatalf("read at %d gives something else", b.BaseOffset())
		}
	}
}

// TestGapIsNoCorruptRange checks that recovery after a power cut keeps a segment that starts after a wide
// offset gap, even if the topic is not compacted.
func TestGapIsNoCorruptRange(t *testing.T) {
	disk := vfs.NewMemFS()
	s, l := openLog(t, disk, Config{})
	want := []batch.Batch{mustReplicate(t, l, leaderBatch(0, 1, "near")), mustReplicate(t, l, leaderBatch(farOffset, 1, "far"))}
	if l.SegmentCount() != 2 {
		t.Fatalf("%d segments", l.SegmentCount())
	}
	if err := l.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := vfs.ReadFile(disk, s.pathInDataDir(checkpoint.RecoveryPoints)); err == nil {
		t.Fatal("there is a recovery point")
	}
	_, l = openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
	compareBatches(t, l, want)
}

// TestGapIsNoCorruptRangeAfterTruncation removes the batch that was too far away for the segment before the gap.
func TestGapIsNoCorruptRangeAfterTruncation(t *testing.T) {
	for _, deleted := range []int{0, 1} { // Segments that retention removes first.
		disk := vfs.NewMemFS()
		_, l := openLog(t, disk, Config{})
		want := []batch.Batch{mustReplicate(t, l, leaderBatch(0, 1, "near")), leaderBatch(segment.MaxRelativeOffset-10, 1, "kept")}
		mustReplicate(t, l, slices.Concat(want[1], leaderBatch(segment.MaxRelativeOffset+10, 1, "too far")))
		l.SetHighWatermark(want[1].NextOffset())
		if deleted > 0 {
			l.SetConfig(Config{Delete: true, RetentionAge: -1, RetentionBytes: 1})
			if _, err := l.ApplyRetention(t0); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(l.Truncate(want[1].NextOffset()), l.Flush()); err != nil || l.SegmentCount() != 2-deleted {
			t.Fatalf("%d segments, %v", l.SegmentCount(), err)
		}
		_, after := openLog(t, disk.SimulateCrash(nil, vfs.CrashLoseAll), Config{})
		for _, l := range []*Log{l, after} {
			compareBatches(t, l, want[deleted:])
			if l.verifier.FindCorruption() {
				t.Error(l.Corruption())
			}
		}
	}
}

// TestCorruptRangeBeforeFurtherCorruption removes the end of one segment, and corrupts a batch or the index of the next
// segment. It checks that recovery truncates the log at the end of the first segment.
func TestCorruptRangeBeforeFurtherCorruption(t *testing.T) {
	for name, corruption := range map[string]struct {
		kind  string
		at    int64
		bytes string
	}{
		"batch of format 0":  {logfiles.LogSuffix, 16, "\x00"},
		"batch of format 9":  {logfiles.LogSuffix, 16, "\x09"},
		"length":             {logfiles.LogSuffix, 8, "\x7f"},
		"offset":             {logfiles.LogSuffix, 3, "\x02"},
		"offset and its sum": {logfiles.LogSuffix, 60, "\x02"},
		"index":              {logfiles.IndexSuffix, 0, "\x00\x00\x00\x01\xff\xff\xff\xff"},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewMemFS()
			cfg := Config{SegmentBytes: 300, IndexIntervalBytes: 1}
			s, l := openLog(t, disk, cfg)
			fillSegments(t, l, 4)
			closeWithoutFlush(t, s)
			first, second := l.state.Load().segments[0], l.state.Load().segments[1]
			all := batchesOf(t, l)
			modifyFile(t, disk, first.DataFilePath(), func(f vfs.File) error { return f.Truncate(int64(len(all[0]))) })
			path := l.filePath(logfiles.FileName(second.BaseOffset(), corruption.kind))
			modifyFile(t, disk, path, func(f vfs.File) error {
				_, err := f.WriteAt([]byte(corruption.bytes), corruption.at)
				return err
			})
			s, l = openLog(t, disk, cfg)
			compareBatches(t, l, all[:1])
			closeStore(t, s)
			if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
				t.Error(err)
			}
		})
	}
}

func modifyFile(t *testing.T, fs vfs.FS, path string, change func(vfs.File) error) {
	t.Helper()
	f, err := fs.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(change(f), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestEmptySegmentBeyondGap checks recovery from a crash that happens after the log creates a segment
// beyond a wide offset gap, but before it writes the first batch there.
func TestEmptySegmentBeyondGap(t *testing.T) {
	for _, compacts := range []bool{true, false} {
		disk := vfs.NewMemFS()
		fs := vfs.NewFaultFS(disk)
		cfg := Config{Compact: compacts}
		_, l := openLog(t, fs, cfg)
		near := mustReplicate(t, l, leaderBatch(0, 1, "near"))
		var after *vfs.MemFS
		fs.SetBeforeCallHook(func(e vfs.FileSystemCall) {
			if e.Op == vfs.OpWrite && e.Path == l.filePath(logfiles.FileName(farOffset, logfiles.LogSuffix)) {
				after = disk.SimulateCrash(nil, vfs.CrashKeepAll)
			}
		})
		mustReplicate(t, l, leaderBatch(farOffset, 1, "far"))
		s, l := openLog(t, after, cfg)
		// The log may end at the empty segment, because its seal says that no record is missing in the gap.
		if end := l.EndOffset(); end != near.NextOffset() && end != farOffset {
			t.Errorf("log ends at %d", end)
		}
		next := mustReplicate(t, l, leaderBatch(farOffset, 1, "far"))
		compareBatches(t, l, []batch.Batch{near, next})
		closeStore(t, s)
		if err := logstoretest.VerifyPartitionDir(after, l.Dir(), false); err != nil {
			t.Error(err)
		}
	}
}

// TestSpreadAppend checks that a follower rejects an append whose offsets do not fit in one segment,
// whose indexes have 31 bits for an offset. A leader never sends more than one segment at once.
func TestSpreadAppend(t *testing.T) {
	for _, empty := range []bool{true, false} {
		disk := vfs.NewMemFS()
		s, l := openLog(t, disk, Config{Compact: true})
		var want []batch.Batch
		if !empty {
			want = append(want, mustReplicate(t, l, leaderBatch(0, 1, "near")))
		}
		end := l.EndOffset()
		fits := append(bytes.Clone(leaderBatch(end, 1, "a")), leaderBatch(end+segment.MaxRelativeOffset-2, 1, "b")...)
		spread := append(bytes.Clone(leaderBatch(end, 1, "a")), leaderBatch(end+segment.MaxRelativeOffset-1, 1, "b")...)
		var corrupt *batch.CorruptError
		if err := l.AppendAsFollower(t0, spread); !errors.As(err, &corrupt) || corrupt.Offset != end+segment.MaxRelativeOffset-1 {
			t.Errorf("append over 2^31 offsets: %v", err)
		}
		if l.EndOffset() != end {
			t.Fatalf("end %d, was %d", l.EndOffset(), end)
		}
		if err := l.AppendAsFollower(t0, fits); err != nil {
			t.Fatal(err)
		}
		compareBatches(t, l, append(want, leaderBatch(end, 1, "a"), leaderBatch(end+segment.MaxRelativeOffset-2, 1, "b")))
		closeStore(t, s)
		if err := logstoretest.VerifyPartitionDir(disk, l.Dir(), false); err != nil {
			t.Error(err)
		}
	}
}

// TestTruncationBelowGapKeepsMark checks that a batch appended after a truncation does not count as
// committed. The high watermark is in an offset gap, so its position is in the segment after the gap,
// and the truncation removes that segment.
func TestTruncationBelowGapKeepsMark(t *testing.T) {
	s, l := openLog(t, vfs.NewMemFS(), Config{Compact: true})
	defer closeStore(t, s)
	near := mustReplicate(t, l, leaderBatch(0, 1, "near"))
	mustReplicate(t, l, leaderBatch(farOffset, 1, "far"))
	l.SetHighWatermark(5)
	if err := l.Truncate(7); err != nil {
		t.Fatal(err)
	}
	mustReplicate(t, l, leaderBatch(7, 2, "other"))
	for _, upTo := range []ReadLimit{ToHighWatermark, ToLastStable} {
		span, err := readSpan(l, 0, 1000, upTo)
		if err != nil {
			t.Fatal(err)
		}
		if l.HighWatermark() != 5 || l.LastStableOffset() != 5 || span.Len() != len(near) {
			t.Errorf("%d bytes are read up to %+v, want %d", span.Len(), upTo, len(near))
		}
		span.Release()
	}
}

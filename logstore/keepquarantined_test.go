package logstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var quarantineConfig = Config{SegmentBytes: 400, RetentionAge: -1}

// quarantineEnd is the end of the log of newQuarantineLog. Each batch has two records, and each segment four batches.
const quarantineEnd = 40

// newQuarantineLog returns a log of five segments whose records are all committed and synced.
func newQuarantineLog(t *testing.T, disk vfs.FS, limits quarantine.Limits) (*Store, *Log, *strings.Builder) {
	t.Helper()
	var lines strings.Builder
	s := mustOpen(t, Options{
		Dir: dataDir, FS: disk, Quarantine: limits, Logger: slog.New(slog.NewTextHandler(&lines, nil)), Metrics: NewMetrics(prometheus.NewRegistry()),
	})
	err := s.Load(context.Background(), nil)
	l := createLog(t, s, "t", 0, testID, quarantineConfig)
	for l.EndOffset() < quarantineEnd {
		mustAppend(t, l, plainBatch(2, t0, fmt.Sprintf("at %02d", l.EndOffset())))
	}
	commitAll(l)
	if err = errors.Join(err, l.Flush()); err != nil || l.SegmentCount() != 5 {
		t.Fatal(err, l.SegmentCount())
	}
	return s, l, &lines
}

// readQuarantine returns the batches of all tails of a store, and how many gaps they have.
func readQuarantine(s *Store) (batches []batch.Batch, gaps int, err error) {
	for _, tail := range s.Quarantine().Tails() {
		for c := (quarantine.Chunk{}); !c.IsLast; {
			if c, err = s.Quarantine().Read(tail.ID, c.Next, 150); err != nil {
				return nil, 0, err
			}
			for b, rest, err := batch.ParseFirstBatch(c.Batches); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
				batches = append(batches, b)
			}
			if c.GapFollows {
				gaps++
			}
		}
	}
	return batches, gaps, nil
}

// quarantinedOffsets returns the base offsets of the batches that are kept of newQuarantineLog.
func quarantinedOffsets(t *testing.T, s *Store) (offsets []int64, gaps int) {
	t.Helper()
	batches, gaps, err := readQuarantine(s)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range batches {
		if offsets = append(offsets, b.BaseOffset()); !bytes.Contains(b, fmt.Appendf(nil, "at %02d", b.BaseOffset())) {
			t.Fatalf("other records are kept at offset %d", b.BaseOffset())
		}
	}
	return offsets, gaps
}

func evenOffsets(from, end int64) (offsets []int64) {
	for ; from < end; from += 2 {
		offsets = append(offsets, from)
	}
	return offsets
}

func hasQuarantineFolder(disk vfs.FS) bool {
	_, err := disk.Stat(filepath.Join(dataDir, quarantine.FolderName))
	return !errors.Is(err, fs.ErrNotExist)
}

func TestWhatATruncationKeeps(t *testing.T) {
	to := func(offset int64) func(*Log) error {
		return func(l *Log) error { return l.QuarantineAndTruncate(offset) }
	}
	for name, tc := range map[string]struct {
		start int64
		cut   func(*Log) error
		from  int64
	}{
		"the last batch":             {0, to(38), 38},
		"from the middle of a batch": {0, to(11), 10},
		"from the base of a segment": {0, to(16), 16},
		"all":                        {0, to(0), 0},
		"no deleted records":         {13, to(2), 13},
		"a full truncation":          {13, func(l *Log) error { return l.QuarantineAndTruncateFully(3) }, 13},
		"nothing at the end":         {0, to(quarantineEnd), quarantineEnd},
		"nothing of an ordinary cut": {0, func(l *Log) error { return l.Truncate(10) }, quarantineEnd},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMemFS()
			_, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
			if err := errors.Join(l.AdvanceStartOffset(tc.start), tc.cut(l)); err != nil {
				t.Fatal(err)
			}
			appendCopies(t, l, 20, plainBatch(2, t0, "later")) // They take the names of the old segments.
			s := openStore(t, mem.SimulateCrash(rand.New(rand.NewPCG(1, 2)), vfs.CrashLoseAll), quarantineConfig)
			if got, gaps := quarantinedOffsets(t, s); !slices.Equal(got, evenOffsets(tc.from&^1, quarantineEnd)) || gaps > 0 {
				t.Errorf("kept %v with %d gaps", got, gaps)
			}
			if hasQuarantineFolder(mem) != (tc.from < quarantineEnd) {
				t.Errorf("the folder exists: %v", hasQuarantineFolder(mem))
			}
			for _, tail := range s.Quarantine().Tails() {
				if tail.From != tc.from || tail.End() != quarantineEnd || tail.HighWatermark != quarantineEnd || !tail.Finished || tail.MissingOffsets() != 0 {
					t.Errorf("got %+v", tail)
				}
			}
		})
	}
}

// TestPowerCutWhileRecordsAreKept cuts the power before each change of the disk. Each record must then be in the log or
// in the quarantine. After the replica has made the same truncation again, each is in the quarantine once.
func TestPowerCutWhileRecordsAreKept(t *testing.T) {
	slow.Test(t)
	for name, tc := range map[string]struct {
		from int64
		cut  func(*Log) error
	}{
		"a truncation":      {10, func(l *Log) error { return l.QuarantineAndTruncate(10) }},
		"a full truncation": {0, func(l *Log) error { return l.QuarantineAndTruncateFully(0) }},
	} {
		t.Run(name, func(t *testing.T) {
			mem, random := vfs.NewMemFS(), rand.New(rand.NewPCG(1, 2))
			disk := vfs.NewFaultFS(mem)
			_, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
			var crashes []*vfs.MemFS
			disk.SetBeforeCallHook(func(call vfs.FileSystemCall) {
				for _, mode := range vfs.CrashModes() {
					if call.IsMutation() {
						crashes = append(crashes, mem.SimulateCrash(random, mode))
					}
				}
			})
			if err := tc.cut(l); err != nil {
				t.Fatal(err)
			}
			unfinished := 0
			for i, crashed := range crashes {
				s, l := openLog(t, crashed, quarantineConfig)
				kept, _ := quarantinedOffsets(t, s)
				if lost := slices.DeleteFunc(evenOffsets(l.EndOffset(), quarantineEnd), func(o int64) bool { return slices.Contains(kept, o) }); len(lost) > 0 {
					t.Fatalf("crash %d loses the batches at %v", i, lost)
				}
				if len(kept) > 0 && l.EndOffset() > tc.from {
					unfinished++
				}
				if err := tc.cut(l); err != nil {
					t.Fatal(err)
				}
				if got, gaps := quarantinedOffsets(t, s); !slices.Equal(got, evenOffsets(tc.from, quarantineEnd)) || gaps > 0 {
					t.Fatalf("after crash %d and a second cut, %v are kept with %d gaps", i, got, gaps)
				}
			}
			if unfinished == 0 {
				t.Error("no crash came between keeping and cutting")
			}
		})
	}
}

// TestOtherRecordsDoNotContinueATail lets a replica write other records after a crash has interrupted its truncation.
func TestOtherRecordsDoNotContinueATail(t *testing.T) {
	mem := vfs.NewMemFS()
	disk := vfs.NewFaultFS(mem)
	_, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
	var crashed *vfs.MemFS
	disk.SetBeforeCallHook(func(call vfs.FileSystemCall) {
		if crashed == nil && call.Op == vfs.OpRename && filepath.Base(call.Path) == logfiles.FileName(24, logfiles.LogSuffix) {
			crashed = mem.SimulateCrash(nil, vfs.CrashKeepAll)
		}
	})
	if err := l.QuarantineAndTruncate(10); err != nil || crashed == nil {
		t.Fatal(err, crashed)
	}
	s, l := openLog(t, crashed, quarantineConfig)
	for l.EndOffset() < quarantineEnd {
		if _, err := l.Append(t0, plainBatch(2, t0, "other"), 2, producer.Client); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.QuarantineAndTruncate(10); err != nil {
		t.Fatal(err)
	}
	batches, _, err := readQuarantine(s)
	if all := slices.Concat(batches...); err != nil || !bytes.Contains(all, []byte("at 38")) || !bytes.Contains(all, []byte("other")) {
		t.Errorf("%v, or the records of one cut are missing in %d batches", err, len(batches))
	}
}

// smallDisk has a fixed number of free bytes.
type smallDisk struct {
	vfs.FS

	free int64
}

func (d smallDisk) Usage(string) (total, usable int64, err error) { return 1 << 30, d.free, nil }

func TestTruncationGoesOnIfRecordsCannotBeKept(t *testing.T) {
	const folder, plenty = 12 << 10, 1 << 30
	size := int64(len(plainBatch(2, t0, "at 00")))
	for name, tc := range map[string]struct {
		maxBytes, free int64
		fault          vfs.FaultRule
		want           []int64
	}{
		"all fits exactly":        {folder + 15*size, plenty, vfs.FaultRule{}, evenOffsets(10, 40)},
		"one byte is missing":     {folder + 15*size - 1, plenty, vfs.FaultRule{}, evenOffsets(10, 38)},
		"two batches fit":         {folder + 3*size - 1, plenty, vfs.FaultRule{}, evenOffsets(10, 14)},
		"no batch fits":           {folder + 1, plenty, vfs.FaultRule{}, nil},
		"nothing may be kept":     {-1, plenty, vfs.FaultRule{}, nil},
		"the disk is nearly full": {0, 2 * (folder + 7*size), vfs.FaultRule{}, evenOffsets(10, 24)},
		"no folder can be made":   {0, plenty, vfs.FaultRule{Op: vfs.OpMkdir, Err: syscall.ENOSPC}, nil},
		"the description fails":   {0, plenty, vfs.FaultRule{Op: vfs.OpWrite, Path: "tail.json.tmp", Err: syscall.ENOSPC}, nil},
		"the copy fails":          {0, plenty, vfs.FaultRule{Op: vfs.OpWrite, Path: "t-0.*/*.log", Err: syscall.ENOSPC}, evenOffsets(16, 40)},
		"no rename works":         {0, plenty, vfs.FaultRule{Op: vfs.OpRename, Path: "t-0.*/*.log", Times: -1, Err: syscall.EXDEV}, evenOffsets(10, 40)},
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfs.NewFaultFS(vfs.NewMemFS())
			s, l, lines := newQuarantineLog(t, smallDisk{disk, tc.free}, quarantine.Limits{MaxBytes: tc.maxBytes})
			if tc.fault.Err != nil {
				disk.AddRule(tc.fault)
			}
			if err := l.QuarantineAndTruncate(10); err != nil || l.EndOffset() != 10 {
				t.Fatal(err, l.EndOffset())
			}
			missing := 30 - 2*int64(len(tc.want))
			got, gaps := quarantinedOffsets(t, s)
			if tails := s.Quarantine().Tails(); !slices.Equal(got, tc.want) || tails[0].MissingOffsets() != missing || (gaps > 0) != (missing > 0) {
				t.Errorf("kept %v with %d gaps: %+v", got, gaps, tails)
			}
			if strings.Contains(lines.String(), "not all could be kept") != (missing > 0) || hasQuarantineFolder(disk) != (tc.want != nil) {
				t.Errorf("the folder exists: %v, and the log is:\n%s", hasQuarantineFolder(disk), lines)
			}
		})
	}
}

func TestOnlyOneSegmentIsCopiedToTheQuarantine(t *testing.T) {
	disk := vfs.NewFaultFS(vfs.NewMemFS())
	_, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
	var written int64
	disk.SetBeforeCallHook(func(call vfs.FileSystemCall) {
		if call.Op == vfs.OpWrite && strings.HasSuffix(call.Path, logfiles.LogSuffix) {
			written += call.Len
		}
	})
	if err := l.QuarantineAndTruncate(2); err != nil || written == 0 || written > quarantineConfig.SegmentBytes {
		t.Errorf("%v after %d bytes", err, written)
	}
}

func TestTailsShareTheLimitOutliveTheirTopicAndExpire(t *testing.T) {
	mem := vfs.NewMemFS()
	s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{MaxBytes: 20 << 10, Retention: time.Hour})
	if err := errors.Join(l.QuarantineAndTruncate(30), l.QuarantineAndTruncate(20), s.DeleteLog(l)); err != nil {
		t.Fatal(err)
	}
	gauges := func() (values []float64) {
		reg := prometheus.NewRegistry()
		reg.MustRegister(s.metrics.QuarantineBytes, s.metrics.QuarantineMissingOffsets, s.metrics.QuarantineTails)
		families, _ := reg.Gather()
		for _, f := range families {
			values = append(values, f.GetMetric()[0].GetGauge().GetValue())
		}
		return values
	}
	if want := []float64{float64(5 * len(plainBatch(2, t0, "at 00"))), 10, 2}; !slices.Equal(gauges(), want) {
		t.Errorf("the gauges are %v, want %v", gauges(), want)
	}
	tails := s.Quarantine().Tails()
	err := s.RunMaintenance(tails[0].Time.Add(time.Hour - 1))
	if got, _ := quarantinedOffsets(t, s); err != nil || !slices.Equal(got, evenOffsets(30, quarantineEnd)) {
		t.Errorf("kept %v: %v", got, err)
	}
	if err := s.RunMaintenance(tails[1].Time.Add(time.Hour)); err != nil || slices.Max(gauges()) > 0 || hasQuarantineFolder(mem) {
		t.Errorf("%v, or something is left: %+v", err, s.Quarantine().Tails())
	}
}

func TestCorruptionInATailIsAGap(t *testing.T) {
	mem := vfs.NewMemFS()
	s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
	if err := l.QuarantineAndTruncate(24); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dataDir, quarantine.FolderName, "t-0."+s.Quarantine().Tails()[0].ID, logfiles.FileName(32, logfiles.LogSuffix))
	corruptFile(t, mem, path, func(b []byte) []byte { b[bytes.Index(b, []byte("at 34"))] ^= 1; return b })
	if got, gaps := quarantinedOffsets(t, s); !slices.Equal(got, []int64{24, 26, 28, 30, 32, 36, 38}) || gaps != 1 {
		t.Errorf("read %v with %d gaps", got, gaps)
	}
}

// TestCorruptRangeOfALogIsAGapInItsTail corrupts a log before the cut. A reader must learn of the gap
// in its place, because it may have had a marker.
func TestCorruptRangeOfALogIsAGapInItsTail(t *testing.T) {
	size := len(plainBatch(2, t0, "at 00"))
	flip := func(n int) func([]byte) []byte { return func(b []byte) []byte { b[n*size+70] ^= 1; return b } }
	for name, tc := range map[string]struct {
		segment  int64
		harm     func([]byte) []byte
		from, to int64 // The lost offsets.
	}{
		"a file is missing":                {16, nil, 16, 24},
		"a file is empty":                  {16, func([]byte) []byte { return []byte{} }, 16, 24},
		"a file ends early":                {16, func(b []byte) []byte { return b[:3*size] }, 22, 24},
		"the cut is in a missing end":      {8, func(b []byte) []byte { return b[:size] }, 10, 16},
		"the first batch is damaged":       {8, flip(1), 10, 12},
		"a batch in the middle is damaged": {16, flip(1), 18, 20},
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMemFS()
			s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
			closeStore(t, s)
			corruptFile(t, mem, l.filePath(logfiles.FileName(tc.segment, logfiles.LogSuffix)), tc.harm)
			s, l = openLog(t, mem, quarantineConfig)
			if err := l.QuarantineAndTruncate(10); err != nil {
				t.Fatal(err)
			}
			tail := s.Quarantine().Tails()[0]
			got, _ := quarantinedOffsets(t, s)
			counted := tc.from
			if name == "a file ends early" { // No sum proves the first batches of its chunk.
				counted = tc.segment
			}
			if !slices.Equal(got, append(evenOffsets(10, tc.from), evenOffsets(tc.to, quarantineEnd)...)) || tail.From != 10 || tail.MissingOffsets() != tc.to-counted {
				t.Errorf("read %v from %+v", got, tail)
			}
			if at := firstGapOf(t, s, tail); at != tc.from {
				t.Errorf("the first gap is at offset %d", at)
			}
		})
	}
}

// firstGapOf returns the offset at which a reader of a tail learns of a gap, or -1.
func firstGapOf(t *testing.T, s *Store, tail quarantine.Tail) int64 {
	t.Helper()
	offset := tail.From
	for c, err := (quarantine.Chunk{}), error(nil); !c.IsLast; {
		if c, err = s.Quarantine().Read(tail.ID, c.Next, 150); err != nil {
			t.Fatal(err)
		}
		for b, rest, err := batch.ParseFirstBatch(c.Batches); err == nil; b, rest, err = batch.ParseFirstBatch(rest) {
			offset = b.NextOffset()
		}
		if c.GapFollows {
			return offset
		}
	}
	return -1
}

func TestShortenedFileOfATailIsAGap(t *testing.T) {
	for _, hasDescription := range []bool{true, false} {
		mem := vfs.NewMemFS()
		s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
		if err := l.QuarantineAndTruncate(10); err != nil {
			t.Fatal(err)
		}
		closeStore(t, s)
		dir := filepath.Join(dataDir, quarantine.FolderName, "t-0."+s.Quarantine().Tails()[0].ID)
		corruptFile(t, mem, filepath.Join(dir, logfiles.FileName(16, logfiles.LogSuffix)), func(b []byte) []byte { return b[:len(b)/2] })
		if !hasDescription && mem.Remove(filepath.Join(dir, "tail.json")) != nil {
			t.Fatal("there is no description")
		}
		s = openStore(t, mem, quarantineConfig)
		if at := firstGapOf(t, s, s.Quarantine().Tails()[0]); at != 20 {
			t.Errorf("description %v: the first gap is at offset %d", hasDescription, at)
		}
	}
}

// TestInterruptedTruncationDoesNotBlameTheDisk crashes before each change of the disk. The checkpoints are then ahead of the log.
func TestInterruptedTruncationDoesNotBlameTheDisk(t *testing.T) {
	for name, cut := range map[string]func(*Log) error{
		"records are kept":       func(l *Log) error { return l.QuarantineAndTruncate(10) },
		"an ordinary truncation": func(l *Log) error { return l.Truncate(10) },
		"a full truncation":      func(l *Log) error { return l.TruncateFully(100) },
	} {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewMemFS()
			disk := vfs.NewFaultFS(mem)
			s, l, _ := newQuarantineLog(t, disk, quarantine.Limits{})
			if err := errors.Join(s.writeOffsetCheckpoints(), s.writeHighWatermarks()); err != nil {
				t.Fatal(err)
			}
			var crashes []*vfs.MemFS
			disk.SetBeforeCallHook(func(call vfs.FileSystemCall) {
				if call.IsMutation() {
					crashes = append(crashes, mem.SimulateCrash(nil, vfs.CrashKeepAll), mem.SimulateCrash(nil, vfs.CrashLoseAll))
				}
			})
			if err := cut(l); err != nil {
				t.Fatal(err)
			}
			interrupted := false
			for i, crashed := range crashes {
				var lines strings.Builder
				s := mustOpen(t, Options{Dir: dataDir, FS: crashed, Logger: slog.New(slog.NewTextHandler(&lines, nil))})
				err := s.Load(t.Context(), func(string, int32, kafkaid.ID) (Config, PartitionDirAction) { return quarantineConfig, KeepLog })
				if err != nil || strings.Contains(lines.String(), "check the disk") {
					t.Fatalf("crash %d: %v\n%s", i, err, &lines)
				}
				interrupted = interrupted || strings.Contains(lines.String(), "interrupted the truncation")
			}
			if !interrupted && name != "a full truncation" { // The journal has its new start, so the log never ends before that.
				t.Error("no start has found a log that ends before its checkpoint")
			}
		})
	}
}

func TestTailOutlivesItsDescription(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		mem := vfs.NewMemFS()
		s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
		if err := l.QuarantineAndTruncate(26); err != nil {
			t.Fatal(err)
		}
		closeStore(t, s)
		path := filepath.Join(dataDir, quarantine.FolderName, "t-0."+s.Quarantine().Tails()[0].ID, "tail.json")
		corruptFile(t, mem, path, func(b []byte) []byte { return bytes.Replace(b, []byte(`"time":"2`), []byte(`"time":"0`), 1) })
		if isDeleted && mem.Remove(path) != nil {
			t.Fatal("there is no description")
		}
		s = openStore(t, mem, quarantineConfig)
		err := s.Quarantine().Expire(s.now())
		if got, gaps := quarantinedOffsets(t, s); !slices.Equal(got, evenOffsets(26, quarantineEnd)) || gaps > 0 || err != nil {
			t.Errorf("deleted %v: read %v with %d gaps: %v", isDeleted, got, gaps, err)
		}
	}
}

// TestMissingFilesDoNotStopAFullTruncation deletes the first and the last segment under a log.
func TestMissingFilesDoNotStopAFullTruncation(t *testing.T) {
	mem := vfs.NewMemFS()
	s, l, _ := newQuarantineLog(t, mem, quarantine.Limits{})
	err := errors.Join(l.AdvanceStartOffset(4), mem.Remove(l.filePath(logfiles.FileName(0, logfiles.LogSuffix))), mem.Remove(l.filePath(logfiles.FileName(32, logfiles.LogSuffix))))
	l.closeIdleFiles()
	if err := errors.Join(err, l.QuarantineAndTruncateFully(0)); err != nil {
		t.Fatal(err)
	}
	if got, _ := quarantinedOffsets(t, s); !slices.Equal(got, evenOffsets(8, 32)) || s.Quarantine().Tails()[0].MissingOffsets() != 12 {
		t.Errorf("kept %v: %+v", got, s.Quarantine().Tails())
	}
}

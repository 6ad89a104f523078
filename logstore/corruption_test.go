package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// fixedBootIDFS is a file system with a constant boot id, as on a machine that never reboots.
type fixedBootIDFS struct{ *vfs.MemFS }

func (fixedBootIDFS) BootID() string { return "boot" }

// harms lists the ways in which TestCorruptFiles corrupts a file. A nil function deletes the file.
var harms = map[string]func(b []byte) []byte{
	"shorter": func(b []byte) []byte { return b[:max(len(b)-10, 0)] },
	"emptied": func([]byte) []byte { return []byte{} },
	"longer":  func(b []byte) []byte { return append(b, bytes.Repeat([]byte{0xab}, 100)...) },
	"flipped": func(b []byte) []byte {
		if len(b) > 0 {
			b[len(b)/2] ^= 0x10
		}
		return b
	},
	"offset flipped": func(b []byte) []byte { return flipHeaderBit(b, 0) },
	"length flipped": func(b []byte) []byte { return flipHeaderBit(b, 11) },
	"magic flipped":  func(b []byte) []byte { return flipHeaderBit(b, 16) },
	"garbage":        func(b []byte) []byte { return bytes.Repeat([]byte{0xab}, max(len(b), 20)) },
	"deleted":        nil,
}

// flipHeaderBit flips a bit in a batch near the middle of the segment b. at is the position of the byte
// in the batch header.
func flipHeaderBit(b []byte, at int) []byte {
	for rest := b; ; {
		_, after, err := batch.ParseFirstBatch(rest)
		if err != nil {
			return b // b is not a .log file.
		}
		if rest = after; len(rest) < len(b)/2 && len(rest) > at {
			rest[at] ^= 0x10
			return b
		}
	}
}

// TestCorruptFiles corrupts one file at a time while the store is closed. Every batch outside the
// corrupt bytes must stay readable, with its leader epoch and aborted transactions. A new batch must
// survive a kill of the process.
func TestCorruptFiles(t *testing.T) {
	slow.Test(t)
	cfg := Config{SegmentBytes: 1000, IndexIntervalBytes: 150, ProducerIDExpiry: 1 << 62, RetentionAge: -1}
	for _, stop := range []string{"clean stop", "kill -9"} {
		disk := fixedBootIDFS{vfs.NewMemFS()}
		disk.SetClock(func() time.Time { return t0 })
		s, l := openLog(t, disk, cfg)
		for i := range int32(36) {
			b := producerBatch(1, 0, i*2, 2, i%9 > 6, t0.Add(time.Duration(i)*time.Second))
			if _, err := l.Append(t0, b, 1+i/10, 0); err != nil {
				t.Fatal(err)
			}
			if i%9 == 8 {
				if _, err := l.AppendMarker(t0, markerBatch(1, 0, i%2 == 0, t0), 1+i/10, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		l.SetHighWatermark(l.EndOffset())
		if stop == "clean stop" {
			closeStore(t, s)
		} else {
			if err := s.RunMaintenance(t0); err != nil {
				t.Fatal(err)
			}
			closeWithoutFlush(t, s)
		}
		whole := readValidBatches(t, l)
		var files []string
		for _, dir := range []string{dataDir, l.Dir()} {
			entries, err := disk.ReadDir(dir)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range entries {
				if !e.IsDir() && e.Name() != lockName {
					files = append(files, filepath.Join(dir, e.Name()))
				}
			}
		}
		for _, file := range files {
			for name, harm := range harms {
				t.Run(fmt.Sprintf("%s/%s/%s", stop, filepath.Base(file), name), func(t *testing.T) {
					disk := fixedBootIDFS{disk.SimulateCrash(nil, vfs.CrashKeepAll)}
					disk.SetClock(func() time.Time { return t0.Add(time.Hour) })
					harmed := corruptFile(t, disk, file, harm)
					s, err := tryOpenStore(disk, cfg)
					if err != nil {
						t.Fatal(err)
					}
					l, ok := s.Log("t", 0)
					if !ok {
						t.Fatal("the log is not there")
					}
					checkIntactBatches(t, l, whole, file, harmed)
					a, err := l.Append(t0, plainBatch(1, t0, "new"), 9, 0)
					if err != nil {
						t.Fatal(err)
					}
					closeWithoutFlush(t, s)
					_, l = openLog(t, disk, cfg)
					for b, err := range l.Batches(a.Base, a.Base+1) {
						if err != nil || b.BaseOffset() != a.Base {
							t.Fatalf("the new record: %v, %v", b, err)
						}
						return
					}
					t.Error("the new record is gone")
				})
			}
		}
	}
}

// corruptFile changes a file, or deletes it if harm is nil. It returns the start and the end of the
// changed byte range.
func corruptFile(t *testing.T, disk vfs.FS, path string, harm func([]byte) []byte) (harmed [2]int) {
	t.Helper()
	before, err := vfs.ReadFile(disk, path)
	if err != nil {
		t.Fatal(err)
	}
	if harm == nil {
		if err := disk.Remove(path); err != nil {
			t.Fatal(err)
		}
		return [2]int{0, len(before)}
	}
	after := harm(bytes.Clone(before))
	if err := vfs.WriteFileAtomic(disk, path, after); err != nil {
		t.Fatal(err)
	}
	first, last := 0, max(len(before), len(after))
	for first < min(len(before), len(after)) && before[first] == after[first] {
		first++
	}
	for len(before) == len(after) && last > first && before[last-1] == after[last-1] {
		last--
	}
	return [2]int{first, last}
}

// fetchedBatch is a batch as a reader got it, with its position, leader epoch and aborted transactions.
type fetchedBatch struct {
	segment, position int64
	base              int64
	epoch             int32
	aborted           string
	bytes             string
}

// readValidBatches reads the whole log, and skips its corrupt ranges.
func readValidBatches(t *testing.T, l *Log) (all []fetchedBatch) {
	t.Helper()
	for from := l.LocalStartOffset(); ; {
		span, err := readSpan(l, from, 500, ToEnd)
		if d, ok := errors.AsType[*CorruptRangeError](err); ok {
			from = d.To
			continue
		}
		if err != nil {
			t.Fatalf("read at %d: %v", from, err)
		}
		buf := spanBytes(t, span)
		at, position, next := spanStart(span), spanStart(span).Position, from
		span.Release()
		for rest := buf; ; {
			b, after, err := batch.ParseFirstBatch(rest)
			if err != nil {
				break
			}
			if err := b.CheckCRC(); err != nil {
				t.Fatalf("a reader got damaged bytes: %v", err)
			}
			if b.NextOffset() > next {
				aborted, err := abortedTxns(l, b.BaseOffset(), b.NextOffset())
				if _, isUnknown := errors.AsType[*CorruptRangeError](err); err != nil && !isUnknown {
					t.Fatal(err)
				}
				all = append(all, fetchedBatch{at.Segment, position, b.BaseOffset(), l.EpochForOffset(b.LastOffset()), fmt.Sprint(aborted), string(b)})
			}
			position, next, rest = position+int64(len(b)), max(next, b.NextOffset()), after
		}
		if next == from {
			if from < l.EndOffset() && len(buf) > 0 {
				t.Fatalf("a reader does not get further than %d of %d", from, l.EndOffset())
			}
			return all
		}
		from = next
	}
}

// checkIntactBatches checks that the log still has the batches in whole, except those that overlap the
// corrupt byte range of file.
func checkIntactBatches(t *testing.T, l *Log, whole []fetchedBatch, file string, harmed [2]int) {
	t.Helper()
	want := slices.DeleteFunc(slices.Clone(whole), func(b fetchedBatch) bool {
		return filepath.Base(file) == logfiles.FileName(b.segment, logfiles.LogSuffix) &&
			b.position < int64(harmed[1]) && b.position+int64(len(b.bytes)) > int64(harmed[0])
	})
	got := readValidBatches(t, l)
	if strings.HasSuffix(file, logfiles.LogSuffix) { // A transaction may have lost its marker.
		for _, list := range [][]fetchedBatch{want, got} {
			for i := range list {
				list[i].aborted = ""
			}
		}
		// If a header is corrupt, the sums condemn its whole chunk, which is a whole segment here.
		ranges := l.CorruptRanges()
		want = slices.DeleteFunc(want, func(b fetchedBatch) bool {
			return filepath.Base(file) == logfiles.FileName(b.segment, logfiles.LogSuffix) &&
				slices.ContainsFunc(ranges, func(h CorruptRange) bool { return h.From <= b.base && b.base < h.To })
		})
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(fetchedBatch{})); diff != "" {
		if len(diff) > 3000 {
			diff = diff[:3000]
		}
		t.Errorf("(-want +read)\n%s", diff)
	}
}

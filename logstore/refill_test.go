package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/internal/recovery"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/internal/verify"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

func scrubAll(t testing.TB, l *Log) {
	t.Helper()
	for offset := int64(0); offset >= 0; {
		var err error
		if offset, err = l.Scrub(offset, ScrubOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// refillFrom repairs the corrupt ranges of a log as far as the given batches match, as a replica does.
func refillFrom(l *Log, batches []byte) error {
	refill := func(h CorruptRange) error {
		return l.Refill(h, func(yield func([]byte, error) bool) { yield(batches, nil) })
	}
	if err := l.refiller().Reread(); err != nil {
		return err
	}
	for _, h := range l.CorruptRanges() {
		err := refill(h)
		if errors.Is(err, ErrMismatch) {
			for _, chunk := range l.Chunks(h) {
				if err = refill(chunk); err != nil && !errors.Is(err, ErrMismatch) {
					break
				}
			}
		}
		if err != nil && !errors.Is(err, ErrMismatch) {
			return err
		}
	}
	if l.NeedsRewrite() {
		return l.RebuildIndexes()
	}
	return nil
}

// mend fills the corrupt ranges of a log with the batches that it has had.
func (s stoppedLog) mend(l *Log) error {
	var all []byte
	for _, f := range s.batches {
		all = append(all, f.bytes...)
	}
	return refillFrom(l, all)
}

// wantWhole checks that a log is as it was before any corruption.
func (s stoppedLog) wantWhole(t *testing.T, when string, l *Log) {
	t.Helper()
	if scrubAll(t, l); l.Corruption() != nil || l.NeedsRewrite() {
		t.Fatalf("%s: the damage is %v, a rewrite is needed: %t", when, l.Corruption(), l.NeedsRewrite())
	}
	l.SetHighWatermark(math.MaxInt64)
	if got := readValidBatches(t, l); !slices.EqualFunc(got, s.batches, func(a, b fetchedBatch) bool { return a.bytes == b.bytes }) {
		t.Fatalf("%s: the %d batches differ from the %d that were written", when, len(got), len(s.batches))
	}
	delivered := committedBatches(t, l)
	for base, aborted := range s.aborted {
		if slices.Contains(delivered, base) == aborted {
			t.Fatalf("%s: batch %d is aborted: %t, and delivered are %v", when, base, aborted, delivered)
		}
	}
	for _, f := range s.batches {
		if got := l.EpochForOffset(f.base); got != f.epoch {
			t.Fatalf("%s: offset %d has the leader epoch %d, want %d", when, f.base, got, f.epoch)
		}
	}
	for _, e := range l.ProducerStates() {
		if e.TxnFirst >= 0 || e.LastSequence != 19 {
			t.Fatalf("%s: a producer has the state %+v", when, e)
		}
	}
}

var batchHarms = map[string]func(content []byte, f fetchedBatch) []byte{
	"a bit of the records": func(b []byte, f fetchedBatch) []byte { b[f.position+69] ^= 1; return b },
	"a bit of the offset":  func(b []byte, f fetchedBatch) []byte { b[f.position+7] ^= 1; return b },
	"a bit of the epoch":   func(b []byte, f fetchedBatch) []byte { b[f.position+15] ^= 1; return b },
	"zeros":                func(b []byte, f fetchedBatch) []byte { clear(b[f.position:min(int(f.position)+250, len(b))]); return b },
	"a cut":                func(b []byte, f fetchedBatch) []byte { return b[:f.position+f.base%2*30] },
}

// TestScrubAndRefillOfOpenLog harms each batch of a log that trusts all its bytes.
func TestScrubAndRefillOfOpenLog(t *testing.T) {
	stopped := newStoppedLog(t, false)
	for name, harm := range batchHarms {
		for _, f := range stopped.batches {
			disk := fixedBootIDFS{stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
			_, l := openLog(t, disk, corruptLogConfig)
			stopped.wantWhole(t, "at first", l)
			path := l.filePath(logfiles.FileName(f.segment, logfiles.LogSuffix))
			content, _ := vfs.ReadFile(disk, path)
			modifyFile(t, disk, path, func(file vfs.File) error {
				content = harm(content, f)
				_, err := file.WriteAt(content, 0)
				return errors.Join(err, file.Truncate(int64(len(content))))
			})
			when := fmt.Sprintf("%s at offset %d", name, f.base)
			if scrubAll(t, l); l.Corruption() == nil {
				t.Fatalf("%s is not found", when)
			}
			if err := stopped.mend(l); err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			stopped.wantWhole(t, when, l)
			if files, _, _ := listFiles(disk, l.Dir()); !strings.Contains(fmt.Sprint(files), recovery.KeptPrefix) {
				t.Fatalf("%s: the damaged bytes are not kept", when)
			}
		}
	}
}

// TestRefillEndsTheUncertaintyOfTheStart loses batches together with the transaction index, and cuts the power at each
// step of the repair.
func TestRefillEndsTheUncertaintyOfTheStart(t *testing.T) {
	slow.Test(t)
	stopped, random := newStoppedLog(t, true), rand.New(rand.NewPCG(1, 2))
	newest, crashes := stopped.batches[len(stopped.batches)-1].segment, 0
	for i, f := range stopped.batches {
		if f.segment == newest {
			break
		}
		harm := func(b []byte) []byte { return batchHarms["zeros"](b, f) }
		if f.position == 0 {
			harm = nil
		}
		s, _ := stopped.open(t, f.segment, harm, logfiles.TxnIndexSuffix)
		closeStore(t, s)
		disk := s.fs.(fixedBootIDFS)
		watched := vfs.NewFaultFS(disk)
		_, l := openLog(t, watched, corruptLogConfig)
		var after []*vfs.MemFS
		watched.SetBeforeCallHook(func(c vfs.FileSystemCall) {
			if c.IsMutation() && i%4 == 0 {
				after = append(after, disk.SimulateCrash(random, vfs.CrashModes()[random.IntN(len(vfs.CrashModes()))]))
			}
		})
		if err := stopped.mend(l); err != nil {
			t.Fatalf("offset %d: %v", f.base, err)
		}
		watched.SetBeforeCallHook(nil)
		stopped.wantWhole(t, fmt.Sprint("offset ", f.base), l)
		for step, crashed := range append(after, disk.SimulateCrash(nil, vfs.CrashLoseAll)) {
			_, l := openLog(t, crashed, corruptLogConfig)
			if scrubAll(t, l); l.Corruption() != nil {
				if err := stopped.mend(l); err != nil {
					t.Fatal(err)
				}
			}
			stopped.wantWhole(t, fmt.Sprintf("offset %d, power cut at step %d", f.base, step), l)
			crashes++
		}
	}
	if crashes < 100 {
		t.Errorf("only %d power cuts", crashes)
	}
}

// TestScrubMendsOtherFiles needs no other replica.
func TestScrubMendsOtherFiles(t *testing.T) {
	stopped := newStoppedLog(t, true)
	listing, _, _ := listFiles(stopped.disk, stopped.dir)
	for name, info := range listing {
		if _, kind, _ := logfiles.ParseFileName(name); info.SizeBytes == 0 || !strings.HasSuffix(kind, "index") && name != checkpoint.LeaderEpochs {
			continue
		}
		for at := int64(-2); at < info.SizeBytes; at++ {
			disk := stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)
			_, l := openLog(t, disk, corruptLogConfig)
			path := l.filePath(name)
			before, _ := vfs.ReadFile(disk, path)
			modifyFile(t, disk, path, func(f vfs.File) (err error) {
				switch at {
				case -2:
					return disk.Remove(path)
				case -1:
					return f.Truncate(0)
				}
				_, err = f.WriteAt([]byte{before[at] ^ 0x40}, at)
				return err
			})
			when := fmt.Sprintf("byte %d of %s", at, name)
			scrubAll(t, l)
			if now, _ := vfs.ReadFile(disk, path); !l.NeedsRewrite() && !slices.Equal(now, before) && !strings.HasPrefix(name, logfiles.FileName(l.ActiveBaseOffset(), "")) {
				t.Fatalf("%s is not found", when)
			}
			if err := stopped.mend(l); err != nil {
				t.Fatalf("%s: %v", when, err)
			}
			if at < 0 || at%8 == 0 {
				stopped.wantWhole(t, when, l)
			}
		}
	}
}

// TestSalvagedEndCanBeCopied checks that a follower reaches the end of a log whose last batch was given up.
func TestSalvagedEndCanBeCopied(t *testing.T) {
	disk := vfs.NewMemFS()
	_, l := openLog(t, disk, Config{})
	appendCopies(t, l, 3, plainBatch(2, t0, "value"))
	modifyFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(f vfs.File) error {
		_, err := f.WriteAt([]byte("?"), l.Size()-2)
		return err
	})
	scrubAll(t, l)
	_, follower := openLog(t, vfs.NewMemFS(), Config{})
	lost, err := salvageAll(l)
	if err := errors.Join(err, copyLog(t, l, follower)); err != nil || follower.EndOffset() != 6 {
		t.Errorf("the follower ends at %d: %v", follower.EndOffset(), err)
	}
	if len(lost) != 1 || lost[0].From != 4 || lost[0].To != 6 {
		t.Errorf("lost are %+v", lost)
	}
}

// TestFilesOfApacheKafkaHaveNoFaults guards against a scrub that writes them all again.
func TestFilesOfApacheKafkaHaveNoFaults(t *testing.T) {
	byDir := map[string][]int64{}
	err := filepath.WalkDir("testdata", func(path string, _ fs.DirEntry, err error) error {
		if base, kind, _ := logfiles.ParseFileName(filepath.Base(path)); kind == logfiles.LogSuffix && !strings.Contains(path, "torn") {
			byDir[filepath.Dir(path)] = append(byDir[filepath.Dir(path)], base)
		}
		return err
	})
	if err != nil || len(byDir) == 0 {
		t.Fatalf("%d logs: %v", len(byDir), err)
	}
	for dir, bases := range byDir {
		for i, base := range bases {
			found, err := verify.InspectFiles(vfs.OS, dir, base, append(bases, -1)[i+1], segment.Mark{Offset: base}, true, func(batch.Batch, int64) error { return nil })
			found.Faults = slices.DeleteFunc(found.Faults, func(err error) bool { return strings.HasSuffix(err.Error(), "the file is missing") })
			if err != nil || len(found.CorruptRanges)+len(found.Faults) > 0 {
				t.Errorf("%s, segment %d: %+v, %v", dir, base, found, err)
			}
		}
	}
}

func TestRefillOnAFullDiskChangesNothing(t *testing.T) {
	stopped := newStoppedLog(t, false)
	corruptFile(t, stopped.disk, stopped.dir+"/"+logfiles.FileName(0, logfiles.LogSuffix), func(b []byte) []byte { b[70] ^= 1; return b })
	full := vfs.NewFaultFS(stopped.disk)
	_, l := openLog(t, full, corruptLogConfig)
	full.AddRule(vfs.FaultRule{Op: vfs.OpWrite, Path: "*" + logfiles.RepairSuffix, Times: -1, Err: syscall.ENOSPC})
	if scrubAll(t, l); !errors.Is(stopped.mend(l), syscall.ENOSPC) || l.Corruption() == nil || l.Err() != nil {
		t.Errorf("the damage is %v, and the log's error %v", l.Corruption(), l.Err())
	}
	full.ClearRules()
	mustSucceed(t, stopped.mend(l))
	stopped.wantWhole(t, "with room", l)
}

func TestRefillOfAnExpiredSegmentIsStale(t *testing.T) {
	stopped := newStoppedLog(t, false)
	s, l := stopped.open(t, 0, func(b []byte) []byte { b[70] ^= 1; return b })
	scrubAll(t, l)
	commitAll(l)
	err := l.Refill(l.CorruptRanges()[0], func(yield func([]byte, error) bool) {
		mustSucceed(t, errors.Join(l.AdvanceStartOffset(l.EndOffset()), s.ApplyRetention(s.now()), s.RunMaintenance(s.now().Add(time.Hour))))
		yield([]byte(stopped.batches[0].bytes), nil)
	})
	if !errors.Is(err, ErrStale) {
		t.Errorf("got %v", err)
	}
}

// TestHighWatermarkInCorruptEndOfSegment checks that such a log opens, so that it can be repaired.
func TestHighWatermarkInCorruptEndOfSegment(t *testing.T) {
	disk, cfg := vfs.NewMemFS(), Config{SegmentBytes: 300}
	disk.SetClock(func() time.Time { return t0 })
	s, l := openLog(t, disk, cfg)
	b := plainBatch(1, t0, "value")
	appendCopies(t, l, 10, b)
	l.SetHighWatermark(l.state.Load().segments[1].BaseOffset() - 1)
	closeStore(t, s)
	corruptFile(t, disk, l.filePath(logfiles.FileName(0, logfiles.LogSuffix)), func(c []byte) []byte { c[len(c)-len(b)+10] ^= 1; return c })
	_, l = openLog(t, disk, cfg)
	if scrubAll(t, l); l.Corruption() == nil || l.EndOffset() != 10 {
		t.Errorf("the log ends at %d, and its damage is %v", l.EndOffset(), l.Corruption())
	}
}

func TestLostFirstSegmentOfALogThatStartsWithinABatch(t *testing.T) {
	const start = 3
	stopped := newStoppedLog(t, true)
	s, l := openLog(t, stopped.disk, corruptLogConfig)
	l.SetHighWatermark(math.MaxInt64)
	if err := l.AdvanceStartOffset(start); err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	if err := stopped.disk.Remove(stopped.dir + "/" + logfiles.FileName(0, logfiles.LogSuffix)); err != nil {
		t.Fatal(err)
	}
	s, l = openLog(t, stopped.disk, corruptLogConfig)
	if l.Corruption() == nil {
		t.Fatal("the log has no hole")
	}
	if err := stopped.mend(l); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if scrubAll(t, l); len(l.state.Load().segments[0].CorruptRanges()) > 0 || l.NeedsRewrite() || l.StartOffset() != start {
			t.Fatalf("the log starts at %d, has the holes %v, and needs a rewrite: %t", l.StartOffset(), l.state.Load().segments[0].CorruptRanges(), l.NeedsRewrite())
		}
		closeStore(t, s)
		s, l = openLog(t, stopped.disk, corruptLogConfig)
	}
}

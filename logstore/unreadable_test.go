package logstore

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/moldau-broker/moldau/internal/testkit/slow"
	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// harmedDisk returns a copy of the disk of a story, with zeros in the place of the batches that have capitals.
func (s stoppedLog) harmedDisk(t *testing.T, story string) *vfs.FaultFS {
	t.Helper()
	disk := fixedBootIDFS{s.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	disk.SetClock(func() time.Time { return t0 })
	var base, offset int64
	for _, kind := range story {
		if kind == '|' {
			base = offset
			continue
		}
		if b := s.batches[offset]; unicode.IsUpper(kind) {
			overwrite(t, disk, path.Join(s.dir, logfiles.FileName(base, logfiles.LogSuffix)), b.position, make([]byte, len(b.bytes)))
		}
		offset++
	}
	return vfs.NewFaultFS(disk)
}

// settle starts a log, scrubs and rewrites it, and gives up its corrupt ranges. It repeats each step that fails,
// and returns what a consumer then gets. The faults of the disk end with the first failure, or after the scrub.
func settle(t *testing.T, disk *vfs.FaultFS, mend func(*Log) error, isOutage bool) []int64 {
	t.Helper()
	repeat := func(step func() error) {
		t.Helper()
		if step() != nil {
			disk.ClearRules()
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
	}
	var l *Log
	repeat(func() error {
		s, err := tryOpenStore(disk, corruptLogConfig)
		if err == nil {
			if l, _ = s.Log("t", 0); l == nil {
				err = errors.New("the partition is offline")
			}
		}
		if err != nil && s != nil {
			_ = s.CloseWithoutFlush()
		}
		return err
	})
	scrub := func() (err error) {
		for offset := int64(0); offset >= 0 && err == nil; {
			offset, err = l.Scrub(offset, ScrubOptions{})
		}
		return err
	}
	if repeat(scrub); isOutage {
		disk.ClearRules()
	}
	repeat(func() error { return mend(l) })
	repeat(func() error { return giveUp(l) })
	disk.ClearRules()
	if err := errors.Join(scrub(), giveUp(l), stoppedLog{}.mend(l)); err != nil {
		t.Fatal(err)
	}
	l.SetHighWatermark(math.MaxInt64)
	defer closeWithoutFlush(t, l.store)
	return deliverAsConsumer(t, l)
}

// A read fails, each in its turn, while the log meets corruption. The end must be the same as without that error.
func TestReadErrorDecidesNothing(t *testing.T) {
	slow.Test(t)
	stories := []string{"raPra|rc|p", "rarC|r|a", "ra|rc|p", "rCra|p", "rAra|rc", "rarA|r|a|p", "rarCRRr|arc", "rc|rRr|ra|p"}
	if slow.WantsSample() {
		stories = stories[:2]
	}
	for _, story := range stories {
		for _, clean := range []bool{true, false} {
			stopped := newStoppedStory(t, strings.ReplaceAll(story, "P", "p"), clean)
			for name, mend := range map[string]func(*Log) error{
				"alone": func(*Log) error { return nil }, "rewritten": stoppedLog{}.mend, "repaired": stopped.mend,
			} {
				t.Run(fmt.Sprintf("%s/clean %t/%s", story, clean, name), func(t *testing.T) {
					disk, reads := stopped.harmedDisk(t, story), []string{}
					disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
						if c.Op == vfs.OpRead {
							reads = append(reads, path.Base(c.Path))
						}
					})
					want := settle(t, disk, mend, false)
					for n, file := range reads {
						for _, times := range []int{1 + n%2, -1} {
							disk := stopped.harmedDisk(t, story)
							disk.AddRule(vfs.FaultRule{Op: vfs.OpRead, Skip: n, Times: times, Err: syscall.EIO})
							if got := settle(t, disk, mend, times < 0); !slices.Equal(got, want) {
								t.Errorf("%d reads fail from number %d on, of %s: a consumer gets %v, want %v", times, n, file, got, want)
							}
						}
					}
				})
			}
		}
	}
}

// The start is killed at each of its changes in turn. The transaction indexes are the only evidence for the lost markers.
func TestInterruptedScanKeepsTheEvidence(t *testing.T) {
	slow.Test(t)
	for _, story := range []string{"rCra|p", "rarCra", "rarArc", "rarC|r|a", "rarA|r|c|p"} {
		stopped, alone := newStoppedStory(t, story, false), func(*Log) error { return nil }
		disk, calls := stopped.harmedDisk(t, story), 0
		disk.SetBeforeCallHook(func(vfs.FileSystemCall) { calls++ })
		s, _ := openLog(t, disk, corruptLogConfig)
		disk.SetBeforeCallHook(nil)
		closeWithoutFlush(t, s)
		want := settle(t, stopped.harmedDisk(t, story), alone, false)
		for n := range calls {
			disk := stopped.harmedDisk(t, story)
			disk.AddRule(vfs.FaultRule{Op: vfs.OpAny, Skip: n, Times: -1, Err: syscall.EIO})
			s, _ := tryOpenStore(disk, corruptLogConfig)
			if disk.ClearRules(); s != nil {
				_ = s.CloseWithoutFlush()
			}
			if got := settle(t, disk, alone, false); !slices.Equal(got, want) {
				t.Errorf("%s, after call %d: a consumer gets %v, want %v", story, n, got, want)
			}
		}
	}
}

// After the kill, a segment with a new offset index must not pass for one without aborts.
func TestKilledScanOfALogWithoutIndexes(t *testing.T) {
	stopped := newStoppedStory(t, "ra|rc|p", true)
	mem := fixedBootIDFS{stopped.disk.SimulateCrash(nil, vfs.CrashKeepAll)}
	files, _ := mem.ReadDir(stopped.dir)
	for _, f := range files {
		if strings.HasSuffix(f.Name(), "index") {
			corruptFile(t, mem, path.Join(stopped.dir, f.Name()), nil)
		}
	}
	disk := vfs.NewFaultFS(mem)
	disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
		s, l := openLog(t, fixedBootIDFS{mem.SimulateCrash(nil, vfs.CrashKeepAll)}, corruptLogConfig)
		if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 4}) {
			t.Errorf("after a kill before %v %s, a consumer gets %v", c.Op, c.Path, deliverAsConsumer(t, l))
		}
		closeWithoutFlush(t, s)
	})
	openLog(t, disk, corruptLogConfig)
	disk.SetBeforeCallHook(nil)
}

// badSectorFS fails the reads of a file until the file is replaced.
type badSectorFS struct {
	*vfs.FaultFS

	path string
}

func (f *badSectorFS) spoil() *badSectorFS {
	f.AddRule(vfs.FaultRule{Op: vfs.OpRead, Path: path.Base(f.path), Times: -1, Err: syscall.EIO})
	return f
}

func (f *badSectorFS) Remove(name string) error {
	if name == f.path {
		f.ClearRules()
	}
	return f.FaultFS.Remove(name)
}

func (f *badSectorFS) Rename(from, to string) error {
	if from == f.path || to == f.path {
		f.ClearRules()
	}
	return f.FaultFS.Rename(from, to)
}

func TestBadSectorInATransactionIndexIsRepaired(t *testing.T) {
	for _, story := range []string{"ra|rc|p", "raP|rc|p"} {
		stopped := newStoppedStory(t, strings.ToLower(story), true)
		disk, index := stopped.harmedDisk(t, story), path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix))
		bad := &badSectorFS{disk, index}
		s, l := openLog(t, bad, corruptLogConfig)
		bad.spoil()
		if scrubAll(t, l); !l.NeedsRewrite() {
			t.Fatal("the scrub has found nothing")
		}
		mustSucceed(t, stoppedLog{}.mend(l))
		if err := giveUp(l); errors.Is(err, syscall.EIO) != (l.Corruption() != nil) { // Nothing is given up without the index.
			t.Fatalf("%s: the salvage gives %v", story, err)
		}
		mustSucceed(t, stopped.mend(l))
		l.SetHighWatermark(math.MaxInt64)
		if got := deliverAsConsumer(t, l); len(got) != len(stopped.batches)-3 || got[0] == 0 {
			t.Errorf("%s: a consumer gets %v", story, got)
		}
		closeStore(t, s)
	}

	stopped := newStoppedStory(t, "ra|rc|p", false)
	bad := &badSectorFS{stopped.harmedDisk(t, ""), path.Join(stopped.dir, logfiles.FileName(0, logfiles.TxnIndexSuffix))}
	_, l := openLog(t, bad.spoil(), corruptLogConfig)
	if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 4}) {
		t.Errorf("after a start, a consumer gets %v", deliverAsConsumer(t, l))
	}
}

func TestNothingIsGivenUpWhileTheDiskReadsNothing(t *testing.T) {
	for name, mend := range map[string]func(*Log) error{"skip": giveUp, "repair": stoppedLog{}.mend} {
		disk := newStoppedStory(t, "pp|p", true).harmedDisk(t, "")
		_, l := openLog(t, disk, corruptLogConfig)
		disk.AddRule(vfs.FaultRule{Op: vfs.OpRead, Times: -1, Err: syscall.EIO})
		if _, err := l.Scrub(0, ScrubOptions{}); err != nil || l.Corruption() == nil {
			t.Fatalf("no hole is found: %v", err)
		}
		if err := mend(l); !errors.Is(err, syscall.EIO) {
			t.Errorf("a %s during the outage: %v", name, err)
		}
		disk.ClearRules()
		if err := mend(l); err != nil || len(readValidBatches(t, l)) != 3 {
			t.Errorf("after a %s, the holes are %v: %v", name, l.CorruptRanges(), err)
		}
	}
}

package logstore

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/moldau-broker/moldau/logstore/internal/logfiles"
	"github.com/moldau-broker/moldau/logstore/quarantine"
	"github.com/moldau-broker/moldau/logstore/vfs"
)

// Each read of a truncation fails in turn, alone or with all later ones. Every record must then be in the log or in the quarantine.
func TestReadErrorCostsNoRecordOfATail(t *testing.T) {
	checkReadErrorsOfATail(t, quarantine.Limits{}, quarantineEnd)
	checkReadErrorsOfATail(t, quarantine.Limits{MaxBytes: 12<<10 + 2*int64(len(plainBatch(2, t0, "at 00")))}, 14)
}

func checkReadErrorsOfATail(t *testing.T, limits quarantine.Limits, keptEnd int64) {
	t.Helper()
	for _, fault := range []vfs.FaultRule{{Times: 1, Err: syscall.EIO}, {Times: -1, Err: syscall.EIO}, {Times: 1, Err: syscall.ENOMEM}} {
		for reads := 1; fault.Skip < reads; fault.Skip++ {
			mem := vfs.NewMemFS()
			disk := vfs.NewFaultFS(mem)
			_, l, _ := newQuarantineLog(t, disk, limits)
			reads, fault.Op = 1, vfs.OpRead
			disk.SetBeforeCallHook(func(c vfs.FileSystemCall) {
				if c.Op == vfs.OpRead {
					reads++
				}
			})
			disk.AddRule(fault)
			err := l.QuarantineAndTruncate(10)
			s, l := openLog(t, mem.SimulateCrash(nil, vfs.CrashKeepAll), quarantineConfig)
			if err := l.QuarantineAndTruncate(10); err != nil {
				t.Fatal(err)
			}
			if got, _ := quarantinedOffsets(t, s); !slices.Equal(got, evenOffsets(10, quarantineEnd)) && !slices.Equal(got, evenOffsets(10, keptEnd)) {
				t.Errorf("%+v: the truncation returned %v, and %v are kept", fault, err, got)
			}
		}
	}
}

// badPageFS fails the reads that reach one page of the first segment of t-0.
type badPageFS struct {
	vfs.FS

	position int64
}

type badPageFile struct {
	vfs.File

	position int64
}

func (d badPageFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := d.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, "/t-0/"+logfiles.FileName(0, logfiles.LogSuffix)) {
		return f, err
	}
	return badPageFile{f, d.position}, nil
}

func (f badPageFile) ReadAt(p []byte, at int64) (int, error) {
	if at+int64(len(p)) <= f.position || at >= f.position+4096 {
		return f.File.ReadAt(p, at)
	}
	n, _ := f.File.ReadAt(p[:max(f.position-at, 0)], at)
	return n, &fs.PathError{Op: "read", Err: syscall.EIO}
}

func TestBadPageCostsOnlyItsRecordsInATail(t *testing.T) {
	s, l := openLog(t, badPageFS{vfs.NewMemFS(), 2 << 20}, Config{RetentionAge: -1})
	appendCopies(t, l, 100, plainBatch(1, t0, strings.Repeat("x", 30_000)))
	if err := l.QuarantineAndTruncateFully(0); err != nil {
		t.Fatal(err)
	}
	batches, gaps, err := readQuarantine(s)
	if tail := s.Quarantine().Tails()[0]; len(batches) != 99 || gaps != 1 || tail.MissingOffsets() != 1 || err != nil {
		t.Errorf("%d batches are kept, with %d gaps: %+v, %v", len(batches), gaps, tail, err)
	}
}

// Only the corrupt bytes can tell how this transaction has ended, so a rewrite must not put zeros in their place.
func TestReadErrorKeepsTheBytesOfACorruptRange(t *testing.T) {
	stopped := newStoppedStory(t, "rcp|p", true)
	file, marker := path.Join(stopped.dir, logfiles.FileName(0, logfiles.LogSuffix)), stopped.batches[1]
	for skip := range 30 {
		disk := stopped.harmedDisk(t, "")
		overwrite(t, disk, file, marker.position+30, []byte{marker.bytes[30] ^ 1})
		want, _ := vfs.ReadFile(disk, file)
		_, l := openLog(t, disk, corruptLogConfig)
		scrubAll(t, l)
		l.verifier.MarkForRewrite(l.state.Load().segments[0], errAbortSum)
		disk.AddRule(vfs.FaultRule{Op: vfs.OpRead, Skip: skip, Err: syscall.EIO})
		err := stoppedLog{}.mend(l)
		disk.ClearRules()
		if got, _ := vfs.ReadFile(disk, file); !slices.Equal(got, want) {
			t.Errorf("read %d has failed, and the rewrite has changed the segment: %v", skip, err)
		}
	}
}

// The runbook replaces a file that cannot be read by zeros.
func TestAdviceForAnUnreadableFile(t *testing.T) {
	for _, clean := range []bool{true, false} {
		stopped, refusals := newStoppedStory(t, "ra|rc|rap", clean), 0
		for _, dir := range []string{stopped.dir, path.Dir(stopped.dir)} {
			files, _ := stopped.disk.ReadDir(dir)
			for _, f := range files {
				disk := stopped.harmedDisk(t, "")
				disk.AddRule(vfs.FaultRule{Op: vfs.OpRead, Path: f.Name(), Times: -1, Err: syscall.EIO})
				s, err := tryOpenStore(disk, corruptLogConfig)
				if disk.ClearRules(); s != nil {
					closeWithoutFlush(t, s)
				}
				if err == nil {
					continue
				}
				if refusals++; !strings.Contains(err.Error(), f.Name()) || !strings.Contains(err.Error(), "#a-file-cannot-be-read") {
					t.Errorf("%s: %v", f.Name(), err)
				}
				if path.Ext(f.Name()) == logfiles.LogSuffix {
					continue // TestDrawnHarms has zeros in segments.
				}
				corruptFile(t, disk, path.Join(dir, f.Name()), func(b []byte) []byte { clear(b); return b })
				_, l := openLog(t, disk, corruptLogConfig)
				if l.SetHighWatermark(math.MaxInt64); !slices.Equal(deliverAsConsumer(t, l), []int64{2, 6}) {
					t.Errorf("with zeros in %s, a consumer gets %v", f.Name(), deliverAsConsumer(t, l))
				}
			}
		}
		if refusals == 0 {
			t.Error("no start has failed")
		}
	}
}

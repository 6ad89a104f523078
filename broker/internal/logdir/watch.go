package logdir

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/config"
)

// probeName is the file that a probe writes. Apache Kafka ignores it.
const probeName = ".moldau_probe"

// probeTicks is the number of seconds between two probes. It adds to the time until a hang is noticed.
const probeTicks = 2

// slowProbe is how long a probe may take before the directory reports a problem. A busy disk syncs sooner.
const slowProbe = 5 * time.Second

// Watch probes each directory until ctx ends, so that an idle disk is found out before it must lead. It
// returns at once if Options.HangTimeout is 0.
func (s *Set) Watch(ctx context.Context) {
	if s.opt.HangTimeout == 0 {
		return
	}
	var watches sync.WaitGroup
	for _, d := range s.All {
		watches.Go(func() { d.watch(ctx) })
	}
	watches.Wait()
}

func (d *Dir) watch(ctx context.Context) {
	d.watched.Store(true)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	// Count ticks and not the clock. A process that was paused then does not blame its disks.
	var probing chan error
	var probed, stalled time.Duration // Since the last probe began, and since the directory has stalled.
	for stop := ctx.Done(); stop != nil || probing != nil; {
		select {
		case <-stop:
			stop = nil // Wait for the probe, which must not write after the node has stopped.
			continue
		case <-d.failed:
			return
		case err := <-probing:
			if probing = nil; err != nil && !isShortage(err) && d.mayGiveUp() {
				d.Fail(err)
			} else {
				d.setProblem(err)
			}
			continue
		case <-tick.C:
		}
		probed, stalled = probed+time.Second, stalled+time.Second
		if !d.IsStalled() {
			stalled = 0
		}
		silent := stalled
		if probing != nil {
			silent = max(silent, probed)
		}
		switch {
		case silent >= d.set.opt.HangTimeout && d.mayGiveUp():
			d.Fail(d.hangError())
		case probing != nil && probed >= slowProbe:
			d.setProblem(ErrStalled)
		case probing == nil && probed >= probeTicks*time.Second:
			result := make(chan error, 1)
			probing, probed = result, 0
			go func() { result <- d.probe() }()
		}
	}
}

// mayGiveUp reports whether a failed probe takes the directory offline.
func (d *Dir) mayGiveUp() bool { return len(d.set.All) > 1 || !d.set.opt.MustStay() }

// Problem returns why the last probe has failed, or ErrStalled while one takes too long. It returns nil if the
// disk writes and syncs. It does not ask the disk.
func (d *Dir) Problem() error {
	if err := d.problem.Load(); err != nil {
		return *err
	}
	return nil
}

// setProblem logs on another goroutine, because the node's log may be on the disk that hangs.
func (d *Dir) setProblem(err error) {
	was, log := d.Problem(), d.set.opt.Logger
	d.problem.Store(&err)
	switch {
	case err != nil && was == nil:
		go log.Warn("a test write to a log directory failed or takes long; check its disk", slog.String("dir", d.Path), slog.Any("err", err))
	case err == nil && was != nil:
		go log.Info("a log directory accepts writes again", slog.String("dir", d.Path))
	}
}

func (d *Dir) hangError() error {
	return fmt.Errorf("%w: it did not respond for %v (%s)", ErrStalled, d.set.opt.HangTimeout, config.DirHangTimeout)
}

// GiveUpAfterTimeout runs do, and takes the directory offline if meanwhile no call to its disk returns for as long
// as a hang takes. It is for work at a time when Watch does not run.
func (d *Dir) GiveUpAfterTimeout(do func()) {
	if d.detach {
		done := make(chan struct{})
		defer close(done)
		go d.failIfSilent(done)
	}
	do()
}

func (d *Dir) failIfSilent(done <-chan struct{}) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for silent, seen := time.Duration(0), d.returns.Load(); silent < d.set.opt.HangTimeout; {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		silent += time.Second
		if now := d.returns.Load(); now != seen {
			silent, seen = 0, now
		}
	}
	d.Fail(d.hangError())
}

// probe writes and syncs one byte.
func (d *Dir) probe() (err error) {
	// A disk that was unmounted leaves an empty directory, which could be written.
	if _, err := d.set.FS.Stat(filepath.Join(d.Path, "meta.properties")); err != nil {
		return err
	}
	f, err := d.set.FS.OpenFile(filepath.Join(d.Path, probeName), os.O_CREATE|os.O_WRONLY, vfs.FileMode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.WriteAt([]byte{'\n'}, 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	// The byte has its block already, so it also fits on a full disk.
	if total, usable, err := vfs.DiskUsage(d.set.FS, d.Path); err == nil && total > 0 && usable == 0 {
		return syscall.ENOSPC
	}
	if inodes := vfs.InodesAt(d.set.FS, d.Path); inodes.Total > 0 && inodes.Free == 0 {
		return ErrNoInodes
	}
	return nil
}

// ErrNoInodes is the Problem of a disk that can hold no more files. vfs.IsNoSpace is true for it.
var ErrNoInodes = fmt.Errorf("no inode is free: %w", syscall.ENOSPC)

// isBadSector reports whether the error of a read is about that place only, because the disk still takes a write. The
// scrub repairs such a place. If it took the directory offline instead, it would do so again after each start.
func (d *Dir) isBadSector(err error) bool {
	if !d.watched.Load() || !errors.Is(err, syscall.EIO) {
		return false
	}
	err = d.probe()
	return err == nil || isShortage(err)
}

func isOneOf(err error, list ...syscall.Errno) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && slices.Contains(list, errno)
}

// isShortage reports whether err only says that something has run out. The disk works.
func isShortage(err error) bool {
	return vfs.IsNoSpace(err) || isOneOf(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM)
}

// isBrokenDisk reports whether err is about the disk or its mount, and not about one file.
func isBrokenDisk(err error) bool {
	return isOneOf(err, syscall.EIO, syscall.EROFS, syscall.ENODEV, syscall.ENXIO, syscall.ESTALE, syscall.ENOTCONN)
}

package logdir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/moldau-broker/moldau/protocol/config"
)

// probeName is the file that a probe writes. Apache Kafka ignores it.
const probeName = ".moldau_probe"

// probeTicks is the number of seconds between two probes. It adds to the time until a hang is noticed.
const probeTicks = 2

// Watch probes each directory until ctx ends, so that an idle disk is found out before it must lead. It
// returns at once on a node with one directory.
func (s *Set) Watch(ctx context.Context) {
	if s.Metadata.detach {
		s.Each(s.All, func(_ int, d *Dir) { d.watch(ctx) })
	}
}

func (d *Dir) watch(ctx context.Context) {
	d.watched.Store(true)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	// Count ticks and not the clock. A process that was paused then does not blame its disks.
	var probing chan error
	var probed, stalled time.Duration // Since the last probe began, and since the directory has stalled.
	for {
		select {
		case <-ctx.Done():
			if probing != nil {
				d.GiveUpAfterTimeout(func() { <-probing }) //nolint:errcheck // The node stops, and only waits for the probe to end.
			}
			return
		case <-d.failed:
			return
		case err := <-probing:
			if probing = nil; err != nil && !isShortage(err) {
				d.Fail(err)
			}
			continue
		case <-tick.C:
		}
		probed, stalled = probed+time.Second, stalled+time.Second
		if !d.IsStalled() {
			stalled = 0
		}
		switch limit := d.set.opt.HangTimeout; {
		case probing != nil && probed >= limit, stalled >= limit:
			d.Fail(d.hangError())
		case probing == nil && probed >= probeTicks*time.Second:
			result := make(chan error, 1)
			probing, probed = result, 0
			go func() { result <- d.probe() }()
		}
	}
}

func (d *Dir) hangError() error {
	return fmt.Errorf("%w: it gave no answer for %v (%s)", ErrStalled, d.set.opt.HangTimeout, config.DirHangTimeout)
}

// GiveUpAfterTimeout runs do, and takes the directory offline if that takes as long as a hang. It is for
// short work at a time when Watch does not run.
func (d *Dir) GiveUpAfterTimeout(do func()) {
	if d.detach {
		defer time.AfterFunc(d.set.opt.HangTimeout, func() { d.Fail(d.hangError()) }).Stop()
	}
	do()
}

// probe writes and syncs one byte.
func (d *Dir) probe() (err error) {
	// A disk that was unmounted leaves an empty directory, which could be written.
	if _, err := d.set.FS.Stat(filepath.Join(d.Path, "meta.properties")); err != nil {
		return err
	}
	f, err := d.set.FS.OpenFile(filepath.Join(d.Path, probeName), os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.WriteAt([]byte{'\n'}, 0); err != nil {
		return err
	}
	return f.Sync()
}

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

// IsNoSpace reports whether a write failed because a disk or a quota is full.
func IsNoSpace(err error) bool { return isOneOf(err, syscall.ENOSPC, syscall.EDQUOT) }

// isShortage reports whether err only says that something has run out. The disk works.
func isShortage(err error) bool {
	return IsNoSpace(err) || isOneOf(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM)
}

// isBrokenDisk reports whether err is about the disk or its mount, and not about one file.
func isBrokenDisk(err error) bool {
	return isOneOf(err, syscall.EIO, syscall.EROFS, syscall.ENODEV, syscall.ENXIO, syscall.ESTALE, syscall.ENOTCONN)
}

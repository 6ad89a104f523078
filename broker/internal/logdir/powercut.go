package logdir

import (
	"bytes"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/moldau-broker/moldau/logstore/sidefile"
)

// The store knows of a power cut only at the first start after it. A partition may get its next leader several starts
// later, and that leader must still know. This file carries the news from one start to the next.

// powerCutName is the file that exists while Dir.HadPowerCut is true. It has the FlushRule that held at each of the cuts. Apache Kafka ignores it.
const powerCutName = ".moldau_power_cut"

// NotePowerCut must run before the store has loaded its logs, because the store then forgets the power cut.
func (d *Dir) NotePowerCut() {
	path := filepath.Join(d.Path, powerCutName)
	safe, exists := d.readFlushRule(powerCutName)
	if !exists && !d.Store.MayHaveLostWrites() {
		return
	}
	var err error
	if d.Store.MayHaveLostWrites() {
		last, _ := d.readFlushRule(flushRuleName)
		if exists {
			last = last.intersect(safe)
		}
		if !exists || !bytes.Equal(last.encode(), safe.encode()) {
			safe, err = last, sidefile.Write(d.set.FS, path, last.encode())
		}
	}
	d.powerCut.Store(&safe)
	if err != nil { // A full disk must not prevent the start that frees it.
		d.set.opt.Logger.Warn("a power cut could not be noted; do not restart this node until all partitions have a leader",
			slog.String("path", path), slog.Any("err", err))
	}
}

// HadPowerCut reports whether the directory may have lost writes since the last call of ForgetPowerCut, in any run.
func (d *Dir) HadPowerCut() bool { return d.powerCut.Load() != nil }

// MayHaveLostCommits reports whether such a power cut has hit a topic while it did not have flush.messages=1.
func (d *Dir) MayHaveLostCommits(topic string) bool {
	safe := d.powerCut.Load()
	return safe != nil && !safe.covers(topic)
}

// ForgetPowerCut says that no replica needs the news any more. If it fails, HadPowerCut stays true.
func (d *Dir) ForgetPowerCut() {
	if err := d.set.FS.Remove(filepath.Join(d.Path, powerCutName)); err == nil || errors.Is(err, fs.ErrNotExist) {
		d.powerCut.Store(nil)
	}
}

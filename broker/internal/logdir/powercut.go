package logdir

import (
	"log/slog"

	"github.com/moldau-broker/moldau/logstore"
)

// The store knows of a power cut only at the first start after it. A partition may get its next leader several starts
// later, and that leader must still know. The fact logstore.MayBeShort carries the news from one start to the next. Its
// value is the FlushRule that held at each of the power cuts.

// NotePowerCut must run before the store has loaded its logs, because the store then forgets the power cut.
func (d *Dir) NotePowerCut() {
	safe, exists := d.readFlushRule(logstore.MayBeShort)
	if d.Store.MayHaveLostWrites() {
		last, _ := d.readFlushRule(logstore.FlushedTopics)
		if exists {
			last = last.intersect(safe)
		}
		safe, exists = last, true
		if err := d.Store.SetFact(logstore.MayBeShort, safe.encode()); err != nil { // A full disk must not prevent the start that frees it.
			d.set.opt.Logger.Warn("a power cut could not be noted; do not restart this node until all partitions have a leader",
				slog.String("dir", d.Path), slog.Any("err", err))
		}
	}
	if exists {
		d.powerCut.Store(&safe)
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
	if d.Store.DeleteFact(logstore.MayBeShort) == nil {
		d.powerCut.Store(nil)
	}
}

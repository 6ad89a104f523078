package logdir

import (
	"log/slog"

	"github.com/moldau-broker/moldau/logstore"
)

// A power cut can take committed records if the node ran with moldau.log.sync=false, or if the write-ahead log is corrupt.
// The store knows that only at the first start after it. A partition may get its next leader several starts later, and that
// leader must still know. The fact logstore.MayBeShort carries the news from one start to the next.

// NotePowerCut must run before the store has loaded its logs, because the store then forgets the power cut.
func (d *Dir) NotePowerCut() {
	_, wasNoted := d.Store.Fact(logstore.MayBeShort)
	d.mayBeShort.Store(wasNoted || d.Store.MayHaveLostCommits())
	if !d.Store.MayHaveLostCommits() {
		return
	}
	if err := d.Store.SetFact(logstore.MayBeShort, nil); err != nil { // A full disk must not prevent the start that frees it.
		d.set.opt.Logger.Warn("a power cut could not be noted; do not restart this node until all partitions have a leader",
			slog.String("dir", d.Path), slog.Any("err", err))
	}
}

// MayHaveLostCommits reports whether a power cut may have taken committed records since the last call of ForgetPowerCut,
// in any run.
func (d *Dir) MayHaveLostCommits() bool { return d.mayBeShort.Load() }

// ForgetPowerCut says that no replica needs the news any more. If it fails, MayHaveLostCommits stays true.
func (d *Dir) ForgetPowerCut() {
	if d.Store.DeleteFact(logstore.MayBeShort) == nil {
		d.mayBeShort.Store(false)
	}
}

package tiering

import (
	"math"
	"time"

	"github.com/moldau-broker/moldau/logstore/remote/manifest"
)

// backupHold is what a leader has learned about the restore points of a backup. At first it permits no deletion.
//
// A later restore point needs nothing that was deleted before its round began. So the leader notes its log start, and waits for an
// answer that covers all earlier rounds. What the answer permits then holds for good.
type backupHold struct {
	below int64 // No restore point needs a segment that ends at or below it.
	none  bool  // No restore point needs any segment.
	purge bool  // Facts.Purge, for which none holds.

	asked time.Time // Zero unless a question is open.
	start int64     // The log start offset at that time.
}

// updateHold asks the backup only while a deletion waits. The caller holds partitionBucket.mu.
func (p *Partition) updateHold(lead *leadership, f manifest.Facts) manifest.Hold {
	opt, h := &p.service.opt, &lead.hold
	if opt.Needed == nil {
		return manifest.Hold{}
	}
	if h.purge != f.Purge {
		*h = backupHold{below: h.below, purge: f.Purge}
	}
	if lead.writer.IsHeld() {
		if h.asked.IsZero() {
			h.asked, h.start = opt.Now(), f.Start
		}
		if lowest, ok := opt.Needed(p.log.TopicID(), p.Index(), h.asked); ok {
			h.below, h.none, h.asked = min(lowest, h.start), lowest == math.MaxInt64, time.Time{}
		}
	}
	return manifest.Hold{Any: !h.none, Below: h.below, Limited: true}
}

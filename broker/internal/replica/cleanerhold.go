package replica

import (
	"math"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/logstore/compact"
)

// This file has what a replica and the cleaner of its log must know of each other.

// cleanerHold tells the cleaner what others still need.
func (p *Partition) cleanerHold(now time.Time) (h compact.Hold) {
	h.Unread, h.ReaderWait = p.opt.readerHold(p.Dir(), p.topic, p.number)
	p.owner.Lock()
	defer p.owner.Unlock()
	isKeptForMirror := false
	h.End = math.MaxInt64
	if m := p.mirror.Load(); m != nil {
		h.End, isKeptForMirror = m.cleanEnd(), m.keepsDeletions(now)
	}
	switch hold := p.owner.state.DeletionHold(now, time.UnixMilli(p.deletions.lastCopyReadMs.Load())); {
	case hold == state.FullHold:
		h.Deletions = math.MaxInt64
	case hold == state.BoundedHold, now.UnixMilli() < p.deletions.untilMs.Load(), isKeptForMirror:
		h.Deletions = p.opt.Timing.CompactionHold
	}
	return h
}

package replica

import (
	"context"
	"log/slog"
	"math"
	"time"

	"github.com/moldau-broker/moldau/broker/internal/replica/state"
	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/compact"
)

// This file has what a replica and the cleaner of its log must know of each other.

// KeepDeletionsUntil makes the cleaner keep tombstones and markers as for an absent replica, and returns the previous
// time. The backup calls it while it catches up.
func (p *Partition) KeepDeletionsUntil(t time.Time) (previous time.Time) {
	return time.UnixMilli(p.keepDeletionsMs.Swap(t.UnixMilli()))
}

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
	switch hold := p.owner.state.DeletionHold(now, time.UnixMilli(p.lastCopyReadMs.Load())); {
	case hold == state.FullHold:
		h.Deletions = math.MaxInt64
	case hold == state.BoundedHold, now.UnixMilli() < p.keepDeletionsMs.Load(), isKeptForMirror:
		h.Deletions = p.opt.Timing.CompactionHold
	}
	return h
}

// horizonAfterRead returns ReadResult.Horizon for a read at an offset. before is the log's horizon from before the read.
func (p *Partition) horizonAfterRead(offset int64, before compact.Horizon) compact.Horizon {
	h := p.log.Horizon()
	if offset >= h.Values {
		return compact.Horizon{}
	}
	if h.Removals != before.Removals {
		h.Removals = compact.RemovalInProgress
	}
	return h
}

// limitHorizonLocked runs before the first append of a leader epoch.
func (p *Partition) limitHorizonLocked() {
	if p.owner.state.IsIncomplete() {
		p.opt.Logger.LogAttrs(context.Background(), slog.LevelError,
			"replica was elected without all records that compaction had seen, so keys whose newest value is lost may lack their older value too",
			p.LogAttrs(slog.Int64("log_end", p.LogEndOffset()), slog.Int64("compacted_to", p.log.Horizon().Values), runbook.RecordsCutOff.Attr())...)
	}
	if err := p.log.LimitHorizon(); err != nil {
		_ = p.handleLogErrorLocked(err)
	}
}

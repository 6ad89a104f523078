package logstore

import (
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/checkpoint"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
)

// The first offset on disk comes from log-start-offset-checkpoint, which is outside the log's directory. If that directory is an
// older copy, its tieredName lacks the leader epochs of the records that have left the disk since. Its last epoch would seem to
// cover them, and a leader would take these records in the bucket for another history.

// epochGap is a range of offsets in the bucket whose leader epochs the replica does not know. The zero value is no gap.
type epochGap struct{ from, end int64 }

// catchUpTiered makes tieredName reach up to the offset start, at which the disk will begin. It takes the epochs from the
// segments if they reach that offset, and otherwise notes a gap. A load must call it before it drops these segments or their
// epochs, because nothing shows afterwards that the file is old.
func (l *Log) catchUpTiered(segs []*segment.Segment, start int64) error {
	if start == 0 || len(segs) > 0 && segs[0].BaseOffset() >= start {
		return nil
	}
	data, err := l.dir.ReadFile(tieredName)
	if err != nil {
		return err
	}
	t, ok := decodeTiered(data)
	last, hasEpochs := t.epochs.Latest()
	if !ok || !hasEpochs || t.start >= start {
		return nil
	}
	var base, end int64
	if n := len(segs); n > 0 {
		base = segs[0].BaseOffset()
		if end, err = segs[n-1].ScanForEndOffset(); err != nil {
			return err
		}
	}
	known := start
	if end < start { // Not up to end, because a truncation may have replaced these records after the copy was made.
		known = max(base, last.Start+1)
	}
	for _, e := range l.mu.epochs {
		if e.Epoch > last.Epoch && last.Start < e.Start && e.Start < known {
			t.epochs.Assign(e.Epoch, e.Start)
		}
	}
	if known < start && t.gap.end < start { // A load that was killed may have noted the gap already.
		if t.gap.end > 0 {
			known = min(known, t.gap.from)
		}
		t.gap = epochGap{known, start}
	}
	if next := encodeTiered(t); !slices.Equal(next, data) {
		return l.dir.ReplaceFile(tieredName, next)
	}
	return nil
}

// fillGap takes the epochs of the gap from a confirmed ledger.
func (t *tieredState) fillGap(ofLedger []EpochEntry) {
	filling := toEpochList(ofLedger)
	filling.TruncateFromEnd(t.gap.end)
	filling.TruncateFromStart(t.gap.from)
	t.epochs, t.gap = toEpochList(t.gap.replace(t.epochs, filling)), epochGap{}
}

// replace returns a list that has other entries in place of those that begin in the gap.
func (g epochGap) replace(epochs, by checkpoint.LeaderEpochList) []EpochEntry {
	before, upToEnd := epochs, epochs
	before.TruncateFromEnd(g.from)
	upToEnd.TruncateFromEnd(g.end)
	return slices.Concat(before, by, epochs[len(upToEnd):])
}

// HasEpochGap reports whether the replica waits for a ledger to tell it the leader epochs of some offsets after known ones.
func (l *Log) HasEpochGap() bool {
	t := l.tiered.state.Load()
	return t != nil && t.gap.end > t.start
}

// KnownEpochs is Epochs for a comparison with the bucket. An entry with the epoch -1 stands for offsets whose epochs are unknown.
func (l *Log) KnownEpochs() []EpochEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.tiered.state.Load()
	if t == nil {
		return l.mu.epochs.Clone()
	}
	all := l.joinEpochsLocked(t, t.start)
	// An epoch that has records on both sides of the gap also has all between them.
	isBridged := l.EndOffset() > t.gap.end && all.EpochForOffset(t.gap.end) == all.EpochForOffset(max(t.gap.from-1, t.start))
	if t.gap.end <= t.start || isBridged {
		return all.Clone()
	}
	return t.gap.replace(all, []EpochEntry{{Epoch: -1, Start: t.gap.from}})
}

package tablestest

import (
	"slices"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/checkedread/position"
	"github.com/moldau-broker/moldau/internal/client"
)

// This file has compaction in the simulation. A plain batch may have the keys of an earlier one. Each replica compacts at
// its own pace, so an election can bring a batch back, and an unclean one can make it count again.

// drawReplaced returns the batch whose keys the next one has, or nil.
func (s *sim) drawReplaced(l *simLog) *simBatch {
	if !s.isCompacted || l.count == 0 {
		return nil
	}
	if b := l.batches()[max(l.count-1-s.random.IntN(4), 0)]; !b.IsTransactional() {
		return b
	}
	return nil
}

// drawProgress draws how far a new leader has compacted, and its high watermark.
func (s *sim) drawProgress(l *simLog) {
	l.cleaned, l.lowCount, l.lowUntil = s.random.IntN(l.count+1), l.count-1-s.random.IntN(3), 0
	if l.lowCount > 0 && l.batches()[l.lowCount].BaseOffset() >= l.start && !l.batches()[l.lowCount].IsControl() && s.sometimes(2, "a low high watermark") {
		l.cleaned, l.lowUntil = l.count, s.now+s.random.Int64N(grace)
	}
}

func isReplaced(b *simBatch, in []*simBatch) bool {
	return slices.ContainsFunc(in, func(later *simBatch) bool { return later.replaces == b })
}

// hasRemoved reports whether compaction has removed a batch, and notes that an answer lacks it.
func (l *simLog) hasRemoved(b *simBatch) bool {
	if !isReplaced(b, l.batches()[:l.cleaned]) {
		return false
	}
	b.lackedAt = append(b.lackedAt, l.batches()[l.count-1])
	return true
}

// loseBehindGap sometimes lets a log lose all behind an answer with a gap. By chance a table is seldom there at that moment.
func (w world) loseBehindGap(leader checkedread.Leader, l *simLog, from int64, answer []client.FetchedBatch) {
	if len(answer) == 0 || answer[0].BaseOffset() <= from || w.g != w.live || l != w.g.logs[leader.Partition] {
		return
	}
	next := slices.IndexFunc(l.batches(), func(b *simBatch) bool { return b.BaseOffset() > answer[len(answer)-1].BaseOffset() })
	if next >= 0 && w.sometimes(8, "a loss behind a gap of compaction") {
		lost := l.count - next
		w.spawn(func(a *actor) {
			a.sleep(a.random.Int64N(60))
			a.elect(w.g, int(leader.Partition), leader.Broker, lost)
		})
	}
}

// mayHaveRevived reports whether a partition has lost a batch that it had when the table passed a removed one.
// A table does not know the keys, so it must stop then.
func (s *sim) mayHaveRevived(p int32, m *model) bool {
	return slices.ContainsFunc(m.passed[p], func(r readRecord) bool {
		return slices.ContainsFunc(r.batch.lackedAt, func(last *simBatch) bool { return !s.wasNeverLost(p, last) })
	})
}

// checkPassed requires that each record below an end which has no row is still replaced in a log, or lies in a named gap.
func (s *sim) checkPassed(p int32, m *model, l *simLog, end position.End) {
	for _, r := range m.passed[p] {
		if r.isInGap || r.offset < l.start || !slices.Contains(l.batches(), r.batch) || isReplaced(r.batch, l.batches()) {
			continue
		}
		if s.seen["a removed record that counts again"]++; r.offset < end.Offset {
			s.failf("T7", "partition %d goes on at %d, although the record %d counts again, and has no row", p, end.Offset, r.offset)
		}
	}
}

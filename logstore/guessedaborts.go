package logstore

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// If a transaction was open at a hole, and nothing shows how it has ended, a scan may take it for aborted. Its entry in the
// transaction index then says that it is a guess, so that no later start takes it for evidence. No reader passes such a
// transaction until the hole is repaired, or is given up and the transaction is named.

// abortJudge tells the guesses among the aborts that a replay of one segment finds.
type abortJudge struct {
	old      []producer.AbortedTxn // The segment's index from before the replay, or nil.
	holeFrom int64                 // Of the newest hole so far that may have had a marker.
	holes    []Hole                // The offsets of all holes so far in this segment.
	base     int64                 // Of this segment.
	isScan   bool                  // A scan may not know the holes of earlier segments. A patch has replayed them.
	// mayBeginLate has the producers without some of whose batches the old index was made. Their entries prove no earlier commit.
	mayBeginLate map[int64]bool
	// guesses are those of the old index, also if that is not trusted. Their hole may be forgotten.
	guesses []producer.AbortedTxn
	// before returns the segments that the replay has passed.
	before  func() []*segment.Segment
	markers map[int64]int64 // The offset of each producer's last marker in this segment.
}

// lastHoleFrom returns where the newest known hole of some segments begins, or 0.
func lastHoleFrom(segs []*segment.Segment) int64 {
	for _, seg := range slices.Backward(segs) {
		if holes := seg.Holes(); len(holes) > 0 {
			return holes[len(holes)-1].From
		}
	}
	return 0
}

func (j *abortJudge) pass(lost lostBatches) {
	j.holes = append(j.holes, Hole{From: lost.from, To: lost.to})
	if lost.doubt != noMarkers {
		j.holeFrom = lost.from
	}
}

// apply applies a batch to the producers' state, and returns the index entry that it makes, if any.
func (j *abortJudge) apply(p *producer.StateManager, b batch.Batch) (a producer.AbortedTxn, isAbort bool) {
	m, _ := ParseTxnMarker(b) // A marker that cannot be parsed ends nothing. That is no damage, because the checksum is valid.
	done := p.ApplyBatch(b, m)
	if m == nil {
		return a, false
	}
	if j.markers == nil {
		j.markers = map[int64]int64{}
	}
	defer func() { j.markers[b.ProducerID()] = b.BaseOffset() }()
	if !m.Abort {
		return a, false
	}
	old, isListed := j.find(b.ProducerID(), b.BaseOffset())
	if done == nil { // Holes have all its records. A repair may bring them back, and the producer's transaction before it has ended.
		if !isListed || !j.beganInHole(old) {
			return a, false
		}
		old.LastStable = min(old.LastStable, old.Last+1)
		for _, e := range p.ListProducers() {
			if e.TxnFirst >= 0 { // It may end as a guess, and a search must get as far.
				old.LastStable = min(old.LastStable, e.TxnFirst)
			}
		}
		return old, true
	}
	a = done.ToAbortedTxn()
	wasGuess := slices.ContainsFunc(j.guesses, func(g producer.AbortedTxn) bool { return g.Last == a.Last })
	switch spansHole := a.First < j.holeFrom; {
	case spansHole && isListed && (old.First <= a.First || old.First >= j.holeFrom && !j.mayBeginLate[a.ProducerID]): // The entry is older than the hole, or a guess.
		if old.First < a.First && (old.IsGuess() || !j.beganInHole(old)) {
			old.First = a.First
		}
		old.LastStable = min(old.LastStable, a.LastStable)
		return old, true
	case spansHole && !j.isScan:
		return a.AsGuess(), true
	case spansHole, j.isScan && a.First < j.base && (wasGuess || isListed && old.First > a.First):
		for _, seg := range j.before() { // The state may have missed an abort, whose marker will be written again.
			_, _ = seg.ForEachAbortedTxn(a.First, math.MaxInt64, func(o producer.AbortedTxn) { // A reader meets the error, too.
				if o.ProducerID == a.ProducerID {
					a.First = min(o.Last+1, a.Last-1)
				}
			})
		}
		return a.AsGuess(), true
	case isListed && !old.IsGuess() && old.First < a.First && j.beganInHole(old):
		// If a repair brings its first records back, an entry that begins behind them would prove that they were committed.
		a.First, a.LastStable = old.First, min(old.LastStable, a.LastStable)
	}
	return a, true
}

// beganInHole reports whether an old entry begins in a hole that the replay has passed. It may have no checksum, so it must not
// reach over a marker of its producer.
func (j *abortJudge) beganInHole(old producer.AbortedTxn) bool {
	if last, ok := j.markers[old.ProducerID]; ok && last >= old.First {
		return false
	}
	if slices.ContainsFunc(j.holes, func(h Hole) bool { return h.From <= old.First && old.First < h.To }) {
		return true
	}
	// A start after a crash does not know the holes of earlier segments, so the batches must tell.
	segs := j.before()
	if len(segs) == 0 || old.First < segs[0].BaseOffset() || old.First >= j.base {
		return false
	}
	return !slices.ContainsFunc(segs[(&logState{segments: segs}).segmentIndexOf(old.First):], func(seg *segment.Segment) (isRefuted bool) {
		err := seg.ForEachValidBatch(0, seg.Size(), true, func(b batch.Batch, _ int64) (bool, error) {
			isRefuted = b.NextOffset() > old.First && (b.BaseOffset() <= old.First || b.IsControl() && b.ProducerID() == old.ProducerID)
			return !isRefuted, nil
		})
		return isRefuted || err != nil
	})
}

func (j *abortJudge) find(id, marker int64) (_ producer.AbortedTxn, found bool) {
	i, _ := slices.BinarySearchFunc(j.old, marker, func(a producer.AbortedTxn, last int64) int { return cmp.Compare(a.Last, last) })
	for ; i < len(j.old) && j.old[i].Last == marker; i++ { // Markers in a hole can share an offset.
		if j.old[i].ProducerID == id {
			return j.old[i], true
		}
	}
	return producer.AbortedTxn{}, false
}

// checkGuess returns a *DamagedError if a transaction counts as aborted only because of a hole that is not given up. It
// looks for that hole, because a start after a crash does not scan old segments.
func (l *Log) checkGuess(st *logState, a producer.AbortedTxn) error {
	for i := st.segmentIndexOf(a.First); i <= st.segmentIndexOf(a.Last); i++ {
		seg, size := st.segments[i], st.maxReadPositionInSegment(i, st.end)
		if !seg.NeedsCheck(0, size) {
			continue
		}
		if err := l.checkSegment(st, i, seg.BaseOffset(), size); err != nil && !errors.Is(err, errNewHole) {
			return err
		}
	}
	if d := l.damageIn(st, a.First, a.Last+1); l.isUndecided(d) {
		return d
	}
	return nil
}

// isUndecided is false for nil, and for a hole that SkipDamage has refused. Its guesses are named, and readers may go up to it.
func (l *Log) isUndecided(d *DamagedError) bool {
	refused := l.noRoom.Load()
	return d != nil && (refused == nil || refused.From != d.From)
}

// AwaitsRepairFrom reports whether the first hole from an offset on will still be repaired or given up.
func (l *Log) AwaitsRepairFrom(offset int64) bool { return l.isUndecided(l.DamageFrom(offset)) }

// noteGuessesAt names the guesses that were open at a hole of segs[0], before that is given up.
func (l *Log) noteGuessesAt(segs []*segment.Segment, h Hole) error {
	for _, seg := range segs {
		_, err := seg.ForEachAbortedTxn(h.From, math.MaxInt64, func(a producer.AbortedTxn) { // Older entries do not expect a guess.
			if a.IsGuess() && a.First < h.From {
				l.noteGuessedAbort(a.First, h.To)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) noteGuessedAbort(from, to int64) {
	for {
		old, guesses := l.guessed.Load(), []Hole{{From: from, To: to}}
		if old != nil && slices.Contains(*old, guesses[0]) {
			return
		} else if old != nil {
			guesses = append(guesses, *old...)
		}
		if l.guessed.CompareAndSwap(old, &guesses) {
			return
		}
	}
}

// GuessedAborts returns the offsets of the transactions that count as aborted only because their markers may have been in one
// of Lost, or in a hole that SkipDamage has refused. They may have been committed.
func (l *Log) GuessedAborts() []Hole {
	lost := l.Lost()
	if h := l.RefusedHole(); h != nil { // Readers get the records before it.
		lost = append(lost, *h)
	}
	return l.guessesAt(lost)
}

func (l *Log) guessesAt(lost []Hole) []Hole {
	guesses := l.guessed.Load()
	if guesses == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*guesses), func(g Hole) bool {
		return !slices.ContainsFunc(lost, func(h Hole) bool { return h.From < g.To && g.To <= h.To })
	})
}

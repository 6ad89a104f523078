package logstore

import (
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A start that finds a hole must guess which transactions began and ended in it. The guess goes into the transaction
// indexes and the producer snapshots of later segments, and into the state of the producers. So a patch replays the log
// from its first changed segment on, until it arrives at a snapshot that agrees. That is usually the next one.

// txnReplay is the progress of that replay.
type txnReplay struct {
	index int // The next segment of Patch.st.
	// state is that of the producers before this segment. It is nil if the log's own snapshots are right.
	state     *producer.StateManager
	holeFrom  int64            // See abortJudge.
	patched   map[int64]bool   // The producers that have batches in the copies.
	snapshots map[int64][]byte // The new snapshots, by offset.
	outdated  [][2]int64       // The old snapshots strictly between these offsets are wrong.
}

// replayTxns gives the copies their transaction indexes, and adds copies of the sealed segments whose index is wrong.
// It can be called again after Patch.st has got more segments.
func (p *Patch) replayTxns() error {
	r, segs := &p.txns, p.st.segments
	for ; r.index+1 < len(segs); r.index++ {
		seg, c := segs[r.index], p.findCopy(segs[r.index])
		if r.state == nil && c == nil {
			continue
		}
		if r.state == nil && !c.isFilled() && len(c.made[0].Holes()) > 0 {
			// A replay would have to guess, and the old index may be from before the damage.
			if index, isIntact, err := p.readOldIndex(seg); err != nil || isIntact {
				if err := errors.Join(err, addAbortedTxns(c.made[0], index)); err != nil {
					return err
				}
				continue
			}
		}
		if r.state == nil {
			if err := p.beginReplay(); err != nil {
				return err
			}
		}
		if err := p.replaySegmentOrCopy(seg, c); err != nil {
			return err
		}
		end := segs[r.index+1].BaseOffset()
		r.state.SetAppliedEndOffset(end)
		r.state.RemoveTxnsBelowHighWatermark(min(end, p.st.hw.Offset))
		r.outdated = append(r.outdated, [2]int64{seg.BaseOffset(), end})
		if !p.snapshotAgrees(end) {
			r.snapshots[end] = r.state.EncodeSnapshot()
		} else if (!p.log.MayBeCompacted() || p.hasReplayedAllChanges()) && !slices.ContainsFunc(segs[r.index+1:], hasGuesses) {
			r.state = nil
		}
	}
	return nil
}

// readOldIndex returns the transaction index of a segment of the log, or nothing if it is damaged.
func (p *Patch) readOldIndex(seg *segment.Segment) (index []producer.AbortedTxn, isIntact bool, _ error) {
	index, err := abortedTxnsOf(seg)
	if err != nil || !seg.TxnIndexIsIntact(p.log.store.now()) {
		return nil, false, errIfIndexMayReturn(seg, err)
	}
	return index, true, nil
}

// hasGuesses reports whether a segment's transaction index may depend on a hole, although its snapshot does not.
func hasGuesses(seg *segment.Segment) bool {
	index, err := abortedTxnsOf(seg)
	return err != nil || slices.ContainsFunc(index, producer.AbortedTxn.IsGuess)
}

// hasReplayedAllChanges reports whether the replay of a compacted log has passed all copies, and the ends of the
// transactions in them. A snapshot is older than the compaction, which may have removed the index entry of such a
// transaction together with its records. The patch can bring some of these back.
func (p *Patch) hasReplayedAllChanges() bool {
	return p.copies[len(p.copies)-1].index <= p.txns.index &&
		!slices.ContainsFunc(p.txns.state.ListProducers(), func(e producer.SnapshotEntry) bool { return 0 <= e.TxnFirst && e.TxnFirst < p.replacedTo })
}

// beginReplay rebuilds the state of the producers before the next segment.
func (p *Patch) beginReplay() error {
	l, r := p.log, &p.txns
	if r.patched == nil {
		r.patched, r.snapshots = map[int64]bool{}, map[int64][]byte{}
	}
	r.state = producer.New(l.config.Load().ProducerIDExpiry)
	from := r.index
	if l.MayBeCompacted() {
		from = 0 // A snapshot may have an open transaction whose marker has been removed since.
	}
	for ; from >= 0; from-- {
		base := p.st.segments[from].BaseOffset()
		if entries, err := l.readProducerSnapshot(base); err == nil && !l.MayBeCompacted() {
			r.state.LoadSnapshot(entries, base, l.store.now().UnixMilli())
			break
		} else if err != nil && from == 0 && !l.MayBeCompacted() && !isLostSnapshot(err) {
			return err // No batches can take the place of the first snapshot.
		}
	}
	r.holeFrom = max(r.holeFrom, lastHoleFrom(p.uncopied(p.st.segments[:max(from, 0)])))
	for _, seg := range p.st.segments[max(from, 0):r.index] {
		for _, m := range p.replacementOf(seg) {
			if _, err := p.replaySegment(m, seg, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// segmentsAround returns the segments that will lie before one of the log or of the patch, and those from it on.
func (p *Patch) segmentsAround(next *segment.Segment) (before, from []*segment.Segment) {
	var segs []*segment.Segment
	for _, seg := range p.st.segments {
		segs = append(segs, p.replacementOf(seg)...)
	}
	i := (&logState{segments: segs}).segmentIndexOf(next.BaseOffset())
	return segs[:i], segs[i:]
}

// replacementOf returns the segments of a copy, or else seg itself.
func (p *Patch) replacementOf(seg *segment.Segment) []*segment.Segment {
	if c := p.findCopy(seg); c != nil {
		return c.made
	}
	return []*segment.Segment{seg}
}

func (p *Patch) uncopied(segs []*segment.Segment) []*segment.Segment {
	return slices.DeleteFunc(slices.Clone(segs), func(seg *segment.Segment) bool { return p.findCopy(seg) != nil })
}

// replaySegmentOrCopy replays the next segment, or its copy c if that is not nil.
func (p *Patch) replaySegmentOrCopy(seg *segment.Segment, c *segmentCopy) error {
	if c == nil {
		aborted, err := p.replaySegment(seg, seg, false)
		index, unread := abortedTxnsOf(seg)
		if err != nil || unread == nil && slices.Equal(aborted, index) {
			return err
		}
		if c, err = p.newCopy(p.txns.index); err != nil {
			return err
		}
		c.hasNewIndex = unread != nil || !seg.TxnIndexIsIntact(p.log.store.now())
		if err := c.finish(); err != nil {
			return err
		}
		return addAbortedTxns(c.made[0], aborted)
	}
	for i, made := range c.made {
		if i > 0 {
			p.txns.snapshots[made.BaseOffset()] = p.txns.state.EncodeSnapshot()
		}
		aborted, err := p.replaySegment(made, seg, c.isFilled())
		if err != nil {
			return err
		}
		if err := addAbortedTxns(made, aborted); err != nil {
			return err
		}
	}
	return nil
}

func addAbortedTxns(seg *segment.Segment, aborted []producer.AbortedTxn) error {
	for _, a := range aborted {
		if err := seg.AddAbortedTxn(a); err != nil {
			return err
		}
	}
	return nil
}

// replaySegment applies the batches of seg to the state, and returns its transaction index. The index of old is the
// evidence for the markers in holes.
func (p *Patch) replaySegment(seg, old *segment.Segment, patched bool) (aborted []producer.AbortedTxn, err error) {
	r := &p.txns
	judge := abortJudge{holeFrom: r.holeFrom, base: seg.BaseOffset()}
	if p.putBack != nil {
		judge.mayBeginLate = r.patched
	}
	judge.before = func() []*segment.Segment {
		before, _ := p.segmentsAround(seg)
		return before
	}
	oldIndex, isIndexIntact, err := p.readOldIndex(old)
	if err != nil {
		return nil, err
	}
	if isIndexIntact {
		judge.old = oldIndex
	} else if c := p.findCopy(old); c != nil {
		c.hasNewIndex = true
	}
	apply := func(b batch.Batch, _ int64) (bool, error) {
		if a, isAbort := judge.apply(r.state, b); isAbort {
			aborted = append(aborted, a)
		}
		if patched && b.ProducerID() >= 0 {
			r.patched[b.ProducerID()] = true
		}
		return true, nil
	}
	pos := int64(0)
	for _, h := range seg.Holes() {
		if err := seg.ForEachValidBatch(pos, h.Position, false, apply); err != nil {
			return nil, p.explain(old, err)
		}
		// A guess was made for the whole hole. It may reach over a marker that this patch brings back, or end on a record.
		whole, guessed := findHoleAround(old, h), map[int64]bool{}
		index := slices.DeleteFunc(slices.Clone(judge.old), func(a producer.AbortedTxn) bool {
			isVoid := a.IsGuess() && whole.From <= a.Last && a.Last < whole.To && h.To-h.From < whole.To-whole.From
			guessed[a.ProducerID] = guessed[a.ProducerID] || isVoid
			return isVoid
		})
		lost, err := inspectHole(seg, h, index)
		if err != nil {
			return nil, err
		}
		// If a scan has rebuilt it, or files are missing, the index knows nothing of the transactions that this patch brings back.
		isRebuilt := len(index) < len(judge.old) || p.log.isUnindexed(old)
		isUnindexed := lost.doubt != noMarkers && h.SizeBytes > 0 && (isRebuilt || whole.SizeBytes == 0)
		switch {
		case h.Skipped: // SkipDamage has written all its markers. No marker would end a further abort.
			lost.doubt = noMarkers
		case isUnindexed:
			lost.doubt = abortAll
		case isIndexIntact && h.SizeBytes > 0: // Also if it is empty. It has the aborts that a scan has assumed.
			lost.doubt = min(lost.doubt, leaveOpen)
		}
		// The patch replaces the snapshots, so they are no evidence.
		at := holeSite{Hole: h, segs: slices.Concat([]*segment.Segment{seg}, p.st.segments[p.st.segmentIndexOf(old.BaseOffset())+1:]), sizeBytes: seg.Size()}
		if lost.doubt == abortAll {
			patchedAt := at // A batch that this patch brings back may show it. The copies have no indexes yet, so the others use at.
			_, patchedAt.segs = p.segmentsAround(seg)
			if lost.wentOn, err = p.log.whoWentOn(patchedAt, r.state.ListProducers()); err != nil {
				return nil, err
			}
			for id, isGuessed := range guessed { // The scan may have known more.
				lost.wentOn[id] = lost.wentOn[id] || isGuessed
			}
		}
		if !isRebuilt {
			producers := slices.DeleteFunc(r.state.ListProducers(), func(e producer.SnapshotEntry) bool { return judge.mayBeginLate[e.ProducerID] })
			if lost.commits, err = whoCommitted(at, lost, lost.doubt == leaveOpen, producers); err != nil {
				return nil, err
			}
		}
		if err := lost.addLaterAborts(at); err != nil {
			return nil, err
		}
		judge.pass(lost)
		r.holeFrom = judge.holeFrom
		for _, m := range p.log.lostMarkers(lost, r.state.ListProducers()) {
			_, _ = apply(m, 0) // It cannot fail.
		}
		pos = h.Position + h.SizeBytes
	}
	if err := seg.ForEachValidBatch(pos, seg.Size(), false, apply); err != nil {
		return nil, p.explain(old, err)
	}
	return aborted, nil
}

// findHoleAround returns the hole of a segment of which a patch has left h.
func findHoleAround(seg *segment.Segment, h Hole) Hole {
	if i := slices.IndexFunc(seg.Holes(), func(o Hole) bool { return o.From <= h.From && h.To <= o.To }); i >= 0 {
		return seg.Holes()[i]
	}
	return h
}

// snapshotAgrees reports whether the log's producer snapshot at an offset has what the replay has found.
func (p *Patch) snapshotAgrees(offset int64) bool {
	stored, err := p.log.readProducerSnapshot(offset)
	relevant := func(list []producer.SnapshotEntry) []producer.SnapshotEntry {
		return slices.DeleteFunc(list, func(e producer.SnapshotEntry) bool { return e.TxnFirst < 0 && !p.txns.patched[e.ProducerID] })
	}
	stored, replayed := relevant(stored), relevant(p.txns.state.ListProducers())
	return err == nil && len(stored) == len(replayed) && !slices.ContainsFunc(stored, func(e producer.SnapshotEntry) bool {
		have, ok := p.txns.state.LookupProducer(e.ProducerID)
		return !ok || have.TxnFirst != e.TxnFirst || have.Epoch != e.Epoch || have.LastOffset != e.LastOffset
	})
}

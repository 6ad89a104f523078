package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// The scan of a start builds the transaction index of a segment again. The old index is the only evidence for the markers in
// a hole, and counts only with its checksum in the list of segments. A start can be killed at any moment, so:
//
//  1. The scan keeps the new index in memory.
//  2. The list gets the new checksum beside the old one. A start accepts either.
//  3. A rename replaces the index.
//  4. The list loses the old checksum when the log is loaded.

// segmentReplay applies the batches of a scan to the producers' state, and collects the segment's new transaction index.
type segmentReplay struct {
	seg   *segment.Segment
	state *producer.StateManager
	judge abortJudge

	old, rebuilt []producer.AbortedTxn // old is nil if its checksum is wrong.

	isOldChecked bool
	hadNoAborts  bool // An empty old index is the truth.
	hasBadSector bool // In the old index.
	lacksFiles   bool // See holeSite.
}

// beginReplay reads the old index of segs[i].
func (l *Log) beginReplay(segs []*segment.Segment, i int, known *earlierState, state *producer.StateManager) (*segmentReplay, error) {
	seg, holeFrom := segs[i], lastHoleFrom(segs[:i])
	// An index with a right checksum is true, also if it names records that a forgotten hole has taken.
	r := &segmentReplay{seg: seg, state: state, isOldChecked: isListed(seg, known.sums), hadNoAborts: known.hadNoAborts(seg)}
	index, err := abortedTxnsOf(seg)
	wrongSum := known.wrongSums[seg.BaseOffset()]
	switch {
	case err == nil && errIfUnreadable(wrongSum) != nil:
		return nil, wrongSum
	case err != nil && (!hasBadSector(seg, err) || known.lossAfter(segs, i) != nil || holeFrom > 0 || !l.isWhole(segs, i)):
		return nil, err
	case err != nil:
		index, r.hasBadSector = nil, true // The batches tell all.
	case wrongSum == nil:
		r.old = index
	}
	r.judge = abortJudge{
		old: r.old, holeFrom: holeFrom, isScan: true, base: seg.BaseOffset(),
		guesses: slices.DeleteFunc(slices.Clone(index), func(a producer.AbortedTxn) bool { return !a.IsGuess() }),
		before:  func() []*segment.Segment { return segs[:i] },
	}
	if holeFrom > 0 {
		return r, r.checkOldIndex(holeSite{segs: segs[i:], sizeBytes: seg.Size()})
	}
	return r, nil
}

// announceScan comes before the scan of a synced segment. If that has neither a transaction index nor a line in the list, it gets a
// line with a wrong checksum. After a kill, its new offset index would otherwise make it look like a segment without aborts.
func (l *Log) announceScan(seg *segment.Segment, known *earlierState) {
	if l.topic == metadataTopic || seg.Size() == 0 || seg.HasAbortedTxns() || isListed(seg, known.sums) || known.hadNoAborts(seg) {
		return
	}
	if err := l.addToSegmentList(fmt.Appendf(nil, segmentLineFormat, seg.BaseOffset(), seg.Size(), 1)); err != nil {
		l.store.logger.Warn("the scan of a segment is not noted on disk; do not interrupt this start", slog.String("path", seg.DataFilePath()), slog.Any("err", err))
	}
}

// isWhole reports whether segs[i] has only valid batches, up to the next segment.
func (l *Log) isWhole(segs []*segment.Segment, i int) bool {
	seg := segs[i]
	end, intact, err := seg.Check(seg.BaseOffset(), seg.Size(), seg.Size(), segment.NoBounds)
	return err == nil && intact && (i+1 == len(segs) || l.MayBeCompacted() || end == segs[i+1].BaseOffset())
}

func (r *segmentReplay) apply(b batch.Batch) {
	if a, isAbort := r.judge.apply(r.state, b); isAbort {
		r.rebuilt = append(r.rebuilt, a)
	}
}

// checkOldIndex forgets the old index unless it can be evidence. That reads the segment once more, so it waits for a hole.
func (r *segmentReplay) checkOldIndex(at holeSite) error {
	if r.isOldChecked {
		return nil
	}
	fits, err := at.fitsBatches(r.judge.old, r.state.ListProducers(), cmp.Or(r.judge.holeFrom, r.seg.BaseOffset()))
	if r.isOldChecked = true; !fits {
		r.judge.old = nil
	}
	return err
}

// storeTxnIndex ends a scan.
func (l *Log) storeTxnIndex(r *segmentReplay, known *earlierState) error {
	seg, content := r.seg, segment.EncodeTxnIndex(r.rebuilt)
	var lines []byte
	if (r.lacksFiles || len(r.judge.old) == 0 && !r.hadNoAborts) && l.markUnindexed(seg) {
		lines, known.hasNewIndexes = fmt.Appendf(lines, unindexedLineFormat, seg.BaseOffset()), true
	}
	if seg.HasTxnIndex(content) {
		seg.KeepTxnIndex(content)
		return nil
	}
	hasHoles := len(seg.Holes()) > 0 || r.judge.holeFrom > 0
	if isListed(seg, known.sums) {
		lines, known.hasNewIndexes = fmt.Appendf(lines, segmentLineFormat, seg.BaseOffset(), seg.Size(), content.Checksum()), true
	} else if !hasHoles && !r.hasBadSector { // Usual after a power cut, so it must be cheap. The next scan would find the same.
		// A stale index may be the only reason to scan a synced segment. Without it, the next start would believe the other indexes.
		if len(r.rebuilt) == 0 && seg.BaseOffset() < known.flushed {
			if err := seg.Sync(true); err != nil {
				return err
			}
		}
		return seg.OverwriteTxnIndex(content)
	}
	// With the new checksum, the next start may not scan this segment, so its other indexes must be complete.
	err := errors.Join(seg.Sync(true), l.dir.Sync())
	if err != nil {
		return err
	}
	if len(lines) > 0 {
		err = l.addToSegmentList(lines)
	}
	if err == nil {
		err = seg.ReplaceTxnIndex(content)
	}
	if !vfs.IsNoSpace(err) {
		return err
	}
	l.store.logger.Warn("the disk is full, so a transaction index is rebuilt in its place; do not interrupt this start", slog.String("path", seg.DataFilePath()))
	if r.hasBadSector { // It may refuse a write, too.
		if err := seg.OverwriteTxnIndex(nil); err != nil {
			return err
		}
	}
	return seg.OverwriteTxnIndex(content)
}

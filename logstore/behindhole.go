package logstore

import (
	"cmp"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file reads the log behind a hole, for what it tells about the transactions that were open there. See lostmarkers.go.

// holeSite is a hole, and the log behind it.
type holeSite struct {
	segment.Hole

	segs      []*segment.Segment // They begin with the segment of the hole.
	sizeBytes int64              // Of segs[0], which does not know it during a scan.
	snapshots []int64            // The offsets of producer snapshots that the log will go on using.
	// lacksFiles says that the hole reaches over the place of another segment, whose index is gone.
	lacksFiles bool
}

// bytesAfter returns the file positions of segs[i] that lie behind the hole.
func (at holeSite) bytesAfter(i int) (from, to int64) {
	if i == 0 {
		return at.Position + at.SizeBytes, at.sizeBytes
	}
	return 0, at.segs[i].Size()
}

// addLaterAborts adds the aborted transactions that begin before the end of a hole, and end in a later segment. A marker of
// their producer within them would make readers take the rest for committed. It must come after whoCommitted.
func (l *lostBatches) addLaterAborts(at holeSite) error {
	l.aborted = slices.Clip(l.aborted)
	for _, seg := range at.segs[1:] {
		more, err := seg.ForEachAbortedTxn(0, at.To, func(a producer.AbortedTxn) { l.aborted = append(l.aborted, a) })
		if err == nil && !more {
			break
		}
		if err := errIfIndexMayReturn(seg, err); err != nil {
			return err
		}
	}
	return nil
}

// newestProducersAfter returns the newest snapshot behind the start of a hole. It is nil only if there is none.
func (l *Log) newestProducersAfter(at holeSite) ([]producer.SnapshotEntry, error) {
	for _, offset := range slices.Backward(at.snapshots) {
		if offset <= at.From {
			break
		}
		if later, err := l.readProducerSnapshot(offset); err == nil {
			return append([]producer.SnapshotEntry{}, later...), nil
		} else if !isLostSnapshot(err) {
			return nil, err
		}
	}
	return nil, nil
}

// whoWentOn returns those of the producers with an open transaction at a hole that have ended a transaction since.
func (l *Log) whoWentOn(at holeSite, producers []producer.SnapshotEntry) (map[int64]bool, error) {
	open, wentOn := map[int64]producer.SnapshotEntry{}, map[int64]bool{}
	for _, e := range producers {
		if e.TxnFirst >= 0 {
			open[e.ProducerID] = e
		}
	}
	if later, err := l.newestProducersAfter(at); err != nil {
		return nil, err
	} else if later != nil {
		for id, e := range open {
			if !slices.ContainsFunc(later, func(o producer.SnapshotEntry) bool {
				return o.ProducerID == id && 0 <= o.TxnFirst && o.TxnFirst <= e.TxnFirst
			}) {
				wentOn[id] = true
			}
		}
	}
	for i := 0; i < len(at.segs) && len(wentOn) < len(open); i++ {
		from, to := at.bytesAfter(i)
		mayHideMarker := false
		err := at.segs[i].ForEachValidBatch(from, to, true, func(b batch.Batch, pos int64) (bool, error) {
			mayHideMarker, from = mayHideMarker || pos-from == markerBytes, pos+int64(b.Size())
			if e, ok := open[b.ProducerID()]; ok && (b.IsControl() || b.ProducerEpoch() > e.Epoch) {
				wentOn[e.ProducerID] = true
			}
			return len(wentOn) < len(open), nil
		})
		if err != nil {
			return nil, err
		}
		if mayHideMarker || to-from == markerBytes { // With one flipped bit it will be corrected, and may commit any of them.
			for id := range open {
				wentOn[id] = true
			}
		}
	}
	return wentOn, nil
}

// fitsBatches reports whether the batches that a segment still has agree with its transaction index, which may have no
// checksum. producers is their state at the hole, which has each transaction that began below knownEnd.
func (at holeSite) fitsBatches(index []producer.AbortedTxn, producers []producer.SnapshotEntry, knownEnd int64) (fits bool, _ error) {
	seg, end := at.segs[0], int64(math.MaxInt64)
	if len(at.segs) > 1 {
		end = at.segs[1].BaseOffset()
	}
	type edge struct {
		offset, producer int64
		isMarker         bool
	}
	var edges []edge
	for i, a := range index {
		isOpen := func(e producer.SnapshotEntry) bool { return e.ProducerID == a.ProducerID && e.TxnFirst >= 0 }
		mustBeOpen := a.First < knownEnd && a.Last >= at.From
		if a.First < 0 || a.First >= a.Last || a.Last < seg.BaseOffset() || a.Last >= end || i > 0 && a.Last < index[i-1].Last ||
			mustBeOpen && !slices.ContainsFunc(producers, isOpen) {
			return false, nil
		}
		edges = append(edges, edge{a.First, a.ProducerID, false}, edge{a.Last, a.ProducerID, true})
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.offset, b.offset) })
	fits = true
	err := seg.ForEachValidBatch(0, at.sizeBytes, true, func(b batch.Batch, _ int64) (bool, error) {
		for ; len(edges) > 0 && edges[0].offset < b.NextOffset(); edges = edges[1:] {
			e := edges[0]
			fits = fits && (e.offset < b.BaseOffset() || b.RecordCount() == 0 || e == edge{b.BaseOffset(), b.ProducerID(), b.IsControl()})
		}
		return fits && len(edges) > 0, nil
	})
	return fits && (len(at.segs) > 1 || len(edges) == 0), err
}

// nextAborts returns the first offset of each producer's first aborted transaction that does not end before the hole. index is that
// of the hole's segment, and later has the segments whose indexes count, too.
func (at holeSite) nextAborts(index []producer.AbortedTxn, later []*segment.Segment) (map[int64]int64, error) {
	firsts := map[int64]int64{}
	add := func(a producer.AbortedTxn) {
		if _, has := firsts[a.ProducerID]; !has && a.Last >= at.From {
			firsts[a.ProducerID] = a.First
		}
	}
	for _, a := range index {
		add(a)
	}
	for _, seg := range later {
		if _, err := seg.ForEachAbortedTxn(0, math.MaxInt64, add); err != nil {
			return firsts, cmp.Or(errIfIndexMayReturn(seg, err), err)
		}
	}
	return firsts, nil
}

// whoCommitted returns those of the producers with an open transaction at a hole whose commit marker it must have held. The indexes
// prove that if they list a later transaction of the producer and not this one, and no marker lies between them. Without
// the marker, the later abort would also hide the committed records.
//
// hasAllAborts says that the index of the hole's segment is known to be whole, also if it is empty. Only then do later ones count.
func whoCommitted(at holeSite, lost lostBatches, hasAllAborts bool, producers []producer.SnapshotEntry) (map[int64]bool, error) {
	producers = slices.DeleteFunc(producers, func(e producer.SnapshotEntry) bool { return e.TxnFirst < 0 })
	if lost.doubt == noMarkers || len(producers) == 0 {
		return nil, nil
	}
	segs := at.segs[:1]
	if hasAllAborts {
		segs = at.segs
	}
	firsts, err := at.nextAborts(lost.aborted, segs[1:])
	if isUnreadable(err) { // A damaged entry only proves nothing.
		return nil, err
	}
	commits, nextFirst := map[int64]bool{}, map[int64]int64{}
	for _, e := range producers {
		switch first, has := firsts[e.ProducerID]; {
		case !has || first <= at.From:
		case first < at.To:
			commits[e.ProducerID] = true
		default:
			nextFirst[e.ProducerID] = first
		}
	}
	next := at.To
	passGap := func() { // If the aborted transaction begins with the next hole, that has no room for the marker.
		for id, first := range nextFirst {
			if first == next {
				commits[id] = true
				delete(nextFirst, id)
			}
		}
	}
	for i := 0; i < len(segs) && len(nextFirst) > 0; i++ {
		from, to := at.bytesAfter(i)
		err := segs[i].ForEachValidBatch(from, to, true, func(b batch.Batch, _ int64) (bool, error) {
			if b.BaseOffset() > next {
				passGap()
			}
			if i > 0 && b.BaseOffset() != next { // More is lost, and perhaps an abort together with its index.
				clear(nextFirst)
			}
			if first, ok := nextFirst[b.ProducerID()]; ok && (b.IsControl() || b.BaseOffset() >= first) {
				commits[b.ProducerID()] = !b.IsControl() && b.BaseOffset() == first // With another offset, the index may be damaged.
				delete(nextFirst, b.ProducerID())
			}
			next = b.NextOffset()
			return len(nextFirst) > 0, nil
		})
		if err != nil {
			return nil, err
		}
	}
	passGap()
	return commits, nil
}

// whoLacksCommit is whoCommitted for an open log whose indexes are all intact. Its readers take each transaction for committed
// that has ended, and that no index lists. A replica that copies the log does so only if a commit marker follows, before the
// producer's next aborted transaction. The result has the producers for which none does.
func (l *Log) whoLacksCommit(at holeSite, index []producer.AbortedTxn, producers []producer.SnapshotEntry) (map[int64]bool, error) {
	firsts, err := at.nextAborts(index, at.segs[1:])
	lacks, searched := map[int64]bool{}, map[int64]bool{}
	for _, e := range producers {
		now, isOpen := l.OpenTransaction(e.ProducerID)
		first, hasAbort := firsts[e.ProducerID]
		// The producer's state may be older than a guess that had no room for its marker.
		hasEnded := !isOpen || now.TxnFirst >= at.From
		if e.TxnFirst >= 0 && hasEnded && (!hasAbort || first >= at.From) { // An earlier hole may have its first record.
			lacks[e.ProducerID], searched[e.ProducerID] = true, true
		}
	}
	for i := 0; i < len(at.segs) && len(searched) > 0 && err == nil; i++ {
		from, to := at.bytesAfter(i)
		err = at.segs[i].ForEachValidBatch(from, to, true, func(b batch.Batch, _ int64) (bool, error) {
			if id := b.ProducerID(); searched[id] && b.IsControl() {
				m, _ := ParseTxnMarker(b)
				first, hasAbort := firsts[id]
				lacks[id] = m != nil && m.Abort || hasAbort && first < b.BaseOffset()
				delete(searched, id)
			}
			return len(searched) > 0, nil
		})
	}
	return lacks, err
}

package logstore

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// A transaction whose abort marker is lost looks open, and the producer's next commit marker would commit
// it. This file finds out which markers a hole held. The evidence is the segment's transaction index,
// which lists every abort, and the damaged bytes themselves.
//
// Without evidence, a transaction counts as aborted only if the log shows that its producer has ended one since. Otherwise the
// producer may still be in it, and its commit would succeed without the earlier records. Such a transaction stays open, and
// the leader must ask its coordinator before it appends a commit marker; see LostEnd and DamageFrom.

// markerBytes is the size of every transaction marker.
const markerBytes = 78

// lostBatches is what is known about the batches that had the offsets [from, to).
type lostBatches struct {
	from, to int64
	aborted  []producer.AbortedTxn // The segment's transaction index from before the damage, and see addLaterAborts.
	marker   batch.Batch           // The only lost batch, if it was a marker and could be corrected.
	doubt    markerDoubt
	damaged  bool           // For the end of a log: more than a crash explains the loss.
	wentOn   map[int64]bool // For abortAll; see whoWentOn.
	commits  map[int64]bool // See whoCommitted.
	// later has the producers at a later time. One may be in a transaction that it has begun among the lost batches.
	later []producer.SnapshotEntry
}

// addEvidence adds what is known about the batches beside these.
func (l *lostBatches) addEvidence(more lostBatches) {
	l.aborted, l.doubt = append(l.aborted, more.aborted...), max(l.doubt, more.doubt)
	if more.marker != nil {
		if l.marker != nil {
			l.doubt = max(l.doubt, leaveOpen) // The index still knows the other marker if it was an abort.
		}
		l.marker = more.marker
	}
}

// markerDoubt says what becomes of an open transaction that the evidence does not name.
type markerDoubt int8

const (
	noMarkers markerDoubt = iota // It goes on, because no other marker is lost.
	leaveOpen                    // It was not aborted, but its commit marker may be lost.
	abortAll                     // No index can tell. If its producer went on, hiding committed records is the lesser harm.
)

// abortedTxnsOf returns a segment's transaction index, up to any damage. The error is that of errIfUnreadable.
func abortedTxnsOf(seg *segment.Segment) (all []producer.AbortedTxn, err error) {
	_, err = seg.ForEachAbortedTxn(0, math.MaxInt64, func(a producer.AbortedTxn) { all = append(all, a) })
	return all, errIfUnreadable(err)
}

// inspectHole collects the evidence about a hole. index is the transaction index of seg.
func inspectHole(seg *segment.Segment, h segment.Hole, index []producer.AbortedTxn) (lostBatches, error) {
	lost := lostBatches{from: h.From, to: h.To, aborted: index}
	head, err := seg.ReadHole(h, markerBytes)
	if err != nil || h.From >= h.To {
		return lost, err
	}
	b, endsFile := batch.Batch(head), h.Position+h.SizeBytes == seg.Size() // More may be cut off.
	if len(b) == markerBytes && h.SizeBytes == markerBytes {
		if b, ok := correctOneBit(b); ok && h.From+int64(b.LastOffsetDelta())+1 == h.To {
			if m, _ := ParseTxnMarker(b); m != nil {
				lost.marker = b
			}
			return lost, nil
		}
	} else if len(b) >= batch.HeaderLen && !b.IsControl() {
		// Two fields that agree with the hole show that it is one batch of records.
		size, base, count := int64(b.Size()) == h.SizeBytes, b.BaseOffset() == h.From, int64(b.LastOffsetDelta())+1 == h.To-h.From
		if size && (base && !endsFile || count) || base && count {
			return lost, nil
		}
	}
	if h.To-h.From == 1 && h.SizeBytes != markerBytes && !endsFile {
		return lost, nil
	}
	// A segment without an index had no aborts, or has lost its index, too. Missing bytes may have been
	// other segments.
	lost.doubt = leaveOpen
	if len(index) == 0 || h.SizeBytes == 0 {
		lost.doubt = abortAll
	}
	return lost, nil
}

// correctOneBit returns a copy of the batch b with a right checksum, if at most one bit must be flipped for
// that. For a marker, other damage passes with a chance of one in nine million. The fields before the
// checksum stay as they are.
func correctOneBit(b batch.Batch) (batch.Batch, bool) {
	const checksumAt = 17
	b = bytes.Clone(b)
	for bit := checksumAt * 8; bit < len(b)*8 && b.CheckCRC() != nil; bit++ {
		if b[bit/8] ^= 1 << (bit % 8); b.CheckCRC() != nil {
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
	return b, b.CheckCRC() == nil
}

// lostMarkers returns markers for those of the producers' open transactions that ended among the lost
// batches, in the order of their offsets. Offsets repeat if there are more markers than lost offsets.
func (l *Log) lostMarkers(lost lostBatches, producers []producer.SnapshotEntry) (markers []batch.Batch) {
	var unplaced []batch.Batch // Their offsets are not known.
	for _, e := range producers {
		if e.TxnFirst < 0 || e.TxnFirst >= lost.from {
			continue
		}
		own := func(a producer.AbortedTxn) bool {
			return a.ProducerID == e.ProducerID && a.First < lost.from && a.Last >= lost.from
		}
		meta := batch.DefaultHeaderFields(lost.from, batch.NoLeaderEpoch)
		meta.ProducerID, meta.ProducerEpoch = e.ProducerID, e.Epoch
		commit, list := false, &markers
		attrs := []slog.Attr{slog.String("dir", l.Dir()), slog.Int64("producer_id", e.ProducerID), slog.Int64("first_offset", e.TxnFirst)}
		switch i := slices.IndexFunc(lost.aborted, own); {
		case i >= 0 && lost.aborted[i].Last >= lost.to: // Behind a marker, readers would take the rest of it for committed.
			continue
		case lost.marker != nil && lost.marker.ProducerID() == e.ProducerID:
			m, _ := ParseTxnMarker(lost.marker)
			commit, meta.ProducerEpoch = !m.Abort, lost.marker.ProducerEpoch()
		case i >= 0:
			meta.BaseOffset = lost.aborted[i].Last
		case lost.commits[e.ProducerID]:
			commit, list = true, &unplaced
		case lost.doubt == noMarkers:
			continue
		case lost.doubt == leaveOpen, !lost.wentOn[e.ProducerID]:
			l.store.logger.LogAttrs(context.Background(), slog.LevelWarn,
				"a transaction may have lost its marker; if it is still open and no replica has the marker, its coordinator decides how it ends", attrs...)
			continue
		default:
			l.store.logger.LogAttrs(context.Background(), slog.LevelError,
				"a transaction may have lost its marker, so its records before the damage count as aborted", append(attrs, runbook.RecordsDamaged.Attr())...)
			list = &unplaced
			l.noteGuessedAbort(e.TxnFirst, lost.to)
		}
		*list = append(*list, batch.NewEndTxnMarker(meta, commit, max(e.CoordinatorEpoch, 0), max(e.TimestampMs, 0)))
	}
	if lost.to < math.MaxInt64 { // At the end of the log, the index is cut, too.
		markers = append(markers, lost.markersOfWholeTxns(producers, slices.Concat(markers, unplaced))...)
	}
	// The offsets of the known markers are taken, so the others get the highest ones that are left.
	slices.SortStableFunc(unplaced, func(a, b batch.Batch) int {
		return cmp.Compare(lost.nextTxnFrom(a.ProducerID()), lost.nextTxnFrom(b.ProducerID()))
	})
	for _, m := range unplaced {
		if lost.isWithinNextTxn(m) { // The marker was in an earlier hole, which had no room for it.
			continue
		}
		free := lost.nextTxnFrom(m.ProducerID()) - 1
		for free > lost.from && slices.ContainsFunc(markers, func(o batch.Batch) bool { return o.BaseOffset() == free }) {
			free--
		}
		m.SetBaseOffset(max(free, lost.from))
		markers = append(markers, m)
	}
	for _, m := range markers { // With another epoch than the log knows, a follower that ends at the marker would diverge for ever.
		m.SetLeaderEpoch(l.EpochForOffset(m.BaseOffset()))
	}
	slices.SortStableFunc(markers, func(a, b batch.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
	return markers
}

// nextTxnFrom returns the first offset of the first aborted or open transaction that a producer has begun among the lost batches,
// or their end. Behind a marker, readers and the cleaner would take the rest of that transaction for committed.
func (l *lostBatches) nextTxnFrom(id int64) int64 {
	first := l.to
	for _, e := range l.later {
		if e.ProducerID == id && e.TxnFirst >= l.from {
			first = min(first, e.TxnFirst)
		}
	}
	for _, a := range l.aborted {
		if a.ProducerID == id && a.First >= l.from {
			first = min(first, a.First)
		}
	}
	return first
}

// isWithinNextTxn reports whether the next transaction of a marker's producer begins with the first lost batch, and ends behind
// the last. If that is still open, an abort marker must stay, or its commit would also commit the earlier records.
func (l *lostBatches) isWithinNextTxn(marker batch.Batch) bool {
	id := marker.ProducerID()
	m, _ := ParseTxnMarker(marker)
	return slices.ContainsFunc(l.aborted, func(a producer.AbortedTxn) bool { return a.ProducerID == id && a.First == l.from && a.Last >= l.to }) ||
		!m.Abort && slices.ContainsFunc(l.later, func(e producer.SnapshotEntry) bool { return e.ProducerID == id && e.TxnFirst == l.from })
}

// markersOfWholeTxns returns the abort markers of the transactions that are in the index, and have no record before the lost
// batches. A fetch tells only where an aborted transaction begins. Without its marker, readers and the cleaner would drop
// the producer's next transaction. others are the markers of the open transactions.
func (l *lostBatches) markersOfWholeTxns(producers []producer.SnapshotEntry, others []batch.Batch) (markers []batch.Batch) {
	for _, a := range l.aborted {
		if a.Last < l.from || a.Last >= l.to {
			continue
		}
		e := producer.SnapshotEntry{TxnFirst: -1}
		if i := slices.IndexFunc(producers, func(e producer.SnapshotEntry) bool { return e.ProducerID == a.ProducerID }); i >= 0 {
			e = producers[i]
		}
		isEnded := slices.ContainsFunc(others, func(m batch.Batch) bool { return m.ProducerID() == a.ProducerID })
		if e.TxnFirst >= 0 && (a.First <= e.TxnFirst || !isEnded) { // It has its marker, or this one would abort an earlier transaction.
			continue
		}
		meta := batch.DefaultHeaderFields(a.Last, batch.NoLeaderEpoch)
		meta.ProducerID, meta.ProducerEpoch = a.ProducerID, e.Epoch
		// With an old time, retention would pass a segment that has only such markers.
		markers = append(markers, batch.NewEndTxnMarker(meta, false, max(e.CoordinatorEpoch, 0), batch.NoTimestamp))
	}
	return markers
}

// markersToRewrite returns the lost markers of a hole in the i-th segment. It returns ErrNoRoomForMarkers
// if they do not fit into it.
func (l *Log) markersToRewrite(st *logState, i int, h segment.Hole) ([]batch.Batch, error) {
	seg := st.segments[i]
	for _, s := range st.segments[i:] { // The markers are written for good.
		s.DoubtTxnIndex()
	}
	if err := l.noteGuessesAt(st.segments[i:], h); err != nil {
		return nil, err
	}
	var index []producer.AbortedTxn
	isIndexIntact := l.checkTxnIndex(st, seg) == nil
	if isIndexIntact {
		if _, err := seg.ForEachAbortedTxn(0, math.MaxInt64, func(a producer.AbortedTxn) { index = append(index, a) }); err != nil {
			return nil, err
		}
	}
	lost, err := inspectHole(seg, h, index)
	if err != nil {
		return nil, err
	}
	before, err := l.rebuildProducerState(l.store.now(), st, h.From)
	if err != nil {
		return nil, err
	}
	at := holeSite{Hole: h, segs: st.segments[i:], sizeBytes: seg.Size()}
	if lost.doubt != noMarkers && !slices.ContainsFunc(at.segs, func(s *segment.Segment) bool { return l.checkTxnIndex(st, s) != nil }) {
		lost.commits, err = l.whoLacksCommit(at, index, before.ListProducers())
	} else {
		lost.commits, err = whoCommitted(at, lost, h.SizeBytes > 0 && isIndexIntact, before.ListProducers())
	}
	if err != nil {
		return nil, err
	}
	switch {
	case !isIndexIntact && lost.doubt == abortAll: // The repair of the index will assume the same, and only a marker reaches the followers.
		at.snapshots = l.writer.snapshots
		if lost.wentOn, err = l.whoWentOn(at, before.ListProducers()); err != nil {
			return nil, err
		}
	default: // The index has the aborts that a scan has assumed. Further ones would contradict it.
		lost.doubt = noMarkers
	}
	if err := lost.addLaterAborts(at); err != nil {
		return nil, err
	}
	lost.later = l.OpenTransactions()
	all := l.lostMarkers(lost, before.ListProducers())
	n := len(all)
	markers := slices.CompactFunc(all, func(a, b batch.Batch) bool { return a.BaseOffset() == b.BaseOffset() })
	canGrow := i+1 < len(st.segments) && h.Position+h.SizeBytes >= seg.Size()
	// All or none: followers, coordinators and the next recovery learn of an abort only by its marker.
	if len(markers) < n || !canGrow && int64(n)*markerBytes > h.SizeBytes {
		return nil, ErrNoRoomForMarkers
	}
	return markers, nil
}

// EndLostTransactions appends the markers that the end of the log is known to have lost, and
// returns their number. The leader calls it before its first append in the given epoch. It does nothing
// if anything was appended since the start.
func (l *Log) EndLostTransactions(now time.Time, epoch int32) (int, error) {
	l.writer.Lock()
	lost := l.writer.lostEnd
	if l.writer.hasLostEndFile && len(l.OpenTransactions()) == 0 { // It leads, so the loss is accepted. An idle log may never append.
		l.deleteLostEndFile()
	}
	l.writer.Unlock()
	if lost == nil {
		return 0, nil
	}
	markers := l.lostMarkers(*lost, l.ProducerStates())
	for i, m := range markers {
		if _, err := l.AppendMarker(now, m, epoch, 0); err != nil {
			return i, err
		}
	}
	return len(markers), nil
}

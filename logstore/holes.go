package logstore

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"

	"github.com/moldau-broker/moldau/internal/runbook"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/logstore/producer"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// This file finds holes while the log is open, and keeps readers from passing them unawares.
// loadholes.go finds them at startup, lostmarkers.go ends the transactions whose markers they held, and
// patch.go fills holes with the batches of other replicas.

// errNewHole makes a reader begin again, because it has found a hole in what it was about to return.
var errNewHole = errors.New("a hole was found")

// Damage returns the first hole that is not skipped, or nil.
func (l *Log) Damage() *DamagedError { return l.damageIn(l.state.Load(), 0, math.MaxInt64) }

// DamageFrom is like Damage for the offsets from the given one on. If an open transaction begins before a hole, the hole may
// have had some of its records, or the marker of an earlier transaction of its producer.
func (l *Log) DamageFrom(offset int64) *DamagedError {
	return l.damageIn(l.state.Load(), offset, math.MaxInt64)
}

// damageIn returns the first hole that overlaps the offsets [from, to) and is not skipped, or nil.
func (l *Log) damageIn(st *logState, from, to int64) *DamagedError {
	if !l.dir.HasSeenHoles() {
		return nil
	}
	from = max(from, st.start)
	for _, seg := range st.segments[st.segmentIndexOf(from):] {
		if seg.BaseOffset() >= to {
			break
		}
		for _, h := range seg.Holes() {
			if !h.Skipped && max(h.From, from) < min(h.To, to) {
				return &DamagedError{l.Dir(), h.From, h.To}
			}
		}
	}
	return nil
}

// checkRead checks a read that has found n bytes at the batch p of seg. seg is nil if the read has found
// nothing. The result is errNewHole, a *DamagedError or a *StorageError, or nil if the read may go on.
func (v View) checkRead(q ReadRequest, seg *segment.Segment, p segment.BatchPosition, n int64) error {
	l, st := v.log, v.st
	if l.topic == metadataTopic {
		return nil // It is read completely at each start, and its owner handles damage.
	}
	if seg == nil {
		return l.checkGap(st, q.From, v.Offset(q.UpTo))
	}
	if err := l.checkGap(st, q.From, p.Base); err != nil {
		return err
	}
	found := st.segmentIndexOf(seg.BaseOffset())
	if q.sizeOnly || !q.Check && !seg.NeedsCheck(p.Position, p.Position+n) && (p.Base <= q.From || st.endsBeforeNext(found, p)) {
		return nil
	}
	for i := st.segmentIndexOf(q.From); q.Check && i < found; i++ { // A damaged offset may look like a gap of compaction.
		if err := l.checkSegment(st, i, q.From, st.maxReadPositionInSegment(i, st.end)); err != nil {
			return err
		}
	}
	return l.orDamageIn(l.checkLocated(st, found, q.From, p.Position, n), st, q.From, p.Base)
}

// checkLocated is checkSegment for the n bytes that a reader has found at a position. A hole among them is new to this reader,
// also if another one has been the first to record it.
func (l *Log) checkLocated(st *logState, i int, from, position, n int64) error {
	err := l.checkSegment(st, i, from, position+n)
	if err == nil && st.segments[i].HasHoleIn(position, position+n) {
		return errNewHole
	}
	return err
}

// endsBeforeNext is for a batch of the i-th segment that follows a gap. A flipped bit in its offset may have made that, and a
// reader who gets only this batch cannot tell.
func (s *logState) endsBeforeNext(i int, p segment.BatchPosition) bool {
	next := s.endOfSegment(i)
	err := s.segments[i].ForEachBatchHeaderInRange(p.Position+p.SizeBytes, s.maxReadPositionInSegment(i, s.end), func(b batch.Batch) bool {
		next = b.BaseOffset()
		return false
	})
	return err == nil && p.Next <= next
}

// checkGap decides whether a reader may pass the offsets [from, to), for which it has found no batch. The
// results are those of checkRead.
func (l *Log) checkGap(st *logState, from, to int64) error {
	if from >= to || l.topic == metadataTopic {
		return nil
	}
	if d := l.damageIn(st, from, to); d != nil {
		return d
	}
	// Gaps are normal in a compacted log. If damage has made this one, the reader has passed bytes that now need a check.
	return l.orDamageIn(l.checkOffsets(st, from, to, !l.config.Load().Compact), st, from, to)
}

// orDamageIn takes the result of a check of the offsets [from, to). That is nil for a hole which another reader has recorded meanwhile.
func (l *Log) orDamageIn(err error, st *logState, from, to int64) error {
	if d := l.damageIn(st, from, to); err == nil && d != nil {
		return d
	}
	return err
}

// allHoles also returns the holes that are skipped.
func (l *Log) allHoles(st *logState) (holes []segment.Hole) {
	if l.dir.HasSeenHoles() {
		for _, seg := range st.segments {
			holes = append(holes, seg.Holes()...)
		}
	}
	return holes
}

// checkOffsetsSince is checkOffsets for a walk that has begun with the known holes. Any other hole is new to it, whoever has found it.
func (l *Log) checkOffsetsSince(known []segment.Hole, st *logState, from, to int64) error {
	err := l.checkOffsets(st, from, to, true)
	if err == nil && !slices.Equal(known, l.allHoles(st)) {
		return errNewHole
	}
	return err
}

// checkOffsets checks the batches from one offset up to the one at another. Unless again is true, it leaves out the
// segments that this process has written or checked. The results are those of checkSegment.
func (l *Log) checkOffsets(st *logState, from, to int64, again bool) error {
	if from >= to || l.topic == metadataTopic {
		return nil
	}
	for i := st.segmentIndexOf(from); i < len(st.segments) && st.segments[i].BaseOffset() <= to; i++ {
		seg, stop := st.segments[i], st.maxReadPositionInSegment(i, st.end)
		if !again && !seg.NeedsCheck(0, stop) {
			continue
		}
		if p, ok, err := seg.FindBatchByOffset(to, stop); ok && err == nil {
			stop = p.Position + p.SizeBytes
		}
		if err := l.checkSegment(st, i, from, stop); err != nil {
			return err
		}
	}
	return nil
}

// checkSegment checks the i-th segment from an offset up to the file position stop. It returns
// errNewHole if it has found a hole that was not known.
func (l *Log) checkSegment(st *logState, i int, from, stop int64) error {
	seg := st.segments[i]
	truncations, size, within := seg.Truncations(), st.maxReadPositionInSegment(i, st.end), l.boundsOf(st, i)
	end, intact, err := seg.Check(from, stop, size, within)
	if err != nil {
		return l.wrapIOError("read", err)
	}
	if l.staleOr(st, nil) != nil {
		return nil // The bytes were being truncated, which looks like damage.
	}
	var found []segment.Hole
	if !intact {
		found, err = seg.FindHoles(size, truncations, within)
	} else if stop == size && !l.MayBeCompacted() {
		var gap error
		if gap, err = l.checkOffsetGap(st.segments, i, st.start, end); gap != nil {
			if h := missingEndOf(st.segments, i, end); seg.AddHole(h) {
				found = append(found, h)
			}
		}
	}
	if err != nil {
		return l.wrapIOError("read", err)
	}
	for _, h := range found {
		l.logHole(seg, h)
	}
	if len(found) > 0 {
		return errNewHole
	}
	return nil
}

// checkBatchAt checks the batch of the i-th segment that a search for the offset finds, and records any holes.
func (l *Log) checkBatchAt(st *logState, i int, offset int64) error {
	seg := st.segments[i]
	if l.topic == metadataTopic || !l.onDisk.Load() {
		return nil
	}
	stop := seg.Size()
	if p, ok, err := seg.FindBatchByOffset(offset, stop); ok && err == nil {
		stop = p.Position + p.SizeBytes
	}
	if err := l.checkSegment(st, i, offset, stop); !errors.Is(err, errNewHole) {
		return err
	}
	return nil
}

// boundsOf returns what the state of the log says about its i-th segment.
func (l *Log) boundsOf(st *logState, i int) segment.Bounds {
	within := segment.Bounds{End: st.end.Offset, MaxEpoch: math.MaxInt32}
	if i+1 < len(st.segments) {
		within = boundsBefore(st.segments[i+1])
	}
	if last := l.LastEpoch(); last >= 0 && within.MaxEpoch == math.MaxInt32 { // No later batch gives a bound.
		within.MaxEpoch = last
	}
	return within
}

// boundsBefore returns what a segment says about the one before it.
func boundsBefore(next *segment.Segment) segment.Bounds {
	within := segment.Bounds{End: next.BaseOffset(), MaxEpoch: math.MaxInt32}
	if first, ok, _ := firstBatchHeader(next); ok && first.LeaderEpoch() >= 0 { // Without it, less is known.
		within.MaxEpoch = first.LeaderEpoch()
		// That epoch may be the damaged one. An error leaves the bound as it is.
		_ = next.ForEachBatchHeaderInRange(int64(first.Size()), next.Size(), func(second batch.Batch) bool {
			within.MaxEpoch = max(within.MaxEpoch, second.LeaderEpoch())
			return false
		})
	}
	return within
}

// missingEndOf returns the hole between the offset end, where segs[i] ends, and the next segment.
func missingEndOf(segs []*segment.Segment, i int, end int64) segment.Hole {
	return segment.Hole{Position: segs[i].Size(), From: end, To: segs[i+1].BaseOffset(), Reason: "the end of the file is missing, or the next file"}
}

// findHolesInSealedSegments checks all segments but the active one, and reports whether the log is damaged.
func (l *Log) findHolesInSealedSegments() bool {
	st := l.state.Load()
	for i, seg := range st.segments[:len(st.segments)-1] {
		if errors.Is(l.checkSegment(st, i, seg.BaseOffset(), seg.Size()), errNewHole) {
			break
		}
	}
	return l.Damage() != nil
}

func (l *Log) logHole(seg *segment.Segment, h segment.Hole) {
	l.requestFlushCheck() // For passHoles.
	if h.From < h.To {
		l.store.logger.LogAttrs(context.Background(), slog.LevelError, "a segment is damaged; check the disk", append(holeAttrs(seg, h), runbook.RecordsDamaged.Attr())...)
	} else {
		l.store.logger.LogAttrs(context.Background(), slog.LevelWarn, "a segment has bytes that are no records; check the disk", holeAttrs(seg, h)...)
	}
}

func holeAttrs(seg *segment.Segment, h segment.Hole) []slog.Attr {
	return []slog.Attr{
		slog.String("path", seg.DataFilePath()), slog.Int64("position", h.Position), slog.Int64("bytes", h.SizeBytes),
		slog.Int64("from_offset", h.From), slog.Int64("to_offset", h.To), slog.String("reason", h.Reason),
	}
}

// SkipDamage gives up the records of the holes that overlap the offsets [from, to). Readers then pass
// these holes. Call it only if no other replica has the records.
//
// If a hole held transaction markers, SkipDamage writes them again. Otherwise the producer's next commit
// would also commit its aborted records, here and on every replica that copies this log. If they do not
// fit, the hole stays and the error is ErrNoRoomForMarkers.
func (l *Log) SkipDamage(from, to int64) error {
	if err := l.rereadHoles(true); err != nil {
		return l.wrapIOError("skip damage", err)
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	if err := l.checkWritableLocked(); err != nil {
		return err
	}
	st := l.state.Load()
	from = max(from, st.start) // A deletion of records is the way past a hole that was refused.
	if slices.ContainsFunc(l.Holes(), func(h Hole) bool {
		return from < h.To && h.From < to && (h.To == st.end.Offset || h.From >= st.activeSegment().BaseOffset()) && l.isUndecided(&DamagedError{From: h.From})
	}) {
		// Only a sealed segment can grow by the batch that must end the log. And only its index has a checksum after a crash.
		if err := l.sealActiveSegmentLocked(); err != nil {
			return l.wrapIOError("roll", err)
		}
		st = l.state.Load()
	}
	for i, seg := range st.segments {
		for _, h := range slices.Clone(seg.Holes()) {
			if h.Skipped || max(h.From, from) >= min(h.To, to) {
				continue
			}
			if refused := l.noRoom.Load(); refused != nil && h == *refused {
				return ErrNoRoomForMarkers
			}
			markers, err := l.markersToRewrite(st, i, h)
			l.rememberHole(h, markers)
			if errors.Is(err, ErrNoRoomForMarkers) {
				l.noRoom.Store(&h)
				l.store.logger.LogAttrs(context.Background(), slog.LevelError,
					"readers stop at damaged records, because aborted transactions could pass for committed behind them; restore the segment from a backup, "+
						"or save the earlier records and delete them up to to_offset with: moldau tool kafka-delete-records", append(holeAttrs(seg, h), runbook.ReadersStop.Attr())...)
				return err
			}
			var snapshots map[int64][]producer.SnapshotEntry
			if err == nil && len(markers) > 0 { // No second call comes for this hole, so they are read before it changes.
				snapshots, err = l.readProducerSnapshots(h.To)
			}
			if err == nil {
				l.noteHole(h)
				l.writer.touched, l.writer.patched = true, false
				l.publishLocked(func(s *logState) { s.edits = s.edits.afterOverwrite() })
				err = seg.SkipHole(h, l.withEmptyEnd(markers, st, seg, h))
			}
			if err != nil {
				return l.wrapIOError("skip damage", err)
			}
			l.lost.Store(new(append(l.Lost(), h)))
			l.store.logger.LogAttrs(context.Background(), slog.LevelError,
				"records lost: they are damaged and no other replica has them, so readers skip them; only a backup can bring them back",
				append(holeAttrs(seg, h), slog.String("topic", l.topic), slog.Int("partition", int(l.partition)), slog.Int("markers_rewritten", len(markers)),
					runbook.RecordsDamaged.Attr())...)
			if err := l.endTxnsInSnapshots(st, h, markers, snapshots); err != nil {
				l.store.logger.Error("producer snapshots not corrected after damage; a later repair may hide committed records",
					slog.String("dir", l.Dir()), slog.Any("err", err), runbook.RecordsDamaged.Attr())
			}
		}
	}
	_ = l.replaceSegmentList(false, true) // The metadata does not know of the loss yet.
	return nil
}

// withEmptyEnd adds an empty batch to the markers of a hole in two cases:
//
//   - The hole ends the log. Followers and consumers fetch from the end of their last batch, so they would stay behind until
//     the next append. With min.insync.replicas above one, that append might never come.
//   - The markers leave none of the damaged bytes that end a file. The next start would take the rest of the hole for
//     a missing file, and abort the transactions that are open there.
func (l *Log) withEmptyEnd(markers []batch.Batch, st *logState, seg *segment.Segment, h segment.Hole) []batch.Batch {
	n := len(markers)
	fillsFile := h.SizeBytes > 0 && h.Position+int64(n)*markerBytes >= seg.Size()
	if h.To != st.end.Offset && !fillsFile || n > 0 && markers[n-1].NextOffset() == h.To {
		return markers
	}
	return append(markers, batch.NewEmptyBatch(batch.DefaultHeaderFields(h.To-1, l.EpochForOffset(h.To-1)), 0, batch.NoTimestamp))
}

// Lost returns the holes that SkipDamage has given up since the log was opened, unless the log start offset has passed them.
// The copy of their segment in a bucket lacks the records, too.
func (l *Log) Lost() []Hole {
	lost := l.lost.Load()
	if lost == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*lost), func(h Hole) bool { return h.To <= l.StartOffset() })
}

// RefusedHole returns the hole for which SkipDamage has returned ErrNoRoomForMarkers, or nil if there is none any more.
func (l *Log) RefusedHole() *Hole {
	if h := l.noRoom.Load(); h != nil && slices.ContainsFunc(l.Holes(), func(known Hole) bool { return h.IsWithin(known) && known.From <= h.From && h.From <= known.To }) {
		return h
	}
	return nil
}

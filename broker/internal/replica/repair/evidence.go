package repair

import (
	"bytes"
	"hash/maphash"
	"maps"
	"math/bits"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// If another replica lacks a record, the repair of a compacted log drops it. This file decides when such a lack is
// evidence of compaction. It is none in three cases:
//
//   - An unclean election has overruled the replica. Its cleaner may have removed the record for one that is lost.
//   - One of the two logs has the batch at a wrong offset. No checksum covers the base offset, and a flipped bit that moves a batch
//     within a gap keeps the order of the log, so no scrub finds it. The true offset is in a gap beside the batch.
//   - A third replica has the batch, and shows all deletions that we may lack. If the batch is deleted, we get that deletion.

// isOverruled reports whether the log of another replica may have records that the leader's log has not. It takes ours
// for the leader's as far as ours reaches. offset is one that the replica has. known is false if the replica does not tell.
func isOverruled(own Log, ask func(Request) Answer, id, leader int32, offset int64) (overruled, known bool) {
	if id == leader {
		return false, true
	}
	a := ask(Request{id, offset, -1})
	if a.Status != Served && a.Status != Damaged {
		return false, false
	}
	// The high watermark is only a hint. After a crash it may be below what the cleaner has seen.
	end, ok := findEnd(ask, id, max(offset, a.HighWatermark))
	if !ok {
		return false, false
	}
	q := Request{id, end, own.EpochForOffset(end - 1)}
	if end > own.EndOffset() {
		last, _ := checkedBatches(ask(Request{id, end - 1, -1}).Records, end-1)
		if len(last) == 0 || leader < 0 {
			return true, true
		}
		q = Request{leader, end, last[0].LeaderEpoch()}
	}
	status := ask(q).Status
	return status != Served && status != Damaged, true
}

// findEnd returns the log end offset of a replica, which is at least from. No answer names it.
func findEnd(ask func(Request) Answer, id int32, from int64) (end int64, ok bool) {
	end = from
	for stride, grows := int64(1), true; stride > 0; {
		switch ask(Request{id, end + stride, -1}).Status {
		case Silent:
			return 0, false
		case Differs:
			grows = false
		case Served, Damaged:
			end += stride
		}
		if grows {
			stride *= 2
		} else {
			stride /= 2
		}
	}
	return end, true
}

// showsAllDeletions reports whether the source can be read wherever we may lack a tombstone or a marker, and has missed none.
func (s *source) showsAllDeletions() bool {
	if complete, ok := s.complete[s.id]; ok {
		return complete
	}
	end, err := s.endOfGaps()
	if misplaced, failed := s.findOwnMisplaced(); failed != nil || len(misplaced) > 0 {
		return false // Such a batch may be in the place of a deletion.
	}
	reader := &source{attempt: &attempt{Job: s.Job}, id: s.id, judged: true}
	offset, epoch := s.Holes[0].From, s.Log.EpochForOffset(min(end, s.End-1))
	for err == nil && offset < end && !reader.unsettled {
		if reader.fetch(offset, epoch); reader.until == offset {
			break
		}
		offset = reader.until
	}
	s.complete[s.id] = err == nil && offset >= end && !reader.unsettled
	return s.complete[s.id]
}

// besideGap returns the batches of the source before and after the gap that look has just shown at an offset. Either may be nil.
func (s *source) besideGap(offset int64) [2]batch.Batch {
	if !s.knowsPassed {
		s.passed, s.knowsPassed = s.lastBatchBelow(offset), true
	}
	if len(s.batches) == 0 {
		return [2]batch.Batch{s.passed}
	}
	return [2]batch.Batch{s.passed, s.batches[0]}
}

// lastBatchBelow searches backwards from a gap of the source. It returns nil if it meets a hole or the start of the log.
func (s *source) lastBatchBelow(offset int64) (last batch.Batch) {
	for stride, from := int64(1), offset; last == nil && from > s.Sealed.From; stride *= 2 {
		from = max(offset-stride, s.Sealed.From)
		for next := from; next < offset; {
			batches, _ := checkedBatches(s.Ask(Request{s.id, next, -1}).Records, next)
			if len(batches) == 0 && next == from {
				return nil
			}
			next = offset
			for _, b := range batches {
				if next = b.NextOffset(); next <= offset {
					last = b
				}
			}
		}
	}
	return last
}

// findMovedCopy returns the one of some batches that is b at another offset, or nil. If a producer has sent equal batches
// within a millisecond, it may return the wrong one. That only keeps records whose keys follow in the other batch.
func findMovedCopy(b batch.Batch, among ...batch.Batch) batch.Batch {
	for _, other := range among {
		if other == nil || other.BaseOffset() == b.BaseOffset() || other.LeaderEpoch() != b.LeaderEpoch() {
			continue
		}
		if agree, common := compareContent(b, other); agree && common {
			return other
		}
	}
	return nil
}

// findOwnMisplaced calls findMisplaced for all of our log that can be replaced.
func (a *attempt) findOwnMisplaced() (map[int64]bool, error) {
	if a.ownMisplaced != nil {
		return a.ownMisplaced, nil
	}
	all, from := map[int64]bool{}, a.Sealed.From
	for _, h := range append(slices.Clone(a.Holes), Range{From: a.Sealed.To}) {
		found, err := findMisplaced(a.Job, Range{from, h.From})
		if err != nil {
			return nil, err
		}
		maps.Copy(all, found)
		from = h.To
	}
	a.ownMisplaced = all
	return all, nil
}

// findMisplaced returns the base offsets of those of our batches in a range that another replica has in the gap beside them.
func findMisplaced(job Job, r Range) (map[int64]bool, error) {
	if r.From >= r.To {
		return nil, nil
	}
	misplaced, a := map[int64]bool{}, &attempt{Job: job}
	for _, id := range job.Others {
		a.sources = append(a.sources, &source{attempt: a, id: id, judged: true})
	}
	var before batch.Batch
	search := func(gap Range, after batch.Batch) {
		for _, s := range a.sources {
			for offset, stride := gap.From, int64(1); offset < gap.To; {
				seen := s.look(offset, job.Log.EpochForOffset(min(gap.To, job.End-1)), false)
				for _, own := range []batch.Batch{before, after} {
					if own != nil && findMovedCopy(own, seen.batch) != nil {
						misplaced[own.BaseOffset()] = true
					}
				}
				if seen.until > 0 {
					offset, stride = seen.until, 1
				} else {
					offset, stride = offset+stride, 2*stride
				}
			}
		}
	}
	next := r.From
	for b, err := range job.Log.Batches(r.From, r.To) {
		if err != nil {
			return nil, err
		}
		search(Range{next, b.BaseOffset()}, b)
		before, next = append(before[:0], b...), b.NextOffset()
	}
	search(Range{next, r.To}, nil)
	return misplaced, nil
}

// movedTo returns a copy of b with another base offset.
func movedTo(b batch.Batch, offset int64) batch.Batch {
	b = slices.Clone(b)
	b.SetBaseOffset(offset)
	return b
}

// isSameBatch compares what compaction never changes.
func isSameBatch(a, b batch.Batch) bool {
	if a.BaseOffset() != b.BaseOffset() {
		return false
	}
	agree, _ := compareContent(a, b)
	return agree
}

// compareContent reports whether two batches can be versions of one, whatever their base offsets are, and whether they
// have a record in common.
func compareContent(a, b batch.Batch) (agree, common bool) {
	if a.LastOffsetDelta() != b.LastOffsetDelta() || a.ProducerID() != b.ProducerID() || a.BaseSequence() != b.BaseSequence() {
		return false, false
	}
	if a.CRC() == b.CRC() {
		return true, true
	}
	ofA := identifyRecords(a)
	for delta, record := range identifyRecords(b) {
		if other, ok := ofA[delta]; ok && other != record {
			return false, false
		} else if ok {
			common = true
		}
	}
	return true, common
}

type recordIdentity struct {
	keyHash   uint64
	timestamp int64
	hasValue  bool
}

var keySeed = maphash.MakeSeed()

// identifyRecords describes the readable records of b, by their distance from its base offset.
func identifyRecords(b batch.Batch) map[int64]recordIdentity {
	records := map[int64]recordIdentity{}
	var key maphash.Hash
	key.SetSeed(keySeed)
	s := b.NewRecordScanner()
	defer s.Close()
	for ; s.Next(&key); key.Reset() {
		records[s.Offset()-b.BaseOffset()] = recordIdentity{key.Sum64(), s.Timestamp(), s.HasValue()}
	}
	return records
}

// offsetOf returns the base offset that a version of b has in the damaged bytes, or -1. Where the records cannot be
// read, the header must agree but for one bit of the offset, and in its timestamp unless b is known to be misplaced.
func (d DamagedBytes) offsetOf(b batch.Batch, misplaced bool) int64 {
	for rest := d.Bytes; len(rest) >= batch.HeaderLen; {
		own := batch.Batch(rest)
		if size := own.Size(); batch.HeaderLen <= size && size <= len(rest) {
			own = own[:size]
		}
		agree, common := compareContent(own, b)
		sameBytes := own.CRC() == b.CRC() || b.RecordCount() > 0 && bytes.Equal(own.RawRecords(), b.RawRecords()) && own.MaxTimestamp() == b.MaxTimestamp()
		sameHeader := bits.OnesCount64(uint64(own.BaseOffset()^b.BaseOffset())) == 1 && (misplaced || own.MaxTimestamp() == b.MaxTimestamp())
		if sameBytes || agree && (common || sameHeader) {
			return own.BaseOffset()
		}
		rest = rest[len(own):]
	}
	return -1
}

// checkEdgeOfHole looks for a batch that a wrong offset has moved out of the rest of the hole at the source. seen is what
// the source shows at the offset. If our damaged bytes have the true offset, the source shows the batch there from now on.
// If they do not, its gap is no evidence.
func (s *source) checkEdgeOfHole(offset int64, rest Range, seen sight) (isEvidence bool) {
	near := [2]batch.Batch{nil, seen.batch}
	if seen.batch == nil {
		near = s.besideGap(offset)
	}
	isEvidence = true
	for _, b := range near {
		if b == nil || s.fits(b, s.hole) {
			continue
		}
		own, readable := s.ownBatchAt(b.BaseOffset())
		if own != nil && isSameBatch(own, b) {
			continue
		}
		misplaced := own != nil || b.BaseOffset() < s.hole.To && s.hole.From < b.NextOffset()
		if moved := movedTo(b, s.damaged.offsetOf(b, misplaced)); offset <= moved.BaseOffset() && moved.BaseOffset() < rest.To && moved.NextOffset() <= rest.To {
			others := slices.DeleteFunc(s.batches, func(o batch.Batch) bool { return o.BaseOffset() == b.BaseOffset() })
			if len(others) == 0 || moved.NextOffset() <= others[0].BaseOffset() {
				s.batches, s.until = slices.Insert(others, 0, moved), max(s.until, moved.NextOffset())
				return true
			}
			s.batches, s.until = nil, offset
			return false
		}
		if s.hasOwnMovedCopy(b) || own != nil && findMovedCopy(own, append(near[:], s.batches...)...) != nil {
			continue // The wrong offset is that of a batch which we have.
		}
		// A cleaner that has removed a value which we have is further than ours. So it keeps no value that ours has removed.
		between := Range{min(b.NextOffset(), s.hole.To), max(b.BaseOffset(), s.hole.From)}
		if misplaced || readable && hasValue(b) && s.hasOwnValue(between) {
			isEvidence = false
		}
		s.result.Unanswered = s.result.Unanswered || misplaced // The batch may be ours, so the hole must not be given up.
	}
	return isEvidence
}

// ownBatchAt returns our batch with an offset, or nil. readable is false in a hole and outside the log.
func (a *attempt) ownBatchAt(offset int64) (b batch.Batch, readable bool) {
	if offset < a.Sealed.From || offset >= a.End {
		return nil, false
	}
	for b, err := range a.Log.Batches(offset, offset+1) {
		a.noteFailedRead(Range{offset, offset + 1}, err)
		return slices.Clone(b), err == nil
	}
	return nil, true
}

// hasOwnMovedCopy reports whether we have b at an offset that differs in one bit.
func (a *attempt) hasOwnMovedCopy(b batch.Batch) bool {
	for bit := range bits.Len64(uint64(a.End)) {
		if own, _ := a.ownBatchAt(b.BaseOffset() ^ 1<<bit); findMovedCopy(b, own) != nil {
			return true
		}
	}
	return false
}

func (a *attempt) hasOwnValue(r Range) bool {
	for b, err := range a.Log.Batches(r.From, r.To) {
		if a.noteFailedRead(r, err); err == nil && hasValue(b) {
			return true
		}
	}
	return false
}

// noteFailedRead makes the attempt fail if the system has refused a read of our log, which would pass for the lack of a batch.
// A hole may be a bad sector, so it can refuse each attempt.
func (a *attempt) noteFailedRead(r Range, err error) {
	if err != nil && a.IsUnreadable(err) && !slices.ContainsFunc(a.Holes, func(h Range) bool { return h.From < r.To && r.From < h.To }) {
		a.readErr = err
	}
}

func hasValue(b batch.Batch) (found bool) {
	_ = forEachRecord(b, func(_ int64, isValue bool) { found = found || isValue }) // Records that cannot be read are no values.
	return found
}

package repair

import (
	"errors"
	"io"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Each replica compacts its log by itself, so filling a hole is not enough. It would revive a deleted key in two ways:
//
//   - The hole held a tombstone that the others have removed since, and we still have an older value.
//   - Another replica still has a value in the hole, and we have removed its tombstone.
//
// A replica removes a value only if a later record replaces it, and a tombstone only after the values before it. So
// the repair keeps a value only if all replicas that can read its offset have it, and keeps a tombstone if any has it.
// The same holds for aborted records and their markers. Both rules are applied only where they can matter: values are
// dropped before a hole from which records were removed, and tombstones are added after a hole, where we have removed any.
// A replica that lacks a value for another reason has no say; evidence.go tells those apart.

// ErrSourceLost means that a replica has stopped answering during the repair of a compacted log. Its values cannot be
// used without its later tombstones.
var ErrSourceLost = errors.New("another replica has stopped answering")

var errNoCommonBatch = errors.New("each replica lacks a tombstone that another one has in the same batch")

func (a *attempt) merge() error {
	// A first pass over the holes finds out whether the second one is worth it, and how far it must drop values.
	dropBelow, planned := a.Sealed.From, make([][]replacement, len(a.Holes))
	for i, h := range a.Holes {
		a.hole, a.damaged = h, a.Damaged(h)
		_ = a.fill(h, a.takeFromAll, func(from, to int64, b batch.Batch) error {
			planned[i] = append(planned[i], newReplacement(from, to, b))
			if !isWhole(b) {
				dropBelow = h.From
			}
			return nil
		})
	}
	if a.result.Filled == 0 {
		return nil
	}
	a.result.Filled = 0
	all := len(a.sources)
	a.sources = slices.DeleteFunc(a.sources, func(s *source) bool { return s.silent })
	for _, s := range a.sources {
		*s = source{attempt: a, id: s.id}
	}
	// A silent replica may know that a value is deleted. Without it, only a replica that has all our deletions can tell.
	if answering := len(a.sources); answering < all {
		if err := a.dropStaleSources(); err != nil {
			return err
		}
		if len(a.sources) < answering {
			return a.merge()
		}
	}
	from := a.Sealed.From
	for i, h := range a.Holes {
		if err := a.mergeIntact(Range{from, h.From}, from < dropBelow, i > 0); err != nil {
			return err
		}
		if err := a.fillCompacted(h, planned[i]); err != nil {
			return err
		}
		from = h.To
	}
	if err := a.mergeIntact(Range{from, a.Sealed.To}, false, true); err != nil {
		return err
	}
	if slices.ContainsFunc(a.sources, func(s *source) bool { return s.silent }) {
		return ErrSourceLost
	}
	return nil
}

// dropStaleSources leaves out the replicas that may lack a tombstone or a marker that we have removed.
func (a *attempt) dropStaleSources() error {
	end, err := a.endOfGaps()
	if err != nil {
		return err
	}
	a.sources = slices.DeleteFunc(a.sources, func(s *source) bool {
		answer := a.Ask(Request{s.id, end, a.Log.EpochForOffset(end - 1)})
		return answer.Status != Damaged && (answer.Status != Served || answer.HighWatermark == NotSettled)
	})
	return nil
}

// endOfGaps returns the end of the offsets where we may lack a tombstone or a marker.
func (a *attempt) endOfGaps() (int64, error) {
	end := a.Holes[len(a.Holes)-1].To
	next := end
	for b, err := range a.Log.Batches(end, a.Sealed.To) {
		if err != nil {
			return 0, err
		}
		if !isWhole(b) {
			end = b.NextOffset()
		} else if b.BaseOffset() > next {
			end = b.BaseOffset()
		}
		next = b.NextOffset()
	}
	if next < a.Sealed.To {
		end = a.Sealed.To
	}
	return end, nil
}

// isWhole reports whether b is a batch from which compaction has removed nothing.
func isWhole(b batch.Batch) bool { return b != nil && b.RecordCount() == b.LastOffsetDelta()+1 }

// versions is what the replicas have of one batch.
type versions struct {
	// binding has the versions from which only compaction has removed records. One is nil if it has removed the batch.
	binding []batch.Batch
	// doubtful has those of the other replicas. Their tombstones count, but not their lack of a value.
	doubtful []batch.Batch
	// until is where the batch ends, or where the first source has its next one. It is 0 if no source can read the offset.
	until int64
}

// shown is what one source shows at an offset.
type shown struct {
	sight

	by      *source
	binding bool
}

// lookAtEach returns the batches and the gaps of the sources that can read an offset.
func (a *attempt) lookAtEach(offset int64, rest Range, epoch int32, insist bool) (batches, gaps []shown) {
	for _, s := range a.sources {
		seen, isEvidence := s.look(offset, epoch, insist), true
		if seen.until > 0 && a.hole.From <= offset && offset < a.hole.To {
			isEvidence = s.checkEdgeOfHole(offset, rest, seen)
			seen = s.look(offset, epoch, insist)
		}
		switch {
		case seen.until == 0:
		case seen.batch == nil:
			gaps = append(gaps, shown{seen, s, isEvidence && !s.isDoubtful()})
		case a.fits(seen.batch, rest):
			batches = append(batches, shown{seen, s, isWhole(seen.batch) || !s.isDoubtful()})
		default:
			a.result.Unanswered = true // It has records here, so they must not be given up.
		}
	}
	// A batch that we have already got at a lower offset is taken again only if nothing speaks against it.
	if n := len(batches); n+len(gaps) > 1 {
		batches = slices.DeleteFunc(batches, func(b shown) bool {
			return b.by.misplaced != nil && b.by.misplaced.BaseOffset() == b.batch.BaseOffset() &&
				(len(gaps) > 0 || n > 1 && !isSameBatch(batches[0].batch, batches[n-1].batch))
		})
	}
	return batches, gaps
}

// lookAtAll returns the versions that the sources have of the batch at an offset. own is ours, or nil.
func (a *attempt) lookAtAll(offset int64, rest Range, epoch int32, own batch.Batch, insist bool) (v versions) {
	batches, gaps := a.lookAtEach(offset, rest, epoch, insist)
	first := own
	if first == nil && len(batches) > 0 {
		first = chooseBatch(batches)
	}
	var holders []*source
	for _, b := range batches {
		switch {
		case !isSameBatch(first, b.batch):
			a.result.Unanswered = true // It has records here, so they must not be given up.
			continue
		case b.binding:
			v.binding = append(v.binding, b.batch)
		default:
			v.doubtful = append(v.doubtful, b.batch)
		}
		holders = append(holders, b.by)
	}
	for _, g := range gaps {
		if v.until == 0 || g.until < v.until {
			v.until = min(g.until, rest.To)
		}
		var moved batch.Batch
		if first != nil {
			beside := g.by.besideGap(offset)
			moved = findMovedCopy(first, beside[:]...)
		}
		if moved != nil && moved.CRC() == first.CRC() {
			g.by.misplaced = moved
		}
		switch {
		case moved != nil && g.by.isDoubtful():
			v.doubtful = append(v.doubtful, movedTo(moved, first.BaseOffset()))
		case moved != nil:
			v.binding = append(v.binding, movedTo(moved, first.BaseOffset()))
		case g.binding && !slices.ContainsFunc(holders, (*source).showsAllDeletions):
			v.binding = append(v.binding, nil)
		}
	}
	if first != nil {
		v.until = first.NextOffset()
	}
	return v
}

// chooseBatch returns one of the batches that the sources have at one offset. If they differ, one has a wrong offset. That
// is the one which another source has later.
func chooseBatch(batches []shown) batch.Batch {
	for _, b := range batches {
		if !slices.ContainsFunc(batches, func(other shown) bool {
			return !isSameBatch(b.batch, other.batch) && findMovedCopy(b.batch, other.by.batches...) != nil
		}) {
			return b.batch
		}
	}
	return batches[0].batch
}

// takeFromAll finds a piece of a hole.
func (a *attempt) takeFromAll(offset int64, rest Range, epoch int32) piece {
	v := a.lookAtAll(offset, rest, epoch, nil, false)
	if len(v.binding) == 0 {
		v = a.lookAtAll(offset, rest, epoch, nil, true)
	}
	if len(v.binding) == 0 && len(v.doubtful) > 0 {
		if a.sawUnproven = true; a.trust == allEpochs {
			v.binding = append(v.binding, slices.MaxFunc(v.doubtful, func(a, b batch.Batch) int { return int(a.RecordCount() - b.RecordCount()) }))
		}
	}
	b, _, err := combine(v.binding, v.doubtful, true, true)
	if len(v.binding) == 0 || err != nil {
		return piece{sight: sight{until: v.until}}
	}
	return piece{sight{b, v.until}, true}
}

// mergeIntact applies the rules to a part of our log without holes.
func (a *attempt) mergeIntact(r Range, dropValues, addTombstones bool) error {
	if r.From >= r.To || !dropValues && !addTombstones {
		return nil
	}
	misplaced, err := a.findOwnMisplaced()
	if err != nil {
		return err
	}
	offset := r.From
	mergeGap := func(to int64) error {
		for stride := int64(1); addTombstones && offset < to; {
			v := a.lookAtAll(offset, Range{offset, to}, a.Log.EpochForOffset(min(to, a.End-1)), nil, false)
			if v.until == 0 {
				offset, stride = offset+stride, 2*stride
				continue
			}
			b, _, err := combine(append([]batch.Batch{nil}, v.binding...), v.doubtful, true, true)
			if err == nil && b != nil && b.RecordCount() > 0 {
				err = a.Replace(b.BaseOffset(), v.until, b)
			}
			if err != nil {
				return err
			}
			offset, stride = v.until, 1
		}
		return nil
	}
	for own, err := range a.Log.Batches(r.From, r.To) {
		if err == nil {
			err = mergeGap(own.BaseOffset())
		}
		if err == nil && (dropValues || !isWhole(own)) && !misplaced[own.BaseOffset()] {
			err = a.mergeBatch(own, dropValues, addTombstones)
		}
		if err != nil {
			return err
		}
		offset = own.NextOffset()
	}
	return mergeGap(r.To)
}

func (a *attempt) mergeBatch(own batch.Batch, dropValues, addTombstones bool) error {
	whole := Range{own.BaseOffset(), own.NextOffset()}
	v := a.lookAtAll(max(whole.From, a.Sealed.From), whole, own.LeaderEpoch(), own, false)
	if dropValues && own.IsTransactional() && !own.IsControl() && slices.ContainsFunc(v.binding, func(b batch.Batch) bool { return b == nil }) {
		return a.Replace(whole.From, whole.To, nil) // Its marker may be gone, so not even a tombstone can stay.
	}
	b, changed, err := combine(append([]batch.Batch{own}, v.binding...), v.doubtful, dropValues, addTombstones)
	if err != nil || !changed {
		return err
	}
	return a.Replace(whole.From, whole.To, b)
}

// combine returns the version of a batch that the rules leave, or nil, and whether it differs from binding[0]. Without
// dropValues it keeps the values of binding[0], and without addTombstones it takes no others.
func combine(binding, doubtful []batch.Batch, dropValues, addTombstones bool) (b batch.Batch, changed bool, err error) {
	if len(binding) == 0 {
		return nil, false, nil
	}
	versions := slices.Concat(binding, doubtful)
	if !slices.ContainsFunc(versions, func(v batch.Batch) bool { return !isWhole(v) }) {
		return versions[0], false, nil
	}
	offsets := make([][]int64, len(versions))
	values, wanted := map[int64]int{}, map[int64]bool{}
	for i, v := range versions {
		err := forEachRecord(v, func(offset int64, isValue bool) {
			offsets[i] = append(offsets[i], offset)
			if isValue && i < len(binding) {
				values[offset]++
			}
			if isValue && (values[offset] == len(binding) || i == 0 && !dropValues) || !isValue && (i == 0 || addTombstones) {
				wanted[offset] = true
			}
		})
		if err != nil {
			return nil, false, err
		}
	}
	if !dropValues && len(wanted) > len(offsets[0]) { // The version with the tombstones may lack values that we have.
		return combine(binding, doubtful, true, true)
	}
	// An empty batch is better than none, because it may hold the last sequence of its producer.
	i := slices.IndexFunc(versions, func(v batch.Batch) bool { return v != nil && int(v.RecordCount()) == 0 })
	if len(wanted) == 0 {
		if i < 0 {
			return nil, versions[0] != nil, nil
		}
		return versions[i], i > 0, nil
	}
	for i, v := range versions {
		switch kept := len(slices.DeleteFunc(slices.Clone(offsets[i]), func(o int64) bool { return !wanted[o] })); {
		case kept < len(wanted):
		case kept == len(offsets[i]):
			return v, i > 0, nil
		default:
			b, err = v.FilterRecords(func(index int32) bool { return wanted[offsets[i][index]] }, batch.NoTimestamp)
			return b, true, err
		}
	}
	if len(doubtful) > 0 {
		return combine(binding, nil, dropValues, addTombstones)
	}
	return nil, false, errNoCommonBatch
}

// forEachRecord visits the records of b, which may be nil. Tombstones and markers are no values.
func forEachRecord(b batch.Batch, visit func(offset int64, isValue bool)) error {
	if b == nil {
		return nil
	}
	s := b.NewRecordScanner()
	defer s.Close()
	for s.Next(io.Discard) {
		visit(s.Offset(), s.HasValue() && !b.IsControl())
	}
	return s.Err()
}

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

// ErrSourceLost means that a replica has stopped answering during the repair of a compacted log. Its values cannot be
// used without its later tombstones.
var ErrSourceLost = errors.New("another replica has stopped answering")

var errNoCommonBatch = errors.New("each replica lacks a tombstone that another one has in the same batch")

func (a *attempt) merge() error {
	// A first pass over the holes finds out whether the second one is worth it, and how far it must drop values.
	dropBelow, planned := a.Sealed.From, make([][]replacement, len(a.Holes))
	for i, h := range a.Holes {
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
	end := a.Holes[len(a.Holes)-1].To // Of the offsets where we may have removed one.
	next := end
	for b, err := range a.Log.Batches(end, a.Sealed.To) {
		if err != nil {
			return err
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
	a.sources = slices.DeleteFunc(a.sources, func(s *source) bool {
		answer := a.Ask(Request{s.id, end, a.Log.EpochForOffset(end - 1)})
		return answer.Status != Damaged && (answer.Status != Served || answer.HighWatermark == NotSettled)
	})
	return nil
}

// isWhole reports whether b is a batch from which compaction has removed nothing.
func isWhole(b batch.Batch) bool { return b != nil && b.RecordCount() == b.LastOffsetDelta()+1 }

// lookAtAll returns the versions of the batch at an offset, of all sources that can read it. A version is nil if the
// source has removed the batch. until is where the batch ends, or where the first source has its next one.
func (a *attempt) lookAtAll(offset int64, rest Range, epoch int32, insist bool) (versions []batch.Batch, until int64) {
	until = rest.To
	var first batch.Batch
	for _, s := range a.sources {
		switch seen := s.look(offset, epoch, insist); {
		case seen.until == 0:
		case seen.batch == nil:
			versions, until = append(versions, nil), min(until, seen.until)
		case a.fits(seen.batch, rest) && (first == nil || isSameBatch(first, seen.batch)):
			versions, first = append(versions, seen.batch), seen.batch
		default:
			a.result.Unanswered = true // It has records here, so they must not be given up.
		}
	}
	if first != nil {
		until = first.NextOffset()
	}
	return versions, until
}

// isSameBatch compares what compaction never changes.
func isSameBatch(a, b batch.Batch) bool {
	return a.BaseOffset() == b.BaseOffset() && a.NextOffset() == b.NextOffset() && a.ProducerID() == b.ProducerID()
}

// takeFromAll finds a piece of a hole.
func (a *attempt) takeFromAll(offset int64, rest Range, epoch int32) piece {
	versions, until := a.lookAtAll(offset, rest, epoch, false)
	if len(versions) == 0 {
		versions, until = a.lookAtAll(offset, rest, epoch, true)
	}
	b, _, err := combine(versions, true, true)
	if len(versions) == 0 || err != nil {
		return piece{}
	}
	return piece{sight{b, until}, true}
}

// mergeIntact applies the rules to a part of our log without holes.
func (a *attempt) mergeIntact(r Range, dropValues, addTombstones bool) error {
	if r.From >= r.To || !dropValues && !addTombstones {
		return nil
	}
	offset := r.From
	mergeGap := func(to int64) error {
		for stride := int64(1); addTombstones && offset < to; {
			versions, until := a.lookAtAll(offset, Range{offset, to}, a.Log.EpochForOffset(min(to, a.End-1)), false)
			if len(versions) == 0 {
				offset, stride = offset+stride, 2*stride
				continue
			}
			b, _, err := combine(append([]batch.Batch{nil}, versions...), true, true)
			if err == nil && b != nil && b.RecordCount() > 0 {
				err = a.Replace(b.BaseOffset(), until, b)
			}
			if err != nil {
				return err
			}
			offset, stride = until, 1
		}
		return nil
	}
	for own, err := range a.Log.Batches(r.From, r.To) {
		if err == nil {
			err = mergeGap(own.BaseOffset())
		}
		if err == nil && (dropValues || !isWhole(own)) {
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
	versions, _ := a.lookAtAll(max(whole.From, a.Sealed.From), whole, own.LeaderEpoch(), false)
	versions = slices.DeleteFunc(versions, func(b batch.Batch) bool { return b != nil && !isSameBatch(b, own) })
	if dropValues && own.IsTransactional() && !own.IsControl() && slices.ContainsFunc(versions, func(b batch.Batch) bool { return b == nil }) {
		return a.Replace(whole.From, whole.To, nil) // Its marker may be gone, so not even a tombstone can stay.
	}
	b, changed, err := combine(append([]batch.Batch{own}, versions...), dropValues, addTombstones)
	if err != nil || !changed {
		return err
	}
	return a.Replace(whole.From, whole.To, b)
}

// combine returns the version of a batch that the rules leave, or nil, and whether it differs from versions[0]. Without
// dropValues it keeps the values of versions[0], and without addTombstones it takes no others.
func combine(versions []batch.Batch, dropValues, addTombstones bool) (b batch.Batch, changed bool, err error) {
	if len(versions) == 0 {
		return nil, false, nil
	}
	if !slices.ContainsFunc(versions, func(v batch.Batch) bool { return !isWhole(v) }) {
		return versions[0], false, nil
	}
	offsets := make([][]int64, len(versions))
	values, wanted := map[int64]int{}, map[int64]bool{}
	for i, v := range versions {
		err := forEachRecord(v, func(offset int64, isValue bool) {
			offsets[i] = append(offsets[i], offset)
			if isValue {
				values[offset]++
			}
			if isValue && (values[offset] == len(versions) || i == 0 && !dropValues) || !isValue && (i == 0 || addTombstones) {
				wanted[offset] = true
			}
		})
		if err != nil {
			return nil, false, err
		}
	}
	if !dropValues && len(wanted) > len(offsets[0]) { // The version with the tombstones may lack values that we have.
		return combine(versions, true, true)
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

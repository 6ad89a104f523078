package verify

import (
	"errors"
	"slices"

	"github.com/moldau-broker/moldau/logstore/internal/logerr"
	"github.com/moldau-broker/moldau/logstore/internal/segment"
	"github.com/moldau-broker/moldau/protocol/batch"
)

// ErrNewRange makes a reader begin again, because a check has found a corrupt range that the reader did not know.
var ErrNewRange = errors.New("a corrupt range was found")

// Check compares the batches of a log with their sums. It sees the log at one moment, and the caller decides afterwards
// whether that moment is stale. Unless a method says otherwise, its error is ErrNewRange, a *logerr.CorruptRangeError or a
// *logerr.StorageError, and nil lets the reader go on.
type Check struct {
	verifier *Verifier
	list     segment.List
}

// isOff is true for the metadata log. That log is read completely at each start, and its owner handles corruption.
func (c Check) isOff() bool { return c.verifier.log.SegmentDir().KeepsNoSums }

// KnownRanges returns the corrupt ranges, including those that cost no records.
func (c Check) KnownRanges() (ranges []segment.CorruptRange) {
	if c.verifier.log.SegmentDir().HasSeenCorruption() {
		for _, seg := range c.list.Segments {
			ranges = append(ranges, seg.CorruptRanges()...)
		}
	}
	return ranges
}

// CorruptionIn returns the first known corrupt range that overlaps the offsets [from, to), or nil.
func (c Check) CorruptionIn(from, to int64) *logerr.CorruptRangeError {
	dir := c.verifier.log.SegmentDir()
	if !dir.HasSeenCorruption() {
		return nil
	}
	from = max(from, c.list.Start)
	for _, seg := range c.list.Segments[c.list.IndexOf(from):] {
		if seg.BaseOffset() >= to {
			break
		}
		for _, r := range seg.CorruptRanges() {
			if max(r.From, from) < min(r.To, to) {
				return &logerr.CorruptRangeError{Dir: dir.Path(), From: r.From, To: r.To}
			}
		}
	}
	return nil
}

// orCorruptionIn takes the result of a check of the offsets [from, to). That is nil for a range which another reader has recorded meanwhile.
func (c Check) orCorruptionIn(err error, from, to int64) error {
	if d := c.CorruptionIn(from, to); err == nil && d != nil {
		return d
	}
	return err
}

// Read checks all that a read from an offset returns: the n bytes at the batch p of seg, and any gap before them.
func (c Check) Read(from int64, seg *segment.Segment, p segment.BatchPosition, n int64) error {
	if err := c.Gap(from, p.Base); err != nil || c.isOff() {
		return err
	}
	found := c.list.IndexOf(seg.BaseOffset())
	end := c.list.EndOf(found)
	if p.Base <= from && seg.IsIntact(p, n, end) {
		return nil
	}
	if err := c.offsetOf(found, p); err != nil {
		return err
	}
	for i := c.list.IndexOf(from); i < found; i++ { // A corrupt offset may look like a gap of compaction.
		if err := c.Segment(i, from, c.list.SizeOf(i)); err != nil {
			return err
		}
	}
	err := c.Segment(found, from, p.Position+n)
	if err == nil && seg.HasCorruptRangeIn(p.Position, p.Position+n) { // Another reader has recorded it.
		return ErrNewRange
	}
	return c.orCorruptionIn(err, from, p.Base)
}

// FirstBatch checks the offset of the batch with which a walk over the offsets [from, to) begins. For the metadata log,
// the error is a *segment.CorruptBatchError.
func (c Check) FirstBatch(from, to int64) error {
	if from >= min(to, c.list.End.Offset) {
		return nil
	}
	i := c.list.IndexOf(from)
	p, ok, err := c.list.Segments[i].FindBatchByOffset(from, c.list.SizeOf(i))
	if _, isCorrupt := errors.AsType[*segment.CorruptBatchError](err); isCorrupt || err == nil && !ok {
		return nil // The walk begins in a later segment, and checks the gap.
	} else if err != nil {
		return logerr.Storage("read", c.verifier.log.SegmentDir().Path(), err)
	}
	return c.offsetOf(i, p)
}

// offsetOf checks the offset of a batch that a search has found in the i-th segment. The disk may have changed the offset since
// the batch was checked, even to the one that was searched for, and a reader who gets only this batch cannot tell.
func (c Check) offsetOf(i int, p segment.BatchPosition) error {
	if p.IsConfirmed || c.endsBeforeNext(i, p) {
		return nil
	}
	seg := c.list.Segments[i]
	if c.isOff() {
		return &segment.CorruptBatchError{Path: seg.DataFilePath(), Position: p.Position, Reason: "its offsets overlap those of the next batch"}
	}
	// The offset cannot tell in which chunk the batch lies, and the next batch may be the corrupt one.
	err := c.Segment(i, seg.BaseOffset(), min(p.Position+p.SizeBytes+1, c.list.SizeOf(i)))
	if err == nil && seg.HasCorruptRangeIn(p.Position, p.Position+p.SizeBytes) { // Another reader has recorded it.
		return ErrNewRange
	}
	return err
}

// endsBeforeNext reports whether the offsets of a batch of the i-th segment are below those of the next batch.
func (c Check) endsBeforeNext(i int, p segment.BatchPosition) bool {
	next := c.list.EndOffsetOf(i)
	err := c.list.Segments[i].ForEachBatchHeaderInRange(p.Position+p.SizeBytes, c.list.SizeOf(i), func(b batch.Batch) bool {
		next = b.BaseOffset()
		return false
	})
	return err == nil && p.Next <= next
}

// Gap decides whether a reader may pass the offsets [from, to), for which it has found no batch.
func (c Check) Gap(from, to int64) error {
	if from >= to || c.isOff() {
		return nil
	}
	if d := c.CorruptionIn(from, to); d != nil {
		return d
	}
	// Gaps are normal in a compacted log. If corruption has made this one, the reader has passed bytes that now need a check.
	return c.orCorruptionIn(c.offsets(from, to, !c.verifier.log.IsCompacted()), from, to)
}

// OffsetsSince checks the batches from one offset up to the one at another, for a walk that has begun with the given result of
// KnownRanges. Any other range is new to the walk, whoever has found it.
func (c Check) OffsetsSince(known []segment.CorruptRange, from, to int64) error {
	err := c.offsets(from, to, true)
	if err == nil && !slices.Equal(known, c.KnownRanges()) {
		return ErrNewRange
	}
	return err
}

// offsets checks the batches from one offset up to the one at another. Unless again is true, it leaves out the
// segments that this process has written or checked.
func (c Check) offsets(from, to int64, again bool) error {
	if from >= to || c.isOff() {
		return nil
	}
	segs := c.list.Segments
	for i := c.list.IndexOf(from); i < len(segs) && segs[i].BaseOffset() <= to; i++ {
		seg, stop := segs[i], c.list.SizeOf(i)
		if !again && !seg.NeedsCheck(0, stop) {
			continue
		}
		if p, ok, err := seg.FindBatchByOffset(to, stop); ok && err == nil {
			stop = p.Position + p.SizeBytes
		}
		if err := c.Segment(i, from, stop); err != nil {
			return err
		}
	}
	return nil
}

// Segment checks the i-th segment from an offset up to the file position stop. A known corrupt range is no error.
func (c Check) Segment(i int, from, stop int64) error {
	if c.isOff() {
		return nil
	}
	seg := c.list.Segments[i]
	found, err := seg.Verify(from, stop, c.list.SizeOf(i), c.Rules(i))
	c.verifier.Report(seg, found)
	if seg.NeedsRewrite() {
		c.verifier.NoteFault()
	}
	switch {
	case err != nil:
		return logerr.Storage("read", c.verifier.log.SegmentDir().Path(), err)
	case len(found) > 0:
		return ErrNewRange
	}
	return nil
}

// BatchAt checks the batch of the i-th segment that a search for the offset finds. It only records a corrupt range, and
// returns no error for it.
func (c Check) BatchAt(i int, offset int64) error {
	seg := c.list.Segments[i]
	if c.isOff() || !c.verifier.log.HasFiles() {
		return nil
	}
	stop := seg.Size()
	if p, ok, err := seg.FindBatchByOffset(offset, stop); ok && err == nil {
		stop = p.Position + p.SizeBytes
	}
	if err := c.Segment(i, offset, stop); !errors.Is(err, ErrNewRange) {
		return err
	}
	return nil
}

// Search checks the batches that a search by time has read in the i-th segment. A corrupt timestamp among them may have hidden
// the right record. After logerr.ErrStale, the search must begin again.
func (c Check) Search(i int, f segment.FoundRecord) error {
	if f.ScannedTo == 0 || f.IsIntact {
		return nil
	}
	if err := c.Segment(i, f.ScannedFrom, f.ScannedTo); !errors.Is(err, ErrNewRange) {
		return err
	}
	if d := c.verifier.CorruptionFrom(0); d != nil {
		return d
	}
	return logerr.ErrStale // The range lies below the log start. The next search passes it.
}

// Rules returns what the log says about the batches of its i-th segment that have no sums yet.
func (c Check) Rules(i int) segment.Rules {
	log, segs := c.verifier.log, c.list.Segments
	rules := segment.RulesUpTo(c.list.EndOffsetOf(i))
	if !segs[i].NeedsAdoption() {
		return rules
	}
	rules.HasEpoch = func(offset int64, epoch int32) bool { return log.EpochForOffset(offset) == epoch }
	if i+1 < len(segs) && !log.MayBeCompacted() && rules.End > c.list.Start {
		rules.IsLoss = func(end int64) (bool, error) {
			isWide, err := segs[i+1].IsBeyondReachOf(end)
			return !isWide, err
		}
	}
	return rules
}

package repair

import (
	"errors"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A replica that copies a compacted log from behind may miss deletions: tombstones and markers that the leader has
// removed. Compare mends that. docs/internals/adr/0021-overtaken-replicas.md has the argument.

// NotSettled is the high watermark with which an overtaken replica answers a Request. Nobody compares with it.
const NotSettled = -1

// CompactedEnd returns the offset after the last of some fetched batches from which, or before which, records are
// missing. It returns 0 if there is none. from is the offset of the fetch.
func CompactedEnd(records []byte, from int64) (end int64) {
	for len(records) > 0 {
		b, rest, err := batch.ParseStoredHeader(records)
		if err != nil {
			break
		}
		if b.BaseOffset() > from || !isWhole(b) {
			end = b.NextOffset()
		}
		records, from = rest, b.NextOffset()
	}
	return end
}

// Comparison describes one pass over an overtaken log.
type Comparison struct {
	Log Log
	// Range is the part of the log to compare. It has no holes, and ends with a batch.
	Range Range
	End   int64 // The log end offset.
	// Sources are the replicas to choose from: the leader, or all others if this replica leads.
	Sources []int32
	Leads   bool
	// CatchUp says that a follower must first copy what the leader has committed, if it lacks any of that.
	CatchUp bool
	// Ask and Replace are as in Job.
	Ask     func(Request) Answer
	Replace func(from, to int64, b batch.Batch) error
}

// Outcome says how a pass has ended.
type Outcome int8

const (
	// NoSource means that no replica has served the whole range. The caller discards what Replace has got.
	NoSource Outcome = iota
	// Diverged means that the follower must truncate its log first.
	Diverged
	// InBucket means that the leader has a part of the range only in its bucket. The follower must begin again from there.
	InBucket
	// Behind means that the follower must copy the log up to Compared.HighWatermark first.
	Behind
	// Changed means that the log has got or lost a deletion, or has got a value. The source may have been compacted
	// during the pass, so only another pass can show that the records fit together.
	Changed
	// Same means that the log has lost at most values.
	Same
)

// Compared is the result of a pass.
type Compared struct {
	Outcome       Outcome
	Source        int32
	HighWatermark int64 // Of the source.
}

var (
	errNoSource = errors.New("the other replica does not serve these offsets of our log")
	errInBucket = errors.New("the other replica has these offsets only in its bucket")
)

// Compare removes the records that another replica has removed, and takes the deletions that the log lacks. It also
// takes the values that the log lacks, unless the other replica may have missed their deletion.
func Compare(c Comparison) (Compared, error) {
	p := &pass{Comparison: c, epoch: -1, result: Compared{HighWatermark: NotSettled}}
	probe := c.Range.To
	if !c.Leads { // With this epoch, the leader answers only while its log continues ours.
		probe, p.epoch = c.End, c.Log.EpochForOffset(c.End-1)
	}
	for _, id := range c.Sources {
		a := c.Ask(Request{id, probe, p.epoch})
		if c.Leads {
			at := probe
			if a.Status == Differs { // Its log may be shorter.
				at = c.Range.From
				a = c.Ask(Request{id, at, p.epoch})
			}
			if overruled, known := isOverruled(c.Log, c.Ask, id, -1, at); overruled || !known {
				continue
			}
			// Its log is ours in the whole range. Its high watermark may be an old one, and cannot rise before we serve fetches.
			if at == probe && a.HighWatermark != NotSettled {
				a.HighWatermark = max(a.HighWatermark, probe)
			}
		}
		switch {
		case a.Status == Differs && !c.Leads:
			return Compared{Outcome: Diverged}, nil
		case a.Status == Served && a.HighWatermark > p.result.HighWatermark:
			p.result.Source, p.result.HighWatermark = id, a.HighWatermark
		}
	}
	switch hw := p.result.HighWatermark; {
	case hw == NotSettled, c.Leads && hw <= c.Range.From:
		return Compared{}, nil
	case c.Leads: // What a follower has not committed may have diverged.
		p.Range.To = min(c.Range.To, hw)
		if hw < c.Range.To {
			var err error
			// From the source's last offset on, because a gap there can hide that its records are of another history.
			if p.refusesValues, err = hasGaps(c.Log, Range{hw - 1, c.Range.To}); err != nil {
				return Compared{}, err
			}
		}
	case c.CatchUp && hw > c.End:
		p.result.Outcome = Behind
		return p.result, nil
	}
	p.result.Outcome, p.next = Same, c.Range.From
	switch err := p.run(); {
	case errors.Is(err, errInBucket) && !c.Leads:
		return Compared{Outcome: InBucket}, nil
	case errors.Is(err, errNoSource), errors.Is(err, errInBucket):
		return Compared{}, nil
	default:
		return p.result, err
	}
}

// hasGaps reports whether an offset of a range has no record.
func hasGaps(log Log, r Range) (bool, error) {
	next := r.From
	for b, err := range log.Batches(r.From, r.To) {
		if err != nil || b.BaseOffset() > next || !isWhole(b) {
			return true, err
		}
		next = b.NextOffset()
	}
	return next < r.To, nil
}

// pass is the state of Compare.
type pass struct {
	Comparison

	epoch  int32 // Of the requests.
	result Compared
	theirs []batch.Batch // Fetched, and not compared yet.
	passed batch.Batch   // The source's batch before those.
	next   int64         // The offset of the next request.
	// refusesValues is true if our log has a gap after the range. A deletion that the source lacks may have been there.
	refusesValues bool
	lastMarkers   map[int64]int64 // The offset of each producer's last marker in the source's range, if refusesValues is true.
}

func (p *pass) run() error {
	if p.Range.From >= p.Range.To {
		return nil
	}
	var misplaced map[int64]bool
	if p.Leads { // A follower takes the leader's copy instead.
		var err error
		if misplaced, err = findMisplaced(Job{Log: p.Log, End: p.End, Others: []int32{p.result.Source}, Leader: -1, Ask: p.Ask}, p.Range); err != nil {
			return err
		}
	}
	if p.refusesValues {
		if err := p.findLastMarkers(); err != nil {
			return err
		}
	}
	for own, err := range p.Log.Batches(p.Range.From, p.Range.To) {
		if err != nil {
			return err
		}
		theirs, err := p.advanceTo(own.BaseOffset())
		switch {
		case err != nil:
		case theirs == nil, theirs.BaseOffset() >= own.NextOffset():
			// One of the two logs may have the batch at a wrong offset. A follower takes the leader's copy, if it is in the range.
			moved := findMovedCopy(own, p.passed, theirs)
			if keep := misplaced[own.BaseOffset()] || moved != nil && (p.Leads || !p.contains(moved)); !keep {
				err = p.adopt(own, nil)
			}
		case isSameBatch(own, theirs) && p.haveSameOrigin(own, theirs):
			p.passed, p.theirs, err = theirs, p.theirs[1:], p.adopt(own, theirs)
		default:
			err = errNoSource
		}
		if err != nil {
			return err
		}
	}
	_, err := p.advanceTo(p.Range.To)
	return err
}

// findLastMarkers reads the source's range once ahead of the pass.
func (p *pass) findLastMarkers() error {
	p.lastMarkers = map[int64]int64{}
	for p.next < p.Range.To {
		if err := p.fetch(); err != nil {
			return err
		}
		for _, b := range p.theirs {
			if b.IsControl() && p.contains(b) {
				p.lastMarkers[b.ProducerID()] = b.BaseOffset()
			}
		}
	}
	p.next, p.theirs = p.Range.From, nil
	return nil
}

// haveSameOrigin reports whether two equal batches stem from one leader. No checksum covers their leader epochs, and a flipped bit
// there must not stop all passes. A follower's requests have proven that its log is the leader's.
func (p *pass) haveSameOrigin(own, theirs batch.Batch) bool {
	return !p.Leads || own.LeaderEpoch() == theirs.LeaderEpoch() || p.Log.EpochForOffset(own.BaseOffset()) == theirs.LeaderEpoch()
}

func (p *pass) contains(b batch.Batch) bool {
	return p.Range.From <= b.BaseOffset() && b.NextOffset() <= p.Range.To
}

// advanceTo deals with the batches of the source that end at or before an offset, and returns the next one. It returns
// nil if the source has no further batch in the range.
func (p *pass) advanceTo(offset int64) (batch.Batch, error) {
	for {
		for len(p.theirs) == 0 {
			if p.next >= p.Range.To {
				return nil, nil
			}
			if err := p.fetch(); err != nil {
				return nil, err
			}
		}
		b := p.theirs[0]
		if b.NextOffset() > offset {
			return b, nil
		}
		if p.passed, p.theirs = b, p.theirs[1:]; b.BaseOffset() >= p.Range.From {
			if err := p.adopt(nil, b); err != nil {
				return nil, err
			}
		}
	}
}

// fetch moves p.next on, and fills p.theirs with the batches before it.
func (p *pass) fetch() error {
	a := p.Ask(Request{p.result.Source, p.next, p.epoch})
	if a.Status == Differs {
		return p.skipToStart()
	}
	if p.theirs, _ = checkedBatches(a.Records, p.next); a.Status != Served || a.HighWatermark == NotSettled || len(p.theirs) == 0 {
		return errNoSource
	}
	p.next = p.theirs[len(p.theirs)-1].NextOffset()
	return nil
}

// skipToStart searches for the log start offset of the source, which retention has moved past p.next. No answer names
// it, and an ordinary fetch would bring a follower into the ISR.
func (p *pass) skipToStart() error {
	below, at, found := p.next, p.End+1, false
	if p.Leads {
		at = p.result.HighWatermark + 1
	}
	for below+1 < at {
		middle := below + (at-below)/2
		switch p.Ask(Request{p.result.Source, middle, p.epoch}).Status {
		case Silent:
			return errNoSource
		case Differs:
			below = middle
		case Served, Damaged:
			at, found = middle, true
		}
	}
	if !found {
		return errNoSource
	}
	// The pass removes our batches below it. Readers would take that for compaction, so the source must have deleted them.
	switch a := p.Ask(Request{p.result.Source, at, p.epoch}); {
	case a.Status != Served:
		return errNoSource
	case a.LogStart < at:
		return errInBucket
	}
	p.next = at
	return nil
}

// adopt puts the source's version of a batch in place of ours, if they differ. One of them may be nil.
func (p *pass) adopt(own, theirs batch.Batch) error {
	if isWhole(own) && isWhole(theirs) {
		return nil
	}
	if p.refusesValues && own == nil && theirs.IsTransactional() && !theirs.IsControl() {
		// Its marker may have been in our gap. The producer's next marker would then decide on it.
		if p.lastMarkers[theirs.ProducerID()] <= theirs.BaseOffset() {
			return nil
		}
	}
	ours, err := recordsOf(own)
	others, failed := recordsOf(theirs)
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	maps.DeleteFunc(ours, func(offset int64, _ bool) bool {
		_, common := others[offset]
		delete(others, offset)
		return common
	})
	needsTheirs := hasDeletion(others) || len(others) > 0 && !p.refusesValues
	if len(ours) == 0 && theirs != nil && !needsTheirs {
		return nil
	}
	if len(others) > 0 || hasDeletion(ours) {
		p.result.Outcome = Changed
	}
	if theirs == nil {
		return p.Replace(own.BaseOffset(), own.NextOffset(), nil)
	}
	if p.refusesValues {
		if theirs, err = withoutRecords(theirs, others); err != nil {
			return err
		}
	}
	return p.Replace(theirs.BaseOffset(), theirs.NextOffset(), theirs)
}

// withoutRecords returns b without the offsets for which drop is true.
func withoutRecords(b batch.Batch, drop map[int64]bool) (batch.Batch, error) {
	var keep []bool
	err := forEachRecord(b, func(offset int64, _ bool) { keep = append(keep, !drop[offset]) })
	if err != nil || !slices.Contains(keep, false) {
		return b, err
	}
	return b.FilterRecords(func(index int32) bool { return keep[index] }, batch.NoTimestamp)
}

// recordsOf returns, by offset, whether each record of b is a value.
func recordsOf(b batch.Batch) (map[int64]bool, error) {
	records := map[int64]bool{}
	return records, forEachRecord(b, func(offset int64, isValue bool) { records[offset] = isValue })
}

func hasDeletion(records map[int64]bool) bool {
	for _, isValue := range records {
		if !isValue {
			return true
		}
	}
	return false
}

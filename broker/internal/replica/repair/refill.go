package repair

import (
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// Range is the offsets [From, To).
type Range struct{ From, To int64 }

// Request asks another replica, leader or follower, for its batches from Offset up to its log end.
type Request struct {
	Replica int32
	Offset  int64
}

// Response is the response to a Request.
type Response struct {
	Status  Status
	Records []byte // Not checked yet.
	// State is nil unless the replica has verified the offsets of the records. Apache Kafka does not.
	State *SourceState
}

// Status classifies a Response.
type Status int8

const (
	// Silent means that nothing is known: there was no response, or the replica is offline.
	Silent Status = iota
	// Served means that there was no error.
	Served
	// Corrupt means that the replica cannot read the offset either (CORRUPT_MESSAGE).
	Corrupt
	// OutOfRange means that the replica's log does not have the offset.
	OutOfRange
)

// Gap is a corrupt range of the log.
type Gap struct {
	Range

	// Fill offers the log the records of ascending responses. It returns false if they do not match its checksums.
	Fill func(records iter.Seq2[[]byte, error]) (bool, error)
	// Chunks returns the parts of the range that can be filled one by one. It is nil for such a part.
	Chunks func() []Gap
}

// Job describes one attempt to refill a log.
type Job struct {
	Gaps   []Gap   // Ascending.
	Others []int32 // The other replicas.
	Leader int32   // -1 if there is none.
	Ask    func(Request) Response
}

// Result says what an attempt has achieved. The lists name the replicas by what they have said about the ranges that
// are left, so a replica may be in several of them.
type Result struct {
	// Filled counts the offsets that the log has taken.
	Filled int64
	// Silent, Corrupt and OutOfRange have the replicas that have responded with that Status.
	Silent, Corrupt, OutOfRange []int32
	// Different has the replicas that can read such a range, but have other bytes there. Compaction or a salvage has
	// changed their log, or the logs have diverged.
	Different []int32
}

// Refill fills as much of the gaps as the other replicas have. The error is that of Gap.Fill.
func Refill(job Job) (Result, error) {
	r := &refill{ask: job.Ask, sources: newSources(job)}
	for _, g := range job.Gaps {
		if err := r.fill(g); err != nil {
			return r.result, err
		}
	}
	return r.result, nil
}

// refill is the state of Refill.
type refill struct {
	ask     func(Request) Response
	sources []*source
	result  Result
}

// source is another replica, and its last response.
type source struct {
	id       int32
	hasAsked bool
	last     Response
	covers   Range // The offsets for which a request would get no more than last.
}

// newSources returns the other replicas in the order in which they are asked.
func newSources(job Job) (sources []*source) {
	for _, id := range job.Others {
		if id != job.Leader { // Followers come first, because the leader has more to do.
			sources = append(sources, &source{id: id})
		}
	}
	if slices.Contains(job.Others, job.Leader) {
		sources = append(sources, &source{id: job.Leader})
	}
	return sources
}

// fill tries a gap as a whole, and then its chunks, because another replica may lack only one of them.
func (r *refill) fill(g Gap) error {
	reasons := make([]Status, len(r.sources))
	for i := range r.sources {
		isFilled, err := g.Fill(r.stream(g.Range, i, &reasons[i]))
		if isFilled {
			r.result.Filled += g.To - g.From
		}
		if isFilled || err != nil {
			return err
		}
	}
	if g.Chunks != nil {
		if chunks := g.Chunks(); len(chunks) > 1 {
			var err error
			for i := 0; i < len(chunks) && err == nil; i++ {
				err = r.fill(chunks[i])
			}
			return err
		}
	}
	for i, s := range r.sources {
		list := [...]*[]int32{Silent: &r.result.Silent, Served: &r.result.Different, Corrupt: &r.result.Corrupt, OutOfRange: &r.result.OutOfRange}[reasons[i]]
		if !slices.Contains(*list, s.id) {
			*list = append(*list, s.id)
		}
	}
	return nil
}

// stream yields the records of a range from one source. Where that has none, it takes them from the others, because the
// chunks of two replicas need not begin at the same offsets. It sets reason to the first status of that source other than
// Served, if there is one.
func (r *refill) stream(within Range, preferred int, reason *Status) iter.Seq2[[]byte, error] {
	first := r.sources[preferred]
	*reason = first.fetch(r.ask, within.From) // Also if the log pulls nothing, because it has no checksum for the range.
	return func(yield func([]byte, error) bool) {
		for offset := within.From; offset < within.To; {
			s := first
			if status := s.fetch(r.ask, offset); status != Served {
				if *reason == Served {
					*reason = status
				}
				i := slices.IndexFunc(r.sources, func(o *source) bool { return o.fetch(r.ask, offset) == Served })
				if i < 0 { // The log may still have these batches itself.
					offset = r.resumeAfter(offset, within.To)
					continue
				}
				s = r.sources[i]
			}
			if !yield(recordsFrom(s.last.Records, offset), nil) {
				return
			}
			offset = s.covers.To
		}
	}
}

// resumeAfter is for an offset that all sources have just refused. It returns the next one that is worth a request, or end.
func (r *refill) resumeAfter(offset, end int64) int64 {
	for _, s := range r.sources {
		if state := s.last.State; state != nil && state.Resume > offset {
			end = min(end, state.Resume)
		}
	}
	return end
}

// fetch makes s.last the response for an offset. A silent replica is not asked again.
func (s *source) fetch(ask func(Request) Response, offset int64) Status {
	if s.hasAsked && (s.last.Status == Silent || s.covers.From <= offset && offset < s.covers.To) {
		return s.last.Status
	}
	s.hasAsked, s.last, s.covers = true, ask(Request{s.id, offset}), Range{offset, offset + 1}
	if s.last.Status != Served {
		return s.last.Status
	}
	switch size, next := validPrefix(s.last.Records, offset); {
	case len(s.last.Records) == 0: // Its log ends there.
		s.last.Status = OutOfRange
	case size == 0: // Apache Kafka sends its files without looking at them.
		s.last.Status = Corrupt
	default:
		s.last.Records, s.covers.To = s.last.Records[:size], next
	}
	return s.last.Status
}

// validPrefix returns the size of the whole, valid and ascending batches with which a response for an offset begins, and
// the offset after them.
func validPrefix(records []byte, offset int64) (size int, next int64) {
	for next = offset; size < len(records); {
		b, rest, err := batch.ParseStored(records[size:])
		if err != nil || b.CheckCRC() != nil || b.NextOffset() <= next {
			break
		}
		size, next = len(records)-len(rest), b.NextOffset()
	}
	return size, next
}

// recordsFrom drops the valid batches that end at or below an offset.
func recordsFrom(records []byte, offset int64) []byte {
	for {
		b, rest, err := batch.ParseStored(records)
		if err != nil || b.NextOffset() > offset {
			return records
		}
		records = rest
	}
}

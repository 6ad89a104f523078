package repair

import (
	"errors"
	"hash/crc32"
	"iter"
	"slices"

	"github.com/moldau-broker/moldau/protocol/batch"
)

// A refill takes a corrupt range only as a whole, and only with its old bytes. That fails if one of its batches is corrupt on all
// replicas, or if the replicas have compacted it differently. This file finds what the other replicas still have of such a
// range, so that a salvage gives up only the rest.
//
// The other replica has verified each batch with its own sums. A batch with the same offset and leader epoch is the same batch
// on all replicas, apart from the records that compaction has removed.

// Compaction says how far compaction has changed a log.
type Compaction struct {
	// Values and Deletions are those of compact.Horizon: below them, old values and deletions may be gone.
	Values, Deletions int64
	// Done is the offset below which old values and aborted records are certainly gone.
	Done int64
}

// SourceState is what a replica says about its log in a Response.
type SourceState struct {
	Compaction

	// Resume is the next offset that the replica may be able to serve, if it has refused the request.
	Resume int64
}

// Own describes the log that has the corrupt ranges.
type Own struct {
	Compaction

	End            int64
	EpochForOffset func(offset int64) int32
	// HasTxns reports whether the log has a batch of a transaction. It may be slow.
	HasTxns func() bool
}

// Copy is a part of a corrupt range that another replica can read.
type Copy struct {
	Range
	Compaction // Of that replica.

	replica int32
	end     int64  // The offset after the last batch. Compaction has removed the batches from there up to To.
	sum     uint32 // Of the headers of the batches.
}

// FindCopies returns the parts of the gaps that the other replicas can supply, in ascending order.
func FindCopies(job Job, own Own) []Copy {
	f := &finder{ask: job.Ask, own: own, mixed: []Compaction{own.Compaction}, from: job.Gaps[0].From}
	sources := newSources(job)
	for _, g := range job.Gaps {
		for offset := g.From; offset < g.To; {
			resume := g.To
			for _, s := range sources {
				next, isCopied := f.take(s, g.Range, offset)
				if resume = min(resume, next); isCopied {
					resume = next
					break
				}
			}
			offset = resume
		}
	}
	return f.copies
}

// finder is the state of FindCopies.
type finder struct {
	ask    func(Request) Response
	own    Own
	from   int64        // Where the first gap begins.
	mixed  []Compaction // Of the own log and of all copies.
	copies []Copy
}

// take adds what one response of a source has of a gap from an offset on. If isCopied is true, next is the end of that part.
// Otherwise it is the next offset for which the source is worth asking.
func (f *finder) take(s *source, gap Range, offset int64) (next int64, isCopied bool) {
	status, state := s.fetch(f.ask, offset), s.last.State
	switch {
	case state == nil, status != Served && state.Resume <= offset:
		return gap.To, false
	case status != Served:
		return state.Resume, false
	case !f.mayMix(state.Compaction):
		return gap.To, false
	}
	c := Copy{Range: Range{offset, offset}, Compaction: state.Compaction, replica: s.id, end: offset}
	n := len(f.copies)
	if n > 0 && offset > gap.From && f.copies[n-1].To == offset && f.copies[n-1].replica == s.id && f.copies[n-1].Compaction == c.Compaction {
		c, n = f.copies[n-1], n-1
	}
	resume := gap.To
	for b := range batchesOf(recordsFrom(s.last.Records, offset)) {
		if b.LeaderEpoch() != f.own.EpochForOffset(b.LastOffset()) { // The logs have diverged.
			break
		}
		if b.BaseOffset() > c.To && b.BaseOffset() > state.Values { // No compaction explains this gap, so the source has lost it.
			resume = b.BaseOffset()
			break
		}
		if c.To = max(c.To, min(b.BaseOffset(), gap.To)); b.NextOffset() > gap.To {
			break
		}
		// The own log may have dropped the entry of an aborted transaction, whose records would then pass for committed.
		if b.IsTransactional() && !b.IsControl() && f.own.Values > b.BaseOffset() && state.Done < f.own.Values {
			resume = b.NextOffset()
			break
		}
		c.To, c.end, c.sum = b.NextOffset(), b.NextOffset(), extendSum(c.sum, b)
	}
	if c.To == offset {
		return resume, false
	}
	if f.copies = append(f.copies[:n], c); !slices.Contains(f.mixed, c.Compaction) {
		f.mixed = append(f.mixed, c.Compaction)
	}
	return c.To, true
}

// mayMix reports whether the batches of a log with this compaction may stand beside the own ones and the copies so far.
func (f *finder) mayMix(c Compaction) bool {
	// The records that have replaced the source's old values must be in the own log.
	return c.Values <= f.own.End && !slices.ContainsFunc(f.mixed, func(o Compaction) bool { return f.revives(o, c) || f.revives(c, o) })
}

// revives reports whether one log may still have records whose tombstone or transaction marker another log has removed. In a mix
// of the two, a deleted key would come back, or an aborted record would pass for committed.
func (f *finder) revives(keeper, remover Compaction) bool {
	switch {
	case remover.Deletions <= f.from, keeper.Done >= remover.Values:
		return false
	case keeper.Done < remover.Deletions:
		return true
	}
	return f.own.HasTxns() // A marker goes once later records have replaced those of its transaction. The keeper may not have read these.
}

// ErrCopyChanged means that a replica no longer serves the batches that FindCopies has seen.
var ErrCopyChanged = errors.New("another replica no longer serves the same batches")

// Batches fetches the batches of the copy again, so that they need not fit into memory. They count only if no error follows them.
func (c Copy) Batches(ask func(Request) Response) iter.Seq2[batch.Batch, error] {
	return func(yield func(batch.Batch, error) bool) {
		s, sum := &source{id: c.replica}, uint32(0)
		for offset := c.From; offset < c.end && s.fetch(ask, offset) == Served; offset = s.covers.To {
			for b := range batchesOf(s.last.Records) {
				if b.NextOffset() > c.end {
					break
				}
				if sum = extendSum(sum, b); !yield(b, nil) {
					return
				}
			}
		}
		if sum != c.sum {
			yield(nil, ErrCopyChanged)
		}
	}
}

// extendSum hashes the header of a batch, which has the checksum of its records.
func extendSum(sum uint32, b batch.Batch) uint32 {
	return crc32.Update(sum, crc32.IEEETable, b[:batch.HeaderLen])
}

func batchesOf(records []byte) iter.Seq[batch.Batch] {
	return func(yield func(batch.Batch) bool) {
		for b, rest, err := batch.ParseStored(records); err == nil && yield(b); {
			b, rest, err = batch.ParseStored(rest)
		}
	}
}
